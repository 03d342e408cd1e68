"""Implements the Leadership port with a Lease, which a separate thread renews through its own connection.

This way, a busy event loop or connection pool cannot delay a renewal. Before each action, the caller checks whether
the Lease is still guaranteed to be valid.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Protocol

import structlog

from lockflight.adapters.api_client import AlreadyExistsError, KubeClient, lease_path
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, PortError
from lockflight.ports.operator import CATCHING_UP, Clock, Outage

# Leader election
#
# Only durations on the local monotonic clock count. No election compares the clocks of different machines:
#
# - The leader regards the Lease as valid for its duration, counted from before it sent the last successful renewal.
# - Another candidate takes over after the Lease was unchanged for that duration, counted from after it read it.
#
# The second time is never before the first, so there are never two leaders.


_FORMAT = "%Y-%m-%dT%H:%M:%S.%fZ"
_OUTAGE = "lockflight.dev/outage-since"
_ATTEMPTS = 7
"""Renewals started per lease duration: one every 2 s for the default of 15 s."""
_AT_ONCE = 3
"""Maximum number of concurrent renewals. Each times out after half the lease duration."""
_GIVE_BACK_SECONDS = 5.0
_WRITES = 3
_log = structlog.get_logger(__name__)


class ElectionClock(Clock, Protocol):
    """The clock of the election. Only ``monotonic`` matters; ``now`` is written to the Lease for people to read."""

    def monotonic(self) -> float:
        """Seconds on a clock that is never adjusted."""
        ...


@dataclass(frozen=True, slots=True)
class Term:
    """A term as leader. Immutable, so that any thread can read it."""

    number: int
    """The fencing number, which increases with every new leader."""
    ends: float
    """The time on the monotonic clock until which the Lease is guaranteed to be valid."""


class Election:
    """A candidate for the Lease. Await ``win``, then ``keep``. Any thread can read ``term``, None unless leading."""

    def __init__(
        self, client: KubeClient, clock: ElectionClock, *, namespace: str, name: str, identity: str, duration: timedelta
    ) -> None:
        """``identity`` is unique per process. ``duration`` is how long the Lease is valid without a renewal."""
        self._client = client
        self._clock = clock
        self._path = lease_path(namespace, name)
        self._name = name
        self._namespace = namespace
        self._identity = identity
        self._duration = duration
        self._pause = duration / (_ATTEMPTS + 0.5)
        self._lease: dict[str, Any] = {}
        self._seen: tuple[str, float] = ("", 0.0)
        self._holder = ""
        self._lost = asyncio.Event()
        self._under_way = 0
        self.term: Term | None = None
        self.outage: Outage | None = None

    async def hold_once(self) -> str:
        """Take the Lease or renew it, with one attempt. Returns the identity of its holder. Raises PortError.

        For callers that do this regularly, instead of ``win`` and ``keep``.
        """
        if self.term is not None and self._clock.monotonic() < self.term.ends:
            await self._renew_term()
        else:
            self.term = None
            await self._take()
        return self._identity if self.term is not None else self._holder

    async def win(self) -> None:
        """Return as soon as this process holds the Lease."""
        while True:
            try:
                async with self._renewal_is_in_time():
                    if await self._take():
                        return
            except (PortError, TimeoutError) as error:
                _log.warning("cannot read or write the leader Lease; trying again", problem=str(error) or "no answer")
            await self._clock.sleep(self._pause)

    async def keep(self) -> None:
        """Keep renewing the Lease. Return when it has expired or another process holds it."""
        renewing = asyncio.create_task(self._renew_regularly())
        try:
            await self._lost.wait()
        finally:
            renewing.cancel()
            await asyncio.wait({renewing})

    async def give_back(self) -> None:
        """Release the Lease, so that another process can lead immediately. No effect if somebody else holds it by now,
        such as a newer connection of this process."""
        term, self.term = self.term, None
        try:
            async with asyncio.timeout(_GIVE_BACK_SECONDS):
                for _ in range(_WRITES):
                    lease = await self._client.get(self._path)
                    spec = lease["spec"]
                    newer = term is not None and spec.get("leaseTransitions") != term.number
                    if newer or spec.get("holderIdentity") != self._identity:
                        return
                    lease["spec"] |= {"holderIdentity": "", "renewTime": self._now()}
                    # A renewal that is still in progress may be written between the read and the write.
                    with suppress(ConflictError):
                        await self._client.write("PUT", self._path, lease)
                        return
        except GoneError:
            return
        except (PortError, TimeoutError) as error:
            _log.warning("cannot release the leader Lease; it will expire", problem=str(error))

    async def _take(self) -> bool:
        try:
            lease = await self._client.get(self._path)
        except GoneError:
            # If the Lease was deleted, the new number must be higher than all before, which are stored in executions.
            return await self._create(int(self._clock.now().timestamp()) // 60)
        spec, version = lease["spec"], lease["metadata"]["resourceVersion"]
        self._holder = str(spec.get("holderIdentity") or "")
        now = self._clock.monotonic()
        if version != self._seen[0]:
            self._seen = (version, now)
        # If it contains our own identity, the response to an earlier attempt was lost.
        free = spec.get("holderIdentity") in (None, "", self._identity)
        if not free and now - self._seen[1] < (spec.get("leaseDurationSeconds") or 0):
            return False
        number = int(spec.get("leaseTransitions") or 0) + 1
        if since := _unwatched_since(lease):
            self.outage = Outage(since, self._clock.now())
            annotations = lease["metadata"].get("annotations") or {}
            lease["metadata"]["annotations"] = {**annotations, _OUTAGE: since.strftime(_FORMAT)}
        lease["spec"] = self._spec(number)
        started_at = self._clock.monotonic()
        try:
            self._lease = await self._client.write("PUT", self._path, lease)
        except ConflictError:
            return False
        self._won(number, started_at)
        return True

    async def _create(self, number: int) -> bool:
        body = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": self._name, "namespace": self._namespace},
            "spec": self._spec(number),
        }
        started_at = self._clock.monotonic()
        try:
            self._lease = await self._client.write("POST", lease_path(self._namespace), body)
        except AlreadyExistsError:
            return False
        self._won(number, started_at)
        return True

    def _won(self, number: int, started_at: float) -> None:
        """Start or extend the term. ``started_at`` is from before the write, because others count from after it."""
        ends = started_at + self._duration.total_seconds()
        if self.term is not None:
            ends = max(ends, self.term.ends)
        self.term = Term(number, ends)

    async def _renew_regularly(self) -> None:
        """Start renewals without waiting for earlier ones, so that a dead connection does not cost the Lease."""
        async with asyncio.TaskGroup() as renewals:
            while self.term is not None:
                seconds_left = self.term.ends - self._clock.monotonic()
                if seconds_left <= 0:
                    self._lose("it expired before it could be renewed")
                    return
                await self._clock.sleep(min(self._pause, timedelta(seconds=seconds_left)))
                if self._under_way < _AT_ONCE:
                    self._under_way += 1
                    renewals.create_task(self._renew())

    async def _renew(self) -> None:
        try:
            async with self._renewal_is_in_time():
                await self._renew_term()
        except (PortError, TimeoutError) as error:
            _log.warning("cannot renew the leader Lease; trying again", problem=str(error) or "no answer")
        finally:
            self._under_way -= 1

    async def _renew_term(self) -> None:
        for _ in range(_WRITES):
            if self.term is None or await self._renewed(self.term):
                return

    def _renewal_is_in_time(self) -> asyncio.Timeout:
        return asyncio.timeout(self._duration.total_seconds() / 2)

    async def _renewed(self, term: Term) -> bool:
        """Write a renewal. Returns False if ``_lease`` was outdated; it is then up to date for the next attempt."""
        lease = self._lease | {"spec": self._lease["spec"] | {"renewTime": self._now()}}
        started_at = self._clock.monotonic()
        try:
            written = await self._client.write("PUT", self._path, lease)
        except GoneError:
            return await self._create(term.number)
        except ConflictError:
            self._lease = await self._client.get(self._path)
            spec = self._lease["spec"]
            if (spec.get("holderIdentity"), spec.get("leaseTransitions")) != (self._identity, term.number):
                self._holder = str(spec.get("holderIdentity") or "")
                self._lose(f"{self._holder or 'nobody'} holds it")
            return False
        if self.term is not None:
            self._lease = written
            self._won(term.number, started_at)
        return True

    def _lose(self, reason: str) -> None:
        if self.term is not None:
            _log.error("lost the leader Lease", holder=self._identity, why=reason)
        self.term = None
        self._lost.set()

    def _spec(self, number: int) -> dict[str, Any]:
        return {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": max(1, round(self._duration.total_seconds())),
            "acquireTime": self._now(),
            "renewTime": self._now(),
            "leaseTransitions": number,
        }

    def _now(self) -> str:
        return self._clock.now().astimezone(UTC).strftime(_FORMAT)


def _unwatched_since(lease: dict[str, Any]) -> datetime | None:
    """Return since when no operator has led: the last renewal, or earlier if that leader did not last."""
    acquired, renewed = (_time(lease["spec"].get(name)) for name in ("acquireTime", "renewTime"))
    earlier = _time((lease["metadata"].get("annotations") or {}).get(_OUTAGE))
    return earlier if earlier and acquired and renewed and renewed - acquired < CATCHING_UP else renewed


def _time(text: str | None) -> datetime | None:
    """Parse a time; None if it is invalid, so that nothing in the Lease can keep the operator from leading."""
    try:
        return datetime.fromisoformat(text or "").astimezone(UTC)
    except ValueError, OverflowError:
        return None


class LeaseLeader:
    """Leadership of this process. Run ``lead`` in a task, wait for ``acquired``, call ``fence`` before every action."""

    def __init__(  # noqa: PLR0913
        self,
        client: KubeClient,
        clock: ElectionClock,
        *,
        namespace: str,
        name: str,
        identity: str,
        duration: timedelta = timedelta(seconds=15),
        on_lost: Callable[[], None] = lambda: None,
        connect: Callable[[], Awaitable[KubeClient]] = KubeClient.connect,
    ) -> None:
        """``client`` is used by ``fence``; the thread creates its own with ``connect``.

        ``on_lost`` is called once if the Lease is lost, but not after ``release``.
        """
        self._client = client
        self._clock = clock
        self._path = lease_path(namespace, name)
        self._new_election = partial(Election, namespace=namespace, name=name, identity=identity, duration=duration)
        self._identity = identity
        self._on_lost = on_lost
        self._connect = connect
        self._election: Election | None = None
        self._released = False
        self._thread: _LeaseThread | None = None
        self.acquired = asyncio.Event()

    @property
    def holder(self) -> str:
        """This process's identity."""
        return self._identity

    @property
    def outage(self) -> Outage | None:
        """The time without a leader before this process took the Lease."""
        return self._election.outage if self._election is not None else None

    @property
    def leading(self) -> bool:
        """Whether the Lease is guaranteed to be valid now."""
        return self._number() is not None

    async def lead(self) -> None:
        """Acquire the Lease and keep it. Returns after ``release``, or after ``on_lost`` was called.

        Renewals continue until ``release``, because a process that is shutting down still finishes its work.
        """
        self._thread = thread = _LeaseThread(self._elect, self._won)
        thread.start()
        await thread.ended.wait()
        if not self._released:
            self.acquired.clear()
            self._on_lost()

    async def release(self) -> None:
        """Release the Lease, so that another process can lead immediately. Safe to call without holding it."""
        self._released = True
        self.acquired.clear()
        if self._thread is not None:
            self._thread.stop()
            await self._thread.ended.wait()

    def check(self) -> None:
        """Raise NotLeaderError unless the Lease is guaranteed to be valid. Call it immediately before an action."""
        self._has_valid_term()

    async def fence(self) -> int:
        """The fencing number, after reading the Lease again. Raises NotLeaderError, or PortError if that fails."""
        number = self._has_valid_term()
        try:
            spec = (await self._client.get(self._path))["spec"]
        except GoneError as error:
            msg = "the leader Lease was deleted"
            raise NotLeaderError(msg) from error
        if spec.get("holderIdentity") != self._identity or spec.get("leaseTransitions") != number:
            msg = f"the leader is {spec.get('holderIdentity') or 'nobody'}, not {self._identity}"
            raise NotLeaderError(msg)
        # The Lease may have expired while waiting for the response.
        return self._has_valid_term()

    def _has_valid_term(self) -> int:
        number = self._number()
        if number is None:
            msg = (
                f"{self._identity} is not the leader: it does not hold the leader Lease, or could not renew it in time"
            )
            raise NotLeaderError(msg)
        return number

    def _number(self) -> int | None:
        term = self._election.term if self._election is not None else None
        if self._released or term is None or self._clock.monotonic() >= term.ends:
            return None
        return term.number

    def _won(self) -> None:
        if not self._released:
            _log.info("leading", holder=self._identity, fencing=self._number())
            self.acquired.set()

    async def _elect(self, stop: asyncio.Event, on_won: Callable[[], None]) -> None:
        """Runs in the thread, from the first attempt until the Lease is lost or released."""
        client = await self._connect()
        try:
            election = self._election = self._new_election(client, self._clock)
            stopped = asyncio.create_task(stop.wait())
            leading = asyncio.create_task(_lead(election, on_won))
            await asyncio.wait({stopped, leading}, return_when=asyncio.FIRST_COMPLETED)
            if stopped.done():
                leading.cancel()
                await asyncio.wait({leading})
                await election.give_back()
            else:
                stopped.cancel()
                leading.result()
        finally:
            await client.close()


async def _lead(election: Election, on_won: Callable[[], None]) -> None:
    await election.win()
    on_won()
    await election.keep()


class _LeaseThread:
    """A thread with its own event loop, and the communication between both loops."""

    def __init__(
        self,
        action: Callable[[asyncio.Event, Callable[[], None]], Coroutine[Any, Any, None]],
        on_won: Callable[[], None],
    ) -> None:
        """``on_won`` is called in the event loop of the caller."""
        self._work = action
        self._won = on_won
        self._outer = asyncio.get_running_loop()
        self._inner = asyncio.new_event_loop()
        self._stop = asyncio.Event()
        self.ended = asyncio.Event()

    def start(self) -> None:
        # A daemon thread, so that a process can end without calling ``release``.
        threading.Thread(target=self._run, name="leader-lease", daemon=True).start()

    def stop(self) -> None:
        with suppress(RuntimeError):  # The thread has already ended.
            self._inner.call_soon_threadsafe(self._stop.set)

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._inner) as runner:
                runner.run(self._work(self._stop, lambda: self._call_in_caller_loop(self._won)))
        except Exception:  # noqa: BLE001 - whatever the cause, the operator has to learn that it is no longer the leader
            _log.exception("renewal of the leader Lease failed")
        finally:
            self._call_in_caller_loop(self.ended.set)

    def _call_in_caller_loop(self, callback: Callable[[], None]) -> None:
        with suppress(RuntimeError):  # The loop is closed because the process is ending.
            self._outer.call_soon_threadsafe(callback)
