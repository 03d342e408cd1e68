"""The pages in a real browser: for everybody, with the keyboard alone, without JavaScript, and while things change."""

import io
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect
from pypdf import PdfReader

from tests.background import Background
from tests.browser import browser
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import PEOPLE, bank, digest
from tests.unit.web.meeting import RECORD, add_meeting
from tests.unit.web.served import serve
from tests.unit.web.test_orientation import add_outage
from tests.unit.web.test_pages import AUDIT, CHANGE, PAGES, SIGN_OFF

RULES = {
    "light": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"],
    "dark": ["cat.color"],
}
"""What axe checks by color scheme. Only the colors differ."""

Open = Callable[..., Page]


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    """One browser for all tests here."""
    with browser() as found:
        yield found


@pytest.fixture
def api() -> KubeApi:
    """The bank's API server."""
    return KubeApi(*bank(), people=PEOPLE)


@pytest.fixture
def background() -> Iterator[Background]:
    """Where the bank's servers run."""
    with Background() as found:
        yield found


@pytest.fixture
def said() -> list[str]:
    """What the browser complains about: something failed, or was blocked."""
    return []


@pytest.fixture
def opened(chromium: Browser, api: KubeApi, background: Background, tmp_path: Path, said: list[str]) -> Iterator[Open]:
    """Opens a page as a user. Fails if the browser reports an error."""

    def open_as(who: str, path: str, **options: Any) -> Page:
        address = serve(background, api, who, tmp_path)
        # Colors that change slowly are measured halfway.
        context = chromium.new_context(base_url=address.partition("/enter")[0], reduced_motion="reduce", **options)
        page = context.new_page()
        page.set_default_timeout(30_000)
        page.on("console", lambda message: said.append(message.text))
        page.on("pageerror", lambda error: said.append(str(error)))
        page.goto(address)
        page.goto(page.url.rstrip("/") + path)
        return page

    yield open_as
    for context in chromium.contexts:
        context.close()
    assert said == []


def test_axe_finds_nothing_and_a_phone_shows_everything(opened: Open) -> None:
    check_pages(opened("vera", "/"), (*PAGES, *AUDIT))


def test_the_same_holds_for_a_busy_meeting_and_a_decision_fits_on_the_first_screen(api: KubeApi, opened: Open) -> None:
    add_meeting(api)
    add_outage(api)
    page = opened("alice", "/")
    base = page.url.rstrip("/")
    check_pages(page, ("/cab", "/changes/ledger/inc-77", f"/changes/payments/{RECORD}"))
    page.set_viewport_size({"width": 1280, "height": 800})
    for name in ("ledger/chg-1051", "payments/chg-1042"):
        page.goto(f"{base}/changes/{name}")
        for part in (page.get_by_role("button", name="Approve"), page.locator(".short")):
            expect(part).to_be_in_viewport(ratio=1)


def check_pages(page: Page, paths: Iterable[str]) -> None:
    """Fail if axe finds something, or if a page is too wide for a phone."""
    problems, base = [], page.url.rstrip("/")
    for path in paths:
        page.goto(base + path)
        for scheme, rules in RULES.items():
            page.emulate_media(color_scheme=scheme)  # type: ignore[arg-type]
            found = Axe().run(page, options={"runOnly": rules, "resultTypes": ["violations"]}).response
            problems += [
                (path, scheme, rule["id"], node["html"][:150], node["failureSummary"][:300])
                for rule in found["violations"]
                for node in rule["nodes"][:2]
            ]
        page.set_viewport_size({"width": 320, "height": 640})
        if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
            problems.append((path, "has to be scrolled sideways on a phone"))
        page.set_viewport_size({"width": 1280, "height": 720})
    assert not problems, "\n".join(map(str, problems))


def press(page: Page, name: str) -> None:
    """Press a button or link with the keyboard alone."""
    for _ in range(100):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.innerText")[: len(name)] == name:
            outline = page.evaluate("getComputedStyle(document.activeElement).outlineStyle")
            assert outline != "none", f"nobody sees that {name} has the focus"
            page.keyboard.press("Enter")
            return
    pytest.fail(f"the keyboard does not reach {name}")


def test_the_keyboard_is_enough_for_a_board_meeting(api: KubeApi, opened: Open) -> None:
    page = opened("alice", "/")
    press(page, "Approve Refund limits")
    page.get_by_role("heading", name="Your decision").wait_for()
    press(page, "Approve")
    page.get_by_text("cab: Approved by alice").wait_for()
    press(page, "CAB")
    page.get_by_role("heading", name="Change advisory board").wait_for()
    press(page, "Review and approve")
    page.get_by_role("heading", name="Approve 6 changes?").wait_for()
    press(page, "Approve 6")
    page.get_by_role("heading", name="6 approved").wait_for()
    assert set(api.authorizations) == {"Bearer alice-token"}


def test_without_javascript_people_still_decide(api: KubeApi, opened: Open) -> None:
    page = opened("carol", SIGN_OFF, java_script_enabled=False)
    page.get_by_role("button", name="Yes").click()
    page.get_by_text("Yes, it does what I need").wait_for()
    (entry,) = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]["signOffs"]
    assert entry["by"] == "carol"


def approved_by_bob(api: KubeApi) -> dict[str, Any]:
    """The change after another person has approved it."""
    change = api.get("ChangeRequest", "payments", "chg-1042")
    entry = {"role": "cab", "decision": "Approved", "by": "bob", "comment": "fine", "planDigest": digest("x")}
    return {**change, "status": {**change["status"], "approvals": [entry]}}


def test_an_open_page_follows_the_cluster_and_keeps_what_is_typed(
    api: KubeApi, background: Background, opened: Open
) -> None:
    page = opened("alice", "/")
    with page.expect_response("**/live?*"):
        page.get_by_role("link", name="Approve Refund limits").click()
    page.get_by_label("Comment").fill("half a sentence")
    page.get_by_text("The operator's summary").click()
    background.loop.call_soon_threadsafe(api.put, approved_by_bob(api))
    page.get_by_text("cab: Approved by bob: fine").wait_for()
    assert page.get_by_label("Comment").input_value() == "half a sentence"
    assert page.get_by_text("Deployment web: image and replicas").is_visible(), "what was unfolded stays so"


def test_behind_a_proxy_that_holds_news_back_a_page_looks_again_every_minute(
    api: KubeApi, background: Background, opened: Open, said: list[str]
) -> None:
    page = opened("alice", "/")
    page.route("**/live?*", lambda route: route.fulfill(content_type="text/event-stream", body=": connected\n\n"))
    page.clock.install()
    page.get_by_role("link", name="Approve Refund limits").click()
    page.get_by_role("heading", name="Your decision").wait_for()
    background.loop.call_soon_threadsafe(api.put, approved_by_bob(api))
    page.clock.run_for(61_000)
    page.get_by_text("cab: Approved by bob: fine").wait_for()
    # The proxy ends the stream again and again, until the page is closed.
    page.close()
    said[:] = [line for line in said if "htmx:sse:error" not in line]


def test_no_button_on_another_website_decides(api: KubeApi, opened: Open, said: list[str]) -> None:
    page = opened("alice", CHANGE)
    fields = {"role": "cab", "decision": "Approved", "digest": digest("plans chg-1042"), "generation": "2"}
    inputs = "".join(f'<input name="{name}" value="{value}">' for name, value in fields.items())
    trap = f'<form method="post" action="{page.url}">{inputs}<button>Win a prize</button></form>'
    page.route("http://prizes.example/", lambda route: route.fulfill(content_type="text/html", body=trap))
    page.goto("http://prizes.example/")
    page.get_by_role("button", name="Win a prize").click()
    page.get_by_text("Nothing was sent: the form was on a page of another website.").wait_for()
    assert api.authorizations == []
    assert "403" in said.pop()


def test_the_agenda_can_be_printed_for_the_change_board(opened: Open) -> None:
    paper = PdfReader(io.BytesIO(opened("alice", "/cab").pdf()))
    text = " ".join(page.extract_text() for page in paper.pages)
    assert "chg-1042" in text
    assert "chg-1051" in text
    assert "Review and approve" not in text
