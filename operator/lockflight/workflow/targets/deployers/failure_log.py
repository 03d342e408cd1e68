"""Read the log of the container that explains a failure."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from lockflight.api.common import Manifest
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.health.failure_logs import (
    FailingContainer,
    first_failing_container,
    secrets_named_by,
    values_of,
)
from lockflight.policy.targets.health.pod_problems import PodProblem
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import ReadsLogs
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.deployers.start_problems import Awaited, newest_recorded


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerLog:
    """A container and its log, from which the values of the Secrets of its pod and its revision are removed."""

    container: FailingContainer
    text: str


async def read_failure_log(
    deps: Deps,
    awaited: Awaited,
    problems: Sequence[PodProblem],
    *,
    only_failed_jobs: bool = False,
    only_jobs: bool = False,
) -> ContainerLog | None:
    """Return the masked log of the container that explains the problems; None if there is no readable one."""
    target, namespace = deps.target, awaited.namespace
    if not isinstance(target, ReadsLogs):
        return None
    with suppress(PortError):
        pods = (await target.live(namespace, (), pods=True)).pods
        failing = first_failing_container(problems, pods, awaited.refs or ())
        if failing is None or (only_failed_jobs and not (failing.has_failed and failing.belongs_to_job)):
            return None
        # In a pod that is being deleted, only the sidecars may still run.
        if only_jobs and (not failing.belongs_to_job or failing.pod["metadata"].get("deletionTimestamp")):
            return None
        text = await target.container_log(namespace, failing.pod_name, failing.name, previous=failing.has_restarted)
        text = await without_secrets(deps, awaited, text, failing.pod)
        return ContainerLog(container=failing, text=text) if text else None
    return None


async def without_secrets(deps: Deps, awaited: Awaited, log: str, pod: Manifest) -> str:
    """Mask the values of the pod's Secrets, and of the revision's, which may be deleted by now. Raises PortError."""
    namespace, names = awaited.namespace, dict.fromkeys(secrets_named_by(pod.get("spec")))
    secrets: list[Manifest] = []
    for name in names:
        # One at a time: a list would have all of Helm's storage.
        secrets += (await deps.target.live(namespace, [Ref("v1", "Secret", name)], pods=False)).objects.values()
    recorded = await newest_recorded(deps, awaited)
    secrets += (obj for obj in (recorded.objects if recorded else ()) if obj.get("kind") == "Secret")
    return redact(log, [{"values": values_of(each)} for each in secrets])
