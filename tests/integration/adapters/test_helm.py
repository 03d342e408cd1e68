"""Properties of the Helm adapter beyond its port."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.model import deployer_user
from lockflight.ports.charts import ChartError
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmOutcome
from tests.apiserver import connected
from tests.approving import approved, upgrade
from tests.integration.adapters.conftest import Shop
from tests.real import apply, helm_binary, make_helm, new_namespace
from tests.waiting import MAX_WAIT

PASSWORD = "correct-horse-battery-staple"
NEVER_READY = {"unschedulable": True, "password": PASSWORD}


def helms(shop: Shop) -> list[int]:
    """The processes that run Helm's actions."""
    found = []
    for folder in Path("/proc").iterdir():
        if folder.name.isdigit() and b"helm" in _read(folder / "cmdline").split(b"\0")[0]:
            with suppress(FileNotFoundError, ProcessLookupError):
                # Those that render charts have no credentials.
                is_ours = (folder / "cwd").readlink().is_relative_to(shop.folder)
                if is_ours and b"KUBECONFIG=" in _read(folder / "environ"):
                    found.append(int(folder.name))
    return found


async def pending(shop: Shop, namespace: str = "") -> None:
    """Wait until Helm is executing an action."""

    async def is_pending() -> bool:
        return any(r.status.pending for r in await shop.helm.revisions(namespace or shop.job.namespace, "shop"))

    async with asyncio.timeout(MAX_WAIT):
        while not await is_pending():  # noqa: ASYNC110 - the API server tells
            await asyncio.sleep(0.02)


async def repeated(shop: Shop) -> None:
    """Wait until the second attempt of an interrupted action is running."""
    async with asyncio.timeout(MAX_WAIT):
        while (await statuses(shop))[-2:] != ["failed", "pending-upgrade"]:  # noqa: ASYNC110 - the API server tells
            await asyncio.sleep(0.02)


async def statuses(shop: Shop) -> list[str]:
    found = await shop.helm.revisions(shop.job.namespace, "shop")
    return [r.status.value for r in sorted(found, key=lambda r: r.revision)]


def audited(cluster: ClusterLike, namespace: str) -> Iterator[dict[str, Any]]:
    assert cluster.audit_log is not None
    with cluster.audit_log.open() as lines:
        for line in lines:
            if namespace in line:
                yield json.loads(line)


async def test_secret_values_are_not_in_arguments_or_environment_variables(shop: Shop) -> None:
    running = asyncio.create_task(upgrade(shop.helm, replace(shop.job, values=NEVER_READY)))
    await pending(shop)
    (process,) = helms(shop)
    seen = b"".join(_read(Path(f"/proc/{process}/{what}")) for what in ("cmdline", "environ"))
    assert b"KUBECONFIG" in seen
    assert PASSWORD.encode() not in seen
    shop.helm.cancel(shop.job.namespace, "shop-app")
    await running


async def test_values_files_are_private_and_deleted_afterwards(shop: Shop) -> None:
    running = asyncio.create_task(upgrade(shop.helm, replace(shop.job, values=NEVER_READY)))
    await pending(shop)
    (file,) = shop.folder.rglob("values.json")
    assert PASSWORD in file.read_text()
    assert file.stat().st_mode & 0o077 == 0
    assert file.parent.stat().st_mode & 0o077 == 0
    shop.helm.cancel(shop.job.namespace, "shop-app")
    await running
    assert [*shop.folder.rglob("values.json")] == []


async def test_every_request_uses_the_virtual_deployer(cluster: ClusterLike, shop: Shop) -> None:
    namespace = shop.job.namespace
    await upgrade(shop.helm, shop.job)
    await shop.helm.test(namespace, "shop-app", shop.job.timeout)
    await upgrade(shop.helm, shop.job)
    await shop.helm.rollback(namespace, "shop-app", 1, shop.job.timeout)
    await shop.helm.revisions(namespace, "shop")
    await shop.helm.uninstall(namespace, "shop-app", shop.job.timeout)
    ours = [
        event
        for event in audited(cluster, namespace)
        if (event.get("objectRef") or {}).get("namespace") == namespace
        and ("Helm/" in event.get("userAgent", "") or event.get("userAgent") == "lockflight")
    ]
    assert {event["verb"] for event in ours} >= {"create", "patch", "update", "delete", "list"}
    assert {(event.get("impersonatedUser") or {}).get("username") for event in ours} == {deployer_user(namespace)}
    assert {tuple(event["impersonatedUser"].get("groups", ())) for event in ours} == {("system:authenticated",)}


@pytest.mark.parametrize("shop", ["engine"], indirect=True)
async def test_an_upgrade_of_four_objects_takes_ten_requests(cluster: ClusterLike, shop: Shop) -> None:
    await upgrade(shop.helm, shop.job)
    before = {event["auditID"] for event in audited(cluster, shop.job.namespace)}
    image = "registry.example/sample@sha256:" + "b" * 64
    assert (await upgrade(shop.helm, replace(shop.job, values={"image": image}))).outcome is HelmOutcome.SUCCEEDED
    asked = {
        event["auditID"]: f"{event['verb']} {event['objectRef']['resource']}"
        for event in audited(cluster, shop.job.namespace)
        if event["auditID"] not in before and "Helm/" in event.get("userAgent", "")
    }
    assert sorted(asked.values()) == [
        "create secrets",
        "list horizontalpodautoscalers",
        "list secrets",
        "patch configmaps",
        "patch deployments",
        "patch serviceaccounts",
        "patch services",
        "update secrets",
        "update secrets",
        "watch deployments",
    ]


async def test_a_deployer_without_permissions_is_refused(
    cluster: ClusterLike, client: KubeClient, shop: Shop, tmp_path: Path
) -> None:
    bare = new_namespace(cluster, deploys=False)
    helm = make_helm(cluster, client, tmp_path)
    result = await upgrade(helm, replace(shop.job, namespace=bare))
    assert result.outcome is HelmOutcome.FAILED
    assert f'User "{deployer_user(bare)}" cannot' in result.message
    with pytest.raises(RefusedError, match="cannot list"):
        await helm.revisions(bare, "shop")
    # Helm's own --ignore-not-found would call this a success.
    assert (await helm.uninstall(bare, "shop-app", shop.job.timeout)).outcome is HelmOutcome.FAILED


async def test_a_canceled_task_waits_for_the_end_of_helm(shop: Shop) -> None:
    running = asyncio.create_task(upgrade(shop.helm, replace(shop.job, values=NEVER_READY)))
    await pending(shop)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert shop.engine or helms(shop) == []
    assert await statuses(shop) == ["failed"]


async def test_a_killed_helm_process_leaves_no_pending_revision(shop: Shop) -> None:
    running = asyncio.create_task(upgrade(shop.helm, replace(shop.job, values=NEVER_READY)))
    await pending(shop)
    (process,) = helms(shop)
    os.kill(process, signal.SIGKILL)
    if shop.engine:
        # Perhaps because of another action, so it is repeated in a process of its own.
        await repeated(shop)
        (process,) = helms(shop)
        os.kill(process, signal.SIGKILL)
    assert (await running).outcome is HelmOutcome.FAILED
    assert set(await statuses(shop)) == {"failed"}
    assert (await upgrade(shop.helm, shop.job)).outcome is HelmOutcome.SUCCEEDED


async def test_an_action_waiting_for_a_slot_can_be_canceled(
    cluster: ClusterLike, client: KubeClient, shop: Shop
) -> None:
    busy, job = [new_namespace(cluster) for _ in range(4)], await approved(shop.helm, shop.job)
    slow = [asyncio.create_task(upgrade(shop.helm, replace(shop.job, namespace=n, values=NEVER_READY))) for n in busy]
    for namespace in busy:
        await pending(shop, namespace)
    waiting = asyncio.create_task(shop.helm.upgrade(job))
    await asyncio.sleep(0)
    shop.helm.cancel(shop.job.namespace, "shop-app")
    assert (await waiting).outcome is HelmOutcome.CANCELED
    assert await statuses(shop) == []
    for namespace in busy:
        shop.helm.cancel(namespace, "shop-app")
    assert {(await task).outcome for task in slow} == {HelmOutcome.CANCELED}


async def test_concurrent_actions_on_one_release_are_refused(shop: Shop) -> None:
    running = asyncio.create_task(upgrade(shop.helm, replace(shop.job, values=NEVER_READY)))
    await pending(shop)
    result = await shop.helm.uninstall(shop.job.namespace, "shop-app", shop.job.timeout)
    assert (result.outcome, result.message) == (HelmOutcome.FAILED, "another action on shop-app is running")
    shop.helm.cancel(shop.job.namespace, "shop-app")
    assert (await running).outcome is HelmOutcome.CANCELED


async def test_values_of_the_previous_revision_are_not_reused(cluster: ClusterLike, shop: Shop) -> None:
    await upgrade(shop.helm, replace(shop.job, values={"greeting": "of before"}))
    await upgrade(shop.helm, shop.job)
    path = "jsonpath={.data.greeting}"
    greeting = cluster.kubectl("get", "configmap", "shop-app", "-n", shop.job.namespace, "-o", path)
    assert greeting == "hello"


async def test_manual_changes_are_overwritten(cluster: ClusterLike, shop: Shop) -> None:
    await upgrade(shop.helm, shop.job)
    cluster.kubectl("scale", "deployment", "shop-app", "--replicas=3", "-n", shop.job.namespace)
    result = await upgrade(shop.helm, shop.job)
    assert result.outcome is HelmOutcome.SUCCEEDED, result.message
    path = "jsonpath={.spec.replicas}"
    assert cluster.kubectl("get", "deployment", "shop-app", "-n", shop.job.namespace, "-o", path) == "1"


async def test_fields_set_by_helm_3_are_removed(cluster: ClusterLike, shop: Shop) -> None:
    namespace = shop.job.namespace
    argv = [helm_binary(cluster), "upgrade", "--install", "shop-app", str(shop.job.chart.path), "--server-side=false"]
    argv += ["--set", "farewell=bye", "--namespace", namespace, "--kube-as-user", deployer_user(namespace)]
    await asyncio.to_thread(subprocess.run, argv, env=cluster.env_for("admin"), check=True, capture_output=True)
    path = "jsonpath={.data}"
    assert "bye" in cluster.kubectl("get", "configmap", "shop-app", "-n", namespace, "-o", path)
    assert (await upgrade(shop.helm, shop.job)).outcome is HelmOutcome.SUCCEEDED
    assert "bye" not in cluster.kubectl("get", "configmap", "shop-app", "-n", namespace, "-o", path)


async def test_the_number_of_revisions_is_limited(cluster: ClusterLike, client: KubeClient, shop: Shop) -> None:
    for _ in range(12):
        assert (await upgrade(shop.helm, shop.job)).outcome is HelmOutcome.SUCCEEDED
    assert len(await statuses(shop)) == 10


async def test_a_modified_cached_chart_is_not_applied(shop: Shop, tmp_path: Path) -> None:
    chart = tmp_path / "chart.tgz"
    chart.write_bytes(shop.job.chart.path.read_bytes() + b" ")
    chart.with_suffix(".json").write_text(shop.job.chart.path.with_suffix(".json").read_text())
    job = replace(await approved(shop.helm, shop.job), chart=replace(shop.job.chart, path=chart))
    result = await shop.helm.upgrade(job)
    assert result.outcome is HelmOutcome.FAILED
    assert "changed on disk" in result.message
    with pytest.raises(ChartError):
        await shop.helm.render(job)
    assert await statuses(shop) == []


async def test_a_timed_out_rollout_names_what_is_not_ready(shop: Shop) -> None:
    job = replace(shop.job, values=NEVER_READY, timeout=timedelta(seconds=2))
    result = await upgrade(shop.helm, job)
    assert result.outcome is HelmOutcome.FAILED
    assert "Deployment" in result.message
    assert PASSWORD not in result.message


async def test_new_apis_are_seen_when_the_capabilities_are_read_again(cluster: ClusterLike, shop: Shop) -> None:
    before = await shop.helm.capabilities_digest(shop.job.namespace)
    # What an earlier test deleted may still be served.
    group = f"{shop.job.namespace}.example"
    names = {"kind": "Sail", "plural": "sails", "singular": "sail"}
    schema = {"openAPIV3Schema": {"type": "object"}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"sails.{group}"},
        "spec": {"group": group, "names": names, "scope": "Namespaced", "versions": [version]},
    }
    apply(cluster, definition)
    try:
        assert await shop.helm.capabilities_digest(shop.job.namespace) == before, "they are cached"
        async with asyncio.timeout(MAX_WAIT):
            while await shop.helm.capabilities_digest(shop.job.namespace) == before:
                await asyncio.sleep(0.1)
                await shop.helm.read_capabilities(shop.job.namespace)
    finally:
        connected(cluster.kubeconfig()).delete("customresourcedefinition", f"sails.{group}")


async def test_rendering_uses_the_capabilities_of_the_cluster(shop: Shop) -> None:
    rendered = await shop.helm.render(replace(shop.job, values={"password": PASSWORD}))
    assert [o["kind"] for o in rendered.objects] == ["ServiceAccount", "Secret", "ConfigMap", "Service", "Deployment"]
    assert [o["metadata"]["name"] for o in rendered.hooks] == ["shop-app-test"]


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return b""
