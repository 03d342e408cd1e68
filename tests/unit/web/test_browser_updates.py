"""In a real browser: a page that updates itself keeps what is typed, and never replaces the version under a form."""

import re
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.background import Background
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import digest
from tests.unit.web.rules import RULES, path_of, rule
from tests.unit.web.test_browser import Open, api, background, chromium, opened, said
from tests.unit.web.test_browser_train import Office
from tests.unit.web.test_pages import CHANGE, SIGN_OFF
from tests.unit.web.test_what_was_read import edited, stored
from tests.workflow.approvals.test_voided_approvals import edit, three_approvals
from tests.workflow.fleet import RAISE, Fleet

__all__ = ["api", "background", "chromium", "opened", "said"]

Put = Callable[[dict[str, Any]], object]


@pytest.fixture
def put(api: KubeApi, background: Background) -> Put:
    """Writes an object, as somebody else does."""
    return lambda obj: background.loop.call_soon_threadsafe(api.put, obj)


def listening(page: Page) -> Page:
    """Load the page again, and wait until it gets news. The first load is left before, as it may still connect."""
    address = page.url
    page.goto("about:blank")
    with page.expect_response("**/live?*"):
        page.goto(address)
    return page


def move_on(page: Page) -> None:
    page.get_by_role("button", name="Show what it says now").click()
    page.locator("#outdated").wait_for(state="hidden")


def test_an_edit_is_announced_and_the_approver_moves_on_with_her_texts(api: KubeApi, put: Put, opened: Open) -> None:
    page = listening(opened("alice", CHANGE))
    page.get_by_label("Comment").fill("Fine by me")
    page.get_by_label("Condition, if any").fill("Only after the pen test")
    put(edited(stored(api), title="With 48 hours of downtime"))
    page.get_by_role("alert").get_by_text("Changed since you opened this page: payments/chg-1042.").wait_for()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Refund limits")
    expect(page.locator("#decide [name=generation]")).to_have_value("2")

    move_on(page)
    expect(page.get_by_role("heading", level=1)).to_have_text("With 48 hours of downtime")
    page.get_by_role("button", name="Approve").click()
    page.get_by_text("You approved it").wait_for()
    (entry,) = stored(api)["status"]["approvals"]
    assert entry["generation"] == 3
    assert entry["comment"] == "Condition: Only after the pen test; Comment: Fine by me"


def test_under_the_notice_a_yes_is_refused_and_a_no_counts(
    api: KubeApi, put: Put, opened: Open, said: list[str]
) -> None:
    for who, button in (("alice", "Approve"), ("bob", "Defer")):
        page = listening(opened(who, CHANGE))
        page.get_by_label("Comment").fill("As discussed")
        put(edited(stored(api), title=f"Edited under {who}"))
        page.get_by_text("Changed since you opened this page").wait_for()
        page.get_by_role("button", name=button).click()
        page.get_by_role("heading", name=f"Edited under {who}").wait_for()
        expect(page.get_by_label("Comment")).to_have_value("As discussed" if who == "alice" else "")
    assert [(each["by"], each["deferred"]) for each in stored(api)["status"]["approvals"]] == [("bob", True)]
    assert "409" in said.pop()


def test_rules_and_sign_offs_wait_in_the_same_way(api: KubeApi, put: Put, opened: Open) -> None:
    api.put(rule("Environment"))
    promotion = deepcopy(api.get("Promotion", "payments", "payments-2.4.1-uat"))
    promotion["status"]["plan"]["digest"] = digest("new")
    newer = rule("Environment", 3)
    for path, new, plan in (
        (path_of("Environment"), newer, newer["status"]["planDigest"]),
        (SIGN_OFF, promotion, digest("new")),
    ):
        page = listening(opened("vera", path))
        page.locator("details.final summary").click()
        page.get_by_label("Reason").fill("Half a reason")
        put(new)
        page.get_by_text("Changed since you opened this page").wait_for()
        expect(page.locator("#decide [name=digest]")).not_to_have_value(plan)
        move_on(page)
        expect(page.locator("#decide [name=digest]")).to_have_value(plan)
        expect(page.get_by_label("Reason")).to_be_visible()
        expect(page.get_by_label("Reason")).to_have_value("Half a reason")
    assert api.get("Environment", *RULES["Environment"][:2])["status"]["approvals"] == []


def test_somebody_without_a_form_just_sees_the_new_version(api: KubeApi, put: Put, opened: Open) -> None:
    page = listening(opened("carol", CHANGE))
    put(edited(stored(api), title="Newer"))
    page.get_by_role("heading", name="Newer").wait_for()
    expect(page.locator("#outdated")).to_be_hidden()


def test_a_text_outlasts_a_failed_update_and_the_end_of_its_form(
    api: KubeApi, put: Put, opened: Open, said: list[str]
) -> None:
    page = listening(opened("alice", CHANGE))
    page.get_by_label("Comment").fill("A long thought")
    page.route(page.url, lambda route: route.fulfill(status=503, body="<main id=main>Not now</main>"))
    put(deepcopy(stored(api)))
    page.get_by_text("This page could not be updated").wait_for()
    expect(page.get_by_label("Comment")).to_have_value("A long thought")

    page.unroute(page.url)
    put({**stored(api), "status": {**stored(api)["status"], "phase": "Canceled", "missingApprovals": []}})
    page.get_by_text("The form in which you are typing is no longer offered").wait_for()
    move_on(page)
    expect(page.locator("#set-aside")).to_contain_text("A long thought")
    expect(page.get_by_role("button", name="Approve")).to_have_count(0)
    said[:] = [line for line in said if "503" not in line]


def unticked(page: Page) -> list[str | None]:
    return [box.get_attribute("aria-label") for box in page.get_by_role("checkbox").all() if not box.is_checked()]


def test_the_agenda_keeps_its_ticks_and_never_moves_one_to_a_new_version(api: KubeApi, put: Put, opened: Open) -> None:
    page = opened("alice", "/cab")
    page.get_by_role("checkbox", name="chg-1052").uncheck()
    page.get_by_label("Comment").fill("As discussed")
    page.get_by_role("button", name="Review and approve").click()
    with page.expect_response("**/live?*"):
        page.get_by_role("button", name="Back to the agenda").click()
    assert unticked(page) == ["chg-1052"]

    put(edited(api.get("ChangeRequest", "ledger", "chg-1053"), title="Something else"))
    page.get_by_text("Changed since you opened this page: ledger/chg-1053.").wait_for()
    move_on(page)
    page.get_by_text("Something else").wait_for()
    assert unticked(page) == ["chg-1052", "chg-1053"]
    expect(page.get_by_label("Comment")).to_have_value("As discussed")

    page.get_by_role("button", name="Review and approve").click()
    page.get_by_role("button", name="Approve 4").click()
    page.get_by_role("link", name="Back to the agenda").click()
    page.get_by_role("heading", name="To decide together").wait_for()
    assert unticked(page) == ["chg-1052", "chg-1053"]


def test_with_the_operator_pages_say_what_voids_an_approval(
    chromium: Browser, background: Background, tmp_path: Path
) -> None:
    fleet, change = Fleet(tmp_path, {"shop": ["api"]}), "api-1.0.0-production"
    office = Office(fleet, chromium, background, tmp_path)
    office.api.people["carl-token"].rights |= {"patch environments/status"}
    work = office.api.work
    work()
    work(fleet.approve_rules())
    work(fleet.build_all("1.0.0"))
    work(fleet.through_uat("2027-01-19"))
    work(fleet.run("jo", f"{RAISE} -A"))
    work(fleet.run("carl", f"approve {change} --role cab --yes"))
    work(fleet.run("lena", f"change edit {change} --security-impact 'An open port' --yes"))
    expect(office.open("carl", f"/changes/shop/{change}").locator("#unusual")).to_contain_text(
        re.compile(r'by lena after the approval of carl.*impact.security from "none" to "An open port"', re.DOTALL)
    )

    page = office.open("carl", "/rules/shop/environments/production")
    expect(page.locator("#withdraw")).to_contain_text("no deployment starts in shop/production")
    office.confirm("carl", page.get_by_role("button", name="Withdraw my approval"))
    page = office.open("carl", "/rules/shop/environments/production")
    expect(page.get_by_role("region", name="Settings")).to_contain_text("Production")
    office.confirm("carl", page.get_by_role("button", name="Approve"))

    work(fleet.run("cora", f"approve {change} --role cab --yes"))
    work(edit(fleet, "petra", "Environment", "shop", "production", **three_approvals(fleet, "shop")))
    work()
    page = office.open("carl", "/rules/shop/environments/production")
    expect(page.locator("#voided")).to_contain_text(f"It voids the approval of cora (cab) on change shop/{change}")
    page.context.close()


def test_enter_in_the_time_chooses_a_daily_mail_and_the_time_zone_keeps_the_stack(opened: Open) -> None:
    page = opened("vera", "/me?stack=payments")
    page.get_by_label("Time", exact=True).fill("07:15")
    page.keyboard.press("Enter")
    page.get_by_text("Every day at 07:15").wait_for()
    page.get_by_label("show times in").select_option("Asia/Tokyo")
    page.get_by_role("button", name="Save").click()
    expect(page.locator("footer")).to_contain_text("Times are in Asia/Tokyo")
    assert page.url.endswith("/me?stack=payments")


def test_a_tab_whose_login_has_ended_names_nobody(api: KubeApi, put: Put, opened: Open, said: list[str]) -> None:
    page = listening(opened("alice", CHANGE))
    page.context.clear_cookies()
    put(deepcopy(stored(api)))
    page.get_by_role("heading", name="Please log in").wait_for()
    expect(page.locator("header.top")).to_have_text("Lockflight")
    said[:] = [line for line in said if "401" not in line]
