"""Whether Argo CD or Flux can deploy a plan, for the gate Binding and the condition Promotable."""

import asyncio
from collections.abc import Mapping
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Obstacle, Release
from lockflight.policy.environments.revisions import rollback_targets
from lockflight.policy.snapshot import EffectiveEnvironment, PartialInput
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.tools.application_sets import generating_set, set_problem
from lockflight.policy.tools.argocd import Application
from lockflight.policy.tools.central import account_problem
from lockflight.policy.tools.objects import Site
from lockflight.ports.errors import PortError
from lockflight.ports.tools import HasApplicationSets
from lockflight.workflow.gather import clusters
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import truncate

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
                found.setdefault(truncate(cause, _MAX_OBSTACLE), []).append(name)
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
    if clusters.is_tool_cluster_missing(deps, site):
        message = (
            f"spec.deployer.runsIn of {site.environment} is {site.tool_cluster}, but {deps.options.root_namespace} has "
            "no such Cluster: correct it, or ask the platform team to add the cluster"
        )
        return PlanProblem(reasons.TOOL_NOT_INSTALLED, message)
    return None


async def _problem_at(deps: Deps, site: Site, *, is_first_pin: bool) -> PlanProblem | None:
    try:
        found = await deps.tools.observe(site)
        # Later, the pin's policy protects it, and an ApplicationSet holds back no release.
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
    if not name or not isinstance(deps.tools, HasApplicationSets):
        return None
    application_set = await deps.tools.application_set(application.site, name)
    return set_problem(application.site, application.obj, application_set) if application_set else None
