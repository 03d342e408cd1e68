"""Reads conditions and times from the status of a pod."""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.common import Manifest
from lockflight.api.schema import at


def condition_of(pod: Manifest, kind: str) -> Manifest:
    """Return the pod's condition of this type; empty if it has none."""
    return next((each for each in at(pod, "status", "conditions") or () if each.get("type") == kind), {})


def times(*texts: str | None) -> list[datetime]:
    """Parse the timestamps that are not empty."""
    return [datetime.fromisoformat(text) for text in texts if text]


def readiness_changes(pods: Iterable[Manifest], status: str) -> list[datetime]:
    """For the pods whose condition Ready has that status: since when."""
    conditions = (condition_of(pod, "Ready") for pod in pods)
    return times(*(each.get("lastTransitionTime") for each in conditions if each.get("status") == status))
