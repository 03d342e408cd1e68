"""Turns the audit records of one change into sentences: what happened, and why each deployment was allowed."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.promotion import Action, Phase
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit.population import RecordedChange, describe_approval
from lockflight.insight.audit.rows import describe_outcome, record_row
from lockflight.insight.common.wording import Fact, short
from lockflight.insight.promotions.headline import Tone
from lockflight.policy.approvals.ratifications import RATIFIED, REFUSED, VOID_WITHDRAWAL, describe_decision
from lockflight.policy.approvals.standing_rejections import describe_accepted
from lockflight.policy.audit.events import (
    Applied,
    Began,
    ChangeEnded,
    Decided,
    Finished,
    Said,
    Unreadable,
    Verified,
    name_in,
    read,
)
from lockflight.policy.changes.account.course import seen_in
from lockflight.policy.changes.removal_text import removal_noun
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.supply_chain.reviews.messages import describe_range

_DECISIONS: Final = {
    AuditAction.SUBMITTED: ("Submitted", Tone.QUIET),
    AuditAction.APPROVED: ("Approved", Tone.GOOD),
    AuditAction.REFUSED: ("Rejected", Tone.BAD),
    AuditAction.WITHDRAWN: ("Withdrawn", Tone.PEOPLE),
    AuditAction.DEFERRED: ("Deferred", Tone.PEOPLE),
    AuditAction.SIGNED_OFF: ("Signed off", Tone.GOOD),
    AuditAction.ATTESTED: ("Attested", Tone.QUIET),
    AuditAction.REVIEWED: ("Reviewed", Tone.QUIET),
}
_OF_RATIFICATIONS: Final = {RATIFIED: Tone.GOOD, REFUSED: Tone.BAD}
_OTHERS: Final = {
    AuditAction.VERIFIED: ("The verification passed", Tone.GOOD),
    AuditAction.ROLLED_BACK: ("Lockflight began to undo it", Tone.ROLLBACK),
    AuditAction.UNAUTHORIZED: ("Lockflight found a change by hand", Tone.DRIFT),
    AuditAction.STARTED: ("The activity was allowed to begin", Tone.BUSY),
    AuditAction.TICKET_UPDATED: ("The ticket was updated", Tone.QUIET),
    AuditAction.PREPARED: ("The artifact was built", Tone.QUIET),
    AuditAction.MEASURED: ("The metrics had a result", Tone.QUIET),
    AuditAction.ACCESS_GRANTED: ("Temporary access was granted", Tone.PEOPLE),
    AuditAction.ACCESS_ENDED: ("Temporary access ended", Tone.QUIET),
    AuditAction.GUARD_OPENED: ("The guard was opened", Tone.PEOPLE),
    AuditAction.GUARD_CLOSED: ("The guard was closed", Tone.QUIET),
    AuditAction.DESCRIBED: ("The request was recorded", Tone.QUIET),
    AuditAction.PRUNED: ("Old objects were copied to the archive, to be deleted", Tone.QUIET),
    AuditAction.LOSS_ACCEPTED: ("A loss in the archive was accepted", Tone.BAD),
    AuditAction.RELEASE_REJECTED: ("The release was marked as rejected", Tone.BAD),
}


@dataclass(frozen=True, slots=True)
class Event:
    """One audit record, as a line in the history of a change."""

    at: datetime
    record: str
    text: str
    tone: Tone
    detail: str = ""
    not_before: datetime | None = None


def event(record: AuditRecord, ratifications: Ratifications) -> Event:
    spec = record.spec
    match said := read(spec):
        case Unreadable():
            text, tone, detail = f"A record {spec.action} cannot be read", Tone.BAD, said.problem
        case Said():
            text, tone, detail = _decision(said, ratifications)
        case Applied():
            verb = "the rollback to" if said.action is Action.ROLLBACK else f"the {_noun(said)} of"
            what = f"{verb} {said.release_text} in {spec.stack}/{said.environment}"
            text, tone, detail = f"{name_in(record, said.creator)} started {what}", Tone.BUSY, said.stated_reason or ""
        case Verified() if said.adoption:
            text, tone, detail = f"It was adopted in {said.namespace}", Tone.GOOD, ""
        case Verified() if all(each.state != "Passed" for each in said.verification):
            text, tone, detail = "It was deployed, and no test has passed", Tone.QUIET, record_row(record, UTC)[4]
        case ChangeEnded():
            how = "expired" if said.phase == "Expired" else f"was {said.phase.lower()}"
            text, tone, detail = f"The change {how}", Tone.BAD if said.phase == "Rejected" else Tone.QUIET, ""
        case Finished():
            text, tone, detail = _end(said)
        case _:
            words = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", spec.action.value).capitalize()
            text, tone = _OTHERS.get(spec.action, (f"{words} by {spec.by}" if spec.by else words, Tone.QUIET))
            detail = record_row(record, UTC)[4]
    return Event(spec.instant, record.metadata.name, text, tone, detail, seen_in(spec).not_before)


def _decision(entry: Said, ratifications: Ratifications) -> tuple[str, Tone, str]:
    word, tone = _DECISIONS[entry.record.action]
    decision = Decided.of(entry.record)
    if ratifying := ratifications.word_for(entry.record):
        word, tone = ratifying, _OF_RATIFICATIONS.get(ratifying, Tone.PEOPLE)
    elif decision.no_delegation_from is not None:
        word, tone = VOID_WITHDRAWAL, Tone.QUIET
    elif decision.takes_back is not None:
        word = f"{word}, and a condition taken back,"
    elif decision.accepts_loss_of:
        word = f"Approved, and {describe_accepted(decision.accepts_loss_of)} accepted,"
    elif decision.confirms is not None:
        word = "Approved, and a condition confirmed,"
    elif entry.list == "signOffs" and entry.record.action is not AuditAction.SIGNED_OFF:
        word = f"Sign-off {word.lower()}"
    who = describe_approval(entry) if entry.role else str(entry.by)
    return describe_decision(word, who), tone, ": ".join(filter(None, entry.words))


def _noun(promotion: Applied | Finished) -> str:
    if promotion.is_uninstall_rollback:
        return "rollback"
    nouns = {Action.ROLLBACK: "rollback", Action.REMOVE: removal_noun(promotion.removal)}
    return "adoption" if promotion.adoption else nouns.get(promotion.action, "deployment")


def _end(end: Finished) -> tuple[str, Tone, str]:
    what, phase = f"The {_noun(end)} in {end.environment}", end.phase
    if phase is Phase.SUCCEEDED:
        return f"{what} succeeded", Tone.GOOD, ""
    how = phase.lower() if phase in (Phase.FAILED, Phase.EXPIRED) else f"was {describe_outcome(phase).lower()}"
    return f"{what} {how}", Tone.BAD, end.message or ""


def grounds(change: RecordedChange) -> list[Fact]:
    """Return the facts that allowed a deployment to start, such as its approvers, its evidence, and its plan."""
    start = Began.of(change.record.spec)
    reverted = ", for the deployment that it reverts" if start.is_back_out else ""
    evidence = list(_evidence(change.start)) if change.start else []
    found = [
        Fact("Approved by", ", ".join(change.approvers) + reverted if change.approvers else "No approval counted"),
        Fact("Skipped gates", ", ".join(start.skipped)),
        Fact("Evidence", evidence[0] if evidence else "", tuple(evidence[1:])),
        Fact("Plan", short(start.plan_digest) if start.plan_digest else ""),
    ]
    return [fact for fact in found if fact.text]


def _evidence(start: Applied) -> Iterator[str]:
    yield from (f"Git server: {describe_range(each)}" for each in start.reviews)
    results = [f"{each.type} {each.result.lower()}" for each in start.evidence]
    results += [f"{each.type} {each.result.lower()} (says {each.by})" for each in start.attested]
    if results:
        yield ", ".join(results)
    yield from map(describe_replacement, start.replaced_failures)
