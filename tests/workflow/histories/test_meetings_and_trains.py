"""What the CAB and release managers are told is what happens, and the minutes stay true afterward."""

import asyncio
import json

import pytest

from tests.workflow import terminal
from tests.workflow.company import live
from tests.workflow.fixes import NEW, candidate_accepted, candidate_approved, candidate_is_live
from tests.workflow.fleet import RAISE, small_fleet
from tests.workflow.reader import Reader

RELEASE = "payments-1.1.0"
ROOT = "-n lockflight-system"
MOVE = "train move --to 2027-02-26T09:00"


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    return company


@pytest.fixture
async def shipped(tmp_path):
    company = await live(tmp_path)
    await candidate_is_live(company)
    return company


@pytest.fixture
async def fleet(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build_all("1.1.0")
    await fleet.through_uat("2027-02-16")
    return fleet


def deferred(company, day):
    return json.loads(company.read("cab", "minutes", "--meeting", day, "-o", "json").stdout)["deferred"]


def minutes_row(company, day, *words):
    lines = company.read("cab", "minutes", "--meeting", day).stdout.splitlines()
    return next(line for line in lines if all(word in line for word in words))


async def reject_move(company):
    await company.run("rita", f"{MOVE} --reason Late")
    await company.run("carl", f"{ROOT} rule reject lfcal/releases --role cab --reason No")


# Releases that are let through


async def test_cab_approve_leaves_out_a_change_that_is_edited_while_it_works(fleet, monkeypatch):
    await fleet.run("jo", RAISE)
    append, loop = terminal._Api.append, asyncio.get_running_loop()

    async def raise_risk():
        risk = {"assessment": "It may lose data.", "impact": "High", "likelihood": "High"}
        await fleet.edit("ChangeRequest", "web-1.1.0-production", risk=risk)
        await fleet.settle()

    def append_and_edit(api, kind, namespace, name, *entry):
        written = append(api, kind, namespace, name, *entry)
        if name == "api-1.1.0-production":
            asyncio.run_coroutine_threadsafe(raise_risk(), loop).result()
            api.refresh()
        return written

    monkeypatch.setattr(terminal._Api, "append", append_and_edit)
    await fleet.run("carl", "cab approve --role cab --yes")
    status = await fleet.status("ChangeRequest", "web-1.1.0-production")
    assert (status["risk"]["effective"], status.get("approvals", [])) == ("High", [])


async def test_raising_together_says_how_to_add_a_release_that_has_its_change(fleet):
    await fleet.run("jo", f"{NEW} ledger-1.1.0")
    printed = await fleet.run("jo", f"{RAISE} --together -o json")
    items = json.JSONDecoder().raw_decode(printed[printed.index("{") :])[0]["items"]
    (said,) = (each["message"] for each in items if each["name"] == "ledger-1.1.0-production")
    assert "in no group" in said
    await fleet.run("jo", said.partition(", run ")[2])
    for person in ("carl", "cora"):
        await fleet.run(person, "approve api-1.1.0-production web-1.1.0-production --role cab --yes")
    await fleet.until("2027-02-23")
    assert set(fleet.in_production().values()) == {"1.0.0"}


# Stops that miss


@pytest.mark.parametrize("decision", ["withdraw chg-2 --comment 'The backup has failed'", "cab approve"])
async def test_a_later_decision_of_its_author_leaves_a_condition_open(company, decision):
    await company.run("chris", "approve chg-2 --role cab --condition 'after the backup'")
    assert "not confirmed yet: after the backup" in await company.run("chris", f"{decision} --role cab")
    assert (await company.status("ChangeRequest", "chg-2"))["phase"] == "Authorize"


@pytest.mark.parametrize(("person", "goes_ahead"), [("chris", True), ("carl", False)])
async def test_a_withdrawal_says_that_the_change_stays_approved(company, person, goes_ahead):
    await company.run(person, "approve chg-2 --role cab")
    printed = await company.run(person, "withdraw chg-2 --role cab")
    assert ("this does not stop chg-2" in printed) is goes_ahead
    await company.until("2027-02-23")
    assert (await company.running("production") == {"app": "1.1.0"}) is goes_ahead


@pytest.mark.parametrize("stop", ["reject", "cab defer"])
async def test_a_decision_that_comes_too_late_says_so(shipped, stop):
    printed = await shipped.run("carl", f"{stop} chg-2 --role cab --reason Unsafe")
    assert "! change chg-2 has been carried out" in printed


async def test_a_rejected_move_can_be_asked_for_again(company):
    await reject_move(company)
    assert "give another reason" in await company.run("rita", f"{MOVE} --reason Late")
    assert "is moved to that time" not in await company.run("rita", f"{MOVE} --reason 'The mainframe is down'")
    await company.approve_rules()
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_the_move_of_another_train_leaves_a_rejected_move_out(company):
    await reject_move(company)
    await company.run("rita", "train move --train 2027.03 --to 2027-03-25T09:00 --reason Easter")
    await company.approve_rules()
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_the_rollback_of_a_train_warns_of_releases_that_may_still_start(fleet):
    await fleet.run("jo", RAISE)
    for person in ("carl", "cora"):
        await fleet.run(person, "cab approve --role cab --yes --except ledger-1.1.0-production")
    await fleet.until("2027-02-23")
    printed = await fleet.run("rita", "train rollback --reason Outage -o json")
    assert "ledger-1.1.0 may still start" in printed
    hold = next(line for line in printed.splitlines() if "may still start" in line).partition(", run ")[2]
    await fleet.run("rita", hold.replace("WHY", "Outage"))
    fleet.approve_changes()
    await fleet.settle()
    assert fleet.in_production()["ledger"] == "1.0.0"


async def test_the_review_of_a_train_leaves_out_a_change_whose_rollback_waits(shipped):
    await shipped.run("petra", "hold --env production --reason Wait")
    await shipped.run("rita", "train rollback --reason Outage")
    await shipped.run("rita", "train review --role release-manager --summary 'It went well.'")
    await shipped.run("petra", "unhold --env production")
    assert await shipped.running("production") == {"app": "1.0.0"}


# Minutes


@pytest.mark.parametrize(
    ("person", "later"),
    [
        ("jo", "change edit chg-2 --downtime 5m"),
        ("chris", "approve chg-2 --role cab"),
        ("rita", "train hold --reason No"),
    ],
)
async def test_a_change_that_was_approved_is_no_deferred_item_of_that_time(company, person, later):
    await company.until("2027-02-19")
    await company.run(person, later)
    await company.until("2027-02-26")
    assert deferred(company, "2027-02-18") == []


async def test_a_change_that_lost_its_approvals_is_a_deferred_item_from_then_on(company):
    await company.until("2027-02-18")
    await company.run("jo", "change edit chg-2 --downtime 5m")
    await company.until("2027-02-19")
    assert deferred(company, "2027-02-18") == ["chg-2"]


async def test_a_deferral_makes_even_an_approved_change_a_deferred_item(company):
    await company.run("chris", "cab defer chg-2 --role cab --reason Capacity")
    assert deferred(company, "2027-02-17") == ["chg-2"]


async def test_a_deferred_item_stays_one_if_too_few_approve_afterward(tmp_path):
    company = await live(tmp_path)
    await company.run("jo", f"{NEW} {await candidate_accepted(company)} --name chg")
    await company.run("chris", "cab defer chg --role cab --reason Capacity")
    await company.run("carl", "approve chg --role cab")
    assert deferred(company, "2027-02-17") == ["chg"]


async def test_a_rejected_version_of_a_rule_is_not_in_force_in_the_minutes(company):
    moves = company.cluster.raw("ReleaseCalendar", "lockflight-system", "releases")["spec"]["movedTrains"]
    await reject_move(company)
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=moves)
    assert minutes_row(company, "2027-02-17", "Rejected by carl").endswith("| replaced by version 3 | - |")


async def test_an_approved_version_of_a_rule_stays_in_force_in_the_minutes(company):
    await company.run("rita", f"{MOVE} --reason Late")
    await company.approve_rules()
    await company.run("rita", "train move --to 2027-03-01T09:00 --reason Later")
    assert "| in force |" in minutes_row(company, "2027-02-17", "ReleaseCalendar", "Approved by carl")


async def test_a_lifted_freeze_is_not_in_force_in_the_minutes(company):
    await company.run("petra", f"{ROOT} freeze now --tier Production --reason INC-77 --name inc")
    await company.run("petra", f"{ROOT} freeze lift inc --reason Solved")
    await company.approve_rules()
    assert "| lifted |" in minutes_row(company, "2027-02-17", "FreezeWindow", "Approved by carl")


async def test_the_minutes_have_the_outcome_with_which_a_change_was_closed(shipped):
    await shipped.run("rita", "train rollback --reason Outage")
    await shipped.run("rita", "change review chg-2 --role release-manager --outcome Successful --summary Fine --yes")
    assert "BackedOut" in minutes_row(shipped, "2027-02-23", "| Fine |")


# Stuck releases


async def test_the_steps_of_a_train_get_a_release_past_a_withdrawn_sign_off(company):
    await company.run("bea", f"sign-off {RELEASE}-uat --role business --withdraw")
    assert "others have signed off" not in await company.run("bea", "train sign-off --role business")
    assert "has passed uat" not in await company.run("jo", "train promote payments --env uat")
    await company.run("bea", "train sign-off payments --role business")
    await Reader(company, RELEASE).follow()
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}
