"""Collects the history of a change: what people decided about its releases, and what went wrong with them.

The operator stores it in ``status.history``, so that whoever can read the change sees all of it, also after the objects
in which it happened were deleted. The decisions on the change itself are not stored twice: see ``decision_events``.

The history is not part of the plan digest, or every sign-off would void approvals and replace the ticket. The hold of a
whole train is shown, but needs no discussion. Otherwise, the CAB would have to approve each of its changes separately.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import FAR_AHEAD, StatedReason, grouped
from lockflight.api.history import MAX_EVENTS, ChangeHistory, EventType, HistoryEvent, StageResult
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.tickets import TicketApproval
from lockflight.policy.approvals.conditions import condition_of, state_of_condition
from lockflight.policy.audit.events import Decided, Event
from lockflight.policy.changes.background.stages import failed_tests, for_status, stages_of, standing_sign_offs
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.releases.routes.status import places_behind

_MAX_NAME: Final = 253
_HOLDS: Final = (EventType.HELD, EventType.TRAIN_HELD)
_MAY_END: Final = (EventType.HELD, EventType.CONDITION)
_DECISIONS: Final = {"Rejected": EventType.REJECTED, "Deferred": EventType.DEFERRED}
_SIGN_OFFS: Final = {
    "Approved": EventType.SIGNED_OFF,
    "Rejected": EventType.SIGN_OFF_REJECTED,
    "Deferred": EventType.SIGN_OFF_DEFERRED,
    "Withdrawn": EventType.SIGN_OFF_WITHDRAWN,
}
_FAILURES: Final = {
    Phase.FAILED: EventType.FAILED,
    Phase.ROLLED_BACK: EventType.BACKED_OUT,
    Phase.ABORTED: EventType.ABORTED,
}

ReleaseName = tuple[str, str]
"""Stack and name."""


def releases_of(change: ChangeRequest) -> list[ReleaseName]:
    """The releases that a change deploys or removes."""
    if change.spec.release:
        return [(change.metadata.namespace, change.spec.release)]
    return [(each.stack, each.name) for each in change.spec.releases or ()]


def subjects_of(change: ChangeRequest) -> list[tuple[str, ...]]:
    """Return keys for what a change asks for. Changes with a key in common appear in each other's history."""
    activity = change.spec.activity
    if activity is not None:
        return [(change.metadata.namespace, activity.kind.value, *activity.description.casefold().split())]
    return [(*name, change.spec.action or "Deploy") for name in releases_of(change)]


def replaced_by_change(change: ChangeRequest, release: Release | None) -> list[str]:
    """The releases that a late fix replaces under this change: the one that it names, and so on to the candidate."""
    wanted = change.spec.replaces
    places = (places_behind(release, wanted, {}) if release else (wanted,)) if wanted else ()
    return [each.release for each in places]


class BackgroundIndex:
    """An index of changes, promotions, and releases, which is built once for any number of histories."""

    def __init__(
        self, changes: Iterable[ChangeRequest], promotions: Iterable[Promotion], releases: Iterable[Release]
    ) -> None:
        changes, promotions = tuple(changes), tuple(promotions)
        self._releases = {(each.metadata.namespace, each.metadata.name): each for each in releases}
        self._outcomes = Outcomes((*changes, *promotions, *self._releases.values()))
        self._changes = defaultdict[tuple[str, ...], list[ChangeRequest]](list)
        for change in filter(_has_something_to_tell, changes):
            for subject in subjects_of(change):
                self._changes[subject].append(change)
        self._promotions = grouped(promotions, lambda each: (each.metadata.namespace, each.spec.release_ref.name))

    def history(
        self,
        change: ChangeRequest,
        recorded: Iterable[HistoryEvent] = (),
        current: Iterable[HistoryEvent] = (),
        now: datetime | None = None,
    ) -> ChangeHistory:
        """The history of a change. ``recorded`` is what the audit trail adds, ``current`` what other objects do."""
        related = (other for subject in subjects_of(change) for other in self._changes.get(subject, ()))
        others = {other.metadata.uid: other for other in related if other.metadata.uid != change.metadata.uid}
        recorded, events = list(recorded), [*_holds(change), *current]
        for other in others.values():
            events += (*decision_events(other), *bad_reviews(other), *_holds(other))
        for name in releases_of(change):
            events += self._of_release(name, removes=change.spec.removes)
        release = self._releases.get((change.metadata.namespace, change.spec.release))
        for replaced in replaced_by_change(change, release):
            # A late fix ends the candidate's change, so its approvers have to take over what that was waiting for.
            for each in self._changes.get((change.metadata.namespace, replaced, "Deploy"), ()):
                events += (event for event in decision_events(each) if event.type is not EventType.REJECTED)
                events += (event.with_fields(predecessor=True) for event in _holds(each))
        standing, changes = set(map(_identity, (*recorded, *events))), (change, *others.values())
        remembered = (
            each.with_fields(
                ended=(_identity(each) not in standing and self._can_tell_end(each, changes)) or each.ended
            )
            for each in _remembered(change, others.values())
        )
        own = set(map(_identity, decision_events(change)))
        # If several sources report one event, the last of these three wins.
        accounts = (*recorded, *remembered, *events)
        distinct = {identity: event for event in accounts if (identity := _identity(event)) not in own}
        history = _limited(_without_vague(list(distinct.values())))
        return history.with_fields(
            together=change.spec.together or None, stages=self._stages(change, now), train=_train(change)
        )

    def _stages(self, change: ChangeRequest, now: datetime | None) -> tuple[StageResult, ...] | None:
        names = releases_of(change)
        releases = [self._releases[name] for name in names if name in self._releases]
        promotions = [each for name in names for each in self._promotions.get(name, ())]
        return for_status(stages_of(change, releases, promotions, now)) or None

    def _can_tell_end(self, event: HistoryEvent, changes: Iterable[ChangeRequest]) -> bool:
        """Whether the event is a hold in an object that still exists. Deleting the object does not end a hold."""
        if event.type not in _HOLDS:
            return False
        if event.change is not None:
            return any(each.metadata.name == event.change for each in changes)
        return (event.stack or "", event.release or "") in self._releases

    def _of_release(self, name: ReleaseName, *, removes: bool) -> Iterator[HistoryEvent]:
        release = self._releases.get(name)
        promotions = [each for each in self._promotions.get(name, ()) if (each.spec.action is Action.REMOVE) == removes]
        for promotion in promotions:
            yield from promotion_events(promotion, release)
        if removes:
            return
        if release is not None and release.hold is not None:
            yield hold_event(release, release.hold)
        environments = [each.spec.environment_ref.name for each in promotions]
        environments += (
            deployment_record.name for deployment_record in (release.status.environments if release else ())
        )
        for environment in dict.fromkeys(environments):
            yield from self._rollbacks(name, environment)

    def _rollbacks(self, name: ReleaseName, environment: str) -> Iterator[HistoryEvent]:
        """Yield how other promotions took the release back. Its own back-out is among its failures."""
        for outcome in self._outcomes.setbacks(*name, environment):
            if outcome.ended_by is not None and outcome.ended_by is not outcome.promotion:
                yield rollback_event(name[0], outcome, outcome.ended_by)


def _train(change: ChangeRequest) -> str | None:
    """Return the name of the change's train.

    ``status.train`` is gone after a use or an end, so the history keeps it.
    """
    status = change.status
    if status.train is not None:
        return status.train.name
    is_over = bool(status.used_by) or status.has_ended
    return status.history.train if status.history and is_over else None


def stamped(user: str | None) -> str | None:
    """Cut a user name from an annotation to the length that a status allows."""
    return user[:_MAX_NAME] if user else None


def hold_event(release: Release, hold: StatedReason) -> HistoryEvent:
    meta = release.metadata
    by = stamped(meta.last_editor) if release.spec.hold else None
    return HistoryEvent(type=EventType.HELD, stack=meta.namespace, release=meta.name, by=by, comment=hold.reason)


# Events in a change


def decision_events(change: ChangeRequest) -> list[HistoryEvent]:
    """The rejections, deferrals, and conditions in a change, oldest first."""
    status, events = change.status, []
    seen_at = {each.index: each.at for each in status.observed}
    for index, entry in status.decisions.items():
        condition = condition_of(entry)
        state = state_of_condition(change, index) if condition else None
        event_type = EventType.CONDITION if condition else _DECISIONS.get(entry.choice)
        if event_type is not None:
            event = event_in_change(change, event_type).with_fields(
                at=seen_at.get(index),
                by=entry.decider or None,
                deputy=entry.deputy,
                role=entry.role,
                comment=condition or entry.comment,
                plan_digest=entry.plan_digest,
                confirmed_by=state.confirmed_by if state else None,
                ended=True if state and state.taken_back_by else None,
            )
            events.append(event)
    for ticket in status.tickets:
        if ticket.reading is not None and ticket.reading.approval is TicketApproval.REJECTED:
            rejection = event_in_change(change, EventType.REJECTED)
            events.append(rejection.with_fields(at=ticket.reading.at, plan_digest=ticket.plan_digest))
    return _without_vague(events)


def _has_something_to_tell(change: ChangeRequest) -> bool:
    """Whether the change has events for other histories. Most do not, and need not be compared in pairs."""
    return any((*decision_events(change), *bad_reviews(change), *_holds(change), *_lasting(change)))


def event_in_change(change: ChangeRequest, event_type: EventType) -> HistoryEvent:
    """An event of that type in the change, without details."""
    stack = None if change.spec.releases else change.metadata.namespace
    return HistoryEvent(type=event_type, stack=stack, release=change.spec.release or None, change=change.metadata.name)


def bad_reviews(change: ChangeRequest) -> Iterator[HistoryEvent]:
    """Yield the change's reviews with any outcome but success."""
    seen_at = {each.index: each.at for each in change.status.observed_reviews}
    for index, review in enumerate(change.status.review):
        if review.outcome is not ReviewOutcome.SUCCESSFUL:
            yield event_in_change(change, EventType.REVIEWED).with_fields(
                at=seen_at.get(index),
                by=review.by,
                role=review.role,
                comment=review.summary,
                outcome=review.outcome.value,
            )


def _holds(change: ChangeRequest) -> Iterator[HistoryEvent]:
    if change.spec.hold is not None:
        yield event_in_change(change, EventType.HELD).with_fields(comment=change.spec.hold.reason)


def _lasting(change: ChangeRequest) -> list[HistoryEvent]:
    """Return the change's stored events without sign-offs, which only count while their promotion says so."""
    history = change.status.history
    return [event for event in history.events if event.type is not EventType.SIGNED_OFF] if history else []


def _remembered(change: ChangeRequest, others: Iterable[ChangeRequest]) -> Iterator[HistoryEvent]:
    """Yield the events that this change and others have stored about its releases. Their sources may be deleted."""
    releases = {*releases_of(change), (change.metadata.namespace, None)}
    for other in others:
        of_releases = (event for event in _lasting(other) if (event.stack, event.release) in releases)
        yield from (event for event in of_releases if event.type is not EventType.TRAIN_HELD)
    group = change.spec.together or ()
    for each in _lasting(change):
        is_back_in_group = each.type is EventType.LEFT_GROUP and each.release in group
        # Until the change is used, an earlier release's holds and conditions are read anew, because they may end.
        is_read_anew = each.predecessor and each.type in _MAY_END and not change.status.used_by
        if not (is_back_in_group or is_read_anew):
            yield each


# Events in a promotion


def promotion_events(promotion: Promotion, release: Release | None) -> Iterator[HistoryEvent]:
    """Yield the failures and the sign-offs of a promotion."""
    yield from _failures(promotion)
    yield from _sign_offs(promotion, release)


def rollback_event(stack: str, outcome: Outcome, ended_by: Promotion) -> HistoryEvent:
    """Return the event that another promotion, ``ended_by``, has taken a release back."""
    return HistoryEvent(
        type=EventType(outcome.state.value),
        stack=stack,
        release=outcome.release,
        environment=outcome.environment,
        clusters=outcome.clusters or None,
        promotion=ended_by.metadata.name,
        at=outcome.at,
        by=stamped(outcome.by),
        comment=outcome.reason,
        automatic=outcome.is_automatic or None,
        emergency=outcome.is_emergency or None,
    )


def _in_promotion(promotion: Promotion, event_type: EventType) -> HistoryEvent:
    return HistoryEvent(
        type=event_type,
        stack=promotion.metadata.namespace,
        release=promotion.spec.release_ref.name,
        environment=promotion.spec.environment_ref.name,
        promotion=promotion.metadata.name,
    )


def _failures(promotion: Promotion) -> Iterator[HistoryEvent]:
    """Yield the failures without Helm's messages: those may contain values, and this goes into mails and tickets."""
    status, execution = promotion.status, promotion.status.execution
    has_begun = execution is not None or status.phase is not Phase.ABORTED
    if status.phase is not None and status.phase in _FAILURES and has_begun:
        yield _in_promotion(promotion, _FAILURES[status.phase]).with_fields(
            at=status.finished_at,
            clusters=tuple(wave.cluster for wave in status.waves if wave.state in ("Failed", "RolledBack")) or None,
            comment=(execution.failure if execution else None) or failed_tests(promotion) or None,
        )
    if (watch := failed_watch(promotion)) is not None:
        clusters = (watch.cluster,) if watch.cluster else None
        yield _in_promotion(promotion, EventType.UNHEALTHY).with_fields(at=watch.finished_at, clusters=clusters)


def _sign_offs(promotion: Promotion, release: Release | None) -> Iterator[HistoryEvent]:
    """All objections, and the sign-offs that count for the content that the release has now."""
    status = promotion.status
    is_same_content = release is not None and status.release_digest in (None, release.status.digest)
    standing = standing_sign_offs(promotion)
    for index, entry in enumerate(status.sign_offs):
        if entry.decision != "Approved" or (is_same_content and index in standing):
            before = [
                each.choice for each in status.sign_offs[:index] if (each.by, each.role) == (entry.by, entry.role)
            ]
            has_ended_it = entry.decision == "Rejected" and status.phase is Phase.REJECTED
            yield _in_promotion(promotion, _SIGN_OFFS[entry.choice]).with_fields(
                at=status.finished_at if has_ended_it else None,
                by=entry.by,
                role=entry.role,
                comment=entry.comment,
                ended=(entry.choice == "Withdrawn" and before[-1:] == ["Rejected"]) or None,
            )


# Events in the audit trail


def recorded_rejections(
    release: Release, marker: AuditRecordSpec, refusals: Sequence[AuditRecordSpec], plan_digest: str | None
) -> Iterator[HistoryEvent]:
    """Who has rejected a release, even if the changes were deleted.

    ``marker`` is its record ReleaseRejected, which names the first change. ``refusals`` are the records Refused of the
    changes that could have brought it, oldest first. Later rejections are found by their plan.
    """
    stack, name = release.metadata.namespace, Event.of(marker).salvaged().change_name
    following = (
        each for each in refusals if (each.sequence > marker.sequence if each.stack == stack else each.at >= marker.at)
    )
    first = next((each for each in following if each.subject.name == name), None)
    unnamed = HistoryEvent(type=EventType.REJECTED, stack=stack, release=release.metadata.name, change=name)
    if first is None:
        yield unnamed.with_fields(at=marker.instant)
    plans = {plan_digest, Event.of(first).salvaged().plan_digest if first else None} - {None}
    for refusal in refusals:
        said = Decided.of(refusal).salvaged()
        if refusal is first or said.plan_digest in plans:
            event = unnamed.with_fields(
                change=refusal.subject.name,
                at=refusal.instant,
                by=said.on_behalf_of or refusal.by,
                deputy=refusal.by if said.on_behalf_of and not said.ticket else None,
                role=said.role or None,
                comment=said.comment,
                plan_digest=said.plan_digest,
            )
            yield event if refusal.stack == stack else event.with_fields(stack=None, release=None)


def recorded_resumption(release: Release, last: AuditRecordSpec) -> Iterator[HistoryEvent]:
    """Yield that a release was once on hold, if ``last``, its latest record of holds, says that this has ended."""
    if last.action is AuditAction.RESUMED:
        meta = release.metadata
        yield HistoryEvent(type=EventType.RESUMED, stack=meta.namespace, release=meta.name, at=last.instant, by=last.by)


# Joining them


def _identity(event: HistoryEvent) -> tuple[str, ...]:
    """Return a key that is equal for all reports of one event, also after a restore, which changes the UIDs."""
    place = event.type, event.stack, event.release, event.environment, event.change, event.promotion
    if event.type in _FAILURES.values():
        # A promotion can be deleted and created again under its name.
        details: tuple[object, ...] = (event.at and event.at.timestamp(),)
    elif event.type in (EventType.ROLLED_BACK, EventType.REMOVED, EventType.HANDED_OVER):
        details = (event.by,)
    else:
        details = event.by, event.role, event.comment, event.train
    return tuple(str(part or "") for part in (*place, *details))


def _without_vague(events: Sequence[HistoryEvent]) -> list[HistoryEvent]:
    """Drop each anonymous rejection of a change for which another event names who rejected it."""
    named = {event.change for event in events if event.type is EventType.REJECTED and event.by}
    return [event for event in events if event.type is not EventType.REJECTED or event.by or event.change not in named]


def in_order(events: Iterable[HistoryEvent]) -> list[HistoryEvent]:
    """Sort events oldest first, and those without a time last."""
    return sorted(events, key=lambda event: (event.at or FAR_AHEAD, _identity(event)))


def _limited(events: Sequence[HistoryEvent]) -> ChangeHistory:
    """Keep at most ``MAX_EVENTS``: rejections first, sign-offs last, and otherwise the latest."""
    ranks = {EventType.REJECTED: 3, EventType.PREDECESSOR_REJECTED: 2, EventType.SIGNED_OFF: 0}
    ranked = sorted(in_order(events), key=lambda event: ranks.get(event.type, 1))
    left_out = sum(event.type is not EventType.SIGNED_OFF for event in ranked[:-MAX_EVENTS])
    return ChangeHistory(events=tuple(in_order(ranked[-MAX_EVENTS:])), more_events=left_out or None)
