"""Check a way back against the kinds that its cluster has today. See policy/plans/gone_kinds.py."""

import asyncio
from collections.abc import Mapping, Sequence

from lockflight.api.changerequest import Strategy
from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.policy.environments.revisions import revision_for_charts, rollback_revisions, rollback_targets
from lockflight.policy.live.facts import has_pods
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.gone_kinds import kinds_of_add_ons
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.snapshot import Snapshot
from lockflight.ports.helm import KnowsKinds
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


async def find_gone_objects(deps: Deps, namespace: str, objects: Sequence[Manifest], *, fresh: bool) -> list[Manifest]:
    """The objects whose kind is gone. Raises PortError."""
    kinds = kinds_of_add_ons(objects)
    if not kinds or not isinstance(deps.helm, KnowsKinds):
        return []
    gone = await deps.helm.gone_kinds(namespace, kinds, fresh=fresh)
    return [obj for obj in objects if identity_of(obj)[:2] in gone]


async def gone_on_way_back(deps: Deps, s: Snapshot, planned: Planned) -> Mapping[str, bool]:
    """``Snapshot.gone_objects`` of a rollback, or of a deployment whose change promises one. Raises PortError."""
    namespace, objects = planned.plan.namespace, list[Manifest]()
    promised = s.change.spec.rollback_plan if s.change is not None else None
    if s.promotion.spec.action is Action.ROLLBACK:
        numbers = {name: each.revision for name, each in rollback_targets(s).items() if each is not None}
        for component in planned.plan.components:
            if component.helm_release not in numbers and (approval := planned.approved.get(component.name)):
                number = revision_for_charts(s.revisions, component.helm_release)
                objects += (await asyncio.to_thread(approval.of, number)).planned
    elif promised is not None and promised.strategy is Strategy.HELM_ROLLBACK:
        numbers = dict(rollback_revisions(s))
    else:
        return {}
    for revision in (each for each in s.revisions if numbers.get(each.helm_release) == each.revision):
        recorded = await deps.revision_cache.recorded(deps.helm, namespace, revision)
        objects += recorded.objects if recorded is not None else ()
    # Before a promotion starts, its plan has just read the cluster's APIs.
    gone = await find_gone_objects(deps, namespace, objects, fresh=False)
    return {kind_and_name(obj): has_pods(obj) for obj in gone}
