"""Builds the report on one environment in a period: its requirements, deployments, changes, and freezes.

The parameter ``m`` holds the objects and audit records of the stack.
"""

from collections.abc import Callable, Sequence
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, find
from lockflight.api.coverage import Coverage
from lockflight.api.environment import Environment, Item, TargetStatus
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Promotion
from lockflight.insight.audit.population import recorded_changes
from lockflight.insight.changes.coverage import covered_table
from lockflight.insight.common.document import (
    MEANING,
    Block,
    Document,
    Facts,
    Material,
    Section,
    attestations,
    began,
    decisions,
    deployments,
    document,
    facts,
    involved,
    not_included,
    section,
    sign_offs,
    table,
    text,
    trail,
    verification,
)
from lockflight.insight.common.document_gaps import NOT_KNOWN, deployment_records_without_promotion, gaps_of_environment
from lockflight.insight.promotions.board import running_version
from lockflight.insight.rules.changed_rules import changed_rules, rules_of_environment
from lockflight.insight.targets.artifacts_section import artifacts
from lockflight.insight.targets.drift import drift_in, drift_lines
from lockflight.policy.audit.events import Event, Unauthorized
from lockflight.policy.changes.revisions import covers_at, covers_on_record
from lockflight.policy.gates.demands import entry_facts, exit_facts
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import ENDS, FinalResult, deliveries
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.promotions.status_text import when_verified
from lockflight.policy.releases.routes.automatic import followed_destination
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline

_CARRIED_OUT: Final = (ChangePhase.IMPLEMENT, ChangePhase.REVIEW, ChangePhase.CLOSED)
_PRESENT: Final = (
    "Changed by hand", "Requirements", "Who has access", "Running releases", "Freezes", "Outcome", "Title", "Phase",
    "Open follow-up", "Review", "Approved by", "Released by", "Reviewed by", "Ratified by", "Effect", "Succeeded",
    "Failed or rolled back", "Ended unfinished", "Refers to",
)  # fmt: skip


def environment_history(environment: Environment, m: Material, start: datetime | None, end: datetime) -> Document:
    """Return the document on what has happened in ``environment`` from ``start`` until just before ``end``.

    A ``start`` of None means from the beginning. The document says what it could not include, so that a missing record
    or promotion is never taken for a time in which nothing happened.
    """
    name = environment.metadata.name

    def inside(when: datetime | None) -> bool:
        return when is not None and (start is None or start <= when) and when < end

    def is_listed(promotion: Promotion) -> bool:
        """One that still waits will belong to the period in which it begins or ends."""
        has_time = bool(began(promotion) or promotion.status.finished_at)
        return inside(_when(promotion)) and (has_time or m.now <= end)

    def covered(change: ChangeRequest) -> Sequence[Coverage]:
        """At its first use, or else at the last decision. Without either, it follows the present."""
        if m.now <= end or any(use.at < end for use in change.status.used_by):
            return covers_on_record(change)
        last = max((each.index for each in change.status.observed if each.at < end), default=None)
        return covers_at(change, last) if last is not None else ()

    promotions = [p for p in m.promotions if p.spec.environment_ref.name == name and is_listed(p)]
    used_changes = {p.status.change for p in promotions}
    changes_here = [c for c in m.changes if name in c.spec.environments]
    # A change belongs to the period if anything has happened to it then, even without a promotion.
    changes = [
        c
        for c in changes_here
        if c.metadata.name in used_changes or any(map(inside, _events(c, m))) or _performed(c, start, end)
    ]
    rules = rules_of_environment(environment, m.records or ())
    in_period = [r for r in m.records or () if inside(r.spec.instant)]
    # None means that the audit trail was not read, which differs from a period without records.
    records = None if m.records is None else [r for r in in_period if _record_is_of(r, name, promotions)]
    rule_records = [r for r in in_period if r.spec.subject.uid in rules]
    of_changes = (r for r in in_period if name in Event.of(r.spec).environments)
    gaps = gaps_of_environment(m, environment, (start, end), promotions, [*(records or ()), *of_changes])
    sealed = _sealed(name, m, promotions, start, end)
    # If promotions of the period were deleted, an empty table must not say that nothing was deployed.
    unknown = NOT_KNOWN if sealed or deployment_records_without_promotion(m, m.releases, name, (start, end)) else None
    return document(
        f"Environment {name}",
        f"{m.subtitle}; {period_text(start, end, m.zone)}",
        not_included(m, gaps),
        section("Changed by hand", *_drift(environment)),
        section("Requirements", _summary(environment, m), *_items(environment)),
        section("Who has access", _access(environment)),
        section("Running releases", _running(environment)),
        _taken_back(name, m, inside),
        section("Figures", _figures(name, m, inside)),
        section(
            "Deployments",
            deployments(m, promotions, unknown or "Nothing was deployed in this period."),
            artifacts(promotions),
        ),
        sealed,
        section(
            "Verification and sign-offs",
            verification(promotions, unknown),
            attestations(promotions),
            sign_offs(promotions, unknown),
        ),
        section(
            "Changes",
            _changes(changes),
            covered_table(changes, m.stack, covered),
            involved(m, changes),
            decisions(changes, m.zone, end),
        ),
        section("Freezes", _freezes(environment, m.freezes)),
        section("Changed rules", changed_rules(rule_records, m.records)) if m.records is not None else None,
        trail(records, m.records),
        zone=m.zone,
        present=_PRESENT,
    )


def period_text(start: datetime | None, end: datetime, zone: tzinfo) -> str:
    """The period of a document."""
    start_text = f"from {start.astimezone(zone):%Y-%m-%d %H:%M %Z}" if start else "from the beginning"
    return f"{start_text} to {end.astimezone(zone):%Y-%m-%d %H:%M %Z}"


def _when(promotion: Promotion) -> datetime | None:
    return began(promotion) or promotion.status.finished_at or promotion.metadata.creation_timestamp


def _events(change: ChangeRequest, m: Material) -> list[datetime]:
    """When something happened to a change. That it was raised counts only while nothing else has happened."""
    status, uid = change.status, change.metadata.uid
    times = [row.at for row in status.observed]
    times += [use.at for use in status.used_by]
    times += [row.first_seen for row in status.findings]
    settled_times = (*(row.settled_at for row in status.findings), *(row.settled_at for row in status.debts))
    times += [settled_at for settled_at in settled_times if settled_at is not None]
    times += [record.spec.instant for record in m.records or () if record.spec.subject.uid == uid]
    return times or [when for when in (change.metadata.creation_timestamp,) if when is not None]


def _performed(change: ChangeRequest, start: datetime | None, end: datetime) -> bool:
    """Whether it is an activity that was carried out in [start, end)."""
    schedule, phase = change.spec.schedule, change.status.phase
    if change.spec.activity is None or schedule is None or phase not in _CARRIED_OUT:
        return False
    return schedule.start < end and (start is None or start < schedule.end)


def _record_is_of(record: AuditRecord, name: str, promotions: Sequence[Promotion]) -> bool:
    subject = record.spec.subject
    return (
        (subject.kind == "Environment" and subject.name == name)
        or Event.of(record.spec).environment == name
        or subject.uid in {p.metadata.uid for p in promotions}
    )


def _summary(environment: Environment, m: Material) -> Facts:
    """The requirements of the environment, including defaults of its tier and its baseline."""
    stack = {
        each.metadata.name: merge_baseline(each, baseline_for_tier(m.baselines, each.spec.tier), tuple(m.environments))
        for each in (*m.environments, environment)
    }
    effective = stack[environment.metadata.name]
    follows_changes = followed_destination(effective.name, stack) is not None
    meanings = {f"{kind} changes": meaning for kind, meaning in MEANING.items()}
    return facts(
        *(
            (each.label, f"{meanings[each.label]}: {each.value}" if each.label in meanings else each.value)
            for each in (*entry_facts(effective), *exit_facts(effective))
        ),
        ("Automatic promotion", "once its change is raised" if follows_changes else bool(effective.spec.auto_promote)),
        ("Weaker than its tier requires", effective.problems),
        ("UID", environment.metadata.uid),
    )


def _items(environment: Environment) -> tuple[Block | None, Block | None]:
    def rows(title: str, items: Sequence[Item]) -> Block | None:
        return table((title, "Responsible"), [(i.name, i.given_by) for i in items], "") if items else None

    return rows("Before a deployment", environment.status.inputs), rows("Afterwards", environment.status.outputs)


def _access(environment: Environment) -> Block | None:
    """Access to the target namespaces, as of the operator's last check."""
    rows = [
        (h.namespace, h.subject, h.level.value, h.via, "not declared" if h.foreign else "declared")
        for h in environment.status.access
    ]
    return table(("Namespace", "Who", "Level", "Granted by", "In the environment"), rows, "") if rows else None


def _running(environment: Environment) -> Block:
    def state(target: TargetStatus) -> str:
        drifted = any(row.namespace == target.namespace for row in drift_in(environment, target.application))
        text = running_version(target) if target.components else target.state
        return f"{text}, changed by hand" if drifted else text

    rows = [
        (t.application, t.version, t.release, t.namespace, state(t), t.deployed_at, verified, t.digest)
        for t in environment.status.targets
        for verified in ["no: adopted" if t.adopted else when_verified(t)]
    ]
    headers = ("Application", "Version", "Release", "Namespace", "State", "Deployed", "Verified", "Digest")
    return table(headers, rows, "Nothing is running.")


def _taken_back(environment: str, m: Material, inside: Callable[[datetime], bool]) -> Section | None:
    """What was rolled back or removed in the period, even if it was deployed before."""
    outcomes = (outcome for outcome in m.outcomes.setbacks_in(m.stack, environment) if inside(outcome.at))
    rows = [
        (m.version(outcome.release), outcome.describe(m.zone), outcome.reason, _name_of_end(outcome))
        for outcome in outcomes
    ]
    headers = ("Release", "What happened", "Reason", "By promotion")
    return section("Rolled back or removed", table(headers, rows, "")) if rows else None


def _name_of_end(outcome: Outcome) -> str | None:
    return outcome.ended_by.metadata.name if outcome.ended_by is not None else None


def _drift(environment: Environment) -> tuple[Block | None, Block | None]:
    """How live objects differ from the running releases now."""
    rows = [
        (environment.describe_target(drift), drift.since, line)
        for drift in drift_in(environment)
        for line in drift_lines(drift)
    ]
    # Only this condition covers pods and the objects of hooks.
    live = find(environment.status.conditions, reasons.LIVE_OBJECTS_MATCH)
    return (
        table(("Application", "Since", "Difference"), rows, "") if rows else None,
        text(f"Live objects differ: {live.message}") if live is not None and live.status == "False" else None,
    )


def _figures(name: str, m: Material, inside: Callable[[datetime | None], bool]) -> Facts:
    own_records = [each.spec for each in m.records or () if each.spec.stack == m.stack]
    history = DeliveryRecords(own_records).history(m.promotions, m.releases, m.changes, [name])
    started = [each for each in history.started_in([name]) if inside(each.started_at)]
    actions = [Action.ROLLBACK if each.rolls_back else each.action for each in started if not each.hands_over]
    deployed = [each for each in deliveries(history, [name]) if inside(each.started_at)]
    others = (each.deployment.phase for each in deployed if not each.failed)
    ends = [ENDS[phase] for phase in others if phase and phase.final]
    return facts(
        ("Deployments started", len(deployed)),
        ("Succeeded", ends.count(FinalResult.SUCCESS)),
        ("Failed or rolled back", sum(each.failed for each in deployed)),
        ("Ended unfinished", len(ends) - ends.count(FinalResult.SUCCESS) or None),
        ("Adoptions started", sum(each.is_adoption for each in started) or None),
        ("Rollbacks started", actions.count(Action.ROLLBACK) or None),
        ("Removals started", actions.count(Action.REMOVE) or None),
        ("Handovers started", len(started) - len(actions) or None),
        *((f"Under {kind.value} changes", sum(each.change_type is kind for each in started)) for kind in ChangeType),
        ("Ended before they started", sum(place == name and inside(at) for place, at in history.never_started)),
        ("Unauthorized changes found", len(_unauthorized(name, m.changes, own_records, inside))),
    )


def _unauthorized(
    name: str,
    changes: Sequence[ChangeRequest],
    records: Sequence[AuditRecordSpec],
    inside: Callable[[datetime | None], bool],
) -> set[str]:
    """The UIDs of the changes with findings in the period, also of deleted ones."""
    findings = (each for each in map(Unauthorized.at, records) if each and each.environment == name)
    recorded = {each.record.subject.uid for each in findings if inside(each.first_seen or each.record.instant)}
    here = (each for each in changes if name in each.spec.environments)
    return recorded | {
        each.metadata.uid for each in here if any(inside(row.first_seen) for row in each.status.findings)
    }


def _sealed(
    name: str, m: Material, promotions: Sequence[Promotion], start: datetime | None, end: datetime
) -> Section | None:
    """Deployments that are only in the audit trail, because their promotions were deleted."""
    records = [r for r in m.records or () if r.spec.stack == m.stack]
    first_time = start or min((r.spec.instant for r in records), default=end)
    promotion_uids = {p.metadata.uid for p in promotions}
    rows = [
        (
            d.record.spec.subject.name, d.kind.value, d.application, d.what, d.record.spec.instant, d.change,
            d.approvers, d.outcome, d.record.metadata.name,
        )
        for d in recorded_changes(records, first_time, end)
        if d.environment == name
        and d.record.spec.subject.kind == "Promotion"
        and d.record.spec.subject.uid not in promotion_uids
    ]  # fmt: skip
    headers = ("Promotion", "Kind", "Application", "What", "At", "Change", "Approvers", "Outcome", "Record")
    return section("Deployments that are only in the audit trail", table(headers, rows, "")) if rows else None


def _changes(changes: Sequence[ChangeRequest]) -> Block:
    rows = [
        (
            c.metadata.name,
            c.spec.type.value,
            c.spec.title,
            c.spec.release or None,
            c.status.phase.value if c.status.phase else "New",
            c.spec.unauthorized is not None,
            [d.gate for d in c.status.debts if d.settled_by is None],
            [r.outcome.value for r in c.status.review],
        )
        for c in changes
    ]
    headers = ("Change", "Type", "Title", "Release", "Phase", "Unauthorized", "Open follow-up", "Review")
    return table(headers, rows, "There were no changes.")


def _freezes(environment: Environment, freezes: Sequence[FreezeWindow]) -> Block:
    tier, name = environment.spec.tier, environment.metadata.name
    rows = [
        (
            f"{f.metadata.namespace}/{f.metadata.name}",
            f.spec.reason,
            f.spec.start,
            f.spec.end or (f.spec.recurrence.rrule if f.spec.recurrence else "until it is lifted"),
            f.spec.time_zone,
            f.spec.lift.reason if f.spec.lift else None,
        )
        for f in freezes
        if f.spec.train is None
        if (selector := f.spec.environments) is None
        or ((not selector.tiers or tier in selector.tiers) and (not selector.names or name in selector.names))
    ]
    headers = ("Freeze", "Reason", "From", "Until", "Time zone", "Reason for lifting")
    return table(headers, rows, "No freeze applies to it.")
