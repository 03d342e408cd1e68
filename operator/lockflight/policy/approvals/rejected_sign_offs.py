"""Works out which rejected sign-offs stand against a release, and how they end.

When a tester rejects a release, it stays stopped until that person takes the rejection back, or an approver accepts it.
The audit trail has one adverse event for each promotion with a rejection, and later revisions of that event list all
who rejected it, and who has ended each rejection. The event is never lifted, because the end of a rejection only
permits a new test: the release still needs a normal change, and approvals that were given since.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.history import EventType
from lockflight.api.promotion import Promotion, SignOff
from lockflight.api.rejections import MAX_REJECTIONS, RejectionEnd, SignOffRejection
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.separation_of_duties import is_certainly
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import AdverseEventRecorded
from lockflight.policy.releases.builds import config_bases
from lockflight.policy.releases.lasting_record import digest_subject
from lockflight.policy.releases.versions import version_order


def releases_of_same_build(
    release: Release, siblings: Mapping[str, Release], production: Collection[str]
) -> list[Release]:
    """Return the release, and the others whose rejections it inherits.

    A Config release has the code of its bases, and so of their earlier Config releases. Once that code has gone live,
    the rejection of an earlier Config release can only be about its values, so the next one does not inherit it.
    """
    bases = config_bases(release, siblings)
    if not bases:
        return [release]
    origin, version = bases[-1].metadata.name, version_order(release.spec.version)
    earlier = [
        each
        for each in siblings.values()
        if any(base.metadata.name == origin for base in config_bases(each, siblings))
        if version_order(each.spec.version) < version
    ]
    deployment_records = (
        deployment_record for each in (*bases, *earlier) for deployment_record in each.status.environments
    )
    has_gone_live = any(each.name in production and each.verified_at for each in deployment_records)
    build = (release, *bases) if has_gone_live else (release, *bases, *earlier)
    return list({each.metadata.name: each for each in build}.values())


def rejection_events(events: Iterable[AdverseEvent], promotions: Collection[Promotion]) -> list[AdverseEvent]:
    """The events that are rejected sign-offs. A restored promotion has a new UID, and so repeats its event."""
    rejected = [each for each in events if each.event.type is EventType.SIGN_OFF_REJECTED]
    sources = [(each, _source(each, promotions)) for each in rejected]
    restored = {source.metadata.uid for each, source in sources if source and source.metadata.uid != each.source_uid}
    return [each for each in rejected if each.source_uid not in restored]


def _source(adverse: AdverseEvent, promotions: Iterable[Promotion]) -> Promotion | None:
    """Return the promotion in which the event happened, unless that was deleted."""
    event = adverse.event
    for each in promotions:
        rejections = [(entry.by, entry.comment) for entry in each.status.sign_offs if entry.decision == "Rejected"]
        is_restored = each.restored is not None and each.metadata.name == event.promotion
        if each.metadata.uid == adverse.source_uid or (is_restored and rejections[:1] == [(event.by, event.comment)]):
            return each
    return None


def _on_record(adverse: AdverseEvent) -> tuple[SignOffRejection, ...]:
    """Return the event's recorded rejections. Without a list, the event itself tells of the first one."""
    event = adverse.event
    first = SignOffRejection(
        release=event.release or "?",
        environment=adverse.environments[0],
        promotion=event.promotion or "?",
        by=event.by,
        role=event.role,
        comment=event.comment,
        at=adverse.at,
    )
    return adverse.rejections or (first,)


def current_rejections(
    adverse: AdverseEvent, promotions: Collection[Promotion], persons: Persons, now: datetime
) -> tuple[SignOffRejection, ...]:
    """The rejections of an event, with what people have written into ``promotions`` since it was recorded."""
    rejections, source = list(_on_record(adverse)), _source(adverse, promotions)
    entries = source.status.sign_offs if source is not None else ()
    indexes = [index for index, entry in enumerate(entries) if entry.decision == "Rejected"]
    for entry in (entries[index] for index in indexes[len(rejections) :]):
        rejections.append(
            rejections[0].with_fields(by=entry.by, role=entry.role, comment=entry.comment, at=now, end=None)
        )
    for number, rejection in enumerate(rejections):
        later = entries[indexes[number] + 1 :] if number < len(indexes) else ()
        is_taken_back = "Withdrawn" in _choices_of_author(rejection, later, persons) or (
            source is None and any(_takes_back_later(each, rejection, persons) for each in promotions)
        )
        if rejection.end is None and rejection.by is not None and is_taken_back:
            rejections[number] = rejection.with_fields(end=RejectionEnd(by=rejection.by, at=now))
    return tuple(rejections)


def _choices_of_author(rejection: SignOffRejection, entries: Iterable[SignOff], persons: Persons) -> list[str]:
    own = (each for each in entries if each.by and rejection.by and is_certainly(each.by, rejection.by, persons))
    return [each.choice for each in own if each.role == rejection.role]


def _takes_back_later(promotion: Promotion, rejection: SignOffRejection, persons: Persons) -> bool:
    """Whether the rejection's author has taken it back in ``promotion``, after the rejected promotion was deleted.

    A withdrawal means that only if it is their first entry there. Otherwise, it takes back their entry before it.
    """
    created_at = promotion.metadata.creation_timestamp if promotion.restored is None else None
    is_later = created_at is not None and rejection.at is not None and created_at >= rejection.at
    is_there = promotion.spec.environment_ref.name == rejection.environment
    choices = _choices_of_author(rejection, promotion.status.sign_offs, persons)
    return is_later and is_there and choices[:1] == ["Withdrawn"]


def approvals_naming(rejection: SignOffRejection, change: ChangeRequest) -> set[int]:
    """The indexes of the approvals that accept the rejection. Nobody accepts one before it was made."""
    approvals = change.status.approvals
    return {
        seen.index
        for seen in change.status.observed
        if seen.index < len(approvals) and rejection.name in (approvals[seen.index].accepts_loss_of or ())
        if rejection.at is not None and seen.at >= rejection.at
    }


def rejections_entry(
    tested: Release, adverse: AdverseEvent, rejections: tuple[SignOffRejection, ...]
) -> AuditEntry | None:
    """The next revision of a recorded event; None if ``rejections`` are on record as they are."""
    if rejections == _on_record(adverse):
        return None
    revised = adverse.with_fields(rejections=rejections, revision=adverse.revision + 1)
    return AuditEntry(
        AuditAction.ADVERSE_EVENT,
        digest_subject(tested),
        key=f"{revised.id}/{revised.revision}",
        facts=AdverseEventRecorded(release=tested.metadata.name, adverse_event=revised).dump(),
    )


def is_overtaken(rejection: SignOffRejection, release: Release, production: Collection[str]) -> bool:
    """Whether the release was signed off there again, and has gone live.

    Only an emergency gets that far while a rejection stands, or a release under an earlier version of Lockflight.
    """
    at = rejection.at
    since = {each.name for each in release.status.environments if at and each.signed_off_at and each.signed_off_at > at}
    return rejection.environment in since and not since.isdisjoint(production)


def shown_rejections(
    adverse: AdverseEvent, rejections: Iterable[SignOffRejection], promotions: Collection[Promotion]
) -> list[SignOffRejection]:
    """The rejections of an event as a status shows them."""
    is_deleted = _source(adverse, promotions) is None
    return [each.with_fields(promotion_deleted=is_deleted or None) for each in rejections]


def for_status(rejections: Sequence[SignOffRejection]) -> tuple[SignOffRejection, ...] | None:
    """Cut the rejections to what a status holds. One that stands is never dropped for one that has ended."""
    return tuple(sorted(dict.fromkeys(rejections), key=lambda each: each.end is not None))[:MAX_REJECTIONS] or None
