"""Fixtures for all tests, and the distribution of tests to workers.

Clusters take most of the time. Tests on the same cluster run one after another, and it ends with the last of them. With
several workers (``pytest -n``) each of these groups goes to one worker; all other tests are dealt out by module.
"""

import gc
import importlib
import os
import shutil
import sys
import tempfile
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pytest

from lockflight.devcluster.access import CLUSTER_VARIABLES, DEMO_PEOPLE
from lockflight.devcluster.external import ClusterLike, open_cluster
from tests import exploring
from tests.selection import is_selected
from tests.slow import is_slow

pytest_plugins = [
    "tests.loopback.fixtures",
    "tests.older",
    "tests.selection",
    "tests.speed",
    "tests.steps_of_gates",
    "tests.times",
]

# Tests start Python programs all the time: without bytecode each of them would compile everything again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
# They start helm and kubectl even more often, and these end before frequent garbage collection pays.
os.environ |= {"GOGC": "400"}
if int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "0")) > (os.cpu_count() or 1):
    # All cores are busy anyway. Programs get more done if they do not interrupt each other, or themselves.
    os.environ["GOMAXPROCS"] = "1"
    with suppress(AttributeError, OSError):
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
# Most of what a scenario makes is garbage when it ends. Looking earlier only moves it to an older generation.
gc.set_threshold(700_000)
# The command must not take the CI run of these tests for that of a release, or ask it for a token.
for _name in ("GITHUB_ACTIONS", "GITLAB_CI", "TF_BUILD", "JENKINS_URL", "LOCKFLIGHT_ID_TOKEN"):
    os.environ.pop(_name, None)
if os.environ.get("LOCKFLIGHT_CLUSTER", "embedded") == "embedded":
    # No test talks to a public server, and loading the machine's certificate authorities is slow for each client.
    os.environ["SSL_CERT_FILE"] = os.devnull
if os.environ.get("LOCKFLIGHT_CLUSTER") != "kubeconfig":
    # A command that a test starts without a cluster must not find the developer's, not even in ~/.kube/config.
    for _name in [name for name in os.environ if name.startswith(CLUSTER_VARIABLES)]:
        del os.environ[_name]
    os.environ["KUBECONFIG"] = "/nonexistent/kubeconfig"

exploring.by_default()


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Collect no garbage meanwhile, and never look at these objects again: they are millions, and all of them stay."""
    gc.disable()
    try:
        if session.config.args == session.config.getini("testpaths"):
            _import_share(session.config)
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def _import_share(config: pytest.Config) -> None:
    """Import one part of the tests first, each worker another one.

    Every worker needs all of them. In a new checkout, each one would otherwise compile all of them at the same time.
    """
    tests, workers = Path(__file__).parent, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    number = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    paths = [path for path in sorted(tests.rglob("test_*.py")) if is_selected(path, config)]
    modules = [path.relative_to(tests.parent).with_suffix("").parts for path in paths]
    left_out = config.getini("norecursedirs")
    for module in [parts for parts in modules if not {*parts} & {*left_out}][number::workers]:
        # Collecting it reports what is wrong.
        with suppress(Exception):
            importlib.import_module(".".join(module))


_OWN_CLUSTERS = 2
"""How many modules marked with ``own_cluster`` run at the same time."""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests that need a cluster or are slow, and sort the tests by group, longest groups first."""
    own = sorted({_module(item) for item in items if item.get_closest_marker("own_cluster")})
    for number, module in enumerate(own):
        _own_clusters[module] = f"own cluster {number % _OWN_CLUSTERS}"
    places: dict[str, int] = {}
    for item in items:
        if item.get_closest_marker("own_cluster") or _asks_for_cluster(item):
            item.add_marker("cluster")
        if is_slow(_module(item)):
            item.add_marker("slow")
        item.add_marker(pytest.mark.xdist_group(_group(item)))
        for name in _places(item):
            places.setdefault(name, len(places))
    # What a folder prepares on the cluster is prepared once.
    items.sort(key=lambda item: (_turn(item), *(places[name] for name in _places(item)), _runs_later(item)))


def _asks_for_cluster(item: pytest.Item) -> bool:
    # In unit tests it is a fake that has this name.
    return "cluster" in getattr(item, "fixturenames", ()) and "tests/unit/" not in item.nodeid


_own_clusters: dict[str, str] = {}
"""By module: its group."""


def _module(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]


def _group(item: pytest.Item) -> str:
    """The group of tests that one worker runs: those on the same cluster, or those of a module."""
    if item.get_closest_marker("own_cluster"):
        return _own_clusters[_module(item)]
    marker = item.get_closest_marker("cluster")
    if marker is not None and marker.kwargs.get("apart"):
        return f"{item.path.stem}.{item.name}"
    if marker is None or marker.kwargs.get("own") or _joined_by_workers(item):
        return _module(item)
    return f"the cluster of {_definitions(item)[-1].baseid}"


def _places(item: pytest.Item) -> tuple[str, str, str]:
    """What stays together, from the outside to the inside."""
    return _group(item), str(item.path.parent), _module(item)


def _runs_later(item: pytest.Item) -> bool:
    return item.get_closest_marker("before_clock_moves") is None


def _definitions(item: pytest.Item) -> Sequence[pytest.FixtureDef[object]]:
    """The definitions of the fixture ``cluster`` that a test uses."""
    return item.session._fixturemanager.getfixturedefs("cluster", item) or ()


def _joined_by_workers(item: pytest.Item) -> bool:
    """Whether the workers share the cluster of this test, see ``e2e/operators.py``."""
    return "tests/e2e/" in item.nodeid and item.get_closest_marker("own_cluster") is None


_SLOW_WITHOUT_CLUSTER = {
    "test_advice.py",
    "test_browser.py",
    "test_change_life.py",
    "test_crashes.py",
    "test_histories.py",
    "test_hostile_charts.py",
    "test_year.py",
}
"""If one of these modules came last, the other workers would be idle meanwhile."""


def _turn(item: pytest.Item) -> int:
    """Sort key: the longest groups first, tests without a cluster last."""
    marker = item.get_closest_marker("cluster")
    if marker is None:
        return 4 if item.path.name in _SLOW_WITHOUT_CLUSTER else 5
    if marker.kwargs.get("own"):
        return 0
    if _joined_by_workers(item):
        return 3
    return 1 if item.get_closest_marker("own_cluster") else 2


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Stop the session's cluster if the next test does not use it, because it slows down all other tests."""
    yield
    if item.get_closest_marker("cluster") and (nextitem is None or _group(item) != _group(nextitem)):
        for definition in _definitions(item):
            if definition.scope == "session":
                definition.finish(item._request)


@pytest.fixture(scope="session")
def cluster() -> Iterator[ClusterLike]:
    """The cluster for tests without their own, with the people of the demo.

    Embedded unless `LOCKFLIGHT_CLUSTER` says otherwise. A program of it that crashed meanwhile fails the last
    test, with the tail of its log; its logs are kept in the folder `LOCKFLIGHT_KEEP_LOGS` when that is set.
    """
    state = Path(tempfile.mkdtemp(prefix="lockflight-"))
    opened = open_cluster(state, people=DEMO_PEOPLE)
    try:
        yield opened
        opened.check()
    finally:
        opened.down()
        if keep := os.environ.get("LOCKFLIGHT_KEEP_LOGS"):
            shutil.copytree(state / "logs", keep, dirs_exist_ok=True)
        shutil.rmtree(state)
