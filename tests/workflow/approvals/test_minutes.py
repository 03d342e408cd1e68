"""The minutes of the change board are complete, and stay the same when they are written again later."""

import json
import re
from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.workflow.bank import BOARD, Bank

SCHEDULE = {"start": "2027-01-07T10:00:00+01:00", "end": "2027-01-07T16:00:00+01:00"}


async def test_minutes_include_decisions_on_rules_and_standard_changes() -> None:
    bank = Bank()
    bank.apply("organization/catalog.yaml")
    await bank.settle()
    day = f"{bank.clock.now():%Y-%m-%d}"
    await bank.approve_rules()
    found = bank.read("cab", "minutes", "--meeting", day).stdout
    assert "| carl | cab | " in found.partition("## Decided on this day")[2]
    for rule in ("StandardChange lockflight-system/patch-upgrade", "ReleaseCalendar lockflight-system/four-weekly"):
        (row,) = [line for line in found.splitlines() if line.startswith(f"| {rule} |")]
        assert re.search(r"\| version 1 \| Approved by carl \(cab\) at \d\d:\d\d; Approved by cora ", row)
        assert row.endswith("| in force | 2/2 cab |")


async def test_an_item_stays_deferred_in_the_minutes_after_it_was_decided_or_has_expired() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    for application in ("payments", "cards", "lending"):
        await bank.ask(f"chg-{application}", await bank.build(application, "1.0.0"), schedule=SCHEDULE)

    def deferred(day: str) -> list[str]:
        found: list[str] = json.loads(bank.read("cab", "minutes", "--meeting", day, "-o", "json").stdout)["deferred"]
        return found

    await bank.until("2026-12-29", 15)
    bank.decide("ChangeRequest", "payments", "chg-payments", *BOARD)
    await bank.settle()
    assert deferred("2026-12-29") == ["chg-cards", "chg-lending"]
    await bank.until("2027-01-05", 15)
    bank.decide("ChangeRequest", "payments", "chg-cards", *BOARD)
    await bank.settle()
    await bank.until("2027-01-12", 15)
    assert (await bank.status("ChangeRequest", "chg-lending"))["phase"] == "Expired"
    assert deferred("2026-12-29") == ["chg-cards", "chg-lending"]
    assert deferred("2027-01-05") == ["chg-lending"]
    assert deferred("2027-01-12") == []


PAST = {"start": "2026-12-22T10:00:00+01:00", "end": "2026-12-22T16:00:00+01:00"}
INCIDENT = {"id": "INC-7", "severity": "Sev1", "openedAt": "2027-01-02T09:00:00Z"}


@pytest.mark.parametrize(
    ("schedule", "edit", "then", "later"),
    [
        (PAST, {"schedule": SCHEDULE}, [], ["chg-1"]),
        (SCHEDULE, {"schedule": PAST}, ["chg-1"], []),
        (SCHEDULE, {"type": "Emergency", "incident": INCIDENT}, ["chg-1"], []),
        (SCHEDULE, {"cancel": {"reason": "No longer needed"}}, ["chg-1"], []),
    ],
    ids=["revived", "moved to the past", "made an emergency", "canceled"],
)
async def test_an_edit_does_not_change_the_deferred_items_of_earlier_days(
    schedule: Any, edit: Any, then: list[str], later: list[str]
) -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    await bank.ask("chg-1", await bank.build("payments", "1.0.0"), schedule=schedule)

    def deferred(day: str) -> Any:
        return json.loads(bank.read("cab", "minutes", "--meeting", day, "-o", "json").stdout)["deferred"]

    await bank.until("2027-01-03")
    assert (deferred("2026-12-15"), deferred("2026-12-29")) == (["chg-1"], then)
    await bank.edit("ChangeRequest", "chg-1", **edit)
    assert deferred("2026-12-29") == then
    await bank.settle()
    await bank.until("2027-01-05", 15)
    assert (deferred("2026-12-15"), deferred("2026-12-29"), deferred("2027-01-05")) == (["chg-1"], then, later)


async def test_a_change_that_the_board_defers_is_a_deferred_item_with_its_state_in_words() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    await bank.ask("chg-1", await bank.build("payments", "1.0.0"), schedule=SCHEDULE)
    await bank.until("2026-12-29", 15)
    bank.decide("ChangeRequest", "payments", "chg-1", "carl", decision="Withdrawn", deferred=True, comment="next week")
    await bank.settle()
    decided, deferred = bank.read("cab", "minutes", "--meeting", "2026-12-29").stdout.split("## Deferred items")
    assert "| Deferred by carl (cab) at 15:00 |" in decided
    assert "| waits for approval |" in decided
    assert "| chg-1 |" in deferred
    assert "| carl |" in deferred


async def test_minutes_list_the_reviews_of_the_day() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    environment = bank.process.store.get(Environment, "payments", "production")
    assert environment is not None
    by_hand = UnauthorizedWrite("Deployment/payments-app", "env QUEUE_LIMIT was added", "hank", "7")
    await record_findings(bank.process.deps, environment, "payments", [by_hand])
    await bank.until("2026-12-08", 15)
    await bank.review("unauthorized-production-payments", "rhea")
    await bank.settle()
    await bank.until("2026-12-15", 15)
    found = bank.read("cab", "minutes", "--meeting", "2026-12-08").stdout
    assert "| rhea | cab | 0 | 1 |" in found
    assert (
        "| unauthorized-production-payments | payments in production was changed without permission | Successful |"
        in found
    )
    assert "No changes were reviewed on this day." in bank.read("cab", "minutes").stdout


@pytest.mark.parametrize(
    ("zone", "hour", "day_after"),
    [("Pacific/Auckland", 15, "2026-12-31 12:00"), ("America/New_York", 3, "2026-12-30 18:00")],
)
async def test_a_new_time_zone_neither_moves_nor_loses_a_decision(zone: str, hour: int, day_after: str) -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    for application in ("payments", "cards"):
        await bank.ask(f"chg-{application}", await bank.build(application, "1.0.0"), schedule=SCHEDULE)

    def decided() -> dict[int, set[str]]:
        found = {day: bank.read("cab", "minutes", "--meeting", f"2026-12-{day}", "-o", "json") for day in range(28, 32)}
        rows = {day: json.loads(result.stdout)["decisions"] for day, result in found.items()}
        return {day: names for day in rows if (names := {each["change"] for each in rows[day] if "change" in each})}

    await bank.until("2026-12-29", hour)
    bank.decide("ChangeRequest", "payments", "chg-payments", *BOARD)
    await bank.settle()
    await bank.until("2026-12-30", 20)
    await bank.edit_rule("ReleaseCalendar", "four-weekly", timeZone=zone)
    await bank.approve_rules()
    assert decided() == {29: {"chg-payments"}}
    # In Berlin, December 30 has ended. In New York, December 31 has not begun.
    await bank.until("2026-12-31", 3)
    bank.decide("ChangeRequest", "payments", "chg-cards", *BOARD)
    await bank.settle()
    assert decided() == {29: {"chg-payments"}, 31: {"chg-cards"}}
    for day, span in ((30, "midnight to midnight in Europe/Berlin"), (31, f"{day_after} to midnight in {zone}")):
        assert f"from {span}" in bank.read("cab", "minutes", "--meeting", f"2026-12-{day}").stdout.replace("\\", "")
