"""Adapts a rollback to what Kubernetes accepts: it keeps fields that cannot go back, and leaves out removed kinds.

For example, a PersistentVolumeClaim cannot shrink. Helm's new revision records such fields with the values that they
keep, so they are no drift afterward. This is decided before the rollback: if the Helm engine retried without a refused
field, Argo CD and Flux would need a second mechanism, and the audit record would come too late.
"""

from dataclasses import replace
from typing import Any

from lockflight.api import reasons
from lockflight.api.replacing import KeptField
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.data_objects import deletes_claims, is_data
from lockflight.policy.plans.gone_kinds import GroupKind, kinds_to_leave_out, without_kinds
from lockflight.policy.plans.immutable import expected_objects, kind_and_name
from lockflight.policy.plans.one_way import KeptValue, retaining_fields, retaining_volumes, with_kept
from lockflight.policy.plans.removals import may_lose_pods
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.waves import promotions_at
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob
from lockflight.ports.operator import Severity
from lockflight.workflow.plans.gone_kinds import find_gone_objects
from lockflight.workflow.plans.immutable import find_kept_values
from lockflight.workflow.targets.deployers.generated import renewed_values
from lockflight.workflow.targets.deployers.pruning import rollback_hooks_with_data
from lockflight.workflow.targets.deployers.replace import may_replace, recorded_objects, suspects_in_rollback
from lockflight.workflow.targets.deployers.run import PlannedRun, Run
from lockflight.workflow.targets.drift.live_objects import promotions_revising


async def with_kept_fields[Action: HelmJob | Rollback](run: Run, helm_release: str, action: Action) -> Action:
    """Return the rollback's action with the fields to keep and the kinds to leave out. Raises PortError.

    Both are also written to the promotion's status.
    """
    action = await _keeping_hooks(run, helm_release, action)
    if run.deps.options.helm_program:
        return action
    if isinstance(action, Rollback):
        objects = await recorded_objects(run, helm_release, action.revision.revision)
    else:
        objects = tuple(expected_objects(action.approved.planned, action.approved, (), run.namespace))
    gone = await find_gone_objects(run.deps, run.namespace, objects, fresh=True)
    kinds = kinds_to_leave_out(gone)
    left_out = tuple(map(kind_and_name, gone)) if kinds else None
    objects, action = without_kinds(objects, kinds), _leaving_out(action, kinds)
    kept = await _retain_data(run, objects)
    earlier = _kept_before(run, helm_release, action.revision.revision) if isinstance(action, Rollback) else ()
    allowed = may_replace(run, helm_release)
    for manifest in await suspects_in_rollback(run, helm_release, objects):
        obj = as_helm_applies(with_kept(manifest, kept), helm_release, run.namespace)
        try:
            refusal = await run.deps.target.refused_update(run.namespace, obj)
        except RefusedError:
            # The deployer will report it.
            continue
        if refusal is None:
            continue
        if kind_and_name(obj) not in allowed or is_data(obj, refusal.live, run.deps.options.stateless_kinds):
            kept += await find_kept_values(run.deps, run.namespace, obj, refusal)
            earlier = tuple(field for field in earlier if field.object != kind_and_name(obj))
    fields = (*(each.status for each in kept), *earlier) or None
    if (status := run.status_with(helm_release, kept=fields, left_out=left_out)) is not run.status:
        await run.save(status)
    # Generated values, such as passwords, are kept too. They are secret, so the status does not list them.
    renewed = await renewed_values(run, objects) if isinstance(run, PlannedRun) and isinstance(action, HelmJob) else ()
    return replace(action, options=replace(action.options, kept=(*kept, *renewed)))


async def _keeping_hooks[Action: HelmJob | Rollback](run: Run, helm_release: str, action: Action) -> Action:
    """Protect hooks that hold data: the Helm engine updates them, and the helm program skips all hooks."""
    names = await rollback_hooks_with_data(run, helm_release, action)
    changed: dict[str, Any] = {"options": replace(action.options, hooks_with_data=names)}
    if names and run.deps.options.helm_program and isinstance(action, Rollback):
        changed["hooks"] = False
        message = f"{helm_release}: no rollback hook runs, because Helm would delete the data of {join_names(names, 5)}"
        run.deps.events.emit(run.promotion, Severity.WARNING, reasons.DELETES_DATA, message)
    return replace(action, **changed)


def _leaving_out[Action: HelmJob | Rollback](action: Action, kinds: frozenset[GroupKind]) -> Action:
    changed: dict[str, Any] = {"options": replace(action.options, left_out=kinds)}
    if kinds and isinstance(action, HelmJob):
        planned, again = (
            without_kinds(each, kinds) for each in (action.approved.planned, action.approved.planned_again)
        )
        changed["approved"] = replace(action.approved, planned=planned, planned_again=again)
    return replace(action, **changed)


async def _retain_data(run: Run, objects: Objects) -> list[KeptValue]:
    """Return the fields to keep, so that no StatefulSet deletes volumes, and no CRD erases stored fields."""
    deleting = {ref_of(obj, run.namespace): obj for obj in objects if deletes_claims(obj, "whenScaled")}
    definitions = {ref_of(obj, run.namespace): obj for obj in objects if obj.get("kind") == "CustomResourceDefinition"}
    refs = (*deleting, *definitions)
    try:
        live = (await run.deps.target.live(run.namespace, refs, pods=False)).objects if refs else {}
    except RefusedError:
        # The deployer will report it.
        return []
    volumes = [retaining_volumes(obj) for ref, obj in deleting.items() if ref in live and may_lose_pods(live[ref], obj)]
    fields = (retaining_fields(obj, live[ref]) for ref, obj in definitions.items() if ref in live)
    return [*volumes, *filter(None, fields)]


def _kept_before(run: Run, helm_release: str, revision: int) -> tuple[KeptField, ...]:
    """Return the fields that were already kept when an earlier rollback made this revision."""
    environment = run.gate_input.environment if run.gate_input is not None else None
    if environment is None:
        return ()
    meta = environment.metadata
    promotions = promotions_at(run.namespace, promotions_revising(run.deps, meta.namespace, meta.name, [helm_release]))
    components = (c for p in sorted(promotions, key=start_order, reverse=True) for c in p.status.components)
    made = next((c for c in components if c.helm_release == helm_release and revision in c.numbers), None)
    return made.kept or () if made is not None and made.revision == revision else ()
