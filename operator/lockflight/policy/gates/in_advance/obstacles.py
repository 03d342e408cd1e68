"""Asks the gates three questions before a promotion exists.

``find_obstacles`` tells a new release what a later environment will refuse, such as an image without a digest.
``check_authorized`` says whether a pipeline or Argo CD may carry out an approved change right now.
``closed_after_approval`` warns the approvers of an emergency of the gates that will stay closed anyway.

For gates that need the rendered charts, a change takes the verdicts of its waiting promotion. Evaluating them here
would render the charts again, and never authorize a change that another tool carries out.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import ChangeType, Tier, find, shown
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.obstacles import BlockingFreeze, ClosedGate
from lockflight.api.promotion import Action, Outcome, Phase, Promotion
from lockflight.api.release import Obstacle, Release
from lockflight.policy.approvals.conditions import list_conditions
from lockflight.policy.approvals.decision_steps import confirmation_step
from lockflight.policy.approvals.pauses import held_or_deferred, is_planned_work
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.calendar.freeze_overrides import (
    blocking_freeze,
    freezes_for_promotion,
    promotion_target,
)
from lockflight.policy.calendar.freezes import freeze_key
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict, passed, waiting
from lockflight.policy.gates import GATES, evaluate, evaluate_as_approved, evaluate_one, gates_where
from lockflight.policy.gates.bypass import skips
from lockflight.policy.gates.gate import Foreseen
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.plans.values.merging import missing_overlay
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, GateInput, PartialInput, with_observed
from lockflight.policy.promotions.observed import Observed
from lockflight.policy.releases.fixes.undone_text import waiting_reason
from lockflight.policy.releases.routes.expected import with_expected_route
from lockflight.policy.releases.routes.replacement import replaced_by

_MAX_MESSAGE_LENGTH = 1024
_CHART_FAULTS: Final = (reasons.RENDER_FAILED, reasons.HELM_STORAGE_SECRET)
"""The problems of a chart that no permission from the platform team can resolve."""


def environments_to_plan(effective_environments: Mapping[str, EffectiveEnvironment]) -> tuple[str, ...]:
    """Return the environments to plan for: the first one and the strictest one represent all others."""
    names = _later_environments(effective_environments)
    return tuple(dict.fromkeys((names[0], names[-1]))) if names else ()


def find_obstacles(
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
    plans: Mapping[str, Plan | PlanProblem],
    rights: Rights,
    now: datetime,
) -> tuple[Obstacle, ...]:
    """Return everything for which a later environment will refuse the release, each with its environments.

    What is merely missing yet, such as sign-offs, approvals, and evidence, is no obstacle.
    """
    obstacles: dict[tuple[str, Foreseen], list[str]] = {}
    passed = {row.name for row in release.status.environments if row.signed}
    strictest = list(plans.values())[-1] if plans else None
    if isinstance(strictest, PlanProblem) and strictest.reason == reasons.NO_OVERLAY:
        strictest = None
    for name in _later_environments(effective_environments):
        if name in passed or name not in environments:
            continue
        plan = missing_overlay(release, name) or plans.get(name, strictest)
        problems = []
        if name in plans and isinstance(plan, PlanProblem) and plan.reason == reasons.RENDER_FAILED:
            # It may be due to the values of this environment, so it says nothing about the others.
            problems.append((reasons.BINDING, Foreseen(plan.message, waits=not plan.final)))
        inputs = with_observed(
            input_ahead(release, environments[name], effective_environments[name], plan), rights=rights
        )
        problems += [(gate.name, each) for gate in GATES.values() for each in gate.foresees(inputs, now)]
        for gate, each in problems:
            obstacles.setdefault((gate, each._replace(message=each.message[:_MAX_MESSAGE_LENGTH])), []).append(name)
    return tuple(
        Obstacle(environments=tuple(names), gate=gate, message=each.message, waits=each.waits or None)
        for (gate, each), names in obstacles.items()
    )


def promotable_reason(obstacles: Sequence[Obstacle], plans: Mapping[str, Plan | PlanProblem]) -> str:
    """The reason of the condition Promotable. A chart is unusable if it fails in every environment that was planned."""
    if not obstacles:
        return reasons.NO_OBSTACLES
    failed = [isinstance(plan, PlanProblem) and plan.reason in _CHART_FAULTS for plan in plans.values()]
    return reasons.CHART_UNUSABLE if failed and all(failed) else reasons.OBSTACLES_FOUND


def _later_environments(effective_environments: Mapping[str, EffectiveEnvironment]) -> list[str]:
    """The shared environments that take releases, the lowest tier first."""
    tiers = {name: each.spec.tier for name, each in effective_environments.items() if not each.spec.retired}
    return sorted((name for name in tiers if tiers[name] is not Tier.LOCAL), key=lambda name: tiers[name].rank)


def provenance_obstacles(s: PartialInput, now: datetime) -> tuple[Obstacle, ...]:
    """Return what gate Provenance will refuse. Signatures that are merely missing yet are no obstacle."""
    verdict = evaluate_one(reasons.PROVENANCE, s, now)
    is_denied = verdict.outcome is Outcome.DENIED
    if not is_denied and verdict.reason not in (reasons.NO_MATCHING_RULE, reasons.SIGNER_NOT_TRUSTED):
        return ()
    environments, message = (s.request.environment,), verdict.with_command[:_MAX_MESSAGE_LENGTH]
    return (Obstacle(environments=environments, gate=reasons.PROVENANCE, message=message, waits=not is_denied or None),)


def input_ahead(
    release: Release, environment: Environment, effective: EffectiveEnvironment, plan: Plan | PlanProblem | None
) -> GateInput:
    """Return the input of the gates for a promotion that does not exist yet."""
    request = Request.ahead(release, environment.metadata.name)
    return GateInput(request, release, environment, effective, observed=Observed(plan=plan))


def describe_obstacles(obstacles: Sequence[Obstacle]) -> str:
    """Return all obstacles on one line."""
    return "; ".join(f"{', '.join(each.environments)}: {each.message}" for each in obstacles)


# The condition Authorized, for those who carry out a change themselves, such as Argo CD or a pipeline


AUTHORIZED_GATES: Final = gates_where(lambda gate: gate.guards_authorized)
"""The gates that are evaluated for a change. All others need a plan or Helm, so its promotion answers for them."""

_CARRIED_OUT: Final = (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT)


def check_authorized(
    status: ChangeRequestStatus,
    targets: Sequence[PartialInput],
    now: datetime,
    gates: Sequence[str] = AUTHORIZED_GATES,
) -> Verdict:
    """Return whether the change may be carried out now: it is approved, its gates are open, and no promotion waits.

    ``targets`` has an input with this change for each of its environments. ``gates`` are the gates to evaluate.
    """
    approved = find(status.conditions, reasons.APPROVED)
    if status.phase not in _CARRIED_OUT or approved is None or approved.status != "True":
        phase = status.phase.value if status.phase else "New"
        return waiting(
            reasons.NOT_AUTHORIZED,
            f"the change is {phase}: {approved.message if approved else 'nobody has approved it yet'}",
        )
    if not targets:
        return waiting(reasons.NOT_AUTHORIZED, "the environments in spec.environments do not exist")
    if (paused := _paused(targets[0].change)) is not None:
        return paused
    if blocking := [each.message for each in status.undoes or () if each.blocks]:
        return waiting(waiting_reason(status.undoes or ()), "; ".join(shown(blocking, 4)))
    verdicts = ((s, row) for s in targets for row in evaluate(_still_asked(gates, s), s, now))
    rows = [(s, row) for s, row in verdicts if not skips(s, GATES[row.gate], row.verdict)]
    times = [row.verdict.retry_at for _, row in rows if row.verdict.retry_at and row.verdict.retry_at > now]
    next_check = min(times, default=None)
    closed = [(s.request.environment, row) for s, row in rows if not row.verdict.open]
    if closed:
        message = "; ".join(dict.fromkeys(f"{name}: {row.gate}: {row.verdict.message}" for name, row in closed))
        steps = (each for _, row in closed for each in row.verdict.steps)
        return waiting(closed[0][1].verdict.reason, message, *steps, retry_at=next_check)
    for promotion in (each for s in targets for each in s.objects.upstream_promotions if _is_under_change(each, s)):
        if waits_for := gates_closed_despite_approval(promotion):
            message = f"promotion {promotion.metadata.name} waits for {', '.join(gate for gate, _ in waits_for)}"
            return waiting(waits_for[0][1], message, retry_at=next_check)
    return passed("the change may be carried out now", reasons.AUTHORIZED, next_check)


def _paused(change: ChangeRequest | None) -> Verdict | None:
    """Wait if the change is deferred or has inherited a pause. It stays approved, since a rollback need not wait."""
    if change is None or not is_planned_work(change):
        return None
    if unmet := change.status.unmet_conditions:
        message = f"it has inherited the condition {list_conditions(unmet)}"
        return waiting(reasons.CONDITION_UNMET, message, confirmation_step(change, unmet[0].role, unmet))
    return held_or_deferred(change)


def why_replaced(change: ChangeRequest, targets: Sequence[PartialInput], now: datetime) -> str | None:
    """Return which release has taken the place for which a normal change was raised; None if none has."""
    if change.spec.type is not ChangeType.NORMAL or not any(replaced_by(s, s.release) for s in targets if s.release):
        return None
    verdicts = [evaluate_one(reasons.CADENCE, s, now) for s in targets]
    return verdicts[0].message if all(each.reason == reasons.CANDIDATE_REPLACED for each in verdicts) else None


def _still_asked(gates: Sequence[str], s: PartialInput) -> Sequence[str]:
    """Return the gates without Cadence once the deployment has begun: a train only says when it may begin."""
    used = {use.promotion_uid for use in s.change.status.used_by} if s.change is not None else set()
    phases = (
        each.status.phase
        for each in s.objects.upstream_promotions
        if each.metadata.uid in used and _is_under_change(each, s)
    )
    is_under_way = any(
        phase is not None and not phase.final and phase not in (Phase.WAITING, Phase.ON_HOLD) for phase in phases
    )
    return [gate for gate in gates if not (is_under_way and gate == reasons.CADENCE)]


def _is_under_change(promotion: Promotion, s: PartialInput) -> bool:
    """Whether a promotion of its release would use the change of ``s``. One that names none uses the only open one."""
    spec, own = promotion.spec, s.request
    does_the_same = (spec.action is Action.REMOVE) == (own.action is Action.REMOVE)
    is_for_target = does_the_same and spec.environment_ref.name == own.environment
    return is_for_target and spec.change_request_ref in (None, own.change)


def gates_closed_despite_approval(promotion: Promotion) -> tuple[tuple[str, str], ...]:
    """Return the gates, with reasons, that keep an approved promotion waiting, and that its change cannot ask."""
    status = promotion.status
    if status.phase not in (Phase.WAITING, Phase.ON_HOLD) or promotion.spec.abort:
        return ()
    if not any(each.name == reasons.CHANGE_CONTROL and each.outcome is Outcome.PASSED for each in status.gates):
        return ()
    closed = (each for each in status.gates if each.outcome not in (Outcome.PASSED, Outcome.NOT_APPLICABLE))
    return tuple((each.name, each.reason) for each in closed if each.name not in AUTHORIZED_GATES)


# Asks the gates which of them stay closed once an emergency is approved.


def closed_after_approval(s: PartialInput, now: datetime) -> tuple[ClosedGate, ...]:
    """The gates that stay closed for the promotion once its emergency has the approvals of the environment."""
    s = with_expected_route(s, now)
    return tuple(
        ClosedGate(
            environment=s.request.environment,
            gate=row.gate,
            reason=row.verdict.reason,
            message=row.verdict.with_command[:1024],
        ).with_fields(freezes=tuple(_blocking_freezes(s, row.verdict, now)))
        for row in evaluate_as_approved(s, now)
        if not row.verdict.open and row.verdict.reason not in GATES[row.gate].no_obstacles
    )


def _blocking_freezes(s: PartialInput, verdict: Verdict, now: datetime) -> Iterator[BlockingFreeze]:
    target = promotion_target(s)
    if target is None or not verdict.freezes:
        return
    status = freezes_for_promotion(s, target, now)
    occurrences: list[tuple[FreezeWindow, Span | None]] = [
        *((each.freeze, each.span) for each in (*status.active, *status.upcoming)),
        *((each.freeze, None) for each in status.invalid),
    ]
    for key in verdict.freezes:
        freeze, span = next(each for each in occurrences if freeze_key(each[0]) == key)
        yield blocking_freeze(s, freeze, span, now)
