"""Two new embedded clusters for one chart, because add-ons have fixed names and can be in a cluster only once."""

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from lockflight.devcluster import Cluster, Person
from lockflight.devcluster.node.requirements import push
from lockflight.devcluster.operator import install, start
from lockflight.devcluster.targets import install_target, register, write_credentials
from lockflight.policy.plans.images import DOCKER_HUB, ImageName, images_of, parse_image
from lockflight.policy.plans.manifests import read_manifest
from tests.packaged.chart import ENVIRONMENTS, PackagedChart, StepError

PRODUCTION_CLUSTER = "prod"
_PEOPLE = (Person("jo", ("developers",)), Person("alice", ("cab",)))
_NODES = 3
"""Charts of databases often want each of three replicas on a node of its own."""
_COMMAND_SECONDS = 300


@dataclass(frozen=True)
class Clusters:
    hub: Cluster
    """Runs the operator and Integration."""
    production: Cluster


def run(cluster: Cluster, person: str, *command: str | Path) -> str:
    """What a command prints when a person runs it. Raises StepError with what it printed if it fails."""
    environment = cluster.env_for(person)
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    result = subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=_COMMAND_SECONDS, check=False
    )
    if result.returncode:
        output = result.stderr or result.stdout
        raise StepError(output.partition("Error: ")[2] or output)
    return result.stdout


@contextmanager
def clusters_for(chart: PackagedChart, folder: Path) -> Iterator[Clusters]:
    """Connected clusters with a mirror of the chart's images. Only their logs remain afterwards."""
    with ExitStack() as cleanup:
        hub = Cluster.up(folder / "hub", nodes=_NODES, people=_PEOPLE, calls_pods=False)
        cleanup.callback(hub.down)
        production = Cluster.up(folder / PRODUCTION_CLUSTER, nodes=_NODES, calls_pods=False)
        cleanup.callback(production.down)
        mirrors = _mirror(hub, _images(hub, chart), folder / "image")
        secret = f"{PRODUCTION_CLUSTER}-kubeconfig"
        install(hub, {"settings": {"imageMirrors": mirrors}, "clusters": {"secretNames": [secret]}})
        install_target(production)
        write_credentials(hub, production, secret)
        register(hub, PRODUCTION_CLUSTER, secret)
        operator = start(hub, folder / "operator", log=hub.log("operator"))
        cleanup.callback(operator.stop)
        operator.wait_ready(_COMMAND_SECONDS, leading=True)
        yield Clusters(hub, production)


def _images(hub: Cluster, chart: PackagedChart) -> set[ImageName]:
    """The images that plain Helm would deploy, in an installation or an upgrade."""
    manifests = ""
    for environment in ENVIRONMENTS:
        command = ("helm", "template", "app", chart.archive, *chart.helm_options(environment))
        try:
            manifests += run(hub, "admin", *command)
        except StepError as error:
            raise StepError(f"plain Helm cannot render it either: {error}") from error
        with suppress(StepError):
            manifests += run(hub, "admin", *command, "--is-upgrade")
    names = (parse_image(image) for obj in read_manifest(manifests) for image in images_of(obj))
    return {name for name in names if name is not None}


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
