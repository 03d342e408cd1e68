"""Refuses connections and name lookups that would leave this machine, before a packet is sent, and records them.

Python imports a module of this name when it starts. Programs that a guarded process starts get this folder in
PYTHONPATH, so those written in Python are guarded, too. All others get a proxy that refuses everything.
"""

import errno
import functools
import ipaddress
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

_RECORD = "LOCKFLIGHT_TEST_REFUSED"
_PROXY = "LOCKFLIGHT_TEST_PROXY"
_PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")
_EXCEPTION_VARIABLES = ("NO_PROXY", "no_proxy")
_DIRECT = "localhost,127.0.0.1,::1"


def _ip_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def _text(host: object) -> str:
    return host.decode(errors="replace") if isinstance(host, bytes | bytearray) else str(host or "")


def is_loopback(host: str) -> bool:
    """Whether a name or address is known to be loopback without asking anybody."""
    address = _ip_address(host)
    return host in ("", "localhost") if address is None else address.is_loopback or address.is_unspecified


class Guard:
    """Adds a line to the file ``record`` for each attempt. ``proxy`` is the URL for programs that are not Python."""

    def __init__(self, record: str, proxy: str, own_address: str = "") -> None:
        self._direct = f"{_DIRECT},{own_address}".rstrip(",")
        self.record = record
        self.proxy = proxy
        self.active = True

    def install(self) -> None:
        """Guard this process from now on. asyncio, ssl, and all HTTP clients use these functions."""
        for name in ("connect", "connect_ex", "sendto", "sendmsg"):
            setattr(socket.socket, name, self.sending(getattr(socket.socket, name)))
        for name in ("getaddrinfo", "gethostbyname", "gethostbyname_ex"):
            setattr(socket, name, self.looking_up(getattr(socket, name)))
        for name in ("gethostbyaddr", "getnameinfo"):
            setattr(socket, name, self.looking_up(getattr(socket, name), reverse=True))
        subprocess.Popen.__init__ = self.starting(subprocess.Popen.__init__)

    def note(self, attempt: str) -> None:
        """Record an attempt, so that it fails the test even if the caller ignores the error."""
        # A program may outlive the tests, and their files.
        with suppress(FileNotFoundError), open(self.record, "a", encoding="utf-8") as file:  # noqa: PTH123
            file.write(f"{attempt}\n")

    def _refusal(self, attempt: str) -> str:
        self.note(f"{attempt}, by {' '.join(sys.orig_argv)[:120]!r}")
        return f"tests connect to loopback only: refused {attempt}"

    def sending(self, method: Callable[..., Any]) -> Callable[..., Any]:
        """Guard a method of sockets whose last argument is an address."""

        @functools.wraps(method)
        def guarded(sock: socket.socket, *arguments: Any) -> Any:
            address = arguments[-1] if arguments and sock.family in (socket.AF_INET, socket.AF_INET6) else None
            if self.active and isinstance(address, tuple) and not is_loopback(_text(address[0])):
                raise OSError(errno.ENETUNREACH, self._refusal(f"a connection to {_text(address[0])}:{address[1]}"))
            return method(sock, *arguments)

        return guarded

    def looking_up(self, function: Callable[..., Any], *, reverse: bool = False) -> Callable[..., Any]:
        """Guard a function that may ask a name server."""

        @functools.wraps(function)
        def guarded(host: Any, *arguments: Any, **options: Any) -> Any:
            name = _text(host[0] if isinstance(host, tuple) else host)
            needs_no_server = name in ("127.0.0.1", "::1") if reverse else not name or _ip_address(name) is not None
            if not self.active or needs_no_server or name == "localhost":
                return function(host, *arguments, **options)
            if reverse and (name == socket.gethostname() or is_loopback(name)):
                # Mail clients and servers ask for their own name, and do without an answer.
                raise socket.gaierror(socket.EAI_NONAME, "tests do not look up the name of this machine")
            raise socket.gaierror(socket.EAI_NONAME, self._refusal(f"a lookup of {name}"))

        return guarded

    def starting(self, start: Callable[..., None]) -> Callable[..., None]:
        """Pass the guard on to programs, also to those that get an environment of their own, like the operator."""

        @functools.wraps(start)
        def guarded(*arguments: Any, env: Mapping[str, str] | None = None, **options: Any) -> None:
            if self.active:
                env = self.environment(os.environ if env is None else env)
            start(*arguments, env=env, **options)

        return guarded

    def environment(self, given: Mapping[str, str]) -> dict[str, str]:
        """The variables for a program. A proxy on loopback is the choice of the test, or of the product, and stays."""
        env = {_RECORD: self.record, _PROXY: self.proxy, **given}
        here = os.path.dirname(__file__)  # noqa: PTH120
        others = [folder for folder in env.get("PYTHONPATH", "").split(os.pathsep) if folder not in ("", here)]
        env["PYTHONPATH"] = os.pathsep.join([here, *others])
        for name in _PROXY_VARIABLES:
            chosen = env.get(name) or env.get(name.swapcase(), "")
            host = urlsplit(chosen).hostname
            env[name] = chosen if host and is_loopback(host) else self.proxy
        return env | dict.fromkeys(_EXCEPTION_VARIABLES, self._direct)


if __name__ == "sitecustomize" and _RECORD in os.environ:
    _guard = Guard(os.environ.pop(_RECORD), os.environ.pop(_PROXY))
    # Python needs no proxy to be guarded, and the product behaves differently if it has one.
    for _name in (*_PROXY_VARIABLES, *_EXCEPTION_VARIABLES):
        if os.environ.get(_name) == _guard.proxy or os.environ.get(_name, "").startswith(_DIRECT):
            del os.environ[_name]
    _guard.install()
