"""Records when the guard of a namespace is opened, and attributes the writes of that time to the right change.

A "session" is the annotation on the namespace that opens its guard for a while; an "opening" is its entry in the status
of a change. An "activity" is an approved change for manual work, whose writes are not unauthorized.
"""

from collections.abc import Collection, Sequence

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.routine import MAX_WRITES, Opening, Write
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.policy.audit.events import GuardChanged
from lockflight.policy.calendar.freezes import freezes_as_of
from lockflight.policy.changes.openings import (
    covered_opening,
    has_times_of,
    is_opening_of,
    opening_key,
    with_opening,
    write_of,
)
from lockflight.policy.changes.unauthorized import UnauthorizedWrite, continued_finding
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.gates import evaluate_one
from lockflight.policy.promotions.gate_input import with_objects
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace, closed_sessions
from lockflight.policy.targets.drift.field_managers import written_at
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.workflow.changes.authorized import gather_targets
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import write_status


def environment_of(deps: Deps, namespace: TargetNamespace) -> Environment | None:
    """The environment that a target namespace belongs to, in the cluster of that namespace."""
    labels = namespace.labels
    environment = deps.store.get(Environment, labels.get(STACK_LABEL, ""), labels.get(ENVIRONMENT_LABEL, ""))
    cluster = cluster_of(namespace.name)
    return environment.in_cluster(cluster) if environment is not None and environment.deploys_to(cluster) else None


def openings_in(deps: Deps, stack: str, namespace: str) -> list[tuple[ChangeRequest, Opening]]:
    """The recorded openings of a namespace, each with its change."""
    changes = deps.store.by_index(ChangeRequest, Index.OPENINGS_IN, stack, namespace)
    return [
        (change, each) for change in changes for each in change.status.openings or () if each.namespace == namespace
    ]


def change_of_session(deps: Deps, stack: str, namespace: TargetNamespace) -> ChangeRequest | None:
    """The activity, or the record of unauthorized changes, in which the current session is noted."""
    openings = openings_in(deps, stack, namespace.name)
    return next((change for change, opening in openings if is_opening_of(opening, namespace.break_glass)), None)


async def covering_activity(
    deps: Deps, environment: Environment, namespace: str, session: BreakGlassSession
) -> ChangeRequest | None:
    """The activity that an unrecorded session names, if it covered the session when that began. Raises PortError."""
    stack, outage = environment.metadata.namespace, deps.leadership.outage
    if deps.store.get(ChangeRequest, stack, session.change) is None:
        return None
    change = await deps.hub.get("ChangeRequest", stack, session.change)
    is_unwatched = bool(outage and session.since and outage.since <= session.since <= outage.until)
    if not isinstance(change, ChangeRequest):
        return None
    if not covered_opening(change, environment, namespace, session, is_unwatched=is_unwatched):
        return None
    # The change's status lacks the freezes that were declared while no operator ran, and overrides that were pending.
    for each in await gather_targets(deps, change) or ():
        if (at := session.since) and each.request.environment == environment.metadata.name:
            freezes = freezes_as_of(each.objects.freezes, at, outage.since if outage and is_unwatched else at)
            if evaluate_one(reasons.FREEZE, with_objects(each, freezes=freezes), at).reason == reasons.FREEZE_ACTIVE:
                return None
    return change


async def note_end(deps: Deps, stack: str, namespace: str, session: BreakGlassSession) -> bool:
    """Add to the opening of a closed session when it ended. Returns whether it has one. Raises PortError."""
    for change, opening in openings_in(deps, stack, namespace):
        if has_times_of(opening, session):
            if session.ended_at and not (opening.ended_at or opening.closed_at):
                await write_opening(deps, change, opening.with_fields(ended_at=session.ended_at))
            return True
    return False


async def note_opening(
    deps: Deps, environment: Environment, change: ChangeRequest, namespace: str, session: BreakGlassSession
) -> ChangeRequest:
    """Add the session to the change and the audit trail. Raises PortError."""
    if (opening := _opening_of(deps, namespace, session)) is None:
        return change
    await seal_opening(deps, AuditAction.GUARD_OPENED, environment, change, opening, reason=session.reason)
    return await write_opening(deps, change, opening)


def _opening_of(deps: Deps, namespace: str, session: BreakGlassSession) -> Opening | None:
    if session.until is None:
        return None
    since = session.since or min(deps.clock.now().replace(microsecond=0), session.until)
    by = session.by[:253] or None
    return Opening(namespace=namespace, opened_by=by, since=since, until=session.until, ended_at=session.ended_at)


async def seal_without_environment(
    deps: Deps, action: AuditAction, namespace: TargetNamespace, writes: tuple[Write, ...] = ()
) -> None:
    """Record the session of a namespace that has outlasted its Environment, or its stack. Raises PortError.

    No change can have it, so the record is about the Namespace.
    """
    stack, session = namespace.labels.get(STACK_LABEL, ""), namespace.break_glass
    if session is None or environment_of(deps, namespace) is not None:
        return
    opening = _opening_of(deps, namespace.name, session)
    if opening is None or await deps.audit.began(stack) is None:
        return
    uid, opening = canonical_digest(namespace.name)[7:47], opening.with_fields(writes=writes)
    subject = AuditSubject(kind="Namespace", namespace="", name=namespace_in(namespace.name), uid=uid)
    facts = (
        GuardChanged(environment=namespace.labels.get(ENVIRONMENT_LABEL, ""), reason=session.reason) | opening
    ).dump()
    await deps.audit.seal(stack, AuditEntry(action, subject, key=until_text(opening.until), facts=facts))


async def seal_opening(
    deps: Deps, action: AuditAction, environment: Environment, change: ChangeRequest, opening: Opening, **more: str
) -> None:
    """Record that the guard was opened or closed. Raises PortError."""
    facts = (GuardChanged(environment=environment.metadata.name) | opening).dump() | more
    entry = AuditEntry(action, audit_subject(change), key=opening_key(opening), facts=facts)
    await deps.audit.seal(change.metadata.namespace, entry)


async def write_opening(deps: Deps, change: ChangeRequest, opening: Opening) -> ChangeRequest:
    """Add or replace an opening. Raises PortError; ConflictError if the change was modified meanwhile."""
    status = change.status.with_fields(openings=with_opening(change, opening))
    return await write_status(deps, change, status, guarded=True)


async def without_work_of_activities(
    deps: Deps,
    environment: Environment,
    application: str,
    differences: Sequence[Difference],
    recorded: Collection[UnauthorizedWrite],
) -> Sequence[Difference]:
    """The differences that no activity has made. New ones are added to the activity under which the guard is open.

    ``recorded`` are the findings that already count as unauthorized. Raises PortError.
    """
    target = environment.target_of(application)
    if target is None or not differences:
        return differences
    recorded_openings = openings_in(deps, environment.metadata.namespace, target.namespace)
    openings = [
        (change, opening)
        for change, opening in recorded_openings
        if change.spec.activity is not None and application in (change.spec.activity.applications or (application,))
    ]
    # A later deployment has undone the work, but leaves the mark on objects that it did not apply.
    known = {
        write.difference
        for _, opening in openings
        for write in opening.writes
        if write.changed_by or opening.closed_at is None or opening.closed_at >= target.deployed_at
    }
    namespace = deps.store.namespace(target.namespace)
    session = namespace.break_glass if namespace is not None else None
    closed = closed_sessions(namespace.guard_changed) if namespace is not None else []
    for each in filter(None, (*closed, session)):
        is_recorded = any(has_times_of(opening, each) for _, opening in recorded_openings)
        if not is_recorded and await covering_activity(deps, environment, target.namespace, each):
            # Whose work the new differences are can only be told once this opening is recorded.
            return [each for each in differences if continued_finding(each, recorded) in recorded]
    for change, opening in openings:
        # An ended opening still gets the differences of one last comparison, unless a later one may have made them.
        is_last = not any(each.since > opening.since for _, each in recorded_openings) and not any(
            each.since and each.since > opening.since for each in closed
        )
        if opening.closed_at is None and (is_opening_of(opening, session) if session else is_last):
            unrecorded = (each for each in differences if continued_finding(each, recorded) not in recorded)
            unknown = [each for each in unrecorded if write_of(each).difference not in known]
            new = {write.difference: write for write in map(write_of, await _made_in_time(deps, opening, unknown))}
            writes = (*opening.writes, *new.values())[:MAX_WRITES]
            await write_opening(deps, change, opening.with_fields(writes=writes))
            known |= {write.difference for write in writes}
    return [each for each in differences if write_of(each).difference not in known] if known else differences


async def _made_in_time(deps: Deps, opening: Opening, differences: Sequence[Difference]) -> Sequence[Difference]:
    """Leave out objects that were written after the opening's end, which an outage may have kept open."""
    if not differences or deps.clock.now() <= opening.until:
        return differences
    objects = await deps.target.metadata(opening.namespace, [*dict.fromkeys(each.ref for each in differences)])
    late = {ref for ref, obj in objects.items() if written_at(obj) > until_text(opening.until)}
    return [each for each in differences if each.ref not in late]
