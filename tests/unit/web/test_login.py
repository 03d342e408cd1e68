"""How people log in to the pages in the cluster, and what keeps others out: see docs/threat-model.md."""

import asyncio
import base64
import re
from collections.abc import AsyncIterator, Callable
from datetime import datetime, timedelta
from http.cookies import SimpleCookie
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer
from cryptography.hazmat.primitives.asymmetric import ec

from lockflight.web.entrance import ProxyEntrance
from lockflight.web.identity_provider import Provider
from lockflight.web.local import Access, connect
from lockflight.web.objects import Objects
from lockflight.web.oidc import OidcEntrance
from lockflight.web.server import application
from lockflight.web.visit import Site
from tests.fakes.identity import OKTA_SCOPES, Identity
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
        self.last_page = ""
        """The page with which the last login ended."""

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
        _, self.last_page, there = await self.get(f"{back.path}?{back.query}")
        return there

    def wait(self, seconds: int) -> None:
        """Move the clocks."""
        self.now += timedelta(seconds=seconds)
        self.identity.now = int(self.now.timestamp())


@pytest.fixture
async def pages(api: KubeApi, tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Pages]:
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
        provider = Provider(
            issuer=issuer, client_id="web", address="https://lockflight.example", **getattr(request, "param", {})
        )
        entrance = OidcEntrance(client, provider, "", now)
        site = Site(objects=objects, now=now, root=ROOT, log_out=entrance.log_out_link())
        async with TestClient(TestServer(application(site, entrance, hosts=()))) as browser:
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
    assert pages.identity.issued[0][:40] not in "".join(pages.set)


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


@pytest.mark.parametrize(("form", "page"), [("/me/mails", "/me"), (f"{CHANGE}/review", CHANGE)])
async def test_a_form_after_the_login_has_ended_shows_its_text_and_leads_back(pages: Pages, form, page) -> None:
    await pages.log_in()
    pages.wait(3600)
    status, text, _ = await pages.post(form, {"summary": "It went <well>"})
    assert (status, "<blockquote>It went &lt;well&gt;</blockquote>" in text) == (401, True)
    assert (await pages.get(await pages.log_in(form)))[::2] == (303, page)


async def test_the_next_person_in_a_browser_does_not_inherit_the_time_zone(api: KubeApi, pages: Pages) -> None:
    await pages.log_in()
    await pages.post("/me", {"zone": "Asia/Tokyo"})
    assert ">Asia/Tokyo</a>" in (await pages.get("/"))[1]
    await pages.get("/logout")
    pages.identity.person = PEOPLE["bob-token"]
    await pages.log_in()
    _, text, _ = await pages.get("/")
    assert (">bob</a>" in text, ">Asia/Tokyo</a>" in text) == (True, False)


async def test_people_can_log_in_again_after_the_api_server_refused_their_token(api: KubeApi, pages: Pages) -> None:
    """As after it has got other keys of the identity provider."""
    await pages.log_in()
    api.people = {token: who for token, who in api.people.items() if token not in pages.identity.issued}
    assert "Your login has ended" in (await pages.get("/"))[1]
    assert 'href="/login?to=' in (await pages.get("/"))[1]
    await pages.log_in()
    assert (await pages.get("/"))[0] == 200


async def test_logins_that_nobody_ends_keep_nobody_out(pages: Pages, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.web.oidc._MAX_LOGINS", 2)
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


async def test_logging_out_names_the_login_to_the_provider(pages: Pages) -> None:
    """Okta answers 400 without id_token_hint."""
    pages.identity.claims = {}
    await pages.log_in()
    _, _, there = await pages.get("/logout")
    assert parse_qs(urlsplit(there).query) == {"client_id": ["web"], "id_token_hint": pages.identity.issued}
    status, text, _ = await pages.get("/logout")
    assert (status, "You are logged out of Lockflight" in text) == (401, True)


async def test_a_token_that_is_too_large_for_an_ingress_stays_out_of_the_logout_address(pages: Pages) -> None:
    await pages.log_in()
    assert (await pages.get("/logout"))[2] == f"{pages.identity.url}/logout?client_id=web"


async def test_another_website_cannot_log_people_out_of_the_provider(pages: Pages) -> None:
    await pages.log_in()
    headers = {"Cookie": f"__Host-lockflight={pages.cookies['__Host-lockflight']}", "Sec-Fetch-Site": "cross-site"}
    assert (await pages.browser.get("/logout", headers=headers, allow_redirects=False)).status == 401


async def test_entra_is_not_asked_for_the_scope_groups(pages: Pages) -> None:
    assert await pages.log_in() == "/"
    assert pages.identity.asked[0]["scope"] == "openid profile email offline_access"


async def test_a_provider_that_offers_the_scope_groups_is_still_asked_for_it(pages: Pages) -> None:
    pages.identity.metadata["scopes_supported"] = OKTA_SCOPES
    await pages.log_in()
    assert pages.identity.asked[0]["scope"] == "openid profile email groups offline_access"


@pytest.mark.parametrize("pages", [{"scopes": "openid groups"}], indirect=True)
async def test_a_refused_scope_names_the_setting(pages: Pages) -> None:
    await pages.log_in()
    assert "AADSTS650053: no such scope; the platform team has to check web.oidc.scopes" in pages.last_page


async def test_entras_shared_issuer_is_refused_with_the_right_one(pages: Pages) -> None:
    pages.identity.metadata["issuer"] = "https://login.example/{tenantid}/v2.0"
    assert "set web.oidc.issuer to https://login.example/TENANT-ID/v2.0" in (await pages.get("/login"))[1]


@pytest.mark.parametrize("pages", [{"token": "access"}], indirect=True)
async def test_on_aks_the_access_token_is_used_for_as_long_as_the_provider_says(api: KubeApi, pages: Pages) -> None:
    pages.identity.lasts = 1200
    await pages.log_in()
    pages.wait(1000)
    await pages.post(CHANGE, APPROVAL)
    assert (api.authorizations, pages.identity.fetched) == (["Bearer opaque-1"], ["authorization_code"])


@pytest.mark.parametrize("pages", [{"client_secret": "a+b/c=~"}], indirect=True)
async def test_the_client_secret_is_encoded_as_oauth_demands(pages: Pages) -> None:
    await pages.log_in()
    assert base64.b64decode(pages.identity.authorization.removeprefix("Basic ")) == b"web:a%2Bb%2Fc%3D~"


@pytest.mark.parametrize(
    ("claim", "value"), [("aud", "other"), ("iss", "https://other.example"), ("nonce", "other"), ("exp", 1000)]
)
async def test_an_id_token_for_something_else_logs_nobody_in(pages: Pages, claim: str, value: object) -> None:
    pages.identity.claims[claim] = value
    assert await pages.log_in() == ""
    assert f"has no valid claim {claim}" in pages.last_page


async def test_an_id_token_needs_the_signature_of_a_key_that_the_provider_publishes(pages: Pages) -> None:
    await pages.log_in()
    pages.identity.key = ec.generate_private_key(ec.SECP256R1())
    assert (await pages.log_in(), "has no valid signature" in pages.last_page) == ("", True)
    pages.identity.published_key = pages.identity.key
    assert await pages.log_in() == "/"


async def test_a_token_that_the_api_server_never_accepts_names_the_settings(pages: Pages) -> None:
    pages.identity.api = KubeApi()
    await pages.log_in()
    assert "trusts web.oidc.issuer with the audience web.oidc.clientId" in pages.last_page


async def test_a_login_is_not_renewed_for_another_user(pages: Pages) -> None:
    pages.identity.lasts = 600
    await pages.log_in()
    pages.identity.claims["sub"] = "00u2"
    pages.wait(590)
    assert (await pages.get("/me"))[0] == 401


def hang_up(request: web.Request) -> web.Response:
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


EXPIRED = {"error": "invalid_client", "error_description": "AADSTS7000222: The key s3cret is expired.\r\nTrace ID: 1"}


@pytest.mark.parametrize("pages", [{"client_secret": "s3cret"}], indirect=True)
@pytest.mark.parametrize(
    ("outage", "cause", "setting"),
    [
        (hang_up, "127.0.0.1 did not answer", "web.oidc.issuer"),
        (lambda _: web.json_response({"errorCode": "E0000047"}, status=429), "its rate limit", "web.oidc.issuer"),
        (
            lambda _: web.Response(text="<h1>Blocked", content_type="text/html"),
            "127.0.0.1 answered with a web page",
            "proxy.url",
        ),
        (lambda _: web.json_response({"error": "server_error"}, status=500), "127.0.0.1 returned", "web.oidc.issuer"),
        (lambda _: web.json_response(EXPIRED, status=401), "127.0.0.1 refused", "web.oidc.secretName"),
    ],
)
async def test_a_login_outlasts_an_outage_of_the_provider(
    api: KubeApi, pages: Pages, outage: Callable[[web.Request], web.Response], cause: str, setting: str
) -> None:
    pages.identity.lasts = 600
    await pages.log_in()
    pages.identity.outage = outage
    pages.wait(550)
    assert (await pages.get("/me"))[0] == 200
    pages.wait(51)
    status, text, _ = await pages.post(CHANGE, APPROVAL)
    assert (status, api.authorizations) == (503, [])
    assert all(part in text for part in (cause, setting, "Nothing was sent"))
    assert "s3cret" not in text
    pages.identity.outage = None
    pages.wait(5)
    assert (await pages.post(CHANGE, APPROVAL))[0] == 303


async def test_a_provider_that_asks_for_a_pause_gets_it(pages: Pages) -> None:
    pages.identity.lasts = 600
    await pages.log_in()
    pages.identity.outage = lambda _: web.Response(status=429, headers={"Retry-After": "60"})
    for seconds, requests in ((601, 1), (59, 1), (1, 2)):
        pages.wait(seconds)
        assert ((await pages.get("/me"))[0], pages.identity.fetched.count("refresh_token")) == (503, requests)


async def test_a_refresh_token_that_works_once_is_kept_if_the_renewal_fails_later(pages: Pages) -> None:
    """Okta replaces the refresh token with each use."""
    pages.identity.lasts = 600
    await pages.log_in()
    pages.identity.key = ec.generate_private_key(ec.SECP256R1())
    pages.wait(601)
    assert (await pages.get("/me"))[0] == 503
    pages.identity.published_key = pages.identity.key
    pages.wait(5)
    assert (await pages.get("/me"))[0] == 200


async def test_a_proxy_passes_on_the_token_of_the_user(api: KubeApi, tmp_path: Path) -> None:
    api.people["reader"] = READER
    (tmp_path / "kubeconfig").write_text(kubeconfig_for(api.url, "reader"))
    client, objects = await connect(Access(kubeconfig=str(tmp_path / "kubeconfig")), lambda: NOW), Objects()
    await read_all(client, objects, ROOT)
    site = Site(objects=objects, now=lambda: NOW, root=ROOT)
    async with TestClient(TestServer(application(site, ProxyEntrance(client, lambda: NOW), hosts=()))) as browser:
        assert (await browser.get("/me")).status == 401
        assert (await browser.get("/me", headers={"Authorization": "Bearer forged"})).status == 401
        answer = await browser.get("/me", headers={"Authorization": "Bearer bob-token"})
        assert "<h1>bob</h1>" in await answer.text()
    await client.close()
