"""Logs people in with an identity provider: OpenID Connect, authorization code flow with PKCE.

The API server checks the tokens. This code only fetches them, and never decides who somebody is.
"""

import base64
import hashlib
import json
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final, Literal
from urllib.parse import urlencode

import aiohttp
from aiohttp import web

from lockflight.adapters.api_client import KubeClient
from lockflight.ports.errors import PortError
from lockflight.web.entrance import LoginNeeded
from lockflight.web.person import Person
from lockflight.web.protection import go_to, own_path
from lockflight.web.sessions import Session, Sessions, Tokens

_SESSION: Final = "__Host-lockflight"
_LOGIN: Final = "__Host-lockflight-login"
_LOGIN_WITHIN: Final = timedelta(minutes=10)
_MOST_LOGINS: Final = 10_000
_TIMEOUT: Final = aiohttp.ClientTimeout(total=15)
_MAX_ANSWER_BYTES: Final = 1024 * 1024
_UNKNOWN_LIFE: Final = timedelta(minutes=5)


@dataclass(frozen=True, slots=True, kw_only=True)
class Provider:
    """An identity provider, and the client registration there."""

    issuer: str
    client_id: str
    client_secret: str | None = None
    scopes: str = "openid profile email groups offline_access"
    token: Literal["id", "access"] = "id"  # noqa: S105  which of the two tokens
    """Which token the API server accepts: the ID token, or the access token (AKS)."""
    address: str
    """The address of the pages, such as https://lockflight.example, without a slash at the end."""


@dataclass(frozen=True, slots=True)
class _Login:
    """A login that has begun in a browser."""

    state: str
    nonce: str
    verifier: str
    to: str
    began: datetime


class OidcEntrance:
    """For people whose browser has no proxy in front of the pages that logs them in."""

    def __init__(self, client: KubeClient, provider: Provider, base: str, now: Callable[[], datetime]) -> None:
        """``client`` is the connection to the API server. Its own credentials are not used for people."""
        self._client, self._provider, self._base, self._now = client, provider, base, now
        self._sessions = Sessions(now)
        self._logins: dict[str, _Login] = {}
        self._endpoints: dict[str, str] = {}

    async def person(self, request: web.Request) -> Person:
        """Who is logged in. Raises LoginNeeded."""
        try:
            found = await self._sessions.find(request.cookies.get(_SESSION), self._renew)
        except PortError as problem:
            raise self._needed(request, "Your login has ended. Nothing was sent.") from problem
        if found is None:
            ended = _SESSION in request.cookies
            raise self._needed(request, "Your login has ended. Nothing was sent." if ended else "Log in to go on.")
        return found

    def forget(self, request: web.Request) -> None:
        """End the login."""
        self._sessions.end(request.cookies.get(_SESSION))

    def routes(self) -> list[web.RouteDef]:
        """Login, the way back from the identity provider, and logout."""
        return [
            web.get(f"{self._base}/login", self._log_in),
            web.get(f"{self._base}/callback", self._come_back),
            web.get(f"{self._base}/logout", self._log_out),
        ]

    def log_out_link(self) -> str | None:
        """The page that ends the login."""
        return f"{self._base}/logout"

    def _needed(self, request: web.Request, message: str) -> LoginNeeded:
        return_path = request.path_qs if request.method == "GET" else request.path
        return LoginNeeded(message, f"{self._base}/login?{urlencode({'to': return_path})}")

    async def _log_in(self, request: web.Request) -> web.Response:
        now = self._now()
        self._logins = {k: v for k, v in self._logins.items() if now - v.began < _LOGIN_WITHIN}
        if len(self._logins) >= _MOST_LOGINS:
            # Anybody can begin logins and leave them, which must not keep others out.
            del self._logins[next(iter(self._logins))]
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        login = _Login(state, nonce, verifier, own_path(request.query.get("to"), self._base), now)
        name = secrets.token_urlsafe(32)
        self._logins[name] = login
        challenge = base64.urlsafe_b64encode(hashlib.sha256(login.verifier.encode()).digest()).rstrip(b"=").decode()
        query = {
            "response_type": "code",
            "client_id": self._provider.client_id,
            "redirect_uri": self._way_back,
            "scope": self._provider.scopes,
            "state": login.state,
            "nonce": login.nonce,
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }
        address = await self._endpoint("authorization_endpoint")
        answer = go_to(f"{address}{'&' if '?' in address else '?'}{urlencode(query)}")
        _set(answer, _LOGIN, name, int(_LOGIN_WITHIN.total_seconds()))
        return answer

    async def _come_back(self, request: web.Request) -> web.Response:
        login = self._logins.pop(request.cookies.get(_LOGIN, ""), None)
        login_url = f"{self._base}/login"
        if login is None or not secrets.compare_digest(request.query.get("state", "").encode(), login.state.encode()):
            msg = "This login was not begun in this browser, or took longer than ten minutes."
            raise LoginNeeded(msg, login_url)
        if "code" not in request.query:
            reason = request.query.get("error_description") or request.query.get("error") or "it gave no reason"
            msg = f"The identity provider did not log you in: {reason[:300]}"
            raise LoginNeeded(msg, login_url)
        tokens, claims = await self._fetch(
            {
                "grant_type": "authorization_code",
                "code": request.query["code"],
                "redirect_uri": self._way_back,
                "code_verifier": login.verifier,
            }
        )
        if claims.get("nonce") != login.nonce:
            msg = "The identity provider answered to another login."
            raise LoginNeeded(msg, login_url)
        person = await Person.recognize(self._client.with_token(tokens.token), self._now)
        self._sessions.end(request.cookies.get(_SESSION))
        answer = go_to(login.to)
        _set(answer, _SESSION, self._sessions.begin(person, tokens), None)
        answer.del_cookie(_LOGIN, path="/", secure=True, httponly=True, samesite="Lax")
        return answer

    async def _log_out(self, request: web.Request) -> web.Response:
        self._sessions.end(request.cookies.get(_SESSION))
        answer = go_to(await self._endpoint("end_session_endpoint") or f"{self._base}/")
        answer.del_cookie(_SESSION, path="/", secure=True, httponly=True, samesite="Lax")
        return answer

    async def _renew(self, session: Session) -> tuple[Person, Tokens]:
        refresh = session.tokens.refresh or ""
        tokens, _ = await self._fetch({"grant_type": "refresh_token", "refresh_token": refresh})
        if tokens.refresh is None:
            tokens = Tokens(tokens.token, tokens.expires, refresh)
        # The groups may have changed meanwhile.
        return await Person.recognize(self._client.with_token(tokens.token), self._now), tokens

    async def _fetch(self, form: Mapping[str, str]) -> tuple[Tokens, Mapping[str, Any]]:
        """Tokens, and the claims of the ID token as the provider sent them. Raises PortError."""
        provider = self._provider
        auth = aiohttp.BasicAuth(provider.client_id, provider.client_secret) if provider.client_secret else None
        body = {**form, **({} if auth else {"client_id": provider.client_id})}
        answer = await _json("POST", await self._endpoint("token_endpoint"), data=body, auth=auth)
        claims = _claims(answer.get("id_token"))
        token = answer.get(f"{provider.token}_token")
        if not isinstance(token, str):
            msg = f"the identity provider gave no {provider.token} token: check its scopes"
            raise PortError(msg)
        expires_at = _claims(token).get("exp")
        expires = (
            datetime.fromtimestamp(expires_at, self._now().tzinfo) if isinstance(expires_at, int | float) else None
        )
        return Tokens(token, expires or self._now() + _UNKNOWN_LIFE, answer.get("refresh_token")), claims

    async def _endpoint(self, name: str) -> str:
        """An address of the identity provider; empty if it has none. Raises PortError."""
        if not self._endpoints:
            configuration = await _json("GET", f"{self._provider.issuer.rstrip('/')}/.well-known/openid-configuration")
            if configuration.get("issuer", "").rstrip("/") != self._provider.issuer.rstrip("/"):
                msg = f"{self._provider.issuer} says that it is {configuration.get('issuer')}: correct the issuer"
                raise PortError(msg)
            self._endpoints = {key: value for key, value in configuration.items() if isinstance(value, str)}
        return self._endpoints.get(name, "")

    @property
    def _way_back(self) -> str:
        return f"{self._provider.address}{self._base}/callback"


async def _json(method: str, address: str, **options: Any) -> dict[str, Any]:
    """The answer of the identity provider. Raises PortError."""
    try:
        async with (
            aiohttp.ClientSession(timeout=_TIMEOUT, trust_env=True) as session,
            session.request(method, address, allow_redirects=False, **options) as answer,
        ):
            content = json.loads(await _body(answer))
    except (aiohttp.ClientError, TimeoutError, ValueError, OSError) as problem:
        msg = f"the identity provider does not answer: {problem or type(problem).__name__}"
        raise PortError(msg) from problem
    if answer.status >= 300 or not isinstance(content, dict):
        reason = content.get("error_description") or content.get("error") if isinstance(content, dict) else None
        msg = f"the identity provider refuses: {reason or f'HTTP {answer.status}'}"
        raise PortError(msg)
    return content


async def _body(answer: aiohttp.ClientResponse) -> bytearray:
    """The whole body, in however many parts it arrives. Raises PortError if it is too large."""
    body = bytearray()
    async for part in answer.content.iter_any():
        body += part
        if len(body) > _MAX_ANSWER_BYTES:
            msg = "the answer of the identity provider is larger than 1 MiB: have it put fewer claims into tokens"
            raise PortError(msg)
    return body


def _claims(token: object) -> Mapping[str, Any]:
    """What a token says, unchecked: only its end and the nonce are used, and it came from the provider itself."""
    try:
        payload = str(token).split(".")[1]
        claims = json.loads(base64.urlsafe_b64decode(payload + "=" * (-len(payload) % 4)))
    except (IndexError, ValueError):
        return {}
    return claims if isinstance(claims, dict) else {}


def _set(answer: web.Response, name: str, value: str, seconds: int | None) -> None:
    answer.set_cookie(name, value, path="/", max_age=seconds, secure=True, httponly=True, samesite="Lax")
