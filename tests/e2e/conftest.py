"""Fixtures for end-to-end tests: the installed charts, the operator with the rights from its chart, and people."""

import itertools
import os
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from lockflight.devcluster.external import ClusterLike
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import CurrentOperator, Operator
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
def current_operator(
    tmp_path_factory: pytest.TempPathFactory, in_background: Callable[[Callable[[], None]], None]
) -> Iterator[CurrentOperator]:
    """Provides the operator for the modules of this package."""
    base = tmp_path_factory.getbasetemp()
    whole_run = base.parent if "PYTEST_XDIST_WORKER" in os.environ else base
    current = CurrentOperator(tmp_path_factory.mktemp("own"), whole_run / "shared")
    yield current
    # Other workers may use it for minutes.
    in_background(current.close)


@pytest.fixture(scope="module")
def operator(request: pytest.FixtureRequest, current_operator: CurrentOperator) -> Operator:
    """A running operator: shared with other workers, unless the module is marked with ``own_cluster``."""
    return current_operator.get(own=request.node.get_closest_marker("own_cluster") is not None)


@pytest.fixture(scope="module")
def cluster(operator: Operator) -> ClusterLike:
    """The operator's cluster."""
    return operator.cluster


@contextmanager
def movable_clock(operator: Operator, *, namespaces_to_delete: Sequence[str] = ()) -> Iterator[MovableClock]:
    """The operator's clock, to be put forward. Afterwards it is reset, and the namespaces ``namespaces_to_delete``
    are removed.
    """
    assert operator.clock is not None, "give the module `pytestmark = pytest.mark.own_cluster`"
    yield operator.clock
    process, code = operator.process, operator.stop()
    for name in namespaces_to_delete:
        operator.cluster.kubectl("delete", "namespace", name, "--ignore-not-found", "--wait=false")
    operator.clock.reset()
    operator.start()
    assert code == 0, process and process.tail()


@pytest.fixture(scope="module")
def clock(operator: Operator) -> Iterator[MovableClock]:
    """The operator's clock, for modules that are marked with ``own_cluster``."""
    with movable_clock(operator) as clock:
        yield clock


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
