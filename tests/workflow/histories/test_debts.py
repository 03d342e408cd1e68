"""How the debts of an emergency end, under the generated rules."""

from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW

TESTS = {"Order", "SignOffs", "Soak", "Evidence"}
INCIDENT = "--env production --incident INC-1 --security-impact none"
PEOPLE = {"qa": ("quinn",), "business": ("bea",), "cab": ("carl", "cora"), "performance": ("ci",)}


@beginning
async def emergency(company: Company, name: str = "inc", version: str = "1.0.1", base: str = "1.0.0") -> None:
    company.unreported = {"performance"}
    await company.advance(minutes=10)
    fix = await company.build("payments", version, type="Hotfix", basedOn={"name": f"payments-{base}"})
    await company.run("jo", f"emergency deploy {fix} {INCIDENT} --name {name}")
    await company.run("erin", f"approve {name} --role ecab")
    assert await company.running("production") == {"app": version}
    await company.advance(minutes=10)


async def debts_of_tests(company: Company, change: str = "inc") -> list[dict[str, Any]]:
    debts = [each for each in (await company.status("ChangeRequest", change))["debts"] if each["gate"] in TESTS]
    assert {each["gate"] for each in debts} == TESTS
    return debts


async def endings(company: Company, change: str = "inc") -> set[str | None]:
    return {each.get("settledBy") for each in await debts_of_tests(company, change)}


async def owed(company: Company, change: str = "inc") -> set[str]:
    debts = (await company.status("ChangeRequest", change))["debts"]
    return {each["gate"] for each in debts if "settledBy" not in each}


async def approve(company: Company, change: str) -> None:
    for person in ("carl", "cora", "chris"):
        if (await company.status("ChangeRequest", change)).get("missingApprovals"):
            await company.run(person, f"approve {change} --role cab")


async def ratify_and_review(company: Company, change: str = "inc", options: str = "") -> None:
    await approve(company, change)
    await company.run("carl", f"change review {change} --role cab --outcome Successful --summary mended {options}")


async def do_next_step(company: Company, name: str) -> None:
    first, *_ = (await company.status("ChangeRequest", name))["nextSteps"]
    assert first["what"] in await company.run("jo", f"why {name}")
    if "at" in first and (time := datetime.fromisoformat(first["at"])) > company.clock.now():
        company.clock.move_to(time)
        await company.advance(minutes=1)
        return
    command = first["command"].replace("OUTCOME", "Successful").replace("RESULT", "Passed").replace("SUMMARY", "mended")
    person = next(each for each in PEOPLE.get(first["who"], ("jo",)) if each not in first.get("barred", ()))
    await company.run(person, command)


async def follow_why(company: Company, change: str = "inc") -> None:
    for _ in range(12):
        if await owed(company, change):
            await do_next_step(company, change)
    assert (await company.status("ChangeRequest", change))["phase"] == "Closed"


@beginning
async def only_tests_are_overdue(company: Company) -> None:
    await emergency(company)
    await ratify_and_review(company)
    await company.until("2027-02-12")


@beginning
async def two_emergencies(company: Company) -> list[str]:
    """Returns when the tests of the first were due before the second came."""
    await emergency(company)
    due = [each["dueBy"] for each in await debts_of_tests(company)]
    await emergency(company, "inc-2", "1.0.2", "1.0.1")
    return due


async def test_the_commands_of_why_close_an_overdue_emergency(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await only_tests_are_overdue(company)
    await follow_why(company)
    for debt in await debts_of_tests(company):
        assert debt["settledBy"].startswith(f"{debt['gate']}: ")
        assert not {"lapsed", "howToSettle"} & set(debt)


async def test_a_second_emergency_neither_ends_nor_puts_off_tests_but_its_own_tests_settle_both(tmp_path: Path) -> None:
    company = await live(tmp_path)
    due = await two_emergencies(company)
    assert [each["dueBy"] for each in await debts_of_tests(company) if "settledBy" not in each] == due
    await follow_why(company)
    assert "replaced by payments-1.0.2, whose own debt is settled: Order: passed uat" in await endings(company)
    assert all(each["lapsed"] for each in await debts_of_tests(company))


async def test_overdue_tests_let_a_tested_release_pass_but_an_overdue_review_does_not(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await emergency(company)
    company.unreported = set()
    release = await company.tested("1.1.0", includes=["payments-1.0.1"])
    await company.until("2027-02-16")
    await company.accept(release, "business")
    await company.run("jo", f"{NEW} {release}")
    await approve(company, f"{release}-production")
    await company.run("jo", f"promote {release} --env production")
    assert await company.gate(f"{release}-production", "ReviewDebt") == "DebtOverdue"
    await ratify_and_review(company)
    assert await owed(company) == TESTS
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}
    assert await endings(company) == {f"replaced by {release}, which passed {gate}" for gate in TESTS - {"SignOffs"}}
    assert (await company.status("ChangeRequest", "inc"))["phase"] == "Closed"


async def test_a_rollback_ends_the_tests_but_neither_ratification_nor_review(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await emergency(company)
    before = await owed(company)
    await company.run("jo", "rollback payments --env production --reason worse")
    assert await endings(company) == {"not made up for: payments-1.0.1 was rolled back in production"}
    assert await owed(company) == before - TESTS >= {"Ratification", "Review"}


async def test_overdue_tests_do_not_stop_a_removal_which_ends_them(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await only_tests_are_overdue(company)
    await company.run("jo", "remove payments --env production --reason Retired --assessment 'Nobody calls it.'")
    await approve(company, "payments-1.0.1-production-remove")
    await company.until("2027-02-18", 11)
    assert await endings(company) == {"not made up for: payments was removed from production"}


@pytest.mark.parametrize("under", ["inc-2", "inc-3"])
async def test_an_emergency_that_returns_to_an_untested_release_owes_its_tests(tmp_path: Path, under: str) -> None:
    company = await live(tmp_path)
    await two_emergencies(company)
    await company.run("ci", "attest payments-1.0.2 --type performance --result Passed")
    assert await owed(company) & TESTS == TESTS - {"Evidence"}
    if under == "inc-2":
        await company.run("jo", "rollback payments --env production --reason worse")
    else:
        await company.run("jo", f"emergency rollback {INCIDENT} --name {under}")
        await company.run("erin", f"approve {under} --role ecab")
    assert await company.running("production") == {"app": "1.0.1"}
    assert await owed(company) & TESTS == TESTS - {"Evidence"}
    assert await owed(company, under) & TESTS == {"Evidence"}
    assert "attest payments-1.0.1 --type performance" in await company.run("jo", f"why {under}")
    await company.run("ci", "attest payments-1.0.1 --type performance --result Passed")
    assert not await owed(company, under) & TESTS


async def test_a_ratification_takes_no_condition_because_it_would_hold_nothing_back(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await emergency(company)
    said = await company.run("carl", "approve inc --role cab --condition 'a load test'", exit_code=1)
    assert "ratify it without --condition, or defer it" in said
    assert [each["by"] for each in (await company.status("ChangeRequest", "inc"))["approvals"]] == ["erin"]


async def test_the_record_of_an_emergency_says_that_it_was_approved(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await emergency(company)
    for kind, name in (("Promotion", "payments-1.0.1-production"), ("ChangeRequest", "inc")):
        assert (await company.status(kind, name))["route"]["kind"] == "Emergency"
