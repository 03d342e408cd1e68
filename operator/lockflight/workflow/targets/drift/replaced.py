"""Finds out whether somebody has replaced a release by hand, so that its tests may have judged something else.

An example is ``helm rollback`` during a sign-off. Other drift, such as more replicas, leaves it the same release.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from lockflight.api.common import Manifest
from lockflight.api.environment import Environment
from lockflight.api.promotion import ComponentStatus, Promotion
from lockflight.policy.history.running_revisions import running_revision
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.waves import promotion_in
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.pins import pin_differences
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.clusters.readiness import observe_tool
from lockflight.workflow.targets.drift.compare import compare_what_runs
from lockflight.workflow.targets.drift.live_objects import read_revisions


async def find_replacement(
    deps: Deps, promotion: Promotion, environment: Environment, effective: EffectiveEnvironment, clusters: Iterable[str]
) -> str | None:
    """What shows that somebody has replaced what the promotion deployed to these clusters. Raises PortError."""
    for cluster in clusters:
        status = promotion_in(environment.in_cluster(cluster), promotion).status
        components = [each for each in status.components if each.state == "Deployed"]
        if status.plan is None or not components:
            continue
        namespace = status.plan.namespace
        if found := await _find_in_target(deps, promotion, effective, namespace, components):
            return f"somebody has replaced the release in {namespace}: {found}"
    return None


async def _find_in_target(
    deps: Deps,
    promotion: Promotion,
    effective: EffectiveEnvironment,
    namespace: str,
    components: Sequence[ComponentStatus],
) -> str | None:
    stack, names = promotion.metadata.namespace, [each.helm_release for each in components]
    revisions = await read_revisions(
        deps, stack, effective.name, namespace, promotion.application, adopted=names, current=promotion
    )
    applied: list[Manifest] = []
    for component in components:
        name = component.helm_release
        history = [each for each in revisions if each.helm_release == name and each.revision >= component.revision]
        own = next((each for each in history if each.revision == component.revision and each.promotion_uid), None)
        running = running_revision(history, name)
        recorded = await deps.revision_cache.recorded(deps.helm, namespace, own) if own else None
        if own is None or running is None or recorded is None or running.promotion_uid not in ("", own.promotion_uid):
            return f"revision {component.revision} of Helm release {name} no longer runs"
        # Even if it was undone since, or has failed halfway.
        for foreign in (each for each in history if not each.promotion_uid):
            other = await deps.revision_cache.recorded(deps.helm, namespace, foreign)
            if other is None or (other.objects, other.values) != (recorded.objects, recorded.values):
                return f"revision {foreign.revision} of Helm release {name} was not created by Lockflight"
        if repinned := await _compare_pin(deps, stack, effective.name, namespace, running):
            return str(repinned)
        applied += recorded.applied
    return next(map(str, await compare_what_runs(deps, effective, namespace, applied)), None)


async def _compare_pin(
    deps: Deps, stack: str, environment: str, namespace: str, running: Revision
) -> Difference | None:
    """Return a difference if Argo CD or Flux applies another artifact, which leaves no Helm revision."""
    if running.tool is not None:
        # An outage of the tool does not hold up the result: the images are still compared.
        with suppress(PortError):
            found = await observe_tool(deps, Site(stack, environment, namespace, running.helm_release, running.tool))
            return next(pin_differences(running.tool, found, [running], must_be_pinned=False), None)
    return None
