"""Defines the port for "apply and wait", the only step that differs between Helm, Argo CD, and Flux.

To "pin" is to tell Argo CD or Flux the digest of the artifact that it has to apply.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Protocol

from lockflight.api.deployer import ToolStatus
from lockflight.policy.plans.model import Revision
from lockflight.ports.helm import DEFAULT_OPTIONS, ApplyOptions, HelmJob, HelmResult

RecordIntent = Callable[[ToolStatus | None], Awaitable[None]]
"""Gets what is about to be pinned, or None if Helm applies, before anything is changed."""


@dataclass(frozen=True, slots=True)
class Rollback:
    """Apply an earlier revision again."""

    revision: Revision
    timeout: timedelta
    contents: str = ""
    """If set, the revision must have this digest (``Recorded.contents``); otherwise nothing is changed."""
    hooks: bool = True
    options: ApplyOptions = DEFAULT_OPTIONS


class Deployer(Protocol):
    """Applies one component. Each action that changes something adds a revision to Helm's storage."""

    async def intent(self, action: HelmJob | Rollback) -> ToolStatus | None:
        """What ``apply`` would pin; None if nothing. Raises PortError."""
        ...

    async def apply(self, action: HelmJob | Rollback, record: RecordIntent | None = None) -> HelmResult:
        """Apply exactly the approved or recorded objects, delete those that are gone, and wait until all are ready.

        Takes over from the deployer that applied the revision before. Raises PortError if it has to be resumed.
        """
        ...
