"""Decides which objects to reconcile after a change in the store, and calls the reconcile function of each kind.

``Enqueuer`` queues the changed object and all that have read it, mostly after a short delay that collects further
changes. A "burst" is a time in which many promotions wait for a deployment slot; other statuses then wait longer.
"""

import random
from collections.abc import Collection, Iterable, Iterator
from datetime import datetime, timedelta
from zlib import crc32

import structlog

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.common import STACK_LABEL
from lockflight.api.delegation import Delegation, DelegationPhase
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.kinds import KINDS
from lockflight.api.models import AnyObject
from lockflight.api.notifier import Notifier
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.handlers.priority import is_urgent, rank_at_start, rests
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.promotions.analysis.watch import is_monitored
from lockflight.policy.steps.walk import Subject
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import ConflictError, GoneError, PortError
from lockflight.work_queue import WorkQueue
from lockflight.workflow.audit import trail
from lockflight.workflow.audit.retention.protection import promotions_awaiting, protect
from lockflight.workflow.changes import bulk
from lockflight.workflow.changes import reconcile as change_reconcile
from lockflight.workflow.notifications import channel as notifier_channel
from lockflight.workflow.promotions import reconcile as promotion_reconcile
from lockflight.workflow.promotions.metrics import is_measuring
from lockflight.workflow.promotions.monitor import soaking_promotions
from lockflight.workflow.promotions.reconcile import interrupt
from lockflight.workflow.releases import reconcile as release
from lockflight.workflow.releases.past_builds import unlabel_if_in_use, was_only_labeled
from lockflight.workflow.rules import change_system, environment
from lockflight.workflow.rules import reconcile as rules
from lockflight.workflow.rules.making_room import make_room_for_approvals
from lockflight.workflow.rules.unknown_names import warn_of_unknown_names
from lockflight.workflow.runtime import internal_errors, unreadable
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import NAMESPACE, NEXT_STEPS, Key, key_of, version_in_force
from lockflight.workflow.runtime.status import read_again
from lockflight.workflow.steps import refresh as steps
from lockflight.workflow.targets.access import closings, deleted_namespaces, routine, unauthorized
from lockflight.workflow.targets.clusters import reconcile as cluster
from lockflight.workflow.targets.drift.compare import compare_soon

# Adds objects to the queue when the store changes.


DEBOUNCE = timedelta(milliseconds=300)
"""How long to collect changes before updating a status that depends on other objects. Promotions never wait."""
DEBOUNCE_ENVIRONMENT = timedelta(seconds=1)
"""The delay for Environments, whose status is large and rarely urgent."""
DEBOUNCE_PER_TARGET = timedelta(milliseconds=40)
"""Environments with many applications wait this long for each, because their status grows with them."""
DEBOUNCE_START = timedelta(seconds=2)
"""The delay after a promotion has started. If it ends earlier, everything is updated once instead of twice."""
DEBOUNCE_CROWDED = timedelta(seconds=30)
"""How long releases and environments may lag behind their promotions while many wait for a deployment slot. Gates do
not rely on that status. Changes only wait like this after their own write: the API server relies on their phase to
refuse edits."""
RESYNC_TURNS = 12
"""Releases at rest, and promotions and changes that wait for a watch event, are added by every 12th resync: by default,
once an hour."""

_WAITING = (None, Phase.WAITING, Phase.ON_HOLD)
_WATCHED_REASONS = (
    reasons.EVIDENCE_MISSING,
    reasons.CHANGE_MISSING,
    reasons.NO_MATCHING_CHANGE,
    reasons.RELEASE_HELD,
    reasons.REPLACEMENT_REQUESTED,
    reasons.CHANGE_HELD,
    reasons.TRAIN_HELD,
    reasons.APPLICATION_HELD,
    reasons.ENVIRONMENT_HELD,
)
"""Reasons of closed gates that either do not depend on anything unwatched, or say when to check again."""


class Enqueuer:
    """Adds to the queue what changed, and whoever read it."""

    def __init__(self, deps: Deps, queue: WorkQueue[Key]) -> None:
        self._deps = deps
        self._queue = queue
        self._resyncs = 0
        self._postponed: set[Key] = set()

    def changed(self, key: Key, old: AnyObject | None, new: AnyObject | None) -> None:
        """A Lockflight object changed from ``old`` to ``new``; None means that it did not or does not exist."""
        if was_only_labeled(self._deps, key, old):
            return
        if _has_only_other_steps(old, new):
            # No reconciliation reads them, but they may have new deadlines. A refresh knows those that it writes.
            self._add(_steps_key(new) - self._deps.backlog.running.keys(), at_once=None)
            return
        _interrupt(self._deps, old, new)
        keys = self._deps.store.readers(key, old, new) | _steps_key(new or old)
        if isinstance(new, ChangeRequest | Promotion) and _belongs_to_incident(self._deps, new):
            self._hurry(key.namespace)
        elif isinstance(new, Promotion) and not _spec_changed(old, new):
            keys = self._postpone_while_crowded(keys)
        keys |= self._soaks_after(old, new) | promotions_awaiting(self._deps.store, old, new)
        if old is None:
            keys |= self._releases_named_by(new)
        if self._may_confirm_later(old, new):
            # Its deployment, or the status of its release, will probably wake it before then.
            keys.discard(key)
            self._queue.add_at(key, self._deps.clock.now() + DEBOUNCE_CROWDED)
        elif _concerns_itself(old, new):
            keys.add(key)
        elif _was_held_or_released(old, new):
            # It has read itself, but no gate depends on whether it was on hold.
            keys.discard(key)
        self._add(keys, at_once=key if _spec_changed(old, new) else None, started=_started(old, new))
        if key in self._deps.backlog.running and not _spec_changed(old, new):
            # That was its own write, so the next pass will hardly find anything new.
            self._deps.backlog.queued.pop(key, None)

    def _may_confirm_later(self, old: AnyObject | None, new: AnyObject | None) -> bool:
        """Whether a change has written, during a burst, that it is approved or carried out.

        The pass that follows its own write hardly ever finds anything new.
        """
        deps = self._deps
        if not (isinstance(old, ChangeRequest) and isinstance(new, ChangeRequest) and deps.deployment_slots.in_burst):
            return False
        decisions = [(each.status.approvals, each.status.review, each.status.tickets) for each in (old, new)]
        if _spec_changed(old, new) or decisions[0] != decisions[1]:
            return False
        is_settled = bool(new.spec.release) and new.status.phase in (ChangePhase.SCHEDULED, ChangePhase.REVIEW)
        return is_settled and deps.change_writers.is_writing(new.metadata.uid) and not is_urgent(deps, new)

    def _hurry(self, namespace: str) -> None:
        """Make the running work urgent that an incident now needs, because it may be waiting for a place."""
        deps = self._deps
        for key, work in tuple(deps.backlog.work.items()):
            is_concerned = namespace in (key.namespace, deps.options.root_namespace) and not work.is_urgent
            if is_concerned and is_urgent(deps, deps.store.find(key)):
                work.hurry()

    def _releases_named_by(self, obj: AnyObject | None) -> set[Key]:
        """Return the releases that the object names. After a restart, they may not have read it yet."""
        match obj:
            case Promotion():
                names = [(obj.metadata.namespace, obj.spec.release_ref.name)]
            case ChangeRequest():
                names = [(obj.metadata.namespace, obj.spec.release)]
                names += [(each.stack, each.name) for each in obj.spec.releases or ()]
            case _:
                return set()
        keys = (Key(Release.__name__, stack, name) for stack, name in names)
        return {key for key in keys if self._deps.store.find(key) is not None}

    def _soaks_after(self, old: AnyObject | None, new: AnyObject | None) -> set[Key]:
        """The promotions whose soak may begin or change. They have ended, so nothing else would reconcile them."""
        if isinstance(new, Release) and not (
            isinstance(old, Release) and old.status.environments == new.status.environments
        ):
            return self._soaks([new])
        if isinstance(new, Environment) and _spec_changed(old, new):
            is_baseline = new.metadata.namespace == self._deps.options.root_namespace
            return self._soaks(self._deps.store.list(Release, None if is_baseline else new.metadata.namespace))
        return set()

    def _soaks(self, releases: Iterable[Release]) -> set[Key]:
        if not self._deps.options.metrics_servers:
            return set()
        # This may be called inside the reconciliation that wrote the change, which has not read all this.
        with self._deps.store.without_tracking():
            return {key_of(promotion) for each in releases for promotion in soaking_promotions(self._deps, each)}

    def _postpone_while_crowded(self, keys: set[Key]) -> set[Key]:
        """The readers of a promotion's status that are due now, including postponed ones once the queue is empty."""
        if not self._deps.deployment_slots.in_burst:
            postponed, self._postponed = self._postponed, set()
            return keys | postponed
        later = {key for key in keys if key.kind in (Release.__name__, Environment.__name__, NEXT_STEPS)}
        self._postponed |= later
        for key in later:
            self._deps.backlog.queued[key] = self._deps.clock.now()
            self._queue.add_at(key, self._deps.clock.now() + DEBOUNCE_CROWDED)
        return keys - later

    def namespace_changed(self, old: TargetNamespace | None, new: TargetNamespace | None) -> None:
        """A namespace came, changed its labels, or went."""
        if new is not None and (old is None or old.labels != new.labels):
            self._deps.self_test.suspects.add(new.name)
        if old is not None and (new is None or new.terminating):
            _cancel_helm(self._deps, old.name)
        if old is not None and old.break_glass is not None and new is not None and new.break_glass is None:
            compare_soon(self._deps, new)
        keys, own = self._deps.store.readers_of_namespace(old, new), None
        if new is not None and STACK_LABEL in new.labels:
            own = Key(NAMESPACE, "", new.name)
            keys.add(own)
        elif old is not None and new is None and STACK_LABEL in old.labels:
            keys.add(Key(NAMESPACE, "", old.name))
        self._add(keys, at_once=own)

    def _add(self, keys: Iterable[Key], at_once: Key | None, *, started: bool = False) -> None:
        now = self._deps.clock.now()
        for key in keys:
            self._deps.backlog.queued[key] = now
            if key.kind == "Promotion" or key == at_once:
                self._queue.add(key)
            else:
                self._queue.add_at(key, now + max(self._debounce(key), DEBOUNCE_START if started else DEBOUNCE))

    def _debounce(self, key: Key) -> timedelta:
        obj = self._deps.store.find(key)
        if isinstance(obj, Environment):
            return max(DEBOUNCE_ENVIRONMENT, DEBOUNCE_PER_TARGET * len(obj.status.targets))
        return DEBOUNCE

    def stacks(self, names: Collection[str]) -> None:
        """Add the unfinished objects of these stacks."""
        for obj in unfinished(self._deps) if names else ():
            if obj.metadata.namespace in names:
                self._queue.add(key_of(obj))

    def everything(self) -> None:
        """Add all unfinished objects, at startup."""
        for obj in unfinished(self._deps):
            self._queue.add(key_of(obj), rank_at_start(self._deps, obj))
            if isinstance(obj, Subject) and obj.status.next_steps:
                self._add(_steps_key(obj), at_once=None)
        self._add_namespaces()
        for key in (*self._deps.store.unreadable_objects, *self._soaks(self._deps.store.list(Release))):
            self._queue.add(key)

    def resync(self) -> None:
        """Add unfinished objects again, because rights, ConfigMaps, and Secrets change without a watch event.

        Those that wait for something else are added less often, because each costs several requests.
        """
        self._resyncs += 1
        for obj in unfinished(self._deps):
            has_its_turn = (crc32(obj.metadata.uid.encode()) + self._resyncs) % RESYNC_TURNS == 0
            if has_its_turn or not (_waits_for_event(obj) or rests(self._deps, obj)):
                self._queue.add(key_of(obj))
        self._add_namespaces()

    def _add_namespaces(self) -> None:
        for namespace in self._deps.store.namespaces.values():
            # One that has lost its labels still says who removed them.
            if STACK_LABEL in namespace.labels or namespace.guard_changed:
                self._queue.add(Key(NAMESPACE, "", namespace.name))
        for name in deleted_namespaces.missing_namespaces(self._deps):
            self._queue.add(Key(NAMESPACE, "", name))


def unfinished(deps: Deps) -> Iterator[AnyObject]:
    """The objects whose status can still change."""
    for kind in KINDS:
        for obj in deps.store.list(kind.model):
            if not _finished(obj) or _is_marked(obj) or _was_written_since(obj):
                yield obj


def _belongs_to_incident(deps: Deps, obj: ChangeRequest | Promotion) -> bool:
    """Whether the object is part of an emergency or a rollback, even as a promotion that has just ended."""
    if isinstance(obj, ChangeRequest):
        return is_urgent(deps, obj)
    release = deps.store.find(Key(Release.__name__, obj.metadata.namespace, obj.spec.release_ref.name))
    return obj.rolls_back or is_urgent(deps, release)


def _is_marked(obj: AnyObject) -> bool:
    """Whether its status has a mark that only another reconciliation removes."""
    return not isinstance(obj, AuditRecord) and (unreadable.is_marked(obj) or internal_error_of(obj) is not None)


def _was_written_since(obj: AnyObject) -> bool:
    """Whether people have edited or decided on an object that has ended. No event reports that after a restart."""
    if isinstance(obj, ChangeRequest):
        return not change_reconcile.change_is_finished(obj)
    if isinstance(obj, FreezeWindow) and len(obj.status.approvals) > len(obj.status.observed):
        return True
    return not isinstance(obj, AuditRecord) and 0 < obj.status.observed_generation < obj.metadata.generation


def _finished(obj: AnyObject) -> bool:
    match obj:
        case Promotion():
            return not (not obj.status.has_ended or is_monitored(obj) or obj.status.in_use)
        case ChangeRequest():
            return obj.status.has_ended
        case FreezeWindow():
            return obj.status.phase in (FreezePhase.ENDED, FreezePhase.LIFTED)
        case Delegation():
            return obj.status.phase in (DelegationPhase.ENDED, DelegationPhase.REVOKED)
        case _:
            return False


def _waits_for_event(obj: AnyObject) -> bool:
    """Whether nothing can happen to it until a watch reports something, or until a time in the queue."""
    if isinstance(obj, ChangeRequest):
        # The right to review is checked when a review is written, but that to approve or ratify is checked here.
        return obj.status.phase is ChangePhase.REVIEW and not (obj.status.debts or obj.status.missing_approvals)
    if not isinstance(obj, Promotion) or obj.status.phase not in _WAITING:
        return False
    found = {gate.reason for gate in obj.status.gates}
    # An emergency may skip evidence as soon as its approvals count, and that depends on rights.
    return not found.isdisjoint(_WATCHED_REASONS) and reasons.APPROVALS_MISSING not in found


def _steps_key(obj: AnyObject | None) -> set[Key]:
    """The key that updates the next steps of the object, and of those that belong to the same release."""
    key = steps.steps_key(obj) if isinstance(obj, Subject) else None
    return {key} if key is not None else set()


def _has_only_other_steps(old: AnyObject | None, new: AnyObject | None) -> bool:
    """Whether nothing but its next steps were written."""
    if not isinstance(old, Subject) or not isinstance(new, Subject) or old.status.next_steps == new.status.next_steps:
        return False
    metadata = old.metadata.with_fields(resource_version=new.metadata.resource_version)
    status = old.status.with_fields(next_steps=new.status.next_steps)
    return (metadata, old.spec, status) == (new.metadata, new.spec, new.status)


def _spec_changed(old: AnyObject | None, new: AnyObject | None) -> bool:
    """Whether the object was created or deleted, or its spec changed."""
    if old is None or new is None:
        return True
    return old.metadata.generation != new.metadata.generation or version_in_force(old) != version_in_force(new)


def _started(old: AnyObject | None, new: AnyObject | None) -> bool:
    """Whether a promotion has just started, or recorded that it uses a change."""
    match old, new:
        case Promotion(), Promotion():
            return new.status.phase is Phase.DEPLOYING and old.status.phase in _WAITING
        case ChangeRequest(), ChangeRequest():
            return len(new.status.used_by) > len(old.status.used_by)
        case _:
            return False


def _concerns_itself(old: AnyObject | None, new: AnyObject | None) -> bool:
    """Whether an object must be reconciled after its own change. A waiting promotion's own write needs no pass."""
    if not isinstance(old, Promotion) or not isinstance(new, Promotion):
        return True
    if new.status.phase not in _WAITING and not _has_only_measured(old, new):
        return True
    written_by_others = [
        (p.metadata.uid, p.metadata.deletion_timestamp, p.status.sign_offs, p.status.attestations) for p in (old, new)
    ]
    return _spec_changed(old, new) or written_by_others[0] != written_by_others[1]


def _was_held_or_released(old: AnyObject | None, new: AnyObject | None) -> bool:
    """Whether it is a promotion that was put on hold, or the other way around."""
    if not isinstance(old, Promotion) or not isinstance(new, Promotion):
        return False
    return {old.status.phase, new.status.phase} == {Phase.WAITING, Phase.ON_HOLD}


def _has_only_measured(old: Promotion, new: Promotion) -> bool:
    """Whether the pass that wrote it has already said when to measure again."""
    return old.status.phase is new.status.phase and all(is_measuring(p.status) or is_monitored(p) for p in (old, new))


def _interrupt(deps: Deps, old: AnyObject | None, new: AnyObject | None) -> None:
    """Tells a running promotion about an abort. It cannot learn of it through the queue, because its key is in use."""
    match new or old:
        case Promotion() as promotion if new is None or promotion.spec.abort or promotion.metadata.deletion_timestamp:
            interrupt(deps, promotion)


def _cancel_helm(deps: Deps, namespace: str) -> None:
    """End all Helm actions in a deleted namespace, also rollbacks. They would wait for pods until their timeout."""
    for promotion in filter(None, map(deps.store.promotion, deps.executions.uids)):
        if promotion.status.plan is not None and promotion.status.plan.namespace == namespace:
            for component in promotion.status.components:
                deps.cancel_action(namespace, component.helm_release)


log = structlog.get_logger()


async def reconcile(deps: Deps, key: Key) -> datetime | None:
    """Reconcile one object; returns when to reconcile it again.

    Errors of the cluster are logged and retried later. Any other exception is a bug: it is shown in the object's
    status, and raised for the queue to log and retry.
    """
    running = deps.backlog.reconciling(key, deps.clock.now(), urgent=is_urgent(deps, deps.store.find(key)))
    with structlog.contextvars.bound_contextvars(key=str(key)), running:
        if key.kind == NEXT_STEPS:
            return await _refresh_steps(deps, key)
        await unlabel_if_in_use(deps, key)
        obj = deps.store.find(key)
        started = deps.clock.now()
        try:
            with deps.store.tracking_reads(key):
                if key.kind == NAMESPACE:
                    times = (
                        await _reconcile_guard(deps, key.name),
                        await environment.reconcile_access(deps, key.name),
                        await routine.reconcile_held_jobs(deps, key.name),
                    )
                    await deleted_namespaces.reconcile_deletion(deps, key.name)
                    await closings.reconcile_closings(deps, key.name)
                    return min(filter(None, times), default=None)
                if obj is None:
                    if key.kind == Cluster.__name__ and key.namespace == deps.options.root_namespace:
                        await cluster.forget(deps, key.name)
                    await trail.seal_deleted_rule(deps, key)
                    return await unreadable.mark(deps, key)
                if not isinstance(obj, AuditRecord):
                    obj = await unreadable.unmark(deps, obj)
                next_check = await _reconcile_object(deps, obj)
                await _check_names(deps, key)
            await trail.seal_rule(deps, obj)
            await protect(deps, obj)
            await internal_errors.unmark(deps, key)
            await make_room_for_approvals(deps, key)
            return next_check
        except ConflictError:
            # The object was modified concurrently: try again soon, with some jitter.
            if key.kind != NAMESPACE:
                await read_again(deps, key)
            deps.backlog.queued[key] = deps.clock.now()
            return deps.clock.now() + timedelta(seconds=0.05 + random.random() * 0.2)  # noqa: S311
        except GoneError:
            return None
        except PortError as error:
            log.warning("reconciliation failed and will be retried", key=str(key), problem=str(error))
            closing = unauthorized.next_closing(deps, key.name) if key.kind == NAMESPACE else None
            return min(filter(None, (closing, deps.clock.now() + deps.options.plan_retry)))
        except Exception as error:
            await internal_errors.mark(deps, key, error)
            raise
        finally:
            deps.metrics.observe(
                "reconcile_duration_seconds", (deps.clock.now() - started).total_seconds(), kind=key.kind
            )


async def _reconcile_guard(deps: Deps, name: str) -> datetime | None:
    """Record what happened to a namespace's guard, and return when it has to close. Raises PortError."""
    try:
        await unauthorized.reconcile_guard_changes(deps, name)
        return await unauthorized.reconcile_break_glass(deps, name)
    except PortError:
        # Both kinds of access end on time, even while nothing can be recorded.
        try:
            await unauthorized.end_unrecorded_access(deps, name)
        finally:
            await environment.reconcile_access(deps, name)
        raise


async def _check_names(deps: Deps, key: Key) -> None:
    obj = deps.store.find(key)
    if obj is not None and not isinstance(obj, AuditRecord):
        has_ended = obj.status.has_ended if isinstance(obj, Promotion) else _finished(obj)
        await warn_of_unknown_names(deps, obj, has_ended=has_ended)


async def _refresh_steps(deps: Deps, key: Key) -> datetime | None:
    try:
        with deps.store.tracking_reads(key):
            return await steps.refresh(deps, key.namespace, key.name)
    except GoneError:
        # The deletion is about to reach the store, which brings this key back.
        return None
    except ConflictError:
        return deps.clock.now() + DEBOUNCE
    except PortError as error:
        log.warning("could not update the next steps", problem=str(error))
        return deps.clock.now() + deps.options.plan_retry


async def _reconcile_object(deps: Deps, obj: AnyObject) -> datetime | None:
    match obj:
        case Promotion():
            return await promotion_reconcile.reconcile(deps, obj)
        case ChangeRequest() if obj.spec.releases is not None:
            return await bulk.reconcile(deps, obj)
        case ChangeRequest():
            return await change_reconcile.reconcile(deps, obj)
        case Release():
            return await release.reconcile(deps, obj)
        case Environment():
            return await environment.reconcile(deps, obj)
        case FreezeWindow() | ReleaseCalendar() | StandardChange() | Delegation():
            return await _reconcile_rule(deps, obj)
        case AuditRecord():
            return None
        case Cluster():
            return await cluster.reconcile(deps, obj)
        case ChangeSystem():
            return await change_system.reconcile(deps, obj)
        case Notifier():
            return await notifier_channel.reconcile(deps, obj)


async def _reconcile_rule(
    deps: Deps, rule: FreezeWindow | ReleaseCalendar | StandardChange | Delegation
) -> datetime | None:
    match rule:
        case FreezeWindow():
            return await rules.reconcile_freeze(deps, rule)
        case ReleaseCalendar():
            return await rules.reconcile_calendar(deps, rule)
        case StandardChange():
            return await rules.reconcile_standard_change(deps, rule)
        case Delegation():
            return await rules.reconcile_delegation(deps, rule)
