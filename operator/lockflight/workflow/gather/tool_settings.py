"""Read and judge the settings of Argo CD or Flux."""

import asyncio
from collections.abc import Sequence

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.policy.environments.revisions import next_revision
from lockflight.policy.environments.waves import is_between_clusters
from lockflight.policy.snapshot import PartialInput
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.tools.objects import Site, ToolObjects
from lockflight.policy.tools.outside import applied_by_tool
from lockflight.policy.tools.settings.installation import ArgoSettings
from lockflight.policy.tools.settings.judgment import Flaw, Judgment, judge, unreadable
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.gather.tools import sites_to_pin
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


async def judge_before_start(deps: Deps, s: PartialInput, planned: Planned, *, fresh: bool) -> Judgment | None:
    """For the gate Binding, before each cluster. No request is made for Helm."""
    is_before_start = not s.request.has_begun or is_between_clusters(s.request)
    sites = sites_to_pin(s, planned) if is_before_start else []
    if not sites:
        return None
    settings = await read_settings(deps, sites[0], fresh=fresh)
    try:
        found = await observe_all(deps, sites)
    except PortError as error:
        # The windows cannot be matched without the objects.
        settings, found = unreadable(sites[0], str(error)), []
    usable = [each for each in found if not isinstance(each, PlanProblem)]
    return judge(sites[0], settings, usable, _applied(s, planned) if isinstance(settings, ArgoSettings) else ())


async def read_settings(deps: Deps, site: Site, *, fresh: bool) -> ArgoSettings | Flaw | None:
    """The settings of Argo CD, or why they cannot be read; None for Flux."""
    if site.tool.type is not DeployerType.ARGO_CD:
        return None
    try:
        return await deps.tool_settings.read(site, fresh=fresh)
    except RefusedError as error:
        return unreadable(site, str(error), deps.options.root_namespace)
    except PortError as error:
        return unreadable(site, str(error))


async def observe_all(deps: Deps, sites: Sequence[Site]) -> list[ToolObjects | PlanProblem]:
    """The tool's objects for each component. Raises PortError."""
    return await asyncio.gather(*map(deps.tools.observe, sites))


def _applied(s: PartialInput, planned: Planned) -> list[Manifest]:
    """What the artifacts will contain."""
    approved = (
        planned.approved[component.name].of(next_revision(s.observed.revisions, component.helm_release))
        for component in planned.plan.components
        if component.name in planned.approved
    )
    return [obj for each in approved for obj in applied_by_tool(each.planned, DeployerType.ARGO_CD)]
