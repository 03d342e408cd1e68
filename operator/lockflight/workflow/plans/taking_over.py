"""Decides which objects of other applications a release with ``spec.takeOver`` may take over.

An example is a ConfigMap that moves from one chart to another. The old application has to let it go first, with a
release that no longer has it. Helm's annotation only says who applied an object last, so Helm's storage decides.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.schema import at
from lockflight.policy.history.running_revisions import is_complete
from lockflight.policy.plans.model import PlanProblem, Ref, Revision
from lockflight.policy.plans.removals import is_among_objects
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.deployers.artifact import is_kept
from lockflight.policy.targets.deployers.outside import runs_once
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.ownership import owner_of
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.plans.removals import objects_by_helm_release
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index

_FLUX_LABEL: Final = "helm.toolkit.fluxcd.io/name"
"""Flux can keep the records of a Helm release in any namespace."""


@dataclass(frozen=True, slots=True)
class Claim:
    """An object marked as another application's. ``is_let_go`` says that its owner no longer needs it."""

    ref: Ref
    owner: str
    is_let_go: bool


async def find_claims(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: str,
    target: str,
    helm_release: str,
    objects: Iterable[Manifest],
    revisions: Sequence[Revision],
) -> list[Claim]:
    """With ``takeOver``, return the ``objects`` that others own, in a first deployment only. Raises PortError."""
    if not release.spec.take_over or any(is_complete(each) for each in revisions if each.helm_release == helm_release):
        return []
    stack, namespace = release.metadata.namespace, namespace_in(target)
    own = {"", *release.spec.helm_releases(environment), *(each.helm_release for each in revisions)}
    marked = {}
    for ref in (ref_of(obj, target) for obj in objects if not runs_once(obj)):
        # The deployer reports a kind that it must not touch.
        with suppress(RefusedError):
            live = (await deps.target.metadata(target, [ref])).get(ref)
            if live and at(live, "metadata", "namespace") == namespace and owner_of(live, namespace) not in own:
                marked[ref] = live
    if not marked:
        return []
    installed = await objects_by_helm_release(deps, target, own)
    former = {
        name
        for each in deps.store.siblings(stack, release.spec.application).values()
        for name in each.spec.helm_releases()
    }
    # A back-out would need the object again.
    executing = deps.store.by_index(Promotion, Index.EXECUTING_IN, stack, environment)
    busy = {row.helm_release for each in executing for row in each.status.components}
    claims = []
    for ref, live in marked.items():
        owner = owner_of(live, namespace)
        if owner in installed:
            is_let_go = not is_among_objects(f"{ref.kind}/{ref.name}", installed[owner])
        else:
            # Its records may be in another namespace. Uninstalling leaves only what is marked as kept.
            may_run_elsewhere = "/" in owner or _FLUX_LABEL in (at(live, "metadata", "labels") or ())
            is_let_go = owner in former or (is_kept(live) and not may_run_elsewhere)
        claims.append(Claim(ref, owner, is_let_go and owner not in busy))
    return claims


async def find_claimed_objects(
    deps: Deps, release: Release, environment: str, planned: Planned, revisions: Sequence[Revision]
) -> PlanProblem | None:
    """Return a problem if another application still needs an object that the release would take over."""
    target = planned.plan.namespace
    for component in (each for each in planned.plan.components if each.name in planned.approved):
        objects = planned.approved[component.name].of(1).planned
        try:
            claims = await find_claims(deps, release, environment, target, component.helm_release, objects, revisions)
        except PortError as error:
            return PlanProblem(reasons.CANNOT_EVALUATE, f"it is not known whose objects it takes over: {error}")
        if held := [f"{each.ref} (Helm release {each.owner})" for each in claims if not each.is_let_go]:
            return PlanProblem(
                reasons.CLAIMED_BY_OTHER_APPLICATION,
                f"another application still has {join_names(held, 5)}: deploy a release of that one that marks it with "
                "helm.sh/resource-policy: keep, and then one without it",
            )
    return None
