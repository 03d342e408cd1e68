"""For auditors: all changes of a period, with the proof that the list is complete, and who approved each one."""

from datetime import UTC, date, datetime, time, timedelta

from aiohttp import web

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Tier
from lockflight.insight.audit import records_of_change, rule_version, rules_on
from lockflight.insight.documents.model import document
from lockflight.insight.documents.overview import rules_section, shared_records
from lockflight.insight.population import HEADERS, people_in, recorded_changes
from lockflight.insight.views import audit as view
from lockflight.policy.calendar.times import read_day
from lockflight.web import trail
from lockflight.web.visit import Visit

_USUAL = timedelta(days=30)


async def show(visit: Visit) -> web.Response:
    """``/audit``: changes from ``from`` to ``to``, both included, in UTC; filters ``tier`` and ``stack``."""
    query, today = visit.request.query, visit.now.astimezone(UTC).date()
    first, last_day = _date(query.get("from"), today - _USUAL), _date(query.get("to"), today)
    tier = query.get("tier") if query.get("tier") in list(Tier) else None
    if last_day < first:
        raise web.HTTPBadRequest(text=f"{last_day} is before {first}: swap the dates.")
    begin, end = _midnight(first), _midnight(last_day + timedelta(days=1))
    all_chains = await trail.chains(visit)
    # A stack without any record is checked, too: something may run there that was never recorded.
    stacks = [stack for stack in sorted({*all_chains, *await visit.stacks()}) if stack != visit.site.root]
    selected = [stack for stack in stacks if stack in query.getall("stack", [])] or stacks
    period = await trail.read_period(visit, all_chains, selected, begin, end)
    rows = recorded_changes(period.records, begin, end, tier)
    changed_rules = rules_section(period.records, shared_records(all_chains, visit.site.root, begin), begin, end)
    return visit.page(
        "audit.html",
        title="Audit",
        first=first,
        last=last_day,
        tier=tier,
        tiers=[each.value for each in Tier],
        stacks=stacks,
        chosen=selected if len(selected) < len(stacks) else [],
        headers=view.POPULATION_HEADERS,
        rows=[(row, view.population_row(row)) for row in rows],
        statement=view.statement(rows, period, begin, end, tier),
        findings=period.findings,
        rules=document("Audit", "", changed_rules),
        command=f"lockflight audit population --from {first} --to {last_day}" + (f" --tier {tier}" if tier else ""),
    )


async def change(visit: Visit) -> web.Response:
    """``/audit/changes/{stack}/{name}``: who approved a change, on which evidence, and how it ended."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    all_chains = await trail.chains(visit)
    # A bulk change is in the operator's namespace, but its promotions are in the stacks.
    chains = all_chains.values() if stack == visit.site.root else [all_chains.get(stack, [])]
    records = records_of_change((r for chain in chains for r in chain), stack, name)
    if not records:
        raise web.HTTPNotFound(text=f"The audit trail in the cluster says nothing about change {name} in {stack}.")
    return visit.page(
        "audit_change.html",
        title=f"Who approved {name}",
        stack=stack,
        name=name,
        people=list(zip(HEADERS, people_in(records), strict=True)),
        headers=view.RECORD_HEADERS,
        rows=[view.record_row(record, visit.zone) for record in records],
        bases=[(r, list(view.basis(r))) for r in records if r.spec.action is AuditAction.APPLIED],
        command=f"lockflight -n {stack} audit show {name}",
    )


async def rules(visit: Visit) -> web.Response:
    """``/audit/rules/{stack}/{name}``: the rules of an environment at the end of the day ``on``, in UTC."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    day = _date(visit.request.query.get("on"), visit.now.astimezone(UTC).date())
    all_chains = await trail.chains(visit)
    namespaces = dict.fromkeys((stack, visit.site.root))
    missing = view.left({namespace: all_chains.get(namespace, []) for namespace in namespaces})
    records, end = (
        [r for namespace in namespaces for r in all_chains.get(namespace, [])],
        _midnight(day + timedelta(days=1)),
    )
    rule_records = view.rules_for(rules_on(records, end), visit.site.root, stack, name)
    versions = [rule_version(record, records, end) for record in rule_records]
    return visit.page(
        "audit_rules.html",
        title=f"Rules of {name} on {day}",
        stack=stack,
        name=name,
        day=day,
        missing=[finding.message for finding in missing],
        headers=view.RULE_HEADERS,
        rows=[view.rule_row(version, visit.zone) for version in versions],
        edits=[one for one in versions if one.changes],
        command=f"lockflight -n {stack} audit rules --env {name} --on {day}",
    )


def _date(text: str | None, usual: date) -> date:
    try:
        return read_day(text) if text else usual
    except ValueError as problem:
        raise web.HTTPBadRequest(text=f"{text} is not a date: write one such as 2026-12-01.") from problem


def _midnight(day: date) -> datetime:
    return datetime.combine(day, time(0), UTC)
