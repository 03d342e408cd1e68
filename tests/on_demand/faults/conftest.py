"""One cluster with an operator behind a proxy for each worker, and a table of all attempts."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import install
from tests.e2e.operators import PEOPLE
from tests.on_demand.faults.operator import CALM, Operator
from tests.real import SAMPLE, push


@dataclass(frozen=True, slots=True)
class Table:
    """A table of faults, with the number of attempts and all unexpected results."""

    _record: Callable[[str, object], None]

    def add(self, fault: str, points: int, failures: int) -> None:
        """Add a row."""
        self._record(_ROW, (fault, points, failures))


_ROW = "fault"


@pytest.fixture
def table(record_property: Callable[[str, object], None]) -> Table:
    """Rows are properties of the test, so that they also arrive from other workers."""
    return Table(record_property)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the table."""
    reports = [*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")]
    rows = [value for report in reports for name, value in report.user_properties if name == _ROW]
    if rows:
        terminalreporter.section("faults")
        for fault, points, failures in rows:
            terminalreporter.write_line(f"{fault:<60} {points:>5} points {failures:>5} failures")


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterLike]:
    """A cluster with the operator's chart and a chart to deploy."""
    folder = tmp_path_factory.mktemp("cluster")
    opened = Cluster.up(folder / "state", people=PEOPLE)
    try:
        install(opened)
        push(opened, SAMPLE, folder)
        yield opened
    finally:
        opened.down()


@pytest.fixture(scope="session")
def running(cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """The operator."""
    operator = Operator(cluster, tmp_path_factory.mktemp("operator"))
    operator.start()
    operator.wait_leading()
    yield operator
    operator.close()


@pytest.fixture
def operator(running: Operator) -> Iterator[Operator]:
    """The operator, running with the usual settings and without faults at the beginning of each test."""
    running.proxy.weather = CALM
    if not (running.is_running and running.has_usual_settings):
        running.restart()
        running.wait_leading()
    yield running
    running.proxy.weather = CALM


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A folder for the stacks of a test."""
    return tmp_path
