"""Takes pictures of each web page, light, dark, and on a phone, and the one in the README: ``make screenshots``."""

import io
import re
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from PIL import Image

from tests.background import Background
from tests.browser import browser
from tests.documents import ROOT
from tests.fakes.kube_api import KubeApi
from tests.unit.web import busy_day
from tests.unit.web.histories import PROMOTIONS, a_year, every_phase
from tests.unit.web.served import serve
from tests.unit.web.test_forms import ACTORS, FORMS, bank_for_forms
from tests.unit.web.test_pages import AUDIT, PAGES


def take(folder: Path) -> None:
    """Write ``PAGE.png``, ``PAGE-dark.png``, and ``PAGE-phone.png`` into the folder."""
    folder.mkdir(parents=True, exist_ok=True)
    api = bank_for_forms()
    for each in (*every_phase(), *a_year("cards", 120)):
        api.put(each)
    api.people["vera-token"].rights |= ACTORS["jo-token"].rights
    with Background() as background, browser() as chromium, TemporaryDirectory() as work:
        address = serve(background, api, "vera", Path(work))
        page = chromium.new_context(reduced_motion="reduce").new_page()
        page.goto(address)
        base = page.url.rstrip("/")
        for path in (*PAGES, *AUDIT, *FORMS, *PROMOTIONS, "/delivery?days=365"):
            page.goto(base + path)
            name = re.sub(r"[/?=&]", "-", path.strip("/")) or "board"
            for ending, scheme, width in (("", "light", 1440), ("-dark", "dark", 1440), ("-phone", "light", 390)):
                page.emulate_media(color_scheme=scheme)  # type: ignore[arg-type]
                page.set_viewport_size({"width": width, "height": 800})
                page.screenshot(path=folder / f"{name}{ending}.png", full_page=True)
                print(folder / f"{name}{ending}.png")


def take_pipeline(file: Path) -> None:
    """Write the pipeline of an application on a busy day, down to its timeline."""
    with Background() as background, browser() as chromium, TemporaryDirectory() as work:
        address = serve(background, KubeApi(*busy_day.busy_day(), people=busy_day.PEOPLE), "vera", Path(work))
        page = chromium.new_context(viewport={"width": 1280, "height": 1000}, device_scale_factor=1.5).new_page()
        page.goto(address)
        page.goto(f"{page.url.rstrip('/')}/pipelines/payments/checkout")
        bottom = page.locator("#timeline").evaluate("section => section.getBoundingClientRect().bottom")
        picture = page.screenshot(clip={"x": 0, "y": 0, "width": 1280, "height": bottom + 12})
    Image.open(io.BytesIO(picture)).convert("RGB").quantize(256, Image.Quantize.MAXCOVERAGE).save(file, optimize=True)
    print(file)


if __name__ == "__main__":
    take_pipeline(ROOT / "docs" / "pipeline.png")
    take(Path(sys.argv[1] if len(sys.argv) > 1 else "dist/screenshots"))
