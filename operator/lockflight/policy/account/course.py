"""Who did what under a change, and when: from the build of its release to its review."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.history import EventType, StageResult
from lockflight.api.promotion import Promotion
from lockflight.policy.account.outcome import began_at, describe_use, use_result
from lockflight.policy.account.statements import Account
from lockflight.policy.account.way import describe_checks, describe_stage
from lockflight.policy.approvals.conditions import author_of, condition_of, remark_of
from lockflight.policy.audit.events import Event
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.changes.answers import answers_to
from lockflight.policy.changes.ratifications import RATIFIED, decision_words
from lockflight.policy.changes.stages import MISSING, PENDING, SIGN_OFF_MISSING, SIGN_OFF_VOID, SIGNED_OFF
from lockflight.policy.changes.tickets import relayed_from
from lockflight.policy.terms.rejections import describe_accepted

_LOCKFLIGHT: Final = "Lockflight"
_OUTSTANDING: Final = (PENDING, MISSING, SIGN_OFF_MISSING)
_ACCESS: Final = {AuditAction.ACCESS_GRANTED: "Access granted", AuditAction.ACCESS_ENDED: "Access ended"}
_HOLDS: Final = {AuditAction.PUT_ON_HOLD: "Release put on hold", AuditAction.RESUMED: "Hold of the release ended"}
_LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)

_Times = Mapping[tuple[str, str], datetime]
"""When people's entries were recorded, by the UID of their object and their key, such as ``signOffs/0``."""


@dataclass(frozen=True, slots=True)
class Act:
    """Something that a person, a pipeline, or the operator did."""

    what: str
    """Such as "Approved" or "Signed off in uat"."""
    who: str
    at: datetime | None
    """None if nobody has recorded the time."""
    role: str = ""
    terms: str = ""
    """What qualifies a decision, such as its condition."""
    comment: str = ""
    """Their own words, or the results."""
    index: int | None = None
    """For a decision on the change: its place in ``status.approvals``."""


def course_of(account: Account, promotions: Sequence[Promotion], records: Iterable[AuditRecordSpec]) -> list[Act]:
    """All acts in the order of time. One without a time follows the act to which it belongs.

    People's entries carry no time. ``records`` have that of submissions, holds, and temporary access, and together
    with the ``promotions`` that of sign-offs.
    """
    change, meta = account.change, account.change.metadata
    records = tuple(records)
    times = {(each.subject.uid, each.key): each.instant for each in records}
    signed_at = {
        (promotion.metadata.uid, f"{entry.by}/{entry.role}"): at
        for promotion in promotions
        for index, entry in enumerate(promotion.status.sign_offs)
        if entry.decision == "Approved" and (at := times.get((promotion.metadata.uid, f"signOffs/{index}")))
    }
    stages = {each.promotion_uid: each for each in account.stages}
    uses = {use.promotion_uid for use in change.status.used_by}
    acts = [
        act for each in account.stages if each.promotion_uid not in uses for act in _of_stage(change, each, signed_at)
    ]
    acts.append(
        Act("Raised", _LOCKFLIGHT if change.spec.unauthorized else meta.creator or "?", meta.creation_timestamp)
    )
    permits = (each.status.authorization for each in promotions if each.metadata.uid in uses)
    passed = (freeze for permit in permits if permit for freeze in permit.freezes)
    acts += decision_acts(change, times, {index: each.freeze for each in passed for index in each.overridden_by})
    for use in change.status.used_by:
        stage = stages.get(use.promotion_uid)
        who = _asked_by(stage) if stage is not None and stage.promotion else _asked_for_rollback(account, use.at)
        what = describe_use(change, use)
        acts.append(Act(f"{what[0].upper()}{what[1:]}", who, began_at(use, stage), comment=use_result(use, stage)))
        acts += _checks_of(change, stage, signed_at) if stage is not None else ()
    acts += review_acts(change)
    acts += (act for each in promotions if each.metadata.uid in stages for act in _objections(each, times))
    of_change = (each for each in records if each.subject.uid == meta.uid and each.action in _ACCESS)
    acts += (Act(_ACCESS[each.action], _LOCKFLIGHT, each.instant) for each in of_change)
    acts += (_hold_act(each) for each in holds_of(change, records))
    last, order = _LONG_AGO, []
    for act in acts:
        last = act.at or last
        order.append(last)
    return [act for _, act in sorted(zip(order, acts, strict=True), key=lambda pair: pair[0])]


def holds_of(change: ChangeRequest, records: Iterable[AuditRecordSpec]) -> list[AuditRecordSpec]:
    """The records of holds on the change's release, and of their ends, until the change has ended."""
    meta, records = change.metadata, tuple(records)
    has_ended = change.status.phase is not None and change.status.phase.ended
    until = max((each.instant for each in records if each.subject.uid == meta.uid), default=None) if has_ended else None
    stages = (change.status.history.stages if change.status.history else None) or ()
    # An earlier release may have had the same name.
    built_at = next((each.at for each in stages if each.environment is None), None) or _LONG_AGO
    release = ("Release", meta.namespace, change.spec.release)
    holds = (each for each in records if each.action in _HOLDS and built_at <= each.instant <= (until or each.instant))
    return [each for each in holds if (each.subject.kind, each.subject.namespace, each.subject.name) == release]


def _hold_act(record: AuditRecordSpec) -> Act:
    try:
        comment = Event.of(record).comment or ""
    except UnreadableRecordError as error:
        comment = str(error)
    return Act(_HOLDS[record.action], record.by or "?", record.instant, comment=comment)


def _asked_by(stage: StageResult) -> str:
    return stage.by or f"{_LOCKFLIGHT}, automatically"


def _asked_for_rollback(account: Account, started_at: datetime) -> str:
    """A rollback deploys another release, so only the history knows of it."""
    events = (concern.event for concern in account.story.concerns if not concern.event.predecessor)
    rollback = next((each for each in events if each.promotion and each.at and each.at >= started_at), None)
    if rollback is not None and rollback.automatic:
        return f"{_LOCKFLIGHT}, automatically"
    return rollback.by if rollback is not None and rollback.by else "see the audit trail"


def _named(change: ChangeRequest, stage: StageResult, what: str) -> str:
    return f"{what} ({stage.stack}/{stage.release})" if change.spec.releases else what


def _of_stage(change: ChangeRequest, stage: StageResult, signed_at: _Times) -> Iterator[Act]:
    if stage.environment is None:
        own = [each for each in stage.checks if (each.by, each.at) == (stage.by, stage.at)]
        comment = ": ".join(filter(None, (stage.release, describe_checks(own, with_names=False))))
        yield Act(_named(change, stage, "Built"), stage.by or "?", stage.at, comment=comment)
        for each in (each for each in stage.checks if each not in own and each.result not in _OUTSTANDING):
            comment = describe_checks([each], with_names=False)
            yield Act(_named(change, stage, "Evidence"), each.by or _LOCKFLIGHT, each.at, comment=comment)
        return
    if all(each.result in (SIGNED_OFF, SIGN_OFF_VOID, *_OUTSTANDING) for each in stage.checks):
        who = _asked_by(stage) if stage.promotion else "?"
        what = "Another deployment to" if stage.environment in change.spec.environments else "Deployment to"
        yield Act(
            _named(change, stage, f"{what} {stage.environment}"),
            who,
            stage.at,
            comment="" if stage.checks else describe_stage(stage),
        )
    yield from _checks_of(change, stage, signed_at)


def _checks_of(change: ChangeRequest, stage: StageResult, signed_at: _Times) -> Iterator[Act]:
    """One act for all of its tests, at the time of the last result, and one for each sign-off."""
    sign_offs = [each for each in stage.checks if each.result in (SIGNED_OFF, SIGN_OFF_VOID)]
    # What is still to come is nobody's act.
    if tests := [each for each in stage.checks if each not in sign_offs and each.result not in _OUTSTANDING]:
        reporters = list(dict.fromkeys(each.by or _LOCKFLIGHT for each in tests))
        results = describe_checks(tests, stage.more_checks, with_names=bool(reporters[1:]))
        at = max((each.at for each in tests if each.at), default=None)
        yield Act(_named(change, stage, f"Tested in {stage.environment}"), ", ".join(reporters), at, comment=results)
    # The promotion ends with its last sign-off, so the time of the only one is known.
    only_time = stage.finished_at if len(sign_offs) == 1 and stage.result == "Passed" else None
    for each in sign_offs:
        at = signed_at.get((stage.promotion_uid or "", f"{each.by}/{each.name}"), only_time)
        terms = "does not count" if each.result == SIGN_OFF_VOID else ""
        what = _named(change, stage, f"Signed off in {stage.environment}")
        yield Act(what, each.by or "?", at, each.name, terms, each.comment or "")


def _objections(promotion: Promotion, times: _Times) -> Iterator[Act]:
    """The sign-offs that were rejected, deferred, or withdrawn."""
    for index, entry in enumerate(promotion.status.sign_offs):
        if entry.decision != "Approved":
            what = f"Sign-off {entry.choice.lower()} in {promotion.spec.environment_ref.name}"
            at = times.get((promotion.metadata.uid, f"signOffs/{index}"))
            yield Act(what, entry.by or "?", at, entry.role, comment=entry.comment or "")


def decision_acts(
    change: ChangeRequest, times: _Times | None = None, overridden: Mapping[int, str] | None = None
) -> Iterator[Act]:
    """Who has submitted it, and each decision on it with its answers, in the order in which they were written.

    ``overridden`` has the freeze that an approval has let it pass, by the index of the approval.
    """
    status, uid, times = change.status, change.metadata.uid, times or {}
    submitted_at = {id(each): times.get((uid, f"submissions/{n}")) for n, each in enumerate(status.submissions)}
    for each in (each for each in status.submissions if not each.answers):
        yield Act("Submitted", each.by or "?", submitted_at[id(each)], each.role, comment=each.comment or "")
    seen_at = {each.index: each.at for each in status.observed}
    for index, (entry, word) in enumerate(zip(status.attributed_approvals, decision_words(change), strict=True)):
        terms = ", ".join(dict.fromkeys(_terms(change, index, word, (overridden or {}).get(index))))
        yield Act(word, _decider(change, entry), seen_at.get(index), entry.role, terms, remark_of(entry) or "", index)
        for answer in answers_to(change, index):
            yield Act("Answered", answer.by or "?", submitted_at[id(answer)], comment=answer.comment or "")
    for pause in status.inherited_pauses or ():
        what, noun = ("Hold ended", "hold") if pause.type is EventType.HELD else ("Answered", f"deferral of {pause.by}")
        for answer in answers_to(change, pause.number):
            terms = f"for the {noun} in change {pause.change}"
            yield Act(what, answer.by or "?", submitted_at[id(answer)], terms=terms, comment=answer.comment or "")


def _decider(change: ChangeRequest, entry: Approval) -> str:
    if source := relayed_from(change, entry):
        return f"{entry.on_behalf_of}, {source}"
    return f"{entry.by or '?'} for {entry.on_behalf_of}" if entry.on_behalf_of else entry.by or "?"


def _terms(change: ChangeRequest, index: int, word: str, overridden: str | None) -> Iterator[str]:
    status, entry = change.status, change.status.approvals[index]
    if condition := condition_of(entry):
        yield f'under the condition "{condition}"'
    earlier = (status.approvals[each] for each in entry.confirms or () if 0 <= each < index)
    yield from (f"confirming the condition of {each.on_behalf_of or each.by}" for each in earlier)
    for each in status.approval_conditions or ():
        if each.change and each.index in (entry.confirms or ()):
            yield f"confirming the condition of {author_of(each)}"
        if each.taken_back_by and each.index in (entry.takes_back or ()):
            yield f'taking back the condition "{each.text}"'
    if entry.accepts_loss_of:
        yield f"accepting {describe_accepted(entry.accepts_loss_of)}"
    counted = {each for use in status.used_by for each in use.approvals or ()}
    if overridden is not None:
        yield f"{'before the start, and also ' * (word == RATIFIED)}permitting the exception from freeze {overridden}"
    # A use does not list the approvals that only overrode a freeze.
    elif word == "Approved" and counted and index not in counted and not any(use.freezes for use in status.used_by):
        is_outdated = (entry.generation, entry.plan_digest) != (change.metadata.generation, status.plan_digest)
        yield f"{'for an earlier version, and so ' * is_outdated}not among the approvals that started it"


def review_acts(change: ChangeRequest) -> Iterator[Act]:
    """Each review, with what it accepts."""
    seen_at = {each.index: each.at for each in change.status.observed_reviews}
    for index, review in enumerate(change.status.review):
        terms = [f"with the outcome {review.outcome.value}"]
        # A review may accept a gate that was never skipped, or that was made up for before.
        at = seen_at.get(index)
        owed = {each.gate for each in change.status.debts if not (at and each.settled_at and each.settled_at < at)}
        accepted = ", ".join(gate for gate in review.accepts if gate in owed)
        terms += [f"accepting permanently that it skipped {accepted}"] if accepted else []
        terms += ["asking to revert it"] if review.revert_drift else []
        yield Act("Reviewed", review.by or "?", at, review.role, ", ".join(terms), review.summary)
