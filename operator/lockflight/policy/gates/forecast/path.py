"""Forecasts the way of a release through the environments up to a given one, as the timeline of ``lockflight plan``.

Each environment is a "stage" or "leg", with its start, its end, and what people have to do. Its forecast begins where
the one before ends, with a copy of the release that has a "proof", a record of having passed there. If the release
waits for a release of another application, that one is forecast, too.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from lockflight.api import reasons
from lockflight.api.common import MAX_DURATION, Tier, duration_field, parse_duration
from lockflight.api.environment import Require
from lockflight.api.freezewindow import versions_in_force
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import (
    Action,
    ChangeRef,
    Promotion,
)
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.train_window import DEFAULT_VALID_FOR, train_window_of_target
from lockflight.policy.calendar.boarding import UnknownTrain
from lockflight.policy.calendar.freeze_overrides import target_in
from lockflight.policy.calendar.freezes import FreezeTime, freeze_times
from lockflight.policy.calendar.meetings import meeting_for
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.schedule import EntryKind, build_schedule
from lockflight.policy.calendar.times import YEARS, InvalidTime, load_time_zone
from lockflight.policy.calendar.windows import FOREVER, critical_freezes, freeze_selects
from lockflight.policy.changes.edit_steps import last_change
from lockflight.policy.changes.owed_checks import emergency_owing_checks, step_to_check
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict, waiting
from lockflight.policy.gates import evaluate_all
from lockflight.policy.gates.forecast.assumptions import with_revived_change
from lockflight.policy.gates.forecast.forecast import (
    Delay,
    Followed,
    StartForecast,
    forecast_start,
    is_final,
    steps_of,
    unique_steps,
)
from lockflight.policy.gates.forecast.forecast_input import ForecastInput, ReadableStack
from lockflight.policy.history.passed_environments import find_deployment_record, with_deployment_record
from lockflight.policy.history.soak_time import soaked_time
from lockflight.policy.promotions.expected_duration import ExpectedDuration, expected_duration
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    is_complete,
    with_objects,
    with_observed,
)
from lockflight.policy.promotions.pause_between_clusters import time_between_clusters
from lockflight.policy.promotions.waves import clusters_after, is_between_clusters, pause_ends_at, promotion_in
from lockflight.policy.releases.base_release import is_behind_production
from lockflight.policy.releases.routes.expected import NEW_CHANGE, with_expected_route
from lockflight.policy.releases.routes.replacement import place_in
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.way_ahead import expected_path

_MAX_NOTES = 12
_WITHOUT_MEETING = (RouteKind.STANDARD, RouteKind.EMERGENCY)


@dataclass(frozen=True, slots=True)
class Note:
    """A calendar event before the forecast start."""

    at: datetime
    text: str


def waypoints(
    s: PartialInput, forecast: StartForecast, reached: datetime, start: datetime, now: datetime
) -> tuple[Note, ...]:
    """Return the trains, windows, freezes, and meetings before the start, and when approvals become useful."""
    change = forecast.assumed.change
    control = s.effective.spec.change_control if s.effective else None
    notes: list[Note] = []
    if control is not None and control.normal is not None and change is not None and change.spec.schedule is None:
        lasts = control.normal.valid_for or DEFAULT_VALID_FOR
        train = train_window_of_target(forecast.assumed, change, start)
        useful_from = train.approve_from if train is not None else start - parse_duration(lasts)
        if useful_from is not None and useful_from > now:
            notes.append(Note(useful_from, f"approve from now on: approvals expire after {lasts}"))
    raised = now if change is None or change.metadata.name == NEW_CHANGE else change.metadata.creation_timestamp
    # The notes up to a fault in the calendar are kept.
    with suppress(InvalidTime, UnknownTrain):
        for notes_of_one_kind in _calendar_notes(
            with_objects(s, changes=forecast.assumed.objects.changes), raised or now, reached, start, now
        ):
            notes += notes_of_one_kind
    ordered = sorted(dict.fromkeys(notes), key=lambda note: note.at)
    if len(ordered) <= _MAX_NOTES:
        return tuple(ordered)
    return Note(ordered[0].at, f"{len(ordered) - _MAX_NOTES + 1} events are left out"), *ordered[1 - _MAX_NOTES :]


def _calendar_notes(
    s: PartialInput, raised: datetime, reached: datetime, start: datetime, now: datetime
) -> Iterator[list[Note]]:
    """The meeting, the train, the window, and the freezes. Raises InvalidTime and UnknownTrain."""
    effective, calendar = s.effective, s.objects.calendar
    if calendar is None or effective is None:
        return
    tier, is_controlled = effective.spec.tier, effective.spec.change_control is not None

    def local(when: datetime) -> str:
        zone = load_time_zone(calendar.spec.time_zone)
        return f"{when.astimezone(zone):%Y-%m-%d %H:%M %Z}" if when != FOREVER else "it is lifted"

    route = route_of(with_expected_route(s, now), start)
    goes_to_meeting = is_controlled and route.needs_lead_time and route.kind not in _WITHOUT_MEETING
    meeting = meeting_for(calendar, raised) if goes_to_meeting else None
    if meeting is not None and meeting.at >= now:
        yield [Note(meeting.at, f"CAB meeting {meeting.name}, for changes raised before {local(meeting.submit_by)}")]
    if s.release is not None and tier.rank >= Tier.UAT.rank and calendar.spec.sprint is not None and route.needs_train:
        train = place_in(s, s.release, calendar, route.replaces, start).train
        opens = train.production if tier is Tier.PRODUCTION else train.candidate
        yield [Note(opens, f"train {train.name} opens, until {local(train.production_until)}")]
    entries = build_schedule([calendar], (), (), reached, start + timedelta(seconds=1)).entries
    if is_controlled:
        yield [
            Note(entry.start, f"{entry.title}, until {local(entry.end)}")
            for entry in entries  # Of the change windows, only the one in which the deployment starts.
            if entry.kind is EntryKind.WINDOW and entry.end is not None and entry.start <= start < entry.end
        ]
    yield [
        Note(time.span.start, f"{time.freeze.spec.reason}: freeze {time.name}, until {local(time.span.end)}")
        for time in _freezes_on_the_way(s, calendar, effective, Span(reached, start))
    ]


def _freezes_on_the_way(
    s: PartialInput, calendar: ReleaseCalendar, effective: EffectiveEnvironment, period: Span
) -> Iterator[FreezeTime]:
    """The freezes of this environment, and of no other tier, in ``period``."""
    target = target_in(effective, s.release or "")
    for freeze in (*versions_in_force(s.objects.freezes), *critical_freezes(calendar, period.start)):
        if freeze_selects(freeze, target) and period.start < period.end:
            yield from freeze_times(freeze, period)


@dataclass(frozen=True, slots=True)
class PathStage:
    """One environment on the path."""

    environment: str
    tier: str
    reached: datetime | None = None
    """When everything upstream is passed; None if that cannot be forecast."""
    start: datetime | None = None
    end: datetime | None = None
    duration: ExpectedDuration | None = None
    passed: DeploymentRecord | None = None
    """The proof, if the release has already passed this environment."""
    promotion: Promotion | None = None
    """The open promotion, if there is one."""
    steps: tuple[NextStep, ...] = ()
    """What the gates that are closed there ask of people."""
    delays: tuple[Delay, ...] = ()
    gates: tuple[NamedVerdict, ...] = ()
    """The verdicts at the time ``reached``, without assumptions."""
    forecast_input: ForecastInput | None = None
    """The input of these verdicts."""
    notes: tuple[Note, ...] = ()
    blocked: NamedVerdict | None = None
    forecast: StartForecast | None = None

    @property
    def is_adopted(self) -> bool:
        """Whether the release is there as the starting point, without having passed it."""
        return self.passed is not None and not self.passed.signed

    @property
    def is_rolled_back(self) -> bool:
        """Whether the release has passed, and was then replaced by a rollback."""
        return self.passed is not None and self.passed.rolled_back_at is not None


@dataclass(frozen=True, slots=True)
class ReleasePath:
    """The path of a release. The last leg is the requested environment."""

    release: str
    now: datetime
    stages: tuple[PathStage, ...]
    first_step: NextStep | None = None
    """The first of the release's next steps, after ``with_next_steps``."""

    @property
    def has_ended(self) -> bool:
        """Whether that step says that the release cannot go on."""
        return self.first_step is not None and self.first_step.action is StepAction.END

    @property
    def start(self) -> datetime | None:
        """The earliest start in the requested environment if everybody acts right away."""
        return self.stages[-1].start

    @property
    def next_stage(self) -> PathStage | None:
        """The first environment that the release has not passed yet."""
        return next((stage for stage in self.stages if stage.passed is None), None)

    def with_next_steps(self, steps: Sequence[NextStep]) -> ReleasePath:
        """Return the path with the release's next steps, each listed under its environment.

        The dates are dropped if the first step ends the release, or asks for a new version. A next step replaces a
        gate's step that asks the same people for the same action, because it is more exact, and has a deadline.
        """
        path = replace(self, first_step=next(iter(steps), None))
        if self.next_stage is None:
            return path if self.stages[-1].is_rolled_back else self
        ahead = [
            PathStage(each.environment, each.tier, promotion=each.promotion, blocked=each.blocked)
            if path.has_ended or (path.first_step is not None and path.first_step.builds_a_version)
            else each
            for each in self.stages
            if each.passed is None
        ]
        placed = {}
        for stage in ahead:
            own = [each for each in steps if _stage_of(each, ahead) is stage]
            others = (each for each in stage.steps if not any(_asks_the_same(each, known) for known in own))
            placed[stage.environment] = replace(stage, steps=(*own, *others))
        return replace(path, stages=tuple(placed.get(each.environment, each) for each in self.stages))


def _stage_of(step: NextStep, ahead: Sequence[PathStage]) -> PathStage:
    """Return the stage that lists a next step. In doubt, that is the last for a change, and otherwise the first."""
    for stage in ahead:
        is_on_promotion = stage.promotion is not None and step.is_on(stage.promotion.kind, stage.promotion.metadata)
        if is_on_promotion or step.environment == stage.environment:
            return stage
    asking = (stage for stage in ahead if any(_asks_the_same(step, each) for each in stage.steps))
    is_for_change = step.object.kind == "ChangeRequest" or step.action is StepAction.RAISE_CHANGE
    return next(asking, ahead[-1 if is_for_change else 0])


def _asks_the_same(one: NextStep, other: NextStep) -> bool:
    changes = (each.object.name if each.object.kind == "ChangeRequest" else None for each in (one, other))
    return (one.action, one.who) == (other.action, other.who) and len(set(changes)) == 1


class _Forecaster:
    """Forecasts a release, and each release that it waits for once, so that a cycle of them ends."""

    def __init__(self, objects: ReadableStack, now: datetime) -> None:
        self.effective_environments, self.open_promotion = objects.effective_environments, objects.open_promotion
        self.release_of, self._objects, self._now = objects.release_of, objects, now
        self.changes_of = objects.changes_of
        self._forecast_inputs: dict[tuple[str, str], tuple[Release, Request | None, ForecastInput]] = {}
        self._followed: dict[tuple[str, str], PathStage] = {}
        self._following: list[str] = []

    def forecast_input(self, release: Release, environment: str, request: Request | None = None) -> ForecastInput:
        """Return the cached input of the gates, because a path asks for most of them three times."""
        known = self._forecast_inputs.get(key := (release.metadata.name, environment))
        if known is None or known[0] is not release or known[1] is not request:
            known = self._forecast_inputs[key] = (
                release,
                request,
                self._objects.forecast_input(release, environment, request),
            )
        return known[2]

    def stages(self, release: Release, target: str) -> tuple[PathStage, ...]:
        self._following.append(release.metadata.name)
        stages: dict[str, PathStage] = {}
        for name in _order(self, release, target, self._now):
            stages[name], release = _stage(self, release, name, stages, self._now)
        self._following.pop()
        return tuple(stages.values())

    def follow(self, inputs: GateInput, verdict: Verdict) -> Followed | None:
        """Forecast the other release behind a verdict: until it starts if both are in a group, else until it ends."""
        others = filter(None, map(self.release_of, verdict.blockers if verdict.is_behind_blockers else ()))
        other = next((each for each in others if each.spec.application != inputs.release.spec.application), None)
        if other is None:
            return None
        key = name, environment = other.metadata.name, inputs.effective.name
        if name in self._following:
            return Followed(self._now, ())
        if key not in self._followed:
            self._followed[key] = self.stages(other, environment)[-1]
        stage, group = self._followed[key], inputs.objects.companions
        is_companion = group is not None and any(each.release.metadata.name == name for each in group.others)
        until = None if stage.is_rolled_back else stage.start if is_companion else stage.end
        return Followed(until, stage.steps)


def forecast_path(objects: ReadableStack, release: Release, target: str, now: datetime) -> ReleasePath:
    """Forecast the path of ``release`` to ``target``, which has to exist."""
    return ReleasePath(release.metadata.name, now, _Forecaster(objects, now).stages(release, target))


def forecast_return(objects: ReadableStack, release: Release, target: str, now: datetime) -> ReleasePath | None:
    """Forecast new values or a rollback in an environment that the release has passed; None if nobody asks for one."""
    s = objects.forecast_input(release, target).gate_input
    deployment_record = find_deployment_record(s, target)
    if deployment_record is None or not (deployment_record.signed or release.spec.adopts):
        return None
    own = (each for each in s.objects.upstream_promotions if each.spec.environment_ref.name == target)
    waiting = next((each for each in own if _waits_to_deploy(each)), None)
    request = Request.of(waiting) if waiting else _under_unused_change(s, release)
    if request is None:
        return None
    stage, _ = _coming_stage(
        _Forecaster(objects, now), objects.forecast_input(release, target, request), release, waiting, now, now
    )
    return ReleasePath(release.metadata.name, now, (stage,))


def _waits_to_deploy(promotion: Promotion) -> bool:
    status = promotion.status
    return not status.has_ended and status.execution is None and promotion.spec.action is not Action.REMOVE


def _under_unused_change(s: PartialInput, release: Release) -> Request | None:
    """Return the request that somebody will make under the open change; None if it is used or has ended."""
    change = s.change
    if change is None or change.status.used_by or change.status.has_ended:
        return None
    if not is_behind_production(s, release):
        return s.request
    return replace(s.request, action=Action.ROLLBACK, change=ChangeRef(name=change.metadata.name))


def _order(objects: ReadableStack, release: Release, target: str, now: datetime) -> list[str]:
    """Return the environments on the path, ``target`` last. Cycles are followed only once."""
    ordered: list[str] = []

    def visit(name: str, visited: frozenset[str]) -> None:
        for before in _before(objects, release, name, now):
            if before not in visited and before not in ordered and before in objects.effective_environments:
                visit(before, visited | {before})
        ordered.append(name)

    visit(target, frozenset({target}))
    return ordered


def _before(objects: ReadableStack, release: Release, name: str, now: datetime) -> Sequence[str]:
    """Return the environments that must be passed directly before ``name``. Its route may skip some."""
    s = objects.forecast_input(release, name).gate_input
    if not is_complete(s) or release.spec.adopts is not None:
        return ()
    return expected_path(s, now).names


def _stage(
    objects: _Forecaster, release: Release, name: str, stages: dict[str, PathStage], now: datetime
) -> tuple[PathStage, Release]:
    """Return the leg, and the release as it will be after passing it."""
    forecast_input = objects.forecast_input(release, name)
    s = forecast_input.gate_input
    effective, tier = objects.effective_environments[name], objects.effective_environments[name].spec.tier.value
    row = find_deployment_record(s, name)
    if row is not None and release.spec.adopts is not None:
        return PathStage(name, tier, row.deployed_at, row.deployed_at, row.deployed_at, passed=row), release
    if row is not None and row.signed_off_at is not None and row.signed:
        return PathStage(name, tier, row.deployed_at, row.deployed_at, row.signed_off_at, passed=row), release
    checking = step_to_check(release, effective) if emergency_owing_checks(s) is None else None
    if checking is not None and checking.action is StepAction.REPAIR:
        unchecked = NamedVerdict(reasons.ORDER, waiting(reasons.UPSTREAM_NOT_PASSED, checking.why or "", checking))
        return PathStage(name, tier, steps=steps_of([unchecked]), blocked=unchecked), release
    reached = _reached(effective, _before(objects, release, name, now), stages, now)
    if reached is None or reached.year not in YEARS:
        return PathStage(name, tier), release
    open_ = objects.open_promotion(release.metadata.name, name)
    pause = pause_ends_at(open_) if open_ is not None else None
    reached = max(reached, pause) if pause is not None else reached
    if open_ is not None and open_.status.execution is not None and not is_between_clusters(open_):
        return _running_stage(s, tier, open_, release, now)
    return _coming_stage(objects, forecast_input, release, open_, reached, now)


def _coming_stage(
    objects: _Forecaster,
    forecast_input: ForecastInput,
    release: Release,
    open_: Promotion | None,
    reached: datetime,
    now: datetime,
) -> tuple[PathStage, Release]:
    """Return the leg of a promotion that has yet to start, or to be created."""
    s = forecast_input.gate_input
    name, takes = s.request.environment, expected_duration(s)
    if not is_complete(s):
        return PathStage(name, ""), release
    effective = s.effective
    evaluated = evaluate_all(s, reached)
    tier, gates = effective.spec.tier.value, forecast_input.verdicts(reached, evaluated)
    follow = partial(objects.follow, s)
    revived = with_revived_change(s, last_change(objects.changes_of(release), name))
    known = None if revived else evaluated
    forecast = forecast_start(
        revived or s, reached, given_at=now, resolved_gates=forecast_input.not_evaluated, verdicts=known, follow=follow
    )
    # Waits for other objects are left out: they may be over when the release reaches this environment.
    closed = (each for each in gates if not each.verdict.open and not each.verdict.is_behind_blockers)
    uncertain = [each for each in closed if each.gate in forecast_input.not_evaluated]
    final = next((each for each in uncertain if is_final(each.verdict)), None)
    start, blocked = forecast.start if final is None else None, final or forecast.blocked
    own = [*uncertain, blocked] if blocked and not blocked.verdict.is_behind_blockers else uncertain
    steps = unique_steps(each for each in (*forecast.steps, *steps_of(own)) if each.action.needs_people)
    stage = PathStage(
        name, tier, reached, start, duration=takes, promotion=open_, steps=steps, delays=forecast.delays, gates=gates,
        forecast_input=forecast_input, blocked=blocked, forecast=forecast,
    )  # fmt: skip
    if start is None:
        return stage, release
    further = forecast_further_clusters(forecast, start, takes.duration)
    follows = tuple(Note(at, f"cluster {cluster} follows") for cluster, at in further.starts)
    notes = (*waypoints(s, forecast, reached, start, now), *follows)
    stage = replace(stage, end=further.end, notes=notes, blocked=further.blocked)
    return stage, with_deployment_record(
        release, _deployment_record(s, name, further.end, now)
    ) if further.end is not None else release


def _reached(
    effective: EffectiveEnvironment, before: Sequence[str], stages: dict[str, PathStage], now: datetime
) -> datetime | None:
    ends = [max(now, end) if (end := stages[n].end) is not None else None for n in before if n in stages]
    ended = [end for end in ends if end is not None]
    if effective.spec.require is Require.ANY and ended:
        return min(ended)
    return None if len(ended) < len(ends) else max(ended, default=now)


def _running_stage(
    s: PartialInput, tier: str, promotion: Promotion, release: Release, now: datetime
) -> tuple[PathStage, Release]:
    """Return the leg of a promotion that has started: only verification and sign-offs are left."""
    status, name, takes = promotion.status, s.request.environment, expected_duration(s)
    current = promotion_in(s.environment, promotion) if s.environment is not None else promotion
    started_at = current.status.execution.started_at if current.status.execution else now
    end = max(now, started_at + takes.duration) if status.is_executing else now
    end += min(len(clusters_after(promotion)) * (time_between_clusters(s) + takes.duration), MAX_DURATION)
    stage = PathStage(name, tier, started_at, started_at, end, takes, promotion=promotion)
    row = find_deployment_record(s, name)
    deployment_record = _deployment_record(s, name, end, now)
    if row is not None and row.running_since is not None:
        deployment_record = deployment_record.with_fields(
            running_since=row.running_since, interruptions=row.interruptions
        )
    return stage, with_deployment_record(release, deployment_record)


def _deployment_record(s: PartialInput, name: str, end: datetime, now: datetime) -> DeploymentRecord:
    """The proof of a promotion that ends at ``end``. What the release has soaked there until ``now`` still counts."""
    soaked = soaked_time(row, now) if (row := find_deployment_record(s, name)) else timedelta()
    digest = s.release.status.digest if s.release else None
    uid = s.objects.environment_uids.get(name, "")
    return DeploymentRecord(
        name=name, environment_uid=uid, digest=digest or "", deployed_at=end, verified_at=end, signed_off_at=end,
        running_since=end, longest_soak=duration_field(soaked),
    )  # fmt: skip


# Evaluating one point in time


@dataclass(frozen=True, slots=True)
class GatesAtTime:
    """The gates of one environment at a given time."""

    at: datetime
    forecast_input: ForecastInput
    gates: tuple[NamedVerdict, ...]
    """The verdicts without assumptions."""
    closed_anyway: tuple[NamedVerdict, ...]
    """Gates that stay closed even if everybody acts right away."""

    @property
    def closed(self) -> tuple[NamedVerdict, ...]:
        """Gates that are closed without assumptions."""
        return tuple(row for row in self.gates if not row.verdict.open)


def gates_at_time(
    objects: ReadableStack, release: Release, name: str, at: datetime, stage: PathStage | None = None
) -> GatesAtTime:
    """Return whether the release could start in ``name`` at ``at``. ``stage`` is an existing forecast to reuse."""
    forecast_input = objects.forecast_input(release, name)
    if stage is not None and stage.forecast is not None:
        rows = evaluate_all(stage.forecast.assumed, at)
        resolved_gates = stage.forecast.resolved_gates
    else:
        start = forecast_start(forecast_input.gate_input, at, resolved_gates=forecast_input.not_evaluated)
        rows, resolved_gates = evaluate_all(start.assumed, at), start.resolved_gates
    closed_anyway = tuple(row for row in rows if not row.verdict.open and row.gate not in resolved_gates)
    return GatesAtTime(at, forecast_input, forecast_input.verdicts(at), closed_anyway)


# Forecasts the further clusters of an environment, to which a promotion deploys after the first one.


@dataclass(frozen=True, slots=True)
class FurtherClusters:
    """When the release is deployed to each further cluster. Without an ``end``, ``blocked`` may say why."""

    starts: tuple[tuple[str, datetime], ...]
    """The clusters, each with its start."""
    end: datetime | None
    """When the last one is done."""
    blocked: NamedVerdict | None = None


def forecast_further_clusters(first: StartForecast, start: datetime, takes: timedelta) -> FurtherClusters:
    """Forecast what follows the first cluster, which is deployed to at ``start``. Each one ``takes`` this long.

    As all gates are evaluated again before each cluster, a freeze that begins in between counts.
    """
    s = with_observed(replace(first.assumed, other_clusters=()), waves=())
    end, starts = start + takes, list[tuple[str, datetime]]()
    others = [each.environment.cluster for each in first.assumed.other_clusters if each.environment is not None]
    for cluster in others or clusters_after(s.request):
        earliest = end + time_between_clusters(s)
        if earliest.year not in YEARS:
            return FurtherClusters(tuple(starts), None)
        following = forecast_start(s, earliest, given_at=start, resolved_gates=first.resolved_gates, renew=False)
        if following.start is None:
            return FurtherClusters(tuple(starts), None, following.blocked)
        starts.append((cluster, following.start))
        end = following.start + takes
    return FurtherClusters(tuple(starts), end)
