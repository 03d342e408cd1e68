"""The Helm engine deletes data only if the job names it, whatever the operator has prepared."""

from dataclasses import replace
from pathlib import Path

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.target import LiveObjects
from lockflight.policy.promotions.pruning import metadata_to_spare
from lockflight.policy.targets.drift.ownership import metadata_to_leave_behind
from lockflight.ports.helm import ApplyOptions, HelmOutcome
from tests.apiserver import connected
from tests.integration.adapters.test_helm_everyday import App, Manifest, app, chart, config_map
from tests.real import make_helm

__all__ = ["app", "chart"]

SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}}


def claim(name: str, **annotations: str) -> Manifest:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": name, "annotations": annotations}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


def uid(app: App, name: str, kind: str = "persistentvolumeclaim") -> str:
    """Empty if the object is gone, or is going."""
    metadata = app.get(kind, name).get("metadata", {})
    return "" if metadata.get("deletionTimestamp") else str(metadata.get("uid", ""))


async def test_upgrades_rollbacks_and_uninstalls_skip_data_that_is_not_named(app: App) -> None:
    await app.deploy(config_map())
    await app.deploy(claim("kept"), claim("named"), SECRET, config_map())
    path = f"/api/v1/namespaces/{app.namespace}/secrets/keys"
    connected(app.cluster.kubeconfig()).send("PUT", path, {**app.get("secret", "keys"), "stringData": {"a": "b"}})
    before = uid(app, "kept"), uid(app, "keys", "secret")

    result = await app.attempt(options=ApplyOptions(may_delete=("PersistentVolumeClaim/named",)))
    assert result.message.endswith("PersistentVolumeClaim/kept, Secret/keys")
    assert (uid(app, "named"), uid(app, "settings", "configmap")) == ("", "")

    await app.roll_back(2)
    await app.roll_back(1)
    assert uid(app, "named")
    await app.roll_back(2)
    options = ApplyOptions(may_delete=("PersistentVolumeClaim/named",))
    result = await app.helm.uninstall(app.namespace, "shop-app", app.job.timeout, options=options)
    assert result.outcome is HelmOutcome.SUCCEEDED, result.message
    assert (uid(app, "kept"), uid(app, "keys", "secret"), uid(app, "named")) == (*before, "")


async def test_the_claim_of_a_hook_stays_unless_it_is_scratch_space(app: App) -> None:
    hook = {"helm.sh/hook": "pre-install,pre-upgrade"}
    objects = claim("kept", **hook), claim("scratch", **hook, **{"helm.sh/hook-delete-policy": "hook-succeeded"})
    await app.deploy(*objects, config_map())
    before = uid(app, "kept")
    await app.deploy(*objects, config_map())
    assert before
    assert (uid(app, "kept"), uid(app, "scratch")) == (before, "")


async def test_the_helm_program_leaves_what_is_marked(app: App, client: KubeClient, tmp_path: Path) -> None:
    app, live = replace(app, helm=make_helm(app.cluster, client, tmp_path)), LiveObjects(client)
    await app.deploy(config_map("dropped"), config_map("uninstalled"))
    dropped = app.get("configmap", "dropped")
    await live.merge_metadata(app.namespace, dropped, metadata_to_spare(dropped) or {})
    await app.deploy(config_map("uninstalled"))
    await live.merge_metadata(app.namespace, app.get("configmap", "uninstalled"), metadata_to_leave_behind())
    assert (await app.helm.uninstall(app.namespace, "shop-app", app.job.timeout)).outcome is HelmOutcome.SUCCEEDED
    assert app.get("configmap", "dropped")
    assert app.get("configmap", "uninstalled")
