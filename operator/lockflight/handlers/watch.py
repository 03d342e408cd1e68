"""Receives the objects of the API server, by watches and by regular comparisons, and puts them into the store."""

import asyncio
import gc
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Protocol

import kopf
import structlog
from pydantic import ValidationError

from lockflight.api.common import API_VERSION, GROUP, VERSION, Meta, abridged
from lockflight.api.kinds import BY_NAME, LIVING
from lockflight.api.models import AnyObject
from lockflight.api.schema import MOST_LEVELS, TOO_DEEP
from lockflight.api.unreadable import advice
from lockflight.handlers.kopf_runtime import log_in
from lockflight.policy.targets.access.guard import namespace_of
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Clock, Metrics
from lockflight.workflow.runtime.keys import NAMESPACE, Key, key_of
from lockflight.workflow.runtime.store import LiveStore, UnreadableStatus, newer


@dataclass(frozen=True, slots=True)
class Watched:
    """A kind with its names in the API. ``group`` is empty for the core group."""

    kind: str
    group: str
    version: str
    plural: str


WATCHED = (
    Watched(NAMESPACE, "", "v1", "namespaces"),
    *(Watched(kind.name, GROUP, VERSION, kind.plural) for kind in LIVING),
)

ADMISSION = (
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
    "mutatingadmissionpolicies",
    "mutatingadmissionpolicybindings",
    "mutatingwebhookconfigurations",
)
"""Admission policies and webhooks. A change triggers a new self-test; they are not stored. Servers that lack some of
these kinds are supported."""


# Puts JSON objects from the API server into the store.


log = structlog.get_logger()

Raw = Mapping[str, Any]

_SHOWN_ERRORS = 5


class Intake:
    """Stores objects as they arrive. An object that cannot be parsed is marked as broken and logged once; others are
    unaffected."""

    def __init__(self, store: LiveStore, report: Callable[[AnyObject, str], None]) -> None:
        """``report`` is called with each object that cannot be parsed, reduced to its identity, and the reason."""
        self._store = store
        self._report = report
        self._others: dict[Key, str] = {}
        """The resourceVersions of namespaces and broken objects, which the store does not keep."""

    def version(self, key: Key) -> str | None:
        """The latest known resourceVersion; None if the object is unknown."""
        obj = self._store.find(key) if key.kind in BY_NAME else None
        return obj.metadata.resource_version if obj is not None else self._others.get(key)

    def versions(self, kind: str) -> dict[Key, str]:
        """The resourceVersions of all known objects of a kind, including broken ones."""
        result = {key: version for key, version in self._others.items() if key.kind == kind}
        if kind in BY_NAME:
            result |= {key_of(obj): obj.metadata.resource_version for obj in self._store.list(BY_NAME[kind].model)}
        return result

    def on_update(self, kind: str, raw: Raw) -> None:
        """Store an object in its current or an older state."""
        metadata = raw["metadata"]
        key = key_of_raw(kind, metadata)
        version = str(metadata.get("resourceVersion", ""))
        stored_version = self.version(key)
        if stored_version is not None and not newer(version, stored_version):
            return
        if raw.get(TOO_DEEP):
            self._broken(key, raw, f"it is nested deeper than {MOST_LEVELS} levels")
            return
        if kind == NAMESPACE:
            self._others[key] = version
            self._store.put_namespace(namespace_of(metadata))
            return
        try:
            # Items in a list have no kind and apiVersion of their own.
            obj = BY_NAME[kind].model.model_validate({"apiVersion": API_VERSION, "kind": kind, **raw})
        except ValidationError as error:
            self._broken(key, raw, explain(error), error)
            return
        self._others.pop(key, None)
        self._store.put(obj)

    def _broken(self, key: Key, raw: Raw, problem: str, error: ValidationError | None = None) -> None:
        metadata = raw["metadata"]
        version = self._others[key] = str(metadata.get("resourceVersion", ""))
        status = None
        if key.kind in BY_NAME:
            problem += f"; {advice(key.kind, key.namespace, key.name, error, 'the operator')}"
            conditions = None if error is None else (raw.get("status") or {}).get("conditions") or ()
            status = UnreadableStatus(version, metadata.get("generation", 0), conditions)
        if self._store.put_broken(key, problem, status):
            log.warning("an object cannot be parsed and is ignored", key=str(key), problem=problem)
            if key.kind in BY_NAME:
                identity = Meta(name=key.name, namespace=key.namespace, uid=str(metadata.get("uid", "")))
                model: Any = BY_NAME[key.kind].model
                self._report(model.model_construct(metadata=identity), problem)

    def on_delete(self, kind: str, raw: Raw) -> None:
        """Remove a deleted object; no effect if a new object with the same name exists."""
        metadata = raw["metadata"]
        key = key_of_raw(kind, metadata)
        version = self.version(key)
        # Deletion and re-creation can be reported in any order. The newer one applies.
        if version is not None and not newer(version, str(metadata.get("resourceVersion", ""))):
            self.forget(key)

    def forget(self, key: Key) -> None:
        """Remove an object that no longer exists."""
        self._others.pop(key, None)
        if key.kind == NAMESPACE:
            self._store.remove_namespace(key.name)
        else:
            self._store.remove(key)


def key_of_raw(kind: str, metadata: Raw) -> Key:
    """The key of an object from its metadata. Namespaces have no namespace."""
    return Key(kind, metadata.get("namespace", ""), metadata["name"])


def explain(problem: ValidationError) -> str:
    """The location and cause of each error, without values, which may be long or confidential."""
    errors = problem.errors(include_url=False, include_input=False, include_context=False)
    lines = [f"{'.'.join(map(str, error['loc']))}: {error['msg']}" for error in errors]
    return abridged(lines, _SHOWN_ERRORS, "; ")


# Lists all objects at startup, and regularly compares the store with the API server.


# How far a watch may lag behind without having missed anything.
_LAG = timedelta(seconds=5)
_RETRY = timedelta(seconds=2)


class Listing(Protocol):
    """Reads all objects of a kind. Raises PortError."""

    def objects(self, kind: Watched) -> AsyncIterator[Mapping[str, Any]]:
        """All objects as JSON."""
        ...

    def metadata(self, kind: Watched) -> AsyncIterator[Mapping[str, Any]]:
        """The metadata of all objects."""
        ...

    async def object(self, kind: Watched, namespace: str, name: str) -> Mapping[str, Any] | None:
        """One object as JSON; None if it does not exist."""
        ...


class Resync:
    """Fills the store at startup and later finds changes that the watches missed."""

    def __init__(self, listing: Listing, intake: Intake, clock: Clock, metrics: Metrics) -> None:
        self._listing = listing
        self._intake = intake
        self._clock = clock
        self._metrics = metrics
        self._current: dict[str, datetime] = {}

    async def fill(self) -> None:
        """Return once all kinds are listed. Repeats until the API server answers and knows all kinds."""
        started = self._clock.now()
        missing = list(WATCHED)
        while True:
            # Garbage collection of the growing store would take two thirds of the time.
            gc.disable()
            try:
                # All at once, so that the API server prepares one page while another is parsed.
                listed = await asyncio.gather(*map(self._filled, missing))
                missing = [kind for kind, is_listed in zip(missing, listed, strict=True) if not is_listed]
                if not missing:
                    # The listed objects stay in memory, so garbage collection does not need to visit them.
                    gc.freeze()
                    break
            finally:
                gc.enable()
            await self._clock.sleep(_RETRY)
        seconds = (self._clock.now() - started).total_seconds()
        log.info("all kinds are listed", seconds=round(seconds, 3))

    def mark_current(self, kind: str) -> None:
        """The watch of a kind reported something, so it works."""
        self._current[kind] = self._clock.now()

    def ages(self) -> Mapping[str, timedelta]:
        """The time since each watch was last known to be current."""
        now = self._clock.now()
        return {kind: now - current_at for kind, current_at in self._current.items()}

    async def compare(self) -> None:
        """Update objects whose changes the watches missed. Such a watch is not considered current."""
        for kind in WATCHED:
            try:
                missed = [key for key in await self._outdated_keys(kind) if await self._refresh(kind, key)]
            except PortError as error:
                log.warning("could not compare the store with the API server", kind=kind.kind, problem=str(error))
                continue
            for key in missed:
                log.warning("the watch missed a change; the store was corrected", key=str(key))
                self._metrics.count("watch_missed_total", kind=kind.kind)
            if not missed:
                self.mark_current(kind.kind)

    async def _filled(self, kind: Watched) -> bool:
        try:
            async for raw in self._listing.objects(kind):
                self._intake.on_update(kind.kind, raw)
        except PortError as error:
            log.warning("could not list; trying again", kind=kind.kind, problem=str(error))
            return False
        self.mark_current(kind.kind)
        return True

    async def _outdated_keys(self, kind: Watched) -> Sequence[Key]:
        """The keys that were outdated in the store and still are after the time a watch may take."""
        before = self._intake.versions(kind.kind)
        listed = {
            key_of_raw(kind.kind, metadata): str(metadata["resourceVersion"])
            async for metadata in self._listing.metadata(kind)
        }
        newer_there = {key: v for key, v in listed.items() if key not in before or newer(v, before[key])}
        gone_there = {key: v for key, v in before.items() if key not in listed}
        if not newer_there and not gone_there:
            return ()
        await self._clock.sleep(_LAG)
        now = self._intake.versions(kind.kind)
        return [
            *(key for key, v in newer_there.items() if key not in now or newer(v, now[key])),
            *(key for key, v in gone_there.items() if now.get(key) == v),
        ]

    async def _refresh(self, kind: Watched, key: Key) -> bool:
        """Read one object into the store. Returns whether that was necessary."""
        raw = await self._listing.object(kind, key.namespace, key.name)
        if raw is not None:
            self._intake.on_update(kind.kind, raw)
            return True
        # Created and deleted during the wait, and both were reported: the watch works.
        needed = self._intake.version(key) is not None
        self._intake.forget(key)
        return needed


def registry(
    intake: Intake,
    report: Callable[[str], None],
    admission_changed: Callable[[], None],
    listed_at: dict[str, str] | None,
) -> kopf.OperatorRegistry:
    """One event handler per kind. ``report`` is called with the kind of every event, ``admission_changed`` for every
    policy event. For ``listed_at``, see ``log_in``."""
    handlers = kopf.OperatorRegistry()
    kopf.on.login(registry=handlers, id="login")(partial(log_in, listed_at=listed_at))
    for kind in WATCHED:
        _watch(handlers, kind, intake, report)
    for plural in ADMISSION:
        _watch_admission(handlers, plural, admission_changed)
    return handlers


def _watch(handlers: kopf.OperatorRegistry, kind: Watched, intake: Intake, report: Callable[[str], None]) -> None:
    async def event(event: kopf.RawEvent, **_: object) -> None:
        report(kind.kind)
        if event["type"] == "DELETED":
            intake.on_delete(kind.kind, event["object"])
        else:
            intake.on_update(kind.kind, event["object"])

    resource = (kind.group, kind.version, kind.plural) if kind.group else (kind.version, kind.plural)
    kopf.on.event(*resource, registry=handlers, id=kind.plural)(event)


def _watch_admission(handlers: kopf.OperatorRegistry, plural: str, changed: Callable[[], None]) -> None:
    async def event(**_: object) -> None:
        changed()

    kopf.on.event("admissionregistration.k8s.io", "v1", plural, registry=handlers, id=plural)(event)
