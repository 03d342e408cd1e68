"""People hold a train, drop a service, or replace a candidate after the approvals. Their later decision counts."""

import json

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.fleet import RAISE, Fleet, small_fleet
from tests.workflow.world import ROOT

CANDIDATE, FIX = "payments-1.1.0", "payments-1.1.1"
NO_GO = "rita put train 2027.02 on hold: No go"


async def schedule(bank: Company, release: str, options: str = "") -> None:
    await bank.run("jo", f"{NEW} {release} {options}")
    await bank.run("jo", f"promote {release} --env production")
    for person in ("carl", "cora"):
        await bank.run(person, f"approve {release}-production --role cab")


@beginning
async def candidate_waits(bank: Company) -> None:
    await bank.tested("1.1.0")
    await bank.until("2027-02-16")
    await bank.accept(CANDIDATE, "business")
    await schedule(bank, CANDIDATE)
    await bank.until("2027-02-18")


@pytest.fixture
async def bank(tmp_path) -> Company:
    """February 18: 1.1.0 has all that it needs for train 2027.02 on the 23rd."""
    bank = await live(tmp_path)
    await candidate_waits(bank)
    return bank


async def late_fix(bank: Company) -> None:
    await bank.build("payments", "1.1.1")
    await schedule(bank, FIX, f"--replaces {CANDIDATE}")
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


async def test_a_hold_stops_a_late_fix_that_joins_afterward_and_says_who_set_it(bank):
    await bank.run("rita", "train hold --reason 'No go'")
    await late_fix(bank)

    assert await runs_on(bank, "2027-02-23") == "1.0.0"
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


@pytest.mark.parametrize("sprints", [1, 3])
@pytest.mark.parametrize("is_held_first", [True, False])
async def test_a_hold_and_a_new_cadence_in_either_order(bank, sprints, is_held_first):
    if not is_held_first:
        await set_cadence(bank, sprints)
    assert CANDIDATE in await bank.run("rita", "train hold --reason 'No go'")
    if is_held_first:
        await set_cadence(bank, sprints)

    assert await runs_on(bank, "2027-02-23") == "1.0.0"
    await bank.run("rita", "train unhold")
    assert await bank.running("production") == {"app": "1.1.0"}


@pytest.mark.parametrize("is_fixed_first", [True, False])
async def test_a_late_fix_keeps_or_finds_its_train_under_a_new_name(bank, is_fixed_first):
    if is_fixed_first:
        await late_fix(bank)
    await set_cadence(bank, 1)
    if not is_fixed_first:
        await late_fix(bank)
    assert await runs_on(bank, "2027-02-23") == "1.1.1"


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


async def test_a_hold_and_a_drop_stop_neither_an_emergency_nor_its_rollback(bank):
    await bank.run("rita", "train hold --reason 'No go'")
    await bank.run("rita", "train drop payments --reason 'Not ready'")
    fix = await bank.build("payments", "1.1.1")
    await bank.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --reason Outage")
    change = next(each for each in bank.cluster.all_raw() if each.get("spec", {}).get("type") == "Emergency")
    await bank.run("erin", f"approve {change['metadata']['name']} --role ecab")
    assert await bank.running("production") == {"app": "1.1.1"}

    await bank.run("jo", "rollback payments --env production --reason Worse")
    assert await bank.running("production") == {"app": "1.0.0"}


async def test_a_hold_of_a_train_that_does_not_exist_says_that_it_stops_nothing(bank):
    spec = {"reason": "No go", "timeZone": "UTC", "start": "2027-02-10T00:00:00", "train": {"name": "2027.20"}}
    await bank.create("FreezeWindow", "typo", spec)
    await bank.settle()

    ready = next(each for each in (await bank.status("FreezeWindow", "typo"))["conditions"] if each["type"] == "Ready")
    assert (ready["status"], ready["reason"]) == ("False", "TrainUnknown")


async def test_a_drop_keeps_another_release_of_the_service_off_the_train(bank):
    await bank.run("jo", "train drop payments --reason 'Not ready'")
    await late_fix(bank)

    assert await runs_on(bank, "2027-02-23") == "1.0.0"
    assert await authorized(bank, FIX) == ("False", "DroppedFromTrain")
    await bank.run("jo", "train unhold payments")
    assert await bank.running("production") == {"app": "1.1.1"}


async def test_the_drop_of_a_late_fix_names_the_candidate_that_can_be_taken_back(bank):
    await late_fix(bank)
    said = await bank.run("jo", "train drop payments --reason 'Not ready'")
    assert f"cancel change {FIX}-production" in " ".join(said.split())
    assert f"payments/{CANDIDATE}: dropped" in said
    assert f"payments/{CANDIDATE}: the drop is taken back" in await bank.run("jo", "train unhold payments")


async def test_a_dropped_candidate_does_not_give_its_row_to_a_build_without_a_change(tmp_path):
    bank = await live(tmp_path)
    await bank.run("jo", f"{NEW} {await bank.build('payments', '1.1.0')}")
    await bank.build("payments", "1.2.0")
    await bank.run("quinn", f"sign-off {CANDIDATE}-system-test --role qa", exit_code=None)
    assert f"payments/{CANDIDATE}: dropped" in await bank.run("jo", "train drop payments --reason 'Not ready'")
    assert f"payments/{CANDIDATE}: the drop is taken back" in await bank.run("jo", "train unhold payments")


async def test_a_drop_cancels_the_change_of_a_late_fix_that_is_not_approved_yet(bank):
    await bank.build("payments", "1.1.1")
    await bank.run("jo", f"{NEW} {FIX} --replaces {CANDIDATE}")

    said = await bank.run("jo", "train drop payments --reason 'Not ready'")

    assert "group" not in said
    assert (await bank.status("ChangeRequest", f"{FIX}-production"))["phase"] == "Canceled"


async def test_the_change_of_a_replaced_candidate_ends_and_wait_agrees_with_the_gates(bank):
    assert await authorized(bank, CANDIDATE) == ("False", "TrainNotDue")
    await bank.build("payments", "1.1.1")
    await schedule(bank, FIX, f"--replaces {CANDIDATE}")

    said = await bank.run("ci", f"wait {CANDIDATE}-production --timeout 2s", exit_code=1)
    assert f"is Canceled: canceled: {FIX} replaces {CANDIDATE}" in " ".join(
        said.replace("the change is Canceled: ", "").split()
    )
    # Its train has come, but the fix was never tested.
    assert await runs_on(bank, "2027-02-23") == "1.0.0"
    assert f"waits for QA to sign off {FIX} in system-test" in await bank.run(
        "ci", f"wait {FIX}-production --timeout 2s", exit_code=None
    )


_TESTED: list[Fleet] = []


@pytest.fixture
async def fleet(tmp_path) -> Fleet:
    """February 16: 1.1.0 of the three services of the shop has passed UAT. Team cards has nothing on the train."""
    if not _TESTED:
        fleet = await small_fleet(tmp_path)
        with fleet.team("shop"):
            for name in fleet.services["shop"]:
                await fleet.build(name, "1.1.0")
        await fleet.through_uat("2027-02-16")
        _TESTED.append(fleet)
    return await _TESTED[0].copy()


def live_services(fleet: Fleet) -> set[str]:
    return {name for name, version in fleet.in_production().items() if version == "1.1.0"}


async def states(fleet: Fleet, day: str = "") -> dict[str, tuple[str, str]]:
    (train,) = json.loads(await fleet.run("jo", f"train {day} -o json"))["trains"]
    return {each["application"]: (each["standing"], each["why"]) for each in train["applications"]}


async def test_a_dropped_service_is_shown_with_the_reason_and_takes_the_next_train(fleet):
    await fleet.to_production()
    await fleet.run("jo", "train drop web --reason 'Not this month'")
    assert (await states(fleet))["web"] == ("Dropped", "jo dropped web from train 2027.02: Not this month")
    assert set(await states(fleet, "2027.03")) == {"web"}

    await fleet.until("2027-02-23")
    await fleet.until("2027-03-16")
    assert live_services(fleet) == {"api", "ledger"}
    assert "! jo dropped web from train 2027.02" in await fleet.run("jo", RAISE)
    await fleet.run("jo", f"{RAISE} web")
    fleet.approve_changes()
    await fleet.run("jo", "train promote web --env production")
    await fleet.until("2027-03-23")
    assert live_services(fleet) == {"api", "ledger", "web"}


async def test_a_hold_is_set_and_ended_in_parts_and_covers_a_stack_without_releases(fleet):
    await fleet.to_production()
    assert "cards/train-2027.02: put on hold" in await fleet.run("jo", "train hold -A --except web --reason INC-7")
    await fleet.run("jo", "train hold web --reason INC-7")
    assert "5 done before" in await fleet.run("jo", "train hold -A --reason INC-7")
    await fleet.until("2027-02-23")
    assert live_services(fleet) == set()

    await fleet.run("jo", "train unhold api")
    assert live_services(fleet) == {"api"}
    assert "except for ledger" in await fleet.run("jo", "train unhold -A --except ledger")
    assert live_services(fleet) == {"api", "web"}
    await fleet.run("jo", "train unhold ledger")
    assert live_services(fleet) == {"api", "ledger", "web"}
    assert {each["status"]["phase"] for each in fleet.cluster.all_raw() if each["kind"] == "FreezeWindow"} == {"Lifted"}


@pytest.mark.parametrize("first", ["api", "--except web"])
async def test_a_group_that_is_raised_in_two_runs_is_one_group(fleet, first):
    await fleet.run("jo", f"{RAISE} --together {first}")
    assert "it joins api-1.1.0" in await fleet.run("jo", f"{RAISE} --together")

    group = [f"{name}-1.1.0" for name in fleet.services["shop"]]
    specs = [fleet.cluster.raw("ChangeRequest", "shop", f"{name}-production")["spec"] for name in group]
    assert [each["together"] for each in specs] == [group] * 3
