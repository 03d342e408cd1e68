"""Checks during planning whether Argo CD or Flux (the "tool") can deploy a component.

The tool gets the rendered objects, so secret values must not leak into them. Charts are rendered with stand-ins,
made-up replacements for secret values. Two renderings with different stand-ins show where those values end up.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace

from lockflight.api.deployer import DeployerType
from lockflight.policy.plans.renderings import Renderings
from lockflight.policy.plans.values.stand_ins import StandIns, mask_stand_ins
from lockflight.policy.targets.deployers.artifact import unsupported_objects
from lockflight.policy.targets.deployers.leaks import find_leak
from lockflight.ports.helm import HelmJob, RenderError
from lockflight.workflow.plans.rendering import render
from lockflight.workflow.runtime.deps import Deps


async def why_unsupported(
    deps: Deps, other_job: HelmJob, rendered: Renderings, stand_ins: StandIns, tool: DeployerType
) -> str:
    """Why the tool cannot deploy what was rendered with ``stand_ins``; empty if it can. Raises like ``render``.

    ``other_job`` has other stand-ins. The real values are not used, or a chart that nobody has approved could spell
    them out in the names of fields.
    """
    has_engine = deps.has_helm_steps
    if cause := await asyncio.to_thread(unsupported_objects, rendered.objects, tool, has_engine=has_engine):
        return mask_stand_ins(cause, stand_ins)
    if not stand_ins and not rendered.is_random:
        return ""
    for revision in (1,) if rendered.upgrade == rendered.install else (1, 2):
        other = None
        if stand_ins:
            # A chart may only accept certain values.
            with suppress(RenderError):
                other = await render(deps, replace(other_job, revision=revision))
        if leak := await asyncio.to_thread(find_leak, rendered.of(revision), other, stand_ins, tool):
            return leak
    return ""
