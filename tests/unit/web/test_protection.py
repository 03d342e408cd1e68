"""The threats to the pages on one's own machine, and what stops them: see docs/threat-model.md."""

import re
from hashlib import sha256

import pytest
from aiohttp.test_utils import TestClient, TestServer

from lockflight.web import protection
from lockflight.web.objects import Objects
from lockflight.web.server import application
from lockflight.web.visit import HERE, Site
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import NOW, digest
from tests.unit.web.conftest import BASE, FORM, Open

APPROVAL = {"role": "cab", "decision": "Approved", "digest": digest("plans chg-1042"), "generation": "2"}
CHANGE = f"{BASE}/changes/payments/chg-1042"


@pytest.mark.parametrize(
    "headers",
    [
        {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"},
        {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Mode": "navigate"},
        {"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors"},
        {"Sec-Fetch-Site": "none", "Sec-Fetch-Mode": "navigate"},
        {"Origin": "https://evil.example"},
        {"Origin": "null"},
        {},
    ],
)
async def test_a_decision_counts_only_from_a_button_on_one_of_our_pages(
    api: KubeApi, opened: Open, headers: dict[str, str]
) -> None:
    answer = await (await opened("alice")).post(CHANGE, data=APPROVAL, headers=headers)
    assert answer.status == 403
    assert "Nothing was sent" in await answer.text()
    assert api.authorizations == []


async def test_a_browser_without_fetch_metadata_names_the_page_of_the_form(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    origin = f"http://{browser.host}:{browser.port}"
    assert (await browser.post(CHANGE, data=APPROVAL, headers={"Origin": origin})).status == 200
    assert api.authorizations == ["Bearer alice-token"]


@pytest.mark.parametrize(
    "path", ["/", "/nothing", "/changes/payments/none", "/static/lockflight.css", "/cab?day=never"]
)
async def test_no_page_can_be_framed_or_load_anything_from_elsewhere(opened: Open, path: str) -> None:
    answer = await (await opened("alice")).get(BASE + path)
    assert "frame-ancestors 'none'" in answer.headers["Content-Security-Policy"]
    assert "default-src 'none'; script-src 'self'" in answer.headers["Content-Security-Policy"]
    assert answer.headers["X-Content-Type-Options"] == "nosniff"


def test_scripts_are_those_that_htmx_published() -> None:
    """``npm pack htmx.org`` has them as dist/htmx.min.js and dist/ext/hx-sse.min.js. License: Zero-Clause BSD."""
    found = {path.name: sha256(path.read_bytes()).hexdigest() for path in (HERE / "static").glob("*.min.js")}
    assert found == {
        "hx-sse-4.0.1.min.js": "18ef2761356ec1fe0bb6d92612315b37517a7c1e9856b661c5ae81fef239d103",
        "htmx-4.0.1.min.js": "a0abb04f2f45a1f89d1d4844023245537e5e6014c87b144553e0607b4cc32130",
    }


def test_templates_never_switch_escaping_off() -> None:
    for template in (HERE / "templates").iterdir():
        text = template.read_text()
        assert not re.search(r"\|\s*safe|autoescape|<script(?! src=)|<style|\son[a-z]+=|style=", text), template.name


async def test_the_login_address_works_in_one_browser_only(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    cookie = next(iter(browser.session.cookie_jar))
    assert (cookie["httponly"], cookie["samesite"], cookie["path"]) == (True, "Lax", f"{BASE}/")
    browser.session.cookie_jar.clear()
    assert (await browser.get(f"{BASE}/")).status == 401
    assert (await browser.get(f"{BASE}/enter?code=guess")).status == 401
    assert (await browser.get(f"{BASE}/enter")).status == 401


async def test_without_a_login_there_is_no_page_and_no_calendar(opened: Open) -> None:
    browser = await opened("alice")
    browser.session.cookie_jar.clear()
    for path in ("/", "/calendar.ics", "/live", "/audit"):
        assert (await browser.get(BASE + path)).status == 401


async def test_another_host_name_for_our_address_is_refused() -> None:
    class Nobody:
        def routes(self) -> list[object]:
            return []

    app = application(Site(objects=Objects(), now=lambda: NOW, base=BASE), Nobody(), {"127.0.0.1:7000"})  # type: ignore[arg-type]
    async with TestClient(TestServer(app)) as browser:
        assert (await browser.get(f"{BASE}/healthz", headers={"Host": "rebound.evil.example:7000"})).status == 421
        assert (await browser.get(f"{BASE}/healthz", headers={"Host": "127.0.0.1:7000"})).status == 200


async def test_no_token_is_ever_in_a_page_or_a_cookie(opened: Open) -> None:
    browser = await opened("alice")
    for path in ("/", "/me", "/changes/payments/chg-1042"):
        answer = await browser.get(BASE + path)
        assert "alice-token" not in await answer.text()
        assert "alice-token" not in str(answer.headers)


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        ("/pages/changes/a/b?x=1", "/pages/changes/a/b?x=1"),
        ("https://evil.example/pages/", "/pages/"),
        ("//evil.example/pages/", "/pages/"),
        ("/pages//evil.example", "/pages//evil.example"),
        ("/\\evil.example", "/pages/"),
        ("/other/", "/pages/"),
        ("/pages/\r\nSet-Cookie: a=b", "/pages/"),
        (None, "/pages/"),
    ],
)
def test_nobody_is_sent_to_another_website_after_the_login(given: str | None, kept: str) -> None:
    assert protection.own_path(given, "/pages") == kept


async def test_a_login_that_ended_says_so_and_sends_nothing(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    del api.people["alice-token"]
    answer = await browser.post(CHANGE, data=APPROVAL, headers=FORM)
    assert answer.status == 401
    assert "Your login has ended. Nothing was sent." in await answer.text()
    assert api.authorizations == []
