"""An auditor in a real browser: ratifications, the three downloads, and a phone with thousands of changes."""

import csv
import io
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from lockflight.cli.audit.pack import read
from lockflight.insight.audit import packs as audit
from tests.fakes.kube_api import KubeApi
from tests.unit.cli.reading import pdf_text, squeezed
from tests.unit.web.quarter import deployments, quarter
from tests.unit.web.test_browser import Open, background, check_pages, chromium, opened, said

__all__ = ["background", "chromium", "opened", "said"]


@pytest.fixture
def api() -> KubeApi:
    return quarter()


def download(page: Page, name: str) -> Path:
    with page.expect_download() as started:
        page.get_by_role("link", name=f"Download {name}").click()
    return started.value.path()


def test_who_ratified_an_emergency_is_no_approver(opened: Open) -> None:
    page = opened("ines", "/")
    home = page.url
    page.get_by_role("link", name="Audit").click()
    rollback = page.get_by_role("row").filter(has_text="Rollback to payments 1.1.0")
    for words in ("Approved by erin (ecab)", "Ratified by alice (cab), bob (cab)", "During freeze payments/year-end"):
        expect(rollback.get_by_text(words, exact=True)).to_be_visible()
    expect(page.locator("#exceptions")).not_to_contain_text("alice approved and reviewed")
    rollback.get_by_role("link", name="inc-77").click()
    expect(page.get_by_role("heading", name="Approved by erin (ecab)", exact=True)).to_be_visible()
    expect(page.locator(".events")).to_contain_text("Ratified by bob (cab)")
    expect(page.locator("main")).not_to_contain_text("Approved by alice")
    page.goto(home)
    check_pages(
        page, ("/audit", "/audit?list=rejected", "/audit/changes/payments/inc-77", "/audit/rules/payments/production")
    )


def test_the_three_downloads_have_the_scope_and_the_verdict_of_the_page(opened: Open) -> None:
    page = opened("ines", "/audit", java_script_enabled=False)
    expect(page.get_by_role("link", name="Production", exact=True)).to_have_attribute("aria-current", "true")
    page.get_by_role("link", name="All tiers").click()
    expect(page.get_by_role("link", name="payments/integration").first).to_be_visible()
    verdict, shown = page.locator("#verdict").inner_text(), page.locator(".changes .record").all_inner_texts()[::-1]
    sheet, overview = download(page, "CSV").read_bytes(), pdf_text(download(page, "PDF").read_bytes())
    files = read(download(page, "the pack"))
    rows = list(csv.DictReader(io.StringIO(sheet.decode("utf-8-sig"))))
    assert [(row["Record"], row["Completeness"]) for row in rows] == [(record, verdict) for record in shown]
    assert [words for words in (verdict, *shown) if squeezed(words) not in overview] == []
    assert (audit.check(files), files[audit.CHANGES]) == ((), sheet)


def test_thousands_of_changes_are_a_short_page_on_a_phone(api: KubeApi, opened: Open) -> None:
    for record in deployments("cards", 2000):
        api.put(record)
    page = opened("ines", "/audit", viewport={"width": 390, "height": 844})
    assert page.evaluate("document.documentElement.scrollHeight") < 6000
    assert page.evaluate("[...document.querySelectorAll('time')].every(time => time.getClientRects().length < 2)")
    page.get_by_role("link", name="Show all 201").click()
    expect(page.get_by_text("1 to 20 of 201")).to_be_visible()
