"""Renders the auditors' pages: all changes of a period, whether that list is complete, and who approved each one."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final
from zoneinfo import ZoneInfo

from aiohttp import web

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import Tier
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.insight.approvals.ratifications import Ratifications
from lockflight.insight.audit import queries as view
from lockflight.insight.audit.events import event, grounds
from lockflight.insight.audit.exceptions import figures
from lockflight.insight.audit.packs import records_of_change
from lockflight.insight.audit.population import (
    HEADERS,
    count_by_kind,
    describe_approval,
    describe_taken_back,
    done_under,
    people_in,
)
from lockflight.insight.audit.pruned import archived_before
from lockflight.insight.audit.record_choice import Choice, about_change, about_rules
from lockflight.insight.audit.rows import basis, describe_outcome, edits_and_ends
from lockflight.insight.audit.rule_versions import rule_version, rules_for, rules_on
from lockflight.insight.changes.record import with_holds
from lockflight.insight.common.document import Table
from lockflight.insight.common.wording import Fact
from lockflight.insight.rules.changed_rules import author_of, changed_rules
from lockflight.operations.audit.pruned import described_change
from lockflight.operations.audit.reports import AuditReport, quarter_period
from lockflight.operations.audit.trail import Trail, read_trail
from lockflight.policy.audit.events import Decided, name_in
from lockflight.policy.audit.retention.descriptions import Description
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.statements import by_label
from lockflight.web import trail
from lockflight.web.visit import Visit

PAGE_SIZE: Final = 20
_UTC: Final = ZoneInfo("UTC")
"""Records, periods, and downloads are in UTC, so these pages are, too."""
_QUARTERS: Final = 5


@dataclass(frozen=True, slots=True)
class _Page:
    """A part of a list, newest first."""

    entries: Sequence[Any]
    number: int
    total: int

    @property
    def first(self) -> int:
        """The position of its first entry, from 1."""
        return (self.number - 1) * PAGE_SIZE + 1

    @property
    def last(self) -> int:
        """The position of its last entry."""
        return self.first + len(self.entries) - 1


def _page(visit: Visit, oldest_first: Sequence[Any]) -> _Page:
    """Return the part of the list that ``page`` in the address asks for, or the nearest one."""
    asked, pages = visit.request.query.get("page", "")[:9], max(1, -(-len(oldest_first) // PAGE_SIZE))
    number = min(max(int(asked), 1), pages) if asked.isdecimal() else 1
    return _Page(oldest_first[::-1][(number - 1) * PAGE_SIZE : number * PAGE_SIZE], number, len(oldest_first))


async def show(visit: Visit) -> web.Response:
    """``/audit``: the changes that ``trail.read_query`` selects; by default, this quarter's in production.

    ``list`` shows all exceptions of one kind instead, or with ``rules`` all changed rules.
    """
    await _enter(visit)
    quarters, root = _quarters(visit.now), visit.site.root
    begin, end = quarter_period(quarters[0], visit.now, _UTC)
    days = {"from": str(begin.date()), "to": str(end.date() - timedelta(days=1))}
    query = trail.read_query(visit, {"quarter": quarters[0], "tier": Tier.PRODUCTION.value, **days})
    # A stack without any record is checked, too: something may run there that was never recorded.
    known = set(await visit.stacks())
    if query.scope.stacks:
        known |= await visit.person.recorded_stacks(root, besides=known) - {root}
    if unknown := sorted(set(query.scope.stacks) - known - {root}):
        raise web.HTTPNotFound(text=f"There is no stack {', '.join(unknown)}. There are: {', '.join(sorted(known))}.")
    scope = replace(query.scope, stacks=tuple(sorted(known.intersection(query.scope.stacks))))
    query = replace(query, scope=scope)
    report, read_at = await trail.read_report(visit, scope, sorted(known))
    contents = await visit.site.workers.trail(partial(_contents, visit, report))
    stacks = sorted({*(each.stack for each in report.period.checked), *known} - {root})
    return visit.page(
        "audit.html",
        title="Audit",
        query=query,
        read_at=read_at,
        quarters=quarters,
        tiers=[tier.value for tier in reversed(Tier)],
        stacks=stacks,
        same=partial(_link, visit, query),
        command=_command(query),
        **contents,
    )


def _contents(visit: Visit, report: AuditReport) -> dict[str, Any]:
    """What the page shows of a report. With thousands of changes, this takes a while."""
    scope, exceptions, asked = report.scope, report.exceptions(), visit.request.query.get("list")
    records = [*report.period.records, *report.shared.records]
    changed = changed_rules((r for r in records if scope.begin <= r.spec.instant < scope.end), records)
    rules = changed.rows if isinstance(changed, Table) else ()
    lists: dict[str | None, Sequence[Any]] = {"rules": rules, **{kind.key: kind.entries for kind in exceptions}}
    return {
        "report": report,
        "counted": count_by_kind(report.changes),
        "figures": figures(report.changes),
        "exceptions": exceptions,
        "rules": rules,
        "shown": asked if asked in lists else None,
        "page": _page(visit, lists.get(asked, report.changes)),
        "comparison_headers": view.COMPARISON_HEADERS,
        "comparisons": list(view.comparison_rows(report.period)),
        "outcome": describe_outcome,
    }


def _link(visit: Visit, query: trail.Query, *file: str, **changed: str) -> str:
    """The address of the page or of a download, with the same scope except for what is ``changed``."""
    dropped = ("from", "to") if "quarter" in changed else ()
    kept = {name: value for name, value in query.parameters.items() if name not in dropped}
    return visit.link("audit", *file, **(kept | changed))


def _command(query: trail.Query) -> str:
    scope = query.scope
    tier = f" --tier {scope.tier}" if scope.tier else ""
    first, last = query.first_day, query.last_day
    commands = (
        f"lockflight -n {shlex.quote(stack)} audit population --from {first} --to {last}{tier}"
        for stack in scope.stacks
    )
    return "\n".join(commands) or f"lockflight audit population --from {first} --to {last}{tier}"


async def _enter(visit: Visit) -> None:
    """Raises HTTPForbidden if the person may not read the audit trail, and PortError."""
    if not await visit.person.may_list(AUDIT_RECORD.plural, (visit.site.root,)):
        raise web.HTTPForbidden(text=f"This page is for auditors. {trail.FOR_AUDITORS}")
    visit.page_zone = _UTC


def _quarters(now: datetime) -> list[str]:
    """This quarter, and those before it."""
    today = now.astimezone(UTC)
    current = today.year * 4 + (today.month - 1) // 3
    return [f"{index // 4}-Q{index % 4 + 1}" for index in range(current, current - _QUARTERS, -1)]


async def change(visit: Visit) -> web.Response:
    """``/audit/changes/{stack}/{name}``: who approved a change, on which evidence, and how it ended."""
    await _enter(visit)
    stack, name, root = visit.request.match_info["stack"], visit.request.match_info["name"], visit.site.root
    found = await _read(visit, stack, about_change(stack, name, with_outcomes=True))
    # A bulk change is in the operator's namespace, but its promotions are in the stacks.
    related = [r for each in (found.chains if stack == root else (stack, root)) for r in found.chains.get(each, [])]

    return visit.page(
        "audit_change.html",
        title=f"Who approved {name}",
        stack=stack,
        name=name,
        outcome=describe_outcome,
        command=f"lockflight -n {stack} audit show {name}",
        **await visit.site.workers.trail(partial(_story, visit, related, found.missing, stack, name)),
    )


async def _read(visit: Visit, stack: str, choice: Choice, subjects: Sequence[str] | None = None) -> Trail:
    return await trail.as_auditor(
        visit, lambda app: read_trail(app, app.root, None, (stack,), choice, subjects=subjects)
    )


def _story(
    visit: Visit, related: Sequence[AuditRecord], missing: Sequence[AuditRecordSpec], stack: str, name: str
) -> dict[str, Any]:
    """What the page shows of one change. Raises HTTPNotFound."""
    records, ratifications = records_of_change(related, stack, name), Ratifications(related)
    if not records:
        advice = f" For earlier records, run: lockflight -n {stack} audit show {name} --archive ARCHIVE"
        problem = f"The audit trail in the cluster says nothing about change {name} in {stack}."
        raise web.HTTPNotFound(text=problem + (advice if archived_before(related, stack) else ""))
    done = done_under((stack, name), related, missing)
    own = [r.spec for r in records if r.spec.subject.kind == "ChangeRequest"]
    uids = dict.fromkeys(spec.subject.uid for spec in own)
    starts = [each for each in done if each.record.spec.action is AuditAction.APPLIED]
    described = described_change(related, stack, name)
    records = tuple(with_holds(described.change, records, related)) if described else records
    names = people_in(records, described.change if described else None)
    people = {header: name_in(records[0], who) for header, who in zip(HEADERS, names, strict=True)}
    rejections = [spec for spec in own if spec.action is AuditAction.REFUSED]
    if starts:
        people["Released by"] = ", ".join(dict.fromkeys(who for each in starts for who in each.started_by))
    return {
        "people": people,
        "ratifications": [*filter(None, map(ratifications.of, uids))],
        "rejecters": [] if done else [describe_approval(Decided.of(r)) for r in rejections],
        "done": done,
        "taken_back": describe_taken_back((each.afterward for each in done), visit.zone, visit.now),
        "recorded": _recorded(visit, described) if described else None,
        "ends": list(edits_and_ends(described.change, [r.spec for r in related], visit.zone)) if described else [],
        "events": [event(record, ratifications) for record in records],
        "starts": [(each, grounds(each), list(basis(each.record, ratifications))) for each in starts],
    }


def _recorded(visit: Visit, described: Description) -> dict[str, Any]:
    """The change itself, as its last record has it. The object may have been deleted."""
    account = account_of(described.change, visit.zone, release=described.release)
    statements = by_label((*account.summary, *account.details))
    return {
        "title": described.change.spec.title,
        "facts": [Fact(each.label, each.text, each.more, each.url) for each in statements],
        "plans": described.change.status.plans,
        "record": described.record,
        "omitted": described.omitted,
    }


async def rules(visit: Visit) -> web.Response:
    """``/audit/rules/{stack}/{name}``: the rules of an environment at the end of the day ``on``, in UTC."""
    await _enter(visit)
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    day = trail.read_date(visit.request.query.get("on") or str(visit.now.astimezone(UTC).date()))
    all_chains = (await _read(visit, stack, about_rules, subjects=())).chains
    chains = {namespace: all_chains.get(namespace, []) for namespace in (stack, visit.site.root)}
    records, end = [r for chain in chains.values() for r in chain], trail.midnight(day + timedelta(days=1))
    rule_records = rules_for(rules_on(records, end), visit.site.root, stack, name)
    versions = [rule_version(record, records, end) for record in rule_records]
    return visit.page(
        "audit_rules.html",
        title=f"Rules of {name} on {day}",
        stack=stack,
        name=name,
        day=day,
        missing=[finding.message for finding in view.left(chains)],
        versions=[(version, author_of(version.record)) for version in versions],
        command=f"lockflight -n {stack} audit rules --env {name} --on {day}",
    )
