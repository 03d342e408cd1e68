"""The settings of Argo CD."""

from typing import Protocol

from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.installation import ArgoSettings


class ToolSettings(Protocol):
    """It only reads."""

    async def read(self, site: Site, *, fresh: bool) -> ArgoSettings | None:
        """Those that concern the site's target. Unless ``fresh``, they may be a few seconds old. Raises PortError."""
        ...


class NoToolSettings:
    """For a tool that has no settings, because it is only imitated."""

    async def read(self, site: Site, *, fresh: bool) -> None:
        """There is nothing to judge."""
        del site, fresh
