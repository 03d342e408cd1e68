"""Defines the port that reads Argo CD's settings, which gate Binding checks before Argo CD deploys a release."""

from typing import Protocol

from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.installation import ArgoSettings


class ToolSettings(Protocol):
    """Reads the settings. A "site" is one component in one target, as Argo CD deploys it."""

    async def read(self, site: Site, *, fresh: bool) -> ArgoSettings | None:
        """Return the settings for the site's target, a few seconds old unless ``fresh``. Raises PortError."""
        ...


class NoToolSettings:
    """Used where Argo CD is only imitated, and has no settings."""

    async def read(self, site: Site, *, fresh: bool) -> None:
        """There is nothing to judge."""
        del site, fresh
