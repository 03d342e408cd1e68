"""Removes recorded decisions on replaced versions from the approvals of a rule."""

from lockflight.api.models import Rule
from lockflight.policy.rules.making_room import without_replaced_approvals
from lockflight.workflow.audit.trail import seal_rule
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.status import write_fewer_approvals


async def make_room_for_approvals(deps: Deps, key: Key) -> None:
    """No effect for other kinds, and for short lists. Raises PortError."""
    rule = deps.store.find(key)
    if isinstance(rule, Rule) and (fields := without_replaced_approvals(rule)):
        await seal_rule(deps, rule)
        await write_fewer_approvals(deps, rule, rule.status.with_fields(**fields))
