"""Renders the charts that run with the values of a new plan, to separate what new charts change from what values do.

Only a standard change needs that, and only for the components whose chart changes.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace

from lockflight.api.release import Release
from lockflight.policy.history.running_revisions import running_revision
from lockflight.policy.plans.footprint import rendered_objects
from lockflight.policy.plans.model import Footprint, PlannedComponent, RenderedObject, Revision
from lockflight.policy.plans.values.stand_ins import SecretsRepeatedError, restore_secrets
from lockflight.policy.promotions.gate_input import ApplicationReleases
from lockflight.ports.errors import PortError
from lockflight.ports.helm import RenderError
from lockflight.workflow.plans.planning import pull_chart, render_job
from lockflight.workflow.plans.rendering import apis_before, render_twice, shown_error
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


async def with_running_charts(
    deps: Deps,
    running: Sequence[Footprint],
    revisions: Sequence[Revision],
    planned: Planned,
    releases: Mapping[str, Release],
    environment: str,
) -> tuple[Footprint, ...]:
    """Return ``running``, adding to each component with a new chart what its old chart makes of the new values."""
    components = {each.helm_release: each for each in planned.plan.components if each.name in planned.charts}

    async def completed(part: Footprint) -> Footprint:
        component, revision = components.get(part.name), running_revision(revisions, part.name)
        if component is None or revision is None or part.chart_digest == component.chart_digest:
            return part
        release = ApplicationReleases.of(releases).behind(revision)
        if release is None:
            return replace(part, with_new_values="its Release was deleted")
        try:
            objects = await _render(deps, release, environment, planned, component)
        except PortError as error:
            objects = str(error)
        if objects is None:
            return part
        return replace(part, with_new_values=objects if isinstance(objects, str) else replace(part, objects=objects))

    return tuple([await completed(part) for part in running])


async def _render(
    deps: Deps, release: Release, environment: str, planned: Planned, component: PlannedComponent
) -> Mapping[str, RenderedObject] | str | None:
    """Render the chart of the running ``release`` with the planned values of ``component``. Raises PortError.

    Returns the objects, a text that says why there are none, or None if the plan has the same chart.
    """
    parts = release.spec.parts(environment)
    part = next((p for p in parts if p.helm_release(release.spec.application) == component.helm_release), None)
    digest = next((c.chart_digest for c in release.status.components if part and c.name == part.name), None)
    if part is None or digest is None:
        return f"release {release.metadata.name} does not name it"
    if digest == component.chart_digest:
        return None
    if (key := (component.name, digest)) not in planned.running_charts:
        chart = await pull_chart(deps, release, part, digest)
        target, apis = planned.plan.namespace, await asyncio.to_thread(apis_before, planned, component, 2)
        job = replace(
            render_job(release, part, chart, planned.rendered_with[component.name], target, apis),
            images={**{row.name: row.reference for row in release.status.images}, **planned.images.references},
            revision=2,
            by_tool=any(each.tool for each in planned.plan.parts),
        )
        try:
            async with deps.working_on(target):
                twice = await asyncio.to_thread(restore_secrets, await render_twice(deps, job), planned.stand_ins)
                planned.running_charts[key] = await asyncio.to_thread(rendered_objects, *twice, target=target)
        except RenderError as error:
            return f"it does not render the new values: {shown_error(error, job, planned.stand_ins)}"
        except SecretsRepeatedError:
            return "it repeats secret values too often"
    return planned.running_charts[key]
