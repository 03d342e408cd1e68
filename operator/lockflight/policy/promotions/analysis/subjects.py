"""Describes what a promotion has deployed in each cluster, as the ``Subject`` that a metrics query measures.

A subject has the values for the query's placeholders, and the times that keep other releases out of the measurement.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.history.history import History
from lockflight.policy.promotions.analysis.measuring import Subject
from lockflight.policy.promotions.analysis.queries import Placeholders
from lockflight.policy.promotions.progress import failed_watch, start_order


def subjects(
    promotion: Promotion, release: Release, peers: Iterable[Promotion], releases: Mapping[str, Release]
) -> Iterator[Subject]:
    """The deployment in each cluster of a promotion that has started, in order."""
    plan, execution = promotion.status.plan, promotion.status.execution
    if plan is None or execution is None:
        return
    peers = tuple(peers)
    last = History(promotion.spec.environment_ref.name, peers, releases).before(promotion)
    before = releases.get(last.release) if last is not None else None
    failed_before = tuple(_failed_deployments(peers, execution.started_at))
    starts: dict[str, datetime | None] = {wave.cluster: wave.started_at for wave in promotion.status.waves}
    for cluster, started_at in (starts or {cluster_of(plan.namespace): None}).items():
        placeholders = Placeholders(
            namespace=namespace_in(plan.namespace),
            application=release.spec.application,
            version=release.spec.version,
            environment=promotion.spec.environment_ref.name,
            cluster=cluster,
        )
        yield Subject(
            placeholders,
            began_at=started_at or execution.started_at,
            previous_version=before.spec.version if before else None,
            verifying_since=_verifying_since(promotion, cluster),
            failed_before=failed_before,
        )


def measured_namespace(promotion: Promotion) -> str:
    """The name of the target namespace, which is the same in all clusters."""
    return namespace_in(promotion.status.plan.namespace) if promotion.status.plan else ""


def _verifying_since(promotion: Promotion, cluster: str) -> datetime | None:
    """Return when the first verification in the cluster began, which is after the rollout and the canaries."""
    wave = next((each for each in promotion.status.waves if each.cluster == cluster), None)
    checks = promotion.status.verification if wave is None or wave.state == "Deploying" else wave.verification
    return min((check.started_at for check in checks if check.started_at is not None), default=None)


def _failed_deployments(peers: Iterable[Promotion], before: datetime) -> Iterator[tuple[datetime, datetime]]:
    """Start and end of those that were never verified, or failed their watch period; the latest first."""
    started = [(peer.status.execution, peer) for peer in peers if peer.status.execution is not None]
    replaced_at = before
    for execution, peer in sorted(started, key=lambda pair: start_order(pair[1]), reverse=True):
        if execution.started_at > before or peer.spec.action is Action.REMOVE:
            continue
        if peer.status.verified_at is not None and failed_watch(peer) is None:
            replaced_at = peer.status.verified_at
        elif execution.remediation == "Rollback" and peer.status.phase is not Phase.FAILED:
            yield execution.started_at, peer.status.finished_at or replaced_at
        else:
            yield execution.started_at, replaced_at
