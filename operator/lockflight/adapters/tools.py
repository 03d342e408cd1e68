"""Implements the Tools port, with which Lockflight deploys through Argo CD or Flux, in any connected cluster.

A "site" is one component in one target, as the tool deploys it.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.adapters import charts
from lockflight.adapters.api_client import MERGE_PATCH, KubeClient, NotServedError, items_of, path_of
from lockflight.adapters.artifacts import push_artifact
from lockflight.adapters.clusters import Connections
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_definitions import Definitions, definitions_in
from lockflight.adapters.helm_render import may_contain
from lockflight.adapters.registry_client import RegistryClient
from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.api.schema import at
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.hooks import hook_events
from lockflight.policy.plans.model import Advice, PlanProblem
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.application_sets import APPLICATION_SET
from lockflight.policy.targets.deployers.artifact import Artifact
from lockflight.policy.targets.deployers.objects import Patch, Site, ToolKind, ToolObjects
from lockflight.policy.targets.deployers.outside import READS_CLUSTER
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.ports.helm import HelmJob, HelmResult
from lockflight.ports.operator import Clock
from lockflight.ports.tools import ChartFacts, NewRevision, Preview, RevisionStep

_TOOLS: Final = {DeployerType.ARGO_CD: (argocd.KINDS, argocd.find), DeployerType.FLUX: (flux.KINDS, flux.find)}
_VERSION_KNOWN_FOR: Final = timedelta(hours=1)


class AnyTools:
    """Reads and patches a tool's objects in the tool's cluster, as the virtual user ``Site.pin_user``."""

    def __init__(self, hub: HelmCli, connections: Connections | None, registries: RegistryClient, clock: Clock) -> None:
        self._hub = hub
        self._others = connections
        self._registries = registries
        self._clock = clock
        self._recent_argocd: dict[str, datetime] = {}
        """By cluster: when its Argo CD was last seen to be recent enough."""

    async def observe(self, site: Site) -> ToolObjects | PlanProblem:
        """Read the tool's objects for the site, usually with one request for each kind. Raises PortError."""
        client, (kinds, find) = self._tool_client(site), _TOOLS[site.tool.type]
        if site.name:
            # A list waits for the API server's cache, which takes up to 100 ms after any write to etcd.
            named = await asyncio.gather(*(_read_named(client, site, kind) for kind in kinds))
            found = find(site, dict(zip(kinds, named, strict=True)))
            if not isinstance(found, PlanProblem):
                return found
        listed = {}
        for kind in kinds:
            objects = await self._list(client, site, kind)
            if isinstance(objects, PlanProblem):
                return objects
            listed[kind] = objects
        if site.tool.type is DeployerType.ARGO_CD and not await self._argocd_is_recent(client, site):
            return _too_old(site)
        return find(site, listed)

    async def application_set(self, site: Site, name: str) -> Manifest | None:
        """None if it is gone. Raises PortError."""
        try:
            return await self._tool_client(site).get(_path(site, APPLICATION_SET, name), impersonate=site.pin_user)
        except NotServedError, GoneError:
            return None

    async def patch(self, site: Site, patch: Patch) -> None:
        """Raises ConflictError if the object has changed since it was read."""
        # What a central Argo CD is told to do changes the target, so both clusters must be ours.
        self._leading(site.namespace)
        helm, read = self._leading(address_of(site.tool_cluster, site.tool.namespace)), patch.obj["metadata"]
        metadata = {**patch.changes.get("metadata", {}), "resourceVersion": read["resourceVersion"]}
        await helm.client.write(
            "PATCH",
            _path(site, patch.kind, read["name"]),
            {**patch.changes, "metadata": metadata},
            query={"fieldManager": "lockflight"},
            content_type=MERGE_PATCH,
            impersonate=site.pin_user,
        )

    async def push(self, repository: str, artifact: Artifact) -> None:
        """Upload what the repository lacks of the artifact."""
        await push_artifact(self._registries, repository, artifact)

    async def read_chart(self, chart: PulledChart, approved: Sequence[Manifest]) -> ChartFacts:
        """Raises ChartError."""
        archive, note = await asyncio.to_thread(charts.load, chart.path)
        has_definitions = any(map(is_definition, approved))
        definitions = await asyncio.to_thread(definitions_in, archive, approved) if has_definitions else ()
        reads_cluster = await asyncio.to_thread(may_contain, archive, READS_CLUSTER)
        return ChartFacts(note.name, note.version, definitions, reads_cluster)

    async def apply_definitions(self, namespace: str, objects: Sequence[Manifest], *, only_missing: bool) -> None:
        """Apply the objects of a chart's folder crds, as the deployer."""
        definitions = Definitions(self._leading(namespace).client)
        await definitions.apply(namespace_in(namespace), objects, only_missing=only_missing)

    async def begin_revision(self, namespace: str, revision: NewRevision) -> None:
        """Add a pending revision to Helm's storage."""
        await self._leading(namespace).tool_revisions.begin(namespace_in(namespace), revision)

    async def preview(self, job: HelmJob) -> Preview | HelmResult:
        """What Helm would apply now. Raises ChartError."""
        return await self._helm(job.namespace).preview(replace(job, namespace=namespace_in(job.namespace)))

    async def run_hooks(self, step: RevisionStep, event: str) -> HelmResult:
        """Run the hooks of a pending revision for an event."""
        count = sum(event in hook_events(obj) for obj in step.revision.objects)
        local = replace(step, namespace=namespace_in(step.namespace))
        return await self._helm(step.namespace).run_step(local, "hooks", [f"--event={event}"], count)

    async def stop_hooks(self, namespace: str, helm_release: str) -> HelmResult:
        """Delete the hooks and tests that still run, and wait until their pods are gone."""
        return await self._helm(namespace).stop_hooks(namespace_in(namespace), helm_release)

    async def apply_own(self, step: RevisionStep, objects: Sequence[Manifest]) -> HelmResult:
        """Apply some objects of a pending revision."""
        local = replace(step, namespace=namespace_in(step.namespace))
        flags = [
            f"--object={group}/{kind}/{obj['metadata'].get('namespace') or local.namespace}/{name}"
            for obj in objects
            for group, kind, name in [identity_of(obj)]
        ]
        return await self._helm(step.namespace).run_step(local, "apply", flags)

    async def end_revision(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        """Mark a pending revision as deployed or failed."""
        revisions = self._leading(namespace).tool_revisions
        await revisions.end(namespace_in(namespace), helm_release, revision, deployed=deployed)

    async def mark_applied_by_helm(self, namespace: str, helm_release: str, revision: int) -> None:
        """Remove the labels of a tool from a revision."""
        revisions = self._leading(namespace).tool_revisions
        await revisions.mark_applied_by_helm(namespace_in(namespace), helm_release, revision)

    def _helm(self, address: str) -> HelmCli:
        """Helm for the cluster of a namespace, which has its client and its Lease. Raises UnreachableError."""
        cluster = cluster_of(address)
        return self._others.reachable(cluster).helm if cluster and self._others is not None else self._hub

    def _tool_client(self, site: Site) -> KubeClient:
        """For the cluster in which the tool runs. Raises UnreachableError."""
        return self._helm(address_of(site.tool_cluster, site.tool.namespace)).client

    def _leading(self, address: str) -> HelmCli:
        """Like ``_helm``, for a write. Raises NotLeaderError unless this operator holds that cluster's Lease."""
        helm = self._helm(address)
        helm.check_lease()
        return helm

    async def _list(self, client: KubeClient, site: Site, kind: ToolKind) -> Sequence[Manifest] | PlanProblem:
        query = {"labelSelector": ",".join(map("=".join, site.tool.labels(site.namespace).items()))}
        try:
            return items_of(await client.get(_path(site, kind), query, impersonate=site.pin_user))
        except (RefusedError, NotServedError, GoneError) as error:
            refusal = error
        # The API server checks rights first, so a refusal does not mean that the kind exists.
        apis = (await client.get("/apis")).get("groups") or ()
        group = kind.api_version.partition("/")[0]
        versions = [v["groupVersion"] for each in apis if each["name"] == group for v in each["versions"]]
        serving = [version for version in versions if await _serves(client, version, kind)]
        if not serving:
            where = f"cluster {name}" if (name := site.tool.runs_in or site.tool_cluster) else "the cluster"
            message = f"{where} has no kind {kind.kind} in {group}: install {site.tool.type.product} there"
            return PlanProblem(reasons.TOOL_NOT_INSTALLED, f"{message}, or correct spec.deployer of {site.environment}")
        if kind.api_version not in serving:
            return _too_old(site)
        if not isinstance(refusal, RefusedError):
            raise refusal
        there = f" in cluster {site.tool.runs_in}" if site.tool.is_central else ""
        what = (
            f"upgrade the chart lockflight-stack{there} with spec.deployer of {site.environment} in its values, even "
            "if a baseline names the deployer"
        )
        return PlanProblem.advising(reasons.TOOL_UNREADABLE, str(refusal), Advice(PLATFORM_TEAM, what))

    async def _argocd_is_recent(self, client: KubeClient, site: Site) -> bool:
        """Whether Argo CD is new enough, judged by an Application's schema, because its version is unreadable."""
        cluster, now = site.tool_cluster, self._clock.now()
        if cluster in self._recent_argocd and now - self._recent_argocd[cluster] < _VERSION_KNOWN_FOR:
            return True
        try:
            document = await client.get(f"/openapi/v3/apis/{argocd.APPLICATION.api_version}")
        except RefusedError, NotServedError, GoneError:
            # An old one then fails the sync with its own message.
            document = {}
        schema = at(document, "components", "schemas", "io.argoproj.v1alpha1.Application")
        if schema is not None and not argocd.pulls_artifacts(schema):
            return False
        self._recent_argocd[cluster] = now
        return True


async def _read_named(client: KubeClient, site: Site, kind: ToolKind) -> Sequence[Manifest]:
    """The object with the site's name, if a search would find it, too."""
    try:
        obj = await client.get(_path(site, kind, site.name), impersonate=site.pin_user)
    except RefusedError, NotServedError, GoneError:
        return ()
    labels = at(obj, "metadata", "labels") or {}
    return (obj,) if site.tool.labels(site.namespace).items() <= labels.items() else ()


async def _serves(client: KubeClient, api_version: str, kind: ToolKind) -> bool:
    resources = (await client.get(path_of("apis", *api_version.split("/")))).get("resources") or ()
    return any(each.get("name") == kind.plural for each in resources)


def _too_old(site: Site) -> PlanProblem:
    tool = site.tool.type
    advice = f"upgrade it to {tool.oldest_version} or later"
    message = f"{tool.product} is too old to deploy OCI artifacts for Lockflight: {advice}"
    return PlanProblem(reasons.TOOL_TOO_OLD, message)


def _path(site: Site, kind: ToolKind, *name: str) -> str:
    return path_of("apis", *kind.api_version.split("/"), "namespaces", site.tool.namespace, kind.plural, *name)
