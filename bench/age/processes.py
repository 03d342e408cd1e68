"""The operator and the web pages as the chart starts them: as processes, or as pods within their limits."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.age.hub import PATIENCE, Hub
from bench.world import until
from lockflight.devcluster import operator
from lockflight.devcluster.operator import NAMESPACE

OPERATOR, WEB = "lockflight", "lockflight-web"
_PROXY_PORTS = {OPERATOR: 18080, WEB: 18081}
_PROXY = """
import asyncio, sys
async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()
async def serve(reader, writer):
    back, forth = await asyncio.open_connection(sys.argv[1], 8080)
    await asyncio.gather(copy(reader, forth), copy(back, writer))
async def main():
    await (await asyncio.start_server(serve, sys.argv[2], int(sys.argv[3]))).serve_forever()
asyncio.run(main())
"""
"""This machine has no route to pods, so a pod on the node's network stands in for an ingress and for Prometheus."""
_MODULES = {OPERATOR: "lockflight.main", WEB: "lockflight.web.main"}


@dataclass(frozen=True, slots=True)
class Running:
    """A process, and where it answers."""

    pid: int
    url: str


@contextmanager
def as_process(hub: Hub, deployment: str) -> Iterator[Running]:
    """Without a limit."""
    settings = hub.python_env | {"LOCKFLIGHT_ARCHIVE": str(hub.archive)}
    process = operator.start(hub.cluster, hub.folder / deployment, extra_env=settings, deployment=deployment)
    try:
        yield Running(process.process.pid, f"http://127.0.0.1:{process.port}")
    finally:
        process.stop()


@contextmanager
def as_pod(hub: Hub, deployment: str) -> Iterator[Running]:
    """On the real node."""
    scale = ("scale", f"deployment/{deployment}", "-n", NAMESPACE)
    hub.cluster.kubectl(*scale, "--replicas=1")
    try:
        with _in_pod(hub, deployment) as running:
            yield running
    finally:
        hub.cluster.kubectl(*scale, "--replicas=0")
        until(lambda: not _pid_in_pod(hub, deployment), f"the end of {deployment}", PATIENCE, pause=1)


@contextmanager
def _in_pod(hub: Hub, deployment: str) -> Iterator[Running]:
    """The process in the pod of a Deployment, as soon as that is ready."""

    def is_ready() -> bool:
        statuses = (each for pod in _pods(hub, deployment) for each in pod["status"].get("containerStatuses", ()))
        return any(each["ready"] for each in statuses) and bool(_pid_in_pod(hub, deployment))

    until(is_ready, f"the pod of {deployment}", PATIENCE, pause=0.5)
    (pod,), port = _pods(hub, deployment), _PROXY_PORTS[deployment]
    node, name = pod["status"]["hostIP"], f"proxy-{deployment}"
    container = {
        "name": "proxy",
        "image": pod["spec"]["containers"][0]["image"],
        "command": ["python", "-c", _PROXY, pod["status"]["podIP"], node, str(port)],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 2},
    }
    spec = {"hostNetwork": True, "terminationGracePeriodSeconds": 0, "containers": [container]}
    hub.api().create(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": spec}
    )
    try:
        hub.cluster.kubectl("wait", f"pod/{name}", "-n", "default", "--for=condition=Ready", f"--timeout={PATIENCE}s")
        yield Running(_pid_in_pod(hub, deployment), f"http://{node}:{port}")
    finally:
        hub.api().delete("pod", name, "default")


def wait_for_process(hub: Hub, deployment: str) -> int:
    """The ID of the process in the pod of a Deployment."""
    until(lambda: _pid_in_pod(hub, deployment), f"the process of {deployment}", PATIENCE, pause=1)
    return _pid_in_pod(hub, deployment)


def restarts(hub: Hub, deployment: str) -> int:
    """How often the container in the pod of a Deployment has ended."""
    return sum(each["restartCount"] for pod in _pods(hub, deployment) for each in pod["status"]["containerStatuses"])


def enforced_limit(pid: int) -> int:
    """The limit of a process's control group, in MiB."""
    groups = dict(line.split(":", 2)[1:] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    file = f"memory{groups['memory']}/memory.limit_in_bytes" if "memory" in groups else f"{groups['']}/memory.max"
    return int(Path(f"/sys/fs/cgroup/{file}").read_text()) >> 20


def _pods(hub: Hub, deployment: str) -> list[dict[str, Any]]:
    labels = hub.api().get("deployment", deployment, NAMESPACE)["spec"]["selector"]["matchLabels"]
    return hub.api().listed("pods", NAMESPACE, labels=",".join(map("=".join, labels.items())))


def _pid_in_pod(hub: Hub, deployment: str) -> int:
    """0 if there is none."""
    for pod in _pods(hub, deployment):
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError):
                is_in_pod = pod["metadata"]["uid"] in (process / "cgroup").read_text()
                if is_in_pod and _MODULES[deployment] in (process / "cmdline").read_text().split("\0"):
                    return int(process.name)
    return 0
