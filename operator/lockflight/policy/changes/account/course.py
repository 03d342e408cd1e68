"""Builds the timeline of a change for auditors: who did what and when, from the build of its release to its review.

Each line is an ``Act``, such as "Signed off in uat" by quinn. The acts come from the change's status, its promotions,
and the audit trail. A "stage" is the build or one deployment of the release, and a "use" is a promotion under this
change.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import islice
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangePhase, ChangeRequest, Use
from lockflight.api.common import LONG_AGO
from lockflight.api.history import ChangeHistory, FormerCoverage, StageResult
from lockflight.api.promotion import Promotion
from lockflight.policy.audit.events import LOCKFLIGHT, Applied, ChangeEnded, Described, Event, RulesChanged, Said
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.rule_edits import json_differences
from lockflight.policy.changes.account.decisions import REPLACED, Act, End, Seen, decision_acts, review_acts
from lockflight.policy.changes.account.outcome import began_at, describe_use, use_result
from lockflight.policy.changes.account.statements import Account
from lockflight.policy.changes.account.way import describe_checks, describe_stage, stage_label
from lockflight.policy.changes.background.stages import MISSING, PENDING, SIGN_OFF_MISSING, SIGN_OFF_VOID, SIGNED_OFF
from lockflight.policy.changes.revisions import covers_on_record
from lockflight.policy.common.pointers import pointer_segments
from lockflight.policy.releases.groups import ended_at
from lockflight.policy.rules.edits import editor_since

_OUTSTANDING: Final = (PENDING, MISSING, SIGN_OFF_MISSING)
_OF_OPERATOR: Final = {
    AuditAction.ACCESS_GRANTED: "Access granted",
    AuditAction.ACCESS_ENDED: "Access ended",
    AuditAction.STARTED: "Allowed to begin",
}
HOLDS: Final = {AuditAction.PUT_ON_HOLD: "Release put on hold", AuditAction.RESUMED: "Hold of the release ended"}
_SIGN_OFFS: Final = {
    AuditAction.SIGNED_OFF: "Approved",
    AuditAction.REFUSED: "Rejected",
    AuditAction.WITHDRAWN: "Withdrawn",
    AuditAction.DEFERRED: "Deferred",
}

_SignOffs = Mapping[str, Sequence[Act]]
"""By the UID of their promotion, oldest first. Each is called by its choice."""


def course_of(account: Account, promotions: Sequence[Promotion], records: Iterable[AuditRecordSpec]) -> list[Act]:
    """Return all acts under a change in the order of time. One without a time follows the act to which it belongs.

    Only ``records`` have the edits, holds, and temporary access, and the times of submissions and sign-offs.
    """
    change, meta = account.change, account.change.metadata
    records = tuple(records)
    own = [each for each in records if each.subject.uid == meta.uid]
    stages = {each.promotion_uid: each for each in account.stages}
    uses = {use.promotion_uid for use in change.status.used_by}
    sign_offs = _sign_offs(promotions, (each for each in records if each.subject.uid in stages))
    acts = [
        act for each in account.stages if each.promotion_uid not in uses for act in _of_stage(change, each, sign_offs)
    ]
    # The operator itself raises the change that records an unauthorized modification.
    creator = LOCKFLIGHT if change.spec.unauthorized else meta.creator or "?"
    acts.append(Act("Raised", creator, _seen(meta.creation_timestamp)))
    # Only the authorization of a start says which approvals overrode a freeze. Its record outlasts the promotion.
    permits = [each.status.authorization for each in promotions if each.metadata.uid in uses]
    permits += (start.authorization for each in records if each.subject.uid in uses and (start := Applied.at(each)))
    passed = (freeze for permit in permits if permit for freeze in permit.freezes)
    submitted = {Said.of(each).index or 0: seen_in(each) for each in own if each.action is AuditAction.SUBMITTED}
    acts += decision_acts(change, submitted, {index: each.freeze for each in passed for index in each.overridden_by})
    acts += edits_of(change, records)
    for use in change.status.used_by:
        stage = stages.get(use.promotion_uid)
        who = _asked_by(stage) if stage is not None and stage.promotion else _asked_for_rollback(account, use)
        what, result = describe_use(change, use), End(use_result(use, stage), None, is_use=True)
        acts.append(Act(f"{what[0].upper()}{what[1:]}", who, Seen(began_at(use, stage)), ends=(result,)))
        acts += _checks_of(change, stage, sign_offs) if stage is not None else ()
    acts += review_acts(change)
    acts += (act for stage in account.stages for act in _objections(stage, sign_offs))
    acts += (Act(_OF_OPERATOR[each.action], LOCKFLIGHT, seen_in(each)) for each in own if each.action in _OF_OPERATOR)
    for end in filter(None, map(ChangeEnded.at, own)):
        # No person has decided on these ends, so no other act tells of them.
        if end.phase == ChangePhase.EXPIRED or (end.phase == ChangePhase.CANCELED and change.spec.cancel is None):
            acts.append(Act(f"Ended as {end.phase}", LOCKFLIGHT, seen_in(end.record), comment=end.message or ""))
    last, order = LONG_AGO, []
    for act in acts:
        last = act.seen.at if act.seen else last
        order.append(last)
    return [act for _, act in sorted(zip(order, acts, strict=True), key=lambda pair: pair[0])]


def seen_in(record: AuditRecordSpec) -> Seen:
    """Return when the operator saw the event that an audit record describes."""
    event = Event.of(record)
    return Seen(event.ended_at or record.instant, event.not_before)


def _seen(at: datetime | None) -> Seen | None:
    return Seen(at) if at else None


def edits_of(change: ChangeRequest, records: Sequence[AuditRecordSpec]) -> list[Act]:
    """Return the holds on the change's release and train, and the change's own edits, holds, and cancellation."""
    of_release = [_hold_act(each) for each in holds_of(change, records)]
    own = list(_edit_acts(descriptions_of(change, records) if change.metadata.generation > 1 else ()))
    return [
        *_with_ends(of_release, HOLDS[AuditAction.PUT_ON_HOLD], HOLDS[AuditAction.RESUMED]),
        *_with_ends(own, "Put on hold", "Hold ended"),
        *_train_holds(change, records),
    ]


def _train_holds(change: ChangeRequest, records: Iterable[AuditRecordSpec]) -> Iterator[Act]:
    """Yield the holds of trains in the change's history. Each is a FreezeWindow, whose records say who ended it."""
    held = {(each.train, each.by) for each in (change.status.history or ChangeHistory()).events if each.train}
    versions = defaultdict[str, list[RulesChanged]](list)
    for record in (each for each in records if held and each.subject.kind == "FreezeWindow"):
        versions[record.subject.uid] += filter(None, [RulesChanged.at(record)])
    for first, *later in filter(None, versions.values()):
        train, applications = (first.spec.get("train") or {}).get("name"), first.spec.get("applications")
        if (train, first.record.by) in held:
            ends = [
                End(f"ended by {e.record.by or '?'}", seen_in(e.record)) for e in later if e.deleted or "lift" in e.spec
            ]
            what = f"Train {train} put on hold{f' for {", ".join(applications)}' if applications else ''}"
            reason = first.spec.get("reason", "")
            yield Act(what, first.record.by or "?", seen_in(first.record), comment=reason, ends=tuple(ends[:1]))


def _with_ends(acts: Sequence[Act], hold: str, end: str) -> Iterator[Act]:
    """Yield the acts, giving each one called ``hold`` the next act called ``end`` as its end."""
    for index, act in enumerate(acts):
        ends = (End(f"ended by {each.who}", each.seen) for each in acts[index:] if each.what == end)
        yield replace(act, ends=tuple(islice(ends, 1))) if act.what == hold else act


def descriptions_of(change: ChangeRequest, records: Iterable[AuditRecordSpec]) -> Iterator[tuple[ChangeRequest, Seen]]:
    """Yield each version of the change that a readable audit record Described has, oldest first."""
    for each in records:
        if each.action is AuditAction.DESCRIBED and each.subject.uid == change.metadata.uid:
            with suppress(UnreadableRecordError):
                yield Described.of(each).change_request, seen_in(each)


def _edit_acts(versions: Iterable[tuple[ChangeRequest, Seen]]) -> Iterator[Act]:
    """Yield what each recorded version has changed. For the first version, only a hold or a cancellation is known."""
    before: ChangeRequest | None = None
    since: datetime | None = None
    for change, recorded in versions:
        meta, spec = change.metadata, change.spec
        old = before.spec if before else spec.with_fields(hold=None, cancel=None)
        generation, editors = (before.metadata.generation, before.metadata.editors) if before else (1, frozenset())
        # The API server does not list the creator among the editors, so the creator is always a possible one.
        who = editor_since(meta, generation, editors) or _one_of([*filter(None, [meta.creator]), *sorted(meta.editors)])
        # A version that waits for its submission is not recorded, so the edit can be older than this record.
        has_waited = any(each.generation == meta.generation and not each.answers for each in change.status.submissions)
        is_prompt = meta.generation <= generation + 1 and not has_waited
        seen = recorded if is_prompt else Seen(recorded.at, since or meta.creation_timestamp)
        paths = (pointer_segments(each["path"]) for each in json_differences(old.dump(), spec.dump()))
        if fields := [".".join(each) for each in paths if each[0] not in ("hold", "cancel")]:
            yield Act("Edited", who, seen, comment=", ".join(fields))
        if spec.hold != old.hold:
            yield Act("Put on hold", who, seen, comment=spec.hold.reason) if spec.hold else Act("Hold ended", who, seen)
        if spec.cancel is not None and old.cancel is None:
            yield Act("Canceled", who, seen, comment=spec.cancel.reason)
        before, since = change, recorded.at


def _one_of(people: Sequence[str]) -> str:
    return f"one of {', '.join(people)}" if people[1:] else next(iter(people), "?")


def holds_of(change: ChangeRequest, records: Iterable[AuditRecordSpec]) -> list[AuditRecordSpec]:
    """The records of holds on the change's release, and of their ends, until the change has ended."""
    stages = (change.status.history.stages if change.status.history else None) or ()
    # An earlier release may have had the same name.
    built_at = next((each.at for each in stages if each.environment is None), None) or LONG_AGO
    release, until = ("Release", change.metadata.namespace, change.spec.release), ended_at(change)
    holds = (each for each in records if each.action in HOLDS and built_at <= each.instant <= (until or each.instant))
    return [each for each in holds if (each.subject.kind, each.subject.namespace, each.subject.name) == release]


def _hold_act(record: AuditRecordSpec) -> Act:
    event = Event.of(record)
    try:
        return Act(
            HOLDS[record.action], record.by or _one_of(event.one_of), seen_in(record), comment=event.comment or ""
        )
    except UnreadableRecordError as error:
        return Act(HOLDS[record.action], record.by or "?", Seen(record.instant), comment=str(error))


def _sign_offs(promotions: Iterable[Promotion], records: Iterable[AuditRecordSpec]) -> _SignOffs:
    """Collect the sign-offs from promotions and from audit records. Only the records have their times."""
    found = defaultdict[str, dict[int, Act]](dict)
    for promotion in promotions:
        for index, entry in enumerate(promotion.status.sign_offs):
            act = Act(entry.choice, entry.by or "?", None, entry.role, comment=entry.comment or "")
            found[promotion.metadata.uid][index] = act
    for record in (each for each in records if each.action in _SIGN_OFFS):
        said = Said.of(record)
        act = Act(_SIGN_OFFS[record.action], record.by or "?", seen_in(record), said.role, comment=said.comment or "")
        found[record.subject.uid][said.index or 0] = act
    return {uid: [act for _, act in sorted(acts.items())] for uid, acts in found.items()}


def _asked_by(stage: StageResult) -> str:
    return stage.by or f"{LOCKFLIGHT}, automatically"


def _asked_for_rollback(account: Account, use: Use) -> str:
    """Return who ordered a rollback. It deploys another release, so only the change's history knows that."""
    events = (concern.event for concern in account.story.concerns if not concern.event.predecessor)
    there = (each for each in events if use.environment in (each.environment, f"{each.stack}/{each.environment}"))
    rollback = next((each for each in there if each.promotion and each.at and each.at >= use.at), None)
    if rollback is not None and rollback.automatic:
        return f"{LOCKFLIGHT}, automatically"
    return rollback.by if rollback is not None and rollback.by else "see the audit trail"


def _of_stage(change: ChangeRequest, stage: StageResult, sign_offs: _SignOffs) -> Iterator[Act]:
    if stage.environment is None:
        own = [each for each in stage.checks if (each.by, each.at) == (stage.by, stage.at)]
        comment = ": ".join(filter(None, (stage.release, describe_checks(own, with_names=False))))
        yield Act(stage_label(change, stage, "Built"), stage.by or "?", _seen(stage.at), comment=comment)
        for each in (each for each in stage.checks if each not in own and each.result not in _OUTSTANDING):
            comment = describe_checks([each], with_names=False)
            yield Act(stage_label(change, stage, "Evidence"), each.by or LOCKFLIGHT, _seen(each.at), comment=comment)
        return
    who = _asked_by(stage) if stage.promotion else "?"
    what = "Another deployment to" if stage.environment in change.spec.environments else "Deployment to"
    ends = () if stage.checks and stage.result != "NotPassed" else (End(describe_stage(stage), None, is_use=True),)
    yield Act(stage_label(change, stage, f"{what} {stage.environment}"), who, _seen(stage.at), ends=ends)
    yield from _checks_of(change, stage, sign_offs)


def _checks_of(change: ChangeRequest, stage: StageResult, sign_offs: _SignOffs) -> Iterator[Act]:
    """One act for each test, and for each sign-off."""
    signed = [each for each in stage.checks if each.result in (SIGNED_OFF, SIGN_OFF_VOID)]
    # What is still to come is nobody's act.
    for each in (each for each in stage.checks if each not in signed and each.result not in _OUTSTANDING):
        what, result = (
            stage_label(change, stage, f"Tested in {stage.environment}"),
            describe_checks([each], with_names=False),
        )
        yield Act(what, each.by or LOCKFLIGHT, _seen(each.at), comment=result)
    what, entries = (
        stage_label(change, stage, f"Signed off in {stage.environment}"),
        sign_offs.get(stage.promotion_uid or ""),
    )
    if entries is None:
        entries = [Act("Approved", each.by or "?", None, each.name, comment=each.comment or "") for each in signed]
    # The promotion ends with its last sign-off, so the time of the only one is known.
    only_time = _seen(stage.finished_at) if len(entries) == 1 and stage.result == "Passed" else None
    void = {(each.by, each.name) for each in signed if each.result == SIGN_OFF_VOID}
    for index, act in ((index, act) for index, act in enumerate(entries) if act.what == "Approved"):
        later = (each for each in entries[index + 1 :] if (each.who, each.role) == (act.who, act.role))
        ends = [
            End(f"withdrawn by {each.who}" if each.what == "Withdrawn" else REPLACED, each.seen)
            for each in islice(later, 1)
        ]
        ends = ends or [End("does not count", None)] * ((act.who, act.role) in void)
        yield replace(act, what=what, seen=act.seen or only_time, ends=tuple(ends))


def _objections(stage: StageResult, sign_offs: _SignOffs) -> Iterator[Act]:
    """The sign-offs that were rejected, deferred, or withdrawn."""
    for act in sign_offs.get(stage.promotion_uid or "", ()):
        if act.what != "Approved":
            yield replace(act, what=f"Sign-off {act.what.lower()} in {stage.environment}")


def with_recorded_covers(change: ChangeRequest, records: Iterable[AuditRecordSpec]) -> ChangeRequest:
    """Return the change with the releases that it covered at its last decision, if only audit records have those."""
    decisions = len(change.status.approvals)
    if not decisions or covers_on_record(change):
        return change
    then = next((each for each, _ in descriptions_of(change, records) if len(each.status.approvals) == decisions), None)
    if then is None:
        return change
    former = FormerCoverage(decisions=decisions, covers=then.status.covers)
    history = (change.status.history or ChangeHistory()).with_fields(former_covers=(former,))
    return change.with_fields(status=change.status.with_fields(history=history))
