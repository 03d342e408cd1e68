"""A custom resource with a finalizer is protected like a claim, unless a profile lists its kind as stateless."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.admission.writers import Guard
from lockflight.api import reasons
from lockflight.api.kinds import KINDS
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.upgrade.stops import unchecked_removals
from lockflight.ports.helm import ApplyOptions, HelmJob, HelmResult, Rendered
from tests.fakes.helm import rendering
from tests.workflow.plans.test_deleting_data import _binding, _deploy, _removals
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

LEDGER, SCALER, REPORT = "DBInstance/ledger", "ScaledObject/web", "Report/daily"
GROUPS = {"DBInstance": "rds.services.k8s.aws", "ScaledObject": "keda.sh", "Report": "reports.example"}


def _chart(job: HelmJob) -> Rendered:
    spec = {"image": job.values.get("engine", "postgres")}
    objects = (
        {"apiVersion": f"{GROUPS[kind]}/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        for kind, name in (each.split("/") for each in job.values.get("objects", ()))
    )
    return Rendered((*rendering(job).objects, *objects))


def _with_finalizer(obj: Any) -> Any:
    added = {"finalizers": ["example.com/clean-up"]} if obj["kind"] in ("DBInstance", "ScaledObject") else {}
    return {**obj, "metadata": obj["metadata"] | added}


def _with(*objects: str, **more: str) -> dict[str, Any]:
    return {"app": {"objects": list(objects), **more}}


@pytest.fixture
async def world(fake: FakeWorld) -> FakeWorld:
    """Nothing runs in integration yet, and no profile is chosen."""
    fake.helm._render, fake.helm.mutate = _chart, _with_finalizer
    await fake.environment("integration", INTEGRATION)
    return fake


async def test_only_the_one_with_data_has_to_be_named(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", _with(LEDGER, SCALER, REPORT))
    assert await _binding(world, await _deploy(world, "1.1.0")) == (
        reasons.DELETES_DATA,
        "the release deletes data: DBInstance ledger (what its finalizer cleans up: example.com/clean-up): create a "
        f"release that keeps this data, or one that may delete it, with the options --delete-data {LEDGER}",
    )
    named = await _deploy(world, "1.1.1", deleteData=[LEDGER])
    assert await world.phase(named) == "Succeeded"
    assert await _removals(world, named) == {LEDGER: "Deleted", SCALER: "Removed", REPORT: "Removed"}


async def test_a_dropped_component_waits_until_a_profile_lists_the_kind(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", {"app": {}, "db": {"objects": [LEDGER]}})
    waiting = await _deploy(world, "1.1.0")
    assert (await _binding(world, waiting))[0] == reasons.DELETES_DATA
    own = {"name": "Ours", "stateless": [{"kinds": ["DBInstance.rds.services.k8s.aws"]}]}
    deps = world.process.deps
    deps.options = replace(deps.options, stateless_kinds=Guard.model_validate({"profiles": [own]}).stateless_kinds())
    await world.advance(minutes=1)
    world.process.resync()
    await world.settle()
    assert await world.phase(waiting) == "Succeeded"


@pytest.mark.parametrize(("action", "release"), [("Rollback", "payments-1.0.0"), ("Remove", "payments-1.1.0")])
async def test_the_way_back_is_open_and_keeps_it(world: FakeWorld, action: str, release: str) -> None:
    await _deploy(world, "1.0.0")
    await _deploy(world, "1.1.0", _with(LEDGER, SCALER))
    back = await world.promote(release, "integration", name="back", action=action)
    await world.settle()
    removals = await _removals(world, back)
    assert (await world.phase(back), removals[LEDGER], removals[SCALER]) == ("Succeeded", "Kept", "Removed")


async def test_it_is_never_replaced_and_a_rollback_keeps_its_fields(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", _with(LEDGER))
    await _deploy(world, "1.1.0", _with(LEDGER, engine="mysql"), replace=[LEDGER])
    world.cluster.immutable["DBInstance"] = "image"
    refused = await _deploy(world, "1.2.0", _with(LEDGER, engine="oracle"), replace=[LEDGER])
    assert "never replaced, because its data would be lost" in (await _binding(world, refused))[1]
    back = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await world.phase(back), world.cluster.deleted) == ("Succeeded", [])
    assert "spec.image of DBInstance ledger" in await world.succeeded_message(back)


async def test_an_approved_change_keeps_its_plan_and_waits_once_there_is_a_finalizer(fake: FakeWorld) -> None:
    fake.helm._render = _chart
    await fake.environment("production", PRODUCTION)
    for version, values in (("1.0.0", _with(LEDGER)), ("1.1.0", None)):
        release = await fake.release(version, values=values)
        change = await fake.change(f"chg-{version}", release, "Manual" if values else "HelmRollback")
        promotion = await fake.promote(release, "production")
        await fake.settle()
        if values:
            await fake.approve(change)
            await fake.settle()
    before, store = await fake.status("ChangeRequest", change), fake.process.store
    objects = [obj for kind in KINDS for obj in store.list(kind.model)]
    (unchecked,) = unchecked_removals(StackObjects(fake.stack, "lockflight-system", objects, fake.clock.now()))
    assert (unchecked.subject, LEDGER in unchecked.message) == (f"Promotion {promotion}", True)

    fake.helm.mutate = _with_finalizer
    await fake.approve(change)
    await fake.advance(minutes=1)
    after = await fake.status("ChangeRequest", change)
    assert (await _binding(fake, promotion))[0] == reasons.DELETES_DATA
    assert after["planDigest"] == before["planDigest"]
    assert [each["effect"] for each in after["plans"][0]["removals"]] == ["NotAllowed"]
    assert after["plans"][0]["riskReasons"][0].startswith("High: deletes data: DBInstance ledger")


def _as_hooks(job: HelmJob) -> Rendered:
    events = {"annotations": {"helm.sh/hook": "pre-install,pre-rollback,pre-delete"}}
    objects = _chart(job).objects
    return Rendered(tuple({**o, "metadata": o["metadata"] | events} if o["kind"] in GROUPS else o for o in objects))


@pytest.mark.parametrize("way", ["Rollback", "back-out", "Remove", "without the engine"])
async def test_the_way_back_does_not_recreate_a_hook_with_data(
    world: FakeWorld, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.helm._render, deps, uninstall = _as_hooks, world.process.deps, world.helm.uninstall
    deps.options = replace(deps.options, helm_program=way == "without the engine")

    async def noting_options(*args: Any, options: ApplyOptions) -> HelmResult:
        world.helm.options.append(options)
        return await uninstall(*args)

    monkeypatch.setattr(world.helm, "uninstall", noting_options)
    await _deploy(world, "1.0.0", _with(LEDGER, SCALER, REPORT))
    if way == "back-out":
        world.helm.fail("payments-app", "pods are not ready")
    await _deploy(world, "1.1.0", _with(LEDGER, SCALER, REPORT))
    if way != "back-out":
        release, action = ("payments-1.1.0", way) if way == "Remove" else ("payments-1.0.0", "Rollback")
        back = await world.promote(release, "integration", name="back", action=action)
        await world.settle()
        assert await world.phase(back) == "Succeeded"
    assert world.helm.options[-1].hooks_with_data == (LEDGER,)
    assert (("rollback without hooks", "payments-app") in world.helm.calls) == (way == "without the engine")
