"""In a real browser, with the real operator: the CAB sees what has happened to a train since it was raised."""

from pathlib import Path

from playwright.sync_api import expect

from tests.background import Background
from tests.browser import browser
from tests.unit.web.test_browser_train import PATIENCE, Office
from tests.workflow.fleet import RAISE, Fleet


def test_a_resumed_train_is_approved_together_except_for_a_group_that_has_lost_a_member(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, {"shop": ["api", "web"], "cards": ["issuer"]})
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, tmp_path)
        work = office.api.work
        work()
        work(fleet.approve_rules())
        work(fleet.build_all("1.0.0"))
        work(fleet.through_uat("2027-01-19"))
        for line in (f"{RAISE} -A --together", "train hold -A --reason 'No go'", "train unhold -A"):
            work(fleet.run("jo", line))
        work(fleet.run("jo", "train drop web --reason 'Not ready'"))

        page = office.open("carl", "/cab")
        office.picture(page, "agenda")
        resumed = "No longer on hold. Train 2027.01 put on hold by jo: No go"
        expect(page.locator("#together")).to_contain_text(resumed)
        expect(page.get_by_role("checkbox", name="issuer-1.0.0-production")).to_be_checked()
        expect(page.locator("#discuss")).to_contain_text("web-1.0.0 was taken out of its group by jo: Not ready")
        assert "taken out of its group" in office.open("carl", "/changes/shop/api-1.0.0-production").inner_text("main")
        for member in ("carl", "cora"):
            office.approve_together(member, 1)

        work(fleet.until("2027-01-26"))
        for path in ("/trains/review", "/changes/cards/issuer-1.0.0-production"):
            assert "You approved this change, so the audit lists" in office.open("carl", path).inner_text("main")


def test_a_change_that_becomes_ready_appears_unticked_and_the_others_keep_their_ticks(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, {"shop": ["api", "ledger", "web"]})
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, tmp_path)
        work = office.api.work
        work()
        work(fleet.approve_rules())
        work(fleet.build_all("1.0.0"))
        for person, line in (("jo", f"{RAISE} -A"), ("quinn", "train sign-off -A --role qa")):
            work(fleet.run(person, line))
        work(fleet.until("2027-01-19"))
        for service in ("ledger", "web"):
            work(fleet.run("bea", f"sign-off {service}-1.0.0-uat --role business"))
        without_scripts = office.open("carl", "/cab")
        page = chromium.new_context(storage_state=without_scripts.context.storage_state()).new_page()
        page.set_default_timeout(PATIENCE)
        page.goto(without_scripts.url)
        page.get_by_role("checkbox", name="ledger-1.0.0").uncheck()
        page.get_by_label("Comment").fill("as discussed")

        work(fleet.run("bea", "sign-off api-1.0.0-uat --role business"))
        page.get_by_text("3 to decide together").wait_for()
        ticks = {box.get_attribute("aria-label"): box.is_checked() for box in page.get_by_role("checkbox").all()}
        assert ticks == {"api-1.0.0-production": False, "ledger-1.0.0-production": False, "web-1.0.0-production": True}
        assert page.get_by_label("Comment").input_value() == "as discussed"
        page.get_by_role("button", name="Tick all").click()
        page.get_by_role("button", name="Review and approve").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Approve 3 changes?")
