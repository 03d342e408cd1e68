"""Prepares Helm's apply: checks the objects with their real secret values against the plan, and takes over fields.

Fields that others have written are given to Helm's field manager, so that its apply removes them. A patch of our own
would restart the pods twice.
"""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import timedelta

import structlog

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.deployer import tool_in
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import ChartComponent
from lockflight.policy.history.running_revisions import running_revision
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.chance import fixed_fields
from lockflight.policy.plans.comparison import changed_objects
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.model import Footprint, PlannedComponent, PlanProblem, Revision
from lockflight.policy.plans.values.merging import MergedValues
from lockflight.policy.plans.values.stand_ins import SecretsRepeatedError, find_unapproved_difference
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.leaks import find_leak
from lockflight.policy.targets.drift.field_managers import assign_to_helm
from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.ports.helm import HelmJob, RenderError
from lockflight.workflow.plans.planning import render_job
from lockflight.workflow.plans.rendering import Objects, apis_before, footprint_of, render, render_twice
from lockflight.workflow.plans.writers import read_removed_fields
from lockflight.workflow.rules.lookup import find_standard_change
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.deployers.run import PlannedRun


async def approve_component(run: PlannedRun, component: PlannedComponent, revision: int) -> ApprovedObjects | str:
    """Return the objects that Helm may apply as ``revision``, or a text on how they differ from the plan.

    The plan was rendered with "stand-ins", made-up replacements for secret values. If it has any, the chart is rendered
    again with the real values. Raises PortError.
    """
    planned = await asyncio.to_thread(run.planned.approved[component.name].of, revision)
    if not run.planned.stand_ins:
        return planned
    approved = await _with_real_values(run, component, planned, revision)
    if isinstance(approved, str):
        return approved
    # It was rendered again, and may depend on chance or on the revision.
    if any(image not in component.images for obj in approved.planned for image in images_of(obj)):
        return "it differs from the plan: the chart now renders an image that is not in the plan"
    tool = tool_in(run.effective.spec.deployer, cluster_of(run.namespace))
    if tool is None:
        return approved
    # The plan has only tried stand-ins, and a chart may treat the real values differently.
    renderings = planned.planned, planned.planned_again
    leak = await asyncio.to_thread(find_leak, renderings, approved.planned, run.planned.stand_ins, tool.type)
    return f"{tool.type.product} cannot deploy {leak}" if leak else approved


async def _with_real_values(
    run: PlannedRun, component: PlannedComponent, planned: ApprovedObjects, revision: int
) -> ApprovedObjects | str:
    try:
        if component.unstable:
            # Such charts are approved by chart, values, and the names of their objects.
            real, again = await render_twice(run.deps, _job(run, component, revision, real=True))
            names = replace(planned, all_fields=False)
            if other_names := names.find_difference(real, namespace_in(run.namespace), revision):
                return str(other_names)
            if run.change is not None and run.change.spec.standard_change_ref is not None:
                # A pattern was matched with the fields of the plan, and nobody has approved the chart.
                twice = await render_twice(run.deps, _job(run, component, revision, real=False))
                if dependency := _depends_on_secret(run, fixed_fields(*twice), fixed_fields(real, again)):
                    return dependency
            return ApprovedObjects(real, again)
        with_stand_ins = await render(run.deps, _job(run, component, revision, real=False))
        real = await render(run.deps, _job(run, component, revision, real=True))
    except RenderError:
        return (
            "the chart does not render with the values from the environment's Secrets, but it does with stand-ins for "
            "them. Helm's error may quote secret values and is not shown: check the values with helm template"
        )
    running = await run.deps.revision_cache.running(run.deps.helm, run.deps.store, run.namespace, run.revisions)
    if isinstance(running, PlanProblem):
        return running.message
    before = [part for part in running if part.name == component.helm_release]
    try:
        difference = await asyncio.to_thread(_unplanned, run, component, with_stand_ins, real, before, revision)
    except SecretsRepeatedError:
        return "the chart repeats secret values so often that comparing them would need too much memory"
    return difference or ApprovedObjects(real, real)


async def limit_secrets(run: PlannedRun, component: PlannedComponent, approved: ApprovedObjects) -> ApprovedObjects:
    """Forbid new data in Secrets under a standard change whose pattern has no Secrets, because nobody approves it.

    A chart may keep the data that the running revision has. Raises PortError.
    """
    change = run.change
    if change is None or change.spec.standard_change_ref is None:
        return approved
    name, stack = change.spec.standard_change_ref.name, change.metadata.namespace
    standard = find_standard_change(run.deps, stack, name)
    has_secrets = any(obj.get("kind") == "Secret" for obj in approved.planned)
    if not has_secrets or (standard is not None and "Secret" in standard.spec.pattern.kinds):
        return approved
    last = running_revision(run.revisions, component.helm_release)
    running = await run.deps.helm.recorded(run.namespace, last.helm_release, last.revision) if last else None
    secrets = [obj for obj in running.objects if obj.get("kind") == "Secret"] if running is not None else []
    return replace(approved, kept_secrets=secrets)


def _job(run: PlannedRun, component: PlannedComponent, revision: int, *, real: bool) -> HelmJob:
    values = run.planned.values if real else run.planned.rendered_with
    name, apis = component.name, apis_before(run.planned, component, revision)
    job = render_job(run.release, _part(run, component), run.planned.charts[name], values[name], run.namespace, apis)
    by_tool = tool_in(run.effective.spec.deployer, cluster_of(run.namespace)) is not None
    return replace(job, images=run.planned.images.references, revision=revision, by_tool=by_tool)


def _part(run: PlannedRun, component: PlannedComponent) -> ChartComponent:
    return next(part for part in run.release.spec.parts(run.effective.name) if part.name == component.name)


def _depends_on_secret(run: PlannedRun, planned: Objects, real: Objects) -> str | None:
    field = find_unapproved_difference(planned, real, run.planned.stand_ins)
    return field and (
        f"it differs from the plan: {field}, depends on a value from a Secret but does not contain it. "
        "Move values that control what the chart renders to a ConfigMap"
    )


def _unplanned(
    run: PlannedRun,
    component: PlannedComponent,
    planned: Objects,
    real: Objects,
    running: Sequence[Footprint],
    revision: int,
) -> str | None:
    """What the real values change that was not in the plan, apart from containing the secret values."""
    if (difference := _depends_on_secret(run, planned, real)) is not None:
        return difference
    part, layered = _part(run, component), MergedValues(run.planned.values[component.name], ())
    planned_footprint = next(each for each in run.planned.plan.parts if each.name == component.helm_release)
    if revision > 1:
        planned_footprint = planned_footprint.upgrade or planned_footprint
    real_footprint = footprint_of(part, component, layered, layered, (real, real), run.namespace)
    before = {(t.kind, t.name) for t in changed_objects(running, [planned_footprint])}
    unplanned = [
        str(t)
        for t in changed_objects(running, [real_footprint])
        if t.kind == "Secret" and (t.kind, t.name) not in before
    ]
    return f"it changes Secrets that are not in the plan: {', '.join(unplanned)}" if unplanned else None


log = structlog.get_logger()
_PAUSES = tuple(timedelta(seconds=each) for each in (0, 0, 0, 0.1, 0.2, 0.4, 0.8, 1.6))
"""The pause before each attempt. After an edit, a controller writes a workload's status many times in a row."""


async def reclaim_fields(
    deps: Deps,
    namespace: str,
    helm_release: str,
    revisions: Sequence[Revision],
    effective: EffectiveEnvironment | None,
    *,
    keeps_secrets: bool = False,
) -> None:
    """Take over the fields that others have added or changed, before Helm applies the next manifest.

    Fields in ``spec.drift.ignore`` and those of controllers and allowed writers keep their owners. With
    ``keeps_secrets``, so do all keys of Secrets, because no approver has seen them go. Raises PortError.
    """
    last_revision = running_revision(revisions, helm_release)
    if last_revision is None:
        return
    spared = ("Secret",) if keeps_secrets else ()
    for pause in _PAUSES:
        await deps.clock.sleep(pause)
        try:
            await _reclaim_once(
                deps, namespace, last_revision, effective.spec if effective else None, revisions, spared
            )
        except ConflictError:
            # Somebody changed the object meanwhile: read it again.
            continue
        except (RefusedError, GoneError) as error:
            # The comparison after the apply reports fields that are still there.
            log.warning("could not take over fields", release=helm_release, namespace=namespace, problem=str(error))
        return


async def _reclaim_once(
    deps: Deps,
    namespace: str,
    last_revision: Revision,
    spec: EnvironmentSpec | None,
    revisions: Sequence[Revision],
    spared_kinds: Collection[str],
) -> None:
    recorded = await deps.helm.recorded(namespace, last_revision.helm_release, last_revision.revision)
    writes = []
    objects = recorded.objects if recorded else ()
    for obj, paths in await read_removed_fields(deps, namespace, spec, objects, revisions, with_changed=True):
        fields = assign_to_helm(obj, paths)
        if fields is not None and obj.get("kind") not in spared_kinds:
            writes.append(deps.target.own_fields(namespace, obj, fields))
    await asyncio.gather(*writes)
