"""Defines the port that shows promotions as deployments on a Git server's commits and pull requests.

That is only information for developers. No gate reads it.
"""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Protocol


class DeploymentState(StrEnum):
    """What developers see."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELED = "canceled"


@dataclass(frozen=True, slots=True, kw_only=True)
class GitDeployment:
    """One promotion in one cluster."""

    key: str
    environment: str
    is_production: bool
    commit: str
    branch: str | None
    tag: str | None
    started_at: datetime
    state: DeploymentState
    description: str
    url: str = ""
    """Of the promotion's page."""


class DeploymentLog(Protocol):
    """Raises the errors of GitServer."""

    async def report(self, repository: str, deployment: GitDeployment, *, may_create: bool) -> None:
        """Make ``OWNER/NAME`` show this state. It writes nothing if it does already, so it can be repeated."""
        ...

    async def close(self) -> None:
        """Close the connections."""
        ...
