"""Builds the view of a release train: whether each release is ready, what is missing, who has to act, and by when.

Start with ``train_view``. A "passenger" is the row of one release, and its "standing" is a word such as Ready or At
risk. The "candidate" is the release that has its application's place on the train. A "late fix" (or challenger) was
built after the cut-off, and asks to replace the candidate. A ``Way`` is what a release has yet to pass.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import date, datetime, timedelta
from enum import StrEnum
from functools import cached_property, partial
from heapq import merge
from itertools import groupby, islice, takewhile
from operator import attrgetter
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, Tier, find, grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Phase, Promotion, PromotionStatus
from lockflight.api.reasons import (
    CADENCE,
    CANDIDATE_REPLACED,
    COMPANION_NOT_READY,
    REPLACED_BY_HAND,
    REPLACEMENT_REQUESTED,
    SUCCEEDED,
    VERSION,
)
from lockflight.api.release import Boarded, Release, ReleaseType
from lockflight.api.releasecalendar import FrozenTrain, ReleaseCalendar, TrainStatus
from lockflight.insight.calendar.train_dates import Milestone, milestones
from lockflight.insight.calendar.train_progress import (
    Progress,
    TrainStage,
    last_change,
    stages_before_production,
    state_of_change,
    state_of_promotion,
)
from lockflight.insight.calendar.train_steps import AFTER_TROUBLE, TrainStep, Way
from lockflight.insight.common.wording import timestamp
from lockflight.insight.promotions.headline import Headline, Tone, not_yet
from lockflight.insight.rules.rule import describe_versions
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.freezes import describe_frozen_train, frozen_trains
from lockflight.policy.calendar.on_train import (
    Place,
    describe_stop,
    former_trains,
    identify,
    is_drop,
    is_same_train,
    place_of,
    stops_in_force,
)
from lockflight.policy.calendar.times import InvalidTime, load_time_zone, read_day
from lockflight.policy.calendar.trains import all_trains, trains
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.gates.forecast.forecast import Delay
from lockflight.policy.gates.forecast.forecast_input import ReadableStack
from lockflight.policy.gates.forecast.path import PathStage, ReleasePath, forecast_path
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.releases.fixes.acceptance import undone_fixes
from lockflight.policy.releases.fixes.undone_text import describe_undone
from lockflight.policy.releases.groups import group_of
from lockflight.policy.releases.routes.status import successor_of, takes_train
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import version_order

_DEPLOYED: Final = (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF, Phase.AWAITING_VERIFICATION)
_UNSUCCESSFUL: Final = (Phase.FAILED, Phase.ROLLED_BACK, Phase.REJECTED)
_NEIGHBORS_WITHIN: Final = timedelta(days=200)
_LISTED: Final = 400
"""How many trains are searched for a name or day."""


class Standing(StrEnum):
    """Whether an application will go live with the train, or what became of it. Only what runs is live."""

    REPLACED = "Replaced"
    REMOVED = "Removed"
    HANDED_OVER = "Handed over"
    LIVE = "Live"
    DEPLOYING = "Deploying"
    READY = "Ready"
    ON_TRACK = "On track"
    AT_RISK = "At risk"
    MISSED = "Missed"
    UNKNOWN = "Unknown"
    ROLLED_BACK = "Rolled back"
    DROPPED = "Dropped"

    @property
    def headline(self) -> Headline:
        """The word with its tone."""
        return Headline(self.value, _TONES.get(self, Tone.QUIET))


_TONES: Final = {
    Standing.LIVE: Tone.GOOD,
    Standing.DEPLOYING: Tone.BUSY,
    Standing.READY: Tone.GOOD,
    Standing.ON_TRACK: Tone.TIME,
    Standing.AT_RISK: Tone.BAD,
    Standing.MISSED: Tone.BAD,
    Standing.UNKNOWN: Tone.PEOPLE,
    Standing.ROLLED_BACK: Tone.ROLLBACK,
}

AT_RISK_MEANS: Final = "At risk: it may miss this train, because a step is late, or something has stopped it."

_WAITING: Final = (Standing.AT_RISK, Standing.ON_TRACK, Standing.READY)
_AFTERWARDS: Final = {
    State.REPLACED: Standing.REPLACED,
    State.REMOVED: Standing.REMOVED,
    State.HANDED_OVER: Standing.HANDED_OVER,
    State.ROLLED_BACK: Standing.ROLLED_BACK,
    State.BACKED_OUT: Standing.ROLLED_BACK,
    State.UNKNOWN: Standing.UNKNOWN,
}


@dataclass(frozen=True, slots=True)
class Passenger:
    """A release on the train."""

    stack: str
    application: str
    version: str
    release: str
    standing: Standing
    why: str
    steps: tuple[TrainStep, ...] = ()
    """Its next steps, after those of a late fix that asks for its place."""
    cause: str | None = None
    """The message that ``why`` quotes, so that tables do not repeat it beside a step."""
    start: datetime | None = None
    """When it went live, or can at the earliest."""
    change: str | None = None
    promotion: Promotion | None = field(default=None, compare=False, repr=False)
    """Its last promotion to production."""
    path: ReleasePath | None = field(default=None, compare=False, repr=False)
    """Its forecast; None once it has started in production, or if none was needed."""
    outcome: Outcome | None = field(default=None, compare=False, repr=False)
    """What became of it, if it was deployed and does not simply run."""
    earlier: tuple[Outcome, ...] = field(default=(), compare=False, repr=False)
    """Each other time that it was taken back in production."""
    replaces: str | None = None
    """The candidate whose place it took after the cut-off."""
    challengers: tuple[str, ...] = ()
    """The open changes that ask for its place."""
    rejections: tuple[str, ...] = ()
    """Who has rejected its sign-off, or that of its late fix, and where, until it starts in production."""
    overtakes: tuple[str, ...] = ()
    """The lower versions that wait for production on another route."""
    stops: tuple[FreezeWindow, ...] = field(default=(), compare=False, repr=False)
    """The holds and the drop that keep it from leaving with this train."""
    left_behind: str | None = None
    """Why it did not go with the train that it had boarded, if it is only offered for this one."""
    progress: Progress = field(default=Progress(), compare=False, repr=False)
    held_up_by: Passenger | None = field(default=None, compare=False, repr=False)
    """The release of its group that delays it more than anything of its own."""
    open_promotions: Mapping[str, Promotion] = field(default_factory=dict, compare=False, repr=False)
    """By environment, the lowest tier first."""
    reviews: tuple[TrainStep, ...] = ()
    """The review that its change waits for, once it has been deployed."""

    @property
    def remarks(self) -> tuple[str, ...]:
        """Whether it is late, was left behind, rejected, or deferred, may lose its place, or overtakes others."""
        late = (f"late, in place of {self.replaces}",) if self.replaces else ()
        challenges = (f"change {name} asks to replace it" for name in self.challengers)
        steps = (each.step for each in self.steps if each.is_own)
        questions = (each.why for each in steps if each.action is StepAction.SUBMIT and each.why)
        doubts = (
            f"{answer.by or 'somebody'} said “not yet” in {name}: {answer.comment}"
            for name, promotion in self.open_promotions.items()
            for answer in not_yet(promotion)
        )
        overtaken = (
            f"{name} waits for production, too, and cannot follow this higher version" for name in self.overtakes
        )
        return (
            *late,
            *filter(None, [self.left_behind]),
            *self.rejections,
            *doubts,
            *questions,
            *challenges,
            *overtaken,
        )

    @property
    def has_failed(self) -> bool:
        """Whether its last promotion to production failed."""
        return self.promotion is not None and self.promotion.status.phase in _UNSUCCESSFUL

    @property
    def missing(self) -> tuple[TrainStep, ...]:
        """What people have to do before it can enter production."""
        return tuple(each for each in self.steps if each.step.action.needs_people)

    @property
    def due(self) -> tuple[TrainStep, ...]:
        """The missing steps that people can take now."""
        return tuple(each for each in self.steps if each.is_due)

    @property
    def act_by(self) -> datetime | None:
        """When the next person has to act so that the release makes the train."""
        return min((each.by for each in self.steps if each.by is not None), default=None)


@dataclass(frozen=True, slots=True)
class OtherChange:
    """Another change to production during the time of the train, such as a hotfix or an activity."""

    stack: str
    name: str
    title: str
    type: str
    phase: str
    start: datetime
    end: datetime
    waits_for: str | None


@dataclass(frozen=True, slots=True)
class TrainView:
    """A train with its releases, and what else changes production at that time."""

    calendar: str
    zone: ZoneInfo
    train: TrainStatus
    now: datetime
    passengers: tuple[Passenger, ...]
    others: tuple[OtherChange, ...] = ()
    frozen: str | None = None
    """Which freezes keep the train out of production; None if none do."""
    unapproved: str | None = None
    """Who still has to approve the calendar; None if it is in force."""
    frozen_by: FrozenTrain | None = None
    """``frozen`` as data."""
    stops: tuple[FreezeWindow, ...] = ()
    """The holds of this train, and the drops from it."""
    planned_start: datetime | None = None
    """When it would go to production if it were not moved; None if it was not."""
    stacks: tuple[str, ...] = ()
    """The stacks that follow its calendar, even if they have nothing on it."""
    milestones: tuple[Milestone, ...] = ()
    neighbors: tuple[TrainStatus, ...] = ()
    """The trains shortly before and after it, with itself."""
    freezes: tuple[FreezeWindow, ...] = field(default=(), compare=False, repr=False)
    """Those of its stacks, and those for all stacks."""

    @property
    def holds(self) -> tuple[str, ...]:
        """A line for each hold on the train, with who set it and why."""
        holds = (each for each in self.stops if not is_drop(each))
        return tuple(dict.fromkeys(map(describe_stop, holds)))

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings about the whole train: missing approval, freezes, and holds."""
        return tuple(filter(None, (self.unapproved, self.frozen, *self.holds)))

    def data(self) -> dict[str, Any]:
        """The view for JSON and YAML."""
        return {
            "calendar": self.calendar,
            "train": self.train.dump(),
            "dates": [{"event": each.event.value, "at": timestamp(each.at)} for each in self.milestones],
            "frozen": self.frozen,
            "unapproved": self.unapproved,
            **({"stops": [_stop_data(each) for each in self.stops]} if self.stops else {}),
            "applications": [_passenger_data(row) for row in self.passengers],
            "otherChanges": [
                {
                    "namespace": row.stack,
                    "name": row.name,
                    "title": row.title,
                    "type": row.type,
                    "phase": row.phase,
                    "start": timestamp(row.start),
                    "end": timestamp(row.end),
                    "waitsFor": row.waits_for,
                }
                for row in self.others
            ],
        }


def _stop_data(stop: FreezeWindow) -> dict[str, Any]:
    meta = stop.metadata
    return {"namespace": meta.namespace, "name": meta.name, "by": meta.creator, **stop.spec.dump()}


def _passenger_data(row: Passenger) -> dict[str, Any]:
    return {
        "namespace": row.stack,
        "application": row.application,
        "version": row.version,
        "release": row.release,
        "standing": row.standing.value,
        "why": row.why,
        "missing": [
            {
                "environment": each.environment,
                "now": each.is_due,
                "by": timestamp(each.by),
                "who": each.step.who,
                "what": each.step.what,
                "step": each.step.dump(),
            }
            for each in row.missing
        ],
        "actBy": timestamp(row.act_by),
        "start": timestamp(row.start),
        "change": row.change,
        **row.progress.data(),
        **({"heldUpBy": row.held_up_by.release} if row.held_up_by else {}),
        **({"replaces": row.replaces} if row.replaces else {}),
        **({"fate": row.outcome.dump()} if row.outcome else {}),
        **({"earlier": [each.dump() for each in row.earlier]} if row.earlier else {}),
    }


class NoSuchTrain(ValueError):  # noqa: N818
    """No train has that name or goes to production on that day. The message names other trains."""


def find_train(
    calendar: ReleaseCalendar, name: str | None, now: datetime, releases: Iterable[Release] = ()
) -> TrainStatus:
    """The train with that name or day (``2027-02-02``); by default, the latest in production or the next.

    After a change of the cadence, ``releases`` keep their trains. Raises InvalidTime and NoSuchTrain.
    """
    zone, former = load_time_zone(calendar.spec.time_zone), former_trains(calendar, releases)

    def trains_since(since: datetime) -> Iterator[TrainStatus]:
        kept = sorted((each for each in former if each.production_until > since), key=attrgetter("production"))
        return merge(all_trains(calendar, since, now), kept, key=attrgetter("production"))

    if name is None:
        # The times of two trains overlap if one was moved close to the other.
        in_production = list(takewhile(lambda train: train.production <= now, trains_since(now)))
        return in_production[-1] if in_production else next(trains_since(now))
    try:
        day: date | None = read_day(name)
    except ValueError:
        day = None
    earliest = datetime.combine(day or now.astimezone(zone).date(), datetime.min.time(), zone)
    if day is None:
        # Names are unique only around the present, so the latest train wins.
        earliest -= timedelta(days=366)
    candidates = list(islice(trains_since(earliest), _LISTED))
    if day is None:
        matching = [train for train in candidates if train.name == name]
        if matching:
            return min(matching, key=lambda train: abs(train.production - now))
        names = ", ".join(train.name for train in candidates if train.production_until > now)[:60]
        msg = f"calendar {calendar_key(calendar)} has no train {name!r}: write a day, or one of {names} …"
        raise NoSuchTrain(msg)
    # The train before may still be in production on that day.
    first = next((each for each in candidates if each.production.astimezone(zone).date() == day), candidates[0])
    if first.production.astimezone(zone).date() <= day:
        return first
    msg = (
        f"no train of calendar {calendar_key(calendar)} goes to production on {day}: the next one is {first.name} on "
        f"{first.production.astimezone(zone):%Y-%m-%d}"
    )
    raise NoSuchTrain(msg)


@dataclass(frozen=True)
class StackContent:
    """What the view needs of one stack."""

    name: str
    gates: ReadableStack
    releases: Sequence[Release] = ()
    promotions: Sequence[Promotion] = ()
    changes: Sequence[ChangeRequest] = ()
    freezes: Sequence[FreezeWindow] = ()
    environments: Sequence[Environment] = ()
    needs_forecasts: bool = field(default=True, kw_only=True)
    """False skips forecasts, and calls each waiting release on track. That suffices to list the passengers."""
    trusts_statuses: bool = field(default=False, kw_only=True)
    """True takes the start that the operator has forecast for a release, if that is within the train's time."""
    steps_of: Callable[[Release], Sequence[NextStep]] = field(
        default=lambda release: release.status.next_steps or (), kw_only=True
    )
    deployment_records_of: Callable[[Release], Collection[str]] = field(
        default=lambda release: [each.name for each in release.status.environments], kw_only=True
    )
    """Returns the environments in which a release has been. Callers with shortened releases supply their own."""

    @cached_property
    def production(self) -> list[str]:
        """The names of its environments of tier Production."""
        return [name for name, each in self.gates.effective_environments.items() if each.spec.tier is Tier.PRODUCTION]

    @cached_property
    def outcomes(self) -> Outcomes:
        """What became of its releases."""
        return Outcomes((*self.environments, *self.releases, *self.promotions, *self.changes))

    @cached_property
    def promotions_by_release(self) -> Mapping[str, Sequence[Promotion]]:
        """Its promotions, by the name of their release."""
        return grouped(self.promotions, lambda each: each.spec.release_ref.name)

    @cached_property
    def changes_by_release(self) -> Mapping[str, Sequence[ChangeRequest]]:
        """Its changes, by the name of their release."""
        return grouped(self.changes, lambda each: each.spec.release)


def train_view(
    calendar: ReleaseCalendar,
    train: TrainStatus,
    stacks: Iterable[StackContent],
    now: datetime,
    passengers: Sequence[Passenger] | None = None,
) -> TrainView:
    """The state of the train at ``now``, with its ``passengers`` if they are known already. Raises InvalidTime."""
    contents = list(stacks)
    freezes = {f.metadata.uid: f for content in contents for f in content.freezes}
    frozen = next(
        (row for row in frozen_trains(calendar, tuple(freezes.values()), now) if row.name == train.name), None
    )
    if passengers is None:
        passengers = [row for content in contents for row in passengers_of(calendar, train, content, now)]
    order = list(Standing)[::-1]
    return TrainView(
        calendar=calendar_key(calendar),
        zone=load_time_zone(calendar.spec.time_zone),
        train=train,
        now=now,
        passengers=tuple(sorted(passengers, key=lambda p: (order.index(p.standing), p.stack, p.application))),
        others=tuple(_other_changes(train, contents, {(row.stack, row.change) for row in passengers})),
        frozen=describe_frozen_train(frozen, calendar) if frozen else None,
        unapproved=_unapproved(calendar),
        frozen_by=frozen,
        stops=tuple(each for each in stops_in_force(freezes.values()) if is_same_train(calendar, each, train)),
        planned_start=_planned_start(calendar, train),
        stacks=tuple(content.name for content in contents),
        milestones=milestones(calendar, train),
        neighbors=_neighbors(calendar, train, now),
        freezes=tuple(freezes.values()),
    )


def _neighbors(calendar: ReleaseCalendar, train: TrainStatus, now: datetime) -> tuple[TrainStatus, ...]:
    """Return the train with the two trains before it and the three after it."""
    before, after = list[TrainStatus](), list[TrainStatus]()
    # What is wrong with another train is no problem of this one.
    with suppress(InvalidTime):
        for each in all_trains(calendar, train.production - _NEIGHBORS_WITHIN, now):
            if each.production != train.production:
                (before if each.production < train.production else after).append(each)
            if len(after) == 3:
                break
    return (*before[-2:], train, *after)


def _planned_start(calendar: ReleaseCalendar, train: TrainStatus) -> datetime | None:
    known = identify(calendar, train)
    if known is None or trains(calendar).moved_to(known.name) is None:
        return None
    # An entry may move only the cut-off, or move the train back.
    planned = trains(calendar).planned_start(known.index)
    return planned if planned != train.production else None


def _unapproved(calendar: ReleaseCalendar) -> str | None:
    if calendar.status.how_to_approve is None:
        return None
    effect = describe_versions(calendar) or (
        "until then, releases keep their trains, and nothing starts in environments whose rules need approval"
    )
    summary = calendar.status.approvals_summary
    return f"calendar {calendar_key(calendar)} was changed and is not approved yet ({summary}): {effect}"


def possible_passengers(
    calendar: ReleaseCalendar, train: TrainStatus, content: StackContent, now: datetime
) -> Iterator[list[Place]]:
    """For each application, the releases from which the view chooses. Raises InvalidTime."""
    stops, by_application = tuple(stops_in_force(content.freezes)), attrgetter("spec.application")

    def names_of(release: Release) -> list[str]:
        environments = (content.gates.effective_environments[name] for name in content.production if stops)
        return [name for each in environments for name in each.names_of(release)]

    for _, releases in groupby(sorted(content.releases, key=by_application), key=by_application):
        places = [place_of(each, calendar, now, stops, names_of(each)) for each in releases]
        yield _listed(train, content, places)


def passengers_of(
    calendar: ReleaseCalendar, train: TrainStatus, content: StackContent, now: datetime
) -> list[Passenger]:
    """The releases of one stack that are on the train. Raises InvalidTime."""
    possible = possible_passengers(calendar, train, content, now)
    rows = [row for places in possible for row in _of_application(train, content, places)]
    return [_with_group(row, rows) for row in rows]


def _of_application(train: TrainStatus, content: StackContent, places: Sequence[Place]) -> list[Passenger]:
    def rows_of(chosen: Iterable[Place]) -> list[tuple[Place, Passenger]]:
        return [(each, _with_progress(train, content, each, name)) for each in chosen for name in content.production]

    early = rows_of(each for each in places if not takes_train(each.release))
    remaining = [each for each in places if takes_train(each.release) and not _is_overtaken(train, content, each)]
    on_board: list[Passenger] = []
    while remaining and not on_board:
        candidates = _candidates(train, remaining, content)
        for place, row in rows_of(candidates):
            if _goes_before(row, place, train):
                early.append((place, row))
            else:
                on_board.append(row)
        remaining = [each for each in remaining if each not in candidates]
    # People still expect a candidate that went early and did not stay, unless a higher version has taken its place.
    return on_board + [
        row
        for place, row in early
        if _is_scheduled(place.release)
        and (row.standing is Standing.ROLLED_BACK or row.has_failed)
        and all(version_order(other.version) < version_order(row.version) for other in on_board)
    ]


def _is_overtaken(train: TrainStatus, content: StackContent, place: Place) -> bool:
    """Whether a higher version went live before the train's time ended, so that the release is not listed.

    An ordinary release with a change or a promotion is still listed, because somebody has to take it off the train.
    """
    release = place.release
    name, application, own = release.metadata.name, release.spec.application, version_order(release.spec.version)
    environments = (each for each in content.environments if each.metadata.name in content.production)
    running = [target for each in environments for target in each.targets_of(application)]
    if not running or any(version_order(each.version) <= own for each in running):
        return False
    if _has_started(content, release):
        return False
    changes = content.changes_by_release.get(name, ())
    if _is_meant(release, content) and not _may_go_before(release, changes):
        return False
    return any(
        deployment_record.name in content.production and deployment_record.deployed_at < train.production_until
        for other in content.releases
        if other.spec.application == application and version_order(other.spec.version) > own
        for deployment_record in other.status.environments
    )


def _with_progress(train: TrainStatus, content: StackContent, place: Place, environment: str) -> Passenger:
    """Return the row of a release with what a go/no-go meeting asks about: its stages, its change, and its group."""
    row, release, now = _passenger(train, content, place, environment), place.release, place.now
    environments, last = content.gates.effective_environments, row.promotion
    promotions = {each.spec.environment_ref.name: each for each in _into(content, row.release, [*environments])}
    # A release that has gone live has started, even if its promotion was deleted since.
    is_past = row.standing is Standing.LIVE or row.standing in _AFTERWARDS.values()
    has_started = is_past or (last is not None and last.status.execution is not None)
    changes = [each for each in content.changes_by_release.get(row.release, ()) if not each.spec.removes]
    change = last_change([each for each in changes if environment in each.spec.environments], row.change)
    # After the start, the change has recorded which fixes it undoes. Before, only the gates' input tells, which also
    # has the bulk change, if there is one.
    undone = change.status.undoes if change is not None and has_started else None
    if row.path is not None and row.path.release == row.release:
        s = (row.path.stages[-1].forecast_input or content.gates.forecast_input(release, environment)).gate_input
        change, undone = s.objects.bulk_change or change, undone_fixes(s, now)
    state = row.standing.headline if is_past else state_of_promotion(last, now)
    is_controlled = environments[environment].spec.change_control is not None
    # Without `row.change`, the change is only the last one that has ended, whose list binds nobody.
    own_list = (change.spec.together if change is not None and row.change else None) or ()
    # A late fix joins the group of its candidate, and takes the candidate's place in it.
    group = group_of([row.release, *filter(None, [row.replaces])], own_list, content.changes) - {row.replaces}
    progress = Progress(
        stages=(
            *stages_before_production(release, environments, promotions, now),
            TrainStage(environment, Tier.PRODUCTION, state, last.metadata.name if last else None),
        ),
        approval=state_of_change(change, has_started=has_started and bool(row.change)) if is_controlled else None,
        change=(change.metadata.namespace, change.metadata.name) if change is not None else None,
        needs_review=change is not None and change.status.phase is ChangePhase.REVIEW,
        work_items=release.spec.scope,
        group=tuple(sorted(group)) if len(group) > 1 else (),
        undoes=tuple(map(describe_undone, undone or ())),
    )
    steps = (change.status.next_steps if change is not None and progress.needs_review else None) or ()
    way = _way(train, content, place, environment, release, [change] if change else [])
    reviews = way.placed(each for each in steps if each.action is StepAction.REVIEW)
    return replace(row, progress=progress, reviews=reviews)


def _with_group(row: Passenger, rows: Sequence[Passenger]) -> Passenger:
    """Lower a row's standing to that of the weakest release in its group, as none starts until all may."""
    if not row.progress.group or row.standing not in _WAITING or _is_at_risk(row):
        return row
    members = (each for each in rows if not {each.release, each.replaces}.isdisjoint(row.progress.group))
    others = [each for each in members if each.release != row.release and each.standing in _WAITING]
    behind = [each for each in others if _is_at_risk(each) or _own_missing(each)]
    first = min(behind, key=lambda each: (not _is_at_risk(each), each.act_by or FOREVER), default=None)
    if first is None or ((_own_missing(row) or _is_blocked_by_group(row)) and not _is_at_risk(first)):
        return row
    standing = Standing.AT_RISK if _is_at_risk(first) else Standing.ON_TRACK
    return replace(row, standing=standing, why=f"waits for {first.release} in its group", held_up_by=first)


def _own_missing(row: Passenger) -> list[TrainStep]:
    return [each for each in row.missing if each.is_own]


def _is_at_risk(row: Passenger) -> bool:
    """Whether it is at risk for a reason of its own."""
    has_cause = bool(row.why) and not _is_blocked_by_group(row)
    return row.standing is Standing.AT_RISK and (has_cause or any(each.is_late for each in _own_missing(row)))


def _is_blocked_by_group(row: Passenger) -> bool:
    blocked = row.path.stages[-1].blocked if row.path is not None else None
    return blocked is not None and blocked.verdict.reason == COMPANION_NOT_READY and not row.stops


def _listed(train: TrainStatus, content: StackContent, places: Sequence[Place]) -> list[Place]:
    """Of the releases of one application, those that are on the train, have missed it, or are offered for it."""
    listed = [each for each in places if each.has_boarded(train) or each.has_missed(train)]
    listed += [
        each
        for each in _not_overtaken(content, places)
        if each.recorded is not None
        and not (each.has_boarded(train) or each.has_missed(train))
        and each.is_offered_for(train)
        and _was_left_behind(content, each)
    ]
    late = [each.release for each in places if each.recorded is not None and each.recorded.replaces]
    listed = [each for each in listed if takes_train(each.release) or _was_tried(content, each.release)]
    return [each for each in listed if successor_of(each.release, late) is None]


def _was_tried(content: StackContent, release: Release) -> bool:
    """Whether the release is a scheduled one, and its deployment to production has begun."""
    return _is_scheduled(release) and _has_started(content, release)


def _has_started(content: StackContent, release: Release) -> bool:
    """Whether its deployment to production has begun. Its deployment record outlasts the promotion."""
    has_deployment_record = any(name in content.production for name in content.deployment_records_of(release))
    return has_deployment_record or any(
        each.status.execution for each in _into(content, release.metadata.name, content.production)
    )


def _is_scheduled(release: Release) -> bool:
    return release.spec.type in (None, ReleaseType.SCHEDULED)


def _not_overtaken(content: StackContent, places: Sequence[Place]) -> Sequence[Place]:
    """Return the releases higher than all that have been in production; none if the service was removed from it."""
    went_live = [
        version_order(each.release.spec.version)
        for each in places
        if any(row.name in content.production and row.verified_at for row in each.release.status.environments)
    ]
    if not went_live:
        return places
    application = places[0].release.spec.application
    runs = any(
        each.targets_of(application) for each in content.environments if each.metadata.name in content.production
    )
    highest = max(went_live)
    return [each for each in places if runs and version_order(each.release.spec.version) > highest]


def _was_left_behind(content: StackContent, place: Place) -> bool:
    """Whether it was dropped or was on its way to production, and has neither been tried there nor rejected."""
    release, environments = place.release, content.gates.effective_environments
    name, late_tiers = release.metadata.name, (Tier.UAT, Tier.PRODUCTION)
    if _has_started(content, release) or any(_rejections(content, release)):
        return False
    if place.recorded is not None and place.drop_from(place.recorded) is not None:
        return True
    was_promoted = bool(
        _into(content, name, [key for key, each in environments.items() if each.spec.tier in late_tiers])
    )
    return was_promoted or name in content.changes_by_release


def _goes_before(row: Passenger, place: Place, train: TrainStatus) -> bool:
    """Whether the release goes live before the train, although its status names no other route, or not yet."""
    # After a change of the calendar, it keeps the times with which it has boarded.
    own = place.recorded if place.recorded is not None and place.has_boarded(train) else train
    opens = min(train.production, own.production)
    return row.standing is not Standing.MISSED and row.start is not None and row.start < opens


def _candidates(train: TrainStatus, places: Sequence[Place], content: StackContent) -> list[Place]:
    """The releases of one application that are meant for production; if there are none yet, the most advanced one."""

    def progress(place: Place) -> tuple[bool, bool, int, Any]:
        release = place.release
        is_own_train = place.has_boarded(train) or place.has_missed(train)
        # A drop cancels the change that had marked the candidate.
        was_dropped = release.metadata.name in content.changes_by_release and place.drop_from(train) is not None
        return (
            is_own_train,
            was_dropped,
            len(content.deployment_records_of(release)),
            version_order(release.spec.version),
        )

    viable = [each for each in places if not _gives_way(each.release, places, content)]
    return [each for each in viable if _is_meant(each.release, content)] or [max(viable, key=progress)]


def _gives_way(release: Release, places: Sequence[Place], content: StackContent) -> bool:
    """Whether it lacks a hotfix and was never tried in production, and a higher version on the train has the hotfix."""

    def lacks_hotfix(candidate: Release) -> bool:
        return any(each.gate == VERSION and not each.waits for each in candidate.status.obstacles or ())

    if not lacks_hotfix(release) or _has_started(content, release):
        return False
    own = version_order(release.spec.version)
    return any(version_order(each.release.spec.version) > own and not lacks_hotfix(each.release) for each in places)


def _is_meant(release: Release, content: StackContent) -> bool:
    """Whether the release is meant for production: it has a promotion there, or an open change for it."""
    name = release.metadata.name
    promotions = _into(content, name, content.production)
    has_only_deployment_record = not promotions and _has_started(content, release)
    promoted = has_only_deployment_record or any(
        p.status.phase not in (Phase.SUPERSEDED, Phase.ABORTED) for p in promotions
    )
    changes = content.changes_by_release.get(name, ())
    return promoted or any(_covers(change, environment) for change in changes for environment in content.production)


def _into(content: StackContent, release: str, environments: Sequence[str]) -> list[Promotion]:
    """Return the promotions that deploy the release to these environments, oldest first."""
    promotions = [
        p
        for p in content.promotions_by_release.get(release, ())
        if p.spec.environment_ref.name in environments and p.spec.action is Action.DEPLOY
    ]
    return sorted(promotions, key=lambda p: str(p.metadata.creation_timestamp or ""))


def _passenger(train: TrainStatus, content: StackContent, place: Place, environment: str) -> Passenger:
    """Return the row of a release for one production environment: how it stands with this train, and why.

    The first case that applies decides. What has happened comes first: a deployment, a drop, or a missed train. A
    release that still waits is at risk if it has lost its place, has failed, cannot start in time, or is stopped.
    Otherwise, its steps say whether it is on track or ready.
    """
    release, calendar, now, row = place.release, place.calendar, place.now, place.recorded or place.train
    spec, promotions = release.spec, _into(content, release.metadata.name, [environment])
    target = content.name, release.metadata.name, environment
    outcome, is_on_later_train = content.outcomes.of_release(*target), place.has_missed(train)
    last_promotion, status = _decisive_deployment(release, environment, promotions, outcome)
    has_started = status.execution is not None or status.phase in _DEPLOYED
    changes = [each for each in content.changes_by_release.get(release.metadata.name, ()) if _covers(each, environment)]
    # Once its deployment has begun, no late fix can take its place.
    challengers = [] if has_started else _challengers(content, release)
    viable = [each for each in challengers if each.rejection is None]
    rejections = (*_rejections(content, release), *filter(None, (each.rejection for each in challengers)))

    def passenger(standing: Standing, why: str, told: Outcome | None = None, **more: Any) -> Passenger:
        return Passenger(
            content.name,
            spec.application,
            spec.version,
            release.metadata.name,
            standing,
            why,
            change=status.change or next((change.metadata.name for change in changes), None),
            promotion=last_promotion,
            outcome=told,
            replaces=row.replaces,
            challengers=tuple(each.change.metadata.name for each in viable),
            rejections=() if has_started else rejections,
            earlier=_other_setbacks(content.outcomes.setbacks(*target), told),
            left_behind=None if is_on_later_train or place.has_boarded(train) else _why_left_behind(place, row),
            **more,
        )

    # A release that went live with a later train has still missed this one.
    if status.phase in _DEPLOYED:
        deployed_at = status.deployed_at
        began = deployed_at or status.finished_at
        if is_on_later_train and began is not None and began >= train.production_until:
            return passenger(Standing.MISSED, f"went to {environment} with a later train", start=deployed_at)
        return passenger(*_since_deployment(calendar, environment, status, outcome), start=deployed_at)
    if status.is_executing:
        return passenger(Standing.DEPLOYING, f"is being deployed to {environment}")
    has_missed, drop = is_on_later_train or now >= train.production_until, place.drop_from(train)
    # The caller only asks who is on the train, so a forecast is spared unless the release may leave it.
    if not (content.needs_forecasts or has_missed or drop or _may_go_before(release, changes)):
        return passenger(Standing.ON_TRACK, "", stops=place.holds)
    way = _way(train, content, place, environment, release, changes)
    is_stopped = bool(has_missed or drop or place.holds or status.phase in _UNSUCCESSFUL)
    way = _with_forecast(content, way, is_stopped=is_stopped)
    path = way.path
    start = path.start if path is not None else _stored_start(way)
    is_too_late = path is not None and (start is None or start >= train.production_until)
    # A drop does not stop it on another route.
    if drop is not None and (path is None or is_too_late):
        return passenger(Standing.DROPPED, describe_stop(drop), stops=(drop, *place.holds))
    forecast = partial(passenger, path=path, start=start, stops=place.holds, open_promotions=_open_promotions(way))
    if has_missed:
        # Its steps are for the later train, which shows them.
        later_train = f"; it is on train {place.train_name} now" if is_on_later_train else ""
        # A deployment that has begun with this train and failed must not be said not to have started.
        has_failed = _started_with(train, content, release, environment)
        return (
            passenger(*_since_failure(calendar, outcome, later_train))
            if has_failed
            else forecast(Standing.MISSED, f"did not start in time{later_train}")
        )
    steps = way.placed(content.steps_of(release))
    forecast = partial(forecast, overtakes=_overtaken_by(content, release, environment))
    late = _way_of_late_fix(train, content, place, environment, viable)
    # The candidate's change was canceled when the fix took its place, so the way on is that of the fix.
    if late is not None and not changes and _was_replaced(content, release, promotions):
        why = f"its late fix {late.release.metadata.name} has lost this place, and gets it back with these steps"
        steps, start = _after_late_fix(content, late, ()), late.path.start if late.path else None
        return forecast(
            Standing.AT_RISK, why, steps=steps, path=late.path, start=start, open_promotions=_open_promotions(late)
        )
    steps = _after_late_fix(content, late, steps) if late is not None else steps
    if status.phase in _UNSUCCESSFUL and (failed := find(status.conditions, SUCCEEDED)) is not None:
        # The outcome is only told with this failure if the same promotion has caused it.
        told = outcome if outcome is not None and outcome.ended_by is last_promotion else None
        # After a denial, the condition has the advice of that time.
        cause = steps[0].step.why if steps and status.execution is None else None
        why = f"the last attempt failed: {cause or failed.message}"
        return forecast(Standing.AT_RISK, why, told, steps=steps, cause=cause or failed.message)
    if path is not None and is_too_late and not place.holds:
        # No deadline gets it onto this train.
        why, cause = _obstacle(path, train)
        return forecast(Standing.AT_RISK, why, steps=tuple(replace(each, by=None) for each in steps), cause=cause)
    setback = "; ".join(map(describe_stop, place.holds)) or _setback(content, way, steps)
    setback = setback or (f"its late fix {late.release.metadata.name} is not ready yet" if late else None)
    return forecast(*((Standing.AT_RISK, setback) if setback else _standing_with(way, steps)), steps=steps)


def _after_late_fix(content: StackContent, late: Way, own: Iterable[TrainStep]) -> tuple[TrainStep, ...]:
    """Put the steps of a late fix before the candidate's ``own``. The fix has no row until it gets the place."""
    of_fix = {each.key: replace(each, is_own=False) for each in late.placed(content.steps_of(late.release))}
    return *of_fix.values(), *(each for each in own if each.key not in of_fix)


def _standing_with(way: Way, steps: Sequence[TrainStep]) -> tuple[Standing, str]:
    """Return the standing of a release that nothing has stopped, and a reason unless its steps give one."""
    if any(each.is_late or each.step.reason == REPLACEMENT_REQUESTED for each in steps):
        return Standing.AT_RISK, ""
    if not steps or way.ahead[1:] or any(each.step.action.needs_people for each in steps):
        return Standing.ON_TRACK, ""
    if (closing := _closing_before_start(way)) is not None:
        return Standing.ON_TRACK, f"gate {closing.gate} will be closed when the train leaves: {closing.verdict.message}"
    return Standing.READY, "nothing is missing"


def _closing_before_start(way: Way) -> NamedVerdict | None:
    """Return a gate that is open now, and so has no step, but that will have closed again by the start."""
    stage = way.path.stages[-1] if way.path is not None else None
    if stage is None or stage.forecast_input is None or stage.start is None:
        return None
    open_now = {each.gate for each in stage.gates if each.verdict.open}
    at_start = stage.forecast_input.verdicts(stage.start)
    return next((each for each in at_start if each.gate in open_now and not each.verdict.open), None)


def _overtaken_by(content: StackContent, release: Release, environment: str) -> tuple[str, ...]:
    """The lower versions that take no train, and whose promotions to that environment have not started."""
    application, own = release.spec.application, version_order(release.spec.version)
    others = (each for each in content.releases if each.spec.application == application and not takes_train(each))
    return tuple(
        other.metadata.name
        for other in others
        if version_order(other.spec.version) < own
        and any(
            each.status.execution is None and not each.status.has_ended
            for each in _into(content, other.metadata.name, [environment])
        )
    )


def _started_with(train: TrainStatus, content: StackContent, release: Release, environment: str) -> bool:
    """Whether a deployment began in the train's time. A change remembers those whose promotions were deleted."""
    name = release.metadata.name
    starts = [each.status.execution.started_at for each in _into(content, name, [environment]) if each.status.execution]
    uses = (use for change in content.changes_by_release.get(name, ()) for use in change.status.used_by)
    starts += (use.at for use in uses if use.environment == environment)
    return any(train.production <= each < train.production_until for each in starts)


def _way(
    train: TrainStatus,
    content: StackContent,
    place: Place,
    environment: str,
    release: Release,
    changes: Sequence[ChangeRequest],
) -> Way:
    environments = content.gates.effective_environments
    return Way(
        calendar=place.calendar,
        train=train,
        release=release,
        environments=environments,
        production=environment,
        now=place.now,
        promotions=[
            each for each in _into(content, release.metadata.name, [*environments]) if not each.status.has_ended
        ],
        changes=changes,
    )


def _open_promotions(way: Way) -> dict[str, Promotion]:
    return {name: promotion for name in way.ahead if (promotion := way.promotion_to(name)) is not None}


def _with_forecast(content: StackContent, way: Way, *, is_stopped: bool) -> Way:
    """Add the forecast to the way, unless stored steps suffice or the release ``is_stopped`` anyway."""
    release, production = way.release, (each for each in content.environments if each.metadata.name == way.production)
    is_needed = (
        not content.trusts_statuses
        or _may_go_before(release, way.changes)
        or release.status.bulk_changes
        or _may_undo_fixes(release, production)
        or not (is_stopped or _is_in_time(way, content.steps_of(release)))
    )
    return replace(way, path=forecast_path(content.gates, release, way.production, way.now)) if is_needed else way


def _stored_start(way: Way) -> datetime | None:
    """The earliest start that the operator has forecast for its promotion to production."""
    promotion = way.promotion_to(way.production)
    stored = promotion.status.forecast if promotion is not None else None
    return stored.earliest_start if stored is not None else None


def _is_in_time(way: Way, steps: Iterable[NextStep]) -> bool:
    """Whether the operator's stored forecast has the release start with this train, after the usual steps.

    It is False if no step is missing: only a new forecast shows whether something expires before the start.
    """
    start, actions = _stored_start(way), {each.action for each in steps if each.action.needs_people}
    is_usual = bool(actions) and actions.isdisjoint(AFTER_TROUBLE)
    return is_usual and start is not None and way.train.production <= start < way.train.production_until


def _may_undo_fixes(release: Release, environments: Iterable[Environment]) -> bool:
    """Whether its service has had a fix or a rollback. Only the input of the gates tells if the release has it."""
    return any(
        fix.can_be_undone and fix.application in service_of(each, release).names
        for each in environments
        for fix in each.status.fixes or ()
    )


def _setback(content: StackContent, way: Way, steps: Iterable[TrainStep]) -> str | None:
    """Why the release has left its way, although time would permit it to make the train."""
    for step in (each.step for each in steps if each.is_own):
        if step.action is StepAction.END:
            return step.why or step.what
    for name in way.ahead:
        attempts = _into(content, way.release.metadata.name, [name])
        if attempts and attempts[-1].status.phase is Phase.SUPERSEDED:
            result = find(attempts[-1].status.conditions, SUCCEEDED)
            if result is not None and result.reason == REPLACED_BY_HAND:
                return f"somebody has replaced it by hand in {name}"
            return f"another release has superseded it in {name}"
    return None


def _why_left_behind(place: Place, boarded: Boarded) -> str:
    drop = place.drop_from(boarded)
    return describe_stop(drop) if drop is not None else f"did not go with train {boarded.name}"


def _may_go_before(release: Release, changes: Iterable[ChangeRequest]) -> bool:
    """Whether the release or one of its changes asks for another route."""
    asks = any(each.spec.type is not ChangeType.NORMAL or each.spec.hotfix for each in changes)
    return asks or not _is_scheduled(release)


def _rejections(content: StackContent, release: Release) -> Iterator[str]:
    for promotion in _into(content, release.metadata.name, [*content.gates.effective_environments]):
        for entry in (each for each in promotion.status.sign_offs if each.decision == "Rejected"):
            yield f"rejected in {promotion.spec.environment_ref.name} by {entry.by or 'somebody'}"


@dataclass(frozen=True, slots=True)
class _Challenger:
    """An open change that asks for the place of a candidate."""

    change: ChangeRequest
    release: Release | None
    rejection: str | None
    """A sentence that says that the sign-off of its release was rejected; None if it was not."""


def _challengers(content: StackContent, candidate: Release) -> list[_Challenger]:
    challengers = []
    for change in content.changes:
        wanted = change.spec.replaces
        if wanted is None or wanted.release != candidate.metadata.name or change.status.has_ended:
            continue
        fix = next((each for each in content.releases if each.metadata.name == change.spec.release), None)
        rejection = next(_rejections(content, fix), None) if fix is not None else None
        rejection = rejection and f"its late fix {change.spec.release} was {rejection}"
        challengers.append(_Challenger(change, fix, rejection))
    return challengers


def _way_of_late_fix(
    train: TrainStatus, content: StackContent, place: Place, environment: str, challengers: Iterable[_Challenger]
) -> Way | None:
    """The way of the first challenger that can still make the train."""
    for change, fix in ((each.change, each.release) for each in challengers if each.release is not None):
        path = forecast_path(content.gates, fix, environment, place.now)
        if path.start is not None and path.start < train.production_until:
            return replace(_way(train, content, place, environment, fix, [change]), path=path)
    return None


def _was_replaced(content: StackContent, release: Release, promotions: Iterable[Promotion]) -> bool:
    """Whether a late fix has ended one of its changes, or one of these promotions."""
    changes = content.changes_by_release.get(release.metadata.name, ())
    reasons = [condition.reason for each in changes for condition in each.status.conditions]
    reasons += (gate.reason for each in promotions for gate in each.status.gates)
    return CANDIDATE_REPLACED in reasons


def _since_deployment(
    calendar: ReleaseCalendar, environment: str, status: PromotionStatus, outcome: Outcome | None
) -> tuple[Standing, str, Outcome | None]:
    """How a release that went with the train stands, why, and the outcome that this tells."""
    if outcome is not None and not _simply_runs(outcome):
        return (
            _AFTERWARDS.get(outcome.state, Standing.LIVE),
            outcome.explain(load_time_zone(calendar.spec.time_zone)),
            outcome,
        )
    waits = f"; {status.waits_for}" if status.phase is not Phase.SUCCEEDED and status.waits_for else ""
    return Standing.LIVE, f"runs in {environment}{waits}", None


def _since_failure(
    calendar: ReleaseCalendar, outcome: Outcome | None, later_train: str
) -> tuple[Standing, str, Outcome | None]:
    """Return what ``_since_deployment`` does, for a release that started but was not live when the train ended."""
    if outcome is not None and outcome.is_taken_back and not later_train:
        return _AFTERWARDS[outcome.state], outcome.explain(load_time_zone(calendar.spec.time_zone)), outcome
    return Standing.MISSED, f"started, but did not go live{later_train}", None


def _other_setbacks(setbacks: Iterable[Outcome], told: Outcome | None) -> tuple[Outcome, ...]:
    return tuple(each for each in setbacks if told is None or each.ended_by is not told.ended_by)


def _decisive_deployment(
    release: Release, environment: str, promotions: Sequence[Promotion], outcome: Outcome | None
) -> tuple[Promotion | None, PromotionStatus]:
    """Return ``_decisive_promotion`` and its status. If it was deleted, the release's status tells its success."""
    if outcome is not None and _simply_runs(outcome):
        # What waits to deploy it again, such as with new values, does not change that it is live.
        promotions = [each for each in promotions if each.status.has_ended or each.status.execution]
    last, known = _decisive_promotion(promotions, outcome), {each.metadata.uid for each in promotions}
    is_last_word = last is not None and (
        not last.status.has_ended
        or last.status.phase in _DEPLOYED
        or (outcome is not None and outcome.promotion is last)
    )
    for deployment_record in () if is_last_word else release.status.environments:
        if (
            deployment_record.name == environment
            and deployment_record.verified_at
            and deployment_record.promotion_uid not in known
        ):
            return None, PromotionStatus(phase=Phase.SUCCEEDED, deployed_at=deployment_record.promoted_at)
    return last, last.status if last is not None else PromotionStatus()


def _decisive_promotion(promotions: Sequence[Promotion], outcome: Outcome | None) -> Promotion | None:
    """Return the last promotion or, if that has ended without changing what runs, the one that went live before."""
    last = promotions[-1] if promotions else None
    if last is None or outcome is None or not last.status.has_ended:
        return last
    if outcome.state is State.BACKED_OUT or (outcome.runs and outcome.promotion is last):
        return last
    return next((each for each in reversed(promotions) if each.status.phase in _DEPLOYED), last)


def _simply_runs(outcome: Outcome) -> bool:
    return outcome.state is State.RUNS and not outcome.clusters and not outcome.is_partial


def _covers(change: ChangeRequest, environment: str) -> bool:
    return environment in change.spec.environments and not change.status.has_ended


def _obstacle(path: ReleasePath, train: TrainStatus) -> tuple[str, str | None]:
    """Why the release cannot make the train, and the message of the gate that this quotes."""
    stuck: PathStage | None = next((stage for stage in path.stages if stage.blocked is not None), None)
    if stuck is not None and stuck.blocked is not None:
        message = stuck.blocked.verdict.message
        return f"{stuck.blocked.gate} in {stuck.environment}: {message}", message
    delay = decisive_delay(path, train)
    if delay is not None:
        return f"cannot start before the train's time ends: {delay.gate}: {delay.message}", delay.message
    return f"cannot start before the time of train {train.name} ends", None


def decisive_delay(path: ReleasePath, train: TrainStatus) -> Delay | None:
    """Return the delay that begins before the train ends, and lasts longest. Waits for a later train are ignored."""
    delays = (delay for stage in path.stages for delay in stage.delays)
    causes = (delay for delay in delays if delay.since < train.production_until and delay.gate != CADENCE)
    return max(causes, key=lambda delay: delay.until, default=None)


def _other_changes(
    train: TrainStatus, stacks: Sequence[StackContent], listed: Collection[tuple[str, str | None]]
) -> list[OtherChange]:
    other_changes = []
    for content in stacks:
        for change in content.changes:
            schedule, phase = change.spec.schedule, change.status.phase
            unused = change.status.has_ended and not change.status.used_by
            if schedule is None or unused or (content.name, change.metadata.name) in listed or change.spec.unauthorized:
                continue
            if set(content.production).isdisjoint(change.spec.environments):
                continue
            if schedule.start < train.production_until and train.production < schedule.end:
                other_changes.append(
                    OtherChange(
                        content.name,
                        change.metadata.name,
                        change.spec.title,
                        change.spec.type.value,
                        phase.value if phase else "New",
                        schedule.start,
                        schedule.end,
                        change.status.waits_for,
                    )
                )
    return sorted(other_changes, key=lambda row: (row.start, row.stack, row.name))
