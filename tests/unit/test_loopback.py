"""The guard that keeps tests on loopback. Nothing here could send a packet, even if the guard were missing."""

import os
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.documents import ROOT
from tests.loopback.fixtures import Attempts, own_address
from tests.loopback.sitecustomize import Guard

NO_NETWORK = """
import sys

def stop(event, arguments):
    if event.startswith(("socket.connect", "socket.send", "socket.getaddr", "socket.gethostby", "socket.getname")):
        raise SystemExit(f"the guard let {event} through")

sys.addaudithook(stop)
"""
"""Python calls this hook below the guard, and before the system call."""


@pytest.fixture
def attempts(tmp_path: Path) -> Attempts:
    """Of a guard that is not installed."""
    (tmp_path / "record").touch()
    return Attempts(Guard(str(tmp_path / "record"), "http://127.0.0.1:1"))


@pytest.mark.parametrize("host", ["203.0.113.1", "2001:db8::1", "::ffff:203.0.113.1", "registry.example", b"a.example"])
def test_another_host_is_refused_before_the_call(attempts: Attempts, host: str | bytes) -> None:
    calls = []
    connect = attempts.guard.sending(lambda *arguments: calls.append(arguments))
    with socket.socket() as sock, pytest.raises(OSError, match="loopback only"):
        connect(sock, (host, 443))
    assert calls == []
    assert len(attempts.take()) == 1


@pytest.mark.parametrize("address", [("127.0.0.1", 1), ("127.0.0.2", 1), ("::1", 1, 0, 0), ("localhost", 1)])
def test_loopback_is_let_through(attempts: Attempts, address: tuple[object, ...]) -> None:
    with socket.socket() as sock:
        assert attempts.guard.sending(lambda _, given: given)(sock, address) == address
    assert attempts.take() == []


def test_only_lookups_that_need_no_name_server_are_let_through(attempts: Attempts) -> None:
    look_up = attempts.guard.looking_up(lambda host: host)
    assert [look_up(host) for host in ("localhost", "203.0.113.1", None)] == ["localhost", "203.0.113.1", None]
    with pytest.raises(socket.gaierror):
        look_up("registry.example")
    with pytest.raises(socket.gaierror):
        attempts.guard.looking_up(lambda host: host, reverse=True)("203.0.113.1")
    assert [line.partition(",")[0] for line in attempts.take()] == [
        "a lookup of registry.example",
        "a lookup of 203.0.113.1",
    ]


def test_python_with_an_environment_of_its_own_is_guarded(loopback_only: Attempts) -> None:
    program = """
import asyncio, contextlib, socket, urllib.request
with contextlib.suppress(OSError):
    asyncio.run(asyncio.open_connection("203.0.113.1", 443))
with contextlib.suppress(OSError):
    urllib.request.urlopen("http://registry.example")
with contextlib.suppress(OSError):
    socket.socket(type=socket.SOCK_DGRAM).sendto(b"", ("203.0.113.1", 53))
"""
    subprocess.run([sys.executable, "-c", NO_NETWORK + program], env={}, check=True)
    assert [line.partition(",")[0] for line in loopback_only.take()] == [
        "a connection to 203.0.113.1:443",
        "a lookup of registry.example",
        "a connection to 203.0.113.1:53",
    ]


def test_other_programs_get_a_proxy_that_refuses_and_records(loopback_only: Attempts) -> None:
    given = {"PATH": os.defpath, "HTTPS_PROXY": "http://proxy.example:3128", "NO_PROXY": "*"}
    printed = subprocess.run(["/usr/bin/env"], env=given, capture_output=True, text=True, check=True).stdout
    env = dict(line.split("=", 1) for line in printed.splitlines())
    proxy = urlsplit(env["HTTPS_PROXY"])
    assert proxy.hostname == "127.0.0.1"
    assert set(env["NO_PROXY"].split(",")) <= {"localhost", "127.0.0.1", "::1", own_address()}
    with socket.create_connection(("127.0.0.1", proxy.port)) as connection:
        connection.sendall(b"CONNECT registry.example:443 HTTP/1.1\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.1 403 ")
    assert loopback_only.take() == ["CONNECT registry.example:443 HTTP/1.1, by a program that is not Python"]


def test_the_proxy_connects_to_a_port_without_a_host(loopback_only: Attempts) -> None:
    proxy = ("127.0.0.1", urlsplit(loopback_only.guard.proxy).port)
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(proxy) as client:
        client.sendall(f"CONNECT :{server.getsockname()[1]} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        assert client.recv(100).startswith(b"HTTP/1.1 200 ")
        client.sendall(b"hello")
        with server.accept()[0] as accepted:
            assert accepted.recv(100) == b"hello"


def test_a_test_fails_although_it_ignores_the_error(tmp_path: Path) -> None:
    test = """
import contextlib, socket

def test_ignores():
    with contextlib.suppress(OSError), socket.socket() as sock:
        sock.connect(("203.0.113.1", 443))

def test_next():
    pass
"""
    (tmp_path / "test_ignores.py").write_text(NO_NETWORK + test)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.loopback.fixtures"]
    env = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "ERROR test_ignores.py::test_ignores" in done.stdout
    assert "a connection to 203.0.113.1:443" in done.stdout
    assert "test_next" not in done.stdout
