"""Keeps the logins of the web server in the cluster, and renews their tokens. Tokens are kept in memory only."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from lockflight.ports.errors import PortError
from lockflight.web.entrance import LoginUnavailableError
from lockflight.web.person import Person

LONGEST: Final = timedelta(hours=8)
"""After this time, people log in again."""
IDLE: Final = timedelta(minutes=30)
"""After this time without a request, too."""
EARLY: Final = timedelta(minutes=1)
"""How long before its end a token is renewed."""
_MAX_SESSIONS: Final = 10_000
_RETRY: Final = timedelta(seconds=5)
_MAX_RETRY: Final = timedelta(minutes=5)


class LoginEndedError(PortError):
    """The identity provider wants the person to log in again."""


@dataclass(frozen=True, slots=True)
class Tokens:
    """What an identity provider gives. ``token`` is for the API server."""

    token: str = field(repr=False)
    expires: datetime
    refresh: str | None = field(default=None, repr=False)
    id_token: str = field(default="", repr=False)
    """For logging out."""
    subject: str = ""
    """Whom the provider has logged in."""


@dataclass(slots=True)
class Session:
    """One login in one browser."""

    person: Person
    tokens: Tokens
    began: datetime
    seen: datetime
    renewing: asyncio.Lock = field(default_factory=asyncio.Lock)
    failure: tuple[PortError, datetime] | None = None
    """Why the token could not be renewed, and when to try again."""


Renew = Callable[[Session], Awaitable[tuple[Person, Tokens]]]


class Sessions:
    """All logins, by a random name that only the browser's cookie has."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._sessions: dict[str, Session] = {}

    def begin(self, person: Person, tokens: Tokens) -> str:
        """Remember a login under a new name."""
        self._forget_old()
        if len(self._sessions) >= _MAX_SESSIONS:
            oldest = min(self._sessions, key=lambda name: self._sessions[name].seen)
            del self._sessions[oldest]
        name = secrets.token_urlsafe(32)
        self._sessions[name] = Session(person, tokens, self._now(), self._now())
        return name

    def end(self, name: str | None) -> Session | None:
        """Forget a login, and return it."""
        return self._sessions.pop(name or "", None)

    async def find(self, name: str | None, renew: Renew) -> Person | None:
        """The person who is logged in; None if the session has ended. Renews a token that is about to expire.

        Raises PortError if the token has expired and cannot be renewed for now. The session then remains.
        """
        session, now = self._sessions.get(name or ""), self._now()
        if session is None or self._over(session, now):
            self.end(name)
            return None
        session.seen = now
        # Nobody with a valid token waits for a provider that has failed before.
        if session.failure is not None and session.renewing.locked() and session.tokens.expires > now:
            return session.person
        if session.tokens.expires - now < EARLY:
            # A browser that hangs up must not lose a refresh token that works only once.
            await asyncio.shield(self._renew(name, session, renew))
        if name not in self._sessions:
            return None
        if session.tokens.expires > self._now():
            return session.person
        if session.failure is not None:
            raise session.failure[0].with_traceback(None)
        self.end(name)
        return None

    async def _renew(self, name: str | None, session: Session, renew: Renew) -> None:
        """Renew once for all requests that wait."""
        seen = session.tokens.token
        async with session.renewing:
            too_soon = session.failure is not None and self._now() < session.failure[1]
            if too_soon or session.tokens.token != seen or not session.tokens.refresh or name not in self._sessions:
                return
            try:
                session.person, session.tokens = await renew(session)
                session.failure = None
            except LoginEndedError:
                self.end(name)
            except PortError as error:
                pause = error.retry_after if isinstance(error, LoginUnavailableError) else None
                session.failure = (error, self._now() + min(pause or _RETRY, _MAX_RETRY))

    def _over(self, session: Session, now: datetime) -> bool:
        return now - session.began >= LONGEST or now - session.seen >= IDLE

    def _forget_old(self) -> None:
        now = self._now()
        self._sessions = {name: each for name, each in self._sessions.items() if not self._over(each, now)}
