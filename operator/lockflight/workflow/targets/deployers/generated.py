"""Keeps the values that a chart has generated, such as a database password, through a rollback or a removal.

Losing such a key of a Secret could lock an application out of its data. All functions raise PortError.
"""

from collections.abc import Collection, Iterable, Sequence

from lockflight.api.common import Manifest
from lockflight.policy.plans.approved_objects import Objects, identity_of
from lockflight.policy.plans.data_objects import object_name
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.one_way import KeptValue
from lockflight.policy.plans.values.generated import (
    Generated,
    encoded,
    metadata_to_leave_keys,
    patch_to_list_keys,
    secrets_in,
    values_of,
)
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.workflow.plans.generated import find_outcomes
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata
from lockflight.workflow.targets.deployers.run import PlannedRun, Run


async def leave_keys(
    run: Run, generated: Generated, before: Iterable[Manifest], after: Objects, may_delete: Collection[str] = ()
) -> None:
    """Mark the generated keys that ``before`` has and ``after`` lacks, so that no deployer deletes them."""
    wanted, keys = secrets_in(after, run.namespace), dict[Ref, frozenset[str]]()
    for name, secret in secrets_in(before, run.namespace).items():
        left = generated.keys(name).difference(values_of(wanted.get(name, {})))
        if left and name not in may_delete:
            keys[ref_of(secret, run.namespace)] = left
    if keys:
        await run.fence()
        for ref, secret in (await run.deps.target.metadata(run.namespace, [*keys])).items():
            await run.deps.target.patch_object(run.namespace, ref, patch_to_list_keys(secret, keys[ref]))
        await edit_metadata(run.deps, run.namespace, [*keys], lambda ref, live: metadata_to_leave_keys(live, keys[ref]))


async def renewed_values(run: PlannedRun, objects: Objects) -> Sequence[KeptValue]:
    """For a rollback that renders its chart again: the live values that the chart would generate anew."""
    outcomes = await find_outcomes(run.deps, run.planned, run.revisions)
    renewed = outcomes.renewed if outcomes is not None else frozenset()
    names = {name for name, _ in renewed}
    secrets = {ref_of(obj, run.namespace): obj for n, obj in secrets_in(objects, run.namespace).items() if n in names}
    live = (await run.deps.target.live(run.namespace, [*secrets], pods=False)).objects if secrets else {}
    kept = []
    for ref, current in live.items():
        secret = secrets[ref]
        identity, namespace = identity_of(secret), secret["metadata"].get("namespace") or ""
        for key, value in values_of(current).items():
            if (object_name(secret, run.namespace), key) in renewed:
                kept.append(KeptValue(identity, namespace, ("data", key), encoded(value)))
                if key in (secret.get("stringData") or ()):
                    kept.append(KeptValue(identity, namespace, ("stringData", key), None))
    return kept
