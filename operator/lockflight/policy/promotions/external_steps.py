"""Tracks the steps and verifications of a promotion that are carried out by people or tools outside Lockflight."""

from collections.abc import Sequence
from datetime import datetime

from lockflight.api.common import parse_duration
from lockflight.api.environment import Exit, ExternalVerification
from lockflight.api.promotion import Action, Attestation, Promotion, PromotionStatus, StepStatus, VerificationStatus
from lockflight.policy.approvals.decisions import attestations
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.plans.model import PlannedStep
from lockflight.policy.promotions.analysis.measuring import cancel_analysis
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.replaced_results import has_reason
from lockflight.policy.releases.failed_evidence import deciding_result, earlier_failure


def pending_steps(steps: Sequence[PlannedStep]) -> tuple[StepStatus, ...]:
    """The initial status of a promotion's steps."""
    return tuple(StepStatus(name=step.name, state="Pending", role=step.role) for step in steps)


def authorize_step(row: StepStatus, step: PlannedStep, now: datetime) -> StepStatus:
    """Mark a step as authorized; its timeout starts now."""
    return row.with_fields(state="Authorized", authorized_at=now, due_by=now + step.timeout)


# External verifications.

Rows = tuple[VerificationStatus, ...]


def external_verifications(
    promotion: Promotion, effective: EffectiveEnvironment
) -> tuple[tuple[str, ExternalVerification], ...]:
    """The external verifications required of ``promotion``, by name. Rollbacks and removals require none."""
    exit_rules = effective.spec.exit or Exit()
    if promotion.spec.action is not Action.DEPLOY:
        return ()
    return tuple((check.name, check.external) for check in exit_rules.verification if check.external is not None)


def pending_verification(name: str, check: ExternalVerification) -> VerificationStatus:
    """The status of a verification that waits for Lockflight's own checks."""
    return VerificationStatus(name=name, state="Pending", role=check.role)


def start_verifications(rows: Rows, required: Sequence[tuple[str, ExternalVerification]], now: datetime) -> Rows:
    """Start every required verification that has not started yet."""
    by_name = {row.name: row for row in rows}
    for name, check in required:
        row = by_name.get(name)
        if row is None or row.role is None or row.state == "Pending":
            due = now + parse_duration(check.timeout)
            by_name[name] = pending_verification(name, check).with_fields(state="Running", started_at=now, due_by=due)
    return tuple(by_name.values())


def with_earlier_failures(rows: Rows, promotion: Promotion, others: Sequence[Promotion]) -> Rows:
    """Note the failures of earlier attempts on running verifications, where the API server's policy can see them."""
    return tuple(
        row.with_fields(failed_before=earlier_failure(promotion, row.name, others))
        if row.role is not None and row.state == "Running" and row.failed_before is None
        else row
        for row in rows
    )


def apply_attestations(promotion: Promotion, rows: Rows, rights: Rights, now: datetime) -> tuple[Rows, tuple[str, ...]]:
    """Update running verifications with reported results and timeouts; also return why some results were ignored."""
    ignored: list[str] = []
    result = []
    for row in rows:
        if row.role is None or row.state != "Running":
            result.append(row)
            continue
        counted, objections = attestations(promotion, row.role, verification=row.name).evaluate_entries(rights)
        ignored += [f"{row.name}: {objection}" for objection in objections]
        decided = deciding_result(counted)
        if decided and decided.result == "Passed" and row.failed_before and not any(map(has_reason, counted)):
            ignored.append(f"{row.name}: {decided.by} gave no reason; it failed in {row.failed_before.promotion}")
            decided = None
        result.append(_with_result(row, decided, now))
    return tuple(result), tuple(ignored)


def failed_verification(status: PromotionStatus) -> VerificationStatus | None:
    """The first external verification that failed or timed out."""
    return next((row for row in status.verification if row.role is not None and row.state == "Failed"), None)


def external_verifications_passed(status: PromotionStatus) -> bool:
    """Whether there are external verifications, and all verifications have passed or may fail."""
    rows = status.verification
    return any(row.role is not None for row in rows) and all(row.done for row in rows)


def running_verifications(rows: Rows) -> Rows:
    """External verifications that still wait for a result."""
    return tuple(row for row in rows if row.role is not None and row.state == "Running")


def cancel_verifications(rows: Rows, now: datetime) -> Rows:
    """Cancel unfinished verifications of a promotion that has ended."""
    ended = {"state": "Canceled", "finished_at": now, "message": "the promotion ended before a result was reported"}
    return tuple(
        row.with_fields(**ended, analysis=row.analysis and cancel_analysis(row.analysis, now))
        if row.state in ("Pending", "Running")
        else row
        for row in rows
    )


def _with_result(row: VerificationStatus, latest: Attestation | None, now: datetime) -> VerificationStatus:
    if latest is not None:
        message = f"reported by {latest.by}{f': {latest.comment}' if latest.comment else ''}"
        return row.with_fields(state=latest.result, finished_at=now, message=message[:2048])
    if row.due_by is not None and now >= row.due_by:
        message = f"role {row.role} reported no result by {format_utc(row.due_by)}"
        return row.with_fields(state="Failed", finished_at=now, message=message)
    return row
