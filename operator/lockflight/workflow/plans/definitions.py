"""Reads from the cluster the CRDs that a chart has in its folder ``crds``.

Helm does not record those with a release. Without this, a plan would show them as new at each upgrade.
"""

from collections.abc import Sequence
from dataclasses import replace

from lockflight.api import reasons
from lockflight.policy.plans.comparison import ObjectChange
from lockflight.policy.plans.definitions import (
    as_manifest,
    definition_ref,
    unrecorded_definitions,
    with_live_definitions,
)
from lockflight.policy.plans.footprint import rendered_objects
from lockflight.policy.plans.model import Footprint, Plan, PlanProblem
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.runtime.deps import Deps


async def running_with_definitions(
    deps: Deps, running: tuple[Footprint, ...] | PlanProblem, plan: Plan, *, rollback: bool
) -> tuple[Footprint, ...] | PlanProblem:
    """Add the planned CRDs that already exist to ``running``. Other charts cause no request."""
    if isinstance(running, PlanProblem) or not (refs := unrecorded_definitions(running, plan)):
        return running
    try:
        labels = await deps.target.labels(plan.namespace, refs)
    except RefusedError:
        # A deployer that may not read CRDs has not created any.
        return running
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, f"the CRDs of {plan.namespace} cannot be read: {error}")
    return with_live_definitions(running, plan, labels, kept=rollback)


async def with_live_contents(deps: Deps, namespace: str, changes: Sequence[ObjectChange]) -> list[ObjectChange]:
    """The changes with the content of the CRDs of which only the digest is known. Raises PortError."""
    refs = [definition_ref(each.name) for each in changes if each.old is not None and not each.old.content]
    live = (await deps.target.live(namespace, refs, pods=False)).objects if refs else {}

    def completed(change: ObjectChange) -> ObjectChange:
        found = live.get(definition_ref(change.name))
        if found is None or change.new is None or change.old is None or change.old.content:
            return change
        (old,) = rendered_objects([as_manifest(found, change.new.renderings()[0])]).values()
        return replace(change, old=old)

    return list(map(completed, changes))
