"""Reads the conditions, times, and controller of a pod."""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.common import Manifest
from lockflight.api.schema import at


def condition_of(obj: Manifest, kind: str) -> Manifest:
    """Return the condition of this type of a pod or a workload; empty if it has none."""
    return next((each for each in at(obj, "status", "conditions") or () if each.get("type") == kind), {})


def controller_of(pod: Manifest) -> tuple[str, str]:
    """Kind and name of its controller; its own if it has none."""
    owner = next((each for each in at(pod, "metadata", "ownerReferences") or () if each.get("controller")), None)
    return (str(owner.get("kind")), str(owner.get("name"))) if owner else ("Pod", str(at(pod, "metadata", "name")))


def time_of(text: object) -> datetime | None:
    """Parse a timestamp; None if there is none."""
    return datetime.fromisoformat(text) if isinstance(text, str) and text else None


def times(*texts: str | None) -> list[datetime]:
    """Parse the timestamps that are not empty."""
    return [datetime.fromisoformat(text) for text in texts if text]


def readiness_changes(pods: Iterable[Manifest], status: str) -> list[datetime]:
    """For the pods whose condition Ready has that status: since when."""
    conditions = (condition_of(pod, "Ready") for pod in pods)
    return times(*(each.get("lastTransitionTime") for each in conditions if each.get("status") == status))
