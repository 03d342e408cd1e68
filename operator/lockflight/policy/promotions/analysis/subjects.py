"""Describes what a promotion has deployed in each cluster, as the ``Subject`` that a metrics query measures.

A subject has the values for the query's placeholders, and the times that keep other releases out of the measurement.
"""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.history.history import History
from lockflight.policy.promotions.analysis.measuring import Subject
from lockflight.policy.promotions.analysis.queries import Placeholders


def subjects(promotion: Promotion, release: Release, history: History) -> Iterator[Subject]:
    """The deployment in each cluster of a promotion that has started, in order."""
    plan, execution = promotion.status.plan, promotion.status.execution
    if plan is None or execution is None:
        return
    before, failed_before = history.before(promotion), tuple(history.failed_periods(promotion))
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
            previous_version=(before and before.version) or None,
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
