"""Collects what the status of a change depends on: its plans, conflicts, freezes, and the rights of its approvers.

A "use" is an entry of ``status.usedBy``: a promotion has started under the change in one environment. From then on,
most of what the status says about that environment is kept, because it is what people approved.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cache, partial

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangePlan, ChangeRequest, Schedule, Use
from lockflight.api.common import ChangeType, Tier, shown
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.failures import MAX_KNOWN_FAILURES
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.policy.approvals.context import known_failures
from lockflight.policy.approvals.decisions import change_approvals, pattern_approvals
from lockflight.policy.approvals.pauses import with_inherited_pauses
from lockflight.policy.approvals.train_window import TrainWindow
from lockflight.policy.calendar.freeze_overrides import change_is_exempt, freezes_to_override, target_in
from lockflight.policy.calendar.freezes import freezes_in_schedule, frozen_periods, with_past_freezes
from lockflight.policy.calendar.unplaced import stand_ins_for
from lockflight.policy.calendar.windows import Target
from lockflight.policy.changes.adverse_events import standard_objection, with_voiding_events
from lockflight.policy.changes.covered_rollback import first_rollback
from lockflight.policy.changes.dead_end_steps import needs_normal_change
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.changes.lifecycle import awaits_only_review
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.changes.schedule_conflicts import next_free_slot, schedule_conflicts
from lockflight.policy.changes.standard import check_pattern as judge_standard_change
from lockflight.policy.changes.status import current_uses, with_entries_seen
from lockflight.policy.common.digests import change_digest
from lockflight.policy.common.verdicts import Verdict, passed
from lockflight.policy.gates.in_advance.change_decision import ChangeInputs
from lockflight.policy.gates.soak import soak_without_upstream
from lockflight.policy.history.replaced import is_replaced_by_hand
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, with_observed
from lockflight.policy.releases.base_release import is_overtaken, with_base_failures
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.routes.bought import chart_sources
from lockflight.policy.rules.environment_order import lower_environments_not_passed, unreachable_because
from lockflight.policy.rules.repairs import requested_repair, with_problems_for
from lockflight.ports.operator import unwatched_since
from lockflight.workflow.approvals.context import with_contexts
from lockflight.workflow.audit.release_record import adverse_events
from lockflight.workflow.calendar.train import train_of
from lockflight.workflow.calendar.unplaced import unplaced_stops
from lockflight.workflow.changes import assess as activities
from lockflight.workflow.changes.assess import Assessment, add_field_changes, pattern_targets
from lockflight.workflow.changes.assess import assess as assess_target
from lockflight.workflow.changes.authorized import gather_targets
from lockflight.workflow.changes.contents import covered_releases, summarize_custody, summarize_scans
from lockflight.workflow.changes.debts import settle_debts
from lockflight.workflow.changes.undone import with_undone_fixes
from lockflight.workflow.gates.stored_input import bulk_changes, effective_environment
from lockflight.workflow.plans.kept_digest import with_version
from lockflight.workflow.rules.approvals import ask_about, ask_approver_rights
from lockflight.workflow.rules.lookup import (
    calendar_of,
    change_systems_of,
    critical_date_freezes,
    standard_change_of,
    untracked_uses_of,
)
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.targets.access import selftest


async def gather_change(deps: Deps, change: ChangeRequest) -> ChangeInputs:
    """Read everything that ``decide_change`` needs. Raises PortError."""
    stack, root, now = change.metadata.namespace, deps.options.root_namespace, deps.clock.now()
    release = deps.store.get(Release, stack, change.spec.release) if change.spec.release else None
    environments = {
        name: environment
        for name in change.spec.environments
        if (environment := deps.store.get(Environment, stack, name)) is not None
    }
    effective = {name: effective_environment(deps, environment) for name, environment in environments.items()}
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER, stack, change.metadata.name)
    change = _with_finished_uses(change, promotions)

    being_removed = _environments_being_removed(change, promotions)
    to_assess = {name: environment for name, environment in environments.items() if name not in being_removed}
    assessed = await _assess_environments(deps, change, release, to_assess, effective)
    planned, problems = await with_plans(
        deps, change, release, assessed, effective, unreachable_environments(deps, change, release), being_removed
    )
    if release is not None and release.status.is_unseen and planned.status.plan_digest is None:
        # The release is new and not reconciled yet. That is no problem to show: the change says that it is being
        # planned.
        problems = ()
    train = train_of(deps, change)
    planned = _with_surroundings(deps, planned, release, effective, train)
    planned = await with_undone_fixes(deps, planned)
    planned = with_later_rollbacks(deps, planned, dict.fromkeys(change.spec.environments, release))

    delegations = tuple(d for namespace in dict.fromkeys((root, stack)) for d in deps.store.list(Delegation, namespace))
    with_used = {**effective, **_environments_of_uses(deps, change)}
    digest = planned.status.plan_digest
    ballot = change_approvals(
        planned, (), tuple(with_used.values()), release=release, plan_digest=digest, delegations=delegations
    )
    # Other tools act on the condition of an activity without checking again, so use fresh permissions.
    rights = await ask_approver_rights(deps, ballot, with_used.values(), fresh=change.spec.activity is not None)
    debts, ratification, next_debt_check = await settle_debts(deps, planned, with_used, release, ballot, rights)
    listed = deps.store.list_cached(FreezeWindow, root, stack)
    freezes = (*listed, *critical_date_freezes(deps, stack, effective.values(), now))
    return ChangeInputs(
        change=planned.with_fields(status=planned.status.with_fields(debts=debts)),
        release=release,
        environments=effective,
        promotions=promotions,
        problems=problems,
        rights=rights,
        delegations=delegations,
        overridden_freezes=freezes_to_override(change, freezes),
        calendars=tuple((e, c) for e in effective.values() if (c := calendar_of(deps, stack, e)) is not None),
        pattern=await _evaluate_standard_change(deps, planned, assessed, effective),
        ratification=ratification,
        next_debt_check=next_debt_check,
        # Skip the gates if only the review is left: each release and promotion that they read would wake the change.
        targets=() if awaits_only_review(change, promotions) else await gather_targets(deps, change),
        change_systems=change_systems_of(deps, effective.values(), change),
        train=train,
        reversals=reversals_in(assessed),
        is_overtaken=_is_overtaken_everywhere(assessed, effective),
    )


def _with_finished_uses(change: ChangeRequest, promotions: Sequence[Promotion]) -> ChangeRequest:
    """Mark each use whose promotion has just succeeded with the stored plan as finished, to skip planning it again."""
    planned = {(plan.environment, plan.digest) for plan in change.status.plans if plan.more_changes is not None}
    uses = tuple(
        use.with_fields(finished=True) if now.finished and (use.environment, use.plan_digest) in planned else use
        for use, now in zip(change.status.used_by, current_uses(change, promotions), strict=True)
    )
    return change.with_fields(status=change.status.with_fields(used_by=uses)) if uses else change


async def with_plans(  # noqa: PLR0913
    deps: Deps,
    change: ChangeRequest,
    release: Release | None,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
    other_problems: Sequence[str],
    kept_environments: Collection[str] = (),
) -> tuple[ChangeRequest, tuple[str, ...]]:
    """Return the change with its current plans and the releases that it covers, and why some plans cannot be made."""
    if _was_rejected(change) or change.debts_only:
        # A new plan must not overtake a rejection that the operator has not seen yet. After a restore, people ratify
        # the plan that was carried out.
        return change, ()
    releases, promotions = _deployed_releases(deps, change)
    events = defaultdict[str, list[AdverseEvent]](list)
    for each in (each for each in releases if each.status.digest):
        events[each.metadata.namespace] += await adverse_events(deps, each, change)
    change = with_inherited_pauses(with_voiding_events(change, events), events, promotions)
    configs = [each for each in releases if each.spec.based_on]
    siblings = (deps.store.siblings(each.metadata.namespace, each.spec.application) for each in configs)
    change = with_base_failures(change, zip(configs, siblings, strict=True))
    failures = known_failures(change, releases, promotions)
    if len(failures) > MAX_KNOWN_FAILURES:
        # A failure that is not listed could not void an approval, and one that made room would count as new again.
        advice = "create a new change, with fewer or newer releases"
        other_problems = (*other_problems, f"its releases have had more than {MAX_KNOWN_FAILURES:,} failures: {advice}")
    change = change.with_fields(status=change.status.with_fields(known_failures=failures[:MAX_KNOWN_FAILURES] or None))
    plans, problems = plans_of(change, release, assessed, effective_environments, kept_environments)
    plans = await add_field_changes(deps, change, plans, assessed)
    plans = _with_last_known(change, plans, assessed)
    plans = await with_contexts(deps, change, plans, effective_environments)
    unplanned = set(assessed) - {plan.environment for plan in plans}
    is_known = bool(plans) and not other_problems and not (problems and (unplanned or not assessed))
    digest, problems = change_digest(plans) if is_known else None, (*other_problems, *problems)
    if digest is None and owes_ratification(change):
        # Nobody can decide without a plan, and the release or the environment may be gone for good.
        plans, digest = change.status.plans, change.status.plan_digest
    # People decided on the stored plans, so their approvals are recorded before those are replaced.
    change = with_entries_seen(change, deps.clock.now(), unwatched_since(deps.leadership, deps.clock.now()))
    replaced = tuple(each for deployed in releases for each in replaced_failures(deployed, promotions))
    status = change.status.with_fields(
        plans=plans,
        plan_digest=digest,
        covers=covered_releases(deps, change, assessed),
        scans=await summarize_scans(deps, change, assessed, effective_environments),
        replaced_failures=replaced,
    )
    custody = await summarize_custody(deps, change.with_fields(status=status), assessed, effective_environments)
    return change.with_fields(status=status.with_fields(custody=custody)), problems


def with_later_rollbacks(deps: Deps, change: ChangeRequest, releases: Mapping[str, Release | None]) -> ChangeRequest:
    """Note in the change's uses whether another change or a person undid them. ``releases`` is by environment."""
    if change.spec.removes or not change.status.used_by:
        return change
    own = {use.promotion_uid for use in change.status.used_by}

    def marked(use: Use) -> Use:
        release, promotion = releases.get(use.environment), deps.store.promotion(use.promotion_uid)
        # A rollback does not wait for a verification by metrics, and supersedes it.
        was_left = use.finished or (promotion and promotion.status.phase in (Phase.SUCCEEDED, Phase.SUPERSEDED))
        if release is None or use.rollback or use.rolled_back_by or not was_left:
            return use
        stack, application = release.metadata.namespace, release.spec.application
        rollbacks = [
            each
            for each in deps.store.by_index(Promotion, Index.ROLLBACKS_OF_APPLICATION, stack, application)
            if each.spec.environment_ref.name == use.environment.rpartition("/")[2]
        ]
        # The version of a release never changes.
        with deps.store.without_tracking():
            first = first_rollback(use, release, rollbacks, deps.store.siblings(stack, application), promotion)
        return use.with_fields(rolled_back_by=first.metadata.name) if first and first.metadata.uid not in own else use

    uses = (_with_replacement(deps, marked(use), releases.get(use.environment)) for use in change.status.used_by)
    return change.with_fields(status=change.status.with_fields(used_by=tuple(uses)))


def _with_replacement(deps: Deps, use: Use, release: Release | None) -> Use:
    """Note in the use whether somebody has replaced its release by hand. Only the release's return clears the note."""
    name = use.environment.rpartition("/")[2]
    environment = deps.store.get(Environment, release.metadata.namespace, name) if release is not None else None
    if release is None or environment is None:
        return use
    if is_replaced_by_hand(environment, use.promotion_uid):
        return use.with_fields(replaced_by_hand=True)
    if not use.replaced_by_hand:
        return use
    # The drift also ends with the deployment of another release.
    meta, application = release.metadata, release.spec.application
    executing = deps.store.by_index(Promotion, Index.EXECUTING_IN, meta.namespace, name)
    is_shown = any(each.release == meta.name for each in environment.targets_of(application))
    is_back = is_shown and all(each.application != application for each in executing)
    return use.with_fields(replaced_by_hand=None) if is_back else use


def _was_rejected(change: ChangeRequest) -> bool:
    """Whether somebody has rejected the plan in its status."""
    rejected = {(each.generation, each.plan_digest) for each in change.status.approvals if each.decision == "Rejected"}
    return change.status.plan_digest is not None and (change.metadata.generation, change.status.plan_digest) in rejected


def _deployed_releases(deps: Deps, change: ChangeRequest) -> tuple[list[Release], list[Promotion]]:
    """The releases that the change deploys, and their promotions."""
    names = [(row.stack, row.name) for row in change.spec.releases or ()]
    if change.spec.release and not change.spec.removes:
        names.append((change.metadata.namespace, change.spec.release))
    releases = [release for name in names if (release := deps.store.get(Release, *name))]
    return releases, [
        each for name in names for each in deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, *name)
    ]


def reversals_in(assessed: Mapping[str, Assessment | PlanProblem]) -> tuple[Reversal, ...]:
    """How the deployment can be taken back in each cluster of the environments that require a change."""
    known = (answer for answer in assessed.values() if isinstance(answer, Assessment))
    return tuple(each for answer in known for each in answer.reversals)


def _is_overtaken_everywhere(
    assessed: Mapping[str, Assessment | PlanProblem], effective: Mapping[str, EffectiveEnvironment]
) -> bool:
    """Whether all environments are in production and run a higher version. Elsewhere, a lower one may still enter."""
    return bool(assessed) and all(
        isinstance(answer, Assessment)
        and effective[name].spec.tier is Tier.PRODUCTION
        and all(is_overtaken(each.release, name, each.revisions) for each in answer.in_each_cluster)
        for name, answer in assessed.items()
    )


def _with_last_known(
    change: ChangeRequest, plans: Iterable[ChangePlan], assessed: Mapping[str, Assessment | PlanProblem]
) -> tuple[ChangePlan, ...]:
    """Return ``plans``, with the stored plan for each environment that cannot be assessed at the moment.

    Approvals stay bound to what people saw. Nothing starts on a stored plan: the gates compare it with a new one.
    A plan that was carried out also stays if no other can ever be made, as after a removal that has failed halfway.
    """
    by_environment, used = {plan.environment: plan for plan in plans}, used_environments(change)
    is_current = change.status.observed_generation == change.metadata.generation
    for plan in change.status.plans:
        answer = assessed.get(plan.environment)
        if is_current and answer is not None and _is_unknown(answer, plan):
            by_environment[plan.environment] = plan
        elif plan.environment in used:
            by_environment.setdefault(plan.environment, plan)
    return tuple(by_environment[name] for name in change.spec.environments if name in by_environment)


def _is_unknown(answer: Assessment | PlanProblem, stored: ChangePlan) -> bool:
    """Whether the new assessment failed for now, in whole or in part, without contradicting the stored plan."""
    if isinstance(answer, PlanProblem):
        return not answer.final
    unread = [each for each in answer.in_each_cluster if isinstance(each.delta, str)]
    same_base = answer.base == stored.base or not all(each.revisions for each in unread)
    return bool(unread) and same_base and answer.plan.digest == stored.digest


def _with_surroundings(
    deps: Deps,
    change: ChangeRequest,
    release: Release | None,
    effective_environments: Mapping[str, EffectiveEnvironment],
    train: TrainWindow | None,
) -> ChangeRequest:
    """The change with its conflicts, the freezes in its schedule, and the environments that it has not passed."""
    missed: Sequence[str] = ()
    if release is not None and not change.spec.removes:
        environments = tuple(deps.store.list(Environment, change.metadata.namespace))
        missed = lower_environments_not_passed(release, change.spec.environments, environments)
    scheduled, now = change, deps.clock.now()
    if change.spec.schedule is None and train is not None and train.start < train.end:
        window = Schedule(start=train.start, end=train.end)
        scheduled = change.with_fields(spec=change.spec.with_fields(schedule=window))
    targets = _targets_with_freezes(deps, scheduled, release, effective_environments)
    freezes = freezes_in_schedule(scheduled, targets, partial(_is_exempt, change, effective_environments))
    status = change.status.with_fields(
        not_passed=", ".join(missed)[:1024] or None,
        freezes=change.status.freezes if change.status.used_by else with_past_freezes(change, freezes, now),
        **_conflicts(deps, change, effective_environments, targets, now),
    )
    return change.with_fields(status=status)


async def with_self_test(deps: Deps, inputs: ChangeInputs) -> ChangeInputs:
    """The inputs with the result of the self-test of the admission policies that protect approvals."""
    admission = await selftest.check_change(deps, inputs.change)
    return replace(
        inputs, targets=[with_observed(s, admission=admission) for s in inputs.targets or ()], self_tested=True
    )


def unreachable_environments(deps: Deps, change: ChangeRequest, release: Release | None) -> tuple[str, ...]:
    """Problems for environments that the release can never reach, so that nobody is asked to approve them."""
    if change.spec.unauthorized is not None or release is None or change.spec.removes:
        return ()
    stack = change.metadata.namespace
    environments = {e.metadata.name: e for e in deps.store.list(Environment, stack)}

    @cache
    def effective(name: str) -> EffectiveEnvironment | None:
        if (environment := environments.get(name)) is None:
            return None
        repair = requested_repair(change, release, environment)
        return with_problems_for(repair, environment, effective_environment(deps, environment))

    passed_environments = {row.name for row in release.status.environments}
    # Emergencies may skip environments, and hotfixes take a shorter path.
    in_order = change.spec.type is not ChangeType.EMERGENCY and change.spec.hotfix is None and not release.spec.adopts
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
    conflicts = schedule_conflicts(change, scheduled, applications)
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
    subjects: Sequence[Release | str] = activity.applications if activity else (release,) if release else ()
    targets = []
    for environment in effective_environments.values():
        freezes = (*listed, *critical_date_freezes(deps, stack, [environment], schedule.start))
        rows = subjects or tuple(sorted(deps.store.applications(stack))) or ("",)
        unplaced = () if change.is_emergency else unplaced_stops(deps, environment, listed)
        places = (target_in(environment, each) for each in rows)
        targets += [(each, (*freezes, *stand_ins_for(unplaced, each))) for each in places]
    return targets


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


def _environments_of_uses(deps: Deps, change: ChangeRequest) -> dict[str, EffectiveEnvironment]:
    """Return the environments of the change's uses, even if its spec no longer names them, for its debts."""
    stack, names = change.metadata.namespace, dict.fromkeys(use.environment for use in change.status.used_by)
    environments = {name: deps.store.get(Environment, stack, name) for name in names}
    return {name: effective_environment(deps, e) for name, e in environments.items() if e is not None}


async def _assess_environments(
    deps: Deps,
    change: ChangeRequest,
    release: Release | None,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> Mapping[str, Assessment | PlanProblem]:
    """The assessment of each existing environment, except those in which the change is finished."""
    finished_environments = {use.environment for use in change.status.used_by if use.finished}
    names = [name for name in environments if name not in finished_environments]
    if release is None or change.debts_only:
        return {}
    own_promotions = {use.promotion_uid for use in change.status.used_by}
    removes = change.spec.removes
    assessments = await asyncio.gather(
        *(
            assess_target(
                deps,
                release,
                environments[n],
                effective_environments[n],
                own_promotions,
                removes=removes,
                removal=change.spec.removal,
                stored=change.stored_digest(n),
                change=change,
            )
            for n in names
        )
    )
    return dict(zip(names, assessments, strict=True))


def plans_of(
    change: ChangeRequest,
    release: Release | None,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
    kept_environments: Collection[str],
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
            effective = effective_environments[name]
            plan = _plan_for_environment(change, answer, controlled=effective.spec.change_control is not None)
            deploys = not (change.spec.removes or plan.adoption)
            if deploys and answer.own_rules(effective).is_bought and name not in used_environments(change):
                plan = plan.with_fields(bought=chart_sources(answer.release))
            plans.append(plan.with_fields(soak_without_upstream=soak_without_upstream(effective) if deploys else None))
    return tuple(sorted(plans, key=lambda plan: order.index(plan.environment))), tuple(problems)


def _environments_being_removed(change: ChangeRequest, promotions: Iterable[Promotion]) -> frozenset[str]:
    """Return the environments from which the change is removing the release, or has: nothing is left to plan there."""
    return frozenset(
        p.spec.environment_ref.name
        for p in promotions
        if p.spec.action is Action.REMOVE
        and (p.status.is_executing or p.status.phase is Phase.SUCCEEDED)
        and any(use.promotion_uid == p.metadata.uid for use in change.status.used_by)
    )


def _plan_for_environment(change: ChangeRequest, assessment: Assessment, *, controlled: bool) -> ChangePlan:
    """Return the plan of one environment for the change's status. Only a ``controlled`` one gets a risk.

    Once the change is used there, its risk and ``base``, the digest of what ran before, are kept. So is the summary,
    unless the plan has changed, as after a failed attempt: then it is approved anew, and has to be described anew.
    """
    row = ChangePlan(environment=assessment.environment, digest=assessment.plan.digest, summary=assessment.summary)
    row = with_version(change, row.with_fields(rollback=assessment.rollback), assessment.plan.digest_version)
    row = row.with_fields(immutable=assessment.immutable, removals=assessment.removals or None)
    before = next((plan for plan in change.status.plans if plan.environment == assessment.environment), None)
    if before is not None and assessment.environment in used_environments(change) and not change.spec.removes:
        kept_fields = {
            "base": before.base,
            "risk": before.risk,
            "risk_reasons": before.risk_reasons,
            "adoption": before.adoption,
            "bought": before.bought,
        }
        if before.digest in (row.digest, row.former_digest):
            row = row.with_fields(summary=before.summary, immutable=before.immutable, removals=before.removals)
        return row.with_fields(**kept_fields)
    row = row.with_fields(adoption=assessment.adopts or None)
    if not controlled:
        return row.with_fields(base=assessment.base)
    reasons_ = shown((text[:512] for text in assessment.risk.reasons), 16)
    return row.with_fields(base=assessment.base, risk=assessment.risk.level, risk_reasons=reasons_)


async def _evaluate_standard_change(
    deps: Deps,
    change: ChangeRequest,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> Verdict | None:
    """Return whether the change's StandardChange permits it in all environments; None for other types of change.

    Environments in which the change was already used are not checked again.
    """
    if change.spec.type is not ChangeType.STANDARD:
        return None
    standard, ref = standard_change_of(deps, change), change.spec.standard_change_ref
    if standard is None:
        message = f"standard change {ref.name if ref else '?'} does not exist: create it, or raise a normal change"
        return needs_normal_change(change, reasons.STANDARD_CHANGE_MISSING, message)
    own_promotion = max((use.promotion_uid for use in change.status.used_by), default="")
    verdicts = []
    for name in change.spec.environments:
        control, assessment = (
            effective_environments[name].spec.change_control if name in effective_environments else None,
            assessed.get(name),
        )
        if control is None or control.standard is None:
            message = f"{name} does not accept standard changes"
            verdicts.append(needs_normal_change(change, reasons.CHANGE_TYPE_NOT_ALLOWED, message))
        elif isinstance(assessment, Assessment) and name not in used_environments(change):
            uses, now = untracked_uses_of(deps, standard), deps.clock.now()
            rule = control.standard
            ballot = pattern_approvals(standard, rule.catalog, change.metadata.namespace, effective_environments[name])
            count = ballot.count(await ask_about(deps, ballot, fresh=False))
            events = await adverse_events(deps, assessment.release, change)
            siblings = deps.store.siblings(change.metadata.namespace, assessment.release.spec.application)
            objection = standard_objection(events, assessment.release, effective_environments[name], change, siblings)
            targets = (replace(each, objection=objection) for each in await pattern_targets(deps, assessment))
            verdicts += [
                judge_standard_change(change, standard, rule, count, uses, target, now, asking=own_promotion)
                for target in targets
            ]
    closed = [verdict for verdict in verdicts if not verdict.open]
    return closed[0] if closed else max(verdicts, key=lambda v: v.message, default=passed("already used"))
