"""Fails every test that tries to reach anything but loopback.

| who | is refused by | and the test fails |
|---|---|---|
| Python, also with asyncio, and in programs such as the operator | the functions of ``socket`` | yes |
| helm, kubectl, cosign, and the control plane | a proxy on loopback | yes |
| Chromium | its resolver rules, see ``tests/browser.py`` | only if the test needs the page |

Not covered: C libraries with sockets of their own; programs that ignore proxy variables, or speak something else than
HTTP; sockets of Python started with ``-I``, ``-E``, or ``-S``; and what ``os.exec*`` or ``os.system`` start. Tests on
a real node, on kind, or on the cluster of KUBECONFIG are not guarded, because these are not on loopback. An API
server refuses a pod with a loopback address, so programs may also use ``own_address``, which never leaves the machine.
"""

import fcntl
import os
import re
import selectors
import socket
import socketserver
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.loopback.sitecustomize import Guard


class Attempts:
    """What this process, and the programs that it started, were refused."""

    def __init__(self, guard: Guard) -> None:
        self.guard = guard
        self._read = 0

    def take(self) -> list[str]:
        """The attempts since the last call."""
        with Path(self.guard.record).open("rb") as file:
            file.seek(self._read)
            new = file.read()
        self._read += len(new)
        return new.decode().splitlines()

    def fail_if_any(self) -> None:
        """Fail the test that is running."""
        if attempts := self.take():
            pytest.fail("tests connect to loopback only, but tried:\n" + "\n".join(attempts), pytrace=False)


_ATTEMPTS = pytest.StashKey[Attempts]()
_SIOCGIFADDR = 0x8915 if sys.platform == "linux" else 0xC0206921


def own_address() -> str:
    """An IPv4 address of this machine besides loopback; empty if it has none. Only the kernel is asked."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        for _, name in socket.if_nameindex():
            with suppress(OSError):
                address = socket.inet_ntoa(fcntl.ioctl(sock, _SIOCGIFADDR, name.encode().ljust(256, b"\0"))[20:24])
                if not address.startswith(("127.", "169.254.")):
                    return address
    return ""


def _answer(client: socket.socket, guard: Guard) -> None:
    """Answer a request to the proxy."""
    with suppress(OSError), client.makefile("rb") as lines:
        request = lines.readline(500).decode(errors="replace").strip()
        while lines.readline().strip():
            pass
        # The API server asks KWOK for logs without naming a host. That means loopback, and NO_PROXY cannot say it.
        if local := re.fullmatch(r"CONNECT :(\d+) HTTP/1\.1", request):
            with socket.create_connection(("127.0.0.1", int(local[1]))) as server:
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                _relay(client, server)
        elif request:
            guard.note(f"{request}, by a program that is not Python")
            client.sendall(b"HTTP/1.1 403 Tests connect to loopback only\r\nContent-Length: 0\r\n\r\n")


def _relay(client: socket.socket, server: socket.socket) -> None:
    with selectors.DefaultSelector() as selector:
        selector.register(client, selectors.EVENT_READ, (client, server))
        selector.register(server, selectors.EVENT_READ, (server, client))
        while True:
            for key, _ in selector.select():
                source, destination = key.data
                if not (data := source.recv(65_536)):
                    return
                destination.sendall(data)


def pytest_configure(config: pytest.Config) -> None:
    """Guard from the start, because importing tests and fixtures of any scope can connect, too."""
    descriptor, record = tempfile.mkstemp(prefix="lockflight-refused-")
    os.close(descriptor)
    config.add_cleanup(Path(record).unlink)
    proxy = socketserver.ThreadingTCPServer(("127.0.0.1", 0), lambda client, *_: _answer(client, guard))
    proxy.daemon_threads = True
    guard = Guard(record, f"http://127.0.0.1:{proxy.server_address[1]}", own_address())
    threading.Thread(target=proxy.serve_forever, args=(None,), daemon=True).start()
    guard.install()
    config.stash[_ATTEMPTS] = Attempts(guard)
    if _cluster_is_embedded():
        # A proxy of this machine, even one on loopback, would pass requests on.
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]


def _cluster_is_embedded() -> bool:
    return os.environ.get("LOCKFLIGHT_CLUSTER", "embedded") == "embedded"


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Lift the guard for a test whose cluster is not on loopback."""
    elsewhere = item.get_closest_marker("cluster") is not None and not _cluster_is_embedded()
    item.config.stash[_ATTEMPTS].guard.active = not (elsewhere or item.nodeid.startswith("tests/external/real_node/"))


@pytest.fixture(scope="session", autouse=True)
def _attempts_of_session(pytestconfig: pytest.Config) -> Iterator[Attempts]:
    """Also notices what fixtures try after the last test."""
    attempts = pytestconfig.stash[_ATTEMPTS]
    yield attempts
    attempts.fail_if_any()


@pytest.fixture(autouse=True)
def loopback_only(_attempts_of_session: Attempts) -> Iterator[Attempts]:
    """Fails the test afterwards if anything was refused, whatever the code made of the error."""
    yield _attempts_of_session
    _attempts_of_session.fail_if_any()
