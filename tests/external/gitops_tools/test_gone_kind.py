"""An add-on was retired with its CRD, while Flux still has one of its objects in the inventory."""

import re
import subprocess
from pathlib import Path

import pytest

from lockflight.devcluster.crds import wait_until_established
from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.site import Site

_DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: scrapes.retired.example}
spec:
  group: retired.example
  scope: Namespaced
  names: {plural: scrapes, kind: Scrape}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
_VERBS = ["get", "list", "watch", "create", "update", "patch", "delete"]
_RIGHTS = {"deployer": {"extraRules": [{"apiGroups": ["retired.example"], "resources": ["scrapes"], "verbs": _VERBS}]}}
_DELETES_THE_ENTRY = "sed -i.old -e '/- id: .*_Scrape$/{N;d;}'"


def _add_scrape(chart: Path) -> None:
    (chart / "templates/scrape.yaml").write_text("apiVersion: retired.example/v1\nkind: Scrape\nmetadata: {name: web}")


@pytest.mark.parametrize("site", ["flux"], indirect=True)
def test_the_command_in_the_message_lets_the_next_promotion_through(site: Site, stack: Stack) -> None:
    service, cluster = Service(site, stack), site.cluster
    cluster.kubectl("create", "-f", "-", stdin=_DEFINITION)
    wait_until_established(cluster.api())
    spec = {"promotesFrom": [], "deployer": {"type": service.type.value, "repository": service.repository}}
    stack.install([{"name": "integration", "tier": "Integration", "spec": spec}], values=_RIGHTS)
    service.create_tool_objects(service.type)
    assert service.end_of(service.release("1.0.0", _add_scrape)) == "Succeeded"
    cluster.kubectl("delete", "-f", "-", stdin=_DEFINITION)

    failed = service.release("1.1.0")
    assert (service.end_of(failed), service.running()) == ("Failed", "1.0.0")
    (command,) = set(re.findall(r"kubectl -n \S+ edit .*? --subresource=status", service.why(failed)))
    editor = {"KUBE_EDITOR": _DELETES_THE_ENTRY, "SHELL": "/bin/sh", "TMPDIR": str(stack.folder)}
    subprocess.run(command.split(), env={**cluster.env_for("admin"), **editor}, check=True)

    again = stack.promote(f"{stack.name}-1.1.0", "integration", name="again")
    assert (service.end_of(again), service.running()) == ("Succeeded", "1.1.0")
