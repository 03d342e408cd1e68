"""In a real browser, with the real operator: 40 services in four stacks go from the cut-off to closed changes."""

import os
from collections import Counter
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from lockflight.web.local import Access, run
from tests.background import Background
from tests.browser import browser
from tests.fakes.kube_api import READ, FakeUser
from tests.unit.web.conftest import kubeconfig_for
from tests.unit.web.engine import CompanyApi
from tests.workflow.fleet import Fleet
from tests.workflow.world import ROOT

_KINDS = ("api", "web", "ledger", "batch", "events", "export", "fees", "limits", "rates", "search")
SERVICES = {team: [f"{team}-{kind}" for kind in _KINDS] for team in ("shop", "cards", "loans", "payments")}
_RELEASER = {f"{verb} {kind}" for verb in ("create", "patch") for kind in ("promotions", "changerequests", "releases")}
_BOARD = {"approve approvalroles/cab", "review approvalroles/cab"}
RIGHTS = {
    "jo": {*_RELEASER, "promote environments", "create freezewindows", "patch freezewindows"},
    "quinn": {"sign-off approvalroles/qa"},
    "bea": {"sign-off approvalroles/business"},
    "carl": _BOARD,
    "cora": _BOARD,
    "rita": {"review approvalroles/release-manager"},
}
PATIENCE = 600_000
"""Milliseconds. A busy machine takes long for 40 services."""


class Office:
    """Each person has ``lockflight ui`` open. Every form that they send is counted."""

    def __init__(self, fleet: Fleet, chromium: Browser, background: Background, folder: Path) -> None:
        people = {f"{name}-token": FakeUser(name, rights=READ | rights) for name, rights in RIGHTS.items()}
        self.api, self.confirmations = CompanyApi(fleet, background, people), Counter[str]()
        self._fleet, self._chromium, self._background, self._folder = fleet, chromium, background, folder
        background.open(self.api.serving())

    def open(self, who: str, path: str, *, is_live: bool = False, is_alone: bool = True) -> Page:
        """New pages have read all that the operator has done. Unless ``is_alone``, the others stay open."""
        if is_alone:
            for context in self._chromium.contexts:
                context.close()
            self._background.end_tasks()
        (kubeconfig := self._folder / who).write_text(kubeconfig_for(self.api.url, f"{who}-token"))
        address = self._background.loop.create_future()
        pages = run(Access(kubeconfig=str(kubeconfig)), namespaces=[], root=ROOT, port=0, opened=address.set_result,
                    zone=ZoneInfo("Europe/Berlin"), now=self._fleet.clock.now)  # fmt: skip
        entrance = self._background.begin(pages, address)
        page = self._chromium.new_context(
            java_script_enabled=is_live, viewport={"width": 1366, "height": 800}
        ).new_page()
        page.set_default_timeout(PATIENCE)
        page.goto(entrance)
        page.goto(page.url.rstrip("/") + path)
        return page

    def confirm(self, who: str, button: Locator) -> None:
        self.confirmations[who] += 1
        button.click()
        button.page.wait_for_load_state()
        self.api.work()

    def take(self, who: str, page: Page, verb: str, done: int, answers=None) -> None:
        """Send the form of a step."""
        for label, text in (answers or {}).items():
            page.get_by_label(label).fill(text)
        self.picture(page, f"{self.confirmations.total()}-{who}")
        self.confirm(who, page.get_by_role("button", name=verb, exact=True))
        assert page.get_by_role("heading", level=1).inner_text() == f"{verb}: {done} done", page.inner_text("main")

    def step(self, who: str, path: str, verb: str, done: int, answers=None, also=()) -> None:
        page = self.open(who, f"/trains/{path}")
        for name in also:
            expect(page.get_by_role("checkbox", name=name)).not_to_be_checked()
            page.get_by_role("checkbox", name=name).check()
        self.take(who, page, verb, done, answers)

    def approve_together(self, who: str, count: int, without: str = "") -> None:
        page = self.open(who, "/cab")
        if without:
            page.locator(f"input[value*='/{without}/']").uncheck()
        page.get_by_role("button", name="Review and approve").click()
        self.confirm(who, page.get_by_role("button", name=f"Approve {count}", exact=True))

    def picture(self, page: Page, name: str) -> None:
        if folder := os.environ.get("LOCKFLIGHT_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/train-{name}.png", full_page=True)


def test_forty_services_go_from_the_cut_off_to_closed_changes_with_few_confirmations(tmp_path: Path) -> None:
    steer(SERVICES, tmp_path)


def test_the_page_shows_who_has_held_the_train_and_dropped_a_service(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, {"shop": ["api", "web"]})
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, tmp_path)
        office.api.work()
        office.api.work(fleet.approve_rules())
        office.api.work(fleet.build_all("1.0.0"))

        office.step("jo", "drop", "Drop", 1, {"Reason": "Not ready"}, also=["web-1.0.0"])
        office.step("jo", "hold", "Hold", 2, {"Reason": "No go"})
        shown = office.open("quinn", "/trains").inner_text("main")
        assert "jo put train 2027.01 on hold: No go" in shown
        assert "jo dropped web from train 2027.01: Not ready" in shown

        office.step("jo", "unhold", "Resume", 2)
        assert "on hold" not in office.open("quinn", "/trains").inner_text("main")


@pytest.mark.parametrize("services", [{"shop": ["api"], "cards": ["issuer"]}, SERVICES], ids=["two", "forty"])
def test_a_train_whose_uat_ends_just_before_the_meeting_runs_by_main_buttons_alone(services, tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, services)
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, tmp_path)
        work = office.api.work

        def turns(*people: str, path: str = "/trains") -> dict[str, list[str]]:
            """Each of them follows the main buttons from Trains to a result. Returns what they have pressed."""
            return {who: pressed for who in people if (pressed := follow_main_buttons(office, who, path))}

        work()
        work(fleet.approve_rules())
        work(fleet.build_all("1.0.0"))
        assert turns("carl", "bea", "quinn", "jo") == {"quinn": ["Sign off"] * 2, "jo": ["Raise changes"] * 2}
        work(fleet.until("2027-01-19"))
        work(fleet.until("2027-01-21", 13))
        count = sum(map(len, services.values()))
        approving = ["Open the CAB's agenda", "Review and approve", f"Approve {count}"]
        assert turns("carl", "quinn", "jo", "bea") == {"bea": ["Sign off"] * 2}
        work(fleet.until("2027-01-21", 14))
        assert turns("bea", "carl", "cora") == {"carl": approving, "cora": approving}
        page = office.open("carl", "/trains")
        expect(page.locator(".hero h3")).to_have_text(f"{count} of {count} releases are ready")
        expect(page.locator("main .primary")).to_have_count(0)

        work(fleet.until("2027-01-26"))
        assert fleet.in_production() == {name: "1.0.0" for names in services.values() for name in names}
        work(fleet.until("2027-01-29"))
        assert turns("jo", "rita", path="/trains?day=2027.01") == {"rita": ["Review"] * 2}
    changes = Counter(raw["status"]["phase"] for raw in fleet.cluster.all_raw() if raw["kind"] == "ChangeRequest")
    assert changes == {"Closed": count}


def follow_main_buttons(office: Office, who: str, path: str) -> list[str]:
    page, pressed = office.open(who, path), []
    while (button := page.locator("main .primary")).count():
        for field in page.locator("main textarea[required]").all():
            field.fill("Nothing unusual.")
        pressed.append(button.inner_text())
        assert len(pressed) <= 3, pressed
        button.click()
        page.wait_for_load_state()
    office.api.work()
    return pressed


def test_an_open_page_keeps_its_rows_when_they_change_places(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, {"shop": ["api", "web"]})
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, tmp_path)
        work = office.api.work
        work()
        work(fleet.approve_rules())
        work(fleet.build("api", "1.0.0"))
        rows = office.open("quinn", "/trains", is_live=True).locator(".passengers tbody tr")
        expect(rows).to_contain_text(["api"])
        work(fleet.build("web", "1.0.0"))
        expect(rows).to_contain_text(["api", "web"], timeout=PATIENCE)
        work(fleet.run("jo", "train hold web --reason 'Ask legal'"))
        expect(rows).to_contain_text(["Ask legal", "api"], timeout=PATIENCE)


def steer(services, folder: Path) -> None:
    count, fleet = sum(map(len, services.values())), Fleet(folder, services)
    with browser() as chromium, Background() as background:
        office = Office(fleet, chromium, background, folder)
        work = office.api.work
        work()
        work(fleet.approve_rules())
        work(fleet.build_all("1.0.0"))
        work(fleet.until("2027-01-19"))

        office.step("quinn", "sign-off", "Sign off", count)
        page = office.open("jo", "/trains")
        office.picture(page, "before")
        expect(page.get_by_role("link", name="Sign off", exact=True)).to_have_count(0)
        page.get_by_role("link", name="Promote", exact=True).click()
        expect(page.get_by_label("Environment")).to_have_value("uat")
        office.take("jo", page, "Promote", count)
        office.step("bea", "sign-off", "Sign off", count)
        statements = {"What could go wrong": "Little: it has passed UAT.", "Impact on security": "none"}
        # From here on, each release follows its route, so nobody promotes it.
        office.step("jo", "raise", "Raise changes", count, statements)

        # The board rejects one service.
        office.approve_together("carl", count - 1, without="cards-web-1.0.0-production")
        page = office.open("cora", "/changes/cards/cards-web-1.0.0-production")
        page.get_by_text("Reject…").click()
        page.get_by_label("Reason").fill("Its consent screen is not cleared.")
        office.confirm("cora", page.get_by_role("button", name="Reject: final"))
        office.approve_together("cora", count - 1)

        # A fix takes the place of a candidate.
        work(build_fix(fleet))
        page = office.open("jo", "/promote/shop/production/shop-api-1.0.1?replaces=shop-api-1.0.0")
        for label, text in statements.items():
            page.get_by_label(label).fill(text)
        office.confirm("jo", page.get_by_role("button", name="Raise the change"))
        for who in ("carl", "cora"):
            page = office.open(who, "/changes/shop/shop-api-1.0.1-production")
            office.confirm(who, page.get_by_role("button", name="Approve", exact=True))
        office.step("quinn", "sign-off", "Sign off", 1, also=["shop-api-1.0.1-system-test"])
        office.step("bea", "sign-off", "Sign off", 1, also=["shop-api-1.0.1-uat"])

        work(fleet.until("2027-01-26"))
        office.picture(office.open("jo", "/trains"), "after")
        live = {name: "1.0.0" for names in services.values() for name in names if name != "cards-web"}
        assert fleet.in_production() == {**live, "shop-api": "1.0.1"}
        summary = {"What happened": "It went as planned."}
        office.step("carl", "review", "Review", count - 1, summary, also=["shop-api-1.0.1-production"])

    changes = Counter(raw["status"]["phase"] for raw in fleet.cluster.all_raw() if raw["kind"] == "ChangeRequest")
    assert changes == {"Closed": count - 1, "Rejected": 1, "Canceled": 1}, changes
    assert max(office.confirmations.values()) <= 10, office.confirmations


async def build_fix(fleet: Fleet) -> None:
    with fleet.team("shop"):
        await fleet.build("shop-api", "1.0.1")
