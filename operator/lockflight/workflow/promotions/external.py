"""Wait for people and pipelines: external steps between components, external verifications, and sign-offs.

No process is blocked meanwhile. The pass ends, and the promotion is reconciled again when somebody reports a
result or the time is up.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.ballots import UncountedDecision, UncountedReason
from lockflight.api.common import condition, merge, shortened
from lockflight.api.promotion import Action, Attestation, Phase, Promotion, PromotionStatus, StepStatus
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.decisions import attestations, how_to_sign_off
from lockflight.policy.approvals.decisions import sign_offs as sign_off_ballot
from lockflight.policy.calendar.times import local_or_utc
from lockflight.policy.calendar.windows import zone_name
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import add_command
from lockflight.policy.gates.start_decision import Finish, sign_offs
from lockflight.policy.plans.model import PlannedStep
from lockflight.policy.promotions.attesting import reports
from lockflight.policy.promotions.external_steps import (
    Rows,
    apply_attestations,
    authorize_step,
    cancel_verifications,
    external_verifications,
    external_verifications_passed,
    failed_verification,
    running_verifications,
    start_verifications,
    with_earlier_failures,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.progress import authorized_step, start_order
from lockflight.policy.promotions.urgency import has_emergency_ahead
from lockflight.policy.releases.failed_evidence import deciding_result
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.approvals.coverage import with_covered_releases
from lockflight.workflow.audit import trail
from lockflight.workflow.gates import gatherer
from lockflight.workflow.promotions.phases import end_promotion, enter_phase, permission_revoked, progress_conditions
from lockflight.workflow.rules.approvals import ask_about
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.steps.refresh import with_next_steps
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun, Run, stopped_before
from lockflight.workflow.targets.drift.replaced import find_replacement

RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""How often to check an open step for revoked permissions, and rejected reports for rights granted since."""
_MAX_LENGTH: Final = 512
"""The length to which ``waitsFor`` is limited."""


@dataclass(frozen=True, slots=True)
class Pause:
    """Others have to act. ``until`` is when to check again at the latest."""

    until: datetime


async def run_step(run: PlannedRun, step: PlannedStep) -> Failure | Pause | None:
    """Check an external step once. Returns None if it is done, a Failure, or a Pause while it is open.

    Such a step is work between two components that people or a pipeline do, and then report. Raises PortError.
    """
    if run.promotion.spec.action is Action.ROLLBACK:
        # A rollback does not repeat external steps. Whoever carried them out undoes them.
        return None
    row = _step_status(run, step)
    if row.state == "Done":
        return None
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    now = run.deps.clock.now()
    if row.state == "Authorized":
        ballot = attestations(run.promotion, step.role, step=step.name)
        rights = await ask_about(run.deps, ballot, fresh=True)
        await trail.seal_promotion(run.deps, run.promotion)
        counted, _ = ballot.evaluate_entries(rights)
        if decided := deciding_result(counted):
            return await _record_step_result(run, row, passed=decided.result == "Passed", message=_attested_by(decided))
        if row.due_by is not None and now >= row.due_by:
            return await _record_step_result(
                run, row, passed=False, message=f"no result was reported by {row.due_by:%Y-%m-%d %H:%MZ}"
            )
    revoked = await permission_revoked(run.deps, run.promotion)
    if revoked is not None:
        return stopped_before(f"step {step.name}", revoked)
    if row.state != "Authorized":
        row = authorize_step(row, step, now)
    await _ask_for_step(run, row, step, now)
    return Pause(min(now + RECHECK_INTERVAL, row.due_by or now + RECHECK_INTERVAL))


def _step_status(run: PlannedRun, step: PlannedStep) -> StepStatus:
    current = next((row for row in run.status.steps if row.name == step.name), None)
    return current or StepStatus(name=step.name, state="Pending", role=step.role)


async def _record_step_result(run: PlannedRun, row: StepStatus, *, passed: bool, message: str) -> Failure | None:
    if not passed:
        return Failure(f"step {row.name} failed: {message}")
    done_status = _with_step(run.status, row.with_fields(state="Done", message=shortened(message)))
    now, generation = run.deps.clock.now(), run.promotion.metadata.generation
    text = f"step {row.name} is done, {message}"
    await run.save(_with_authorized_condition(done_status, text, now, open_=False, generation=generation))
    return None


def _with_step(status: PromotionStatus, row: StepStatus) -> PromotionStatus:
    exists = any(other.name == row.name for other in status.steps)
    rows = tuple(row if other.name == row.name else other for other in status.steps)
    return status.with_fields(steps=rows if exists else (*rows, row))


def _with_authorized_condition(
    status: PromotionStatus, message: str, now: datetime, *, open_: bool, generation: int
) -> PromotionStatus:
    """The status with the condition Authorized, for which pipelines wait."""
    reason = reasons.AUTHORIZED if open_ else reasons.NOT_AUTHORIZED
    authorized = condition(reasons.AUTHORIZED, open_, reason, shortened(message), generation=generation, now=now)
    return status.with_fields(conditions=merge(status.conditions, [authorized]))


def _attested_by(entry: Attestation) -> str:
    return f"reported by {entry.by}{f': {entry.comment}' if entry.comment else ''}"


async def _ask_for_step(run: PlannedRun, row: StepStatus, step: PlannedStep, now: datetime) -> None:
    """Write that the step may be carried out now. The condition and the event also have the command for its result."""
    due, opened = _due_text(row.due_by, _calendar(run)), row not in run.status.steps
    waits_for = shortened(f"step {step.name} can be carried out now, until {due}: {step.description}", _MAX_LENGTH)
    status = _with_step(run.status, row).with_fields(waits_for=waits_for)
    message, generation = _with_command(run.promotion, status), run.promotion.metadata.generation
    await run.save(_with_authorized_condition(status, message, now, open_=True, generation=generation))
    if opened:
        run.deps.events.emit(run.promotion, Severity.NORMAL, reasons.AUTHORIZED, message)


async def begin_verification(run: Run) -> datetime | None:
    """Ask for the external verifications. Returns when to check again; None if there are none."""
    if run.effective is None:
        return None
    rows = _start_verifications(run.deps, run.promotion, run.status.verification, run.effective)
    waiting = running_verifications(rows)
    if not waiting:
        return None
    now, message = run.deps.clock.now(), _verification_message(waiting, (), _calendar(run))
    status = enter_phase(run.status, Phase.AWAITING_VERIFICATION, now, "applied; waiting for external verification")
    await run.save(_awaiting(run.promotion, status.with_fields(verification=rows), message, now))
    run.announce(Phase.AWAITING_VERIFICATION, _with_command(run.promotion, run.status))
    await trail.seal_promotion(run.deps, run.promotion)
    return _earliest_due(waiting)


def _start_verifications(deps: Deps, promotion: Promotion, rows: Rows, effective: EffectiveEnvironment) -> Rows:
    stack, release = promotion.metadata.namespace, promotion.spec.release_ref.name
    others = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release)
    started = start_verifications(rows, external_verifications(promotion, effective), deps.clock.now())
    return with_earlier_failures(started, promotion, others)


def _verification_message(waiting: Rows, ignored: tuple[str, ...], calendar: ReleaseCalendar | None) -> str:
    open_ = "; ".join(
        f"verification {row.name} is waiting for somebody with role {row.role}, until {_due_text(row.due_by, calendar)}"
        + (f" (it failed in {row.failed_before.promotion})" if row.failed_before else "")
        for row in waiting
    )
    not_counted = f"not counted: {', '.join(ignored)}" if ignored else ""
    return shortened("; ".join(filter(None, (open_, not_counted))))


def _with_command(promotion: Promotion, status: PromotionStatus) -> str:
    """Return what the promotion waits for, and the command that reports the first result."""
    return add_command(status.waits_for or "", reports(promotion.with_fields(status=status)))


def _due_text(due_by: datetime | None, calendar: ReleaseCalendar | None) -> str:
    return local_or_utc(due_by, zone_name(calendar)) if due_by else "?"


def _calendar(run: Run) -> ReleaseCalendar | None:
    return calendar_of(run.deps, run.promotion.metadata.namespace, run.effective) if run.effective else None


def _awaiting(promotion: Promotion, status: PromotionStatus, message: str, now: datetime) -> PromotionStatus:
    generation = promotion.metadata.generation
    status = status.with_fields(observed_generation=generation, waits_for=shortened(message, _MAX_LENGTH))
    said = shortened(_with_command(promotion, status))
    conditions = progress_conditions(status, None, reasons.AWAITING_VERIFICATION, said, generation=generation, now=now)
    return status.with_fields(conditions=conditions)


def _earliest_due(waiting: Rows) -> datetime | None:
    return min((row.due_by for row in waiting if row.due_by is not None), default=None)


async def reconcile_verification(deps: Deps, promotion: Promotion, target: tuple[str, str]) -> datetime | None:
    """Reconcile a promotion in phase AwaitingVerification. Decisions are made from fresh reads. Raises PortError."""
    await trail.seal_promotion(deps, promotion)
    gate_input = await gatherer.input_without_helm(deps, Request.of(promotion))
    rows, ignored = await _evaluate_attestations(deps, gate_input, fresh=False)
    if aborted_or_superseded(gate_input, "its verification") is None and not _is_decided(
        gate_input.request.status, rows
    ):
        return await _keep_awaiting_verification(deps, gate_input, rows, ignored)
    with deps.executions.reserve(*target, promotion.metadata.uid) as exclusive:
        if not exclusive:
            return deps.clock.now() + deps.options.plan_retry
        return await _decide_verification(deps, promotion)


async def _evaluate_attestations(deps: Deps, s: PartialInput, *, fresh: bool) -> tuple[Rows, tuple[str, ...]]:
    promotion, now = s.request.actual_promotion, deps.clock.now()
    rows = promotion.status.verification
    if s.release is None or s.effective is None:
        # Without them, it is unknown which verifications are required.
        missing = "release" if s.release is None else "environment"
        return rows, (f"any result, because its {missing} was deleted",)
    rows = _start_verifications(deps, promotion, rows, s.effective)
    ballots = [
        attestations(promotion, row.role, verification=row.name) for row in running_verifications(rows) if row.role
    ]
    rights = await ask_about(deps, *ballots, fresh=fresh)
    return apply_attestations(promotion, rows, rights, now)


def _is_decided(status: PromotionStatus, rows: Rows) -> bool:
    after = status.with_fields(verification=rows)
    return failed_verification(after) is not None or external_verifications_passed(after)


async def _keep_awaiting_verification(
    deps: Deps, s: PartialInput, rows: Rows, ignored: tuple[str, ...]
) -> datetime | None:
    promotion, now = s.request.actual_promotion, deps.clock.now()
    waiting = running_verifications(rows)
    status = promotion.status.with_fields(verification=rows)
    message = _verification_message(waiting, ignored, s.objects.calendar)
    await write_status(deps, promotion, _awaiting(promotion, status, message, now), guarded=True)
    if s.release is None or s.effective is None:
        # Nothing is decided without them, so the time for a result may be up already.
        return now + RECHECK_INTERVAL
    times = [t for t in (_earliest_due(waiting), now + RECHECK_INTERVAL if ignored else None) if t is not None]
    return min(times, default=None)


async def _decide_verification(deps: Deps, promotion: Promotion) -> datetime | None:
    gate_input = await gatherer.fresh_input_without_helm(deps, promotion)
    current, now = gate_input.request.actual_promotion, deps.clock.now()
    if current.status.phase is not Phase.AWAITING_VERIFICATION:
        return now
    ended = aborted_or_superseded(gate_input, "its verification")
    if ended is not None:
        status = current.status.with_fields(verification=cancel_verifications(current.status.verification, now))
        await end_promotion(deps, current, ended.phase, ended.reason, ended.message, status=status)
        return None
    rows, ignored = await _evaluate_attestations(deps, gate_input, fresh=True)
    if not _is_decided(current.status, rows):
        return await _keep_awaiting_verification(deps, gate_input, rows, ignored)
    status = current.status.with_fields(verification=rows, waits_for=None)
    failure = failed_verification(status)
    message = f"verification {failure.name} failed: {failure.message}" if failure else "all verifications passed"
    await deps.fence()
    await write_status(deps, current, enter_phase(status, Phase.VERIFYING, now, message), guarded=True)
    # The next pass resumes it like an execution that another process began.
    return now


async def reconcile_sign_off(deps: Deps, promotion: Promotion) -> datetime | None:
    """Reconcile a promotion in phase AwaitingSignOff. Decisions are made from fresh reads. Raises PortError."""
    await trail.seal_promotion(deps, promotion)
    cached_input = with_covered_releases(deps, await gatherer.input_without_helm(deps, Request.of(promotion)))
    if _sign_off_outcome(cached_input) is None and not _has_new_sign_off(cached_input):
        await _keep_awaiting_sign_off(deps, cached_input)
        return None
    gate_input = with_covered_releases(deps, await gatherer.fresh_input_without_helm(deps, promotion))
    if gate_input.request.status.phase is not Phase.AWAITING_SIGN_OFF:
        return deps.clock.now()
    ended = _sign_off_outcome(gate_input)
    status = gate_input.request.status.with_fields(missing_sign_offs=None, how_to_sign_off=None)
    if (ended is None or ended.phase is Phase.SUCCEEDED) and _has_new_sign_off(gate_input):
        try:
            replacement = await _find_replacement(deps, gate_input)
        except PortError as error:
            if not has_emergency_ahead(gate_input):
                message = f"the sign-off counts once it is known that the release still runs: {error}"
                await _show_awaiting_sign_off(
                    deps, gate_input.request.actual_promotion, gate_input.request.status, message
                )
                return deps.clock.now() + RECHECK_INTERVAL
            unknown = f"it is not known whether the release still ran, and an emergency does not wait for that: {error}"
            replacement, ended = None, ended and replace(ended, message=f"{ended.message}; {unknown}")
        if replacement is not None:
            ended, status = _without_sign_offs(gate_input.request.actual_promotion, status, replacement)
    if ended is None:
        await _keep_awaiting_sign_off(deps, gate_input)
    else:
        await end_promotion(
            deps, gate_input.request.actual_promotion, ended.phase, ended.reason, ended.message, status=status
        )
    return None


def _has_new_sign_off(s: PartialInput) -> bool:
    """Whether a sign-off counts that the status does not reflect yet."""
    if s.release is None or s.effective is None:
        return False
    count = sign_off_ballot(s.request.actual_promotion, s.effective, s.release).count(s.observed.rights)
    return bool(count.counted) and (count.complete or count.missing_counts() != s.request.status.missing_sign_offs)


async def _find_replacement(deps: Deps, s: PartialInput) -> str | None:
    """Return why people may have tested something else than the release, in any cluster. Raises PortError."""
    status = s.request.status
    if s.environment is None or s.effective is None or status.plan is None:
        return None
    clusters = [wave.cluster for wave in status.waves] or [cluster_of(status.plan.namespace)]
    return await find_replacement(deps, s.request.actual_promotion, s.environment, s.effective, clusters)


def _without_sign_offs(promotion: Promotion, status: PromotionStatus, cause: str) -> tuple[Finish, PromotionStatus]:
    """How a promotion ends whose release was replaced by hand, and its status, in which no sign-off counts.

    It has not failed: nothing speaks against the release, so no approval is voided.
    """
    spec = promotion.spec
    again = promote_command(promotion.metadata.namespace, spec.release_ref.name, spec.environment_ref.name)
    uncounted = tuple(
        UncountedDecision(
            index=index,
            role=entry.role,
            reason=UncountedReason.INVALID,
            message=f"{entry.by} may have tested something else, because somebody has replaced the release by hand",
        )
        for index, entry in enumerate(status.sign_offs)
        if entry.decision == "Approved"
    )
    message = f"no sign-off counts, because {shortened(cause, _MAX_LENGTH)}; to have it tested again, run {again}"
    return Finish(Phase.SUPERSEDED, reasons.REPLACED_BY_HAND, message), status.with_fields(
        uncounted_sign_offs=uncounted
    )


def _sign_off_outcome(s: PartialInput) -> Finish | None:
    """How the promotion ends, or None while sign-offs are missing or cannot be counted."""
    ended = aborted_or_superseded(s, "sign-off")
    if ended is not None:
        return ended
    if s.effective is None or s.release is None:
        return None
    result = sign_offs(s.request.actual_promotion, s.effective, s.release, s.observed.rights)
    if result.rejected:
        return Finish(Phase.REJECTED, reasons.SIGN_OFF_REJECTED, result.message)
    return Finish(Phase.SUCCEEDED, reasons.SUCCEEDED, result.message) if result.complete else None


async def _keep_awaiting_sign_off(deps: Deps, s: PartialInput) -> None:
    promotion, status = s.request.actual_promotion, s.request.status
    if s.release is None:
        message = f"release {promotion.spec.release_ref.name} was deleted: its sign-offs cannot be counted"
    elif s.effective is None:
        message = f"environment {promotion.spec.environment_ref.name} was deleted: its sign-offs cannot be counted"
    else:
        message = sign_offs(promotion, s.effective, s.release, s.observed.rights).message
        count = sign_off_ballot(promotion, s.effective, s.release).count(s.observed.rights)
        missing = count.missing_counts()
        status = status.with_fields(
            missing_sign_offs=missing,
            uncounted_sign_offs=count.uncounted,
            how_to_sign_off=how_to_sign_off(promotion, missing[0].role) if missing else None,
        )
    await _show_awaiting_sign_off(deps, promotion, status, message)


async def _show_awaiting_sign_off(deps: Deps, promotion: Promotion, status: PromotionStatus, message: str) -> None:
    generation, now = promotion.metadata.generation, deps.clock.now()
    conditions = progress_conditions(
        promotion.status, None, reasons.AWAITING_SIGN_OFF, message, generation=generation, now=now
    )
    update = {"observed_generation": generation, "conditions": conditions, "waits_for": shortened(message, _MAX_LENGTH)}
    await write_status(deps, promotion, with_next_steps(deps, promotion, status.with_fields(**update)), guarded=True)


def aborted_or_superseded(s: PartialInput, waited_for: str) -> Finish | None:
    """How a promotion that waits for people ends regardless of them, or None.

    ``waited_for`` says in the message what it was waiting for.
    """
    if s.request.actual_promotion.spec.abort:
        message = f"aborted while waiting for {waited_for}; the release was left deployed"
        return Finish(Phase.ABORTED, reasons.ABORTED, message)
    newer = next((p for p in s.objects.other_promotions if deployed_after(p, s.request.actual_promotion)), None)
    if newer is None:
        return None
    message = f"promotion {newer.metadata.name} deployed here before {waited_for} was complete"
    return Finish(Phase.SUPERSEDED, reasons.SUPERSEDED, message)


def deployed_after(peer: Promotion, promotion: Promotion) -> bool:
    """Whether ``peer`` was deployed after ``promotion``."""
    if promotion.status.execution is None or peer.status.execution is None:
        return False
    if peer.status.is_executing:
        # Only one promotion executes at a time, so the peer started later.
        return True
    return start_order(peer) > start_order(promotion)


def close_open_step(status: PromotionStatus, message: str, now: datetime, *, generation: int) -> PromotionStatus:
    """The status of a promotion that is being backed out: its open step is marked as failed."""
    row = authorized_step(status.steps)
    if row is None:
        return status
    failed_step = row.with_fields(state="Failed", message=row.message or shortened(message))
    return _with_authorized_condition(_with_step(status, failed_step), message, now, open_=False, generation=generation)
