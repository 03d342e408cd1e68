"""The way of one chart: to production, through an upgrade, and back. Only reading the results uses no command."""

import base64
import json
import shlex
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from lockflight.api import reasons
from lockflight.api.common import API_VERSION
from lockflight.api.promotion import Outcome, Phase
from lockflight.assets import asset
from lockflight.devcluster import Cluster
from lockflight.devcluster.external import push_chart
from lockflight.devcluster.operator import NAMESPACE
from tests.packaged.chart import PackagedChart, StepError
from tests.packaged.clusters import PRODUCTION_CLUSTER, Clusters, run

Object = Mapping[str, Any]
Secrets = Mapping[tuple[str, str], str]
"""By Secret and key."""

FIRST, SECOND = "1.0.0", "1.0.1"
_EVIDENCE = ("--evidence", "unit-tests=Passed", "--evidence", "static-analysis=Passed")
_NOT_STARTED = (None, Phase.WAITING, Phase.ON_HOLD)
_POLL_SECONDS = 0.3


class Journey:
    """``patience``: the seconds that Helm may take, and that a promotion may wait for its gates."""

    def __init__(self, chart: PackagedChart, clusters: Clusters, folder: Path, patience: int) -> None:
        self._chart, self._clusters, self._folder, self._patience = chart, clusters, folder, patience
        self._hub, self._stack = clusters.hub, chart.stack
        self._namespace = chart.placement("production").namespace
        self._installed: Secrets = {}
        self._renewed: set[tuple[str, str]] = set()
        self.notes: list[str] = []

    def steps(self) -> Iterator[tuple[str, Callable[[], None]]]:
        """Each one raises StepError if its result is wrong."""
        yield "stack", self._install_stack
        yield "integration", self._install_in_integration
        yield "production", self._install_in_production
        yield "upgrade", self._upgrade
        yield "drift", self._expect_no_drift
        yield "rollback", self._roll_back

    def _install_stack(self) -> None:
        stack, rights = self._folder / "stack.yaml", self._folder / "rights.yaml"
        init = ("lockflight", "stack", "init", self._stack, "--group-prefix", "", "--values")
        values = yaml.safe_load(run(self._hub, "admin", *init))
        for environment in values["environments"]:
            placement = self._chart.placement(environment["name"])
            environment["spec"] |= {"timeout": f"{self._patience}s", "target": {"namespace": placement.namespace}}
            environment["spec"] |= {"values": placement.values} if placement.values else {}
        values["environments"][-1]["spec"]["target"]["cluster"] = PRODUCTION_CLUSTER
        stack.write_text(yaml.safe_dump(values))
        command = ("lockflight", "stack", "rights", self._chart.archive, "--stack-values", stack)
        rights.write_text(run(self._hub, "admin", *command, *self._chart.values_option))
        install = ("helm", "upgrade", "--install", self._stack, asset("charts/lockflight-stack"), "-n", NAMESPACE)
        files = ("-f", stack, "-f", rights, "--disable-openapi-validation")
        run(self._clusters.production, "admin", *install, *files, "--set", f"cluster={PRODUCTION_CLUSTER}")
        run(self._hub, "admin", *install, *files)

    def _install_in_integration(self) -> None:
        repository = f"oci://{self._hub.registry}/charts"
        run(self._hub, "jo", "helm", "push", self._chart.archive, repository, "--plain-http")
        self._release(FIRST, f"{repository}/{self._chart.name}", "--chart-version", self._chart.version)

    def _install_in_production(self) -> None:
        self._promote(FIRST)
        self._installed = self._secrets()

    def _upgrade(self) -> None:
        self._release(
            SECOND, push_chart(self._hub, self._chart.unpack(self._folder / "next"), self._chart.next_version)
        )
        self._promote(SECOND)
        upgraded = self._secrets()
        changed = {key for key, value in self._installed.items() if upgraded.get(key) != value}
        if changed:
            self._renewed = self._renewed_by_plain_helm()
        if lost := changed - self._renewed:
            raise StepError(f"plain Helm keeps what has changed: {_names(lost)}")
        if self._installed:
            self.notes.append(f"{len(self._installed) - len(changed)} of {len(self._installed)} secret values kept")
        if changed:
            self.notes.append("the chart renews the others with plain Helm, too")

    def _expect_no_drift(self) -> None:
        drift = json.loads(self._lockflight("drift", "show", "--env", "production", "-o", "json"))
        if drift:
            raise StepError(json.dumps(drift))

    def _roll_back(self) -> None:
        before = {promotion["metadata"]["name"] for promotion in self._list("promotions")}
        self._lockflight("rollback", self._stack, "--env", "production", "--yes")
        (name,) = {promotion["metadata"]["name"] for promotion in self._list("promotions")} - before
        # The gate has compared the upgrade with the cluster. It lets a rollback pass in spite of drift.
        gate = next(gate for gate in self._expect_success(name)["gates"] if gate["name"] == "Drift")
        if gate["outcome"] != Outcome.PASSED or gate.get("reason") == reasons.BACK_OUT:
            raise StepError(f"drift after the upgrade: {gate['message']}")
        (release,) = json.loads(
            run(self._clusters.production, "admin", "helm", "list", "-n", self._namespace, "-o", "json")
        )
        if (release["chart"], release["status"]) != (f"{self._chart.name}-{self._chart.version}", "deployed"):
            raise StepError(f"Helm has {release['chart']} as {release['status']}")
        restored = self._secrets()
        lost = {key for key, value in self._installed.items() if restored.get(key) != value} - self._renewed
        if lost:
            raise StepError(f"not as before the upgrade: {_names(lost)}")
        self._expect_no_drift()

    def _release(self, version: str, *chart: str) -> None:
        identity = ("--application", self._stack, "--version", version)
        self._lockflight("release", "create", *identity, "--chart", *chart, *self._chart.values_option, *_EVIDENCE)
        self._expect_success(f"{self._stack}-{version}-integration")

    def _promote(self, version: str) -> None:
        release = f"{self._stack}-{version}"
        name = f"{release}-production"
        impact = ("--assessment", "A trial of the chart", "--security-impact", "none")
        self._lockflight("change", "new", "--release", release, "--env", "production", *impact)
        self._lockflight("promote", release, "--env", "production")
        change = self._wait(
            "changerequests",
            name,
            lambda status: status.get("planDigest") and status.get("howToApprove"),
            self._patience,
        )
        run(self._hub, "alice", *shlex.split(change["howToApprove"]))
        self._expect_success(name)

    def _expect_success(self, promotion: str) -> Object:
        self._wait("promotions", promotion, lambda status: status.get("phase") not in _NOT_STARTED, self._patience)
        # Hooks, the wait, and a rollback each have the environment's timeout.
        status = self._wait("promotions", promotion, lambda status: Phase(status["phase"]).final, 4 * self._patience)
        if status["phase"] != Phase.SUCCEEDED:
            raise StepError(_explain(status))
        return status

    def _wait(self, resource: str, name: str, is_done: Callable[[Object], object], seconds: float) -> Object:
        deadline = time.monotonic() + seconds
        while True:
            found = [obj.get("status", {}) for obj in self._list(resource) if obj["metadata"]["name"] == name]
            if found and is_done(found[0]):
                return found[0]
            if time.monotonic() > deadline:
                others = found or [release.get("status", {}) for release in self._list("releases")]
                state = "is not done" if found else "is missing"
                cause = "; ".join(filter(None, map(_explain, others))) or self._last_exception()
                raise StepError(f"{name} {state} after {seconds:g} s: {cause}")
            time.sleep(_POLL_SECONDS)

    def _last_exception(self) -> str:
        """For an object without a status: what the operator stumbled over."""
        lines = [line for line in self._hub.log("operator").read_text().splitlines() if '"exception": ' in line]
        return str(json.loads(lines[-1])["exception"]).splitlines()[-1] if lines else "it has no status"

    def _secrets(self) -> Secrets:
        return _secrets(self._clusters.production, self._namespace)

    def _renewed_by_plain_helm(self) -> set[tuple[str, str]]:
        """The secret values that plain Helm changes in an upgrade. In this dry run, ``lookup`` sees the cluster."""
        command = ("helm", "upgrade", f"{self._stack}-app", self._chart.archive)
        options = (
            "--dry-run=server",
            "--disable-openapi-validation",
            "-o",
            "json",
            *self._chart.helm_options("production"),
        )
        release = json.loads(run(self._clusters.production, "admin", *command, *options))
        manifests = [release["manifest"], *(hook["manifest"] for hook in release.get("hooks") or ())]
        rendered = _data(
            obj for text in manifests for obj in yaml.safe_load_all(text) if obj and obj["kind"] == "Secret"
        )
        return {key for key, value in self._secrets().items() if rendered.get(key, value) != value}

    def _lockflight(self, *arguments: str) -> str:
        return run(self._hub, "jo", "lockflight", "-n", self._stack, *arguments)

    def _list(self, resource: str) -> list[Object]:
        return list(self._hub.api().get(f"/apis/{API_VERSION}/namespaces/{self._stack}/{resource}")["items"])


def _secrets(cluster: Cluster, namespace: str) -> Secrets:
    secrets = cluster.api().get(f"/api/v1/namespaces/{namespace}/secrets")["items"]
    return _data(secret for secret in secrets if secret["type"] != "helm.sh/release.v1")


def _data(secrets: Iterator[Object]) -> Secrets:
    found = {}
    for secret in secrets:
        plain = {
            key: base64.b64encode(str(text).encode()).decode() for key, text in (secret.get("stringData") or {}).items()
        }
        found |= {
            (secret["metadata"]["name"], key): value for key, value in ((secret.get("data") or {}) | plain).items()
        }
    return found


def _names(keys: set[tuple[str, str]]) -> str:
    return ", ".join(f"Secret {name} key {key}" for name, key in sorted(keys))


def _explain(status: Object) -> str:
    """The phase, with the closed gates, or else the conditions that are false."""
    closed = [gate for gate in status.get("gates", ()) if gate["outcome"] in (Outcome.WAITING, Outcome.DENIED)]
    false = [condition for condition in status.get("conditions", ()) if condition["status"] == "False"]
    causes = dict.fromkeys(
        f"{cause.get('reason')}: {cause.get('message')}"
        for cause in closed or false
        if cause.get("reason") != reasons.PLAN_MISSING  # Repeats what another gate says.
    )
    return f"{status.get('phase', '')} {'; '.join(causes)}".strip()
