"""Lockflight as a released commit installs it on embedded clusters: its own charts, operator, and command."""

import json
import subprocess
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lockflight.devcluster import operator, targets
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, OperatorProcess
from tests.apiserver import ApiServer, connected
from tests.compatibility.upgrade.releases import RELEASED
from tests.documents import ROOT
from tests.e2e.operators import PEOPLE
from tests.e2e.stack import Stack
from tests.s3 import Bucket, served
from tests.signing import pem
from tests.waiting import eventually

HUB, TARGET = "hub", "prod-eu"
OLD_DIGEST, NEW_DIGEST = "sha256:" + "1" * 64, "sha256:" + "2" * 64
"""The images of the released commit and of this checkout. The operator runs from the sources that its image names."""


def run(
    *command: str, env: Mapping[str, str], stdin: str | None = None, check: bool = True
) -> subprocess.CompletedProcess[str]:
    """Run a program in the checkout. With ``check``, fail unless it succeeds."""
    done = subprocess.run(command, env=env, cwd=ROOT, input=stdin, capture_output=True, text=True, check=False)
    assert not (check and done.returncode), f"{' '.join(command)}: exit {done.returncode}: {done.stderr}{done.stdout}"
    return done


@dataclass
class Installation:
    """A hub and, from format 2 on, a target cluster. Everything is kept in ``folder``."""

    commit: str
    folder: Path
    clusters: dict[str, Cluster] = field(default_factory=dict)
    process: OperatorProcess | None = None
    checkpoints: list[bytes] = field(default_factory=list)
    _stacks: dict[str, Stack] = field(default_factory=dict)

    @property
    def format(self) -> int:
        known = (number for commit, number in RELEASED.items() if self.commit.startswith(commit[:7]))
        return next(known, max(RELEASED.values()))

    @property
    def has_outdated_target(self) -> bool:
        """Whether there is a target cluster whose chart is older than that of the latest release."""
        return TARGET in self.clusters and self.format < max(RELEASED.values())

    @property
    def source(self) -> Path:
        return self.folder / "source"

    @property
    def hub(self) -> Cluster:
        return self.clusters[HUB]

    def api(self, cluster: str = HUB) -> ApiServer:
        return connected(self.clusters[cluster].kubeconfig("admin"))

    def stack(self, name: str) -> Stack:
        (self.folder / "stacks" / name).mkdir(parents=True, exist_ok=True)
        return self._stacks.setdefault(name, Stack(self.hub, name, self.folder / "stacks" / name))

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the clusters. The operator ends with them."""
        with ExitStack() as stack:
            for name in (HUB, TARGET) if self.format > 1 else (HUB,):
                self.clusters[name] = Cluster.up(self.folder / name, nodes=1, people=PEOPLE if name == HUB else ())
                stack.callback(self.clusters[name].down)
            stack.callback(self.stop_operator)
            yield

    def install(self) -> None:
        """Install the released commit with an archive and signed checkpoints, and start its operator."""
        self._unpack()
        self.hub.kubectl("create", "namespace", NAMESPACE)
        self._create_archive_volume()
        self._create_checkpoint_secret()
        values: dict[str, Any] = {
            "image": {"digest": OLD_DIGEST},
            "settings": {"plainHttpRegistries": [self.hub.registry]},
            "guard": {"platforms": ["KWOK"]},
            "archive": {"kind": "Directory", "directory": {"claimName": "archive"}, "seconds": 1},
            "checkpoints": {"secretName": "checkpoints", "seconds": 1},
            "people": {
                "cab": [{"kind": "Group", "name": "cab"}],
                "incidentManagers": [{"kind": "Group", "name": "incident"}],
            },
        }
        if TARGET in self.clusters:
            values["clusters"] = {"secretNames": [TARGET]}
            self.install_chart("lockflight-target", "lockflight-target", {"guard": values["guard"]}, TARGET)
            operator.allow_tokens(self.clusters[TARGET])
            targets.write_credentials(self.hub, self.clusters[TARGET], TARGET, server=None)
        self.install_chart("lockflight", "lockflight", values)
        operator.allow_tokens(self.hub)
        operator._wait_served(self.hub)
        operator._wait_roles(self.hub)
        if TARGET in self.clusters:
            targets.register(self.hub, TARGET, TARGET)
        self.start_operator()

    @contextmanager
    def copy_of_archive(self) -> Iterator[Sequence[str]]:
        """Have the new operator copy the old volume to a bucket. Yields the options with which a command reads it."""
        with served(Bucket("trail", "AKID", "s3cret")) as bucket:
            archive = {"s3": bucket.chart_values(self.hub)["s3"], "copyTo": {"kind": "S3"}}
            self.stop_operator()
            operator.install(self.hub, {"archive": archive}, keep_values=True)
            self.start_operator()
            eventually(lambda: "the copy of the archive is complete" in self.process.tail(10_000), "the copy")
            records = {record["metadata"]["name"] for record in self.api().listed("lfaudit", NAMESPACE)}
            eventually(lambda: records <= {Path(each).stem for each in bucket.below("records/")}, "all audit records")
            (self.folder / "accessKey").write_text(bucket.access)
            (self.folder / "secretKey").write_text(bucket.secret)
            yield "--archive", "s3://trail", "--archive-endpoint", bucket.url, "--archive-keys", str(self.folder)

    def install_chart(self, release: str, chart: str, values: Mapping[str, Any], cluster: str = HUB) -> None:
        """Install a chart of the released commit."""
        options = ("-n", NAMESPACE, "--create-namespace", "--disable-openapi-validation", "-f", "-")
        path, env = str(self.source / "charts" / chart), self.clusters[cluster].env_for("admin")
        run("helm", "install", release, path, *options, env=env, stdin=json.dumps(values))

    def default_manifest(self) -> str:
        """What the released chart of the operator installs without any values."""
        chart = str(self.source / "charts/lockflight")
        return run("helm", "template", "lockflight", chart, "-n", NAMESPACE, env=self.hub.env_for("admin")).stdout

    def image_digest(self) -> str:
        pod = self.api().get("deployment", "lockflight", NAMESPACE)["spec"]["template"]["spec"]
        return str(pod["containers"][0]["image"].partition("@")[2])

    def start_operator(self) -> None:
        """Start what the Deployment names. No Go is built: without its engine, a release uses the program helm."""
        engine = "engine" if self._has_todays_engine() else "program"
        old = {"PYTHONPATH": str(self.source / "operator"), "LOCKFLIGHT_HELM_ENGINE": engine}
        digest = self.image_digest()
        log = self.folder / ("old-operator.log" if digest == OLD_DIGEST else "new-operator.log")
        extra = {OLD_DIGEST: old, NEW_DIGEST: {}}[digest]
        self.process = operator.start(self.hub, self.folder / "operator", extra_env=extra, log=log)
        self.process.wait_ready(180)

    def _has_todays_engine(self) -> bool:
        command = ["git", "diff", "--quiet", self.commit, "--", "tools/helm-engine", "tools/go.mod", ":!*_test.go"]
        return subprocess.run(command, cwd=ROOT, check=False).returncode == 0

    def stop_operator(self) -> None:
        if self.process is not None:
            self.process.stop()
            self.process = None

    def old_lockflight(self, person: str, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run the command of the released commit. With ``check``, fail unless it succeeds."""
        start = "from lockflight.cli.main import main; main()"
        return run(sys.executable, "-c", start, *arguments, env=self._old_env(person), check=check)

    def old_queries(self, lines: Iterable[Sequence[str]]) -> list[subprocess.CompletedProcess[str]]:
        """Run commands of the released commit as the administrator, in one process, whether or not they succeed."""
        script, given = str(Path(__file__).with_name("queries.py")), json.dumps(list(lines))
        done = run(sys.executable, "-P", script, env=self._old_env("admin"), stdin=given)
        return [subprocess.CompletedProcess(**each) for each in json.loads(done.stdout)]

    def _old_env(self, person: str) -> dict[str, str]:
        return self.hub.env_for(person) | {"PYTHONPATH": str(self.source / "operator")}

    def administrator_env(self) -> dict[str, str]:
        """The environment of somebody who has a context for each cluster, and this checkout's command."""
        merged: dict[str, Any] = {"apiVersion": "v1", "kind": "Config", "clusters": [], "users": [], "contexts": []}
        for name, cluster in self.clusters.items():
            own = yaml.safe_load(cluster.kubeconfig("admin").read_text())
            merged["clusters"].append(own["clusters"][0] | {"name": name})
            merged["users"].append(own["users"][0] | {"name": name})
            merged["contexts"].append({"name": name, "context": {"cluster": name, "user": name}})
        path = self.folder / "kubeconfig"
        path.write_text(yaml.safe_dump(merged | {"current-context": HUB}))
        env = self.hub.env
        return env | {"KUBECONFIG": str(path), "PATH": f"{Path(sys.executable).parent}:{env['PATH']}"}

    def _unpack(self) -> None:
        command = ["git", "archive", self.commit, "operator", "charts", "crds", "manifests/examples"]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
        assert done.returncode == 0, f"commit {self.commit} is not in this clone: run git fetch --unshallow"
        self.source.mkdir()
        subprocess.run(["tar", "-x", "-f", "-", "-C", self.source], input=done.stdout, check=True)
        # The chart tells versions apart by its files, which are still the same right after a release.
        (self.source / "charts/lockflight/files/commit.txt").write_text(self.commit)

    def _create_archive_volume(self) -> None:
        """Without it, the operator's pod would not be scheduled, and `helm --wait` would not end."""
        both = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        volume = {**both, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/archive"}}
        claim = {**both, "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "archive"}
        self.api().create(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "archive"}, "spec": volume}
        )
        metadata = {"name": "archive", "namespace": NAMESPACE}
        self.api().create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim})

    def _create_checkpoint_secret(self) -> None:
        key = Ed25519PrivateKey.generate()
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        (self.folder / "private.pem").write_text(private)
        (self.folder / "public.pem").write_text(pem(key))
        metadata = {"name": "checkpoints", "namespace": NAMESPACE}
        data = {"key": private, "url": self._receive_checkpoints()}
        self.api().create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})

    def _receive_checkpoints(self) -> str:
        """Collect checkpoints until this process ends. Returns the URL to which they are posted."""
        received = self.checkpoints

        class Receiver(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                received.append(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                """Print nothing."""

        server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://127.0.0.1:{server.server_port}/"
