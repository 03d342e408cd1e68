"""A failure that the approvers never saw must not go away without them."""

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.workflow.hubs import backed_up_hub
from tests.workflow.promotions.test_metrics import MeasuredWorld
from tests.workflow.world import PRODUCTION, UAT


async def failed_after_approval():
    """1.0.0 has passed UAT and is approved. Then a scan fails."""
    world = MeasuredWorld()
    await world.environment("uat", UAT)
    rules = {"promotesFrom": ["uat"], "entry": {"evidence": ["static-analysis"]}}
    await world.environment("production", PRODUCTION | rules)
    await world.sign_off(await world.deploy("1.0.0", "uat"), "bea")
    await world.change("chg", "payments-1.0.0")
    await world.settle()
    await world.approve("chg")
    await world.minutes(1)
    await world.attest("payments-1.0.0", "static-analysis", "Failed")
    await world.minutes(1)
    return world


async def test_replacing_the_failure_needs_a_new_approval():
    world = await failed_after_approval()
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(promotion, "Evidence") == "EvidenceFailed"
    await world.attest("payments-1.0.0", "static-analysis", "Passed", reason="false positive")
    await world.minutes(1)
    assert await world.running("production") == {}


async def test_creating_the_release_again_erases_neither_the_failure_nor_a_hold():
    world = await failed_after_approval()
    await world.edit("Release", "payments-1.0.0", hold={"reason": "the scan failed"})
    await world.deploy("1.1.0", "uat")
    await world.minutes(1)
    assert not (await world.status("Release", "payments-1.0.0"))["inUse"], "the API server allows the deletion"
    await world.delete("Release", "payments-1.0.0")
    await world.minutes(1)
    await world.release("1.0.0")
    await world.promote("payments-1.0.0", "production")
    await world.minutes(2)
    assert await world.running("production") == {}


async def created_again(world, name="payments-1.0.0"):
    spec = (await world.raw("Release", "payments-1.0.0"))["spec"]
    await world.delete("Release", "payments-1.0.0")
    await world.restart()
    await world.create("Release", name, {key: value for key, value in spec.items() if key != "hold"})
    promotion = await world.promote(name, "production")
    await world.advance(minutes=1)
    return promotion


async def test_a_new_approval_lets_the_release_with_the_replaced_failure_through():
    world = await failed_after_approval()
    promotion = await created_again(world)
    assert await world.gate(promotion, "Evidence") == "EvidenceFailed"
    await world.attest("payments-1.0.0", "static-analysis", "Passed", by="other", reason="looks fine")
    await world.attest("payments-1.0.0", "static-analysis", "Passed")
    await world.minutes(1)
    assert await world.gate(promotion, "Evidence") == "EvidenceFailed"

    await world.attest("payments-1.0.0", "static-analysis", "Passed", reason="false positive")
    await world.minutes(1)
    assert await world.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert [each["reason"] for each in (await world.status("ChangeRequest", "chg"))["replacedFailures"]] == [
        "false positive"
    ]
    await world.approve("chg")
    await world.minutes(1)

    assert await world.running("production") == {"app": "1.0.0"}
    records = world.records(AuditAction.EVIDENCE_FAILED)
    assert [[each.get("replacedBy") for each in r.spec.facts["failures"]] for r in records] == [[None], ["Passed"]]


async def test_the_same_content_under_another_name_has_the_failure():
    world = await failed_after_approval()
    assert await world.gate(await created_again(world, "payments-again"), "Evidence") == "EvidenceFailed"


async def test_a_failure_that_is_replaced_before_the_operator_looks_voids_the_approval(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg")
    await fake.attest("payments-1.0.0", "scan", "Failed")
    await fake.attest("payments-1.0.0", "scan", "Passed", reason="false positive")
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"


@pytest.mark.parametrize("is_edited", [False, True])
async def test_neither_a_failure_nor_an_edit_overtakes_a_rejection(fake, is_edited):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg", decision="Rejected")
    if is_edited:
        await fake.edit("ChangeRequest", "chg", title="Once more")
    await fake.attest("payments-1.0.0", "scan", "Failed")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg"))["phase"] == "Rejected"


async def test_the_hold_of_a_deleted_release_lasts_until_somebody_ends_it(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg")
    await fake.edit("Release", "payments-1.0.0", hold={"reason": "corrupts the ledger"})
    await fake.settle()
    promotion = await created_again(fake)
    assert await fake.gate(promotion, "Hold") == "ReleaseHeld"

    # As lockflight unhold does it.
    await fake.edit("Release", "payments-1.0.0", hold={"reason": "corrupts the ledger"})
    await fake.edit("Release", "payments-1.0.0", hold=None)
    await fake.settle()

    assert await fake.phase(promotion) == "Succeeded"
    assert len(fake.records(AuditAction.RESUMED)) == 1


async def test_a_failure_from_after_the_backup_voids_the_restored_approval():
    old = await backed_up_hub()
    await old.attest("payments-1.1.0", "scan", "Failed")
    await old.attest("payments-1.1.0", "scan", "Passed", reason="false positive")
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()

    promotion = await new.promote("payments-1.1.0", "production")
    await new.settle()

    assert await new.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert await new.findings() == []
