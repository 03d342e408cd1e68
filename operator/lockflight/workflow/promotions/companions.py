"""Evaluates the gates of the other releases in a group again, right before one of them starts.

The releases of a group, called companions, may only start when all are ready, and their statuses may be out of date.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from lockflight.api.promotion import GateStatus
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import without_rechecks
from lockflight.policy.gates import evaluate_all
from lockflight.policy.promotions.gate_input import PartialInput, with_objects
from lockflight.policy.releases.groups import ProgressInGroup
from lockflight.ports.errors import GoneError
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions.phases import status_with_gates
from lockflight.workflow.runtime.deps import Deps

CheckedGates = Mapping[str, tuple[GateStatus, ...]]
"""By the UID of the promotion."""


async def check_companions(deps: Deps, gate_input: PartialInput) -> CheckedGates:
    """Return the current gates of the companions that still wait. Raises PortError.

    Only the group's first start uses fresh reads. Doing so for each start would take quadratic time.
    """
    others = gate_input.objects.companions.others if gate_input.objects.companions else ()
    has_begun = any(each.progress is ProgressInGroup.DONE for each in others)
    checked = {}
    with deps.shared_reads.step():
        for promotion in (
            each.promotion for each in others if each.promotion and each.progress is ProgressInGroup.WAITING
        ):
            with suppress(GoneError):
                read = (
                    gatherer.gather_cached(deps, Request.of(promotion))
                    if has_begun
                    else gatherer.gather_in_step(deps, promotion)
                )
                theirs, now = (await read).gate_input, deps.clock.now()
                verdicts = without_rechecks(evaluate_all(theirs, now), now)
                checked[promotion.metadata.uid] = status_with_gates(promotion.status, theirs, verdicts).gates
    return checked


def with_checked_gates(read: Gathered, checked: CheckedGates) -> Gathered:
    """Add the checked gates to the input. A companion that was not checked keeps the group waiting."""
    group = read.gate_input.objects.companions
    if group is None:
        return read
    others = tuple(
        replace(each, checked_gates=checked.get(each.promotion.metadata.uid, ())) if each.promotion else each
        for each in group.others
    )
    return replace(read, gate_input=with_objects(read.gate_input, companions=replace(group, others=others)))
