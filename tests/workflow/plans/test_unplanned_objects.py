"""Charts that render something else when they are applied, or when they are upgraded."""

from collections.abc import Callable
from typing import Any

import pytest

from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, FakeWorld

Object = dict[str, Any]
EVIL = "registry.example/evil:latest"
IMAGE = "registry.example/app@sha256:" + "a" * 64


def _workload(kind: str, name: str, image: str = IMAGE, **metadata: Any) -> Object:
    pod = {"spec": {"containers": [{"name": "app", "image": image}]}}
    version = "batch/v1" if kind == "Job" else "apps/v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}, "spec": {"template": pod}}


BINDING = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "everybody"}}


def _draw(fake: FakeWorld, more: Callable[[HelmJob], list[Object]]) -> None:
    """The chart of every release renders these objects, too."""
    fake.helm._render = lambda job: Rendered((*rendering(job).objects, *more(job)))


def _is_applied(job: HelmJob) -> bool:
    """What ``lookup`` finds out: plans are rendered without access to the cluster."""
    return bool(job.labels)


async def _promote(fake: FakeWorld, *versions: str) -> str:
    await fake.environment("integration", INTEGRATION)
    promotion = ""
    for version in versions:
        promotion = await fake.promote(await fake.release(version), "integration")
        await fake.settle()
    return promotion


@pytest.mark.parametrize(
    "hidden",
    [
        BINDING,
        _workload("Deployment", "more"),
        _workload("Deployment", "more", EVIL),
        _workload("Job", "before", annotations={"helm.sh/hook": "pre-upgrade"}),
    ],
)
async def test_an_object_that_is_not_in_the_plan_is_never_applied(fake: FakeWorld, hidden: Object) -> None:
    _draw(fake, lambda job: [hidden] if _is_applied(job) and job.revision > 1 else [])
    promotion = await _promote(fake, "1.0.0", "1.1.0")
    assert await fake.phase(promotion) == "RolledBack"
    name = hidden["metadata"]["name"]
    assert f"{hidden['kind']} {name} is not in the plan; nothing was changed" in await fake.succeeded_message(promotion)
    assert fake.helm.calls == [("upgrade", "payments-app")]


async def test_with_secret_values_the_message_names_only_what_the_plan_has(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"password: hunter2-hunter2"
    secret = {"kind": "Secret", "name": "db", "key": "values.yaml"}
    await fake.environment("integration", {**INTEGRATION, "valuesFrom": [secret]})

    def config(job: HelmJob) -> list[Object]:
        text = f"{job.values['password']} and more" if job.labels else "planned"
        return [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"text": text}}]

    _draw(fake, config)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    message = await fake.succeeded_message(promotion)
    assert "ConfigMap app data.text: it is not what was approved" in message
    assert "hunter2" not in message


async def test_an_object_of_the_plan_cannot_disappear(fake: FakeWorld) -> None:
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "closed"}}
    _draw(fake, lambda job: [] if _is_applied(job) and job.revision > 1 else [policy])
    promotion = await _promote(fake, "1.0.0", "1.1.0")
    assert "NetworkPolicy closed is in the plan, but" in await fake.succeeded_message(promotion)
    assert fake.helm.calls == [("upgrade", "payments-app")]


async def test_a_chart_may_render_something_else_for_an_upgrade(fake: FakeWorld) -> None:
    """With ``.Release.IsInstall``, or with ``.Release.Revision`` in the name of a Job."""

    def more(job: HelmJob) -> list[Object]:
        first = [_workload("Job", "create-db")] if job.revision == 1 else []
        return [*first, _workload("Job", f"migrate-{job.revision if _is_applied(job) else 1}")]

    _draw(fake, more)
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        promotion = await _promote(fake, version)
        assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_without_the_comparison_such_an_object_is_applied(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("lockflight.policy.plans.approved_objects.ApprovedObjects.find_difference", lambda *_: None)
    _draw(fake, lambda job: [BINDING] if _is_applied(job) and job.revision > 1 else [])
    assert await fake.phase(await _promote(fake, "1.0.0", "1.1.0")) == "Succeeded"
