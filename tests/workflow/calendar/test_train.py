"""``lockflight train`` says who has to act next so that a release makes its train, and by when."""

from dataclasses import replace
from typing import Any

from lockflight.cli.approvals.rights import RoleHolders
from lockflight.insight.calendar.train import find_train, train_view
from lockflight.insight.calendar.train_rows import application_lines
from lockflight.insight.steps.stack_objects import StackObjects
from tests.unit.cli.test_holders import BINDINGS, ROLES
from tests.workflow.bank import BOARD, Bank, rows
from tests.workflow.played_once import played_once

TRAIN = "2027-01-07"
JANUARY = {"start": "2027-01-07T10:00:00+01:00", "end": "2027-01-07T16:00:00+01:00"}


@played_once
async def opened(day: str) -> Bank:
    """The bank with approved rules, on a day."""
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    await bank.until(day)
    return bank


def next_steps(bank: Bank, application: str = "payments") -> dict[str, Any]:
    """Who can act now, with the deadline."""
    found = rows(bank.read("train", TRAIN, "-o", "json"))[application]
    return {row["who"]: row["by"] for row in found["missing"] if row["now"]}


async def test_each_task_has_the_deadline_with_which_the_release_makes_its_train(monkeypatch) -> None:
    monkeypatch.setattr(RoleHolders, "_rbac", (BINDINGS, ROLES))
    bank = await opened("2026-12-21")
    release = await bank.build("payments", "2.4.0")
    # The result is due after three days. Changes for the last meeting before the train have to be raised by noon.
    assert next_steps(bank) == {"security": "2026-12-24T09:00:00Z", "requester": "2026-12-30T11:00:00Z"}
    await bank.pass_system_test(release)
    assert next_steps(bank)["delivery team"] == "2026-12-28T08:00:00Z", "when the train goes to UAT"

    await bank.promote(release, "uat")
    await bank.promote(release, "production")
    await bank.ask("chg-1", release, schedule=JANUARY)
    await bank.until("2026-12-28")
    steps = next_steps(bank)
    last_meeting = "2027-01-05T13:00:00Z"
    assert steps == {"business": last_meeting, "client": last_meeting}, "the board wants to see the sign-offs"
    assert "business (Group sign-off) " in bank.read("train", TRAIN).stdout, "not those who approve in that role"
    await bank.accept(release, "business", "client")
    assert next_steps(bank) == {"cab": last_meeting}
    text = bank.read("train", TRAIN).stdout
    assert "On track  production: approve change chg-1 (2 missing)" in text
    assert "cab (Group approve) " in text
    assert "Tue 2027-01-05 14:00 CET" in text


async def test_a_release_is_at_risk_once_the_last_meeting_before_its_train_is_over() -> None:
    bank = await opened("2026-12-21")
    release = await bank.build("payments", "2.4.0")
    await bank.pass_system_test(release)
    await bank.promote(release, "uat")
    await bank.promote(release, "production")
    await bank.ask("chg-1", release, schedule=JANUARY)
    await bank.until("2026-12-28")
    await bank.accept(release, "business", "client")
    for day, standing in (("2027-01-05", "On track"), ("2027-01-06", "At risk")):
        await bank.until(day)
        assert rows(bank.read("train", TRAIN, "-o", "json"))["payments"]["standing"] == standing
    bank.decide("ChangeRequest", "payments", "chg-1", *BOARD)
    await bank.settle()
    assert rows(bank.read("train", TRAIN, "-o", "json"))["payments"]["standing"] == "Ready"


async def test_a_hotfix_that_goes_live_before_the_train_is_not_on_it() -> None:
    bank = await opened("2026-12-21")
    release = await bank.build("payments", "2.4.0")
    await bank.pass_system_test(release)
    await bank.promote(release, "uat")
    await bank.promote(release, "production")
    await bank.ask("chg-1", release, schedule=JANUARY)
    bank.decide("ChangeRequest", "payments", "chg-1", *BOARD)
    await bank.until("2026-12-28")
    await bank.accept(release, "business", "client")
    await bank.until("2027-01-07", 11)
    await bank.sign_off(f"{release}-production", "bea")
    await bank.settle()
    await bank.build("payments", "2.5.0")
    fix = await bank.build("payments", "2.4.1", type="Hotfix", basedOn={"name": release})
    schedule = {"start": "2027-01-08T09:00:00+01:00", "end": "2027-01-12T18:00:00+01:00"}
    await bank.ask("chg-fix", fix, "HelmRollback", hotfix={"defect": "PAY-512"}, schedule=schedule)
    bank.decide("ChangeRequest", "payments", "chg-fix", *BOARD)
    await bank.promote(fix, "production")
    await bank.settle()
    assert rows(bank.read("train", "2027.01", "-o", "json"))["payments"]["version"] == "2.5.0"


async def test_an_edited_calendar_says_that_it_is_not_approved() -> None:
    bank = await opened("2026-12-21")
    assert "not approved" not in bank.read("train").stdout
    moved = [{"name": "2026.13", "production": "2027-01-08T09:00:00", "reason": "Audit"}]
    await bank.edit_rule("ReleaseCalendar", "four-weekly", movedTrains=moved)
    text = bank.read("train").stdout
    assert "! calendar lockflight-system/four-weekly was changed and is not approved yet (0/2 cab)" in text


async def test_approvers_see_conflicts_freezes_impact_and_local_times() -> None:
    bank = await opened("2026-12-21")
    night = {"start": "2027-01-29T19:00:00+01:00", "end": "2027-01-29T22:00:00+01:00"}
    for name in ("chg-failover", "chg-backup"):
        await bank.exercise(name, night)
    text = bank.read("diff", "chg-backup").stdout
    assert "schedule: 2027-01-29 19:00 to 22:00 CET" in text
    assert "conflicts: chg-failover in production" in text
    assert "next free slot: 2027-02-01 18:00 to 21:00 CET" in text, "after the books were closed"
    assert "freezes: lockflight-system/month-end (Month-end closing)" in text
    assert "impact on security: none" in text


async def test_the_web_page_names_who_has_to_do_what_and_by_when() -> None:
    bank = await opened("2026-12-21")
    await bank.build("payments", "2.4.0")
    now = bank.clock.now()
    stack = StackObjects("payments", "lockflight-system", await bank.objects(), now)
    (calendar,) = stack.train_calendars()
    view = train_view(calendar, find_train(calendar, TRAIN, now), [stack.train_content()], now)
    first, *others = application_lines(view, view.zone, holders=lambda *_: (), with_stack=False)
    assert first[3].startswith("system-test: report the result of pen-test")
    assert first[4:] == ("security", "Thu 2026-12-24 10:00 CET")
    assert "requester" in [row[4] for row in others]


async def test_a_change_of_another_stack_is_listed_even_if_one_on_the_train_has_its_name() -> None:
    bank = await opened("2026-12-21")
    await bank.ask("chg-1", await bank.build("payments", "2.4.0"), schedule=JANUARY)
    now = bank.clock.now()
    stack = StackObjects("payments", "lockflight-system", await bank.objects(), now)
    (calendar,), own = stack.train_calendars(), stack.train_content()
    view = train_view(calendar, find_train(calendar, TRAIN, now), [own, replace(own, name="cards", releases=())], now)
    assert [(each.stack, each.name) for each in view.others] == [("cards", "chg-1")]
