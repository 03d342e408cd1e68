"""Finds what would certainly stop a promotion, so that commands and forms can refuse before they create one.

For example, ``lockflight promote`` reports a downgrade at once. This module asks the operator's own gates, but believes
only the verdicts that depend on nothing that people cannot read. In doubt, it finds nothing, and the operator decides.

Creating the promotion to get its verdict would leave rejected objects in the audit trail, and could not fill a form. A
webhook would make every write depend on the operator.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RiskLevel, find
from lockflight.api.environment import Environment
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Outcome, Phase
from lockflight.api.release import Release
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.changes.covered_rollback import back_out, back_out_until
from lockflight.policy.changes.dead_end_steps import needs_normal_change
from lockflight.policy.changes.risk import failed_watch_in
from lockflight.policy.changes.standard import PatternTarget, check_pattern
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.gates import evaluate, evaluate_one, gates_where
from lockflight.policy.gates.change_control import not_covered
from lockflight.policy.gates.gate import Cause
from lockflight.policy.gates.in_advance.obstacles import input_ahead
from lockflight.policy.gates.plan_problems import denied_by
from lockflight.policy.gates.rejections import standing_rejection, with_ways_on
from lockflight.policy.plans.difference import PlanDifference, VersionChange, running_version, version_step
from lockflight.policy.plans.values.merging import missing_overlay
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    TargetPromotions,
    with_observed,
)
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING
from lockflight.policy.releases.base_release import has_reached_production
from lockflight.policy.releases.versions import in_version_range
from lockflight.policy.targets.absence import service_in

OF_RELEASE: Final = gates_where(lambda gate: gate.refuses_beforehand is Cause.RELEASE)
"""Gates whose denials follow from the release and the rules."""
_OF_CONTENT: Final = tuple(gate for gate in OF_RELEASE if gate not in (reasons.RULES, reasons.ORDER))
"""Those of them that judge only what the release says of itself, and not where it has been."""
OF_TARGET: Final = gates_where(lambda gate: gate.refuses_beforehand is Cause.TARGET)
"""Gates whose denials also depend on what runs, which people know only from the status."""
OF_CHANGE: Final = tuple(
    sorted(
        gates_where(lambda gate: gate.refuses_beforehand is Cause.CHANGE),
        key=lambda name: name != reasons.CHANGE_CONTROL,
    )
)
"""Gates whose denials another change avoids. ChangeControl is first, because the others may follow from it."""


def release_refusal(s: PartialInput, now: datetime) -> NamedVerdict | None:
    """Why the promotion would be rejected under any change. ``s`` is taken from a ``ForecastInput``."""
    return next(release_refusals(s, now), None)


def release_refusals(s: PartialInput, now: datetime) -> Iterator[NamedVerdict]:
    """All such reasons, in each cluster."""
    return (refusal for each in s.in_each_cluster for refusal in _release_refusals(each, now))


def base_refusal(s: GateInput, now: datetime) -> NamedVerdict | None:
    """The refusal of a fix whose base has left production. A base that has yet to get there may still run in time."""
    based_on = s.release.spec.based_on
    base = s.objects.releases_by_name.get(based_on.name) if based_on else None
    refusal = release_refusal(s, now) if base is not None and has_reached_production(s, base) else None
    return refusal if refusal is not None and refusal.verdict.reason == reasons.BASE_NOT_RUNNING else None


def stop_ahead(s: GateInput, now: datetime) -> str | None:
    """What the promotion would wait for, apart from its release and its change: holds, freezes, and requirements."""
    holds = (reasons.ENVIRONMENT_HELD, reasons.APPLICATION_HELD, reasons.TRAIN_HELD)
    hold, freeze = evaluate_one(reasons.HOLD, s, now), evaluate_one(reasons.FREEZE, s, now)
    stops = [f"a hold: {hold.with_command}"] if hold.reason in holds else []
    stops += [freeze.with_command] if freeze.reason == reasons.FREEZE_ACTIVE else []
    for each in s.release.spec.requires if s.request.action is Action.DEPLOY else ():
        if not any(in_version_range(row.version, each.version) for row in s.environment.parts_of(each.application)):
            stops.append(f"{each.application} {each.version}, which it requires, and which does not run there")
    return "; and for ".join(stops) or None


def steps_ahead(s: GateInput, now: datetime) -> Iterator[NextStep]:
    """Yield what to do before promoting: revert drift, and cancel a failed request to replace the release.

    Drift can make the operator deny the promotion, because it hides what runs.
    """
    verdicts = evaluate_one(reasons.HOLD, s, now), evaluate_one(reasons.DRIFT, s, now)
    for each in verdicts:
        if each.reason in (reasons.REPLACEMENT_REQUESTED, reasons.DRIFT_DETECTED) and not each.is_behind_blockers:
            yield from (found.with_fields(why=found.why or each.message, reason=each.reason) for found in each.steps)


def reverts_ahead(s: GateInput, now: datetime) -> list[NextStep]:
    """Those of ``steps_ahead`` that revert drift, or wait for its revert."""
    reverting = (StepAction.REPAIR, StepAction.UNDER_WAY)
    return [each for each in steps_ahead(s, now) if each.reason == reasons.DRIFT_DETECTED and each.action in reverting]


def rejection_ahead(s: GateInput) -> Verdict | None:
    """The rejected sign-off for which the promotion would wait, with the commands that end it in its message."""
    standing = standing_rejection(s)
    return standing and replace(standing, message=with_ways_on(standing))


def content_refusal(
    release: Release, environment: Environment, effective: EffectiveEnvironment, now: datetime
) -> NamedVerdict | None:
    """Why these rules reject every deployment of the release, whatever else happens in the stack."""
    s = input_ahead(release, environment, effective, None)
    return _without_overlay(release, effective) or next(_denials(_OF_CONTENT, s, now), None)


def change_refusal(s: PartialInput, now: datetime) -> NamedVerdict | None:
    """Why the promotion would never start under the change of ``s``, taken from a ``ForecastInput``."""
    if s.change is None:
        return None
    if (cover := back_out(s, now)) is not None:
        # Whether it covers the way back, only Helm's storage tells. Whether it still may, the change does.
        until = back_out_until(s.change, TargetPromotions.of(s.objects.other_promotions).rollbacks)
        if until is not None and now < until and not s.change.status.has_ended:
            return None
        if s.change.spec.release != s.request.release or s.request.action is Action.REMOVE:
            return NamedVerdict(reasons.CHANGE_CONTROL, not_covered(s, cover))
    if refusal := next(_denials(OF_CHANGE, s, now), None):
        return refusal
    misfit = _pattern_misfit(s, s.change, now)
    return NamedVerdict(reasons.STANDARD_PATTERN, misfit) if misfit is not None else None


def only_waits(refusal: NamedVerdict) -> bool:
    """Whether the operator lets the promotion wait, until the pattern is approved or edited, or the change is."""
    return refusal.gate == reasons.STANDARD_PATTERN


def spends_change(refusal: NamedVerdict) -> bool:
    """Whether the change itself is of no more use, and not only its schedule or its ticket."""
    return refusal.gate == reasons.CHANGE_CONTROL and refusal.verdict.outcome is Outcome.DENIED


def _release_refusals(s: PartialInput, now: datetime) -> Iterator[NamedVerdict]:
    if s.release is None or s.effective is None:
        return
    action = s.request.action
    if action is Action.DEPLOY and (missing := _without_overlay(s.release, s.effective)) is not None:
        yield missing
    for refusal in _denials(OF_RELEASE, s, now):
        if refusal.verdict.reason != reasons.NEVER_VERIFIED_IN_ENVIRONMENT or not _has_succeeded_here(s):
            yield refusal
    if not _is_target_known(s):
        return
    if action is Action.ROLLBACK:
        # The status has only the last revision. Without any, the way back is judged by promotions and proofs.
        yield from _denials(OF_TARGET, with_observed(s, revisions=()), now)
        yield from _denials((reasons.BINDING,), s, now, reasons.NO_LONGER_MANAGED)
    elif s.observed.revisions:
        yield from _denials(OF_TARGET, s, now)
    elif (service := service_in(s)) is not None and service.absence is not None:
        # Of a service that has left, the status still has the last version.
        yield from _denials(OF_TARGET, s, now, reasons.DOWNGRADE)


def _without_overlay(release: Release, effective: EffectiveEnvironment) -> NamedVerdict | None:
    missing = missing_overlay(release, effective.name)
    if missing is None:
        return None
    request = Request.ahead(release, effective.name)
    return NamedVerdict(reasons.BINDING, denied_by(missing, request, release.spec.application))


def _denials(
    gates: tuple[str, ...], s: PartialInput, now: datetime, reason: str | None = None
) -> Iterator[NamedVerdict]:
    """Yield the denials of these gates; with a ``reason``, only those for that reason."""
    denials = (each for each in evaluate(gates, s, now) if each.verdict.outcome is Outcome.DENIED)
    return (each for each in denials if reason in (None, each.verdict.reason))


def _has_succeeded_here(s: PartialInput) -> bool:
    """Whether a promotion of the release has succeeded here, which the release's status may not show yet."""
    name = s.request.release
    return any(
        p.spec.release_ref.name == name and p.status.phase is Phase.SUCCEEDED for p in s.objects.other_promotions
    )


def _is_target_known(s: PartialInput) -> bool:
    """Whether the status tells what runs: nothing is being deployed, was changed by hand, or lost in a restore."""
    if s.release is None or s.environment is None or s.environment.is_unknown(s.release.spec.application):
        return False
    started = (p for p in TargetPromotions.of(s.objects.other_promotions).open if p.status.execution is not None)
    drifts = (each for each in s.environment.status.drift if each.application == s.release.spec.application)
    return all(p.status.phase in DEPLOYED_AND_WAITING for p in started) and not any(each.digest for each in drifts)


def _pattern_misfit(s: PartialInput, change: ChangeRequest, now: datetime) -> Verdict | None:
    """Why gate StandardPattern would stay closed. What the charts change, only the operator knows."""
    verdict = evaluate_one(reasons.STANDARD_PATTERN, with_observed(s, plan=None), now)
    if verdict.reason != reasons.PLAN_MISSING:
        return None if verdict.open or verdict.reason == reasons.CANNOT_EVALUATE else verdict
    release, effective, standard = s.release, s.effective, s.objects.standard_change
    control = effective.spec.change_control if effective is not None else None
    if release is None or effective is None or standard is None or control is None or control.standard is None:
        return None
    # Another promotion may go first, after which the pattern fits.
    is_next = _is_next_in_line(s, release.metadata.name)
    after = release.spec.version
    before = running_version(s.observed.revisions if is_next else ()) or after
    runs = _runs_there(s, release.spec.application)
    step = VersionChange("", before, after, version_step(before, after))
    target = PatternTarget(
        effective.name,
        release.spec.application,
        PlanDifference(step, first=is_next and not runs),
        RiskLevel.LOW,
        failed_watch_in(effective.name, release),
    )
    approvals = pattern_approvals(standard, control.standard.catalog, s.stack, effective).count(s.observed.rights)
    verdict = check_pattern(change, standard, control.standard, approvals, s.objects.standard_uses, target, now)
    if not verdict.open:
        return verdict
    return exceeded_by_plan(change) if is_next else None


def _is_next_in_line(s: PartialInput, release: str) -> bool:
    others = (
        p for p in TargetPromotions.of(s.objects.other_promotions).open if p.status.phase not in DEPLOYED_AND_WAITING
    )
    return _is_target_known(s) and all(p.spec.release_ref.name == release for p in others)


def _runs_there(s: PartialInput, application: str) -> bool:
    return bool(s.observed.revisions or (s.environment is not None and s.environment.targets_of(application)))


def exceeded_by_plan(change: ChangeRequest) -> Verdict | None:
    """Why a standard change does not fit its pattern, as the operator found when it planned the change."""
    approved = find(change.status.conditions, reasons.APPROVED)
    is_current = change.status.observed_generation == change.metadata.generation
    if approved is None or approved.reason != reasons.PATTERN_EXCEEDED or len(change.spec.environments) > 1:
        return None
    return needs_normal_change(change, approved.reason, approved.message) if is_current else None
