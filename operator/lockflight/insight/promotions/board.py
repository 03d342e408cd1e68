"""Builds the board: a table of applications and environments that shows what runs where, and what is waiting.

Start with ``stacks``. A cell has the version that runs, the open promotions, and releases that could come next. A
"setback" is a release that was rolled back or removed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Literal, Self

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.analysis import AnalysisState
from lockflight.api.common import Tier, find, grouped
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftStatus
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.health import HealthState, TargetHealth
from lockflight.api.migrations import FailedMigration
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Refusal, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.running import PARTLY_REMOVED
from lockflight.insight.promotions.headline import describe_not_yet
from lockflight.insight.steps.wording import dump_steps, steps_in_date
from lockflight.insight.targets.drift import drift_in
from lockflight.policy.calendar.on_train import describe_stop, is_drop, place_of, stops_in_force
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.removal_text import removal_noun
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.progress import is_in_all_clusters
from lockflight.policy.promotions.status_text import describe_components
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import build_order, version_order
from lockflight.policy.targets.health.text import brief_health

WITHOUT_SUCCESS: Final = {
    Phase.REJECTED.value: "rejected",
    Phase.EXPIRED.value: "expired",
    Phase.FAILED.value: "failed",
    Phase.ROLLED_BACK.value: "rolled back",
}


@dataclass(frozen=True, slots=True)
class PromotionOverview:
    """A promotion with the application and version of its release, if that still exists."""

    promotion: Promotion
    application: str | None
    version: str

    @property
    def environment(self) -> str:
        """The target environment."""
        return self.promotion.spec.environment_ref.name

    @property
    def phase(self) -> str:
        """The phase; Waiting if the operator has not processed the promotion yet."""
        return (self.promotion.status.phase or Phase.WAITING).value

    @property
    def why(self) -> str:
        """What the promotion is waiting for, else how it ended."""
        status = self.promotion.status
        ended = find(status.conditions, reasons.SUCCEEDED)
        return status.waits_for or (ended.message if ended else "") or "-"


@dataclass(frozen=True, slots=True)
class Part:
    """One version in a cell of the board, and the promotion that it is about."""

    text: str
    promotion: PromotionOverview | None = None


@dataclass(frozen=True, slots=True)
class Unpromoted:
    """A release that waits before an environment, or is refused by it, without having a promotion there."""

    release: Release
    environment: str
    state: Literal["Ready", "NeedsChange", "Skipped", "Refused", "Dropped"]
    lower_than: str | None = None
    """The version because of which it is skipped."""
    refusal: Refusal | None = None
    drop: FreezeWindow | None = None
    """What keeps it off its train."""

    @property
    def label(self) -> str:
        """Its state, for a cell of the board."""
        words = {"Ready": "ready to promote", "NeedsChange": "needs a change", "Refused": "rejected"}
        return words.get(self.state, self.state.lower())

    @property
    def text(self) -> str:
        """Why the release is not in the environment."""
        if self.refusal is not None:
            return self.refusal.message
        if self.drop is not None and self.drop.spec.train is not None:
            return f"Dropped from train {self.drop.spec.train.name}"
        return f"Skipped: lower than {self.lower_than}" if self.lower_than else self.label.capitalize()

    def dump(self) -> dict[str, object]:
        return {
            "application": self.release.spec.application,
            "environment": self.environment,
            "release": self.release.metadata.name,
            "version": self.release.spec.version,
            "state": self.state,
            **({"lowerThan": self.lower_than} if self.lower_than else {}),
            **(self.refusal.dump({"gate", "reason", "message"}) if self.refusal else {}),
            **({"message": describe_stop(self.drop)} if self.drop else {}),
        }


@dataclass(frozen=True, slots=True)
class Cell:
    """One application in one environment: the running version, open promotions, and rejected versions."""

    runs: TargetStatus | None
    parts: tuple[Part, ...]
    versions: str = ""
    """What runs there; with the clusters, if they differ."""
    drifted: bool = False
    """Whether somebody has changed what runs there by hand."""
    targets: tuple[TargetStatus, ...] = ()
    """What runs in each cluster. ``runs`` is the first of them."""
    setback: Outcome | None = None
    """The release that was rolled back or removed there, until another deployment comes."""
    unpromoted: tuple[Unpromoted, ...] = ()
    unhealthy: tuple[TargetHealth, ...] = ()
    """The clusters in which what runs is not known to be healthy."""

    @property
    def text(self) -> str:
        """The cell in one line."""
        texts = [part.text for part in self.parts] or ["-"]
        texts[1:1] = (
            f"({cluster_of(each.namespace) + ': ' if self.targets[1:] else ''}{brief_health(each)})"
            for each in self.unhealthy
        )
        if self.setback is not None:
            verb = {State.REMOVED: "removed", State.HANDED_OVER: "handed over"}.get(self.setback.state, "rolled back")
            where = f" in {', '.join(self.setback.clusters)}" if self.setback.clusters else ""
            texts.append(f"({self.setback.version} {verb}{where})")
        texts += [f"({each.release.spec.version} {each.label})" for each in self.unpromoted]
        return " ".join(texts) + (" (drift)" if self.drifted else "")


@dataclass(frozen=True, slots=True)
class Stack:
    """A namespace with its environments in order of promotion, its releases, and its promotions."""

    name: str
    environments: tuple[Environment, ...]
    moving: tuple[PromotionOverview, ...]
    turned_away: tuple[PromotionOverview, ...]
    """Unsuccessful promotions that were the latest for their application and environment."""
    releases: tuple[Release, ...]
    rollbacks: tuple[PromotionOverview, ...] = ()
    """Promotions with the action Rollback that have succeeded."""
    watched: tuple[PromotionOverview, ...] = ()
    """Promotions that have succeeded, and whose watch period is running, has failed, or had gaps."""
    outcomes: Outcomes = field(default_factory=Outcomes, compare=False, repr=False)
    unpromoted: tuple[Unpromoted, ...] = ()
    next_steps: Mapping[str, Sequence[NextStep]] = field(default_factory=dict, compare=False, repr=False)
    """By release."""

    @property
    def applications(self) -> tuple[str, ...]:
        """The names of all applications that run or have a release or open promotion."""
        names = {t.application for e in self.environments for t in e.status.targets}
        names |= {t.application for e in self.environments for t in e.status.unknown_targets or ()}
        names |= {m.application for m in self.moving if m.application}
        return tuple(sorted(names | {r.spec.application for r in self.releases}))

    def cells(self) -> Mapping[tuple[str, str], Cell]:
        """What is to be seen of each application in each environment. Where there is nothing, there is no cell."""
        runs = defaultdict[tuple[str, str], list[TargetStatus]](list)
        for environment in self.environments:
            for target in environment.status.targets:
                runs[target.application, environment.metadata.name].append(target)
        moving, turned_away = _by_place(self.moving), _by_place(self.turned_away)
        drifted = {(row.application, e.metadata.name) for e in self.environments for row in _drift_of_targets(e)}
        unknown = {
            (each.application, e.metadata.name): each
            for e in self.environments
            for each in e.status.unknown_targets or ()
        }
        cells = {
            key: _cell(runs.get(key, ()), moving.get(key, ()), turned_away.get(key, ()), drifted=key in drifted)
            for key in {**runs, **moving, **turned_away, **unknown}
        }
        for environment, _, health in self.health():
            if health.state is not HealthState.HEALTHY:
                cell = cells[key := (health.application, environment.metadata.name)]
                cells[key] = replace(cell, unhealthy=(*cell.unhealthy, health))
        for key, each in unknown.items():
            cells[key] = replace(cells[key], parts=(Part(str(each)), *cells[key].parts))
        for key, outcome in self.setbacks().items():
            cells[key] = replace(cells.get(key) or Cell(None, ()), setback=outcome)
        shown = {each.metadata.name for each in self.environments}
        for waiting in (each for each in self.unpromoted if each.environment in shown):
            cell = cells.get(key := (waiting.release.spec.application, waiting.environment)) or Cell(None, ())
            cells[key] = replace(cell, unpromoted=(*cell.unpromoted, waiting))
        return cells

    def with_drops(self, calendars: Sequence[ReleaseCalendar], freezes: Iterable[FreezeWindow], now: datetime) -> Self:
        """Return a copy in which releases that were dropped from their train are not shown as ready for production."""
        drops = [each for each in stops_in_force(freezes) if is_drop(each)]
        if not drops:
            return self
        production = {each.metadata.name: each for each in self.environments if each.spec.tier is Tier.PRODUCTION}

        def with_drop(waiting: Unpromoted) -> Unpromoted:
            if waiting.environment not in production or waiting.state not in ("Ready", "NeedsChange"):
                return waiting
            names = service_of(production[waiting.environment], waiting.release.spec.application).names
            for calendar in calendars:
                place = place_of(waiting.release, calendar, now, drops, names)
                with suppress(InvalidTime):
                    if place.recorded is not None and (drop := place.drop_from(place.recorded)) is not None:
                        return replace(waiting, state="Dropped", drop=drop)
            return waiting

        return replace(self, unpromoted=tuple(map(with_drop, self.unpromoted)))

    def health(self) -> list[tuple[Environment, TargetStatus, TargetHealth]]:
        """The targets whose health has been checked."""
        targets = ((e, target) for e in self.environments for target in e.status.targets)
        return [(e, target, health) for e, target in targets if (health := e.health_of(target)) is not None]

    def failed_migrations(self) -> list[tuple[str, FailedMigration]]:
        """Return each failed migration with the name of its environment, the highest tier first."""
        return [(e.metadata.name, each) for e in self.environments[::-1] for each in e.status.failed_migrations or ()]

    def setbacks(self) -> Mapping[tuple[str, str], Outcome]:
        """By application and environment: what was rolled back or removed, unless another deployment has come."""
        names = {each.metadata.name for each in self.environments}
        return {
            (application, environment): outcome
            for application, environment in self.outcomes.places_with_setbacks(self.name)
            if environment in names and (outcome := self.outcomes.last_setback(self.name, application, environment))
        }

    def dump(self) -> dict[str, object]:
        """The stack as data for programs."""
        return {
            "stack": self.name,
            "environments": [
                {
                    "name": e.metadata.name,
                    "tier": Tier(e.spec.tier).value,
                    "cluster": e.cluster or None,
                    **({"clusters": list(e.clusters)} if e.clusters else {}),
                    "targets": [t.dump() for t in e.status.targets],
                    **({"leftBehind": [t.dump() for t in copies]} if (copies := e.status.left_behind) else {}),
                    **({"unknownTargets": [t.dump() for t in lost]} if (lost := e.status.unknown_targets) else {}),
                    **(
                        {"failedMigrations": [m.dump() for m in failed]}
                        if (failed := e.status.failed_migrations)
                        else {}
                    ),
                    **({"health": health} if (health := [h.dump() for of, _, h in self.health() if of is e]) else {}),
                    **({"drift": [row.dump() for row in rows]} if (rows := _drift_of_targets(e)) else {}),
                }
                for e in self.environments
            ],
            "applications": list(self.applications),
            "promotions": [_dump(m) for m in by_name(self.moving)],
            "withoutSuccess": [_dump(m) for m in by_name(self.turned_away)],
            **(
                {"takenBack": [outcome.dump() for outcome in outcomes.values()]}
                if (outcomes := self.setbacks())
                else {}
            ),
            **({"unpromoted": [each.dump() for each in self.unpromoted]} if self.unpromoted else {}),
        }


def stacks(
    environments: Iterable[Environment], releases: Iterable[Release], promotions: Iterable[Promotion]
) -> tuple[Stack, ...]:
    """All stacks that have an environment, by name."""
    environments_of, releases_of, promotions_of = _by_stack(environments), _by_stack(releases), _by_stack(promotions)
    return tuple(
        _stack(name, ordered(environments_of[name]), releases_of[name], promotions_of[name])
        for name in sorted(environments_of)
    )


def _by_stack[T: (Environment, Release, Promotion)](objects: Iterable[T]) -> defaultdict[str, list[T]]:
    return grouped(objects, lambda each: each.metadata.namespace)


def _stack(
    name: str, environments: tuple[Environment, ...], releases: Sequence[Release], promotions: Sequence[Promotion]
) -> Stack:
    by_name = {release.metadata.name: release for release in releases}
    overviews = [overview(promotion, by_name.get(promotion.spec.release_ref.name)) for promotion in promotions]
    of_release = grouped(promotions, lambda each: each.spec.release_ref.name)
    steps = {key: steps_in_date(each.status.next_steps, of_release[key]) for key, each in by_name.items()}
    return Stack(
        name,
        environments,
        tuple(each for each in overviews if not each.promotion.status.has_ended),
        _unsuccessful(overviews),
        tuple(by_name.values()),
        tuple(each for each in overviews if _is_rollback(each.promotion)),
        tuple(each for each in overviews if _is_watched(each.promotion)),
        Outcomes((*environments, *releases, *promotions)),
        _unpromoted(releases, steps, of_release),
        steps,
    )


def _unpromoted(
    releases: Sequence[Release], steps: Mapping[str, Sequence[NextStep]], promotions: Mapping[str, Sequence[Promotion]]
) -> tuple[Unpromoted, ...]:
    """Return the newest build that waits before each environment without a promotion, one for each state."""
    builds = sorted(releases, key=build_order)
    latest = {each.spec.application: each for each in builds}
    found = [each for release in builds for each in _before_entrance(release, steps[release.metadata.name], releases)]
    for release in latest.values():
        found += (
            Unpromoted(release, each.environment, "Refused", refusal=each) for each in release.status.refusals or ()
        )

    def is_news(waiting: Unpromoted) -> bool:
        own = promotions[waiting.release.metadata.name]
        there = (each.status for each in own if each.spec.environment_ref.name == waiting.environment)
        return all(each.phase is Phase.ABORTED and each.execution is None for each in there)

    places = {(each.release.spec.application, each.environment, each.state): each for each in filter(is_news, found)}
    return tuple(places[key] for key in sorted(places))


def _before_entrance(release: Release, steps: Sequence[NextStep], releases: Sequence[Release]) -> Iterator[Unpromoted]:
    """Yield the release's state before each environment that it has never entered; nothing while it is on hold."""
    firsts = {each.environment: each for each in reversed(steps) if each.environment and not each.later}
    for name, first in () if release.hold else firsts.items():
        if any(each.name == name for each in release.status.environments):
            continue
        if first.reason == reasons.LOWER_VERSION:
            own = (each for each in releases if each.spec.application == release.spec.application)
            versions = (each.spec.version for each in own if any(row.name == name for row in each.status.environments))
            yield Unpromoted(release, name, "Skipped", max(versions, key=version_order, default=None))
        elif first.action in (StepAction.PROMOTE, StepAction.RAISE_CHANGE):
            yield Unpromoted(release, name, "Ready" if first.action is StepAction.PROMOTE else "NeedsChange")


def ordered(environments: Iterable[Environment]) -> tuple[Environment, ...]:
    """Sort environments by tier, promotesFrom, and name, upstream first. Also works with cycles."""
    others_by_tier = sorted(environments, key=lambda e: (e.spec.tier.rank, e.metadata.name))
    placed: list[Environment] = []
    while others_by_tier:
        waiting = {e.metadata.name for e in others_by_tier}
        ready = next(
            (e for e in others_by_tier if not waiting & (set(e.spec.promotes_from or ()) - {e.metadata.name})),
            others_by_tier[0],
        )
        others_by_tier.remove(ready)
        placed.append(ready)
    return tuple(placed)


def overview(promotion: Promotion, release: Release | None) -> PromotionOverview:
    """The promotion with what its release says, if that still exists."""
    if release is None:
        return PromotionOverview(promotion, None, promotion.spec.release_ref.name)
    return PromotionOverview(promotion, release.spec.application, release.spec.version)


def by_name(promotions: Iterable[PromotionOverview]) -> list[PromotionOverview]:
    """Promotions, sorted by name."""
    return sorted(promotions, key=lambda m: m.promotion.metadata.name)


def _is_rollback(promotion: Promotion) -> bool:
    return promotion.spec.action is Action.ROLLBACK and promotion.status.phase is Phase.SUCCEEDED


def _is_watched(promotion: Promotion) -> bool:
    watch, is_deployment = promotion.status.watch, promotion.spec.action is Action.DEPLOY
    is_news = watch is not None and watch.state not in (AnalysisState.PASSED, AnalysisState.CANCELED)
    return is_news and is_deployment and promotion.status.phase is Phase.SUCCEEDED


def _unsuccessful(promotions: Iterable[PromotionOverview]) -> tuple[PromotionOverview, ...]:
    """Promotions that ended without success and were the latest for their application and environment."""
    latest: dict[tuple[str | None, str], PromotionOverview] = {}
    for each in sorted(promotions, key=lambda m: str(m.promotion.metadata.creation_timestamp or "")):
        latest[each.application, each.environment] = each
    return tuple(each for each in latest.values() if each.phase in WITHOUT_SUCCESS)


def _drift_of_targets(environment: Environment) -> list[DriftStatus]:
    """The drift of the targets in its status, which may be those of one cluster."""
    targets = {(t.namespace, t.application) for t in environment.status.targets}
    return [row for row in drift_in(environment) if (row.namespace, row.application) in targets]


def _by_place(promotions: Iterable[PromotionOverview]) -> dict[tuple[str, str], list[PromotionOverview]]:
    known = (each for each in promotions if each.application)
    return grouped(known, lambda each: (each.application or "", each.environment))


def _cell(
    targets: Sequence[TargetStatus],
    moving: Sequence[PromotionOverview],
    turned_away: Sequence[PromotionOverview],
    *,
    drifted: bool,
) -> Cell:
    runs = targets[0] if targets else None
    under_way = {m.promotion.metadata.uid for m in moving if not is_in_all_clusters(m.promotion.status)}
    brought_by = runs.promotion_uid if runs and runs.promotion_uid not in under_way else None
    versions, parts = _versions(targets), []
    if runs:
        awaits = next((m for m in moving if m.promotion.metadata.uid == brought_by), None)
        parts.append(Part(f"{versions}{'?' if awaits else ''}", awaits))
        if awaits and (answer := describe_not_yet(awaits.promotion)):
            parts.append(Part(f"({answer})"))
    parts += [Part(f"→{m.version}{_action(m.promotion)}", m) for m in moving if m.promotion.metadata.uid != brought_by]
    for ended in turned_away:
        result_text = WITHOUT_SUCCESS[ended.phase]
        # A release that was rejected at sign-off is still running.
        stays_deployed = ended.promotion.metadata.uid == brought_by
        text = f"({ended.version} {result_text})" if parts else f"{ended.version} {result_text}"
        parts.append(Part(result_text if stays_deployed else text, ended))
    return Cell(runs, tuple(parts), versions, drifted, tuple(targets))


def _action(promotion: Promotion) -> str:
    spec = promotion.spec
    return {Action.ROLLBACK: " (rollback)", Action.REMOVE: f" ({removal_noun(spec.removal)})"}.get(spec.action, "")


def running_version(target: TargetStatus) -> str:
    """The version that runs in one cluster, or that of each component if a failure has left them mixed."""
    if target.state == PARTLY_REMOVED:
        return f"{target.shown_version} (partly removed)"
    if target.components:
        return f"mixed [{describe_components(target.components)}]"
    return f"{target.version} (adopted)" if target.adopted else target.version


def _versions(targets: Sequence[TargetStatus]) -> str:
    """The version that runs, or that of each cluster."""
    by_version: dict[str, list[str]] = {}
    for target in targets:
        by_version.setdefault(running_version(target), []).append(cluster_of(target.namespace))
    if len(by_version) < 2:
        return next(iter(by_version), "")
    return ", ".join(f"{version} ({', '.join(clusters)})" for version, clusters in by_version.items())


def _dump(moving: PromotionOverview) -> dict[str, object]:
    status = moving.promotion.status
    return {
        "name": moving.promotion.metadata.name,
        "release": moving.promotion.spec.release_ref.name,
        "application": moving.application,
        "version": moving.version,
        "environment": moving.environment,
        "action": moving.promotion.spec.action.value,
        "phase": moving.phase,
        "waitsFor": status.waits_for,
        **dump_steps(status.next_steps),
        "closedGates": [g.dump() for g in status.gates if g.outcome.value in ("Waiting", "Denied")],
        "forecast": status.forecast.dump() if status.forecast else None,
    }


def archive_problems(environments: Iterable[Environment]) -> list[str]:
    """Why the audit records of their stacks are not being archived, each cause once."""
    found = (find(each.status.conditions, reasons.ARCHIVED) for each in environments)
    return list(dict.fromkeys(each.message for each in found if each is not None and each.status == "False"))
