"""Reconcile a ChangeRequest: plan it, count approvals, follow up on obligations, and set its phase."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import cache, partial
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import (
    ChangePhase,
    ChangePlan,
    ChangeRequest,
    ChangeRequestStatus,
    FreezeInSchedule,
    Use,
)
from lockflight.api.common import ChangeType, find
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import Debt
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.decisions import change_approvals, pattern_approvals
from lockflight.policy.calendar.freezes import freezes_in_schedule, frozen_periods
from lockflight.policy.calendar.windows import Target
from lockflight.policy.changes.bulk import next_free_slot, qualified_name, schedule_conflicts
from lockflight.policy.changes.change import (
    Assessment,
    change_status,
    observed_approvals,
    with_impossible_schedule,
)
from lockflight.policy.changes.emergency import (
    add_debts,
)
from lockflight.policy.changes.override import change_is_exempt, freezes_to_override
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.changes.standard import check_pattern as judge_standard_change
from lockflight.policy.environments.settings import lower_environments_not_passed, unreachable_because
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.terms.digests import change_digest
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.terms.verdicts import Verdict, passed, waiting
from lockflight.ports.operator import Severity
from lockflight.workflow.audit import trail
from lockflight.workflow.change import assess as activities
from lockflight.workflow.change.assess import Assessment as EnvironmentAssessment
from lockflight.workflow.change.assess import add_field_changes
from lockflight.workflow.change.assess import assess as assess_target
from lockflight.workflow.change.authorized import set_authorized_condition
from lockflight.workflow.change.debts import settle_debts
from lockflight.workflow.gather import rule_objects
from lockflight.workflow.gather.rule_objects import ask_rights, calendar_of, critical_date_freezes
from lockflight.workflow.gather.snapshot import bulk_changes, effective_environment
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, key_of
from lockflight.workflow.runtime.status import write_status

AFTER_USE: Final = timedelta(seconds=2)
"""When to look at a change again that a promotion is about to use."""
_WHILE_DEPLOYING: Final = timedelta(seconds=10)
"""How long after its use by a promotion a change is updated. If the promotion has ended by then, once is enough."""


def unreachable_environments(deps: Deps, change: ChangeRequest, release: Release | None) -> tuple[str, ...]:
    """Problems for environments that the release can never reach, so that nobody is asked to approve them."""
    if change.spec.unauthorized is not None or release is None or change.spec.removes:
        return ()
    stack = change.metadata.namespace
    environments = {e.metadata.name: e for e in deps.store.list(Environment, stack)}

    @cache
    def effective(name: str) -> EffectiveEnvironment | None:
        return effective_environment(deps, environments[name]) if name in environments else None

    passed_environments = {row.name for row in release.status.environments}
    # Emergencies may skip environments, and hotfixes take a shorter path.
    in_order = change.spec.type is not ChangeType.EMERGENCY and change.spec.hotfix is None
    unreachable = [
        (name, problem)
        for name in change.spec.environments
        if name not in used_environments(change)
        and (problem := unreachable_because(name, effective, passed_environments, in_order=in_order)) is not None
    ]
    allowed = ", ".join(sorted(environments)) or "none yet"
    return tuple(
        f"spec.environments names {name}, which no release can reach: {problem} (environments of {stack}: {allowed})"
        for name, problem in unreachable
    )


async def reconcile(deps: Deps, change: ChangeRequest) -> datetime | None:
    """Reconcile once; returns when to reconcile again. Raises PortError."""
    if change_is_finished(change):
        # A finished change is not modified any more.
        if await trail.has_unsealed_entries(deps, change):
            await trail.seal_change(deps, change)
        return None
    stack, now = change.metadata.namespace, deps.clock.now()
    if deps.change_writers.busy(key_of(change)):
        # A promotion is about to use the approval. Its write leads to the next reconciliation.
        return now + AFTER_USE
    release = deps.store.get(Release, stack, change.spec.release) if change.spec.release else None
    environments = {
        name: environment
        for name in change.spec.environments
        if (environment := deps.store.get(Environment, stack, name)) is not None
    }
    effective_environments = {name: effective_environment(deps, e) for name, e in environments.items()}
    effective_of_debts = {**effective_environments, **_environments_of_uses(deps, change)}
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER, stack, change.metadata.name)
    running = {p.metadata.uid for p in promotions if p.status.phase is not None and p.status.phase.executing}
    last_use_at = max((use.at for use in change.status.used_by if use.promotion_uid in running), default=None)
    if last_use_at is not None and now < last_use_at + _WHILE_DEPLOYING:
        return last_use_at + _WHILE_DEPLOYING
    remaining_environments = {
        name: e for name, e in environments.items() if name not in _environments_being_removed(change, promotions)
    }
    assessed = await _assess_environments(deps, change, release, remaining_environments, effective_environments)
    plans, problems = plans_of(
        change, release, assessed, effective_environments, _environments_being_removed(change, promotions)
    )
    plans = await add_field_changes(deps, change, plans, assessed)
    problems = (*unreachable_environments(deps, change, release), *problems)
    digest = change_digest(plans) if plans and not problems else None
    deployed_release = release if not change.spec.removes else None
    missed = (
        lower_environments_not_passed(
            deployed_release, change.spec.environments, tuple(deps.store.list(Environment, stack))
        )
        if deployed_release
        else ()
    )
    fields: dict[str, object] = {"plans": plans, "plan_digest": digest, "not_passed": ", ".join(missed)[:1024] or None}
    targets = _targets_with_freezes(deps, change, release, effective_environments)
    fields |= _conflicts(deps, change, effective_environments, targets, now)
    fields["freezes"] = _freezes_in_schedule(change, effective_environments, targets)
    with_plans = change.with_fields(status=change.status.with_fields(**fields))
    pattern = await _evaluate_standard_change(deps, with_plans, assessed, effective_environments)
    namespaces = dict.fromkeys((deps.options.root_namespace, stack))
    delegations = tuple(d for namespace in namespaces for d in deps.store.list(Delegation, namespace))
    ballot = change_approvals(
        change, (), tuple(effective_of_debts.values()), release=release, plan_digest=digest, delegations=delegations
    )
    # Other tools act on the condition of an activity without checking again, so use fresh permissions.
    rights = await ask_rights(deps, ballot.questions(deps.options.persons), fresh=change.spec.activity is not None)
    listed = deps.store.list_cached(FreezeWindow, deps.options.root_namespace, stack)
    overridden = freezes_to_override(
        change, (*listed, *critical_date_freezes(deps, stack, effective_environments.values(), now))
    )
    owed, ratification, next_debt_check = await settle_debts(
        deps, with_plans, effective_of_debts, release, ballot, rights
    )
    with_plans = with_plans.with_fields(status=with_plans.status.with_fields(debts=owed))
    followed = tuple((e, c) for e in effective_environments.values() if (c := calendar_of(deps, stack, e)) is not None)
    verdict = change_status(
        with_plans,
        effective_environments,
        release,
        promotions,
        problems,
        rights,
        now,
        pattern,
        delegations,
        overridden,
        tuple(calendar for _, calendar in followed),
        ratification,
    )
    decided, next_check = await set_authorized_condition(deps, change.with_fields(status=verdict.status))
    verdict = Assessment(
        with_impossible_schedule(change, decided.status, followed),
        min((t for t in (verdict.retry_at, next_check, next_debt_check) if t), default=None),
    )
    before = find(change.status.conditions, reasons.APPROVED)
    after = find(verdict.status.conditions, reasons.APPROVED)
    written = await write_unless_used(deps, change, verdict.status)
    if written is None:
        return deps.clock.now() + AFTER_USE
    await trail.seal_change(deps, written)
    if after is not None and (before is None or before.status != after.status):
        severity = (
            Severity.WARNING if verdict.status.phase is not None and verdict.status.phase.ended else Severity.NORMAL
        )
        deps.events.emit(change, severity, after.reason, after.message)
    if problems and not change_is_finished(change.with_fields(status=verdict.status)):
        # No event reports that a registry is back or that a missing Secret was created.
        next_check = now + deps.options.plan_retry
        return min(next_check, verdict.retry_at) if verdict.retry_at else next_check
    return verdict.retry_at


async def write_unless_used(deps: Deps, change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequest | None:
    """Write the status of a change. None if a promotion is about to use its approval: then that is written first."""
    key = key_of(change)
    if deps.change_writers.busy(key):
        return None
    async with deps.change_writers.exclusive(key, change.metadata.uid):
        return await write_status(deps, change, status, guarded=True)


_Targets = Sequence[tuple[Target, Sequence[FreezeWindow]]]


def _conflicts(
    deps: Deps,
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    targets: _Targets,
    now: datetime,
) -> dict[str, object]:
    """Changes that are scheduled for the same target at the same time, and the next free slot.

    Once the change was used, both stay as they were.
    """
    schedule = change.spec.schedule
    if schedule is None:
        return {"conflicts": (), "next_free_slot": None}
    if change.status.used_by or change.status.phase in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW):
        # What was scheduled later is no conflict for a change that was carried out before.
        return {}
    scheduled, applications = scheduled_changes(deps, change.metadata.namespace)
    conflicts = schedule_conflicts(change, scheduled, applications)[:64]
    frozen = partial(frozen_periods, targets=targets, exempts=partial(_is_exempt, change, effective_environments))
    slot = next_free_slot(change, scheduled, applications, now, frozen) if conflicts else None
    # Once the schedule has begun, the next slot would move with the clock.
    slot_is_current = schedule.start <= now and conflicts == change.status.conflicts
    return {"conflicts": conflicts, "next_free_slot": change.status.next_free_slot if slot_is_current else slot}


def _targets_with_freezes(
    deps: Deps,
    change: ChangeRequest,
    release: Release | None,
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> _Targets:
    """What a scheduled change affects, each with the freezes that may apply; empty once the change was used."""
    schedule, stack = change.spec.schedule, change.metadata.namespace
    if schedule is None or change.status.used_by:
        return ()
    listed = deps.store.list_cached(FreezeWindow, deps.options.root_namespace, stack)
    activity = change.spec.activity
    applications = activity.applications if activity else (release.spec.application,) if release else ()
    targets = []
    for name, environment in effective_environments.items():
        freezes = (*listed, *critical_date_freezes(deps, stack, [environment], schedule.start))
        rows = applications or tuple(sorted(deps.store.applications(stack))) or ("",)
        targets += [(Target(name, environment.spec.tier, application), freezes) for application in rows]
    return targets


def _freezes_in_schedule(
    change: ChangeRequest, effective_environments: Mapping[str, EffectiveEnvironment], targets: _Targets
) -> tuple[FreezeInSchedule, ...]:
    """The freezes that will hold the change during its schedule. Once it was used, they stay as they were."""
    if change.spec.schedule is None or change.status.used_by:
        return change.status.freezes if change.spec.schedule is not None else ()
    return freezes_in_schedule(change, targets, partial(_is_exempt, change, effective_environments))[:64]


def _is_exempt(
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    target: Target,
    freeze: FreezeWindow,
) -> bool:
    return change_is_exempt(change, effective_environments[target.environment], freeze)


def scheduled_changes(deps: Deps, stack: str) -> tuple[tuple[ChangeRequest, ...], dict[str, str]]:
    """The changes of a stack that have a schedule, and the applications of their releases."""
    scheduled = deps.store.by_index(ChangeRequest, Index.CHANGES_SCHEDULED, stack, "")
    changes = (*scheduled, *(own_part for _, own_part in bulk_changes(deps, stack)))
    # The application of a release never changes.
    with deps.store.without_tracking():
        releases = [deps.store.get(Release, stack, change.spec.release) for change in changes if change.spec.release]
    return changes, {r.metadata.name: r.spec.application for r in releases if r is not None}


def change_is_finished(change: ChangeRequest) -> bool:
    """Whether the change is finished. An expired one continues after its spec was edited."""
    phase = change.status.phase
    if phase is None or not phase.ended:
        return False
    return phase is not ChangePhase.EXPIRED or change.status.observed_generation == change.metadata.generation


async def record_use(
    deps: Deps,
    change: ChangeRequest,
    promotion: Promotion,
    plan_digest: str,
    freezes: tuple[FreezeWindow, ...] = (),
    owes: tuple[Debt, ...] = (),
) -> ChangeRequest:
    """Record that ``promotion`` uses the approval, before it deploys. It is safe to call this again.

    Also records the ``freezes`` that it overrides, and the debts that an emergency ``owes`` from now on.

    Raises ConflictError if the change was modified since it was read, so that a withdrawn approval is never used.
    """
    uid, environment = promotion.metadata.uid, promotion.spec.environment_ref.name
    use = Use(
        environment=qualified_name(promotion.metadata.namespace, environment) if change.spec.releases else environment,
        promotion_uid=uid,
        plan_digest=plan_digest,
        at=deps.clock.now(),
        freezes=tuple(f"{f.metadata.namespace}/{f.metadata.name}" for f in freezes),
    )
    other_uses = tuple(recorded for recorded in change.status.used_by if recorded.promotion_uid != uid)
    if promotion.status.waves:
        # The same use goes on in the next cluster.
        before = [
            name for recorded in change.status.used_by if recorded.promotion_uid == uid for name in recorded.freezes
        ]
        use = use.with_fields(freezes=tuple(dict.fromkeys((*before, *use.freezes))))
    status = {
        "used_by": (*other_uses, use),
        "debts": add_debts(change.status.debts, owes),
        # The change itself may not have been reconciled since the last approval.
        "observed": observed_approvals(change, use.at),
        # From now on, it must not be deleted. Its phase follows up to ten seconds later.
        "in_use": True,
    }
    return await write_status(deps, change, change.status.with_fields(**status), guarded=True)


def _environments_of_uses(deps: Deps, change: ChangeRequest) -> dict[str, EffectiveEnvironment]:
    """The environments in which it was used, even if its spec no longer names them: their rules apply to its debts."""
    stack, names = change.metadata.namespace, dict.fromkeys(use.environment for use in change.status.used_by)
    environments = {name: deps.store.get(Environment, stack, name) for name in names}
    return {name: effective_environment(deps, e) for name, e in environments.items() if e is not None}


async def _assess_environments(
    deps: Deps,
    change: ChangeRequest,
    release: Release | None,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> Mapping[str, EnvironmentAssessment | PlanProblem]:
    """The assessment of each existing environment, except those in which the change is finished."""
    finished_environments = {use.environment for use in change.status.used_by if use.finished}
    names = [name for name in environments if name not in finished_environments]
    if release is None:
        return {}
    own_promotions = {use.promotion_uid for use in change.status.used_by}
    removes = change.spec.removes
    assessments = await asyncio.gather(
        *(
            assess_target(deps, release, environments[n], effective_environments[n], own_promotions, removes=removes)
            for n in names
        )
    )
    return dict(zip(names, assessments, strict=True))


def plans_of(
    change: ChangeRequest,
    release: Release | None,
    assessed: Mapping[str, EnvironmentAssessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
    kept_environments: Collection[str] = (),
) -> tuple[tuple[ChangePlan, ...], tuple[str, ...]]:
    """The plan for each environment, and the problems. Plans for environments in ``kept_environments`` are kept."""
    if change.spec.unauthorized is not None:
        return (), ()
    if change.spec.activity is not None:
        return activities.activity_plans(change, change.spec.activity, effective_environments)
    if release is None:
        return (), (f"release {change.spec.release} does not exist in {change.metadata.namespace}",)
    problems: list[str] = []
    order = change.spec.environments
    kept_names = {*(use.environment for use in change.status.used_by if use.finished), *kept_environments}
    # Keep the approved plan of what has been applied.
    plans = [plan for plan in change.status.plans if plan.environment in kept_names and plan.environment in order]
    for name, answer in assessed.items():
        if isinstance(answer, PlanProblem):
            problems.append(f"{name}: {answer.message}")
        elif name not in kept_names:
            plans.append(
                _plan_for_environment(
                    change, answer, controlled=effective_environments[name].spec.change_control is not None
                )
            )
    return tuple(sorted(plans, key=lambda plan: order.index(plan.environment))), tuple(problems)


def _environments_being_removed(change: ChangeRequest, promotions: Iterable[Promotion]) -> frozenset[str]:
    """Environments in which it is removing the release, or has done so: there is nothing left to plan."""
    return frozenset(
        p.spec.environment_ref.name
        for p in promotions
        if p.spec.action is Action.REMOVE
        and p.status.phase is not None
        and (p.status.phase.executing or p.status.phase is Phase.SUCCEEDED)
        and any(use.promotion_uid == p.metadata.uid for use in change.status.used_by)
    )


def _plan_for_environment(change: ChangeRequest, assessment: EnvironmentAssessment, *, controlled: bool) -> ChangePlan:
    """The plan of one environment. Once the change is in use there, base and risk are kept."""
    row = ChangePlan(environment=assessment.environment, digest=assessment.plan.digest, summary=assessment.summary)
    before = next((plan for plan in change.status.plans if plan.environment == assessment.environment), None)
    if before is not None and assessment.environment in used_environments(change) and not change.spec.removes:
        kept_fields = {"base": before.base, "risk": before.risk, "risk_reasons": before.risk_reasons}
        return row.with_fields(**kept_fields, summary=before.summary, immutable=before.immutable)
    row = row.with_fields(immutable=assessment.immutable)
    if not controlled:
        return row.with_fields(base=assessment.base)
    reasons_ = tuple(text[:512] for text in assessment.risk.reasons[:16])
    return row.with_fields(base=assessment.base, risk=assessment.risk.level, risk_reasons=reasons_)


async def _evaluate_standard_change(
    deps: Deps,
    change: ChangeRequest,
    assessed: Mapping[str, EnvironmentAssessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> Verdict | None:
    """Whether its StandardChange permits it in all environments; None for other types of change.

    Environments in which it was already used are not checked again.
    """
    if change.spec.type is not ChangeType.STANDARD:
        return None
    standard, ref = rule_objects.standard_change_of(deps, change), change.spec.standard_change_ref
    if standard is None:
        message = f"standard change {ref.name if ref else '?'} does not exist: create it, or raise a normal change"
        return waiting(reasons.STANDARD_CHANGE_MISSING, message)
    own_promotion = max((use.promotion_uid for use in change.status.used_by), default="")
    verdicts = []
    for name in change.spec.environments:
        control, assessment = (
            effective_environments[name].spec.change_control if name in effective_environments else None,
            assessed.get(name),
        )
        if control is None or control.standard is None:
            verdicts.append(waiting(reasons.CHANGE_TYPE_NOT_ALLOWED, f"{name} does not accept standard changes"))
        elif isinstance(assessment, EnvironmentAssessment) and name not in used_environments(change):
            uses, now = rule_objects.untracked_uses_of(deps, standard), deps.clock.now()
            rule = control.standard
            ballot = pattern_approvals(standard, rule.catalog, change.metadata.namespace, effective_environments[name])
            count = ballot.count(await ask_rights(deps, ballot.questions(), fresh=False))
            verdicts += [
                judge_standard_change(standard, rule, count, uses, target, now, asking=own_promotion)
                for target in assessment.targets
            ]
    closed = [verdict for verdict in verdicts if not verdict.open]
    return closed[0] if closed else max(verdicts, key=lambda v: v.message, default=passed("already used"))
