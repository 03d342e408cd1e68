"""A restore must not lift a hold that the archive has a record of."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.insight.promotions.board import stacks
from lockflight.policy.audit.backup.proof import EFFECTS
from tests.workflow.hubs import backed_up_hub


async def test_a_hold_from_after_the_backup_survives_the_restore():
    old = await backed_up_hub()
    await old.edit("Release", "payments-1.1.0", hold={"reason": "corrupts the ledger"})
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()
    assert [r.spec.action for r in new.records(AuditAction.PUT_ON_HOLD, AuditAction.RESUMED)] == ["PutOnHold"]

    promotion = await new.promote("payments-1.1.0", "production")
    await new.settle()

    assert await new.phase(promotion) == "OnHold"


def test_a_restore_knows_what_each_audit_action_means():
    assert set(EFFECTS) == set(AuditAction)


@pytest.mark.parametrize("was_ended", [False, True])
async def test_holds_are_still_recorded_after_the_restore(was_ended):
    old = await backed_up_hub()
    for hold in [{"reason": "first"}, None] if was_ended else [{"reason": "first"}]:
        await old.edit("Release", "payments-1.1.0", hold=hold)
        await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()
    assert ("hold" not in (await new.raw("Release", "payments-1.1.0"))["spec"]) == was_ended
    assert (
        "put on hold after the backup" in str([r.spec.facts for r in new.records(AuditAction.RESTORED)])
    ) != was_ended

    for hold in (None, {"reason": "second"}):
        await new.edit("Release", "payments-1.1.0", hold=hold)
        await new.settle()

    records = new.records(AuditAction.PUT_ON_HOLD, AuditAction.RESUMED)
    assert [r.spec.facts.get("comment") for r in records] == ["first", None, "second"]


async def test_what_was_deployed_after_the_backup_is_shown_as_unknown_until_the_next_promotion():
    async def shown():
        production = Environment.model_validate(await new.raw("Environment", "production"))
        (stack,) = stacks([production], (), ())
        return stack.cells()["payments", "production"].text

    old = await backed_up_hub()
    await old.promote("payments-1.1.0", "production")
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()
    assert await shown() == "unknown (last started: 1.1.0)"

    await new.promote(await new.approved_release("1.2.0", "Manual"), "production")
    await new.resume()
    assert await shown() == "1.2.0"


async def test_after_a_restore_a_new_change_returns_to_what_the_backup_had_verified():
    old = await backed_up_hub()
    await old.promote("payments-1.1.0", "production")
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()

    await new.change("back", "payments-1.0.0", "Manual", rollbackPlan={"strategy": "Manual", "steps": ["call us"]})
    await new.settle()
    await new.approve("back")
    promotion = await new.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await new.resume()

    status = await new.status("Promotion", promotion)
    assert status["phase"] == "Succeeded", [
        gate for gate in status["gates"] if gate["outcome"] in ("Waiting", "Denied")
    ]


async def test_a_rollback_that_the_backup_does_not_prove_is_told_where_it_can_go():
    old = await backed_up_hub()
    await old.promote("payments-1.1.0", "production")
    await old.settle()
    new = await old.lose()
    await new.restore()
    await new.resume()

    promotion = await new.promote("payments-1.1.0", "production", name="back", action="Rollback")
    await new.resume()

    (order,) = (gate for gate in (await new.status("Promotion", promotion))["gates"] if gate["name"] == "Order")
    assert "was not verified in production before backup" in order["message"]
    assert order["message"].endswith("such as payments-1.0.0")
