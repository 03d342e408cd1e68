"""Deletes the objects that cannot be updated, so that Helm creates them again, as far as the release allows it.

An example is a Deployment with a new selector, which ``spec.replace`` has to name. Each step starts from the live
objects, so another process can continue after a crash.
"""

import hashlib
from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest, format_duration
from lockflight.api.promotion import Action, ComponentStatus
from lockflight.api.replacing import MAX_REPLACED
from lockflight.policy.plans.approved_objects import ApprovedObjects, Objects
from lockflight.policy.plans.data_objects import has_keys, is_data
from lockflight.policy.plans.immutable import (
    allowed_replacements,
    candidates,
    expected_objects,
    kind_and_name,
    revisions_in_place,
)
from lockflight.policy.plans.model import PlannedComponent, Ref, deployer_user
from lockflight.policy.plans.one_way import is_replaced_to_return
from lockflight.policy.plans.replacing import is_unbound, orphans_dependents, pods_in_the_way
from lockflight.policy.plans.writers import with_keys
from lockflight.policy.promotions.pruning import by_identity, identity, is_spared
from lockflight.policy.targets.drift.facts import DATA_FIELDS, has_pods, ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.policy.targets.drift.ownership import owner_of
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult
from lockflight.workflow.plans.writers import ignored_in, read_roles, writers_in
from lockflight.workflow.targets.deployers.deployers import stop_tools
from lockflight.workflow.targets.deployers.pruning import donors_with_tools, own_helm_releases
from lockflight.workflow.targets.deployers.run import PlannedRun, Run

_POLL: Final = timedelta(milliseconds=250)
_POLL_SLOW: Final = timedelta(seconds=5)


class _NotReplacedError(Exception):
    """An object could not be replaced. The message contains no values."""


async def replace_for_upgrade(run: PlannedRun, component: PlannedComponent, job: HelmJob) -> HelmResult | None:
    """Delete the objects that an upgrade cannot update, if allowed. Returns the failure, if any. Raises PortError."""
    helm_release, goes_back = component.helm_release, run.promotion.spec.action is Action.ROLLBACK
    allowed, in_place = may_replace(run, helm_release), revisions_in_place(run.revisions, helm_release)
    if not (allowed or goes_back):
        return None
    # Without a revision, there may still be objects that an uninstall has kept.
    running = await run.deps.helm.recorded(run.namespace, helm_release, in_place[0].revision) if in_place else None
    plan = run.planned.approved[component.name].of(job.revision)
    others = [name for name in own_helm_releases(run) if name != helm_release]
    moved = (obj for each in await _objects_in_effect(run, job.approved.planned, others) for obj in each)
    before = (*moved, *(running.objects if running is not None else ()))
    expected = tuple(expected_objects(job.approved.planned, plan, before, run.namespace))
    if goes_back:
        allowed |= await _replaced_to_return(run, helm_release, expected)
    return await _replace_all(run, helm_release, expected, allowed)


async def replace_for_rollback(run: Run, helm_release: str, revision: int) -> HelmResult | None:
    """Delete the objects that a rollback cannot update, if allowed. Returns the failure, if any. Raises PortError."""
    expected = await recorded_objects(run, helm_release, revision)
    allowed = may_replace(run, helm_release) | await _replaced_to_return(run, helm_release, expected)
    return await _replace_all(run, helm_release, expected, allowed)


async def replace_unbound_claims(run: Run, job: HelmJob, taken: Collection[Ref]) -> HelmResult | None:
    """Delete the claims that were left behind without ever getting a volume, if the release corrects them.

    A wrong storage class would otherwise fail every later release. Returns the failure, if any. Raises PortError.
    """
    claims = [ref for ref in taken if ref.kind == "PersistentVolumeClaim"]
    deadline = run.deps.clock.now() + run.timeout
    for obj in expected_objects(job.approved.planned, job.approved, (), run.namespace) if claims else ():
        if ref_of(obj, run.namespace) not in claims:
            continue
        claim = as_helm_applies(obj, job.helm_release, run.namespace)
        try:
            refusal = await run.deps.target.refused_update(run.namespace, claim)
            if refusal is not None and is_spared(refusal.live) and is_unbound(refusal.live):
                await _delete(run, refusal.live, deadline, orphan=False)
        except RefusedError:
            # The deployer will report it.
            continue
        except _NotReplacedError as error:
            return HelmResult(HelmOutcome.FAILED, str(error), summary=str(error))
    return None


async def recorded_objects(run: Run, helm_release: str, revision: int) -> Objects:
    """What a rollback to the revision applies. Helm refuses one that is missing or was edited. Raises PortError."""
    recorded = await run.deps.helm.recorded(run.namespace, helm_release, revision)
    contents = run.contents_of(helm_release, revision)
    if recorded is None or (contents and not recorded.has_contents(contents)):
        return ()
    return tuple(expected_objects(recorded.objects, ApprovedObjects(), (), run.namespace))


async def suspects_in_rollback(run: Run, helm_release: str, objects: Objects) -> Objects:
    """Return the objects whose update the API server may refuse, and which need a dry run. Raises PortError."""
    changed = candidates(
        objects, await _objects_in_effect(run, objects, [helm_release, *own_helm_releases(run)]), run.namespace
    )
    # A claim can also have grown without a release.
    claims = (obj for obj in objects if obj.get("kind") == "PersistentVolumeClaim")
    return tuple({id(obj): obj for obj in (*(each.obj for each in changed), *claims)}.values())


def may_replace(run: Run, helm_release: str) -> frozenset[str]:
    """The objects that releases allow to be replaced, and those whose replacement has begun."""
    begun = frozenset(_component(run, helm_release).replaced)
    if run.release is None:
        return begun
    releases = run.deps.store.siblings(run.release.metadata.namespace, run.application)
    return begun | allowed_replacements(run.release, run.revisions, releases.by_digest)


async def _replaced_to_return(run: Run, helm_release: str, objects: Objects) -> frozenset[str]:
    """Return the immutable ConfigMaps and Secrets that a rollback replaces even without ``spec.replace``."""
    if not any(map(has_keys, objects)):
        return frozenset()
    running = (obj for each in await _objects_in_effect(run, objects, own_helm_releases(run)) for obj in each)
    kept = {field.object for field in _component(run, helm_release).kept or ()}
    return frozenset(kind_and_name(obj) for obj in running if is_replaced_to_return(obj)) - kept


async def _objects_in_effect(run: Run, objects: Objects, helm_releases: Sequence[str]) -> list[Objects]:
    """Return the versions of ``objects`` in each revision that may have left something, even a failed one."""
    deps, wanted, found = run.deps, by_identity(objects, run.namespace), list[Objects]()
    for revision in (each for name in dict.fromkeys(helm_releases) for each in run.component(name).in_effect):
        if (recorded := await deps.revision_cache.recorded(deps.helm, run.namespace, revision)) is not None:
            found.append(
                tuple(obj for key, obj in by_identity(recorded.objects, run.namespace).items() if key in wanted)
            )
    return found


def _component(run: Run, helm_release: str) -> ComponentStatus:
    return next(component for component in run.status.components if component.helm_release == helm_release)


async def _replace_all(run: Run, helm_release: str, objects: Objects, allowed: Collection[str]) -> HelmResult | None:
    deadline = run.deps.clock.now() + run.timeout
    for obj in objects:
        name = kind_and_name(obj)
        if name not in allowed:
            continue
        try:
            await _replace(run, helm_release, as_helm_applies(obj, helm_release, run.namespace), objects, deadline)
        except _NotReplacedError as error:
            message = f"could not replace {name}: {error}"
            return HelmResult(HelmOutcome.FAILED, message, summary=message)
        except RefusedError as error:
            summary = f"could not replace {name}: the API server refused a request of {deployer_user(run.namespace)}"
            return HelmResult(HelmOutcome.FAILED, f"could not replace {name}: {error}", summary=summary)
    return None


async def _replace(run: Run, helm_release: str, obj: Manifest, objects: Objects, deadline: datetime) -> None:
    target, name = run.deps.target, kind_and_name(obj)
    before = _component(run, helm_release).replaced
    refusal = await target.refused_update(run.namespace, obj)
    has_data = refusal is not None and is_data(obj, refusal.live, run.deps.options.stateless_kinds)
    if has_data or (refusal is None and name not in before):
        return
    if refusal is not None:
        if owner_of(refusal.live, namespace_in(run.namespace)) not in own_helm_releases(run):
            msg = f"it does not belong to Helm release {helm_release}: rename it in the chart"
            raise _NotReplacedError(msg)
        await set_keys_aside(run, obj, refusal.live, objects)
        if name not in before:
            await _record(run, helm_release, (*before, name))
        # Argo CD or Flux would bring the old object back at once.
        donors = await donors_with_tools(run, helm_release, {identity(obj, run.namespace)})
        components = (run.component(helm_release), *donors)
        for component in components:
            if (failure := await stop_tools(run.deps, component, run.timeout)) is not None:
                raise _NotReplacedError(failure.message)
        try:
            await _delete(run, refusal.live, deadline, orphan=orphans_dependents(refusal.live, obj))
        except RefusedError:
            # Only a rollback pins the tool's object again.
            if not any(component.tools for component in components):
                await _record(run, helm_release, before)
            if name not in before:
                await discard_copy(run, obj)
            raise
    if not has_pods(obj):
        # Hooks may need it, and the chart may look up its passwords there. Workloads wait for the hooks.
        await create_successor(run, obj, may_exist=refusal is None)
    elif obj.get("kind") == "StatefulSet":
        await _delete_pods_in_the_way(run, obj, deadline)


async def _delete_pods_in_the_way(run: Run, stateful_set: Manifest, deadline: datetime) -> None:
    live = await run.deps.target.live(run.namespace, (), pods=True)
    for pod in pods_in_the_way(stateful_set, live.pods):
        await _delete(run, {**pod, "apiVersion": "v1", "kind": "Pod"}, deadline, orphan=False)


async def _record(run: Run, helm_release: str, replaced: Sequence[str]) -> None:
    """Write what is about to be deleted, so that a failure is backed out even if Helm never starts."""
    await run.save(run.status_with(helm_release, replaced=tuple(replaced[-MAX_REPLACED:])))


async def _delete(run: Run, live: Manifest, deadline: datetime, *, orphan: bool) -> None:
    """Delete exactly this object, and wait until it is gone."""
    pause = _POLL
    await run.fence()
    while not await run.deps.target.delete_object(run.namespace, live, orphan=orphan):
        if run.deps.clock.now() >= deadline:
            msg = (
                f"{kind_and_name(live)} was still being deleted after {format_duration(run.timeout)}: "
                "check its finalizers"
            )
            raise _NotReplacedError(msg)
        await run.deps.clock.sleep(pause)
        pause = min(pause * 1.5, _POLL_SLOW)
        await run.fence()


# Carry the keys of others from a Secret or ConfigMap that is replaced to its successor.
#
# Meanwhile they are in a second object, so that they survive a crash.


async def set_keys_aside(run: Run, obj: Manifest, live: Manifest, objects: Objects) -> None:
    """Copy the keys that others have added to ``live``, before it is deleted. Raises PortError.

    ``obj`` is its successor, and ``objects`` are all objects of the component.
    """
    spec = run.effective.spec if run.effective is not None else None
    roles = await read_roles(run.deps, run.namespace, run.revisions, [live])
    keys = writers_in(run.deps, run.namespace, spec, (*objects, *roles)).kept_keys(obj, live, ignored_in(spec))
    if keys:
        await run.fence()
        await run.deps.target.apply_object(run.namespace, with_keys(_empty_copy(obj), live, keys))


async def create_successor(run: Run, obj: Manifest, *, may_exist: bool) -> None:
    """Create an object again, with the keys that were set aside. Raises PortError."""
    target, ref = run.deps.target, ref_of(obj, run.namespace)
    copy_ref = ref_of(_empty_copy(obj), run.namespace)
    found = (await target.live(run.namespace, (ref, copy_ref), pods=False)).objects if has_keys(obj) else {}
    copy = found.get(copy_ref)
    await run.fence()
    if not (may_exist and ref in found):
        # Only the deployer's own apply makes it immutable, once the keys are in it.
        mutable = {field: value for field, value in obj.items() if field != "immutable"}
        await target.apply_object(run.namespace, obj if copy is None else mutable)
    if copy is not None:
        # With another field manager than Helm's, whose next apply would remove them.
        await target.patch_object(run.namespace, ref, {field: copy[field] for field in DATA_FIELDS if field in copy})
        await target.delete_object(run.namespace, copy, orphan=False)


async def discard_copy(run: Run, obj: Manifest) -> None:
    """Delete the keys that were set aside, because the object stays. Raises PortError."""
    refs = [ref_of(_empty_copy(obj), run.namespace)] if has_keys(obj) else []
    for copy in (await run.deps.target.live(run.namespace, refs, pods=False)).objects.values():
        await run.fence()
        await run.deps.target.delete_object(run.namespace, copy, orphan=False)


def _empty_copy(obj: Manifest) -> Manifest:
    name, namespace = obj["metadata"]["name"], obj["metadata"].get("namespace")
    # A further namespace refuses names that begin with lockflight.
    metadata = {"name": f"keys-for-lockflight-{hashlib.sha256(name.encode()).hexdigest()[:16]}"}
    return {
        "apiVersion": obj["apiVersion"],
        "kind": obj["kind"],
        "metadata": {**metadata, "namespace": namespace} if namespace else metadata,
    }
