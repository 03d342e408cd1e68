"""Decides in which order the work queue takes its keys. A lower rank comes first.

Emergencies and rollbacks go first. Releases "at rest", which nothing is moving, such as old builds, go last.
"""

from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.promotion import OPEN_OUTCOMES, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.covered_rollback import asks_for_back_out
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.request import Request
from lockflight.policy.releases.at_rest import is_at_rest, seems_at_rest
from lockflight.work_queue import URGENT
from lockflight.workflow.gates.precedence import needed_by_emergencies
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.history.passed_environments import application_history
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import NAMESPACE, NEXT_STEPS, Index, Key
from lockflight.workflow.runtime.store import Store

log = structlog.get_logger()

_FIRST: Final = 0
_APPROVED: Final = 1
_USUAL: Final = 2
_COMPARISON: Final = 3
RESTING: Final = 4
"""The rank of releases at rest. Each is reconciled once after a start, to track its reads and set its timers."""


def rank(deps: Deps, key: Key) -> int:
    """Emergencies and rollbacks come first, and releases at rest last. ``urgency`` orders the others."""
    obj = deps.store.find(key)
    if is_urgent(deps, obj):
        return URGENT
    return RESTING if rests(deps, obj) else urgency(deps.store, key)


def rank_at_start(deps: Deps, obj: AnyObject) -> int | None:
    """RESTING for a release that seems to rest, or else None. To be sure of all would delay the start by seconds.

    The first resync adds the few that do not rest again, with their true rank.
    """
    if not isinstance(obj, Release):
        return None
    stack, name = obj.metadata.namespace, obj.metadata.name
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
    return RESTING if seems_at_rest(obj, promotions, _changes_of(deps, stack, name), deps.clock.now()) else None


def urgency(store: Store, key: Key) -> int:
    """The order of reconciliations: interrupted deployments, approved promotions, changes, and regular comparisons."""
    if key.kind in (NAMESPACE, NEXT_STEPS):
        return _COMPARISON
    obj = store.find(key)
    if not isinstance(obj, Promotion):
        return _USUAL
    if obj.status.is_executing:
        return _FIRST
    is_approved = any(
        gate.name == reasons.CHANGE_CONTROL and gate.outcome in OPEN_OUTCOMES for gate in obj.status.gates
    )
    return _APPROVED if is_approved else _USUAL


def rests(deps: Deps, obj: AnyObject | None) -> bool:
    """Whether it is a release at rest."""
    if not isinstance(obj, Release) or internal_error_of(obj) is not None:
        return False
    store, stack = deps.store, obj.metadata.namespace
    try:
        with store.without_tracking():
            environments = store.cached(
                ("rules for rest", stack),
                [(Environment, stack), (Environment, deps.options.root_namespace)],
                lambda: {e.metadata.name: effective_environment(deps, e) for e in store.list(Environment, stack)},
            )
            changes = _changes_of(deps, stack, obj.metadata.name)
            return is_at_rest(obj, environments, application_history(deps, obj), changes, deps.clock.now())
    except Exception:
        # Its reconciliation shows the error, and other keys still have to be added.
        log.exception("could not tell whether a release is at rest", stack=stack, release=obj.metadata.name)
        return False


def is_urgent(deps: Deps, obj: AnyObject | None) -> bool:
    """Whether it is an emergency, or has to do with a release that an emergency or a rollback waits for."""
    try:
        # This may be asked inside another reconciliation, which does not depend on it.
        with deps.store.without_tracking():
            return _is_urgent(deps, obj)
    except Exception:
        log.exception("could not tell whether an object is urgent")
        return False


def _is_urgent(deps: Deps, obj: AnyObject | None) -> bool:
    match obj:
        case ChangeRequest() if _is_pending_emergency(obj):
            return True
        case ChangeRequest():
            name = obj.spec.release
        case Promotion() if not obj.status.has_ended:
            name = obj.spec.release_ref.name
        case Release():
            name = obj.metadata.name
        case _:
            return False
    stack = obj.metadata.namespace
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
    changes = _changes_of(deps, stack, name)
    has_rollback = any(
        each.rolls_back or any(asks_for_back_out(Request.of(each), change) for change in changes)
        for each in (each for each in promotions if not each.status.has_ended)
    )
    return has_rollback or any(map(_is_pending_emergency, changes)) or name in needed_by_emergencies(deps.store, stack)


def _is_pending_emergency(change: ChangeRequest) -> bool:
    return change.is_emergency and not (change.status.has_ended or change.status.phase is ChangePhase.REVIEW)


def _changes_of(deps: Deps, stack: str, release: str) -> tuple[ChangeRequest, ...]:
    root = deps.options.root_namespace
    return (
        *deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release),
        *deps.store.by_index(ChangeRequest, Index.BULK_CHANGES_FOR, root, f"{stack}/{release}"),
    )
