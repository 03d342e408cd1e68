"""What a ticket says about a change: the reading for the gate, and the decisions to relay."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.changerequest import BEGUN, Approval, ChangeRequest
from lockflight.api.changesystem import ChangeSystem, ChangeSystemSpec, SystemType
from lockflight.api.common import ChangeType
from lockflight.api.tickets import ConnectorProblem, TicketApproval, TicketReading, TicketRecord, TicketStage
from lockflight.connector.problems import problem
from lockflight.policy.approvals.required import is_among
from lockflight.policy.changes.emergency import emergency_approvers, is_emergency
from lockflight.policy.changes.lifecycle import roles_for_next_start
from lockflight.policy.terms.persons import BUILT_IN
from lockflight.ports.tickets import Reading, Vote

DEFAULT_ROLES: Final[Mapping[SystemType, Mapping[str, tuple[str, ...]]]] = {
    SystemType.SERVICE_NOW: {"cab approval": ("cab", "ecab"), "ecab approval": ("ecab",)},
    SystemType.JIRA: {"authorize": ("cab", "ecab"), "awaiting cab approval": ("cab", "ecab")},
}
"""In an unchanged instance, the same board is asked about normal changes and about emergencies."""
MAX_NAME: Final = 253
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


def person_of(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    """The name in the cluster of whoever was asked."""
    named = next((each.person for each in spec.people if each.account.casefold() == vote.account.casefold()), None)
    name = named or vote.email.strip()
    return name if name and name.isprintable() and len(name) <= MAX_NAME else None


def roles_of(spec: ChangeSystemSpec, group: str) -> tuple[str, ...]:
    """The roles in which the members of a group decide."""
    name = group.casefold()
    listed = tuple(each.role for each in spec.roles if each.group.casefold() == name)
    roles = listed if spec.roles else DEFAULT_ROLES[spec.type].get(name, ())
    return roles or ((spec.default_role,) if spec.default_role else ())


def why_not_relayed(spec: ChangeSystemSpec, vote: Vote) -> str | None:
    """What keeps a decision from being recorded under a person's name and role."""
    person = person_of(spec, vote)
    if person is None:
        return f"the account {vote.account or '(hidden)'} has no visible email address: name its person in spec.people"
    if vote.entered_by is not None:
        return f"the decision of {person} was entered by {vote.entered_by or 'somebody else'}: have {person} decide"
    if not roles_of(spec, vote.group):
        return f"{person} decided for {vote.group or 'no group'}, which has no role: add it to spec.roles"
    return None


def earlier_decisions(record: TicketRecord, reading: Reading) -> tuple[str, ...]:
    """Those of ``record.earlier_decisions`` that still stand. If one is taken back and made again, it counts."""
    standing = {vote.id for vote in reading.votes}
    return tuple(each for each in record.earlier_decisions if each in standing or not reading.has_all_votes)


def _is_about_plan(record: TicketRecord, vote: Vote) -> bool:
    """A ticket that the connector has created described the plan from the beginning."""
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
    return "".join(filter(str.isprintable, reading.state))[:_MAX_STATE]


def ticket_reading(
    change: ChangeRequest, record: TicketRecord, reading: Reading, system: ChangeSystem, now: datetime
) -> TicketReading:
    """The reading for the status, without ``answers``."""
    approval = reading.approval
    if approval is None and change.spec.type is ChangeType.STANDARD and reading.stage in _PAST_APPROVAL:
        approval = TicketApproval.APPROVED
    if record.taken_over and not _was_declined_since(record, reading):
        approved = approval is TicketApproval.APPROVED
        if not any(vote.approves == approved and _is_about_plan(record, vote) for vote in reading.votes):
            approval = None
    return TicketReading(
        at=now,
        system_generation=system.metadata.generation,
        state=_state(reading),
        stage=reading.stage,
        approval=approval or TicketApproval.PENDING,
        on_hold=reading.on_hold,
        planned_start=_storable(reading.start),
        planned_end=_storable(reading.end),
    )


def _storable(time: datetime | None) -> datetime | None:
    if time is None or time.year in _YEARS:
        return time and time.replace(microsecond=0)
    return time.replace(year=_YEARS[0] if time.year < _YEARS[0] else _YEARS[-1], day=1, microsecond=0)


def relay(change: ChangeRequest, record: TicketRecord, reading: Reading, spec: ChangeSystemSpec) -> Relay:
    """Compare the decisions in the ticket with those that were relayed from it."""
    status = change.status
    if record.plan_digest is None:
        return Relay()
    relayed = {(e.on_behalf_of or "", e.role): e.decision for e in status.approvals if e.ticket == record.key}
    decided: dict[tuple[str, str], _Decision] = {}
    not_relayed: list[str] = []
    doubts: dict[str | None, str] = {}
    for vote in reading.votes:
        person, roles = person_of(spec, vote), roles_of(spec, vote.group)
        if not _is_about_plan(record, vote):
            not_relayed.append(f"{person or vote.account} decided before the plan was attached: request approval again")
        elif person is None or why_not_relayed(spec, vote):
            doubts[person] = why_not_relayed(spec, vote) or ""
            not_relayed.append(doubts[person])
        else:
            for role in _roles_to_relay(change, person, roles, [each for each in roles if (person, each) in relayed]):
                if decided.get((person, role)) != "Rejected":
                    decided[person, role] = "Approved" if vote.approves else "Rejected"
    gone = [key for key, decision in relayed.items() if decision == "Approved" and key not in decided]
    if gone and not reading.has_all_votes:
        message = f"the approval of {gone[0][0]} in {record.number} is hidden: let the account read all approvals"
        return Relay(problem=problem(reasons.APPROVALS_HIDDEN, message))
    news = {**dict.fromkeys(gone, "Withdrawn"), **{k: word for k, word in decided.items() if relayed.get(k) != word}}
    entries = [_entry(record, person, role, word, doubts.get(person)) for (person, role), word in news.items()]
    return Relay(
        objections=tuple(entry for entry in entries if entry.decision != "Approved"),
        approvals=tuple(entry for entry in entries if entry.decision == "Approved"),
        not_relayed=tuple(dict.fromkeys(not_relayed)),
    )


def _roles_to_relay(change: ChangeRequest, person: str, roles: Sequence[str], relayed: Sequence[str]) -> Sequence[str]:
    """In which of its group's ``roles`` a vote is recorded. It stays in those in which it was ``relayed`` before."""
    status = change.status
    required = {need.role for need in status.required_approvals or ()}
    missing = {need.role for need in status.missing_approvals or ()}
    if not (is_emergency(change) and status.used_by):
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


def _entry(record: TicketRecord, person: str, role: str, decision: str, doubt: str | None) -> Approval:
    comment = f"decided in {record.number}"
    if decision == "Withdrawn":
        # The person may have done nothing, so the record must not say so.
        cause = doubt or "it no longer shows an approval under this name and role"
        comment = f"withdrawn by the connector after reading {record.number}: {cause}"[:_MAX_COMMENT]
    return Approval.model_validate(
        {
            "role": role,
            "decision": decision,
            "comment": comment,
            "onBehalfOf": person,
            "ticket": record.key,
            "generation": record.generation,
            "planDigest": record.plan_digest,
        }
    )


def relay_warning(change: ChangeRequest, causes: Sequence[str]) -> ConnectorProblem | None:
    """Decisions that were left out only matter while approvals are missing."""
    if not causes or not change.status.missing_approvals:
        return None
    return problem(reasons.DECISION_NOT_RELAYED, "; ".join(causes))
