"""How people log in to the pages in the cluster, and what keeps others out: see docs/threat-model.md."""

import asyncio
import re
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from http.cookies import SimpleCookie
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from aiohttp.test_utils import TestClient, TestServer

from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import Objects
from lockflight.web.oidc import OidcEntrance, Provider
from lockflight.web.server import application
from lockflight.web.visit import Site
from tests.fakes.identity import Identity
from tests.fakes.kube_api import FakeUser, KubeApi
from tests.unit.web.bank import NOW, PEOPLE, ROOT, digest
from tests.unit.web.conftest import FORM, Browser, kubeconfig_for, read_all

READER = FakeUser("system:serviceaccount:lockflight-system:lockflight-web")
CHANGE = "/changes/payments/chg-1042"
APPROVAL = {"role": "cab", "decision": "Approved", "digest": digest("plans chg-1042"), "generation": "2"}


class Pages:
    """The pages in the cluster, and a browser that keeps its cookies by hand: the test server has no TLS."""

    def __init__(self, browser: Browser, identity: Identity) -> None:
        self.browser, self.identity, self.now = browser, identity, NOW
        self.cookies: dict[str, str] = {}
        self.set: list[str] = []
        """Every Set-Cookie so far."""

    async def get(self, path: str) -> tuple[int, str, str]:
        """Status, text, and the address that follows."""
        return await self._send("GET", path)

    async def post(self, path: str, data: dict[str, str]) -> tuple[int, str, str]:
        """The same for a form."""
        return await self._send("POST", path, data)

    async def _send(self, method: str, path: str, data: dict[str, str] | None = None) -> tuple[int, str, str]:
        headers = {**FORM, "Cookie": "; ".join(f"{k}={v}" for k, v in self.cookies.items())}
        answer = await self.browser.request(method, path, data=data, headers=headers, allow_redirects=False)
        for line in answer.headers.getall("Set-Cookie", []):
            self.set.append(line)
            for name, morsel in SimpleCookie(line).items():
                self.cookies[name] = morsel.value
        return answer.status, await answer.text(), answer.headers.get("Location", "")

    async def log_in(self, to: str = "/") -> str:
        """Through the identity provider and back; returns where the browser is sent then."""
        _, _, provider = await self.get(f"/login?to={to}")
        async with self.browser.session.get(provider, allow_redirects=False) as answer:
            back = urlsplit(answer.headers["Location"])
        _, _, there = await self.get(f"{back.path}?{back.query}")
        return there


@pytest.fixture
async def pages(api: KubeApi, tmp_path: Path) -> AsyncIterator[Pages]:
    """Alice's browser in front of the pages in the cluster."""
    api.people["reader"] = READER
    (tmp_path / "kubeconfig").write_text(kubeconfig_for(api.url, "reader"))
    identity = Identity(api, PEOPLE["alice-token"])
    found: list[Pages] = []

    def now() -> datetime:
        return found[0].now if found else NOW

    client, objects = await connect(Access(kubeconfig=str(tmp_path / "kubeconfig")), lambda: NOW), Objects()
    await read_all(client, objects, ROOT)
    async with identity.serving() as issuer:
        identity.now = int(NOW.timestamp())
        provider = Provider(issuer=issuer, client_id="web", address="https://lockflight.example")
        entrance = OidcEntrance(client, provider, "", now)
        site = Site(objects=objects, now=now, root=ROOT, log_out=entrance.log_out_link())
        async with TestClient(TestServer(application(site, entrance))) as browser:
            found.append(Pages(browser, identity))
            yield found[0]
    await client.close()


async def test_a_decision_is_written_to_the_cluster_as_the_person_who_made_it(api: KubeApi, pages: Pages) -> None:
    status, text, _ = await pages.get(CHANGE)
    assert (status, "Log in to go on" in text) == (401, True)
    assert await pages.log_in(CHANGE) == CHANGE
    assert (await pages.post(CHANGE, APPROVAL))[0] == 303
    (entry,) = api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"]
    assert entry["by"] == "alice"
    assert "Bearer reader" not in api.authorizations


async def test_people_can_log_in_if_the_answer_of_the_provider_arrives_in_parts(pages: Pages) -> None:
    pages.identity.in_parts = True
    assert await pages.log_in(CHANGE) == CHANGE


async def test_the_cookie_holds_a_random_name_and_no_token(pages: Pages) -> None:
    await pages.log_in()
    kept = next(line for line in pages.set if line.startswith("__Host-lockflight="))
    assert len(kept) < 200
    assert all(flag in kept for flag in ("HttpOnly", "Secure", "SameSite=Lax", "Path=/"))
    assert "e30." not in "".join(pages.set)


async def test_a_login_gets_a_new_name_each_time(pages: Pages) -> None:
    pages.cookies["__Host-lockflight"] = "chosen-by-an-attacker"
    await pages.log_in()
    first = pages.cookies["__Host-lockflight"]
    assert first != "chosen-by-an-attacker"
    await pages.log_in()
    assert pages.cookies["__Host-lockflight"] != first
    pages.cookies["__Host-lockflight"] = first
    assert (await pages.get("/"))[0] == 401


async def test_nobody_can_log_in_another_user(pages: Pages) -> None:
    await pages.get("/login")
    status, text, _ = await pages.get("/callback?code=code-1&state=forged")
    assert (status, "not begun in this browser" in text) == (401, True)
    _, _, provider = await pages.get("/login")
    state = parse_qs(urlsplit(provider).query)["state"][0]
    pages.cookies.clear()
    assert (await pages.get(f"/callback?code=code-1&state={state}"))[0] == 401


async def test_after_the_login_people_stay_on_our_pages(pages: Pages) -> None:
    assert await pages.log_in("https://evil.example/") == "/"


async def test_a_token_is_renewed_once_and_early(pages: Pages) -> None:
    pages.identity.lasts = 600
    await pages.log_in()
    pages.now += timedelta(seconds=550)
    pages.identity.now = int(pages.now.timestamp())
    answers = await asyncio.gather(*(pages.get("/me") for _ in range(5)))
    assert {status for status, _, _ in answers} == {200}
    assert pages.identity.fetched == ["authorization_code", "refresh_token"]


async def test_a_login_that_cannot_be_renewed_ends_and_sends_nothing(api: KubeApi, pages: Pages) -> None:
    pages.identity.lasts = 600
    await pages.log_in()
    pages.now += timedelta(seconds=601)
    pages.identity.refuses = True
    status, text, _ = await pages.post(CHANGE, APPROVAL)
    assert (status, "Your login has ended. Nothing was sent." in text) == (401, True)
    assert api.authorizations == []


async def test_people_can_log_in_again_after_the_api_server_refused_their_token(api: KubeApi, pages: Pages) -> None:
    """As after it has got other keys of the identity provider."""
    await pages.log_in()
    api.people = {token: who for token, who in api.people.items() if not token.startswith("e30.")}
    assert "Your login has ended" in (await pages.get("/"))[1]
    assert 'href="/login?to=' in (await pages.get("/"))[1]
    await pages.log_in()
    assert (await pages.get("/"))[0] == 200


async def test_logins_that_nobody_ends_keep_nobody_out(pages: Pages, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.web.oidc._MOST_LOGINS", 2)
    for _ in range(3):
        await pages.get("/login")
    await pages.log_in()
    assert (await pages.get("/"))[0] == 200


@pytest.mark.parametrize("after", [timedelta(minutes=31), timedelta(hours=9)])
async def test_a_forgotten_browser_is_logged_out(pages: Pages, after: timedelta) -> None:
    await pages.log_in()
    assert (await pages.get("/me"))[0] == 200
    pages.now += after
    status, text, _ = await pages.get("/me")
    assert (status, "Your login has ended" in text) == (401, True)


async def test_logging_out_ends_the_login(pages: Pages) -> None:
    await pages.log_in()
    cookie = pages.cookies["__Host-lockflight"]
    assert re.search(r'href="/logout"', (await pages.get("/"))[1])
    await pages.get("/logout")
    pages.cookies["__Host-lockflight"] = cookie
    assert (await pages.get("/"))[0] == 401


async def test_a_proxy_passes_on_the_token_of_the_user(api: KubeApi, tmp_path: Path) -> None:
    api.people["reader"] = READER
    (tmp_path / "kubeconfig").write_text(kubeconfig_for(api.url, "reader"))
    client, objects = await connect(Access(kubeconfig=str(tmp_path / "kubeconfig")), lambda: NOW), Objects()
    await read_all(client, objects, ROOT)
    site = Site(objects=objects, now=lambda: NOW, root=ROOT)
    async with TestClient(TestServer(application(site, ProxyEntrance(client, lambda: NOW)))) as browser:
        assert (await browser.get("/me")).status == 401
        assert (await browser.get("/me", headers={"Authorization": "Bearer forged"})).status == 401
        answer = await browser.get("/me", headers={"Authorization": "Bearer bob-token"})
        assert "<h1>bob</h1>" in await answer.text()
    await client.close()
