"""Enter and end the phases of a promotion, build its status, and find out whether people revoked its permission."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from functools import reduce
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.ballots import MAX_ROLES
from lockflight.api.common import Condition, condition, merge, shortened
from lockflight.api.configuration import ReturningValues
from lockflight.api.next_steps import MAX_STEPS, Meaning
from lockflight.api.promotion import (
    Action,
    ComponentStatus,
    GateStatus,
    HistoryEntry,
    Phase,
    PlannedComponentStatus,
    PlanStatus,
    Promotion,
    PromotionStatus,
    RemovedStatus,
)
from lockflight.api.rollbacks import MAX_SECRET_PATHS
from lockflight.policy.audit.retention.in_use import is_active
from lockflight.policy.calendar.freeze_overrides import aborting_freeze
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.gates import GATES, evaluate_all, gates_where
from lockflight.policy.history.revisions import next_revision, rollback_revisions
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.plans.values.generated import generated_status
from lockflight.policy.plans.values.pending import join_returning
from lockflight.policy.promotions.external_steps import cancel_verifications
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.waves import end_waves
from lockflight.policy.releases.routes.two_lines import route_of_promotion
from lockflight.policy.steps.order import for_status
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import trail
from lockflight.workflow.gates import gatherer
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.deployers.run import Run, announce_phase

_GATES_DECIDED_BY_PEOPLE: Final = gates_where(lambda gate: gate.stops_deployment)
_REVOCATION_REASONS: Final = frozenset(reason for gate in GATES.values() for reason in gate.revocations)
_NOT_A_REVOCATION: Final = (
    reasons.CANNOT_EVALUATE,
    reasons.PLAN_MISSING,
    reasons.PLAN_CHANGED,
    reasons.APPROVAL_EXPIRED,
    reasons.SCHEDULE_ENDED,
)


async def end_run(run: Run, phase: Phase, message: str) -> None:
    """Write the final status of an execution, and report it as event, metric and audit record."""
    now, generation = run.deps.clock.now(), run.promotion.metadata.generation
    await run.save(finished_status(run.status, phase, phase.value, message, now, generation=generation))
    run.announce(phase, message)
    await trail.seal_promotion(run.deps, run.promotion)


async def end_promotion(
    deps: Deps, promotion: Promotion, phase: Phase, reason: str, message: str, *, status: PromotionStatus | None
) -> None:
    """Write the final status, and report it as event, metric and audit record.

    Raises ConflictError if the promotion changed since this was decided.
    """
    now, generation = deps.clock.now(), promotion.metadata.generation
    final = finished_status(status or promotion.status, phase, reason, message, now, generation=generation)
    written = await write_status(deps, promotion, final, guarded=True)
    announce_phase(deps, promotion, phase, message)
    await trail.seal_promotion(deps, written)


async def permission_revoked(deps: Deps, promotion: Promotion) -> str | None:
    """Evaluate the gates again after a Helm action. Returns what people revoked, or None to continue.

    Time does not stop what has begun: neither the end of a schedule does, nor a freeze unless it says Abort. A
    rollback is never stopped halfway. Raises PortError.
    """
    if promotion.rolls_back:
        return None
    read = await gatherer.gather_fresh(deps, promotion)
    plan, now = read.gate_input.observed.plan, deps.clock.now()
    if isinstance(plan, PlanProblem) and plan.reason in CLUSTER_PROBLEMS:
        # Nothing is known about the target, so nothing was revoked either. The promotion is resumed later.
        raise UnreachableError(plan.message)
    freeze = aborting_freeze(read.gate_input, now)
    if freeze is not None:
        return freeze
    skipped = promotion.status.authorization.skipped if promotion.status.authorization else ()
    for row in evaluate_all(read.gate_input, now):
        verdict = row.verdict
        revoked = (
            row.gate in _GATES_DECIDED_BY_PEOPLE and verdict.reason not in _NOT_A_REVOCATION
        ) or verdict.reason in _REVOCATION_REASONS
        # A gate that an emergency skipped at its start may show as closed now, but nobody has revoked anything.
        skip = GATES[row.gate].skip
        was_skipped = skip is not None and skip.owed_as in skipped and verdict.reason in skip.reasons
        if revoked and not verdict.open and not was_skipped:
            return f"gate {row.gate} closed: {verdict.with_command}"
    return None


def enter_phase(status: PromotionStatus, phase: Phase, now: datetime, message: str) -> PromotionStatus:
    """The status in ``phase``, with a new entry in its history; unchanged if it is in that phase already."""
    if status.phase is phase:
        return status
    entry = HistoryEntry(phase=phase, at=now, message=shortened(message, 512))
    entered = status.with_fields(phase=phase, history=(*status.history, entry))
    # A started promotion stays in use until its environment and release show this phase; ``protect`` then frees it.
    return entered.with_fields(in_use=status.execution is not None or is_active(entered))


def finished_status(
    status: PromotionStatus, phase: Phase, reason: str, message: str, now: datetime, *, generation: int
) -> PromotionStatus:
    """The status of a promotion that has ended in ``phase``."""
    ended = enter_phase(status, phase, now, message)
    execution = ended.execution.with_fields(finished_at=now) if ended.execution else None
    taken_back = execution is not None and execution.remediation in ("Rollback", "Uninstall", "None")
    return ended.with_fields(
        waves=end_waves(ended.waves, taken_back=taken_back),
        observed_generation=generation,
        conditions=progress_conditions(
            ended,
            phase is Phase.SUCCEEDED,
            reason,
            message,
            # kstatus has no other way to say that whatever waits for it must not continue.
            stalled=phase is not Phase.SUCCEEDED,
            generation=generation,
            now=now,
        ),
        execution=execution,
        verification=cancel_verifications(ended.verification, now),
        finished_at=now,
        waits_for=None,
        forecast=None,
    )


def progress_conditions(  # noqa: PLR0913
    status: PromotionStatus,
    succeeded: bool | None,  # noqa: FBT001
    reason: str,
    message: str,
    *,
    stalled: bool = False,
    generation: int,
    now: datetime,
) -> tuple[Condition, ...]:
    """Return the conditions Succeeded, Reconciling, and Stalled. ``stalled`` means that it will never succeed."""
    parts = [
        condition(reasons.SUCCEEDED, succeeded, reason, message, generation=generation, now=now),
        condition(reasons.RECONCILING, succeeded is None, reason, message, generation=generation, now=now),
        condition(reasons.STALLED, stalled, reason, message, generation=generation, now=now),
    ]
    return merge(status.conditions, parts)


def status_with_gates(
    status: PromotionStatus, gate_input: PartialInput, verdicts: tuple[NamedVerdict, ...], now: datetime | None = None
) -> PromotionStatus:
    """The status with the verdict of every gate and the plan. With ``now``, also with the route."""
    if now is not None:
        # A label in Helm's storage may be no version. Gate Version is closed then, and says so.
        with suppress(ValueError):
            status = status.with_fields(route=route_of_promotion(gate_input, verdicts, now))
    if gate_input.release is not None:
        is_adoption = gate_input.release.spec.adopts is not None and gate_input.request.action is Action.DEPLOY
        status = status.with_fields(adoption=is_adoption or None)
    if status.execution is None and not gate_input.request.current_values:
        status = status.with_fields(returning_values=reduce(join_returning, _returning_values(gate_input), None))
    gates = tuple(
        GateStatus(
            name=v.gate,
            outcome=v.verdict.outcome,
            reason=v.verdict.reason,
            meaning=Meaning.to_store(v.verdict.reason),
            message=shortened(v.verdict.message, 4096),
            retry_at=v.verdict.retry_at,
            polled=v.verdict.polled or None,
            evidence=v.verdict.evidence[:64] or None,
            blockers=v.verdict.blockers[:MAX_STEPS] or None,
            behind_blockers=v.verdict.is_behind_blockers or None,
            steps=for_status(v.verdict.steps),
            **_missing_approvals(gate_input, v.verdict),
        ).with_fields(freezes=v.verdict.freezes)
        for v in verdicts
    )
    if isinstance(gate_input.observed.plan, Plan):
        removals = gate_input.observed.removals if isinstance(gate_input.observed.removals, tuple) else None
        return status.with_fields(
            gates=gates, plan=plan_status(gate_input.observed.plan).with_fields(removals=removals or None)
        )
    # Between two clusters, the plan says what was deployed to the first one.
    return status.with_fields(gates=gates, plan=status.plan if status.waves else None)


def _returning_values(gate_input: PartialInput) -> Iterator[ReturningValues | None]:
    """The earlier values that a rollback brings back in each cluster. Most rollbacks keep those from Secrets."""
    for each in (s.observed for s in gate_input.in_each_cluster):
        if isinstance(each.returning_values, ReturningValues):
            way = each.plan.rollback if isinstance(each.plan, Plan) else None
            yield each.returning_values if way and way.drops_secrets else each.returning_values.without_secrets()


def _missing_approvals(gate_input: PartialInput, verdict: Verdict) -> dict[str, Any]:
    """The fields of a gate's status that say which change waits for whom."""
    if gate_input.change is None or verdict.reason not in (reasons.APPROVALS_MISSING, reasons.PLAN_CHANGED):
        return {}
    roles = verdict.roles[:MAX_ROLES]
    return {"change": change_name_in_stack(gate_input.change, gate_input.stack), "roles": roles}


def plan_status(plan: Plan) -> PlanStatus:
    """The plan in the form in which status shows it."""
    return PlanStatus(
        digest=plan.digest,
        digest_version=plan.digest_version,
        secrets_digest=plan.secrets_digest or None,
        namespace=plan.namespace,
        rollback=plan.rollback,
        components=tuple(
            PlannedComponentStatus(
                name=c.name,
                chart_digest=c.chart_digest,
                values_digest=c.values_digest,
                manifest_digest=c.manifest_digest,
                values_from=c.values_from[:40],
                unstable=c.unstable,
                generated=generated_status(c),
                secret_paths=c.secret_paths if 0 < len(c.secret_paths) <= MAX_SECRET_PATHS else None,
            ).with_fields(images=c.images, other_images=c.other_images or None)
            for c in plan.components
        ),
        removes=tuple(
            RemovedStatus(
                helm_release=r.helm_release,
                revision=r.revision,
                release=r.release or None,
                version=r.version or None,
                release_digest=r.release_digest or None,
                plan=r.plan or None,
                gone=r.is_gone or None,
            )
            for r in plan.removes
        ),
    )


def initial_components(gate_input: PartialInput, plan: Plan) -> tuple[ComponentStatus, ...]:
    """The components before anything is applied, each with the verified revision to return to."""
    if plan.removes and gate_input.release is not None:
        prefix = f"{gate_input.release.spec.application}-"
        return tuple(
            ComponentStatus(
                name=r.helm_release.removeprefix(prefix),
                helm_release=r.helm_release,
                previous_revision=r.revision,
                state="Pending",
            )
            for r in plan.removes
        )
    return_to = {} if gate_input.request.action is Action.ROLLBACK else rollback_revisions(gate_input)
    return tuple(
        ComponentStatus(
            name=c.name,
            helm_release=c.helm_release,
            previous_revision=return_to.get(c.helm_release, 0),
            made=(next_revision(gate_input.observed.revisions, c.helm_release),),
            state="Pending",
        )
        for c in plan.components
    )
