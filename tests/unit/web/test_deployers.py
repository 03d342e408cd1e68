"""Pages, commands, and records name the object of Argo CD or Flux, and the artifact."""

from tests.unit.web.conftest import BASE
from tests.unit.web.test_measurements import UAT, bank_with, command

DIGEST = "sha256:" + "c" * 64
TOOL = {"type": "ArgoCD", "namespace": "argocd", "name": "web", "repository": "oci://r.example/d", "artifact": DIGEST}
COMPONENTS = [{"name": "app", "helmRelease": "payments-app", "state": "Deployed", "tool": TOOL}]


async def test_the_page_of_a_promotion_links_to_the_tools_object(api, opened):
    promotion, environment = api.get("Promotion", "payments", UAT), api.get("Environment", "payments", "uat")
    promotion["status"]["components"] = COMPONENTS
    url = "https://argocd.example/applications/{namespace}/{name}"
    environment["spec"]["deployer"] = {"type": "ArgoCD", "repository": TOOL["repository"], "url": url}
    api.put(promotion)
    api.put(environment)

    page = await (await (await opened("alice")).get(f"{BASE}/promotions/payments/{UAT}")).text()

    assert 'href="https://argocd.example/applications/argocd/web"' in page
    assert DIGEST in page


def test_commands_and_records_name_the_object_and_the_artifact():
    objects = bank_with(components=COMPONENTS)
    for arguments in (("why", UAT, "--all"), ("report", "release", "payments-2.4.1", "--format", "md")):
        text = " ".join(command(objects, *arguments).split())
        assert ("Argo CD Application argocd/web" in text, DIGEST in text) == (True, True)
