"""Words the health of a deployed release in the same way for the command line, the web pages, and events."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import counted
from lockflight.api.health import EVICTED, HealthState, InterruptionCause, TargetHealth
from lockflight.api.promotion import Promotion

if TYPE_CHECKING:
    from lockflight.api.environment import Environment
    from lockflight.api.release import DeploymentRecord

TROUBLE: Final = (HealthState.GONE, HealthState.CRASHING, HealthState.DEGRADED)
_STATES: Final = {
    HealthState.GONE: "gone",
    HealthState.CRASHING: "keeps crashing",
    HealthState.DEGRADED: "not ready",
    HealthState.UNKNOWN: "health unknown",
    HealthState.HEALTHY: "",
}
_NOW: Final = {
    InterruptionCause.CRASHING: "keeps crashing in",
    InterruptionCause.GONE: "is gone from",
    InterruptionCause.NOT_READY: "is not ready in",
}
_EARLIER: Final = {
    InterruptionCause.CRASHING: "kept crashing in",
    InterruptionCause.GONE: "was gone from",
    InterruptionCause.NOT_READY: "was not ready in",
}


def brief_health(health: TargetHealth) -> str:
    """Such as "keeps crashing, 0/2 ready"."""
    has_counts = health.state not in (HealthState.GONE, HealthState.UNKNOWN)
    ready = f"{health.ready_replicas}/{health.replicas} ready" if has_counts else ""
    return ", ".join(filter(None, (_STATES[health.state], ready)))


def describe_health(health: TargetHealth) -> str:
    """The state, the replicas, the restarts, and the last crash."""
    if health.state in (HealthState.GONE, HealthState.UNKNOWN):
        return f"{_STATES[health.state]}: {health.message}"
    parts = [brief_health(health) + (f" ({health.message})" if health.state in TROUBLE and health.message else "")]
    if health.restarts:
        parts.append(counted(health.restarts, "restart"))
    if (crash := health.last_crash) is not None and crash.reason == EVICTED:
        parts.append(f"pod {crash.pod} was evicted for exceeding its storage limit")
    elif crash is not None:
        reason = f" ({crash.reason})" if crash.reason else ""
        parts.append(f"container {crash.container} last ended with exit code {crash.exit_code}{reason}")
    return ", ".join(parts)


def health_lines(environment: Environment | None, digest: str | None, application: str | None) -> Iterator[str]:
    """The health of a release in each cluster of the environment, and how to find the cause of its crashes.

    Releases of several applications can have one digest.
    """
    for target in environment.status.targets if environment is not None else ():
        is_its = target.digest == digest and application in (None, target.application)
        if environment is None or not is_its or (health := environment.health_of(target)) is None:
            continue
        cluster = cluster_of(target.namespace)
        yield f"health in {environment.metadata.name}{f' ({cluster})' if cluster else ''}: {describe_health(health)}"
        if health.state is HealthState.CRASHING and (crash := health.last_crash) is not None:
            namespace, where = namespace_in(target.namespace), f", in cluster {cluster}" if cluster else ""
            if crash.reason == EVICTED:
                yield f"which limit{where}: kubectl -n {namespace} get events --field-selector reason={EVICTED}"
            else:
                yield f"its log{where}: kubectl -n {namespace} logs {crash.pod} -c {crash.container} --previous"


def health_of_promotion(promotion: Promotion, environment: Environment | None) -> Iterator[str]:
    """The ``health_lines`` of what the promotion has deployed, for as long as that runs."""
    targets = environment.status.targets if environment is not None else ()
    if own := next((each for each in targets if each.promotion_uid == promotion.metadata.uid), None):
        yield from health_lines(environment, own.digest, own.application)


def health_warnings(deployment_record: DeploymentRecord) -> Iterator[str]:
    """Yield warnings for approvers. They have no numbers, because tickets get a comment whenever they change."""
    for cause in _NOW:
        found = [each for each in deployment_record.interruptions or () if each.cause is cause]
        if any(each.until is None for each in found):
            yield f"this version {_NOW[cause]} {deployment_record.name}"
        elif found:
            yield f"this version {_EARLIER[cause]} {deployment_record.name} for a while"
