"""What an ApplicationSet lacks. tests/external/gitops_tools/test_application_sets.py has the real controller."""

from typing import Any

import pytest
import yaml

from lockflight.api.deployer import DeployerType, Tool
from lockflight.insight.targets.deployers.application_sets import application_sets
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from lockflight.policy.plans.values.file import merge_values
from lockflight.policy.targets.deployers.application_sets import lines_for_pins, set_fix
from lockflight.policy.targets.deployers.objects import Site

TOOL = Tool(DeployerType.ARGO_CD, "argocd", "oci://registry.example/deployments")
PLACEMENT = Placement("shop", "uat", "shop", "shop-uat", "shop-web")
SITE = Site("shop", "uat", "shop-uat", "shop-web", TOOL)
FINALIZER = {"metadata": {"finalizers": ["resources-finalizer.argocd.argoproj.io"]}}


def fix(spec: dict[str, Any], application: dict[str, Any] | None = None) -> str:
    """For the printed set and its Application, with these changes."""
    (printed,), (generated,) = application_sets([(TOOL, PLACEMENT)]), tool_objects(TOOL, PLACEMENT)
    return set_fix(SITE, merge_values(generated, application or {}), merge_values(printed, {"spec": spec}))


def ignoring(**rule: Any) -> dict[str, Any]:
    return {"ignoreApplicationDifferences": [rule]}


@pytest.mark.parametrize(
    "spec",
    [
        {},
        ignoring(jqPathExpressions=[".spec.source"]),
        ignoring(name="shop-web-uat", jsonPointers=["/spec/source"]),
        ignoring(jsonPointers=["/spec/source/targetRevision"]),
        {"syncPolicy": {"applicationsSync": "create-only"}, "preservedFields": None, **ignoring()},
        {"template": {"spec": {"project": "{{.project}}"}}},
    ],
)
def test_a_set_that_leaves_the_pin_alone_needs_nothing(spec: dict[str, Any]) -> None:
    assert fix(spec) == ""


@pytest.mark.parametrize(
    ("spec", "application", "words"),
    [
        ({"preservedFields": None}, {}, "add to its spec preservedFields: {annotations: [lockflight.dev/pin]}"),
        (ignoring(name="other", jsonPointers=["/spec/source"]), {}, "[{jsonPointers: [/spec/source]}]"),
        (ignoring(jsonPointers=["/spec/source/targetRevision"]), {"spec": {"source": {"path": "a"}}}, "/spec/source]"),
        ({"template": {"spec": {"sources": [{"path": "a"}]}}}, {}, "[/spec/sources]"),
        ({"template": {"spec": {"project": "default"}}}, {}, "[/spec/project]"),
        ({"template": {"spec": {"project": "{{.project}}"}}}, {"spec": {"project": "default"}}, "[/spec/project]"),
        ({"syncPolicy": None}, FINALIZER, "syncPolicy: {preserveResourcesOnDeletion: true}"),
        ({"template": FINALIZER}, FINALIZER, "remove resources-finalizer.argocd.argoproj.io from its template"),
        ({"strategy": {"type": "RollingSync"}}, {}, "remove spec.strategy"),
    ],
)
def test_what_a_set_lacks_is_named(spec: dict[str, Any], application: dict[str, Any], words: str) -> None:
    assert words in fix(spec, application)


def test_the_lines_for_a_shared_set_are_enough_and_only_affect_the_pinned_application() -> None:
    shared = {"template": {"metadata": None}, "preservedFields": None, "syncPolicy": None, **ignoring()}

    lines = yaml.safe_load(f"{{{fix(shared, FINALIZER).removeprefix('add to its spec ')}}}")

    assert lines["ignoreApplicationDifferences"] == [{"name": "shop-web-uat", "jsonPointers": ["/spec/source"]}]
    assert lines["preservedFields"] == {
        "annotations": ["lockflight.dev/pin", "lockflight.dev/deploys"],
        "labels": ["lockflight.dev/target"],
    }
    assert fix(shared | lines) == ""
    assert lines_for_pins({"spec": lines}, ["shop-web-uat", "b"]) == [
        "ignoreApplicationDifferences: [{name: b, jsonPointers: [/spec/source]}]"
    ]
