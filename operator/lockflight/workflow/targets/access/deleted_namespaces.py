"""Records the deletion of a guarded namespace, as an unauthorized change unless an approved activity covers it.

A deleted Namespace takes its annotations along, so this file starts from what Environments and changes name. An
"opening" is a time for which the guard was open, as noted in the status of a change.
"""

from collections.abc import Iterator
from typing import Final

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.routine import MAX_WRITES, Opening, Write
from lockflight.policy.changes.openings import is_opening_of
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.history.passed_environments import current_targets_and_copies
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.access.openings import (
    openings_in,
    seal_opening,
    seal_without_environment,
    write_opening,
)
from lockflight.workflow.targets.access.unauthorized import record_findings
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster

_DELETED: Final = "was deleted"


def missing_namespaces(deps: Deps) -> set[str]:
    """Return the namespaces that are gone, although something should run there or their guard is open."""
    running = (row.namespace for each in deps.store.list(Environment) for row in each.installed)
    openings = (opening for each in deps.store.list(ChangeRequest) for opening in each.status.openings or ())
    return {*running, *(each.namespace for each in openings if each.closed_at is None)} - deps.store.namespaces.keys()


async def reconcile_deletion(deps: Deps, name: str) -> None:
    """Record that the namespace was deleted, in its opening or as unauthorized. Raises PortError."""
    namespace = deps.store.namespace(name)
    if namespace is not None and not namespace.terminating:
        return
    if namespace is not None:
        await seal_without_environment(deps, AuditAction.GUARD_CLOSED, namespace, (_deletion(name),))
    # No tracking is needed: the resync and each change of the namespace call this function again.
    with deps.store.without_tracking():
        environments = list(_environments_in(deps, name))
    if not environments:
        return
    # The store has no namespaces of a cluster that this process has not contacted yet.
    namespace = namespace or await deps.target.namespace(name)
    if namespace is None or namespace.terminating:
        for environment in environments:
            await _add_to_openings(deps, environment, name, namespace)
            await _record_unless_planned(deps, environment, name)


def _deletion(name: str) -> Write:
    return Write(object=f"Namespace {name}", what=_DELETED)


def _environments_in(deps: Deps, name: str) -> Iterator[Environment]:
    """Yield the environments that have an application or an opening in the namespace, in its cluster."""
    for each in deps.store.list(Environment):
        if any(row.namespace == name for row in each.installed) or _still_open(deps, each, name):
            environment = each.in_cluster(cluster_of(name))
            if problem_with_cluster(deps, environment) is None:
                yield environment


def _still_open(deps: Deps, environment: Environment, name: str) -> list[tuple[ChangeRequest, Opening]]:
    return [
        (change, opening)
        for change, opening in openings_in(deps, environment.metadata.namespace, name)
        if opening.closed_at is None and environment.metadata.name in change.spec.environments
    ]


async def _add_to_openings(deps: Deps, environment: Environment, name: str, namespace: TargetNamespace | None) -> None:
    """Add the deletion to the openings. They only close once it is gone, so people can remove finalizers."""
    deletion, now = _deletion(name), deps.clock.now()
    for change, opening in _still_open(deps, environment, name):
        is_session = is_opening_of(opening, namespace.break_glass) if namespace is not None else now < opening.until
        writes = opening.writes
        if is_session and deletion not in writes:
            writes = (deletion, *writes)[:MAX_WRITES]
        updated = opening.with_fields(writes=writes)
        if namespace is None:
            updated = updated.with_fields(closed_at=now, incomplete="the objects of the namespace, which is gone")
            await seal_opening(deps, AuditAction.GUARD_CLOSED, environment, change, updated)
        await write_opening(deps, change, updated)


async def _record_unless_planned(deps: Deps, environment: Environment, name: str) -> None:
    if environment.spec.tier.rank < Tier.UAT.rank:
        return
    planned = [
        opening.since
        for change, opening in openings_in(deps, environment.metadata.namespace, name)
        if change.spec.activity is not None and _deletion(name) in opening.writes
    ]
    # The status may not show a removal yet.
    targets, copies = current_targets_and_copies(deps, environment)
    lost = (row for row in (*targets, *copies) if row.namespace == name)
    for index, row in enumerate(row for row in lost if all(since < row.deployed_at for since in planned)):
        finding = UnauthorizedWrite(f"Namespace/{name}", _DELETED, revision=row.promotion_uid)
        await record_findings(deps, environment, row.application, [finding], warn=index == 0)
