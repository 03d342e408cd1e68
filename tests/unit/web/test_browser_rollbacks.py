"""In a real browser: a release that was rolled back does not look like a success, wherever people come across it."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Page, expect

from tests.fakes.kube_api import KubeApi
from tests.simulation.history import History, play
from tests.simulation.judge.model import Rules
from tests.simulation.pages import READERS, manifests_with_train
from tests.simulation.test_pages import ROLLED_BACK
from tests.unit.web.test_browser import Open, background, check_pages, chromium, opened, said

__all__ = ["background", "chromium", "opened", "said"]

WORDS = "Rolled back by jo at 10:00"
REASON = "Refunds are paid <b>twice</b>"


@pytest.fixture
def api() -> KubeApi:
    """What the operator has left after jo has rolled back 1.1.0."""
    api = KubeApi(people=READERS)

    async def copy(stage):
        for manifest in manifests_with_train(stage)[0]:
            api.put(manifest)

    # Playwright has an event loop in this thread.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(play, History(Rules(), ROLLED_BACK, copy)).result()
    api.get("Promotion", "payments", "back")["spec"]["reason"] = REASON
    return api


def test_a_rollback_is_told_from_the_board_to_the_train(api: KubeApi, opened: Open) -> None:
    page, visited = opened("vera", "/"), ["/"]
    base = page.url.rstrip("/")

    def arrived(page: Page) -> None:
        expect(page.get_by_text(WORDS).first).to_be_visible()
        visited.append(page.url.removeprefix(base))

    page.get_by_role("link", name=f"1.1.0 {WORDS}").click()
    timeline = page.get_by_role("region", name="Steps of 1.1.0")
    expect(timeline).to_contain_text(f"Reason: {REASON}")
    expect(timeline).not_to_contain_text("Passed")
    expect(page.get_by_role("link", name="Promote 1.1.0 to production again").first).to_be_visible()
    expect(page.locator(".primary")).to_have_count(0)
    expect(page.get_by_role("link", name="Emergency fix")).to_have_count(0)
    arrived(page)

    timeline.get_by_role("link", name=WORDS).click()
    expect(page.get_by_role("heading", name=WORDS)).to_be_visible()
    arrived(page)

    page.get_by_role("link", name="chg-second").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("chg-second")
    arrived(page)

    page.get_by_role("link", name="Trains").click()
    page.get_by_label("Day").fill(
        api.get("Release", "payments", "payments-1.1.0")["status"]["trains"][0]["production"][:10]
    )
    page.get_by_role("button", name="Show").click()
    expect(page.get_by_role("row", name="payments 1.1.0")).to_contain_text(WORDS)
    expect(page.get_by_role("row").filter(has_text="Live")).to_contain_text("payments 1.0.0")
    arrived(page)

    page.goto(f"{base}/")
    check_pages(page, visited)
