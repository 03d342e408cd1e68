"""Restrictions follow a service through all of its names, and through its absence."""

from typing import Any

import pytest

from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.policy.releases.services import service_of
from lockflight.workflow.rules import environment as environment_workflow
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_leaving import KEEP, TARGET, hand_over, promoted, renamed, targets
from tests.workflow.test_standard import CONTROLLED, PATTERN, approve
from tests.workflow.world import INTEGRATION, FakeWorld

HELD = {"hold": {"reason": "Audit"}}
ALWAYS = {"reason": "Audit", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}


@pytest.fixture
@played_once
async def fake() -> FakeWorld:
    world = FakeWorld()
    await world.environment("integration", {**INTEGRATION, "target": {"namespace": TARGET}})
    assert await promoted(world, await world.release("1.0.0"), "first") == "Succeeded"
    return world


@pytest.fixture
@played_once
async def production() -> FakeWorld:
    world = FakeWorld()
    await world.environment("production", {**CONTROLLED, "target": {"namespace": "payments-production"}})
    await carried_out(world, "first", await world.release("1.0.0"))
    return world


async def approved(world: FakeWorld, name: str, release: str, **spec: Any) -> None:
    await world.advance(minutes=1)
    await world.change(name, release, "Manual", **spec)
    await world.settle()
    await world.approve(name)


async def carried_out(world: FakeWorld, name: str, release: str, **action: Any) -> None:
    await approved(world, name, release, **action)
    phase = await promoted(world, release, name, "production", changeRequestRef={"name": name}, **action)
    assert phase == "Succeeded", await world.succeeded_message(name)


@played_once
async def rename(world: FakeWorld) -> None:
    await hand_over(world)
    assert await promoted(world, await renamed(world), "rename") == "Succeeded"


async def remove(world: FakeWorld, release: str = "payments-1.0.0") -> None:
    assert await promoted(world, release, f"{release}-goes", action="Remove") == "Succeeded"


async def prune_promotions(world: FakeWorld) -> None:
    for each in await world.objects():
        if isinstance(each, Promotion):
            await world.delete("Promotion", each.metadata.name)
    await world.restart()


async def stop(world: FakeWorld, gate: str, application: str, environment: str = "integration") -> None:
    if gate == "Hold":
        await world.edit("Environment", environment, applications={application: HELD})
    else:
        await world.create("FreezeWindow", "audit", {**ALWAYS, "applications": [application]})


async def names(world: FakeWorld, application: str, environment: str = "integration") -> tuple[str, ...]:
    return service_of(Environment.model_validate(await world.raw("Environment", environment)), application).names


# Names


@pytest.mark.parametrize(("gate", "reason"), [("Hold", "ApplicationHeld"), ("Freeze", "FreezeActive")])
@pytest.mark.parametrize("is_done", [False, True])
async def test_a_stop_of_the_old_name_stops_the_new_one(fake, gate, reason, is_done):
    await (rename(fake) if is_done else hand_over(fake))
    await prune_promotions(fake)
    await stop(fake, gate, "payments")
    await promoted(fake, await renamed(fake, "1.2.0"), "next")
    assert await fake.gate("next", gate) == reason


async def test_ending_a_hold_of_one_name_says_that_another_is_still_held(fake):
    await rename(fake)
    await stop(fake, "Hold", "payments")
    said = run(FakeApi(*fake.cluster.all_raw()), "unhold", "--env", "integration", "--application", "shop")
    assert "unhold --env integration --application payments" in said.stderr


async def test_a_stop_of_the_new_name_holds_where_the_old_one_still_runs(fake):
    await fake.environment("second", {**INTEGRATION, "promotesFrom": []})
    assert await promoted(fake, "payments-1.0.0", "second", "second") == "Succeeded"
    await rename(fake)
    await stop(fake, "Hold", "shop", "second")
    await promoted(fake, await fake.release("1.0.1"), "patch", "second")
    assert "shop, another name of payments, is on hold" in await fake.succeeded_message("patch")


async def test_a_rename_in_tier_local_stays_there(fake):
    await fake.environment("local", {"tier": "Local", "autoPromote": False, "target": {"namespace": "payments-local"}})
    await promoted(fake, "payments-1.0.0", "tried", "local")
    await promoted(fake, "payments-1.0.0", "leaves", "local", action="Remove", removal=KEEP)
    await promoted(fake, await renamed(fake), "rename", "local")
    assert (await names(fake, "shop", "local"), await names(fake, "shop")) == (("shop", "payments"), ("shop",))


async def test_all_names_count_after_a_second_rename_except_one_that_another_service_has_now(fake):
    await rename(fake)
    await hand_over(fake, "shop-1.1.0")
    part = {"name": "app", "chart": fake.chart(), "releaseName": "payments-app"}
    store = await fake.release("1.2.0", name="store-1.2.0", application="store", components=[part])
    assert await promoted(fake, store, "again") == "Succeeded"
    assert await names(fake, "store") == ("store", "payments", "shop")

    assert await promoted(fake, await fake.release("0.1.0", values={"web": {}}), "reused") == "Succeeded"
    assert (await names(fake, "store"), await names(fake, "payments")) == (("store", "shop"), ("payments",))


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_a_rename_and_a_removal_under_an_earlier_version_are_noted_at_the_upgrade(monkeypatch, is_pruned):
    world = FakeWorld()
    await world.environment("integration", {**INTEGRATION, "target": {"namespace": TARGET}})
    with monkeypatch.context() as earlier:
        earlier.setattr(environment_workflow, "with_service_pasts", lambda environment, *_: environment)
        await promoted(world, await world.release("1.0.0"), "first")
        await rename(world)
        await promoted(world, await world.release("2.0.0", name="web", application="web"), "web")
        await remove(world, "web")
        if is_pruned:
            await prune_promotions(world)
    await world.restart()
    status = await world.status("Environment", "integration")
    assert await names(world, "shop") == ("shop", "payments")
    assert [each["application"] for each in status["departures"]] == ["web"]
    assert await promoted(world, await world.release("1.0.0", name="lower", application="web"), "lower") == "Rejected"
    assert "web 2.0.0 was removed" in await world.succeeded_message("lower")


async def test_failed_evidence_and_the_hold_of_a_version_pass_to_the_new_name(fake):
    await fake.attest("payments-1.0.0", "unit-tests", "Failed")
    await fake.release("1.1.0", **HELD)
    await fake.settle()
    release = await renamed(fake)
    await fake.settle()
    status = await fake.status("Release", release)
    assert [each["type"] for each in status["earlierFailures"]] == ["unit-tests"]
    assert status["earlierHold"] == HELD["hold"]


async def test_a_rejection_follows_the_rename_and_a_standard_pattern_does_not(production):
    world, standard = production, {"type": "Standard", "standardChangeRef": {"name": "patch"}}
    await world.create(
        "StandardChange",
        "patch",
        {"title": "P", "pattern": PATTERN, "securityImpact": "none", "validUntil": "2099-12-31"},
    )
    part = {"name": "app", "chart": world.chart(), "values": {"greeting": "bad"}, "releaseName": "payments-app"}
    await world.change("refused", await world.release("1.0.1", components=[part]), "Manual")
    await world.settle()
    await approve(world)
    await world.approve("refused", "bob", "Rejected")
    await carried_out(world, "leaves", "payments-1.0.0", action="Remove", removal=KEEP)
    await carried_out(world, "rename", await renamed(world))
    await world.delete("ChangeRequest", "refused")

    again = await world.release("1.1.1", name="shop-1.1.1", application="shop", components=[part])
    await world.change("again", again, "HelmRollback", **standard)
    await promoted(world, again, "again", "production")
    assert "change refused for this release was rejected" in await world.succeeded_message("again")
    assert [each["by"] for each in (await world.status("ChangeRequest", "again"))["history"]["events"]] == ["bob"]

    await world.change("other", other := await renamed(world, "1.1.2"), "HelmRollback", **standard)
    await promoted(world, other, "other", "production")
    assert "application shop (allowed: payments)" in await world.succeeded_message("other")


async def test_overdue_debts_of_the_old_name_stop_the_new_one(production):
    world, fix = production, await production.release("1.0.1")
    emergency = {"emergency": {"approvals": [{"role": "ecab"}]}}
    await world.edit("Environment", "production", changeControl=CONTROLLED["changeControl"] | emergency)
    await world.emergency("incident", fix, "HelmRollback")
    await world.settle()
    await world.approve("incident", "erin", role="ecab")
    assert await promoted(world, fix, "fix", "production") == "Succeeded"
    await world.advance(days=30)
    await promoted(world, await renamed(world), "rename", "production")
    assert await world.gate("rename", "ReviewDebt") == "DebtOverdue"


async def test_what_waited_under_the_old_name_does_not_take_the_service_back(fake):
    await rename(fake)
    assert await promoted(fake, await fake.release("2.0.0"), "old") == "Waiting"
    await hand_over(fake, "shop-1.1.0")
    await fake.advance(minutes=5)
    assert (await fake.phase("old"), await targets(fake)) == ("Rejected", [])


# Absence


@pytest.mark.parametrize("has_kept_running", [False, True])
async def test_the_last_version_counts_after_an_absence(fake, has_kept_running):
    await promoted(fake, await fake.release("1.1.0"), "second")
    await (hand_over if has_kept_running else remove)(fake, "payments-1.1.0")
    if has_kept_running:
        fake.helm.upgrade_by_hand(TARGET, "payments-app")
    await prune_promotions(fake)
    await fake.delete("Release", "payments-1.1.0")
    part = {"name": "app", "chart": fake.chart(), "releaseName": "payments-app"}
    assert await promoted(fake, await fake.release("1.0.5", components=[part]), "lower") == "Rejected"
    assert "bring it back with 1.1.0 or higher" in await fake.succeeded_message("lower")
    assert await promoted(fake, await fake.release("1.1.1", components=[part]), "back") == "Succeeded"


async def test_an_irreversible_release_that_failed_counts_after_a_removal(fake):
    fake.helm.fail("payments-app")
    assert await promoted(fake, await fake.release("1.2.0", irreversible=["app"]), "migrates") == "Failed"
    await remove(fake, "payments-1.2.0")
    await prune_promotions(fake)
    assert await promoted(fake, await fake.release("1.1.0"), "lower") == "Rejected"
    assert await fake.gate("lower", "Version") == "Downgrade"


@pytest.mark.parametrize("is_shown", [True, False])
async def test_a_removal_ends_what_waited_even_before_the_environment_shows_it(fake, monkeypatch, is_shown):
    release = await fake.release("1.1.0", **HELD)
    assert await promoted(fake, release, "waits") == "OnHold"
    if not is_shown:
        monkeypatch.setattr(environment_workflow, "with_service_pasts", lambda environment, *_: environment)
    await remove(fake)
    assert (await fake.phase("waits"), await fake.gate("waits", "Binding")) == ("Rejected", "NoLongerManaged")
    await fake.edit("Release", release, hold=None)
    assert await promoted(fake, release, "back") == "Succeeded"


async def test_nothing_automatic_brings_it_back_or_takes_it_to_a_new_environment(fake):
    await remove(fake)
    await fake.edit("Environment", "integration", autoPromote=True)
    await fake.environment("second", {"tier": "Integration", "autoPromote": True, "promotesFrom": ["integration"]})
    release = await fake.release("1.1.0")
    await fake.settle()
    assert (await targets(fake), await targets(fake, "second")) == ([], [])

    assert await promoted(fake, release, "back") == "Succeeded"
    await fake.release("1.2.0")
    await fake.advance(minutes=1)
    assert await fake.running("second") == {"app": "1.2.0"}


async def test_a_promotion_that_the_operator_has_just_created_does_not_bring_it_back(fake):
    await remove(fake)
    await fake.edit("Environment", "integration", autoPromote=True)
    raw, creator = await fake.raw("Promotion", "first"), "system:serviceaccount:lockflight-system:lockflight"
    metadata = {"name": "automatic", "namespace": fake.stack, "annotations": {CREATOR_ANNOTATION: creator}}
    await fake.write({"apiVersion": raw["apiVersion"], "kind": "Promotion", "metadata": metadata, "spec": raw["spec"]})
    await fake.settle()
    assert await fake.gate("automatic", "Binding") == "NoLongerManaged"


async def test_a_removal_ends_the_changes_from_before_it_and_approvers_read_that_it_returns(production):
    world, release = production, await production.release("1.1.0")
    await approved(world, "before", release)
    await carried_out(world, "removal", "payments-1.0.0", action="Remove")
    assert (await world.status("ChangeRequest", "before"))["phase"] == "Canceled"
    assert await promoted(world, release, "old", "production", changeRequestRef={"name": "before"}) == "Rejected"

    await approved(world, "after", release)
    status = await world.status("ChangeRequest", "after")
    assert status["plans"][0]["summary"].startswith("returns with version 1.1.0 after payments 1.0.0 was removed")
    assert "first deployment" not in str(status)
    assert await promoted(world, release, "back", "production") == "Succeeded"


async def test_a_change_for_two_environments_ends_only_where_the_service_was_removed(production):
    world, release = production, await production.release("1.1.0")
    await world.environment("second", CONTROLLED)
    await approved(world, "both", release, environments=["production", "second"])
    await carried_out(world, "removal", "payments-1.0.0", action="Remove")
    assert await promoted(world, release, "here", "production") == "Rejected"
    assert await world.gate("here", "ChangeControl") == "ChangeEnded"
    assert (await world.status("ChangeRequest", "both"))["phase"] != "Canceled"


async def test_values_of_the_old_name_are_not_left_behind_unseen(production):
    world, own = production, {"values": {"database": "production-db"}}
    await world.edit("Environment", "production", applications={"payments": own})
    await carried_out(world, "leaves", "payments-1.0.0", action="Remove", removal=KEEP)
    release = await renamed(world)
    await approved(world, "rename", release)
    assert await promoted(world, release, "rename", "production", changeRequestRef={"name": "rename"}) == "Waiting"
    assert "has values for payments, and none for its new name shop" in await world.succeeded_message("rename")

    await world.edit("Environment", "production", applications={"payments": own, "shop": own})
    await world.advance(minutes=1)
    await world.approve("rename")
    await world.advance(minutes=1)
    assert world.helm.deployed("payments-production", "payments-app").values["database"] == "production-db"
    assert await world.phase("rename") == "Succeeded"


async def test_a_held_release_stays_if_no_other_would_inherit_its_hold(fake):
    await fake.release("1.1.0", name="build-77", **HELD)
    await fake.release("1.2.0", **HELD)
    await fake.settle()
    assert "it is on hold" in (await fake.status("Release", "build-77"))["neededBecause"]
    assert "neededBecause" not in await fake.status("Release", "payments-1.2.0")

    await fake.edit("Release", "build-77", hold=None)
    await fake.settle()
    assert "on hold" not in (await fake.status("Release", "build-77")).get("neededBecause", "")
