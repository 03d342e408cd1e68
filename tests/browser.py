"""A real browser for the web pages. ``make setup`` installs one if there is none."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright

_NAMES = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome", "google-chrome-stable")
"""Names of usable programs, as in ``tools/provision/browser.py``."""
_QUIET = ("--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update")
"""Prevents all requests except those of the tested pages."""
_RULES = "--host-resolver-rules="
_LOOPBACK_ONLY = ("MAP * ~NOTFOUND", "EXCLUDE 127.0.0.1", "EXCLUDE localhost")
"""Rules for all hosts and addresses for which the test has none."""


@contextmanager
def browser(*arguments: str) -> Iterator[Browser]:
    """The installed Chromium, or the one that Playwright downloaded. Without any, the test fails."""
    with sync_playwright() as playwright:
        found = os.environ.get("LOCKFLIGHT_BROWSER") or next(filter(None, map(shutil.which, _NAMES)), None)
        if found is None and not Path(playwright.chromium.executable_path).exists():
            msg = (
                "there is no browser: install one, as with `apt install chromium-headless-shell`, "
                "or write the path of yours to LOCKFLIGHT_BROWSER"
            )
            raise AssertionError(msg)
        # Chromium cannot isolate its processes for root.
        alone = ["--no-sandbox"] if os.geteuid() == 0 else []
        rules = [argument.removeprefix(_RULES) for argument in arguments if argument.startswith(_RULES)]
        others = [argument for argument in arguments if not argument.startswith(_RULES)]
        options = [*_QUIET, *alone, _RULES + ", ".join([*rules, *_LOOPBACK_ONLY]), *others]
        # With a proxy, the rules would not apply.
        env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        opened = playwright.chromium.launch(executable_path=found, args=options, env=env)
        yield opened
        opened.close()
