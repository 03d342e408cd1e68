"""A cluster with a real node, and a user who followed README.md there."""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.node.requirements import image, push
from lockflight.devcluster.state import default_state
from tests.external.real_node.ledger import Ledger
from tests.newcomer import ROOT, Newcomer, readme_commands

CHART = "charts/sample-app"


@dataclass(frozen=True)
class ReadmeUser(Newcomer):
    """A user who ran the commands of README.md."""

    output: str
    """What the commands printed."""
    image: str
    """The image of the sample application, in the cluster's registry. The tests do not need the internet."""

    def attach(self) -> Cluster:
        """Connect to the user's cluster."""
        cluster = Cluster.attach(default_state(self.cluster))
        # Without the node, the address of its registry is no longer one of this machine.
        assert all(program.alive for program in cluster.status()), "an earlier test has left the cluster down"
        return cluster

    def python_image(self) -> str:
        """The operator's image."""
        path = "jsonpath={.spec.template.spec.containers[0].image}"
        return self.attach().kubectl("get", "deployment/lockflight", "-n", "lockflight-system", "-o", path)

    def kubectl(self, *arguments: str) -> str:
        """Run kubectl as admin. Return its output."""
        return self.dev("as", "admin", "kubectl", *arguments)


@pytest.fixture(scope="session")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReadmeUser]:
    """A user who ran `lockflight dev up --real-node`, and then the other commands as README.md has them."""
    newcomer = Newcomer(f"real-{os.getpid()}")
    before, command, after = readme_commands().partition("lockflight dev up\n")
    assert command
    try:
        output = newcomer.run_script(f"{before}lockflight dev up --real-node\n")
        registry = Cluster.attach(default_state(newcomer.cluster)).registry
        busybox = push(registry, image("busybox"), "library/busybox", "1")
        chart = copy_sample_app(tmp_path_factory.mktemp("chart") / "sample-app", busybox)
        assert CHART in after
        output += newcomer.run_script(after.replace(CHART, str(chart)))
        yield ReadmeUser(newcomer.cluster, output, busybox)
    finally:
        newcomer.dev("down", "--purge")


@pytest.fixture(scope="module")
def ledger(
    user: ReadmeUser, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Ledger]:
    """A stack that is not installed yet, named after the module: "on-call" for test_on_call.py."""
    cluster, name = user.attach(), request.path.stem.removeprefix("test_").replace("_", "-")
    database = push(cluster.registry, image("postgres"), "library/postgres", "1")
    stack = Ledger(cluster, name, tmp_path_factory.mktemp(name), image=user.python_image(), database_image=database)
    yield stack
    stack.uninstall()


def copy_sample_app(folder: Path, image: str) -> Path:
    """Copy the chart of the sample application, with another image."""
    shutil.copytree(ROOT / CHART, folder)
    values = yaml.safe_load((folder / "values.yaml").read_text()) | {"image": image}
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    return folder


def process_in_pod(module: str, pod: str) -> Path:
    """Return `/proc/PID` of the process that runs a Python module in the pod with this UID."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if pod in (process / "cgroup").read_text() and module in (process / "cmdline").read_text().split("\0"):
                return process
    msg = f"no process runs {module} in pod {pod}"
    raise AssertionError(msg)
