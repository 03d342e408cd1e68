"""The audit records of one change in sentences: what happened, and why each start was allowed."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.failures import ReplacedFailure
from lockflight.api.removals import recorded_options
from lockflight.api.reviews import ReviewedRange
from lockflight.insight.population import RecordedChange, describe_approval
from lockflight.insight.ratifications import Ratifications
from lockflight.insight.views.audit import describe_outcome, record_row
from lockflight.insight.views.headline import Tone
from lockflight.insight.views.wording import Fact, short
from lockflight.policy.approvals.replaced import describe_replacement
from lockflight.policy.audit.deliveries import is_back_out, is_uninstall_rollback
from lockflight.policy.audit.events import name_in
from lockflight.policy.changes.ratifications import RATIFIED, REFUSED, VOID_WITHDRAWAL, describe_decision
from lockflight.policy.changes.removal_words import removal_noun
from lockflight.policy.source.messages import describe_range
from lockflight.policy.terms.rejections import describe_accepted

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
    """One record."""

    at: datetime
    record: str
    text: str
    tone: Tone
    detail: str = ""


def event(record: AuditRecord, ratifications: Ratifications) -> Event:
    """What a record says."""
    spec, checks = record.spec, record.spec.facts.get("verification") or ()
    if spec.action in _DECISIONS:
        text, tone, detail = _decision(record, ratifications)
    elif spec.action is AuditAction.APPLIED:
        text, tone, detail = _start(record), Tone.BUSY, spec.facts.get("statedReason", "")
    elif spec.action is AuditAction.VERIFIED and spec.facts.get("adoption"):
        text, tone, detail = f"It was adopted in {spec.facts.get('namespace')}", Tone.GOOD, ""
    elif spec.action is AuditAction.VERIFIED and all(each.get("state") != "Passed" for each in checks):
        text, tone, detail = "It was deployed, and no test has passed", Tone.QUIET, record_row(record, UTC)[4]
    elif spec.action is AuditAction.FINISHED:
        text, tone, detail = _end(record)
    else:
        words = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", spec.action.value).capitalize()
        text, tone = _OTHERS.get(spec.action, (f"{words} by {spec.by}" if spec.by else words, Tone.QUIET))
        detail = record_row(record, UTC)[4]
    return Event(spec.instant, record.metadata.name, text, tone, detail)


def _decision(record: AuditRecord, ratifications: Ratifications) -> tuple[str, Tone, str]:
    spec, facts = record.spec, record.spec.facts
    word, tone = _DECISIONS[spec.action]
    if ratifying := ratifications.word_for(spec):
        word, tone = ratifying, _OF_RATIFICATIONS.get(ratifying, Tone.PEOPLE)
    elif "noDelegationFrom" in facts:
        word, tone = VOID_WITHDRAWAL, Tone.QUIET
    elif "takesBack" in facts:
        word = f"{word}, and a condition taken back,"
    elif losses := facts.get("acceptsLossOf"):
        word = f"Approved, and {describe_accepted(losses)} accepted,"
    elif "confirms" in facts:
        word = "Approved, and a condition confirmed,"
    elif facts.get("list") == "signOffs" and spec.action is not AuditAction.SIGNED_OFF:
        word = f"Sign-off {word.lower()}"
    who = describe_approval({**facts, "by": spec.by}) if "role" in facts else str(spec.by)
    said = map(facts.get, ("step", "result", "outcome", "summary", "comment"))
    return describe_decision(word, who), tone, ": ".join(filter(None, said))


def _noun(record: AuditRecord) -> str:
    facts = record.spec.facts
    if is_uninstall_rollback(record.spec):
        return "rollback"
    nouns = {"Rollback": "rollback", "Remove": removal_noun(recorded_options(facts))}
    return "adoption" if facts.get("adoption") else nouns.get(facts.get("action", ""), "deployment")


def _start(record: AuditRecord) -> str:
    facts = record.spec.facts
    verb = "the rollback to" if facts.get("action") == "Rollback" else f"the {_noun(record)} of"
    what = f"{verb} {facts.get('application')} {facts.get('version')}"
    return f"{name_in(record, facts.get('creator'))} started {what} in {record.spec.stack}/{facts.get('environment')}"


def _end(record: AuditRecord) -> tuple[str, Tone, str]:
    facts = record.spec.facts
    phase = str(facts.get("phase"))
    if record.spec.subject.kind == "ChangeRequest":
        how = "expired" if phase == "Expired" else f"was {phase.lower()}"
        return f"The change {how}", Tone.BAD if phase == "Rejected" else Tone.QUIET, ""
    what = f"The {_noun(record)} in {facts.get('environment')}"
    if phase == "Succeeded":
        return f"{what} succeeded", Tone.GOOD, ""
    how = phase.lower() if phase in ("Failed", "Expired") else f"was {describe_outcome(phase).lower()}"
    return f"{what} {how}", Tone.BAD, facts.get("message", "")


def grounds(change: RecordedChange) -> list[Fact]:
    """What a start rested on."""
    facts = change.record.spec.facts
    skipped = (facts.get("authorization") or {}).get("skipped") or ()
    reverted = ", for the deployment that it reverts" if is_back_out(change.record.spec) else ""
    evidence = list(_evidence(change.record))
    found = [
        Fact("Approved by", ", ".join(change.approvers) + reverted if change.approvers else "No approval counted"),
        Fact("Skipped gates", ", ".join(skipped)),
        Fact("Evidence", evidence[0] if evidence else "", tuple(evidence[1:])),
        Fact("Plan", short(facts["planDigest"]) if facts.get("planDigest") else ""),
    ]
    return [fact for fact in found if fact.text]


def _evidence(start: AuditRecord) -> Iterator[str]:
    facts = start.spec.facts
    reviews = [ReviewedRange.model_validate(each, extra="ignore") for each in facts.get("reviews") or ()]
    yield from (f"Git server: {describe_range(each)}" for each in reviews)
    results = [f"{item.get('type')} {str(item.get('result')).lower()}" for item in facts.get("evidence") or ()]
    results += [
        f"{item.get('type')} {str(item.get('result')).lower()} (says {item.get('by')})"
        for item in facts.get("attested") or ()
    ]
    if results:
        yield ", ".join(results)
    for item in facts.get("replacedFailures") or ():
        yield describe_replacement(ReplacedFailure.model_validate(item, extra="ignore"))
