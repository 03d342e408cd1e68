"""Argo CD and Flux in memory, with an object for each component. They apply a digest as soon as it is pinned."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

from lockflight.api.address import namespace_in
from lockflight.api.deployer import CONSENT_ANNOTATION, DeployerType
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.objects import Patch, Site, ToolObjects
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob, HelmResult
from tests.fakes.helm import FakeHelm
from tests.fakes.tools import FakeTools, merged, unpacked

Manifest = dict[str, Any]
Apply = Callable[[str, str, list[Manifest]], Awaitable[bool]]
"""Applies the objects of a component in a namespace, and returns whether that worked."""


class PinnedTools(FakeTools):
    def __init__(self, helm: FakeHelm, around: Callable[..., Awaitable[None]], apply: Apply) -> None:
        super().__init__(helm, around)
        self._apply = apply
        self._objects: dict[tuple[str, str, str], Manifest] = {}
        self._roll_back_own, helm.rollback = helm.rollback, self._roll_back

    async def _roll_back(
        self, namespace: str, name: str, number: int, timeout: timedelta, **options: Any
    ) -> HelmResult:
        """Helm can also return to a revision that was recorded for a tool, which has no job to run again."""
        recorded = self._records.get((namespace, name, number))
        if recorded is None:
            return await self._roll_back_own(namespace, name, number, timeout, **options)
        history = self._helm._kept[namespace, name]
        index = next(index for index, each in enumerate(history) if each.revision.revision == number)
        job = HelmJob(namespace, name, PulledChart("sha256:recorded", Path(), ""), recorded.values, timeout)
        history[index] = replace(history[index], job=job, values=job.values)
        try:
            return await self._roll_back_own(namespace, name, number, timeout, **options | {"contents": ""})
        finally:
            history[index] = replace(history[index], job=None)

    def _object(self, site: Site, kind: str) -> Manifest:
        """As the platform team creates it."""
        target = namespace_in(site.namespace)
        spec = {
            "Application": {"destination": {**site.tool.application_destination, "namespace": target}},
            "Kustomization": {"targetNamespace": target, "suspend": True},
            "OCIRepository": {},
        }[kind]
        metadata = {"name": site.helm_release, "namespace": site.tool.namespace, "generation": 1}
        metadata |= {"labels": site.tool.labels(site.namespace)}
        new = {"metadata": metadata | {"annotations": {CONSENT_ANNOTATION: site.consent}}, "spec": spec}
        return self._objects.setdefault((site.namespace, site.consent, kind), new)

    async def observe(self, site: Site) -> ToolObjects | PlanProblem:
        self._helm.reach(f"{site.tool_cluster}/")
        if site.tool.type is DeployerType.ARGO_CD:
            return argocd.find(site, {argocd.APPLICATION: [self._object(site, "Application")]})
        return flux.find(site, {kind: [self._object(site, kind.kind)] for kind in flux.KINDS})

    async def patch(self, site: Site, patch: Patch) -> None:
        async def call() -> None:
            kind = patch.kind.kind
            obj = self._objects[site.namespace, site.consent, kind] = merged(self._object(site, kind), patch.changes)
            if kind == "Application" and obj.get("operation"):
                await self._sync_application(site, obj)
            elif kind == "OCIRepository":
                obj["status"] = {"artifact": {"revision": obj["spec"].get("ref", {}).get("digest")}}
            elif kind == "Kustomization" and not obj["spec"].get("suspend"):
                await self._reconcile_kustomization(site, obj)

        await self._around("pin", call)

    async def _sync_application(self, site: Site, application: Manifest) -> None:
        source = application["spec"]["source"]
        has_worked = await self._pull_and_apply(site, source["repoURL"], source["targetRevision"])
        state = {"operation": application.pop("operation"), "phase": "Succeeded" if has_worked else "Failed"}
        application["status"] = {"operationState": state}

    async def _reconcile_kustomization(self, site: Site, kustomization: Manifest) -> None:
        source = self._object(site, "OCIRepository")["spec"]
        digest = source["ref"]["digest"]
        has_worked = await self._pull_and_apply(site, source["url"], digest)
        ready = {"status": "True"} if has_worked else {"status": "False", "reason": "ReconciliationFailed"}
        kustomization["status"] = {
            "conditions": [{"type": "Ready", "observedGeneration": 1, **ready}],
            "lastHandledReconcileAt": kustomization["metadata"]["annotations"]["reconcile.fluxcd.io/requestedAt"],
            "lastAttemptedRevision": digest,
            "lastAppliedRevision": digest if has_worked else None,
        }

    async def _pull_and_apply(self, site: Site, repository: str, digest: str) -> bool:
        return await self._apply(site.namespace, site.helm_release, unpacked(self.registry[f"{repository}@{digest}"]))
