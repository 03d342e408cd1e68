"""An OpenID Connect provider for one person."""

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from tests.fakes.kube_api import FakeUser, KubeApi


class Identity:
    """Logs ``person`` in without a form, and issues tokens that ``api`` accepts."""

    def __init__(self, api: KubeApi, person: FakeUser, lasts: int = 3600) -> None:
        self.api, self.person, self.lasts, self.now = api, person, lasts, 0
        self.url = ""
        self.asked: list[dict[str, str]] = []
        """The queries of login requests."""
        self.fetched: list[str] = []
        """The grant type of every token request."""
        self.refuses = False
        self.in_parts = False
        """Whether tokens are sent byte by byte."""

    def token(self, nonce: str = "") -> str:
        """A new ID token. It is as large as one with 50 groups."""
        claims = {"nonce": nonce, "exp": self.now + self.lasts, "n": len(self.fetched), "groups": ["x" * 90] * 50}
        payload = base64.urlsafe_b64encode(json.dumps(claims).encode()).rstrip(b"=").decode()
        self.api.people[f"e30.{payload}.c2ln"] = self.person
        return f"e30.{payload}.c2ln"

    async def _configuration(self, _: web.Request) -> web.Response:
        found = {
            "issuer": self.url,
            "authorization_endpoint": f"{self.url}/login",
            "token_endpoint": f"{self.url}/token",
        }
        return web.json_response({**found, "token_endpoint": f"{self.url}/token"})

    async def _login(self, request: web.Request) -> web.Response:
        query = dict(request.query)
        self.asked.append(query)
        raise web.HTTPSeeOther(f"{query['redirect_uri']}?code=code-{len(self.asked)}&state={query['state']}")

    async def _token(self, request: web.Request) -> web.StreamResponse:
        form = await request.post()
        self.fetched.append(str(form["grant_type"]))
        if self.refuses:
            return web.json_response({"error": "invalid_grant"}, status=400)
        if form["grant_type"] == "refresh_token":
            return web.json_response({"id_token": self.token()})
        asked = self.asked[int(str(form["code"]).removeprefix("code-")) - 1]
        digest = hashlib.sha256(str(form["code_verifier"]).encode()).digest()
        assert base64.urlsafe_b64encode(digest).rstrip(b"=").decode() == asked["code_challenge"]
        answer: dict[str, Any] = {"id_token": self.token(asked["nonce"]), "refresh_token": "again"}
        if not self.in_parts:
            return web.json_response(answer)
        response = web.StreamResponse()
        await response.prepare(request)
        for character in json.dumps(answer):
            await response.write(character.encode())
            await asyncio.sleep(0)
        return response

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[str]:
        """Run the provider, and yield its address."""
        app = web.Application()
        app.add_routes(
            [
                web.get("/.well-known/openid-configuration", self._configuration),
                web.get("/login", self._login),
                web.post("/token", self._token),
            ]
        )
        runner = web.AppRunner(app)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        self.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
        try:
            yield self.url
        finally:
            await runner.cleanup()
