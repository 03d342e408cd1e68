"""What stops a promotion does so even if the watch has not delivered it yet."""

from datetime import UTC, datetime

import pytest

from lockflight.workflow.runtime.keys import Key
from tests.workflow.company import Company, live
from tests.workflow.fixes import NEW, candidate_approved, replacement


async def reconcile_first(company: Company, promotion: str) -> None:
    await company.process.process_key(Key("Promotion", "payments", promotion))
    await company.settle()


async def test_a_late_fix_does_not_start_after_its_candidate_was_put_on_hold(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    fix = await replacement(company)
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.run("cora", f"approve {fix}-production --role cab")
    await company.accept(fix, "business")
    await company.until("2027-02-22")
    company.clock.move_to(datetime(2027, 2, 23, 9, tzinfo=UTC))
    company.edit_before_watch("Release", "payments-1.1.0", hold={"reason": "Defect"})
    await reconcile_first(company, f"{fix}-production")
    assert await company.phase(f"{fix}-production") == "OnHold"


@pytest.mark.parametrize(("field", "phase"), [("cancel", "Rejected"), ("hold", "OnHold")])
async def test_a_promotion_does_not_start_after_the_change_that_it_follows_was_stopped(tmp_path, field, phase):
    company = await live(tmp_path)
    release = await company.build("payments", "1.1.0")
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("jo", f"{NEW} {release} --name chg")
    company.clock.move_to(datetime(2027, 2, 17, 9, tzinfo=UTC))
    company.edit_before_watch("ChangeRequest", "chg", **{field: {"reason": "Defect"}})
    await reconcile_first(company, f"{release}-uat")
    assert (await company.phase(f"{release}-uat"), await company.running("uat")) == (phase, {"app": "1.0.0"})
