"""Tests and hooks of a chart that get a new name each time, in the risk and the difference of a change."""

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.changes.test_changed_fields import plan, running
from tests.workflow.world import IMAGE, FakeWorld

Hooks = Callable[[HelmJob, str], list[dict[str, Any]]]
USUAL = ["+1 tier Production", "+1 its rollback is untested: this release was never rolled back in a lower environment"]


def hook(kind: str, name: str, event: str, **container: Any) -> dict[str, Any]:
    pod = {"containers": [{"name": name, "image": IMAGE, **container}]}
    meta = {"name": name, "annotations": {"helm.sh/hook": event}}
    spec = pod if kind == "Pod" else {"template": {"spec": pod}}
    return {"apiVersion": "v1" if kind == "Pod" else "batch/v1", "kind": kind, "metadata": meta, "spec": spec}


async def upgraded(fake: FakeWorld, hooks: Hooks) -> dict[str, Any]:
    """The plan of a change to three replicas. ``hooks`` gets another word each time that Helm renders."""
    words = map("".join, itertools.product("klmnopqrst", repeat=5))
    deployed: dict[int, Rendered] = {}

    def render(job: HelmJob) -> Rendered:
        rendered = Rendered((*rendering(job).objects, *hooks(job, next(words))))
        # What Helm has stored stays the same.
        return deployed.setdefault(job.revision, rendered) if job.labels else rendered

    fake.helm._render = render
    await running(fake)
    await fake.change("chg-2", await fake.release("1.0.1", values={"app": {"replicaCount": 3}}), "HelmRollback")
    await fake.settle()
    return await plan(fake, "chg-2")


def fields(found: dict[str, Any]) -> list[tuple[str, str]]:
    return [(change["object"].split()[0], change.get("field", change["how"])) for change in found["changes"]]


@pytest.mark.parametrize(
    "hooks",
    [
        lambda _, word: [hook("Pod", f"app-{name}-test-{word}", "test", args=[name]) for name in ("a", "b", "c", "d")],
        lambda _, word: [hook("Pod", f"{word}-{number}", "test-success", args=[str(number)]) for number in (1, 2)],
        lambda _, word: [hook("Job", f"migrate-{word}", "pre-install,pre-upgrade")],
        lambda job, _: [hook("Job", f"migrate-{job.values['greeting']}", "pre-install,pre-upgrade")],
    ],
    ids=["tests", "random prefix", "random hook", "version in the name"],
)
async def test_a_new_name_changes_neither_risk_nor_difference(fake: FakeWorld, hooks: Hooks) -> None:
    found = await upgraded(fake, hooks)
    assert (found["risk"], found["riskReasons"]) == ("Low", USUAL)
    assert fields(found) == [("Deployment", "spec.replicas")]
    assert "objects Deployment payments-app changed;" in found["summary"]


async def test_a_changed_test_is_shown_but_does_not_count(fake: FakeWorld) -> None:
    found = await upgraded(fake, lambda job, word: [hook("Job", f"t-{word}", "test", args=[job.values["greeting"]])])
    assert found["riskReasons"] == USUAL
    assert [kind for kind, field in fields(found) if field.endswith("args[0]")] == ["Job"]


async def test_a_changed_hook_counts_as_if_its_name_were_fixed(fake: FakeWorld) -> None:
    def hooks(job: HelmJob, word: str) -> list[dict[str, Any]]:
        return [hook("Job", f"migrate-{word}", "pre-upgrade", args=[job.values["greeting"]])]

    found = await upgraded(fake, hooks)
    (reason,) = found["riskReasons"][2:]
    assert (reason.startswith("+2 data: Job migrate-"), reason.endswith(" changed")) == (True, True)
    assert [(change["old"], change["new"]) for change in found["changes"]] == [("2", "3"), ("1.0.0", "1.0.1")]


async def test_another_hook_is_a_new_workload(fake: FakeWorld) -> None:
    def hooks(job: HelmJob, word: str) -> list[dict[str, Any]]:
        name = "migrate" if job.values["greeting"] == "1.0.0" else "backup"
        return [hook("Job", f"{name}-{word}", "pre-upgrade")]

    found = await upgraded(fake, hooks)
    assert fields(found)[1:] == [("Job", "Added"), ("Job", "Removed")]
    assert any(reason.startswith("+2 new workloads: Job backup-") for reason in found["riskReasons"])


async def test_a_test_that_gets_access_to_its_node_counts(fake: FakeWorld) -> None:
    def hooks(job: HelmJob, word: str) -> list[dict[str, Any]]:
        context = {"privileged": job.values["greeting"] != "1.0.0"}
        return [hook("Pod", f"test-{word}", "test", securityContext=context)]

    assert (await upgraded(fake, hooks))["risk"] == "High"
