"""Notifications over real connections to receivers on this machine."""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from aiohttp import web
from aiosmtpd.smtp import SMTP

from lockflight.adapters.mail import address_literal
from lockflight.adapters.network import CA_BUNDLE
from lockflight.adapters.notify import Messenger
from lockflight.policy.notifications.addresses import HTTP, MAIL, Address, MailOAuth, parse_address
from lockflight.policy.notifications.message import Item, Message
from lockflight.policy.notifications.payloads import Post, email
from lockflight.ports.errors import (
    BusyError,
    PartlyDeliveredError,
    PortError,
    RecipientsRefusedError,
    RefusedError,
    UnreachableError,
)
from tests.mail_server import MailServer, mail_server, trusted_tls
from tests.unit.policy.builders import NOW

Answer = Callable[[web.Request], Awaitable[web.Response]]
POST = Post(b'{"text": "hello"}')


class Receiver:
    """Responds as configured, and records all requests."""

    def __init__(self) -> None:
        self.answer = web.Response()
        self.got: list[tuple[str, bytes]] = []
        self.port = 0

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/secret"

    async def handle(self, request: web.Request) -> web.Response:
        self.got.append((request.path, await request.read()))
        return self.answer


@pytest.fixture
async def receiver() -> AsyncIterator[Receiver]:
    found = Receiver()
    app = web.Application()
    app.router.add_post("/{path:.*}", found.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    found.port = runner.addresses[0][1]
    yield found
    await runner.cleanup()


def named(url: str) -> Address:
    """The address of a host that the platform team named."""
    return parse_address(url, (*HTTP, *MAIL), ["127.0.0.1", "localhost"])


async def test_a_message_is_posted(receiver: Receiver) -> None:
    await Messenger().post(receiver.url, named(receiver.url), POST)
    assert receiver.got == [("/secret", POST.body)]


@pytest.mark.parametrize(
    ("status", "headers", "error", "pause"),
    [
        (429, {"Retry-After": "420"}, BusyError, timedelta(minutes=7)),
        (429, {"Retry-After": "Tue, 01 Dec 2020 12:00:00 GMT"}, BusyError, timedelta()),
        (429, {"Retry-After": "soon"}, BusyError, None),
        (503, {}, BusyError, None),
        (500, {}, UnreachableError, None),
        (404, {}, RefusedError, None),
        (302, {"Location": "/elsewhere"}, RefusedError, None),
    ],
)
async def test_invalid_requests_are_refused(
    receiver: Receiver, status: int, headers: dict[str, str], error: type[Exception], pause: timedelta | None
) -> None:
    receiver.answer = web.Response(status=status, headers=headers, text="secret")
    with pytest.raises(error, match=rf"^127.0.0.1 .*{status}\b") as refused:
        await Messenger().post(receiver.url, named(receiver.url), POST)
    if isinstance(refused.value, BusyError):
        assert refused.value.retry_after == pause
    assert "secret" not in str(refused.value)
    assert len(receiver.got) == 1


async def test_a_host_name_that_resolves_to_this_machine_is_refused(
    receiver: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Change the DNS record of an allowed host."""
    found = socket.getaddrinfo("127.0.0.1", receiver.port, type=socket.SOCK_STREAM)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    url = f"http://hooks.example:{receiver.port}/secret"
    with pytest.raises(RefusedError, match=r"^hooks.example is 127.0.0.1, to which nothing may be sent$"):
        await Messenger().post(url, parse_address(url, HTTP, ["hooks.example"]), POST)
    assert receiver.got == []


ITEM = Item("1", "x.y", "payments", "ChangeRequest", "chg-1", NOW, "Approve chg-1: Größe", role="cab")
MAIL_TO_CAB = email(Message((ITEM,), (ITEM,)), "", "lockflight@bank.example", ["cab@bank.example"], NOW)


CAB = "cab@bank.example"


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
async def test_a_mail_is_handed_over_with_tls_and_a_password(
    scheme: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with mail_server(scheme, trusted_tls(tmp_path, monkeypatch)) as server:
        await Messenger().mail(named(server.url), MAIL_TO_CAB, "lockflight", "geheim-ß")
    assert [mail["Subject"] for mail in server.inboxes[CAB]] == ["[payments] Approve chg-1: Größe"]
    assert (server.logins, server.greetings) == (["lockflight:geheim-ß".encode()], ["[127.0.0.1]"])


def test_a_greeting_over_ipv6_says_so() -> None:
    assert address_literal("2001:db8::7") == "[IPv6:2001:db8::7]"


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
async def test_a_server_with_the_certificate_of_another_gets_nothing(
    scheme: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with mail_server(scheme, trusted_tls(tmp_path, monkeypatch, "other.example")) as server:
        with pytest.raises(UnreachableError, match="is for another name"):
            await Messenger().mail(named(server.url), MAIL_TO_CAB, "lockflight", "secret")
    assert (server.logins, server.inboxes) == ([], {})


async def test_no_password_is_sent_without_tls() -> None:
    async with mail_server() as server:
        with pytest.raises(RefusedError, match="does not offer STARTTLS"):
            await Messenger().mail(named(server.url), MAIL_TO_CAB, "lockflight", "secret")
    assert (server.logins, server.inboxes) == ([], {})


@pytest.mark.parametrize(
    ("refuses", "code", "error", "said"),
    [
        (CAB, 550, RecipientsRefusedError, r"refused 1 recipients \(550\): check to.email.to"),
        (CAB, 451, RecipientsRefusedError, r"refused 1 recipients \(451\): it asks to try again later"),
        ("lockflight@bank.example", 550, RefusedError, "returned 550$"),
        ("DATA", 451, UnreachableError, "returned 451$"),
        ("AUTH", 535, RefusedError, "returned 535 for the login: check username and password"),
        ("AUTH", 454, UnreachableError, "returned 454$"),
    ],
)
async def test_a_mail_is_refused(
    refuses: str, code: int, error: type[PortError], said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with mail_server(tls=trusted_tls(tmp_path, monkeypatch)) as server:
        server.replies[refuses] = f"{code} secret"
        with pytest.raises(error, match=f"^mail server 127.0.0.1 {said}") as refused:
            await Messenger().mail(named(server.url), MAIL_TO_CAB, "lockflight", "secret")
    assert "secret" not in str(refused.value)


async def test_recipients_that_are_refused_among_others_are_reported() -> None:
    async with mail_server() as server:
        server.replies = {"gone@bank.example": "550 Unknown", "full@bank.example": "452 Over quota"}
        with pytest.raises(PartlyDeliveredError) as error:
            await Messenger().mail(named(server.url), MAIL_TO_CAB, "", "", [*server.replies, "jo@bank.example"])
    assert error.value.refused == {"gone@bank.example": 550, "full@bank.example": 452}
    assert list(server.inboxes) == ["jo@bank.example"]


async def test_an_error_after_the_mail_was_accepted_is_none() -> None:
    async with mail_server() as server:
        server.replies["QUIT"] = "421 Shutting down"
        await Messenger().mail(named(server.url), MAIL_TO_CAB, "", "")
    assert len(server.inboxes[CAB]) == 1


def resolve_to(monkeypatch: pytest.MonkeyPatch, *ips: str) -> None:
    def getaddrinfo(_: str, port: int, **__: int) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (ip, port)) for ip in ips]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


async def test_the_next_address_of_a_mail_server_is_tried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first attempt finds a server that is shutting down. The certificate is checked for the name."""
    async with mail_server(tls=trusted_tls(tmp_path, monkeypatch, "localhost")) as server:
        greet = SMTP.push

        async def busy_once(session: SMTP, status: str) -> None:
            await greet(session, "421 Shutting down" if server.connections == 1 else status)

        monkeypatch.setattr(SMTP, "push", busy_once)
        resolve_to(monkeypatch, "127.0.0.1", "127.0.0.1")
        await Messenger().mail(named(f"smtp://localhost:{server.port}"), MAIL_TO_CAB, "", "")
    assert (server.connections, len(server.inboxes[CAB])) == (2, 1)


async def test_a_mail_server_whose_name_resolves_to_this_machine_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async with mail_server() as server:
        resolve_to(monkeypatch, "127.0.0.1")
        address = parse_address(f"smtp://mail.example:{server.port}", MAIL, ["mail.example"])
        with pytest.raises(RefusedError, match=r"^mail.example is 127.0.0.1, to which nothing may be sent$"):
            await Messenger().mail(address, MAIL_TO_CAB, "", "")
    assert server.connections == 0


@dataclass
class Exchange:
    """A mail server with STARTTLS and XOAUTH2, and the client registration at its token service."""

    server: MailServer
    address: Address
    client: MailOAuth
    messenger: Messenger

    async def send(self, **changes: str) -> None:
        client = replace(self.client, **changes)  # type: ignore[arg-type]
        await self.messenger.mail(self.address, MAIL_TO_CAB, "lockflight@bank.example", client)


@pytest.fixture
async def exchange(receiver: Receiver, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Exchange]:
    receiver.answer = token("t1")
    async with mail_server(tls=trusted_tls(tmp_path, monkeypatch)) as server:
        client = MailOAuth(receiver.url, named(receiver.url), "app", "s3cret+", "https://mail.example/.default")
        yield Exchange(server, named(server.url), client, Messenger())


def token(value: str) -> web.Response:
    return web.json_response({"token_type": "Bearer", "expires_in": 3599, "access_token": value})


async def test_mails_are_sent_with_one_token_for_each_client_secret(exchange: Exchange, receiver: Receiver) -> None:
    await exchange.send()
    await exchange.send()
    assert exchange.server.logins == [b"user=lockflight@bank.example\x01auth=Bearer t1\x01\x01"] * 2
    ((_, form),) = receiver.got
    assert dict(parse_qsl(form.decode())) == {
        "grant_type": "client_credentials",
        "scope": "https://mail.example/.default",
        "client_id": "app",
        "client_secret": "s3cret+",
    }
    receiver.answer = web.json_response({"error": "invalid_client"}, status=401)
    with pytest.raises(RefusedError):
        await exchange.send(client_secret="what another stack guessed")
    assert len(exchange.server.logins) == 2


async def test_a_token_that_the_mail_server_refuses_is_not_used_again(exchange: Exchange, receiver: Receiver) -> None:
    exchange.server.replies["AUTH"] = "535 5.7.3 Authentication unsuccessful"
    with pytest.raises(RefusedError, match=r"127.0.0.1 returned 535 for the login: .* key clientId"):
        await exchange.send()
    exchange.server.replies, receiver.answer = {}, token("t2")
    await exchange.send()
    assert b"Bearer t2" in exchange.server.logins[-1]


EXPIRED = '{"error": "invalid_client", "error_description": "AADSTS7000222: s3cret+ is expired"}'


@pytest.mark.parametrize(
    ("status", "body", "error", "said"),
    [
        (401, EXPIRED, RefusedError, r"127.0.0.1 refused with invalid_client \(AADSTS7000222\).*clientSecret has exp"),
        (429, "", BusyError, "tokenUrl.*127.0.0.1 .*rate limit"),
        (200, "<html>s3cret", UnreachableError, "tokenUrl.*127.0.0.1 answered with a web page"),
        (307, "", UnreachableError, "tokenUrl.*127.0.0.1"),
        (200, "{}", RefusedError, "127.0.0.1 returned no access token: check key tokenUrl"),
    ],
)
async def test_a_failed_token_request_names_host_and_setting(
    exchange: Exchange, receiver: Receiver, status: int, body: str, error: type[PortError], said: str
) -> None:
    receiver.answer = web.Response(status=status, text=body, content_type="text/html", headers={"Location": "/other"})
    with pytest.raises(error, match=said) as raised:
        await exchange.send()
    assert "s3cret" not in str(raised.value)
    assert (len(receiver.got), exchange.server.connections) == (1, 0)


async def test_an_unknown_ca_of_the_mail_server_names_the_setting(
    exchange: Exchange, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(CA_BUNDLE)
    with pytest.raises(UnreachableError, match=r"certificate of 127.0.0.1 is not trusted.*caBundle"):
        await exchange.send()
    assert exchange.server.logins == []


async def test_a_mail_server_that_never_ends_its_answer_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    ended = asyncio.Event()

    async def trickle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while not (reader.at_eof() or writer.is_closing()):
                writer.write(b"2")
                await writer.drain()
                await asyncio.sleep(0.01)
        ended.set()
        writer.close()

    monkeypatch.setattr("lockflight.adapters.mail._MAIL_SECONDS", 0.1)
    async with await asyncio.start_server(trickle, "127.0.0.1", 0) as server, asyncio.timeout(30):
        address = named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with pytest.raises(UnreachableError, match="did not answer: TimeoutError"):
            await Messenger().mail(address, MAIL_TO_CAB, "", "")
        await ended.wait()
