"""Reads the audit trail for the auditors' pages: it parses the period in the address, and builds the checked report."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.insight.audit.queries import Scope
from lockflight.operations.audit.reports import AuditReport, audit_report, quarter_period
from lockflight.operations.common.errors import ForbiddenError, InputError
from lockflight.policy.calendar.times import read_day
from lockflight.ports.errors import RefusedError
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

ALL_TIERS: Final = "all"
FOR_AUDITORS: Final = (
    "The audit trail of all stacks is kept in one place, so being an auditor of one stack is not enough: ask the "
    "platform team for the ClusterRole lockflight-auditor, which people.auditors of the operator's chart grants."
)
_LONG_TRAIL: Final = 10_000
"""So many records take seconds to verify."""
_KEPT_FOR: Final = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Query:
    """The scope that the address of the auditor's page or of one of its downloads asks for."""

    scope: Scope
    quarter: str | None
    """None: it names days."""

    @property
    def first_day(self) -> date:
        """The first day of the period."""
        return self.scope.begin.date()

    @property
    def last_day(self) -> date:
        """The last day of the period."""
        return self.scope.end.date() - timedelta(days=1)

    @property
    def parameters(self) -> dict[str, str | Sequence[str]]:
        """The query of an address for this scope. It leaves nothing to a default, because those differ."""
        period = {"quarter": self.quarter} if self.quarter else {"from": str(self.first_day), "to": str(self.last_day)}
        return {**period, "tier": self.scope.tier or ALL_TIERS, "stack": self.scope.stacks}


def read_query(visit: Visit, defaults: Mapping[str, str]) -> Query:
    """Reads ``from`` and ``to``, both included, or ``quarter``; ``tier``; and ``stack``. Raises HTTPBadRequest.

    Without a default, it is about the last complete quarter, and all tiers.
    """
    query = visit.request.query

    def given(name: str) -> str:
        return query.get(name) or defaults.get(name, "")

    tier = query.get("tier", defaults.get("tier")) or ALL_TIERS
    if tier not in (*Tier, ALL_TIERS):
        raise web.HTTPBadRequest(text=f"{tier} is not a tier: choose one of {', '.join(Tier)}, or {ALL_TIERS}.")
    if not query.get("quarter") and (query.get("from") or query.get("to")):
        quarter, first, last = None, read_date(given("from")), read_date(given("to"))
        if last < first:
            raise web.HTTPBadRequest(text=f"{last} is before {first}: swap the dates.")
        begin, end = midnight(first), midnight(last + timedelta(days=1))
    else:
        try:
            begin, end = quarter_period(given("quarter") or None, visit.now, ZoneInfo("UTC"))
        except InputError as error:
            raise web.HTTPBadRequest(text=f"{error.message}.") from error
        quarter = f"{begin.year}-Q{(begin.month + 2) // 3}"
    return Query(Scope(begin, end, None if tier == ALL_TIERS else tier, named_stacks(visit)), quarter)


def named_stacks(visit: Visit) -> tuple[str, ...]:
    """The stacks in the address."""
    return tuple(name for name in dict.fromkeys(visit.request.query.getall("stack", [])) if name)


def read_date(text: str) -> date:
    """A day in an address. Raises HTTPBadRequest."""
    try:
        return read_day(text)
    except ValueError as error:
        raise web.HTTPBadRequest(
            text=f"{text or 'An empty from or to'} is not a date: write one such as 2026-12-01."
        ) from error


def midnight(day: date) -> datetime:
    """When a day begins in UTC."""
    return datetime.combine(day, time(0), UTC)


async def as_auditor[R](visit: Visit, work: Callable[[PageSession], R]) -> R:
    """Run what reads the audit trail in a thread. Raises PortError, also if the person may not read it."""
    try:
        return await PageSession(visit, None).run(work, visit.site.workers.trail)
    except RefusedError as error:
        if not isinstance(error.__cause__, ForbiddenError):
            raise
        msg = f"{error}. Auditors may. {FOR_AUDITORS}"
        raise RefusedError(msg) from error


async def read_report(visit: Visit, scope: Scope, also: Sequence[str]) -> tuple[AuditReport, datetime | None]:
    """The result of ``audit_report`` and, if it is that of an earlier visit, when it was read. Raises PortError.

    The last report of a long trail is kept for a few minutes, so that its reader can turn its pages. It is only for the
    same person, because rights decide what is compared. ``again`` in the address asks for a new one. The caller has to
    check that the person may still read the audit trail.
    """
    kept, now = visit.site.audit_reports, visit.now.astimezone(UTC)
    key = visit.person.name, tuple(visit.person.groups), scope, tuple(also)
    if key in kept and "again" not in visit.request.query:
        return kept[key].report, kept[key].read_at
    _forget_reports(kept)
    report = await as_auditor(visit, lambda app: audit_report(app, app.root, scope, also=also))
    if sum(each.whole.count for each in report.period.checked) >= _LONG_TRAIL:
        _forget_reports(kept)
        expiry = asyncio.get_running_loop().call_later(_KEPT_FOR.total_seconds(), kept.clear)
        kept[key] = _KeptReport(report, now, expiry)
    return report, None


@dataclass(frozen=True, slots=True)
class _KeptReport:
    report: AuditReport
    read_at: datetime
    expiry: asyncio.TimerHandle


def _forget_reports(kept: dict[object, _KeptReport]) -> None:
    for each in kept.values():
        each.expiry.cancel()
    kept.clear()
