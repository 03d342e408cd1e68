"""Collects the history that approvers of a change should know besides its plan, for ``status.history``.

Examples are an earlier rejection of the same release, a rollback, and a hold on its train. The events come from the
objects in the store and from the audit trail. The release's route is written here too, to ``status.route``.
"""

from collections.abc import Iterator, Sequence
from itertools import product

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus
from lockflight.api.common import shortened
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.boarding import UnknownTrain
from lockflight.policy.calendar.on_train import stops_in_force
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.adverse_events import is_passed_on
from lockflight.policy.changes.background.collecting import (
    BackgroundIndex,
    decision_events,
    recorded_rejections,
    recorded_resumption,
    releases_of,
    replaced_by_change,
    subjects_of,
)
from lockflight.policy.changes.background.surroundings import (
    candidate_terms,
    covered_versions,
    former_companions,
    lost_companions,
    predecessor_setbacks,
    train_holds,
)
from lockflight.policy.changes.bound_rules import BoundSettings, bound_settings, open_targets
from lockflight.policy.changes.bulk import is_misplaced
from lockflight.policy.changes.former_terms import with_former_terms
from lockflight.policy.changes.revisions import with_former_covers, with_revisions
from lockflight.policy.changes.status import with_unseen_crashes
from lockflight.policy.releases.lasting_record import rejection_subject, rejects_other_build
from lockflight.policy.releases.routes.of_change import route_of_change
from lockflight.ports.errors import PortError
from lockflight.workflow.approvals.context import records_of
from lockflight.workflow.audit.adverse_events import later_rollbacks, shown_events
from lockflight.workflow.audit.release_record import adverse_events, names_of
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


async def with_past(deps: Deps, change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequestStatus:
    """Return ``status``, the change's next status, with its history. An outage of the archive is only noted in it."""
    if is_misplaced(change, deps.options.root_namespace) or change.spec.unauthorized is not None:
        return status
    planned = change.with_fields(status=status)
    releases = [release for name in releases_of(change) if (release := deps.store.get(Release, *name))]
    promotions = [
        each
        for name in releases_of(change)
        for each in deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, *name)
    ]
    status = with_unseen_crashes(change, status, promotions)
    status = status.with_fields(route=route_of_change(planned, releases, promotions))
    recorded, problem = list[HistoryEvent](), None
    current = [*_train_holds(deps, planned, releases), *_lost_companions(deps, planned)]
    try:
        for release in () if change.spec.removes else releases:
            recorded += await _adverse_events(deps, change, release)
        if not change.spec.removes and await _needs_trail(deps, change, releases):
            # If both sources have an event, the later entry in this list counts.
            recorded = [*await _recorded_events(deps, planned, releases), *recorded]
        current += await _predecessor_setbacks(deps, planned, releases)
    except PortError as error:
        problem = shortened(f"the audit trail cannot be read: {error}", 512)
    replaced = replaced_by_change(change, next(iter(releases), None))
    related = list(_related_changes(deps, change, replaced))
    terms = candidate_terms(change, replaced[-1], related) if replaced else None
    history = _past(deps, change, releases, related).history(planned, recorded, current, deps.clock.now())
    history = history.with_fields(incomplete=problem, candidate=terms)
    history = with_revisions(history, planned, _settings(deps, planned), deps.clock.now())
    status = with_former_covers(change, status.with_fields(history=history))
    return with_former_terms(change, status, deps.clock.now())


def _settings(deps: Deps, change: ChangeRequest) -> Iterator[BoundSettings]:
    for target in open_targets(change):
        if environment := deps.store.get(Environment, target.stack, target.environment):
            release = deps.store.get(Release, target.stack, target.release) if target.release else None
            yield bound_settings(change, release, environment, effective_environment(deps, environment))


def _stops(deps: Deps, stack: str) -> list[FreezeWindow]:
    return list(stops_in_force(deps.store.list_cached(FreezeWindow, stack, deps.options.root_namespace)))


def _train_holds(deps: Deps, change: ChangeRequest, releases: Sequence[Release]) -> Iterator[HistoryEvent]:
    """Yield the holds on the change's train, if it waits for one or its history already has such a hold."""
    status = change.status
    told = [each for each in status.history.events if each.train] if status.history else []
    waits_for_train = status.train is not None and not status.used_by and change.is_open
    for release in releases if waits_for_train or told else ():
        stops = _stops(deps, release.metadata.namespace)
        calendars = (deps.store.get(ReleaseCalendar, *row.calendar.split("/", 1)) for row in release.status.trains)
        for calendar in filter(None, calendars if stops else ()):
            try:
                yield from train_holds(release, calendar, stops, names_of(deps, release), deps.clock.now())
            except InvalidTime, UnknownTrain:
                # Gate Cadence says what is wrong with the calendar. That ends no hold.
                yield from told


def _lost_companions(deps: Deps, change: ChangeRequest) -> Iterator[HistoryEvent]:
    """Yield an event for releases that were meant to go together with this one, and no longer do."""
    if former := former_companions(change):
        stack = change.metadata.namespace
        members = (deps.store.get(Release, stack, name) for name in (*former, *(change.spec.together or ())))
        applications = {each.metadata.name: each.spec.application for each in members if each is not None}
        yield from lost_companions(change, applications, _stops(deps, stack), deps.clock.now())


async def _predecessor_setbacks(deps: Deps, change: ChangeRequest, releases: Sequence[Release]) -> list[HistoryEvent]:
    """Return the setbacks of the earlier releases that the change also brings. Raises PortError."""
    found: list[HistoryEvent] = []
    for release in () if change.spec.removes or change.status.used_by else releases:
        stack, application = release.metadata.namespace, release.spec.application
        if not (covered := covered_versions(change, release)):
            continue
        events = dict((await deps.audit.release_records(stack)).adverse_events(application))
        with deps.store.without_tracking():
            siblings = [
                each for each in deps.store.siblings(stack, application).values() if each.spec.version in covered
            ]
        # The objects may be ahead of the audit trail.
        changes: list[ChangeRequest] = []
        for each in siblings:
            if own := deps.store.by_index(ChangeRequest, Index.CHANGES_NAMING, stack, each.metadata.name):
                changes += own
                with deps.store.without_tracking():
                    events |= {event.id: event for event in shown_events(deps, each)}
        found += predecessor_setbacks(change, release, siblings, events.values(), changes)
    return found


async def _adverse_events(deps: Deps, change: ChangeRequest, release: Release) -> list[HistoryEvent]:
    """Return the release's adverse events that did not come from this change. Raises PortError."""
    events = await adverse_events(deps, release, change)
    others = (
        each.event for each in events if each.source_uid != change.metadata.uid and not is_passed_on(each, release)
    )
    return [each.with_fields(release=each.release and release.metadata.name) for each in others]


async def _needs_trail(deps: Deps, change: ChangeRequest, releases: Sequence[Release]) -> bool:
    """Whether the audit trail has to be read for the history. Raises PortError.

    It is read once when the change has a plan, and again if it has a rejection of the release that the history lacks,
    for example by a deleted change. All other events are seen in the objects, and kept in the status.
    """
    history = change.status.history
    if history is None or history.incomplete is not None or change.status.plan_digest is None:
        return True
    if any(event.type is EventType.REJECTED for event in (*history.events, *decision_events(change))):
        return False
    subjects = (
        rejection_subject(release, environment, name)
        for release in releases
        for environment, name in product(change.spec.environments, names_of(deps, release))
    )
    return any([await deps.audit.sealed(each.namespace, each.uid, AuditAction.RELEASE_REJECTED) for each in subjects])


async def _recorded_events(deps: Deps, change: ChangeRequest, releases: Sequence[Release]) -> list[HistoryEvent]:
    """Return the rejections and holds in the audit trail, without a request if there are none. Raises PortError."""
    events: list[HistoryEvent] = []
    refusals: list[AuditRecordSpec] | None = None
    for release in releases:
        stack = release.metadata.namespace
        if (last := await deps.audit.rule(release.kind, stack, release.metadata.name)) is not None:
            events += recorded_resumption(release, last.spec)
        # An environment that is created later has rejected nothing so far.
        with deps.store.without_tracking():
            environments = {*change.spec.environments, *(e.metadata.name for e in deps.store.list(Environment, stack))}
        for environment, name in product(sorted(environments), names_of(deps, release)):
            subject = rejection_subject(release, environment, name)
            marker = await deps.audit.rule(subject.kind, subject.namespace, subject.name)
            if marker is None or rejects_other_build(marker.spec, release):
                continue
            if refusals is None:
                refusals = await records_of(deps, AuditAction.REFUSED, lambda spec: spec.subject.kind == change.kind)
            chains = stack, deps.options.root_namespace
            of_changes = [each for each in refusals if each.stack in chains]
            events += recorded_rejections(release, marker.spec, of_changes, change.status.plan_digest)
    return events


def _past(
    deps: Deps, change: ChangeRequest, releases: Sequence[Release], related: Sequence[ChangeRequest]
) -> BackgroundIndex:
    store, changes = deps.store, list(related)
    promotions = {
        each.metadata.uid: each
        for name in releases_of(change)
        for each in store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, *name)
    }
    versions = list(releases)
    for release in releases:
        stack, application = release.metadata.namespace, release.spec.application
        if rollbacks := later_rollbacks(store, release):
            # These only explain the rollbacks, which are tracked.
            with store.without_tracking():
                promotions |= {each.metadata.uid: each for each in store.promotions_of(stack, application)}
                versions += store.siblings(stack, application).values()
                names = (each.status.change for each in rollbacks if each.status.change)
                changes += filter(None, (store.get(ChangeRequest, stack, name) for name in names))
    return BackgroundIndex(changes, promotions.values(), versions)


def _related_changes(deps: Deps, change: ChangeRequest, replaced: Sequence[str]) -> Iterator[ChangeRequest]:
    """Yield the other changes for the same or the replaced releases; for an activity, the other activities."""
    store, candidates = deps.store, list[ChangeRequest]()
    if change.spec.activity is not None:
        scheduled = store.by_index(ChangeRequest, Index.CHANGES_SCHEDULED, change.metadata.namespace, "")
        candidates += (each for each in scheduled if each.spec.activity is not None)
    for stack, name in releases_of(change):
        candidates += store.by_index(ChangeRequest, Index.CHANGES_NAMING, stack, name)
        candidates += store.by_index(
            ChangeRequest, Index.BULK_CHANGES_FOR, deps.options.root_namespace, f"{stack}/{name}"
        )
    subjects = set(subjects_of(change))
    for name in replaced:
        candidates += store.by_index(ChangeRequest, Index.CHANGES_NAMING, change.metadata.namespace, name)
        subjects.add((change.metadata.namespace, name, "Deploy"))
    for each in candidates:
        is_related = each.metadata.uid != change.metadata.uid and not subjects.isdisjoint(subjects_of(each))
        if is_related and (other := store.get(ChangeRequest, each.metadata.namespace, each.metadata.name)):
            yield other
