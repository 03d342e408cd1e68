"""Servers with Prometheus' HTTP API, which have the metrics of releases."""

from collections.abc import Sequence
from datetime import datetime
from typing import Protocol

from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import RefusedError


class InvalidQueryError(RefusedError):
    """The server cannot parse the query, or its result is not a number."""


class NotedValues(tuple[float, ...]):
    """A complete answer about which the server has remarks, such as that a metric might not be a counter."""

    notes: tuple[str, ...] = ()


def notes_of(values: Sequence[float]) -> tuple[str, ...]:
    """The server's remarks about an answer."""
    return values.notes if isinstance(values, NotedValues) else ()


class MetricsServers(Protocol):
    """Evaluates PromQL."""

    async def query(self, server: MetricsServer, query: str, at: datetime) -> tuple[float, ...]:
        """The value of each series at a time, which may be in the past.

        Raises InvalidQueryError, and another PortError for anything but a complete answer. Messages name the server.
        """
        ...
