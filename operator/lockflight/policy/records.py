"""The audit entries that are due for an object."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.analysis import Analysis, AnalysisState, WatchStatus
from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.authorization import Authorization
from lockflight.api.change_records import Review, Submission
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Decision, Schema, find
from lockflight.api.deployer import ToolStatus
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import approval_numbers
from lockflight.api.models import Living, Rule
from lockflight.api.promotion import Attestation, Phase, Promotion, VerificationStatus
from lockflight.api.reasons import APPROVED, HELD, READY, SUCCEEDED
from lockflight.api.release import Release
from lockflight.api.tickets import TicketApproval, TicketRecord, TicketStage
from lockflight.policy.approvals.failures import replaced_failures
from lockflight.policy.artifacts.listing import artifacts_of_start
from lockflight.policy.audit.chain import AuditEntry, rules_in_force
from lockflight.policy.audit.deliveries import course_facts, origin_facts
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.counted import counted_approvals
from lockflight.policy.changes.tickets import current_ticket
from lockflight.policy.changes.unauthorized import change_application
from lockflight.policy.custody.facts import custody_facts
from lockflight.policy.scans.judgment import relied_on, started_at
from lockflight.policy.snapshot import PartialInput
from lockflight.policy.source.judgment import recorded_reviews
from lockflight.policy.terms.progress import clusters_with_release, has_left_changes
from lockflight.policy.terms.status_text import describe_analysis, is_in_stack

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


def applied_entry(snapshot: PartialInput, rules: Iterable[Living], removes: Sequence[str]) -> AuditEntry:
    """The audit entry before a promotion's first Helm action, with its plan, verdicts, and rules."""
    promotion, release, change = snapshot.request.actual_promotion, snapshot.release, snapshot.change
    status, stack = promotion.status, promotion.metadata.namespace
    scans = relied_on(snapshot, began) if (began := started_at(promotion)) else None
    facts = _promotion_facts(promotion) | {
        "tier": snapshot.environment.spec.tier.value if snapshot.environment else None,
        **(_release_facts(release, snapshot) | custody_facts(release, snapshot) if release else {}),
        "scans": scans.dump() if scans else None,
        "covers": status.covers.dump() if status.covers else None,
        "plan": status.plan.dump() if status.plan else None,
        "components": _dumped(status.components),
        "removes": list(removes),
        "handedOverAt": _handover_times(snapshot) or None,
        "mayReplace": list(release.spec.replace or ()) if release else None,
        "verdicts": _verdicts(promotion),
        "unlisted": status.unlisted,
        "authorization": status.authorization.dump() if status.authorization else None,
        **({"route": status.route.dump()} if status.route else {}),
        "artifacts": _dumped(artifacts_of_start(snapshot)),
        "change": _change_facts(_without_other_stacks(change, stack))
        if change is not None and status.change == change_name_in_stack(change, stack)
        else None,
        "rules": rules_in_force(rules),
        "holder": status.execution.holder if status.execution else None,
        "fencing": status.execution.fencing if status.execution else None,
    }
    # In an environment with several clusters, there is one record for each.
    others = clusters_with_release(status.waves)
    key = f"clusters/{cluster_of(status.plan.namespace)}" if others and status.plan else ""
    return AuditEntry(AuditAction.APPLIED, audit_subject(promotion), key=key, facts=_without_empty_values(facts))


def _handover_times(s: PartialInput) -> dict[str, str]:
    """For each Helm release that a deployment takes back. The record of the handover may be archived long before."""
    status = s.request.status
    handovers = s.environment.handovers_in(status.plan.namespace) if s.environment and status.plan else ()
    times = {kept.helm_release: each.removed_at.isoformat() for each in handovers for kept in each.kept_running or ()}
    return {each.helm_release: times[each.helm_release] for each in status.components if each.helm_release in times}


def prepared_entry(promotion: Promotion, target: str, helm_release: str, tool: ToolStatus) -> AuditEntry:
    """The audit entry before an artifact is pinned that the entry Applied could not name yet."""
    facts = _promotion_facts(promotion) | {"helmRelease": helm_release, "tool": tool.dump()}
    key = f"{cluster_of(target)}/{helm_release}/{tool.artifact}"
    return AuditEntry(AuditAction.PREPARED, audit_subject(promotion), key=key, facts=_without_empty_values(facts))


def _release_facts(release: Release, snapshot: PartialInput) -> dict[str, Any]:
    return {
        "application": release.spec.application,
        "version": release.spec.version,
        "origin": origin_facts(release),
        "reversible": not (release.spec.irreversible() or snapshot.request.status.irreversible),
        "evidence": _dumped(release.spec.evidence or ()),
        "attested": _dumped(release.status.evidence),
        "replacedFailures": _dumped(replaced_failures(release, snapshot.objects.upstream_promotions)),
        "reviews": recorded_reviews(snapshot),
        "authors": list(release.spec.source.authors) if release.spec.source else None,
        "runStartedBy": release.spec.source.started_by if release.spec.source else None,
    }


def rollback_entry(promotion: Promotion, remediation: str, reason: str) -> AuditEntry:
    """The audit entry before a rollback after a failure."""
    facts = _promotion_facts(promotion) | {
        "way": remediation,
        "why": reason,
        "components": _dumped(promotion.status.components),
    }
    return AuditEntry(AuditAction.ROLLED_BACK, audit_subject(promotion), facts=_without_empty_values(facts))


def promotion_entries(promotion: Promotion) -> Iterator[AuditEntry]:
    """All audit entries that are due for a promotion, except for its Helm actions, in order."""
    status, subject = promotion.status, audit_subject(promotion)
    for index, attestation in enumerate(status.attestations):
        yield _entry_of_person(AuditAction.ATTESTED, subject, "attestations", index, attestation)
    for wave in status.waves:
        if wave.state == "Deployed" and status.plan is not None:
            facts = _promotion_facts(promotion) | {
                "namespace": address_of(wave.cluster, namespace_in(status.plan.namespace)),
                "verification": _dumped(wave.verification),
                "components": _dumped(wave.components),
                "canaries": _dumped(wave.canaries or ()),
            }
            key = f"clusters/{wave.cluster}"
            yield AuditEntry(AuditAction.VERIFIED, subject, key=key, facts=_without_empty_values(facts))
    needed_sign_off = any(step.phase is Phase.AWAITING_SIGN_OFF for step in status.history)
    if status.verified_at is not None and (status.verification or needed_sign_off):
        facts = _promotion_facts(promotion) | {
            "verification": [_result(row) for row in status.verification],
            "components": _dumped(status.components),
        }
        yield AuditEntry(AuditAction.VERIFIED, subject, facts=_without_empty_values(facts))
    for index, entry in enumerate(status.sign_offs):
        yield _decision(subject, "signOffs", index, entry)
    if status.phase is not None and status.phase.final:
        yield _finished_entry(promotion, status.phase)


def _finished_entry(promotion: Promotion, phase: Phase) -> AuditEntry:
    status = promotion.status
    succeeded = find(status.conditions, SUCCEEDED)
    facts = _promotion_facts(promotion) | {
        "phase": phase.value,
        "reason": succeeded.reason if succeeded else None,
        "message": succeeded.message if succeeded else None,
        "components": _dumped(status.components),
        "clusters": {wave.cluster: wave.state for wave in status.waves},
        "steps": _dumped(status.steps),
        "canaries": _dumped(status.canaries or ()),
        "attestations": _dumped(status.attestations),
        "history": _dumped(status.history),
        "course": course_facts(promotion),
        "leftChanges": has_left_changes(promotion) if status.execution else None,
        "uncountedSignOffs": [each.index for each in status.uncounted_sign_offs or ()],
        # Otherwise, they are in the Verified record.
        "analyses": None if status.verified_at else _dumped(v.analysis for v in status.verification if v.analysis),
        # With an Applied record, the verdicts stand there.
        "verdicts": None if status.execution else _verdicts(promotion),
    }
    return AuditEntry(AuditAction.FINISHED, audit_subject(promotion), facts=_without_empty_values(facts))


def watch_entry(promotion: Promotion, watch: WatchStatus) -> AuditEntry:
    """The audit entry for the result of a watch period, or for a running one that has been blind for too long."""
    facts = _promotion_facts(promotion) | {"period": "Watch", **watch.dump()}
    key = f"watch/{'Blind' if watch.state is AnalysisState.RUNNING else watch.state}/{watch.remediation or ''}"
    key += f"/{watch.cluster}" if watch.cluster else ""
    return AuditEntry(AuditAction.MEASURED, audit_subject(promotion), key=key, facts=_without_empty_values(facts))


def blocked_rollback_entry(promotion: Promotion, rollback: Promotion, phase: Phase, reason: str) -> AuditEntry:
    """The audit entry for the rollback after a failed watch period, if that waits or has ended without starting."""
    meta, state = rollback.metadata, f"has ended as {phase}" if phase.final else "is waiting"
    message = f"promotion {meta.name} {state} ({reason}): lockflight -n {meta.namespace} why {meta.name}"
    result = {"state": AnalysisState.FAILED.value, "rollback": meta.name, "rollbackBlocked": reason, "message": message}
    facts = _promotion_facts(promotion) | {"period": "Watch", **result}
    key = f"watch/Rollback/{'Ended' if phase.final else 'Waiting'}"
    return AuditEntry(AuditAction.MEASURED, audit_subject(promotion), key=key, facts=_without_empty_values(facts))


def soak_entry(promotion: Promotion, analysis: Analysis) -> AuditEntry:
    """The audit entry for the result of one check of a soak."""
    result = {"state": analysis.state.value, "message": describe_analysis(analysis), "analyses": [analysis.dump()]}
    facts = _promotion_facts(promotion) | {"period": "Soak", **result}
    which = f"{analysis.rule_digest} {analysis.cluster} {analysis.started_at.timestamp()}"
    key = f"soak/{analysis.state}/{sha256(which.encode()).hexdigest()[:16]}"
    return AuditEntry(AuditAction.MEASURED, audit_subject(promotion), key=key, facts=_without_empty_values(facts))


def abort_entry(promotion: Promotion) -> AuditEntry | None:
    """The audit entry for who has aborted a promotion. Earlier versions wrote none, so it is never missed.

    It is due at the end, because an abort can come too late.
    """
    if not promotion.spec.abort or promotion.status.phase is not Phase.ABORTED:
        return None
    facts = {"release": promotion.spec.release_ref.name, "environment": promotion.spec.environment_ref.name}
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
        return _edit_entry(AuditAction.PUT_ON_HOLD, release, key, {"comment": release.spec.hold.reason})
    return _edit_entry(AuditAction.RESUMED, release, key, {}) if ready and ready.reason == HELD else None


def _edit_entry(action: AuditAction, obj: Promotion | Release, key: str, facts: Mapping[str, Any]) -> AuditEntry:
    """An entry for the last edit of a spec. If the stamps allow several people, they are in ``facts.oneOf``."""
    meta = obj.metadata
    if meta.last_editor is not None:
        people = [meta.last_editor]
    elif obj.restored is None and meta.generation == 2 and meta.editors:
        people = sorted(meta.editors)
    else:
        # A restore puts releases on hold, too.
        people = [*sorted(meta.editors), *filter(None, [meta.creator]), *(["operator"] if obj.restored else [])]
    by, others = (people[0], []) if len(people) == 1 else (None, people)
    facts = _without_empty_values({**facts, "oneOf": others})
    return AuditEntry(action, audit_subject(obj), key=key, by=by, facts=facts)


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
        # Who did it is what managed fields or the glass say: nobody's word, so it is no ``by``.
        as_found = row.with_fields(settled=None, settled_at=None)
        target_facts = {"environment": change.spec.environments[0], "application": change_application(change)}
        facts = {"list": "findings", "index": index, **target_facts, **as_found.dump()}
        yield AuditEntry(AuditAction.UNAUTHORIZED, subject, key=f"findings/{index}", facts=facts)
    for index, submission in enumerate(status.submissions):
        yield _entry_of_person(AuditAction.SUBMITTED, subject, "submissions", index, submission)
    yield from _ticket_entries(change, ("Opened",))
    tickets = {ticket.key: ticket for ticket in status.tickets}
    for index, entry in enumerate(status.attributed_approvals):
        decision, ticket = _decision(subject, "approvals", index, entry), tickets.get(entry.ticket or "")
        source = {"relayedFrom": _ticket_facts(change, ticket)} if ticket is not None else {}
        void = {"noDelegationFrom": status.approvals[index].on_behalf_of} if index in status.void_withdrawals else {}
        yield replace(decision, facts={**decision.facts, **source, **void})
    yield from _ticket_entries(change, ("Approved", "Rejected", "Canceled"))
    if activity_was_started(change):
        schedule = change.spec.schedule.dump() if change.spec.schedule else None
        facts = _change_facts(change) | {"schedule": schedule}
        if status.counted_approvals is not None:
            counted = counted_approvals(change, status.counted_approvals)
            facts["authorization"] = Authorization(change_type=change.spec.type, approvals=counted).dump()
        yield AuditEntry(AuditAction.STARTED, subject, facts=_without_empty_values(facts))
    for index, review in enumerate(status.review):
        yield _entry_of_person(AuditAction.REVIEWED, subject, "review", index, review)
    if status.phase is not None and status.phase.ended:
        approved = find(status.conditions, APPROVED)
        facts = _change_facts(change) | {
            "phase": status.phase.value,
            "reason": approved.reason if approved else None,
            "message": approved.message if approved else None,
            "outcome": status.outcome.value if status.outcome else None,
            "usedBy": _dumped(status.used_by),
        }
        yield AuditEntry(AuditAction.FINISHED, subject, key=_end(change), facts=_without_empty_values(facts))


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
    if status.phase is not None and status.phase.ended:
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
            facts = {"event": event, "environments": list(change.spec.environments), **_ticket_facts(change, ticket)}
            key = f"tickets/{ticket.key}/{event}"
            yield AuditEntry(AuditAction.TICKET_UPDATED, audit_subject(change), key=key, by=ticket.by, facts=facts)


def _ticket_facts(change: ChangeRequest, ticket: TicketRecord) -> dict[str, Any]:
    """The ticket, with its address only if the operator has checked that."""
    use = change.status.change_system
    facts = {
        "key": ticket.key,
        "system": ticket.system,
        "number": ticket.number or ticket.id,
        "url": use.url if use is not None and use.url == ticket.url else None,
        "generation": ticket.generation,
        "planDigest": ticket.plan_digest,
        "takenOver": ticket.taken_over or None,
        "reading": ticket.reading.dump() if ticket.reading else None,
    }
    return _without_empty_values(facts)


def _change_system_facts(change: ChangeRequest) -> dict[str, Any]:
    use, ticket = change.status.change_system, current_ticket(change)
    opened = _ticket_facts(change, ticket) if ticket is not None and ticket.id is not None else None
    return _without_empty_values({"changeSystem": use.name if use else None, "ticket": opened})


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
        facts = {
            "generation": in_force.generation,
            "planDigest": in_force.plan_digest,
            "replaces": in_force.replaces,
            "approvedBy": [entry.by for index, entry in enumerate(approvals) if index in in_force.approvals],
            "spec": rule.spec.dump() if isinstance(rule, FreezeWindow) else None,
        }
        key = f"generation/{in_force.generation}"
        yield AuditEntry(AuditAction.TOOK_EFFECT, subject, key=key, facts=_without_empty_values(facts))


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
    facts = {key: value for key, value in entry.dump().items() if key not in ("by", "groups", "decision")}
    return AuditEntry(
        action,
        subject,
        key=f"{list_name}/{index}",
        by=entry.by,
        groups=entry.groups,
        facts={"list": list_name, "index": index, **facts},
    )


def _promotion_facts(promotion: Promotion) -> dict[str, Any]:
    spec, status = promotion.spec, promotion.status
    return {
        "release": spec.release_ref.name,
        "environment": spec.environment_ref.name,
        "action": spec.action.value,
        "adoption": status.adoption,
        **({"removal": spec.removal.dump()} if spec.removal else {}),
        **({"currentValues": True} if spec.current_values else {}),
        **({"earlierSecrets": True} if spec.earlier_secrets else {}),
        **({"follows": spec.follows.dump()} if spec.follows else {}),
        **({"confirmed": True} if spec.confirmed else {}),
        **({"editors": sorted(promotion.metadata.editors)} if spec.follows or spec.confirmed else {}),
        "creator": promotion.metadata.creator,
        "statedReason": spec.reason,
        "namespace": status.plan.namespace if status.plan else None,
        "planDigest": status.plan.digest if status.plan else None,
        "releaseDigest": status.release_digest,
        "changeName": status.change,
    }


def _verdicts(promotion: Promotion) -> list[dict[str, Any]]:
    return [
        {"gate": gate.name, "outcome": gate.outcome.value, "reason": gate.reason, "message": gate.message}
        for gate in promotion.status.gates
    ]


def _change_facts(change: ChangeRequest) -> dict[str, Any]:
    spec, status = change.spec, change.status
    return {
        "name": change.metadata.name,
        "uid": change.metadata.uid,
        "generation": change.metadata.generation,
        "creator": change.metadata.creator,
        "editors": sorted(change.metadata.editors),
        "type": spec.type.value,
        "title": spec.title,
        "release": spec.release,
        "releases": _dumped(spec.releases or ()),
        "activity": spec.activity.dump() if spec.activity else None,
        "environments": list(spec.environments),
        "requestedBy": spec.requested_by,
        "planDigest": status.plan_digest,
        "approvals": _dumped(status.attributed_approvals),
        "observed": _dumped(status.observed),
        "incident": spec.incident.dump() if spec.incident else None,
        "debts": _dumped(status.debts),
        **_change_system_facts(change),
    } | ({"covers": _dumped(status.covers)} if status.covers else {})


def _without_other_stacks(change: ChangeRequest, stack: str) -> ChangeRequest:
    """The trail of a stack does not tell what a bulk change brings to other stacks."""
    covers = tuple(each for each in change.status.covers if is_in_stack(each.environment, stack))
    return change.with_fields(status=change.status.with_fields(covers=covers))


def _dumped(rows: Iterable[Schema]) -> list[dict[str, Any]]:
    return [row.dump() for row in rows]


def _without_empty_values(facts: Mapping[str, Any]) -> dict[str, Any]:
    """The facts without empty values."""
    return {key: value for key, value in facts.items() if value not in (None, [], {}, "")}
