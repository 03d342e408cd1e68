"""Reconciles a ChangeSystem, such as ServiceNow: whether the connector may use it, and whether the connector is alive.

The operator never calls the connector. It writes a request into the status, and the connector answers there.
"""

from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import Condition, condition, find, merge
from lockflight.api.in_force import as_approved, generation_in_force, has_edit
from lockflight.policy.rules.approved_versions import rule_digest
from lockflight.ports.operator import Severity
from lockflight.workflow.rules.approvals import approvals_needed, freeze_or_calendar_approvals, stays_in_force
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

REQUEST_INTERVAL: Final = timedelta(seconds=60)
"""How often the connector is asked for a sign of life."""
PATIENCE: Final = timedelta(seconds=120)
"""How long it may take to answer."""


async def reconcile(deps: Deps, system: ChangeSystem) -> datetime | None:
    """Reconcile once; returns when to look again. Raises PortError."""
    now, meta, root = deps.clock.now(), system.metadata, deps.options.root_namespace
    status = system.status.with_fields(observed_generation=meta.generation)
    if meta.namespace != root:
        reason, message = reasons.NOT_IN_ROOT_NAMESPACE, f"it has no effect here: create it in namespace {root}"
        ignored = condition(
            reasons.READY, status=False, reason=reason, message=message, generation=meta.generation, now=now
        )
        await write_status(deps, system, status.with_fields(conditions=merge(status.conditions, [ignored])))
        return None
    approvals, approved = await freeze_or_calendar_approvals(deps, system)
    unapproved = next((each for each in approved if each.status != "True"), None)
    generation, needs = meta.generation, approvals_needed(deps, system)
    if unapproved and has_edit(system) and await stays_in_force(deps, system, needs, rule_digest(as_approved(system))):
        # With the edit's generation, a connector of an earlier version would send its login to an unapproved address.
        unapproved, generation = None, generation_in_force(system)
    reason, message = (unapproved.reason, unapproved.message) if unapproved else (reasons.VALID, "it can be used")
    ready = condition(reasons.READY, unapproved is None, reason, message, generation=generation, now=now)
    requested, connected = _request_time(system, now), _connected(system, now)
    conditions = merge(status.conditions, [ready, connected, *approved])
    await write_status(
        deps, system, status.with_fields(conditions=conditions, reading_requested_at=requested, **approvals)
    )
    before = find(system.status.conditions, reasons.CONNECTED)
    if connected.status != "Unknown" and (before is None or before.reason != connected.reason):
        severity = Severity.NORMAL if connected.status == "True" else Severity.WARNING
        deps.events.emit(system, severity, connected.reason, connected.message)
    times = (requested + REQUEST_INTERVAL, requested + PATIENCE)
    return min((time for time in times if time > now), default=now + REQUEST_INTERVAL)


def _is_answered(system: ChangeSystem) -> bool:
    report, requested = system.status.connector, system.status.reading_requested_at
    return report is not None and requested is not None and report.answers == requested


def _request_time(system: ChangeSystem, now: datetime) -> datetime:
    """Return the time of the current request. It stays until answered, so nothing is written in an outage."""
    requested = system.status.reading_requested_at
    if requested is None or requested > now or (_is_answered(system) and now >= requested + REQUEST_INTERVAL):
        return now.replace(microsecond=0)
    return requested


def _connected(system: ChangeSystem, now: datetime) -> Condition:
    meta, report, requested = system.metadata, system.status.connector, system.status.reading_requested_at
    status: bool | None = True
    reason, message = reasons.CONNECTED, f"the connector reads the tickets in {system.spec.url}"
    if report is not None and report.problem is not None:
        status, reason, message = False, report.problem.reason, report.problem.message
    elif requested is not None and not _is_answered(system) and now >= requested + PATIENCE:
        status, reason = False, reasons.CONNECTOR_SILENT
        message = (
            "the connector does not answer: set connector.enabled in the operator's chart, and see kubectl -n "
            f"{meta.namespace} logs deployment/lockflight-connector"
        )
    elif report is None or report.answers is None:
        status, reason, message = None, reasons.CONNECTOR_SILENT, "the connector has not answered yet"
    elif report.warning is not None:
        message += f", but {report.warning.message}"
    return condition(reasons.CONNECTED, status, reason, message, generation=meta.generation, now=now)
