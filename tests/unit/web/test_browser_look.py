"""Promotion and Delivery in a real browser, and what all pages have in common."""

import pytest
from playwright.sync_api import expect

from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import bank
from tests.unit.web.busy_day import PEOPLE
from tests.unit.web.histories import PROMOTIONS, a_year, every_phase
from tests.unit.web.test_browser import Open, background, check_pages, chromium, opened, said
from tests.unit.web.test_pages import AUDIT, PAGES

__all__ = ["background", "chromium", "opened", "said"]

SIDEWAYS = """() => [document.documentElement, ...document.querySelectorAll('main :not(pre, svg *), nav')]
    .filter(each => each === document.documentElement || getComputedStyle(each).overflowX === 'auto')
    .filter(each => each.checkVisibility())
    .filter(each => each.scrollWidth > each.clientWidth + 1).map(each => each.outerHTML.slice(0, 120))"""
CUT_OFF = """() => [...document.querySelectorAll('.filter :is(select, [placeholder])')].filter(each => {
    const pen = document.createElement('canvas').getContext('2d'), style = getComputedStyle(each);
    pen.font = `${style.fontSize} ${style.fontFamily}`;
    const taken = parseFloat(style.paddingLeft) + parseFloat(style.paddingRight) + 16;  // The arrow, or the cross.
    return pen.measureText(each.placeholder || each.selectedOptions[0].text).width + taken > each.clientWidth;
}).map(each => each.name)"""


@pytest.fixture
def api() -> KubeApi:
    return KubeApi(*bank(), *every_phase(), *a_year("cards", 40), people=PEOPLE)


def test_axe_finds_nothing_in_any_phase_or_chart(opened: Open) -> None:
    check_pages(opened("vera", "/"), (*PROMOTIONS[:3], "/delivery?days=365", "/delivery?stack=ledger"))


def test_each_page_has_at_most_one_main_button_and_a_phone_shows_all_tabs_and_columns(opened: Open) -> None:
    page, problems = opened("vera", "/", viewport={"width": 390, "height": 844}), []
    base = page.url.rstrip("/")
    for path in (*PAGES, *AUDIT, *PROMOTIONS, "/delivery"):
        page.goto(base + path)
        if len(main := page.locator(".primary").all_inner_texts()) > 1:
            problems.append((path, main))
        problems += [(path, "scrolls sideways", each) for each in page.evaluate(SIDEWAYS)]
    assert not problems, "\n".join(map(str, problems))
    for tab in page.get_by_role("navigation", name="Pages").get_by_role("link").all():
        expect(tab).to_be_in_viewport(ratio=1)


@pytest.mark.parametrize("width", [390, 1280])
def test_the_filters_have_room_for_their_words(opened: Open, width: int) -> None:
    page = opened("vera", "/", viewport={"width": width, "height": 844})
    assert page.evaluate(CUT_OFF) == []
    page.get_by_role("link", name="Trains").click()
    expect(page.get_by_role("heading", name="Release trains")).to_be_visible()
    assert page.evaluate(CUT_OFF) == []


def test_without_javascript_people_go_from_all_stacks_to_the_numbers_of_one(opened: Open) -> None:
    page = opened("vera", "/", java_script_enabled=False)
    page.get_by_role("link", name="Delivery").click()
    page.get_by_role("link", name="365 days").click()
    page.get_by_role("link", name="cards").click()
    expect(page.get_by_role("img", name="Deployments per month")).to_be_visible()
    page.get_by_text("The charts as a table").click()
    expect(page.get_by_role("rowheader", name="June 2026")).to_be_visible()
    page.get_by_label("Stack").select_option("payments")
    page.get_by_label("Environment").select_option("production")
    page.get_by_role("button", name="Show").click()
    expect(page.get_by_role("heading", name="Delivery of payments")).to_be_visible()
    expect(page.get_by_role("link", name="365 days")).to_have_attribute("aria-current", "true")
