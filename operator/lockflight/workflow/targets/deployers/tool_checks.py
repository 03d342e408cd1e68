"""Checks whether Argo CD or Flux (the "tool") can deploy a plan, for gate Binding and the condition Promotable.

The tool must be installed, have an object for each component, and have safe settings. A "site" is one component in one
target, as the tool deploys it. Environments that use Helm cause no request.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.common import Manifest, shortened
from lockflight.api.deployer import DeployerType, tool_in
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Obstacle, Release
from lockflight.policy.history.revisions import next_revision, rollback_targets
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.waves import is_between_clusters
from lockflight.policy.targets.deployers.application_sets import generating_set, set_problem
from lockflight.policy.targets.deployers.argocd import Application
from lockflight.policy.targets.deployers.central import account_problem
from lockflight.policy.targets.deployers.objects import Site, ToolObjects
from lockflight.policy.targets.deployers.outside import applied_by_tool
from lockflight.policy.targets.deployers.settings.installation import ArgoSettings
from lockflight.policy.targets.deployers.settings.judgment import FlawedSetting, SettingsJudgment, judge, unreadable
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.clusters import readiness

_MAX_OBSTACLE: Final = 512


async def find_tool_problem(deps: Deps, s: PartialInput, planned: Planned) -> PlanProblem | None:
    """Why the environment's tool cannot deploy the plan now. No request is made for Helm."""
    sites = sites_to_pin(s, planned)
    if not sites:
        return None
    earlier, own = rollback_targets(s), sites[0].tool.without_repository
    if planned.unsupported and not all(earlier.get(site.helm_release) for site in sites):
        return PlanProblem(reasons.UNSUPPORTED_BY_TOOL, planned.unsupported)
    if problem := _cluster_problem(deps, sites[0]) or account_problem(sites[0], s.observed.namespace):
        return problem
    pinned_before = {revision.helm_release for revision in s.observed.revisions if revision.tool == own}
    problems = (_problem_at(deps, site, is_first_pin=site.helm_release not in pinned_before) for site in sites)
    return next(filter(None, await asyncio.gather(*problems)), None)


def sites_to_pin(s: PartialInput, planned: Planned) -> list[Site]:
    """The components for which the promotion needs the environment's tool."""
    target = planned.plan.namespace
    tool = tool_in(s.effective.spec.deployer, cluster_of(target)) if s.effective is not None else None
    if tool is None or s.effective is None or s.request.action is Action.REMOVE:
        return []
    earlier, own = rollback_targets(s), tool.without_repository
    names = (component.helm_release for component in planned.plan.components)
    # A rollback to a revision of another deployer does not need this one.
    needed = (name for name in names if (revision := earlier.get(name)) is None or revision.tool == own)
    return [Site(s.stack, s.effective.name, target, name, tool) for name in needed]


async def find_unsupported(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[Obstacle, ...]:
    """What Argo CD or Flux cannot deploy of a new release, in the environments that use them."""
    found: dict[str, list[str]] = {}
    for name, effective in sorted(effective_environments.items(), key=lambda item: item[1].spec.tier.rank):
        if effective.spec.deployer is not None and not effective.spec.retired:
            causes = [await _unsupported_in(deps, release, each, effective) for each in environments[name].by_cluster()]
            if cause := next(filter(None, causes), ""):
                found.setdefault(shortened(cause, _MAX_OBSTACLE), []).append(name)
    return tuple(
        Obstacle(environments=tuple(names), gate=reasons.BINDING, message=text, waits=True)
        for text, names in found.items()
    )


async def _unsupported_in(
    deps: Deps, release: Release, environment: Environment, effective: EffectiveEnvironment
) -> str:
    tool = tool_in(effective.spec.deployer, environment.cluster)
    if tool is None:
        return ""
    stack, target = release.metadata.namespace, environment.target_namespace(release.spec.application)
    try:
        planned = await plan_for(deps, stack, release, environment, effective, target, secrets=False)
    except PortError:
        # The promotion will report the problem.
        return ""
    return planned.unsupported if isinstance(planned, Planned) else ""


def _cluster_problem(deps: Deps, site: Site) -> PlanProblem | None:
    """Why the cluster with the tool's objects is not suitable."""
    if readiness.is_tool_cluster_missing(deps, site):
        message = (
            f"spec.deployer.runsIn of {site.environment} is {site.tool_cluster}, but {deps.options.root_namespace} has "
            "no such Cluster: correct it, or ask the platform team to add the cluster"
        )
        return PlanProblem(reasons.TOOL_NOT_INSTALLED, message)
    return None


async def _problem_at(deps: Deps, site: Site, *, is_first_pin: bool) -> PlanProblem | None:
    try:
        found = await deps.tools.observe(site)
        # The ApplicationSet is only checked before the first pin. Afterward, an admission policy protects the pin.
        if is_first_pin and isinstance(found, Application) and (problem := await _set_problem(deps, found)):
            return problem
    except PortError as error:
        return PlanProblem(reasons.TOOL_UNREADABLE, f"the objects of {site.tool.type.product} cannot be read: {error}")
    if isinstance(found, PlanProblem):
        return found
    problem = found.problem()
    if problem is None and isinstance(found, Application) and (cause := found.delivery_problem()):
        return PlanProblem(cause.reason, f"nothing is deployed yet, because {cause.message}")
    return problem


async def _set_problem(deps: Deps, application: Application) -> PlanProblem | None:
    name = generating_set(application.obj)
    if not name:
        return None
    application_set = await deps.tools.application_set(application.site, name)
    return set_problem(application.site, application.obj, application_set) if application_set else None


# Read and judge the settings of Argo CD or Flux.


async def judge_before_start(deps: Deps, s: PartialInput, planned: Planned, *, fresh: bool) -> SettingsJudgment | None:
    """Judge the settings of Argo CD or Flux for gate Binding, before each cluster. Helm needs no request."""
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


async def read_settings(deps: Deps, site: Site, *, fresh: bool) -> ArgoSettings | FlawedSetting | None:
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
