"""Decides which freezes apply to a promotion, and whether it may pass one: as exempt, or with an approved override.

A freeze can exempt hotfixes, or types of changes. Any other change can ask to override it, which needs the approvals
that the freeze names. Critical dates in the calendar, such as the year's end, count as freezes. A freeze that names
something unknown applies more widely, through "stand-ins" (see ``unplaced.py``). ``s`` is the gates' input.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.authorization import Authorization
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, RoleCount, Tier, find
from lockflight.api.freezewindow import FreezeWindow, OnRunning, versions_in_force
from lockflight.api.in_force import as_approved, has_edit
from lockflight.api.obstacles import BlockingFreeze
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.required import Count, merge_role_counts, required_rule_approvals
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import Overridden, RecordedDecision
from lockflight.policy.calendar.freezes import FreezeStatus, freeze_key, freeze_name, freezes_for_target
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.unplaced import UnplacedStop, stand_ins_for
from lockflight.policy.calendar.windows import FOREVER, Target, critical_freezes
from lockflight.policy.changes.emergency import may_skip_environment
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.releases.routes.hotfix import counts_as_hotfix
from lockflight.policy.releases.routes.route import emergencies_ahead
from lockflight.policy.rules.effective import accepted_change_types
from lockflight.policy.rules.repairs import is_planned
from lockflight.policy.rules.tightening import emergency_terms


@dataclass(frozen=True, slots=True)
class FreezeOverride:
    """The state of an override that a change requests. ``reason`` says what is missing."""

    granted: bool
    reason: str = ""
    count: Count | None = None


def promotion_target(s: PartialInput) -> Target | None:
    """Return the promotion's target; None if its release or environment does not exist."""
    if s.release is None or s.effective is None:
        return None
    return target_in(s.effective, s.release)


def target_in(effective: EffectiveEnvironment, subject: Release | str) -> Target:
    """Return the target of a release or an application in this environment, under all of the application's names."""
    own_name, *others = effective.names_of(subject)
    return Target(effective.name, effective.spec.tier, own_name, tuple(others))


def freezes_for_promotion(s: PartialInput, target: Target, now: datetime) -> FreezeStatus:
    """Return the freezes for a target, from FreezeWindows and critical dates.

    Three kinds do not stop emergencies and rollbacks: stand-ins for a freeze with a wrong name, critical dates that
    wait for approval, and those of a calendar that the environment does not follow. Raises InvalidTime if the critical
    dates are invalid.
    """
    calendar, groups = s.objects.calendar, [s.objects.freezes]
    if (s.objects.unplaced or s.objects.tier_calendars or has_edit(calendar)) and is_planned(s, now):
        groups += [critical_freezes(each, now, only_tiers=True) for each in s.objects.tier_calendars]
        groups.append(stand_ins_for(unplaced_freezes(s), target))
    elif calendar is not None:
        calendar = as_approved(calendar)
    if calendar is not None and (calendar.spec.critical_dates or has_edit(calendar)):
        groups.append(critical_freezes(calendar, now))
    found = [freezes_for_target(each, target, now) for each in groups]
    if len(found) == 1:
        return found[0]
    return FreezeStatus(
        now,
        min(each.until for each in found),
        tuple(occurrence for each in found for occurrence in each.active),
        tuple(sorted((o for each in found for o in each.upcoming), key=lambda occurrence: occurrence.span.start)),
        tuple(broken for each in found for broken in each.invalid),
    )


def unplaced_freezes(s: PartialInput) -> list[UnplacedStop]:
    """Return the FreezeWindows with a wrong name, except those that a forecast has assumed to be lifted.

    Holds of trains are left out once the promotion has started, because its release has then left with its train.
    """
    is_waiting = s.request.status.phase in (None, Phase.WAITING, Phase.ON_HOLD)
    freezes = (
        [each for each in s.objects.freezes if is_waiting or each.spec.train is None] if s.objects.unplaced else []
    )
    return [each for each in s.objects.unplaced if any(each.stop is freeze for freeze in freezes)]


def freeze_exempts(s: PartialInput, freeze: FreezeWindow, now: datetime) -> bool:
    """Return whether the freeze exempts this promotion, as a hotfix or by the type of its change.

    The type counts only if the environment has change control for it, because then it needs approvals. An approved
    emergency is also exempt in the test environments that it cannot skip, or the freeze would still stop it.
    """
    if freeze.spec.exempt is not None and freeze.spec.exempt.hotfixes and counts_as_hotfix(s, now):
        return True
    if exempts_test_of_emergency(s, freeze):
        return True
    control = s.effective.spec.change_control if s.effective else None
    return (
        freeze.spec.exempt is not None
        and s.change is not None
        and s.change.spec.type in freeze.spec.exempt.change_types
        and control is not None
        and s.change.spec.type in accepted_change_types(control)
    )


def exempts_test_of_emergency(s: PartialInput, freeze: FreezeWindow) -> bool:
    """Return whether the freeze exempts emergencies, and an approved one has to pass this test environment."""
    if freeze.spec.exempt is None or ChangeType.EMERGENCY not in freeze.spec.exempt.change_types:
        return False
    if s.effective is None or s.effective.spec.tier is Tier.PRODUCTION or s.request.action is not Action.DEPLOY:
        return False
    approved = (
        production
        for change, production, is_approved in emergencies_ahead(s)
        if is_approved or (s.effective.spec.tier.rank < Tier.UAT.rank and _needs_tests_first(s, change, production))
    )
    all_terms = filter(None, (emergency_terms(each.spec.change_control) for each in approved))
    return any(not may_skip_environment(terms, s.effective) for terms in all_terms)


def _needs_tests_first(s: PartialInput, emergency: ChangeRequest, production: EffectiveEnvironment) -> bool:
    """Whether nobody can approve the emergency yet, because its plan needs Secrets, which are read after its tests."""
    approved = find(emergency.status.conditions, reasons.APPROVED)
    has_secrets = s.release is not None and bool(production.spec.secrets(s.release.spec.application))
    return has_secrets and approved is not None and approved.reason == reasons.NO_PLAN


def override_approvals(change: ChangeRequest, freeze: FreezeWindow) -> tuple[RoleCount, ...]:
    """Return the approvals that ``change`` needs to override ``freeze``; empty if it cannot be overridden."""
    override = freeze.spec.override
    if override is None:
        return ()
    emergency = change.spec.type is ChangeType.EMERGENCY
    return override.emergency if emergency and override.emergency is not None else override.approvals


def freezes_to_override(change: ChangeRequest, freezes: Sequence[FreezeWindow]) -> tuple[FreezeWindow, ...]:
    """Return the freezes that a change requests to override, in the stack and in the operator's namespace."""
    override = change.spec.freeze_override
    return tuple(versions_in_force(f for f in freezes if override is not None and f.metadata.name in override.windows))


def change_is_exempt(change: ChangeRequest, effective: EffectiveEnvironment, freeze: FreezeWindow) -> bool:
    """Return whether the freeze will not hold the change, once that is approved with the overrides that it requests."""
    exempt, control = freeze.spec.exempt, effective.spec.change_control
    if control is None:
        return False
    if exempt is not None and exempt.hotfixes and change.spec.hotfix is not None:
        return True
    accepted = change.spec.type in accepted_change_types(control)
    if exempt is not None and change.spec.type in exempt.change_types and accepted:
        return True
    return bool(freezes_to_override(change, (freeze,)) and override_approvals(change, freeze))


def freeze_override(s: PartialInput, freeze: FreezeWindow, now: datetime) -> FreezeOverride | None:
    """Return the state of the override that the promotion's change requests; None if it does not request one."""
    change, effective = s.change, s.effective
    if change is None or effective is None or not freezes_to_override(change, (freeze,)):
        return None
    name, needs = change.metadata.name, override_approvals(change, freeze)
    if not needs:
        return FreezeOverride(
            granted=False,
            reason=(
                f"change {name} requests an override, but the freeze has no spec.override: wait, or have the freeze "
                "lifted"
            ),
        )
    if effective.spec.change_control is None:
        problem = (
            f"change {name} requests an override, but {effective.name} has no change control: have the freeze lifted"
        )
        return FreezeOverride(granted=False, reason=problem)
    ballot = change_approvals_for_target(s, change, needs, change.status.plan_digest, now=now)
    count = ballot.count(s.observed.rights, now)
    if count.complete:
        # One person fills one role, so an approver cannot count both for the override and for another required role.
        required = merge_role_counts([needs, change.status.required_approvals or ()])
        together = replace(ballot, needs=count.given_toward(required)).count(s.observed.rights, now)
        count = count if together.complete else together
    if count.complete:
        return FreezeOverride(granted=True, count=count)
    state = f"rejected by {count.rejected_by}" if count.rejected_by else f"needs {count.missing}"
    return FreezeOverride(granted=False, reason=f"override requested by change {name}: {state}", count=count)


def freeze_permits(s: PartialInput, freeze: FreezeWindow, now: datetime) -> bool:
    """Return whether this promotion may start although the freeze covers its target."""
    if freeze_exempts(s, freeze, now):
        return True
    override = freeze_override(s, freeze, now)
    return override is not None and override.granted


def blocking_freeze(s: PartialInput, freeze: FreezeWindow, span: Span | None, now: datetime) -> BlockingFreeze:
    """Return a freeze that holds the promotion, with the ways past it. An invalid one has no ``span``."""
    change, override = s.change, freeze.spec.override
    governance = required_rule_approvals(s.effective) if s.effective else ()
    return BlockingFreeze(
        namespace=freeze.metadata.namespace,
        name=freeze.metadata.name,
        reason=freeze.spec.reason[:256],
        start=span.start if span is not None and span.start > now else None,
        end=span.end if span is not None and span.end != FOREVER else None,
        override=override_approvals(change, freeze) if change else (),
        override_requested=change is not None and bool(freezes_to_override(change, (freeze,))),
        liftable=any(each.metadata.uid == freeze.metadata.uid for each in s.objects.freezes),
        # Lifting it is an edit, so the environment's governance applies, too.
        lift=merge_role_counts([override.approvals if override else (), governance])[:16],
    )


def active_freezes(s: PartialInput, now: datetime) -> tuple[FreezeWindow, ...]:
    """Return the freezes that cover the promotion's target now. An invalid one always does."""
    target = promotion_target(s)
    if target is None:
        return ()
    freezes = freezes_for_promotion(s, target, now)
    return (*(occurrence.freeze for occurrence in freezes.active), *(broken.freeze for broken in freezes.invalid))


def overridden_freezes(s: PartialInput, now: datetime) -> tuple[FreezeWindow, ...]:
    """Return the active freezes that the promotion overrides. Each override goes into the audit trail."""
    return tuple(
        f
        for f in active_freezes(s, now)
        if not freeze_exempts(s, f, now) and (o := freeze_override(s, f, now)) is not None and o.granted
    )


def aborting_freeze(s: PartialInput, now: datetime) -> str | None:
    """Describe the active freeze that aborts running promotions; None if there is none."""
    target = promotion_target(s)
    for occurrence in freezes_for_target(s.objects.freezes, target, now).active if target else ():
        if occurrence.freeze.spec.on_running is OnRunning.ABORT and not freeze_permits(s, occurrence.freeze, now):
            return f"{freeze_name(occurrence.freeze)} ({occurrence.freeze.spec.reason}): spec.onRunning is Abort"
    return None


def override_record(
    change: ChangeRequest, freeze: FreezeWindow, promotion: Promotion, permit: Authorization | None
) -> AuditEntry:
    """Return the audit entry that ``promotion`` overrides ``freeze``, written once for each pair.

    It names the approvals that did so according to ``permit``, or else to the promotion's status.
    """
    override, meta = change.spec.freeze_override, freeze.metadata
    permit = permit or promotion.status.authorization or Authorization()
    indexes = {index for each in permit.freezes if each.freeze == freeze_key(freeze) for index in each.overridden_by}
    return AuditEntry(
        AuditAction.OVERRIDDEN,
        AuditSubject(kind="FreezeWindow", namespace=meta.namespace, name=meta.name, uid=meta.uid),
        key=promotion.metadata.uid,
        facts=Overridden(
            reason=freeze.spec.reason,
            change=change.metadata.name,
            justification=override.justification if override else "",
            environment=promotion.spec.environment_ref.name,
            promotion=promotion.metadata.name,
            release=promotion.spec.release_ref.name,
            approvals=RecordedDecision.like_each(each for each in permit.approvals or () if each.index in indexes),
        ).dump(),
    )
