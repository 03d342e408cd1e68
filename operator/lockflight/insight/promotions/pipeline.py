"""Builds the pipeline view of a stack: its environments as a graph, and the state of each application in each.

It adds headlines, such as "Needs QA sign-off", to the cells of ``board.py``. ``graph`` lays out the columns and edges.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, tzinfo
from functools import cached_property
from statistics import fmean
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftState
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.health import HealthState
from lockflight.api.promotion import Phase, Promotion
from lockflight.insight.promotions.board import Cell, PromotionOverview, Stack
from lockflight.insight.promotions.headline import (
    Headline,
    Tone,
    day_or_time,
    headline,
    outcome_headline,
    reason_headline,
    refusal_headline,
)
from lockflight.policy.calendar.windows import Target, freeze_selects
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.promotions.status_text import no_tests_in
from lockflight.policy.promotions.waves import current_cluster
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.upstream_environments import upstream_environments
from lockflight.policy.targets.health.text import brief_health, describe_health

_URGENCY: Final = {tone: rank for rank, tone in enumerate(Tone)}
_TROUBLE: Final = frozenset({Tone.BAD, Tone.UNREACHABLE, Tone.DRIFT})


@dataclass(frozen=True, slots=True)
class Freeze:
    """A freeze that is in force."""

    window: FreezeWindow
    end: datetime | None
    is_critical_date: bool = False


@dataclass(frozen=True, slots=True)
class Note:
    """One thing to know about an application in an environment."""

    headline: Headline
    promotion: PromotionOverview | None = None
    is_incoming: bool = False
    """Whether it is about another version than the one that runs."""
    release: str = ""
    """The release that it is about, if that has no promotion that says more."""
    version: str = ""
    """The version of that release."""
    is_settled: bool = False
    """Whether the note needs no attention, as after a removal."""


@dataclass(frozen=True, slots=True)
class PipelineTarget:
    """An application in an environment."""

    application: str
    environment: Environment
    targets: tuple[TargetStatus, ...] = ()
    """What runs there, in each cluster."""
    notes: tuple[Note, ...] = ()
    """The most urgent first."""

    @property
    def versions(self) -> str:
        """The version that runs, or all of them if the clusters differ."""
        return " / ".join(dict.fromkeys(version for target in self.targets for version in target.running_versions))

    @property
    def is_unknown(self) -> bool:
        """Whether something may run there that the restored backup does not have."""
        return any(each.application == self.application for each in self.environment.status.unknown_targets or ())

    @property
    def health(self) -> Headline | None:
        """The worst health of its clusters; None if nothing runs."""
        return min(map(self.health_of, self.targets), key=lambda each: _URGENCY[each.tone], default=None)

    def health_of(self, target: TargetStatus) -> Headline:
        """The health in one cluster. Nothing is known about one that does not answer."""
        is_lost = any(
            each.name == cluster_of(target.namespace) for each in self.environment.status.unreachable_clusters
        )
        return Headline("Unreachable", Tone.UNREACHABLE) if is_lost else _state(self.environment, target)

    def replicas_of(self, target: TargetStatus) -> str:
        """The ready replicas and the crashes in one cluster; empty before the first check."""
        health = self.environment.health_of(target)
        return describe_health(health) if health is not None else ""

    @property
    def by_cluster(self) -> list[tuple[str, TargetStatus | None]]:
        """What runs in each cluster of an environment that lists several."""
        targets = {cluster_of(target.namespace): target for target in self.targets}
        return [(cluster, targets.get(cluster)) for cluster in self.environment.clusters]

    @property
    def urgency(self) -> int:
        """0: something went wrong. 1: something is on its way, or worth knowing. 2: quiet."""
        if all(note.is_settled for note in self.notes):
            return 2
        return 0 if self.notes[0].headline.tone in _TROUBLE else 1


def _state(environment: Environment, target: TargetStatus) -> Headline:
    """Return the headline of what runs: the remains of a failure, else trouble with its pods, else its verification."""
    verification = _verification(target)
    return verification if verification.tone is Tone.BAD else next(_trouble(environment, target), verification)


def _trouble(environment: Environment, target: TargetStatus) -> Iterator[Headline]:
    health = environment.health_of(target)
    is_lost = any(each.name == cluster_of(target.namespace) for each in environment.status.unreachable_clusters)
    if health is not None and health.state is not HealthState.HEALTHY and not is_lost:
        yield Headline(
            brief_health(health).capitalize(), Tone.QUIET if health.state is HealthState.UNKNOWN else Tone.BAD
        )


def _verification(target: TargetStatus) -> Headline:
    """Whether what runs has passed its verifications."""
    if target.components:
        return Headline("Mixed after a failure", Tone.BAD)
    if target.state == Phase.FAILED:
        return Headline("Left after a failure", Tone.BAD)
    if target.state == "PartlyRemoved":
        return Headline("Partly removed", Tone.BAD)
    if target.adopted:
        return Headline("Adopted", Tone.QUIET)
    if target.no_tests and target.verified_at is not None:
        return Headline(no_tests_in(target.no_tests).capitalize(), Tone.QUIET)
    if target.verified_at is not None or target.state in (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF):
        return Headline("Deployed" if target.unchecked else "Verified", Tone.GOOD)
    return Headline("Not verified", Tone.QUIET)


def owing_changes(changes: Iterable[ChangeRequest]) -> dict[str, ChangeRequest]:
    """The changes with open debts, by the UIDs of the promotions that ran under them."""
    return {use.promotion_uid: each for each in changes if open_debts(each) for use in each.status.used_by}


@dataclass(frozen=True)
class Pipeline:
    """A stack at one moment, in one time zone."""

    stack: Stack
    now: datetime
    zone: tzinfo
    changes: Sequence[ChangeRequest] = ()
    freezes: Mapping[str, Sequence[Freeze]] | None = None
    """Those that may apply, by environment."""

    @cached_property
    def cells(self) -> Mapping[tuple[str, str], Cell]:
        return self.stack.cells()

    @cached_property
    def _owing(self) -> Mapping[str, ChangeRequest]:
        return owing_changes(self.changes)

    def place(self, application: str, environment: Environment) -> PipelineTarget:
        """The state of an application in an environment."""
        cell = self.cells.get((application, environment.metadata.name)) or Cell(None, ())
        notes = sorted(self._notes(application, environment, cell), key=lambda note: _URGENCY[note.headline.tone])
        return PipelineTarget(application, environment, cell.targets, tuple(notes))

    def headline(self, promotion: Promotion) -> Headline:
        """The one thing to know about a promotion. While it deploys, only its environment knows of an outage."""
        if promotion.status.is_executing:
            name = promotion.spec.environment_ref.name
            lost = (
                c.name
                for e in self.stack.environments
                if e.metadata.name == name
                for c in e.status.unreachable_clusters
            )
            if current_cluster(promotion) in lost:
                return reason_headline(reasons.CLUSTER_NOT_READY)
        has_ended = promotion.status.has_ended
        outcome = self.stack.outcomes.of_promotion(promotion) if has_ended else None
        return headline(promotion, self.now, self.zone, self.changes, outcome)

    def _notes(self, application: str, environment: Environment, cell: Cell) -> Iterator[Note]:
        """Yield what the board says about an application in an environment, besides the version that runs."""
        running = {target.promotion_uid for target in cell.targets}
        promotions = [part.promotion for part in cell.parts if part.promotion]
        explained = {each.promotion.metadata.uid for each in promotions}
        notes = [
            Note(
                self.headline(each.promotion),
                each,
                is_incoming=any(target.promotion_uid != each.promotion.metadata.uid for target in cell.targets)
                or not running,
            )
            for each in promotions
        ]
        yield from notes
        for unknown in environment.status.unknown_targets or ():
            if unknown.application == application:
                yield Note(Headline(f"What runs is {unknown}", Tone.PEOPLE))
        # A target whose promotion has a note already needs none for its verification.
        states = (_verification(target) for target in cell.targets if target.promotion_uid not in explained)
        yield from map(Note, dict.fromkeys(state for state in states if state.tone is not Tone.GOOD))
        yield from map(Note, dict.fromkeys(each for target in cell.targets for each in _trouble(environment, target)))
        if cell.drifted:
            yield Note(Headline("Drift: changed by hand", Tone.DRIFT))
        # A live emergency must not look finished while it owes something. One note is enough for all clusters.
        for target in [each for each in cell.targets if each.promotion_uid in self._owing][:1]:
            due = min(debt.due_by for debt in open_debts(self._owing[target.promotion_uid]))
            owed = Headline(f"Follow-up due {day_or_time(due, self.now, self.zone)}", Tone.PEOPLE)
            yield Note(owed if due > self.now else Headline("Follow-up overdue", Tone.BAD), release=target.release)
        # A setback has its own note below, which tells of the rollback.
        for ended in (*(() if cell.setback else self.stack.rollbacks), *self.stack.watched):
            if ended.promotion.metadata.uid in running:
                yield Note(self.headline(ended.promotion), ended)
        if (outcome := cell.setback) is not None:
            told, is_removed = outcome_headline(outcome, self.now, self.zone), outcome.state.is_removed
            yield Note(told, release=outcome.release, version=outcome.version, is_settled=is_removed)
        for each in cell.unpromoted:
            told = Headline(each.text, Tone.QUIET if each.state in ("Skipped", "Dropped") else Tone.PEOPLE)
            told = refusal_headline(each.refusal) if each.refusal is not None else told
            release, version = each.release.metadata.name, each.release.spec.version
            yield Note(told, is_incoming=each.state != "Skipped", release=release, version=version)
        held = {name for name, settings in (environment.spec.applications or {}).items() if settings.hold}
        is_held = not held.isdisjoint(service_of(environment, application).names)
        # A promotion that is on hold has said that already.
        if is_held and all(note.headline.tone is not Tone.HELD for note in notes):
            yield Note(Headline("Application on hold", Tone.HELD))

    def marks(self, environment: Environment, application: str = "") -> list[Headline]:
        """What concerns an environment as a whole, or also one application there, the most urgent first."""
        name, spec, conditions = environment.metadata.name, environment.spec, environment.status.conditions
        marks = [
            Headline(
                f"{each.name} {'unreachable' if each.reason == reasons.UNREACHABLE else 'not ready'}", Tone.UNREACHABLE
            )
            for each in environment.status.unreachable_clusters
        ]
        ready, break_glass = find(conditions, reasons.READY), find(conditions, reasons.BREAK_GLASS_ACTIVE)
        if ready is not None and ready.reason == reasons.ENVIRONMENT_INVALID:
            marks.append(Headline("Invalid", Tone.BAD))
        if break_glass is not None and break_glass.status == "True":
            marks.append(Headline("Break-glass access", Tone.BAD))
        if spec.hold is not None or (ready is not None and ready.reason == reasons.HELD):
            marks.append(Headline("On hold", Tone.HELD))
        target = Target.of(environment, application)
        ends = [each.end for each in (self.freezes or {}).get(name, ()) if freeze_selects(each.window, target)]
        if ends and spec.tier is not Tier.LOCAL:
            last = "lifted" if None in ends else day_or_time(max(filter(None, ends)), self.now, self.zone)
            marks.append(Headline(f"Frozen until {last}", Tone.FROZEN))
        unknown = (row for row in environment.status.drift if row.state is DriftState.UNKNOWN)
        if application and any(row.application == application for row in unknown):
            marks.append(Headline("Drift unknown", Tone.QUIET))
        if spec.retired:
            marks.append(Headline("Retired", Tone.QUIET))
        return marks

    @property
    def strays(self) -> list[PromotionOverview]:
        """Open promotions that have no place, because their release or environment does not exist."""
        names = {environment.metadata.name for environment in self.stack.environments}
        return [each for each in self.stack.moving if not each.application or each.environment not in names]


# The graph


@dataclass(frozen=True, slots=True)
class Slot:
    """A position in a column of the graph."""

    environment: Environment | None
    """None: an edge passes through on its way to a later column."""
    upstream: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Column:
    """Environments that are equally far from the start. Its slots share the height equally."""

    slots: tuple[Slot, ...]
    edges: tuple[tuple[float, float], ...] = ()
    """From the column before to this one: the heights at both ends, in percent."""


def graph(environments: Sequence[Environment]) -> list[Column]:
    """The columns from left to right, for environments in order of promotion. Edges that close a cycle are left out."""
    slots: dict[tuple[str, int], Slot] = {}
    sources: dict[tuple[str, int], list[tuple[str, int]]] = {}
    depths: dict[str, int] = {}
    for environment in environments:
        name, upstream = environment.metadata.name, upstream_environments(environment, environments)
        drawn = [each for each in upstream if each in depths]
        depth = depths[name] = max((depths[each] + 1 for each in drawn), default=0)
        for each in drawn:
            for passed in range(depths[each] + 1, depth):
                slots[each, passed], sources[each, passed] = Slot(None), [(each, passed - 1)]
        slots[name, depth], sources[name, depth] = Slot(environment, upstream), [(each, depth - 1) for each in drawn]
    heights: dict[tuple[str, int], float] = {}
    columns = []
    for depth in range(max(depths.values(), default=-1) + 1):
        # Next to where they come from, so that few edges cross.
        keys = sorted((key for key in slots if key[1] == depth), key=lambda key: _mean(heights, sources[key]))
        heights |= {key: round(100 * (number + 0.5) / len(keys), 2) for number, key in enumerate(keys)}
        edges = tuple((heights[source], heights[key]) for key in keys for source in sources[key])
        columns.append(Column(tuple(slots[key] for key in keys), edges))
    return columns


def _mean(heights: Mapping[tuple[str, int], float], keys: Iterable[tuple[str, int]]) -> float:
    return fmean([heights[key] for key in keys] or [0])
