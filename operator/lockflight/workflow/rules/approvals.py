"""Counts the approvals of rules (Environments, freezes, and calendars), and decides which version is in force.

An edit of a rule waits until it is approved, and meanwhile the last approved version applies. "Sealing" here means
noting the approvals in ``status.inForce``. This file also asks the API server who may approve, assigns trains, and
records the uses of standard changes.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.change_records import first_seen
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import GROUP, Condition, RoleCount, Tier, condition, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import RequiredApprovals
from lockflight.api.in_force import InForce, as_approved, as_written, has_edit
from lockflight.api.models import Rule
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange, StandardUse
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.decisions import new_rule_approvals, rule_approvals
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.required import (
    Count,
    RuleObject,
    baseline_rule_approvals,
    freeze_was_edited,
    merge_role_counts,
    required_rule_approvals,
)
from lockflight.policy.approvals.rights import Question, Rights
from lockflight.policy.calendar.boarding import UnknownTrain, calendar_key
from lockflight.policy.calendar.freezes import approvals_to_lift
from lockflight.policy.calendar.on_train import place_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.standard import with_uses
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.base_release import is_live
from lockflight.policy.rules.approved_versions import (
    RuleStatus,
    baseline_digest,
    last_approved_digest,
    last_approved_spec,
    rule_digest,
)
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.chart_values import persons_in_force
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.rules.in_force import (
    count_as_sealed,
    earlier_governance,
    governance_in_effect,
    listed_governance,
    seal,
    with_seal,
)
from lockflight.policy.rules.upstream_environments import declared_upstream
from lockflight.ports.errors import PortError
from lockflight.ports.operator import unwatched_since
from lockflight.workflow.rules.lookup import calendar_namespaces, calendar_of, uses_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

_MAX_QUESTIONS: Final = 64
"""How many access reviews are sent at once for a rule that applies to many stacks."""


async def ask_rights(deps: Deps, questions: Iterable[Question], *, fresh: bool) -> Rights:
    """Ask the API server who may do what. Questions without an answer are left out, so those decisions do not count."""
    different = tuple(dict.fromkeys(questions))
    answers = await asyncio.gather(*(_ask(deps, question, fresh=fresh) for question in different))
    answered = {q: answer for q, answer in zip(different, answers, strict=True) if answer is not None}
    return Rights(answered, persons=deps.options.persons)


async def ask_about(deps: Deps, *ballots: Ballot[Any], fresh: bool) -> Rights:
    """The rights that are needed to count these ballots."""
    questions = (each for ballot in ballots for each in ballot.questions(deps.options.persons))
    return await ask_rights(deps, questions, fresh=fresh)


def persons_in(deps: Deps, tiers: Iterable[Tier]) -> Persons:
    """Who counts as one person for decisions about these tiers."""
    return persons_in_force(deps.options.persons, deps.store.list(Environment, deps.options.root_namespace), tiers)


async def ask_approver_rights(
    deps: Deps, ballot: Ballot[Approval], environments: Iterable[EffectiveEnvironment], *, fresh: bool
) -> Rights:
    """The rights with which the approvals of a change for these environments are counted."""
    persons = persons_in(deps, (each.spec.tier for each in environments))
    return replace(await ask_rights(deps, ballot.questions(persons), fresh=fresh), persons=persons)


async def _ask(deps: Deps, q: Question, *, fresh: bool) -> bool | None:
    try:
        return await review_access(deps, q, fresh=fresh)
    except PortError:
        return None


async def review_access(deps: Deps, q: Question, *, fresh: bool) -> bool:
    """The answer of the API server, which can be ten seconds old unless ``fresh``. Raises PortError."""
    review = deps.shared_reads.of(deps.hub.may) if fresh else deps.hub.may
    return await review(q.user, q.groups, q.verb, GROUP, q.resource, q.namespace, q.name, fresh=fresh)


@dataclass(frozen=True, slots=True)
class Versions:
    """The approvals of a rule as it is written, and the version that is in force with them."""

    rule: Rule
    digest: str | None
    count: Count
    in_force: InForce | None

    @property
    def edit_waits(self) -> bool:
        """Whether the rule as it is written differs from the version in force."""
        return self.in_force is not None and self.in_force.plan_digest != self.digest

    @property
    def approved_spec(self) -> str | None:
        """The spec of the version in force or, without one, the last spec that had all approvals."""
        if self.in_force is None and not self.count.needs:
            return None
        is_complete = self.count.complete and self.rule.metadata.creator is not None
        is_approved = is_complete if self.in_force is None else not self.edit_waits
        return last_approved_spec(self.rule, self.rule.status.approved_spec, approved=is_approved, digest=self.digest)


async def decide_version(
    deps: Deps,
    rule: Rule,
    own: Ballot[Approval],
    everywhere: Ballot[Approval],
    *,
    promotes_from: tuple[str, ...] | None = None,
    is_valid: bool = True,
) -> Versions:
    """Count the approvals of a rule as it is written, and put it in force once they are complete.

    A baseline or calendar may apply to many stacks, and one version is in force for all. So it has to pass the ballot
    ``everywhere``, which has every stack's requirements. Until a first version has, each gate counts the approvals for
    its own stack, and the status shows the ballot ``own``, which has only the rule's own requirements.
    """
    before, digest = rule.status.in_force, own.plan_digest
    is_new_freeze = isinstance(rule, FreezeWindow) and not freeze_was_edited(as_written(rule))
    if not everywhere.needs and has_unreadable_environment(deps, rule):
        return Versions(rule, digest, await _count(deps, own), before)
    if not everywhere.needs or is_new_freeze:
        # An edit that no longer needs approval is sealed for one pass, so that the audit trail learns of it.
        in_force = seal(own, (), before, None) if everywhere.needs or has_edit(rule) else None
        return Versions(rule, digest, await _count(deps, own), in_force)
    ballots = [with_seal(everywhere, before)]
    if ballots[0].generation != everywhere.generation:
        # An edit was undone. New approvals overrule what was decided on that content before.
        ballots.insert(0, everywhere)
    counts = [await _count_everywhere(deps, ballot) for ballot in ballots]
    for ballot, count in zip(ballots, counts, strict=True):
        if _has_approvals_to_seal(ballot, count) and is_valid and rule.metadata.creator is not None:
            return Versions(rule, digest, count, seal(ballot, count.counted, before, promotes_from))
    count = next((each for each in counts if each.complete), counts[0])
    return Versions(rule, digest, count if before is not None else await _count(deps, own), before)


def has_unreadable_environment(deps: Deps, rule: Rule) -> bool:
    """Whether an Environment that may require approvals for the rule cannot be parsed.

    Otherwise, somebody could break a baseline, edit a rule without approval, and repair the baseline.
    """
    root, own = deps.options.root_namespace, rule.metadata.namespace
    unreadable = (key for key in deps.store.unreadable_objects if key.kind == Environment.__name__)
    return any(own == root or key.namespace in (root, own) for key in unreadable)


def _has_approvals_to_seal(ballot: Ballot[Approval], count: Count) -> bool:
    return count.complete and not set(count.counted) <= set(ballot.sealed)


async def _count(deps: Deps, ballot: Ballot[Approval], *, fresh: bool = False) -> Count:
    return ballot.count(await ask_about(deps, *([ballot] if ballot.needs else []), fresh=fresh))


async def _count_everywhere(deps: Deps, ballot: Ballot[Approval]) -> Count:
    """Count the ballot. Fresh rights, and those in other stacks, are only asked for when it is complete."""
    authority = ballot.authority
    at_home = replace(ballot, authority=replace(authority, not_releasing_in=authority.not_releasing_in[:1]))
    count = await _count(deps, at_home)
    if not _has_approvals_to_seal(ballot, count):
        return count
    elsewhere = [each for each in ballot.questions(deps.options.persons) if each.namespace != authority.namespace]
    answers: dict[Question, bool] = {}
    for start in range(0, len(elsewhere), _MAX_QUESTIONS):
        answers |= (await ask_rights(deps, elsewhere[start : start + _MAX_QUESTIONS], fresh=False)).answers
    rights = await ask_about(deps, at_home, fresh=True)
    return ballot.count(replace(rights, answers={**answers, **rights.answers}))


async def environment_approvals(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment
) -> tuple[dict[str, Any], list[Condition]]:
    """Status fields and conditions for the approvals of an Environment's rules."""
    if environment.metadata.namespace == deps.options.root_namespace:
        return await _baseline_approvals(deps, environment)
    written, needs = as_written(environment), required_rule_approvals(effective)
    if needs and written.spec.governance is not None:
        needs = merge_role_counts([needs, written.spec.governance.approvals])
    stack = tuple(deps.store.list(Environment, environment.metadata.namespace))
    upstream = declared_upstream(written, stack)
    ballot = new_rule_approvals(written, needs, rule_digest(written, upstream))
    problem = _problem_of_edit(deps, written, effective, stack) if has_edit(environment) else ""
    versions = await decide_version(deps, environment, ballot, ballot, promotes_from=upstream, is_valid=not problem)
    digest_in_force = rule_digest(as_approved(environment), effective.promotes_from) if versions.edit_waits else ""
    stays = await stays_in_force(deps, environment, required_rule_approvals(effective), digest_in_force)
    return _status_fields(deps, written, versions, None, problem, stays=stays)


def _problem_of_edit(
    deps: Deps, written: Environment, in_force: EffectiveEnvironment, stack: Sequence[Environment]
) -> str:
    """Why the edit would close the environment; empty if it brings no new problem."""
    edited_stack = [written if each.metadata.name == written.metadata.name else each for each in stack]
    effective = merge_baseline(written, in_force.baseline, edited_stack)
    problems = (*effective.problems, missing_calendar(deps, written, effective))
    return "; ".join(each for each in problems if each and each not in in_force.problems)


async def _baseline_approvals(deps: Deps, baseline: Environment) -> tuple[dict[str, Any], list[Condition]]:
    written, identities = as_written(baseline), deps.options.persons.settings
    needs, digest = merge_role_counts(baseline_rule_approvals(written)), baseline_digest(written, identities)
    governed = [e for e in governed_environments(deps, baseline) if e.spec.tier is baseline.spec.tier] if needs else []
    all_needs = merge_role_counts([needs, *_own_approvals(governed, baseline)])
    everywhere = new_rule_approvals(written, all_needs, digest, *(e.metadata.namespace for e in governed))
    has_other_calendar = written.spec.calendar_ref != baseline.spec.calendar_ref
    problem = missing_calendar(deps, written, merge_baseline(written, written, ())) if has_other_calendar else None
    own = new_rule_approvals(written, needs, digest)
    versions = await decide_version(deps, baseline, own, everywhere, is_valid=not problem)
    # The previous governance stays in effect until its removal is approved.
    is_approved = RuleStatus(written, digest, versions.count).approved and not versions.edit_waits
    governance = written.spec.governance if is_approved or not needs else governance_in_effect(baseline)
    needs_in_force = merge_role_counts(baseline_rule_approvals(baseline))
    stays = await stays_in_force(deps, baseline, needs_in_force, baseline_digest(as_approved(baseline), identities))
    listed = listed_governance(baseline, governance.approvals if governance else ())
    fields, conditions = _status_fields(deps, written, versions, listed, problem or "", stays=stays)
    return fields | {"earlier_governance": earlier_governance(baseline, governance)}, conditions


async def environment_rules_approved(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> bool:
    """Whether approved versions of an environment and its baseline are in force, checked with fresh permissions."""
    needs, baseline = required_rule_approvals(effective), effective.baseline
    rules = [(environment, rule_digest(as_approved(environment), effective.promotes_from))]
    if baseline is not None:
        rules.append((baseline, baseline_digest(as_approved(baseline), deps.options.persons.settings)))
    for rule, digest in rules if needs else ():
        if not (await _count_approvals(deps, rule, needs, digest, fresh=True)).approved:
            return False
    return True


async def allows_emergency_access(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> bool:
    """Whether the last approved rules are in force for emergency access, which depends on no path and no server."""
    baseline, in_force = effective.baseline, environment.status.in_force
    if baseline is None or baseline.status.in_force is None or in_force is None:
        return False
    if effective.problems != effective.path_problems:
        return False
    own_digest = rule_digest(as_approved(environment), in_force.promotes_from)
    for rule, digest in ((environment, own_digest), (baseline, last_approved_digest(baseline))):
        ballot = rule_approvals(rule, required_rule_approvals(effective), digest)
        if not count_as_sealed(ballot, baseline, await ask_about(deps, ballot, fresh=True)).complete:
            return False
    return True


async def freeze_or_calendar_approvals(
    deps: Deps, rule: RuleObject, problem: str = ""
) -> tuple[dict[str, Any], list[Condition]]:
    """Return the status fields and conditions for the approvals of a freeze, calendar, or change system.

    The rule needs the approvals of every environment to which it may apply. ``problem`` says why its edit is invalid.
    """
    written, governed, needs = as_written(rule), governed_environments(deps, rule), approvals_needed(deps, rule)
    digest, all_needs, listed = rule_digest(written), needs, rule.status.governance
    # The roles of an unreadable environment are only known from this list.
    lacks_roles = bool(listed and listed.unlisted and has_unreadable_environment(deps, rule))
    if isinstance(rule, FreezeWindow):
        # An edit that also removes the override still needs those who could grant it.
        lifted = rule.with_fields(spec=rule.spec.with_fields(lift=as_written(rule).spec.lift))
        all_needs = merge_role_counts([needs, approvals_to_lift(lifted), approvals_to_lift(as_written(rule))])
    own = new_rule_approvals(written, all_needs, digest)
    stacks = (each.metadata.namespace for each in governed)
    everywhere = new_rule_approvals(written, all_needs if needs else (), digest, *stacks)
    versions = await decide_version(deps, rule, own, everywhere, is_valid=not (problem or lacks_roles))
    stays = await stays_in_force(deps, rule, needs, rule_digest(rule))
    listed = listed if lacks_roles else listed_governance(rule, needs)
    return _status_fields(deps, written, versions, listed, problem, stays=stays)


def approvals_needed(deps: Deps, rule: RuleObject) -> tuple[RoleCount, ...]:
    """Return who has to approve a freeze, calendar, or change system. ``status.governance`` may lack some."""
    governed, by_tier = governed_environments(deps, rule), _approvals_by_tier(deps)
    known = [*(by_tier[e.spec.tier] for e in governed), *_own_approvals(governed, rule)]
    if rule.status.governance is not None and has_unreadable_environment(deps, rule):
        known.append(rule.status.governance.approvals)
    return merge_role_counts(known)


async def calendar_approved(deps: Deps, calendar: ReleaseCalendar, needs: Sequence[RoleCount], stack: str) -> bool:
    """Whether the version of a calendar that is in force has the approvals that ``stack`` needs."""
    return not needs or (await _count_approvals(deps, calendar, needs, rule_digest(calendar), stack)).approved


async def lift_approved(deps: Deps, freeze: FreezeWindow) -> bool:
    """Whether lifting the freeze is approved, checked with fresh permissions."""
    count = await _count_approvals(deps, freeze, approvals_to_lift(freeze), rule_digest(freeze), fresh=True)
    return count.approved


def _approvals_by_tier(deps: Deps) -> dict[Tier, tuple[RoleCount, ...]]:
    """The tiers whose rules need approval."""
    baselines = tuple(deps.store.list(Environment, deps.options.root_namespace))
    needs = {tier: merge_role_counts(baseline_rule_approvals(baseline_for_tier(baselines, tier))) for tier in Tier}
    return {tier: approvals for tier, approvals in needs.items() if approvals}


def governed_environments(deps: Deps, rule: RuleObject) -> list[Environment]:
    """The environments whose rules need approval, in the stacks to which a rule may apply."""
    if isinstance(rule, FreezeWindow) and rule.spec.train is not None:
        # Like the hold of a release, that of a train is no rule.
        return []
    root, own, tiers = deps.options.root_namespace, rule.metadata.namespace, _approvals_by_tier(deps)
    environments = deps.store.list(Environment, None if own == root else own) if tiers else ()
    return [each for each in environments if each.metadata.namespace != root and each.spec.tier in tiers]


def _own_approvals(environments: Iterable[Environment], rule: RuleObject) -> list[tuple[RoleCount, ...]]:
    """Return the approvals that environments require beyond their baselines.

    An environment that is not approved itself cannot block the edit of an approved rule.
    """
    entitled = (each for each in environments if each.status.in_force is not None or rule.status.in_force is None)
    return [each.spec.governance.approvals for each in entitled if each.spec.governance]


async def _count_approvals(
    deps: Deps, rule: RuleObject, needs: Sequence[RoleCount], digest: str, *stacks: str, fresh: bool = False
) -> RuleStatus:
    return RuleStatus(rule, digest, await _count(deps, rule_approvals(rule, needs, digest, *stacks), fresh=fresh))


async def stays_in_force(deps: Deps, rule: RuleObject, needs: Sequence[RoleCount], digest: str) -> bool:
    """Whether the last approved version still has ``digest`` and the needed approvals, as gate Rules requires."""
    if rule.status.in_force is None or rule.status.in_force.plan_digest != digest:
        return False
    needs_none = isinstance(rule, FreezeWindow) and not freeze_was_edited(rule)
    return needs_none or (await _count_approvals(deps, rule, needs, digest)).approved


def _status_fields(
    deps: Deps, rule: RuleObject, versions: Versions, governance: RequiredApprovals | None, problem: str, *, stays: bool
) -> tuple[dict[str, Any], list[Condition]]:
    """Return the fields of a rule object's status that tell of its approvals, and its condition Approved.

    The message says what is missing, and what applies until then. ``problem`` is why the edit is invalid, and ``stays``
    whether the last approved version stays in force while the edit waits.
    """
    status, needs, in_force = (
        RuleStatus(rule, versions.digest or "", versions.count),
        versions.count.needs,
        versions.in_force,
    )
    generation = in_force.generation if in_force is not None and not versions.edit_waits else rule.metadata.generation
    # A new freeze holds at once. Only its edits need approval.
    new = isinstance(rule, FreezeWindow) and generation == 1
    open_ = status.approved or new or not needs
    now = deps.clock.now()
    update = {
        "plan_digest": status.digest if needs else None,
        "approvals_summary": status.count.summary if needs and not new else None,
        "missing_approvals": (() if open_ else status.count.missing_counts()) if needs else None,
        "uncounted_approvals": status.count.uncounted if needs else None,
        "how_to_approve": status.approve_command if needs and not open_ and not status.count.rejected_by else None,
        "governance": governance,
        "observed": first_seen(rule.status.approvals, rule.status.observed, now, unwatched_since(deps.leadership, now)),
        "approved_spec": versions.approved_spec,
        "in_force": in_force,
    }
    # A rule that has never needed approval gets no condition. One that has it must not keep an outdated one.
    if not needs and find(rule.status.conditions, reasons.APPROVED) is None:
        return update, []
    refused = {entry.plan_digest for entry in rule.status.approvals if entry.decision != "Approved"}
    # Emergencies and rollbacks go on under the last approved version, unless there is none, or it was refused.
    stops_repairs = in_force is None or in_force.plan_digest in refused
    effect = f"no {'release' if stops_repairs else 'planned release'} may enter where it applies"
    if stays and in_force is not None and versions.edit_waits:
        effect = f"version {in_force.generation} stays in force"
    elif isinstance(rule, FreezeWindow) and governance is None:
        effect = "the freeze stays in effect"
    if not needs:
        reason, message = reasons.NOT_APPLICABLE, "no approval is required"
    elif new:
        reason, message = (
            reasons.EFFECTIVE_IMMEDIATELY,
            "a new freeze takes effect immediately; only later edits need approval",
        )
    # No approval puts an invalid edit into force, so people are asked to correct it instead.
    elif problem and versions.edit_waits and not status.count.rejected_by:
        open_, reason = False, reasons.EDIT_INVALID
        message = f"version {generation} has to be corrected: {problem}; until then, {effect}"
    elif status.approved:
        reason, message = reasons.APPROVED, f"approved by {', '.join(status.count.people)}"
    else:
        reason = reasons.RULES_REJECTED if status.count.rejected_by else reasons.RULE_APPROVALS_MISSING
        message = f"{status.missing}; until then, {effect}"
    now = deps.clock.now()
    return update, [condition(reasons.APPROVED, open_, reason, message, generation=rule.metadata.generation, now=now)]


async def assign_trains(
    deps: Deps,
    release: Release,
    promotions: Sequence[Promotion],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[tuple[Boarded, ...], datetime | None]:
    """Return the trains of the release, one for each calendar, and when to assign them again.

    A new release gets a train. It moves to the next one only if its train departs while a deployment is waiting, and
    not once it is live. Its times follow the calendar until it starts in production. Where rules need approval, a
    calendar without an approved version changes nothing.
    """
    # An adoption takes no train.
    if release.spec.adopts is not None:
        return (), None
    stack, now = release.metadata.namespace, deps.clock.now()
    rows = {row.calendar: row for row in release.status.trains}
    production = [name for name, each in effective_environments.items() if each.spec.tier is Tier.PRODUCTION]
    # A rollback or a removal that waits does not make the release miss its train.
    deployments = [p for p in promotions if not p.status.has_ended and p.spec.action is Action.DEPLOY]
    deployments = [] if is_live(release, production) else deployments
    follows_calendar = _has_yet_to_start(release, deployments, production)
    times: list[datetime] = []
    needs = merge_role_counts(map(required_rule_approvals, effective_environments.values()))
    # A deleted release that was created again counts as new until it has a train.
    fresh = release.status.observed_generation == 0 or (bool(release.status.earlier_passages) and not rows)
    for calendar, names in _calendars_in_use(deps, stack, effective_environments):
        waits = any(p.spec.environment_ref.name in names for p in deployments)
        boarded = rows.get(calendar_key(calendar))
        if boarded is not None and boarded.replaces is not None:
            # The release replaces another on this train, which only its route decides. If the place were assigned here,
            # it would outlast the change that permits it.
            continue
        if boarded is not None:
            may_change = waits if now >= boarded.production_until else follows_calendar
        else:
            # The calendar may not have been approved yet when the release was new.
            may_change = waits or fresh or bool(needs)
        if may_change:
            try:
                row = place_of(release, calendar, now).train
            except InvalidTime, UnknownTrain:
                # The gate reports it. No train is assigned until the calendar is fixed.
                continue
            # Only a release whose deployment waits can miss a train. Any other keeps the one that it has.
            if not waits and not fresh and not set(row.missed) <= set(boarded.missed if boarded else ()):
                continue
            if row != boarded and not await calendar_approved(deps, calendar, needs, stack):
                if calendar.status.approvals:
                    # No event reports that an approver was granted the permission.
                    times.append(now + deps.options.plan_retry)
                continue
            rows[calendar_key(calendar)] = row
        # If it still waits when its train leaves, it has to get the next one then.
        if waits:
            times.append(rows[calendar_key(calendar)].production_until)
    return tuple(rows.values()), min(times, default=None)


def _has_yet_to_start(release: Release, deployments: Sequence[Promotion], production: Sequence[str]) -> bool:
    """Whether the release has not started in production, or one of its open ``deployments`` is still to come."""
    started = {each.spec.environment_ref.name for each in deployments if each.status.execution}
    started.update(each.name for each in release.status.environments)
    return started.isdisjoint(production) or any(each.status.execution is None for each in deployments)


def _calendars_in_use(
    deps: Deps, stack: str, effective_environments: Mapping[str, EffectiveEnvironment]
) -> list[tuple[ReleaseCalendar, frozenset[str]]]:
    """The calendars with trains that the stack follows, each with the environments that use it."""
    calendars: dict[str, tuple[ReleaseCalendar, frozenset[str]]] = {}
    for name, environment in sorted(effective_environments.items()):
        calendar = calendar_of(deps, stack, environment)
        if calendar is not None and calendar.spec.sprint is not None:
            names = calendars.get(calendar_key(calendar), (calendar, frozenset()))[1]
            calendars[calendar_key(calendar)] = calendar, names | {name}
    return list(calendars.values())


def missing_calendar(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> str | None:
    """What is wrong with an environment's calendarRef, for its own status."""
    ref, stack = effective.spec.calendar_ref, environment.metadata.namespace
    if ref is None or calendar_of(deps, stack, effective) is not None:
        return None
    allowed = " or ".join(calendar_namespaces(deps, stack, effective))
    return f"spec.calendarRef names {ref.name}, which does not exist: create the ReleaseCalendar in {allowed}"


async def record_use(deps: Deps, standard: StandardChange, change: ChangeRequest, promotion: Promotion) -> None:
    """Record that ``promotion`` uses the StandardChange, before it deploys.

    Raises ConflictError if the StandardChange was modified since it was read, so that two promotions cannot both take
    the last use.
    """
    if any(use.promotion_uid == promotion.metadata.uid for use in standard.status.uses):
        return
    use = StandardUse(
        stack=promotion.metadata.namespace,
        change=change.metadata.name,
        promotion_uid=promotion.metadata.uid,
        generation=as_approved(standard).metadata.generation,
        at=deps.clock.now(),
    )
    others = (each for each in uses_of(deps, standard) if each.promotion_uid != use.promotion_uid)
    await write_status(deps, standard, with_uses(standard, (*others, use)), guarded=True)
