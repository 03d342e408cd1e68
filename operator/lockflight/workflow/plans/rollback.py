"""The plan of a rollback that restores revisions.

It is made from their objects, because the earlier chart with today's values is never applied. The rendered plan stays
where it has the same values and images, because approvals rely on its digest.
"""

import asyncio
from collections.abc import Collection, Mapping
from typing import Final

from lockflight.api import reasons
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.terms.plan import PlanProblem, Revision
from lockflight.ports.errors import PortError
from lockflight.workflow.plans.planning import CHART_UNAVAILABLE, plan_from_revisions
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps

_ALSO_STOP_A_ROLLBACK: Final = (
    reasons.RELEASE_TAMPERED,
    reasons.RELEASE_NOT_READY,
    reasons.SECRETS_NOT_READ,
    reasons.CANNOT_EVALUATE,
)


async def plan_rollback(  # noqa: PLR0913
    deps: Deps,
    rendered: Planned | PlanProblem,
    targets: Mapping[str, Revision | None],
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    *,
    has_own_change: bool,
) -> Planned | PlanProblem:
    """The plan of the revisions ``targets``, unless ``rendered``, which has today's values, says the same.

    In that case ``rendered`` stays, because approvals and repairs of drift rely on its digest. A change of the
    rollback's own covers both the earlier values and today's, and names the difference, so only images count then.
    """
    if isinstance(rendered, PlanProblem):
        is_lasting = rendered.reason not in CHART_UNAVAILABLE and release.spec.adopts is not None
        if is_lasting or rendered.reason in _ALSO_STOP_A_ROLLBACK:
            return rendered
    try:
        restored = await plan_from_revisions(deps, targets, release, environment, effective)
    except PortError as error:
        return rendered if isinstance(rendered, PlanProblem) else PlanProblem(reasons.CANNOT_EVALUATE, str(error))
    if restored is None or isinstance(rendered, PlanProblem):
        return restored or rendered
    has_values = has_own_change or release.spec.adopts is not None or _have_same_values(rendered, restored)
    return rendered if has_values and await asyncio.to_thread(_have_same_images, rendered, restored) else restored


def _have_same_values(rendered: Planned, restored: Planned) -> bool:
    """Apart from those from Secrets, which no gate judges."""
    return all(
        {path: digest for path, digest in then.values.items() if path not in today.secret} == today.values
        for today, then in zip(rendered.plan.parts, restored.plan.parts, strict=True)
    )


def _have_same_images(rendered: Planned, restored: Planned) -> bool:
    return not any(unplanned_images(rendered, name, each.of(1).planned) for name, each in restored.approved.items())


def unplanned_images(planned: Planned, component: str, objects: Objects, ignored: Collection[str] = ()) -> list[str]:
    """The images that only the plan of a component has, or only ``objects``, apart from the ``ignored`` objects.

    A revision may have been an installation or an upgrade, so either rendering is enough. Slow: call it in a thread.
    """

    def images(among: Objects) -> set[str]:
        return {image for obj in among if kind_and_name(obj) not in ignored for image in images_of(obj)}

    found = images(objects)
    differences = [sorted(images(planned.approved[component].of(number).planned) ^ found) for number in (1, 2)]
    return min(differences, key=len)
