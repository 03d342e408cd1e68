"""Whatever goes wrong, a promotion waits or ends and names the cause. Nothing is deployed twice or without a record."""

import json
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from lockflight.api import reasons
from lockflight.api.deployer import CONSENT_ANNOTATION, TARGET_LABEL, DeployerType
from lockflight.devcluster import programs
from lockflight.devcluster.state import LOOPBACK, Layout, listening
from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.shop import audit_records
from tests.external.gitops_tools.site import Site
from tests.waiting import MAX_WAIT, eventually


def test_a_missing_unconsenting_or_suspended_object_makes_the_promotion_wait(site: Site, stack: Stack) -> None:
    service = Service(site, stack)
    service.install(service.type)
    promotion = service.release("1.0.0")
    stack.wait_for_gate(promotion, "Binding", reasons.TOOL_OBJECT_MISSING)

    objects = service.tool_objects(service.type)
    consent = objects[0]["metadata"]["annotations"][CONSENT_ANNOTATION]
    if service.type is DeployerType.ARGO_CD:
        objects[0]["metadata"]["annotations"]["argocd.argoproj.io/skip-reconcile"] = "true"
    else:
        objects[0]["spec"]["suspend"] = True
    for obj in objects:
        del obj["metadata"]["annotations"][CONSENT_ANNOTATION]
        service.api.create(obj)
    stack.wait_for_gate(promotion, "Binding", reasons.TOOL_OBJECT_WITHOUT_CONSENT)
    assert consent in stack.gate(promotion, "Binding")["steps"][0]["command"]

    resource, name = service.pin_holder
    for obj in objects:
        stack.kubectl("annotate", obj["kind"], name, f"{CONSENT_ANNOTATION}={consent}", namespace=site.tool.namespace)
    stack.wait_for_gate(promotion, "Binding", reasons.TOOL_SUSPENDED)
    assert name in service.why(promotion)
    assert (service.running(), service.pins()) == ("", 0)

    resume = {"metadata": {"annotations": {"argocd.argoproj.io/skip-reconcile": None}}, "spec": {"suspend": None}}
    stack.kubectl("patch", resource, name, "--type=merge", "-p", json.dumps(resume), namespace=site.tool.namespace)
    stack.wait_for_phase(promotion, "Succeeded")
    assert (service.running(), service.history()) == ("1.0.0", ["deployed"])


def test_a_tool_that_was_down_does_not_deploy_the_failed_release_when_it_is_back(service: Service) -> None:
    before = service.pinned()
    service.set_timeout("15s")
    with tool_down(service.site):
        promotion = service.release("1.1.0")
        assert service.end_of(promotion) in ("Failed", "RolledBack")
        assert "runs" in service.why(promotion)
        assert service.pinned() == before

    service.set_timeout("5m")
    service.stack.wait_for_phase(service.release("1.2.0"), "Succeeded")
    assert versions_ever_run(service) == {"1.0.0", "1.2.0"}


@pytest.mark.parametrize("on_failure", ["Rollback", "Hold"])
def test_a_tool_that_stopped_while_it_applied_does_not_continue_with_the_failed_release(
    service: Service, on_failure: str
) -> None:
    before, stack, place = service.pinned(), service.stack, service.site.tool.namespace
    patch = json.dumps({"spec": {"timeout": "6s", "onFailure": on_failure}})
    stack.kubectl("patch", "lfenv", service.environment, "--type=merge", "-p", patch)
    with tool_down(service.site):
        promotion = service.release("1.1.0")
        eventually(lambda: service.pinned() != before, "the pin")
        if service.type is DeployerType.ARGO_CD:
            # What Argo CD writes first.
            operation = stack.get(*service.pin_holder, place)["operation"]
            state = {"phase": "Running", "operation": operation, "startedAt": "2026-01-01T00:00:00Z"}
            patch = json.dumps({"status": {"operationState": state}})
            stack.kubectl("patch", *service.pin_holder, "--type=merge", "-p", patch, namespace=place)
        assert service.end_of(promotion) in ("Failed", "RolledBack")
        assert ("no longer applies" in service.why(promotion)) if on_failure == "Hold" else service.pinned() == before

    service.set_timeout("5m")
    stack.wait_for_phase(service.release("1.2.0"), "Succeeded")
    assert versions_ever_run(service) == {"1.0.0", "1.2.0"}


def test_applying_the_tools_objects_again_leaves_the_pin_alone(service: Service) -> None:
    """As docs/deployers.md says under "Keeping them in Git"."""
    before = service.pinned()
    for obj in service.tool_objects(service.type):
        obj["metadata"]["annotations"].pop("kustomize.toolkit.fluxcd.io/ssa", None)
        obj["spec"] = {key: value for key, value in obj["spec"].items() if key not in ("ref", "suspend")}
        for mode in ("--server-side=true", "--server-side=false"):
            service.stack.kubectl(
                "apply", mode, "-f", "-", stdin=json.dumps(obj), namespace=service.site.tool.namespace
            )
    assert service.pinned() == before
    service.stack.wait_for_phase(service.release("1.1.0"), "Succeeded")


def test_a_registry_that_refuses_the_push_is_named_and_nothing_is_pinned(service: Service) -> None:
    pins = service.pins()
    service.set_timeout("15s")
    service.stack.chart("1.1.0")
    with read_only_registry(service.site):
        promotion = service.release("1.1.0")
        assert service.end_of(promotion) in ("Failed", "RolledBack")
    assert f"refuses the push to {service.stack.name}/deployments" in service.why(promotion)
    assert (service.running(), service.pins()) == ("1.0.0", pins)


def test_an_artifact_that_the_registry_has_lost_is_named_or_pushed_again(service: Service) -> None:
    first = service.pinned()
    service.set_timeout("40s")
    with tool_down(service.site):
        promotion = service.release("1.1.0")
        eventually(lambda: service.pinned() != first, "the pin")
        lost = service.pinned()
        for digest in (first, lost):
            delete_artifact(service, digest)

    assert service.end_of(promotion) == "RolledBack"
    assert lost in service.why(promotion)
    # The rollback has pushed the same bytes again.
    assert (service.running(), service.pinned()) == ("1.0.0", first)


def test_a_sync_that_never_becomes_ready_is_rolled_back(service: Service) -> None:
    def never_ready(chart: Path) -> None:
        template = chart / "templates/app.yaml"
        annotation = 'lockflight.dev/kwok-never-ready: "true"\n        checksum/page:'
        template.write_text(template.read_text().replace("checksum/page:", annotation))

    first = service.pinned()
    service.set_timeout("25s")
    promotion = service.release("1.1.0", never_ready)
    assert service.end_of(promotion) == "RolledBack"
    assert f"Deployment {service.helm_release}" in service.why(promotion)
    assert (service.running(), service.pinned()) == ("1.0.0", first)
    assert versions_ever_run(service) == {"1.0.0", "1.1.0"}


def test_a_sync_that_fails_halfway_shows_the_tools_error_and_leaves_nothing(service: Service) -> None:
    def config_maps() -> set[str]:
        return {each["metadata"]["name"] for each in service.stack.objects("configmaps", namespace=service.target)}

    def two_more(chart: Path) -> None:
        for name in ("fits", "too-many"):
            manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
            (chart / f"templates/{name}.yaml").write_text(json.dumps(manifest))

    # Each of them passes a dry run.
    stack, before, first = service.stack, config_maps(), service.pinned()
    stack.kubectl("create", "quota", "few", f"--hard=configmaps={len(before) + 1}", namespace=service.target)
    eventually(lambda: stack.get("resourcequotas", "few", service.target)["status"], "the quota to count")

    promotion = service.release("1.1.0", two_more)
    assert service.end_of(promotion) == "RolledBack"
    assert "exceeded quota" in service.why(promotion)
    assert (service.running(), service.pinned(), config_maps()) == ("1.0.0", first, before)


def test_an_operator_that_is_killed_before_the_pin_has_recorded_it_and_pins_once(service: Service) -> None:
    first, pins = service.pinned(), service.pins()
    with pins_held(service) as webhook:
        promotion = service.release("1.1.0")
        with webhook.accept()[0]:
            service.site.operator.kill()
    try:
        recorded = json.dumps(audit_records(service.stack, promotion))
        assert service.pinned() == first
    finally:
        service.site.start_operator()

    service.stack.wait_for_phase(promotion, "Succeeded")
    assert service.pinned() in recorded
    assert service.pins() == pins + 1
    deployed_once(service, promotion)


def test_an_operator_that_is_killed_after_the_pin_finds_the_result(service: Service) -> None:
    first = service.pinned()
    with tool_down(service.site):
        promotion = service.release("1.1.0")
        eventually(lambda: service.pinned() != first, "the pin")
        service.site.operator.kill()
    try:
        eventually(lambda: service.running() == "1.1.0", "the tool to deploy without the operator")
        pinned = service.pinned()
        assert pinned in json.dumps(audit_records(service.stack, promotion))
    finally:
        service.site.start_operator()

    service.stack.wait_for_phase(promotion, "Succeeded")
    assert service.pinned() == pinned
    deployed_once(service, promotion)


def deployed_once(service: Service, promotion: str) -> None:
    assert service.running() == "1.1.0"
    # A rollback in between, or other pods for the same release, would count up.
    deployment = service.stack.get("deployments", service.helm_release, service.target)
    assert deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "2"
    # The attempt that was interrupted is closed as failed.
    assert service.history() == ["superseded", "failed", "deployed"]
    assert service.actions(promotion) == service.actions(promotion.replace("1.1.0", "1.0.0"))


def versions_ever_run(service: Service) -> set[str]:
    sets = service.stack.objects("replicasets", namespace=service.target)
    return {each["metadata"]["labels"]["app.kubernetes.io/version"] for each in sets}


def delete_artifact(service: Service, digest: str) -> None:
    host, _, path = service.repository.removeprefix("oci://").partition("/")
    urllib.request.urlopen(
        urllib.request.Request(f"http://{host}/v2/{path}/manifests/{digest}", method="DELETE")
    ).close()


@contextmanager
def tool_down(site: Site) -> Iterator[None]:
    site.tool.stop()
    try:
        yield
    finally:
        site.tool.start()


@contextmanager
def read_only_registry(site: Site) -> Iterator[None]:
    cluster, port = site.cluster, site.cluster.port("registry")
    usual = programs.registry(Layout(cluster.state), {"registry": port})

    def restart(*options: str) -> None:
        cluster.stop_companion(usual.name)
        cluster.start_companion(replace(usual, args=(*usual.args, *options)), lambda: listening(port))

    restart("--api-push=false")
    try:
        yield
    finally:
        restart()


@contextmanager
def pins_held(service: Service) -> Iterator[socket.socket]:
    """The API server calls this socket before it stores a pin, and refuses the pin because it gets no answer."""
    with socket.create_server((LOOPBACK, 0)) as server:
        server.settimeout(MAX_WAIT)
        is_pin = "request.userInfo.username.startsWith('lockflight:pin:') && !request.dryRun"
        webhook = {
            "name": "hold.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "timeoutSeconds": 30,
            "clientConfig": {"url": f"https://{LOOPBACK}:{server.getsockname()[1]}"},
            "objectSelector": {"matchLabels": {TARGET_LABEL: service.target}},
            "matchConditions": [{"name": "pin", "expression": is_pin}],
            "rules": [
                {
                    "operations": ["UPDATE"],
                    "apiGroups": ["*"],
                    "apiVersions": ["*"],
                    "resources": [service.pin_holder[0]],
                }
            ],
        }
        kind = "ValidatingWebhookConfiguration"
        metadata = {"name": service.target}
        service.api.create(
            {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": metadata, "webhooks": [webhook]}
        )
        try:
            yield server
        finally:
            service.api.delete(kind.lower(), service.target)
