"""Reads status, board, and reports as people do, and hands them to the judge in plain values."""

import re
from datetime import timedelta
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.audit.overview import Completeness, audit_overview
from lockflight.insight.audit.population import RecordedChange, recorded_changes
from lockflight.insight.audit.queries import Scope
from lockflight.insight.common.document import Table
from lockflight.insight.promotions import board
from lockflight.insight.supply_chain.deployments import Deployment
from lockflight.insight.supply_chain.report import custody_of
from lockflight.policy.audit.events import Unreadable, read
from lockflight.policy.audit.record_comparison import ActualState, Deployed, compare
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import recent_figures
from tests.simulation.judge import starts, statements
from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.reasons import Reason, closed_in, only_obstacle
from tests.simulation.stage import Manifest, Stage
from tests.trails import verify_records
from tests.workflow.world import ROOT

_YEAR = timedelta(days=365)


def read_status(stage: Stage) -> set[Reason]:
    """Whenever the operator is at rest. Returns each reason that alone stops a promotion, and rightly so."""
    _read_debts(stage)
    _read_targets(stage)
    model, closed_alone = stage.model, set()
    for promotion in model.promotions.values():
        if promotion.environment == PRODUCTION and promotion.phase in ("Waiting", "OnHold", "Rejected"):
            status = stage.status("Promotion", promotion.name)
            closed = {g["name"]: g["message"] for g in status.get("gates", ()) if g["outcome"] in ("Waiting", "Denied")}
            if closed and starts.waits(model, promotion, stage.now()):
                closed_alone |= only_obstacle(status)
            if closed and promotion.phase != "Rejected":
                # A ticket is only read again once nothing else is in the way.
                is_due = Reason("Ticket", "TicketReadingDue") in closed_in(status)
                others = {gate: why for gate, why in closed.items() if not (gate == "Ticket" and is_due)}
                statements.check_waiting(model, promotion, others, stage.now())
    return closed_alone


def _read_debts(stage: Stage) -> None:
    model = stage.model
    if model.debts:
        owed = {each["metadata"]["name"]: each["status"].get("debts", ()) for each in stage.all("ChangeRequest")}
        statements.check_debts(model, {name: [debt["gate"] for debt in debts] for name, debts in owed.items()})


def _read_targets(stage: Stage) -> None:
    model, store = stage.model, stage.world.process.store
    stacks = board.stacks(*(store.list(kind, stage.stack) for kind in (Environment, Release, Promotion)))
    cells = stacks[0].cells() if stacks else {}
    for environment in (PRODUCTION, UAT):
        if not model.executing(environment):
            status = stage.status("Environment", environment)
            shown = {each["namespace"]: each for each in status.get("targets", ())}
            text = cell.text if (cell := cells.get((stage.stack, environment))) else ""
            for place in model.rules.places(environment):
                target = _shown(stage, shown.get(stage.address(place)), text)
                is_unknown = not target and bool(status.get("unknownTargets"))
                drifted = {each["namespace"] for each in status.get("drift", ()) if each["state"] == "Drifted"}
                statements.check_shown(
                    model, place, target, is_unknown=is_unknown, has_drifted=stage.address(place) in drifted
                )


def _shown(stage: Stage, target: Manifest | None, on_board: str) -> statements.Shown | None:
    if target is None:
        return None
    # Where a deployment was left halfway, people are shown the versions of the live objects.
    components = {
        stage.without_stack(each["helmRelease"]): (each.get("liveVersions") or [each["version"]])[-1]
        for each in target.get("components", ())
    }
    return statements.Shown(target["version"], components, on_board)


async def read_reports(stage: Stage) -> None:
    """At the end of a history."""
    model, now, chains = stage.model, stage.now(), stage.records()
    records = [each for each in chains if each.spec.stack == stage.stack]
    objects = await stage.world.objects()
    promotions, changes, releases = (
        [o for o in objects if isinstance(o, kind)] for kind in (Promotion, ChangeRequest, Release)
    )
    unauthorized = [each.metadata.name for each in changes if each.spec.unauthorized]
    unreadable = [event.problem for each in chains if isinstance(event := read(each.spec), Unreadable)]
    model.expect(7, "records", not unreadable, f"the operator has written what cannot be read: {unreadable[:2]}")
    statements.check_trail(model, await _audit_verify(stage, promotions, changes), unauthorized)

    population = recorded_changes(records, now - _YEAR, now + _YEAR, "Production")
    statements.check_population(
        model, [_listed(stage, each) for each in population if each.record.spec.action == "Applied"]
    )

    if model.rules.reviews:
        custody = custody_of(Scope(now - _YEAR, now + _YEAR, "Production"), records, shared=())
        statements.check_custody(model, [_traced(stage, each) for each in custody.deployments])

    overview = audit_overview(records, now - _YEAR, now + _YEAR, Completeness("complete"), ZoneInfo("UTC"))
    exceptions = {
        section.title.removeprefix("Exceptions: "): [
            dict(zip(table.headers, cells, strict=True)) for cells in table.rows
        ]
        for section in overview.sections
        for table in section.blocks
        if section.title.startswith("Exceptions") and isinstance(table, Table)
    }
    statements.check_exceptions(model, exceptions)

    history = DeliveryRecords(each.spec for each in records).history(promotions, releases, changes)
    figures = recent_figures(history, [PRODUCTION], now)[-1].figures
    failures = round((figures.failure_ratio or 0) * figures.deployments)
    statements.check_figures(model, statements.Figures(figures.deployments, failures, figures.recovery_time))


async def _audit_verify(stage: Stage, promotions: list[Promotion], changes: list[ChangeRequest]) -> list[str]:
    rules = stage.model.rules
    places = [*rules.places(PRODUCTION), *(rules.places(UAT) if rules.uat else ())]
    addresses = frozenset(stage.address(place) for place in places if place.cluster not in stage.model.troubles)
    deployed = [
        Deployed(address, revision, revision.created_at or stage.now())
        for address in sorted(addresses)
        for revision in await stage.world.helm.revisions(address, None)
    ]
    chains = {stack: [each for each in stage.records() if each.spec.stack == stack] for stack in (stage.stack, ROOT)}
    own_changes = [each for each in changes if each.metadata.namespace == stage.stack]
    findings = [
        *verify_records(stage.stack, chains[stage.stack]),
        *compare(chains[stage.stack], ActualState(deployed, addresses, promotions, own_changes)),
    ]
    return [finding.message for finding in findings]


def _traced(stage: Stage, deployment: Deployment) -> statements.Traced:
    commits = {stage.git.versions[each.id]: each.review == "Reviewed" for each in deployment.commits}
    return statements.Traced(deployment.first.record.spec.subject.name, deployment.gap, commits)


def _listed(stage: Stage, entry: RecordedChange) -> statements.Listed:
    spec, cells = entry.record.spec, entry.row()
    approvers = [re.match(r"(?:oidc:)?(\S+) \((\w+)", each).groups() for each in entry.approvers]
    text = " ".join(str(cells.get(column) or "") for column in ("environment", "cluster", "what", "outcome"))
    return statements.Listed(spec.subject.name, stage.place(spec.facts["namespace"]), approvers, entry.outcome, text)
