"""Fixtures for end-to-end tests: the installed charts, the operator with the rights from its chart, and people."""

import itertools
import os
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from lockflight.devcluster.external import ClusterLike
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import Operator, join_shared_operator, start_cluster
from tests.e2e.stack import Stack

WORKER = os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")

# Workers share a cluster, so each one has its own range of stack names.
_numbers = itertools.count(1 + 1000 * int(WORKER))


@pytest.fixture(scope="session")
def in_background() -> Iterator[Callable[[Callable[[], None]], None]]:
    """Runs something while the next tests run. The worker ends when it is done, and fails if that failed."""
    started: list[Future[None]] = []
    with ThreadPoolExecutor() as threads:
        yield lambda work: started.append(threads.submit(work))
        for each in started:
            each.result()


@pytest.fixture(scope="package")
def shared_operator(
    tmp_path_factory: pytest.TempPathFactory, in_background: Callable[[Callable[[], None]], None]
) -> Iterator[Operator]:
    """The operator that all workers use."""
    base = tmp_path_factory.getbasetemp()
    whole_run = base.parent if "PYTEST_XDIST_WORKER" in os.environ else base
    opened = ExitStack()
    yield opened.enter_context(join_shared_operator(whole_run / "shared"))
    # Other workers may use it for minutes.
    in_background(opened.close)


@pytest.fixture(scope="module")
def operator(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """A running operator: shared with other workers, unless the module is marked with ``own_cluster``.

    Such a cluster is not used again, because rules for all stacks and records from the future would stay in it.
    """
    if request.node.get_closest_marker("own_cluster") is None:
        yield request.getfixturevalue("shared_operator")
    else:
        with start_cluster(tmp_path_factory.mktemp("own"), clocked=True) as own:
            yield own


@pytest.fixture(scope="module")
def cluster(operator: Operator) -> ClusterLike:
    """The operator's cluster."""
    return operator.cluster


@pytest.fixture(scope="module")
def clock(operator: Operator) -> MovableClock:
    """The operator's clock, to be put forward."""
    assert operator.clock is not None, "give the module `pytestmark = pytest.mark.own_cluster`"
    return operator.clock


@pytest.fixture
def stack(operator: Operator, cluster: ClusterLike, tmp_path: Path) -> Stack:
    """A stack for one test."""
    assert operator.process is not None
    assert operator.process.alive, operator.process.tail()
    return Stack(cluster, f"team{next(_numbers)}", tmp_path)


@pytest.fixture
def make_stack(operator: Operator, cluster: ClusterLike, tmp_path: Path) -> Callable[[], Stack]:
    """Creates additional stacks for one test."""

    def make() -> Stack:
        number = next(_numbers)
        work = tmp_path / str(number)
        work.mkdir()
        return Stack(cluster, f"team{number}", work)

    return make


@pytest.fixture(autouse=True)
def removed_stacks(tmp_path: Path) -> Iterator[None]:
    """Remove the stacks of a test after it has ended."""
    yield
    for stack in Stack.of_test({"tmp_path": tmp_path}):
        stack.remove()


@pytest.fixture
def incident_managers(cluster: ClusterLike) -> Iterator[None]:
    """The group ``incident`` has the incident manager's role from the chart."""
    name = "e2e-incident-managers"
    cluster.kubectl(
        "create", "clusterrolebinding", name, "--clusterrole=lockflight-incident-manager", "--group=incident"
    )
    yield
    cluster.kubectl("delete", "clusterrolebinding", name)


class OtherStack:
    """A stack that a test must not affect."""

    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self._numbers = itertools.count()

    def deploys_next_release(self, seconds: float = 180) -> None:
        """Deploy its next release."""
        number = next(self._numbers)
        if number == 0:
            self.stack.install([{"name": "integration", "tier": "Integration"}])
        release = self.stack.release(f"1.0.{number}")
        self.stack.wait_for_phase(f"{release}-integration", "Succeeded", seconds)


@pytest.fixture(scope="module")
def neighbor(operator: Operator, cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> OtherStack:
    """Another stack, to show that nothing else is affected."""
    return OtherStack(Stack(cluster, f"neighbor{next(_numbers)}", tmp_path_factory.mktemp("neighbor")))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the end of the operator's log and the status of the stack's objects to the report of a failed test."""
    report = yield
    if report.failed and isinstance(item, pytest.Function):
        operator = item.funcargs.get("operator")
        if isinstance(operator, Operator) and operator.process is not None:
            report.sections.append(("end of the operator's log", operator.process.tail(60)))
        for stack in Stack.of_test(item.funcargs):
            report.sections.append((f"objects of stack {stack.name}", stack.summary()))
    return report
