"""``upgrade check`` lists a promotion that the installed operator would have let through."""

import pytest

from tests.tables.stops.checks import before_the_stop
from tests.tables.stops.stops import PROMOTION, STOPS, Names
from tests.tables.stops.ways_around import WAYS_AROUND


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("late_fix", "ReplacementRequested"),
        ("deferral", "ChangeDeferred"),
        ("postponement", "PostponementPending"),
    ],
)
async def test_a_new_wait_is_listed_until_the_operator_knows_it(name, reason, tmp_path):
    company, stop = await before_the_stop(tmp_path), STOPS[name]
    unaware = (await company.status("Promotion", PROMOTION))["gates"]
    await stop.forms["yaml"](company, stop.by, Names())
    finding = f"Promotion {PROMOTION} in payments ({reason})"
    assert finding not in await company.run("petra", "upgrade check", exit_code=None)
    await company.write_status("Promotion", PROMOTION, {"gates": unaware})
    assert finding in await company.run("petra", "upgrade check", exit_code=1)


async def test_a_rejection_that_another_signer_has_outvoted_is_listed(tmp_path, monkeypatch):
    company = await before_the_stop(tmp_path)
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr("lockflight.workflow.approvals.recorded_rejections.for_status", lambda _: None)
        await STOPS["rejected_sign_off"].forms["yaml"](company, "bea", Names())
        await WAYS_AROUND["another_signer"][0](company)
    said = await company.run("petra", "upgrade check", exit_code=1)
    assert f"Promotion {PROMOTION} in payments (RejectionStands)" in said


async def test_the_hold_of_a_twin_is_listed_until_the_operator_knows_it(tmp_path):
    company = await before_the_stop(tmp_path)
    unaware = (await company.status("Promotion", PROMOTION))["gates"]
    await company.ask("chg-3", "payments-1.1.0", "HelmRollback", hold={"reason": "Unsafe"})
    await company.write_status("Promotion", PROMOTION, {"gates": unaware})
    await company.write_status("ChangeRequest", "chg-2", {"inheritedPauses": None})
    finding = f"Promotion {PROMOTION} in payments (OtherChangeHeld)"
    assert finding in await company.run("petra", "upgrade check", exit_code=1)
