"""Reads what already runs in a target, and checks that a release which adopts it describes exactly that.

An adoption brings an application that Helm, Argo CD, or kubectl has installed under Lockflight without redeploying it.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.release import Release
from lockflight.policy.history.revisions import newest_revision
from lockflight.policy.history.running_revisions import running_revision, settled_revision
from lockflight.policy.plans.adoption import find_mismatch, lost_hooks, rendered_as, with_live_secrets
from lockflight.policy.plans.model import PlannedComponent, PlanProblem, Ref, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.handover import managed_by
from lockflight.policy.targets.drift.facts import is_temporary, ref_of
from lockflight.policy.targets.drift.field_managers import HELM
from lockflight.policy.targets.drift.manifest_comparison import (
    Difference,
    affects_pods,
    describe_differences,
    missing_object,
)
from lockflight.policy.targets.drift.ownership import metadata_to_take_over, owner_of
from lockflight.ports.errors import PortError
from lockflight.ports.tools import ChartFacts
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.drift.live_objects import compare_object
from lockflight.workflow.targets.drift.workloads import describe_with_remedy, read_workloads, workload_differences


class _MismatchError(Exception):
    """What runs is not what the release describes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AdoptedComponent:
    """One component as it runs, with its real secrets."""

    namespace: str
    helm_release: str
    chart: ChartFacts
    values: Mapping[str, Any]
    objects: Sequence[Manifest]
    is_from_helm: bool

    @property
    def lasting(self) -> Mapping[Ref, Manifest]:
        """The objects that have to exist, without temporary ones such as hooks."""
        return {ref_of(obj, self.namespace): obj for obj in self.objects if not is_temporary(obj)}

    def metadata_for(self, live: Manifest) -> Manifest | None:
        """What to merge into an object, so that later releases can remove the fields that the old deployer wrote."""
        if not self.is_from_helm:
            return metadata_to_take_over(live, namespace_in(self.namespace), self.helm_release)
        fields = managed_by(live, HELM)
        return {"managedFields": fields} if fields is not None else None


async def find_adoption_problem(
    deps: Deps, release: Release, effective: EffectiveEnvironment, planned: Planned, revisions: tuple[Revision, ...]
) -> PlanProblem | None:
    """Why the release cannot be adopted now; None if it equals what runs."""
    try:
        found = await read_adopted(deps, release, effective, planned, revisions)
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, f"could not read what runs in {planned.plan.namespace}: {error}")
    return found if isinstance(found, PlanProblem) else None


async def read_adopted(
    deps: Deps, release: Release, effective: EffectiveEnvironment, planned: Planned, revisions: tuple[Revision, ...]
) -> Sequence[AdoptedComponent] | PlanProblem:
    """The components of the plan as they run, or how they differ. Raises PortError."""
    namespace, found = planned.plan.namespace, []
    try:
        async with deps.working_on(namespace):
            for component in planned.plan.components:
                if release.spec.take_over and newest_revision(revisions, component.helm_release) is None:
                    found.append(await _from_live_objects(deps, planned, component))
                else:
                    found.append(await _from_helm(deps, planned, component, revisions))
                await _compare_with_live(deps, effective, found[-1])
    except _MismatchError as error:
        return PlanProblem(
            reasons.ADOPTION_MISMATCH, f"{release.metadata.name} is not what runs in {namespace}: {error}"
        )
    return found


async def _from_helm(
    deps: Deps, planned: Planned, component: PlannedComponent, revisions: tuple[Revision, ...]
) -> AdoptedComponent:
    namespace, name = planned.plan.namespace, component.helm_release
    running = settled_revision(revisions, name)
    recorded = await deps.revision_cache.recorded(deps.helm, namespace, running) if running is not None else None
    if running is None or recorded is None:
        raise _MismatchError(_why_unsettled(revisions, name, namespace_in(namespace)))
    # An unfinished adoption has only copied the revision.
    earlier = (each for each in revisions if each.helm_release == name and not each.promotion_uid)
    original = max(earlier, key=lambda each: each.revision, default=running)
    described = await deps.revision_cache.recorded(deps.helm, namespace, original) or recorded
    number = rendered_as(original.revision, described.description)
    renderings = (planned.approved[component.name].of(each) for each in dict.fromkeys((number, 1)))
    mismatch = await asyncio.to_thread(find_mismatch, renderings, recorded.objects, namespace_in(namespace), number)
    if mismatch is not None:
        msg = (
            f"in revision {running.revision} of Helm release {name}, {mismatch}. Draft the release again with Helm 4 "
            "and access to the chart (docs/adopt.md): that describes what runs now, or names the cause"
        )
        raise _MismatchError(msg)
    return AdoptedComponent(
        namespace=namespace,
        helm_release=name,
        chart=ChartFacts(recorded.chart, recorded.chart_version),
        values=recorded.values,
        objects=recorded.objects,
        is_from_helm=True,
    )


def _why_unsettled(revisions: tuple[Revision, ...], name: str, namespace: str) -> str:
    good = running_revision(revisions, name)
    if good is None or good == newest_revision(revisions, name):
        command = f"helm history {name} --namespace {namespace}"
        return f"Helm release {name} is missing or unreadable, or its last action has not succeeded: see {command}"
    command = f"helm -n {namespace} rollback {name} {good.revision}"
    return f"the last action of Helm release {name} has not succeeded: complete an upgrade, or run {command}"


async def _from_live_objects(deps: Deps, planned: Planned, component: PlannedComponent) -> AdoptedComponent:
    """Read a component that Helm did not install. Hooks are left out, or a rollback would run them."""
    namespace, rendering = planned.plan.namespace, planned.approved[component.name].of(1)
    chart = await deps.tools.read_chart(planned.charts[component.name], rendering.planned)
    lasting = (obj for obj in rendering.planned if not is_temporary(obj) and obj not in chart.definitions)
    by_ref, again = ({ref_of(obj, namespace): obj for obj in each} for each in (lasting, rendering.planned_again))
    live = (await deps.target.live(namespace, tuple(by_ref), pods=False)).objects
    if any(map(_is_from_argo_cd, live.values())) and (problem := lost_hooks(rendering.planned)):
        raise _MismatchError(problem)
    return AdoptedComponent(
        namespace=namespace,
        helm_release=component.helm_release,
        chart=chart,
        values=planned.values[component.name],
        objects=[with_live_secrets(obj, again.get(ref, obj), live.get(ref, {})) for ref, obj in by_ref.items()],
        is_from_helm=False,
    )


def _is_from_argo_cd(live: Manifest) -> bool:
    return any(str(each.get("manager")).startswith("argocd-") for each in live["metadata"].get("managedFields") or ())


async def _compare_with_live(deps: Deps, effective: EffectiveEnvironment, component: AdoptedComponent) -> None:
    """Raise _MismatchError if the drift check or the check of pods would find a difference after adoption."""
    namespace, lasting = component.namespace, component.lasting
    live = await read_workloads(deps, namespace, tuple(lasting.values()))
    writers = writers_in(deps, namespace, effective.spec, lasting.values())
    drift: list[Difference] = []
    for ref, obj in lasting.items():
        if ref not in live.objects:
            drift.append(missing_object(obj, namespace))
            continue
        found = _as_adopted(component, ref, live.objects[ref])
        expected = writers.with_allowed(obj, found)
        drift += await compare_object(deps, namespace, component.helm_release, expected, found, effective.spec)
    if drift:
        msg = (
            f"{describe_differences(drift)}: undo that, or deploy it in the old way and draft the release again. If "
            "others set that field, list it in spec.drift.ignore of the environment (docs/adopt.md)"
        )
        raise _MismatchError(msg)
    if in_pods := workload_differences(deps, [*filter(affects_pods, lasting.values())], live, effective, namespace):
        raise _MismatchError(describe_with_remedy(in_pods))


def _as_adopted(component: AdoptedComponent, ref: Ref, live: Manifest) -> Manifest:
    """The live object with the field managers that it has after the adoption."""
    edit = component.metadata_for(live)
    has_other_owner = owner_of(live, namespace_in(component.namespace)) not in ("", component.helm_release)
    if has_other_owner or (edit is None and not component.is_from_helm):
        msg = f"{ref} belongs to another Helm release or a controller, or is outside of the namespace: leave it out"
        raise _MismatchError(msg)
    return {**live, "metadata": {**live["metadata"], "managedFields": edit["managedFields"]}} if edit else live
