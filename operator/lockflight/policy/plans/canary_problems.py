"""Finds the ways in which a plan would bypass its canaries, so that a gate can refuse it.

Either Lockflight cannot follow a canary, or the new manifests drop the analysis that protects a running workload.
"""

from collections.abc import Collection, Iterator, Sequence
from fnmatch import fnmatchcase

from lockflight.api.canaries import MAX_CANARIES
from lockflight.api.environment import EnvironmentSpec
from lockflight.policy.plans.model import Footprint, Plan, PlannedCanary


def is_awaited(name: str, spec: EnvironmentSpec | None) -> bool:
    """Whether the environment waits for the canary ``Kind/name``."""
    patterns = (spec.helm.no_wait_for if spec and spec.helm else None) or ()
    return not any(fnmatchcase(name, pattern) for pattern in patterns)


def unsupported_canaries(plan: Plan, spec: EnvironmentSpec) -> Iterator[str]:
    """Why a promotion could succeed although a canary has not run, and what to change."""
    exclude = "or have the platform team add it to spec.helm.noWaitFor of the environment"
    awaited = {each.name for component in plan.components for each in component.canaries if is_awaited(each.name, spec)}
    if len(awaited) > MAX_CANARIES:
        yield f"the release has {len(awaited)} canaries, but at most {MAX_CANARIES} are followed: split the application"
    for component in plan.components:
        for name in (each for each in component.unfollowed_canaries if is_awaited(each, spec)):
            yield f"{name} is not for a Deployment, so its analysis cannot be followed: use a Deployment, {exclude}"
    # Argo CD and Flux have rules of their own for this Service.
    by_helm = {part.name: _objects(part) for part in plan.parts if part.tool is None}
    owners = [(component.name, by_helm.get(component.helm_release, ())) for component in plan.components]
    for component in plan.components:
        for canary in (each for each in component.canaries if each.active_service):
            service = f"Service/{canary.active_service}"
            for other in (name for name, objects in owners if service in objects and name != component.name):
                yield (
                    f"Helm would reset the selector of the active Service of {canary.name}, which would then skip its "
                    f"pause and analysis: move {service} from component {other} to {component.name}"
                )


def _objects(part: Footprint) -> Collection[str]:
    return part.objects.keys() | (part.upgrade.objects.keys() if part.upgrade else ())


def dropped_analyses(running: Sequence[Footprint], plan: Plan, spec: EnvironmentSpec) -> Iterator[str]:
    """The running canaries whose workload would be updated without their analysis, or without any step.

    A workload is recognized by its name, so it may move to another kind of canary.
    """
    installed = {part.name for part in running}
    parts = [part.upgrade if part.upgrade and part.name in installed else part for part in plan.parts]
    planned = {_workload_name(canary): canary for part in parts for canary in part.canaries}
    workloads = planned.keys() | {_without_kind(name) for part in parts for name in part.workloads}
    for old in (canary for part in running for canary in part.canaries if is_awaited(canary.name, spec)):
        name = _workload_name(old)
        new = planned.get(name)
        if new is None:
            if name in workloads and (old.has_analysis or old.has_steps):
                yield f"{old.name} is removed, but its workload stays"
        elif (loss := _lost_protection(old, new)) is not None:
            yield f"{new.name} {loss}"


def irreversible_canaries(running: Sequence[Footprint], plan: Plan) -> list[str]:
    """The canaries that the plan adds to a running workload, and whose removal by a rollback would stop that."""
    earlier = [canary for part in running for canary in part.canaries]
    plain = {name for part in running for name in part.workloads} - {each.workload for each in earlier}
    planned = (canary for component in plan.components for canary in component.canaries)
    return [each.name for each in planned if each.leaves_no_pods and each.workload in plain]


def _lost_protection(old: PlannedCanary, new: PlannedCanary) -> str | None:
    if new.skips_analysis:
        return "sets skipAnalysis"
    if old.has_analysis and not new.has_analysis:
        return "has no analysis that can fail anymore"
    if old.has_steps and not new.has_steps:
        return "has no steps anymore"
    return None


def _workload_name(canary: PlannedCanary) -> str:
    return _without_kind(canary.workload or canary.name)


def _without_kind(name: str) -> str:
    return name.partition("/")[2]
