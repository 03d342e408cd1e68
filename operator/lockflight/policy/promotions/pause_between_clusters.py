"""Computes how long a deployment to several clusters waits after one cluster before it starts in the next.

It waits for ``pauseBetweenClusters``, and for the watch period, which checks the metrics of the cluster before. A
promotion that continues where another has stopped waits for them, too. An emergency skips the pause only if the rules
say so, and never the watch period, or an unhealthy fix could take down every region. A "wave" is the deployment to one
cluster.
"""

from datetime import datetime, timedelta

from lockflight.api.address import cluster_of
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.change_records import Bypass
from lockflight.api.promotion import Action, Promotion
from lockflight.policy.promotions.analysis.watch import is_watching, watch_time
from lockflight.policy.promotions.expected_duration import canary_duration, measuring_duration
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.promotions.urgency import terms_of_promotion, waives_metrics
from lockflight.policy.promotions.waves import is_between_clusters, pause_between_clusters, pause_ends_at


def may_skip_pause(s: PartialInput) -> bool:
    """Whether the promotion is an emergency that may do without the pause. It never skips the watch period."""
    terms = terms_of_promotion(s)
    return terms is not None and Bypass.PAUSE_BETWEEN_CLUSTERS in terms.bypass


def pause_of(s: PartialInput) -> timedelta:
    """How long this deployment pauses after each cluster but the last."""
    return timedelta() if may_skip_pause(s) else pause_between_clusters(s.environment)


def time_between_clusters(s: PartialInput) -> timedelta:
    """How long a deployment waits after each cluster but the last: for the pause, and at least for the watch period."""
    watch = s.effective.spec.watch if s.effective is not None else None
    watching = watch_time(watch, is_urgent=waives_metrics(s)) + s.settings.metrics_delay if watch else timedelta()
    return max(pause_of(s), watching)


def time_until_last_cluster(s: GateInput) -> timedelta:
    """How long it takes at least from the start in the next cluster to the start in the last."""
    further = sum(wave.state == "Pending" for wave in s.observed.waves) - 1
    if further < 1 or s.request.action is not Action.DEPLOY:
        return timedelta()
    return further * (canary_duration(s) + measuring_duration(s) + time_between_clusters(s))


def next_cluster_starts_at(s: GateInput) -> datetime | None:
    """When the pause ends, whichever promotion deployed to the clusters before; None if there is none."""
    if s.request.has_begun:
        return _end_of_own_pause(s)
    done = _deployed_by_others(s)
    if not done:
        return None
    times = [wave.verified_at for each in _earlier_attempts(s) for wave in each.status.waves if wave.cluster in done]
    # The promotions may have been deleted.
    times += [
        target.verified_at
        for target in s.environment.status.targets
        if target.release == s.release.metadata.name and cluster_of(target.namespace) in done
    ]
    last = max(filter(None, times), default=None)
    return last + pause_between_clusters(s.environment) if last is not None else None


def _end_of_own_pause(s: GateInput) -> datetime | None:
    """Return when a begun promotion's pause ends. For an emergency, this includes the pause that it skips and owes."""
    planned, pause = pause_ends_at(s.request), pause_between_clusters(s.environment)
    if planned is None or terms_of_promotion(s) is None or s.request.action is not Action.DEPLOY:
        return planned
    return max([planned, *(wave.verified_at + pause for wave in s.request.status.waves if wave.verified_at)])


def watch_before_next_cluster(s: GateInput) -> WatchStatus | None:
    """Return the watch period that the next cluster waits for; None if there is none, or if it has passed.

    The watch period of an earlier attempt only counts while it runs. Unless it passes, that cluster is deployed again.
    """
    if is_between_clusters(s.request):
        watch = s.request.status.watch
        return watch if watch is not None and watch.state is not AnalysisState.PASSED else None
    attempts = _earlier_attempts(s) if not s.request.has_begun and _deployed_by_others(s) else []
    return next((each.status.watch for each in attempts if is_watching(each.status.watch)), None)


def _deployed_by_others(s: GateInput) -> frozenset[str]:
    if s.request.action is not Action.DEPLOY:
        return frozenset()
    return frozenset(wave.cluster for wave in s.observed.waves if wave.state == "Unchanged")


def _earlier_attempts(s: GateInput) -> list[Promotion]:
    """The other deployments of this release that have started, the latest first."""
    attempts = (
        each
        for each in s.objects.other_promotions
        if each.spec.release_ref.name == s.request.release
        and each.spec.action is Action.DEPLOY
        and each.status.execution is not None
    )
    return sorted(attempts, key=start_order, reverse=True)
