"""Hooks, Secrets, and values from Secrets with Argo CD as the deployer. tests/external/gitops_tools has the real
tools."""

import asyncio
import base64
import hashlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.fakes.tools import unpacked
from tests.workflow.faults import Killed, Strike
from tests.workflow.plans.test_unplanned_objects import _draw, _is_applied, _workload
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld, world
from tests.workflow.targets.test_drift import drift, look
from tests.workflow.world import INTEGRATION

__all__ = ["world"]

SECRET = Ref("v1", "Secret", "db")


def hook(name: str, events: str, key: str = "helm.sh/hook") -> dict[str, Any]:
    return dict(_workload("Job", name, annotations={key: events}))


def secret(password: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": password}}


def whole_chart(job: HelmJob) -> list[Any]:
    return [
        secret(f"password of {job.values['greeting']}"),
        hook("migrate", "pre-install,pre-upgrade"),
        hook("warm-up", "PostSync", "argocd.argoproj.io/hook"),
        hook("undo", "pre-rollback"),
    ]


def steps(world: ToolWorld) -> list[str]:
    return [call for call in world.faults.calls if " " not in call]


def pushed(world: ToolWorld) -> str:
    return str([unpacked(artifact) for artifact in world.tools.registry.values()])


def password(world: ToolWorld) -> str:
    return str(world.tools.own[TARGET][SECRET]["stringData"]["password"])


async def with_secret_values(world: ToolWorld, change: Callable[[Any, str], object]) -> str:
    """Deploy a chart that has the value in a Secret, and does something with it in its Deployment."""

    def render(job: HelmJob) -> Rendered:
        (deployment,) = rendering(job).objects
        change(deployment, job.values["password"])
        return Rendered((deployment, secret(job.values["password"])))

    world.helm._render = render
    world.cluster.configs["Secret", world.stack, "db", "values.yaml"] = b"password: hunter2"
    source = {"kind": "Secret", "name": "db"}
    spec = {**INTEGRATION, "deployer": ARGO_CD, "valuesFrom": [source], "drift": {"mode": "Correct"}}
    await world.environment("integration", spec)
    return await world.deploy("1.0.0")


def annotate(name: str, encode: Callable[[str], str]) -> Callable[[Any, str], object]:
    return lambda deployment, value: deployment["metadata"]["annotations"].update({name: encode(value)})


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


async def test_hooks_and_secrets_are_applied_in_helms_order_and_never_pushed(world: ToolWorld) -> None:
    _draw(world, whole_chart)
    sealed = []

    async def note() -> None:
        sealed.extend(record.spec.facts["tool"]["artifact"] for record in world.records(AuditAction.PREPARED))

    world.faults.meanwhile["push"] = note
    assert await world.phase(await world.deploy("1.0.0")) == "Succeeded"
    assert steps(world) == ["push", "record", "pre-install", "apply", "pin", "post-install", "end"]
    assert sealed == [world.tools.pinned(TARGET)]
    assert await world.phase(await world.deploy("1.1.0")) == "Succeeded"
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await world.phase("back"), password(world)) == ("Succeeded", "password of 1.0.0")
    assert world.tools.hooks == [
        *("pre-install migrate", "post-install warm-up", "pre-upgrade migrate", "post-upgrade warm-up"),
        "pre-rollback undo",
    ]
    assert world.tools.synced[0] == world.tools.synced[2]
    assert not any(word in pushed(world) for word in ("password", "Job"))


async def test_a_failed_pre_hook_pins_nothing_and_leaves_the_secret_alone(world: ToolWorld) -> None:
    _draw(world, whole_chart)
    first = await world.artifact(await world.deploy("1.0.0"))
    world.tools.failing_hooks = {"migrate"}
    seen = []

    async def note() -> None:
        seen.append(password(world))

    world.faults.meanwhile["pre-rollback"] = note
    promotion = await world.deploy("1.1.0")
    assert await world.phase(promotion) == "RolledBack"
    assert "Job migrate failed; nothing was pinned" in await world.succeeded_message(promotion)
    assert (set(world.tools.synced), seen) == ({first}, ["password of 1.0.0"])


async def test_after_a_crash_the_same_revision_goes_on_and_no_hook_runs_again(world: ToolWorld) -> None:
    _draw(world, whole_chart)
    await world.deploy("1.0.0")

    async def strike() -> None:
        world.faults.strike = Strike(len(world.faults.calls), "after")

    world.faults.meanwhile["pre-upgrade"] = strike
    with suppress(Killed):
        await world.deploy("1.1.0")
    await world.restart()
    assert await world.phase("payments-1.1.0-integration") == "Succeeded"
    assert world.tools.hooks[2:] == ["pre-upgrade migrate", "post-upgrade warm-up"]
    assert len(world.helm.history(TARGET, "payments-app")) == len(world.records(AuditAction.PREPARED)) == 2


async def test_a_rollback_that_needs_the_chart_runs_no_upgrade_hook_either(world: ToolWorld) -> None:
    _draw(world, whole_chart)
    await world.deploy("1.0.0")
    await world.deploy("1.1.0")
    del world.helm._kept[TARGET, "payments-app"][0]
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await world.phase("back"), world.tools.hooks[4:]) == ("Succeeded", ["pre-rollback undo"])


async def test_a_secret_of_somebody_else_is_not_overwritten(world: ToolWorld) -> None:
    _draw(world, whole_chart)
    world.tools.own[TARGET][SECRET] = secret("theirs")
    message = await world.succeeded_message(await world.deploy("1.0.0"))
    assert "exists, and does not belong to Helm release payments-app" in message
    assert (steps(world), password(world)) == ([], "theirs")


async def test_a_secret_that_the_tool_has_from_git_is_applied_again_after_the_pin(world: ToolWorld) -> None:
    _draw(world, lambda _: [secret("one")])
    tracked = {**secret("one"), "metadata": {"name": "db", "annotations": {"argocd.argoproj.io/tracking-id": "shop"}}}
    world.tools.own[TARGET][SECRET] = as_helm_applies(tracked, "payments-app", TARGET)
    await world.deploy("1.0.0")
    assert steps(world) == ["push", "record", "apply", "pin", "apply", "end"]


async def test_a_secret_that_leaves_the_chart_is_deleted(world: ToolWorld) -> None:
    _draw(world, lambda job: [secret("one")] if job.values["greeting"] == "1.0.0" else [])
    await world.deploy("1.0.0")
    assert await world.phase(await world.deploy("1.1.0")) == "Succeeded"
    assert [deleted[:2] for deleted in world.cluster.deleted][:1] == [("Secret", "db")]


async def test_a_rollback_does_not_repeat_a_job_with_a_time_to_live(world: ToolWorld) -> None:
    def chart(job: HelmJob) -> list[Any]:
        once = _workload("Job", f"once-{job.values['greeting']}")
        return [{**once, "spec": {**once["spec"], "ttlSecondsAfterFinished": 0}}]

    _draw(world, chart)
    await world.deploy("1.0.0")
    await world.deploy("1.1.0")
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert await world.phase("back") == "Succeeded"
    assert [call for call in steps(world) if call in ("pin", "apply")] == ["pin", "apply", "pin", "apply", "pin"]


@pytest.mark.parametrize(("has_secret", "phase"), [(False, "Succeeded"), (True, "RolledBack")])
async def test_what_lookup_adds_to_the_plan_is_never_applied(world: ToolWorld, *, has_secret: bool, phase: str) -> None:
    world.tools.reads_cluster = True
    always = [secret("one")] if has_secret else []
    _draw(world, lambda job: [*always, *([_workload("Deployment", "extra")] if _is_applied(job) else [])])
    assert await world.phase(await world.deploy("1.0.0")) == phase
    assert "extra" not in pushed(world)


@pytest.mark.parametrize("has_secret", [False, True])
@pytest.mark.parametrize("encode", [str, lambda text: base64.b64encode(f"app:{text}".encode()).decode()])
async def test_what_lookup_finds_in_a_secret_is_not_pushed(world: ToolWorld, encode: Any, *, has_secret: bool) -> None:
    counter = iter(range(10**6))

    def chart(job: HelmJob) -> list[Any]:
        found = encode("hunter2" if _is_applied(job) else f"random{next(counter)}")
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "config"}, "data": {"login": found}}
        return [config, *([secret("one")] if has_secret else [])]

    world.tools.reads_cluster, world.tools.looked_up = True, [base64.b64encode(b"hunter2").decode()]
    _draw(world, chart)
    message = await world.succeeded_message(await world.deploy("1.0.0"))
    assert encode("hunter2") not in pushed(world) + message
    # Without a Secret of its own, the planned objects are applied.
    assert ("ConfigMap config: it has what lookup found in a Secret" if has_secret else "was deployed") in message


@pytest.mark.parametrize(
    "place",
    [
        lambda digest: {"metadata": {"labels": {"config": digest[:63]}}},
        lambda digest: {"metadata": {"annotations": {"config": f"sha256:{digest}"}}},
        lambda digest: {"podMetadata": {"annotations": {"checksum/secret": digest}}},
    ],
)
async def test_a_hash_of_what_lookup_finds_is_keyed_wherever_it_may_be(world: ToolWorld, place: Any) -> None:
    thing = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "thing"}}
    world.tools.reads_cluster = True
    _draw(world, lambda job: [{**thing, "template": place(sha256("hunter2" if _is_applied(job) else ""))}])
    assert await world.phase(await world.deploy("1.0.0")) == "Succeeded"
    assert not any(sha256(text)[:16] in pushed(world) for text in ("hunter2", ""))


async def test_a_short_outage_does_not_repeat_a_hook(world: ToolWorld) -> None:
    _draw(world, whole_chart)

    async def lose_the_answer() -> None:
        world.faults.strike = Strike(len(world.faults.calls), "lost")

    world.faults.meanwhile["pin"] = lose_the_answer
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    await world.watch()
    settled = asyncio.ensure_future(world.settle())
    while not settled.done():
        world.clock.advance(timedelta(milliseconds=1))
        await asyncio.sleep(0)
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"
    assert world.tools.hooks == ["pre-install migrate", "post-install warm-up"]


async def test_a_value_from_a_secret_may_be_in_a_secret_and_its_checksum_is_keyed(world: ToolWorld) -> None:
    promotion = await with_secret_values(world, annotate("checksum/secret", sha256))
    assert (await world.phase(promotion), password(world)) == ("Succeeded", "hunter2")
    assert "checksum/secret" in pushed(world)
    assert not any(text in pushed(world) for text in ("hunter2", sha256("hunter2")))


@pytest.mark.parametrize("encode", [str, sha256, lambda text: base64.b64encode(text.encode()).decode()])
async def test_a_value_that_would_be_in_the_artifact_closes_the_gate(world: ToolWorld, encode: Any) -> None:
    promotion = await with_secret_values(world, annotate("note", encode))
    assert await world.gate(promotion, "Binding") == "UnsupportedByTool"
    status = str(await world.status("Promotion", promotion))
    assert "Deployment payments-app, field metadata.annotations.note: it depends on a value from a Secret" in status
    assert (steps(world), "hunter2" in status) == ([], False)


async def test_a_chart_that_only_tells_about_the_real_value_is_not_pushed(world: ToolWorld) -> None:
    counter = iter(range(10**9, 2 * 10**9))

    def change(deployment: Any, value: str) -> None:
        # The fields of such a chart are not compared for the deployer Helm.
        deployment["metadata"]["annotations"] |= {"random": f"r{next(counter)}", "weak": str(len(value) < 8)}

    promotion = await with_secret_values(world, change)
    assert "field metadata.annotations.weak" in await world.succeeded_message(promotion)
    assert steps(world) == []


@pytest.mark.parametrize("rotated", ["hunter3", "weak"])
async def test_a_correction_installs_again_with_a_rotated_value_but_never_pushes_it(
    world: ToolWorld, rotated: str
) -> None:
    await with_secret_values(world, annotate("too-short", lambda value: value if len(value) < 5 else "no"))
    world.cluster.configs["Secret", world.stack, "db", "values.yaml"] = f"password: {rotated}".encode()
    await world.uninstalled_by_hand()
    await look(world)
    assert rotated not in pushed(world)
    (status,) = await drift(world)
    assert ("may reveal a secret" if rotated == "weak" else "was applied again") in status["revert"]["message"]


async def test_hooks_need_the_helm_engine(world: ToolWorld) -> None:
    deps = world.process.deps
    deps.options = replace(deps.options, helm_program=True)
    _draw(world, whole_chart)
    promotion = await world.deploy("1.0.0")
    assert await world.gate(promotion, "Binding") == "UnsupportedByTool"
    assert "settings.helmEngine: engine" in str(await world.status("Promotion", promotion))
