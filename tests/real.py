"""A real cluster for adapter tests: CRDs, namespaces with their virtual deployer, charts in the registry."""

import asyncio
import itertools
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.charts import DownloadedCharts
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.api.release import Chart
from lockflight.assets import asset
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.model import deployer_user
from lockflight.ports.charts import PulledChart
from tests.apiserver import connected
from tests.documents import parsed
from tests.registry_clients import chart_cache
from tests.waiting import eventually

SAMPLE = Path(__file__).parent / "data/charts" / "sample"
_RBAC = "rbac.authorization.k8s.io"
_numbers = itertools.count(1)


def helm_binary(cluster: ClusterLike) -> str:
    """The helm program that belongs to the cluster."""
    found = shutil.which("helm", path=cluster.env["PATH"])
    assert found is not None
    return found


def helm_engine(cluster: ClusterLike) -> str:
    """The Helm engine that belongs to the cluster."""
    found = shutil.which("helm-engine", path=cluster.env["PATH"])
    assert found is not None, "make setup builds the Helm engine"
    return found


def apply(cluster: ClusterLike, *objects: Mapping[str, Any]) -> None:
    """Apply objects with the admin's credentials."""
    for obj in objects:
        connected(cluster.kubeconfig()).apply(obj)


def install_crds(cluster: ClusterLike) -> None:
    """Install the CRDs, and wait until the API server serves them."""
    for path in sorted(asset("crds").glob("*.yaml")):
        apply(cluster, *parsed(path.read_text()))
    connected(cluster.kubeconfig()).wait_for_crds()


def new_namespace(cluster: ClusterLike, *, deploys: bool = True, labels: Mapping[str, str] | None = None) -> str:
    """A separate namespace for a test, with or without the permissions of its virtual deployer."""
    name = f"adapters-{next(_numbers)}"
    objects: list[Mapping[str, Any]] = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": dict(labels or {})}}
    ]
    if deploys:
        binding = {
            "apiVersion": f"{_RBAC}/v1",
            "kind": "RoleBinding",
            "metadata": {"name": "deployer", "namespace": name},
            "roleRef": {"apiGroup": _RBAC, "kind": "ClusterRole", "name": "admin"},
            "subjects": [{"apiGroup": _RBAC, "kind": "User", "name": deployer_user(name)}],
        }
        objects.append(binding)
    apply(cluster, *objects)
    if deploys:
        # The API server authorizes from a cache, which learns of the binding a moment later.
        eventually(lambda: _deployer_has_rights(cluster, name), f"the rights of the deployer in {name}")
    return name


def _deployer_has_rights(cluster: ClusterLike, namespace: str) -> bool:
    attributes = {"verb": "list", "resource": "secrets", "namespace": namespace}
    review = {"spec": {"user": deployer_user(namespace), "resourceAttributes": attributes}}
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    return bool(connected(cluster.kubeconfig("admin")).send("POST", path, review)["status"]["allowed"])


def push(cluster: ClusterLike, chart: Path, folder: Path) -> None:
    """Package a chart and push it to the cluster's registry, below ``charts``."""
    helm = helm_binary(cluster)
    packed = folder / "packed"
    subprocess.run([helm, "package", chart, "-d", packed], check=True, capture_output=True, env=cluster.env)
    for archive in packed.glob("*.tgz"):
        target = f"oci://{cluster.registry}/charts"
        subprocess.run(
            [helm, "push", archive, target, "--plain-http"], check=True, capture_output=True, env=cluster.env
        )
    shutil.rmtree(packed)


def make_charts(cluster: ClusterLike, folder: Path, *, max_bytes: int = 1_048_576) -> DownloadedCharts:
    """The Charts adapter with a separate cache."""
    environment = HelmEnvironment(folder, str(cluster.kubeconfig()))
    return chart_cache(helm_binary(cluster), environment, folder, max_bytes=max_bytes, plain_http=[cluster.registry])


def make_helm(cluster: ClusterLike, client: KubeClient, folder: Path, *, engine: str = "") -> HelmCli:
    """The Helm adapter."""
    environment = HelmEnvironment(folder, str(cluster.kubeconfig()))
    return HelmCli(
        helm_binary(cluster),
        environment,
        client,
        SystemClock(),
        engine=engine,
        history_max=10,
        check_lease=lambda: None,
    )


@pytest.fixture
async def client(cluster: ClusterLike) -> AsyncIterator[KubeClient]:
    """A Kubernetes client with the admin's credentials."""
    connected = await KubeClient.connect(str(cluster.kubeconfig()))
    yield connected
    await connected.close()


@pytest.fixture(scope="session")
def sample(cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> PulledChart:
    """The sample chart, pulled from the cluster's registry."""
    folder = tmp_path_factory.mktemp("charts")
    push(cluster, SAMPLE, folder)
    chart = Chart(oci=f"oci://{cluster.registry}/charts/sample", version="1.0.0")

    async def pull() -> PulledChart:
        charts = make_charts(cluster, folder)
        return await charts.pull(chart, await charts.resolve(chart))

    return asyncio.run(pull())
