"""Lists what was written in a namespace while its guard was open, once the guard has closed again.

People open the guard for a limited time, for planned manual work or in an emergency. Each such "opening" is an entry in
the status of a change, where reviewers then see the writes.
"""

from collections.abc import Iterator, Sequence

from lockflight.api.auditrecord import AuditAction
from lockflight.api.change_records import FindingStatus
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Manifest, shortened
from lockflight.api.environment import Environment
from lockflight.api.routine import MAX_WRITES, Opening, Write
from lockflight.policy.changes.openings import is_opening_of, latest_end, with_opening, writes_during
from lockflight.policy.changes.unauthorized import WRITTEN_UNTIL, UnauthorizedWrite, owner_of
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import RefusedError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.openings import environment_of, openings_in, seal_opening
from lockflight.workflow.targets.access.unauthorized import record_findings
from lockflight.workflow.targets.drift.compare import compare_namespace
from lockflight.workflow.targets.drift.revert import open_record


async def reconcile_closings(deps: Deps, name: str) -> None:
    """Complete the openings of a namespace whose session has ended, also before a restart. Raises PortError."""
    namespace = deps.store.namespace(name)
    environment = environment_of(deps, namespace) if namespace is not None else None
    if namespace is None or environment is None or not _ended(deps, environment, namespace):
        return
    # Only a comparison finds what was deleted, and which fields differ.
    with deps.store.without_tracking():
        await compare_namespace(deps, namespace)
    for change, opening in _ended(deps, environment, namespace):
        await _close(deps, environment, namespace, change, opening)


def _ended(deps: Deps, environment: Environment, namespace: TargetNamespace) -> list[tuple[ChangeRequest, Opening]]:
    return [
        (change, opening)
        for change, opening in openings_in(deps, environment.metadata.namespace, namespace.name)
        if opening.closed_at is None and not is_opening_of(opening, namespace.break_glass)
    ]


async def _close(
    deps: Deps, environment: Environment, namespace: TargetNamespace, change: ChangeRequest, opening: Opening
) -> None:
    """List the writes of an ended opening in its change and the audit trail, and mark the opening as closed."""
    now, next_session = deps.clock.now(), namespace.break_glass
    openings = [each for _, each in openings_in(deps, environment.metadata.namespace, namespace.name)]
    end = min(filter(None, (latest_end(opening, openings), next_session.since if next_session else None)))
    objects, lacks = await _read_objects(deps, namespace.name)
    lacks += filter(None, [opening.incomplete])
    written = list(writes_during(objects, opening, end))
    record = change.spec.unauthorized
    found = [row for row in _findings(deps, environment, opening) if row.first_seen >= opening.since] if record else []
    # After an outage, the differences of several openings are found at once. Their objects tell them apart.
    for other in (each for each in openings if each.closed_at is None or each.closed_at > opening.since):
        theirs = {write.object for write in writes_during(objects, other, latest_end(other, openings))}
        theirs -= {write.object for write in written}
        found = [row for row in found if row.first_seen < other.since or owner_of(row) not in theirs]
    differences = (
        *opening.writes,
        *(Write(object=row.object, what=row.what, changed_by=row.changed_by) for row in found),
    )
    named = {(write.object, write.changed_by) for write in differences}
    new = [write for write in written if (write.object, write.changed_by) not in named]
    writes = (*differences, *new)
    if len(writes) > MAX_WRITES:
        lacks.append(f"{len(writes) - MAX_WRITES} more writes")
    closed = opening.with_fields(
        closed_at=now, writes=writes[:MAX_WRITES], incomplete=shortened("; ".join(lacks), 1024) or None
    )
    await seal_opening(deps, AuditAction.GUARD_CLOSED, environment, change, closed)
    if record is not None:
        # A write without ``changed_by`` is by somebody whom the guard lets in anyway.
        findings = [
            UnauthorizedWrite(write.object, f"{write.what} with emergency access", write.changed_by, _revision(opening))
            for write in new
            if write.changed_by
        ]
        await record_findings(deps, environment, record.application, findings)
    change = deps.store.get(ChangeRequest, change.metadata.namespace, change.metadata.name) or change
    rows = tuple(_with_writes(row, closed) for row in change.status.findings)
    status = change.status.with_fields(openings=with_opening(change, closed), findings=rows)
    await write_status(deps, change, status, guarded=True)


async def _read_objects(deps: Deps, namespace: str) -> tuple[Sequence[Manifest], list[str]]:
    """The metadata of all objects, and the kinds that could not be read."""
    objects, lacks = list[Manifest](), []
    for api_version, kind in await deps.target.listable_kinds(namespace):
        try:
            objects += await deps.target.all_metadata(namespace, api_version, kind)
        except RefusedError:
            lacks.append(f"objects of kind {kind}, which the deployer may not list")
    return objects, lacks


def _findings(deps: Deps, environment: Environment, opening: Opening) -> Iterator[FindingStatus]:
    """Yield the findings in the namespace's open changes for unauthorized writes that this opening may have caused."""
    for target in environment.status.targets:
        record = open_record(deps, environment, target.application) if target.namespace == opening.namespace else None
        rows = record.status.findings if record is not None else ()
        for row in rows:
            is_of_other = row.revision.startswith(WRITTEN_UNTIL) and row.revision != _revision(opening)
            if not is_of_other and not row.object.startswith("Namespace/"):
                yield row


def _revision(opening: Opening) -> str:
    return f"{WRITTEN_UNTIL}{until_text(opening.until)}"


def _with_writes(finding: FindingStatus, opening: Opening) -> FindingStatus:
    """Return the finding, with the list of writes added if it is the finding about this opening."""
    if (finding.object, finding.revision) != (f"Namespace/{opening.namespace}", until_text(opening.until)):
        return finding
    objects = ", ".join(dict.fromkeys(write.object for write in opening.writes))
    outcome = f"closed; written meanwhile: {objects}" if objects else "closed; no write was found"
    outcome += f"; not known: {opening.incomplete}" if opening.incomplete else ""
    return finding.with_fields(settled=shortened(outcome, 512), settled_at=opening.closed_at)
