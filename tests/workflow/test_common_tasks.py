"""The examples of docs/common-tasks.md, and the object in the README, do what the pages say."""

import re
from pathlib import Path
from typing import Any

from lockflight.cli.rules.stack import render_stack
from tests.documents import ROOT, mappings, parsed
from tests.workflow.company import HELM, Company, live
from tests.workflow.world import FakeWorld

PAGE = ROOT / "docs/common-tasks.md"


def _commands(heading: str, page: Path = PAGE) -> list[str]:
    section = page.read_text(encoding="utf-8").partition(f"## {heading}\n")[2].partition("\n##")[0]
    return re.findall(r"^lockflight [^#\n]+", section, re.MULTILINE)


async def _apply(world: FakeWorld, obj: dict[str, Any]) -> None:
    """Apply an example as jo, with a chart that exists."""
    if obj["kind"] == "Release":
        obj["spec"]["chart"] = world.chart()
    obj["metadata"]["annotations"] = {"lockflight.dev/creator": "jo"}
    await world.write(obj)
    await world.settle()


async def test_a_release_is_held_goes_live_and_is_rolled_back(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.build("payments", "1.1.0")
    board, why = _commands("Find out why a release waits")
    hold, unhold = _commands("Stop one release")
    assert "1.1.0" in await company.run("jo", board)
    (shown,) = re.findall(r"```text\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    assert (await company.run("jo", why)).startswith(shown)

    test, raise_change, accept, approve = _commands("Take a release to production")
    await company.run("quinn", test)
    await company.run("jo", raise_change)
    await company.until("2027-02-17")
    for person, line in (("carol", accept), ("alice", approve), ("bob", approve)):
        await company.run(person, line)
    await company.run("jo", hold)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.run("jo", unhold)
    assert await company.running("production") == {"app": "1.1.0"}

    await company.run("jo", *_commands("Roll back"))
    assert await company.running("production") == {"app": "1.0.0"}


async def _wait_for_second_approval(company: Company) -> str:
    """Take 1.1.0 as far as bob's approval, and return the command that approves."""
    await company.build("payments", "1.1.0")
    test, raise_change, accept, approve = _commands("Take a release to production")
    await company.run("quinn", test)
    await company.run("jo", raise_change)
    await company.until("2027-02-17")
    await company.run("carol", accept)
    await company.run("bob", approve)
    return approve


async def test_a_release_that_is_given_up_stays_in_uat_until_the_next_one(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.run("alice", await _wait_for_second_approval(company))
    for line in _commands("Give up a release"):
        await company.run("jo", line)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    assert await company.running("uat") == {"app": "1.1.0"}
    await company.tested("1.2.0")
    await company.until("2027-03-17")
    assert await company.running("uat") == {"app": "1.2.0"}


async def test_a_deputy_approves_and_the_release_waits_for_the_evening(tmp_path: Path) -> None:
    company = await live(tmp_path)
    (windows,) = (each for each in mappings(ROOT / "docs/calendar.md") if "changeWindows" in each)
    (calendar,) = (each for each in company.cluster.all_raw() if each["kind"] == "ReleaseCalendar")
    await company.edit_rule("ReleaseCalendar", calendar["metadata"]["name"], **windows)
    await company.approve_rules()
    await _wait_for_second_approval(company)
    appoint, approve = _commands("Deputies", ROOT / "docs/changes.md")
    await company.run("alice", appoint)
    await company.run("dan", approve)
    await company.until("2027-02-23", 17)
    assert await company.running("production") == {"app": "1.0.0"}
    await company.until("2027-02-23", 19)
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_service_is_added_without_an_approval(tmp_path: Path) -> None:
    company = await live(tmp_path)
    applications, release, _ = mappings(PAGE)
    (values,) = parsed((tmp_path / "teams/payments.yaml").read_text())
    company.apply_text(render_stack(HELM, "lockflight-system", values | applications))
    await _apply(company, release)
    assert await company.phase("ledger-1.0.0-integration") == "Succeeded"
    assert "ledger-production" in company.cluster.namespaces
    assert company.waiting_rules() == set()


async def test_the_environment_of_the_readme_needs_two_approvals() -> None:
    world = FakeWorld()
    await world.environment("integration", {"tier": "Integration"})
    await world.environment("uat", {"tier": "UAT"})
    await world.create_target_namespace("production", "Production", "payments")
    (production,) = mappings(ROOT / "README.md")
    await _apply(world, production)
    release = await world.release("2.4.0")
    await world.change("chg-1042", release)
    await world.promote(release, "production")
    promotion = await world.promote(release, "uat")
    await world.settle()
    await world.sign_off(promotion, "carol")
    for person in ("alice", "bob"):
        await world.settle()
        assert await world.phase("payments-2.4.0-production") == "Waiting"
        await world.approve("chg-1042", person)
    await world.settle()
    assert await world.phase("payments-2.4.0-production") == "Succeeded"
