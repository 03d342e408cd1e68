"""Interprets a ticket: its state for gate Ticket (the "reading"), and the decisions to copy into the change.

A "vote" is one person's decision in the ticket. To "relay" it is to add it to ``status.approvals`` in that person's
name, which needs proof of who voted, and that they hold the role.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.changerequest import BEGUN, Approval, ChangeRequest
from lockflight.api.changesystem import ChangeSystem, ChangeSystemSpec, SystemType
from lockflight.api.common import ChangeType
from lockflight.api.in_force import generation_in_force
from lockflight.api.tickets import (
    MAX_APPROVERS,
    MAX_REFUSAL_LENGTH,
    ConnectorProblem,
    RoleBasis,
    TicketApproval,
    TicketApprover,
    TicketReading,
    TicketRecord,
    TicketStage,
)
from lockflight.connector.problems import problem
from lockflight.connector.roster import role_basis, why_not_held
from lockflight.policy.approvals.asked_roles import roles_for_next_start
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.separation_of_duties import is_among
from lockflight.policy.changes.emergency_debts import emergency_approvers
from lockflight.policy.changes.ticket_roles import roles_of
from lockflight.ports.tickets import Reading, Vote

MAX_NAME: Final = 253
_MAX_ID: Final = 256
_MAX_STATE: Final = 128
_MAX_COMMENT: Final = 1024
_YEARS: Final = range(1000, 3000)
"""What a status can hold."""

_PAST_APPROVAL: Final = (TicketStage.READY, TicketStage.IMPLEMENTING, TicketStage.DONE)

_Decision = Literal["Approved", "Rejected", "Withdrawn"]


@dataclass(frozen=True, slots=True)
class Relay:
    """The entries that ``status.approvals`` lacks."""

    objections: tuple[Approval, ...] = ()
    """Rejections and withdrawals. They are written before the reading, which may open the gate."""
    approvals: tuple[Approval, ...] = ()
    not_relayed: tuple[str, ...] = ()
    """Why other decisions are left out."""
    problem: ConnectorProblem | None = None
    approvers: tuple[TicketApprover, ...] | None = None
    """For the reading. None if they are not known now, so that those of the last reading stay."""


def person_of(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    """Return the voter's name in the cluster: the person in ``spec.people``, or else the email address."""
    name = _listed_person(spec, vote) or vote.email.strip()
    return name if name and name.isprintable() and len(name) <= MAX_NAME else None


def _listed_person(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    return next((each.person for each in spec.people if each.account.casefold() == vote.account.casefold()), None)


def _name_is_editable(spec: ChangeSystemSpec, vote: Vote) -> bool:
    """Whether the voter could have chosen their own address, as ServiceNow lets users edit their record."""
    return spec.type is SystemType.SERVICE_NOW and _listed_person(spec, vote) is None


def held_roles(spec: ChangeSystemSpec, vote: Vote) -> tuple[str, ...]:
    """Those of the vote's roles that its person provably holds."""
    return tuple(role for role in roles_of(spec, vote.group) if why_not_held(spec, vote, role) is None)


def why_not_relayed(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    """What keeps a decision from being recorded under a person's name and role."""
    if doubt := _doubt(spec, vote):
        return doubt
    role = roles_of(spec, vote.group)[0]
    return None if held_roles(spec, vote) else _refusal(spec, vote, role, why_not_held(spec, vote, role))


def _refusal(spec: ChangeSystemSpec, vote: Vote, role: str, cause: str | None) -> str:
    text = f"the approval of {person_of(spec, vote) or vote.account} does not count as {role}, because {cause}"
    return _printable(text, MAX_REFUSAL_LENGTH)


def _doubt(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    """Why it is not known who has decided, or in which role."""
    person = person_of(spec, vote)
    if person is None:
        return f"the account {vote.account or '(hidden)'} has no visible email address: name its person in spec.people"
    if vote.entered_by is not None:
        return f"the decision of {person} was entered by {vote.entered_by or 'somebody else'}: have {person} decide"
    if not roles_of(spec, vote.group):
        return f"{person} decided for {vote.group or 'no group'}, which has no role: add it to spec.roles"
    fits_account = vote.account.casefold() in (person.casefold(), person.casefold().partition("@")[0])
    if vote.may_have_chosen_email and _name_is_editable(spec, vote) and not fits_account:
        return (
            f"the account {vote.account} may have chosen its email address itself: if it is right, add "
            f"{{account: {vote.account}, person: {person}}} to spec.people"
        )
    return None


def earlier_decisions(record: TicketRecord, reading: Reading) -> tuple[str, ...]:
    """Return the votes from before the plan was attached that still stand.

    One that is withdrawn and repeated counts.
    """
    standing = {vote.id for vote in reading.votes}
    return tuple(each for each in record.earlier_decisions if each in standing or not reading.has_all_votes)


def _is_about_plan(record: TicketRecord, vote: Vote) -> bool:
    """Whether the vote was given after the plan was attached. In a ticket that the connector made, all are."""
    if not record.taken_over:
        return True
    too_early = vote.at is not None and record.attached_at is not None and vote.at < record.attached_at
    return not too_early and vote.id not in record.earlier_decisions


def _was_declined_since(record: TicketRecord, reading: Reading) -> bool:
    """Whether the ticket was rejected by a transition, and not by a decision, after it was first read."""
    old = record.reading
    if old is None or reading.approval is not TicketApproval.REJECTED or not all(v.approves for v in reading.votes):
        return False
    return old.approval is TicketApproval.REJECTED or old.state != _state(reading)


def _state(reading: Reading) -> str:
    return _printable(reading.state, _MAX_STATE)


def _printable(text: str, limit: int) -> str:
    return "".join(filter(str.isprintable, text))[:limit]


def _stage(record: TicketRecord, reading: Reading) -> TicketStage:
    """Return the ticket's stage. One that was canceled stays so when it is closed, until it is reopened."""
    was_canceled = record.reading is not None and record.reading.stage is TicketStage.CANCELED
    is_reopened = reading.stage not in (TicketStage.DONE, TicketStage.UNKNOWN)
    return TicketStage.CANCELED if was_canceled and not is_reopened else reading.stage


def ticket_reading(
    change: ChangeRequest, record: TicketRecord, reading: Reading, system: ChangeSystem, now: datetime
) -> TicketReading:
    """The reading for the status, without ``answers``."""
    approval, stage = reading.approval, _stage(record, reading)
    if approval is None and change.spec.type is ChangeType.STANDARD and stage in _PAST_APPROVAL:
        approval = TicketApproval.APPROVED
    if record.taken_over and not _was_declined_since(record, reading):
        approved = approval is TicketApproval.APPROVED
        if not any(vote.approves == approved and _is_about_plan(record, vote) for vote in reading.votes):
            approval = None
    return TicketReading(
        at=now,
        system_generation=generation_in_force(system),
        state=_state(reading),
        stage=stage,
        approval=approval or TicketApproval.PENDING,
        on_hold=reading.on_hold,
        planned_start=_storable(reading.start),
        planned_end=_storable(reading.end),
    )


def with_approvers(new: TicketReading, old: TicketReading | None, found: Relay) -> TicketReading:
    """Add the approvers to the reading. It does not count as approved if none of its approvers holds a role."""
    if found.approvers is None:
        new = new.with_fields(approvers=old.approvers if old else None)
        is_backed = old is not None and old.approval is TicketApproval.APPROVED
    else:
        new = new.with_fields(approvers=found.approvers)
        is_backed = not found.approvers or any(each.refusal is None for each in found.approvers)
    is_unbacked = new.approval is TicketApproval.APPROVED and not is_backed
    return new.with_fields(approval=TicketApproval.PENDING) if is_unbacked else new


def _storable(time: datetime | None) -> datetime | None:
    if time is None or time.year in _YEARS:
        return time and time.replace(microsecond=0)
    return time.replace(year=_YEARS[0] if time.year < _YEARS[0] else _YEARS[-1], day=1, microsecond=0)


@dataclass(frozen=True, slots=True)
class _Comparison:
    """Collects what the votes of a ticket say."""

    change: ChangeRequest
    record: TicketRecord
    spec: ChangeSystemSpec
    is_same_spec: bool
    relayed: Mapping[tuple[str, str], str]
    """By person and role: the last decision in the change."""
    decided: dict[tuple[str, str], tuple[_Decision, TicketApprover]] = field(default_factory=dict)
    approvers: list[TicketApprover] = field(default_factory=list)
    doubts: dict[str | None, str] = field(default_factory=dict)
    not_relayed: list[str] = field(default_factory=list)

    def add(self, vote: Vote) -> None:
        spec, person = self.spec, person_of(self.spec, vote)
        if not _is_about_plan(self.record, vote):
            name = person or vote.account
            self.not_relayed.append(f"{name} decided before the plan was attached: request approval again")
            return
        held = held_roles(spec, vote)
        roles = sorted(roles_of(spec, vote.group), key=lambda role: role not in held)
        relayed = [role for role in roles if (person, role) in self.relayed]
        # A new email address withdraws what was relayed, so other edits of the profile need not.
        if doubt := _doubt(spec, replace(vote, may_have_chosen_email=False) if relayed else vote):
            self.doubts[person] = doubt
            self.not_relayed.append(doubt)
        for role in _roles_to_relay(self.change, person or vote.account, roles, relayed):
            approver = self._approver(vote, role, is_relayed=role in relayed)
            if vote.approves:
                self.approvers.append(approver)
                self.not_relayed.extend(filter(None, [approver.refusal]))
            if person is not None and not doubt:
                self._decide((person, role), "Approved" if vote.approves else "Rejected", approver)

    def _decide(self, key: tuple[str, str], decision: _Decision, approver: TicketApprover) -> None:
        """Among several votes of one person, a rejection comes first, and then an approval that counts."""
        earlier = self.decided.get(key)
        if earlier is None or (earlier[0] != "Rejected" and (decision == "Rejected" or approver.refusal is None)):
            self.decided[key] = decision, approver

    def _approver(self, vote: Vote, role: str, *, is_relayed: bool) -> TicketApprover:
        spec, change = self.spec, self.change
        (basis, group), cause = role_basis(spec, vote, role), why_not_held(spec, vote, role)
        # A relayed approval whose role cannot be proved stays valid, except before the start of an emergency: while it
        # counts, nothing passes gate Ticket, and an emergency must be able to start without it.
        may_skip_gate = change.is_emergency and not change.status.used_by
        if basis is RoleBasis.UNPROVABLE and is_relayed and not may_skip_gate:
            basis, cause = RoleBasis.UNCHECKED, None
        elif cause is None and not is_relayed and self._was_refused(vote, role):
            basis, group = RoleBasis.NOT_A_MEMBER, None
            cause = "it was given without that role: request approval again"
        return TicketApprover(
            decision=_printable(vote.id, _MAX_ID),
            account=_printable(vote.account, MAX_NAME),
            person=person_of(spec, vote),
            name_is_editable=_name_is_editable(spec, vote) or None,
            role=role,
            basis=basis,
            group=group,
            refusal=_refusal(spec, vote, role, cause) if cause else None,
        )

    def _was_refused(self, vote: Vote, role: str) -> bool:
        """Whether the vote was refused before. Getting the role later does not make it count, but a new spec may."""
        old = self.record.reading.approvers if self.record.reading and self.is_same_spec else None
        return (vote.id, role, RoleBasis.NOT_A_MEMBER) in ((each.decision, each.role, each.basis) for each in old or ())


def relay(
    change: ChangeRequest, record: TicketRecord, reading: Reading, spec: ChangeSystemSpec, *, is_same_spec: bool = True
) -> Relay:
    """Compare the decisions in the ticket with those that were relayed from it.

    An approval is relayed only for somebody who holds the role. If they lose it, the entry stays, and the reading says
    that it does not count. A rejection needs no role, because it only ever stops something. ``is_same_spec``: the last
    reading was made with this spec.
    """
    relayed = {(e.on_behalf_of or "", e.role): e.decision for e in change.status.approvals if e.ticket == record.key}
    found = _Comparison(change, record, spec, is_same_spec, relayed)
    for vote in reading.votes:
        found.add(vote)
    approvers = tuple(sorted(found.approvers, key=lambda each: each.refusal is not None))[:MAX_APPROVERS]
    if record.plan_digest is None:
        return Relay(approvers=approvers)
    gone = [key for key, decision in relayed.items() if decision == "Approved" and key not in found.decided]
    if gone and not reading.has_all_votes:
        message = f"the approval of {gone[0][0]} in {record.number} is hidden: let the account read all approvals"
        return Relay(problem=problem(reasons.APPROVALS_HIDDEN, message))
    entries = [_withdrawal(record, key, found.doubts.get(key[0])) for key in gone]
    for key, (decision, approver) in found.decided.items():
        if relayed.get(key) != decision and (decision == "Rejected" or approver.refusal is None):
            entries.append(_entry(record, key, decision, f"decided in {record.number}, {_describe_basis(approver)}"))
    return Relay(
        objections=tuple(entry for entry in entries if entry.decision != "Approved"),
        approvals=tuple(entry for entry in entries if entry.decision == "Approved"),
        not_relayed=tuple(dict.fromkeys(found.not_relayed)),
        approvers=approvers,
    )


def _describe_basis(approver: TicketApprover) -> str:
    if approver.basis is RoleBasis.GROUP:
        return f"as a member of the group {approver.group}"
    if approver.basis is RoleBasis.LIST:
        return "as an account that the ChangeSystem lists"
    return "without proof of this role"


def has_new_votes(change: ChangeRequest, record: TicketRecord, reading: Reading, spec: ChangeSystemSpec) -> bool:
    """Whether the ticket has a vote, for a group with a role, that was neither relayed nor refused yet."""
    judged = {each.decision for each in (record.reading.approvers if record.reading else None) or ()}
    relayed = {entry.on_behalf_of for entry in change.status.approvals if entry.ticket == record.key}
    unknown = (vote for vote in reading.votes if vote.id not in judged and person_of(spec, vote) not in relayed)
    return any(roles_of(spec, vote.group) for vote in unknown)


def needed_roles(change: ChangeRequest) -> set[str]:
    """Return the roles that the change needs votes in. Empty for an emergency, where that depends on the voter."""
    status = change.status
    needs = (*(status.required_approvals or ()), *(status.missing_approvals or ()))
    roles = {need.role for need in needs} | {entry.role for entry in status.approvals if entry.ticket}
    return set() if change.is_emergency else roles


def _roles_to_relay(change: ChangeRequest, person: str, roles: Sequence[str], relayed: Sequence[str]) -> Sequence[str]:
    """Return those of its group's ``roles`` in which a vote is recorded. It keeps the roles already ``relayed``."""
    status = change.status
    required = {need.role for need in status.required_approvals or ()}
    missing = {need.role for need in status.missing_approvals or ()}
    if not (change.is_emergency and status.used_by):
        return [each for each in roles if each in required | missing or each in relayed] or roles[:1]
    # A vote after the deployment ratifies the emergency, unless another start lacks approvals. It never does both.
    if approving := roles_for_next_start(change).intersection(roles):
        wanted = [each for each in roles if each in approving]
    elif is_among(person, emergency_approvers(change), BUILT_IN):
        wanted = [] if relayed else [each for each in roles if each in required]
    else:
        # For a few seconds after the start, the status does not ask for the ratification yet.
        ratifying = [each for each in roles if each not in required]
        wanted = [each for each in roles if each in missing and status.phase in BEGUN] or ratifying[:1]
    return list(dict.fromkeys((*relayed, *wanted))) or roles[:1]


def _withdrawal(record: TicketRecord, key: tuple[str, str], doubt: str | None) -> Approval:
    # The person may have done nothing, so the record must not say so.
    cause = doubt or "it no longer shows an approval under this name and role"
    return _entry(record, key, "Withdrawn", f"withdrawn by the connector after reading {record.number}: {cause}")


def _entry(record: TicketRecord, key: tuple[str, str], decision: _Decision, comment: str) -> Approval:
    person, role = key
    return Approval.model_validate(
        {
            "role": role,
            "decision": decision,
            "comment": comment[:_MAX_COMMENT],
            "onBehalfOf": person,
            "ticket": record.key,
            "generation": record.generation,
            "planDigest": record.plan_digest,
        }
    )


def relay_warning(change: ChangeRequest, causes: Sequence[str]) -> ConnectorProblem | None:
    """Return a warning about decisions that were not relayed, as long as an approval is still missing."""
    reading = change.status.tickets[-1].reading if change.status.tickets else None
    is_pending = reading is not None and reading.approval is TicketApproval.PENDING and bool(reading.approvers)
    if not causes or not (change.status.missing_approvals or is_pending):
        return None
    return problem(reasons.DECISION_NOT_RELAYED, "; ".join(causes))
