"""In two browsers, with the real operator: two approvers work on one change at once, and neither loses input."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.background import Background
from tests.unit.web.test_browser import background, chromium
from tests.unit.web.test_browser_train import Office
from tests.unit.web.test_browser_updates import listening
from tests.workflow.fleet import RAISE, Fleet

__all__ = ["background", "chromium"]

CHANGE = "api-1.0.0-production"


@pytest.fixture
def fleet(tmp_path: Path) -> Fleet:
    return Fleet(tmp_path, {"shop": ["api"]})


@pytest.fixture
def office(fleet: Fleet, chromium: Browser, background: Background, tmp_path: Path) -> Iterator[Office]:
    """The change waits for two approvals."""
    office = Office(fleet, chromium, background, tmp_path)
    office.api.work()
    office.api.work(fleet.approve_rules())
    office.api.work(fleet.build_all("1.0.0"))
    office.api.work(fleet.through_uat("2027-01-19"))
    office.api.work(fleet.run("jo", f"{RAISE} -A"))
    yield office
    for context in chromium.contexts:
        context.close()


def both_open(office: Office) -> list[Page]:
    """Each has a server and a browser profile of their own."""
    pages = [office.open(who, f"/changes/shop/{CHANGE}", is_live=True, is_alone=False) for who in ("carl", "cora")]
    for page in pages:
        page.set_default_timeout(60_000)
    return [listening(page) for page in pages]


def entries(office: Office, field: str, text: str) -> list[tuple[str, str | None]]:
    return [(each["by"], each.get(text)) for each in office.api.get("ChangeRequest", "shop", CHANGE)["status"][field]]


def test_the_page_updates_under_the_keys_and_both_decisions_count(office: Office) -> None:
    carl, cora = both_open(office)
    cora.get_by_label("Comment").fill("Fine by me")
    cora.get_by_label("Condition, if any").fill("After the backup")
    carl.locator("#rejecting summary").click()
    carl.get_by_label("Reason").fill("Perhaps not")
    carl.get_by_label("Comment").click()
    carl.keyboard.type("I have the plan")
    for _ in " the plan":
        carl.keyboard.press("ArrowLeft")

    # Her condition puts another card, with a form, above the one in which he is typing.
    office.confirm("cora", cora.get_by_role("button", name="Approve", exact=True))
    carl.get_by_role("heading", name="Condition of cora").wait_for()
    carl.keyboard.type(" read")
    expect(carl.get_by_label("Comment")).to_have_value("I have read the plan")
    expect(carl.get_by_label("Reason")).to_be_visible()
    expect(carl.get_by_label("Reason")).to_have_value("Perhaps not")
    expect(carl.locator("#outdated")).to_be_hidden()
    expect(cora.locator("#decisions")).to_contain_text(
        "You approved it on the condition “After the backup”: Fine by me"
    )

    office.confirm("carl", carl.get_by_role("button", name="Approve", exact=True))
    assert entries(office, "approvals", "comment") == [
        ("cora", "Condition: After the backup; Comment: Fine by me"),
        ("carl", "I have read the plan"),
    ]


def test_an_approval_from_before_the_others_approval_counts(office: Office) -> None:
    carl, cora = both_open(office)
    carl.get_by_label("Comment").fill("Sent from the old page")
    carl.route(carl.url, lambda route: route.abort() if route.request.method == "GET" else route.continue_())
    office.confirm("cora", cora.get_by_role("button", name="Approve", exact=True))
    expect(carl.locator("#decisions")).to_contain_text("Nobody has decided yet")
    office.confirm("carl", carl.get_by_role("button", name="Approve", exact=True))
    assert entries(office, "approvals", "comment") == [("cora", None), ("carl", "Sent from the old page")]


def test_an_approval_after_the_others_rejection_comes_back_with_its_texts(office: Office) -> None:
    carl, cora = both_open(office)
    carl.get_by_label("Comment").fill("A long thought")
    carl.get_by_label("Condition, if any").fill("After the pen test")
    cora.locator("#rejecting summary").click()
    cora.get_by_label("Reason").fill("Too risky")
    office.confirm("cora", cora.get_by_role("button", name="Reject: final"))

    carl.get_by_text("The form in which you are typing is no longer offered").wait_for()
    office.confirm("carl", carl.get_by_role("button", name="Approve", exact=True))
    expect(carl.locator("main blockquote")).to_have_text(["A long thought", "After the pen test"])
    expect(carl.locator("main")).to_contain_text("It has ended, so there is nothing to decide.")
    expect(carl.locator("main")).not_to_contain_text("Before you decide")
    assert entries(office, "approvals", "comment") == [("cora", "Too risky")]


def test_a_review_after_the_other_has_closed_the_change_comes_back(office: Office, fleet: Fleet) -> None:
    for who in ("carl", "cora"):
        office.api.work(fleet.run(who, f"approve {CHANGE} --role cab --yes"))
    office.api.work(fleet.until("2027-01-26"))
    carl, cora = both_open(office)
    expect(carl.locator("#decisions")).to_contain_text("but you can give it now")
    carl.get_by_label("Summary").fill("Two alerts, both harmless")
    cora.get_by_label("Summary").fill("It went well")
    office.confirm("cora", cora.get_by_role("button", name="Successful"))

    carl.get_by_text("The form in which you are typing is no longer offered").wait_for()
    expect(carl.get_by_label("Summary")).to_have_value("Two alerts, both harmless")
    office.confirm("carl", carl.get_by_role("button", name="With issues"))
    expect(carl.locator("main blockquote")).to_have_text("Two alerts, both harmless")
    assert entries(office, "review", "summary") == [("cora", "It went well")]


def test_a_rule_says_that_it_is_in_force_and_a_long_title_fits_on_a_phone(office: Office, fleet: Fleet) -> None:
    page = office.open("carl", "/rules/shop/environments/production")
    expect(page.locator(".head")).to_contain_text("In force")
    office.api.work(fleet.run("jo", f"change edit {CHANGE} --title {'Long' * 50}"))
    page = office.open("carl", f"/changes/shop/{CHANGE}")
    page.set_viewport_size({"width": 360, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
