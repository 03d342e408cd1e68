"""A train keeps its releases and approvals, and nobody is asked to approve what cannot be used."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.approvals.agenda import can_be_decided
from tests.asking import requests_of
from tests.workflow.bank import BOARD, rows
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import candidate_accepted, candidate_approved
from tests.workflow.world import ROOT

OLD, NEW = {"app": "1.0.0"}, {"app": "1.1.0"}


async def change_of(company: Company, name: str = "chg-2") -> ChangeRequest:
    return ChangeRequest.model_validate(await company.raw("ChangeRequest", name))


async def is_asked(company: Company) -> bool:
    """Whether the agenda, the notifications, and the status ask the CAB. They have to agree."""
    change = await change_of(company)
    (answer,) = {
        can_be_decided(change),
        any(requests_of(change)),
        bool(change.status.how_to_approve),
    }
    return answer


async def approve(company: Company) -> None:
    company.decide("ChangeRequest", "payments", "chg-2", *BOARD)
    await company.settle()


async def postpone(company: Company) -> None:
    moved = {"name": "2027.02", "production": "2027-03-02T09:00:00", "reason": "an incident"}
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=[moved])


@beginning
async def stopped_by_incident(company: Company, **spec: Any) -> None:
    await candidate_approved(company, **spec)
    times = {"timeZone": "UTC", "start": "2027-02-23T06:00:00", "end": "2027-02-25T10:00:00"}
    await company.create("FreezeWindow", "incident", {"reason": "INC-5", **times})
    await company.settle()
    assert [each.reason for each in (await change_of(company)).status.freezes] == ["INC-5"]
    await company.until("2027-02-25", 14)


def passenger(company: Company) -> Any:
    return rows(company.read("train", "-o", "json"))["payments"]


async def test_a_change_approved_twelve_days_ahead_takes_its_train(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await company.tested("1.1.0")
    await company.ask("chg-2", release, "HelmRollback")
    await company.until("2027-02-11", 14)
    assert "with train 2027.02" in company.read("cab", "agenda", "--all").stdout
    assert await is_asked(company)
    await approve(company)
    await company.promote(release, "production")
    await company.until("2027-02-16")
    await company.accept(release, "business")
    await company.until("2027-02-22")
    assert (await company.running("production"), passenger(company)["standing"]) == (OLD, "Ready")
    await company.until("2027-02-23")
    assert await company.running("production") == NEW
    await company.until("2027-02-26")
    status = (await change_of(company)).status
    assert (status.phase, status.approvals_summary, status.uncounted_approvals or ()) == ("Review", "2/2 cab", ())


async def test_a_postponed_train_keeps_its_approvals(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await candidate_approved(company)
    await postpone(company)
    await company.approve_rules()
    await company.until("2027-03-01")
    assert (await company.running("production"), await is_asked(company)) == (OLD, False)
    await company.until("2027-03-02")
    assert await company.running("production") == NEW


@pytest.mark.parametrize("spec", [{}, {"schedule": {"start": "2027-02-23T08:00:00Z", "end": "2027-03-05T08:00:00Z"}}])
async def test_a_train_is_moved_after_its_time_once_the_move_is_approved(tmp_path: Path, spec: dict[str, Any]) -> None:
    company = await live(tmp_path)
    await stopped_by_incident(company, **spec)
    await postpone(company)
    await company.until("2027-03-02")
    assert await company.running("production") == OLD
    await company.approve_rules()
    assert await company.running("production") == NEW


async def test_the_next_train_needs_new_approvals_but_no_new_change(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await stopped_by_incident(company)
    assert await is_asked(company)
    await company.until("2027-03-23")
    assert await company.running("production") == OLD
    await approve(company)
    assert await company.running("production") == NEW


async def test_a_change_that_is_too_late_for_the_lead_time_is_approved_for_the_next_train(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await candidate_accepted(company)
    await company.until("2027-02-23")
    await company.approved("chg-2", release, "HelmRollback")
    assert (await company.status("ChangeRequest", "chg-2"))["train"]["name"] == "2027.03"
    await company.until("2027-03-22")
    assert await company.running("production") == OLD
    await company.until("2027-03-23")
    assert await company.running("production") == NEW


@pytest.mark.parametrize("is_hotfix", [True, False], ids=["hotfix", "new values"])
async def test_what_takes_no_train_expires_after_a_week(tmp_path: Path, *, is_hotfix: bool) -> None:
    company, release, spec = await live(tmp_path), "payments-1.0.0", dict[str, Any]()
    if is_hotfix:
        release = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": release})
        spec["hotfix"] = {"defect": "PAY-1"}
    await company.ask("chg-2", release, "HelmRollback", **spec)
    await approve(company)
    assert (await change_of(company)).status.train is None
    await company.until("2027-02-09")
    assert (await change_of(company)).status.phase == "Expired"


async def test_without_the_setting_people_are_asked_when_an_approval_lasts_long_enough(tmp_path: Path) -> None:
    company = await live(tmp_path)
    control = company.cluster.raw("Environment", ROOT, "production")["spec"]["changeControl"]
    normal = {field: value for field, value in control["normal"].items() if field != "validForTrain"}
    await company.edit_rule("Environment", "production", changeControl={**control, "normal": normal})
    await company.approve_rules()
    release = await company.tested("1.1.0")
    await company.ask("chg-2", release, "HelmRollback")
    assert not await is_asked(company)
    assert "would expire before train 2027.02" in company.read("approve", "chg-2", "--role", "cab", "--yes").output
    assert not any(task["now"] for task in passenger(company)["missing"] if task["who"] == "cab")
    await company.promote(release, "production")
    await approve(company)
    await company.until("2027-02-16")
    assert await is_asked(company)
    await company.accept(release, "business")
    await company.until("2027-02-23")
    assert await company.running("production") == OLD
    await approve(company)
    assert await company.running("production") == NEW


async def test_nobody_is_asked_for_a_schedule_that_ends_before_the_train(tmp_path: Path) -> None:
    company = await live(tmp_path)
    schedule = {"start": "2027-02-10T08:00:00Z", "end": "2027-02-11T08:00:00Z"}
    await company.ask("chg-2", await company.tested("1.1.0"), "HelmRollback", schedule=schedule)
    assert not await is_asked(company)
    deadlines = {task["by"] for task in passenger(company)["missing"] if task["who"] == "requester"}
    assert deadlines == {"2027-02-18T13:00:00Z"}, "for the last meeting before the train"


async def test_the_last_moment_that_train_names_is_in_time(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await candidate_accepted(company)
    await company.until("2027-02-18", 16)
    row = passenger(company)
    assert row["standing"] == "At risk", "the CAB does not meet again"
    assert row["actBy"] == "2027-02-19T22:59:00Z"
    await company.until("2027-02-19", 23)
    await company.advance(minutes=59)
    await company.approved("chg-2", release, "HelmRollback")
    await company.advance(days=5)
    assert await company.running("production") == NEW


async def test_train_shows_an_approval_that_no_longer_counts(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await candidate_approved(company)
    company.cluster.leavers.add("lea")
    company.decide("ChangeRequest", "payments", "chg-2", "carl", decision="Withdrawn")
    company.decide("ChangeRequest", "payments", "chg-2", "lea")
    await company.until("2027-02-22")
    row = passenger(company)
    missing = [(task["what"], task["step"]["count"]) for task in row["missing"]]
    assert (row["standing"], missing) == ("At risk", [("approve change chg-2", 1)])


@pytest.mark.parametrize(
    ("runs", "wrong", "right"), [(False, "HelmRollback", "Uninstall"), (True, "Uninstall", "HelmRollback")]
)
async def test_nobody_is_asked_for_an_impossible_rollback(
    tmp_path: Path, wrong: str, right: str, *, runs: bool
) -> None:
    company = await live(tmp_path) if runs else Company(tmp_path, "2027-02-01T09:00", "--first-release", "2027-02-23")
    if not runs:
        await company.settle()
        await company.approve_rules()
    release = await candidate_accepted(company)
    promotion = await company.promote(release, "production")
    await company.settle()
    said = company.read("why", promotion, "-o", "json").stdout
    assert (f"--strategy {right}" in said, f"--strategy {wrong}" in said) == (True, False)
    await company.ask("chg-2", release, wrong)
    assert ((await change_of(company)).status.phase, await is_asked(company)) == ("Assess", False)
    refusal = company.read("approve", "chg-2", "--role", "cab", "--yes")
    assert refusal.exit_code != 0
    assert f"change edit chg-2 --strategy {right}" in refusal.output
    await approve(company)
    assert (await change_of(company)).status.phase == "Assess"
    await company.edit("ChangeRequest", "chg-2", rollbackPlan={"strategy": right})
    await company.settle()
    assert await is_asked(company)
    await approve(company)
    await company.until("2027-02-23")
    assert await company.running("production") == NEW


async def test_new_values_take_no_train_while_they_are_not_verified(tmp_path: Path) -> None:
    company = await live(tmp_path)
    verification = [{"name": "smoke", "external": {"role": "smoke"}}]
    await company.edit("Environment", "production", values={"replicas": 3}, exit={"verification": verification})
    await company.settle()
    await company.approve_rules()
    await company.ask("chg-2", "payments-1.0.0", "HelmRollback")
    await approve(company)
    await company.promote("payments-1.0.0", "production", name="again", changeRequestRef={"name": "chg-2"})
    await company.until("2027-02-04", 11)
    await company.restart()
    await company.settle()
    assert await company.phase("again") == "AwaitingVerification"
    assert (await change_of(company)).status.train is None
