"""Builds the command line and the certificates of each program of the embedded control plane, such as etcd."""

import json
import sys
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from lockflight.adapters.pki import Authority, Pair, key_pem, new_key, public_pem, write_private
from lockflight.devcluster import access
from lockflight.devcluster.node.plan import Link
from lockflight.devcluster.state import LOOPBACK, Layout, private_folder

OPERATOR = "operator"
"""Name of the background operator, which is not part of the control plane."""

WEBHOOK = "webhook"
"""Name of Lockflight's webhook, which runs before Kubernetes 1.36."""

PORTS = (
    "etcd",
    "etcd-peer",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kwok",
    "registry",
    OPERATOR,
    WEBHOOK,
)
"""All programs with a port."""

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kwok", "registry")
"""All programs, in the order of the status table."""

NODE = "node"
"""Replaces kwok in a cluster with a real node."""

KWOK_USER, KWOK_GROUP = "kwok", "lockflight-dev:kwok"
"""User and group of KWOK. For its permissions, see `kwok-rbac.yaml`."""

_HERE = Path(__file__).parent
_ISSUER = "https://kubernetes.default.svc.cluster.local"
_API_NAMES = (
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)
_SERVICES, _FIRST_SERVICE = "10.0.0.0/12", "10.0.0.1"
_PODS = "10.244.0.0/16"

_POD_LOG = ("This pod has no containers: KWOK moves it through its stages.", "All of its kind write these two lines.")


@dataclass(frozen=True)
class Program:
    """A program and how to start it."""

    name: str
    args: tuple[str, ...]
    env: dict[str, str] = field(default_factory=dict)
    executable: Path | None = None
    """The program to run, if it is not in the folder of built programs."""


class Identities:
    """All certificates of a cluster. There are separate authorities for people, etcd, and extension API servers."""

    def __init__(self, layout: Layout) -> None:
        """Load or create the authorities."""
        private_folder(layout.pki)
        self._layout = layout
        self.ca = Authority(layout.pki, "ca")
        self.etcd_ca = Authority(private_folder(layout.pki / "etcd"), "ca")
        self.front_proxy_ca = Authority(private_folder(layout.pki / "front-proxy"), "ca")
        self.service_accounts = Pair(layout.pki / "service-accounts.pub", layout.pki / "service-accounts.key")
        if not self.service_accounts.there:
            key = new_key()
            write_private(self.service_accounts.key, key_pem(key))
            self.service_accounts.cert.write_bytes(public_pem(key))

    def kubeconfig(self, server: str, file: str, user: str, groups: tuple[str, ...] = ()) -> Path:
        """Write a kubeconfig with a new client certificate for a user in groups."""
        private_folder(self._layout.kubeconfig(file).parent)
        pair = self.ca.client(f"client-{file}", user, groups)
        return access.for_certificate(
            self._layout.kubeconfig(file), server=server, ca=self.ca.pair.cert, user=user, pair=pair
        )


def etcd(layout: Layout, ports: dict[str, int], ids: Identities) -> Program:
    """etcd, without fsync: the data survives a crash of the process, but not of the machine."""
    tls = ids.etcd_ca.server("server", (LOOPBACK, "localhost"))
    peer = f"https://{LOOPBACK}:{ports['etcd-peer']}"
    client = f"https://{LOOPBACK}:{ports['etcd']}"
    return Program(
        "etcd",
        (
            "--name=dev",
            f"--data-dir={private_folder(layout.data('etcd'))}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=dev={peer}",
            *(f"--{prefix}cert-file={tls.cert}" for prefix in ("", "peer-")),
            *(f"--{prefix}key-file={tls.key}" for prefix in ("", "peer-")),
            *(f"--{prefix}client-cert-auth" for prefix in ("", "peer-")),
            *(f"--{prefix}trusted-ca-file={ids.etcd_ca.pair.cert}" for prefix in ("", "peer-")),
            "--unsafe-no-fsync",
            "--quota-backend-bytes=1073741824",
            # As kubeadm sets it. Otherwise, watches of quiet resources get no bookmark for up to ten minutes.
            "--watch-progress-notify-interval=5s",
            # A short election timeout makes a single member start faster.
            "--heartbeat-interval=100",
            "--election-timeout=500",
            "--log-level=warn",
            "--log-outputs=stderr",
        ),
    )


def kube_apiserver(layout: Layout, ports: dict[str, int], ids: Identities, link: Link | None = None) -> Program:
    """The API server: TLS, client certificates, RBAC, an audit event for every request. `link` connects a real node."""
    addresses = (LOOPBACK, _FIRST_SERVICE, *([link.machine] if link else []))
    tls = ids.ca.server("kube-apiserver", (*addresses, *_API_NAMES))
    store = ids.etcd_ca.client("client", "kube-apiserver")
    proxy = ids.front_proxy_ca.client("client", "front-proxy-client")
    return Program(
        "kube-apiserver",
        (
            f"--bind-address={LOOPBACK}",
            *(_node_access(ids, link) if link else _NO_NODE),
            f"--secure-port={ports['kube-apiserver']}",
            f"--tls-cert-file={tls.cert}",
            f"--tls-private-key-file={tls.key}",
            f"--client-ca-file={ids.ca.pair.cert}",
            f"--etcd-servers=https://{LOOPBACK}:{ports['etcd']}",
            f"--etcd-cafile={ids.etcd_ca.pair.cert}",
            f"--etcd-certfile={store.cert}",
            f"--etcd-keyfile={store.key}",
            # The components require this authority even if there are no extension API servers.
            f"--requestheader-client-ca-file={ids.front_proxy_ca.pair.cert}",
            "--requestheader-allowed-names=front-proxy-client",
            "--requestheader-username-headers=X-Remote-User",
            "--requestheader-group-headers=X-Remote-Group",
            "--requestheader-extra-headers-prefix=X-Remote-Extra-",
            f"--proxy-client-cert-file={proxy.cert}",
            f"--proxy-client-key-file={proxy.key}",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction",
            *([f"--admission-control-config-file={layout.admission}"] if layout.admission.is_file() else []),
            *([f"--authentication-config={layout.authentication}"] if layout.authentication.is_file() else []),
            *(_no_calls_to_pods(layout) if layout.no_calls_to_pods.is_file() else []),
            "--allow-privileged=true",
            f"--service-cluster-ip-range={_SERVICES}",
            f"--service-account-issuer={_ISSUER}",
            f"--service-account-key-file={ids.service_accounts.cert}",
            f"--service-account-signing-key-file={ids.service_accounts.key}",
            f"--audit-policy-file={_HERE / 'audit-policy.yaml'}",
            f"--audit-log-path={layout.audit_log}",
            # No log rotation, because tests and benchmarks count events.
            "--audit-log-maxsize=0",
            f"--profiling={str(layout.profiling.is_file()).lower()}",
            # Close watches immediately on shutdown, because there is no other replica.
            "--shutdown-watch-termination-grace-period=0s",
        ),
    )


def never_call_pods(layout: Layout) -> None:
    """From its next start, the API server skips admission webhooks, and connects to no Service, pod, or node."""
    nowhere = {"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": str(layout.root / "nowhere")}}}
    configuration = {
        "apiVersion": "apiserver.k8s.io/v1beta1",
        "kind": "EgressSelectorConfiguration",
        "egressSelections": [{"name": "cluster", "connection": nowhere}],
    }
    layout.no_calls_to_pods.write_text(json.dumps(configuration))


def _no_calls_to_pods(layout: Layout) -> tuple[str, ...]:
    return (
        "--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook",
        f"--egress-selector-config-file={layout.no_calls_to_pods}",
    )


# The endpoints of the service `kubernetes` may not be loopback addresses.
_NO_NODE = (f"--advertise-address={LOOPBACK}", "--endpoint-reconciler-type=none")


def _node_access(ids: Identities, link: Link) -> tuple[str, ...]:
    """Let pods on a real node reach the API server, and the API server reach the kubelet for logs and exec."""
    pair = ids.ca.client("kubelet-client", "kube-apiserver-kubelet-client", ("system:masters",))
    return (
        f"--advertise-address={link.machine}",
        "--kubelet-preferred-address-types=InternalIP",
        f"--kubelet-certificate-authority={ids.ca.pair.cert}",
        f"--kubelet-client-certificate={pair.cert}",
        f"--kubelet-client-key={pair.key}",
    )


def kube_controller_manager(ports: dict[str, int], ids: Identities, server: str) -> Program:
    """The controllers, each under its own service account."""
    name = "kube-controller-manager"
    return Program(
        name,
        (
            *_component(ports, ids, server, name),
            "--use-service-account-credentials",
            f"--service-account-private-key-file={ids.service_accounts.key}",
            f"--root-ca-file={ids.ca.pair.cert}",
            f"--cluster-signing-cert-file={ids.ca.pair.cert}",
            f"--cluster-signing-key-file={ids.ca.pair.key}",
            f"--service-cluster-ip-range={_SERVICES}",
            # Provisions volumes for the StorageClass in storage.yaml, as folders in /tmp/hostpath_pv.
            "--enable-hostpath-provisioner",
            # On a busy machine, heartbeats of fake nodes may be late.
            "--node-monitor-grace-period=5m",
        ),
    )


def kube_scheduler(ports: dict[str, int], ids: Identities, server: str) -> Program:
    return Program("kube-scheduler", _component(ports, ids, server, "kube-scheduler"))


def kwok(layout: Layout, ports: dict[str, int], ids: Identities, server: str) -> Program:
    """KWOK, which simulates nodes, pods, and logs."""
    tls = ids.ca.server("kwok", (LOOPBACK, "localhost"))
    log, logs = layout.root / "pods.log", layout.root / "kwok-logs.yaml"
    log.write_text("".join(f"2026-01-01T00:00:00.000000000Z stdout F {line}\n" for line in _POD_LOG))
    spec = {"logs": [{"logsFile": str(log), "follow": False}]}
    everything = {"apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "ClusterLogs", "metadata": {"name": "all"}}
    logs.write_text(yaml.safe_dump({**everything, "spec": spec}))
    return Program(
        "kwok",
        (
            f"--kubeconfig={ids.kubeconfig(server, 'kwok', KWOK_USER, (KWOK_GROUP,))}",
            f"--config={_HERE / 'kwok-stages.yaml'}",
            f"--config={logs}",
            f"--server-address={LOOPBACK}:{ports['kwok']}",
            f"--tls-cert-file={tls.cert}",
            f"--tls-private-key-file={tls.key}",
            f"--node-port={ports['kwok']}",
            "--manage-all-nodes",
            "--node-lease-duration-seconds=40",
            f"--node-ip={LOOPBACK}",
            f"--cidr={_PODS}",
            "--v=WARN",
        ),
    )


def node(plan: Path) -> Program:
    """A real node, which `lockflight.devcluster.node` runs."""
    module = "lockflight.devcluster.node.outside"
    return Program(NODE, ("-P", "-m", module, str(plan)), executable=Path(sys.executable))


def registry(layout: Layout, ports: dict[str, int]) -> Program:
    """The OCI registry: plain HTTP on loopback, which OCI clients accept there."""
    return Program(
        "registry",
        (
            "serve",
            f"--addr={LOOPBACK}",
            f"--port={ports['registry']}",
            f"--dir={private_folder(layout.data('registry'))}",
            "--api-delete",
            "--api-blob-delete",
            # Disable garbage collection while the cluster is running.
            "--gc-frequency=-1s",
        ),
    )


def _component(ports: dict[str, int], ids: Identities, server: str, name: str) -> tuple[str, ...]:
    access = ids.kubeconfig(server, name, f"system:{name}")
    tls = ids.ca.server(name, (LOOPBACK, "localhost"))
    return (
        f"--kubeconfig={access}",
        f"--authentication-kubeconfig={access}",
        f"--authorization-kubeconfig={access}",
        f"--bind-address={LOOPBACK}",
        f"--secure-port={ports[name]}",
        f"--tls-cert-file={tls.cert}",
        f"--tls-private-key-file={tls.key}",
        # No leader election, because there is only one instance.
        "--leader-elect=false",
        # The default limits of 20 and 50 requests per second would slow down all tests.
        "--kube-api-qps=500",
        "--kube-api-burst=1000",
    )
