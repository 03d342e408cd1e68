"""Notifications over real connections to receivers on this machine."""

import asyncio
import base64
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from aiohttp import web

from lockflight.adapters.network import CA_BUNDLE
from lockflight.adapters.notify import Messenger
from lockflight.devcluster.pki import Authority
from lockflight.policy.notifications.addresses import HTTP, MAIL, Address, MailOAuth, parse_address
from lockflight.policy.notifications.message import Item, Message
from lockflight.policy.notifications.payloads import Post, email
from lockflight.ports.errors import BusyError, PartlyDeliveredError, PortError, RefusedError, UnreachableError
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
        (302, {"Location": "http://127.0.0.1:1/"}, RefusedError, None),
    ],
)
async def test_invalid_requests_are_refused(
    receiver: Receiver, status: int, headers: dict[str, str], error: type[Exception], pause: timedelta | None
) -> None:
    receiver.answer = web.Response(status=status, headers=headers, text="secret")
    with pytest.raises(error, match=f"^127.0.0.1 returned status {status}$") as refused:
        await Messenger().post(receiver.url, named(receiver.url), POST)
    if isinstance(refused.value, BusyError):
        assert refused.value.retry_after == pause
    assert len(receiver.got) == 1


async def test_an_unreachable_receiver_is_named_without_its_path() -> None:
    url = "http://127.0.0.1:1/secret"
    with pytest.raises(UnreachableError, match=r"^127.0.0.1 did not answer: \w+$"):
        await Messenger().post(url, named(url), POST)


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


class MailServer:
    """Speaks as much SMTP as smtplib needs."""

    def __init__(self, refuses: str = "", tls: ssl.SSLContext | None = None) -> None:
        self.refuses, self.tls = refuses, tls
        self.logins: list[bytes] = []
        self.lines: list[str] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"220 ready\r\n")
        data = False
        while line := (await reader.readline()).decode().rstrip("\r\n"):
            self.lines.append(line)
            word = line.partition(" ")[0].upper()
            if data:
                data = await self._body(reader)
                writer.write(b"250 ok\r\n")
            elif word == "EHLO" and self.tls:
                writer.write(b"250-hello\r\n250-STARTTLS\r\n250 AUTH LOGIN XOAUTH2\r\n")
            elif word == "STARTTLS" and self.tls:
                writer.write(b"220 go on\r\n")
                try:
                    await writer.start_tls(self.tls)
                except OSError:
                    break
            elif line == "AUTH XOAUTH2":
                writer.write(b"334 \r\n")
                self.logins.append(base64.b64decode(await reader.readline()))
                writer.write(b"535 5.7.3 Authentication unsuccessful\r\n" if self.refuses else b"235 2.7.0 ok\r\n")
            elif self.refuses and self.refuses in (word, line.lower()):
                writer.write(b"550 secret\r\n")
            elif word == "DATA":
                data = True
                writer.write(b"354 go on\r\n")
            elif word == "QUIT":
                writer.write(b"221 bye\r\n")
                break
            else:
                writer.write(b"250 ok\r\n")
        writer.close()

    async def _body(self, reader: asyncio.StreamReader) -> bool:
        while (line := (await reader.readline()).decode().rstrip("\r\n")) != ".":
            self.lines.append(line)
        return False


ITEM = Item("1", "x.y", "payments", "ChangeRequest", "chg-1", NOW, "Approve chg-1: Größe", role="cab")
MAIL_TO_CAB = email(Message((ITEM,), (ITEM,)), "", "lockflight@bank.example", ["cab@bank.example"], NOW)


async def test_a_mail_is_handed_over() -> None:
    mail = MailServer()
    async with await asyncio.start_server(mail.serve, "127.0.0.1", 0) as server:
        address = named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        await Messenger().mail(address, MAIL_TO_CAB, "", "")
    assert "rcpt to:<cab@bank.example>" in map(str.lower, mail.lines)
    assert any(line.startswith("Subject: [payments] Approve chg-1") or "=?utf-8?" in line for line in mail.lines)


@pytest.mark.parametrize(
    ("refuses", "username", "said"),
    [
        ("RCPT", "", "mail server 127.0.0.1 refused 1 recipients"),
        ("MAIL", "", "mail server 127.0.0.1 returned 550"),
        ("", "lockflight", "does not offer STARTTLS"),
    ],
)
async def test_a_mail_is_refused(refuses: str, username: str, said: str) -> None:
    async with await asyncio.start_server(MailServer(refuses).serve, "127.0.0.1", 0) as server:
        address = named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with pytest.raises(RefusedError, match=said) as refused:
            await Messenger().mail(address, MAIL_TO_CAB, username, "secret")
    assert "secret" not in str(refused.value)


async def test_a_recipient_that_is_refused_among_others_is_reported() -> None:
    mail = email(Message((ITEM,), (ITEM,)), "", "lockflight@bank.example", ["jo@bank.example", "cb@bank.example"], NOW)
    async with await asyncio.start_server(MailServer("rcpt to:<cb@bank.example>").serve, "127.0.0.1", 0) as server:
        with pytest.raises(PartlyDeliveredError) as error:
            await Messenger().mail(named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}"), mail, "", "")
    assert error.value.refused == {"cb@bank.example": 550}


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
    pair, tls = Authority(tmp_path, "ca").server("mail", ("127.0.0.1",)), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pair.cert, pair.key)
    monkeypatch.setenv(CA_BUNDLE, str(tmp_path / "ca.crt"))
    receiver.answer, mail = token("t1"), MailServer(tls=tls)
    async with await asyncio.start_server(mail.serve, "127.0.0.1", 0) as server:
        address = named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        client = MailOAuth(receiver.url, named(receiver.url), "app", "s3cret+", "https://mail.example/.default")
        yield Exchange(mail, address, client, Messenger())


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
    exchange.server.refuses = "AUTH"
    with pytest.raises(RefusedError, match=r"127.0.0.1 returned 535 for the login: .* key clientId"):
        await exchange.send()
    exchange.server.refuses, receiver.answer = "", token("t2")
    await exchange.send()
    assert b"Bearer t2" in exchange.server.logins[-1]


EXPIRED = '{"error": "invalid_client", "error_description": "AADSTS7000222: s3cret+ is expired"}'


@pytest.mark.parametrize(
    ("status", "body", "error", "said"),
    [
        (401, EXPIRED, RefusedError, r"127.0.0.1 refused with invalid_client \(AADSTS7000222\).*clientSecret has exp"),
        (429, "", BusyError, "tokenUrl.*127.0.0.1 limits the rate"),
        (200, "<html>s3cret", UnreachableError, "tokenUrl.*a web page.*127.0.0.1"),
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
    assert (len(receiver.got), exchange.server.lines) == (1, [])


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
            while not reader.at_eof():
                writer.write(b"2")
                await writer.drain()
                await asyncio.sleep(0.01)
        ended.set()
        writer.close()

    monkeypatch.setattr("lockflight.adapters.notify._MAIL_SECONDS", 0.1)
    async with await asyncio.start_server(trickle, "127.0.0.1", 0) as server, asyncio.timeout(30):
        address = named(f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with pytest.raises(UnreachableError, match="did not answer: TimeoutError"):
            await Messenger().mail(address, MAIL_TO_CAB, "", "")
        await ended.wait()
