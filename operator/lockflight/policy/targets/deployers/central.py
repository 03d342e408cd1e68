"""Checks that an Argo CD that runs in another cluster (a "central" one) really deploys to the approved cluster.

Only Argo CD's cluster Secrets say where a destination leads, and they can change. Reading them would give the operator
an administrator's credentials for every cluster. So the service account with which Argo CD applies has rights in one
cluster only (see ``Tool.account_namespace``), and each object gets an annotation, the "stamp", that Lockflight looks
for there after the sync.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import GROUP, Manifest
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION
from lockflight.api.schema import annotation
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import PlanProblem, Ref, Revision, short_digest
from lockflight.policy.targets.access.guard import TargetNamespace, tool_settings
from lockflight.policy.targets.deployers.objects import Site

STAMP_ANNOTATION: Final = f"{GROUP}/contents"
"""On the objects that a central Argo CD applies: a digest of all objects of their artifact."""


def stamped(obj: Manifest, stamp: str) -> Manifest:
    """The object with the stamp of its artifact; unchanged if that has none."""
    if not stamp:
        return obj
    annotations = {**(obj["metadata"].get("annotations") or {}), STAMP_ANNOTATION: stamp}
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}


@dataclass(frozen=True, slots=True)
class DeliveredObjects:
    """The objects that must be in the target namespace after a sync, and the stamp that they must have."""

    refs: Sequence[Ref]
    stamp: str
    """Empty unless a central Argo CD applies it."""

    def arrived(self, live: Mapping[Ref, Manifest]) -> int:
        """How many of the objects are those of the artifact. Argo CD may be set to leave some kinds alone."""
        return sum(annotation(live.get(ref, {}), STAMP_ANNOTATION) == self.stamp for ref in self.refs)


def returns_from_failure(in_effect: Iterable[Revision], digest: str) -> bool:
    """Whether an artifact is that of the deployed revision, and only other artifacts have failed since."""
    history = tuple(in_effect)
    running = running_revisions(history)
    artifacts = [(each in running, each.artifact == short_digest(digest)) for each in history]
    return (True, True) in artifacts and (False, False) in artifacts


def accepts_account(site: Site, namespace: TargetNamespace) -> bool:
    """Whether the stack's chart has set up the target namespace for the site's tool."""
    account = {TOOL_NAMESPACE_ANNOTATION: site.tool.account_namespace(site.namespace)}
    return namespace.settings.issuperset(tool_settings(account))


def account_problem(site: Site, namespace: TargetNamespace | None) -> PlanProblem | None:
    """Why the account of a central Argo CD could not apply in the target."""
    if not site.tool.is_central or namespace is None or accepts_account(site, namespace):
        return None
    message = (
        f"namespace {site.namespace} does not accept the account of Argo CD in cluster {site.tool.runs_in}: the "
        f"platform team upgrades the chart lockflight-stack in cluster {site.cluster_label}, with spec.deployer of "
        f"{site.environment} in its values"
    )
    return PlanProblem(reasons.DEPLOYER_LACKS_PERMISSIONS, message)


def nothing_arrived(site: Site) -> str:
    """Say that a sync has not reached the target, for the end of a message."""
    return f"Argo CD has changed nothing in {site.namespace}"


def misdirected(site: Site) -> str:
    """The message for a sync that has succeeded somewhere else."""
    return (
        f"Argo CD reports a successful sync, but has changed nothing in {site.namespace}: check that its destination "
        f"{site.tool.destination} is cluster {site.cluster_label}, and what it has changed there if not"
    )
