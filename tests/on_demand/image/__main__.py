"""Start all five processes from the operator's image, as the charts do, and wait until each one is ready.

Command, user, read-only root, environment, mounts, and service account are those of each Deployment. Unlike pods, the
processes share the machine's network, and have no memory limit. Without --image, the image is built without Docker
(Linux, as root), and there is no seccomp profile. It then has this machine's Python, unless --buildah builds it.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from time import monotonic
from typing import Any

from lockflight.devcluster import Cluster
from lockflight.devcluster.access import https_status
from lockflight.devcluster.node.requirements import image
from lockflight.devcluster.operator import OperatorProcess
from lockflight.devcluster.state import LOOPBACK
from tests.documents import ROOT
from tests.on_demand.image.ci_job import ci_job
from tests.on_demand.image.containers import Container
from tests.on_demand.image.engines import Docker, Unshare
from tests.on_demand.image.installation import AGENT, OPERATOR, PROCESSES, Installation
from tests.waiting import eventually

Engine = Docker | Unshare

_PROGRAMS = {
    "helm": ("helm", "version"),
    "helm-engine": ("python", "-c", "import shutil, sys; sys.exit(shutil.which('helm-engine') is None)"),
    "sigstore-verifier": ("python", "-c", "from lockflight.adapters.sigstore_verifier import _ask; _ask({})"),
}
"""What the operator starts only when it deploys."""


@contextmanager
def started(engine: Engine, container: Container, cluster: Cluster, port: int) -> Iterator[OperatorProcess]:
    """The running container. It also ends with the cluster, if this process is killed."""
    log = cluster.log(f"container-{container.name}")
    with engine.command(container) as command, log.open("wb") as file:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True)
        process = OperatorProcess(child, log, port, file)
        try:
            cluster.adopt(container.name, child.pid)
            yield process
        finally:
            process.stop(10)


def is_ready(deployment: Mapping[str, Any], process: OperatorProcess) -> bool:
    """Whether its readiness probe succeeds. The agent has none, and has to reach the operator instead."""
    if deployment["metadata"]["name"] == AGENT:
        return "connected to the hub" in process.log.read_text(errors="replace")
    probe = deployment["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]["httpGet"]
    if probe.get("scheme") == "HTTPS":
        return https_status(process.port, probe["path"], None) == 200
    headers = {header["name"]: header["value"] for header in probe.get("httpHeaders", [])}
    with closing(HTTPConnection(LOOPBACK, process.port, timeout=5)) as connection:
        try:
            connection.request("GET", probe["path"], headers=headers)
            return connection.getresponse().status == 200
        except OSError, HTTPException:
            return False


def problem_of(deployment: Mapping[str, Any], process: OperatorProcess) -> str:
    """Wait until it is ready. Returns why it is not, or nothing."""
    try:
        eventually(lambda: not process.alive or is_ready(deployment, process), "it to be ready")
    except AssertionError as error:
        return f"{error}\n{process.tail()}"
    return ""


def problems_in(engine: Engine, cluster: Cluster, folder: Path) -> dict[str, str]:
    """For each process and program, what is wrong with it, or nothing."""
    installation = Installation(cluster, folder)
    installation.install()
    deployments = installation.deployments()
    assert {*deployments} == {*PROCESSES}, (
        f"the charts have {[*deployments]}: update tests/on_demand/image/installation.py"
    )
    containers = {name: installation.container(deployments[name]) for name in PROCESSES}
    with ExitStack() as running:
        processes = {
            name: running.enter_context(started(engine, container, cluster, installation.port(name)))
            for name, container in containers.items()
        }
        problems = {name: problem_of(deployments[name], process) for name, process in processes.items()}
        jobs = [replace(containers[OPERATOR], name=name, command=command) for name, command in _PROGRAMS.items()]
        for job in (*jobs, ci_job(cluster, folder / "ci-job")):
            with engine.command(job) as line:
                done = subprocess.run(line, capture_output=True, text=True, check=False, timeout=180)
            problems[job.name] = f"exit code {done.returncode}\n{done.stderr}" if done.returncode else ""
        # At the end, so that a process also fails if it was ready at first.
        ended = {name: process for name, process in processes.items() if not process.alive}
        return problems | {name: f"exit code {each.process.returncode}\n{each.tail()}" for name, each in ended.items()}


def build_dockerfile(options: Sequence[str], layout: Path) -> Path:
    """Build the Dockerfile with buildah, into an OCI layout with one layer."""
    if shutil.which("buildah") is None:
        sys.exit("buildah is not on PATH: apt-get install buildah runc")
    command = ["buildah", "build", "--squash", f"--tag=oci:{layout}", *options, ROOT]
    if code := subprocess.run(command, check=False).returncode:
        sys.exit(code)
    return layout


def engine_for(tag: str | None, folder: Path, buildah_options: Sequence[str] | None) -> Engine:
    """Docker for an image that it has; without one, the image is built first."""
    if tag:
        if subprocess.run(["docker", "image", "inspect", tag], stdout=subprocess.DEVNULL, check=False).returncode:
            sys.exit(f"Docker has no image {tag}, or does not run: docker build --tag {tag} .")
        return Docker(tag)
    if sys.platform != "linux" or os.geteuid() != 0:
        sys.exit(
            "Without Docker, this needs Linux and root. "
            "With it: docker build --tag lockflight:test . && make test-image ARGS='--image lockflight:test'"
        )
    if buildah_options is not None:
        return Unshare(build_dockerfile(buildah_options, folder / "layout"), folder)
    if code := subprocess.run([sys.executable, ROOT / "tools/build_image.py"], check=False).returncode:
        sys.exit(code)
    return Unshare(image("lockflight"), folder)


def main() -> int:
    parser = argparse.ArgumentParser(prog="make test-image", description=__doc__)
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--image", help="an image that Docker has (default: build one without Docker; needs root)")
    source.add_argument("--buildah", nargs=argparse.REMAINDER, help="build the Dockerfile; the rest goes to buildah")
    chosen = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="lockflight-image-") as name:
        folder = Path(name)
        engine = engine_for(chosen.image, folder, chosen.buildah)
        began = monotonic()
        cluster = Cluster.up(folder / "cluster", nodes=1)
        try:
            problems = problems_in(engine, cluster, folder)
        finally:
            cluster.down()
    for process, problem in problems.items():
        print(f"{'FAILED' if problem else 'ok':<6} {process:<22} {problem}".rstrip())
    failed = sum(map(bool, problems.values()))
    print(f"This took {monotonic() - began:.0f} s.\n{len(problems) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
