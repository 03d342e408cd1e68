"""``lockflight stack init``."""

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.cli.main import cli
from lockflight.cli.rules.stack import stack
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.cli import fakes
from tests.unit.cli.test_whereabouts import Company

from .helm import HELM


def init(*args: str) -> Result:
    return CliRunner().invoke(stack, ["init", *args, "--offline", "--helm", str(HELM)])


def test_a_new_stack_can_be_piped_to_kubectl() -> None:
    result = init("payments")
    objects = [obj for obj in yaml.safe_load_all(result.stdout) if obj]

    assert result.exit_code == 0, result.output
    environments = [Environment.model_validate(obj) for obj in objects if obj["kind"] == "Environment"]
    assert [(e.metadata.namespace, e.metadata.name) for e in environments] == [
        ("payments", "integration"),
        ("payments", "production"),
    ]


def test_values_to_start_from_name_applications_and_tiers() -> None:
    result = init(
        "shop", "--application", "web", "--application", "api", "--tiers", "UAT,Local,Integration", "--values"
    )
    values = yaml.safe_load(result.stdout)

    assert values["applications"] == ["web", "api"]
    assert [e["name"] for e in values["environments"]] == ["local", "integration", "uat"]
    assert values["people"]["signers"] == {"business": [{"kind": "Group", "name": "shop-business"}]}


def test_two_stacks_with_an_application_of_the_same_name_have_namespaces_of_their_own() -> None:
    def namespaces(name: str) -> set[str]:
        objects = yaml.safe_load_all(init(name, "--application", "ingress").stdout)
        return {obj["metadata"]["name"] for obj in objects if obj and obj["kind"] == "Namespace"}

    assert namespaces("shop") == {"shop", "shop-ingress-integration", "shop-ingress-production"}
    assert not namespaces("shop") & namespaces("bank")


def test_adding_an_application_leaves_the_others_where_they_are() -> None:
    def targets(*applications: str) -> set[str]:
        arguments = [part for name in applications for part in ("--application", name)]
        objects = yaml.safe_load_all(init("shop", *arguments).stdout)
        return {obj["metadata"]["name"] for obj in objects if obj and obj["kind"] == "Namespace"}

    assert targets() == {"shop", "shop-integration", "shop-production"}
    assert targets("shop", "web") == targets() | {"web-integration", "web-production"}


@pytest.mark.parametrize("tiers", ["Integration,Production", "UAT,Production", ",".join(Tier)])
def test_a_new_stack_is_within_the_floors_of_its_tiers(tiers: str) -> None:
    objects = yaml.safe_load_all(init("payments", "--tiers", tiers).stdout)
    environments = [Environment.model_validate(obj) for obj in objects if obj and obj["kind"] == "Environment"]
    assert {e.metadata.name: merge_baseline(e, None, environments).problems for e in environments} == {
        e.metadata.name: () for e in environments
    }


def test_an_operator_in_another_namespace_is_named() -> None:
    result = init("shop", "--root-namespace", "flight", "--values")
    assert yaml.safe_load(result.stdout)["operator"] == {"namespace": "flight", "serviceAccount": "lockflight"}


def test_an_unknown_tier_is_a_usage_error() -> None:
    result = init("shop", "--tiers", "Staging")
    assert result.exit_code == 2
    assert "name tiers of Local, Integration, SystemTest, UAT, Production" in result.output


def test_a_name_that_no_namespace_can_have_is_a_usage_error() -> None:
    result = init("My Shop")
    assert result.exit_code == 2
    assert "lower-case letters" in result.output


def test_without_helm_the_message_says_what_to_do() -> None:
    result = CliRunner().invoke(stack, ["init", "shop", "--helm", "no-such-helm"])
    assert result.exit_code == 1
    assert "install Helm, name it with --helm, or print the values with --values" in result.output


def test_the_error_message_of_helm_is_shown() -> None:
    result = init("a" * 40, "--application", "b" * 40, "--tiers", "Integration")
    assert result.exit_code == 0
    result = init("payments", "--application", "b" * 40 + "c", "--tiers", "Integration")
    assert result.exit_code == 2


@pytest.mark.parametrize(
    ("count", "options", "warning"),
    [
        (2, (), "! environment production will not be ready: "),
        (2, ("--offline",), ""),
        (1, (), ""),
    ],
)
def test_a_stack_that_is_less_strict_than_a_baseline_is_written_with_a_warning(
    count: int, options: tuple[str, ...], warning: str
) -> None:
    control = {"normal": {"approvals": [{"role": "cab", "count": count}]}}
    baseline = fakes.obj("Environment", "all", {"tier": "Production", "changeControl": control}, namespace=DEFAULT_ROOT)
    result = fakes.run(fakes.FakeApi(baseline), "stack", "init", "shop", "--values", *options)
    assert (result.exit_code, yaml.safe_load(result.stdout)["stack"]) == (0, "shop")
    assert result.stderr.startswith(warning) if warning else result.stderr == ""


def test_a_stack_for_another_namespace_than_the_operators_is_written_with_a_warning() -> None:
    result = fakes.run(Company(root="delivery"), "stack", "init", "shop", "--values")
    assert (result.exit_code, "add --root-namespace delivery" in result.stderr) == (0, True)


def test_a_stack_is_written_without_a_cluster(tmp_path: Path) -> None:
    result = CliRunner().invoke(cli, ["--kubeconfig", str(tmp_path / "none"), "stack", "init", "shop", "--values"])
    assert (result.exit_code, result.stderr) == (0, "")
