"""The few steps of each route, a small configuration change, and rollbacks that wait for their lead time."""

from pathlib import Path

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_is_live
from tests.workflow.histories.test_following import NORMAL
from tests.workflow.histories.test_rollback_lead_time import require_lead_time
from tests.workflow.histories.test_routes import HOTFIX, PATCH, small_change

ROLL_BACK = "rollback payments --env production"
WAITING_ROLLBACK = "payments-1.0.0-production-rollback"


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


@beginning
async def approved_rollback_waits(company):
    await candidate_is_live(company)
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


async def test_a_waiting_rollback_does_not_undo_the_fix_that_came_first(company):
    await approved_rollback_waits(company)
    await emergency_fix(company, "1.1.1", "1.1.0")
    await company.until("2027-03-04", 11)
    assert await company.running("production") == {"app": "1.1.1"}
    assert await company.gate(WAITING_ROLLBACK, "Concurrency") == "Overtaken"
    assert "promote payments-1.0.0" not in company.read("why", WAITING_ROLLBACK).output
    step, *_ = (await company.status("ChangeRequest", change := "payments-1.0.0-production-back"))["nextSteps"]
    assert (step["what"], "(Overtaken)" in step["why"]) == (f"cancel change {change}", True)


async def test_a_rollback_that_waits_for_its_lead_time_names_the_way_for_an_incident(company):
    await approved_rollback_waits(company)
    advice = company.read("why", WAITING_ROLLBACK).output.partition("in an incident, run ")[2].splitlines()[0]
    for line in advice.split(", then "):
        await company.run("jo", line.replace("INCIDENT", "INC-1 --name inc"))
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_small_configuration_change_needs_neither_the_board_nor_a_train(company):
    release, _ = await small_change(company, 2, replicaCount=3)
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("jo", f"promote {release} --env uat")
    await company.accept(release, "business")
    await company.run("jo", f"promote {release} --env production")
    await company.until("2027-02-02", 11)
    assert await company.running("production") == {"app": "1.0.0_cfg.2"}


@pytest.mark.parametrize(
    ("version", "spec", "change", "days", "steps"),
    [
        ("1.1.0", {}, NORMAL, ("2027-02-16", "2027-02-23"), 6),
        ("1.0.1", HOTFIX, f"--hotfix PAY-7 {NORMAL}", ("2027-02-02", "2027-02-04"), 6),
        ("1.0.1", {"values": PATCH}, "--standard patch-upgrade", ("2027-02-02", "2027-02-04"), 3),
    ],
    ids=["normal", "hotfix", "standard"],
)
async def test_people_take_few_steps_from_a_build_to_a_closed_change(
    tmp_path: Path, version: str, spec: dict[str, object], change: str, days: tuple[str, str], steps: int
) -> None:
    company, taken = await live(tmp_path), []

    async def step(person: str, line: str) -> None:
        taken.append(await company.run(person, line))

    release = await company.build("payments", version, **spec)
    name, needs_board = f"{release}-production", "--standard" not in change
    await step("jo", f"change new --release {release} --env production {change}")
    await step("quinn", f"sign-off {release}-system-test --role qa --yes")
    for person in ("carl", "cora") if needs_board else ():
        await step(person, f"approve {name} --role cab --yes")
    await company.until(days[0])
    await step("bea", f"sign-off {release}-uat --role business --yes")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.until(days[1])
    assert await company.running("production") == {"app": version}
    if needs_board:
        await step("cleo", f"change review {name} --role cab --outcome Successful --summary fine")
    await company.advance(days=3)

    assert (await company.status("ChangeRequest", name))["phase"] == "Closed"
    assert len(taken) == steps
    assert not [line for line in "".join(taken).splitlines() if " promote " in line]
