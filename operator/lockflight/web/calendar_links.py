"""Creates and checks the signed links with which a calendar program, which cannot log in, reads the calendar.

Everything that the server has to know is in the link itself. The rights of the person are checked again whenever the
link is used.
"""

import hmac
import json
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from lockflight.adapters.api_client import KubeClient
from lockflight.web.person import Person, Rights

VALID_FOR: Final = timedelta(days=365)
_SHORTEST_KEY: Final = 32
_MAX_TOKEN_LENGTH: Final = 1_800
"""Longer addresses are cut off by some calendar programs."""
_MAX_BYTES: Final = 65_536
_SIGNATURE: Final = 32


@dataclass(frozen=True, slots=True)
class Subscription:
    """What a link gives access to."""

    user: str
    groups: tuple[str, ...]
    stacks: tuple[str, ...]
    """Empty: all that the person may see."""
    until: datetime


@dataclass(frozen=True, slots=True)
class Link:
    """A new link."""

    token: str
    id: str
    """Names the link, so that it can be revoked."""
    until: datetime


class CalendarLinks:
    """Makes and checks links."""

    def __init__(self, client: KubeClient, key: bytes, revoked: Collection[str], now: Callable[[], datetime]) -> None:
        """``client`` asks for the rights of others. ``revoked`` has IDs of links, and users all of whose links end.

        Raises ValueError if the key is too short.
        """
        if len(key) < _SHORTEST_KEY:
            msg = f"the key for calendar links has {len(key)} bytes: create one with at least {_SHORTEST_KEY}"
            raise ValueError(msg)
        self._client, self._key, self._revoked, self._now = client, key, frozenset(revoked), now

    def create(self, person: Person, stacks: Sequence[str]) -> Link:
        """A link for this person. Raises ValueError if it would be too long."""
        until = (self._now() + VALID_FOR).replace(microsecond=0)
        content = json.dumps([person.name, person.groups, stacks, int(until.timestamp())]).encode()
        packed = zlib.compress(content, 9)
        signature = self._sign(packed)
        token = urlsafe_b64encode(signature + packed).decode().rstrip("=")
        if len(token) > _MAX_TOKEN_LENGTH:
            msg = "You are in too many groups for an address that calendar programs accept. Download the file instead."
            raise ValueError(msg)
        return Link(token, signature.hex()[:12], until)

    def find(self, token: str) -> Subscription | None:
        """What the link gives access to; None if it was changed, revoked, or has ended."""
        try:
            raw = urlsafe_b64decode(token[: _MAX_TOKEN_LENGTH + 1] + "=" * (-len(token) % 4))
        except ValueError:
            return None
        signature, packed = raw[:_SIGNATURE], raw[_SIGNATURE:]
        if not hmac.compare_digest(signature, self._sign(packed)):
            return None
        user, groups, stacks, until = json.loads(zlib.decompressobj().decompress(packed, _MAX_BYTES))
        subscription = Subscription(user, tuple(groups), tuple(stacks), datetime.fromtimestamp(until, UTC))
        revoked = {user, signature.hex()[:12]} & self._revoked
        return None if revoked or subscription.until <= self._now() else subscription

    def rights(self, subscription: Subscription) -> Rights:
        """What the person may do now."""
        return Rights(self._client, self._now, subscription.user, subscription.groups)

    def _sign(self, packed: bytes) -> bytes:
        return hmac.digest(self._key, b"calendar link\n" + packed, "sha256")
