"""Forecasts when a promotion can start if everybody acts right away.

It evaluates the real gates in rounds. If a closed gate waits for people, it assumes that they take the verdict's steps.
If it waits for a time, such as the end of a freeze, it jumps to that time. It stops when all gates are open, when
nobody can open one, or after a limited number of rounds.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Forecast, Outcome, WaitingFor
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.common.gate_steps import schedule_step
from lockflight.policy.common.verdicts import ANY_GATE, NamedVerdict, Verdict
from lockflight.policy.gates import evaluate_all, gates_where
from lockflight.policy.gates.forecast.assumptions import (
    assume_resolved,
    with_lasting_approvals,
    with_normal_change,
    without_change,
)
from lockflight.policy.gates.gate import Cause, Opening
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.routes.expected import NEW_CHANGE, lacks_only_a_change, with_expected_route
from lockflight.policy.releases.routes.route import route_of

HORIZON: Final = timedelta(days=366)
"""Starts later than this are not forecast."""
MAX_STEPS: Final = 200
"""How often all gates are evaluated at most. A year of weekly freezes needs about 50."""
MAX_STEPS_IN_OPERATOR: Final = 12
"""The limit in the operator, which makes a forecast at every pass."""

TIMED: Final = frozenset(gates_where(lambda gate: gate.opens_by is Opening.TIME))
"""Gates that depend on time, so they are always evaluated. Others may be assumed to open when somebody acts."""
_CLOCKED: Final = gates_where(lambda gate: gate.opens_by is not Opening.PEOPLE)
"""Gates whose ``retry_at`` says when they open, not just when to check again."""
_OF_CHANGE: Final = gates_where(lambda gate: gate.refuses_beforehand is Cause.CHANGE)
"""Gates whose denials another change avoids."""
_MAX_ROWS, _MAX_WHO, _MAX_WHAT, _MAX_COMMAND = 32, 128, 1024, 2048


@dataclass(frozen=True, slots=True)
class Delay:
    """A period in which a gate is closed, with its message."""

    gate: str
    since: datetime
    until: datetime
    message: str


@dataclass(frozen=True, slots=True)
class Followed:
    """The forecast for other releases that a gate waits for."""

    until: datetime | None
    """When they are far enough; None if that cannot be forecast."""
    steps: tuple[NextStep, ...]


type Follow = Callable[[Verdict], Followed | None]
"""Forecasts the releases behind a verdict; None if it waits for no other application."""


@dataclass(frozen=True, slots=True)
class StartForecast:
    """The result of a forecast. Without a ``start``, ``blocked`` says why there is none."""

    start: datetime | None
    assumed: PartialInput
    """The input after people have done what is assumed."""
    resolved_gates: frozenset[str] = frozenset()
    """Gates that are simply assumed to open."""
    steps: tuple[NextStep, ...] = ()
    """The steps that people are assumed to take, each with the gate that asks for it."""
    delays: tuple[Delay, ...] = ()
    """The periods to wait for, in chronological order."""
    blocked: NamedVerdict | None = None
    scheduling: NextStep | None = None
    """The last of the ``steps``, if the approvals of the change would expire before the start."""


@dataclass(slots=True)
class _Search:
    """The state of a forecast: the input with all assumptions so far, and the time ``at`` that it has reached.

    People are assumed to act at ``given_at``. With ``renew``, they replace a change that can no longer be used.
    """

    s: PartialInput
    at: datetime
    given_at: datetime
    resolved_gates: set[str]
    renew: bool
    follow: Follow | None
    steps: list[NextStep] = field(default_factory=list)
    delays: list[Delay] = field(default_factory=list)
    needs_schedule: bool = False
    is_renewed: bool = False
    """Whether a new change is assumed. The step that raises it is among the ``steps`` already."""

    def resolve(self, rows: Iterable[NamedVerdict]) -> NamedVerdict | bool | None:
        """Take one round of the search: assume that people open what they can, or else move on to a later time.

        Returns True if all gates are open, a verdict that nobody can resolve, or None to evaluate the gates again.
        People act before time passes. A gate that is only closed because of another one is left until that is open.
        """
        closed = [row for row in rows if not row.verdict.open and row.gate not in self.resolved_gates]
        if not closed:
            return True
        final = next((row for row in closed if is_final(row.verdict)), None)
        # Nobody can open this gate, so only a schedule or another change lets the search go on.
        if final is not None:
            return None if self._avoids(final) else final
        timed: list[tuple[NamedVerdict, datetime]] = []
        stuck: list[NamedVerdict] = []
        has_changed = False
        for row in closed:
            # A gate that waits for other applications opens when their own forecast says so.
            followed = self.follow(row.verdict) if self.follow else None
            self.steps += followed.steps if followed else ()
            until = followed.until if followed else _opens_at(row)
            if until is not None and self.at < until < FOREVER:
                timed.append((row, until))
            # Those releases are far enough by now, although the gate's input does not show that.
            elif followed is not None and until is not None:
                self.resolved_gates.add(row.gate)
                has_changed = True
            elif followed is None and row.verdict.opens_at != FOREVER and self._opens(row, closed):
                has_changed = True
            else:
                stuck.append(row)
        # An assumption may open other gates, too, so they are asked again before any time passes.
        if has_changed:
            return None
        causes = [row for row in stuck if not _is_consequence(row, closed)]
        # No wait helps a gate that is stuck for a reason of its own.
        if causes or not timed:
            return (causes or stuck)[0]
        # A wait can end early if it is behind a decision, such as on an override.
        undecided = (row for row, _ in timed if row.gate in TIMED and row.verdict.is_behind_blockers)
        if not any(self._opens(row, closed) for row in undecided):
            self._wait(timed)
        return None

    def assume_route(self) -> bool:
        """Assume the change and the approvals that the release's route needs. Returns whether any were missing."""
        if route_of(self.s, self.at).request is None and not lacks_only_a_change(self.s, self.at):
            return False
        self.s = with_expected_route(self.s, self.at)
        return True

    def _avoids(self, row: NamedVerdict) -> bool:
        """Assume a schedule, or another change, if that avoids the final verdict."""
        expires_later = row.verdict.reason == reasons.APPROVAL_EXPIRED and self.at > self.given_at
        if expires_later and (scheduled := with_lasting_approvals(self.s)) is not None:
            self.s, self.needs_schedule = scheduled, True
            return True
        self.needs_schedule, change = False, self.s.change
        if not self.renew or row.gate not in _OF_CHANGE or change is None or change.metadata.name == NEW_CHANGE:
            return False
        self.s, self.is_renewed = without_change(self.s), True
        self.steps += steps_of([row])
        return True

    def _opens(self, row: NamedVerdict, closed: Sequence[NamedVerdict]) -> bool:
        """Assume that the gate's steps are taken, if they can open it."""
        changed = assume_resolved(row.gate, self.s, row.verdict, self.given_at, self.at)
        if changed is not None:
            self.s = changed
        elif row.gate in TIMED or _is_consequence(row, closed):
            return False
        else:
            self.resolved_gates.add(row.gate)
        asked = (each for each in steps_of([row]) if each.action.needs_people)
        self.steps += (each for each in asked if not (self.is_renewed and each.action is StepAction.RAISE_CHANGE))
        return True

    def _wait(self, timed: Sequence[tuple[NamedVerdict, datetime]]) -> None:
        known = {(each.gate, each.until) for each in self.delays}
        self.delays += (
            Delay(row.gate, self.at, until, _without_placeholder(row.verdict.message))
            for row, until in timed
            if (row.gate, until) not in known
        )
        self.at = max(until for _, until in timed)


def forecast_start(  # noqa: PLR0913
    s: PartialInput,
    now: datetime,
    *,
    given_at: datetime | None = None,
    resolved_gates: Iterable[str] = (),
    renew: bool = True,
    max_steps: int = MAX_STEPS,
    verdicts: Sequence[NamedVerdict] | None = None,
    follow: Follow | None = None,
) -> StartForecast:
    """Forecast the earliest start after ``now`` if people act at ``given_at`` (default ``now``).

    ``resolved_gates`` are gates to ignore. With ``renew``, people replace a change that can no longer be used.
    ``verdicts`` are those of ``now``, if they are known already. ``max_steps`` limits how often the gates are
    evaluated. Without ``follow``, other releases are assumed to be in time.
    """
    normal = with_normal_change(s)
    search = _Search(normal or s, now, given_at or now, set(resolved_gates), renew, follow)
    if search.assume_route() or normal:
        verdicts = None
    blocked: NamedVerdict | None = None
    start: datetime | None = None
    for step in range(max_steps):
        rows = verdicts if step == 0 and verdicts is not None else evaluate_all(search.s, search.at)
        forecast = search.resolve(rows)
        if forecast is True:
            start = search.at
            break
        if isinstance(forecast, NamedVerdict):
            blocked = forecast
            break
        if search.at > now + HORIZON:
            break
    change = search.s.change
    scheduling = schedule_step(change, start) if search.needs_schedule and change and start else None
    steps = unique_steps(filter(None, (*search.steps, scheduling)))
    return StartForecast(
        start, search.s, frozenset(search.resolved_gates), steps, tuple(search.delays), blocked, scheduling
    )


def is_final(verdict: Verdict) -> bool:
    """Whether nobody can open the gate for this release under this change."""
    ends = (each.action is StepAction.END and not each.later for each in verdict.steps)
    return verdict.outcome is Outcome.DENIED or (not verdict.is_behind_blockers and any(ends))


def _is_consequence(row: NamedVerdict, closed: Sequence[NamedVerdict]) -> bool:
    causes = row.verdict.follows_from
    others = (each for each in closed if each is not row)
    return any(each.gate in causes or (ANY_GATE in causes and not each.verdict.follows_from) for each in others)


def _opens_at(row: NamedVerdict) -> datetime | None:
    """Return when the gate may open by itself; None if it does not."""
    verdict = row.verdict
    if verdict.opens_at is not None:
        return verdict.opens_at
    wait = next((each for each in verdict.steps if each.action is StepAction.WAIT), None)
    if wait is None and row.gate == reasons.CADENCE and verdict.steps:
        # People have yet to settle when the train leaves, so there is no time to forecast.
        return None
    if row.gate in _CLOCKED:
        return verdict.retry_at
    return wait.at if wait else None


def steps_of(closed: Iterable[NamedVerdict]) -> tuple[NextStep, ...]:
    """The steps of these verdicts, each with its gate.

    A step on a change has no command, which would name a generation, a plan, or a change that is only assumed.
    """
    return tuple(_as_asked_by(row, each) for row in closed for each in row.verdict.steps)


def _as_asked_by(row: NamedVerdict, step: NextStep) -> NextStep:
    what, why = _without_placeholder(step.what), _without_placeholder(step.why or row.verdict.message)
    step = step.with_fields(what=what, why=why, gate=row.gate, reason=row.verdict.reason)
    return step.with_fields(command=None, kubectl=None) if step.object.kind == "ChangeRequest" else step


def unique_steps(steps: Iterable[NextStep]) -> tuple[NextStep, ...]:
    """The first of each set of steps that ask the same people for the same."""
    first: dict[object, NextStep] = {}
    for each in steps:
        first.setdefault((each.who, each.what), each)
    return tuple(first.values())


def _without_placeholder(text: str) -> str:
    """``text`` without the name that stands for a change that does not exist yet."""
    return text.replace(f"change {NEW_CHANGE}", "the new change").replace(NEW_CHANGE, "the new change")


def waiting_for(step: NextStep) -> WaitingFor:
    """The step as a row of ``waitingFor``, in a status and in the data of ``plan``."""
    waits = "freeze" if step.gate == reasons.FREEZE else "clock"
    who = step.who or (waits if step.action is StepAction.WAIT else "operator")
    adds_evidence = step.action is StepAction.REPORT or (step.gate == reasons.EVIDENCE and step.kubectl is not None)
    command = (step.kubectl or step.command or "") if adds_evidence else ""
    fitting = command if 0 < len(command) <= _MAX_COMMAND else None
    return WaitingFor(who=who[:_MAX_WHO], what=step.what[:_MAX_WHAT], command=fitting)


def promotion_forecast(
    s: PartialInput, verdicts: Sequence[NamedVerdict], now: datetime, listed_gates: Sequence[NamedVerdict] | None = None
) -> Forecast:
    """Return the forecast for the status of a promotion. ``listed_gates`` are the gates to list, by default all
    closed ones.

    People are assumed to act on the hour. Otherwise, each pass would move the start a little and write the status. If
    only people are missing, there is no start time, because it depends on when they act.
    """
    closed = [row for row in verdicts if not row.verdict.open] if listed_gates is None else listed_gates
    hour, start, scheduling = now.replace(minute=0, second=0, microsecond=0), None, None
    # A forecast is optional, and must not prevent a decision from being written.
    with suppress(Exception):
        found = forecast_start(s, now, given_at=hour, renew=False, max_steps=MAX_STEPS_IN_OPERATOR, verdicts=verdicts)
        start, scheduling = found.start if found.start and found.start > now else None, found.scheduling
    # The step to schedule the change is added here, because no gate asks for it until the approvals have expired.
    steps = unique_steps(filter(None, (scheduling, *steps_of(closed))))[:_MAX_ROWS]
    rows = tuple(map(waiting_for, steps))
    return Forecast(earliest_start=start, waiting_for=rows, needs_schedule=scheduling is not None or None)
