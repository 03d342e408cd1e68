"""``lockflight stack rights``, and what the chart lockflight-stack makes of its output."""

import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from lockflight.api.environment import Environment
from lockflight.cli.rules.stack import stack

from .helm import HELM, ROOT, ChartError, find, names, rights, template

CHART = str(ROOT / "tests/data/charts/addon")
RBAC = "rbac.authorization.k8s.io"


def run(*args: str) -> Result:
    offline = ["--offline"] if args[0] == "init" else []
    return CliRunner().invoke(stack, [*args, *offline, "--helm", str(HELM)])


@cache
def printed(*args: str) -> dict[str, Any]:
    result = run(*args)
    assert result.exit_code == 0, result.output
    values: dict[str, Any] = yaml.safe_load(result.stdout)
    return values


def edge() -> dict[str, Any]:
    return printed("init", "edge", "--values")


def needs() -> dict[str, Any]:
    return printed("rights", CHART, "--stack", "edge")


def needs_of(values: dict[str, Any], environment: str) -> Any:
    (entry,) = values["needs"].values()
    return entry["environments"][environment]


def saved(file: Path, values: dict[str, Any]) -> str:
    file.write_text(yaml.safe_dump(values))
    return str(file)


def test_the_output_adds_to_the_environments_of_the_stack() -> None:
    objects = template("lockflight-stack", edge() | needs())
    production = Environment.model_validate(find(objects, "Environment", "production"))
    assert production.spec.change_control is not None
    assert production.cluster_resources == (f"clusterrolebindings.{RBAC}", f"clusterroles.{RBAC}")
    assert production.wildcard_roles == ("ClusterRole/edge-production-edge-app", "Role/setup-role")
    assert [(further.name, further.resources) for further in production.further_namespaces] == [
        ("kube-system", (f"rolebindings.{RBAC}", f"roles.{RBAC}", "services"))
    ]
    account = {"kind": "ServiceAccount", "name": "controller", "namespace": "edge-integration"}
    assert [entry.dump() for entry in production.spec.access or ()] == [
        {"level": "View", "purpose": "Operations", "subjects": [account]}
    ]
    annotations = find(objects, "Namespace", "edge-production")["metadata"]["annotations"]
    assert annotations["lockflight.dev/guard-writers"].splitlines() == [
        "serviceaccount:edge-production:controller create,update,delete configmaps,secrets",
        "serviceaccount:edge-production:setup create,update,delete secrets",
    ]


def test_the_deployer_gets_real_names_no_wildcard_and_only_the_kinds_that_it_needs_in_kube_system() -> None:
    objects = template("lockflight-stack", edge() | needs())
    own = rights(find(objects, "Role", "lockflight-deployer", "edge-production"))
    shared = rights(find(objects, "ClusterRole", "lockflight-deployer-edge-production"))
    further = rights(find(objects, "Role", "lockflight-deployer-edge-production", "kube-system"))
    assert ("coordination.k8s.io", "leases", "edge-app", "update") in own
    assert (RBAC, "clusterroles", "edge-production-edge-app", "escalate") in shared
    assert (RBAC, "roles", "extension-apiserver-authentication-reader", "bind") in further
    assert {resource for _, resource, _, _ in further} == {
        "furtherresources",
        "leases",
        "rolebindings",
        "roles",
        "services",
    }
    assert not any("*" in right for right in own | shared | further)
    assert "kube-system" not in names(objects, "Namespace")


def test_answers_add_up_and_each_deployer_gets_only_those_of_its_application(tmp_path: Path) -> None:
    values = {**edge(), "applications": ["edge", "other"]}
    values["environments"] = [
        {
            "name": "production",
            "tier": "Production",
            "spec": {"target": {"clusterResources": ["priorityclasses.scheduling.k8s.io"]}},
        }
    ]
    file = saved(tmp_path / "stack.yaml", values)
    arguments = ("rights", CHART, "--stack-values", file, "--application", "edge")
    first, second = printed(*arguments, "--component", "dns"), printed(*arguments, "--release-name", "old")
    objects = template("lockflight-stack", {**values, "needs": first["needs"] | second["needs"]})
    target = find(objects, "Environment", "production")["spec"]["target"]
    assert target["clusterResources"][0] == "priorityclasses.scheduling.k8s.io"
    assert {"ClusterRole/edge-production-edge-dns", "ClusterRole/edge-production-old"} < set(target["wildcardRoles"])
    assert len(target["furtherNamespaces"]) == 1
    other = rights(find(objects, "ClusterRole", "lockflight-deployer-other-production"))
    assert {resource for _, resource, _, _ in other} == {"clusterresources", "priorityclasses"}


def test_a_packaged_chart_is_rendered_with_the_namespace_and_values_of_each_environment(tmp_path: Path) -> None:
    chart = tmp_path / "roles"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: roles, version: v1.0.0}")
    (chart / "templates/role.yaml").write_text(
        f"apiVersion: {RBAC}/v1\nkind: Role\nmetadata:\n  name: a\nrules:\n"
        "- apiGroups: ['']\n  resources: [endpoints]\n  verbs: [get]\n"
        "  resourceNames: ['{{ .Release.Namespace }}-{{ .Values.a }}-{{ .Values.b }}-{{ .Values.c }}']\n"
    )
    subprocess.run([HELM, "package", chart, "-d", tmp_path], check=True, capture_output=True)
    spec = {"target": {"namespace": "{application}-live", "cluster": "eu"}, "values": {"c": "environment"}}
    environments = [{"name": "test", "tier": "Integration"}, {"name": "production", "tier": "Production", "spec": spec}]
    values = printed(
        *("rights", str(tmp_path / "roles-v1.0.0.tgz")),
        *("--stack-values", saved(tmp_path / "stack.yaml", {"stack": "edge", "environments": environments})),
        *("--values", saved(tmp_path / "all.yaml", dict.fromkeys("abc", "all"))),
        *("--env-values", "production=" + saved(tmp_path / "own.yaml", dict.fromkeys("bc", "own"))),
    )
    assert needs_of(values, "test")["rules"][0]["resourceNames"] == ["edge-test-all-all-all"]
    assert needs_of(values, "production")["rules"][0]["resourceNames"] == ["edge-live-all-own-environment"]


def test_objects_that_depend_on_the_cluster_or_on_an_upgrade_count(tmp_path: Path) -> None:
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: careful, version: 1.0.0}")
    conditions = {
        "networking.k8s.io/v1/IngressClass": '.Capabilities.APIVersions.Has "networking.k8s.io/v1/IngressClass"',
        "example.org/v1/Monitor": '.Capabilities.APIVersions.Has "example.org/v1"',
        "v1/Endpoints": ".Release.IsUpgrade",
    }
    for api, condition in conditions.items():
        version, _, kind = api.rpartition("/")
        obj = yaml.safe_dump({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}})
        (tmp_path / f"templates/{kind}.yaml").write_text(f"{{{{ if {condition} }}}}\n{obj}{{{{ end }}}}")
    found = needs_of(
        printed("rights", str(tmp_path), "--stack", "edge", "--api-versions", "example.org/v1"), "production"
    )
    assert found["clusterResources"] == ["ingressclasses.networking.k8s.io"]
    assert [rule["resources"] for rule in found["rules"]] == [["endpoints"], ["monitors"]]


def test_environments_in_clusters_of_their_own_need_no_access(tmp_path: Path) -> None:
    production = {"name": "production", "tier": "Production", "spec": {"target": {"cluster": "eu"}}}
    values = {"stack": "edge", "environments": [{"name": "test", "tier": "Integration"}, production]}
    found = printed("rights", CHART, "--stack-values", saved(tmp_path / "stack.yaml", values))
    assert "access" not in needs_of(found, "production")


def test_without_a_stack_it_prints_rules_that_fit_every_name_and_says_what_is_missing() -> None:
    result = run("rights", CHART)
    values = yaml.safe_load(result.stdout)
    assert {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "update"]} in (
        values["deployer"]["extraRules"]
    )
    assert "further namespaces (kube-system); roles with wildcards; writers for the guard" in result.stderr
    assert find(template("lockflight-stack", edge() | values), "Role", "lockflight-deployer", "edge-production")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ((CHART, "--application", "edge"), "add --stack-values FILE"),
        ((CHART, "--stack", "edge", "--env-values", "prod=x.yaml"), "has the environments integration, production"),
        ((CHART, "--stack-values", f"{CHART}/values.yaml"), "Name the values of the chart lockflight-stack"),
        (("missing-1.0.0.tgz", "--stack", "edge"), "missing-1.0.0.tgz does not exist"),
    ],
)
def test_a_mistake_is_named(arguments: tuple[str, ...], words: str) -> None:
    result = run("rights", *arguments)
    assert (result.exit_code != 0, result.stdout) == (True, "")
    assert words in result.stderr


def _further(name: str) -> dict[str, Any]:
    return {"furtherNamespaces": [{"name": name, "resources": ["services"]}]}


def _binds(*role_names: str) -> dict[str, Any]:
    rule = {"apiGroups": [RBAC], "resources": ["clusterroles"], "resourceNames": list(role_names), "verbs": ["bind"]}
    return {"clusterRules": [rule]}


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        (_further("lockflight-system"), "belongs to Lockflight"),
        (_further("edge"), "belongs to stack edge"),
        (_further("edge-production"), "belongs to stack edge"),
        ({"wildcardRoles": ["Role/lockflight-deployer"]}, "names that begin with lockflight are reserved"),
        ({"rules": [{"apiGroups": [""], "resources": ["*"], "verbs": ["get"]}]}, "the deployer gets no wildcards"),
        (_binds(), "verbs has 'bind'"),
        (_binds("view", "cluster-admin"), "verbs has 'bind'"),
        (_binds("lockflight-approver"), "verbs has 'bind'"),
    ],
)
def test_the_chart_refuses_what_no_stack_may_get(entry: dict[str, Any], words: str) -> None:
    with pytest.raises(ChartError, match=words):
        template(
            "lockflight-stack",
            {**edge(), "needs": {"a": {"application": "edge", "environments": {"integration": entry}}}},
        )


def test_the_chart_refuses_the_answer_for_another_stack() -> None:
    with pytest.raises(ChartError, match="is for application edge, which the stack does not have"):
        template("lockflight-stack", printed("init", "shop", "--values") | needs())


def test_the_rights_suffice_for_what_only_one_cluster_turns_on(tmp_path: Path) -> None:
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: edge, version: 1.0.0}")
    reader = f"{{apiVersion: {RBAC}/v1, kind: ClusterRole, metadata: {{name: reader}}, rules: []}}"
    (tmp_path / "chart/templates/role.yaml").write_text(f"{{{{ if .Values.reads }}}}\n{reader}\n{{{{ end }}}}")
    spec = {"target": {"clusters": ["eu", "us"]}, "clusters": {"eu": {"values": {"reads": True}}}}
    values = edge() | {"environments": [{"name": "uat", "tier": "UAT", "spec": spec}]}
    found = printed("rights", str(tmp_path / "chart"), "--stack-values", saved(tmp_path / "edge.yaml", values))
    assert needs_of(found, "uat")["clusterResources"] == [f"clusterroles.{RBAC}"]
