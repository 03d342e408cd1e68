"""The main job on real API servers without MutatingAdmissionPolicy, as README.md and docs/gitops.md describe it."""

import json
import os
import re
import shlex
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from lockflight.devcluster import Cluster
from lockflight.devcluster.install import kubernetes_versions
from lockflight.devcluster.operator import start, start_webhook
from lockflight.devcluster.state import default_state, listening
from tests.newcomer import ROOT, Newcomer, readme_commands
from tests.waiting import MAX_WAIT, eventually

GITOPS = (ROOT / "docs/gitops.md").read_text()
GITOPS_ACCOUNT = "system:serviceaccount:payments:gitops"
APPROVAL = json.dumps([{"op": "add", "path": "/status/approvals/-", "value": {"role": "cab", "decision": "Approved"}}])


@dataclass(frozen=True)
class User(Newcomer):
    """A user of a cluster with an older version of Kubernetes."""

    version: str

    def shell(self, person: str, command: str, *, stdin: str = "", fails: bool = False) -> str:
        return self.dev("as", person, "bash", "-eo", "pipefail", "-c", command, stdin=stdin, fails=fails)

    @property
    def attached(self) -> Cluster:
        return Cluster.attach(default_state(self.cluster))

    def get(self, namespace: str, kind: str, name: str) -> dict[str, Any]:
        found = self.attached.kubectl("get", "-n", namespace, kind, name, "-o", "json", "--ignore-not-found")
        return dict(json.loads(found or "{}"))

    def wait_for(self, namespace: str, kind: str, name: str, field: str, value: str = "") -> Any:
        """Wait until a field of the status is set, or has ``value``."""

        def found() -> Any:
            current = self.get(namespace, kind, name).get("status", {}).get(field)
            return current if value in {"", current if isinstance(current, str) else ""} else None

        return eventually(found, f"{field} {value} of {kind} {name}")

    def request_production(self, version: str) -> str:
        """The README's steps of the developer, for another version. Returns the name of the change."""
        steps = [line for line in readme_commands().splitlines() if line.startswith("lockflight dev as jo ")]
        self.run_script("\n".join(steps[:3]).replace("1.0.0", version))
        self.wait_for("shop", "lfchg", name := f"shop-{version}-production", "howToApprove")
        return name


@pytest.fixture(scope="module", params=os.environ.get("LOCKFLIGHT_OLDER", "1.31 1.34").split())
def user(request: pytest.FixtureRequest) -> Iterator[User]:
    """After the commands of README.md."""
    made = User(f"older-{request.param}-{os.getpid()}", request.param)
    try:
        made.run_script(readme_commands().replace("dev up\n", f"dev up --kubernetes {made.version}\n"))
        yield made
    finally:
        made.dev("down", "--purge")


def test_the_steps_of_the_readme_reach_production(user: User) -> None:
    assert user.attached.api().get("/version")["gitVersion"].startswith(f"v{user.version}.")
    assert user.get("shop", "lfpromo", "shop-1.0.0-production")["status"]["phase"] == "Succeeded"
    status = user.get("shop", "lfchg", "shop-1.0.0-production")["status"]
    (approval,) = status["approvals"]
    assert (approval["by"], approval["groups"]) == ("alice", ["cab", "system:authenticated"])
    assert (approval["generation"], approval["planDigest"]) == (1, status["planDigest"])


def test_helm_upgrade_leaves_the_certificate_alone(user: User) -> None:
    before = user.get("default", "mutatingwebhookconfiguration", "lockflight-stamps")
    user.shell("admin", "helm upgrade lockflight charts/lockflight -n lockflight-system --reuse-values")
    after = user.get("default", "mutatingwebhookconfiguration", "lockflight-stamps")
    assert (after["metadata"]["generation"], after["webhooks"]) == (
        before["metadata"]["generation"],
        before["webhooks"],
    )


def test_the_files_of_the_gitops_page_reach_production(user: User) -> None:
    init = re.findall(r"^(lockflight stack init .*) > ", GITOPS, re.MULTILINE)[0]
    user.shell("admin", f"{init} --group-prefix '' | kubectl apply --server-side -f -")
    chart = user.dev("push", "charts/sample-app", "--version", "1.0.0").split()[-1]
    delivery = re.findall(r"^# delivery/payments.yaml\n(.*?)^```", GITOPS, re.MULTILINE | re.DOTALL)[0]
    delivery = delivery.replace("oci://registry.example/payments/app", re.sub(r"(:1\.0\.0)?@.*", "", chart))
    # Like Flux, and then like Argo CD by default.
    for options in ("--server-side --field-manager=kustomize-controller", ""):
        user.shell("admin", f"kubectl --as {GITOPS_ACCOUNT} apply {options} -f -", stdin=delivery)
    release = user.get("payments", "lfrel", "payments-1.0.0")["metadata"]
    assert (release["annotations"]["lockflight.dev/creator"], release["generation"]) == (GITOPS_ACCOUNT, 1)

    sign_off, submit, _ = re.findall(r"^lockflight -n payments .*", GITOPS, re.MULTILINE)
    user.wait_for("payments", "lfpromo", "payments-1.0.0-uat", "phase", "AwaitingSignOff")
    user.shell("carol", sign_off)
    user.shell("jo", submit)
    user.shell("alice", user.wait_for("payments", "lfchg", "payments-1.0.0", "howToApprove").replace("ROLE", "cab"))
    user.wait_for("payments", "lfpromo", "payments-1.0.0-production", "phase", "Succeeded")


def test_without_the_webhook_the_refusal_names_a_command_that_works(user: User) -> None:
    webhook = user.attached.webhook
    assert webhook is not None
    assert webhook.pid is not None
    os.kill(webhook.pid, signal.SIGKILL)
    eventually(lambda: not listening(user.attached.port("webhook")), "the webhook to end")
    change = user.request_production("1.1.0")
    patch = f"kubectl -n shop patch lfchg {change} --subresource=status --type=json -p {shlex.quote(APPROVAL)}"
    refusal = user.shell("alice", patch, fails=True)
    assert "again" not in refusal
    (command,) = re.findall(r"kubectl lockflight .*", refusal)
    user.shell("alice", f"{command} --yes")
    user.wait_for("shop", "lfpromo", change, "phase", "Succeeded")


def test_releases_continue_when_the_cluster_and_then_the_chart_are_upgraded(user: User) -> None:
    """Until ``helm upgrade``, the new server has the webhook and no stamping policies."""
    user.dev("down")
    user.dev("up", "--kubernetes", kubernetes_versions()[-1], "--without-operator")
    cluster = user.attached
    start_webhook(cluster).leave()
    operator = start(cluster, cluster.state / "operator")
    try:
        operator.wait_ready(MAX_WAIT, leading=True)
        change = user.request_production("1.2.0")
        user.shell("alice", user.wait_for("shop", "lfchg", change, "howToApprove").replace("ROLE", "cab"))
        user.wait_for("shop", "lfpromo", change, "phase", "Succeeded")
    finally:
        operator.stop()

    user.dev("up")
    assert user.attached.webhook is None
    installed = cluster.kubectl("get", "mutatingwebhookconfigurations,mutatingadmissionpolicies", "-o", "name")
    assert "lockflight-stamp-four-eyes" in installed
    assert "lockflight-stamps" not in installed
