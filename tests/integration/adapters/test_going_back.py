"""On a real API server: a rollback keeps what cannot return, and no action empties what others have filled."""

import base64
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kube import KubeCluster
from lockflight.policy.targets.drift.manifest_comparison import NOTHING_IGNORED, as_helm_applies, possible_drift
from lockflight.ports.helm import ApplyOptions, HelmOutcome
from lockflight.workflow.plans.immutable import find_kept_values
from lockflight.workflow.runtime.deps import Deps
from tests.apiserver import connected
from tests.integration.adapters.test_helm_everyday import (
    App,
    Manifest,
    app,
    chart,
    config_map,
    definition,
    group,
    job,
    pod,
    workload,
)

__all__ = ["app", "chart", "group"]


def _service(**spec: Any) -> Manifest:
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}], "allocateLoadBalancerNodePorts": False, **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}


def _database(size: str, build: str) -> Manifest:
    disk = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    claims = [{"metadata": {"name": "data"}, "spec": disk}]
    return workload("StatefulSet", pod({"build": build}), replicas=0, serviceName="web", volumeClaimTemplates=claims)


CASES = {
    "became immutable": (config_map(), config_map() | {"immutable": True}, "immutable"),
    "claim templates": (_database("1Gi", "one"), _database("2Gi", "two"), "spec.volumeClaimTemplates"),
    "job": (job({"build": "one"}), job({"build": "two"}), "spec.template"),
    "load balancer": (_service(), _service(loadBalancerClass="example.com/inner"), "spec.loadBalancerClass"),
}


async def _go_back(app: App, client: KubeClient, earlier: Manifest, *, from_chart: bool) -> list[str]:
    """Return to revision 1. Returns the fields that were kept."""
    target, obj = KubeCluster(client, SystemClock()), as_helm_applies(earlier, "shop-app", app.namespace)
    refusal = await target.refused_update(app.namespace, obj)
    assert refusal is not None
    deps = cast(Deps, SimpleNamespace(target=target, options=SimpleNamespace(stateless_kinds=frozenset())))
    kept = await find_kept_values(deps, app.namespace, obj, refusal)
    options = replace(app.job.options, kept=tuple(kept))
    if from_chart:
        result = await app.attempt(earlier, options=options)
    else:
        result = await app.helm.rollback(app.namespace, "shop-app", 1, app.job.timeout, options=options)
    assert result.outcome is HelmOutcome.SUCCEEDED, result.message
    recorded = await app.helm.recorded(app.namespace, "shop-app", result.revision)
    assert recorded is not None
    live = app.get(earlier["kind"].lower(), earlier["metadata"]["name"])
    assert possible_drift(recorded.objects[0], live, NOTHING_IGNORED) == ()
    return [each.status.field for each in kept]


@pytest.mark.parametrize("from_chart", [False, True])
@pytest.mark.parametrize("case", CASES)
async def test_only_the_field_that_cannot_return_is_kept(
    app: App, client: KubeClient, case: str, *, from_chart: bool
) -> None:
    earlier, later, field = CASES[case]
    app.job = replace(app.job, options=ApplyOptions(no_wait_for=("Service/*",)))
    await app.deploy(earlier)
    if case != "became immutable":
        await app.deploy(config_map("between"))
    await app.deploy(later)
    assert await _go_back(app, client, earlier, from_chart=from_chart) == [field]


async def test_a_stored_version_stays_beside_the_earlier_one(app: App, client: KubeClient, group: str) -> None:
    earlier, later = definition(group, "color"), definition(group, "color")
    earlier["spec"]["versions"] = [earlier["spec"]["versions"][0] | {"served": True, "storage": True}]
    await app.deploy(earlier)
    await app.deploy(later)
    assert await _go_back(app, client, earlier, from_chart=False) == ["spec.versions"]
    versions = app.get("customresourcedefinition", f"gadgets.{group}")["spec"]["versions"]
    assert [(v["name"], v["served"], v["storage"]) for v in versions] == [("v1beta1", True, True), ("v1", True, False)]


async def test_a_placeholder_that_was_filled_is_not_emptied(app: App, group: str) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"}}
    secret |= {"data": {"a": "", "unused": ""}, "stringData": {"b": ""}}
    crd, client = definition(group, "color"), {"url": "https://127.0.0.1:1/convert", "caBundle": ""}
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": client}
    crd["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    await app.deploy(secret, crd)
    api, merge = connected(app.cluster.kubeconfig()), "application/merge-patch+json"
    bundle = base64.b64encode(app.get("configmap", "kube-root-ca.crt")["data"]["ca.crt"].encode()).decode()
    api.send("PATCH", f"/api/v1/namespaces/{app.namespace}/secrets/web", {"data": {"a": "eA==", "b": "eQ=="}}, merge)
    injected = {"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": bundle}}}}}
    api.send("PATCH", f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.{group}", injected, merge)

    await app.deploy(secret, crd, config_map())
    await app.roll_back(1)

    assert app.get("secret")["data"] == {"a": "eA==", "b": "eQ==", "unused": ""}
    conversion = app.get("customresourcedefinition", f"gadgets.{group}")["spec"]["conversion"]
    assert conversion["webhook"]["clientConfig"]["caBundle"] == bundle


async def test_a_rollback_takes_away_a_service_account_that_was_added(app: App) -> None:
    with_account = pod()
    with_account["spec"]["serviceAccountName"] = "reader"
    await app.deploy(workload(replicas=0))
    await app.deploy(workload(template=with_account, replicas=0))

    await app.roll_back(1)

    assert not {"serviceAccount", "serviceAccountName"} & app.get("deployment")["spec"]["template"]["spec"].keys()
