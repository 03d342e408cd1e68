"""Decides who gets temporary access to a target namespace through an emergency change, and for how long."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, find, parse_duration
from lockflight.api.delegation import Delegation
from lockflight.api.environment_rules import AccessLevel, TemporaryAccess
from lockflight.policy.approvals.counting import has_delegation
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.separation_of_duties import is_among, is_person, same_person
from lockflight.policy.changes.outcome import remaining_environments
from lockflight.policy.targets.access.grants import Grant, rbac_subject
from lockflight.policy.targets.access.rbac import RbacSubject


def active_grants(
    changes: Iterable[ChangeRequest],
    environment: str,
    now: datetime,
    persons: Persons,
    delegations: Sequence[Delegation],
) -> tuple[Grant, ...]:
    """Return the access that the changes grant at ``now``."""
    return tuple(
        Grant(AccessLevel(entry.level), subjects, change.metadata.name, until)
        for change in changes
        if not _was_stopped_since_its_use(change, persons, delegations)
        for entry, start, until in _periods(change, environment)
        if start <= now < until and (subjects := _subjects(change, entry, persons))
    )


def grants_access(change: ChangeRequest, environment: str, now: datetime) -> bool:
    """Return whether the change grants access to the environment at ``now``."""
    return any(start <= now < until for _, start, until in _periods(change, environment))


def next_access_change(changes: Iterable[ChangeRequest], environment: str, now: datetime) -> datetime | None:
    """Return when the next grant begins or ends."""
    times = (t for change in changes for _, start, until in _periods(change, environment) for t in (start, until))
    return min((t for t in times if t > now), default=None)


def _periods(change: ChangeRequest, environment: str) -> Iterator[tuple[TemporaryAccess, datetime, datetime]]:
    """Yield each access entry with its period, which starts with the approval and ends with the schedule."""
    spec, phase = change.spec, change.status.phase
    approved = find(change.status.conditions, reasons.APPROVED)
    if (
        spec.type is not ChangeType.EMERGENCY
        or spec.unauthorized is not None
        or change.debts_only
        or approved is None
        or approved.status != "True"
    ):
        return
    # After an edit, the change needs new approvals.
    if change.status.observed_generation != change.metadata.generation or spec.cancel is not None:
        return
    if phase is None or phase.ended or phase is ChangePhase.ON_HOLD or spec.hold is not None:
        return
    if _was_edited_since_its_use(change):
        return
    # The condition also turns true again after an outage has kept the change from being planned.
    decided = (each.at for each in change.status.observed if each.at <= approved.last_transition_time)
    approved_at = max(decided, default=approved.last_transition_time)
    begin = max(approved_at, spec.schedule.start) if spec.schedule else approved_at
    for entry in spec.access:
        if entry.environment == environment:
            until = begin + parse_duration(entry.duration)
            yield entry, begin, min(until, spec.schedule.end) if spec.schedule else until


def _was_edited_since_its_use(change: ChangeRequest) -> bool:
    """Whether it is carried out, and so stays approved, although its approvals are for an earlier generation."""
    status = change.status
    if not status.used_by or remaining_environments(change):
        return False
    roles = {need.role for need in status.roles_required or ()}
    counted = (status.approvals[index] for use in status.used_by for index in status.approvals_of(use, roles))
    return all(each.generation != change.metadata.generation for each in counted)


def _was_stopped_since_its_use(change: ChangeRequest, persons: Persons, delegations: Sequence[Delegation]) -> bool:
    """Whether it was rejected, or too few of its approvals are left. Once carried out, it stays approved."""
    status = change.status
    if not status.used_by:
        return False
    if any(each.rejects(change.metadata.generation, status.plan_digest) for each in status.approvals):
        return True
    if remaining_environments(change):
        # Its approvals are still counted, including new ones.
        return False
    withdrawals = [(index, each) for index, each in status.decisions.items() if each.decision == "Withdrawn"]
    seen = {each.index: each.at for each in status.observed}

    def stands(index: int, entry: Approval) -> bool:
        is_by_deputy = entry.deputy is not None and is_person(entry.deputy, persons)
        if is_by_deputy and not has_delegation(entry, seen.get(index), delegations, persons):
            return False
        later = (each for n, each in withdrawals if n > index and each.role == entry.role)
        return not any(persons.same(each.decider, entry.decider) for each in later)

    for need in status.roles_required:
        indexes = (index for use in status.used_by for index in status.approvals_of(use, {need.role}))
        counted = {index: status.approvals[index] for index in indexes if status.approvals[index].role == need.role}
        standing = [entry.decider for index, entry in counted.items() if stands(index, entry)]
        if len(standing) < len(counted) and len(set(map(same_person, standing))) < need.count:
            return True
    return False


def refused_subjects(change: ChangeRequest, persons: Persons) -> Mapping[RbacSubject, str]:
    """Return the subjects that get no access, and why: approvers cannot grant it to themselves or their groups."""
    entries, generation = change.status.approvals, change.metadata.generation
    deciders = {same_person(name) for entry in entries for name in (entry.by, entry.on_behalf_of) if name}
    approvals = [entry for entry in entries if entry.decision == "Approved" and entry.generation == generation]
    refused: dict[RbacSubject, str] = {}
    for each in (rbac_subject(subject) for entry in change.spec.access for subject in entry.subjects):
        if each.kind == "User" and is_among(each.name, deciders, persons):
            refused[each] = "has decided on this emergency"
        elif each.kind == "Group" and (cause := _why_group_is_refused(each.name, approvals)):
            refused[each] = cause
    return refused


def _why_group_is_refused(group: str, approvals: Sequence[Approval]) -> str | None:
    if members := [entry.by or "" for entry in approvals if group in entry.groups]:
        return f"includes {members[-1]}, who approved this emergency: list the other members by name"
    # Only the groups of the person who sent the approval are known, not those of the person they represent.
    if represented := [entry.on_behalf_of for entry in approvals if entry.on_behalf_of]:
        return f"may include {represented[0]}, on whose behalf this was approved: list the members by name"
    return None


def _subjects(change: ChangeRequest, entry: TemporaryAccess, persons: Persons) -> frozenset[RbacSubject]:
    refused = refused_subjects(change, persons)
    return frozenset(each for each in map(rbac_subject, entry.subjects) if each not in refused)
