"""What the operator itself uses: the time, its leader Lease, events, metrics, and notifications."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from email.message import EmailMessage
from enum import StrEnum
from typing import Final, Protocol

from lockflight.api.models import AnyObject
from lockflight.policy.notifications.addresses import Address, MailOAuth
from lockflight.policy.notifications.payloads import Post


class Clock(Protocol):
    """The only source of time."""

    def now(self) -> datetime:
        """The current time, timezone-aware, in UTC."""
        ...

    async def sleep(self, duration: timedelta) -> None:
        """Return after ``duration`` on this clock."""
        ...


@dataclass(frozen=True, slots=True)
class Outage:
    """The time in which nobody held the Lease: from its last renewal until this process took it."""

    since: datetime
    until: datetime


_NOTICEABLE: Final = timedelta(minutes=1)
"""Documents show minutes. A standby takes over sooner."""
CATCHING_UP: Final = timedelta(minutes=10)
"""How long an operator may take to look at every object once."""


def unwatched_since(leadership: Leadership, now: datetime) -> datetime | None:
    """The earliest time of an entry that is first seen now, if it may have been written during an outage."""
    outage = leadership.outage
    if outage is None or outage.until - outage.since < _NOTICEABLE:
        return None
    return outage.since if outage.until <= now + _NOTICEABLE and now <= outage.until + CATCHING_UP else None


class Leadership(Protocol):
    """The leader election Lease."""

    @property
    def outage(self) -> Outage | None:
        """What preceded this term; None for the first leader, and until it leads."""
        ...

    @property
    def holder(self) -> str:
        """The identity of this process."""
        ...

    async def fence(self) -> int:
        """The fencing number, after checking that this process still holds the Lease. Raises NotLeaderError."""
        ...


class Severity(StrEnum):
    """The types of Kubernetes events."""

    NORMAL = "Normal"
    WARNING = "Warning"


class Events(Protocol):
    """Kubernetes Events, for information only. Decisions are recorded in the audit trail."""

    def emit(self, obj: AnyObject, severity: Severity, reason: str, message: str) -> None:
        """Queue an event about ``obj``. Never blocks or raises."""
        ...


class Metrics(Protocol):
    """Counters, histograms and gauges. Unknown names raise KeyError, in tests and in production."""

    def count(self, name: str, **labels: str) -> None:
        """Increase the counter ``name`` by one."""
        ...

    def observe(self, name: str, seconds: float, **labels: str) -> None:
        """Record a duration in the histogram ``name``."""
        ...

    def gauge(self, name: str, value: float, **labels: str) -> None:
        """Set the gauge ``name``."""
        ...

    def gauges(self, name: str, values: Iterable[tuple[float, Mapping[str, str]]]) -> None:
        """Replace all values of the gauge ``name``, each with its labels: what is not among them is over."""
        ...


class Notify(Protocol):
    """Delivers notifications. Each method raises RefusedError, BusyError, or UnreachableError; the messages contain no
    part of an address except its host."""

    async def post(self, url: str, address: Address, post: Post) -> bytes:
        """Post to ``url``, whose checked address is ``address``. Any 2xx response means that it was delivered.

        The answer is empty unless ``post.reads_answer`` is set.
        """
        ...

    async def mail(
        self,
        address: Address,
        mail: EmailMessage,
        username: str,
        password: str | MailOAuth,
        recipients: Sequence[str] = (),
    ) -> None:
        """Hand a mail over to a mail server. Without ``username``, it does not log in.

        It goes to ``recipients`` or, without any, to those in its header. Raises RecipientsRefusedError if the server
        accepts none of them, and PartlyDeliveredError if it accepts only some.
        """
        ...
