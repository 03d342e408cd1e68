"""``doctor`` and ``adopt`` beside an ApplicationSet, Argo CD's operator, and a central Argo CD."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from lockflight.builders.adoption.build import Builder, Built
from lockflight.builders.adoption.draft import Draft, DraftedComponent, Goal
from lockflight.cli.app import App
from lockflight.cli.main import cli
from lockflight.cli.targets.adoption.command import _tool_objects
from lockflight.insight.doctor.installations import installation_findings
from lockflight.insight.doctor.survey import ToolTarget
from lockflight.insight.targets.deployers.application_sets import application_sets
from lockflight.insight.targets.deployers.objects import tool_objects
from lockflight.policy.targets.deployers.argocd import APPLICATION
from tests.unit.charts.helm import HELM
from tests.unit.cli.test_adopt_tools import PROJECT
from tests.unit.cli.test_doctor import Cluster, may
from tests.unit.policy.targets.test_application_sets import PLACEMENT, TOOL

CONTROLLER = {"kind": "ServiceAccount", "name": "team-argocd-application-controller", "namespace": "argocd"}
OLD_APPLICATION = """
kind: Application
metadata:
  name: shop
  namespace: apps
  labels: {team: shop, app.kubernetes.io/instance: parent}
  annotations: {notifications.argoproj.io/subscribe.slack: shop, argocd.argoproj.io/tracking-id: "parent:x"}
  ownerReferences: [{kind: ApplicationSet, name: all}]
spec: {project: team, destination: {name: prod-eu, namespace: live}}
status:
  controllerNamespace: argocd
  sync: {status: Synced, revision: 1.4.2, comparedTo: {source: {repoURL: registry.example/charts, chart: shop}}}
"""


def findings(*, sets: Any = (), applications: Any = (), rbac: Any = (), tool: Any = TOOL) -> str:
    place = {"stack": "shop", "environment": "uat", "namespace": "shop-uat", "applications": (), "tool": tool}
    target = ToolTarget(
        **place, is_installed=True, is_recent=True, objects={APPLICATION: applications}, missing_rights=()
    )
    found = installation_findings(SimpleNamespace(application_sets=sets, rbac=rbac), target)
    return "\n".join(f"{each.level}: {each.message}; {each.fix}" for each in found)


def test_doctor_names_what_an_application_set_lacks_or_was_refused() -> None:
    (application_set,), (application,) = application_sets([(TOOL, PLACEMENT)]), tool_objects(TOOL, PLACEMENT)
    application["metadata"]["ownerReferences"] = [{"kind": "ApplicationSet", "name": "shop-uat"}]
    given = {"sets": [application_set], "applications": [application]}
    assert findings(**given) == ""

    del application_set["spec"]["syncPolicy"]["applicationsSync"]
    assert "add to its spec syncPolicy: {applicationsSync: create-update}" in findings(**given)
    error = {"type": "ErrorOccurred", "status": "True", "message": '"shop-web-uat" is forbidden'}
    application_set["status"] = {"conditions": [error]}
    assert "ApplicationSet argocd/shop-uat is in error" in findings(**given)
    del application_set["spec"]["preservedFields"]
    assert "add to its spec preservedFields: {annotations: [lockflight.dev/pin]}" in findings(**given)


@pytest.mark.parametrize(("managed", "is_found"), [([], True), (["shop-uat"], False), ([None], False)])
def test_doctor_finds_a_target_that_a_namespace_scoped_instance_does_not_manage(
    managed: Any, *, is_found: bool
) -> None:
    rbac = [{"kind": "ClusterRole", "metadata": {"name": "r"}, "rules": [may("list", "pods")]}]
    for namespace in ("argocd", *managed):
        binding = {"roleRef": {"kind": "ClusterRole", "name": "r"}, "subjects": [CONTROLLER]}
        metadata = {"name": CONTROLLER["name"], "namespace": namespace}
        rbac.append({"kind": "RoleBinding" if namespace else "ClusterRoleBinding", "metadata": metadata, **binding})
    assert ("argoCD.namespaceScoped" in findings(rbac=rbac)) == is_found
    assert findings(rbac=rbac, tool=replace(TOOL, runs_in="eu")) == ""


@pytest.mark.parametrize(("helm_release", "name"), [("shop-web", "shop-web-live"), ("redis", "redis-shop-live")])
def test_the_objects_that_adopt_drafts_have_other_names_than_those_of_another_application(
    helm_release: str, name: str
) -> None:
    draft = Draft([], "shop-live", [DraftedComponent("app", helm_release, {}, {}, [])], [])
    (application,) = _tool_objects(draft, Goal("shop", "shop", "uat", "0.0.1", TOOL.type), TOOL, plain_http=False)
    assert application["metadata"]["name"] == name


def test_adopt_keeps_a_central_argo_cd_and_the_view_of_the_team(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, root = Cluster(), "/apis/argoproj.io/v1alpha1/namespaces"
    cluster.paths |= {
        "/apis": {"groups": [{"name": "argoproj.io", "versions": [{"groupVersion": "argoproj.io/v1alpha1"}]}]},
        f"{root}/apps/applications/shop": yaml.safe_load(OLD_APPLICATION),
        f"{root}/apps/applicationsets/all": {
            "kind": "ApplicationSet",
            "metadata": {"name": "all", "namespace": "apps"},
        },
        f"{root}/argocd/appprojects/team": yaml.safe_load(PROJECT),
    }
    objects = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}]
    monkeypatch.setattr(Builder, "build", lambda _, part, __: Built(part, objects, part.source))
    command = ["-n", "shop", "adopt", "apps", "--from=application/shop", "--env=uat", "--tier=UAT"]
    command += [f"--repository={TOOL.repository}", f"--output-dir={tmp_path}", f"--helm={HELM}"]

    assert "give --cluster NAME" in CliRunner().invoke(cli, command, obj=App(server=cluster)).output
    result = CliRunner().invoke(cli, [*command, "--cluster=eu"], obj=App(server=cluster), catch_exceptions=False)

    assert result.exit_code == 0, result.output
    written = {file.name: list(filter(None, yaml.safe_load_all(file.read_text()))) for file in tmp_path.glob("*.yaml")}
    (application,), (project,) = (
        written["tool-objects.yaml"],
        (o for o in written["stack.yaml"] if o["kind"] == "AppProject"),
    )
    assert (application["spec"]["project"], application["spec"]["destination"]["name"]) == (
        project["metadata"]["name"],
        "prod-eu",
    )
    assert (project["metadata"]["namespace"], project["spec"]["sourceNamespaces"]) == ("argocd", ["apps"])
    assert [role["name"] for role in project["spec"]["roles"]] == ["owner"]
    assert ("team" in application["metadata"]["labels"], "parent" in str(application)) == (True, False)
    assert [obj["metadata"]["name"] for obj in written["stack-in-cluster.yaml"] if obj["kind"] == "Namespace"] == [
        "live"
    ]
    assert "[{name: shop-live.eu, jsonPointers: [/spec/source]}]" in " ".join(result.stdout.replace("#", "").split())
