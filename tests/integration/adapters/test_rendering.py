"""Plans are rendered without the cluster, and Helm still applies them: passwords, ``lookup``, and API versions."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from lockflight.api.release import Chart
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.ports.helm import HelmJob, HelmOutcome, RenderError
from tests.integration.adapters.conftest import Shop
from tests.real import SAMPLE, apply, make_charts, push

engine_only = pytest.mark.parametrize("shop", ["engine"], indirect=True)


async def job_for(cluster: ClusterLike, shop: Shop, folder: Path, **values: Any) -> HelmJob:
    push(cluster, folder, shop.folder)
    charts = make_charts(cluster, shop.folder)
    chart = Chart(oci=f"oci://{cluster.registry}/charts/{folder.name}", version="1.0.0")
    return replace(shop.job, chart=await charts.pull(chart, await charts.resolve(chart)), values=values)


async def planned(shop: Shop, job: HelmJob, revision: int) -> HelmJob:
    job = replace(job, revision=revision)
    first, again = await shop.helm.render(job), await shop.helm.render(job)
    return replace(job, approved=ApprovedObjects(first.objects, again.objects))


async def deploy(shop: Shop, job: HelmJob) -> None:
    result = await shop.helm.upgrade(job)
    assert result.outcome is HelmOutcome.SUCCEEDED, result.message


def data(cluster: ClusterLike, job: HelmJob, kind: str) -> dict[str, str]:
    return dict(json.loads(cluster.kubectl("get", kind, job.helm_release, "-n", job.namespace, "-o", "json"))["data"])


async def test_a_generated_password_survives_an_upgrade_and_a_rollback(cluster: ClusterLike, shop: Shop) -> None:
    job = await job_for(cluster, shop, SAMPLE.with_name("passwords"))
    install, upgrade = await planned(shop, job, 1), await planned(shop, job, 2)
    await deploy(shop, install)
    generated = data(cluster, job, "secret")
    await deploy(shop, upgrade)
    assert data(cluster, job, "secret") == generated
    assert (await shop.helm.rollback(job.namespace, job.helm_release, 1, job.timeout)).revision == 3
    assert data(cluster, job, "secret") == generated


@engine_only
async def test_the_plan_of_such_a_chart_has_what_only_upgrades_apply(cluster: ClusterLike, shop: Shop) -> None:
    job = await job_for(cluster, shop, SAMPLE.with_name("passwords"), migrate=True)
    install, upgrade = await planned(shop, job, 1), await planned(shop, job, 2)
    assert "shop-app-migration" in [obj["metadata"]["name"] for obj in upgrade.approved.planned]
    await deploy(shop, install)
    await deploy(shop, upgrade)


async def test_an_upgrade_that_cannot_be_planned_may_only_apply_the_installation(
    cluster: ClusterLike, shop: Shop
) -> None:
    job = await job_for(cluster, shop, SAMPLE.with_name("passwords"), needsLicense=True)
    await deploy(shop, await planned(shop, job, 1))
    apply(
        cluster, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "license", "namespace": job.namespace}}
    )
    await deploy(shop, await planned(shop, job, 2))
    result = await shop.helm.upgrade(await planned(shop, replace(job, values={**job.values, "migrate": True}), 3))
    assert result.outcome is HelmOutcome.FAILED
    assert "ConfigMap shop-app-migration is not in the plan" in result.message


async def test_a_chart_that_refuses_every_upgrade_has_no_plan(cluster: ClusterLike, shop: Shop) -> None:
    folder = shop.folder / "once"
    (folder / "templates").mkdir(parents=True)
    (folder / "Chart.yaml").write_text("{apiVersion: v2, name: once, version: 1.0.0}")
    (folder / "templates" / "check.yaml").write_text('{{ if .Release.IsUpgrade }}{{ fail "never again" }}{{ end }}')
    with pytest.raises(RenderError, match="never again"):
        await planned(shop, await job_for(cluster, shop, folder), 2)


@engine_only
async def test_a_plan_sees_exactly_the_apis_that_helm_sees_in_the_cluster(cluster: ClusterLike, shop: Shop) -> None:
    job = await planned(shop, await job_for(cluster, shop, SAMPLE.with_name("capabilities")), 1)
    apis = job.approved.planned[0]["data"]["apis"].split()
    assert {"policy/v1", "policy/v1/PodDisruptionBudget", "apps/v1", "v1/Eviction"} <= set(apis)
    assert "policy/v1beta1" not in apis
    await deploy(shop, job)
    assert data(cluster, job, "configmap")["apis"].split() == apis
