"""Says in words why a pod is not ready, such as an image that cannot be pulled, from its status alone.

``start_problems.py`` builds on this for a whole deployment in progress, and also reads workloads, claims, and events.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from lockflight.api.common import shortened
from lockflight.policy.targets.health.pod_status import condition_of

_PULL: Final = frozenset({"ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"})
_CREATE: Final = frozenset({"CreateContainerConfigError", "CreateContainerError", "RunContainerError"})
_STARTING: Final = frozenset({"", "ContainerCreating", "PodInitializing"})
_MAX_TEXT_LENGTH: Final = 600
_STOCK_PHRASES: Final = re.compile(
    r"\b(?:(?:readiness|liveness|startup) probe (?:failed|errored)|HTTP probe failed with statuscode: \d{3}"
    r"|connection refused|deadline exceeded|timed out|exceeded quota|failed quota|violates PodSecurity"
    r"|m(?:ax|in)imum (?:cpu|memory) usage|admission webhook|denied|unauthorized|invalid value|runAsNonRoot"
    r"|(?:secret|configmap|serviceaccount|storageclass)(?=[ .])|couldn't find key|not found|no such file)\b",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class PodProblem:
    """Why a pod is not ready. ``kind`` stays the same while the message changes with each attempt."""

    pod: str
    kind: str
    text: str
    of: str = "Pod"
    """The kind of the object that ``pod`` names."""
    brief: str = field(default="", compare=False)
    """``text`` without the parts that may quote secret values; empty if ``text`` has no such parts."""


def quoting(pod: str, kind: str, cause: str, message: object, of: str = "Pod") -> PodProblem:
    """Build a problem from a message of Kubernetes, with a brief form in case the message quotes secret values."""
    text, brief = (": ".join(filter(None, (cause, each))) for each in (one_line(message), stock_phrases(message)))
    return PodProblem(pod, kind, text, of, brief)


def stock_phrases(message: object) -> str:
    """Only those words of a message that are known to name a cause."""
    return one_line(" … ".join(dict.fromkeys(_STOCK_PHRASES.findall(str(message or "")))))


def pod_problems(pod: Mapping[str, Any]) -> tuple[PodProblem, ...]:
    """The problems in the status of a pod: it is not scheduled, or a container does not start, or crashes."""
    name, scheduled = str(pod["metadata"].get("name")), condition_of(pod, "PodScheduled")
    if scheduled.get("status") != "False":
        return tuple(_container_problem(name, pod))
    cause = one_line(scheduled.get("message") or scheduled.get("reason"))
    return (PodProblem(name, "Unschedulable", f"cannot be scheduled: {cause}"),)


def rejected_pods(workload: Mapping[str, Any]) -> PodProblem | None:
    """The problem of a Deployment whose pods are rejected by a quota or an admission rule."""
    name, failure = str(workload["metadata"].get("name", "")), condition_of(workload, "ReplicaFailure")
    is_refused = failure.get("status") == "True"
    return quoting(name, "refused", "cannot be created", failure.get("message")) if is_refused else None


def describe_problems(problems: Sequence[PodProblem]) -> str:
    """The first problem, and how many more pods have one."""
    first, pods = problems[0], len({each.pod for each in problems})
    other_pods = f" (and {pods - 1} more)" if pods > 1 else ""
    return f"{'Pods of' if first.kind == 'refused' else first.of} {first.pod}{other_pods}: {first.text}"


def _container_problem(pod_name: str, pod: Mapping[str, Any]) -> Iterator[PodProblem]:
    status = pod.get("status") or {}
    for row in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        waits, name = (row.get("state") or {}).get("waiting") or {}, row.get("name")
        reason, message = str(waits.get("reason", "")), one_line(waits.get("message"))
        if reason in _PULL:
            problem = quoting(pod_name, f"{name} image", f"container {name}: its image cannot be pulled", message)
            text = f"container {name}: image {row.get('image')} cannot be pulled: {message or reason}"
            yield replace(problem, text=text)
        elif reason in _CREATE:
            yield quoting(pod_name, f"{name} create", f"container {name} cannot be created", message or reason)
        elif reason == "CrashLoopBackOff":
            last_exit = _exit((row.get("lastState") or {}).get("terminated"))
            yield PodProblem(pod_name, f"{name} crash", f"container {name} crashes, {last_exit}")
        elif (ended := (row.get("state") or {}).get("terminated") or {}).get("exitCode"):
            yield PodProblem(pod_name, f"{name} crash", f"container {name} has failed, {_exit(ended)}")
        elif reason not in _STARTING:
            # The message of a hook that has failed is its output.
            said = reason if reason.endswith("HookError") else message or reason
            waiting = f"container {name} waits"
            yield PodProblem(pod_name, f"{name} create", f"{waiting}: {said}", brief=f"{waiting}: {reason}")


def _exit(ended: Mapping[str, Any] | None) -> str:
    """Describe how a container ended, without its own message, which can be the end of its log."""
    code, cause = (ended or {}).get("exitCode", "unknown"), (ended or {}).get("reason")
    return f"exit code {code}" if cause in (None, "Error", "Completed") else f"exit code {code} ({cause})"


def one_line(text: object) -> str:
    """Shorten a message of Kubernetes to one line for a status."""
    text_words = " ".join(str(text or "").split())
    return shortened(text_words, _MAX_TEXT_LENGTH)
