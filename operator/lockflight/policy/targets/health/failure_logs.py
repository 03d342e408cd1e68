"""Picks the container whose log best explains a failed deployment, and finds the secret values to mask in that log.

It also decides whether the log may be copied into the promotion's status, or has to stay in the target namespace.
"""

import base64
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

from lockflight.api.common import Manifest, Tier
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.health.pod_problems import PodProblem

_SECRET_REFERENCES: Final = {"secretKeyRef": "name", "secretRef": "name", "secret": "secretName"}


@dataclass(frozen=True, slots=True, kw_only=True)
class FailingContainer:
    """A container that has failed, or runs without becoming ready or ending."""

    pod: Manifest
    name: str
    has_failed: bool
    has_restarted: bool
    """Whether the log of the failure is that of its previous run."""

    @property
    def pod_name(self) -> str:
        return str(self.pod["metadata"]["name"])

    @property
    def belongs_to_job(self) -> bool:
        """Whether a Job owns the pod, which can then be gone by the time the Job has failed."""
        return any(owner.get("kind") == "Job" for owner in self.pod["metadata"].get("ownerReferences") or ())


def first_failing_container(
    problems: Sequence[PodProblem], pods: Sequence[Manifest], awaited: Collection[Ref]
) -> FailingContainer | None:
    """The container whose failure is the earliest. If none has failed, one that is not ready, or a Job that hangs."""
    names = {each.pod for each in problems if each.of == "Pod"}
    failed: list[tuple[str, FailingContainer]] = []
    waited_for = None
    for pod in pods:
        has_problem, is_job = pod["metadata"].get("name") in names, _is_awaited_job(pod, awaited)
        for container in _main_container_first(pod):
            state, name, is_ready = container.get("state") or {}, container["name"], container.get("ready")
            ended = state.get("terminated") or (container.get("lastState") or {}).get("terminated") or {}
            if has_problem and not is_ready and ended.get("exitCode"):
                # While it waits for its next start, the kubelet answers with the run that has ended.
                found = FailingContainer(pod=pod, name=name, has_failed=True, has_restarted="running" in state)
                failed.append((str(ended.get("finishedAt") or ""), found))
            elif "running" in state and (is_job or (has_problem and not is_ready)):
                waited_for = waited_for or FailingContainer(pod=pod, name=name, has_failed=False, has_restarted=False)
    return min(failed, key=lambda each: each[0])[1] if failed else waited_for


def _main_container_first(pod: Manifest) -> list[Manifest]:
    """The status of each container, sidecars last. The kubelet sorts them by name."""
    spec, status = pod.get("spec") or {}, pod.get("status") or {}
    preparing = (each for each in spec.get("initContainers") or () if each.get("restartPolicy") != "Always")
    default = (pod["metadata"].get("annotations") or {}).get("kubectl.kubernetes.io/default-container")
    names = [default, *(each["name"] for each in (*preparing, *(spec.get("containers") or ())))]
    containers = (*(status.get("containerStatuses") or ()), *(status.get("initContainerStatuses") or ()))
    return sorted(containers, key=lambda each: names.index(each["name"]) if each["name"] in names else len(names))


def _is_awaited_job(pod: Manifest, awaited: Collection[Ref]) -> bool:
    """Whether it is the pod of a Job, or a single pod, that an action waits for."""
    owners = pod["metadata"].get("ownerReferences") or [{"kind": "Pod", "name": pod["metadata"].get("name")}]
    return any(
        ref.kind == owner.get("kind") and ref.kind in ("Job", "Pod") and fnmatchcase(str(owner.get("name")), ref.name)
        for owner in owners
        for ref in awaited
    )


def secrets_named_by(value: Any) -> Iterator[str]:
    """The Secrets from which a pod, or any part of its manifest, gets variables or files."""
    if isinstance(value, dict):
        for key, member in value.items():
            if key in _SECRET_REFERENCES and isinstance(member, dict):
                yield from filter(None, [member.get(_SECRET_REFERENCES[key]) or member.get("name")])
            else:
                yield from secrets_named_by(member)
    elif isinstance(value, list):
        for member in value:
            yield from secrets_named_by(member)


def values_of(secret: Manifest) -> list[str]:
    """What a container can read from a Secret, whole and line by line."""
    texts = [str(value) for value in (secret.get("stringData") or {}).values()]
    for encoded in (secret.get("data") or {}).values():
        try:
            texts.append(base64.b64decode(str(encoded)).decode(errors="replace"))
        except ValueError:
            texts.append(str(encoded))
    return [*texts, *(line.strip() for text in texts for line in text.splitlines())]


def stays_in_target(tier: Tier | None, guarded: Collection[Tier]) -> bool:
    """Whether the log may have customers' data. It then stays out of the status, which more people can read."""
    return tier is None or tier.rank >= Tier.UAT.rank or tier in guarded
