"""What each client of an outside service makes of each kind of answer, and the rules that hold for all of them."""

import socket
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from yarl import URL

from lockflight.adapters import ci_token, oauth
from lockflight.adapters.answers import Service
from lockflight.adapters.git_servers.http import GitHttp
from lockflight.adapters.logins import Login
from lockflight.adapters.notify import Messenger
from lockflight.adapters.pki import key_pem
from lockflight.adapters.prometheus import PrometheusServers
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.signatures import SignedWebhook
from lockflight.adapters.tickets.http import Http
from lockflight.policy.notifications.addresses import HTTP, parse_address
from lockflight.policy.notifications.payloads import Post
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import BusyError, GoneError, NotSentError, PortError, RefusedError, UnreachableError
from tests.fakes.clock import START, FakeClock

SECRET = "s3cret"


async def tickets(url, _):
    http = Http(url, {"token": SECRET.encode()}, FakeClock())
    try:
        await http.request("GET", "/x")
    finally:
        await http.close()


async def git(url, _):
    http = GitHttp(url, {"token": SECRET.encode()}, FakeClock(), lambda: None)
    try:
        await http.get("/x")
    finally:
        await http.close()


async def registry(url, _):
    client = RegistryClient(FakeClock(), None, plain_http=())
    async with client.connect(URL(url).authority, Login(), 60, any_address=True) as connection:
        await connection.write_registry("PUT", URL(url), b"", "text/plain", api=URL(url), repository="x")


async def metrics(url, folder):
    servers = PrometheusServers(folder)
    try:
        await servers.query(MetricsServer(name="main", url=url), "up", START)
    finally:
        await servers.close()


async def login(url, _):
    await oauth.request_token(url, oauth.Client("id", SECRET), "client_credentials")


async def ci(url, _):
    variables = {"ACTIONS_ID_TOKEN_REQUEST_URL": url, "ACTIONS_ID_TOKEN_REQUEST_TOKEN": SECRET}
    await ci_token.job_token(variables, "x", None, START)


async def chat(url, _):
    await Messenger().post(url, parse_address(url, HTTP, ["127.0.0.1"]), Post(b"{}"))


async def checkpoint(url, folder):
    (folder / "key").write_bytes(key_pem(Ed25519PrivateKey.generate()))
    await SignedWebhook(url, folder / "key").post({})


CLIENTS = (tickets, git, registry, metrics, login, ci, chat, checkpoint)
PAGE, WORDS = f"<html>Sign in, {SECRET}", f'{{"errorMessage": "{SECRET}\\n\\ud800"}}'
# The outcomes are in the order of CLIENTS. "busy" and "unsent" are tried again, too, and promise that nothing was
# carried out, except for 503. With "ok", the status decides, or the caller reads the answer.
TABLE = {
    "rate limit": (429, PAGE, "rate limit", "busy   busy   busy   again  busy   busy   busy   busy"),
    "maintenance": (503, PAGE, "web page", "again  again  again  again  busy   again  busy   again"),
    "failure": (500, WORDS, "status 500", "again  again  again  again  again  again  again  again"),
    "too slow": (408, WORDS, "status 408", "again  again  ok     again  again  again  again  again"),
    "refusal": (403, WORDS, "status 403", "final  final  ok     final  again  final  final  final"),
    "not found": (404, WORDS, "status 404", "gone   gone   ok     final  again  final  final  final"),
    "page for 404": (404, PAGE, "web page", "again  again  ok     final  again  final  final  final"),
    "login page": (200, PAGE, "web page", "again  again  again  again  again  again  ok     ok"),
    "redirect": (307, "", "a redirect", "again  again  ok     final  again  final  final  final"),
    "deep JSON": (200, "[" * 50_000, "", "again  again  ok     again  again  again  ok     ok"),
    "endless": (200, None, "", "again  again  ok     final  again  again  ok     ok"),
    "hang-up": (0, "", "did not answer", "again  again  again  again  again  again  again  again"),
    "no server": (None, "", "cannot be reached", "unsent unsent unsent unsent unsent unsent unsent unsent"),
}
OUTCOMES = {BusyError: "busy", NotSentError: "unsent", GoneError: "gone", RefusedError: "final", PortError: "again"}


@pytest.fixture
async def server():
    state = SimpleNamespace(status=200, body="", paths=[])

    async def answer(request):
        state.paths.append(request.path)
        if not state.status:
            request.transport.abort()
        if state.body is None:
            await (response := web.StreamResponse()).prepare(request)
            while True:
                await response.write(b" " * 2**20)
        kind = "text/html" if state.body == PAGE else "application/json"
        return web.Response(status=state.status or 200, text=state.body, content_type=kind, headers={"Location": "/to"})

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    async with TestServer(app) as running:
        state.url = str(running.make_url(f"/{SECRET}"))
        yield state


@pytest.mark.parametrize("case", TABLE)
async def test_an_answer_is_tried_again_or_final_and_its_message_has_no_secret(server, tmp_path, case):
    server.status, server.body, words, expected = TABLE[case]
    outcomes, messages = [], []
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = server.url if server.status is not None else str(URL(server.url).with_port(unused.getsockname()[1]))
        for client in CLIENTS:
            try:
                await client(url, tmp_path)
                outcomes.append("ok")
            except PortError as error:
                outcomes.append(next(name for kind, name in OUTCOMES.items() if isinstance(error, kind)))
                messages.append(str(error))
    assert outcomes == expected.split()
    assert [text for text in messages if words not in text or SECRET in text or not text.isprintable()] == []
    assert "/to" not in server.paths


async def test_a_server_that_never_answers_is_given_up():
    service = Service("it", seconds=0.05, max_bytes=1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with service.session() as session:
            with pytest.raises(UnreachableError, match=r"^it did not answer within 0.05 s") as raised:
                await service.ask(session, "GET", f"http://127.0.0.1:{silent.getsockname()[1]}")
    assert not isinstance(raised.value, NotSentError)


async def test_the_login_that_was_sent_is_not_quoted(server):
    server.status, server.body = 403, '{"errorMessage": "Basic am86czNjcmV0 is wrong"}'
    http = Http(server.url, {"username": b"jo", "password": SECRET.encode()}, FakeClock())
    with pytest.raises(RefusedError, match=r"\(Basic … is wrong\)"):
        await http.request("GET", "/x")
    await http.close()
