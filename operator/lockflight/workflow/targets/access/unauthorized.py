"""Records unauthorized changes: edits by hand, a weakened guard, and emergency ("break-glass") access.

Each one is a "finding". The findings of a target are collected in one open ChangeRequest, called its "record" here,
which somebody has to review. Once that is closed or full, the next finding opens another one.
"""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import API_VERSION, ENVIRONMENT_LABEL, LONG_AGO, STACK_LABEL, Condition, condition
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.policy.approvals.decisions import reviews
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.changes.openings import why_not_covered
from lockflight.policy.changes.unauthorized import (
    UnauthorizedWrite,
    is_record_of,
    merge_findings,
    missing_findings,
    new_record_spec,
    record_is_full,
    record_name,
    record_number,
)
from lockflight.policy.promotions.waves import removed_targets
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import (
    BreakGlassSession,
    GuardChange,
    TargetNamespace,
    closed_sessions,
    guard_change_lines,
    guard_difference,
    is_guarded,
    recorded_guard_changes,
)
from lockflight.ports.errors import ConflictError
from lockflight.ports.operator import Severity
from lockflight.workflow.history.passed_environments import current_targets_and_copies
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key, target_value
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.openings import (
    change_of_session,
    covering_activity,
    environment_of,
    note_end,
    note_opening,
    seal_without_environment,
)

_MAX_APPLICATION_CHARACTERS: Final = 40


def _names_to_try(deps: Deps, environment: Environment, application: str) -> Iterator[str]:
    """Yield the names of the target's records, and then those that further ones can get."""
    existing = [each.metadata.name for each in records_of(deps, environment, application)]
    yield from existing
    last = max((record_number(name, environment, application) or 0 for name in existing), default=0)
    further = (record_name(environment, application, number) for number in itertools.count(last + 1))
    yield from (name for name in further if record_number(name, environment, application))


async def record_findings(
    deps: Deps, environment: Environment, application: str, findings: Sequence[UnauthorizedWrite], *, warn: bool = True
) -> None:
    """Add findings to the target's open record, or open another one. Those that are recorded cost no request.

    Findings in a closed record were reviewed and do not open another one. Without ``warn``, another target's record
    has the same findings, so there is no second warning. Raises PortError; call it again then.
    """
    if not findings or _is_recorded(deps, environment, application, findings):
        return
    stack, name = environment.metadata.namespace, environment.metadata.name
    for called in _names_to_try(deps, environment, application):
        record = await deps.hub.get("ChangeRequest", stack, called)
        if record is None:
            record = await deps.hub.create(
                {
                    "apiVersion": API_VERSION,
                    "kind": "ChangeRequest",
                    "metadata": {"name": called, "namespace": stack},
                    "spec": new_record_spec(name, application, findings),
                }
            ) or await deps.hub.get("ChangeRequest", stack, called)
        if not isinstance(record, ChangeRequest):
            msg = f"ChangeRequest {called} was deleted while findings were added"
            raise ConflictError(msg)
        deps.store.put(record)
        if not is_record_of(record, environment, application):
            continue
        if not _is_finished(deps, record):
            record = await _add_findings(deps, environment, record, findings, warn=warn)
        missing = missing_findings(record.status.findings, findings, deps.clock.now())
        if not missing:
            return
        findings = missing if record_is_full(record) else findings


def _is_recorded(deps: Deps, environment: Environment, application: str, findings: Sequence[UnauthorizedWrite]) -> bool:
    """Whether the store has all findings: in the newest record, or in a full one that a later one continues."""
    records = records_of(deps, environment, application)
    recorded = [row for each in records if each is records[-1] or record_is_full(each) for row in each.status.findings]
    return not missing_findings(recorded, findings, deps.clock.now())


def newest_record(deps: Deps, environment: Environment, application: str) -> ChangeRequest | None:
    """The latest ChangeRequest that records the target's unauthorized changes, or None."""
    return next(reversed(records_of(deps, environment, application)), None)


def records_of(deps: Deps, environment: Environment, application: str) -> list[ChangeRequest]:
    """Return the target's records, oldest first. Retention or people may have deleted any of them."""
    meta = environment.metadata
    found = deps.store.by_index(
        ChangeRequest, Index.UNAUTHORIZED_IN, meta.namespace, target_value(application, meta.name)
    )
    by_age = {
        # Earlier versions gave the number of a deleted record to a new one.
        (each.metadata.creation_timestamp or LONG_AGO, number): each
        for each in found
        if is_record_of(each, environment, application)
        and (number := record_number(each.metadata.name, environment, application))
    }
    return [by_age[age] for age in sorted(by_age)]


def _is_finished(deps: Deps, record: ChangeRequest) -> bool:
    """Whether the record has ended or has a review, which must not cover what is found later."""
    counted, _ = reviews(record, None).evaluate_entries(AssumedRights(persons=deps.options.persons))
    return bool(counted) or record.status.has_ended


async def _add_findings(
    deps: Deps, environment: Environment, record: ChangeRequest, findings: Sequence[UnauthorizedWrite], *, warn: bool
) -> ChangeRequest:
    """Add the findings that fit, and return the record. Raises ConflictError if it was changed meanwhile."""
    rows = merge_findings(record.status.findings, findings, deps.clock.now())
    if rows == record.status.findings:
        return record
    new = rows[len(record.status.findings) :]
    record = await write_status(deps, record, record.status.with_fields(findings=rows), guarded=True)
    message = "; ".join(f"{row.object}: {row.what}{f' (by {row.changed_by})' if row.changed_by else ''}" for row in new)
    severity = Severity.WARNING if warn else Severity.NORMAL
    deps.events.emit(environment, severity, reasons.UNAUTHORIZED, f"{message}; see change {record.metadata.name}")
    return record


async def reconcile_guard_changes(deps: Deps, name: str) -> None:
    """Record closed sessions and changes that weakened a guard, then clear their annotation. Raises PortError."""
    namespace = deps.store.namespace(name)
    if namespace is None:
        deps.last_seen.forget_guard(name)
        return
    before = deps.last_seen.guard(namespace)
    if namespace.guard_changed:
        settings = await _record_annotated_changes(deps, namespace, before)
        # Without stamps, only ``guard close`` writes the annotation, and changes are still found by comparing.
        if guard_change_lines(namespace.guard_changed):
            deps.last_seen.record_guard(name, settings)
            return
    if before != namespace.settings and is_guarded(before):
        await _record_guard_changes(deps, namespace, before, [guard_difference(before, namespace.settings)])
    deps.last_seen.record_guard(name, namespace.settings)


async def _record_annotated_changes(deps: Deps, namespace: TargetNamespace, before: frozenset[str]) -> frozenset[str]:
    """Record each change in the annotation once, and clear it. Returns the guard settings after the last change.

    The annotation is read from the API server: people may change the guard again meanwhile, and the store may still
    have changes that are already recorded.
    """
    recorded: tuple[GuardChange, ...] = ()
    while (current := await deps.target.namespace(namespace.name)) is not None and current.guard_changed:
        changes = tuple(recorded_guard_changes(current.guard_changed))
        # The annotation has either grown, or was cleared and begins anew.
        new = changes[len(recorded) :] if changes[: len(recorded)] == recorded else changes
        await _record_guard_changes(deps, current, before, new)
        recorded = changes
        if _has_unreadable_environment(deps, current):
            break
        await _record_closed_sessions(deps, current)
        await deps.target.forget_guard_changes(current.name, current.guard_changed)
    return current.settings if current is not None else namespace.settings


def _has_unreadable_environment(deps: Deps, namespace: TargetNamespace) -> bool:
    """Whether nothing can be recorded for now, so that the annotation has to stay."""
    key = Key(Environment.__name__, namespace.labels.get(STACK_LABEL, ""), namespace.labels.get(ENVIRONMENT_LABEL, ""))
    return key in deps.store.unreadable_objects


async def _record_closed_sessions(deps: Deps, namespace: TargetNamespace) -> None:
    """Record the openings of the guard that were closed again before the operator saw them."""
    stack, environment = namespace.labels.get(STACK_LABEL, ""), environment_of(deps, namespace)
    for session in closed_sessions(namespace.guard_changed, namespace.noted_at):
        if await note_end(deps, stack, namespace.name, session):
            continue
        if environment is not None:
            await _record_session(deps, environment, replace(namespace, break_glass=session), session)
        await seal_without_environment(deps, AuditAction.GUARD_OPENED, replace(namespace, break_glass=session))


async def _record_guard_changes(
    deps: Deps, namespace: TargetNamespace, before: frozenset[str], changes: Sequence[GuardChange]
) -> None:
    """Add one finding per change that weakens the guard to the record of each application in the namespace."""
    for change in changes:
        if not change.loosens:
            continue
        stack, environment = (
            change.previous_value(label)
            or namespace.labels.get(label, "")
            or GuardChange("", tuple(before), ()).previous_value(label)
            for label in (STACK_LABEL, ENVIRONMENT_LABEL)
        )
        current = deps.store.get(Environment, stack, environment)
        if current is None:
            continue
        seen_at = f"{deps.clock.now():%Y-%m-%dT%H:%M:%SZ}"
        finding = UnauthorizedWrite(f"Namespace/{namespace.name}", str(change), change.by, seen_at)
        # The status may not show a handover yet.
        targets, copies = current_targets_and_copies(deps, current)
        promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, environment)
        removed = removed_targets(current, promotions, (*targets, *copies))
        named = [line for each in removed if each.namespace == namespace.name for line in each.writers or ()]
        if not change.without_writers(named).loosens:
            continue
        running = sorted(row.application for row in (*targets, *copies) if row.namespace == namespace.name)
        selected = current.in_cluster(cluster_of(namespace.name))
        for index, application in enumerate(running):
            await record_findings(deps, selected, application, [finding], warn=index == 0)


async def reconcile_break_glass(deps: Deps, name: str) -> datetime | None:
    """Close a guard when its time is over, or its activity has lost its authorization. Returns when the time is over.

    Raises PortError.
    """
    namespace = deps.store.namespace(name)
    if namespace is None or namespace.break_glass is None:
        return None
    session, environment = namespace.break_glass, environment_of(deps, namespace)
    # Record it first: ending the access removes the annotations that prove it.
    await seal_without_environment(deps, AuditAction.GUARD_OPENED, namespace)
    activity = await _record_session(deps, environment, namespace, session) if environment is not None else None
    if not _is_over(deps, namespace, session, activity):
        if environment is not None:
            severity = Severity.WARNING if activity is None else Severity.NORMAL
            message = f"{_describe_access(name, activity)}: {session}"
            deps.events.emit(environment, severity, reasons.BREAK_GLASS_ACTIVE, message)
        return session.until
    await deps.target.end_break_glass(name)
    _report_end(deps, namespace, activity)
    await note_end(deps, namespace.labels.get(STACK_LABEL, ""), name, replace(session, ended_at=deps.clock.now()))
    return None


async def end_unrecorded_access(deps: Deps, name: str) -> None:
    """Close a guard that is due although nothing can be recorded. Raises PortError.

    The session stays on the Namespace as a closed one, which ``reconcile_guard_changes`` records later.
    """
    namespace = deps.store.namespace(name)
    if namespace is None or (session := namespace.break_glass) is None:
        return
    change = change_of_session(deps, namespace.labels.get(STACK_LABEL, ""), namespace)
    if change is None and not session.is_expired(deps.clock.now()) and (environment := environment_of(deps, namespace)):
        change = await covering_activity(deps, environment, name, session)
    if _is_over(deps, namespace, session, change) and await deps.target.end_unrecorded_break_glass(name, session.until):
        _report_end(deps, namespace, change)


def next_closing(deps: Deps, name: str) -> datetime | None:
    """When the guard of a namespace has to close, if that is still ahead."""
    namespace = deps.store.namespace(name)
    session = namespace.break_glass if namespace is not None else None
    return session.until if session is not None and not session.is_expired(deps.clock.now()) else None


def _is_over(deps: Deps, namespace: TargetNamespace, session: BreakGlassSession, change: ChangeRequest | None) -> bool:
    """Whether the session has expired, or is noted in an activity that no longer covers it."""
    if session.until is None or session.is_expired(deps.clock.now()):
        return True
    environment = environment_of(deps, namespace)
    if environment is None or change is None or change.spec.activity is None:
        return False
    return bool(why_not_covered(change, environment, namespace.name, session.until))


def _report_end(deps: Deps, namespace: TargetNamespace, change: ChangeRequest | None) -> None:
    deps.metrics.count("break_glass_ended_total", namespace=namespace.name)
    if (environment := environment_of(deps, namespace)) is not None:
        message = f"{_describe_access(namespace.name, change)} has ended: {namespace.break_glass}"
        deps.events.emit(environment, Severity.NORMAL, reasons.BREAK_GLASS_ENDED, message)


def _describe_access(namespace: str, change: ChangeRequest | None) -> str:
    if change is None or change.spec.activity is None:
        return f"emergency access to namespace {namespace}"
    return f"access to namespace {namespace} under change {change.metadata.name}"


async def _record_session(
    deps: Deps, environment: Environment, namespace: TargetNamespace, session: BreakGlassSession
) -> ChangeRequest | None:
    """Record an opening of the guard under the change that covers it, which is returned, or as emergency access."""
    change = change_of_session(deps, environment.metadata.namespace, namespace)
    if change is None:
        change = await covering_activity(deps, environment, namespace.name, session)
        change = change or await _record_break_glass(deps, environment, namespace.name, session)
        if change is not None:
            change = await note_opening(deps, environment, change, namespace.name, session)
            # Compare now: only that tells a scaling during the opening from one before it.
            deps.comparisons.request(namespace)
    return change if change is not None and change.spec.activity is not None else None


async def _record_break_glass(
    deps: Deps, environment: Environment, namespace: str, session: BreakGlassSession
) -> ChangeRequest | None:
    """Add a finding to the record of each application in the namespace, and return the first record.

    Opening the guard again, or extending the time, is a new finding.
    """
    until = until_text(session.until)
    finding = UnauthorizedWrite(f"Namespace/{namespace}", f"emergency access: {session}", session.by, until)
    running = {row.application for row in environment.installed if row.namespace == namespace}
    applications = sorted(running) or [_application_of(environment, namespace)]
    for index, application in enumerate(applications):
        await record_findings(deps, environment, application, [finding], warn=index == 0)
    return newest_record(deps, environment, applications[0])


def _application_of(environment: Environment, namespace: str) -> str:
    """The application that the namespace is for, or the namespace's own name if the pattern does not contain it."""
    before, placeholder, after = environment.target_namespace("{application}").partition("{application}")
    application = namespace.removeprefix(before).removesuffix(after)
    is_named = placeholder and environment.target_namespace(application) == namespace
    result = application if is_named else namespace_in(namespace)
    return result[:_MAX_APPLICATION_CHARACTERS].rstrip("-")


def break_glass_condition(deps: Deps, environment: Environment, before: Sequence[Condition]) -> Condition | None:
    """Whether emergency access is open for one of the environment's namespaces; None if it never was."""
    stack, name = environment.metadata.namespace, environment.metadata.name
    open_ = [
        f"{_describe_access(each.name, change_of_session(deps, stack, each))}: {each.break_glass}"
        for each in deps.store.namespaces_of(stack)
        if each.break_glass is not None and each.labels.get(ENVIRONMENT_LABEL) == name
    ]
    if not open_ and all(previous.type != reasons.BREAK_GLASS_ACTIVE for previous in before):
        return None
    return condition(
        reasons.BREAK_GLASS_ACTIVE,
        bool(open_),
        reasons.BREAK_GLASS_OPEN if open_ else reasons.BREAK_GLASS_ENDED,
        "; ".join(sorted(open_)) or "emergency access has ended",
        generation=environment.metadata.generation,
        now=deps.clock.now(),
    )
