"""Checks addresses, so that notifiers cannot send requests to systems that only the operator can reach."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final
from urllib.parse import SplitResult, urlsplit

HTTP: Final = ("https", "http")
MAIL: Final = ("smtps", "smtp")
_PORTS: Final = {"https": 443, "http": 80, "smtps": 465, "smtp": 587}
_NAT64: Final = ip_network("64:ff9b::/96")
_AZURE: Final = ip_address("168.63.129.16")
"""Azure's internal services, behind a public address."""

Ip = IPv4Address | IPv6Address


class AddressError(ValueError):
    """An address cannot be used. The message contains only its host, because paths and user names may be secret."""


@dataclass(frozen=True, slots=True)
class Address:
    """A checked address of a receiver."""

    scheme: str
    host: str
    port: int
    is_allowed_host: bool
    """Whether the platform team named the host."""


@dataclass(frozen=True, slots=True)
class MailOAuth:
    """How to get a token for a mail server: OAuth 2.0 with client credentials."""

    url: str = field(repr=False)
    address: Address
    client_id: str
    client_secret: str = field(repr=False)
    scope: str


def parse_token_address(url: str, hosts: Sequence[str]) -> Address:
    """The address of a token service. It needs HTTPS, and a host that the platform team named. Raises AddressError."""
    address = parse_address(url, ("https",), hosts, key="tokenUrl")
    if not address.is_allowed_host:
        raise AddressError(_not_allowed(address.host))
    return address


def _not_allowed(host: str) -> str:
    return f"{host} is not an allowed host: ask the platform team to add it to notifications.hosts of the chart"


def parse_address(url: str, schemes: Sequence[str], hosts: Sequence[str], *, key: str = "url") -> Address:
    """The address in ``url``. ``hosts`` are those that the platform team allows; empty: all public ones.

    ``key`` is where the Secret has it. Raises AddressError.
    """
    parts, port = _split(url, key)
    allowed = " or ".join(f"{scheme}://" for scheme in schemes)
    if parts.scheme not in schemes or not parts.hostname:
        msg = f"key {key} must contain an address that starts with {allowed}"
        raise AddressError(msg)
    if parts.username or parts.password:
        msg = f"key {key} must not contain a user name or password: use the other keys of the Secret"
        raise AddressError(msg)
    host = parts.hostname.rstrip(".").lower()
    if not host.isascii():
        # Whoever connects turns full-width digits into ordinary ones, and so a name into an address.
        msg = f"the host in key {key} must be written in ASCII: an international name begins with xn--"
        raise AddressError(msg)
    is_allowed = any(_matches(host, pattern.lower()) for pattern in hosts)
    if hosts and not is_allowed:
        raise AddressError(_not_allowed(host))
    if parts.scheme == "http" and not is_allowed:
        msg = f"{host} would receive messages without encryption: use https://"
        raise AddressError(msg)
    address = Address(parts.scheme, host, port or _PORTS[parts.scheme], is_allowed)
    literal = _literal(host)
    if literal is not None:
        check_ip(address, literal)
    return address


def _split(url: str, key: str) -> tuple[SplitResult, int | None]:
    try:
        parts = urlsplit(url.strip())
        return parts, parts.port
    except ValueError as error:
        msg = f"key {key} does not contain a valid address"
        raise AddressError(msg) from error


def _matches(host: str, pattern: str) -> bool:
    return host.endswith(pattern[1:]) if pattern.startswith("*.") else host == pattern


def check_ip(address: Address, resolved: Ip) -> None:
    """Check an IP address to which the host resolves. Raises AddressError.

    Private networks and the cluster's own services need a named host. Addresses such as 169.254.169.254, where clouds
    hand out credentials, are always refused, and loopback is only allowed if it was named as such.
    """
    ip = _embedded(resolved)
    loopback = (
        ip.is_loopback
        and address.is_allowed_host
        and (_literal(address.host) is not None or address.host == "localhost")
    )
    if ip.is_link_local or ip.is_multicast or ip.is_unspecified or ip == _AZURE or (ip.is_loopback and not loopback):
        msg = f"{address.host} is {ip}, to which nothing may be sent"
        raise AddressError(msg)
    if not ip.is_global and not address.is_allowed_host:
        msg = (
            f"{address.host} is in a private network: ask the platform team to add it to notifications.hosts of the "
            "chart"
        )
        raise AddressError(msg)


def _literal(host: str) -> Ip | None:
    try:
        return ip_address(host)
    except ValueError:
        return None


def _embedded(ip: Ip) -> Ip:
    """The IPv4 address inside an IPv6 address that leads to it."""
    if isinstance(ip, IPv6Address):
        if ip.ipv4_mapped is not None:
            return ip.ipv4_mapped
        if ip in _NAT64:
            return IPv4Address(int(ip) & 0xFFFFFFFF)
    return ip
