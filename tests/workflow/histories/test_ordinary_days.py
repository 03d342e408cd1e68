"""A small configuration change, a rollback on the day after the train, and the record of an emergency."""

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_in_uat
from tests.workflow.histories.test_rollback_lead_time import require_lead_time

ROLL_BACK = "rollback payments --env production"
WAITING_ROLLBACK = "payments-1.0.0-production-rollback"


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


@beginning
async def train_leaves(company):
    """1.1.0 goes live on Tuesday, February 23. The train's time ends on Thursday at 9:00."""
    await candidate_in_uat(company)
    await company.accept("payments-1.1.0", "business")
    await company.approved("chg-2", "payments-1.1.0", "HelmRollback")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


@beginning
async def approved_rollback_waits(company):
    await train_leaves(company)
    await require_lead_time(company)
    await company.until("2027-03-01")
    await company.run("jo", f"{ROLL_BACK} --reason rounding --assessment known")
    company.decide("ChangeRequest", "payments", "payments-1.0.0-production-back", *BOARD)
    await company.settle()
    assert await company.gate(WAITING_ROLLBACK, "Cadence") == "LeadTimeNotMet"


async def emergency_fix(company, version, base):
    fix = await company.build("payments", version, type="Hotfix", basedOn={"name": f"payments-{base}"})
    await company.run(
        "jo", f"emergency deploy {fix} --env production --incident INC-1 --security-impact none --name inc"
    )
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": version}


async def test_the_change_of_a_train_covers_its_rollback_until_a_day_after_the_train(company):
    await train_leaves(company)
    await company.until("2027-02-26", 8)
    later = await company.copy()
    await company.run("jo", ROLL_BACK)
    assert await company.running("production") == {"app": "1.0.0"}
    await later.until("2027-02-26", 9)
    assert "requires a change" in await later.run("jo", ROLL_BACK, exit_code=1)


async def test_a_waiting_rollback_does_not_undo_the_fix_that_came_first(company):
    await approved_rollback_waits(company)
    await emergency_fix(company, "1.1.1", "1.1.0")
    await company.until("2027-03-04", 11)
    assert await company.running("production") == {"app": "1.1.1"}
    assert await company.gate(WAITING_ROLLBACK, "Concurrency") == "Overtaken"
    assert "promote payments-1.0.0" not in company.read("why", WAITING_ROLLBACK).output


async def test_a_rollback_that_waits_for_its_lead_time_names_the_way_for_an_incident(company):
    await approved_rollback_waits(company)
    advice = company.read("why", WAITING_ROLLBACK).output.partition("in an incident, run ")[2].splitlines()[0]
    for line in advice.split(", then "):
        await company.run("jo", line.replace("INCIDENT", "INC-1 --name inc"))
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_the_record_of_an_emergency_says_that_it_was_approved(company):
    await emergency_fix(company, "1.0.1", "1.0.0")
    for kind, name in (("Promotion", "payments-1.0.1-production"), ("ChangeRequest", "inc")):
        assert (await company.status(kind, name))["route"]["kind"] == "Emergency"


async def small_change(company, number, **values):
    """A Config release of 1.0.0, and what raising its standard change prints."""
    release = await company.release(
        f"1.0.0+cfg.{number}",
        name=f"payments-cfg-{number}",
        type="Config",
        basedOn={"name": "payments-1.0.0"},
        values={"app": {"greeting": "1.0.0", **values}},
    )
    return release, await company.run("jo", f"change new --release {release} --env production --standard small-config")


async def test_a_small_configuration_change_needs_neither_the_board_nor_a_train(company):
    _, printed = await small_change(company, 1, debug=True)
    assert "does not cover values /debug" in printed
    release, _ = await small_change(company, 2, replicaCount=3)
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("jo", f"promote {release} --env uat")
    await company.accept(release, "business")
    await company.run("jo", f"promote {release} --env production")
    await company.until("2027-02-02", 11)
    assert await company.running("production") == {"app": "1.0.0_cfg.2"}
