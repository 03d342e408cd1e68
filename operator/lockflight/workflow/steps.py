"""Keeps the next steps in the statuses of a release, its promotions, and its changes up to date.

Each of these objects gets its steps whenever its own status is written. They also depend on other objects, such as the
promotion upstream. Evaluating all gates again for that would be wasteful, so ``refresh`` has a key of its own.
"""

from datetime import datetime, timedelta
from typing import TypeVar

import structlog

from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Promotion, PromotionStatus
from lockflight.api.release import Release, ReleaseStatus
from lockflight.policy.calendar.meetings import MEETING_LENGTH
from lockflight.policy.steps.order import for_status
from lockflight.policy.steps.walk import Subject
from lockflight.workflow.gather.steps import next_steps_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, key_of
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.runtime.store import is_open

log = structlog.get_logger()

_Status = TypeVar("_Status", ReleaseStatus, PromotionStatus, ChangeRequestStatus)


def with_next_steps(deps: Deps, obj: Subject, status: _Status) -> _Status:
    """The status that is about to be written, with its steps."""
    # What they depend on is tracked by ``refresh``, which follows each write.
    with deps.store.without_tracking():
        return status.with_fields(next_steps=_steps_or_none(deps, obj.with_fields(status=status)))


def _steps_or_none(deps: Deps, obj: Subject) -> tuple[NextStep, ...] | None:
    try:
        return for_status(next_steps_of(deps, obj))
    except Exception:  # advice must never keep a decision from being written
        log.exception("could not work out the next steps", key=str(key_of(obj)))
        return None


async def refresh(deps: Deps, stack: str, name: str) -> datetime | None:
    """Update the steps of a release and of its objects. Returns when a deadline or a wait passes. Raises PortError."""
    store = deps.store
    keys = [
        key_of(each)
        for each in (
            *(each for each in store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name) if is_open(each)),
            *store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, name),
            store.get(Release, stack, name),
        )
        if each is not None
    ]
    times: list[datetime] = []
    for key in keys:
        obj = store.find(key)
        if not isinstance(obj, Subject) or _is_being_written(deps, obj):
            continue
        steps = _steps_or_none(deps, obj)
        await write_status(deps, obj, obj.status.with_fields(next_steps=steps), guarded=True)
        times += (time for each in steps or () for time in _turning_points(each))
    return min((each for each in times if each > deps.clock.now()), default=None)


def _is_being_written(deps: Deps, obj: Subject) -> bool:
    """Whether its own reconciliation is about to write it, which a second write would make fail."""
    if obj.status.observed_generation != obj.metadata.generation or obj.metadata.deletion_timestamp is not None:
        return True
    if isinstance(obj, Promotion):
        phase = obj.status.phase
        return phase is None or phase.executing or deps.executions.is_reserved_by(obj.metadata.uid)
    return deps.change_writers.busy(key_of(obj))


def _turning_points(step: NextStep) -> list[datetime]:
    """When the step may get another place or deadline. A meeting counts until it is over."""
    after_deadline = (
        [step.by + timedelta(seconds=1), step.by + MEETING_LENGTH + timedelta(seconds=1)] if step.by else []
    )
    return [*after_deadline, *([step.at] if step.at and step.action.needs_people else [])]
