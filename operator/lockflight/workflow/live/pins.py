"""Find revisions in the objects of Argo CD and Flux that Lockflight did not pin, whatever the drift mode is."""

from collections.abc import Sequence

from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion
from lockflight.policy.live.manifest_comparison import Difference
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.workflow.gather.live_objects import compare_pins, read_application_revisions
from lockflight.workflow.runtime.deps import Deps


async def find_foreign_revisions(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, target: TargetStatus, promotion: Promotion
) -> Sequence[Difference]:
    """Compare the tool's objects of a target with Helm's storage. No request is made for Helm. Raises PortError."""
    chosen = tool_in(effective.spec.deployer, environment.cluster)
    if chosen is None and not any(component.tool for component in promotion.status.components):
        return ()
    revisions = await read_application_revisions(deps, environment, target.application, target.release)
    found = await compare_pins(deps, environment, effective, target.namespace, revisions)
    return [each for differences in found.values() for each in differences]
