"""Collects from the store what decides which of several promotions goes first. Does no I/O.

That is the competing releases, the changes that ask to replace one, and the incidents in production. An incident is a
pending emergency change or a rollback that is due.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.separation_of_duties import is_person, lacks_submission
from lockflight.policy.promotions.gate_input import PartialInput, TargetPromotions, with_objects
from lockflight.policy.promotions.incidents import MAX_WAIT, OpenIncident, Planned, Work, needed_work
from lockflight.policy.releases.dependents import dependents_in
from lockflight.policy.releases.groups import can_wait_for_others, closed_gates, group_of, own_names
from lockflight.policy.releases.routes.asked import is_production
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.stopped import is_given_up
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.store import Store


def with_precedence(store: Store, s: PartialInput, bulk_parts: Iterable[ChangeRequest], now: datetime) -> PartialInput:
    """Add the incidents to the input, and the state of each release that runs in the target or waits for it."""
    promotions = TargetPromotions.of(s.objects.other_promotions).open
    running = s.environment.parts_of(s.release.spec.application) if s.environment and s.release else ()
    promoted = (each.spec.release_ref.name for each in promotions)
    names = sorted({s.request.release, *promoted, *(each.release for each in running)})
    changes = [
        *(each for name in names for each in store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, s.stack, name)),
        *(each for each in bulk_parts if each.spec.release in names),
    ]
    deploying = {
        name: [each for each in changes if each.spec.release == name and not each.spec.removes] for name in names
    }
    known = (name for name in names if name in s.objects.releases_by_name)
    return with_objects(
        s,
        submitted_changes=tuple(each for each in changes if _is_submitted(s, each)),
        given_up=frozenset(
            name for name in known if is_given_up(s, s.objects.releases_by_name[name], deploying[name], now)
        ),
        replacement_requests=tuple(_replacement_requests(store, s)),
        incidents=_incidents_in(store, s, now),
    )


def _is_submitted(s: PartialInput, change: ChangeRequest) -> bool:
    return _is_pending(change) and not lacks_submission(change, s.observed.rights.persons)


def _is_pending(change: ChangeRequest) -> bool:
    return change.is_open and change.status.phase is not ChangePhase.REVIEW


def _replacement_requests(store: Store, s: PartialInput) -> Iterator[ChangeRequest]:
    """Yield the submitted changes that ask to replace a release, also while an edit awaits a new submission."""
    for change in store.by_index(ChangeRequest, Index.CHANGES_REPLACING, s.stack, "") if is_production(s) else ():
        was_submitted = any(is_person(each.by or "", s.observed.rights.persons) for each in change.status.submissions)
        if _is_submitted(s, change) or (was_submitted and _is_pending(change)):
            yield change


def _incidents_in(store: Store, s: PartialInput, now: datetime) -> tuple[OpenIncident, ...]:
    """The incidents of all services in a production environment, oldest first."""
    environment = s.environment
    if environment is None or environment.spec.tier is not Tier.PRODUCTION:
        return ()
    found = (*_emergencies(store, s, environment, now), *_rollbacks(store, environment))
    return tuple(sorted(found, key=lambda each: (each.since, each.name)))


def _emergencies(store: Store, s: PartialInput, environment: Environment, now: datetime) -> Iterator[OpenIncident]:
    name = environment.metadata.name
    for change in store.by_index(ChangeRequest, Index.EMERGENCIES_FOR, s.stack, name):
        spec, release = change.spec, store.get(Release, s.stack, change.spec.release)
        # An older change may have been made an emergency by an edit.
        times = (change.metadata.creation_timestamp, spec.incident.opened_at if spec.incident else None)
        since = max(filter(None, times), default=now)
        if release is None or now >= since + MAX_WAIT or not _is_submitted(s, change):
            continue
        uses = [(use, store.promotion(use.promotion_uid)) for use in change.status.used_by if use.environment == name]
        if any(use.finished or (promotion and promotion.status.verified_at) for use, promotion in uses):
            continue
        yield OpenIncident(
            name=change.metadata.name,
            is_emergency=True,
            application=release.spec.application,
            release=release.metadata.name,
            since=since,
            needs=_needs_of(store, environment, change, release),
        )


def needed_by_emergencies(store: Store, stack: str) -> frozenset[str]:
    """The releases without which a pending emergency of the stack cannot start."""
    pending = [
        (environment, change)
        for environment in store.list(Environment, stack)
        for change in store.by_index(ChangeRequest, Index.EMERGENCIES_FOR, stack, environment.metadata.name)
        if _is_pending(change)
    ]
    if not pending:
        return frozenset()

    def releases() -> Iterator[str]:
        for environment, change in pending:
            if (release := store.get(Release, stack, change.spec.release)) is not None:
                yield from (work.release for work in _needs_of(store, environment, change, release))

    places = [(kind, stack) for kind in (ChangeRequest, Environment, Promotion, Release)]
    return store.cached(("needed by emergencies", stack), places, lambda: frozenset(releases()))


def _needs_of(store: Store, environment: Environment, emergency: ChangeRequest, fix: Release) -> frozenset[Work]:
    """Return the waiting deployments and removals without which the emergency's release cannot start."""
    stack, name, rows = environment.metadata.namespace, environment.metadata.name, environment.status.targets

    def planned(release: Release, group: tuple[Release, ...] = (), *, removes: bool) -> Planned:
        service = service_of(environment, release)
        dependents = dependents_in(environment, service.names, store.requiring(stack, service.names), rows)
        return Planned(release, removes, group, service.takes_over, tuple(dependents))

    lists = [
        each for each in store.by_index(ChangeRequest, Index.CHANGES_TOGETHER, stack, name) if can_wait_for_others(each)
    ]
    waiting = []
    for promotion in TargetPromotions(store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, name)).open:
        if (release := store.get(Release, stack, promotion.spec.release_ref.name)) is not None:
            names = group_of(own_names(release, store.siblings(stack, release.spec.application)), (), lists)
            group = tuple(filter(None, (store.get(Release, stack, each) for each in names)))
            waiting.append(planned(release, group, removes=promotion.spec.action is Action.REMOVE))
    parts = (part for row in rows for part in row.parts)
    running = {each.application: found for each in parts if (found := store.get(Release, stack, each.release))}
    urgent = planned(fix, removes=emergency.spec.removes)
    return needed_work(urgent, waiting, running, {row.application for row in rows if not row.is_verified})


def _rollbacks(store: Store, environment: Environment) -> Iterator[OpenIncident]:
    """Yield an incident for each rollback that is due. It needs no other release: gate Requires only warns it."""
    stack = environment.metadata.namespace
    for promotion in store.by_index(Promotion, Index.OPEN_ROLLBACKS_IN, stack, environment.metadata.name):
        release = store.get(Release, stack, promotion.spec.release_ref.name)
        if release is not None and (due := _due_at(store, promotion)) is not None:
            yield OpenIncident(
                name=promotion.metadata.name,
                is_emergency=False,
                application=release.spec.application,
                release=release.metadata.name,
                since=due,
                needs=frozenset(),
            )


def _due_at(store: Store, rollback: Promotion) -> datetime | None:
    """Return when the rollback is both approved and due, according to its status; None while that is not known."""
    status, closed = rollback.status, {each.name: each for each in closed_gates(rollback.status.gates)}
    if not status.gates or status.verified_at or rollback.spec.abort or reasons.CHANGE_CONTROL in closed:
        return None
    opening = [closed[each].retry_at for each in (reasons.CADENCE, reasons.CHANGE_WINDOW) if each in closed]
    if None in opening:
        return None
    times = [rollback.metadata.creation_timestamp, *opening]
    stack, release = rollback.metadata.namespace, rollback.spec.release_ref.name
    for change in (
        each for each in store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release) if each.is_open
    ):
        approved, schedule = find(change.status.conditions, reasons.APPROVED), change.spec.schedule
        if approved is not None and approved.status == "True" and not change.status.used_by:
            times += (approved.last_transition_time, schedule.start if schedule else None)
    return max(filter(None, times), default=None)
