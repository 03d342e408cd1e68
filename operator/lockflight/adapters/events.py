"""Implements the Events port: Kubernetes Events, posted in the background."""

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any

import structlog

from lockflight.adapters.api_client import KubeClient, path_of
from lockflight.api.common import shortened
from lockflight.api.models import AnyObject
from lockflight.api.restored import server_uid
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Clock, Severity

_QUEUED = 10_000
"""A promotion causes about four events, and a thousand promotions can be approved at once."""
_REMEMBERED = 4_096
_ONCE_PER = timedelta(minutes=5)
_MAX_MESSAGE_LENGTH = 1_024
_PAUSE_WHILE_BUSY = timedelta(seconds=1)
_COMPONENT = "lockflight"
_log = structlog.get_logger(__name__)


class EventPoster:
    """Posts events inside its context. At the end, queued events get a few more seconds."""

    def __init__(
        self,
        client: KubeClient,
        clock: Clock,
        instance: str,
        *,
        drain_seconds: float = 3.0,
        busy: Callable[[], bool],
    ) -> None:
        """``instance``: the reporting instance. Identical events for the same object are posted at most once per
        five minutes. While the operator is ``busy``, one event is posted per second, unless a warning is queued."""
        self._client = client
        self._clock = clock
        self._instance = instance
        self._drain_seconds = drain_seconds
        self._queue: asyncio.Queue[tuple[str, Mapping[str, Any]]] = asyncio.Queue(_QUEUED)
        self._told: OrderedDict[tuple[str, str, str], datetime] = OrderedDict()
        self._task: asyncio.Task[None] | None = None
        self._full = False
        self._busy = busy
        self._queued_warnings = 0

    async def __aenter__(self) -> EventPoster:
        """Start posting."""
        self._task = asyncio.create_task(self._post(), name="events")
        return self

    async def __aexit__(self, *_: object) -> None:
        """Post queued events as far as time allows, and stop."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._queue.join(), self._drain_seconds)
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait({self._task})

    def emit(self, obj: AnyObject, severity: Severity, reason: str, message: str) -> None:
        """Queue an event about ``obj``. If the queue is full, the event is dropped, which is logged once."""
        now = self._clock.now()
        if self._was_just_posted((obj.metadata.uid, reason, message), now):
            return
        try:
            self._queue.put_nowait((obj.metadata.namespace, self._event(obj, severity, reason, message, now)))
        except asyncio.QueueFull:
            if not self._full:
                _log.warning("events are dropped: the queue is full", reason=reason, object=obj.metadata.name)
            self._full = True
        else:
            self._queued_warnings += severity is Severity.WARNING

    def _was_just_posted(self, news: tuple[str, str, str], now: datetime) -> bool:
        last_posted = self._told.get(news)
        if last_posted is not None and now - last_posted < _ONCE_PER:
            return True
        self._told[news] = now
        self._told.move_to_end(news)
        if len(self._told) > _REMEMBERED:
            self._told.popitem(last=False)
        return False

    def _event(self, obj: AnyObject, severity: Severity, reason: str, message: str, now: datetime) -> Mapping[str, Any]:
        involved_object = {
            "apiVersion": obj.api_version,
            "kind": obj.kind,
            "namespace": obj.metadata.namespace,
            "name": obj.metadata.name,
            "uid": server_uid(obj.metadata),
        }
        text = shortened(message, _MAX_MESSAGE_LENGTH)
        timestamp = now.strftime("%Y-%m-%dT%H:%M:%SZ")
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"generateName": f"{obj.metadata.name[:200]}.", "namespace": obj.metadata.namespace},
            "involvedObject": involved_object,
            "type": severity.value,
            "reason": reason,
            "message": text,
            "source": {"component": _COMPONENT},
            "reportingComponent": _COMPONENT,
            "reportingInstance": self._instance[:128],
            "firstTimestamp": timestamp,
            "lastTimestamp": timestamp,
            "count": 1,
        }

    async def _post(self) -> None:
        while True:
            namespace, event = await self._queue.get()
            try:
                path = path_of("api", "v1", "namespaces", namespace, "events")
                await self._client.write("POST", path, event)
            except PortError as error:
                _log.warning("event not posted", reason=event["reason"], problem=str(error))
            finally:
                self._queue.task_done()
                self._full = self._full and not self._queue.empty()
                self._queued_warnings -= event["type"] == Severity.WARNING.value
            if self._busy() and not self._queued_warnings:
                await self._clock.sleep(_PAUSE_WHILE_BUSY)
