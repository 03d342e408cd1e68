"""Releases that belong together: none starts until all may, they follow requires, and a failure stops the rest."""

from datetime import UTC, datetime

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.fleet import RAISE, Fleet, small_fleet
from tests.workflow.played_once import played_once

OLD = {"api": "1.0.0", "ledger": "1.0.0", "web": "1.0.0"}
NEW = dict.fromkeys(OLD, "1.1.0")


@pytest.fixture
@played_once
async def fleet(tmp_path) -> Fleet:
    """February 16: api, ledger, and web belong together, and api requires the new ledger. Nobody has approved yet."""
    fleet = await small_fleet(tmp_path)
    fleet.services = {"shop": fleet.services["shop"]}
    await fleet.build_all("1.1.0", {"api": {"requires": [{"application": "ledger", "version": ">=1.1"}]}})
    await fleet.through_uat("2027-02-16")
    await fleet.run("jo", f"{RAISE} --together")
    await fleet.run("jo", "train promote --env production")
    return fleet


@played_once
async def approved(fleet):
    fleet.approve_changes()
    await fleet.settle()


@played_once
async def due_without_approval_of_ledger(fleet):
    for name in ("api", "web"):
        fleet.decide("ChangeRequest", "shop", f"{name}-1.1.0-production", *BOARD)
    await fleet.until("2027-02-23")


async def due(fleet):
    fleet.approve_changes()
    await fleet.settle()
    await fleet.until("2027-02-23")


async def requires(fleet, application):
    gates = (await fleet.status("Promotion", f"{application}-1.1.0-production"))["gates"]
    return next((each["reason"], each["message"]) for each in gates if each["name"] == "Requires")


def started(fleet):
    """The releases that have begun in production since the first train, in that order."""
    promotions = (raw for raw in fleet.cluster.all_raw() if raw["kind"] == "Promotion")
    begun = {raw["metadata"]["name"] for raw in promotions if "execution" in raw["status"]}
    names = dict.fromkeys(each.spec.subject.name for each in fleet.records() if each.spec.subject.kind == "Promotion")
    ours = (name for name in names if name in begun and "-production" in name and "1.0.0" not in name)
    return [name.removesuffix("-production") for name in ours]


async def test_they_start_one_after_the_other_in_the_order_of_requires(fleet):
    assert "together with: api-1.1.0, web-1.1.0" in await fleet.run("carl", "diff ledger-1.1.0-production")
    await approved(fleet)
    assert (await fleet.status("Promotion", "web-1.1.0-production"))["forecast"][
        "earliestStart"
    ] == "2027-02-23T08:00:00Z"
    await fleet.until("2027-02-23")
    assert started(fleet) == ["ledger-1.1.0", "api-1.1.0", "web-1.1.0"]
    assert fleet.in_production() == NEW


async def test_after_a_rejection_the_others_go_only_once_that_is_approved(fleet):
    fleet.decide("ChangeRequest", "shop", "web-1.1.0-production", "carl", decision="Rejected", comment="no")
    await fleet.settle()
    await due(fleet)
    reason, message = await requires(fleet, "ledger")
    assert (reason, started(fleet)) == ("CompanionNotReady", [])

    await fleet.run("jo", message.partition("to go without it, run ")[2].replace("WHY", "rejected"))
    assert started(fleet) == []
    await due(fleet)
    assert fleet.in_production() == {**NEW, "web": "1.0.0"}


async def test_a_hold_that_came_while_no_operator_ran_stops_all(fleet):
    await due_without_approval_of_ledger(fleet)
    # Their status says that only ledger is missing.
    assert (await requires(fleet, "web"))[0] == "CompanionNotReady"
    fleet.decide("ChangeRequest", "shop", "ledger-1.1.0-production", *BOARD)
    fleet.edit_before_watch("Release", "web-1.1.0", hold={"reason": "INC-7"})
    await fleet.restart()
    assert started(fleet) == []
    assert "web-1.1.0, which waits for Hold" in (await requires(fleet, "ledger"))[1]


async def test_the_gates_of_the_others_are_read_again_before_the_first_start(fleet):
    await due_without_approval_of_ledger(fleet)
    fleet.decide("ChangeRequest", "shop", "ledger-1.1.0-production", *BOARD)
    await fleet.watch()
    fleet.edit_before_watch("Release", "web-1.1.0", hold={"reason": "INC-7"})
    await fleet.process.settle()
    assert started(fleet) == []


async def test_a_failure_stops_the_rest_and_no_rollback_and_the_failed_one_goes_first_again(fleet):
    await approved(fleet)
    fleet.helm.fail("api-app")
    await fleet.until("2027-02-23")
    assert (await requires(fleet, "web"))[0] == "CompanionFailed"
    assert fleet.in_production() == {**OLD, "ledger": "1.1.0"}
    other = await fleet.copy()

    await fleet.run("jo", "train promote api --env production")
    assert started(fleet)[2:] == ["api-1.1.0-production-2", "web-1.1.0"]
    assert fleet.in_production() == NEW

    await other.run("jo", "train rollback --reason INC-7")
    assert other.in_production() == OLD


async def test_a_late_fix_takes_the_place_of_its_candidate_in_the_group(fleet):
    await fleet.build("web", "1.1.1")
    await fleet.run(
        "jo",
        "change new --release web-1.1.1 --env production --replaces web-1.1.0 --assessment low --security-impact none",
    )
    assert "together with: api-1.1.0, ledger-1.1.0" in await fleet.run("carl", "diff web-1.1.1-production")
    fleet.approve_changes()
    await fleet.settle()
    await fleet.run("quinn", "train sign-off web --role qa")
    await fleet.run("jo", "train promote --env uat")
    await fleet.run("bea", "train sign-off web --role business")
    await fleet.run("jo", "hold api-1.1.0 --reason wait")
    await fleet.run("jo", "train promote --env production")
    await due(fleet)
    assert started(fleet) == []

    await fleet.run("jo", "unhold api-1.1.0")
    assert started(fleet) == ["ledger-1.1.0", "api-1.1.0", "web-1.1.1"]


async def test_an_emergency_does_not_wait_for_the_group_of_its_release(fleet):
    await fleet.until("2027-02-23")
    await fleet.run("jo", "abort web-1.1.0-production")
    await fleet.run("jo", "emergency deploy web-1.1.0 --env production --incident INC-7")
    (change,) = (raw for raw in fleet.cluster.all_raw() if raw["spec"].get("type") == "Emergency")
    fleet.decide("ChangeRequest", "shop", change["metadata"]["name"], "erin", role="ecab")
    await fleet.settle()
    assert fleet.in_production() == {**OLD, "web": "1.1.0"}


async def test_a_hold_on_the_one_that_is_live_stops_the_rest(fleet):
    await approved(fleet)
    fleet.clock.move_to(datetime(2027, 2, 23, 9, tzinfo=UTC))
    while (await fleet.status("Promotion", "ledger-1.1.0-production"))["phase"] != "Succeeded":
        await fleet.process.process_key(await fleet.process._next())
    await fleet.edit("Release", "ledger-1.1.0", hold={"reason": "INC-7"})
    await fleet.settle()
    assert (started(fleet), "put on hold" in (await requires(fleet, "api"))[1]) == (["ledger-1.1.0"], True)
    await fleet.run("jo", "unhold ledger-1.1.0")
    assert fleet.in_production() == NEW


async def test_a_version_that_is_live_does_not_stand_in_for_a_higher_one_in_the_list(fleet):
    await fleet.run("jo", "change edit web-1.1.0-production --together ledger-1.0.0 --together api-1.1.0")
    await fleet.run("jo", "hold ledger-1.1.0 --reason wait")
    await due(fleet)
    assert started(fleet) == []


async def test_what_is_left_when_the_time_of_the_train_ends_goes_with_the_next(fleet):
    await approved(fleet)
    fleet.clock.move_to(datetime(2027, 2, 25, 7, 30, tzinfo=UTC))
    while (await fleet.status("Promotion", "ledger-1.1.0-production"))["phase"] != "Succeeded":
        await fleet.process.process_key(await fleet.process._next())
    await fleet.until("2027-02-25")
    assert fleet.in_production() == {**OLD, "ledger": "1.1.0"}
    await fleet.until("2027-03-17")
    fleet.approve_changes()
    await fleet.until("2027-03-23")
    assert fleet.in_production() == NEW
