"""The example repository, synced by Argo CD. It moves the clock, and so has a cluster of its own."""

from contextlib import suppress
from pathlib import Path

import pytest
import yaml

from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from tests.e2e.example_repository import PEOPLE, Example
from tests.e2e.operators import start_cluster
from tests.e2e.stack import eventually
from tests.external.gitops_tools.argocd import ArgoCD
from tests.external.gitops_tools.delivery import PATIENCE
from tests.external.gitops_tools.page import Page
from tests.external.gitops_tools.repository import GitServer

KUSTOMIZE = """#!/bin/sh
[ "$1" = build ] && shift && exec kubectl kustomize "$@"
kubectl version --client | sed -n 's/Kustomize Version: //p'
"""
"""Argo CD's image has Kustomize as a program. Here, it gets the one that is built into kubectl."""


def test_argocd_takes_two_services_through_the_year_end(
    git: GitServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "kustomize").write_text(KUSTOMIZE)
    (tmp_path / "kustomize").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    repository = git.repository("example", tmp_path / "work")
    setup = Page("gitops.md", {"https://git.example/payments": repository.url}, ArgoCD.section).applied()
    with start_cluster(tmp_path, clocked=True, people=PEOPLE) as operator:
        cluster = operator.cluster
        assert isinstance(cluster, Cluster)
        tool = DEPLOYER_TOOLS["argocd"](cluster, ())
        tool.install()
        tool.start()
        argo_cd = ArgoCD(cluster)
        cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=yaml.safe_dump_all(setup))

        def sync() -> None:
            revision = repository.commit({})
            argo_cd.look("payments")
            with suppress(AssertionError):
                eventually(lambda: not argo_cd.trouble("payments", revision), f"{revision} to be synced", PATIENCE)
                return
            pytest.fail(argo_cd.trouble("payments", revision))

        Example(operator, repository.work, sync).play()
        assert argo_cd.out_of_sync("payments") == []
