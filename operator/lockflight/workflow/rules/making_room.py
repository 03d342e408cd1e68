"""Shortens a rule's list of approvals when it gets long, because the list in the status has a limit.

Only decisions on versions that were replaced are removed, and only after they are in the audit trail.
"""

from lockflight.api.models import Rule
from lockflight.policy.rules.making_room import without_replaced_approvals
from lockflight.workflow.audit.trail import seal_rule
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.status import write_fewer_approvals


async def make_room_for_approvals(deps: Deps, key: Key) -> None:
    """Shorten the list if the object is a rule and the list is long. Raises PortError."""
    rule = deps.store.find(key)
    if isinstance(rule, Rule) and (fields := without_replaced_approvals(rule)):
        await seal_rule(deps, rule)
        await write_fewer_approvals(deps, rule, rule.status.with_fields(**fields))
