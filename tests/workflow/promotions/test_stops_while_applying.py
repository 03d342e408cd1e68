"""A stop that arrives while the last or only component is applied ends the deployment, as it does between two."""

from collections.abc import Awaitable, Callable

import pytest

from lockflight.workflow.changes.bulk import reconcile as reconcile_bulk_change
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld
from tests.workflow.targets.test_metrics_with_deployers import FakeToolsWithFlux
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, SMOKE, FakeWorld

RELEASE, CHANGE, WHY = "payments-1.1.0", "chg-1.1.0", {"reason": "found in triage"}
FREEZE = {"reason": "found in triage", "timeZone": "UTC", "start": "2020-01-01T00:00:00", "onRunning": "Abort"}
Stop = Callable[[FakeWorld], Awaitable[None]]
STOPS: dict[str, Stop] = {
    "hold": lambda world: world.edit("Release", RELEASE, hold=WHY),
    "hold of the environment": lambda world: world.edit("Environment", "production", hold=WHY),
    "hold of the change": lambda world: world.edit("ChangeRequest", CHANGE, hold=WHY),
    "cancellation": lambda world: world.edit("ChangeRequest", CHANGE, cancel=WHY),
    "rejection": lambda world: world.approve(CHANGE, "bob", "Rejected"),
    "withdrawal": lambda world: world.approve(CHANGE, "alice", "Withdrawn"),
    "freeze that aborts": lambda world: world.create("FreezeWindow", "stop", FREEZE),
}


def stop_during(world: FakeWorld, stop: Stop, namespace: str, helm_release: str) -> None:
    upgrade = world.helm.upgrade

    async def interrupted(job, *arguments, **options):
        if (job.namespace, job.helm_release) == (namespace, helm_release):
            await stop(world)
        return await upgrade(job, *arguments, **options)

    world.helm.upgrade = interrupted


async def deploy(world: FakeWorld, version: str, components: tuple[str, ...], strategy: str) -> str:
    release = await world.release(version, values={name: {} for name in components})
    await world.change(f"chg-{version}", release, strategy)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve(f"chg-{version}")
    await world.advance(minutes=1)
    return promotion


@pytest.mark.parametrize("stop", STOPS)
@pytest.mark.parametrize("components", [("app",), ("app", "web"), ("web", "app")], ids=["only", "first", "last"])
async def test_a_stop_has_the_same_effect_during_any_component(fake: FakeWorld, components, stop: str) -> None:
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0", components, "Uninstall")
    stop_during(fake, STOPS[stop], "payments-production", "payments-app")
    promotion = await deploy(fake, "1.1.0", components, "HelmRollback")
    assert await fake.phase(promotion) == "RolledBack"
    assert await fake.running("production") == dict.fromkeys(components, "1.0.0")


@pytest.mark.parametrize(
    ("person", "decision", "phase"),
    [("bob", "Rejected", "RolledBack"), ("alice", "Withdrawn", "RolledBack"), ("bob", "Withdrawn", "Succeeded")],
    ids=["rejection", "withdrawal", "withdrawal of nothing"],
)
@pytest.mark.parametrize("components", [("app",), ("app", "web")], ids=["only", "first"])
async def test_a_no_counts_although_no_plan_can_be_made_after_it(fake: FakeWorld, components, person, decision, phase):
    async def decide_and_break_the_plan(world: FakeWorld) -> None:
        await world.approve(CHANGE, person, decision)
        await world.edit("Environment", "production", valuesFrom=[{"kind": "ConfigMap", "name": "gone"}])

    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0", components, "Uninstall")
    stop_during(fake, decide_and_break_the_plan, "payments-production", "payments-app")
    assert await fake.phase(await deploy(fake, "1.1.0", components, "HelmRollback")) == phase


async def hold_of_an_unknown_train(world: FakeWorld) -> None:
    await world.create(
        "FreezeWindow", "no-go", WHY | {"timeZone": "UTC", "start": FREEZE["start"], "train": {"name": "x"}}
    )


@pytest.mark.parametrize("stop", [FakeWorld.freeze, hold_of_an_unknown_train])
async def test_what_only_stops_starts_lets_the_only_component_stay(fake: FakeWorld, stop: Stop) -> None:
    await fake.environment("production", PRODUCTION)
    stop_during(fake, stop, "payments-production", "payments-app")
    assert await fake.phase(await deploy(fake, "1.0.0", ("app",), "Uninstall")) == "Succeeded"


@pytest.mark.parametrize(
    ("event", "phase"),
    [
        (lambda world: world.edit("Environment", "production", soak="1h"), "Succeeded"),
        (lambda world: world.edit("Environment", "production", values={"replicaCount": 9}), "Succeeded"),
        (lambda world: world.approve("inc", "erin", "Withdrawn", role="ecab"), "RolledBack"),
        (lambda world: world.attest("payments-1.0.0", "unit-tests", "Failed"), "RolledBack"),
    ],
    ids=["other rules", "other values", "withdrawal", "failed evidence"],
)
async def test_what_an_emergency_has_skipped_does_not_stop_it_later(fake: FakeWorld, event: Stop, phase: str) -> None:
    control = PRODUCTION["changeControl"] | {"emergency": RULE}
    await fake.environment("production", PRODUCTION | {"entry": {"evidence": ["unit-tests"]}, "changeControl": control})
    release = await fake.release("1.0.0", evidence=[])
    await fake.emergency("inc", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    stop_during(fake, event, "payments-production", "payments-app")
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert await fake.phase(promotion) == phase


@pytest.mark.parametrize(
    ("decision", "phase"), [(None, "Succeeded"), ("Withdrawn", "RolledBack"), ("Rejected", "RolledBack")]
)
async def test_a_new_plan_in_another_stack_of_the_change_is_no_stop(fake: FakeWorld, decision, phase: str) -> None:
    for name in ("payments", "ledger"):
        bulk.stack(fake, name)
    bulk.raised(fake, "payments", "ledger")
    bulk.promote(fake, "payments")
    await fake.settle()

    async def plan_ledger_again(world: FakeWorld) -> None:
        raw, approved = world.cluster.raw("Environment", "ledger", "production"), bulk.whole(world)["planDigest"]
        world.cluster.put({**raw, "spec": {**raw["spec"], "values": {"replicaCount": 9}}})
        await world.watch()
        await reconcile_bulk_change(world.process.deps, await world.cluster.get("ChangeRequest", ROOT, "cve"))
        assert bulk.whole(world)["planDigest"] != approved
        if decision:
            raw = world.cluster.raw("ChangeRequest", ROOT, "cve")
            (given,) = raw["status"]["approvals"]
            raw["status"]["approvals"].append(given | {"decision": decision, "planDigest": raw["status"]["planDigest"]})
            world.cluster.put(raw)

    stop_during(fake, plan_ledger_again, "payments-production", "payments-app")
    await bulk.approve(fake, "alice")
    assert bulk.phase(fake, "payments") == phase


async def test_a_stopped_release_is_not_verified_and_its_promotion_says_why(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    stop_during(fake, STOPS["hold"], "payments-integration", "payments-app")
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert "during the deployment: gate Hold closed" in await fake.succeeded_message(promotion)
    assert "found in triage" in await fake.succeeded_message(promotion)
    assert [action for action, _ in fake.helm.calls] == ["upgrade", "uninstall"]


async def test_a_stop_takes_the_release_out_of_the_last_cluster(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=3)
    stop_during(fake, STOPS["rejection"], "us/payments-production", "payments-app")
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    await fake.advance(hours=3)
    assert (await fake.phase(promotion), versions(fake)) == ("Failed", {"eu": "1.1.0", "us": "1.0.0"})


@pytest.mark.parametrize("tool", ["ArgoCD", "Flux"])
async def test_a_stop_while_a_tool_applies_pins_the_release_before(tool: str) -> None:
    world = ToolWorld()
    world.tools = world.process.deps.tools = tools = FakeToolsWithFlux(world.helm, world.faults.around)
    world.cluster.lives = tools.live
    (tools.add_kustomization if tool == "Flux" else tools.add_application)(TARGET, "payments/integration/payments-app")
    await world.environment("integration", {**INTEGRATION, "deployer": {**ARGO_CD, "type": tool}})
    await world.deploy("1.0.0")
    world.faults.meanwhile["push"] = lambda: STOPS["hold"](world)
    assert await world.phase(await world.deploy("1.1.0")) == "RolledBack"
    assert await world.running("integration") == {"app": "1.0.0"}
