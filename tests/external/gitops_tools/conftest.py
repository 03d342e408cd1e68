"""One cluster for each tool. A test that uses ``site``, or a fixture that depends on it, runs on both.

For only one tool: ``@pytest.mark.parametrize("site", ["argocd"], indirect=True)``.
"""

import itertools
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS, DeployerTool
from tests.e2e.stack import Stack
from tests.external.gitops_tools.argocd import ArgoCD
from tests.external.gitops_tools.delivery import Delivery
from tests.external.gitops_tools.flux import Flux
from tests.external.gitops_tools.repository import GitServer
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.shop import Shop
from tests.external.gitops_tools.site import Site

_numbers = itertools.count(1)


class _ByTool(LoadScopeScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return "argocd" if "argocd" in nodeid else "others"


def pytest_xdist_make_scheduler(config: pytest.Config) -> LoadScopeScheduling:
    """With `-n 2`, each tool has a worker, so that its cluster starts only once. The tests mostly wait."""
    return _ByTool(config)


@pytest.fixture(scope="session")
def sites(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Site]]:
    """Returns the site of a tool, which starts when it is first needed."""
    begun: set[str] = set()
    with ExitStack() as started:

        @cache
        def site_of(name: str) -> Site:
            assert name not in begun, f"the cluster with {name} did not start: see the first error"
            begun.add(name)
            site = Site(name, tmp_path_factory.mktemp(name))
            started.callback(site.cluster.down)
            site.start()
            started.callback(site.close)
            return site

        yield site_of


@pytest.fixture(params=[*DEPLOYER_TOOLS])
def site(request: pytest.FixtureRequest, sites: Callable[[str], Site]) -> Site:
    """The cluster, tool, and operator."""
    return sites(request.param)


@pytest.fixture
def cluster(site: Site) -> Cluster:
    """The cluster of the tool, with the people of the demo."""
    return site.cluster


@pytest.fixture
def tool(site: Site) -> DeployerTool:
    """The running tool."""
    return site.tool


@pytest.fixture
def name(tool: DeployerTool) -> str:
    """A name for a new stack."""
    return f"{tool.name}{next(_numbers)}"


@pytest.fixture
def stack(cluster: Cluster, name: str, tmp_path: Path) -> Stack:
    """A new stack that is not installed yet."""
    return Stack(cluster, name, tmp_path)


@pytest.fixture(scope="session")
def git(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GitServer]:
    """All repositories of the session."""
    server = GitServer(tmp_path_factory.mktemp("git") / "repositories")
    yield server
    server.close()


@pytest.fixture
def delivery(cluster: Cluster, tool: DeployerTool, name: str, git: GitServer, tmp_path: Path) -> Delivery:
    """A new stack that the tool syncs from Git, with version 1.0.0."""
    made = Delivery(cluster, (Flux if tool.name == "flux" else ArgoCD)(cluster), name, git, tmp_path)
    made.set_up()
    return made


@pytest.fixture
def shop(site: Site, stack: Stack) -> Shop:
    """A new stack that deploys with the tool, with the objects for the components web and worker, and no release."""
    made = Shop(site, stack)
    made.set_up()
    return made


@pytest.fixture
def service(site: Site, stack: Stack) -> Service:
    """A new stack with only Integration, where the tool has deployed version 1.0.0 of one chart."""
    made = Service(site, stack)
    made.install(made.type)
    made.create_tool_objects(made.type)
    stack.wait_for_phase(made.release("1.0.0"), "Succeeded")
    return made


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the end of the operator's log and the status of the stack's objects to the report of a failed test."""
    report = yield
    if report.failed and isinstance(item, pytest.Function):
        if isinstance(site := item.funcargs.get("site"), Site):
            report.sections.append(("end of the operator's log", site.operator.tail(30)))
        for stack in Stack.of_test(item.funcargs):
            report.sections.append((f"objects of stack {stack.name}", stack.summary()))
    return report
