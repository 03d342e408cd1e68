"""Collects the gates' input for each target of a change, from which its condition Authorized is computed.

That condition says whether the change may be carried out now. Pipelines that deploy by other means wait for it.
"""

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.workflow.changes import assess as activities
from lockflight.workflow.gates import gatherer
from lockflight.workflow.runtime.deps import Deps


async def gather_targets(deps: Deps, change: ChangeRequest) -> tuple[PartialInput, ...] | None:
    """The input of the gates in each target; None if the change has neither a release nor an activity."""
    spec = change.spec
    # Activities have no release. The name only identifies the request; see policy.changes.activities.
    release = spec.release or change.metadata.name
    requests = [Request.under(change, release, name) for name in spec.environments]
    if spec.activity is not None:
        targets = [await activities.activity_targets(deps, change, spec.activity, each) for each in requests]
        # All environments must exist before the activity may begin.
        return tuple(gate_input for gate_inputs in targets for gate_input in gate_inputs) if all(targets) else ()
    if spec.release_ref is None:
        return None
    gate_inputs = [await gatherer.input_without_helm(deps, each) for each in requests]
    return tuple(gate_input for gate_input in gate_inputs if gate_input.effective is not None)
