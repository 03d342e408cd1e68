"""Implements a small HTTP/2 client for thousands of long watches on one API server.

With aiohttp, which has only HTTP/1.1, each watch would take a connection of its own.
"""

import asyncio
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Final, cast

from h2 import events
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import H2Error
from yarl import URL

from lockflight.memory import MIB
from lockflight.ports.operator import Clock

_MAX_STREAMS: Final = 100
"""Of one connection. The API server allows as many by default; a server that allows fewer is not used."""
_MAX_UNFINISHED_BYTES: Final = MIB
"""Of all incomplete lines of one connection."""
_CONNECT_SECONDS: Final = 5.0
_PING_TIMEOUT: Final = timedelta(seconds=1)
"""If the server has sent something this recently, no ping is needed."""


@dataclass(slots=True)
class _Response:
    on_line: Callable[[bytes], bool]
    unfinished: bytearray = field(default_factory=bytearray)


class Http2Connection(asyncio.Protocol):
    """Sends GET requests, and passes on the lines of their responses. Any failure just ends them."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._h2 = H2Connection()
        self._transport: asyncio.Transport | None = None
        self._responses: dict[int, _Response] = {}
        self._unfinished_bytes = 0
        self._heard_at = clock.now()
        self._heard = asyncio.Event()
        self.has_missed_ping = False

    @classmethod
    async def connect(cls, url: URL, tls: ssl.SSLContext, server_name: str | None, clock: Clock) -> Http2Connection:
        """``tls`` is changed, so it must not be shared with aiohttp. Raises OSError."""
        tls.set_alpn_protocols(["h2", "http/1.1"])
        async with asyncio.timeout(_CONNECT_SECONDS):
            _, connection = await asyncio.get_running_loop().create_connection(
                lambda: cls(clock), url.raw_host or "", url.port or 443, ssl=tls, server_hostname=server_name
            )
        if connection.is_closed:
            msg = "the server does not offer HTTP/2"
            raise ConnectionError(msg)
        return connection

    @property
    def is_closed(self) -> bool:
        """Whether the connection has ended. It closes itself after its last response."""
        return self._transport is None

    @property
    def has_room(self) -> bool:
        """Whether it can take another request."""
        return len(self._responses) < _MAX_STREAMS and not (self.is_closed or self.has_missed_ping)

    def get(self, url: URL, headers: Mapping[str, str], on_line: Callable[[bytes], bool]) -> int:
        """Send a request, and return its stream. Needs ``has_room``.

        ``on_line`` first gets an empty line, once the server has accepted the request. It returns whether to go on.
        """
        stream = self._h2.get_next_available_stream_id()
        target = {":method": "GET", ":scheme": "https", ":authority": url.raw_authority, ":path": url.raw_path_qs}
        self._h2.send_headers(stream, [*target.items(), *headers.items()], end_stream=True)
        self._responses[stream] = _Response(on_line)
        self._flush()
        return stream

    def is_open(self, stream: int) -> bool:
        """Whether more lines can come."""
        return stream in self._responses

    def cancel(self, stream: int) -> None:
        """End a response; no effect if it has ended."""
        if (response := self._responses.pop(stream, None)) is None:
            return
        self._unfinished_bytes -= len(response.unfinished)
        with suppress(H2Error):
            self._h2.reset_stream(stream, ErrorCodes.CANCEL)
        self._flush()
        if not self._responses:
            self.close()

    async def answers(self) -> bool:
        """Whether the server is still there. A firewall can drop a connection without telling either side."""
        if self.is_closed or self.has_missed_ping:
            return False
        if abs(self._clock.now() - self._heard_at) > _PING_TIMEOUT:
            self._heard.clear()
            self._h2.ping(bytes(8))
            self._flush()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._heard.wait(), _PING_TIMEOUT.total_seconds())
            self.has_missed_ping = not self._heard.is_set()
        return not (self.is_closed or self.has_missed_ping)

    def close(self) -> None:
        """End all responses."""
        if self._transport is not None:
            self._transport.abort()
        self._transport = None
        self._responses.clear()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by asyncio."""
        self._transport = cast("asyncio.Transport", transport)
        if transport.get_extra_info("ssl_object").selected_alpn_protocol() != "h2":
            self.close()
        self._h2.initiate_connection()
        self._flush()

    def connection_lost(self, _: Exception | None) -> None:
        """Called by asyncio."""
        self.close()

    def pause_writing(self) -> None:
        """Called by asyncio if the server does not read. Acknowledgments would pile up in memory."""
        self.close()

    def data_received(self, data: bytes) -> None:
        """Called by asyncio."""
        self._heard_at, self.has_missed_ping = self._clock.now(), False
        self._heard.set()
        try:
            for event in self._h2.receive_data(data):
                self._handle(event)
        except H2Error:
            self.close()
        self._flush()

    def _handle(self, event: events.Event) -> None:
        match event:
            case events.DataReceived():
                self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                self._pass_on(event.stream_id, event.data)
            case events.ResponseReceived() if (b":status", b"200") not in event.headers:
                self.cancel(event.stream_id)
            case events.ResponseReceived():
                self._pass_on(event.stream_id, b"\n")
            case events.StreamEnded() | events.StreamReset():
                self.cancel(event.stream_id)
            case events.RemoteSettingsChanged() if self._h2.remote_settings.max_concurrent_streams < _MAX_STREAMS:
                self.close()
            case events.ConnectionTerminated() | events.PushedStreamReceived():
                self.close()

    def _pass_on(self, stream: int, data: bytes) -> None:
        if (response := self._responses.get(stream)) is None:
            return
        self._unfinished_bytes -= len(response.unfinished)
        *lines, response.unfinished = (response.unfinished + data).split(b"\n")
        self._unfinished_bytes += len(response.unfinished)
        if self._unfinished_bytes > _MAX_UNFINISHED_BYTES or not all(response.on_line(bytes(line)) for line in lines):
            self.cancel(stream)

    def _flush(self) -> None:
        if self._transport is not None and (data := self._h2.data_to_send()):
            self._transport.write(data)
