"""Runs a promotion's verifications by metrics, all at once, after the Helm tests and Jobs in each cluster.

The promotion stays in phase Verifying, but no process waits for it. Each pass takes the measurements that are due, and
writes them to the status. The execution is only resumed when there is a result.
"""

from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.analysis import Analysis, AnalysisState
from lockflight.api.common import find, format_duration, parse_duration, shortened
from lockflight.api.freezewindow import FreezeWindow, OnRunning, versions_in_force
from lockflight.api.promotion import Action, Phase, Promotion, PromotionStatus, VerificationStatus
from lockflight.policy.calendar.freeze_overrides import aborting_freeze
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.history.helm import target_history
from lockflight.policy.promotions.analysis.measuring import (
    due_at,
    end_analysis,
    expected_end,
    has_given_up,
    is_running,
    start_analysis,
    why_blind,
    without_waiting,
)
from lockflight.policy.promotions.analysis.reach import LONG_RANGE, has_long_range
from lockflight.policy.promotions.analysis.rules import metric_verifications
from lockflight.policy.promotions.analysis.subjects import measured_namespace, subjects
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.status_text import describe_analysis
from lockflight.policy.promotions.urgency import goes_ahead_of_verification
from lockflight.policy.promotions.waves import describe_waves, end_waves
from lockflight.ports.operator import Severity
from lockflight.workflow.changes.debts import owe_metrics
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import candidate_changes
from lockflight.workflow.promotions.analysis.measure import measure_all, next_measurement
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.promotions.phases import end_promotion, progress_conditions
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun, Run

RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""How long a freeze that begins, or a timeout, may go unnoticed."""
EMERGENCY_PATIENCE: Final = timedelta(minutes=2)
"""How long an emergency waits for a value before it continues without one."""


def has_analyses(status: PromotionStatus) -> bool:
    """Whether the measuring has begun in the current cluster, so that everything before it is done."""
    return status.phase is Phase.VERIFYING and any(each.analysis is not None for each in status.verification)


def is_measuring(status: PromotionStatus) -> bool:
    """Whether the promotion only waits for measurements."""
    states = {each.state for each in status.verification if each.analysis is not None}
    backs_out = status.execution is not None and status.execution.remediation is not None
    return status.phase is Phase.VERIFYING and "Running" in states and "Failed" not in states and not backs_out


async def begin_measuring(run: PlannedRun, s: PartialInput) -> datetime | None:
    """Start the verifications by metrics. Returns when to continue; None if there are none.

    A rollback has none: it returns to a verified release, at a time when the metrics are expected to be bad.
    """
    rules = dict(metric_verifications(run.effective.spec))
    if not rules or run.promotion.spec.action is not Action.DEPLOY:
        return None
    now, cluster = run.deps.clock.now(), cluster_of(run.namespace)
    deployed = subjects(run.promotion, run.release, target_history(s).in_all_clusters)
    subject = next(each for each in deployed if each.placeholders.cluster == cluster)
    verification = tuple(
        each.with_fields(
            state="Running", started_at=now, analysis=start_analysis(each.name, rule, rule.count, subject, now)
        )
        if (rule := rules.get(each.name))
        else each
        for each in run.status.verification
    )
    await run.save(_with_progress(run.promotion, run.status.with_fields(verification=verification), now))
    return now


def measured_result(run: Run, s: PartialInput) -> Failure | Pause | None:
    """For a resumed execution: why it has to back out, a Pause while it measures, or None if it may continue."""
    failed = next((each for each in run.status.verification if each.state == "Failed"), None)
    if failed is not None:
        return Failure(f"verification {failed.name} failed: {failed.message}")
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    if not is_measuring(run.status):
        return None
    now = run.deps.clock.now()
    run.running.aborted_by = aborting_freeze(s, now) or ""
    return (
        Failure(run.running.abort_message, aborted=True)
        if run.running.aborted_by
        else Pause(now + timedelta(seconds=1))
    )


async def keep_measuring(deps: Deps, promotion: Promotion) -> datetime | None:
    """Take the measurements that are due. Returns when to continue; None if the execution has to be resumed now."""
    if promotion.spec.abort or await _is_aborted_by_freeze(deps, promotion):
        return None
    if (urgent := _urgent_promotion(deps, promotion)) is not None:
        outcome = f"promotion {urgent.metadata.name} is urgent, and goes ahead before the metrics are verified"
        return await _leave_deployed(deps, promotion, promotion.status, Phase.SUPERSEDED, outcome)
    before = promotion.status.verification
    analyses = [each.analysis for each in before if each.analysis is not None and each.state == "Running"]
    stack, namespace = promotion.metadata.namespace, measured_namespace(promotion)
    measured = {each.name: each for each in await measure_all(deps, stack, analyses, namespace=namespace)}
    now = deps.clock.now()
    permit = promotion.status.authorization
    emergency = permit is not None and bool(permit.may_skip_metrics)
    verification = tuple(
        _with_analysis(each, measured[each.name], now, emergency=emergency) if each.name in measured else each
        for each in before
    )
    for check in (each for each in verification if each.name in measured and each.state == "Ignored"):
        await owe_metrics(deps, promotion, f"verification {check.name} was {check.message}")
    status = promotion.status.with_fields(verification=verification)
    states = {each.state: each for each in verification}
    if "Failed" not in states and (unknown := states.get("Canceled")):
        outcome = f"verification {unknown.name} has no result: {unknown.message}"
        return await _leave_deployed(deps, promotion, status, Phase.FAILED, outcome)
    written = await write_status(deps, promotion, _with_progress(promotion, status, now), guarded=True)
    _report_outage(deps, promotion, written)
    if not is_measuring(status):
        return now
    return min(now + RECHECK_INTERVAL, *(next_measurement(deps, each) for each in _running(status)))


def _with_analysis(
    check: VerificationStatus, analysis: Analysis, now: datetime, *, emergency: bool
) -> VerificationStatus:
    since = analysis.blind_since
    # While missed measurements are made up for, the next one may still have a value.
    is_current = is_running(analysis) and (analysis.outage is not None or due_at(analysis) > now)
    if is_current and since and (has_given_up(analysis, now) or (emergency and now >= since + EMERGENCY_PATIENCE)):
        message = f"no value since {format_utc(since)}; {why_blind(analysis)}"
        analysis = end_analysis(analysis, AnalysisState.INCONCLUSIVE, message, now)
    elif emergency and has_long_range(analysis.query) and analysis.next_at > now + LONG_RANGE:
        analysis = without_waiting(analysis, now)
    state, message = analysis.state.value, analysis.message
    if analysis.state is AnalysisState.INCONCLUSIVE:
        state, message = ("Ignored", f"skipped in an emergency: {message}") if emergency else ("Canceled", message)
    return check.with_fields(state=state, analysis=analysis, message=message, finished_at=analysis.finished_at)


def _running(status: PromotionStatus) -> list[Analysis]:
    return [each.analysis for each in status.verification if each.analysis is not None and is_running(each.analysis)]


def _with_progress(promotion: Promotion, status: PromotionStatus, now: datetime) -> PromotionStatus:
    running, generation = _running(status), promotion.metadata.generation
    if not running:
        return status
    reason, start = reasons.MEASURING, f"metrics until {format_utc(max(map(expected_end, running)))}"
    if blind := [each for each in running if each.blind_since is not None]:
        timeout = min(parse_duration(each.outage_timeout) for each in blind)
        reason, start = reasons.METRICS_UNAVAILABLE, f"metrics, for at most {format_duration(timeout)} without a value"
    message = f"{start}: {'; '.join(map(describe_analysis, blind or running))}"
    conditions = progress_conditions(status, None, reason, shortened(message, 1024), generation=generation, now=now)
    return status.with_fields(observed_generation=generation, conditions=conditions, waits_for=shortened(message, 512))


def _report_outage(deps: Deps, before: Promotion, after: Promotion) -> None:
    old, new = (find(each.status.conditions, reasons.SUCCEEDED) for each in (before, after))
    if old is None or new is None:
        return
    was_outage = old.reason == reasons.METRICS_UNAVAILABLE
    is_outage = new.reason == reasons.METRICS_UNAVAILABLE
    if is_outage and not was_outage:
        deps.events.emit(after, Severity.WARNING, new.reason, new.message)


async def _is_aborted_by_freeze(deps: Deps, promotion: Promotion) -> bool:
    freezes = deps.store.list_cached(FreezeWindow, deps.options.root_namespace, promotion.metadata.namespace)
    if not any(freeze.spec.on_running is OnRunning.ABORT for freeze in versions_in_force(freezes)):
        return False
    return aborting_freeze(await gatherer.input_without_helm(deps, Request.of(promotion)), deps.clock.now()) is not None


def _urgent_promotion(deps: Deps, promotion: Promotion) -> Promotion | None:
    """A rollback or an approved emergency that waits for nothing but the end of this promotion."""
    peers = deps.store.others_into_target(promotion).open
    return next(
        (peer for peer in peers if goes_ahead_of_verification(peer, candidate_changes(deps, Request.of(peer)))), None
    )


async def _leave_deployed(
    deps: Deps, promotion: Promotion, status: PromotionStatus, phase: Phase, cause: str
) -> datetime:
    """End without a result. Nothing says that the release is bad, so it is not rolled back."""
    stack, spec, reason = promotion.metadata.namespace, promotion.spec, phase.value
    message = f"{cause}; the release was left deployed, but is not verified"
    if phase is Phase.FAILED and status.execution is not None:
        servers = ", ".join(sorted({each.analysis.server for each in status.verification if each.analysis}))
        failure = shortened(f"It could not be verified, because metrics server {servers} gave no usable value", 512)
        status = status.with_fields(execution=status.execution.with_fields(remediation="Hold", failure=failure))
        again = f"to verify it, run {promote_command(stack, spec.release_ref.name, spec.environment_ref.name)}"
        reason = reasons.METRICS_UNAVAILABLE
        message += f": {describe_waves(promotion, end_waves(status.waves, taken_back=False)) or again}"
    await deps.fence()
    await end_promotion(deps, promotion, phase, reason, message, status=status)
    return deps.clock.now()
