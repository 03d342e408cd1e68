"""Calendars, standard changes, and approvals of all objects that hold rules, as they apply to a promotion."""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from lockflight.api import reasons
from lockflight.api.change_records import first_seen
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import GROUP, ChangeType, Condition, RoleCount, condition, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import Governance
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import MOST_USES, StandardChange, StandardUse
from lockflight.policy.approvals.decisions import rule_approvals
from lockflight.policy.approvals.required import (
    RuleObject,
    baseline_for_tier,
    baseline_rule_approvals,
    freeze_was_edited,
    merge_role_counts,
    required_rule_approvals,
)
from lockflight.policy.calendar.boarding import UnknownTrain, assign_train, calendar_key
from lockflight.policy.calendar.freezes import approvals_to_lift
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import critical_freezes
from lockflight.policy.gates.rules import RuleStatus, baseline_digest, last_approved_spec, rule_digest
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.terms.rights import Question, Rights
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps, ReadContext
from lockflight.workflow.runtime.keys import Index, Key
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.runtime.store import is_open


async def ask_rights(deps: Deps, questions: Iterable[Question], *, fresh: bool) -> Rights:
    """Ask the API server who may do what. Questions without an answer are left out, so those decisions do not count."""
    different = tuple(dict.fromkeys(questions))
    answers = await asyncio.gather(*(_ask(deps, question, fresh=fresh) for question in different))
    answered = {q: answer for q, answer in zip(different, answers, strict=True) if answer is not None}
    return Rights(answered, persons=deps.options.persons)


async def _ask(deps: Deps, q: Question, *, fresh: bool) -> bool | None:
    try:
        return await deps.hub.may(q.user, q.groups, q.verb, GROUP, q.resource, q.namespace, q.name, fresh=fresh)
    except PortError:
        return None


async def environment_approvals(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment
) -> tuple[dict[str, Any], list[Condition]]:
    """Status fields and conditions for the approvals of an Environment's rules."""
    if environment.metadata.namespace != deps.options.root_namespace:
        digest = rule_digest(environment, effective.promotes_from)
        return await _approval_status(deps, environment, required_rule_approvals(effective), digest, None)
    digest = baseline_digest(environment, deps.options.persons.settings)
    count = await _count_approvals(deps, environment, merge_role_counts(baseline_rule_approvals(environment)), digest)
    # The previous governance stays in effect until its removal is approved.
    in_force = environment.spec.governance if count.approved or not count.count.needs else environment.status.governance
    return _status_fields(deps, count, in_force)


async def environment_rules_approved(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> bool:
    """Whether the current rules of an environment and its baseline are approved, checked with fresh permissions."""
    needs = required_rule_approvals(effective)
    rules = [(environment, rule_digest(environment, effective.promotes_from))]
    if effective.baseline is not None:
        rules.append((effective.baseline, baseline_digest(effective.baseline, deps.options.persons.settings)))
    for rule, digest in rules if needs else ():
        if not (await _count_approvals(deps, rule, needs, digest, fresh=True)).approved:
            return False
    return True


async def freeze_or_calendar_approvals(deps: Deps, rule: RuleObject) -> tuple[dict[str, Any], list[Condition]]:
    """Status fields and conditions for the approvals of a freeze or calendar.

    It needs the approvals of every environment to which it may apply.
    """
    needs = _approvals_required_by_tiers(deps, rule)
    governance = Governance(approvals=needs) if needs else None
    lift = approvals_to_lift(rule) if isinstance(rule, FreezeWindow) else ()
    return await _approval_status(deps, rule, merge_role_counts([needs, lift]), rule_digest(rule), governance)


async def calendar_approved(deps: Deps, calendar: ReleaseCalendar, needs: Sequence[RoleCount], stack: str) -> bool:
    """Whether the current version of a calendar has the approvals that ``stack`` needs."""
    return not needs or (await _count_approvals(deps, calendar, needs, rule_digest(calendar), stack)).approved


async def lift_approved(deps: Deps, freeze: FreezeWindow) -> bool:
    """Whether lifting the freeze is approved, checked with fresh permissions."""
    count = await _count_approvals(deps, freeze, approvals_to_lift(freeze), rule_digest(freeze), fresh=True)
    return count.approved


def _approvals_required_by_tiers(deps: Deps, rule: RuleObject) -> tuple[RoleCount, ...]:
    root, own = deps.options.root_namespace, rule.metadata.namespace
    baselines = tuple(deps.store.list(Environment, root))
    tiers = {b.spec.tier: baseline_rule_approvals(baseline_for_tier(baselines, b.spec.tier)) for b in baselines}
    if not any(any(rules) for rules in tiers.values()):
        return ()
    environments = [
        e for e in deps.store.list(Environment, None if own == root else own) if e.metadata.namespace != root
    ]
    rules = [required for e in environments for required in tiers.get(e.spec.tier, ())]
    return merge_role_counts([*rules, *(e.spec.governance.approvals for e in environments if e.spec.governance)])


async def _approval_status(
    deps: Deps, rule: RuleObject, needs: Sequence[RoleCount], digest: str, governance: Governance | None
) -> tuple[dict[str, Any], list[Condition]]:
    return _status_fields(deps, await _count_approvals(deps, rule, needs, digest), governance)


async def _count_approvals(
    deps: Deps, rule: RuleObject, needs: Sequence[RoleCount], digest: str, *stacks: str, fresh: bool = False
) -> RuleStatus:
    ballot = rule_approvals(rule, needs, digest, *stacks)
    rights = await ask_rights(deps, ballot.questions() if needs else (), fresh=fresh)
    return RuleStatus(rule, digest, ballot.count(rights))


def _status_fields(
    deps: Deps, status: RuleStatus, governance: Governance | None
) -> tuple[dict[str, Any], list[Condition]]:
    rule, needs = status.rule, status.count.needs
    new = isinstance(rule, FreezeWindow) and not freeze_was_edited(rule)
    open_ = status.approved or new or not needs
    update = {
        "plan_digest": status.digest if needs else None,
        "approvals_summary": status.count.summary if needs and not new else None,
        "missing_approvals": (() if open_ else status.count.missing_counts()) if needs else None,
        "uncounted_approvals": status.count.uncounted if needs else None,
        "how_to_approve": status.approve_command if needs and not open_ and not status.count.rejected_by else None,
        "governance": governance,
        "observed": first_seen(rule.status.approvals, rule.status.observed, deps.clock.now()),
        "approved_spec": last_approved_spec(
            rule, rule.status.approved_spec, approved=status.approved, digest=status.digest
        )
        if needs
        else None,
    }
    if not needs and find(rule.status.conditions, reasons.APPROVED) is None:
        return update, []
    if not needs:
        reason, message = reasons.NOT_APPLICABLE, "no approval is required"
    elif new:
        reason, message = (
            reasons.EFFECTIVE_IMMEDIATELY,
            "a new freeze takes effect immediately; only later edits need approval",
        )
    elif status.approved:
        reason, message = reasons.APPROVED, f"approved by {', '.join(status.count.people)}"
    else:
        rejected = bool(status.count.rejected_by)
        reason = reasons.RULES_REJECTED if rejected else reasons.RULE_APPROVALS_MISSING
        stays_in_effect = isinstance(rule, FreezeWindow) and governance is None
        effect = "the freeze stays in effect" if stays_in_effect else "no release may enter where it applies"
        message = f"{status.missing}; until then, {effect}"
    generation = rule.metadata.generation
    return update, [condition(reasons.APPROVED, open_, reason, message, generation=generation, now=deps.clock.now())]


def calendar_namespaces(deps: ReadContext, stack: str, effective: EffectiveEnvironment) -> tuple[str, ...]:
    """The namespaces in which the environment's calendar may be, in search order."""
    return effective.calendar_namespaces(stack, deps.options.root_namespace)


def calendar_of(deps: ReadContext, stack: str, effective: EffectiveEnvironment) -> ReleaseCalendar | None:
    """The calendar that an environment of ``stack`` follows, from the store."""
    ref = effective.spec.calendar_ref
    if ref is None:
        return None
    candidates = (
        deps.store.get(ReleaseCalendar, namespace, ref.name)
        for namespace in calendar_namespaces(deps, stack, effective)
    )
    return next((calendar for calendar in candidates if calendar is not None), None)


def critical_date_freezes(
    deps: ReadContext, stack: str, effective_environments: Iterable[EffectiveEnvironment], now: datetime
) -> tuple[FreezeWindow, ...]:
    """The freezes around critical dates in the calendars of these environments.

    Invalid calendars are skipped here; gate Freeze reports them and stays closed.
    """
    freezes: dict[str, FreezeWindow] = {}
    for environment in effective_environments:
        calendar = calendar_of(deps, stack, environment)
        try:
            critical = critical_freezes(calendar, now) if calendar is not None else ()
        except InvalidTime:
            continue
        freezes |= {freeze.metadata.uid: freeze for freeze in critical}
    return tuple(freezes.values())


async def refresh_calendar(deps: Deps, stack: str, effective: EffectiveEnvironment) -> None:
    """Update the calendar of an environment in the store: at most two requests. Raises PortError."""
    if effective.spec.calendar_ref is None:
        return
    name = effective.spec.calendar_ref.name
    for namespace in calendar_namespaces(deps, stack, effective):
        current = await deps.hub.get("ReleaseCalendar", namespace, name)
        if current is not None:
            deps.store.put(current)
            return
        deps.store.remove(Key("ReleaseCalendar", namespace, name))


async def assign_trains(
    deps: Deps,
    release: Release,
    promotions: Sequence[Promotion],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[tuple[Boarded, ...], datetime | None]:
    """The trains of ``release``, and when to assign them again.

    A new release gets a train. It moves to the next one only if its train departs while a promotion is waiting.
    Where rules need approval, a calendar that is not approved changes nothing.
    """
    stack, now = release.metadata.namespace, deps.clock.now()
    rows = {row.calendar: row for row in release.status.trains}
    times: list[datetime] = []
    needs = merge_role_counts(map(required_rule_approvals, effective_environments.values()))
    fresh = release.status.observed_generation == 0
    for calendar, names in _calendars_in_use(deps, stack, effective_environments):
        if calendar.spec.sprint is None:
            continue
        waits = any(is_open(p) and p.spec.environment_ref.name in names for p in promotions)
        boarded = rows.get(calendar_key(calendar))
        # The calendar may not have been approved yet when the release was new.
        if not waits and not (boarded is None and (fresh or needs)):
            continue
        if boarded is None or now >= boarded.production_until or boarded.moved or calendar.spec.moved_trains:
            try:
                row = assign_train(release, calendar, now).row
            except (InvalidTime, UnknownTrain):
                # The gate reports it. No train is assigned until the calendar is fixed.
                continue
            if row.missed and not waits and not fresh:
                continue
            if row != boarded and not await calendar_approved(deps, calendar, needs, stack):
                if calendar.status.approvals:
                    # No event reports that an approver was granted the permission.
                    times.append(now + deps.options.plan_retry)
                continue
            rows[calendar_key(calendar)] = row
        if waits:
            times.append(rows[calendar_key(calendar)].production_until)
    return tuple(rows.values()), min(times, default=None)


def _calendars_in_use(
    deps: Deps, stack: str, effective_environments: Mapping[str, EffectiveEnvironment]
) -> list[tuple[ReleaseCalendar, frozenset[str]]]:
    """The calendars of the stack, each with the environments that use it."""
    calendars: dict[str, tuple[ReleaseCalendar, frozenset[str]]] = {}
    for name, environment in sorted(effective_environments.items()):
        calendar = calendar_of(deps, stack, environment)
        if calendar is not None:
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


_UNSUCCESSFUL = (Phase.FAILED, Phase.ROLLED_BACK, Phase.ABORTED)


def find_standard_change(deps: ReadContext, stack: str, name: str) -> StandardChange | None:
    """The StandardChange of that name. One in the root namespace wins, so that no stack can replace it."""
    candidates = (deps.store.get(StandardChange, namespace, name) for namespace in (deps.options.root_namespace, stack))
    return next((standard for standard in candidates if standard is not None), None)


def standard_change_of(deps: ReadContext, change: ChangeRequest) -> StandardChange | None:
    """The StandardChange that a change follows."""
    ref = change.spec.standard_change_ref
    if change.spec.type is not ChangeType.STANDARD or ref is None:
        return None
    return find_standard_change(deps, change.metadata.namespace, ref.name)


def uses_of(deps: ReadContext, standard: StandardChange) -> tuple[StandardUse, ...]:
    """All known uses with their outcome, oldest first, from its status and from the changes that follow it."""
    uses = {use.promotion_uid: use for use in standard.status.uses}
    changes = {(c.metadata.namespace, c.metadata.name): c for c in _changes_following(deps, standard)}
    for change in changes.values():
        for use in change.status.used_by:
            promotion = _promotion(deps, change.metadata.namespace, use.promotion_uid)
            if use.promotion_uid in uses or (promotion and promotion.spec.action is Action.ROLLBACK):
                continue
            uses[use.promotion_uid] = StandardUse(
                stack=change.metadata.namespace,
                change=change.metadata.name,
                promotion_uid=use.promotion_uid,
                generation=standard.metadata.generation,
                at=use.at,
            )
    rows = [_with_outcome(deps, use, changes.get((use.stack, use.change))) for use in uses.values()]
    return tuple(sorted(rows, key=lambda use: (use.at, use.promotion_uid)))


def untracked_uses_of(deps: ReadContext, standard: StandardChange) -> tuple[StandardUse, ...]:
    """The same without tracking reads: the StandardChange itself changes with each use."""
    with deps.store.without_tracking():
        return uses_of(deps, standard)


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
        generation=standard.metadata.generation,
        at=deps.clock.now(),
    )
    rows = (*uses_of(deps, standard), use)[-MOST_USES:]
    use_count = standard.status.used + len(rows) - len(standard.status.uses)
    await write_status(
        deps, standard, standard.status.with_fields(uses=rows, used=max(use_count, len(rows))), guarded=True
    )


def _changes_following(deps: ReadContext, standard: StandardChange) -> Iterator[ChangeRequest]:
    namespace = None if standard.metadata.namespace == deps.options.root_namespace else standard.metadata.namespace
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_FOLLOWING, namespace, standard.metadata.name):
        followed = standard_change_of(deps, change)
        if followed is not None and followed.metadata.uid == standard.metadata.uid:
            yield change


def _with_outcome(deps: ReadContext, use: StandardUse, change: ChangeRequest | None) -> StandardUse:
    """The use with its outcome; a later rollback counts as a failure, too."""
    promotion = _promotion(deps, use.stack, use.promotion_uid)
    if promotion is None:
        return use if use.outcome != "Running" else use.with_fields(outcome="Unknown")
    phase = promotion.status.phase
    if phase in _UNSUCCESSFUL or (change is not None and _was_rolled_back(deps, promotion, change)):
        return use.with_fields(outcome="Failed")
    if phase is not None and (phase.final or phase is Phase.AWAITING_SIGN_OFF):
        return use.with_fields(outcome="Succeeded")
    return use.with_fields(outcome="Running")


def _was_rolled_back(deps: ReadContext, promotion: Promotion, change: ChangeRequest) -> bool:
    stack, environment = promotion.metadata.namespace, promotion.spec.environment_ref.name
    other_promotions = (
        _promotion(deps, stack, use.promotion_uid)
        for use in change.status.used_by
        if use.environment == environment and use.promotion_uid != promotion.metadata.uid
    )
    return any(other is not None and other.spec.action is Action.ROLLBACK for other in other_promotions)


def _promotion(deps: ReadContext, stack: str, uid: str) -> Promotion | None:
    promotion = deps.store.promotion(uid)
    return promotion if promotion is not None and promotion.metadata.namespace == stack else None
