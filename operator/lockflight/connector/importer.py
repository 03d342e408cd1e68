"""Imports ServiceNow's blackout schedules as FreezeWindows every few minutes, and reports what it could not import.

``freezes.py`` decides which freezes to create and delete; this file reads and writes.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import structlog

from lockflight.api import reasons
from lockflight.api.changesystem import Blackouts, ChangeSystem, SystemType
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.tickets import IMPORTED_LABEL, ConnectorProblem
from lockflight.connector.cluster import Cluster
from lockflight.connector.freezes import Import, is_imminent, plan_import, unread_freezes
from lockflight.connector.problems import bug_in, concerns_all, problem, problem_of
from lockflight.ports.errors import BusyError, NotLeaderError, PortError, RefusedError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import BlackoutList, LoginError, TicketSystem

log = structlog.get_logger()

IMPORT_INTERVAL: Final = timedelta(minutes=5)
AFTER_PROBLEM: Final = timedelta(minutes=1)


class Importer:
    """Imports for one version of a ChangeSystem and its login."""

    def __init__(
        self, cluster: Cluster, clock: Clock, after_error: timedelta, unread_since: datetime | None = None
    ) -> None:
        self._cluster = cluster
        self._clock = clock
        self._after_error = after_error
        self._due_at = clock.now()
        self._has_imported = False
        self.unread_since = unread_since
        """When the freeze for unreadable blackouts starts."""
        self.warning: ConnectorProblem | None = None
        self.gap: ConnectorProblem | None = None
        """Why a blackout may apply without a freeze. It goes into every reading, and so closes gate Ticket."""

    async def run(self, system: ChangeSystem, tickets: TicketSystem) -> None:
        """Import, if that is due."""
        settings, now = system.spec.service_now.blackouts if system.spec.service_now else None, self._clock.now()
        if now < self._due_at or system.spec.type is not SystemType.SERVICE_NOW:
            return
        try:
            problems = await self._carry_out(await self._plan(system, settings, tickets))
            self._has_imported, pause = True, AFTER_PROBLEM if problems else IMPORT_INTERVAL
        except NotLeaderError:
            raise
        except Exception as error:
            cause = problem_of(error).message
            problems, pause = [cause], self._after_error
            log.warning(
                "blackouts cannot be imported", system=system.metadata.name, problem=cause, exc_info=bug_in(error)
            )
            # In an outage, the freezes of the last import stand.
            if settings is not None and not (self._has_imported and concerns_all(error)):
                self.gap = _gap(cause)
        self.warning = problem(reasons.BLACKOUTS_NOT_IMPORTED, "; ".join(problems)) if problems else None
        self._due_at = now + pause

    async def _plan(self, system: ChangeSystem, settings: Blackouts | None, tickets: TicketSystem) -> Import:
        """Return what to create and delete. With the import off, only freezes for unreadable blackouts go."""
        found = await _blackouts(tickets) if settings is not None else None
        selector = f"{IMPORTED_LABEL}={system.metadata.name}"
        listed = await self._cluster.hub.list("FreezeWindow", self._cluster.root, selector)
        existing = [each for each in listed if isinstance(each, FreezeWindow)]
        if settings is None or found is None:
            return Import((), tuple(unread_freezes(system, existing)), ())
        return plan_import(system, settings, found, existing, self._clock.now(), self.unread_since)

    async def _carry_out(self, plan: Import) -> list[str]:
        """Create and delete the freezes, and return the problems. None is deleted if a new one is missing."""
        self.unread_since = plan.unread_since
        missing = [(manifest, cause) for manifest in plan.create if (cause := await self._create(manifest))]
        now = self._clock.now()
        self.gap = next((_gap(cause) for manifest, cause in missing if is_imminent(manifest, now)), None)
        if missing:
            return [*plan.problems, *(cause for _, cause in missing)]
        failures = [await self._delete(freeze) for freeze in plan.delete]
        return [*plan.problems, *filter(None, failures)]

    async def _create(self, manifest: Mapping[str, Any]) -> str | None:
        """Create the freeze. Returns why that has failed, or None."""
        self._cluster.fence()
        try:
            await self._cluster.hub.create(manifest)
        except PortError as error:
            return f"the freeze {manifest['metadata']['name']} cannot be created: {error}"
        return None

    async def _delete(self, freeze: FreezeWindow) -> str | None:
        """Delete the freeze. Returns why that has failed, or None."""
        meta = freeze.metadata
        self._cluster.fence()
        try:
            await self._cluster.hub.remove("FreezeWindow", meta.namespace, meta.name, meta.uid)
        except PortError as error:
            return f"the freeze {meta.name} is no longer needed, but cannot be deleted, so lift it: {error}"
        return None


def _gap(cause: str) -> ConnectorProblem:
    message = f"a blackout may apply without its freeze: {cause}. This ends within a minute of the correction"
    return problem(reasons.BLACKOUTS_NOT_IMPORTED, message)


async def _blackouts(tickets: TicketSystem) -> BlackoutList:
    """Read the blackouts. Raises PortError if the whole system cannot be used, which gate Ticket deals with."""
    with suppress(PortError):
        return await tickets.blackouts()
    await tickets.ping()
    try:
        return await tickets.blackouts()
    except NotLeaderError, LoginError, BusyError:
        raise
    except PortError as error:
        advice = ": let the account read that table" if isinstance(error, RefusedError) else ""
        return BlackoutList((), problem_of(error, advice).message)
