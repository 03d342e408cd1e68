"""Records the routine work of the on-call team, such as restarts and scaling, as permitted, and starts their Jobs.

A Job that they create from a CronJob is held (suspended) until the operator has checked it.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Manifest
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DriftStatus
from lockflight.api.routine import MAX_SCALED, MAX_WRITES, ScaledWorkload, Write
from lockflight.api.schema import at
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.policy.audit.events import Operated
from lockflight.policy.changes.openings import is_opening_of
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.access.ladder import has_on_call
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.routine import (
    Operation,
    cron_job_of,
    is_held,
    job_operation,
    job_problem,
    restarts,
    scalings,
    was_drift,
)
from lockflight.ports.errors import RefusedError
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.openings import environment_of, openings_in, write_opening
from lockflight.workflow.targets.drift.own_work import read_expected

_JOB_INTERVAL: Final = timedelta(seconds=15)
"""How long a Job waits at most. The operator may not watch Jobs, whose variables can be secret."""


async def record_routine_work(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    live: Mapping[tuple[str, str], Mapping[Ref, Manifest]],
    stamps: Mapping[tuple[str, str], str],
    earlier_drift: Sequence[DriftStatus],
) -> Environment:
    """Record the restarts and scalings in the objects that were just read, by namespace and application.

    Returns the environment as it was written. Raises PortError.
    """
    before, scaled = environment.status.scaled or (), list[ScaledWorkload]()
    for target in environment.status.targets:
        place, promotion = (target.namespace, target.application), deps.store.promotion(target.promotion_uid)
        if place not in live or promotion is None:
            scaled += (row for row in before if (row.namespace, row.application) == place)
            continue
        writers = writers_in(deps, target.namespace, effective.spec, ())
        operations = list(restarts(live[place].values(), writers, target))
        read = partial(read_expected, deps, environment.in_cluster_of(target), target, promotion)
        expected = await deps.comparisons.applied(stamps[place], target.namespace, read)
        for row, operation in scalings((obj.manifests[0] for obj in expected), live[place], writers, target):
            scaled.append(row)
            is_new = row not in before and not was_drift(row, earlier_drift)
            if is_new and not await _list_if_open(deps, environment, target.namespace, stamps[place], operation):
                operations.append(operation)
        for operation in operations:
            await _record(deps, environment, target.namespace, operation)
    status = environment.status.with_fields(scaled=tuple(scaled[:MAX_SCALED]) or None)
    return await write_status(deps, environment, status, guarded=True)


async def _list_if_open(deps: Deps, environment: Environment, namespace: str, stamp: str, scaling: Operation) -> bool:
    """Add a scaling to the guard's opening, if it is open. Returns whether it certainly happened during that time.

    While the guard is open, people other than the on-call team can scale, too. Kubernetes does not note when a workload
    is scaled, so the time is only certain if the workload was already read once during the same opening.
    """
    certain = Write(object=str(scaling.ref), what=scaling.what)
    doubtful = certain.with_fields(what=f"{scaling.what}, possibly while the guard was closed")
    for change, opening in openings_in(deps, environment.metadata.namespace, namespace):
        if opening.closed_at is None:
            was_read_before = is_opening_of(opening, deps.comparisons.sessions.get((stamp, namespace)))
            # Another comparison may have found it at the same time.
            is_certain = was_read_before and doubtful not in opening.writes
            writes = dict.fromkeys((*opening.writes, certain if is_certain else doubtful))
            await write_opening(deps, change, opening.with_fields(writes=tuple(writes)[:MAX_WRITES]))
            return is_certain
    return False


async def _record(deps: Deps, environment: Environment, namespace: str, operation: Operation) -> None:
    name, written = environment.metadata.name, str(operation.ref)
    event = Operated(
        environment=name, namespace=namespace, object=written, what=operation.what, changed_by=operation.by
    )
    facts = event.without_empty().dump()
    entry = AuditEntry(AuditAction.OPERATED, audit_subject(environment), key=operation.key, facts=facts)
    await deps.audit.seal(environment.metadata.namespace, entry)


async def reconcile_held_jobs(deps: Deps, name: str) -> datetime | None:
    """Resume or delete the held Jobs of a namespace. Returns when to look again. Raises PortError."""
    namespace = deps.store.namespace(name)
    environment = environment_of(deps, namespace) if namespace is not None and not namespace.terminating else None
    if environment is None or not has_on_call(effective_environment(deps, environment).spec.access or ()):
        return None
    try:
        if not await deps.target.all_metadata(name, "batch/v1", "CronJob"):
            return None
        jobs = await deps.target.all_metadata(name, "batch/v1", "Job")
    except RefusedError:
        # A deployer that may not read them cannot have deployed a CronJob.
        return None
    for held in filter(is_held, jobs):
        await _resume_or_delete(deps, environment, name, held)
    return deps.clock.now() + _JOB_INTERVAL


async def _resume_or_delete(deps: Deps, environment: Environment, namespace: str, held: Manifest) -> None:
    ref, owner = ref_of(held), cron_job_of(held)
    objects = (await deps.target.live(namespace, (ref, owner) if owner.name else (ref,), pods=False)).objects
    job = objects.get(ref)
    if job is None or not is_held(job) or not job["spec"].get("suspend"):
        return
    operation = job_operation(job)
    if problem := job_problem(job, objects.get(owner)):
        await deps.target.delete_object(namespace, job, orphan=False)
        message = (
            f"{ref} of {operation.by} in {namespace} was deleted before it ran, because {problem}: use kubectl create "
            "job NAME --from=cronjob/CRONJOB"
        )
        deps.events.emit(environment, Severity.WARNING, reasons.JOB_REFUSED, message)
        return
    if not at(objects[owner], "spec", "jobTemplate", "spec", "suspend"):
        await _record(deps, environment, namespace, operation)
        # The version makes sure that it is still the Job that was compared.
        patch = {"metadata": {"resourceVersion": job["metadata"]["resourceVersion"]}, "spec": {"suspend": False}}
        await deps.target.patch_object(namespace, ref, patch)
