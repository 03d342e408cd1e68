"""Fixtures for scenarios. Tests with the fixture ``world`` run on fakes and on a real API server."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.devcluster.external import ClusterLike
from tests.real import SAMPLE, apply, install_crds, push
from tests.workflow.played_once import OUTCOMES
from tests.workflow.world import ROOT, FakeWorld, RealWorld, World, operator_kubeconfig, rendered

_RIGHTS = ("ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding")


@pytest.fixture(autouse=True, scope="module")
def _outcomes_stay_in_their_module() -> Iterator[None]:
    yield
    OUTCOMES.saved.clear()


@pytest.fixture(autouse=True)
def _patched_code_plays_its_own_steps(request: pytest.FixtureRequest) -> Iterator[None]:
    OUTCOMES.apply = lambda: "monkeypatch" not in request.fixturenames
    yield
    OUTCOMES.apply = bool


@pytest.fixture
def fake() -> FakeWorld:
    """A world in memory."""
    return FakeWorld()


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.cluster)])
async def world(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[World]:
    """A world in memory, then one on a real API server."""
    if request.param == "fake":
        yield FakeWorld()
        return
    get: Any = request.getfixturevalue
    cluster: ClusterLike = get("prepared")
    admin = await KubeClient.connect(str(cluster.kubeconfig()))
    operator = await KubeClient.connect(str(operator_kubeconfig(cluster)))
    real = RealWorld(cluster, admin, operator, tmp_path)
    yield real
    await real.helm.close()
    await operator.close()
    await admin.close()


@pytest.fixture(scope="session")
def prepared(cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> ClusterLike:
    """A cluster with the CRDs, a chart in the registry, and the operator's account with the rights from its chart."""
    install_crds(cluster)
    push(cluster, SAMPLE, tmp_path_factory.mktemp("charts"))
    apply(cluster, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": ROOT}})
    objects = rendered(cluster, "lockflight", {})
    apply(cluster, *(o for o in objects if o["kind"] in _RIGHTS))
    return cluster
