"""Orders the promotions that wait for the same target ("peers").

A waiting promotion is "superseded", and ends, when one of a higher version can go instead. ``s`` is the gates' input.
"""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import FAR_AHEAD, Tier
from lockflight.api.promotion import OPEN_OUTCOMES, Action, Outcome, Phase, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.routes import RouteKind
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import redeploys_current_release
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, TargetPromotions
from lockflight.policy.promotions.precedence import is_abandoned, is_approved, rank_of
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING
from lockflight.policy.promotions.waves import is_between_clusters
from lockflight.policy.releases.versions import version_order
from lockflight.policy.targets.drift.manifest_comparison import Drift

CALENDAR_GATES: Final = (reasons.FREEZE, reasons.CHANGE_WINDOW)
"""The gates that forbid a start at certain times. While one is closed, a canary stays paused.

A rollback overtakes the promotions that wait for them.
"""
_TIME_GATES: Final = (*CALENDAR_GATES, reasons.CONCURRENCY)
"""A promotion that waits only for these keeps its place in the queue."""
_TIME_REASONS: Final = (reasons.TICKET_NOT_DUE, reasons.TICKET_READING_DUE)


def superseded_by(s: PartialInput) -> Promotion | None:
    """The promotion of a higher version that supersedes this one, if any.

    It must be of the same release type and of no later train, with gate Order open and no gate denied. A promotion is
    never superseded if it has a change for this environment, or one that asks for a route.
    """
    if (
        s.release is None
        or s.objects.changes
        or (s.objects.route_changes and (s.objects.destinations or s.release.spec.type is ReleaseType.HOTFIX))
        or s.request.change is not None
        or s.request.action is not Action.DEPLOY
        or removes_drift(s)
    ):
        return None
    own_version = version_order(s.release.spec.version)
    for peer in sorted((p for p in s.objects.other_promotions if _can_supersede(p, s.request)), key=creation_order):
        release = s.objects.releases_by_name.get(peer.spec.release_ref.name)
        if release is None or release.spec.adopts or peer.spec.action is not Action.DEPLOY or peer.spec.abort:
            continue
        is_higher = _type(release) is _type(s.release) and version_order(release.spec.version) > own_version
        if is_higher and not _takes_later_train(s, release, s.release) and not _leaves_us_our_place(s, peer):
            return peer
    return None


def _leaves_us_our_place(s: PartialInput, peer: Promotion) -> bool:
    """Whether ``peer``, although of a higher version, does not supersede the request before it has begun.

    That is so if its release was given up, if only the requested release is approved, or if ``peer`` is automatic and
    of a lower rank. Ranks do not count in Integration, which takes every build.
    """
    if s.effective is None or peer.status.execution:
        return False
    own, other = s.request.release, peer.spec.release_ref.name
    if is_abandoned(s, peer, FAR_AHEAD) or (is_approved(s, own) and not is_approved(s, other)):
        return True
    if s.effective.spec.tier.rank <= Tier.INTEGRATION.rank:
        return False
    is_unasked = peer.metadata.may_be_by_operator and not peer.spec.confirmed
    return is_unasked and rank_of(s, peer, FAR_AHEAD) > rank_of(s, s.request, FAR_AHEAD)


def next_to_be_tested(s: GateInput, now: datetime) -> Promotion | None:
    """A promotion of a higher rank that has waited for nothing but the end of another release's test."""
    own = rank_of(s, s.request, now)
    for peer in _wanted_peers(s, now):
        has_waited = any(gate.reason == reasons.TEST_IN_PROGRESS for gate in peer.status.gates)
        if has_waited and _waits_only_for_its_turn(peer) and rank_of(s, peer, now) < own:
            return peer
    return None


def approved_and_waiting(s: PartialInput, now: datetime) -> Promotion | None:
    """The promotion of an approved release that this one, which is not approved, would turn into a downgrade."""
    if s.release is None or is_approved(s, s.release.metadata.name):
        return None
    for peer in _wanted_peers(s, now):
        other = s.objects.releases_by_name.get(peer.spec.release_ref.name)
        if other is None or peer.spec.action is not Action.DEPLOY or peer.status.execution is not None:
            continue
        is_lower = version_order(other.spec.version) < version_order(s.release.spec.version)
        if is_lower and is_approved(s, other.metadata.name) and not _takes_later_train(s, other, s.release):
            return peer
    return None


def yields_to_approval(s: PartialInput, name: str) -> bool:
    """Whether release ``name`` is approved, but gives way once the requested, higher one of its train is approved."""
    own, other = s.release, s.objects.releases_by_name.get(name)
    if own is None or other is None or s.objects.route_changes or other.status.route is not None:
        return False
    is_lower = version_order(other.spec.version) < version_order(own.spec.version)
    return is_lower and is_approved(s, name) and not _takes_later_train(s, own, other)


def _wanted_peers(s: PartialInput, now: datetime) -> Iterator[Promotion]:
    peers = TargetPromotions.of(s.objects.other_promotions).open
    return (each for each in peers if not each.spec.abort and not is_abandoned(s, each, now))


def removes_drift(s: PartialInput) -> bool:
    """Whether the request redeploys the running release to undo drift. It goes first, as drift blocks all others."""
    return isinstance(s.observed.drift, Drift) and bool(s.observed.drift.digest) and redeploys_current_release(s)


def promotion_instead(s: PartialInput) -> Promotion | None:
    """For a promotion that follows a change: another one of its release, which a person has asked for.

    One under another change, such as an emergency, takes its place only by starting. One that follows another change
    does so at once: the operator only creates it if this one's change was deleted, or is unfit.
    """
    own = s.request.promotion
    if own is None or own.spec.follows is None or own.status.execution is not None:
        return None
    for peer in s.objects.other_promotions:
        spec, status = peer.spec, peer.status
        if spec.follows is not None and spec.release_ref == own.spec.release_ref and spec.follows != own.spec.follows:
            if not spec.abort and creation_order(peer) > creation_order(own):
                return peer
        elif spec.follows is None and spec.action is Action.DEPLOY and spec.release_ref == own.spec.release_ref:
            is_open = not (spec.abort or status.has_ended)
            if status.execution or (is_open and spec.change_request_ref in (None, own.spec.change_request_ref)):
                return peer
    return None


def _takes_later_train(s: PartialInput, release: Release, other: Release) -> bool:
    """Whether ``release`` is on a later train. Below UAT, that only counts if production enables route Train."""
    knows_trains = s.enables(RouteKind.TRAIN) or (
        s.effective is not None and s.effective.spec.tier.rank >= Tier.UAT.rank
    )
    times = {each.calendar: each.production for each in other.status.trains}
    return knows_trains and any(each.production > times.get(each.calendar, FAR_AHEAD) for each in release.status.trains)


def promotion_ahead(s: GateInput, *, urgent: bool, overtakes: bool, now: datetime) -> Promotion | None:
    """Return the promotion that must run before this one: by rank, then by its schedule, then by its age.

    Only peers that wait for nothing but time count. They keep their place, or a newer version could run first and turn
    an older, approved one into a downgrade. There are three exceptions:

    - An ``urgent`` request passes a peer that pauses between two clusters, or waits for a busy one.
    - A rollback, or a request that ``overtakes``, passes a peer that waits for a freeze or a change window.
    - A request that ``overtakes`` also passes queued peers, or it would wait for whatever they wait for.
    """
    own_place, is_rollback = _queue_order(s, s.request), s.request.action is Action.ROLLBACK
    own_turn, has_begun = (rank_of(s, s.request, now), own_place), s.request.has_begun
    # This input does not show a verification in another cluster, which only ends early if nothing else is in the way.
    passes_busy_cluster = urgent and len(s.environment.clusters) > 1
    earlier = [
        p
        for p in _wanted_peers(s, now)
        if _waits_only_for_time(p)
        and (rank_of(s, p, now), place := _queue_order(s, Request.of(p))) < own_turn
        # A later peer of a higher rank only goes first if it could start now, and this promotion has not begun.
        and (place < own_place or (_waits_only_for_its_turn(p) and not has_begun))
        and not (urgent and _waits_for_next_cluster(p))
        and not (passes_busy_cluster and _waits_for_target(p))
        and not ((is_rollback or overtakes) and _waits_for_calendar(p))
        and not (overtakes and _is_queued(p))
    ]
    return min(earlier, key=lambda p: (rank_of(s, p, now), _queue_order(s, Request.of(p))), default=None)


def _waits_only_for_its_turn(promotion: Promotion) -> bool:
    return all(gate.outcome in OPEN_OUTCOMES or gate.name == reasons.CONCURRENCY for gate in promotion.status.gates)


def _waits_for_next_cluster(promotion: Promotion) -> bool:
    """Whether some clusters have its release, even if an earlier promotion brought it there."""
    pauses = any(gate.reason in (reasons.PAUSE_BETWEEN_CLUSTERS, reasons.MEASURING) for gate in promotion.status.gates)
    return pauses or is_between_clusters(promotion)


def _waits_for_target(promotion: Promotion) -> bool:
    return any(gate.reason == reasons.TARGET_BUSY for gate in promotion.status.gates)


def _is_queued(promotion: Promotion) -> bool:
    queued = (reasons.QUEUED_BEHIND_PROMOTION, reasons.INCIDENT_GOES_FIRST)
    return any(gate.reason in queued for gate in promotion.status.gates)


def _waits_for_calendar(promotion: Promotion) -> bool:
    calendar_gates = (gate for gate in promotion.status.gates if gate.name in CALENDAR_GATES)
    return any(gate.outcome not in OPEN_OUTCOMES for gate in calendar_gates)


def creation_order(promotion: Promotion) -> tuple[datetime, str]:
    """Sort key: creation time, then name."""
    return promotion.metadata.creation_timestamp or FAR_AHEAD, promotion.metadata.name


def _type(release: Release) -> ReleaseType:
    return release.spec.type or ReleaseType.SCHEDULED


def _can_supersede(peer: Promotion, request: Request) -> bool:
    phase = peer.status.phase
    if phase is None:
        return False
    if phase.final or phase in DEPLOYED_AND_WAITING:
        # The peer must have been deployed while this one waited. Otherwise, this one is a downgrade: see gate Version.
        arrived = peer.status.deployed_at
        has_stayed = phase is Phase.SUCCEEDED or not phase.final
        return has_stayed and arrived is not None and (request.created_at or FAR_AHEAD) < arrived
    return _may_run(peer)


def gates_seen_by_peers(promotion: Promotion) -> tuple[bool, bool]:
    """Return all that peers read from a promotion's gates: whether it may run, and whether it waits only for time."""
    return _may_run(promotion), _waits_only_for_time(promotion)


def _may_run(peer: Promotion) -> bool:
    """Whether gate Order is open and no gate has ruled it out. After an internal error, its gates are out of date."""
    if any(gate.reason == reasons.HOTFIX_NOT_INCLUDED for gate in peer.status.gates):
        return False
    rows = {gate.name: gate.outcome for gate in peer.status.gates}
    return (
        rows.get(reasons.ORDER) in OPEN_OUTCOMES and Outcome.DENIED not in rows.values() and not internal_error_of(peer)
    )


def _waits_only_for_time(peer: Promotion) -> bool:
    if peer.status.phase not in (Phase.WAITING, Phase.ON_HOLD) or not peer.status.gates or peer.spec.abort:
        return False
    if any(gate.reason in reasons.GIVES_WAY for gate in peer.status.gates):
        return False
    return not internal_error_of(peer) and all(
        gate.outcome in OPEN_OUTCOMES
        or gate.reason in _TIME_REASONS
        or (gate.name in _TIME_GATES and gate.outcome is Outcome.WAITING)
        for gate in peer.status.gates
    )


def _queue_order(s: GateInput, request: Request) -> tuple[datetime, datetime, str]:
    """Sort key: start of the schedule if there is one, then creation time and name."""
    age, ref = request.created_at or FAR_AHEAD, request.change
    starts = [
        change.spec.schedule.start
        for change in s.objects.environment_changes
        if change.spec.schedule is not None
        and (change.metadata.name == ref.name if ref else change.spec.release == request.release)
        and not change.status.has_ended
    ]
    return min(starts, default=age), age, request.name
