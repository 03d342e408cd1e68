"""Turns audit records into items for notifications, such as "checkout-2.4.0 is deployed in uat".

It also announces freezes and meetings of the CAB a day ahead.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import counted
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.notifier import News
from lockflight.api.promotion import Action, Promotion
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals import ratifications
from lockflight.policy.audit import events
from lockflight.policy.audit.events import Decided, Finished, Measured, RuleEvent, RulesChanged
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.notifications.message import Item, item_about, plain

_AHEAD: Final = timedelta(days=1)
"""How long before a freeze or a meeting it is announced."""
_MAX_HELD: Final = 10
"""How many releases a message about a freeze names."""
HOLDING: Final = ("freeze.declared", "freeze.changed", "freeze.begins")
"""The types of news about a freeze that holds something back."""
_PROMOTED: Final[Mapping[str, tuple[News, str]]] = {
    "Succeeded": (News.DEPLOYED, "is deployed"),
    "Failed": (News.FAILED, "failed"),
    "RolledBack": (News.FAILED, "failed and was rolled back"),
}
_DECIDED: Final = {
    AuditAction.APPROVED: "approved",
    AuditAction.SIGNED_OFF: "signed off",
    AuditAction.REFUSED: "rejected",
    AuditAction.WITHDRAWN: "withdrew the decision on",
    AuditAction.DEFERRED: "deferred",
}
_RATIFIED: Final = {
    ratifications.RATIFIED: "ratified",
    ratifications.REFUSED: "refused to ratify",
    ratifications.WITHDRAWN: "withdrew the ratification of",
    ratifications.DEFERRED: "deferred the ratification of",
    ratifications.NOT_COUNTED: "may not ratify",
}
_PAGES: Final = {"Promotion": "promotions", "ChangeRequest": "changes", "Environment": "environments"}


def news_item(
    record: AuditRecordSpec, promotion: Promotion | None = None, change: ChangeRequest | None = None
) -> Item | None:
    """The news that an audit record contains; None if it is not reported. The objects are what it is about."""
    event, environment = events.type_of(record).of(record), ""
    try:
        happened = _describe_record(event, promotion, change)
        environment = event.environment if happened else ""
    except UnreadableRecordError as error:
        happened = News.UNAUTHORIZED, "record.unreadable", f"{record.action}: {error}", ()
    if happened is None:
        return None
    news, kind, title, details = happened
    subject = record.subject
    return Item(
        id=record.hash,
        type=kind,
        stack=record.stack,
        kind=subject.kind,
        name=subject.name,
        at=record.instant,
        title=plain(title),
        details=tuple(plain(text) for text in details if text),
        page=(_PAGES[subject.kind], subject.namespace, subject.name) if subject.kind in _PAGES else (),
        command=_command(record),
        news=news,
        environments=((record.stack, environment),) if environment else (),
        data={"auditRecord": f"{record.stack}-{record.sequence:010}"},
    )


_Description = tuple[News, str, str, Iterable[str]]


def _describe_record(
    event: events.Event, promotion: Promotion | None, change: ChangeRequest | None
) -> _Description | None:
    record, subject = event.record, event.record.subject
    match event:
        case Finished():
            return _promotion(event, promotion)
        case Measured():
            return _measured(event)
        case events.ChangeEnded(phase="Expired" | "Canceled"):
            ending = "has expired" if event.phase == "Expired" else "was canceled"
            return News.DECIDED, f"change.{event.phase.lower()}", f"{subject.name} {ending}: {event.title}", ()
        case Decided(no_delegation_from=None, relayed_from=ticket):
            decision = _ratification(event, change) or _DECIDED[record.action]
            kind = f"{_TYPES.get(subject.kind, 'rule')}.{record.action.value[0].lower()}{record.action.value[1:]}"
            person, role = event.on_behalf_of if ticket else record.by, f" as {event.role}" if event.role else ""
            source = f"Relayed from ticket {ticket.number} {ticket.url or ''}" if ticket else ""
            title = f"{person or 'somebody'} {decision} {subject.name}{role}"
            return News.DECIDED, kind, title, (event.comment or "", source)
        case RuleEvent() if subject.kind == "FreezeWindow":
            return _freeze(event)
        case events.Unauthorized():
            # The difference may contain values, so it is not repeated here.
            title = f"Unauthorized change in {event.environment or record.stack}: {event.object or subject.name}"
            details = (f"Recorded in {subject.kind} {subject.name}.",)
            return News.UNAUTHORIZED, "unauthorizedChange.found", title, details
        case events.PolicyTampered():
            return News.UNAUTHORIZED, "policy.tampered", f"Admission policies: {event.problem or subject.name}", ()
        case events.Access() if record.action is AuditAction.ACCESS_GRANTED:
            title = f"Temporary access to {event.environment} for {', '.join(event.subjects)}"
            return News.UNAUTHORIZED, "access.granted", title, (f"Until {event.until}, by {subject.name}.",)
        case _:
            return None


_TYPES: Final = {"ChangeRequest": "change", "Promotion": "promotion"}


def _ratification(decision: Decided, change: ChangeRequest | None) -> str | None:
    """What somebody did, if their decision is about a ratification."""
    if change is None or change.metadata.uid != decision.record.subject.uid or decision.index is None:
        return None
    words = dict(enumerate(ratifications.decision_words(change)))
    return _RATIFIED.get(words.get(decision.index, ""))


def _promotion(end: Finished, promotion: Promotion | None) -> _Description | None:
    phase = end.phase.value
    if phase not in _PROMOTED:
        return None
    news, text = _PROMOTED[phase]
    if news is News.DEPLOYED and end.action is not Action.DEPLOY:
        text = "is running again" if end.action is Action.ROLLBACK else "was removed"
    elif news is News.DEPLOYED and end.adoption:
        text = "was adopted"
    details = list(_failures(promotion)) if news is News.FAILED and promotion else []
    if news is News.FAILED and not details and end.reason not in (None, phase):
        details.append(f"Reason: {end.reason}")
    if end.change_name:
        details.append(f"Change: {end.change_name}")
    return news, f"promotion.{phase[0].lower()}{phase[1:]}", f"{end.release} {text} in {end.environment}", details


def _measured(result: Measured) -> _Description | None:
    """A release that is unhealthy after its verification, or that nobody could watch."""
    period = "watch period" if result.period == "Watch" else "soak"
    where = f"{result.release} in {result.environment}"
    details = (result.message, f"Change: {result.change_name}" if result.change_name else "")
    if result.state == "Failed":
        outcome = {"Rollback": ": rolling back", "Hold": ": a person has to decide"}.get(result.remediation or "", "")
        outcome = ": the rollback has not started" if result.rollback_blocked else outcome
        return News.FAILED, "promotion.unhealthy", f"{where} is unhealthy in its {period}{outcome}", details
    if result.state in ("Running", "Inconclusive"):
        return News.FAILED, "promotion.unmeasured", f"{where} could not be measured in its {period}", details
    return None


def _failures(promotion: Promotion) -> Iterator[str]:
    """What failed. The errors of Helm are left out, because they quote values."""
    status = promotion.status
    failed = [(f"Test {test.name}", test.message) for test in status.verification if test.state == "Failed"]
    failed += [(f"Step {step.name}", step.message) for step in status.steps if step.state == "Failed"]
    yield from (f"{name} failed: {message}" if message else f"{name} failed" for name, message in failed)
    if status.execution is not None and status.execution.failure:
        yield status.execution.failure
    elif promotion.spec.action is Action.REMOVE:
        yield from (
            f"Helm could not remove {each.helm_release}" for each in status.components if each.state == "Failed"
        )


def _freeze(version: RuleEvent) -> _Description:
    spec, name, edit = version.spec, version.record.subject.name, RulesChanged.at(version.record)
    if edit is None:
        kind = "lifted" if "lift" in spec else "changed"
    elif edit.deleted:
        kind = "deleted"
    elif edit.stays_in_force:
        kind = "changed"
    elif any(row["path"] == "/lift" or row["path"].startswith("/lift/") for row in edit.diff or ()):
        kind = "lifted"
    else:
        kind = "declared" if edit.diff is None else "changed"
    if train := spec.get("train"):
        what = f"{'The drop from' if train.get('drop') else 'The hold of'} train {train.get('name')}"
        concerns = f"It is for {', '.join(spec.get('applications') or ['the whole train'])}."
        return News.FREEZE, f"train.{kind}", f"{what} was {kind}: {spec.get('reason', '')}", (concerns,)
    period = f"From {spec.get('start', '?')} to {spec.get('end', 'further notice')} ({spec.get('timeZone', 'UTC')})"
    waits = (
        "Until this is approved, it also holds everything that it held before." if edit and edit.stays_in_force else ""
    )
    return News.FREEZE, f"freeze.{kind}", f"Freeze {name} was {kind}: {spec.get('reason', '')}", (period, waits)


def with_held_releases(item: Item, held_releases: Sequence[str]) -> Item:
    """News about a freeze, with the releases that it holds back."""
    if not held_releases:
        return replace(item, details=(*item.details, "It holds back no release at the moment."))
    names = ", ".join(plain(name, 120) for name in held_releases[:_MAX_HELD])
    more = f" and {len(held_releases) - _MAX_HELD} more" if held_releases[_MAX_HELD:] else ""
    text = f"Holds back {counted(len(held_releases), 'release')}: {names}{more}"
    return replace(item, details=(*item.details, text))


def _command(record: AuditRecordSpec) -> str:
    subject = record.subject
    if subject.kind == "Promotion":
        return f"lockflight -n {subject.namespace} why {subject.name}"
    if subject.namespace:
        return f"kubectl describe {subject.kind.lower()}s.lockflight.dev {subject.name} -n {subject.namespace}"
    return "lockflight audit verify"


def announcements(
    freezes: Iterable[FreezeWindow],
    calendars: Iterable[ReleaseCalendar],
    undecided: int,
    now: datetime,
    *,
    root: str,
) -> Iterator[Item]:
    """Freezes and meetings of the CAB that begin within a day. ``undecided`` changes are on the agenda.

    A calendar in the namespace ``root`` is for all stacks.
    """
    for freeze in freezes:
        next_time, meta = freeze.status.next, freeze.metadata
        if (
            freeze.status.phase is FreezePhase.UPCOMING
            and next_time is not None
            and now < next_time.start <= now + _AHEAD
        ):
            title = plain(f"Freeze {meta.name} begins at {format_utc(next_time.start)}: {freeze.spec.reason}")
            yield replace(
                item_about(freeze, "freeze.begins", title, f"{next_time.start:%Y-%m-%dT%H:%MZ}"),
                at=next_time.start - _AHEAD,
                details=(f"Ends at {format_utc(next_time.end)}" if next_time.end else "Until it is lifted",),
                page=("calendar",),
                command=f"lockflight -n {meta.namespace} calendar",
                news=News.FREEZE,
            )
    for calendar in calendars:
        meeting, meta = calendar.status.next_meeting, calendar.metadata
        if meeting is not None and now < meeting.at <= now + _AHEAD:
            title = plain(f"{meeting.name} at {format_utc(meeting.at)}: {undecided} open decisions")
            yield replace(
                item_about(calendar, "meeting.begins", title, f"{meeting.at:%Y-%m-%dT%H:%MZ}"),
                at=meeting.at - _AHEAD,
                page=("cab",),
                command="lockflight cab agenda -A"
                if meta.namespace == root
                else f"lockflight -n {meta.namespace} cab agenda",
                news=News.MEETING,
            )
