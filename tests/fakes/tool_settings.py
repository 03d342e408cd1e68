"""The settings of an Argo CD in memory."""

from dataclasses import replace
from typing import Any

from lockflight.api.address import namespace_in
from lockflight.api.deployer import tool_account
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.installation import ArgoSettings
from lockflight.policy.targets.deployers.settings.judgment import IMPERSONATION
from lockflight.ports.errors import PortError


def argo_settings(site: Site, config: dict[str, str] | None = None, **project: Any) -> ArgoSettings:
    """As the documentation and the stack's chart set it up, with more keys in argocd-cm and in the project's spec."""
    account = f"{site.tool.account_namespace(site.namespace)}:{tool_account(site.namespace)}"
    accounts = [{"server": "*", "namespace": namespace_in(site.namespace), "defaultServiceAccount": account}]
    return ArgoSettings(
        config={"metadata": {"namespace": site.tool.home}, "data": {IMPERSONATION: "true", **(config or {})}},
        project={
            "metadata": {"namespace": site.tool.home, "name": site.project},
            "spec": {"destinationServiceAccounts": accounts, **project},
        },
    )


def window(kind: str, schedule: str, duration: str, **more: Any) -> dict[str, Any]:
    """A sync window for all Applications."""
    return {"kind": kind, "schedule": schedule, "duration": duration, "applications": ["*"], **more}


class FakeToolSettings:
    """Ordinary settings, until a test changes them."""

    def __init__(self) -> None:
        self.config: dict[str, str] = {}
        self.windows: list[dict[str, Any]] = []
        self.impersonating_server = ""
        self.error: PortError | None = None

    async def read(self, site: Site, *, fresh: bool) -> ArgoSettings:
        if self.error is not None:
            raise self.error
        settings = argo_settings(site, self.config, syncWindows=self.windows)
        return replace(settings, impersonating_server=self.impersonating_server)
