"""Which objects are reconciled after a change of another one."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import pytest

from lockflight.api.common import API_VERSION, CREATOR_ANNOTATION
from lockflight.workflow.runtime.keys import NEXT_STEPS, Key, key_of
from tests.workflow.gallery import SITUATIONS
from tests.workflow.scenarios import SCENARIOS
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

FREEZE = {"reason": "stop", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
CALENDAR = {"timeZone": "UTC", "sprint": {"start": "2026-11-30"}}
BOARD = {"approvals": [{"role": "board"}]}
OPEN, IN_UAT, IN_INTEGRATION = "payments-2.0.0-production", "payments-2.0.0-uat", "payments-1.0.0-integration"


def put(fake: FakeWorld, kind: str, place: str, name: str, spec: Mapping[str, Any]) -> None:
    metadata = {"name": name, "namespace": place, "annotations": {CREATOR_ANNOTATION: "jo"}}
    fake.cluster.put({"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": dict(spec)})


async def stack(fake: FakeWorld) -> None:
    """1.0.0 runs in integration; 2.0.0 waits for a hold in uat and for approvals in production, like another
    application, and another stack."""
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "hold": {"reason": "not yet"}})
    await fake.environment("production", PRODUCTION)
    await fake.create_target_namespace("production", "Production", "ledger")
    await fake.release("1.0.0")
    await fake.promote("payments-1.0.0", "integration")
    await fake.release("2.0.0")
    await fake.change("chg-2", "payments-2.0.0")
    for environment in ("uat", "production"):
        await fake.promote("payments-2.0.0", environment)
    await fake.release("1.0.0", name="ledger-1.0.0", application="ledger")
    await fake.promote("ledger-1.0.0", "production")
    fake.cluster.put_namespace("shop-production", stack="shop", environment="production", tier="Production")
    put(fake, "Environment", "shop", "production", PRODUCTION)
    spec = fake.cluster.raw("Release", "payments", "payments-1.0.0")["spec"]
    put(fake, "Release", "shop", "shop-1.0.0", {**spec, "application": "shop"})
    refs = {"releaseRef": {"name": "shop-1.0.0"}, "environmentRef": {"name": "production"}}
    put(fake, "Promotion", "shop", "shop", refs)
    await fake.settle()
    await settled(fake)


async def settled(fake: FakeWorld) -> None:
    await fake.settle()
    fake.process.take()


async def only(fake: FakeWorld, name: str) -> list[Key]:
    """The queued key with that name, without processing it."""
    await fake.watch()
    return [key for key in fake.process.take() if f"{key.kind} {key.name}" == name]


async def woken(fake: FakeWorld) -> set[str]:
    """Kind and name of all objects that were queued since everything was settled."""
    await fake.watch()
    keys = (key for key in fake.process.take() if key.kind != NEXT_STEPS)
    return {f"{k.kind} {k.name}" if k.namespace == "payments" else str(k) for k in keys}


async def test_a_new_phase_queues_all_related_objects(fake: FakeWorld) -> None:
    await stack(fake)
    rival = await fake.promote("payments-2.0.0", "production", name="again")
    await settled(fake)
    await fake.edit("Promotion", OPEN, abort=True)
    await fake.process.process_key(*await only(fake, f"Promotion {OPEN}"))
    assert await fake.phase(OPEN) == "Aborted"
    assert await woken(fake) == {
        f"Promotion {OPEN}",
        f"Promotion {rival}",
        f"Promotion {IN_UAT}",
        "Release payments-2.0.0",
        # It runs in integration, until another release comes there.
        "Release payments-1.0.0",
        "Environment production",
        "ChangeRequest chg-2",
    }


async def test_a_waiting_promotion_is_superseded_as_soon_as_a_newer_one_may_run(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"], "hold": {"reason": "not yet"}})
    old = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(old) == "Succeeded"
    waiting = await fake.promote("payments-1.0.0", "uat")
    await fake.promote(await fake.release("2.0.0"), "uat")
    await fake.settle()
    assert await fake.phase(waiting) == "OnHold"

    # The newer one remains on hold, too: only its gate Order opens.
    await fake.promote("payments-2.0.0", "integration")
    await fake.settle()
    assert await fake.phase("payments-2.0.0-uat") == "OnHold"
    assert await fake.phase(waiting) == "Superseded"


async def test_gate_messages_of_a_waiting_promotion_queue_no_other_object(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.write_status("Promotion", OPEN, {"waitsFor": "bob"})
    assert await woken(fake) == set()


async def test_a_created_or_deleted_promotion_queues_related_objects(fake: FakeWorld) -> None:
    await stack(fake)
    around = {"Release payments-1.0.0", "Environment uat", f"Promotion {IN_UAT}"}
    new = await fake.promote("payments-1.0.0", "uat")
    queued = await woken(fake)
    assert around | {f"Promotion {new}"} <= queued
    assert f"Promotion {OPEN}" not in queued, "it is into another environment, and of another release"
    await fake.delete("Promotion", new)
    assert around <= await woken(fake)


async def test_a_promotion_on_hold_queues_its_freezes(fake: FakeWorld) -> None:
    await stack(fake)
    for place in ("payments", "shop", ROOT):
        put(fake, "FreezeWindow", place, "later", {**FREEZE, "start": "2030-01-01T00:00:00"})
    await settled(fake)
    await fake.write_status("Promotion", OPEN, {"phase": "OnHold"})
    found = await woken(fake)
    assert {"FreezeWindow later", f"FreezeWindow {ROOT}/later"} <= found
    assert "FreezeWindow shop/later" not in found


async def test_a_release_queues_its_promotions_and_changes(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.edit("Release", "payments-2.0.0", hold={"reason": "a defect"})
    assert await woken(fake) == {
        "Release payments-2.0.0",
        f"Promotion {OPEN}",
        f"Promotion {IN_UAT}",
        "ChangeRequest chg-2",
    }


async def test_cosmetic_changes_of_a_release_queue_nothing(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.write_status("Release", "payments-2.0.0", {"passed": "uat", "inUse": False})
    assert await woken(fake) == {"Release payments-2.0.0"}


async def test_an_edited_environment_queues_its_stack(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.edit("Environment", "production", retired=True)
    found = await woken(fake)
    everything = {key_of(obj) for obj in await fake.objects() if obj.metadata.namespace == "payments"}
    finished = f"Promotion {IN_INTEGRATION}"
    assert {f"{key.kind} {key.name}" for key in everything if key.kind != "AuditRecord"} - {finished} <= found
    assert finished not in found
    assert not [name for name in found if "shop" in name]


async def test_the_status_of_an_environment_queues_nothing(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.write_status("Environment", "production", {"running": "something"})
    assert await woken(fake) == {"Environment production"}


async def test_a_baseline_queues_every_stack(fake: FakeWorld) -> None:
    await stack(fake)
    put(fake, "Environment", ROOT, "production", {"tier": "Production"})
    everywhere = {"Environment production", "Environment shop/production", f"Promotion {OPEN}", "Promotion shop/shop"}
    assert everywhere <= await woken(fake)


async def test_an_approved_rule_queues_waiting_promotions(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.freeze()
    await settled(fake)
    waiting = {f"Promotion {OPEN}", f"Promotion {IN_UAT}", "Promotion ledger-1.0.0-production"}
    entry = {"role": "board", "decision": "Approved", "by": "ann"}
    await fake.write_status("Environment", "production", {"approvals": [entry]})
    assert waiting | {"ChangeRequest chg-2"} <= await woken(fake)
    await fake.write_status("FreezeWindow", "stop", {"approvals": [entry]})
    assert waiting <= await woken(fake)


async def test_governance_of_a_baseline_queues_other_rules(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.freeze()
    await fake.create("ReleaseCalendar", "two-weekly", CALENDAR)
    await settled(fake)
    put(fake, "Environment", ROOT, "base", {"tier": "Production", "governance": BOARD})
    rules = {"FreezeWindow stop", "ReleaseCalendar two-weekly", "Environment uat", f"Promotion {OPEN}"}
    assert rules <= await woken(fake)


async def test_a_new_environment_queues_its_calendar(
    fake: FakeWorld,
) -> None:
    await stack(fake)
    await fake.create("ReleaseCalendar", "two-weekly", CALENDAR)
    await settled(fake)
    await fake.environment("second", {**PRODUCTION, "tier": "Production"})
    assert "ReleaseCalendar two-weekly" not in await woken(fake)
    put(fake, "Environment", ROOT, "base", {"tier": "Production", "governance": BOARD})
    await settled(fake)
    await fake.environment("third", PRODUCTION)
    assert "ReleaseCalendar two-weekly" in await woken(fake)


async def test_an_edited_change_queues_affected_promotions(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.edit("ChangeRequest", "chg-2", environments=["uat"])
    assert {f"Promotion {OPEN}", f"Promotion {IN_UAT}"} <= await woken(fake)
    await settled(fake)
    await fake.edit("ChangeRequest", "chg-2", environments=["production"])
    assert {f"Promotion {OPEN}", f"Promotion {IN_UAT}"} <= await woken(fake)


async def test_a_decision_queues_only_promotions_of_its_release(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.approve("chg-2")
    found = await woken(fake)
    assert found - {f"Promotion {IN_UAT}"} == {"ChangeRequest chg-2", f"Promotion {OPEN}"}


async def test_a_new_change_queues_promotions_that_refer_to_it(fake: FakeWorld) -> None:
    await stack(fake)
    names_it = await fake.promote("payments-1.0.0", "production", changeRequestRef={"name": "chg-9"})
    await settled(fake)
    await fake.change("chg-9", "payments-2.0.0")
    assert f"Promotion {names_it}" in await woken(fake)


async def test_a_new_change_queues_rollbacks(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    for version, change in (("1.0.0", "chg-1"), ("2.0.0", "chg-2")):
        release = await fake.release(version)
        await fake.change(change, release)
        await fake.settle()
        await fake.approve(change)
        await fake.promote(release, "production")
        await fake.settle()
    await fake.delete("ChangeRequest", "chg-1")
    await fake.freeze()
    await fake.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await settled(fake)
    assert await fake.phase("back") == "OnHold", await fake.succeeded_message("back")
    await fake.change("chg-9", "payments-2.0.0")
    assert "Promotion back" in await woken(fake)


async def test_a_freeze_queues_affected_promotions(fake: FakeWorld) -> None:
    await stack(fake)
    here = {f"Promotion {OPEN}", f"Promotion {IN_UAT}", "Promotion ledger-1.0.0-production"}
    await fake.freeze()
    found = await woken(fake)
    assert here <= found
    assert "Promotion shop/shop" not in found
    assert f"Promotion {IN_INTEGRATION}" not in found
    put(fake, "FreezeWindow", ROOT, "everywhere", FREEZE)
    assert here | {"Promotion shop/shop"} <= await woken(fake)


async def test_a_freeze_queues_no_releases(fake: FakeWorld) -> None:
    await stack(fake)
    await fake.freeze()
    assert not [name for name in await woken(fake) if name.startswith("Release ")]


async def test_a_namespace_queues_promotions_into_it(fake: FakeWorld) -> None:
    await stack(fake)
    fake.cluster.put_namespace("payments-production", stack="payments", environment="production", tier="UAT")
    found = await woken(fake)
    assert {f"Promotion {OPEN}", "Environment production", "Namespace /payments-production"} <= found
    assert not {f"Promotion {IN_UAT}", "Promotion shop/shop"} & found


async def test_a_created_object_queues_those_that_missed_it(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote("payments-1.0.0", "integration")
    await settled(fake)
    await fake.release("1.0.0")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def work_of_a_promotion(applications: int, old_releases: int) -> int:
    """How many reconciliations one promotion takes into an environment where those of other applications wait."""
    fake = FakeWorld()
    await fake.environment("production", PRODUCTION)
    for number in range(old_releases):
        await fake.release(f"0.{number}.0")
    names = [f"app{number}" for number in range(applications)]
    for name in names:
        await fake.create_target_namespace("production", "Production", name)
        await fake.release("1.0.0", name=f"{name}-1.0.0", application=name)
        await fake.change(name, f"{name}-1.0.0", schedule=None)
        await fake.promote(f"{name}-1.0.0", "production")
    await fake.release("1.0.0")
    await fake.change("chg-1", "payments-1.0.0")
    promotion = await fake.promote("payments-1.0.0", "production")
    await settled(fake)
    before = len(fake.process.worked)
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    return len(fake.process.worked) - before


async def test_work_per_promotion_does_not_grow_with_waiting_ones() -> None:
    assert await work_of_a_promotion(applications=9, old_releases=0) == await work_of_a_promotion(1, 0)


async def test_work_per_promotion_does_not_grow_with_releases() -> None:
    assert await work_of_a_promotion(applications=1, old_releases=20) == await work_of_a_promotion(1, 0)


async def test_an_unreadable_rule_queues_affected_promotions(fake: FakeWorld) -> None:
    await stack(fake)
    odd = Key("FreezeWindow", "payments", "odd")
    fake.process.store.put_broken(odd, "spec.start: not a time", status=None)
    assert f"Promotion {OPEN}" in await woken(fake)
    await fake.process.process_key(Key("Promotion", "payments", OPEN))
    assert "odd" in await fake.succeeded_message(OPEN)
    fake.process.store.remove(odd)
    assert f"Promotion {OPEN}" in await woken(fake)


def without_times(found: object) -> object:
    """An object without the time of the next check, which every reconciliation changes."""
    if isinstance(found, dict):
        return {key: without_times(value) for key, value in found.items() if key not in ("retryAt", "resourceVersion")}
    return [without_times(value) for value in found] if isinstance(found, list) else found


@pytest.mark.parametrize(
    "lead", [*SCENARIOS, *(situation.make for situation in SITUATIONS)], ids=lambda lead: lead.__name__
)
async def test_all_objects_are_up_to_date_without_further_changes(
    fake: FakeWorld, lead: Callable[[FakeWorld], Awaitable[object]]
) -> None:
    """Reconciling everything again writes nothing, so no affected object was missed."""
    await lead(fake)
    await fake.settle()
    before = [without_times(obj.model_dump(mode="json", by_alias=True)) for obj in await fake.objects()]
    fake.process.add_everything()
    await fake.process.settle()
    assert [without_times(obj.model_dump(mode="json", by_alias=True)) for obj in await fake.objects()] == before


async def test_a_change_that_awaits_its_review_is_not_woken_by_later_deployments(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    for version in ("1.0.0", "2.0.0", "3.0.0"):
        fake.process.worked.clear()
        release = await fake.release(version)
        await fake.change(release, release, "Manual")
        promotion = await fake.promote(release, "production")
        await fake.settle()
        await fake.approve(release)
        await fake.settle()
        assert await fake.phase(promotion) == "Succeeded"
    assert (await fake.raw("ChangeRequest", "payments-1.0.0"))["status"]["phase"] == "Review"
    assert Key("ChangeRequest", "payments", "payments-1.0.0") not in fake.process.worked
