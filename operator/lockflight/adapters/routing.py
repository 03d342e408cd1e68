"""Implements the Target and Helm ports for all clusters, by passing each call on to the right one.

A namespace is given as an "address": ``namespace`` on the hub, or ``cluster/namespace`` elsewhere.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any, Concatenate

from lockflight.adapters.clusters import Connection, Connections
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.kube import KubeCluster
from lockflight.api.address import cluster_of, namespace_in
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.ports.helm import (
    DEFAULT_OPTIONS,
    ApplyOptions,
    HelmJob,
    HelmOutcome,
    HelmResult,
    Rendered,
)


class _Router[A](ABC):
    """Chooses between the hub's adapter and those of the other clusters."""

    def __init__(self, hub: A, connections: Connections) -> None:
        self._hub = hub
        self._others = connections

    def at(self, address: str) -> tuple[A, str]:
        """The adapter, and the name of the namespace there. Raises UnreachableError."""
        cluster = cluster_of(address)
        return self._adapter_in(self._others.reachable(cluster)) if cluster else self._hub, namespace_in(address)

    @abstractmethod
    def _adapter_in(self, connection: Connection) -> A: ...


class _Routed[A]:
    """Makes a router's method from an adapter's, whose first argument is a namespace."""

    def __call__[**P, T](
        self, method_of: Callable[[A], Callable[Concatenate[str, P], Awaitable[T]]]
    ) -> Callable[Concatenate[_Router[A], str, P], Coroutine[Any, Any, T]]:
        async def call(router: _Router[A], namespace: str, /, *arguments: P.args, **options: P.kwargs) -> T:
            adapter, name = router.at(namespace)
            return await method_of(adapter)(name, *arguments, **options)

        return call


_in_target, _in_helm = _Routed[KubeCluster](), _Routed[HelmCli]()


class AnyTarget(_Router[KubeCluster]):
    """Implements the Target port for the hub and all connected clusters."""

    end_break_glass = _in_target(lambda target: target.end_break_glass)
    end_unrecorded_break_glass = _in_target(lambda target: target.end_unrecorded_break_glass)
    forget_guard_changes = _in_target(lambda target: target.forget_guard_changes)
    deployer_may = _in_target(lambda target: target.deployer_may)
    live = _in_target(lambda target: target.live)
    warnings = _in_target(lambda target: target.warnings)
    container_log = _in_target(lambda target: target.container_log)
    reapplied = _in_target(lambda target: target.reapplied)
    refused_update = _in_target(lambda target: target.refused_update)
    delete_object = _in_target(lambda target: target.delete_object)
    apply_object = _in_target(lambda target: target.apply_object)
    own_fields = _in_target(lambda target: target.own_fields)
    metadata = _in_target(lambda target: target.metadata)
    claims = _in_target(lambda target: target.claims)
    listable_kinds = _in_target(lambda target: target.listable_kinds)
    all_metadata = _in_target(lambda target: target.all_metadata)
    merge_metadata = _in_target(lambda target: target.merge_metadata)
    patch_object = _in_target(lambda target: target.patch_object)
    delete_role_binding = _in_target(lambda target: target.delete_role_binding)
    labels = _in_target(lambda target: target.labels)
    run_job = _in_target(lambda target: target.run_job)
    job_result = _in_target(lambda target: target.job_result)

    def _adapter_in(self, connection: Connection) -> KubeCluster:
        return connection.target

    async def namespace(self, name: str) -> TargetNamespace | None:
        """A namespace; None if it does not exist."""
        target, local = self.at(name)
        target_namespace = await target.namespace(local)
        return replace(target_namespace, name=name) if target_namespace is not None else None

    async def apply_role_binding(self, binding: Mapping[str, Any]) -> None:
        """Create or update a RoleBinding."""
        metadata = binding["metadata"]
        target, name = self.at(metadata["namespace"])
        await target.apply_role_binding({**binding, "metadata": {**metadata, "namespace": name}})

    async def rbac(self, namespace: str | None) -> Sequence[Mapping[str, Any]]:
        """Roles and bindings of a namespace or a whole cluster."""
        target, name = self.at(namespace or "")
        return await target.rbac(name or None)

    async def rbac_by_namespace(self) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        """Roles and bindings of all namespaces of the hub."""
        return await self._hub.rbac_by_namespace()


class AnyHelm(_Router[HelmCli]):
    """Implements the Helm port for the hub and all connected clusters.

    If another cluster is lost while Helm runs, that is not a failure of the release: the action raises
    UnreachableError, and the promotion is resumed when the cluster answers again.
    """

    revisions = _in_helm(lambda helm: helm.revisions)
    recorded = _in_helm(lambda helm: helm.recorded)
    cluster_kinds = _in_helm(lambda helm: helm.cluster_kinds)
    capabilities_digest = _in_helm(lambda helm: helm.capabilities_digest)
    gone_kinds = _in_helm(lambda helm: helm.gone_kinds)
    read_capabilities = _in_helm(lambda helm: helm.read_capabilities)
    unlock = _in_helm(lambda helm: helm.unlock)

    def _adapter_in(self, connection: Connection) -> HelmCli:
        return connection.helm

    async def render(self, job: HelmJob) -> Rendered:
        """Render for the version and APIs of the job's cluster, with the processes that render for the hub."""
        helm, name = self.at(job.namespace)
        capabilities = await helm.capabilities() if cluster_of(job.namespace) else None
        return await self._hub.render(replace(job, namespace=name), capabilities)

    async def upgrade(self, job: HelmJob) -> HelmResult:
        """Install or upgrade."""
        helm, name = self.at(job.namespace)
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
        helm, name = self.at(namespace)
        result = await helm.rollback(
            name, helm_release, revision, timeout, hooks=hooks, contents=contents, options=options
        )
        return await self._check_connection(namespace, result)

    async def uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, *, options: ApplyOptions = DEFAULT_OPTIONS
    ) -> HelmResult:
        """Uninstall."""
        helm, name = self.at(namespace)
        result = await helm.uninstall(name, helm_release, timeout, options=options)
        return await self._check_connection(namespace, result)

    async def test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        """Run the tests of the chart."""
        helm, name = self.at(namespace)
        return await self._check_connection(namespace, await helm.test(name, helm_release, timeout))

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
