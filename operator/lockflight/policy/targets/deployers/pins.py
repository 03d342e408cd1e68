"""Reports drift when somebody has pointed Argo CD or Flux at something that Lockflight did not deploy.

Lockflight "pins" the tool's objects to the digest of an artifact, and records that digest with the Helm revision.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api.common import shortened
from lockflight.api.deployer import DeployerType, Tool
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import PlanProblem, Ref, Revision, short_digest
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.flux import KUSTOMIZATION
from lockflight.policy.targets.deployers.objects import ToolObjects
from lockflight.policy.targets.drift.manifest_comparison import Difference

_MAX_REVISION: Final = 80


def deploying_tool(in_effect: Sequence[Revision]) -> Tool | None:
    """The tool that has deployed a component; None for Helm, and after a switch that has not succeeded."""
    if not running_revisions(in_effect):
        return None
    return in_effect[0].tool if len({revision.tool for revision in in_effect}) == 1 else None


def pin_differences(
    tool: Tool, found: ToolObjects | PlanProblem, in_effect: Sequence[Revision], *, must_be_pinned: bool
) -> Iterator[Difference]:
    """Yield a difference if the tool is no longer pinned, or has or has synced a digest that is not recorded."""
    kind = APPLICATION if tool.type is DeployerType.ARGO_CD else KUSTOMIZATION
    name = in_effect[0].helm_release if isinstance(found, PlanProblem) else found.name
    ref = Ref(kind.api_version, kind.kind, name, tool.namespace)
    if isinstance(found, PlanProblem):
        if must_be_pinned:
            yield Difference(ref, "", f"cannot be compared with what Lockflight has pinned: {found.message}")
    elif not found.pinned:
        if must_be_pinned:
            yield Difference(ref, "", "is no longer pinned")
    else:
        own = {revision.artifact for revision in in_effect}
        for verb, digest in {"points to": found.pinned, "has synced": found.applied}.items():
            if digest and short_digest(digest) not in own:
                shown = shortened(digest, _MAX_REVISION)
                yield Difference(ref, "", f"{verb} {shown}, which Lockflight did not pin")
