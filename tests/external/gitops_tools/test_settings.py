"""Argo CD's own settings, with its real API server. The tests pass with every version, and restore what they change."""

import base64
import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from secrets import token_hex
from typing import Any
from urllib.parse import urlencode

import pytest

from lockflight.devcluster.deployers import ArgoCD
from tests.commands import run_lockflight
from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.site import Site
from tests.waiting import eventually

pytestmark = pytest.mark.parametrize("site", ["argocd"], indirect=True)


class Server:
    """Argo CD's API, as the user admin, for the Application and the Deployment of a service."""

    def __init__(self, tool: ArgoCD, service: Service) -> None:
        self._url, self._token, self._service = tool.start_server(), "", service
        self.application = f"/applications/{service.pin_holder[1]}"
        secret = ("secret/argocd-initial-admin-secret", "-o", "jsonpath={.data.password}")
        password = base64.b64decode(tool.cluster.kubectl("-n", tool.namespace, "get", *secret)).decode()
        login = {"username": "admin", "password": password}
        self._token = json.loads(self.call("POST", "/session", login))["token"]
        with urllib.request.urlopen(f"{self._url}/api/version") as answer:  # noqa: S310 - on loopback
            major, minor = json.load(answer)["Version"].removeprefix("v").split(".")[:2]
        self.impersonates = (int(major), int(minor)) >= (3, 5)

    def call(self, method: str, path: str, body: object = None) -> str:
        """The answer, which begins with "refused" if it is an error."""
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {self._token}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self._url}/api/v1{path}", data, headers, method=method)  # noqa: S310
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:  # noqa: S310
                return str(answer.read().decode())
        except urllib.error.HTTPError as error:
            with error:
                return f"refused: {error.read().decode()}"

    def on_deployment(self, method: str, body: object = None, **query: str) -> str:
        return self.call(method, f"{self.application}/resource?{urlencode(self._deployment | query)}", body)

    def edit(self) -> str:
        patch = json.dumps({"metadata": {"annotations": {"edited": token_hex(4)}}})
        return self.on_deployment("POST", patch, patchType="application/merge-patch+json")

    def restart(self) -> str:
        request = self._deployment | {"name": self._service.pin_holder[1], "action": "restart"}
        return self.call("POST", f"{self.application}/resource/actions/v2", request)

    def stop_automatic_sync(self) -> str:
        patch = json.dumps({"spec": {"syncPolicy": {"automated": {"enabled": False}}}})
        request = {"name": self._service.pin_holder[1], "patchType": "merge", "patch": patch}
        return self.call("PATCH", self.application, request)

    @property
    def _deployment(self) -> dict[str, str]:
        place = {"namespace": self._service.target, "resourceName": self._service.helm_release}
        return {"group": "apps", "version": "v1", "kind": "Deployment", **place}


@pytest.fixture
def _restored(site: Site) -> Iterator[None]:
    """Put the shared Argo CD back as it was."""
    names, kubectl = ("argocd-cm", "argocd-rbac-cm"), site.cluster.kubectl
    before = {name: json.loads(kubectl("-n", "argocd", "get", "configmap", name, "-o", "json")) for name in names}
    yield
    site.cluster.stop_companion(ArgoCD.server)
    kubectl("-n", "argocd", "delete", "role,rolebinding", "server-impersonates", "--ignore-not-found")
    for name, config in before.items():
        patch = [{"op": "add", "path": "/data", "value": config.get("data", {})}]
        kubectl("-n", "argocd", "patch", "configmap", name, "--type=json", "-p", json.dumps(patch))


def configure(site: Site, data: dict[str, str]) -> None:
    site.cluster.kubectl("-n", "argocd", "patch", "configmap", "argocd-cm", "-p", json.dumps({"data": data}))


def run_printed(site: Site, message: str) -> None:
    """Run the command at the end of a message, as a person would paste it."""
    command = ["bash", "-c", message[message.index("kubectl -n ") :]]
    subprocess.run(command, env=site.cluster.env_for("admin"), check=True, capture_output=True)


def binding(stack: Stack, promotion: str, reason: str, words: str = "") -> str:
    return stack.wait_for_gate(promotion, "Binding", reason, words=words)


def doctor(service: Service) -> list[dict[str, Any]]:
    """Its findings about the service's target."""
    findings = json.loads(service.stack.lockflight("doctor", "-o", "json", person="admin").stdout)["findings"]
    return [
        each
        for each in findings
        if each["check"] == "deployer" and each["level"] != "OK" and f"{service.stack.name}-" in each["message"]
    ]


@pytest.mark.usefixtures("_restored")
def test_the_gate_is_closed_until_nobody_can_write_through_the_server(site: Site, stack: Stack) -> None:
    assert isinstance(site.tool, ArgoCD)
    service = Service(site, stack, "production")
    service.install(service.type)
    service.create_tool_objects(service.type)

    def promote(version: str) -> str:
        stack.chart(version)
        release, name = stack.release(version, values={"message": version}), f"to-{version}"
        stack.change(name, release)
        stack.promote(release, "production", name=name, changeRequestRef={"name": name})
        return name

    stack.approve(first := promote("1.0.0"), "alice")
    stack.wait_for_phase(first, "Succeeded")
    server = Server(site.tool, service)
    assert doctor(service) == []
    assert server.edit().startswith("refused")

    # Logs and live views need this from 3.5 on.
    in_argo_cd = ("-n", "argocd", "create")
    site.cluster.kubectl(*in_argo_cd, "role", "server-impersonates", "--verb=impersonate", "--resource=serviceaccounts")
    subject = "--serviceaccount=argocd:argocd-server"
    site.cluster.kubectl(*in_argo_cd, "rolebinding", "server-impersonates", "--role=server-impersonates", subject)
    message = binding(stack, second := promote("1.1.0"), "ToolBypassesGates")
    (finding,) = doctor(service)
    assert (finding["level"], f"{finding['message']}: {finding['fix']}") == ("Problem", message)
    assert server.edit().startswith("refused") != server.impersonates
    assert ("edited" in stack.get("deployments", service.helm_release, service.target)["metadata"]["annotations"]) == (
        server.impersonates
    )

    run_printed(site, message)
    eventually(lambda: "permission denied" in server.edit(), "Argo CD to load the rules")
    assert "permission denied" in server.restart()
    assert "permission denied" in server.on_deployment("DELETE")
    project = json.loads(server.call("GET", path := f"/projects/lockflight-deployer-{service.target}"))
    project["spec"]["roles"] = [{"name": "another"}]
    assert "permission denied" in server.call("PUT", path, {"project": project})
    assert "manifest" in json.loads(server.on_deployment("GET"))
    logs = server.call("GET", f"{server.application}/logs?{urlencode({'namespace': service.target, 'tailLines': 5})}")
    assert "KWOK" in logs
    assert doctor(service) == []
    binding(stack, second, "Passed")

    # The button Rollback first does this. The policies refuse the rest, and any other content.
    assert not server.stop_automatic_sync().startswith("refused")
    assert "pinned revision" in server.call("POST", f"{server.application}/sync", {"manifests": ["{}"]})
    (finding,) = doctor(service)
    assert (finding["level"], "does not heal" in finding["message"]) == ("Warning", True)
    run_printed(site, stack.wait_for_condition("lfenv", "production", "SelfHealing", "SelfHealingOff"))
    assert doctor(service) == []


@pytest.mark.usefixtures("_restored")
def test_a_release_waits_for_each_setting_and_the_printed_commands_fix_them(site: Site, service: Service) -> None:
    stack, kubectl = service.stack, site.cluster.kubectl
    began = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(hours=1)
    in_tokyo = began + timedelta(hours=9)
    schedule = {"schedule": f"{in_tokyo.minute} {in_tokyo.hour} * * *", "duration": "3h", "timeZone": "Asia/Tokyo"}
    window = {"kind": "deny", "namespaces": [service.target], "clusters": ["*"], "andOperator": True, **schedule}
    metadata = {"name": f"{stack.name}-global", "namespace": "argocd"}
    service.api.create(
        {
            "apiVersion": "argoproj.io/v1alpha1",
            "kind": "AppProject",
            "metadata": metadata,
            "spec": {"syncWindows": [window]},
        }
    )
    settings = {
        "globalProjects": json.dumps([{"projectName": metadata["name"], "labelSelector": {}}]),
        "application.sync.impersonation.enabled": "false",
        "application.resourceTrackingMethod": "annotation+label",
    }
    configure(site, settings)
    # As with the chart of a released version.
    kubectl("-n", "argocd", "delete", "rolebinding", f"lockflight-settings-{service.target}")
    check = run_lockflight(site.cluster, "admin", "-n", stack.name, "upgrade", "check", "-o", "json")
    found = [each["reason"] for each in json.loads(check.stdout)["findings"] if each["level"] == "Attention"]
    assert sorted(found) == ["ToolMisconfigured", "ToolMisconfigured", "ToolUnreadable"]

    pins, promotion = service.pins(), service.release("1.1.0")
    binding(stack, promotion, "ToolUnreadable", "the settings of")
    assert f"helm upgrade {stack.name} " in stack.gate(promotion, "Binding")["steps"][0]["command"]
    service.install(service.type)
    run_printed(site, binding(stack, promotion, "ToolMisconfigured", "impersonation is off"))
    run_printed(site, binding(stack, promotion, "ToolMisconfigured", "overwrites the label"))
    message = binding(stack, promotion, "SyncWindowClosed", f"{began + timedelta(hours=3):%Y-%m-%d %H:%MZ}")
    assert service.pins() == pins

    # Argo CD agrees: it blocks a manual sync until the printed command has run.
    application = ("applications", service.pin_holder[1], "argocd")
    sync = {"operation": {"initiatedBy": {"username": "jo"}, "sync": {"revision": service.pinned()}}}
    kubectl("-n", "argocd", "patch", *application[:2], "--type=merge", "-p", json.dumps(sync))
    eventually(lambda: "blocked by sync window" in str(stack.get(*application)["status"]), "Argo CD to block a sync")
    run_printed(site, message)
    binding(stack, promotion, "Passed")
    assert service.end_of(promotion) == "Succeeded"
    labels = stack.get("deployments", service.helm_release, service.target)["metadata"]["labels"]
    assert (labels["app.kubernetes.io/instance"], labels["argocd.argoproj.io/instance"]) == (
        service.helm_release,
        service.pin_holder[1],
    )
