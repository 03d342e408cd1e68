"""Checks that the cluster still has all kinds of objects that a rollback would restore.

If an add-on and its CRDs were removed since, the rollback would fail halfway. See ``policy/plans/gone_kinds.py``.
"""

import asyncio
from collections.abc import Iterable, Sequence

from lockflight.api.changerequest import Strategy
from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.policy.changes.rollback_strategies import reversal_of
from lockflight.policy.history.revisions import revision_for_charts, rollback_targets
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.gone_kinds import kinds_of_add_ons, why_cannot_return
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.ports.errors import PortError
from lockflight.ports.helm import KnowsKinds
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


async def find_gone_objects(deps: Deps, namespace: str, objects: Sequence[Manifest], *, fresh: bool) -> list[Manifest]:
    """The objects whose kind is gone. Raises PortError."""
    kinds = kinds_of_add_ons(objects)
    if not kinds or not isinstance(deps.helm, KnowsKinds):
        return []
    gone = await deps.helm.gone_kinds(namespace, kinds, fresh=fresh)
    return [obj for obj in objects if identity_of(obj)[:2] in gone]


async def check_revisions(
    deps: Deps, namespace: str, revisions: Iterable[Revision | None], planned: Iterable[Manifest] = ()
) -> str | None:
    """Return why the cluster cannot restore the revisions and ``planned``; None also during an outage."""
    objects = list(planned)
    try:
        for revision in filter(None, revisions):
            objects += await objects_of(deps, namespace, revision)
        # Before a promotion starts, its plan has just read the cluster's APIs.
        gone = await find_gone_objects(deps, namespace, objects, fresh=False)
    except PortError:
        return None
    return why_cannot_return(gone, helm_program=deps.options.helm_program)


async def check_way_back(deps: Deps, s: PartialInput, planned: Planned) -> str | None:
    """Return why a rollback is impossible, for a rollback or a deployment whose change promises one."""
    namespace, objects = planned.plan.namespace, list[Manifest]()
    if s.request.action is not Action.ROLLBACK:
        promised = s.change.spec.rollback_plan if s.change is not None else None
        if promised is None or promised.strategy is not Strategy.HELM_ROLLBACK:
            return None
        return await check_revisions(deps, namespace, reversal_of(s).way.revisions.values())
    targets = rollback_targets(s)
    for component in planned.plan.components:
        if not targets.get(component.helm_release) and (approval := planned.approved.get(component.name)):
            number = revision_for_charts(s.observed.revisions, component.helm_release)
            objects += (await asyncio.to_thread(approval.of, number)).planned
    return await check_revisions(deps, namespace, targets.values(), objects)
