"""Carry the keys of others from a Secret or ConfigMap that is replaced to its successor.

Meanwhile they are in a second object, so that they survive a crash.
"""

import hashlib

from lockflight.api.common import Manifest
from lockflight.policy.live.facts import DATA_FIELDS, ref_of
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.data_objects import has_keys
from lockflight.policy.plans.writers import with_keys
from lockflight.workflow.helm.run import Run
from lockflight.workflow.plans.writers import ignored_in, read_roles, writers_in


async def set_keys_aside(run: Run, obj: Manifest, live: Manifest, objects: Objects) -> None:
    """Copy what has to stay, before ``live`` is deleted. ``objects`` are all of the component. Raises PortError."""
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
