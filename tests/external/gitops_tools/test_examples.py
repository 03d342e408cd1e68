"""The manual's examples for Argo CD and Flux, against their own CRDs, settings, and command line."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from tests.documents import parsed
from tests.examples import Program, Sample, is_for_gitops, rendered, samples
from tests.external.gitops_tools.argocd import configure

_SETTINGS = ("-n", "argocd", "get", "configmap", "argocd-cm", "-o", "json")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """With the manifests of both tools."""
    started = Cluster.up(tmp_path_factory.mktemp("examples"), nodes=1)
    try:
        for tool in DEPLOYER_TOOLS.values():
            started.kubectl("create", "namespace", tool.namespace)
            started.kubectl("-n", tool.namespace, "apply", "--server-side", "-f", str(tool.manifests(started.tools)))
        started.kubectl("wait", "--for=condition=Established", "crd", "--all")
        yield started
    finally:
        started.down()


def try_create(cluster: Cluster, obj: dict) -> None:
    placed = obj | {"metadata": obj["metadata"] | {"namespace": "default"}}
    cluster.kubectl("create", "--dry-run=server", "--validate=strict", "-f", "-", stdin=json.dumps(placed))


def argocd(cluster: Cluster, *arguments: str | Path) -> str:
    """These commands read only the files that they are given."""
    command = [cluster.tools.parent / "gitops/argocd", "admin", "settings", *arguments]
    done = subprocess.run(command, env=cluster.env_for("admin"), capture_output=True, text=True, check=False)
    return (done.stdout or done.stderr).strip()


@pytest.mark.parametrize("sample", samples(Program.GITOPS_CRDS), ids=str)
def test_the_tools_own_crds_accept_an_example(cluster: Cluster, sample: Sample) -> None:
    try_create(cluster, *sample.readings)


def test_they_accept_what_the_stacks_chart_makes_of_the_examples(cluster: Cluster) -> None:
    values = (each.content for each in samples(Program.HELM) if "lockflight-stack" in each.readings)
    objects = [obj for each in values for obj in rendered("lockflight-stack", each) if is_for_gitops(obj)]
    assert objects
    for obj in objects:
        try_create(cluster, obj)


def test_argo_cd_keeps_its_own_settings(cluster: Cluster, tmp_path: Path) -> None:
    before = json.loads(cluster.kubectl(*_SETTINGS))
    configure(cluster)
    after = json.loads(cluster.kubectl(*_SETTINGS))
    (tmp_path / "argocd-cm.json").write_text(json.dumps(after))

    (own,), (now,) = (parsed(each["data"].pop("resource.exclusions")) for each in (before, after))
    assert now == own + [entry for each in samples(Program.ARGO_CD_EXCLUSIONS) for entry in each.content]
    assert after["metadata"]["labels"] == before["metadata"]["labels"]
    assert after["data"].items() > (before["data"] | {"application.sync.impersonation.enabled": "true"}).items()
    report = argocd(cluster, "validate", "--argocd-cm-path", tmp_path / "argocd-cm.json")
    assert ("✅ resource-overrides" in report, "❌" in report) == (True, False), report


@pytest.mark.parametrize("sample", samples(Program.ARGO_CD_RIGHTS), ids=str)
def test_argo_cd_denies_what_the_rules_name(cluster: Cluster, sample: Sample, tmp_path: Path) -> None:
    (policy := tmp_path / "policy.csv").write_text(sample.content)

    def answers(project: str) -> set[str]:
        actions = ("update/apps/Deployment/shop/web", "delete//Pod/shop/web", "action/apps/Deployment/restart")
        requests = [*((each, "applications", f"{project}/web") for each in actions), ("update", "projects", project)]
        return {argocd(cluster, "rbac", "can", "role:admin", *each, "--policy-file", policy) for each in requests}

    assert (answers("lockflight-deployer-shop-production"), answers("default")) == ({"No"}, {"Yes"})
