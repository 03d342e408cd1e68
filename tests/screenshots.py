"""Renews the pictures in docs/pictures from the sample bank: ``make screenshots``."""

import io
import os
from urllib.parse import urljoin

from PIL import Image
from playwright.sync_api import Page

from lockflight.workflow.audit.helm_comparison import ROUND
from tests.documents import ROOT
from tests.sample_bank import continue_as, visit_bank
from tests.waiting import eventually

FOLDER = ROOT / "docs" / "pictures"
PAGES = (
    ("people", "quinn", "people", "#maya"),
    ("train", "carol", "trains", "main"),
    ("approval", "bob", "changes/payments/checkout-2.4.0-production", "main table"),
    ("sign-off", "quinn", "sign-off/payments/transfers-1.0.0-system-test", "main"),
    ("agenda", "bob", "cab", ".together"),
    ("pipeline", "jo", "pipelines/payments/checkout", "#timeline"),
    ("audit", "audra", "audit", "main tbody tr:nth-child(2):visible"),
)
"""The name of a picture, who looks, at which page, and the element with which the picture ends."""
_COLORS = 24
_FIRST_COMPARISON = 2 * ROUND.total_seconds()


def take_all(page: Page) -> None:
    """Write all pictures. ``page`` shows the bank's people."""
    base = page.url
    for name, person, path, last in PAGES:
        continue_as(page, person)
        page.goto(urljoin(base, path))
        if name == "audit":
            eventually(lambda: _is_verified(page), "the operator's first comparison with Helm", _FIRST_COMPARISON)
        _take(page, name, "body", last)
    document = page.request.get(urljoin(base, "audit/process.html")).text()
    page.goto("about:blank")
    page.set_viewport_size({"width": 1100, "height": 800})
    page.set_content(document)
    _take(page, "governance", "h2:text-is('Controls')", "tr:has(td:text-is('1.5'))")


def _is_verified(page: Page) -> bool:
    page.wait_for_timeout(15_000)
    page.reload()
    return page.get_by_text("Verified up to").count() > 0


def _take(page: Page, name: str, first: str, last: str) -> None:
    """The page from the top of one element to the bottom of another."""
    top = page.locator(first).first.evaluate("element => Math.max(0, element.getBoundingClientRect().top - 12)")
    bottom = page.locator(last).first.evaluate("element => element.getBoundingClientRect().bottom")
    width = page.evaluate("innerWidth")
    picture = page.screenshot(full_page=True, clip={"x": 0, "y": top, "width": width, "height": bottom - top + 4})
    file = FOLDER / f"{name}.png"
    _with_palette(Image.open(io.BytesIO(picture)).convert("RGB")).save(file, optimize=True)
    print(f"{file.relative_to(ROOT)}: {file.stat().st_size // 1000} KB")


def _with_palette(image: Image.Image) -> Image.Image:
    """A smaller file. The most frequent colors stay as they are; the others are for icons and the edges of text."""
    frequent = [color for _, color in sorted(image.getcolors(image.width * image.height), reverse=True)[:_COLORS]]
    others = image.quantize(_COLORS, Image.Quantize.MAXCOVERAGE).getpalette()
    palette = Image.new("P", (1, 1))
    palette.putpalette([*(part for color in frequent for part in color), *others])
    return image.quantize(palette=palette, dither=Image.Dither.NONE)


if __name__ == "__main__":
    with visit_bank(f"pictures-{os.getpid()}", TZ="Europe/Berlin") as opened:
        take_all(opened)
