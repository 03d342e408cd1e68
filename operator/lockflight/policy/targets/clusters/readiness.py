"""Decides whether a target cluster can be deployed to, and words the reason and the fix if not.

The result goes into the Cluster's condition Ready, and from there to the environments that deploy there. The "hub" is
the cluster in which the operator runs, and ``root`` is the operator's namespace.
"""

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.cluster import Cluster
from lockflight.api.common import Condition, condition, find, format_duration
from lockflight.api.environment import Environment
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.clusters.tokens import expires_soon

OLDEST_TARGET_VERSION: Final = "0.5.0"
"""The oldest chart lockflight-target that the operator accepts: the first with the policies in admission/earlier."""
_CLOCKS_AGREE: Final = timedelta(seconds=2)


def target_upgrade_command(cluster: str, root: str) -> str:
    """The command that upgrades the chart in a target cluster, if its context is named after it."""
    return (
        f"helm --kube-context {cluster} upgrade lockflight-target charts/lockflight-target -n {root} "
        "--reset-then-reuse-values --set image.digest=DIGEST"
    )


def cluster_problem(
    environment: Environment, cluster: Cluster | None, known_clusters: Iterable[str], root: str
) -> PlanProblem | None:
    """Why nothing can be deployed to the cluster of an environment; None if it is ready."""
    name = environment.cluster
    if not name:
        return None
    if cluster is None:
        other_clusters = ", ".join(sorted(known_clusters)) or "none"
        several = bool(environment.clusters)
        field = f"spec.target.{'clusters' if several else 'cluster'} of {environment.metadata.name}"
        message = (
            f"{field} {'names' if several else 'is'} {name}, but {root} has no such Cluster ({other_clusters}): "
            "correct it, or ask the platform team to add the cluster"
        )
        return PlanProblem(reasons.CLUSTER_MISSING, message)
    ready = find(cluster.status.conditions, reasons.READY)
    if ready is None or ready.observed_generation != cluster.metadata.generation:
        return PlanProblem(reasons.CLUSTER_NOT_READY, f"cluster {name} has not been contacted yet: wait a few seconds")
    if ready.status == "True":
        return None
    since = f"{ready.last_transition_time:%Y-%m-%d %H:%M}Z"
    message = f"cluster {name} is not ready since {since}, so nothing is deployed there: {ready.message}"
    return PlanProblem(reasons.CLUSTER_NOT_READY, message)


def ready_condition(  # noqa: PLR0913
    cluster: Cluster,
    uid: str,
    holder: str,
    *,
    secret: str,
    expires: datetime | None,
    now: datetime,
    issued: datetime | None,
) -> Condition:
    """Condition Ready of a cluster that answers as ``uid``. ``holder`` is another operator that deploys there."""
    name, generation, known_uid = cluster.metadata.name, cluster.metadata.generation, cluster.status.uid
    if known_uid not in (None, uid):
        message = (
            f"another cluster answers: {uid} instead of {known_uid}. Correct the kubeconfig in Secret "
            f"{secret}; if the cluster was replaced on purpose, delete Cluster {name} and create it again"
        )
        return not_ready_condition(cluster, reasons.CLUSTER_REPLACED, message, now)
    if holder:
        message = (
            f"operator {holder} deploys to this cluster. If it was stopped, this one takes over within a "
            "minute; otherwise, remove the cluster from one of the two hubs"
        )
        return not_ready_condition(cluster, reasons.OTHER_OPERATOR, message, now)
    message = "it answers"
    if expires is not None and expires_soon(issued, expires, now):
        message += f"; its credentials expire at {expires:%Y-%m-%d %H:%M}Z: {how_to_replace(cluster)}"
    return condition(
        reasons.READY, status=True, reason=reasons.CONNECTED, message=message, generation=generation, now=now
    )


def not_ready_condition(cluster: Cluster, reason: str, message: str, now: datetime) -> Condition:
    """Condition Ready of a cluster that cannot be used."""
    return condition(
        reasons.READY, status=False, reason=reason, message=message, generation=cluster.metadata.generation, now=now
    )


def how_to_replace(cluster: Cluster) -> str:
    """Advice for credentials that expire and are not renewed."""
    name, ref = cluster.metadata.name, cluster.spec.kubeconfig_secret_ref
    if ref is None:
        return f"run lockflight clusters agent {name} on the hub, and apply its output in that cluster"
    return f"put new ones into Secret {ref.name}, which lockflight clusters init {name} prints in that cluster"


def clock_difference(difference: timedelta) -> str | None:
    """The difference for the status; None if the clocks agree as far as can be measured."""
    if abs(difference) <= _CLOCKS_AGREE:
        return None
    return f"{'+' if difference > timedelta() else '-'}{format_duration(abs(difference))}"
