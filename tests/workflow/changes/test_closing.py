"""A change closes as successful only if its release stayed, and it was reviewed after its last use."""

from lockflight.api.auditrecord import AuditAction
from tests.workflow.promotions.test_metrics import MeasuredWorld


async def back_out(world):
    change = {"name": "chg-1.1.0"}
    await world.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef=change)
    await world.minutes(1)
    assert await world.phase("back") == "Succeeded"


async def test_a_review_cannot_make_a_success_of_a_release_that_was_backed_out():
    await (world := MeasuredWorld()).upgrade("production", {})
    await back_out(world)
    await world.review("chg-1.1.0", outcome="Successful")
    await world.settle()
    status = await world.status("ChangeRequest", "chg-1.1.0")
    assert (status["phase"], status["outcome"]) == ("Closed", "BackedOut")
    assert world.records(AuditAction.FINISHED)[-1].spec.facts["outcome"] == "BackedOut"


async def test_a_review_from_before_the_last_use_does_not_close_the_change():
    await (world := MeasuredWorld()).upgrade("production", {}, raise_change=world.emergency)
    await world.minutes(1)
    await world.review("chg-1.1.0")
    await back_out(world)
    await world.approve("chg-1.1.0", "bob")
    await world.settle()
    assert "reviewed it before it was last used" in (await world.status("ChangeRequest", "chg-1.1.0"))["waitsFor"]
    await world.review("chg-1.1.0", outcome="BackedOut")
    await world.settle()
    assert (await world.status("ChangeRequest", "chg-1.1.0"))["phase"] == "Closed"
