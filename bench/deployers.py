"""Compares Lockflight with Argo CD and Flux alone: the same chart and the same tool, alternately in the same run.

Lockflight: from the moment the approval was sent until the revision is recorded as deployed, which means that the tool
has applied it and the objects are ready. The tool alone: from the moment a digest was sent until the same is true.
Its artifact is already in the registry, and nothing guards its namespace.
"""

import statistics
import urllib.request
from collections.abc import Iterator
from time import monotonic
from typing import Any

import yaml
from tests.apiserver import connected

from bench.audit import wait_until_quiet
from bench.promotions import promote
from bench.table import Row
from bench.world import ENVIRONMENT, STACK, World, until, world
from lockflight.api.deployer import DEFAULT_NAMESPACES, IN_CLUSTER, DeployerType, Tool
from lockflight.api.schema import at
from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from lockflight.devcluster.state import default_tools
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from lockflight.policy.common.digests import content_digest
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.artifact import MANIFEST_TYPE, build_artifact
from lockflight.policy.targets.deployers.flux import KUSTOMIZATION, SOURCE
from lockflight.policy.targets.deployers.objects import Site, ToolKind

_APPLICATION = "app-0000"
_ALONE = "alone"
"""The namespace, account, and objects with which the tool deploys without Lockflight."""
_GOAL = "1.25"
_ROUNDS_WITH_WAIT = 3
"""Flux checks health every five seconds, so that these rounds hardly differ."""


def measure(rounds: int) -> Iterator[Row]:
    """The rows of the table. Each tool has its own cluster."""
    for deployer in (DeployerType.ARGO_CD, DeployerType.FLUX):
        if not DEPLOYER_TOOLS[deployer.lower()].manifests(default_tools()).is_dir():
            yield (f"with {deployer.product}: not measured, run make gitops first", "", "", "", "")
            continue
        with world([_APPLICATION], deployer=deployer) as w:
            yield from _rows(w, Tool(deployer, DEFAULT_NAMESPACES[deployer], w.artifacts), rounds)


def _rows(w: World, tool: Tool, rounds: int) -> Iterator[Row]:
    placement = Placement(STACK, ENVIRONMENT, _APPLICATION, f"{_APPLICATION}-{ENVIRONMENT}", f"{_APPLICATION}-app")
    for obj in tool_objects(tool, placement, plain_http=True):
        connected(w.cluster.kubeconfig("admin")).create(obj)
    alone = _Alone(w, tool)
    pairs = []
    # Round 0 installs. The others replace the pod.
    for number in range(rounds + 1):
        version = f"1.0.{number}"
        pairs.append((promote(w, [_APPLICATION], version).seconds, alone.sync(version)))
        print(f"  {number}/{rounds}  {pairs[-1][0]:.3f} s, {tool.type.product} alone {pairs[-1][1]:.3f} s", flush=True)
    ours, plain = (statistics.median(side) for side in zip(*pairs[1:], strict=True))
    yield _row(f"approval to ready objects with {tool.type.product}, median", ours, plain)
    if tool.type is DeployerType.FLUX:
        alone.patch(KUSTOMIZATION, {"spec": {"wait": True}})
        waiting = statistics.median(alone.sync(f"2.0.{number}") for number in range(_ROUNDS_WITH_WAIT))
        yield _row("  if Flux alone checks health itself (wait: true)", ours, waiting)


def _row(what: str, ours: float, plain: float) -> Row:
    return (what, f"{ours:.2f} s", f"{plain:.2f} s", f"{ours / plain:.2f}", _GOAL)


class _Alone:
    """The tool deploys the chart to another namespace, also with impersonation."""

    def __init__(self, w: World, tool: Tool) -> None:
        self._world, self._tool = w, tool
        self._api = connected(w.cluster.kubeconfig("admin"))
        w.kubectl("create", "namespace", _ALONE)
        w.kubectl("-n", tool.namespace, "create", "serviceaccount", _ALONE)
        account = f"--serviceaccount={tool.namespace}:{_ALONE}"
        w.kubectl("-n", _ALONE, "create", "rolebinding", _ALONE, "--clusterrole=admin", account)
        for obj in self._objects():
            self._api.create({**obj, "metadata": {"name": _ALONE, "namespace": tool.namespace}})

    def sync(self, version: str) -> float:
        """Seconds from setting the digest of a new version until it is applied and ready."""
        digest = self._push(version)
        wait_until_quiet(self._world.cluster.audit_log, 1.2)
        began = monotonic()
        if self._tool.type is DeployerType.ARGO_CD:
            self.patch(APPLICATION, {"spec": {"source": {"targetRevision": digest}}})
        else:
            self.patch(SOURCE, {"spec": {"ref": {"digest": digest}}})
        until(lambda: self._is_applied(digest) and self._is_ready(), f"the sync of {digest}", 120, pause=0.02)
        return monotonic() - began

    def patch(self, kind: ToolKind, changes: dict[str, Any]) -> None:
        """Merge-patch one of the tool's objects."""
        path = f"/apis/{kind.api_version}/namespaces/{self._tool.namespace}/{kind.plural}/{_ALONE}"
        self._api.send("PATCH", path, changes, "application/merge-patch+json")

    def _is_applied(self, digest: str) -> bool:
        if self._tool.type is DeployerType.FLUX:
            status = self._api.get("kustomization", _ALONE, self._tool.namespace).get("status")
            return at(status, "lastAppliedRevision") == digest
        state = at(self._api.get("application", _ALONE, self._tool.namespace), "status", "operationState")
        return (at(state, "phase"), at(state, "syncResult", "revision")) == ("Succeeded", digest)

    def _is_ready(self) -> bool:
        deployment = self._api.get("deployment", _ALONE, _ALONE)
        counts = {at(deployment, "status", name) for name in ("replicas", "updatedReplicas", "availableReplicas")}
        return at(deployment, "status", "observedGeneration") == deployment["metadata"]["generation"] and counts == {1}

    def _objects(self) -> list[dict[str, Any]]:
        objects = tool_objects(self._tool, Placement(_ALONE, _ALONE, _ALONE, _ALONE, _ALONE), plain_http=True)
        if self._tool.type is DeployerType.FLUX:
            objects[1]["spec"] |= {"suspend": False, "serviceAccountName": _ALONE}
            objects[1]["spec"]["sourceRef"]["name"] = _ALONE
            return objects
        objects[0]["spec"]["project"] = _ALONE
        destination = {"server": IN_CLUSTER, "namespace": _ALONE}
        spec = {
            "sourceRepos": [self._tool.repository],
            "destinations": [destination],
            "destinationServiceAccounts": [
                {**destination, "defaultServiceAccount": f"{self._tool.namespace}:{_ALONE}"}
            ],
        }
        return [{"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "spec": spec}, *objects]

    def _push(self, version: str) -> str:
        rendered = self._world.call("helm", "template", _ALONE, str(self._world.folder), "--set", f"message={version}")
        site = Site(_ALONE, _ALONE, _ALONE, _ALONE, self._tool)
        artifact = build_artifact(site, [obj for obj in yaml.safe_load_all(rendered) if obj], {})
        host, _, path = self._tool.repository.removeprefix("oci://").partition("/")

        def send(method: str, what: str, content: bytes, kind: str = "application/octet-stream") -> None:
            request = urllib.request.Request(
                f"http://{host}/v2/{path}/{what}", content, {"Content-Type": kind}, method=method
            )
            urllib.request.urlopen(request).close()  # noqa: S310 - the cluster's own registry

        for blob in (artifact.config, artifact.layer):
            send("POST", f"blobs/uploads/?digest={content_digest(blob)}", blob)
        send("PUT", f"manifests/{artifact.digest}", artifact.manifest, MANIFEST_TYPE)
        return artifact.digest
