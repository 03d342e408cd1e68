"""The webhook that both charts install before Kubernetes 1.36."""

from typing import Any

import pytest

from tests.gitops import kustomize

from .helm import ROOT, ChartError, find, names, rights, run, template

OLDER = ("--kube-version", "1.34.3")
ONLY = (*OLDER, "--show-only", "templates/webhook.yaml")
KIND = "MutatingWebhookConfiguration"


def webhook(chart: str = "lockflight", **values: Any) -> list[dict[str, Any]]:
    return template(chart, {"admission": {"webhook": values}}, *ONLY)


def test_newer_servers_get_no_webhook() -> None:
    assert [obj for obj in template("lockflight") if "webhook" in obj["metadata"]["name"] or obj["kind"] == KIND] == []


def test_every_rendering_is_the_same_and_has_no_certificate() -> None:
    """Argo CD renders again and again, without access to the cluster."""
    first, second = (run("template", "x", str(ROOT / "charts/lockflight-target"), *ONLY) for _ in range(2))
    assert first == second
    assert "caBundle:" not in first
    assert "kind: Secret" not in first


def test_target_clusters_get_the_stamps_of_the_guard() -> None:
    hooks = find(webhook("lockflight-target"), KIND, "lockflight-stamps")["webhooks"]
    paths = {hook["clientConfig"]["service"]["path"] for hook in hooks}
    assert paths == {"/stamp-break-glass", "/stamp-break-glass-opening", "/stamp-guard-changes", "/stamp-routine"}


def test_the_service_and_the_network_policy_lead_to_the_port() -> None:
    objects = webhook()
    pod = find(objects, "Deployment", "lockflight-webhook")["spec"]["template"]
    (port,) = pod["spec"]["containers"][0]["ports"]
    service, policy = (find(objects, kind, "lockflight-webhook")["spec"] for kind in ("Service", "NetworkPolicy"))
    assert service["selector"] == policy["podSelector"]["matchLabels"] == pod["metadata"]["labels"]
    assert (service["ports"][0]["targetPort"], port["containerPort"]) == (port["name"], 10250)
    assert policy["ingress"] == [{"ports": [{"port": port["name"], "protocol": "TCP"}]}]


def test_with_cert_manager_the_webhook_cannot_write() -> None:
    objects = webhook(certManager={"issuerRef": {"name": "bank", "kind": "ClusterIssuer"}})
    assert rights(find(objects, "ClusterRole", "lockflight-webhook")) == {("", "namespaces", "", "get")}
    certificate = find(objects, "Certificate", "lockflight-webhook")["spec"]
    assert certificate["dnsNames"] == ["lockflight-webhook.lockflight-system.svc"]
    volumes = find(objects, "Deployment", "lockflight-webhook")["spec"]["template"]["spec"]["volumes"]
    assert volumes[-1]["secret"]["secretName"] == certificate["secretName"]
    annotations = find(objects, KIND, "lockflight-stamps")["metadata"]["annotations"]
    assert annotations["cert-manager.io/inject-ca-from"] == "lockflight-system/lockflight-webhook"


def test_without_marks_the_webhook_sees_no_workloads() -> None:
    hooks = find(webhook(markBreakGlass=False), KIND, "lockflight-stamps")["webhooks"]
    assert {group for hook in hooks for rule in hook["rules"] for group in rule["apiGroups"]} == {"", "lockflight.dev"}


def test_values_from_before_the_webhook_install_it() -> None:
    assert names(template("lockflight", {"admission": {"webhook": None}}, *ONLY), KIND) == {"lockflight-stamps"}


def test_the_host_network_needs_another_port() -> None:
    with pytest.raises(ChartError, match="10250 is the kubelet's"):
        webhook(hostNetwork=True)


def test_the_manifests_for_older_servers_have_the_webhook_instead_of_mutating_policies() -> None:
    kinds = {obj["kind"] for obj in kustomize(ROOT / "manifests/install-with-webhook")}
    assert {kind for kind in kinds if kind.startswith("Mutating")} == {KIND}
    assert "ValidatingAdmissionPolicy" in kinds
