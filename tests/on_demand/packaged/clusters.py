"""The two embedded clusters that charts share. An add-on has fixed names, so it can be in a cluster only once."""

import hashlib
import json
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from lockflight.devcluster import Cluster, Person
from lockflight.devcluster.deployers import DEPLOYER_TOOLS, ArgoCD
from lockflight.devcluster.node.requirements import push
from lockflight.devcluster.operator import install, start
from lockflight.devcluster.targets import install_target, register, write_credentials
from lockflight.policy.plans.images import DOCKER_HUB, ImageName
from tests.commands import run_lockflight
from tests.documents import ROOT
from tests.on_demand.packaged.chart import output_of

HELM = "helm"
PRODUCTION_CLUSTER = "prod"
_PEOPLE = (Person("jo", ("developers",)), Person("alice", ("cab",)))
_NODES = 3
"""Charts of databases often want each of three replicas on a node of its own."""
_COMMAND_SECONDS = 300
_REQUESTS = "comparisons"


@dataclass(frozen=True)
class Clusters:
    hub: Cluster
    """Runs the operator and Integration."""
    production: Cluster

    @classmethod
    def attach(cls, folder: Path) -> Clusters:
        """Those that ``run_clusters`` has started in this folder, also in another process."""
        return cls(Cluster.attach(folder / "hub"), Cluster.attach(folder / PRODUCTION_CLUSTER))

    def request_comparison(self, stack: str) -> Path:
        """Have the operator compare a stack with Helm's storage now. Returns a file that exists until it is done."""
        request = self.hub.data(_REQUESTS) / stack
        request.touch()
        return request


def run(cluster: Cluster, person: str, program: str, *arguments: str | Path) -> str:
    """What a command prints when a person runs it. Raises StepError with what it printed if it fails."""
    if program == "lockflight":
        return output_of(run_lockflight(cluster, person, *map(str, arguments)))
    environment = cluster.env_for(person)
    return output_of(
        subprocess.run(
            [program, *arguments],
            env=environment,
            capture_output=True,
            text=True,
            timeout=_COMMAND_SECONDS,
            check=False,
        )
    )


@contextmanager
def run_clusters(deployer: str, images: Collection[ImageName], folder: Path) -> Iterator[None]:
    """Connected clusters, each with the deployer, and a mirror of the images. Only their logs remain afterwards."""
    with ExitStack() as cleanup:
        hub = Cluster.up(folder / "hub", nodes=_NODES, people=_PEOPLE, calls_pods=False)
        cleanup.callback(hub.down)
        production = Cluster.up(folder / PRODUCTION_CLUSTER, nodes=_NODES, calls_pods=False)
        cleanup.callback(production.down)
        if deployer != HELM:
            for cluster in (hub, production):
                _start_tool(deployer, cluster, hub.registry)
        mirrors = _mirror(hub, images, folder / "image")
        secret = f"{PRODUCTION_CLUSTER}-kubeconfig"
        install(hub, {"settings": {"imageMirrors": mirrors}, "clusters": {"secretNames": [secret]}})
        install_target(production)
        write_credentials(hub, production, secret, server=None)
        register(hub, PRODUCTION_CLUSTER, secret)
        command = (sys.executable, "-m", "tests.on_demand.packaged.operator", str(hub.data(_REQUESTS)))
        operator = start(
            hub, folder / "operator", extra_env={"PYTHONPATH": str(ROOT)}, command=command, log=hub.log("operator")
        )
        cleanup.callback(operator.stop)
        operator.wait_ready(_COMMAND_SECONDS, leading=True)
        yield


def _start_tool(deployer: str, cluster: Cluster, registry: str) -> None:
    tool = DEPLOYER_TOOLS[deployer](cluster)
    tool.install()
    if isinstance(tool, ArgoCD):
        login = json.dumps({"stringData": {"url": f"oci://{registry}"}})
        cluster.kubectl("-n", tool.namespace, "patch", "secret", "registry", "-p", login)
    tool.start()


def _mirror(hub: Cluster, images: Collection[ImageName], folder: Path) -> dict[str, str]:
    """Push an empty image for each one, because production needs digests. Returns the mirrors by registry."""
    blobs = folder / "blobs" / "sha256"
    blobs.mkdir(parents=True)

    def store(media_type: str, content: object) -> dict[str, object]:
        data = json.dumps(content).encode()
        digest = hashlib.sha256(data).hexdigest()
        (blobs / digest).write_bytes(data)
        return {
            "mediaType": f"application/vnd.oci.image.{media_type}.v1+json",
            "digest": f"sha256:{digest}",
            "size": len(data),
        }

    manifest = store("manifest", {"schemaVersion": 2, "config": store("config", {}), "layers": []})
    (folder / "index.json").write_text(json.dumps({"manifests": [manifest]}))
    for image in images:
        push(hub.registry, folder, f"mirror/{image.repository}", image.tag or "latest")
    return dict.fromkeys({DOCKER_HUB, *(image.registry for image in images)}, f"{hub.registry}/mirror")
