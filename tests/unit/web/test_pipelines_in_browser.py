"""The board and the pipelines in a real browser, on a busy day."""

import pytest
from axe_playwright_python.sync_playwright import Axe

from tests.background import Background
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import promotion
from tests.unit.web.busy_day import PEOPLE, busy_day, gate
from tests.unit.web.test_browser import RULES, Open, background, chromium, opened, press, said

__all__ = ["background", "chromium", "opened", "said"]


DESKTOP = {"width": 1366, "height": 768}
CHECKOUT = "/pipelines/payments/checkout"
HELD = promotion("payments", "checkout", "3.6.0", "load-test", "Waiting", gates=[gate("Hold", "ReleaseHeld")])


@pytest.fixture
def api() -> KubeApi:
    return KubeApi(*busy_day(), people=PEOPLE)


def test_twenty_applications_fit_on_a_desktop_and_the_header_of_a_phone_is_one_line(
    api: KubeApi, background: Background, opened: Open
) -> None:
    page = opened("vera", "/", viewport=DESKTOP)
    page.get_by_text("Needs 2 CAB approvals").wait_for()
    assert page.get_by_text("Freeze in lending").is_visible()
    assert page.get_by_role("heading", name="Waits for you").is_visible()
    bottoms = page.locator(".board tbody tr").evaluate_all("rows => rows.map(r => r.getBoundingClientRect().bottom)")
    assert len(bottoms) == 20
    assert max(bottoms) <= DESKTOP["height"]
    edges = "all => all.map(cell => [cell.firstChild.textContent, Math.round(cell.getBoundingClientRect().left)])"
    columns = {tuple(each) for each in page.locator(".board thead th:has(> a)").evaluate_all(edges)}
    assert len(columns) == len(dict(columns)) == 5, "each environment is in the same place in all stacks"
    # With more news than a row has room for, cells wrap. Production is never cut off.
    background.loop.call_soon_threadsafe(api.put, HELD)
    page.reload()
    page.get_by_text("Release on hold").wait_for()
    assert page.locator(".stack").evaluate_all("all => all.filter(s => s.scrollWidth > s.clientWidth).length") == 0
    page.set_viewport_size({"width": 320, "height": 640})
    assert page.get_by_role("banner").bounding_box()["height"] < 48
    assert not page.evaluate("document.documentElement.scrollWidth > innerWidth")


def test_axe_finds_nothing_with_every_kind_of_news(opened: Open) -> None:
    problems, page = [], opened("vera", "/", viewport=DESKTOP)
    base = page.url.rstrip("/")
    for path in ("/", CHECKOUT):
        page.goto(base + path)
        page.get_by_text("Needs 2 CAB approvals").first.wait_for()
        for scheme, rules in RULES.items():
            page.emulate_media(color_scheme=scheme)
            found = Axe().run(page, options={"runOnly": rules, "resultTypes": ["violations"]}).response["violations"]
            problems += [(path, scheme, rule["id"], node["failureSummary"]) for rule in found for node in rule["nodes"]]
    assert problems == []


EDGES = """() => [...document.querySelectorAll('.edges path')].map(path =>
    [0, path.getTotalLength()].map(length => {
        const point = path.getPointAtLength(length).matrixTransform(path.getScreenCTM());
        const touches = node => {
            const box = node.getBoundingClientRect();
            const isLevel = Math.abs(point.y - (box.top + box.bottom) / 2) < 2;
            return isLevel && box.left - 2 < point.x && point.x < box.right + 2;
        };
        return [...document.querySelectorAll('.node')].find(touches)?.id.slice(4);
    }).join(' > '))"""


def test_a_pipeline_is_reached_by_keyboard_joins_its_environments_and_follows_the_cluster(
    api: KubeApi, background: Background, opened: Open
) -> None:
    page = opened("vera", "/?find=checkout", viewport=DESKTOP)
    page.get_by_text("Needs 2 CAB approvals").wait_for()
    with page.expect_response("**/live?*"):
        press(page, "checkout")
    page.get_by_role("heading", name="Timeline of 3.5.0").wait_for()
    assert sorted(page.evaluate(EDGES)) == [
        "integration > load-test",
        "integration > system-test",
        "load-test > uat",
        "system-test > uat",
        "uat > production",
    ]
    background.loop.call_soon_threadsafe(api.put, HELD)
    page.get_by_role("region", name="load-test").get_by_role("link", name="3.6.0 Release on hold").wait_for()
