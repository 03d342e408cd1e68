"""Implements the Target and Helm ports for all clusters, by passing each call on to the right one.

A namespace is given as an "address": ``namespace`` on the hub, or ``cluster/namespace`` elsewhere.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any

from lockflight.adapters.clusters import Connections
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.kube import KubeCluster
from lockflight.api.address import cluster_of, namespace_in
from lockflight.policy.plans.cluster_scoped import ClusterKinds
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.ports.helm import (
    DEFAULT_OPTIONS,
    ApplyOptions,
    HelmJob,
    HelmOutcome,
    HelmResult,
    Recorded,
    Rendered,
)
from lockflight.ports.kubernetes import JobResult, Live, RefusedUpdate


class AnyTarget:
    """Implements the Target port for the hub and all connected clusters."""

    def __init__(self, hub: KubeCluster, connections: Connections) -> None:
        self._hub = hub
        self._others = connections

    def _target_of(self, address: str) -> tuple[KubeCluster, str]:
        """The target and the name of the namespace there. Raises UnreachableError."""
        cluster = cluster_of(address)
        return self._others.reachable(cluster).target if cluster else self._hub, namespace_in(address)

    async def namespace(self, name: str) -> TargetNamespace | None:
        """A namespace; None if it does not exist."""
        target, local = self._target_of(name)
        target_namespace = await target.namespace(local)
        return replace(target_namespace, name=name) if target_namespace is not None else None

    async def end_break_glass(self, namespace: str) -> None:
        """End break-glass access."""
        target, name = self._target_of(namespace)
        await target.end_break_glass(name)

    async def forget_guard_changes(self, namespace: str, expected: str) -> None:
        """Remove recorded changes of the guard."""
        target, name = self._target_of(namespace)
        await target.forget_guard_changes(name, expected)

    async def deployer_may(self, namespace: str) -> bool:
        """Whether the deployer can manage Helm releases."""
        target, name = self._target_of(namespace)
        return await target.deployer_may(name)

    async def live(self, namespace: str, refs: Sequence[Ref], *, pods: bool) -> Live:
        """Live objects."""
        target, name = self._target_of(namespace)
        return await target.live(name, refs, pods=pods)

    async def warnings(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """Events that may say why pods do not start."""
        target, name = self._target_of(namespace)
        return await target.warnings(name)

    async def container_log(self, namespace: str, pod: str, container: str, *, previous: bool) -> str:
        """The end of a container's log."""
        target, name = self._target_of(namespace)
        return await target.container_log(name, pod, container, previous=previous)

    async def reapplied(self, namespace: str, obj: Mapping[str, Any]) -> Mapping[str, Any]:
        """A dry run of applying an object again."""
        target, name = self._target_of(namespace)
        return await target.reapplied(name, obj)

    async def refused_update(self, namespace: str, obj: Mapping[str, Any]) -> RefusedUpdate | None:
        """Dry runs for immutable fields."""
        target, name = self._target_of(namespace)
        return await target.refused_update(name, obj)

    async def delete_object(self, namespace: str, live: Mapping[str, Any], *, orphan: bool) -> bool:
        """Delete an object."""
        target, name = self._target_of(namespace)
        return await target.delete_object(name, live, orphan=orphan)

    async def apply_object(self, namespace: str, obj: Mapping[str, Any]) -> None:
        """Apply an object."""
        target, name = self._target_of(namespace)
        await target.apply_object(name, obj)

    async def own_fields(
        self, namespace: str, obj: Mapping[str, Any], managed_fields: Sequence[Mapping[str, Any]]
    ) -> None:
        """Take ownership of fields."""
        target, name = self._target_of(namespace)
        await target.own_fields(name, obj, managed_fields)

    async def metadata(self, namespace: str, refs: Sequence[Ref], /) -> Mapping[Ref, Mapping[str, Any]]:
        """The metadata of objects."""
        target, name = self._target_of(namespace)
        return await target.metadata(name, refs)

    async def claims(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The metadata of all claims."""
        target, name = self._target_of(namespace)
        return await target.claims(name)

    async def listable_kinds(self, namespace: str) -> Sequence[tuple[str, str]]:
        """The kinds that the deployer may list."""
        target, name = self._target_of(namespace)
        return await target.listable_kinds(name)

    async def all_metadata(self, namespace: str, api_version: str, kind: str) -> Sequence[Mapping[str, Any]]:
        """The metadata of all objects of a kind."""
        target, name = self._target_of(namespace)
        return await target.all_metadata(name, api_version, kind)

    async def merge_metadata(self, namespace: str, obj: Mapping[str, Any], metadata: Mapping[str, Any]) -> None:
        """Change the metadata of an object."""
        target, name = self._target_of(namespace)
        await target.merge_metadata(name, obj, metadata)

    async def patch_object(self, namespace: str, ref: Ref, patch: Mapping[str, Any], subresource: str = "") -> None:
        """Patch an object."""
        target, name = self._target_of(namespace)
        await target.patch_object(name, ref, patch, subresource)

    async def apply_role_binding(self, binding: Mapping[str, Any]) -> None:
        """Create or update a RoleBinding."""
        metadata = binding["metadata"]
        target, name = self._target_of(metadata["namespace"])
        await target.apply_role_binding({**binding, "metadata": {**metadata, "namespace": name}})

    async def delete_role_binding(self, namespace: str, name: str) -> None:
        """Delete a RoleBinding."""
        target, local = self._target_of(namespace)
        await target.delete_role_binding(local, name)

    async def rbac(self, namespace: str | None) -> Sequence[Mapping[str, Any]]:
        """Roles and bindings of a namespace or a whole cluster."""
        target, name = self._target_of(namespace or "")
        return await target.rbac(name or None)

    async def rbac_by_namespace(self) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        """Roles and bindings of all namespaces of the hub."""
        return await self._hub.rbac_by_namespace()

    async def labels(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Mapping[str, str]]:
        """The labels of objects."""
        target, name = self._target_of(namespace)
        return await target.labels(name, refs)

    async def run_job(self, namespace: str, name: str, template: Mapping[str, Any], timeout: timedelta) -> None:
        """Create a Job."""
        target, local = self._target_of(namespace)
        await target.run_job(local, name, template, timeout)

    async def job_result(self, namespace: str, name: str, timeout: timedelta) -> JobResult:
        """Wait for a Job."""
        target, local = self._target_of(namespace)
        return await target.job_result(local, name, timeout)


class AnyHelm:
    """Implements the Helm port for the hub and all connected clusters.

    If another cluster is lost while Helm runs, that is not a failure of the release: the action raises
    UnreachableError, and the promotion is resumed when the cluster answers again.
    """

    def __init__(self, hub: HelmCli, connections: Connections) -> None:
        self._hub = hub
        self._others = connections

    def _helm_of(self, address: str) -> tuple[HelmCli, str]:
        """Helm, and the name of the namespace there. Raises UnreachableError."""
        cluster = cluster_of(address)
        return self._others.reachable(cluster).helm if cluster else self._hub, namespace_in(address)

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        """The revisions of an application, or of all."""
        helm, name = self._helm_of(namespace)
        return await helm.revisions(name, application, fresh=fresh, adopted=adopted)

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        """The content of a revision."""
        helm, name = self._helm_of(namespace)
        return await helm.recorded(name, helm_release, revision)

    async def render(self, job: HelmJob) -> Rendered:
        """Render for the version and APIs of the job's cluster, with the processes that render for the hub."""
        helm, name = self._helm_of(job.namespace)
        capabilities = await helm.capabilities() if cluster_of(job.namespace) else None
        return await self._hub.render(replace(job, namespace=name), capabilities)

    async def cluster_kinds(self, namespace: str) -> ClusterKinds:
        """The cluster-scoped kinds of the cluster with this namespace."""
        helm, name = self._helm_of(namespace)
        return await helm.cluster_kinds(name)

    async def capabilities_digest(self, namespace: str) -> str:
        """Changes with what charts see of the cluster with this namespace."""
        helm, name = self._helm_of(namespace)
        return await helm.capabilities_digest(name)

    async def gone_kinds(
        self, namespace: str, kinds: Collection[tuple[str, str]], *, fresh: bool
    ) -> frozenset[tuple[str, str]]:
        """The kinds that the cluster with this namespace lacks."""
        helm, name = self._helm_of(namespace)
        return await helm.gone_kinds(name, kinds, fresh=fresh)

    async def read_capabilities(self, namespace: str) -> None:
        """Read again what charts see of the cluster with this namespace."""
        helm, name = self._helm_of(namespace)
        await helm.read_capabilities(name)

    async def upgrade(self, job: HelmJob) -> HelmResult:
        """Install or upgrade."""
        helm, name = self._helm_of(job.namespace)
        return await self._check_connection(job.namespace, await helm.upgrade(replace(job, namespace=name)))

    async def rollback(  # noqa: PLR0913
        self,
        namespace: str,
        helm_release: str,
        revision: int,
        timeout: timedelta,
        *,
        hooks: bool = True,
        contents: str = "",
        options: ApplyOptions = DEFAULT_OPTIONS,
    ) -> HelmResult:
        """Roll back."""
        helm, name = self._helm_of(namespace)
        result = await helm.rollback(
            name, helm_release, revision, timeout, hooks=hooks, contents=contents, options=options
        )
        return await self._check_connection(namespace, result)

    async def uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, *, options: ApplyOptions = DEFAULT_OPTIONS
    ) -> HelmResult:
        """Uninstall."""
        helm, name = self._helm_of(namespace)
        result = await helm.uninstall(name, helm_release, timeout, options=options)
        return await self._check_connection(namespace, result)

    async def test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        """Run the tests of the chart."""
        helm, name = self._helm_of(namespace)
        return await self._check_connection(namespace, await helm.test(name, helm_release, timeout))

    async def unlock(self, namespace: str, helm_release: str, revision: int) -> None:
        """Mark a pending revision as failed."""
        helm, name = self._helm_of(namespace)
        await helm.unlock(name, helm_release, revision)

    def cancel(self, namespace: str, helm_release: str) -> None:
        """Cancel a running action, also in a cluster that does not answer."""
        cluster = cluster_of(namespace)
        helm = self._others.helm(cluster) if cluster else self._hub
        if helm is not None:
            helm.cancel(namespace_in(namespace), helm_release)

    async def _check_connection(self, address: str, result: HelmResult) -> HelmResult:
        """The result of a Helm action. Raises UnreachableError if it failed because the connection was lost.

        Helm's message does not tell, because it can contain text from pods.
        """
        cluster = cluster_of(address)
        if cluster and result.outcome is HelmOutcome.FAILED:
            try:
                await self._others.check_after_failure(cluster)
            except PortError as error:
                msg = f"cluster {cluster} could not be reached while Helm was running there: {error}"
                raise UnreachableError(msg) from error
        return result
