"""Finds the adverse events of a release, and decides what they mean for its changes.

An adverse event is a rejection, a failure, a rollback, or a "pause": a hold, a deferral, or an unmet condition. It can
void a change's approvals, or keep a standard change from covering the release. Events belong to the release's digest,
and the audit trail keeps them, so deleting or renaming an object removes none. See ADR 0270.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.failures import MAX_KNOWN_FAILURES, EarlierEvents
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import UNKNOWN, UNKNOWN_DIGEST, AdverseEvent
from lockflight.policy.approvals.pauses import PAUSES, pause_events, with_ends_elsewhere, with_open_holds
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import AdverseEventRecorded
from lockflight.policy.changes.background.collecting import decision_events, promotion_events, rollback_event
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.plans.model import short_digest
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.base_release import bases_brought
from lockflight.policy.releases.builds import build_of, is_other_build
from lockflight.policy.releases.failed_evidence import failed_evidence
from lockflight.policy.releases.lasting_record import digest_subject

_FAILURES: Final = (EventType.FAILED, EventType.BACKED_OUT)
"""The failures of a deployment, after which its change allows another attempt."""
_IN_PROMOTIONS: Final = (*_FAILURES, EventType.UNHEALTHY, EventType.SIGN_OFF_REJECTED)
_IN_PRODUCTION: Final = (*_IN_PROMOTIONS, EventType.ABORTED)
_PAUSES: Final = (*PAUSES, EventType.ABORTED)
"""Events that only mean "not yet", and so void no approval."""
_DESCRIPTIONS: Final = {
    EventType.REJECTED: "that was rejected in change {change}",
    EventType.HELD: "that was put on hold in change {change}",
    EventType.CONDITION: "with an unmet condition in change {change}",
    EventType.DEFERRED: "with an unanswered deferral in change {change}",
    EventType.SIGN_OFF_REJECTED: "whose sign-off was rejected in {environment}",
    EventType.UNHEALTHY: "that failed its watch period in {environment}",
    EventType.FAILED: "that failed in {environment}",
    EventType.BACKED_OUT: "that failed in {environment}",
    EventType.ABORTED: "whose deployment was aborted in {environment}",
    EventType.ROLLED_BACK: "that was rolled back in {environment}",
    EventType.UNREADABLE: "about which {comment}",
}


def events_in_objects(
    release: Release,
    changes: Iterable[ChangeRequest],
    promotions: Iterable[Promotion],
    setbacks: Iterable[Outcome],
    tiers: Mapping[str, Tier],
) -> Iterator[AdverseEvent]:
    """What the changes and promotions of a release show, and the ``setbacks`` that other promotions have caused.

    ``tiers`` are those of the stack's environments. What happens in tier Local says nothing about a release.
    """
    digest = release.status.digest
    if digest is None:
        return

    def adverse(source: ChangeRequest | Promotion, event: HistoryEvent, detail: int | None = None) -> AdverseEvent:
        is_change = isinstance(source, ChangeRequest)
        environments = source.spec.environments if isinstance(source, ChangeRequest) else (event.environment or "",)
        # A release may be created again with other content. The ID of a change's event leaves out the digest, so that
        # the event is not recorded again for the new content.
        content = (release.metadata.namespace, release.metadata.name) if is_change else digest
        return AdverseEvent(
            id=short_digest(canonical_digest([source.metadata.uid, content, event.type.value, detail]))[:16],
            application=release.spec.application,
            release_digest=digest,
            environments=environments,
            in_production=any(tiers.get(name) is Tier.PRODUCTION for name in environments),
            source_uid=source.metadata.uid,
            event=event,
            at=event.at,
            build=build_of(release),
        )

    for change in (each for each in changes if not each.spec.removes):
        if (rejection := _rejection(change)) is not None:
            yield adverse(change, rejection)
        yield from pause_events(change, release, adverse)
    for promotion in promotions:
        # A promotion gets its digest when it starts, and people can reject it before that.
        is_waiting = promotion.status.release_digest is None and not promotion.status.has_ended
        is_of_digest = is_waiting or promotion.status.release_digest == digest
        is_deployment = promotion.spec.action is Action.DEPLOY and is_of_digest
        tier = tiers.get(promotion.spec.environment_ref.name)
        if is_deployment and tier is not Tier.LOCAL:
            kinds = _IN_PRODUCTION if tier is Tier.PRODUCTION else _IN_PROMOTIONS
            # Keep only the first event of each type, such as the first of several rejections.
            events = {each.type: each for each in reversed([*promotion_events(promotion, release)])}
            yield from (adverse(promotion, event) for kind, event in events.items() if kind in kinds)
    for outcome in setbacks:
        is_same_content = outcome.promotion is None or outcome.promotion.status.release_digest == digest
        is_rollback = outcome.state is State.ROLLED_BACK and tiers.get(outcome.environment) is not Tier.LOCAL
        if is_rollback and is_same_content and outcome.ended_by is not None:
            yield adverse(outcome.ended_by, rollback_event(release.metadata.namespace, outcome, outcome.ended_by))


def _rejection(change: ChangeRequest) -> HistoryEvent | None:
    status = change.status
    if not status.tickets and all(entry.decision != "Rejected" for entry in status.approvals):
        return None
    return next((event for event in decision_events(change) if event.type is EventType.REJECTED), None)


def standing_events(
    release: Release, recorded: Mapping[str, AdverseEvent], shown: Iterable[AdverseEvent], names: Sequence[str] = ("",)
) -> tuple[AdverseEvent, ...]:
    """The events of the release's digest that are not lifted, except those of other builds.

    ``recorded`` are those under all ``names`` of its application, by ID.
    """
    shown = list(shown)
    events = with_open_holds({**recorded, **{each.id: each for each in _news(recorded, shown)}}, shown)
    return tuple(each for each in events.values() if not each.lifted and _may_be_about(each, release, names))


def is_about(event: AdverseEvent, release: Release) -> bool:
    """Whether the event happened to the release, or to one with its digest that is not known to be another build."""
    return event.release_digest == release.status.digest and not is_other_build(event.build, release)


def is_passed_on(event: AdverseEvent, release: Release) -> bool:
    """Whether the event is a pause of another release, which a change for this one inherits."""
    return event.event.type in PAUSES and not is_about(event, release)


def _may_be_about(event: AdverseEvent, release: Release, names: Sequence[str]) -> bool:
    """Like ``is_about``, but an unreadable record without a digest is matched by its subject, or else by its time."""
    if event.release_digest != UNKNOWN_DIGEST:
        return is_about(event, release)
    if event.source_uid != UNKNOWN:
        return any(digest_subject(release, name).uid == event.source_uid for name in names)
    created_at = release.metadata.creation_timestamp
    return created_at is None or event.at is None or created_at <= event.at


def _news(recorded: Mapping[str, AdverseEvent], shown: Iterable[AdverseEvent]) -> Iterator[AdverseEvent]:
    """Yield the events that need an audit record: new ones, and those that were lifted, reopened, or widened."""
    for event in with_ends_elsewhere(recorded, shown):
        known = recorded.get(event.id)
        if known is None and not event.lifted:
            yield event
        elif known is not None and known.lifted != event.lifted:
            end = {"lifted": True, "lifted_by": event.lifted_by, "lifted_in": event.lifted_in}
            yield (known.with_fields(**end) if event.lifted else event).with_fields(revision=known.revision + 1)
        elif known is not None and event.event.type in PAUSES and set(event.environments) - set(known.environments):
            # An edit of its change can widen a pause, but not narrow it.
            environments = tuple(dict.fromkeys((*known.environments, *event.environments)))
            yield known.with_fields(environments=environments, revision=known.revision + 1)


def adverse_entries(
    release: Release, recorded: Mapping[str, AdverseEvent], shown: Iterable[AdverseEvent], now: datetime
) -> list[AuditEntry]:
    """The audit entries that are due for what the objects show."""
    return [
        AuditEntry(
            AuditAction.ADVERSE_EVENT,
            digest_subject(release),
            key=f"{each.id}/{each.revision}",
            facts=AdverseEventRecorded(
                release=release.metadata.name, adverse_event=each.with_fields(at=each.at or now)
            ).dump(),
        )
        for each in _news(recorded, shown)
    ]


def standard_objection(
    events: Iterable[AdverseEvent],
    release: Release,
    effective: EffectiveEnvironment,
    change: ChangeRequest | None,
    releases: Mapping[str, Release],
) -> str:
    """Why people have to decide about the release in that environment, such as "a release that failed in uat".

    Empty if a standard change may cover it. ``change`` is that standard change, if it exists yet.
    """
    environment = effective.name
    for each in (each for each in events if not is_passed_on(each, release)):
        kind = each.event.type
        # Test environments are there for failures, and for rehearsing a rollback.
        is_routine = kind in (*_FAILURES, EventType.ROLLED_BACK) and not _concerns(each, [environment])
        # The standard change's own events only count where they would void the approvals of a normal change.
        is_left_to_change = change is not None and _is_own(each, change) and not _voids(each, change)
        if not (is_routine or is_left_to_change or was_deployed_since(release, environment, each.at)):
            details = {"change": each.event.change, "environment": each.environments[0], "comment": each.event.comment}
            return f"a release {_DESCRIPTIONS[kind].format(**details)}"
    # A failure may be the very reason to try a release in a test environment.
    builds = (release, *bases_brought(release, releases, [environment]))
    for build in builds if effective.spec.tier is Tier.PRODUCTION else ():
        if kinds := join_names(each.type for each in failed_evidence(build)):
            where = "" if build is release else f" in its base {build.metadata.name}"
            return f"a release with failed evidence{where} ({kinds})"
    return ""


def was_deployed_since(release: Release, environment: str, instant: datetime | None) -> bool:
    """Whether the release was deployed and verified there after ``instant``. Then people knew of the event."""
    deployment_records = (each for each in release.status.environments if each.name == environment and each.verified_at)
    return instant is not None and any(each.deployed_at > instant for each in deployment_records)


def with_voiding_events(change: ChangeRequest, events: Mapping[str, Sequence[AdverseEvent]]) -> ChangeRequest:
    """Return the change with the events that void its approvals added to ``status.knownFailures``.

    ``events`` are by stack. Those from before the change are left out, so that a plan which is proposed again after a
    rejection has the same digest.
    """
    status = change.status
    if change.spec.removes or not events:
        return change
    by_id = {f"{stack}/{each.id}": each for stack in events for each in events[stack] if each.event.type not in _PAUSES}
    earlier = status.earlier_events
    if earlier is None:
        approved_at = change.earlier_events_until
        before = (key for key, each in by_id.items() if approved_at is None or (each.at and each.at < approved_at))
        earlier = EarlierEvents(ids=tuple(sorted(before))[:MAX_KNOWN_FAILURES])
    voiding = sorted(key for key, each in by_id.items() if key not in earlier.ids and _voids(each, change))
    known = tuple(dict.fromkeys((*(status.known_failures or ()), *voiding)))
    return change.with_fields(status=status.with_fields(earlier_events=earlier, known_failures=known or None))


def _voids(adverse: AdverseEvent, change: ChangeRequest) -> bool:
    """Whether the event voids the change's approvals.

    A rejected sign-off always does. So does any event from outside the change, except a rollback in a test environment
    that the change does not name.
    """
    kind = adverse.event.type
    # A bulk change may write its environments as ``stack/environment``.
    environments = {name.rpartition("/")[2] for name in change.spec.environments}
    if kind is EventType.SIGN_OFF_REJECTED:
        return True
    if not _is_own(adverse, change):
        return kind is not EventType.ROLLED_BACK or _concerns(adverse, environments)
    # The change's own failures are judged by gate ChangeControl where they happened. They only void the approvals for
    # its other environments.
    has_other_environments = not environments.issubset(adverse.environments)
    is_bad_release = kind is EventType.UNHEALTHY or (kind is EventType.ROLLED_BACK and adverse.in_production)
    return is_bad_release and has_other_environments


def _concerns(adverse: AdverseEvent, environments: Iterable[str]) -> bool:
    """Whether the event happened in production, or in one of these environments."""
    return adverse.in_production or not set(environments).isdisjoint(adverse.environments)


def _is_own(adverse: AdverseEvent, change: ChangeRequest) -> bool:
    return adverse.source_uid in (change.metadata.uid, *(use.promotion_uid for use in change.status.used_by))
