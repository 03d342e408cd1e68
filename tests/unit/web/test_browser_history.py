"""What the board sees of a change's history, in a real browser."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect

from tests.fakes.kube_api import KubeApi
from tests.unit.web.test_browser import RULES, Open, api, background, chromium, opened, said
from tests.unit.web.test_history import REJECTION, add_history

__all__ = ["api", "background", "chromium", "opened", "said"]


@pytest.fixture(autouse=True)
def _history(api: KubeApi) -> None:
    add_history(api)


def check_here(page: Page) -> None:
    """Fail if axe finds something in the page as it is now, or if it is too wide for a phone."""
    found = Axe().run(page, options={"runOnly": RULES["light"], "resultTypes": ["violations"]}).response
    assert [(rule["id"], rule["nodes"][0]["html"]) for rule in found["violations"]] == []
    page.set_viewport_size({"width": 390, "height": 844})
    assert not page.evaluate("document.documentElement.scrollWidth > innerWidth")
    page.set_viewport_size({"width": 1440, "height": 900})


def test_a_rejected_plan_is_discussed_with_its_rejection_and_not_approved_with_the_others(
    api: KubeApi, opened: Open
) -> None:
    page = opened("bob", "/cab")
    expect(page.locator("#discuss").get_by_role("row").filter(has_text="loans-2")).to_contain_text(REJECTION)
    expect(page.get_by_role("checkbox", name="loans-2")).to_have_count(0)
    check_here(page)

    page.get_by_role("button", name="Review and approve").click()
    page.get_by_role("button", name="Approve 7").click()
    expect(page.get_by_role("heading", name="7 approved")).to_be_visible()
    assert api.get("ChangeRequest", "ledger", "loans-2")["status"]["approvals"] == []

    page.get_by_role("link", name="Back to the agenda").click()
    page.get_by_role("link", name="Loans, again").click()
    expect(page.locator("#history")).to_contain_text(REJECTION)
    expect(page.locator("#history")).to_contain_text("the same plan, in change loans-1")
    expect(page.locator("#history")).to_be_in_viewport()
    expect(page.get_by_text("Return to the release that ran before")).to_be_visible()
    check_here(page)


def test_a_condition_that_is_set_while_the_agenda_is_open_takes_its_change_out_of_the_batch(
    api: KubeApi, opened: Open
) -> None:
    """An agenda that refreshes itself loses the checkbox. From one that does not, the change is sent, and left out."""
    condition = "Condition of alice: Only after the backup"
    refreshed, bob = opened("bob", "/cab"), opened("bob", "/cab")
    bob.route("**/cab", lambda r: r.fulfill(status=204) if "hx-request" in r.request.headers else r.continue_())
    expect(refreshed.get_by_role("checkbox", name="savings")).to_be_checked()
    alice = opened("alice", "/changes/ledger/savings")
    alice.get_by_label("Condition, if any").fill("Only after the backup")
    alice.get_by_label("Comment").fill("fine")
    alice.get_by_role("button", name="Approve").click()
    expect(alice.get_by_text('Approved by alice, under the condition "Only after the backup": fine')).to_be_visible()
    expect(refreshed.locator("#discuss")).to_contain_text(condition, timeout=30_000)
    expect(refreshed.get_by_role("checkbox", name="savings")).to_have_count(0)

    bob.get_by_role("button", name="Review and approve").click()
    expect(bob.get_by_role("listitem").filter(has_text="savings · ledger")).to_contain_text(condition)
    check_here(bob)
    bob.get_by_role("button", name="Approve 6").click()
    bob.get_by_role("link", name="Back to the agenda").click()
    expect(bob.locator("#discuss")).to_contain_text(condition)
    expect(bob.get_by_role("checkbox", name="savings")).to_have_count(0)
    assert [entry["by"] for entry in api.get("ChangeRequest", "ledger", "savings")["status"]["approvals"]] == ["alice"]


def test_sign_offs_are_shown_at_each_step_and_leave_the_change_preselected(opened: Open) -> None:
    page, signed = opened("bob", "/cab", java_script_enabled=False), "Signed off in uat by carol (business)"
    expect(page.get_by_role("checkbox", name="savings")).to_be_checked()
    expect(page.get_by_role("row").filter(has_text="savings")).to_contain_text(signed)
    page.get_by_role("button", name="Review and approve").click()
    expect(page.get_by_text(signed)).to_be_visible()
    page.get_by_role("link", name="Savings").click()
    expect(page.get_by_role("heading", name="Tests and sign-offs")).to_be_visible()
    expect(page.get_by_text(signed)).to_be_visible()
