"""Writes the configuration files of the embedded cluster's real node: for containerd, the kubelet, and the network."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from lockflight.devcluster.node.plan import PROXY_PORT, Command, Link, NodePlan
from lockflight.devcluster.programs import Identities
from lockflight.devcluster.state import Layout, private_folder

NAME = "real"
"""The node's name."""

PAUSE = ("lockflight/pause", "1")
"""Repository and tag of the pause image."""

DNS_USER, PROXY_USER = "coredns", "system:kube-proxy"
_PODS = "10.244.0.0/16"
_CLUSTER_DOMAIN = "cluster.local"
_CONTAINERD = "/run/containerd/containerd.sock"


@dataclass(frozen=True)
class Node:
    """Where a real node keeps its files, and how it reaches the control plane."""

    layout: Layout
    link: Link
    tools: Path
    """The programs that `make real-node` builds."""
    api_port: int
    registry_port: int

    @property
    def server(self) -> str:
        """The URL of the API server for the node and its pods."""
        return f"https://{self.link.machine}:{self.api_port}"

    @property
    def registry(self) -> str:
        """The address of the registry, which is the same for this machine and the node."""
        return f"{self.link.machine}:{self.registry_port}"

    @property
    def folder(self) -> Path:
        """The folder of the node's files."""
        return self.layout.data("node")

    @property
    def plan(self) -> Path:
        """The file that `write` saves the node's settings to."""
        return self.folder / "plan.json"


def write(node: Node, ids: Identities) -> None:
    """Write all files that the node needs."""
    folder = private_folder(node.folder)
    kubelet = ids.kubeconfig(node.server, "kubelet", f"system:node:{NAME}", ("system:nodes",))
    proxy = ids.kubeconfig(node.server, "kube-proxy", PROXY_USER)
    dns = ids.kubeconfig(node.server, "coredns", DNS_USER)
    cgroup = f"lockflight-{node.api_port}"
    (folder / "resolv.conf").write_text(f"nameserver {node.link.node}\n")
    (folder / "containerd.toml").write_text(_containerd(node))
    hosts = folder / "registries" / node.registry
    hosts.mkdir(parents=True, exist_ok=True)
    (hosts / "hosts.toml").write_text(f'server = "http://{node.registry}"\n')
    networks = folder / "networks"
    networks.mkdir(exist_ok=True)
    (networks / "pods.conflist").write_text(json.dumps(_pod_network()))
    _write_yaml(folder / "kubelet.yaml", _kubelet(node, ids, cgroup))
    _write_yaml(folder / "kube-proxy.yaml", _kube_proxy(proxy))
    (folder / "Corefile").write_text(_corefile(node, dns))
    plan = NodePlan(
        link=node.link,
        ports=(node.api_port, node.registry_port),
        cgroup=cgroup,
        firewall=_firewall(node.link),
        path=f"{node.tools}:/usr/sbin:/usr/bin:/sbin:/bin",
        logs=str(node.layout.logs),
        commands=(
            Command(
                "containerd",
                (f"{node.tools}/containerd", f"--config={folder}/containerd.toml"),
                env={"HTTPS_PROXY": f"http://{node.link.machine}:{PROXY_PORT}", "NO_PROXY": node.link.machine},
            ),
            Command(
                "kubelet",
                (
                    f"{node.tools}/kubelet",
                    f"--config={folder}/kubelet.yaml",
                    f"--kubeconfig={kubelet}",
                    f"--root-dir={private_folder(folder / 'kubelet')}",
                    f"--cert-dir={private_folder(folder / 'certificates')}",
                    f"--hostname-override={NAME}",
                    f"--node-ip={node.link.node}",
                ),
                after=_CONTAINERD,
            ),
            Command("kube-proxy", (f"{node.tools}/kube-proxy", f"--config={folder}/kube-proxy.yaml")),
            Command("coredns", (f"{node.tools}/coredns", f"-conf={folder}/Corefile")),
        ),
    )
    plan.save(node.plan)


def _firewall(link: Link) -> str:
    """Return rules for nft.

    This machine has no route to the addresses of pods, so they use the address of the node. Only containerd may use the
    proxy: pods could reach everything that this machine can.
    """
    return f"""
table ip lockflight {{
  chain outgoing {{
    type nat hook postrouting priority srcnat; policy accept;
    oifname "eth0" masquerade
  }}
  chain forwarded {{
    type filter hook forward priority filter; policy accept;
    ip daddr {link.machine} tcp dport {PROXY_PORT} reject
  }}
}}
"""


def _containerd(node: Node) -> str:
    return f"""
version = 3
root = "{node.folder}/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.nri.v1.nri"]
[grpc]
address = "{_CONTAINERD}"
[plugins."io.containerd.internal.v1.opt"]
path = "{node.folder}/opt"
[plugins."io.containerd.cri.v1.images".pinned_images]
sandbox = "{node.registry}/{":".join(PAUSE)}"
[plugins."io.containerd.cri.v1.images".registry]
config_path = "{node.folder}/registries"
[plugins."io.containerd.cri.v1.runtime"]
# Root may lack the capability to lower oom_score_adj.
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.cri.v1.runtime".cni]
bin_dirs = ["{node.tools}"]
conf_dir = "{node.folder}/networks"
use_internal_loopback = true
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
BinaryName = "{node.tools}/runc"
SystemdCgroup = false
"""


def _pod_network() -> dict[str, Any]:
    addresses = {"type": "host-local", "ranges": [[{"subnet": _PODS}]], "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": "pods", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    return {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}


def _kubelet(node: Node, ids: Identities, cgroup: str) -> dict[str, Any]:
    serving = ids.ca.server("kubelet-serving", (node.link.node, NAME))
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": node.link.node,
        "authentication": {
            "anonymous": {"enabled": False},
            "webhook": {"enabled": True},
            "x509": {"clientCAFile": str(ids.ca.pair.cert)},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": str(serving.cert),
        "tlsPrivateKeyFile": str(serving.key),
        "containerRuntimeEndpoint": f"unix://{_CONTAINERD}",
        "clusterDNS": [node.link.node],
        "clusterDomain": _CLUSTER_DOMAIN,
        "resolvConf": str(node.folder / "resolv.conf"),
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": f"/{cgroup}",
        # Some machines still have cgroup version 1.
        "failCgroupV1": False,
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        "protectKernelDefaults": True,
        # Otherwise, an image cannot be used under a second name.
        "imagePullCredentialsVerificationPolicy": "NeverVerify",
        "podLogsDir": str(private_folder(node.layout.logs / "pods")),
        "volumePluginDir": str(node.folder / "volume-plugins"),
        # Do not evict pods because this machine's disk is almost full.
        "evictionHard": {"memory.available": "100Mi", "nodefs.available": "0%", "imagefs.available": "0%"},
        "imageGCHighThresholdPercent": 100,
        "nodeStatusReportFrequency": "1m",
    }


def _kube_proxy(access: Path) -> dict[str, Any]:
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "nftables",
        "clientConnection": {"kubeconfig": str(access)},
        "hostnameOverride": NAME,
        "clusterCIDR": _PODS,
        # Keep this machine's connection tracking settings.
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }


def _corefile(node: Node, access: Path) -> str:
    return f"""
. {{
  bind {node.link.node}
  errors
  kubernetes {_CLUSTER_DOMAIN} in-addr.arpa {{
    kubeconfig {access}
    ttl 5
  }}
}}
"""


def _write_yaml(path: Path, content: Mapping[str, Any]) -> None:
    path.write_text(yaml.safe_dump(dict(content), sort_keys=False))
