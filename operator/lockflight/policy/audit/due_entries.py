"""Builds the audit entries that an object's state calls for, such as one for each approval in a change's status.

The operator seals those that the trail does not have yet. An entry is identified by its subject, action, and ``key``,
so building it again adds no second record. ``events.py`` has the types of their facts.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.analysis import Analysis, AnalysisState, WatchStatus
from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.authorization import Authorization
from lockflight.api.change_records import Review, Submission
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Decision, find
from lockflight.api.deployer import ToolStatus
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import approval_numbers
from lockflight.api.models import Living, Rule
from lockflight.api.promotion import Attestation, Phase, Promotion, VerificationStatus
from lockflight.api.reasons import APPROVED, HELD, READY, SUCCEEDED
from lockflight.api.release import Release
from lockflight.api.tickets import TicketApproval, TicketRecord, TicketStage
from lockflight.policy.approvals.counted import counted_approvals
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import (
    Applied,
    Began,
    ChangeEnded,
    ChangeFacts,
    Check,
    Component,
    Course,
    Decided,
    Event,
    Finished,
    ListEntry,
    Measured,
    Prepared,
    PromotionEvent,
    RecordedDebt,
    RecordedDecision,
    RecordedOrigin,
    RecordedPlan,
    RecordedVerdict,
    RolledBack,
    Started,
    Ticket,
    TicketState,
    TicketUpdated,
    TookEffect,
    Tool,
    Verified,
)
from lockflight.policy.audit.facts import Facts
from lockflight.policy.audit.rule_edits import rules_in_force
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.tickets import current_ticket
from lockflight.policy.changes.unauthorized import change_application
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.progress import clusters_with_release, has_left_changes
from lockflight.policy.promotions.status_text import describe_analysis, is_in_stack
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.supply_chain.artifacts.listing import artifacts_of_start
from lockflight.policy.supply_chain.custody import custody_facts
from lockflight.policy.supply_chain.reviews.judgment import recorded_reviews
from lockflight.policy.supply_chain.scans.judgment import relied_on, started_at

_DECISIONS: Final = {
    ("approvals", "Approved"): AuditAction.APPROVED,
    ("signOffs", "Approved"): AuditAction.SIGNED_OFF,
    ("approvals", "Rejected"): AuditAction.REFUSED,
    ("signOffs", "Rejected"): AuditAction.REFUSED,
    ("approvals", "Withdrawn"): AuditAction.WITHDRAWN,
    ("signOffs", "Withdrawn"): AuditAction.WITHDRAWN,
    ("approvals", "Deferred"): AuditAction.DEFERRED,
    ("signOffs", "Deferred"): AuditAction.DEFERRED,
}

_CARRIED_OUT: Final = (ChangePhase.IMPLEMENT, ChangePhase.REVIEW, ChangePhase.CLOSED)


def audit_subject(obj: Living) -> AuditSubject:
    """The object as an audit record refers to it."""
    meta = obj.metadata
    return AuditSubject(kind=obj.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid)


def applied_entry(gate_input: PartialInput, rules: Iterable[Living], removes: Sequence[str]) -> AuditEntry:
    """The audit entry before a promotion's first Helm action, with its plan, verdicts, and rules."""
    promotion, release, change = gate_input.request.actual_promotion, gate_input.release, gate_input.change
    status, stack = promotion.status, promotion.metadata.namespace
    scans = relied_on(gate_input, began) if (began := started_at(promotion)) else None
    is_under_change = change is not None and status.change == change_name_in_stack(change, stack)
    start = Applied(
        tier=gate_input.environment.spec.tier if gate_input.environment else None,
        bought=status.bought,
        scans=scans,
        covers=status.covers,
        plan=RecordedPlan.like(status.plan) if status.plan else None,
        components=Component.like_each(status.components),
        removes=tuple(removes),
        handed_over_at=_handover_times(gate_input),
        verdicts=_verdicts(promotion),
        unlisted=status.unlisted,
        authorization=status.authorization,
        route=status.route,
        artifacts=tuple(artifacts_of_start(gate_input)),
        change=_change_facts(_without_other_stacks(change, stack)) if change and is_under_change else None,
        rules=rules_in_force(rules),
        holder=status.execution.holder if status.execution else None,
        fencing=status.execution.fencing if status.execution else None,
    )
    if release is not None:
        start |= _release_facts(release, gate_input) | custody_facts(release, gate_input)
    # In an environment with several clusters, there is one record for each.
    others = clusters_with_release(status.waves)
    key = f"clusters/{cluster_of(status.plan.namespace)}" if others and status.plan else ""
    return _of_promotion(AuditAction.APPLIED, promotion, start, key)


def _handover_times(s: PartialInput) -> dict[str, str]:
    """Return when each Helm release that a deployment takes back was handed over. That record may be archived."""
    status = s.request.status
    handovers = s.environment.handovers_in(status.plan.namespace) if s.environment and status.plan else ()
    times = {kept.helm_release: each.removed_at.isoformat() for each in handovers for kept in each.kept_running or ()}
    return {each.helm_release: times[each.helm_release] for each in status.components if each.helm_release in times}


def prepared_entry(promotion: Promotion, target: str, helm_release: str, tool: ToolStatus) -> AuditEntry:
    """The audit entry before an artifact is pinned that the entry Applied could not name yet."""
    key = f"{cluster_of(target)}/{helm_release}/{tool.artifact}"
    prepared = Prepared(helm_release=helm_release, tool=Tool.like(tool))
    return _of_promotion(AuditAction.PREPARED, promotion, prepared, key)


def _release_facts(release: Release, gate_input: PartialInput) -> Applied:
    spec, source = release.spec, release.spec.source
    origin = RecordedOrigin(
        type=spec.type, train=spec.train, created_at=release.metadata.creation_timestamp
    ).without_empty()
    return Applied(
        application=spec.application,
        version=spec.version,
        origin=origin | RecordedOrigin.like(source.dump({"committed_at"}) if source else {}),
        reversible=not (spec.irreversible() or gate_input.request.status.irreversible),
        may_replace=spec.replace or (),
        evidence=spec.evidence or (),
        attested=release.status.evidence,
        replaced_failures=tuple(replaced_failures(release, gate_input.objects.upstream_promotions)),
        reviews=recorded_reviews(gate_input),
        authors=source.authors if source else (),
        run_started_by=source.started_by if source else None,
    )


def rollback_entry(promotion: Promotion, remediation: str, reason: str) -> AuditEntry:
    """The audit entry before a rollback after a failure."""
    rollback = RolledBack(way=remediation, why=reason, components=Component.like_each(promotion.status.components))
    return _of_promotion(AuditAction.ROLLED_BACK, promotion, rollback)


def promotion_entries(promotion: Promotion) -> Iterator[AuditEntry]:
    """All audit entries that are due for a promotion, except for its Helm actions, in order."""
    status, subject = promotion.status, audit_subject(promotion)
    for index, attestation in enumerate(status.attestations):
        yield _entry_of_person(AuditAction.ATTESTED, subject, "attestations", index, attestation)
    for wave in status.waves:
        if wave.state == "Deployed" and status.plan is not None:
            verified = Verified(
                namespace=address_of(wave.cluster, namespace_in(status.plan.namespace)),
                verification=Check.like_each(wave.verification),
                components=Component.like_each(wave.components),
                canaries=wave.canaries or (),
            )
            yield _of_promotion(AuditAction.VERIFIED, promotion, verified, f"clusters/{wave.cluster}")
    needed_sign_off = any(step.phase is Phase.AWAITING_SIGN_OFF for step in status.history)
    if status.verified_at is not None and (status.verification or needed_sign_off):
        checks, components = map(_result, status.verification), Component.like_each(status.components)
        verified = Verified(verification=Check.like_each(checks), components=components)
        yield _of_promotion(AuditAction.VERIFIED, promotion, verified)
    for index, entry in enumerate(status.sign_offs):
        yield _decision(subject, "signOffs", index, entry)
    if status.phase is not None and status.phase.final:
        yield _finished_entry(promotion, status.phase)


def _finished_entry(promotion: Promotion, phase: Phase) -> AuditEntry:
    status = promotion.status
    succeeded = find(status.conditions, SUCCEEDED)
    end = Finished(
        phase=phase,
        reason=succeeded.reason if succeeded else None,
        message=succeeded.message if succeeded else None,
        components=Component.like_each(status.components),
        clusters={wave.cluster: wave.state for wave in status.waves},
        steps=status.steps,
        canaries=status.canaries or (),
        attestations=status.attestations,
        history=status.history,
        course=_course(promotion),
        left_changes=has_left_changes(promotion) if status.execution else None,
        uncounted_sign_offs=tuple(each.index for each in status.uncounted_sign_offs or ()),
        analyses=() if status.verified_at else tuple(each.analysis for each in status.verification if each.analysis),
        verdicts=() if status.execution else _verdicts(promotion),
    )
    return _of_promotion(AuditAction.FINISHED, promotion, end)


def _course(promotion: Promotion) -> Course:
    status = promotion.status
    of_wave = {"cluster", "state", "plan_digest", "started_at", "deployed_at", "verified_at"}
    course = status.dump({"application", "deployed_at", "verified_at", "finished_at", "left"})
    if status.execution is not None:
        course["execution"] = status.execution.dump({"holder", "fencing", "started_at", "remediation"})
    if (permit := status.authorization) is not None:
        course["authorization"] = permit.dump({"change_type", "incident", "back_out", "undoes_installation"})
    course["waves"] = [wave.dump(of_wave) for wave in status.waves]
    course["verification"] = [check.dump({"name", "state", "no_tests"}) for check in status.verification]
    return Course.like(course).without_empty()


def watch_entry(promotion: Promotion, watch: WatchStatus) -> AuditEntry:
    """The audit entry for the result of a watch period, or for a running one that has been blind for too long."""
    key = f"watch/{'Blind' if watch.state is AnalysisState.RUNNING else watch.state}/{watch.remediation or ''}"
    key += f"/{watch.cluster}" if watch.cluster else ""
    return _of_promotion(AuditAction.MEASURED, promotion, Measured(period="Watch") | watch, key)


def blocked_rollback_entry(promotion: Promotion, rollback: Promotion, phase: Phase, reason: str) -> AuditEntry:
    """The audit entry for the rollback after a failed watch period, if that waits or has ended without starting."""
    meta, state = rollback.metadata, f"has ended as {phase}" if phase.final else "is waiting"
    message = f"promotion {meta.name} {state} ({reason}): lockflight -n {meta.namespace} why {meta.name}"
    result = Measured(
        period="Watch", state=AnalysisState.FAILED, rollback=meta.name, rollback_blocked=reason, message=message
    )
    key = f"watch/Rollback/{'Ended' if phase.final else 'Waiting'}"
    return _of_promotion(AuditAction.MEASURED, promotion, result, key)


def soak_entry(promotion: Promotion, analysis: Analysis) -> AuditEntry:
    """The audit entry for the result of one check of a soak."""
    result = Measured(period="Soak", state=analysis.state, message=describe_analysis(analysis), analyses=(analysis,))
    which = f"{analysis.rule_digest} {analysis.cluster} {analysis.started_at.timestamp()}"
    key = f"soak/{analysis.state}/{sha256(which.encode()).hexdigest()[:16]}"
    return _of_promotion(AuditAction.MEASURED, promotion, result, key)


def abort_entry(promotion: Promotion) -> AuditEntry | None:
    """Return the audit entry that says who aborted a promotion, once it has ended, as an abort can come too late.

    Earlier versions wrote none, so its absence is never reported as a flaw.
    """
    if not promotion.spec.abort or promotion.status.phase is not Phase.ABORTED:
        return None
    spec = promotion.spec
    facts = Event(release=spec.release_ref.name, environment=spec.environment_ref.name, comment=spec.abort_reason)
    return _edit_entry(AuditAction.ABORTED, promotion, "", facts)


def hold_entry(release: Release) -> AuditEntry | None:
    """The audit entry for a hold, or for its end, that the status does not show yet."""
    generation, ready = release.metadata.generation, find(release.status.conditions, READY)
    is_new_without_hold = generation == 1 and release.spec.hold is None
    # A deletion is a new generation, too.
    if is_new_without_hold or generation == release.status.observed_generation or release.metadata.deletion_timestamp:
        return None
    key = f"generation/{generation}"
    if release.spec.hold is not None:
        return _edit_entry(AuditAction.PUT_ON_HOLD, release, key, Event(comment=release.spec.hold.reason))
    return _edit_entry(AuditAction.RESUMED, release, key, Event()) if ready and ready.reason == HELD else None


def _edit_entry(action: AuditAction, obj: Promotion | Release, key: str, facts: Event) -> AuditEntry:
    """An entry for the last edit of a spec. If the stamps allow several people, they are in ``one_of``."""
    meta = obj.metadata
    if meta.last_editor is not None:
        people = [meta.last_editor]
    elif obj.restored is None and meta.generation == 2 and meta.editors:
        people = sorted(meta.editors)
    else:
        # A restore puts releases on hold, too.
        people = [*sorted(meta.editors), *filter(None, [meta.creator]), *(["operator"] if obj.restored else [])]
    if len(people) == 1:
        return _entry(action, obj, facts, key, by=people[0])
    return _entry(action, obj, facts | Event(one_of=tuple(people)), key)


def expected_promotion_entries(promotion: Promotion) -> Iterator[tuple[AuditAction, str]]:
    """Action and key of entries that may be missing for a finished promotion."""
    yield from late_decisions(promotion)
    yield AuditAction.FINISHED, ""


def late_decisions(obj: Promotion | ChangeRequest) -> Iterator[tuple[AuditAction, str]]:
    """Action and key of the decisions that people may have added after the object ended."""
    if isinstance(obj, Promotion):
        for index, entry in enumerate(obj.status.sign_offs):
            if entry.decision != "Approved":
                yield _DECISIONS["signOffs", entry.choice], f"signOffs/{index}"
        return
    seen_in_time = {each.index for each in obj.status.observed}
    for index, approval in enumerate(obj.status.approvals):
        if index not in seen_in_time:
            yield _DECISIONS["approvals", approval.choice], f"approvals/{index}"


def change_entries(change: ChangeRequest) -> Iterator[AuditEntry]:
    """All audit entries that are due for a change: findings, decisions, the start of an activity, and how it ended."""
    status, subject = change.status, audit_subject(change)
    for index, row in enumerate(status.findings):
        place = ListEntry(
            list="findings",
            index=index,
            environment=change.spec.environments[0],
            application=change_application(change),
        )
        facts = (place | row.with_fields(settled=None, settled_at=None)).dump()
        yield AuditEntry(AuditAction.UNAUTHORIZED, subject, key=f"findings/{index}", facts=facts)
    for index, submission in enumerate(status.submissions):
        yield _entry_of_person(AuditAction.SUBMITTED, subject, "submissions", index, submission)
    yield from _ticket_entries(change, ("Opened",))
    tickets = {ticket.key: ticket for ticket in status.tickets}
    for index, entry in enumerate(status.attributed_approvals):
        decision, ticket = _decision(subject, "approvals", index, entry), tickets.get(entry.ticket or "")
        more = Decided(
            relayed_from=_ticket_facts(change, ticket) if ticket is not None else None,
            no_delegation_from=status.approvals[index].on_behalf_of if index in status.void_withdrawals else None,
        )
        yield replace(decision, facts=(decision.says(Decided) | more.without_empty()).dump())
    yield from _ticket_entries(change, ("Approved", "Rejected", "Canceled"))
    if activity_was_started(change):
        start = Started(schedule=change.spec.schedule) | _change_facts(change)
        if status.counted_approvals is not None:
            counted = counted_approvals(change, status.counted_approvals)
            start |= Began(authorization=Authorization(change_type=change.spec.type, approvals=counted))
        yield _entry(AuditAction.STARTED, change, start)
    for index, review in enumerate(status.review):
        yield _entry_of_person(AuditAction.REVIEWED, subject, "review", index, review)
    if status.phase is not None and status.phase.ended:
        approved = find(status.conditions, APPROVED)
        end = ChangeEnded(
            phase=status.phase,
            reason=approved.reason if approved else None,
            message=approved.message if approved else None,
            outcome=status.outcome,
            used_by=status.used_by,
        )
        yield _entry(AuditAction.FINISHED, change, end | _change_facts(change), _end(change))


def expected_change_entries(change: ChangeRequest) -> Iterator[tuple[AuditAction, str]]:
    """Action and key of each of the ``change_entries``."""
    status = change.status
    yield from ((AuditAction.UNAUTHORIZED, f"findings/{index}") for index in range(len(status.findings)))
    yield from ((AuditAction.SUBMITTED, f"submissions/{index}") for index in range(len(status.submissions)))
    for index, entry in enumerate(status.approvals):
        yield _DECISIONS["approvals", entry.choice], f"approvals/{index}"
    for ticket in status.tickets:
        yield from ((AuditAction.TICKET_UPDATED, f"tickets/{ticket.key}/{event}") for event in _ticket_events(ticket))
    if activity_was_started(change):
        yield AuditAction.STARTED, ""
    yield from ((AuditAction.REVIEWED, f"review/{index}") for index in range(len(status.review)))
    if status.has_ended:
        yield AuditAction.FINISHED, _end(change)


def _ticket_events(ticket: TicketRecord) -> Iterator[str]:
    """What has happened to the ticket. Each is recorded once, so readings add nothing to the trail."""
    if ticket.id is not None:
        yield "Opened"
    if ticket.reading is not None and ticket.reading.approval is not TicketApproval.PENDING:
        yield ticket.reading.approval.value
    if ticket.reading is not None and ticket.reading.stage is TicketStage.CANCELED:
        yield "Canceled"


def _ticket_entries(change: ChangeRequest, events: Sequence[str]) -> Iterator[AuditEntry]:
    for ticket in change.status.tickets:
        for event in (each for each in _ticket_events(ticket) if each in events):
            update = TicketUpdated(key=ticket.key, event=event, environments=change.spec.environments)
            key = f"tickets/{ticket.key}/{event}"
            yield _entry(AuditAction.TICKET_UPDATED, change, update | _ticket_facts(change, ticket), key, by=ticket.by)


def _ticket_facts(change: ChangeRequest, ticket: TicketRecord) -> Ticket:
    use = change.status.change_system
    return Ticket(
        key=ticket.key,
        system=ticket.system,
        number=ticket.number or ticket.id,
        url=use.url if use is not None and use.url == ticket.url else None,
        generation=ticket.generation,
        plan_digest=ticket.plan_digest,
        taken_over=ticket.taken_over or None,
        reading=TicketState.like(ticket.reading) if ticket.reading else None,
    ).without_empty()


def activity_was_started(change: ChangeRequest) -> bool:
    """Whether it is an activity that has been carried out, or may be right now."""
    return change.spec.activity is not None and change.status.phase in _CARRIED_OUT


def _end(change: ChangeRequest) -> str:
    """The audit key of the end of a change. An expired change can be edited, and end again."""
    phase = change.status.phase
    return f"{phase.value if phase else ''}/{change.metadata.generation}"


def rule_entries(rule: Living) -> Iterator[AuditEntry]:
    """The audit entries for approvals of a rule object, and for the edit that they have put in force."""
    if not isinstance(rule, Rule):
        return
    subject, approvals, in_force = audit_subject(rule), rule.status.approvals, rule.status.in_force
    for number, entry in zip(approval_numbers(rule.status), approvals, strict=True):
        yield _decision(subject, "approvals", number, entry)
    if in_force is not None and in_force.replaces is not None:
        effect = TookEffect(
            generation=in_force.generation,
            plan_digest=in_force.plan_digest,
            replaces=in_force.replaces,
            approved_by=tuple(entry.by for index, entry in enumerate(approvals) if index in in_force.approvals),
            spec=rule.spec.dump() if isinstance(rule, FreezeWindow) else {},
        )
        yield _entry(AuditAction.TOOK_EFFECT, rule, effect, f"generation/{in_force.generation}")


def _result(row: VerificationStatus) -> dict[str, Any]:
    """A verification result with the digest of its log instead of the log."""
    dumped = row.dump()
    log = dumped.pop("log", "")
    return dumped | ({"logDigest": f"sha256:{sha256(log.encode()).hexdigest()}"} if log else {})


def _decision(subject: AuditSubject, list_name: str, index: int, entry: Decision) -> AuditEntry:
    return _entry_of_person(_DECISIONS[list_name, entry.choice], subject, list_name, index, entry)


def _entry_of_person(
    action: AuditAction,
    subject: AuditSubject,
    list_name: str,
    index: int,
    entry: Attestation | Decision | Submission | Review,
) -> AuditEntry:
    """The audit entry for a person's entry in a list."""
    said = {key: value for key, value in entry.dump().items() if key not in ("by", "groups", "decision")}
    facts = ListEntry(list=list_name, index=index).dump() | said
    return AuditEntry(action, subject, key=f"{list_name}/{index}", by=entry.by, groups=entry.groups, facts=facts)


def _entry(action: AuditAction, obj: Living, facts: Facts, key: str = "", by: str | None = None) -> AuditEntry:
    return AuditEntry(action, audit_subject(obj), key=key, by=by, facts=facts.without_empty().dump())


def _of_promotion(action: AuditAction, promotion: Promotion, event: PromotionEvent, key: str = "") -> AuditEntry:
    """The entry for an event, with what all records of the promotion have."""
    spec, status = promotion.spec, promotion.status
    common = PromotionEvent(
        release=spec.release_ref.name,
        environment=spec.environment_ref.name,
        action=spec.action,
        adoption=status.adoption,
        removal=spec.removal,
        current_values=spec.current_values or None,
        earlier_secrets=spec.earlier_secrets or None,
        follows=spec.follows,
        confirmed=spec.confirmed or None,
        editors=tuple(sorted(promotion.metadata.editors)) if spec.follows or spec.confirmed else (),
        creator=promotion.metadata.creator,
        stated_reason=spec.reason,
        namespace=status.plan.namespace if status.plan else "",
        plan_digest=status.plan.digest if status.plan else None,
        release_digest=status.release_digest,
        change_name=status.change,
    )
    return _entry(action, promotion, common | event, key)


def _verdicts(promotion: Promotion) -> tuple[RecordedVerdict, ...]:
    gates = promotion.status.gates
    return tuple(RecordedVerdict(gate=g.name, outcome=g.outcome, reason=g.reason, message=g.message) for g in gates)


def _change_facts(change: ChangeRequest) -> ChangeFacts:
    meta, spec, status, ticket = change.metadata, change.spec, change.status, current_ticket(change)
    optional = ChangeFacts(
        change_system=status.change_system.name if status.change_system else None,
        ticket=_ticket_facts(change, ticket) if ticket is not None and ticket.id is not None else None,
        covers=status.covers,
    )
    return optional.without_empty() | ChangeFacts(
        name=meta.name,
        uid=meta.uid,
        generation=meta.generation,
        creator=meta.creator,
        editors=tuple(sorted(meta.editors)),
        type=spec.type,
        title=spec.title,
        release=spec.release,
        releases=spec.releases or (),
        activity=spec.activity,
        environments=spec.environments,
        requested_by=spec.requested_by,
        plan_digest=status.plan_digest,
        approvals=RecordedDecision.like_each(status.attributed_approvals),
        observed=status.observed,
        incident=spec.incident,
        debts=RecordedDebt.like_each(status.debts),
    )


def _without_other_stacks(change: ChangeRequest, stack: str) -> ChangeRequest:
    """Drop what a bulk change brings to other stacks, which the trail of this stack must not tell."""
    covers = tuple(each for each in change.status.covers if is_in_stack(each.environment, stack))
    return change.with_fields(status=change.status.with_fields(covers=covers))
