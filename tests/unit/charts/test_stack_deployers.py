"""``lockflight stack init --deployer`` and ``stack tool-objects``."""

import json
import re
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from lockflight.api.deployer import DEFAULT_NAMESPACES, Tool
from lockflight.cli.rules.stack import stack
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from tests.documents import ROOT

from .helm import find, names, template
from .test_stack_rights import run, saved

REPOSITORY = ("--repository", "oci://registry.example/deployments")


def test_a_new_stack_has_the_tools_objects_for_each_component() -> None:
    result = run("init", "shop", "--deployer", "argocd", *REPOSITORY, "--component", "web", "--component", "db=pg")
    objects = [obj for obj in yaml.safe_load_all(result.stdout) if obj]

    assert find(objects, "Environment", "production")["spec"]["deployer"]["type"] == "ArgoCD"
    assert {
        obj["metadata"]["name"]: (obj["metadata"]["annotations"]["lockflight.dev/deploys"], obj["spec"]["project"])
        for obj in objects
        if obj["kind"] == "Application"
    } == {
        f"{name}-{env}": (f"shop/{env}/{name}", f"lockflight-deployer-shop-{env}")
        for name in ("shop-web", "pg")
        for env in ("integration", "production")
    }


def test_objects_for_a_new_component_follow_the_deployer_of_the_cluster(tmp_path: Path) -> None:
    flux = {"name": "us", "type": "Flux", "repository": REPOSITORY[1], "namespace": "flux"}
    spec = {
        "target": {"clusters": ["eu", "us"], "namespace": "n" * 63},
        "deployer": {"type": "Helm", "clusters": [flux]},
    }
    values = {"stack": "shop", "environments": [{"name": "production", "tier": "Production", "spec": spec}]}
    command = ["tool-objects", "--stack-values", saved(tmp_path / "stack.yaml", values), "--plain-http"]

    source, kustomization = yaml.safe_load_all(CliRunner().invoke(stack, [*command, "--cluster=us"]).stdout)

    assert (source["spec"]["insecure"], source["metadata"]["namespace"]) == (True, "flux")
    assert kustomization["spec"]["sourceRef"]["name"] == source["metadata"]["name"]
    assert (kustomization["spec"]["suspend"], len(kustomization["metadata"]["name"])) == (True, 63)
    assert "neither Argo CD nor Flux" in CliRunner().invoke(stack, [*command, "--cluster=eu"]).stderr


def test_the_examples_of_the_reference_are_what_the_command_prints() -> None:
    """Git can apply those again after a pin."""
    page = (ROOT / "docs/deployers.md").read_text(encoding="utf-8")
    shown = [obj for text in re.findall(r"```yaml\n(.*?)```", page, re.DOTALL) for obj in yaml.safe_load_all(text)]
    placement = Placement("retail", "production", "shop", "shop-production", "shop-web")
    for deployer, namespace in DEFAULT_NAMESPACES.items():
        for obj in tool_objects(Tool(deployer, namespace, "oci://registry.example.com/deployments"), placement):
            assert obj in shown


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (("--deployer", "flux"), "give --repository"),
        (REPOSITORY, "only for --deployer"),
        (("--deployer", "flux", "--repository", "oci://jo:hunter2@registry.example/a"), "without a login"),
        (("--deployer", "flux", *REPOSITORY, "--component", "Web"), "lower-case"),
    ],
)
def test_incomplete_options_are_refused(options: tuple[str, ...], words: str) -> None:
    result = run("init", "shop", *options)
    assert (result.exit_code, words in result.stderr, "hunter2" in result.output) == (2, True, False)


def printed_objects(folder: Path, deployer: dict[str, Any], *options: str) -> list[dict[str, Any]]:
    deployer = {"type": "ArgoCD", "repository": REPOSITORY[1], **deployer}
    spec = {"target": {"clusters": ["eu", "us"]}, "deployer": deployer}
    values = {"stack": "shop", "environments": [{"name": "production", "tier": "Production", "spec": spec}]}
    command = ["tool-objects", "--stack-values", saved(folder / "stack.yaml", values), "--component=web"]
    return list(yaml.safe_load_all(CliRunner().invoke(stack, [*command, "--component=db", *options]).stdout))


def generated(application_set: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """What its controller generates if Argo CD knows all clusters."""
    (generator,) = application_set["spec"]["generators"]
    clusters = generator["selector"]["matchExpressions"][0]["values"] if "matrix" in generator else [""]
    elements = generator.get("matrix", {"generators": [generator]})["generators"][-1]["list"]["elements"]
    for cluster, element in product(clusters, elements):
        text = json.dumps(application_set["spec"]["template"])
        for key, value in {**element, "name": cluster}.items():
            text = text.replace(f"{{{{.{key}}}}}", value)
        yield json.loads(text)


@pytest.mark.parametrize(
    ("deployer", "cluster", "names"),
    [
        ({}, "eu", ["shop-production"]),
        ({"runsIn": "hub"}, "", ["shop-production-clusters"]),
        ({"runsIn": "eu"}, "eu", ["shop-production", "shop-production-clusters"]),
        (
            {"runsIn": "hub", "destination": "https://{cluster}.example"},
            "",
            ["shop-production.eu", "shop-production.us"],
        ),
    ],
)
def test_application_sets_generate_the_same_applications(
    tmp_path: Path, deployer: dict[str, Any], cluster: str, names: list[str]
) -> None:
    applications = printed_objects(tmp_path, deployer, f"--cluster={cluster}")
    sets = printed_objects(tmp_path, deployer, f"--cluster={cluster}", "--application-set")

    assert [each["metadata"]["name"] for each in sets] == names
    for each in applications:
        del each["apiVersion"], each["kind"], each["metadata"]["namespace"]
    assert [application for each in sets for application in generated(each)] == applications
    assert len(applications) == (4 if deployer else 2)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (["--deployer=flux", "--runs-in=hub"], "--runs-in is only for --deployer argocd"),
        (["--deployer=flux", "--namespace-scoped"], "--namespace-scoped is only for --deployer argocd"),
        (["--deployer=argocd", "--destination=eu"], "add --runs-in hub"),
        (["--deployer=argocd", "--runs-in=EU"], "--runs-in 'EU' is neither"),
        (["--deployer=argocd", "--control-plane-namespace=A"], "--control-plane-namespace 'A' is not"),
    ],
)
def test_settings_of_argo_cd_that_cannot_work_name_their_option(options: list[str], words: str) -> None:
    assert words in CliRunner().invoke(stack, ["init", "shop", "--offline", *REPOSITORY, *options]).output


def test_a_new_stack_has_its_applications_outside_of_argo_cds_namespace() -> None:
    options = ("--deployer=argocd", "--tool-namespace=team", "--control-plane-namespace=cd", "--runs-in=hub")
    objects = [obj for obj in yaml.safe_load_all(run("init", "shop", *REPOSITORY, *options).stdout) if obj]

    application = find(objects, "Application", "shop-app-production", "team")
    project = find(objects, "AppProject", application["spec"]["project"], "cd")["spec"]
    assert (project["destinations"], project["sourceNamespaces"]) == ([application["spec"]["destination"]], ["team"])


def test_the_advice_for_an_argo_cd_in_another_cluster_completes_the_stack(tmp_path: Path) -> None:
    command = ("init", "shop", *REPOSITORY, "--deployer=argocd", "--runs-in=tools", "--destination=main")
    result = run(*command)
    in_hub = [obj for obj in yaml.safe_load_all(result.stdout) if obj]
    assert "install the chart lockflight-stack in tools" in result.stderr
    assert not [*names(in_hub, "Application"), *names(in_hub, "AppProject")]

    values = tmp_path / "values.yaml"
    values.write_text(run(*command, "--values").stdout)
    there = template("lockflight-stack", yaml.safe_load(values.read_text()) | {"cluster": "tools"})
    printed = CliRunner().invoke(stack, ["tool-objects", f"--stack-values={values}", "--cluster=tools"]).stdout
    application = find(list(yaml.safe_load_all(printed)), "Application", "shop-app-production.hub", "argocd")
    project = find(there, "AppProject", application["spec"]["project"], "argocd")["spec"]
    assert project["destinations"] == [application["spec"]["destination"]]
    assert application["spec"]["destination"] == {"name": "main", "namespace": "shop-production"}
    namespace, name = project["destinationServiceAccounts"][0]["defaultServiceAccount"].split(":")
    subjects = find(in_hub, "RoleBinding", "lockflight-deployer", "shop-production")["subjects"]
    assert {"kind": "ServiceAccount", "name": name, "namespace": namespace} in subjects
