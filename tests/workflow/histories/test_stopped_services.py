"""People hold or drop single services of a train after the approvals. Their later decision counts."""

import json

import pytest

from tests.workflow.company import Company, live
from tests.workflow.fixes import NEW
from tests.workflow.fleet import RAISE, Fleet, small_fleet
from tests.workflow.histories.test_stopped_trains import CANDIDATE, FIX, authorized, late_fix, runs_on
from tests.workflow.histories.test_undoing import approved_candidate


@pytest.fixture
async def bank(tmp_path) -> Company:
    bank = await live(tmp_path)
    await approved_candidate(bank)
    return bank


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
