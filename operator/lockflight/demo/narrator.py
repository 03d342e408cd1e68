"""Runs the demo's commands as sample people, and shows each with its output and an explanation."""

import json
import shlex
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock
from time import monotonic, sleep
from typing import Any

import yaml
from rich.text import Text
lazy from click.testing import CliRunner

from lockflight.api.kinds import KINDS
from lockflight.assets import asset
from lockflight.cli.app import App
from lockflight.cli.client import Server
from lockflight.cli.main import cli
from lockflight.demo.acts import Chapter, Transcript
from lockflight.devcluster.external import ClusterLike, push_chart
from lockflight.operations.common.errors import CliError

_KINDS = {kind.short: kind for kind in KINDS}
_STANDARD_STREAMS = Lock()
"""Held while a command runs in this process, because the command takes over its input and output."""


class DemoError(Exception):
    """Something unexpected happened. The message says where."""


@dataclass(slots=True)
class Narrator:
    """Runs and prints commands as named people."""

    cluster: ClusterLike
    transcript: Transcript
    context: str = ""
    """Shown with each command that does not run in the first cluster."""
    _server: Server | None = None

    def chapter(self, title: str, why: str) -> None:
        """Start a step."""
        self.transcript.add(Chapter(title))
        self.transcript.add(Text(why, "dim"))

    def run(
        self,
        who: str,
        command: Sequence[str],
        *,
        comment: str | None = None,
        stdin: str | None = None,
        refused: bool = False,
        quiet: bool = False,
    ) -> str:
        """Run a command as ``who``. Raises DemoError if it fails or, with ``refused``, if it succeeds."""
        person = f"{who}@{self.context}" if self.context else who
        self.transcript.add(Text.assemble((f"{person} $", "green"), " ", comment or _shown(command)))
        result = self._call(who, command, stdin)
        text = (result.stdout + result.stderr).strip()
        if not quiet:
            self.show(text)
        if (result.returncode != 0) != refused:
            msg = f"{_shown(command)} ended with {result.returncode}: {text}"
            raise DemoError(msg)
        return result.stdout

    def show(self, output: str) -> None:
        """Print the output of a command."""
        if output.strip():
            self.transcript.add(Text(_indented(output.rstrip())))

    def succeeds(self, who: str, command: Sequence[str]) -> bool:
        """Whether a command would succeed as ``who``. Prints nothing."""
        return self._call(who, command, None).returncode == 0

    def install_stack(self, stack: str, values: Mapping[str, Any]) -> None:
        """Install or change the chart of a stack in this cluster."""
        command = ["helm", "upgrade", "--install", stack, str(asset("charts/lockflight-stack"))]
        option = f" --set cluster={values['cluster']}" if "cluster" in values else ""
        self.run(
            "admin",
            [*command, "--disable-openapi-validation", "-n", "lockflight-system", "-f", "-"],
            comment=f"lockflight stack init {stack} --values > {stack}.yaml; helm upgrade --install {stack} "
            f"charts/lockflight-stack -n lockflight-system -f {stack}.yaml{option}",
            stdin=yaml.safe_dump(dict(values)),
            quiet=True,
        )

    def because(self, text: str) -> None:
        """Print an explanation."""
        self.transcript.add(Text(f"→ {text}", "dim"))

    def get(self, kind: str, namespace: str, name: str) -> dict[str, Any]:
        """A Lockflight object by the short name of its kind; empty if it does not exist. Prints nothing."""
        try:
            return self._admin().get(_KINDS[kind], namespace, name)
        except CliError:
            return {}

    def until(self, what: str, holds: Callable[[], bool], seconds: float = 60, *, pause: float = 0.1) -> None:
        """Wait for the operator. After the timeout, shows why promotions wait, and raises DemoError with ``what``."""
        deadline = monotonic() + seconds
        while not holds():
            self.transcript.raise_if_cancelled()
            if monotonic() > deadline:
                self._explain_promotions()
                msg = f"timeout after {seconds:.0f} s while waiting for {what}"
                raise DemoError(msg)
            sleep(pause)

    def _explain_promotions(self) -> None:
        """Run ``why`` for each promotion that has not succeeded. If that fails, too, the timeout is what counts."""
        with suppress(CliError):
            for promotion in self._admin().list(_KINDS["lfpromo"], None):
                if promotion.get("status", {}).get("phase") != "Succeeded":
                    metadata = promotion["metadata"]
                    with suppress(DemoError):
                        self.run("admin", ["lockflight", "-n", metadata["namespace"], "why", metadata["name"]])

    def _admin(self) -> Server:
        """Return the one connection for all reads. Starting kubectl each time would slow down the operator."""
        if self._server is None:
            self._server = Server(str(self.cluster.kubeconfig("admin")), None, None)
        return self._server

    def _call(self, who: str, command: Sequence[str], stdin: str | None) -> subprocess.CompletedProcess[str]:
        if command[0] == "lockflight":
            return _lockflight(command, self.cluster.kubeconfig(who), stdin)
        environment = self.cluster.env_for(who)
        program = shutil.which(command[0], path=environment["PATH"]) or command[0]
        try:
            return subprocess.run(
                [program, *command[1:]],
                env=environment,
                input=stdin,
                capture_output=True,
                text=True,
                check=False,
                timeout=180,
            )
        except subprocess.TimeoutExpired as error:
            msg = f"timeout after {error.timeout:.0f} s while running {_shown(command)}"
            raise DemoError(msg) from error


def _lockflight(command: Sequence[str], kubeconfig: Path, stdin: str | None) -> subprocess.CompletedProcess[str]:
    """Run a lockflight command in this process, because loading it takes longer than running it."""
    # With --kubeconfig, each command that it suggests would repeat the path.
    app = App(server=Server(str(kubeconfig), None, None))
    with _STANDARD_STREAMS:
        result = CliRunner().invoke(cli, command[1:], stdin, prog_name="lockflight", obj=app)
    if result.exception is not None and not isinstance(result.exception, SystemExit):
        raise result.exception
    return subprocess.CompletedProcess(command, result.exit_code, result.stdout, result.stderr)


def _shown(command: Sequence[str]) -> str:
    return " ".join(part if part in ("|", ">") else shlex.quote(part) for part in command)


def _indented(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines())


API = "lockflight.dev/v1alpha1"
EVIDENCE = ("static-analysis", "unit-tests", "integration-tests")


@dataclass
class Steps:
    """The steps within one stack, whose application has the same name."""

    n: Narrator
    stack: str
    work: Path
    digests: dict[str, str] = field(default_factory=dict)
    """Digests of the pushed charts by version."""

    def install(self, values: Mapping[str, Any]) -> None:
        """Install or change the stack's chart."""
        self.n.install_stack(self.stack, values)
        self.n.until("the environments to be ready", lambda: self.condition("lfenv", "production", "Ready") == "True")

    def lockflight(self, who: str, *arguments: str, refused: bool = False) -> str:
        """Run a lockflight command in the stack."""
        return self.n.run(who, ["lockflight", "-n", self.stack, *arguments], refused=refused)

    def kubectl(self, who: str, *arguments: str) -> str:
        """Run kubectl in the stack."""
        return self.n.run(who, ["kubectl", *arguments, "-n", self.stack])

    def write(self, who: str, kind: str, name: str, spec: Mapping[str, Any]) -> None:
        """Apply a Lockflight object."""
        manifest = {"apiVersion": API, "kind": kind, "metadata": {"name": name, "namespace": self.stack}, "spec": spec}
        command = f"kubectl apply -f {name}.yaml"
        self.n.run(who, ["kubectl", "apply", "-f", "-"], comment=command, stdin=yaml.safe_dump(manifest))

    def push(self, version: str, *, fails: bool = False) -> str:
        """Push a version of the chart. Returns its digest."""
        self.digests[version] = push(self.n.cluster, self.work, version, application=self.stack, fails=fails)
        return self.digests[version]

    def release(self, version: str, *options: str, evidence: Sequence[str] = EVIDENCE, chart_of: str = "") -> str:
        """Create a release with its pushed chart, or that of another version, as CI does. Returns its name."""
        chart = f"oci://{self.n.cluster.registry}/charts/{self.stack}"
        results = [argument for kind in evidence for argument in ("--evidence", f"{kind}=Passed")]
        named = ("--application", self.stack, "--version", version)
        bytes_: tuple[str, ...] = ("--chart", chart, "--digest", self.digests[chart_of or version])
        bytes_ += ("--chart-version", chart_of) if chart_of else ()
        source = ("--branch", "main", "--tag", f"v{version}")
        self.lockflight("robot-ci", "release", "create", *named, *bytes_, *source, *results, *options)
        return f"{self.stack}-{version}"

    def promote(self, release: str, environment: str) -> str:
        """Promote a release to an environment. Returns the name of the promotion."""
        self.lockflight("jo", "promote", release, "--env", environment)
        return f"{release}-{environment}"

    def sign(self, person: str, promotion: str, role: str) -> None:
        """Sign off a promotion with kubectl, and wait until it is finished."""
        self._append(person, "lfpromo", promotion, "signOffs", {"role": role})
        self.passed(promotion, "Succeeded")

    def approve(self, person: str, kind: str, name: str, *, refused: bool = False) -> None:
        """Approve with kubectl, as the CAB does: for the generation and the plan that they have read."""
        self.planned(kind, name)
        read = self.n.get(kind, self.stack, name)
        version = {"generation": read["metadata"]["generation"], "planDigest": read["status"].get("planDigest")}
        self._append(person, kind, name, "approvals", {"role": "cab", **version}, refused=refused)

    def _append(
        self, person: str, kind: str, name: str, entries: str, entry: dict[str, object], *, refused: bool = False
    ) -> None:
        value = {"role": entry["role"], "decision": "Approved", **entry}
        patch = json.dumps([{"op": "add", "path": f"/status/{entries}/-", "value": value}])
        command = ["kubectl", "patch", kind, name, "-n", self.stack, "--subresource=status", "--type=json", "-p", patch]
        self.n.run(person, command, refused=refused)

    def through_uat(self, release: str) -> None:
        """Promote to UAT, including the sign-off by business."""
        promotion = self.promote(release, "uat")
        self.passed(promotion, "AwaitingSignOff")
        self.sign("carol", promotion, "business")

    def planned(self, kind: str, name: str) -> None:
        """Wait until there is a plan to approve."""
        self.n.until("a plan to approve", lambda: bool(self.status(kind, name).get("planDigest")))

    def passed(self, promotion: str, phase: str) -> None:
        """Wait for a phase of a promotion, and print it."""
        self.n.until(f"promotion {promotion} to reach {phase}", lambda: self.phase(promotion) == phase, 120)
        self.n.because(f"promotion {promotion}: {phase}")

    def judged(self, promotion: str, gate: str, *reasons: str) -> str:
        """Wait until a gate has one of these reasons. Returns its message."""
        expected = " or ".join(reasons)
        self.n.until(
            f"gate {gate} of {promotion} to report {expected}", lambda: self.gate(promotion, gate)["reason"] in reasons
        )
        return str(self.gate(promotion, gate)["message"])

    def status(self, kind: str, name: str) -> dict[str, Any]:
        """An object's status."""
        current: dict[str, Any] = self.n.get(kind, self.stack, name).get("status", {})
        return current

    def phase(self, promotion: str) -> str:
        """The phase of a promotion; empty if it has none yet."""
        return str(self.status("lfpromo", promotion).get("phase", ""))

    def gate(self, promotion: str, gate: str) -> dict[str, Any]:
        """The status of a gate; its fields are empty before the first evaluation."""
        rows: Sequence[dict[str, Any]] = self.status("lfpromo", promotion).get("gates", [])
        return next((row for row in rows if row["name"] == gate), {"outcome": "", "reason": "", "message": ""})

    def condition(self, kind: str, name: str, expected_status: str) -> str:
        """The status of a condition; empty if it is not set yet."""
        rows = self.status(kind, name).get("conditions", [])
        return next((str(row["status"]) for row in rows if row["type"] == expected_status), "")


def push(cluster: ClusterLike, work: Path, version: str, *, application: str, fails: bool) -> str:
    """Package the sample application as ``application`` and push it. Returns the digest of its OCI manifest."""
    folder = work / f"{application}-{version}"
    shutil.copytree(asset("charts/sample-app"), folder, dirs_exist_ok=True)
    meta = yaml.safe_load((folder / "Chart.yaml").read_text())
    (folder / "Chart.yaml").write_text(
        yaml.safe_dump(meta | {"name": application, "version": version, "appVersion": version})
    )
    values = yaml.safe_load((folder / "values.yaml").read_text())
    values.setdefault("test", {})["fail"] = fails
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    return push_chart(cluster, folder).partition("@")[2]
