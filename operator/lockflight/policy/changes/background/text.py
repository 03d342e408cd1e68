"""Puts the history of a change into words, which are the same on pages, in commands, in mails, and in the ticket.

Each event that approvers have to know of is a ``Concern``, such as "Sign-off rejected by quinn: totals are wrong (in
uat)". The ``Story`` has all of them, and the sign-offs.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, tzinfo
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.history import ChangeHistory, EventType, HistoryEvent
from lockflight.policy.approvals.answers import all_deferrals, answers_to
from lockflight.policy.approvals.conditions import describe_end
from lockflight.policy.approvals.ratifications import ratifying_roles
from lockflight.policy.changes.background.collecting import decision_events, in_order
from lockflight.policy.common.long_lists import describe_unlisted
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.outcome import Outcome, State

_TITLES: Final = {
    EventType.REJECTED: "Rejected",
    EventType.DEFERRED: "Deferred",
    EventType.REVIEWED: "Reviewed",
    EventType.HELD: "Put on hold",
    EventType.RESUMED: "Was on hold, and was resumed",
    EventType.FAILED: "Failed",
    EventType.ABORTED: "Aborted during the deployment",
    EventType.UNHEALTHY: "Failed its watch period",
    EventType.BACKED_OUT: "Rolled back after a failure",
    EventType.ROLLED_BACK: "Rolled back",
    EventType.REMOVED: "Removed",
    EventType.HANDED_OVER: "Kept running and handed over",
    EventType.SIGN_OFF_REJECTED: "Sign-off rejected",
    EventType.SIGN_OFF_DEFERRED: '"Not yet"',
    EventType.SIGN_OFF_WITHDRAWN: "Sign-off withdrawn",
    EventType.TRAIN_HELD: "Train {train} put on hold",
    EventType.LEFT_GROUP: "{release} was taken out of its group",
    EventType.PREDECESSOR_REJECTED: "Contains {release}, which was rejected",
    EventType.UNREADABLE: "Something may speak against it",
}
_OUTCOMES: Final = {"WithIssues": "with issues", "BackedOut": "as backed out", "Failed": "as failed"}


@dataclass(frozen=True, slots=True)
class Concern:
    """An event that whoever decides has to know of."""

    event: HistoryEvent
    context: tuple[str, ...]
    """Where it happened, and how it stands."""
    is_own: bool
    """Whether it is a decision on this very change."""
    is_ratification: bool = False
    """Whether it is a decision of those who ratify this change, after it had begun as an emergency."""

    def title(self, zone: tzinfo | None = UTC, now: datetime | None = None) -> str:
        """Return a title such as "Rejected by alice". That of a rollback has the same words and time as elsewhere."""
        event = self.event
        if event.predecessor:
            return (
                f"Contains {event.release}. {replace(self, event=event.with_fields(predecessor=None)).title(zone, now)}"
            )
        if self.has_time_in_title and event.at is not None:
            kind = ChangeType.EMERGENCY if event.emergency else None
            cause = Deployment("", event.at, creator=event.by, is_automatic=bool(event.automatic), change_type=kind)
            return Outcome("", "", "", State(event.type.value), event.at, cause=cause).describe(zone, now)
        if event.type is EventType.CONDITION:
            return f"Condition of {event.who or 'an unknown user'}"
        if event.type is EventType.SIGN_OFF_WITHDRAWN and event.ended:
            return f"Rejection taken back by {event.who}"
        title = _TITLES[event.type].format(train=event.train, release=event.release)
        if event.outcome in _OUTCOMES:
            title += f" {_OUTCOMES[event.outcome]}"
        elif event.type is EventType.REJECTED and self.is_ratification:
            title = "Ratification refused"
        title = f"{title} by {event.who}" if event.by else title
        return f"No longer on hold. {title}" if event.ended else title

    @property
    def needs_discussion(self) -> bool:
        """Whether the event is a reason to discuss the change. The hold of a whole train is not.

        Nor is a tester's "no" to an earlier release: the next one is the usual answer, and needs its own sign-off.
        """
        is_answered = self.event.predecessor and self.event.type is EventType.SIGN_OFF_REJECTED
        return self.event.type is not EventType.TRAIN_HELD and not is_answered

    @property
    def has_time_in_title(self) -> bool:
        """Whether ``title`` says when it happened."""
        return self.event.type in (
            EventType.BACKED_OUT,
            EventType.ROLLED_BACK,
            EventType.REMOVED,
            EventType.HANDED_OVER,
        )

    def describe(self, zone: tzinfo | None = UTC, max_comment: int | None = None) -> str:
        """Return the event on one line, so that nobody's comment can pass for another event."""
        event, comment = self.event, " ".join((self.event.comment or "").split())
        if max_comment is not None and len(comment) > max_comment:
            comment = f"{comment[:max_comment]}…"
        context = list(self.context)
        if event.at is not None and not self.has_time_in_title:
            time = f"{event.at.astimezone(zone):%Y-%m-%d %H:%M %Z}"
            # Without "set", the time would be read as that of the confirmation, which the text names before it.
            context.append(f"set {time}" if event.type is EventType.CONDITION else time)
        text = f"{self.title(zone)}: {comment}" if comment else self.title(zone)
        return f"{text} ({', '.join(context)})" if context else text


@dataclass(frozen=True, slots=True)
class Story:
    """What happened before, for somebody who decides on a change. Replaced failures have their own field."""

    concerns: tuple[Concern, ...]
    """Oldest first."""
    sign_offs: tuple[str, ...]
    """One sentence for each environment."""
    gaps: tuple[str, ...]
    """Sentences that say why the history may be incomplete."""

    def warnings(self, zone: tzinfo | None = UTC) -> tuple[str, ...]:
        """All that whoever decides has to know; empty for most changes."""
        return (*(concern.describe(zone) for concern in self.concerns), *self.gaps)

    def foremost(self, limit: int) -> list[Concern]:
        """Return the ``limit`` gravest concerns: rejections first, then this change's conditions, then the latest."""

        def rank(concern: Concern) -> tuple[bool, ...]:
            event_type = concern.event.type
            is_rejection = event_type in (EventType.REJECTED, EventType.PREDECESSOR_REJECTED)
            return is_rejection, concern.is_own and event_type is EventType.CONDITION, concern.needs_discussion

        return sorted(self.concerns, key=rank)[::-1][:limit]

    def shortened(self, max_concerns: int, max_comment: int) -> list[str]:
        """The warnings for a message of limited length, with times in UTC."""
        lines = [concern.describe(UTC, max_comment) for concern in self.foremost(max_concerns)]
        if left_out := len(self.concerns[max_concerns:]):
            lines.append(f"And {left_out} more: see the change")
        return [*lines, *self.gaps]


def story_of(change: ChangeRequest, stack: str | None = None) -> Story:
    """The history of a change with its own decisions. Of a bulk change, only what concerns ``stack``, if given."""
    history, own = change.status.history or ChangeHistory(), decision_events(change)
    events = [event for event in in_order((*history.events, *own)) if stack is None or event.stack in (None, stack)]
    concerns = tuple(
        _concern(change, event, is_own=event in own) for event in events if event.type is not EventType.SIGNED_OFF
    )
    signers = defaultdict[str, dict[str, None]](dict)
    for event in events:
        if event.type is EventType.SIGNED_OFF:
            signers[" ".join(_place(change, event))][f"{event.by} ({event.role})"] = None
    sign_offs = tuple(f"Signed off {place} by {', '.join(people)}" for place, people in signers.items())
    gaps = [f"The history is incomplete: {history.incomplete}"] if history.incomplete else []
    if history.more_events:
        gaps.append(f"The history is too long: older events are left out ({history.more_events})")
    if history.more_revisions:
        gaps.append(f"The history is too long: older edits and plans are left out ({history.more_revisions})")
    gaps += describe_unlisted(change.status.unlisted)
    return Story(concerns, sign_offs, tuple(gaps))


def _concern(change: ChangeRequest, event: HistoryEvent, *, is_own: bool) -> Concern:
    is_ratification = is_own and _is_ratification(change, event)
    return Concern(event, tuple(_context(change, event, is_own=is_own)), is_own, is_ratification)


def _is_ratification(change: ChangeRequest, decision: HistoryEvent) -> bool:
    debts = [debt for debt in change.status.debts if debt.gate == RATIFICATION]
    is_after_start = any(decision.at is None or decision.at >= debt.since for debt in debts)
    roles = ratifying_roles(debts)
    # The rejection of a ticket has no role.
    return is_after_start and (decision.role is None or decision.role in roles or not roles)


def _place(change: ChangeRequest, event: HistoryEvent) -> Iterator[str]:
    if change.spec.releases and event.release:
        yield f"{event.stack}/{event.release}"
    if event.environment:
        yield f"in {event.environment}"
    if event.clusters:
        noun = "clusters" if len(event.clusters) > 1 else "cluster"
        yield f"{noun} {' and '.join(event.clusters)}"


def _context(change: ChangeRequest, event: HistoryEvent, *, is_own: bool) -> Iterator[str]:
    yield from _place(change, event)
    is_own_hold = event.type is EventType.HELD and event.change == change.metadata.name
    if event.change and not (is_own or is_own_hold):
        if event.plan_digest is not None and event.plan_digest == change.status.plan_digest:
            yield "the same plan"
        was_deleted = event.change == change.metadata.name
        yield "in an earlier change of this name" if was_deleted else f"in change {event.change}"
        yield from _state_of_inherited(change, event)
    if event.type is EventType.CONDITION:
        yield _state_of_condition(change, event, is_own=is_own)


def _state_of_condition(change: ChangeRequest, event: HistoryEvent, *, is_own: bool) -> str:
    status, said = change.status, (event.by, event.comment, None if is_own else event.change)
    if any((each.by, each.text, each.change) == said for each in status.unmet_conditions or ()):
        return "not confirmed yet" if is_own else "not confirmed yet, and binding here"
    for each in status.approval_conditions or ():
        if (each.by, each.text, each.change) == said and each.ended_by:
            return describe_end(each)
    if event.confirmed_by or event.ended:
        return f"confirmed by {event.confirmed_by}" if event.confirmed_by else "taken back"
    if not is_own:
        is_inherited = any((each.by, each.text, each.change) == said for each in status.approval_conditions or ())
        return "not confirmed" if is_inherited else "not confirmed there, and not binding here"
    return "not confirmed yet" if event.at is None else "not confirmed"


def _state_of_inherited(change: ChangeRequest, event: HistoryEvent) -> Iterator[str]:
    """How a hold or a deferral of another change stands, if this one has inherited it."""
    said = event.change, event.comment
    if event.type is EventType.HELD:
        holds = (each for each in change.status.inherited_pauses or () if each.type is EventType.HELD)
        for each in [each for each in holds if (each.change, each.text) == said and not each.lapsed][-1:]:
            ends = answers_to(change, each.number)
            yield f"ended here by {ends[0].by}" if ends else "binding here"
    elif event.type is EventType.DEFERRED:
        for deferral in all_deferrals(change):
            if (deferral.change, deferral.entry.comment) == said and deferral.by == event.by:
                yield f"ended here by {deferral.ended_by}" if deferral.ended_by else "binding here"
