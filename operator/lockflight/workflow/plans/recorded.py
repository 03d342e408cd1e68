"""Reads a revision from Helm's storage, and plans a rollback that restores it.

Such a plan needs neither the chart nor today's values. All functions that read raise PortError.
"""

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from lockflight.api import reasons
from lockflight.api.promotion import PlannedComponentStatus
from lockflight.api.release import ChartComponent, Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.pointers import to_pointer
from lockflight.policy.plans.approved_objects import Objects, pack_approval
from lockflight.policy.plans.building import component_plan
from lockflight.policy.plans.cluster_scoped import ClusterScope
from lockflight.policy.plans.footprint import data_uses
from lockflight.policy.plans.model import Footprint, PlannedComponent, PlanProblem, Revision
from lockflight.policy.plans.values.secret_values import DeployedValues
from lockflight.ports.helm import Recorded
from lockflight.workflow.plans.rendering import PlannedPart
from lockflight.workflow.runtime.deps import Deps


@dataclass(frozen=True, slots=True)
class StoredRevision:
    """A Helm revision with its contents. ``footprint`` has them in the form that is compared with a plan."""

    revision: Revision
    recorded: Recorded
    footprint: Footprint
    planned: PlannedComponentStatus | None
    """What the promotion that deployed it had planned; None if that was deleted."""
    secrets_digest: str
    is_intact: bool
    """False if Helm's record is no longer what Lockflight stored."""

    @property
    def secret_paths(self) -> Collection[str] | None:
        """The digests of the paths of its values from Secrets; None if no promotion says which those are."""
        if self.planned is None:
            return None
        return self.planned.secret_paths if self.planned.uses_secrets else ()

    @property
    def identity(self) -> Mapping[str, Any]:
        """The labels that replace the revision's values in a digest, because the values may be secret."""
        return {"recorded": [self.revision.helm_release, self.revision.release_digest, self.revision.plan]}


async def objects_of(deps: Deps, target: str, revision: Revision) -> Objects:
    """The objects of a revision, with its hooks; none if it is not readable."""
    recorded = await deps.revision_cache.recorded(deps.helm, target, revision)
    return recorded.objects if recorded is not None else ()


async def read_revision(deps: Deps, target: str, revision: Revision, contents: str) -> StoredRevision | PlanProblem:
    """Read the revision in the namespace ``target``. ``contents`` is the digest that it should have, if known."""
    name = revision.helm_release
    recorded = await deps.revision_cache.recorded(deps.helm, target, revision)
    footprint = await deps.revision_cache.footprint(deps.helm, deps.store, target, revision)
    if recorded is None or footprint is None:
        message = f"revision {revision.revision} of {name} in {target} is not readable as a Helm release"
        return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, message)
    promotion = deps.store.promotion(revision.promotion_uid)
    plan = promotion.status.plan_at(target) if promotion is not None else None
    planned = promotion.status.planned_component(target, name) if promotion is not None else None
    is_intact = not contents or recorded.has_contents(contents)
    return StoredRevision(revision, recorded, footprint, planned, (plan and plan.secrets_digest) or "", is_intact)


async def plan_to_restore(
    release: Release,
    part: ChartComponent,
    stored: StoredRevision,
    values: DeployedValues,
    target: str,
    cluster: ClusterScope,
) -> PlannedPart:
    """The component as the revision has it, which needs neither its chart nor the environment's values.

    It has the digests of the plan that deployed the revision, as it applies the same.
    """
    objects, then = stored.recorded.objects, stored.planned
    secrets = [each for each in (then.values_from if then else ()) if each.startswith("Secret ")]
    component = await asyncio.to_thread(
        component_plan,
        name=part.name,
        helm_release=stored.revision.helm_release,
        chart_digest=next(each.chart_digest for each in release.status.components if each.name == part.name),
        values={},
        values_from=(f"Helm's history, revision {stored.revision.revision}", *secrets),
        objects=objects,
        namespace=target,
        reversible=part.reversible,
        unstable=False,
        cluster=cluster,
    )
    if isinstance(component, PlanProblem):
        return PlannedPart(component)
    component = replace(bound_by_labels(component, stored), secret_paths=tuple(stored.secret_paths or ()))
    # That plan also has the images that the chart renders only for an installation, or only for an upgrade.
    if then is not None and set(component.images) <= set(then.images):
        component = replace(
            component, values_digest=then.values_digest, manifest_digest=then.manifest_digest, images=then.images
        )
    roots = tuple(f"{to_pointer(path)}/" for path in values.secret)
    secret = frozenset(pointer for pointer in stored.footprint.values if f"{pointer}/".startswith(roots))
    public = {pointer: digest for pointer, digest in stored.footprint.values.items() if pointer not in secret}
    twice = (objects, objects)
    return PlannedPart(
        component,
        replace(stored.footprint, values=public, secret=secret),
        await asyncio.to_thread(pack_approval, twice, twice),
        data_uses(part.name, objects, target),
    )


def bound_by_labels(component: PlannedComponent, stored: StoredRevision) -> PlannedComponent:
    """Return the component with digests made from the revision's labels, because its objects may be secret."""
    return replace(
        component,
        values_digest=canonical_digest(stored.identity),
        manifest_digest=canonical_digest(list(component.images)),
    )
