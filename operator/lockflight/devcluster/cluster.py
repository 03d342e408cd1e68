"""Starts, finds, checks, and stops the embedded cluster: a Kubernetes control plane made of local processes.

All of its files are in one "state folder". A "companion" is a further program that runs beside it, such as Prometheus.
"""

import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import yaml

from lockflight.devcluster import programs, supervisor
from lockflight.devcluster.access import ADMIN, Access, Api, Person, http_status, https_status
from lockflight.devcluster.node import requirements
from lockflight.devcluster.node.configuration import PAUSE, Node, write
from lockflight.devcluster.node.plan import Link
from lockflight.devcluster.node.requirements import built, image, push
from lockflight.devcluster.programs import Identities, Program
from lockflight.devcluster.state import (
    CONTROL_PLANE,
    LOOPBACK,
    DevClusterError,
    Layout,
    NotUpError,
    ProgramCrashedError,
    default_tools,
    exclusive,
    listening,
    private_folder,
    require_tools,
)
from lockflight.devcluster.supervisor import ProgramStatus, Record, Supervisor

Progress = Callable[[str], None]
"""Called with one line of text when a program is ready."""
CONNECTOR = "lockflight-connector"
"""The name of the connector's Deployment, and of its process."""

_PLURALS = {
    "ClusterRole": "clusterroles",
    "ClusterRoleBinding": "clusterrolebindings",
    "StorageClass": "storageclasses",
}
_NODE_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_ADMIN_USER, _ADMIN_GROUPS = "lockflight-dev-admin", ("system:masters",)


class Cluster(Access):
    """A running control plane with its own state folder. Several can run side by side."""

    def __init__(self, supervisor: Supervisor) -> None:
        """Use `up` or `attach`."""
        self._supervisor = supervisor
        self._ids = Identities(supervisor.layout)
        record = supervisor.record
        server = f"https://{LOOPBACK}:{record.ports['kube-apiserver']}"
        super().__init__(supervisor.layout, record.tools, server, self._ids.ca.pair.cert)

    @classmethod
    def up(  # noqa: PLR0913
        cls,
        state: Path,
        *,
        nodes: int = 2,
        people: Sequence[Person] = (),
        tools: Path | None = None,
        detached: bool = False,
        progress: Progress = lambda _: None,
        real_node: bool = False,
        calls_pods: bool = True,
        profiling: bool = False,
    ) -> Cluster:
        """Start all programs that are not running, and wait until they are ready.

        `nodes` is the minimum number of fake nodes. With `real_node`, the cluster has a single node instead, which runs
        containers. Unless `detached`, the cluster goes down when the calling
        process ends, however it ends. Raises `ToolsMissingError`, `ProgramCrashedError` or `NotReadyError`; a cluster
        that could not start leaves its logs and no process.

        Without `calls_pods`, the API server skips admission webhooks, which simulated pods could never answer. With
        `profiling`, it serves /debug/pprof.
        """
        layout = Layout(state.resolve())
        tools = tools or default_tools()
        require_tools(tools, CONTROL_PLANE)
        private_folder(layout.root)
        private_folder(layout.logs)
        if not calls_pods:
            programs.never_call_pods(layout)
        if profiling:
            layout.profiling.touch()
        with exclusive(layout.lock):
            for attempt in (1, 2, 3):
                cluster = cls(Supervisor(layout, _usable(layout, tools, nodes, real_node=real_node)))
                try:
                    cluster._start(detached=detached, progress=progress)
                except ProgramCrashedError as crash:
                    # Another process took one of the chosen ports: try again with others.
                    if attempt == 3 or "address already in use" not in crash.tail:
                        raise
                else:
                    break
            for person in people:
                cluster.add_person(person)
        return cluster

    @classmethod
    def attach(cls, state: Path) -> Cluster:
        """The cluster of a state folder, running or not. Raises `NotUpError` if there is none."""
        found = Supervisor.attach(Layout(state.resolve()))
        if not found.record.is_embedded:
            msg = f"the cluster in {state} is not an embedded one: use the kubeconfigs in that folder"
            raise DevClusterError(msg)
        return cls(found)

    @property
    def registry(self) -> str:
        """`host:port` of the OCI registry (plain HTTP)."""
        host = self._link.machine if self._link else LOOPBACK
        return f"{host}:{self._supervisor.record.ports['registry']}"

    @property
    def real_node(self) -> bool:
        """Whether the cluster has a real node, which runs containers."""
        return self._supervisor.record.real_node

    @property
    def _link(self) -> Link | None:
        return Link.of(self._supervisor.record.ports["kube-apiserver"]) if self.real_node else None

    @property
    def audit_log(self) -> Path:
        """The API server's audit log of all requests, with one JSON event per line."""
        return self._layout.audit_log

    @property
    def people(self) -> list[Person]:
        """All people in the cluster except the admin."""
        return [Person(name, groups) for name, groups in self._supervisor.record.people.items()]

    def add_person(self, person: Person) -> Path:
        """Issue a client certificate for a person, and write the kubeconfig. Can be repeated."""
        self._supervisor.remember_person(person)
        return self._ids.kubeconfig(self.server, person.name, person.name, person.groups)

    @property
    def state(self) -> Path:
        """The folder with everything that belongs to this cluster."""
        return self._layout.root

    def log(self, program: str) -> Path:
        """The log of a program, or of the operator."""
        return self._layout.log(program)

    def port(self, program: str) -> int:
        """The port of a program or of the operator."""
        return self._supervisor.record.ports[program]

    @property
    def operator(self) -> ProgramStatus | None:
        """The background operator, running or not; None if there is none."""
        return self._supervisor.beside(programs.OPERATOR)

    @property
    def webhook(self) -> ProgramStatus | None:
        """Lockflight's webhook, running or not; None if there is none."""
        return self._supervisor.beside(programs.WEBHOOK)

    @contextmanager
    def alone(self) -> Iterator[None]:
        """Lock the cluster, so that no other process can start or stop it."""
        with exclusive(self._layout.lock):
            self._supervisor.reload()
            yield

    def adopt(self, name: str, pid: int) -> None:
        """Register another process, so that `down` also stops it."""
        self._supervisor.adopt(name, pid)

    def dismiss(self, name: str) -> None:
        """Stop a registered process, if it is running."""
        self._supervisor.dismiss(name)

    def reserve_port(self, name: str) -> int:
        """A port for a companion, which stays the same after a restart. `status` shows the one with its name."""
        return self._supervisor.reserve_port(name)

    def data(self, name: str) -> Path:
        """The data folder of a companion, which is created if needed."""
        return private_folder(self._layout.data(name))

    def start_companion(self, program: Program, ready: Callable[[], bool] = lambda: True) -> None:
        """Start another program beside the control plane, unless it is running, and wait until it is ``ready``.

        `status`, `check`, `log`, and `down` include it. Raises `ProgramCrashedError` or `NotReadyError`.
        """
        self._supervisor.reload()
        self._supervisor.launch(program)
        self._supervisor.wait(program.name, ready)

    def stop_companion(self, name: str) -> None:
        """Stop a companion, if it is running. `check` does not count that as a crash."""
        self._supervisor.reload()
        self._supervisor.end(name)

    def status(self) -> list[ProgramStatus]:
        """The status of every program, including companions and the background operator."""
        names = [programs.NODE if name == "kwok" and self.real_node else name for name in programs.PROGRAMS]
        statuses = self._supervisor.status([*names, *(name for name in self._supervisor.launched if name not in names)])
        return [*statuses, *filter(None, (self.operator, self.webhook, self._supervisor.beside(CONNECTOR)))]

    def check(self) -> None:
        """Raise `ProgramCrashedError`, with the tail of its log, for a program that exited unexpectedly."""
        self._supervisor.check()

    def down(self, *, purge: bool = False) -> None:
        """Stop every program. `purge` also deletes the state folder. Can be repeated."""
        if not self._layout.root.is_dir():
            return
        with exclusive(self._layout.lock):
            if self._supervisor.reload():
                self._supervisor.stop()
            if purge:
                shutil.rmtree(self._layout.root)

    def _start(self, *, detached: bool, progress: Progress) -> None:
        try:
            if not detached:
                self._supervisor.tie_to_caller()
            self._ids.kubeconfig(self.server, ADMIN, _ADMIN_USER, _ADMIN_GROUPS)
            for person in self.people:
                self._ids.kubeconfig(self.server, person.name, person.name, person.groups)
            self._bring_up(progress)
        except BaseException:
            self._supervisor.stop()
            raise

    def _bring_up(self, progress: Progress) -> None:
        layout, ports, ids = self._layout, self._supervisor.record.ports, self._ids
        started_at: dict[str, float] = {}

        def launch(*wanted: Program) -> None:
            for program in wanted:
                started_at[program.name] = time.monotonic()
                self._supervisor.launch(program)

        def ready(name: str, condition: Callable[[], bool], where: str = "") -> None:
            self._supervisor.wait(name, condition)
            progress(f"{name:<24} ready  {time.monotonic() - started_at[name]:4.1f} s  {where}".rstrip())

        def healthy(name: str, path: str = "/healthz") -> Callable[[], bool]:
            return lambda: https_status(ports[name], path, self.ca) == 200

        launch(programs.etcd(layout, ports, ids), programs.registry(layout, ports))
        # With much data, it listens long before it answers, and the API server would give up.
        pair, etcd_ca = ids.etcd_ca.client("client", "kube-apiserver"), ids.etcd_ca.pair.cert
        ready("etcd", lambda: https_status(ports["etcd"], "/version", etcd_ca, (pair.cert, pair.key)) == 200)
        launch(programs.kube_apiserver(layout, ports, ids, self._link))
        ready("registry", lambda: http_status(ports["registry"], "/v2/") == 200, f"http://{self.registry}")
        ready("kube-apiserver", healthy("kube-apiserver", "/readyz"), self.server)
        self._apply("storage.yaml")
        nodes = self._real_node(self._link) if self._link else self._fake_nodes()
        launch(
            programs.kube_controller_manager(ports, ids, self.server),
            programs.kube_scheduler(ports, ids, self.server),
            nodes,
        )
        ready("kube-controller-manager", healthy("kube-controller-manager"))
        ready("kube-scheduler", healthy("kube-scheduler"))
        description = "a real node" if self._link else f"{self._supervisor.record.nodes} nodes"
        ready(nodes.name, self._nodes_ready, description)
        self.check()

    def _fake_nodes(self) -> Program:
        self._apply("kwok-rbac.yaml")
        self._make_nodes()
        if not self._supervisor.alive("kwok"):
            self._free_nodes()
        return programs.kwok(self._layout, self._supervisor.record.ports, self._ids, self.server)

    def _real_node(self, link: Link) -> Program:
        self._apply("node/rbac.yaml")
        ports = self._supervisor.record.ports
        node = Node(self._layout, link, built(), ports["kube-apiserver"], ports["registry"])
        # kube-proxy exits when its configuration file is written.
        if not self._supervisor.alive(programs.NODE):
            self._free_nodes()
            push(f"{LOOPBACK}:{ports['registry']}", image("pause"), *PAUSE)
            write(node, self._ids)
        return programs.node(node.plan)

    def api(self) -> Api:
        """The API server with admin permissions. Faster than kubectl."""
        admin = self._ids.ca.client(f"client-{ADMIN}", _ADMIN_USER, _ADMIN_GROUPS)
        return Api(self._supervisor.record.ports["kube-apiserver"], self.ca, admin)

    def _apply(self, *files: str) -> None:
        for file in files:
            for item in yaml.safe_load_all((Path(__file__).parent / file).read_text()):
                path = f"/apis/{item['apiVersion']}/{_PLURALS[item['kind']]}/{item['metadata']['name']}"
                self.api().apply(path, item)

    def _make_nodes(self) -> None:
        for number in range(1, self._supervisor.record.nodes + 1):
            name = f"kwok-{number}"
            labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
            node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}}
            self.api().apply(f"/api/v1/nodes/{name}", {**node, "spec": {"providerID": f"kwok://{name}"}})

    def _free_nodes(self) -> None:
        # A node stays with the KWOK process that holds its lease, so remove the leases of an earlier one.
        # After a restart, a real node still has status Ready. A new lease shows that its kubelet is running.
        for lease in self.api().get(_NODE_LEASES)["items"]:
            self.api().delete(f"{_NODE_LEASES}/{lease['metadata']['name']}")

    def _nodes_ready(self) -> bool:
        leases = {lease["metadata"]["name"] for lease in self.api().get(_NODE_LEASES)["items"]}
        ready = {
            node["metadata"]["name"]
            for node in self.api().get("/api/v1/nodes")["items"]
            if any(c["type"] == "Ready" and c["status"] == "True" for c in node["status"].get("conditions", []))
            and not any(t["key"].startswith("node.kubernetes.io/") for t in node["spec"].get("taints", []))
        }
        return len(leases & ready) >= self._supervisor.record.nodes


def _usable(layout: Layout, tools: Path, nodes: int, *, real_node: bool) -> Record:
    """The previous record or a new one. Only ports that are taken change, because stored objects name the others."""
    try:
        record = supervisor.load(layout)
    except NotUpError:
        record = Record(tools, nodes, {}, real_node=real_node)
    if real_node and not record.real_node:
        msg = f"the cluster in {layout.root} has fake nodes. To start another cluster, add --name NAME"
        raise DevClusterError(msg)
    if record.real_node:
        requirements.check_machine()
    running = {name: process for name, process in record.processes.items() if process.alive}
    record = replace(record, tools=tools, nodes=1 if record.real_node else max(nodes, record.nodes), processes=running)
    taken = set() if running else {name for name, port in record.ports.items() if listening(port)}
    node_has_run = record.real_node and layout.log(programs.NODE).exists()
    for name in ("kube-apiserver", "registry"):
        # The node's address comes from the first port, and the names of its images from the second.
        if node_has_run and name in taken:
            msg = (
                f"another program listens on port {record.ports[name]}, where the real node expects {name}: stop that "
                f"program, or delete the cluster with lockflight dev down --name {layout.root.name} --purge"
            )
            raise DevClusterError(msg)
    kept = {name: port for name, port in record.ports.items() if name not in taken}
    return replace(record, ports=kept).with_ports(programs.PORTS)
