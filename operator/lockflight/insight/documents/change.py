"""The change record: request, decisions, deployments, and outcome."""

from lockflight.api.changerequest import ChangeRequest, Impact
from lockflight.api.environment_rules import TemporaryAccess
from lockflight.api.standardchange import StandardChange
from lockflight.insight.audit import records_of_change
from lockflight.insight.documents.gaps import gaps_of_change
from lockflight.insight.documents.measurements import measurements
from lockflight.insight.documents.model import (
    MEANING,
    Block,
    Document,
    Facts,
    Listed,
    Material,
    Section,
    attestations,
    clean,
    decisions,
    deployments,
    document,
    facts,
    involved,
    not_included,
    section,
    sign_offs,
    table,
    trail,
    verification,
    without_commands,
)
from lockflight.insight.documents.tools import artifacts
from lockflight.insight.views.change import coverage_rows, diff_command
from lockflight.insight.views.drift import running_now
from lockflight.policy.approvals.failures import describe_replacements
from lockflight.policy.changes.removal_words import removal_effects
from lockflight.policy.changes.removals import data_losses
from lockflight.policy.changes.review import stated_security_impact
from lockflight.policy.changes.route_status import route_rows
from lockflight.policy.custody.line import custody_rows
from lockflight.policy.scans.summary import scan_rows
from lockflight.policy.terms.undone_text import undone_rows


def change_record(change: ChangeRequest, m: Material, pattern: StandardChange | None = None) -> Document:
    """The change record of ``change``. ``pattern`` is the StandardChange that it follows."""
    uses = {use.promotion_uid for use in change.status.used_by}
    name = change.metadata.name
    promotions = [
        p
        for p in m.promotions
        if p.metadata.uid in uses or (p.metadata.namespace == change.metadata.namespace and p.status.change == name)
    ]
    records = None if m.records is None else records_of_change(m.records, change.metadata.namespace, name)
    return document(
        f"Change {name}: {change.spec.title}",
        m.subtitle,
        not_included(m, gaps_of_change(m, change, records or ())),
        section("Summary", _summary(change, m), involved(m, [change])),
        section("Request", _request_facts(change, m)),
        section("Impact and risk", _impact(change, pattern), _risk(change), _conflicts(change), _freezes(change)),
        section("Rollback plan", *_way_back(change)),
        section("Approved plan", *_plans(change)),
        section("Decisions", _submissions(change), decisions([change])),
        section(
            "Deployments",
            deployments(m, promotions, "Nothing was deployed under this change."),
            artifacts(promotions),
            _uses(change),
        ),
        section("Verification", verification(promotions), attestations(promotions), sign_offs(promotions)),
        measurements(m, [change.spec.release] if change.spec.release else [], promotions),
        _emergency(change),
        _findings(change),
        section("Review", _review(change)),
        trail(records, m.records),
        zone=m.zone,
    )


def _summary(change: ChangeRequest, m: Material) -> Facts:
    spec, status = change.spec, change.status
    return facts(
        ("Type", f"{spec.type.value}: {MEANING[spec.type]}"),
        ("Phase", status.phase.value if status.phase else "New"),
        ("Action", "Remove: the application is uninstalled" if spec.removes and not spec.removal else None),
        ("Action", "; ".join(removal_effects(spec.release, spec.removal)) if spec.removal else None),
        ("Environments", [m.where(e) for e in spec.environments]),
        ("Release", _brings(change, m)),
        *(
            (f"{fate.release} in {fate.environment}", fate.explain(m.zone))
            for fate in m.fates.of_change(change)
            if fate.is_taken_back
        ),
        # Nobody can approve afterwards what was changed without permission: it is reviewed.
        ("Approvals", status.approvals_summary if spec.unauthorized is None else None),
        ("Open", without_commands(status.waits_for)),
        *data_losses(change),
        *undone_rows(change),
        ("Replaced failures", describe_replacements(change)),
        *scan_rows(change),
        ("Unauthorized", "yes: detected by Lockflight, without an approved change" if spec.unauthorized else None),
        ("Running", running_now(change, m.environments) or None),
        ("On hold", spec.hold.reason if spec.hold else None),
        ("Canceled", spec.cancel.reason if spec.cancel else None),
        ("Generation", change.metadata.generation),
        ("UID", change.metadata.uid),
    )


def _brings(change: ChangeRequest, m: Material) -> str | None:
    if change.spec.releases is not None:
        return ", ".join(f"{row.stack}/{row.name}" for row in change.spec.releases)
    return f"{change.spec.release} ({m.version(change.spec.release)})" if change.spec.release else None


def _request_facts(change: ChangeRequest, m: Material) -> Facts:
    spec, meta = change.spec, change.metadata
    schedule, incident, activity = spec.schedule, spec.incident, spec.activity
    return facts(
        ("Title", spec.title),
        ("Reason", spec.reason),
        ("Expected outcome", spec.expected_outcome),
        ("Requested by (as stated)", spec.requested_by),
        ("Created by (authenticated)", meta.creator),
        ("Edited by (authenticated)", sorted(meta.editors)),
        ("Created", meta.creation_timestamp),
        ("Implementer", spec.implementer),
        ("Scheduled from", schedule.start if schedule else None),
        ("Scheduled until", schedule.end if schedule else None),
        ("Activity", f"{activity.kind.value}, {activity.duration}: {activity.description}" if activity else None),
        ("Standard change", f"follows {spec.standard_change_ref.name}" if spec.standard_change_ref else None),
        *route_rows(change),
        ("Hotfix for", spec.hotfix.defect if spec.hotfix else None),
        (
            "Incident",
            f"{incident.id}, {incident.severity.value}, opened {clean(incident.opened_at)}" if incident else None,
        ),
        ("Freeze exceptions requested", spec.freeze_override.windows if spec.freeze_override else None),
        ("Justification", spec.freeze_override.justification if spec.freeze_override else None),
        (
            "Temporary access",
            [f"{a.level} in {a.environment} for {a.duration}: {_access_names(a)}" for a in spec.access],
        ),
        ("Reverts drift", spec.revert_drift.drift if spec.revert_drift else None),
        ("Accepts drift", [f"{row.environment} {row.drift}" for row in spec.accept_drift]),
        ("Ticket", _ticket(change)),
        ("References", [f"{r.system} {r.id} {r.url or ''}".strip() for r in spec.external_refs]),
        *(coverage_rows(change.status.covers) if change.status.covers else [("Scope", _scope(change, m))]),
        *custody_rows(change),
    )


def _ticket(change: ChangeRequest) -> str | None:
    use = change.status.change_system
    return f"{use.name} {use.ticket or 'none'} {use.url or ''}".strip() if use is not None else None


def _access_names(access: TemporaryAccess) -> str:
    return ", ".join(f"{subject.kind} {subject.name}" for subject in access.subjects)


def _scope(change: ChangeRequest, m: Material) -> list[str]:
    release = next((r for r in m.releases if r.metadata.name == change.spec.release), None)
    return [f"{item.id} {item.title}" for item in release.spec.scope] if release else []


def _impact(change: ChangeRequest, pattern: StandardChange | None) -> Facts | None:
    impact = change.spec.impact or Impact()
    # For a standard change, the board stated it when it approved the pattern.
    security = stated_security_impact(change) or (pattern.spec.security_impact if pattern is not None else None)
    if change.spec.impact is None and security is None:
        return facts(("Impact", "not stated"))
    return facts(
        ("Impact on security", security or "not stated"),
        ("Impact on customers", impact.customers or "not stated"),
        ("Expected downtime", impact.downtime or "not stated"),
        ("Services", impact.services),
    )


def _conflicts(change: ChangeRequest) -> Block | None:
    """Other changes to the same target at the same time."""
    rows = [(c.change, c.environment, c.start, c.end, c.goes_first) for c in change.status.conflicts]
    return table(("Conflicts with", "Environment", "From", "Until", "Goes first"), rows, "") if rows else None


def _freezes(change: ChangeRequest) -> Block | None:
    """Freezes during the schedule."""
    rows = [(f.freeze, f.reason, f.environment, f.start, f.end, f.closes_schedule) for f in change.status.freezes]
    headers = ("Freeze during the schedule", "Reason", "Environment", "From", "Until", "Leaves no time")
    return table(headers, rows, "") if rows else None


def _risk(change: ChangeRequest) -> Facts:
    declared, computed = change.spec.risk, change.status.risk
    stated = declared is not None and declared.impact is not None and declared.likelihood is not None
    return facts(
        ("Risk", computed.effective.value if computed else None),
        ("Computed", computed.computed.value if computed else None),
        ("Computed from", computed.reasons if computed else None),
        ("Declared", f"impact {declared.impact}, likelihood {declared.likelihood}" if declared and stated else None),
        ("Assessment", declared.assessment if declared else None),
    )


def _way_back(change: ChangeRequest) -> tuple[Block, ...]:
    plan = change.spec.rollback_plan
    if plan is None:
        return (facts(("Strategy", "not stated")),)
    return facts(("Strategy", plan.strategy.value), ("Until", plan.until)), Listed(tuple(map(clean, plan.steps)))


def _plans(change: ChangeRequest) -> tuple[Block, ...]:
    rows = [(p.environment, p.digest, p.summary, p.risk.value if p.risk else None) for p in change.status.plans]
    return (
        facts(("Digest of the approved plan", change.status.plan_digest)),
        table(("Environment", "Plan", "Changes", "Risk"), rows, "There is no plan."),
        *_fields(change),
    )


def _fields(change: ChangeRequest) -> tuple[Block, ...]:
    """The modified objects and fields. The last row contains the number of omitted ones."""
    rows: list[tuple[str, str, str | None, str | None, str | None]] = []
    for plan in change.status.plans:
        rows += [
            (plan.environment, row.object, row.field, row.old, row.new if row.how == "Changed" else row.how.lower())
            for row in plan.changes
        ]
        if plan.more_changes or plan.all_changes:
            left_out = f"and {plan.more_changes} more" if plan.more_changes else "long values are cut"
            command = f"to see all: {diff_command(change)}" if plan.all_changes else None
            rows.append((plan.environment, left_out, command, None, None))
    return (table(("Environment", "Object", "Field", "Before", "After"), rows, ""),) if rows else ()


def _submissions(change: ChangeRequest) -> Block | None:
    rows = [("as an answer" if s.answers else "yes", s.role, s.by, s.comment) for s in change.status.submissions]
    return table(("Submitted", "Role", "By", "Comment"), rows, "") if rows else None


def _uses(change: ChangeRequest) -> Block | None:
    rows = [(u.environment, u.at, u.plan_digest, u.freezes, u.finished) for u in change.status.used_by]
    return table(("Used in", "At", "Deployed plan", "Freeze exceptions", "Completed"), rows, "") if rows else None


def _emergency(change: ChangeRequest) -> Section | None:
    rows = [
        (
            f"{d.gate} for {d.release}" if d.release else d.gate,
            d.environment,
            d.upstream,
            d.skipped,
            d.since,
            d.due_by,
            d.settled_by,
            d.settled_at,
        )
        for d in change.status.debts
    ]
    headers = (
        "To be done",
        "Environment",
        "Previous environment",
        "Bypassed",
        "Since",
        "Due",
        "Completed by",
        "Completed",
    )
    return section("Follow-up of the emergency", table(headers, rows, "")) if rows else None


def _findings(change: ChangeRequest) -> Section | None:
    rows = [(f.object, f.what, f.changed_by, f.first_seen, f.settled) for f in change.status.findings]
    headers = ("Object", "Difference", "Changed by", "Detected", "Resolved")
    return section("Unauthorized modifications", table(headers, rows, "")) if rows else None


def _review(change: ChangeRequest) -> Block:
    rows = [(r.role, r.outcome.value, r.by, r.summary, tuple(a.value for a in r.accepts)) for r in change.status.review]
    return table(("Role", "Outcome", "By", "Summary", "Accepted permanently"), rows, "There is no review.")
