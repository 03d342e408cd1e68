"""Gate Concurrency: nothing else is being deployed to the target, and no other promotion goes first.

The "target" is the application's namespace in this environment. A promotion that deploys to several clusters passes
this gate again before each one, and waits here for the pause and the "watch period", in which metrics are measured, of
the cluster before. A rollback is denied if another deployment has overtaken it, because it would undo that one, too.
"""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Promotion
from lockflight.api.reasons import Reason
from lockflight.api.routes import RouteKind
from lockflight.policy.changes.covered_rollback import undoes_installation
from lockflight.policy.common.gate_steps import ask_again, in_progress, new_version, platform_repairs, wait_until
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, format_utc, passed, waiting
from lockflight.policy.gates.gate import Bearing, Gate, Skip
from lockflight.policy.history.order import revision_found
from lockflight.policy.history.replaced import is_undone
from lockflight.policy.history.revisions import describe_helm_lock, newest_revision, unlock_command
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.analysis.watch import cause_of_rollback, is_watching
from lockflight.policy.promotions.gate_input import Assumption, GateInput, PartialInput, TargetPromotions
from lockflight.policy.promotions.giving_way import gives_way, waits_for_incident
from lockflight.policy.promotions.pause_between_clusters import (
    may_skip_pause,
    next_cluster_starts_at,
    watch_before_next_cluster,
)
from lockflight.policy.promotions.precedence import rank_of
from lockflight.policy.promotions.progress import clusters_with_release, execution_start, start_order
from lockflight.policy.promotions.queue import promotion_ahead
from lockflight.policy.releases.routes.advice import raise_for_route, unless_route_is_granted
from lockflight.policy.releases.routes.expected import destination_name, lacks_only_a_change
from lockflight.policy.releases.routes.route import Route, route_of
from lockflight.policy.releases.routes.two_lines import protected_test

HELM_LOCKED = Reason("HelmLocked", "Helm release is locked")


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/concurrency.md."""
    overtaking = (
        (_deployment_since_failed_watch, "the watch period failed, so this rollback would undo that instead"),
        (_deployment_since_request, "this rollback was requested, so it would undo that, too"),
    )
    for find, since in overtaking:
        if (fix := find(inputs)) is not None:
            message = f"promotion {fix.metadata.name} has changed {inputs.effective.name} since {since}"
            return denied(reasons.OVERTAKEN, message, _roll_back_again(inputs))
    bad_watch = _bad_watch(inputs)
    if bad_watch is not None:
        return bad_watch
    busy = next(
        (p for p in TargetPromotions.of(inputs.objects.other_promotions).open if p.status.is_executing),
        None,
    )
    if busy is not None:
        return waiting(
            reasons.TARGET_BUSY,
            f"promotion {busy.metadata.name} is {busy.status.phase} here: wait, or lockflight -n {inputs.stack} abort "
            f"{busy.metadata.name}",
            _after(inputs, busy),
        ).behind(busy)
    later = _later_deployment(inputs)
    if later is not None:
        return denied(
            reasons.OVERTAKEN,
            f"promotion {later.metadata.name} has changed {inputs.effective.name} since this one began there, so "
            f"this one does not continue in {inputs.environment.cluster}",
            _again(inputs, "ask for it again, if it is still wanted"),
        )
    if may_skip_pause(inputs):
        # An emergency skips the pause, so the pause is checked last, where it hides no other verdict.
        waits = _watch_of_cluster(inputs, now) or _queued(inputs, now) or _locked(inputs, now) or _pause(inputs, now)
    else:
        waits = _pause(inputs, now) or _watch_of_cluster(inputs, now) or _queued(inputs, now) or _locked(inputs, now)
    if (closed := waits_for_incident(inputs, now) or waits) is not None:
        return closed
    if (closed := gives_way(inputs, now)) is not None:
        return unless_route_is_granted(closed, inputs, route_of(inputs, now))
    return passed("nothing else is being deployed here")


def _roll_back_again(inputs: GateInput) -> NextStep:
    request, application = inputs.request, inputs.release.spec.application
    what = f"roll {request.environment} back again, if you want that"
    command = f"lockflight -n {request.stack} rollback {application} --env {request.environment}"
    return step(StepAction.PROMOTE, DELIVERY_TEAM, what, request.subject, command=command)


def _again(inputs: GateInput, what: str) -> NextStep:
    has_change = inputs.change is not None
    return ask_again(inputs.request, inputs.release.spec.application, what, has_change=has_change)


def _after(s: GateInput, first: Promotion) -> NextStep:
    return in_progress(s.request, f"promotion {first.metadata.name}, which goes first in {s.request.environment}")


def _locked(s: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict while somebody else runs Helm."""
    lock = _foreign_lock(s)
    if lock is None:
        return None
    namespace = s.observed.namespace.name if s.observed.namespace else "NAMESPACE"
    what = "remove the lock of the Helm release, unless its Helm process still runs"
    unlock = platform_repairs(s.request, what, unlock_command(lock, namespace))
    return waiting(HELM_LOCKED, describe_helm_lock(lock, namespace), unlock, retry_at=now + RECHECK_INTERVAL)


def _queued(s: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict if another promotion goes first."""
    route = route_of(s, now)
    overtakes = _overtakes(s, route) or undoes_installation(s, now)
    raising = None
    if (earlier := promotion_ahead(s, urgent=_is_urgent(s, route), overtakes=overtakes, now=now)) is not None:
        outranks = rank_of(s, earlier, now) < rank_of(s, s.request, now)
        why = "takes precedence" if outranks else "is scheduled earlier or is older"
        cause = f"it {why}: wait, or lockflight -n {s.stack} abort {earlier.metadata.name}"
    elif (earlier := protected_test(s, route, now)) is not None:
        # Aborting it would cost the candidate its test, often for a release that could not enter anyway.
        advice = f"wait for it, see lockflight -n {s.stack} why {earlier.metadata.name}"
        if (production := destination_name(s)) is not None and lacks_only_a_change(s, now):
            advice, raising = f"first raise a change for {s.request.release}", raise_for_route(s.release, production)
        cause = f"it is still being tested here, and is due in production earlier: {advice}"
    else:
        return None
    verdict = waiting(
        reasons.QUEUED_BEHIND_PROMOTION,
        f"promotion {earlier.metadata.name} ({earlier.spec.release_ref.name}) goes first, because {cause}",
        _after(s, earlier),
        retry_at=now + RECHECK_INTERVAL,
    )
    if raising is not None:
        # With its change, a fix goes first, so nobody has to finish the other test for it.
        return verdict.because_of(earlier).opened_by(raising)
    return unless_route_is_granted(verdict.behind(earlier), s, route)


def _bad_watch(inputs: GateInput) -> Verdict | None:
    """Return a verdict if the release was not shown to be healthy in the cluster before."""
    watch = watch_before_next_cluster(inputs)
    if watch is None or watch is not inputs.request.status.watch:
        return None
    stopped = f"so {inputs.environment.cluster} does not follow"
    if watch.state is AnalysisState.FAILED:
        message = f"the watch period in {watch.cluster} failed, {stopped}: {watch.message}"
        return denied(
            reasons.UNHEALTHY, message, new_version(inputs.request, inputs.release.spec.application, "find the cause")
        )
    permit = inputs.request.status.authorization
    if watch.state is AnalysisState.INCONCLUSIVE and not (permit and permit.may_skip_metrics):
        message = f"the watch period in {watch.cluster} has no result, {stopped}: {watch.message}"
        again = _again(inputs, "ask for it again, once the metrics are repaired").with_fields(later=True)
        return denied(
            reasons.METRICS_UNAVAILABLE, message, platform_repairs(inputs.request, "repair the metrics"), again
        )
    return None


def _pause(inputs: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict while the pause after the cluster before lasts, or its watch period."""
    watch = watch_before_next_cluster(inputs)
    until = max(filter(None, (next_cluster_starts_at(inputs), watch.until if watch else None)), default=None)
    if until is None or until <= now:
        return None
    message = f"{_what_follows(inputs)} after a pause until {format_utc(until)}"
    if not may_skip_pause(inputs):
        message += f"{', if it stays healthy' if watch is not None else ''}: {_wait_or_abort(inputs)}"
    return waiting(reasons.PAUSE_BETWEEN_CLUSTERS, message, _pausing(inputs, until), retry_at=until)


def _watch_of_cluster(inputs: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict while the cluster before is being watched."""
    watch = watch_before_next_cluster(inputs)
    if watch is None or not is_watching(watch):
        return None
    if watch.until > now:
        message = f"{_what_follows(inputs)} at {format_utc(watch.until)}, if it stays healthy: {_wait_or_abort(inputs)}"
        verdict = waiting(reasons.MEASURING, message, _pausing(inputs, watch.until), retry_at=watch.until)
        return replace(verdict, opens_at=watch.until)
    if Assumption.HEALTHY_SOAK in inputs.assumed:
        return None
    message = f"{_what_follows(inputs)} when the last measurements there are known: {_wait_or_abort(inputs)}"
    return waiting(reasons.MEASURING, message, in_progress(inputs.request, f"the last measurements in {watch.cluster}"))


def _pausing(inputs: GateInput, until: datetime) -> NextStep:
    return wait_until(inputs.request, f"the pause before the next cluster of {inputs.effective.name}", until)


def _what_follows(inputs: GateInput) -> str:
    done = clusters_with_release(inputs.observed.waves or inputs.request.status.waves)
    return f"{', '.join(done)} is done, and {inputs.environment.cluster} follows"


def _wait_or_abort(s: GateInput) -> str:
    return f"wait, or lockflight -n {s.stack} abort {s.request.name}"


def _overtakes(s: GateInput, route: Route) -> bool:
    """Whether the promotion's route lets it pass queued promotions that cannot start now, as a hotfix may."""
    is_for_tests = s.effective.spec.tier is not Tier.PRODUCTION
    is_pressing = route.kind in (RouteKind.EMERGENCY, RouteKind.HOTFIX, RouteKind.ROLLBACK)
    return s.enables(route.kind) and (is_pressing or (is_for_tests and route.may_displace))


def _is_urgent(s: GateInput, route: Route) -> bool:
    """Whether the promotion may go ahead of one that pauses between two clusters, and may have caused a problem."""
    # Only where a change is required does the promotion wait until the emergency is approved.
    is_controlled = s.effective.spec.change_control is not None
    emergency = is_controlled and s.change is not None and s.change.is_emergency
    return s.request.action is not Action.DEPLOY or emergency or route.is_confirmed_hotfix


def _later_deployment(s: GateInput) -> Promotion | None:
    """Return a promotion that changed the environment while this one was between two clusters."""
    promotion, status = s.request.promotion, s.request.status
    if promotion is None or status.execution is None or not status.waves:
        return None
    cluster = status.waves[0].cluster
    own = _rollout_order(promotion, cluster)
    begun = [p for p in s.objects.other_promotions if p.status.execution and _rollout_order(p, cluster) > own]
    return max(begun, key=start_order, default=None)


def _rollout_order(promotion: Promotion, cluster: str) -> tuple[datetime, int]:
    """Return a key that sorts promotions by their start, and within a second by their Helm revision in ``cluster``."""
    status = promotion.status
    there = (wave for wave in status.waves if wave.cluster == cluster)
    found = (revision_found(promotion, each) for wave in there for each in wave.components or status.components)
    return execution_start(promotion), max(found, default=0)


def _deployment_since_failed_watch(s: GateInput) -> Promotion | None:
    """For an automatic rollback that still waits, return a promotion that has replaced the unhealthy release."""
    unhealthy = cause_of_rollback(s.request.promotion, s.objects.other_promotions) if s.request.promotion else None
    return _begun_after(s.objects.other_promotions, execution_start(unhealthy)) if unhealthy is not None else None


def _deployment_since_request(inputs: GateInput) -> Promotion | None:
    """For a rollback under change control, return a deployment that its requester could not know of."""
    first_seen = next((entry.at for entry in inputs.request.status.history), None)
    if not inputs.rollback or inputs.effective.spec.change_control is None or first_seen is None:
        return None
    return _begun_after((p for p in inputs.objects.other_promotions if p.spec.action is Action.DEPLOY), first_seen)


def _begun_after(promotions: Iterable[Promotion], since: datetime) -> Promotion | None:
    begun = (p for p in promotions if p.status.execution and p.status.execution.started_at > since)
    return next((p for p in begun if not is_undone(p)), None)


def _foreign_lock(s: GateInput) -> Revision | None:
    latest = [
        newest_revision(s.observed.revisions, name) for name in sorted({r.helm_release for r in s.observed.revisions})
    ]
    # The operator clears locks that its own interrupted actions left. Uninstalling changes the status of an existing
    # revision, so `uninstalling` always comes from somebody else.
    return next((r for r in latest if r is not None and r.status.pending and _is_foreign(r)), None)


def _is_foreign(revision: Revision) -> bool:
    return not revision.promotion_uid or revision.status is HelmStatus.UNINSTALLING


def _assume_done(s: PartialInput, verdict: Verdict, _at: datetime, _now: datetime) -> PartialInput | None:
    """For forecasts: assume that the release is healthy in the cluster before."""
    return s.assuming(Assumption.HEALTHY_SOAK) if verdict.reason == reasons.MEASURING else None


GATE: Final = Gate(
    reasons.CONCURRENCY,
    evaluate,
    lowest_tier=Tier.LOCAL,
    skip=Skip(
        owed_as=Bypass.PAUSE_BETWEEN_CLUSTERS,
        reasons=frozenset({reasons.PAUSE_BETWEEN_CLUSTERS}),
    ),
    opens_on_route=lambda _status, _route: True,
    bearings={reasons.OVERTAKEN: Bearing.VOIDS_ROLLBACK}
    | dict.fromkeys(
        (reasons.TARGET_BUSY, reasons.QUEUED_BEHIND_PROMOTION, reasons.TEST_IN_PROGRESS), Bearing.ONLY_TODAY
    ),
    assume_done=_assume_done,
    asks_for=lambda _spec: ("no other promotion running on the target", "the operator"),
)
