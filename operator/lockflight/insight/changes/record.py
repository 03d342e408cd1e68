"""Builds the change record, a document for auditors with one change's request, decisions, deployments, and outcome.

Most of its sentences come from the change's "account" (``policy/changes/account/``). The parameter ``m`` holds the
objects and audit records of the stack.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import tzinfo

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.reasons import STANDARD_PATTERN
from lockflight.api.standardchange import StandardChange
from lockflight.insight.audit.packs import in_order_of_events, records_of_change
from lockflight.insight.audit.population import describe_approval, people
from lockflight.insight.changes.view import diff_command, object_name
from lockflight.insight.common.document import (
    MEANING,
    NOTHING,
    Block,
    Document,
    Facts,
    Listed,
    Material,
    Section,
    Table,
    attestations,
    clean,
    decisions,
    deployments,
    document,
    facts,
    not_included,
    section,
    sign_offs,
    table,
    text,
    trail,
    verification,
    without_columns,
)
from lockflight.insight.common.document_gaps import gaps_of_change
from lockflight.insight.promotions.measurements_section import measurements
from lockflight.insight.targets.artifacts_section import artifacts
from lockflight.insight.targets.drift import running_now
from lockflight.policy.approvals.counted import counted_approvals, describe_count
from lockflight.policy.audit.events import Applied, RecordedDecision
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.course import course_of, holds_of, with_recorded_covers
from lockflight.policy.changes.account.outcome import describe_use
from lockflight.policy.changes.account.statements import Account, Part, Statement, Weight, by_label, moment
from lockflight.policy.history.outcome import Outcome


def change_record(
    change: ChangeRequest, m: Material, pattern: StandardChange | None = None, outcomes: Sequence[Outcome] = ()
) -> Document:
    """The change record of ``change``. ``pattern`` is the StandardChange that it follows.

    Its first page is enough to check the change. The rest has the details, and the digests come last. ``outcomes``
    say what became of its deployments, if the material has no promotions.
    """
    change = with_recorded_covers(change, (each.spec for each in m.records or ()))
    meta, spec = change.metadata, change.spec
    release = next((each for each in m.releases if each.metadata.name == spec.release), None)
    outcomes = outcomes or m.outcomes.of_change(change)
    # A described release has no evidence, so the checklist has to stay as the change has it.
    promotions = None if m.described_release and not release else m.promotions
    release = release or m.described_release
    account = account_of(change, m.zone, release=release, promotions=promotions, outcomes=outcomes, pattern=pattern)
    under_change = {use.promotion_uid for use in change.status.used_by}
    own = [
        each
        for each in m.promotions
        if each.metadata.uid in under_change
        or (each.metadata.namespace, each.status.change) == (meta.namespace, meta.name)
    ]
    on_its_way = under_change | {stage.promotion_uid for stage in account.stages}
    tested = [each for each in m.promotions if each.metadata.uid in on_its_way]
    records = None if m.records is None else records_of_change(m.records, meta.namespace, meta.name)
    record = document(
        f"Change {meta.name}: {spec.title}",
        m.subtitle,
        not_included(m, gaps_of_change(m, change, records or ())),
        section("Summary", _summary(account, m)),
        section("Exceptions", _exceptions(account)),
        section("Who did what", *_course(account, tested, m)),
        section("Request", _request(account)),
        section(
            "Impact and risk",
            _facts(account.of(Part.IMPACT)),
            _facts(account.of(Part.RISK)),
            _conflicts(change),
            _freezes(change),
        ),
        section("Rollback plan", *_way_back(account)),
        section("Approved plan", *_plans(change)),
        section("Decisions", _submissions(change), without_columns(decisions([change], m.zone), "Plan")),
        section("Deployments", deployments(m, own, _no_deployments(change, m)), artifacts(own), _uses(change)),
        section("Gates at the start", _gates(own, records or ())),
        section("Verification", *_verification(account, tested)),
        measurements(m, [spec.release] if spec.release else [], own),
        _emergency(change),
        _findings(change),
        section("Review", _review(change)),
        trail(records and _steps(with_holds(change, records, m.records or ())), m.records),
        section("Digests", _digests(account, m.zone)),
        zone=m.zone,
        present=("Open", "Running", "Refers to", "Verification"),
    )
    return replace(record, opens_with_summary=True)


def with_holds(change: ChangeRequest, own: Sequence[AuditRecord], records: Sequence[AuditRecord]) -> list[AuditRecord]:
    """The ``own`` records of a change, and among ``records`` those of the holds on its release."""
    hashes = {each.hash for each in holds_of(change, (each.spec for each in records))}
    holds = (each for each in records if each.spec.hash in hashes)
    return in_order_of_events((*own, *holds))


def _steps(records: Iterable[AuditRecord]) -> list[AuditRecord]:
    return [each for each in records if each.spec.action is not AuditAction.DESCRIBED]


def _facts(statements: Iterable[Statement]) -> Facts:
    return facts(*((each.label, each.whole) for each in by_label(statements)))


def _summary(account: Account, m: Material) -> Facts:
    change = account.change
    spec, status = change.spec, change.status
    return facts(
        ("Type", f"{spec.type.value}: {MEANING[spec.type]}"),
        ("Phase", status.phase.value if status.phase else "New"),
        *_facts(account.key(Part.REQUEST, Part.CONTENT)).rows,
        ("Risk", account.risk if status.risk else None),
        ("Approved by", describe_approvers(change, m.promotions, m.records or ())),
        *((each.label, each.whole) for each in account.key(Part.OUTCOME)),
        ("Open", status.waits_for),
        ("Running", running_now(change, m.environments) or None),
    )


def describe_approvers(
    change: ChangeRequest, promotions: Iterable[Promotion], records: Sequence[AuditRecord]
) -> str | None:
    """The approvals that counted, and how many were required."""
    if change.spec.unauthorized is not None:
        return None
    if change.spec.standard_change_ref is not None:
        if change.status.phase in (None, ChangePhase.NEW, ChangePhase.ASSESS):
            return "nobody, and it is not shown to fit its pattern"
        uses = {use.promotion_uid for use in change.status.used_by}
        starts = (each for each in Applied.among(records) if each.record.subject.uid in uses)
        verdicts = [each.verdict_of(STANDARD_PATTERN).message for each in starts]
        verdicts += (
            gate.message
            for p in promotions
            if p.metadata.uid in uses
            for gate in p.status.gates
            if gate.name == STANDARD_PATTERN
        )
        return ": ".join(["nobody, because its pattern was approved in advance", *verdicts[:1]])
    status = change.status
    if len(rounds := [*dict.fromkeys(use.approvals for use in status.used_by if use.approvals)]) > 1:
        last = ", ".join(map(describe_approval, RecordedDecision.like_each(counted_approvals(change, rounds[-1]))))
        return f"{last}; an earlier start had other approvals"
    _, approvers, *_ = people(change, promotions, records)
    if approvers == NOTHING:
        has_any = any(each.decision == "Approved" for each in status.approvals)
        approvers = "nobody whose approval still stands" if has_any else "nobody"
    return "; ".join(filter(None, (approvers, describe_count(change))))


def _exceptions(account: Account) -> Block:
    if account.unusual:
        return facts(*((each.label, each.whole) for each in account.unusual))
    if account.change.status.history is None:
        return text("None is known. The version of Lockflight that handled this change kept no history of its release.")
    return text("There are none so far.")


def _gates(promotions: Sequence[Promotion], records: Iterable[AuditRecord]) -> Block | None:
    """Return the table of why each gate was open at each start, from the audit trail, or else from the promotion."""
    verdicts = {
        each.metadata.name: [(gate.name, gate.message) for gate in each.status.gates]
        for each in promotions
        if each.status.execution is not None
    }
    for start in (each for each in Applied.among(records) if each.verdicts):
        verdicts[start.record.subject.name] = [(each.gate, each.message) for each in start.verdicts]
    rows = [(promotion, gate, message) for promotion, said in verdicts.items() for gate, message in said if message]
    return table(("Start of", "Gate", "Why it was open"), rows, "") if rows else None


def _no_deployments(change: ChangeRequest, m: Material) -> str:
    if change.status.used_by:
        return (
            "The Promotion objects are no longer in the cluster. The first page says what they did."
            if m.has_promotions
            else "The first page says what was deployed."
        )
    return "Nothing was deployed under this change."


def _course(account: Account, promotions: Sequence[Promotion], m: Material) -> Iterator[Block]:
    acts = course_of(account, promotions, (record.spec for record in m.records or ()))
    rows = [
        (
            act.seen or "not recorded",
            act.what,
            f"{act.who} ({act.role})" if act.role else act.who,
            ": ".join(filter(None, (act.terms, act.comment))),
            act.describe_ends(m.zone),
        )
        for act in acts
    ]
    yield table(("When", "Step", "Who", "Result or comment", "Since then"), rows, "")
    yield text("A person's step has the time at which Lockflight saw it. After an outage, it has both bounds.")
    if any(act.seen is None for act in acts):
        yield text("A step whose time is not recorded may have come later than its place in this table suggests.")


def _request(account: Account) -> Facts:
    statements = account.of(Part.REQUEST, Part.PEOPLE, Part.TIME, Part.CONTENT)
    return facts(("Title", account.change.spec.title), *_facts(statements).rows)


def _way_back(account: Account) -> tuple[Block, ...]:
    plan = account.change.spec.rollback_plan
    strategy = facts(*((each.label, each.text) for each in account.of(Part.WAY_BACK)))
    return strategy, Listed(tuple(map(clean, plan.steps if plan else ())))


def _plans(change: ChangeRequest) -> tuple[Block, ...]:
    status = change.status
    rows = [(p.environment, p.summary, p.risk.value if p.risk else None) for p in status.plans]
    return (
        facts(("Binding", status.plan_digest and "The change covers exactly these plans.")),
        table(("Environment", "Changes", "Risk"), rows, "There is no plan."),
        *_fields(change),
    )


def _verification(account: Account, promotions: Sequence[Promotion]) -> Iterator[Block]:
    """Yield the tables of verifications, attestations, and sign-offs, and a checklist that also covers deleted ones."""
    entries = (verification(promotions), attestations(promotions), without_columns(sign_offs(promotions), "Plan"))
    yield from (block for block in entries if isinstance(block, Table))
    yield _facts(each for each in account.of(Part.WAY) if each.weight is not Weight.UNUSUAL)


def _digests(account: Account, zone: tzinfo) -> Block:
    change = account.change
    rows = [(f"Release {stage.release}", stage.release_digest) for stage in account.stages]
    rows += [(f"Plan of the change for {plan.environment}", plan.digest) for plan in change.status.plans]
    rows += [
        (f"Plan of the {describe_use(change, use)} on {moment(use.at, zone)}", use.plan_digest)
        for use in change.status.used_by
    ]
    rows.append(("All plans of the change together, to which approvals are bound", change.status.plan_digest))
    return table(("Digest of", "Digest"), dict.fromkeys(row for row in rows if row[1]), "There are none.")


def _conflicts(change: ChangeRequest) -> Block | None:
    """Other changes to the same target at the same time."""
    rows = [(c.change, c.environment, c.start, c.end, c.goes_first) for c in change.status.conflicts]
    return table(("Conflicts with", "Environment", "From", "Until", "Goes first"), rows, "") if rows else None


def _freezes(change: ChangeRequest) -> Block | None:
    """Freezes during the schedule."""
    rows = [(f.freeze, f.reason, f.environment, f.start, f.end, f.closes_schedule) for f in change.status.freezes]
    headers = ("Freeze during the schedule", "Reason", "Environment", "From", "Until", "Leaves no time")
    return table(headers, rows, "") if rows else None


def _fields(change: ChangeRequest) -> tuple[Block, ...]:
    """The modified objects and fields. The last row contains the number of omitted ones."""
    rows: list[tuple[str, str, str | None, str | None, str | None]] = []
    for plan in change.status.plans:
        rows += [
            (
                plan.environment,
                object_name(row),
                row.field,
                row.old,
                row.new if row.how == "Changed" else row.how.lower(),
            )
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
    rows = [(u.environment, u.at, u.freezes, u.finished) for u in change.status.used_by]
    return table(("Used in", "At", "Freeze exceptions", "Completed"), rows, "") if rows else None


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
