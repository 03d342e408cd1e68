"""Applications that the real ApplicationSet controller generates."""

import json
from typing import Any

import pytest
import yaml

from lockflight.devcluster.deployers import ArgoCD
from tests.e2e.stack import Stack, eventually
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.site import Site

pytestmark = pytest.mark.parametrize("site", ["argocd"], indirect=True)


@pytest.fixture
def service(site: Site, stack: Stack) -> Service:
    """A stack without Applications."""
    assert isinstance(site.tool, ArgoCD)
    site.tool.start_application_sets()
    made = Service(site, stack)
    made.install(made.type)
    return made


def printed(stack: Stack, *options: str) -> list[dict[str, Any]]:
    file = stack.folder / "values.yaml"
    file.write_text(yaml.safe_dump(stack.values))
    done = stack.lockflight("stack", "tool-objects", f"--stack-values={file}", *options, person="admin")
    assert done.returncode == 0, done.stderr
    return list(yaml.safe_load_all(done.stdout))


def error_of(service: Service) -> str:
    conditions = service.api.get("applicationsets", service.target, "argocd").get("status", {}).get("conditions", [])
    return next(
        (each["message"] for each in conditions if (each["type"], each["status"]) == ("ErrorOccurred", "True")), ""
    )


def change_set(service: Service, **spec: Any) -> None:
    patch = ("patch", "applicationset", service.target, "--type=merge", "-p", json.dumps({"spec": spec}))
    service.stack.kubectl(*patch, namespace="argocd")


def application(service: Service) -> dict[str, Any]:
    return service.api.get(*service.pin_holder, "argocd")


def doctor_says(stack: Stack) -> str:
    findings = json.loads(stack.lockflight("doctor", "-o", "json", person="admin").stdout)["findings"]
    return " ".join(f"{each['message']} {each.get('fix')}" for each in findings if each["check"] == "deployer")


def test_the_printed_set_is_never_in_error(service: Service, stack: Stack) -> None:
    (application_set,) = printed(stack, "--application-set")
    service.api.create(application_set)
    for version in ("1.0.0", "1.1.0"):
        stack.wait_for_phase(service.release(version), "Succeeded")
    pinned = service.pinned()

    change_set(service, template={"metadata": {"labels": {"team": "shop"}}, "spec": {"revisionHistoryLimit": 3}})
    eventually(lambda: application(service)["spec"].get("revisionHistoryLimit") == 3, "the new template")
    assert service.pinned() == pinned
    rolled_back = stack.lockflight("rollback", stack.name, "--env=integration", "--yes", person="jo")
    assert rolled_back.returncode == 0, rolled_back.stderr
    eventually(lambda: service.running() == "1.0.0", "the rollback")

    change_set(service, generators=[{"list": {"elements": []}}])
    generation = service.api.get("applicationsets", service.target, "argocd")["metadata"]["generation"]
    assert (generation, error_of(service), bool(application(service))) == (3, "", True)
    log = service.site.cluster.log(ArgoCD.application_sets).read_text()
    assert not [line for line in log.splitlines() if stack.name in line and "denied request" in line]


def test_a_set_that_would_overwrite_the_pin_is_told_its_lines(service: Service, stack: Stack) -> None:
    (application_set,) = printed(stack, "--application-set")
    for field in ("preservedFields", "ignoreApplicationDifferences", "syncPolicy"):
        del application_set["spec"][field]
    service.api.create(application_set)

    promotion = service.release("1.0.0")
    message = stack.wait_for_gate(promotion, "Binding", "ToolObjectInvalid", words="ApplicationSet")
    lines = message.partition("add to its spec ")[2]
    assert (service.pinned(), lines in doctor_says(stack)) == ("", True)
    change_set(service, **yaml.safe_load(f"{{{lines}}}"))
    stack.wait_for_phase(promotion, "Succeeded")
    assert (error_of(service), application(service)["metadata"].get("finalizers")) == ("", None)

    change_set(service, preservedFields=None, ignoreApplicationDifferences=None)
    refusal = eventually(lambda: error_of(service), "the refusal")
    assert ("preservedFields" in refusal, "ignoreApplicationDifferences" in refusal) == (True, True), refusal
    stack.wait_for_phase(service.release("1.1.0"), "Succeeded")


def test_the_cluster_generator_produces_the_applications_of_a_central_argo_cd(service: Service, stack: Stack) -> None:
    clusters = [f"{stack.name}-{region}" for region in ("eu", "us", "other")]
    for name in clusters:
        # Argo CD is only told of them: nothing is pinned, so nothing is deployed.
        data = {"name": name, "server": f"https://{stack.cluster.registry}/{name}", "config": "{}"}
        metadata = {"name": name, "namespace": "argocd", "labels": {"argocd.argoproj.io/secret-type": "cluster"}}
        service.api.create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})
    deployer = {"type": "ArgoCD", "repository": service.repository, "runsIn": "hub"}
    spec = {"promotesFrom": [], "target": {"clusters": clusters[:2]}, "deployer": deployer}
    stack.install([{"name": "central", "tier": "Integration", "spec": spec}], wait=False)
    components = ("--component=web", "--component=worker")
    expected = {each["metadata"]["name"]: each for each in printed(stack, *components)}

    (application_set,) = printed(stack, *components, "--application-set")
    service.api.create(application_set)

    def generated() -> list[dict[str, Any]]:
        return service.api.listed("applications", "argocd", labels=f"lockflight.dev/target={stack.name}-central")

    eventually(lambda: len(generated()) == len(expected) == 4, "the Applications")
    for each in generated():
        wanted = expected[each["metadata"]["name"]]
        assert each["spec"] == wanted["spec"]
        assert {key: each["metadata"][key] for key in wanted["metadata"]} == wanted["metadata"]
