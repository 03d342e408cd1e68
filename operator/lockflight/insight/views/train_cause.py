"""The one thing that decides whether a release makes its train, in a few words.

The gates of a forecast speak from the future ("missed", "overdue"), so their messages are not used.
"""

from dataclasses import dataclass
from datetime import datetime, tzinfo

from lockflight.api import reasons
from lockflight.api.promotion import Promotion, WaitingFor
from lockflight.api.releasecalendar import TrainStatus
from lockflight.insight.views.headline import BY_REASON, day_or_time, headline, role_name
from lockflight.insight.views.train import Passenger, Standing, decisive_delay
from lockflight.insight.views.train_tasks import Task
from lockflight.policy.forecast.path import PathStage, ReleasePath
from lockflight.policy.terms.gate_traits import TRAITS
from lockflight.policy.terms.verdicts import NamedVerdict


@dataclass(frozen=True, slots=True)
class Cause:
    """What holds a release, who has to act by when, and the promotion that shows more."""

    text: str
    promotion: Promotion | None = None
    task: Task | None = None


def cause(passenger: Passenger, train: TrainStatus, now: datetime, zone: tzinfo) -> Cause:
    """The most important cause. ``lockflight train`` lists everything that is missing."""
    path, last = passenger.path, passenger.promotion
    if passenger.stops and passenger.standing is not Standing.MISSED and not passenger.has_failed:
        return Cause(passenger.why, last)
    if path is None and passenger.fate is not None:
        return Cause(passenger.fate.explain(zone, now), last)
    if path is None and last is not None and passenger.standing is not Standing.MISSED:
        return Cause(headline(last, now, zone).text, last)
    if path is None or passenger.standing is Standing.MISSED:
        return Cause(passenger.why.capitalize(), last)
    if passenger.has_failed and last is not None:
        return Cause(headline(last, now, zone, fate=passenger.fate).text, last)
    if path.start is None or path.start >= train.production_until:
        return _obstacle(path, train, now, zone)
    if not passenger.tasks:
        return Cause("Nothing is missing", last)
    task = min(passenger.tasks, key=lambda each: (not each.late, not each.now, each.by or train.production_until))
    stage = next(stage for stage in path.stages if stage.environment == task.environment)
    return Cause(_missing(stage, task.waiting_for, now, zone), stage.promotion, task)


def _obstacle(path: ReleasePath, train: TrainStatus, now: datetime, zone: tzinfo) -> Cause:
    for stage in path.stages:
        if stage.blocked is not None:
            return Cause(f"{_closed(stage.blocked)} in {stage.environment}", stage.promotion)
    delay = decisive_delay(path, train)
    text = TRAITS[delay.gate].misses_train if delay else None
    if delay is None or not text:
        return Cause("Cannot start before the train's time ends", path.stages[-1].promotion)
    return Cause(text.format(time=day_or_time(delay.until, now, zone)), path.stages[-1].promotion)


def _missing(stage: PathStage, waiting_for: WaitingFor, now: datetime, zone: tzinfo) -> str:
    gate = stage.forecast.gate_by_task.get(waiting_for) if stage.forecast else None
    if gate is not None and gate.verdict.reason == reasons.APPROVALS_MISSING:
        return f"Needs {role_name(waiting_for.who)} approval"
    if gate is not None:
        return f"{_closed(gate)} in {stage.environment}"
    if stage.promotion is not None:
        return f"{headline(stage.promotion, now, zone).text} in {stage.environment}"
    if waiting_for.who == "requester":
        return f"Needs a change to enter {stage.environment}"
    return f"Not promoted to {stage.environment} yet"


def _closed(gate: NamedVerdict) -> str:
    if gate.verdict.reason == reasons.DEBT_OVERDUE:
        return "Needs the follow-up of an earlier change"
    known = BY_REASON.get(gate.verdict.reason)
    return known.text if known else f"Gate {gate.gate} closed"
