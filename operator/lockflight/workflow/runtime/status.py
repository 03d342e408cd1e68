"""The only place that writes status. It sends only changed fields, and never adds to lists that people write."""

from collections.abc import Mapping
from typing import Any, cast

import structlog

from lockflight.api.common import API_VERSION, Condition, Schema
from lockflight.api.models import Living, Rule
from lockflight.api.promotion import Promotion, PromotionStatus
from lockflight.policy.approvals.replanning import Planned, with_replanning
from lockflight.policy.common.long_lists import within_limits
from lockflight.policy.promotions.attesting import how_to_attest
from lockflight.policy.steps.order import for_status
from lockflight.policy.steps.started import steps_while_running
from lockflight.ports.errors import GoneError, PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key

log = structlog.get_logger()


PEOPLES_LISTS = frozenset({"approvals", "attestations", "evidence", "review", "signOffs", "submissions"})
_CONNECTORS_FIELDS = frozenset({"connector", "source", "tickets"})


def merge_patch(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """The merge patch from ``old`` to ``new`` by top-level key; None removes. What others write is left out."""
    patch: dict[str, Any] = {}
    for key in (old.keys() | new.keys()) - PEOPLES_LISTS - _CONNECTORS_FIELDS:
        before, after = old.get(key), new.get(key)
        if before == after or (before is None and after == []):
            continue
        patch[key] = _replacing(before, after)
    return patch


def _replacing(before: Any, after: Any) -> Any:
    """Return a merge patch that replaces ``before`` with ``after``: removed keys get null, at any depth."""
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return after
    return dict.fromkeys(before) | {name: _replacing(before.get(name), value) for name, value in after.items()}


async def write_status[T: Living](deps: Deps, obj: T, status: object, *, guarded: bool = False) -> T:
    """Write the status of ``obj`` if it differs, and return the written object.

    With ``guarded``, the write fails if the object was modified since it was read. Use that for intents and decisions.
    Raises PortError; after a ConflictError, gather and decide again.
    """
    if isinstance(obj, Promotion) and isinstance(status, PromotionStatus):
        # Here, so that no way through a promotion leaves an outdated command.
        status = _with_current_advice(obj, status)
    if isinstance(obj.status, Planned) and isinstance(status, Planned):
        # Done here, so that every write of a new plan also notes that the plan has changed.
        status = with_replanning(obj.status, status)
    if status == obj.status:
        return obj
    old, new = obj.status, obj.with_fields(status=within_limits(status, obj.status)).status
    # Most of a status is the very same as before, and dumping it is what takes time.
    replaced = {name for name, value in vars(new).items() if value is not getattr(old, name)}
    patch = merge_patch(old.dump(replaced), new.dump(replaced))
    if not patch:
        return obj
    # The approval of a rule must not reach another object of the same name.
    # And whether a plan is another one can only be told from the status that it replaces.
    guarded = guarded or "inForce" in patch or "planDigest" in patch
    if isinstance(obj, Rule):
        # Old approvals may have been removed since the rule was read, and these fields refer to approvals by index.
        guarded = guarded or not patch.keys().isdisjoint(("observed", "uncountedApprovals"))
    return await _patch(deps, obj, patch, guarded=guarded)


def _with_current_advice(before: Promotion, status: PromotionStatus) -> PromotionStatus:
    """Return the status with current next steps and commands. Those of an earlier phase are dropped."""
    promotion, steps = before.with_fields(status=status), status.next_steps
    if status.is_executing:
        steps = for_status(steps_while_running(promotion))
    elif status.phase is not before.status.phase and steps is before.status.next_steps:
        steps = None
    return status.with_fields(how_to_attest=how_to_attest(promotion), next_steps=steps)


async def write_fewer_approvals(deps: Deps, rule: Rule, status: Schema) -> None:
    """Write a status whose approvals lack some entries, unless the rule was modified since. Raises PortError."""
    new = status.dump()
    await _patch(deps, rule, merge_patch(rule.status.dump(), new) | {"approvals": new["approvals"]}, guarded=True)


async def _patch[T: Living](deps: Deps, obj: T, patch: Mapping[str, Any], *, guarded: bool) -> T:
    written = await deps.hub.patch_status(
        obj.kind,
        obj.metadata.namespace,
        obj.metadata.name,
        patch,
        resource_version=obj.metadata.resource_version if guarded else None,
    )
    deps.store.put(written)
    return cast(T, written)


async def read_again(deps: Deps, key: Key) -> None:
    """Update an object in the store after a conflict, without waiting for the watch."""
    try:
        current = await deps.hub.get(key.kind, key.namespace, key.name)
    except (PortError, ValueError) as error:
        log.warning("could not re-read the object after a conflict", key=str(key), problem=str(error))
        return
    if current is not None:
        deps.store.put(current)


async def create(deps: Deps, kind: str, namespace: str, name: str, spec: Mapping[str, Any]) -> bool:
    """Create an object and put it into the store. Returns False if it exists already. Raises PortError."""
    metadata = {"name": name, "namespace": namespace}
    created = await deps.hub.create({"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
    if created is not None:
        deps.store.put(created)
    return created is not None


async def read_same[T: Living](deps: Deps, obj: T) -> T | None:
    """The object as the API server has it now; None if it was deleted, or created again. Raises PortError."""
    current = await deps.hub.get(obj.kind, obj.metadata.namespace, obj.metadata.name)
    return cast(T, current) if current is not None and current.metadata.uid == obj.metadata.uid else None


async def fresh_promotion(deps: Deps, promotion: Promotion) -> Promotion:
    """The promotion as the API server has it now. Raises GoneError if it was deleted, or created again."""
    if (current := await read_same(deps, promotion)) is None:
        msg = f"promotion {promotion.metadata.namespace}/{promotion.metadata.name} was deleted"
        raise GoneError(msg)
    return current


def warn_if_new(deps: Deps, obj: Living, before: Condition | None, warning: Condition) -> None:
    """Emit a condition as an event, unless it had the same message before."""
    if before is None or before.message != warning.message:
        deps.events.emit(obj, Severity.WARNING, warning.reason, warning.message)
