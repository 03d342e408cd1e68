"""One Argo CD in memory that deploys to several clusters. Its messages are those of Argo CD 3.5."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from lockflight.api.address import address_of
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from lockflight.policy.plans.model import PlanProblem, Ref
from lockflight.policy.targets.deployers import argocd
from lockflight.policy.targets.deployers.objects import Patch, Site, ToolObjects
from lockflight.policy.targets.drift.facts import ref_of
from tests.fakes.helm import FakeHelm
from tests.fakes.tools import FakeTools, merged, unpacked

_READY = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), 1)


class FakeCentralTools(FakeTools):
    """``applications`` is by the cluster that has an Application, and its name."""

    def __init__(self, helm: FakeHelm, around: Callable[..., Awaitable[None]]) -> None:
        super().__init__(helm, around)
        self.destinations: dict[str, str] = {}
        """Argo CD's cluster Secrets: the Cluster to which each name or server leads."""
        self.unreachable: set[str] = set()
        """The destinations that do not answer Argo CD."""
        self.impersonates = True
        """Otherwise, it has all rights in all clusters."""
        self.pin_users: set[tuple[str, str]] = set()
        """Cluster and user of each patch."""
        self._seconds = 0

    def add(self, site: Site, cluster: str) -> dict[str, Any]:
        """Create the Application that ``stack tool-objects`` prints for a site in ``cluster``."""
        target = site.tool.labels(site.namespace)["lockflight.dev/target"]
        placement = Placement(site.stack, site.environment, site.stack, target, site.helm_release)
        (application,) = tool_objects(site.tool, placement.in_cluster(site.tool, cluster))
        self.applications[address_of(site.tool_cluster, application["metadata"]["name"])] = application
        return application

    def refresh(self) -> None:
        """What Argo CD does every few minutes."""
        for application in self.applications.values():
            error = self._destination_error(application)
            conditions = [{"type": "ComparisonError", "message": error}] if error else []
            application["status"] = {**application.get("status", {}), "conditions": conditions}
            application["status"]["reconciledAt"] = self._now()

    def live(self, namespace: str) -> Mapping[Ref, Mapping[str, Any]]:
        applied = {ref_of(obj, namespace): {**obj, "status": _READY} for obj in self._applied.get(namespace, ())}
        history = self._helm.history(namespace, "payments-app")
        return applied | self.own[namespace] if history and history[-1].revision.tool else self._helm.live(namespace)

    async def observe(self, site: Site) -> ToolObjects | PlanProblem:
        self._helm.reach(f"{site.tool_cluster}/")
        own = {key: each for key, each in self.applications.items() if key.rpartition("/")[0] == site.tool_cluster}
        for application in own.values():
            if application.get("operation"):
                state = {"operation": application.pop("operation"), "finishedAt": self._now()}
                application.setdefault("status", {})["operationState"] = state | self._apply(site, application)
        return argocd.find(site, {argocd.APPLICATION: list(own.values())})

    async def patch(self, site: Site, patch: Patch) -> None:
        async def call() -> None:
            key = address_of(site.tool_cluster, patch.obj["metadata"]["name"])
            self.applications[key] = merged(self.applications[key], patch.changes)
            self.pin_users.add((site.tool_cluster, site.pin_user))

        await self._around("pin", call)

    def _now(self) -> str:
        self._seconds += 1
        return f"{self._seconds:020}"

    def _destination_error(self, application: Mapping[str, Any]) -> str:
        destination = _destination(application)
        if destination in self.unreachable:
            return f'Failed to load live state: failed to get cluster info for "{destination}": connection refused'
        if destination not in self.destinations:
            return f'error getting cluster by name "{destination}": there are no clusters with this name'
        return ""

    def _apply(self, site: Site, application: Mapping[str, Any]) -> dict[str, str]:
        if error := self._destination_error(application):
            return {"phase": "Error", "message": error}
        cluster, source = self.destinations[_destination(application)], application["spec"]["source"]
        own = application["metadata"]["labels"].get("lockflight.dev/target-cluster", site.tool_cluster)
        if self.impersonates and (cluster or "hub") != (own or "hub"):
            return {"phase": "Failed", "message": "one or more objects failed to apply: deployments.apps is forbidden"}
        address = address_of(cluster, application["spec"]["destination"]["namespace"])
        self._applied[address] = unpacked(self.registry[f"{source['repoURL']}@{source['targetRevision']}"])
        return {"phase": "Succeeded", "message": "successfully synced"}


def _destination(application: Mapping[str, Any]) -> str:
    destination = application["spec"]["destination"]
    return str(destination.get("name") or destination["server"])
