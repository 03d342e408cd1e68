"""Reconcile a Promotion.

    phase                                ends as                                  who moves it on
    ─────                                ───────                                  ───────────────
    Waiting ⇄ OnHold ──────────────────► Rejected, Expired, Superseded, Aborted   the gates: `_reconcile_waiting`
       │ all gates are open
       ▼
    Deploying ─────────────────────────► RolledBack, Failed, Aborted              Helm: execute.py, remediate.py
       │ all components are applied
       ▼
    Verifying ─────────────────────────► RolledBack, Failed, Aborted              checks: verify.py, metrics.py
       │   │ ▲
       │   ▼ │ results are reported
       │  AwaitingVerification ────────► Superseded, Aborted                      others, if required: external.py
       ▼
    AwaitingSignOff ───────────────────► Rejected, Superseded, Aborted            people, if required: external.py
       │ all sign-offs are there
       ▼
    Succeeded                                                                     afterwards, metrics: monitor.py

Each pass looks at the whole state again. Before a promotion starts or ends, everything is read from the API server.
What is about to happen is written to status before Helm starts, so that another process can continue after a crash.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.authorization import Authorization
from lockflight.api.common import find, shortened
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import Debt
from lockflight.api.migrations import ApprovedRollback
from lockflight.api.promotion import Action, Execution, Outcome, Phase, Promotion, PromotionStatus
from lockflight.memory.places import current_work
from lockflight.policy.approvals.coverage import coverage_of_target
from lockflight.policy.calendar.freeze_overrides import overridden_freezes, override_record
from lockflight.policy.changes.authorization import approvals_of_change, authorization
from lockflight.policy.changes.bulk import change_name_in_stack, part_for_stack
from lockflight.policy.changes.emergency_debts import new_debts
from lockflight.policy.changes.tickets import with_reading_requested
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, without_rechecks
from lockflight.policy.gates import evaluate_all, evaluate_one
from lockflight.policy.gates.start_decision import Decision, Finish, Start, Wait, decide, describe_queue, with_spacing
from lockflight.policy.gates.ticket import needs_reading
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.promotions.analysis.watch import is_watched
from lockflight.policy.promotions.external_steps import pending_steps
from lockflight.policy.promotions.gate_input import PartialInput, with_objects, with_observed
from lockflight.policy.promotions.urgency import goes_ahead_of_verification
from lockflight.policy.promotions.waves import begin_wave, describe_waves
from lockflight.policy.releases.base_release import fixes_failed_migration
from lockflight.policy.releases.fixes.undoing import later_fixes
from lockflight.policy.rules.tightening import emergency_terms
from lockflight.policy.supply_chain.provenance import deployed_artifacts
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS
from lockflight.ports.charts import CacheError
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Severity
from lockflight.workflow.approvals.coverage import covered_by_sign_offs
from lockflight.workflow.audit import trail
from lockflight.workflow.changes import reconcile as changes
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.gates.stored_input import candidate_changes, expected_input, remember_input
from lockflight.workflow.plans.planning import CHART_UNAVAILABLE
from lockflight.workflow.promotions import external, metrics
from lockflight.workflow.promotions.companions import CheckedGates, check_companions, with_checked_gates
from lockflight.workflow.promotions.execute import Stage, execute, stage_of
from lockflight.workflow.promotions.external import reconcile_sign_off
from lockflight.workflow.promotions.interruptions import report_interruption
from lockflight.workflow.promotions.monitor import monitor, report_blocked_rollback
from lockflight.workflow.promotions.phases import (
    end_promotion,
    enter_phase,
    initial_components,
    progress_conditions,
    status_with_gates,
)
from lockflight.workflow.rules import approvals
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.runtime.slots import LONG_SECONDS
from lockflight.workflow.runtime.state import RunningPromotion
from lockflight.workflow.runtime.status import read_same, write_status
from lockflight.workflow.steps.refresh import with_next_steps
from lockflight.workflow.targets.deployers.run import waits_for_deployer
from lockflight.workflow.targets.health import check_health_before_start

log = structlog.get_logger()
_WARNING_REASONS: Final = (reasons.NOT_TESTED_TOGETHER, reasons.REQUIREMENT_IGNORED, reasons.MIGRATION_IGNORED)
_TRANSIENT_REASONS: Final = (
    reasons.CANNOT_EVALUATE,
    reasons.HELM_STORAGE_UNREADABLE,
    reasons.REGISTRY_UNREACHABLE,
    reasons.REGISTRY_REFUSED,
    reasons.CACHE_FULL,
    *CLUSTER_PROBLEMS,
)


async def reconcile(deps: Deps, promotion: Promotion) -> datetime | None:
    """Reconcile a promotion once. Returns when to check again; None if only an event can help. Raises PortError."""
    phase = promotion.status.phase
    if not promotion.status.is_executing or promotion.metadata.deletion_timestamp is not None:
        deps.executions.forget_paused(promotion.metadata.uid)
    if promotion.status.has_ended:
        await trail.seal_finished_promotion(deps, promotion)
        if promotion.status.observed_generation != promotion.metadata.generation:
            # Sign-offs bind to the observed generation, and can still be withdrawn after an abort that came too late.
            status = promotion.status.with_fields(observed_generation=promotion.metadata.generation)
            await write_status(deps, promotion, status)
        return await monitor(deps, promotion)
    if promotion.metadata.deletion_timestamp is not None:
        return None
    if promotion.status.is_executing:
        return await _resume(deps, promotion)
    if phase is Phase.AWAITING_VERIFICATION:
        return await external.reconcile_verification(deps, promotion, _executed_target(promotion))
    if phase is Phase.AWAITING_SIGN_OFF:
        return await reconcile_sign_off(deps, promotion) or await monitor(deps, promotion)
    if not is_watched(promotion):
        return await _reconcile_waiting(deps, promotion)
    # The gates of the next cluster read the measurements of the one before.
    measure_at = await monitor(deps, promotion)
    retry_at = await _reconcile_waiting(deps, deps.store.promotion(promotion.metadata.uid) or promotion)
    return min(filter(None, (measure_at, retry_at)), default=None)


def _executed_target(promotion: Promotion) -> tuple[str, str]:
    plan = promotion.status.plan
    return plan.namespace if plan else "", promotion.application


async def _reconcile_waiting(deps: Deps, promotion: Promotion) -> datetime | None:
    """Evaluate the gates with what is in the store. To start or to end the promotion, read everything again first."""
    gate_input = expected_input(deps, promotion)
    verdicts = _verdicts_if_it_starts(deps, gate_input) if gate_input is not None else ()
    if gate_input is None or not verdicts:
        gate_input = (await gatherer.gather_cached(deps, Request.of(promotion))).gate_input
        verdicts, decision = _evaluate(deps, gate_input)
        if isinstance(decision, Wait):
            return await _keep_waiting(deps, gate_input, verdicts, decision)
        if isinstance(decision, Finish):
            return await _decide_from_fresh_reads(deps, promotion, may_start=False)
    await check_health_before_start(
        deps, promotion, is_urgent=any(each.is_emergency for each in gate_input.objects.changes)
    )
    target = _target(gate_input)
    with deps.executions.reserve(*target, promotion.metadata.uid) as exclusive:
        if not exclusive:
            _hurry_those_in_the_way(deps, gate_input)
            # The end of the other promotion triggers this one. The retry is for an operator that stops before that.
            return deps.clock.now() + deps.options.plan_retry
        slot = deps.deployment_slots.slot(
            promotion.metadata.uid,
            promotion.metadata.namespace,
            cluster_of(target[0]),
            queued=partial(_show_queued, deps, promotion),
            size=deps.large_work.size_in(target[0]),
            # Do not report the queue: the phase would stay Waiting, and the change shows that it is approved.
            quiet=promotion.status.phase is Phase.WAITING and _requires_change(gate_input),
            alone=gate_input.objects.bulk_change is not None or gate_input.objects.standard_change is not None,
        )
        deps.free_worker()
        async with slot as has_slot:
            if not has_slot:
                return deps.clock.now()
            async with _sole_writer(deps, promotion, gate_input):
                # Drop the cached observations, which were stored again if the promotion reported that it is queued.
                deps.last_seen.take_observed(promotion.metadata.uid)
                checked = await check_companions(deps, gate_input)
                retry_at = await _decide_from_fresh_reads(deps, promotion, may_start=True, checked=checked)
    # Only now, because a target is not compared while it is reserved.
    _have_new_drift_recorded(deps, gate_input)
    return retry_at


def _have_new_drift_recorded(deps: Deps, gate_input: PartialInput) -> None:
    """Compare the target at once if fresh reads closed gate Drift: its commands read the environment's status."""
    written = deps.store.promotion(gate_input.request.actual_promotion.metadata.uid)
    found = written is not None and any(
        gate.reason in (reasons.DRIFT_DETECTED, reasons.DRIFT_CHANGED) for gate in written.status.gates
    )
    if found and gate_input.observed.namespace is not None:
        deps.comparisons.request(gate_input.observed.namespace)


async def _show_queued(deps: Deps, queued: Promotion) -> bool:
    """Bring the status of a promotion that waits for a slot up to date. Returns whether it still wants to start."""
    uid, stack = queued.metadata.uid, queued.metadata.namespace
    promotion = deps.store.promotion(uid)
    if promotion is None or promotion.metadata.deletion_timestamp is not None:
        return False
    try:
        gate_input = (await gatherer.gather_cached(deps, Request.of(promotion))).gate_input
        verdicts, decision = _evaluate(deps, gate_input)
        if not isinstance(decision, Start):
            return False
        with deps.store.without_tracking():
            ahead = [(deps.store.promotion(key), of) for key, of in deps.deployment_slots.in_the_way_of(uid).items()]
        own = [each.metadata.name if each else "a revert of drift" for each, of in ahead if of == stack]
        message = describe_queue(own, [of for _, of in ahead if of != stack])
        await _keep_waiting(deps, gate_input, verdicts, Wait(Phase.WAITING, reasons.DEPLOYMENT_QUEUED, message))
    except PortError as error:
        log.info("could not show that the promotion is queued", problem=str(error))
    return True


def _sole_writer(deps: Deps, promotion: Promotion, gate_input: PartialInput) -> AbstractAsyncContextManager[None]:
    """Keep the change from updating its own status until the promotion has used its approval."""
    change = gate_input.objects.bulk_change or gate_input.change
    if change is None or not _requires_change(gate_input):
        return nullcontext()
    return deps.change_writers.exclusive(key_of(change), promotion.metadata.uid)


def _evaluate(deps: Deps, gate_input: PartialInput) -> tuple[tuple[NamedVerdict, ...], Decision]:
    now = deps.clock.now()
    verdicts = evaluate_all(gate_input, now)
    return without_rechecks(verdicts, now), _decide(gate_input, verdicts, now)


def _decide(gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...], now: datetime) -> Decision:
    return with_spacing(decide(gate_input, verdicts, now), gate_input, now)


def _verdicts_if_it_starts(deps: Deps, gate_input: PartialInput) -> tuple[NamedVerdict, ...]:
    """Return the verdicts if the promotion would start, or else none, without computing a forecast."""
    now = deps.clock.now()
    if _still_waits_for_gate(gate_input, now):
        return ()
    verdicts = evaluate_all(gate_input, now)
    starts = all(each.verdict.open for each in verdicts) and isinstance(_decide(gate_input, verdicts, now), Start)
    return without_rechecks(verdicts, now) if starts else ()


def _still_waits_for_gate(gate_input: PartialInput, now: datetime) -> bool:
    """Whether the first gate that was closed still is. That is the usual case, and quicker to see than all verdicts."""
    closed = (gate.name for gate in gate_input.request.status.gates if gate.outcome is Outcome.WAITING)
    first = next(closed, None)
    # An approval usually is the last thing to come, and an emergency may skip the gate.
    has_emergency = any(each.is_emergency for each in (*gate_input.objects.changes, *gate_input.objects.route_changes))
    if first is None or first == reasons.CHANGE_CONTROL or has_emergency:
        return False
    return not evaluate_one(first, gate_input, now).open


def _target(gate_input: PartialInput) -> tuple[str, str]:
    planned = gate_input.observed.plan.namespace if isinstance(gate_input.observed.plan, Plan) else ""
    namespace = gate_input.observed.namespace.name if gate_input.observed.namespace else planned
    return namespace, gate_input.release.spec.application if gate_input.release else ""


async def _decide_from_fresh_reads(
    deps: Deps, promotion: Promotion, *, may_start: bool, checked: CheckedGates | None = None
) -> datetime | None:
    """Decide again with what the API server returns now, because starting and ending cannot be undone."""
    waited = current_work().waited
    read = await gatherer.gather_fresh(deps, promotion)
    if current_work().waited > waited + LONG_SECONDS:
        # Planning took so long that the rules may have changed since. Read again: the plan is cached now.
        read = await gatherer.gather_fresh(deps, promotion)
    if may_start:
        read = with_checked_gates(read, checked or {})
    verdicts, decision = _evaluate(deps, read.gate_input)
    match decision:
        case Wait():
            return await _keep_waiting(deps, read.gate_input, verdicts, decision)
        case Finish():
            await _end_without_deploying(deps, read.gate_input, verdicts, decision)
        case Start() if may_start:
            return await _start(deps, read, verdicts)
        case Start():
            return deps.clock.now()
    return None


async def _keep_waiting(
    deps: Deps, gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...], decision: Wait
) -> datetime | None:
    promotion, now = gate_input.request.actual_promotion, deps.clock.now()
    generation = promotion.metadata.generation
    remember_input(deps, gate_input)
    before = find(promotion.status.conditions, reasons.SUCCEEDED)
    status = enter_phase(
        status_with_gates(promotion.status, gate_input, verdicts, now), decision.phase, now, decision.message
    )
    status = status.with_fields(
        observed_generation=generation,
        conditions=progress_conditions(
            status, None, decision.reason, decision.with_command, generation=generation, now=now
        ),
        forecast=decision.forecast,
        waits_for=shortened(decision.message, 512),
    )
    # Guarded, so that a former leader cannot overwrite what its successor already executes.
    written = await write_status(deps, promotion, with_next_steps(deps, promotion, status), guarded=True)
    if before is None or before.reason != decision.reason:
        deps.events.emit(promotion, Severity.NORMAL, decision.reason, decision.with_command)
    await _request_reading(deps, gate_input, verdicts)
    _hurry_those_in_the_way(deps, gate_input)
    reminders = (await report_blocked_rollback(deps, gate_input, decision), _ask_to_give_way(deps, written))
    return min(filter(None, (decision.retry_at, *reminders)), default=None)


def _hurry_those_in_the_way(deps: Deps, gate_input: PartialInput) -> None:
    """If this promotion is urgent, give the same priority to the promotions that it waits for in its target."""
    if current_work().is_urgent:
        with deps.store.without_tracking():
            peers = deps.store.others_into_target(gate_input.request.actual_promotion).open
        deps.executions.hurry(_target(gate_input), {each.metadata.uid for each in peers})


def _ask_to_give_way(deps: Deps, promotion: Promotion) -> datetime | None:
    """Let a rollback or approved emergency interrupt the tests or canary of the promotion that it replaces.

    Returns when to ask again. A promotion that is measuring metrics notices this by itself.
    """
    if not goes_ahead_of_verification(promotion, candidate_changes(deps, Request.of(promotion))):
        return None
    for peer in deps.store.others_into_target(promotion).open:
        running = deps.executions.get(peer.metadata.uid)
        is_checked = stage_of(peer.status) in (Stage.FOLLOWING_CANARIES, Stage.TESTING)
        if running is not None and is_checked and peer.spec.action is Action.DEPLOY and not running.aborted.is_set():
            running.gives_way_to = promotion.metadata.name
            interrupt(deps, peer)
    return deps.clock.now() + deps.options.plan_retry


async def _request_reading(deps: Deps, gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...]) -> None:
    """Ask the connector to read the change's ticket again if only gate Ticket is closed."""
    change, now = gate_input.objects.bulk_change or gate_input.change, deps.clock.now()
    closed_gates = [each.gate for each in verdicts if not each.verdict.open]
    if change is not None and closed_gates == [reasons.TICKET] and needs_reading(gate_input, now):
        connector_works = any(each.verdict.reason == reasons.TICKET_READING_DUE for each in verdicts)
        is_urgent = change.is_emergency or gate_input.request.action is Action.ROLLBACK
        status = with_reading_requested(change, now, renews=connector_works and is_urgent)
        await write_status(deps, change, status, guarded=True)


async def _end_without_deploying(
    deps: Deps, gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...], decision: Finish
) -> None:
    promotion = gate_input.request.actual_promotion
    status = status_with_gates(promotion.status, gate_input, verdicts, deps.clock.now())
    # If something else was deployed since, this release no longer runs in the clusters that it reached.
    # After a failed watch period, the message says what follows.
    may_continue = decision.reason not in (reasons.OVERTAKEN, reasons.UNHEALTHY)
    left = describe_waves(promotion, promotion.status.waves) if may_continue else ""
    message = "; ".join(filter(None, (decision.message, left)))
    if decision.phase is Phase.FAILED and status.execution is not None:
        summary = "A cluster did not pass its watch period, so the next one does not follow"
        status = status.with_fields(execution=status.execution.with_fields(failure=summary))
    await report_blocked_rollback(deps, gate_input, decision)
    await end_promotion(deps, promotion, decision.phase, decision.reason, message, status=status)


async def _start(deps: Deps, read: Gathered, verdicts: tuple[NamedVerdict, ...]) -> datetime | None:
    """Record the use of the approval, then the intent, then run Helm. Each is stored before the next begins."""
    gate_input, planned = read.gate_input, read.planned
    if planned is None:
        msg = "all gates are open, but there is no plan"
        raise ValueError(msg)
    if gate_input.assumptions:
        msg = f"all gates are open, but only in a forecast: {', '.join(sorted(gate_input.assumptions))}"
        raise ValueError(msg)
    fencing = await deps.fence()
    change, now = gate_input.change if _requires_change(gate_input) else None, deps.clock.now()
    permit = authorization(gate_input, verdicts, now)
    if change is not None:
        try:
            if gate_input.objects.standard_change is not None and not permit.back_out:
                await approvals.record_use(
                    deps, gate_input.objects.standard_change, change, gate_input.request.actual_promotion
                )
            passed_freezes = () if permit.back_out else overridden_freezes(gate_input, now)
            debts = _emergency_debts(gate_input, verdicts, now)
            lacked = later_fixes(
                gate_input.release, gate_input.objects.releases_by_name, gate_input.request.environment
            )
            change = await changes.record_use(
                deps,
                gate_input.objects.bulk_change or change,
                gate_input.request.actual_promotion,
                planned.plan.digest,
                passed_freezes,
                debts,
                coverage_of_target(gate_input, change, lacked),
                approvals_of_change(verdicts),
            )
            for freeze in passed_freezes:
                await deps.audit.seal(
                    gate_input.stack, override_record(change, freeze, gate_input.request.actual_promotion, permit)
                )
        except GoneError as gone:
            raise ConflictError(str(gone)) from gone
        own_part = part_for_stack(change, gate_input.stack) or change
        gate_input = with_objects(
            gate_input, changes=(own_part,), bulk_change=change if gate_input.objects.bulk_change is not None else None
        )
    promotion = await _write_intent(deps, gate_input, planned.plan, verdicts, fencing, permit)
    deps.change_writers.give_back(promotion.metadata.uid)
    read = replace(read, gate_input=replace(gate_input, request=Request.of(promotion)))
    return await _execute(deps, read, promotion, resumed=False)


def _requires_change(gate_input: PartialInput) -> bool:
    """Whether the environment requires a change. Only then an approval is used up."""
    return gate_input.effective is not None and gate_input.effective.spec.change_control is not None


def _emergency_debts(gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...], now: datetime) -> tuple[Debt, ...]:
    """What has to be made up for after this emergency change. Rolling back under the same change adds nothing."""
    change, effective = gate_input.change, gate_input.effective
    rule = emergency_terms(effective.spec.change_control) if effective else None
    is_rollback = any(row.verdict.reason == reasons.BACK_OUT for row in verdicts if row.gate == reasons.CHANGE_CONTROL)
    if change is None or effective is None or rule is None or is_rollback or not change.is_emergency:
        return ()
    # In each further cluster, only gates count that were not skipped before.
    known = {row.key for row in change.status.debts} if gate_input.request.status.waves else set()
    return tuple(row for row in new_debts(effective.name, rule, verdicts, now) if row.key not in known)


async def _write_intent(
    deps: Deps,
    gate_input: PartialInput,
    plan: Plan,
    verdicts: tuple[NamedVerdict, ...],
    fencing: int,
    permit: Authorization,
) -> Promotion:
    """Enter phase Deploying, and store all that another operator needs to continue after a crash.

    This happens before Helm starts. Raises ConflictError if the promotion has changed since the gates were evaluated.
    """
    promotion, now = gate_input.request.actual_promotion, deps.clock.now()
    deployed = gate_input.release if promotion.spec.action is Action.DEPLOY else None
    removes = promotion.spec.action is Action.REMOVE
    reason = reasons.REMOVING if removes else reasons.DEPLOYING
    verb, where = ("removing", "from") if removes else ("adopting", "in") if gate_input.adopts else ("applying", "to")
    if promotion.spec.hands_over:
        verb, where = "handing over", "in"
    elif promotion.spec.action is Action.ROLLBACK:
        verb, where = "rolling back", "in"
    status = enter_phase(
        status_with_gates(promotion.status, gate_input, verdicts, now),
        Phase.DEPLOYING,
        now,
        f"all gates are open; {verb}",
    )
    to = "to " if promotion.spec.action is Action.ROLLBACK else ""
    message = f"{verb} {to}{promotion.spec.release_ref.name} {where} {plan.namespace}"
    generation = promotion.metadata.generation
    # The fix of a failed migration has no way back either. For both, the approved rollback plan is kept, because people
    # need it after a failure.
    is_irreversible = deployed is not None and bool(deployed.spec.irreversible() or fixes_failed_migration(gate_input))
    # The people of a stack may not read a bulk change.
    change = gate_input.change if is_irreversible and gate_input.objects.bulk_change is None else None
    agreed = change.spec.rollback_plan if change else None
    # After the first of several clusters, this is the same execution.
    began = promotion.status.execution.started_at if promotion.status.execution else now
    status = status.with_fields(
        observed_generation=generation,
        conditions=progress_conditions(status, None, reason, message, generation=generation, now=now),
        execution=Execution(holder=deps.leadership.holder, fencing=fencing, started_at=began),
        waves=begin_wave(gate_input.observed.waves, cluster_of(plan.namespace), now),
        components=initial_components(gate_input, plan),
        steps=pending_steps(plan.steps) if promotion.spec.action is Action.DEPLOY else (),
        change=change_name_in_stack(gate_input.change, gate_input.stack) if gate_input.change else None,
        application=gate_input.release.spec.application if gate_input.release else None,
        release_digest=gate_input.release.status.digest if gate_input.release else None,
        covers=covered_by_sign_offs(deps, gate_input),
        authorization=permit,
        bought=gate_input.bought,
        # An adoption applies nothing, so it deploys no artifacts.
        artifacts=None if gate_input.adopts else deployed_artifacts(gate_input, now) or None,
        irreversible=is_irreversible or None,
        rollback_plan=ApprovedRollback(strategy=agreed.strategy.value, steps=agreed.steps) if agreed else None,
        forecast=None,
        # A watch period in the status is that of the cluster before.
        watch=None,
        waits_for=waits_for_deployer(gate_input.effective, plan.namespace),
    )
    try:
        promotion = await write_status(deps, promotion, status, guarded=True)
    except GoneError as gone:
        # A promotion that was deleted meanwhile must not start either.
        raise ConflictError(str(gone)) from gone
    deps.events.emit(promotion, Severity.NORMAL, reason, message)
    # Some gates pass with a warning, which people should see when the deployment starts.
    for row in verdicts:
        if row.verdict.reason in _WARNING_REASONS:
            deps.events.emit(promotion, Severity.WARNING, row.verdict.reason, row.verdict.message)
    return promotion


async def _resume(deps: Deps, promotion: Promotion) -> datetime | None:
    """Continue an execution that another process or pass began. While it only waits, nothing is planned again."""
    if stage_of(promotion.status) is Stage.MEASURING:
        measure_at = await metrics.keep_measuring(deps, promotion)
        if measure_at is not None:
            return measure_at
    running = deps.executions.get(promotion.metadata.uid)
    continuation = running.continuation if running is not None else None
    if running is not None and continuation is None:
        return None
    target = _executed_target(promotion)
    with deps.executions.reserve(*target, promotion.metadata.uid) as exclusive:
        if not exclusive:
            return deps.clock.now() + deps.options.plan_retry
        if continuation is not None:
            deps.free_worker()
            return await _execute_running(deps, promotion, lambda _: continuation(promotion))
        slot = deps.deployment_slots.slot(
            promotion.metadata.uid,
            promotion.metadata.namespace,
            cluster_of(target[0]),
            size=deps.large_work.size_in(target[0]),
        )
        deps.free_worker()
        async with slot:
            return await _resume_on_target(deps, promotion)


async def _resume_on_target(deps: Deps, promotion: Promotion) -> datetime | None:
    try:
        read = await gatherer.gather_fresh(deps, promotion)
    except (RefusedError, UnreachableError) as error:
        return await report_interruption(deps, promotion, str(error), outage=isinstance(error, UnreachableError))
    current = read.gate_input.request.actual_promotion
    if not current.status.is_executing:
        return deps.clock.now()
    if (
        isinstance(read.gate_input.observed.plan, PlanProblem)
        and _is_transient(read.gate_input.observed.plan)
        and not _can_do_without(current.status, read.gate_input.observed.plan)
        and not current.spec.abort
    ):
        return await report_interruption(deps, current, read.gate_input.observed.plan.message, outage=True)
    plan = current.status.plan
    if read.planned is not None and (plan is None or read.planned.plan.digest != plan.digest):
        # What would be applied now is not what the gates allowed.
        read = replace(read, gate_input=with_observed(read.gate_input, plan=None), planned=None)
    current = await _claim_execution(deps, current)
    log.info("resuming an execution", promotion=promotion.metadata.name, namespace=promotion.metadata.namespace)
    read = replace(read, gate_input=replace(read.gate_input, request=Request.of(current)))
    return await _execute(deps, read, current, resumed=True)


def _is_transient(problem: PlanProblem) -> bool:
    """Whether the problem can go away without anybody's help, so that the execution only has to wait."""
    return problem.reason in _TRANSIENT_REASONS and not problem.final


def _can_do_without(status: PromotionStatus, problem: PlanProblem) -> bool:
    """Whether only the charts are missing, and the execution backs out, which restores Helm's revisions."""
    has_failed = stage_of(status) is Stage.BACKING_OUT or any(each.state == "Failed" for each in status.verification)
    return has_failed and problem.reason in CHART_UNAVAILABLE


async def _claim_execution(deps: Deps, promotion: Promotion) -> Promotion:
    """Record this process as the one that executes the promotion. Raises NotLeaderError if a later leader does."""
    fencing = await deps.fence()
    execution = promotion.status.execution
    if execution is None:
        msg = f"promotion {promotion.metadata.name} is executing, but status.execution is missing"
        raise ValueError(msg)
    if execution.fencing > fencing:
        msg = f"{execution.holder} is a later leader (fencing number {execution.fencing})"
        raise NotLeaderError(msg)
    claim: dict[str, object] = {"holder": deps.leadership.holder, "fencing": fencing}
    if (execution.holder, execution.fencing) != (deps.leadership.holder, fencing):
        claim["attempt"] = execution.attempt + 1
    status = promotion.status.with_fields(execution=execution.with_fields(**claim))
    return await write_status(deps, promotion, status, guarded=True)


async def _execute(deps: Deps, read: Gathered, promotion: Promotion, *, resumed: bool) -> datetime | None:
    return await _execute_running(deps, promotion, partial(execute, deps, read, promotion, resumed=resumed))


async def _execute_running(
    deps: Deps, promotion: Promotion, work: Callable[[RunningPromotion], Awaitable[datetime | None]]
) -> datetime | None:
    try:
        with deps.executions.executing(promotion.metadata.uid) as running:
            if promotion.spec.abort:
                running.aborted.set()
            return await work(running)
    except NotLeaderError:
        log.warning("leadership lost; the next leader resumes the execution", promotion=promotion.metadata.name)
        raise
    except ConflictError:
        raise
    except PortError as error:
        if isinstance(error, GoneError) and await _report_deleted_promotion(deps, promotion):
            return None
        log.warning("an execution was interrupted", promotion=promotion.metadata.name, problem=str(error))
        return await report_interruption(
            deps, promotion, str(error), outage=isinstance(error, UnreachableError | CacheError)
        )
    except Exception as error:
        cause = f"an error in Lockflight ({type(error).__name__}), see the operator's log"
        await report_interruption(deps, promotion, cause, outage=False)
        raise


async def _report_deleted_promotion(deps: Deps, promotion: Promotion) -> bool:
    """Report on the Environment if the promotion was deleted while it was being executed. Returns whether it was."""
    stack, name = promotion.metadata.namespace, promotion.metadata.name
    if await read_same(deps, promotion) is not None:
        return False
    log.warning("promotion deleted while it was being executed", promotion=name, namespace=stack)
    environment = deps.store.get(Environment, stack, promotion.spec.environment_ref.name)
    if environment is not None:
        message = (
            f"promotion {name} was deleted during its deployment, so what runs there is not verified: promote the "
            "release again"
        )
        deps.events.emit(environment, Severity.WARNING, reasons.PROMOTION_DELETED, message)
    return True


def interrupt(deps: Deps, promotion: Promotion, aborted_by: str = "") -> None:
    """Abort a promotion that this process executes; no effect if it does not. A rollback is never interrupted.

    ``aborted_by`` names what aborts it if that is not a person.
    """
    running = deps.executions.get(promotion.metadata.uid)
    if running is None:
        return
    if deps.store.promotion(promotion.metadata.uid) is None:
        deps.executions.forget_paused(promotion.metadata.uid)
    if not running.aborted.is_set():
        running.aborted_by = aborted_by
    running.aborted.set()
    if running.helm_release is not None:
        deps.cancel_action(*running.helm_release)
