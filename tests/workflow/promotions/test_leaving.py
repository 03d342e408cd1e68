"""An application is handed over: to another deployer, or to another name."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.audit.record_comparison import ActualState, Deployed, compare
from tests.workflow.bank import BOARD
from tests.workflow.changes.test_guard_changes import SUPER, seen
from tests.workflow.company import Company, live
from tests.workflow.played_once import played_once
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.targets.test_drift import look, scaled
from tests.workflow.targets.test_metrics_with_deployers import FakeToolsWithFlux
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT, FakeWorld

TARGET = "payments-integration"
FOR_HIGH_RISK = (*BOARD, "cleo")
KEEP = {"keepRunning": True}
WHY = "--reason 'It leaves.' --assessment 'Nothing restarts.'"


async def promoted(world: FakeWorld, release: str, name: str, environment: str = "integration", **spec: Any) -> str:
    """A minute later. Returns its phase."""
    await world.advance(minutes=1)
    await world.promote(release, environment, name=name, **spec)
    await world.settle()
    return await world.phase(name)


@played_once
async def hand_over(world: FakeWorld, release: str = "payments-1.0.0") -> None:
    assert await promoted(world, release, f"{release}-leaves", action="Remove", removal=KEEP) == "Succeeded"


async def renamed(world: FakeWorld, version: str = "1.1.0", **spec: Any) -> str:
    """A release of shop, with the same content as payments 1.0.0."""
    part = {"name": "app", "chart": world.chart(), "values": {"greeting": "1.0.0"}, "releaseName": "payments-app"}
    return await world.release(version, name=f"shop-{version}", application="shop", components=[part], **spec)


async def targets(world: FakeWorld, environment: str = "integration") -> list[tuple[str, str]]:
    rows = (await world.status("Environment", environment)).get("targets", ())
    return [(row["release"], row["namespace"]) for row in rows]


async def alarms(world: FakeWorld, environment: str = "integration") -> list[Any]:
    """Drift and unauthorized changes, after each target was compared again."""
    await world.restart()
    await look(world)
    changes = [each for each in await world.objects() if isinstance(each, ChangeRequest)]
    drift = (await world.status("Environment", environment)).get("drift", [])
    return [*drift, *(each.status.findings for each in changes if each.spec.unauthorized)]


@pytest.fixture
@played_once
async def fake() -> FakeWorld:
    made = FakeWorld()
    await made.environment("integration", {**INTEGRATION, "target": {"namespace": TARGET}, "drift": {"mode": "Detect"}})
    assert await promoted(made, await made.release("1.0.0"), "first") == "Succeeded"
    return made


async def test_leaving_production_is_a_change_and_reports_say_that_nothing_was_deleted(tmp_path: Path) -> None:
    company, name = await live(tmp_path), "payments-1.0.0-production-remove"
    calls = list(company.helm.calls)
    await company.run("jo", f"remove payments --env production --keep-running --writer '{SUPER}' {WHY}")
    shown = " ".join((await company.run("carl", f"diff {name}")).split())
    assert "nothing is deleted" in shown
    assert SUPER in shown
    assert "first deployment" not in shown
    assert "removed" not in shown.lower()
    assert "other options" in await company.run("jo", f"remove payments --env production {WHY}", exit_code=1)
    assert await company.phase(name) == "Waiting"

    company.decide("ChangeRequest", "payments", name, *FOR_HIGH_RISK)
    await company.until("2027-02-09")
    assert await company.phase(name) == "Succeeded", await company.succeeded_message(name)
    assert company.helm.calls == calls
    company.helm.upgrade_by_hand("payments-production", "payments-app")
    assert await alarms(company, "production") == []
    assert "(1.0.0 handed over)" in await company.run("jo", "board")
    for line in (
        "audit population --from 2027-01-01 --to 2027-02-10",
        "report release payments-1.0.0",
        f"report change {name}",
    ):
        report = await company.run("jo", line, exit_code=None)
        assert "andover" in report or "handed over" in report, report
        assert not any(word in report for word in ("Removed", "Removal", "is uninstalled")), report

    await company.run("jo", "remove payments --env integration --keep-running")
    await company.advance(minutes=1)
    assert "to take it back" not in await company.run("jo", "plan payments-1.0.0 --env integration", exit_code=None)
    await company.run("jo", "promote payments-1.0.0 --env integration")
    assert await targets(company) == [("payments-1.0.0", TARGET)]


@pytest.mark.parametrize(("approved", "asked"), [({"removal": KEEP}, {}), ({}, {"removal": KEEP})])
async def test_an_approval_covers_only_its_kind_of_removal(approved: dict[str, Any], asked: dict[str, Any]) -> None:
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0")
    await world.change("in", release)
    await world.settle()
    await world.approve("in")
    assert await promoted(world, release, "first", "production") == "Succeeded"
    plan = {"strategy": "Manual", "steps": ["Promote it."]}
    await world.change("out", release, action="Remove", rollbackPlan=plan, **approved)
    await world.settle()
    await world.approve("out")
    await promoted(world, release, "other", "production", action="Remove", changeRequestRef={"name": "out"}, **asked)
    assert await world.gate("other", "ChangeControl") == "ChangeForAnotherAction"


async def test_only_a_deployment_that_somebody_asks_for_touches_it_again(fake: FakeWorld) -> None:
    await hand_over(fake)
    for name in ("first", "payments-1.0.0-leaves"):
        await fake.delete("Promotion", name)
    await fake.edit("Environment", "integration", autoPromote=True)
    release = await fake.release("1.1.0")
    for action in ("Remove", "Rollback"):
        assert await promoted(fake, "payments-1.0.0", action.lower(), action=action) == "Rejected"
        assert await fake.gate(action.lower(), "Binding") == "NoLongerManaged"
    assert await fake.running("integration") == {"app": "1.0.0"}
    assert await promoted(fake, release, "back") == "Succeeded"
    assert await promoted(fake, release, "gone", action="Remove") == "Succeeded"


async def test_what_others_deploy_afterwards_is_theirs_and_needs_no_record(fake: FakeWorld) -> None:
    before = fake.clock.now()
    await hand_over(fake)
    fake.helm.upgrade_by_hand(TARGET, "payments-app")
    await promoted(fake, await fake.release("1.1.0"), "back")
    assert await fake.gate("back", "Binding") == "Unmanaged"

    theirs = Deployed(TARGET, fake.helm.history(TARGET, "payments-app")[-1].revision, fake.clock.now())
    assert compare(fake.records(), ActualState([theirs], frozenset({TARGET}))) == ()
    assert compare(fake.records(), ActualState([replace(theirs, created=before)]))

    assert await promoted(fake, await renamed(fake), "adopted") == "Succeeded"
    await fake.advance(minutes=1)
    assert compare(fake.records(), ActualState([theirs])) == ()
    later = Deployed(TARGET, replace(theirs.revision, revision=4), fake.clock.now())
    assert compare(fake.records(), ActualState([later]))


async def test_only_the_named_writer_is_no_unauthorized_change_for_neighbors() -> None:
    world = FakeWorld()
    await world.environment("uat", {**UAT, "target": {"namespace": "payments-uat"}})
    for application in ("payments", "shop"):
        await promoted(
            world, await world.release("1.0.0", name=application, application=application), application, "uat"
        )
    await seen(world)
    await promoted(world, "shop", "leaves", "uat", action="Remove", removal={**KEEP, "writers": [SUPER]})
    await seen(world, writers=SUPER)
    assert await alarms(world, "uat") == []
    await seen(world, writers=f"{SUPER},secrets")
    assert await alarms(world, "uat")


@pytest.mark.parametrize("tool", ["ArgoCD", "Flux"])
async def test_the_tool_is_unpinned_and_nothing_is_deleted(tool: str) -> None:
    world = ToolWorld()
    world.tools = world.process.deps.tools = tools = FakeToolsWithFlux(world.helm, world.faults.around)
    world.cluster.lives = tools.live
    (tools.add_kustomization if tool == "Flux" else tools.add_application)(TARGET, "payments/integration/payments-app")
    await world.environment("integration", {**INTEGRATION, "deployer": {**ARGO_CD, "type": tool}})
    await world.deploy("1.0.0")
    assert world.tools.pinned_in(TARGET)
    history = world.helm.history(TARGET, "payments-app")
    await hand_over(world)
    assert not world.tools.pinned_in(TARGET)
    assert world.helm.history(TARGET, "payments-app") == history
    assert await alarms(world) == []


async def test_a_promotion_that_was_waiting_does_not_take_it_back(fake: FakeWorld) -> None:
    release = await fake.release("1.1.0", hold={"reason": "Later."})
    assert await promoted(fake, release, "waits") == "OnHold"
    await hand_over(fake)
    await fake.edit("Release", release, hold=None)
    await fake.settle()
    assert (await fake.phase("waits"), await fake.running("integration")) == ("Rejected", {"app": "1.0.0"})
    assert await promoted(fake, release, "back") == "Succeeded"


async def test_it_does_not_come_back_by_itself_when_the_target_moves(fake: FakeWorld) -> None:
    await hand_over(fake)
    await fake.delete("Promotion", "payments-1.0.0-leaves")
    await fake.create_target_namespace("integration", "Integration", "live")
    await fake.edit("Environment", "integration", target={"namespace": "live-integration"}, autoPromote=True)
    await fake.release("1.1.0")
    await fake.settle()
    assert await targets(fake) == []


async def test_its_time_away_needs_no_records_after_the_handover_was_archived(fake: FakeWorld) -> None:
    await hand_over(fake)
    archived = len(fake.records())
    await promoted(fake, "payments-1.0.0", "refused", action="Rollback")
    fake.helm.upgrade_by_hand(TARGET, "payments-app")
    theirs = Deployed(TARGET, fake.helm.history(TARGET, "payments-app")[-1].revision, fake.clock.now())
    assert await promoted(fake, await renamed(fake), "back") == "Succeeded"
    await fake.advance(minutes=1)
    later = Deployed(TARGET, replace(theirs.revision, revision=4), fake.clock.now())
    assert [len(compare(fake.records()[archived:], ActualState([each]))) for each in (theirs, later)] == [0, 1]


async def test_it_leaves_no_debts_behind(tmp_path: Path) -> None:
    company, name = await live(tmp_path), "payments-1.0.1-production-remove"
    hotfix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", f"emergency deploy {hotfix} --env production --incident INC-1 --name inc")
    await company.run("erin", "approve inc --role ecab --yes")
    await company.run("jo", f"remove payments --env production --keep-running {WHY}")
    assert await company.gate(name, "ReviewDebt") == "DebtOverdue"


async def as_standard_change(company: Company) -> str:
    """What is said to a small change of values in production."""
    release = await company.build("payments", "1.0.1")
    return await company.run(
        "jo", f"change new --release {release} --env production --standard small-config", exit_code=None
    )


async def test_no_standard_change_takes_it_back(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.run("jo", f"remove payments --env production --keep-running {WHY}")
    company.decide("ChangeRequest", "payments", "payments-1.0.0-production-remove", *FOR_HIGH_RISK)
    await company.until("2027-02-09")
    assert "takes back what was handed over (only" in await as_standard_change(company)


# Renaming


async def test_the_new_name_waits_for_the_handover_and_the_old_one_cannot_touch_it(fake: FakeWorld) -> None:
    assert await promoted(fake, await renamed(fake), "rename") == "Waiting"
    assert "remove payments --env integration --keep-running" in await fake.succeeded_message("rename")
    await hand_over(fake)
    assert await targets(fake) == [("shop-1.1.0", TARGET)]
    assert "nothing has been promoted" not in str(await fake.status("Promotion", "rename"))
    assert await alarms(fake) == []

    assert await promoted(fake, "payments-1.0.0", "remove", action="Remove") == "Rejected"
    await fake.delete("Promotion", "rename")
    await promoted(fake, await fake.release("2.0.0"), "old")
    assert await fake.gate("old", "Binding") == "ClaimedByOtherApplication"
    other = await fake.release("3.0.0", values={"web": {}})
    assert await promoted(fake, other, "reused") == "Succeeded"
    assert await promoted(fake, other, "reused-removed", action="Remove") == "Succeeded"
    assert await fake.running("integration") == {"app": "1.1.0"}
    fake.helm.mutate = scaled()
    assert [row["application"] for row in await alarms(fake)] == ["shop"]

    fake.helm.mutate = lambda obj: obj
    await look(fake)
    await hand_over(fake, "shop-1.1.0")
    assert await promoted(fake, "payments-1.0.0", "remove-2", action="Remove") == "Rejected"


async def test_uninstalling_ends_a_claim(fake: FakeWorld) -> None:
    await promoted(fake, await renamed(fake), "rename")
    await promoted(fake, "payments-1.0.0", "remove", action="Remove")
    assert await targets(fake) == [("shop-1.1.0", TARGET)]


async def test_another_name_is_no_way_around_a_hold_or_to_a_lower_version(fake: FakeWorld) -> None:
    await fake.edit("Environment", "integration", applications={"payments": {"hold": {"reason": "Wait."}}})
    assert await promoted(fake, "payments-1.0.0", "leaves", action="Remove", removal=KEEP) == "OnHold"
    await fake.edit("Environment", "integration", applications={})
    assert await promoted(fake, await renamed(fake, "0.9.0"), "rename") == "Rejected"
    assert await fake.gate("rename", "Version") == "Downgrade"


async def test_a_failed_renaming_does_not_return_across_an_irreversible_release(fake: FakeWorld) -> None:
    fake.helm.fail("payments-app")
    assert await promoted(fake, await fake.release("1.2.0", irreversible=["app"]), "migrates") == "Failed"
    await hand_over(fake, "payments-1.2.0")
    await promoted(fake, await renamed(fake, "1.1.0"), "lower")
    assert await fake.gate("lower", "Version") == "Downgrade"
    fake.helm.fail("payments-app")
    assert await promoted(fake, await renamed(fake, "1.3.0"), "rename") == "Failed"
    assert not {("rollback", "payments-app"), ("uninstall", "payments-app")} & set(fake.helm.calls)


@pytest.mark.parametrize("pruned", [{}, {"Promotion": "first", "Release": "payments-1.0.0"}])
async def test_a_failed_renaming_returns_to_what_ran_and_can_be_repeated(
    fake: FakeWorld, pruned: dict[str, str]
) -> None:
    await hand_over(fake)
    for kind, name in pruned.items():
        await fake.delete(kind, name)
    fake.helm.fail("payments-app")
    assert await promoted(fake, await renamed(fake), "rename") == "RolledBack"
    assert (await fake.running("integration"), await targets(fake)) == ({"app": "1.0.0"}, [])
    assert await promoted(fake, "shop-1.1.0", "again") == "Succeeded"


async def test_a_company_renames_an_application_with_its_next_train(tmp_path: Path) -> None:
    company, lower = await live(tmp_path), ("integration", "system-test", "uat")
    for name in (*lower, "production"):
        await company.edit("Environment", name, target={"namespaces": {"shop": f"payments-{name}"}})
    await company.settle()
    await company.approve_rules()
    for name in lower:
        await company.run("jo", f"remove payments --env {name} --keep-running")
    part = {"name": "app", "chart": company.chart(), "values": {"greeting": "1.0.0"}, "releaseName": "payments-app"}
    release = await company.build("shop", "1.1.0", components=[part])
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.promote(release, "uat")
    await company.until("2027-02-17")
    await company.accept(release, "business")
    await company.run("jo", f"change new --release {release} --env production --assessment Same --security-impact none")
    await company.run("jo", f"promote {release} --env production")
    assert "takes over what runs as application payments" in await company.run("carl", f"diff {release}-production")
    await company.run("jo", f"remove payments --env production --keep-running {WHY}")
    for change in (f"{release}-production", "payments-1.0.0-production-remove"):
        for person in FOR_HIGH_RISK if change.endswith("remove") else BOARD:
            await company.run(person, f"approve {change} --role cab --yes")
    await company.until("2027-02-24")
    assert await targets(company, "production") == [(release, "payments-production")], await company.run("jo", "board")
    assert await alarms(company, "production") == []
    assert ("uninstall", "payments-app") not in company.helm.calls
