"""A hub with one Argo CD that deploys to two other clusters: eu behind a kubeconfig, and us behind an agent."""

import base64
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lockflight.api.address import address_of
from lockflight.api.deployer import HUB, Deployer, tool_in
from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import ArgoCD
from lockflight.devcluster.operator import install
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from tests.e2e.link import Link
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.e2e.targets import Target, pulled, pushed

TEAM = "team"
"""A namespace for Applications besides Argo CD's own."""
OPTIONS = ("--app-resync=10", "--app-resync-jitter=0", f"--application-namespaces={TEAM}")
"""Of the application controller. A test does not wait minutes for it to look at a destination again."""
_MANAGER = "argocd-manager"


def apply(cluster: Cluster, *objects: Mapping[str, Any]) -> None:
    """Create or update objects as an administrator."""
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def close_server(cluster: Cluster) -> None:
    """Add the rules without which a central Argo CD 3.5 keeps the gate Binding closed."""
    rules = [f"applications, {action}/*, lockflight-deployer-*/*" for action in ("update", "delete", "action")]
    policy = "".join(f"p, role:admin, {rule}, deny\n" for rule in (*rules, "projects, update, lockflight-deployer-*"))
    patch = json.dumps({"data": {"policy.lockflight.csv": policy}})
    cluster.kubectl("-n", ArgoCD.namespace, "patch", "configmap", "argocd-rbac-cm", "-p", patch)


@dataclass
class Central:
    """Argo CD knows no destination until ``register`` is called."""

    hub: Cluster
    operator: Operator
    argocd: ArgoCD
    targets: Mapping[str, Target]
    cleanup: ExitStack
    links: dict[str, Link] = field(default_factory=dict)
    """By cluster: the way from Argo CD to it, which is not that of Lockflight."""

    @property
    def deployer(self) -> dict[str, Any]:
        """``spec.deployer`` of an environment."""
        return {"type": "ArgoCD", "repository": f"oci://{self.hub.registry}/deployments", "runsIn": HUB}

    def cluster(self, name: str) -> Cluster:
        """The hub for an empty name."""
        return self.targets[name].cluster if name else self.hub

    def server(self, cluster: str) -> str:
        """The address at which Argo CD reaches a cluster."""
        if cluster not in self.links:
            self.links[cluster] = Link(self.cluster(cluster).port("kube-apiserver"))
            self.cleanup.callback(self.links[cluster].close)
        return f"https://127.0.0.1:{self.links[cluster].port}"

    def register(self, cluster: str, *, name: str = "", host: str = "") -> None:
        """Make a cluster a destination of the Argo CD in ``host``, as `argocd cluster add` does."""
        there, name = self.cluster(cluster), name or cluster or HUB
        account = {"name": _MANAGER, "namespace": "kube-system"}
        binding = {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": _MANAGER},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "ServiceAccount", **account}],
        }
        apply(there, {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account}, binding)
        config = {
            "bearerToken": there.token("kube-system", _MANAGER),
            "tlsClientConfig": {"caData": base64.b64encode(there.ca.read_bytes()).decode()},
        }
        labels = {"argocd.argoproj.io/secret-type": "cluster"}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": f"cluster-{name}", "namespace": ArgoCD.namespace, "labels": labels},
            "stringData": {"name": name, "server": self.server(cluster), "config": json.dumps(config)},
        }
        apply(self.cluster(host), secret)

    def unregister(self, name: str) -> None:
        """Remove a destination from the hub's Argo CD."""
        self.hub.kubectl("-n", ArgoCD.namespace, "delete", "secret", f"cluster-{name}", "--ignore-not-found")

    def install(
        self, stack: Stack, environments: Sequence[Mapping[str, Any]], components: Sequence[str] = ("app",), **more: Any
    ) -> None:
        """Install the stack's chart in all clusters, and create the Applications. ``more`` is for ``Stack.install``."""
        stack.install(environments, **more)
        for target in self.targets.values():
            target.add(stack)
        for environment in environments:
            spec, namespace = environment.get("spec", {}), f"{stack.name}-{environment['name']}"
            deployer = Deployer.model_validate(spec["deployer"]) if "deployer" in spec else None
            target = spec.get("target", {})
            for cluster in target.get("clusters") or [target.get("cluster", "")]:
                if (tool := tool_in(deployer, cluster)) is None:
                    continue
                for name in components:
                    placement = Placement(
                        stack.name, environment["name"], stack.name, namespace, f"{stack.name}-{name}"
                    )
                    host = self.cluster(tool.cluster(address_of(cluster, namespace)))
                    apply(host, *tool_objects(tool, placement.in_cluster(tool, cluster)))


@contextmanager
def central_argocd(
    folder: Path, values: Callable[[Cluster], Mapping[str, Any]] = lambda _: {}, sets: Sequence[str] = ()
) -> Iterator[Central]:
    """Start the three clusters, the operator, and Argo CD. ``values`` is for the hub's chart, ``sets`` for all."""
    with ExitStack() as started:
        hub = Cluster.up(folder / "hub", nodes=1, people=PEOPLE)
        started.callback(hub.down)
        install(hub, values(hub), sets=sets)
        operator = Operator(hub, folder / "operator")
        operator.start()
        started.callback(operator.stop)
        targets = {
            name: started.enter_context(connect(operator, name, folder / name, sets))
            for name, connect in (("eu", pushed), ("us", pulled))
        }
        argocd = ArgoCD(hub, OPTIONS)
        argocd.install()
        close_server(hub)
        hub.kubectl("create", "namespace", TEAM)
        argocd.start()
        yield Central(hub, operator, argocd, targets, started)
