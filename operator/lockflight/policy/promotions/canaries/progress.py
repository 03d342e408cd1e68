"""Defines what Argo Rollouts and Flagger have in common: how far a canary is, and what Lockflight wants it to do."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import Any

from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.promotion import Phase, Promotion


class Goal(Enum):
    """What a canary should do."""

    PROCEED = auto()
    """Go through its steps."""
    RESUME = auto()
    """End the current manual pause."""
    SKIP = auto()
    """Complete without further steps."""
    STOP = auto()
    """Give all traffic to the version that ran before."""
    RETURN = auto()
    """Run the release to which its objects were rolled back, at once."""


@dataclass(frozen=True, slots=True)
class CanaryPatch:
    """A merge patch for a Rollout or a Canary."""

    body: Mapping[str, Any]
    subresource: str = ""


@dataclass(frozen=True, slots=True)
class Progress:
    """What the live objects say, and the write that brings them closer to the goal, if one is needed now."""

    state: CanaryState
    message: str = ""
    step: int | None = None
    steps: int | None = None
    weight: int | None = None
    skipping: bool = False
    patch: CanaryPatch | None = None
    is_gated: bool = False
    """Whether a webhook can hold this step without the controller's status saying so."""


def status_patch(**fields: Any) -> CanaryPatch:
    """A patch of these fields of the status."""
    return CanaryPatch({"status": fields}, "status")


def is_after(timestamp: object, moment: datetime) -> bool:
    """Whether a time that a controller wrote is later than ``moment``. If it is unreadable, it may be."""
    try:
        return datetime.fromisoformat(str(timestamp)) > moment
    except TypeError, ValueError:
        return True


# The canaries about which people can be asked to decide.


def running_canaries(promotion: Promotion) -> Sequence[CanaryStatus]:
    """Return the canaries about which people can still decide: none once the promotion is being backed out."""
    status = promotion.status
    is_backed_out = promotion.spec.abort or (status.execution is not None and status.execution.remediation is not None)
    if status.phase is not Phase.DEPLOYING or is_backed_out:
        return ()
    return [canary for canary in status.canaries or () if not canary.state.ended]


def paused_canaries(promotion: Promotion) -> Sequence[CanaryStatus]:
    return [canary for canary in running_canaries(promotion) if canary.state is CanaryState.PAUSED]
