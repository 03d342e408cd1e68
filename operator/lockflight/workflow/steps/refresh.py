"""Keeps the next steps in the statuses of a release, its promotions, and its changes up to date.

Each of these objects gets its steps whenever its own status is written. But the steps also depend on other objects,
such as the promotion upstream. Evaluating all gates again for that would be wasteful, so ``refresh`` only updates the
steps, under a key of its own in the work queue. A release is "at rest" when nothing is moving it.
"""

from collections.abc import Iterable
from contextlib import nullcontext
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api.changerequest import ENDED, ChangeRequest, ChangeRequestStatus
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Promotion, PromotionStatus
from lockflight.api.release import Release, ReleaseStatus
from lockflight.policy.calendar.meetings import MEETING_LENGTH
from lockflight.policy.releases.at_rest import seems_at_rest
from lockflight.policy.releases.routes.status import leads_its_train
from lockflight.policy.steps.order import for_status
from lockflight.policy.steps.walk import Subject
from lockflight.ports.errors import ConflictError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import NEXT_STEPS, Index, Key, key_of
from lockflight.workflow.runtime.status import read_again, write_status
from lockflight.workflow.steps.objects import next_steps_of

log = structlog.get_logger()

_SOON: Final = timedelta(milliseconds=300)
_MAX_RUN_TIME: Final = timedelta(seconds=10)
"""How long steps wait for a running reconciliation. If a deployment has ended by then, they are written only once."""
_MAX_RUN_TIME_IN_BURST: Final = timedelta(seconds=30)
"""The same limit while many promotions wait for a deployment slot, which makes reconciliations longer."""
_MAX_QUEUE_TIME: Final = timedelta(minutes=1)
"""How long steps wait for a reconciliation that is queued, and has not begun."""


def with_next_steps[Status: (ReleaseStatus, PromotionStatus, ChangeRequestStatus)](
    deps: Deps, obj: Subject, status: Status
) -> Status:
    """The status that is about to be written, with its steps, unless these are better left to ``refresh``."""
    kept = status.with_fields(next_steps=obj.status.next_steps)
    is_unchanged = kept == obj.status
    # Only objects with steps, because ``refresh`` passes over a release at rest that has none.
    if is_unchanged and kept.next_steps and steps_key(obj) in deps.backlog.queued:
        return kept
    # A release only repeats the steps of the others. A change has its own, but these do not change without its status.
    can_wait = isinstance(obj, Release) or (isinstance(obj, ChangeRequest) and is_unchanged)
    # What they depend on is tracked by ``refresh``, which follows each write.
    with deps.store.without_tracking():
        if can_wait and _are_others_outdated(deps, obj):
            return kept
        return status.with_fields(next_steps=_steps_or_none(deps, obj.with_fields(status=status)))


def _are_others_outdated(deps: Deps, obj: Subject) -> bool:
    if (key := steps_key(obj)) is None:
        return False
    promotions, changes = _open_objects(deps, key.namespace, key.name)
    others = {*map(key_of, promotions), *map(key_of, changes)} - {key_of(obj)}
    return _postponed_until(deps, others) is not None


def steps_key(obj: Subject) -> Key | None:
    """The key under which ``refresh`` updates the object; None for a change without a release of its own."""
    release = obj.metadata if isinstance(obj, Release) else obj.spec.release_ref
    return Key(NEXT_STEPS, obj.metadata.namespace, release.name) if release is not None else None


def _steps_or_none(deps: Deps, obj: Subject) -> tuple[NextStep, ...] | None:
    try:
        return for_status(next_steps_of(deps, obj))
    except Exception:  # advice must never keep a decision from being written
        log.exception("could not work out the next steps", key=str(key_of(obj)))
        return None


async def refresh(deps: Deps, stack: str, name: str) -> datetime | None:
    """Update the steps of a release and of its objects. Returns when to do that again. Raises PortError."""
    store, now = deps.store, deps.clock.now()
    release = store.get(Release, stack, name)
    promotions, changes = _open_objects(deps, stack, name)
    if release is not None and seems_at_rest(release, promotions, changes, now) and _stays_without_steps(deps, release):
        # It has read no rules, so it does not run again for each old build when one of them changes.
        return None
    keys = [key_of(each) for each in (*promotions, *changes, release) if each is not None]
    times: list[datetime] = []
    for key in keys:
        # Each write gives other reconciliations time to begin.
        if (later := _postponed_until(deps, keys)) is not None:
            deps.backlog.queued[Key(NEXT_STEPS, stack, name)] = now
            return later
        obj = store.find(key)
        if not isinstance(obj, Subject) or _writes_its_own_steps(obj):
            continue
        if key in deps.backlog.running or deps.change_writers.busy(key):
            # A write would make theirs fail.
            times.append(now + _MAX_RUN_TIME)
            continue
        steps = _steps_or_none(deps, obj)
        status = obj.status.with_fields(next_steps=steps)
        is_change = isinstance(obj, ChangeRequest)
        # A promotion that starts meanwhile waits for this write, and then records its use of the change.
        async with deps.change_writers.exclusive(key, obj.metadata.uid) if is_change else nullcontext():
            try:
                await write_status(deps, obj, status, guarded=True)
            except ConflictError:
                await read_again(deps, key)
                raise
        times += filter(None, [outdated_at(steps, now)])
    return min(times, default=None)


def _stays_without_steps(deps: Deps, release: Release) -> bool:
    """Whether a release at rest needs no steps. One that may get its place on a train back needs some."""
    with deps.store.without_tracking():
        siblings = deps.store.siblings(release.metadata.namespace, release.spec.application)
    return not release.status.next_steps and not leads_its_train(release, siblings.values(), deps.clock.now())


def _open_objects(deps: Deps, stack: str, release: str) -> tuple[list[Promotion], list[ChangeRequest]]:
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release)
    changes = deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release)
    return [each for each in promotions if not each.status.has_ended], [
        each for each in changes if each.status.phase not in ENDED
    ]


def _postponed_until(deps: Deps, keys: Iterable[Key]) -> datetime | None:
    """Return when to look again if one of these objects is about to get a new status; otherwise None.

    Until then, their statuses contradict each other: a promotion has ended, but its change still lacks approvals. Steps
    that were worked out from that would be wrong, and would have to be written again a moment later.
    """
    now, backlog, in_burst = deps.clock.now(), deps.backlog, deps.deployment_slots.in_burst
    max_run_time = _MAX_RUN_TIME_IN_BURST if in_burst else _MAX_RUN_TIME
    for key in keys:
        began, queued = backlog.running.get(key), backlog.queued.get(key)
        if began is None:
            is_imminent = queued is not None and now < queued + _MAX_QUEUE_TIME
        else:
            is_imminent = now < began + max_run_time
        if is_imminent:
            # The end of a deployment cuts the longer pauses short.
            if began is not None and (in_burst or _is_executing(deps.store.find(key))):
                return began + max_run_time
            return now + (_MAX_RUN_TIME if in_burst else _SOON)
    return None


def _is_executing(obj: object) -> bool:
    return isinstance(obj, Promotion) and obj.status.is_executing


def _writes_its_own_steps(obj: Subject) -> bool:
    """Whether ``refresh`` can skip the object, because it is new, edited, executing, or being deleted."""
    is_outdated = obj.status.observed_generation != obj.metadata.generation
    return is_outdated or obj.metadata.deletion_timestamp is not None or _is_executing(obj)


def outdated_at(steps: Iterable[NextStep] | None, now: datetime) -> datetime | None:
    """When one of the steps may get another place or deadline. A meeting counts until it is over."""
    times = []
    for step in steps or ():
        if step.by is not None:
            times += [step.by + timedelta(seconds=1), step.by + MEETING_LENGTH + timedelta(seconds=1)]
        if step.at is not None and step.action.needs_people:
            times.append(step.at)
    return min((each for each in times if each > now), default=None)
