"""A promotion with spec.onCall, which is all that the API server accepts from people on call besides rollbacks."""

import json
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


async def test_their_freeze_of_all_environments_lets_an_approved_emergency_through_its_tests(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.run("jo", "freeze now --reason INC-77 --exempt Emergency")
    fix, other = await company.build("payments", "1.0.1"), await company.build("payments", "1.1.0")
    await company.run("jo", EMERGENCY)
    assert await company.gate(f"{fix}-integration-2", "Freeze") == "FreezeActive"
    said = await company.run("jo", "why inc-77", exit_code=None)
    assert "next: lockflight -n payments approve inc-77" in said
    assert "lift" not in said

    await company.run("erin", "approve inc-77 --role ecab --yes")
    await company.advance(minutes=1)
    assert await company.running("production") == {"app": "1.0.1"}
    assert (await company.running("uat"), await company.running("integration")) == ({"app": "1.0.0"}, {"app": "1.0.1"})
    assert not (await company.status("Release", other)).get("environments")


async def test_a_developer_can_verify_it_again_after_the_emergency(tmp_path: Path) -> None:
    company = await live(tmp_path)
    fix = await company.build("payments", "1.0.1")
    await company.run("jo", EMERGENCY)
    await company.promote(fix, "system-test", name="night", onCall=True)
    await company.settle()
    await company.run("jo", "change cancel inc-77 --reason Solved")
    said = await company.run("jo", "verify rerun night -o json")
    again = await company.status("Promotion", json.loads(said)["metadata"]["name"])
    assert again["phase"] == "AwaitingSignOff"


async def test_their_freeze_lets_an_emergency_be_tested_that_can_only_be_approved_afterward(tmp_path: Path) -> None:
    company = await live(tmp_path)
    company.cluster.configs["Secret", "payments", "db", "values.yaml"] = b"password: hunter-two"
    raw = company.cluster.raw("Environment", "payments", "production")
    raw["metadata"].setdefault("annotations", {})["lockflight.dev/editors"] = "petra"
    await company.write({**raw, "spec": {**raw["spec"], "valuesFrom": [{"kind": "Secret", "name": "db"}]}})
    await company.settle()
    company.decide("Environment", "payments", "production", *BOARD)
    await company.run("jo", "freeze now --reason INC-77 --exempt Emergency")
    await company.build("payments", "1.0.1")
    other = await company.build("payments", "1.1.0")
    await company.run("jo", EMERGENCY)
    await company.advance(minutes=1)
    assert (await company.running("system-test"), await company.running("production")) == (
        {"app": "1.0.1"},
        {"app": "1.0.0"},
    )
    await company.run("erin", "approve inc-77 --role ecab --yes")
    await company.advance(minutes=1)
    assert await company.running("production") == {"app": "1.0.1"}
    assert not (await company.status("Release", other)).get("environments")
