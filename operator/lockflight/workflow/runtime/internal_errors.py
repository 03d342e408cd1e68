"""Shows in an object's status that its reconciliation ended with an exception, until one succeeds."""

import structlog

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import condition, merge
from lockflight.policy.common.internal_errors import describe_exception, internal_error_of
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.status import write_status

_log = structlog.get_logger()


async def mark(deps: Deps, key: Key, error: Exception) -> None:
    """Set the condition Reconciled to false. The same error is written once, so that the queue's backoff holds."""
    obj = deps.store.find(key)
    if obj is None or isinstance(obj, AuditRecord):
        return
    message = (
        f"an internal error ({describe_exception(error)}) keeps its status from being updated. The operator keeps "
        f"trying; report it with the log: kubectl -n {deps.options.root_namespace} logs deployment/lockflight"
    )
    failed = condition(
        reasons.RECONCILED,
        status=False,
        reason=reasons.INTERNAL_ERROR,
        message=message,
        generation=obj.metadata.generation,
        now=deps.clock.now(),
    )
    status = obj.status.with_fields(conditions=merge(obj.status.conditions, [failed]))
    try:
        await write_status(deps, obj, status, guarded=True)
    except (PortError, ValueError) as write_error:
        _log.warning("could not show an internal error in the status", problem=str(write_error))


async def unmark(deps: Deps, key: Key) -> None:
    """Remove the condition after a reconciliation that succeeded. Raises PortError."""
    obj = deps.store.find(key)
    if obj is not None and not isinstance(obj, AuditRecord) and internal_error_of(obj):
        conditions = tuple(each for each in obj.status.conditions if each.type != reasons.RECONCILED)
        await write_status(deps, obj, obj.status.with_fields(conditions=conditions), guarded=True)
