"""An Environment with many applications is read before each deployment, but only transferred if it has changed."""

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kube import KubeCluster
from lockflight.api.common import API_VERSION
from lockflight.devcluster.external import ClusterLike
from tests.apiserver import connected
from tests.real import install_crds, new_namespace

DIGEST = "sha256:" + "a" * 64


def environment(stack: str, name: str, **spec: object) -> dict[str, object]:
    metadata = {"name": name, "namespace": stack}
    return {"apiVersion": API_VERSION, "kind": "Environment", "metadata": metadata, "spec": {"tier": "Local", **spec}}


def target(application: str) -> dict[str, str]:
    names = dict.fromkeys(("application", "namespace", "release", "promotion", "promotionUID"), application)
    state = {"version": "1.0.0", "state": "Succeeded", "deployedAt": "2026-12-01T09:00:00Z"}
    return {**names, **state, "digest": DIGEST, "planDigest": DIGEST}


@pytest.mark.parametrize("change", ["held", "added", "deleted"])
async def test_every_change_is_read_immediately(cluster: ClusterLike, client: KubeClient, change: str) -> None:
    install_crds(cluster)
    stack, admin = new_namespace(cluster, deploys=False), connected(cluster.kubeconfig("admin"))
    hub = KubeCluster(client, SystemClock())
    admin.apply(environment(stack, "shared"))
    await hub.patch_status("Environment", stack, "shared", {"targets": [target(f"app-{n}") for n in range(20)]})
    (first,) = await hub.list("Environment", stack)
    assert (await hub.list("Environment", stack))[0] is first
    if change == "deleted":
        admin.delete("environment", "shared", stack)
    else:
        admin.apply(environment(stack, "shared" if change == "held" else "other", hold={"reason": "incident"}))
    generations = {obj.metadata.name: obj.metadata.generation for obj in await hub.list("Environment", stack)}
    assert generations == {"held": {"shared": 2}, "added": {"other": 1, "shared": 1}, "deleted": {}}[change]
