"""Cleans up after ``helm uninstall``: deletes the hooks that Helm leaves behind, and names the objects that stay.

In a guarded namespace, people would need a second change to delete those hooks. They go last, because ``pre-delete``
hooks may use them. All functions that read or write raise PortError.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from lockflight.api.address import namespace_in
from lockflight.api.removals import MAX_HARMLESS, HookObject
from lockflight.api.schema import at
from lockflight.policy.plans.data_objects import claim_templates, keys_digest, object_name
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.immutable import revisions_in_place
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.removals import is_among_objects, staying_objects
from lockflight.policy.promotions.pruning import claims_left_by, describe_staying
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.ownership import owner_of
from lockflight.ports.errors import RefusedError
from lockflight.workflow.plans.removals import objects_by_helm_release, read_claims, read_uninstallation
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.targets.deployers.pruning import objects_kept_for_data
from lockflight.workflow.targets.deployers.run import Run


@dataclass(frozen=True, slots=True)
class Remains:
    """What is left of one Helm release once it is uninstalled."""

    hooks: tuple[HookObject, ...] = ()
    """The hooks to delete after the uninstallation, whose own hooks may need them."""
    staying: tuple[Ref, ...] = ()


async def find_remains(run: Run, helm_release: str) -> Remains:
    """Return what will be left of the Helm release. Call it before that is uninstalled."""
    if run.release is None:
        return Remains()
    deps, target, leaving = run.deps, run.namespace, {row.helm_release for row in run.status.components}
    in_place = revisions_in_place(run.revisions, helm_release)
    transition, live = await read_uninstallation(deps, run.release, target, in_place, leaving)
    hooks = transition.hooks_to_delete(live)
    others = await objects_by_helm_release(deps, target, [helm_release]) if hooks and len(leaving) > 1 else {}
    # Of several components that have a hook, the last one deletes it.
    needed = set[str]().union(*others.values())
    unused = {ref_of(hook, target): hook for hook in hooks if not is_among_objects(object_name(hook, target), needed)}
    refs = list(unused)
    objects = [obj for each in transition.running for obj in each.objects]
    names = staying_objects(transition.removals(live))
    staying = [ref_of(obj, target) for obj in objects if object_name(obj, target) in names]
    staying += await objects_kept_for_data(run, helm_release)
    if any(map(claim_templates, objects)):
        staying += claims_left_by(objects, (await read_claims(deps, target))[0])
    deleted = (
        HookObject(
            api_version=ref.api_version,
            kind=ref.kind,
            name=ref.name,
            keys_digest=keys_digest(live.objects.get(ref, unused[ref])),
        )
        for ref in refs[:MAX_HARMLESS]
    )
    return Remains(tuple(deleted), (*staying, *refs[MAX_HARMLESS:]))


def ref_of_hook(hook: HookObject) -> Ref:
    return Ref(hook.api_version, hook.kind, hook.name)


async def delete_hooks(run: Run, hooks: Sequence[HookObject]) -> list[Ref]:
    """Delete the hooks, and return those that have to stay after all."""
    namespace, staying = namespace_in(run.namespace), []
    for hook in hooks:
        ref = ref_of_hook(hook)
        try:
            live = (await run.deps.target.live(run.namespace, [ref], pods=False)).objects.get(ref)
            if live is None or not is_hook(live):
                continue
            # The hooks of the uninstallation may have written to it.
            if at(live, "metadata", "namespace") == namespace and keys_digest(live) == hook.keys_digest:
                await run.fence()
                await run.deps.target.delete_object(run.namespace, live, orphan=False)
                continue
        except RefusedError:
            pass
        staying.append(ref)
    return staying


async def find_orphans(run: Run, helm_release: str) -> list[Ref]:
    """The objects in the namespace that are marked as those of a Helm release of which Helm has no record."""
    target, namespace, found = run.deps.target, namespace_in(run.namespace), list[Ref]()
    for api_version, kind in await target.listable_kinds(run.namespace):
        with suppress(RefusedError):
            objects = await target.all_metadata(run.namespace, api_version, kind)
            # Controllers copy annotations to what they create.
            own = (obj for obj in objects if not at(obj, "metadata", "ownerReferences"))
            found += (
                Ref(api_version, kind, obj["metadata"]["name"])
                for obj in own
                if owner_of(obj, namespace) == helm_release
            )
    return found


def describe_remains(run: Run, staying: Iterable[Ref]) -> str:
    """Return a message that names the objects that stay, and says how to delete them in this namespace."""
    return describe_staying(staying, run.namespace, is_guarded=writers_in(run.deps, run.namespace, None, ()).is_guarded)
