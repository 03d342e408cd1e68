"""The checks of ``make test-charts`` notice what they are there for."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.on_demand.packaged.artifacts import expect_no_leak
from tests.on_demand.packaged.chart import PackagedChart, StepError
from tests.on_demand.packaged.contents import Contents
from tests.on_demand.packaged.target import Write, expect_hook_runs, sync_problem
from tests.on_demand.packaged.trials import groups_of


def hook(name: str, events: str, weight: str = "0") -> dict[str, Any]:
    annotations = {"helm.sh/hook": events, "helm.sh/hook-weight": weight}
    return {"kind": "Job", "metadata": {"name": name, "annotations": annotations}}


HOOKS = [hook("migrate", "pre-upgrade"), hook("save", "pre-upgrade, pre-rollback", "-1"), hook("warm", "post-upgrade")]


def writes(names: str) -> list[Write]:
    return [Write("services", name, by_tool=True) if name == "sync" else Write("jobs", name) for name in names.split()]


@pytest.mark.parametrize(("action", "ran"), [("upgrade", "save migrate sync warm"), ("rollback", "save sync")])
def test_hooks_in_helms_order_pass(action: str, ran: str) -> None:
    expect_hook_runs(writes(ran), action, HOOKS, [])


@pytest.mark.parametrize(
    ("action", "ran"),
    [
        ("upgrade", "save sync warm"),
        ("upgrade", "migrate save sync warm"),
        ("upgrade", "save migrate sync warm warm"),
        ("upgrade", "save sync migrate warm"),
        ("upgrade", "save migrate warm sync"),
        ("rollback", "save migrate sync"),
        ("rollback", "save newer sync"),
    ],
)
def test_a_hook_that_is_missing_repeated_or_out_of_place_fails(action: str, ran: str) -> None:
    with pytest.raises(StepError, match="hooks"):
        expect_hook_runs(writes(ran), action, HOOKS, [hook("newer", "pre-upgrade")])


@pytest.mark.parametrize(
    "obj",
    [
        hook("migrate", "pre-upgrade"),
        {"kind": "Secret", "metadata": {"name": "other"}, "stringData": {"user": "jo"}},
        {"kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"url": "db://jo:generated@db"}},
        {"kind": "ConfigMap", "metadata": {"name": "app"}, "binaryData": {"password": "Z2VuZXJhdGVk"}},
    ],
)
def test_an_artifact_with_a_hook_or_a_secret_fails(obj: dict[str, Any]) -> None:
    generated = [(("app", "password"), b"generated")]
    expect_no_leak("sha256:1", json.dumps({"kind": "Secret", "metadata": {"name": "empty"}, "data": None}), generated)
    with pytest.raises(StepError, match="artifact sha256:1 has"):
        expect_no_leak("sha256:1", json.dumps(obj), generated)


def test_a_tool_is_only_in_sync_with_the_digest_that_it_has_applied() -> None:
    synced = {"sync": {"status": "Synced", "revision": "new"}, "operationState": {"phase": "Succeeded"}}
    ready = {"conditions": [{"type": "Ready", "status": "True"}], "lastAppliedRevision": "new"}
    for obj in ({"kind": "Application", "status": synced}, {"kind": "Kustomization", "status": ready}):
        assert not sync_problem(obj, "new")
        assert sync_problem(obj, "newer")
    differs = {"sync": {"status": "OutOfSync", "revision": "new"}, "resources": [{"kind": "Service", "name": "web"}]}
    assert "Service web" in sync_problem({"kind": "Application", "status": synced | differs}, "new")


def test_charts_that_need_the_same_name_get_different_clusters() -> None:
    def needs(name: str) -> Contents:
        return Contents(PackagedChart(Path(), "app", "1.0.0"), frozenset(), frozenset({("IngressClass", name)}), [], [])

    nginx, fork, traefik = needs("nginx"), needs("nginx"), needs("traefik")
    assert groups_of([nginx, fork, traefik]) == [[nginx, traefik], [fork]]
