"""Releases whose pods are changed by Amazon's and Azure's real webhooks, and whose workloads Reloader changes.

The operator runs as on OpenShift: under a user without an entry in /etc/passwd, who cannot write to HOME.
"""

import base64
import itertools
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.pki import Authority
from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import install, start
from lockflight.devcluster.state import CommandFailedError, free_port
from tests.e2e.operators import PEOPLE
from tests.e2e.stack import Stack
from tests.waiting import eventually

INJECTORS = Path(__file__).resolve().parents[3] / ".tools/injectors"
ARBITRARY_USER = ("unshare", "--user", "--map-user=1000680000", "--map-group=0") if sys.platform == "linux" else ()
ENVIRONMENT = {
    "name": "integration",
    "tier": "Integration",
    "spec": {"autoPromote": False, "drift": {"mode": "Detect"}},
}
ROLE = "eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/web"
_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("injectors")
    opened = Cluster.up(folder / "cluster", people=PEOPLE)
    try:
        install(opened, sets=["guard.platforms={KWOK,OpenShift,Reloader,KEDA}"])
        command = [*ARBITRARY_USER, "env", "HOME=/dev/null", sys.executable, "-m", "lockflight.main"]
        operator = start(opened, folder / "operator", command=command)
        operator.wait_ready()
        yield opened
        assert operator.stop() == 0, operator.tail()
    finally:
        opened.down()


@pytest.fixture
def stack(cluster: Cluster, tmp_path: Path) -> Stack:
    made = Stack(cluster, f"injected{next(_numbers)}", tmp_path)
    made.install([ENVIRONMENT])
    return made


@contextmanager
def webhook(stack: Stack, name: str, *arguments: str) -> Iterator[None]:
    """Run an injector on loopback for the pods of the stack's target."""
    authority, address = Authority(stack.folder, "webhook-ca"), f"127.0.0.1:{free_port()}"
    pair = authority.server("webhook", ("127.0.0.1",))
    target = f"{stack.name}-integration"
    configuration = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": stack.name},
        "webhooks": [
            {
                "name": f"{name}.injectors.example",
                "clientConfig": {
                    "url": f"https://{address}/",
                    "caBundle": base64.b64encode(authority.pair.cert.read_bytes()).decode(),
                },
                "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": target}},
                "admissionReviewVersions": ["v1beta1"],
                "sideEffects": "None",
            }
        ],
    }

    def answers() -> bool:
        try:
            stack.kubectl("run", "probe", "--image=probe", "--dry-run=server", namespace=target)
        except CommandFailedError as error:
            return "webhook" not in error.stderr
        return True

    stack.kubectl("create", "-f", "-", stdin=json.dumps(configuration))
    eventually(lambda: not answers(), "the API server to call the webhook")
    environment = {"KUBECONFIG": str(stack.cluster.kubeconfig("admin")), "AZURE_TENANT_ID": "tenant"}
    with subprocess.Popen([INJECTORS / name, address, pair.cert, pair.key, *arguments], env=environment) as process:
        try:
            eventually(answers, "the webhook to answer")
            yield
        finally:
            process.terminate()
            with suppress(CommandFailedError):
                stack.kubectl("delete", "mutatingwebhookconfiguration", stack.name)


def promote(stack: Stack, version: str, replacements: dict[str, str] | None = None) -> str:
    """Promote the sample application, with some text of its template replaced."""

    def edit(folder: Path) -> None:
        template = folder / "templates/app.yaml"
        text = template.read_text()
        for before, after in (replacements or {}).items():
            assert before in text
            text = text.replace(before, after, 1)
        template.write_text(text)

    stack.chart(version, edit=edit)
    return stack.promote(stack.release(version), "integration")


def workload(stack: Stack, kind: str) -> dict[str, Any]:
    return stack.objects(kind, namespace=f"{stack.name}-integration", labels="app.kubernetes.io/name=sample-app")[0]


def variables(stack: Stack) -> set[str]:
    return {each["name"] for each in workload(stack, "pods")["spec"]["containers"][0].get("env", ())}


def account_with(annotation: str) -> dict[str, str]:
    return {"kind: ServiceAccount\nmetadata:\n": f"kind: ServiceAccount\nmetadata:\n  annotations:\n    {annotation}\n"}


def pods_with(label: str, annotation: str = "a: b") -> dict[str, str]:
    return {"      annotations:\n": f"        {label}\n      annotations:\n        {annotation}\n"}


def test_pods_with_an_iam_role_for_their_service_account_are_deployed_without_drift(stack: Stack) -> None:
    with webhook(stack, "aws", "{}"):
        stack.wait_for_phase(promote(stack, "1.0.0", account_with(ROLE)), "Succeeded")
        assert {"AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_REGION"} <= variables(stack)
        # Gate Drift compares before the next release.
        stack.wait_for_phase(promote(stack, "1.0.1", account_with(ROLE)), "Succeeded")


def test_pods_with_eks_pod_identity_are_deployed(stack: Stack) -> None:
    identities = {"identities": [{"namespace": f"{stack.name}-integration", "serviceAccount": "web"}]}
    account = {
        "name: {{ .Release.Name }}": "name: web",
        '{{- include "app.pod" . |': '{{- include "app.pod" . | replace .Release.Name "web" |',
    }
    with webhook(stack, "aws", json.dumps(identities)):
        stack.wait_for_phase(promote(stack, "1.0.0", account), "Succeeded")
        assert "AWS_CONTAINER_CREDENTIALS_FULL_URI" in variables(stack)


def test_pods_with_azures_workload_identity_are_deployed_but_not_with_its_proxy(stack: Stack) -> None:
    account, label = account_with("azure.workload.identity/client-id: client"), 'azure.workload.identity/use: "true"'
    with webhook(stack, "azure"):
        stack.wait_for_phase(promote(stack, "1.0.0", pods_with(label) | account), "Succeeded")
        assert {"AZURE_CLIENT_ID", "AZURE_FEDERATED_TOKEN_FILE"} <= variables(stack)

        stack.kubectl(
            "label",
            "--overwrite",
            "namespace",
            f"{stack.name}-integration",
            "pod-security.kubernetes.io/enforce=privileged",
        )
        proxy = pods_with(label, 'azure.workload.identity/inject-proxy-sidecar: "true"')
        promotion = promote(stack, "1.0.1", proxy | account)
        stack.wait_for_phase(promotion, "RolledBack")
        assert "which entry.images.local lacks" in stack.condition("lfpromo", promotion, "Succeeded")["message"]


def test_what_reloader_keda_and_openshift_write_is_no_drift_but_a_variable_set_by_hand_is(stack: Stack) -> None:
    pull_secret = {"automountServiceAccountToken: false\n": "imagePullSecrets: [{name: registry}]\n"}
    stack.wait_for_phase(promote(stack, "1.0.0", pull_secret), "Succeeded")
    name, target = workload(stack, "deployments")["metadata"]["name"], f"{stack.name}-integration"

    def patch(kind: str, manager: str, body: object, *options: str) -> None:
        stack.kubectl(
            "patch", kind, name, f"--field-manager={manager}", "-p", json.dumps(body), *options, namespace=target
        )

    def variable(key: str) -> dict[str, Any]:
        return {"spec": {"template": {"spec": {"containers": [{"name": "app", "env": [{"name": key, "value": "a"}]}]}}}}

    reloaded = {"metadata": {"annotations": {"reloader.stakater.com/last-reloaded-from": "{}"}}}
    patch("deployment", "Reloader", variable("STAKATER_PAGE_CONFIGMAP"))
    patch("deployment", "Reloader", {"spec": {"template": reloaded}})
    patch("deployment", "keda", {"spec": {"replicas": 3}}, "--subresource=scale", "--type=merge")
    secrets = [{"name": "registry"}, {"name": f"{name}-dockercfg-x7k2p"}]
    patch("serviceaccount", "openshift", {"imagePullSecrets": secrets, "secrets": secrets[1:]})
    stack.wait_for_phase(promote(stack, "1.0.1", pull_secret), "Succeeded")

    patch("deployment", "kubectl-set", variable("AWS_ROLE_ARN"))
    promotion = promote(stack, "1.0.2", pull_secret)
    eventually(lambda: "kubectl-set" in stack.gate(promotion, "Drift").get("message", ""), "gate Drift to close")
    assert "Reloader" not in stack.gate(promotion, "Drift")["message"]
