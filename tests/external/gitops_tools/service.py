"""The smallest stack that deploys with a tool: one environment, and one chart."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lockflight.api.deployer import DEFAULT_NAMESPACES, DeployerType, Tool
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from tests.apiserver import connected
from tests.e2e.stack import Stack
from tests.external.gitops_tools.shop import TYPES, audit_records, events
from tests.external.gitops_tools.site import Site
from tests.waiting import eventually

_ENDS = ("Succeeded", "RolledBack", "Failed", "Rejected", "Aborted")


class Service:
    """Its releases are promoted automatically, unless the environment is production."""

    def __init__(self, site: Site, stack: Stack, environment: str = "integration") -> None:
        self.site, self.stack, self.environment = site, stack, environment
        self.type = TYPES[site.tool.name]
        self.target, self.helm_release = f"{stack.name}-{environment}", f"{stack.name}-app"
        self.repository = f"oci://{site.cluster.registry}/{stack.name}/deployments"
        self.api = connected(site.cluster.kubeconfig("admin"))
        self._placement = Placement(stack.name, environment, stack.name, self.target, self.helm_release)

    def install(self, deployer: DeployerType) -> None:
        """Install or upgrade the stack's chart, with this deployer."""
        spec: dict[str, Any] = {"promotesFrom": []}
        if deployer is not DeployerType.HELM:
            spec["deployer"] = {"type": deployer.value, "repository": self.repository}
        if self.environment == "production":
            spec["changeControl"] = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
        self.stack.install([{"name": self.environment, "tier": self.environment.title(), "spec": spec}])

    def tool_objects(self, deployer: DeployerType) -> list[dict[str, Any]]:
        """What `lockflight stack tool-objects` prints."""
        tool = Tool(deployer, DEFAULT_NAMESPACES[deployer], self.repository)
        return tool_objects(tool, self._placement, plain_http=True)

    def create_tool_objects(self, deployer: DeployerType) -> None:
        """As the platform team."""
        for obj in self.tool_objects(deployer):
            self.api.create(obj)

    def set_timeout(self, timeout: str) -> None:
        """How long a deployment may take, and then its rollback."""
        self.stack.kubectl(
            "patch", "lfenv", self.environment, "--type=merge", "-p", json.dumps({"spec": {"timeout": timeout}})
        )

    def release(self, version: str, edit: Callable[[Path], None] | None = None) -> str:
        """Create a release that replaces the pods. Returns the name of its promotion."""
        self.stack.chart(version, edit=edit)
        return f"{self.stack.release(version, values={'message': version})}-{self.environment}"

    def end_of(self, promotion: str) -> str:
        """Wait until a promotion has ended. Returns its phase."""
        eventually(lambda: self.stack.status("lfpromo", promotion).get("phase") in _ENDS, f"{promotion} to end")
        return str(self.stack.status("lfpromo", promotion)["phase"])

    def why(self, promotion: str) -> str:
        """What `lockflight why` tells a developer, on one line."""
        return " ".join(self.stack.lockflight("why", promotion, person="jo").stdout.split())

    @property
    def pin_holder(self) -> tuple[str, str]:
        """Resource and name of the object that has the digest."""
        return "applications" if self.type is DeployerType.ARGO_CD else "ocirepositories", self._placement.object_name

    def pinned(self) -> str:
        """The digest that the tool is to apply."""
        spec = self.stack.get(*self.pin_holder, self.site.tool.namespace)["spec"]
        return str(spec.get("source", {}).get("targetRevision") or spec.get("ref", {}).get("digest", ""))

    def pins(self) -> int:
        """How often Lockflight has written the object that has the digest."""
        return sum(
            event.get("impersonatedUser", {}).get("username") == f"lockflight:pin:{self.target}"
            for event in events(self.site, self.site.tool.namespace, self.pin_holder[0])
        )

    def running(self) -> str:
        """The version of the live Deployment; empty if there is none."""
        found = self.stack.get("deployments", self.helm_release, self.target)
        return str(found["metadata"]["labels"]["app.kubernetes.io/version"]) if found else ""

    def pods(self) -> set[str]:
        """The UIDs of the pods."""
        return {pod["metadata"]["uid"] for pod in self.stack.objects("pods", namespace=self.target)}

    def history(self) -> list[str]:
        """The status of each revision in Helm's storage."""
        return [revision["status"] for revision in self.stack.revisions(self.target, self.helm_release)]

    def actions(self, promotion: str) -> list[str]:
        """The actions of a promotion's audit records."""
        return [record["action"] for record in audit_records(self.stack, promotion)]
