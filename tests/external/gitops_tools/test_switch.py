"""An environment switches between deployers under a change, and no pod is restarted."""

import json
from typing import Any

import yaml

from lockflight.api import reasons
from lockflight.api.deployer import NOT_PINNED, PIN_ANNOTATION, DeployerType
from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.deployers import DEPLOYER_TOOLS, DeployerTool
from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.shop import TYPES, applied_revision, artifacts
from tests.external.gitops_tools.site import Site
from tests.waiting import eventually


def test_production_goes_from_helm_to_the_tool_and_back(site: Site, stack: Stack) -> None:
    service = Service(site, stack, "production")
    service.install(DeployerType.HELM)
    release = stack.release("1.0.0")

    def deploy(name: str) -> dict[str, Any]:
        history = service.history() if service.running() else []
        stack.change(name, release)
        stack.promote(release, "production", name=name, changeRequestRef={"name": name})
        stack.wait_for_phase(name, "Waiting")
        assert not history or service.history() == history
        stack.approve(name, "alice")
        return stack.wait_for_phase(name, "Succeeded")

    deploy("with-helm")
    pods = service.pods()

    service.install(service.type)
    service.create_tool_objects(service.type)
    digest = artifacts(deploy("to-the-tool"))["app"]
    eventually(lambda: applied(service, site.tool) == digest, "the tool to report the digest")
    assert service.pods() == pods

    service.install(DeployerType.HELM)
    assert "tool" not in deploy("back-to-helm")["components"][0]
    assert service.history() == ["superseded", "superseded", "deployed"]
    assert is_released(service)
    for obj in service.tool_objects(service.type):
        stack.kubectl("delete", obj["kind"], obj["metadata"]["name"], namespace=site.tool.namespace)
    assert service.pods() == pods


def test_the_other_tool_is_missing_then_too_old_and_then_takes_over(service: Service) -> None:
    stack, pods = service.stack, service.pods()
    (other,) = [tool(stack.cluster) for name, tool in DEPLOYER_TOOLS.items() if name != service.site.tool.name]
    deployer = TYPES[other.name]
    patch = f'{{"spec": {{"deployer": {{"type": "{deployer}"}}}}}}'
    stack.kubectl("patch", "lfenv", "integration", "--type=merge", "-p", patch)
    promotion = stack.promote(f"{stack.name}-1.0.0", "integration", name="switch")
    stack.wait_for_gate(promotion, "Binding", reasons.TOOL_NOT_INSTALLED, words=deployer.product)

    old, *unchanged = old_definitions(other)
    stack.kubectl("create", "namespace", other.namespace)
    stack.kubectl(
        "apply",
        "--server-side",
        "-f",
        "-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": [old, *unchanged]}),
    )
    wait_until_established(other.cluster.api())
    service.install(deployer)
    stack.wait_for_gate(promotion, "Binding", reasons.TOOL_TOO_OLD, words=deployer.product)
    stack.kubectl("delete", "crd", old["metadata"]["name"])

    other.install()
    other.start()
    try:
        service.create_tool_objects(deployer)
        digest = artifacts(stack.wait_for_phase(promotion, "Succeeded"))["app"]
        eventually(lambda: applied(service, other) == digest, "the other tool to report the digest")
        assert service.pods() == pods

        # The first tool would otherwise revert this.
        stack.wait_for_phase(service.release("1.1.0"), "Succeeded")
        assert is_released(service)
        assert service.running() == "1.1.0"
    finally:
        other.stop()


def is_released(service: Service) -> bool:
    """Whether Lockflight has told the site's tool to leave the component alone."""
    tool = service.site.tool
    found = service.stack.get(tool.resource, service.pin_holder[1], tool.namespace)
    return bool(found["metadata"]["annotations"][PIN_ANNOTATION] == NOT_PINNED)


def applied(service: Service, tool: DeployerTool) -> str:
    return applied_revision(service.stack.get(tool.resource, service.pin_holder[1], tool.namespace).get("status", {}))


def old_definitions(tool: DeployerTool) -> list[dict[str, Any]]:
    """Its CRDs. The first lacks what Argo CD 3.1 or Flux 2.6 added: `automated.enabled`, or the version v1."""
    files = tool.manifests(tool.cluster.tools).iterdir()
    documents = (each for file in files for each in yaml.load_all(file.read_text(), yaml.CSafeLoader))
    found = {each["spec"]["names"]["kind"]: each for each in documents if each["kind"] == "CustomResourceDefinition"}
    if tool.name == "argocd":
        (version,) = found["Application"]["spec"]["versions"]
        spec = version["schema"]["openAPIV3Schema"]["properties"]["spec"]
        del spec["properties"]["syncPolicy"]["properties"]["automated"]["properties"]["enabled"]
        return [found["Application"], found["AppProject"]]
    (version,) = found["OCIRepository"]["spec"]["versions"]
    version["name"] = "v1beta2"
    return [found["OCIRepository"], found["Kustomization"]]
