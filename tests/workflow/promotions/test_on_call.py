"""A promotion with spec.onCall, which is all that the API server accepts from people on call besides rollbacks."""

from pathlib import Path

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.company import live

EMERGENCY = "emergency deploy payments-1.0.1 --env production --incident INC-77 --name inc-77 --yes"


@pytest.mark.parametrize("environment", ["local", "uat", "production"])
async def test_it_is_rejected_without_an_emergency(tmp_path: Path, environment: str) -> None:
    company = await live(tmp_path)
    release = await company.build("payments", "1.0.1")
    await company.ask("chg-2", release, "HelmRollback")
    company.decide("ChangeRequest", "payments", "chg-2", *BOARD)
    promotion = await company.promote(release, environment, name="night", onCall=True)
    await company.settle()
    assert await company.gate(promotion, "Rules") == "NotAnEmergency"
    assert (await company.status("Promotion", promotion))["phase"] == "Rejected"


async def test_it_serves_only_the_emergency_of_its_own_release(tmp_path: Path) -> None:
    company = await live(tmp_path)
    fix, other = await company.build("payments", "1.0.1"), await company.build("payments", "1.1.0")
    await company.run("jo", EMERGENCY)
    under = {"changeRequestRef": {"name": "inc-77"}, "onCall": True}
    await company.promote(other, "local", name="other", **under)
    await company.promote(fix, "local", name="removal", action="Remove", **under)
    await company.promote(fix, "local", name="own", onCall=True)
    await company.settle()
    phases = [(await company.status("Promotion", name))["phase"] for name in ("other", "removal", "own")]
    assert phases == ["Rejected", "Rejected", "Succeeded"]
