"""People hold a train after the approvals. Their later decision counts."""

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.histories.test_undoing import approve_for_production, approved_candidate
from tests.workflow.world import ROOT

CANDIDATE, FIX = "payments-1.1.0", "payments-1.1.1"
NO_GO = "rita put train 2027.02 on hold: No go"


@pytest.fixture
async def bank(tmp_path) -> Company:
    """February 17: 1.1.0 has all that it needs for train 2027.02 on the 23rd."""
    bank = await live(tmp_path)
    await approved_candidate(bank)
    return bank


async def late_fix(bank: Company) -> None:
    await bank.build("payments", "1.1.1")
    await approve_for_production(bank, FIX, f"--replaces {CANDIDATE}")
    await bank.run("quinn", f"sign-off {FIX}-system-test --role qa")
    await bank.run("jo", f"promote {FIX} --env uat")
    await bank.run("bea", f"sign-off {FIX}-uat --role business")


async def set_cadence(bank: Company, sprints: int) -> None:
    train = bank.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"]["train"]
    await bank.edit_rule("ReleaseCalendar", "releases", train={**train, "sprints": sprints}, movedTrains=[])
    await bank.approve_rules()


async def runs_on(bank: Company, day: str) -> str:
    await bank.until(day)
    return (await bank.running("production"))["app"]


async def authorized(bank: Company, release: str) -> tuple[str, str]:
    conditions = (await bank.status("ChangeRequest", f"{release}-production"))["conditions"]
    return next((each["status"], each["reason"]) for each in conditions if each["type"] == "Authorized")


@beginning
async def late_fix_joins_a_held_train(bank: Company) -> None:
    await approved_candidate(bank)
    await bank.run("rita", "train hold --reason 'No go'")
    await late_fix(bank)
    assert await runs_on(bank, "2027-02-23") == "1.0.0"


async def test_a_late_fix_that_is_held_stays_held_on_the_next_train(tmp_path):
    bank = await live(tmp_path)
    await late_fix_joins_a_held_train(bank)
    await bank.until("2027-03-17")
    assert await bank.gate(f"{FIX}-production", "Hold") == "TrainHeld"


async def test_a_hold_stops_a_late_fix_that_joins_afterward_and_says_who_set_it(tmp_path):
    bank = await live(tmp_path)
    await late_fix_joins_a_held_train(bank)
    await bank.run("jo", f"hold {FIX} --reason Mine")
    for line in (f"unhold {FIX}", "train", f"why {FIX}-production"):
        assert NO_GO in " ".join((await bank.run("jo", line)).split())
    assert await authorized(bank, FIX) == ("False", "TrainHeld")
    alone = await bank.copy()
    assert "no longer held" in await alone.run("jo", f"unhold {FIX}")
    assert await authorized(alone, FIX) != ("False", "TrainHeld")

    await bank.run("jo", "train unhold")
    assert await bank.running("production") == {"app": "1.1.1"}
    assert not bank.waiting_rules()


@pytest.mark.parametrize(("sprints", "is_held_first"), [(1, True), (3, True), (3, False)])
async def test_a_hold_and_a_new_cadence_in_either_order(bank, sprints, is_held_first):
    if not is_held_first:
        await set_cadence(bank, sprints)
    assert CANDIDATE in await bank.run("rita", "train hold --reason 'No go'")
    if is_held_first:
        await set_cadence(bank, sprints)

    assert await runs_on(bank, "2027-02-23") == "1.0.0"
    await bank.run("rita", "train unhold")
    assert await bank.running("production") == {"app": "1.1.0"}


async def test_a_renamed_train_is_moved_with_its_releases_and_its_hold(bank):
    await bank.run("rita", "train hold --reason 'No go'")
    await set_cadence(bank, 1)
    await bank.run("petra", "train move --to 2027-03-02T09:00 --reason 'Audit week'")
    await bank.approve_rules()

    assert (await bank.status("Release", CANDIDATE))["trains"][0]["production"].startswith("2027-03-02")
    assert await runs_on(bank, "2027-03-02") == "1.0.0"
    await bank.run("rita", "train unhold")
    assert await bank.running("production") == {"app": "1.1.0"}


async def test_a_hold_does_not_end_when_the_time_of_its_train_does(bank):
    await bank.run("rita", "train hold --reason 'No go'")
    await bank.until("2027-03-18")
    for person in ("carl", "cora"):
        await bank.run(person, f"approve {CANDIDATE}-production --role cab")

    assert await runs_on(bank, "2027-03-23") == "1.0.0"
    assert NO_GO in await bank.run("rita", "train unhold")
    assert await bank.running("production") == {"app": "1.1.0"}


@pytest.mark.parametrize(
    ("only", "excluded", "then_runs"),
    [(["payments"], None, "1.0.0"), (["web"], None, "1.1.0"), ([], ["web"], "1.0.0"), ([], ["payments"], "1.1.0")],
)
async def test_a_hold_of_part_of_a_train_stops_only_that_part(bank, only, excluded, then_runs):
    spec = {"reason": "No go", "timeZone": "UTC", "start": "2027-02-23T00:00:00", "applications": only}
    spec["futureNames"] = ["web"]
    await bank.create("FreezeWindow", "no-go", {**spec, "train": {"name": "2027.02", "excluded": excluded}})
    await bank.settle()
    assert await runs_on(bank, "2027-02-23") == then_runs


async def test_the_hold_of_a_train_does_not_stop_an_exercise(bank):
    await bank.exercise("drill", {"start": "2027-02-23T10:00:00Z", "end": "2027-02-23T14:00:00Z"})
    bank.decide("ChangeRequest", bank.stack, "drill", "carl", "cora")
    await bank.run("rita", "train hold --reason 'No go'")
    await bank.until("2027-02-23", 11)
    conditions = (await bank.status("ChangeRequest", "drill"))["conditions"]
    assert next(each["status"] for each in conditions if each["type"] == "Authorized") == "True"
