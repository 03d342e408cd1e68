"""Decides when to renew the service account token for another cluster, and which token to use after a restart.

The operator has such a token for each target cluster, and an agent has one for the hub, the operator's own cluster. The
token that a person configured is never overwritten, because Git or a secret store may put it back. A renewed one is
stored in another Secret, with a digest of the configured one, its "origin". It is used until somebody configures
another.
"""

import base64
import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Final

RENEWED_TOKENS: Final = "lockflight-renewed-tokens"
"""The Secret in the operator's namespace: on the hub with a key for each cluster, next to an agent with AGENT_KEY."""
AGENT_KEY: Final = "hub"
EXPIRES_SOON: Final = timedelta(days=7)
_MAX_AGE: Final = timedelta(days=1)
_MIN_RETRY, _MAX_RETRY = timedelta(seconds=10), timedelta(hours=1)
_BOUND_KINDS: Final = {"pod": "Pod", "secret": "Secret", "node": "Node"}
"""The pod comes first, because its token names the node, too."""


@dataclass(frozen=True, slots=True)
class Token:
    """What the token of a service account says about itself. Only the API server verifies it."""

    text: str = field(repr=False)
    namespace: str
    account: str
    issued: datetime
    expires: datetime
    bound_to: Mapping[str, str] | None = None
    """The object whose deletion revokes it."""

    @property
    def lifetime(self) -> timedelta:
        """As granted, which may be less than was requested."""
        return self.expires - self.issued

    @property
    def renews_at(self) -> datetime:
        """When to renew it. That is early, because the rest of its lifetime is how long an outage may last."""
        return self.issued + min(self.lifetime / 3, _MAX_AGE)

    def request(self) -> dict[str, Any]:
        """The TokenRequest for a successor that is valid as long, and is revoked in the same ways."""
        spec: dict[str, Any] = {"expirationSeconds": int(self.lifetime.total_seconds())}
        if self.bound_to is not None:
            spec["boundObjectRef"] = {"apiVersion": "v1", **self.bound_to}
        return {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}

    def retry_after(self, failing_for: timedelta) -> timedelta:
        """The pause between two attempts to renew it."""
        return max(_MIN_RETRY, min(failing_for / 2, self.lifetime / 100, _MAX_RETRY))


def read_token(text: str) -> Token | None:
    """Parse the token of a service account; None for any other token, and for one that never expires."""
    claims = _claims(text)
    issued, expires = token_time(text, "iat"), token_time(text, "exp")
    account = re.fullmatch(r"system:serviceaccount:([-a-z0-9]+):([a-z0-9][-a-z0-9.]*)", str(claims.get("sub")))
    if account is None or issued is None or expires is None or expires <= issued:
        return None
    return Token(text, account[1], account[2], issued, expires, _bound_to(claims.get("kubernetes.io")))


def token_time(text: str, claim: str) -> datetime | None:
    """The time in the claim ``iat`` or ``exp``; None if the token has another format."""
    try:
        return datetime.fromtimestamp(_claims(text)[claim], UTC)
    except ValueError, KeyError, TypeError, OverflowError, OSError:
        return None


def expires_soon(issued: datetime | None, expires: datetime, now: datetime) -> bool:
    """Whether a person has to act. A token that is renewed never gets this close. The alert has the same rule."""
    return expires - now < (EXPIRES_SOON if issued is None else min(EXPIRES_SOON, (expires - issued) / 2))


def origin_of(token: str, server: str = "") -> str:
    """Identifies a configured token and the server that may receive its successors."""
    return hashlib.sha256(f"{server} {token}".encode()).hexdigest()


def stored_form(origin: str, token: str) -> str:
    """A renewed token as it is kept in RENEWED_TOKENS."""
    return f"{origin} {token}"


def token_in_force(configured: str, origin: str, stored: str, now: datetime) -> str:
    """The stored token if it descends from ``origin``, and otherwise the configured one."""
    stored_origin, _, text = stored.strip().partition(" ")
    first, renewed = read_token(configured), read_token(text)
    if stored_origin != origin or first is None or renewed is None:
        return configured
    # The API server's limit may have been lowered since the first one was issued.
    return configured if renewed.expires <= now and renewed.expires < first.expires else text


def _claims(text: str) -> Mapping[str, Any]:
    parts = re.fullmatch(r"[-\w=]*\.([-\w=]+)\.[-\w=]*", text, re.ASCII)
    try:
        claims = json.loads(base64.urlsafe_b64decode(f"{parts[1]}==")) if parts else None
    except ValueError, RecursionError:
        return {}
    return claims if isinstance(claims, dict) else {}


def _bound_to(private_claims: object) -> Mapping[str, str] | None:
    for claim, kind in _BOUND_KINDS.items():
        target = private_claims.get(claim) if isinstance(private_claims, dict) else None
        if isinstance(target, dict):
            return {"kind": kind, "name": str(target.get("name", "")), "uid": str(target.get("uid", ""))}
    return None
