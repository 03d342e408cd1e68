"""The one thing that decides whether a release makes its train, in a few words.

The gates of a forecast speak from the future ("missed", "overdue"), so their messages are not used.
"""

from dataclasses import dataclass, replace
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api import reasons
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.releasecalendar import TrainStatus
from lockflight.insight.views.headline import BY_REASON, day_or_time, headline, role_name, who_acts
from lockflight.insight.views.train import Passenger, Standing, decisive_delay
from lockflight.insight.views.train_tasks import REQUESTER, Task, most_urgent
from lockflight.policy.calendar.aboard import is_drop
from lockflight.policy.forecast.forecast import people_to_act
from lockflight.policy.forecast.path import PathStage, ReleasePath
from lockflight.policy.terms.gate_traits import TRAITS
from lockflight.policy.terms.verdicts import NamedVerdict

APPROVE: Final = "approve"
"""The step that the board takes on its agenda."""
_TEAM: Final = "delivery team"
_NOBODY: Final = ("upstream", "other promotion", "operator")


@dataclass(frozen=True, slots=True)
class Cause:
    """What holds a release, who has to act by when, and the promotion that shows more."""

    text: str
    promotion: Promotion | None = None
    task: Task | None = None
    who: str = ""
    """Who can end it. Empty if it only takes time, or is over."""
    step: str | None = None
    """The step of the train that ends it, or ``APPROVE``."""

    @property
    def by(self) -> datetime | None:
        """The latest time with which the release makes the train."""
        return self.task.by if self.task is not None else None


def cause(passenger: Passenger, train: TrainStatus, now: datetime, zone: tzinfo) -> Cause:
    """The most important cause. ``lockflight train`` lists everything that is missing."""
    path, last = passenger.path, passenger.promotion
    if (other := passenger.held_up_by) is not None:
        first = cause(other, train, now, zone)
        return replace(first, text=f"Waits for {other.application} in its group: {first.text}")
    if passenger.standing is Standing.DROPPED:
        return Cause(passenger.why, last)
    if passenger.stops and passenger.standing is not Standing.MISSED and not passenger.has_failed:
        holders = dict.fromkeys(each.metadata.creator or _TEAM for each in passenger.stops if not is_drop(each))
        return Cause(passenger.why, last, who=", ".join(holders), step="unhold")
    if path is None and passenger.fate is not None:
        return Cause(passenger.fate.explain(zone, now), last)
    if path is None and last is not None and passenger.standing is not Standing.MISSED:
        return Cause(headline(last, now, zone).text, last)
    if path is None or passenger.standing is Standing.MISSED:
        return Cause(passenger.why.capitalize(), last)
    if passenger.has_failed and last is not None:
        return Cause(headline(last, now, zone, fate=passenger.fate).text, last, who=_TEAM)
    if path.start is None or path.start >= train.production_until:
        return _obstacle(path, train, now, zone)
    return _first_task(passenger, path, now, zone)


def _first_task(passenger: Passenger, path: ReleasePath, now: datetime, zone: tzinfo) -> Cause:
    """A hold comes first, because it makes every other task wait."""
    stages = {stage.environment: stage for stage in path.stages}
    holds = [each for each in passenger.tasks if _is_hold(_gate_of(each, stages[each.environment]))]
    if (task := most_urgent(holds or passenger.tasks)) is None:
        return Cause("Nothing is missing", passenger.promotion)
    stage, ahead = stages[task.environment], path.next_stage
    has_to_wait = not (task.now or holds) and ahead is not path.stages[-1]
    if has_to_wait and ahead is not None and ahead.start is not None and ahead.start > now:
        return Cause(f"Goes to {ahead.environment}: {day_or_time(ahead.start, now, zone)}", ahead.promotion)
    text, step = _missing(stage, task, now, zone)
    return Cause(text, stage.promotion, task, _who(task.waiting_for.who), step if task.now else None)


def _obstacle(path: ReleasePath, train: TrainStatus, now: datetime, zone: tzinfo) -> Cause:
    for stage in path.stages:
        if stage.blocked is not None:
            who = _who(people_to_act([stage.blocked])[0].who) or _TEAM
            return Cause(f"{_closed(stage.blocked)} in {stage.environment}", stage.promotion, who=who)
    delay = decisive_delay(path, train)
    text = TRAITS[delay.gate].misses_train if delay else None
    who = (_who(TRAITS[delay.gate].who_acts) if delay else "") or "whoever may move the train"
    if delay is None or not text:
        return Cause("Cannot start before the train's time ends", path.stages[-1].promotion, who=who)
    return Cause(text.format(time=day_or_time(delay.until, now, zone)), path.stages[-1].promotion, who=who)


def _who(name: str) -> str:
    return "" if name in _NOBODY else who_acts(name)


def _missing(stage: PathStage, task: Task, now: datetime, zone: tzinfo) -> tuple[str, str | None]:
    """What is missing, and the step that supplies it."""
    gate = _gate_of(task, stage)
    if gate is not None and gate.verdict.reason == reasons.APPROVALS_MISSING:
        return f"Needs {role_name(task.waiting_for.who)} approval", APPROVE
    if gate is not None:
        step = "raise" if gate.verdict.reason == reasons.NO_MATCHING_CHANGE else None
        return f"{_closed(gate)} in {stage.environment}{_reason_of_hold(stage, gate)}", step
    if stage.promotion is not None:
        step = "sign-off" if stage.promotion.status.phase is Phase.AWAITING_SIGN_OFF else None
        return f"{headline(stage.promotion, now, zone).text} in {stage.environment}", step
    if task.waiting_for.who == REQUESTER:
        return f"Needs a change to enter {stage.environment}", "raise"
    return f"Not promoted to {stage.environment} yet", "promote"


def _gate_of(task: Task, stage: PathStage) -> NamedVerdict | None:
    return stage.forecast.gate_by_task.get(task.waiting_for) if stage.forecast else None


def _is_hold(gate: NamedVerdict | None) -> bool:
    return gate is not None and gate.gate == reasons.HOLD


def _reason_of_hold(stage: PathStage, gate: NamedVerdict) -> str:
    s = stage.outlook.snapshot if stage.outlook is not None else None
    holds = {
        reasons.RELEASE_HELD: s.release.hold if s and s.release else None,
        reasons.CHANGE_HELD: s.change.spec.hold if s and s.change else None,
    }
    return f": {hold.reason}" if (hold := holds.get(gate.verdict.reason)) else ""


def _closed(gate: NamedVerdict) -> str:
    if gate.verdict.reason == reasons.DEBT_OVERDUE:
        return "Needs the follow-up of an earlier change"
    known = BY_REASON.get(gate.verdict.reason)
    return known.text if known else f"Gate {gate.gate} closed"
