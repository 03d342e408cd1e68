"""A visitor of ``lockflight demo --bank``, for its tests and for the pictures of the manual."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Page

from tests.browser import browser

PATIENCE = 120_000
"""Milliseconds for a page, or for the operator's answer to a decision."""
_READY = "The bank is open: "


@contextmanager
def open_bank(name: str, **environment: str) -> Iterator[str]:
    """Run the command with a cluster of that name, give its address, and end it afterwards."""
    command = [sys.executable, "-m", "lockflight.cli.main", "demo", "--bank", "--name", name]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | environment) as bank:
        try:
            yield _address(bank)
        finally:
            bank.send_signal(signal.SIGTERM)
            bank.communicate()
    assert bank.returncode == 0


@contextmanager
def visit_bank(name: str, **environment: str) -> Iterator[Page]:
    """Like ``open_bank``, in a browser."""
    with open_bank(name, **environment) as address, browser() as chromium:
        page = chromium.new_page(viewport={"width": 1280, "height": 800}, reduced_motion="reduce")
        page.set_default_timeout(PATIENCE)
        page.goto(address)
        yield page


def _address(bank: subprocess.Popen[str]) -> str:
    for line in bank.stdout or ():
        print(line, end="", flush=True)
        if line.startswith(_READY):
            return line.removeprefix(_READY).strip()
    msg = "the bank did not open"
    raise AssertionError(msg)


def continue_as(page: Page, person: str) -> None:
    """Choose a person, with the link that every page has."""
    page.get_by_role("link", name="Choose another person").click()
    page.get_by_role("button", name=f"Continue as {person}").click()
    page.locator(".me").get_by_role("link", name=person, exact=True).wait_for()
    page.wait_for_url(lambda url: not url.endswith("/people"))
