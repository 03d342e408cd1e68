"""One cluster with the operator, both controllers, and Prometheus."""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import install
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.external.canary_tools.programs import prometheus, start_controllers
from tests.external.canary_tools.shop import LONG, Shop

_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The embedded cluster."""
    opened = Cluster.up(tmp_path_factory.mktemp("canaries") / "cluster", people=PEOPLE)
    try:
        yield opened
        opened.check()
    finally:
        opened.down()


@pytest.fixture(scope="session")
def metrics_server(cluster: Cluster) -> Iterator[str]:
    """The address of Prometheus."""
    with prometheus(cluster) as address:
        yield address


@pytest.fixture(scope="session")
def operator(cluster: Cluster, metrics_server: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """The running operator, with both profiles in the guard."""
    start_controllers(cluster, metrics_server)
    install(cluster, sets=["guard.platforms={KWOK,ArgoRollouts,Flagger}"])
    running = Operator(cluster, tmp_path_factory.mktemp("operator"))
    running.start()
    yield running
    assert running.stop() == 0


@pytest.fixture
def shop(operator: Operator, metrics_server: str, tmp_path: Path) -> Iterator[Callable[..., Shop]]:
    """Makes a stack in whose production environment version 1.0.0 runs. A canary of that would take long."""
    stack = Stack(operator.cluster, f"shop{next(_numbers)}", tmp_path)

    def make(kind: str, prepare: Callable[[Shop], None] = lambda _: None, **environment: object) -> Shop:
        made = Shop(stack, kind, metrics_server)
        made.install(**environment)
        prepare(made)
        made.succeeds(made.deploy("1.0.0", **LONG))
        return made

    yield make
    stack.remove()
