"""Handles a release that went through an environment of tier SystemTest without any check running there.

Such a release has not passed that environment, as when its chart has no Helm tests. An emergency may go on, and owes
the check as a debt. The promotion itself does not fail, because the emergency is often raised only after that
deployment.
"""

from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Outcome, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.common.commands import edit_environment_command
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import SkippedGate, Verdict
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.status_text import describe_missing_check, ways_to_a_check
from lockflight.policy.releases.build_steps import (
    promote_to,
)
from lockflight.policy.releases.routes.route import emergencies_ahead


def with_checks(
    deployment_record: DeploymentRecord | None,
    before: DeploymentRecord | None,
    promotion: Promotion,
    environment: Environment | None,
) -> DeploymentRecord | None:
    """Mark the release's record of a deployment if no check ran. A release that had passed ``before`` stays passed."""
    status = promotion.status
    is_deployment = promotion.spec.action is Action.DEPLOY and status.verified_at is not None
    if deployment_record is None or deployment_record.promotion_uid != promotion.metadata.uid or not is_deployment:
        return deployment_record
    is_required = environment is not None and environment.spec.tier is Tier.SYSTEM_TEST and not status.bought
    had_passed = before is not None and before.signed_off_at is not None and not before.needs_check
    needs_check = is_required and bool(status.without_tests) and not (status.is_checked or had_passed)
    return deployment_record.with_fields(
        unchecked=not status.is_checked or None, needs_check=needs_check or None, bought=bool(status.bought) or None
    )


def emergency_owing_checks(s: PartialInput) -> ChangeRequest | None:
    """Return the emergency that lets the promotion go on without the check. Other gates check its approval."""
    if s.effective is not None and s.effective.spec.change_control is None:
        return next((change for change, _, _ in emergencies_ahead(s)), None)
    return s.change if s.change is not None and s.change.is_emergency else None


def with_owed_checks(order: Verdict, s: PartialInput) -> Verdict:
    """The verdict of gate Order with the environments that an emergency has to pass afterward, for lack of a check."""
    if s.release is None or order.outcome is not Outcome.PASSED or s.request.action is not Action.DEPLOY:
        return order
    skipped = {each.upstream for each in order.skipped_gates if each.gate == Bypass.ORDER}
    lacking = (each for each in s.release.status.environments if each.needs_check and each.name not in skipped)
    owed = [
        SkippedGate(Bypass.ORDER, describe_missing_check(each), each.name)
        for each in lacking
        if each.name in s.objects.upstream
    ]
    if not owed or (emergency := emergency_owing_checks(s)) is None:
        return order
    message = f"emergency {emergency.metadata.name} has to make up for this: {'; '.join(each.message for each in owed)}"
    if order.skipped_gates:
        message = f"{order.message}; {message}"
    return replace(order, reason=reasons.BYPASSED, message=message, skipped_gates=(*order.skipped_gates, *owed))


def step_to_check(release: Release, effective: EffectiveEnvironment) -> NextStep | None:
    """Return the step that gets the release a check in the environment; None if it needs none there."""
    stack, name = release.metadata.namespace, effective.name
    deployment_record = next(
        (each for each in release.status.environments if each.name == name and each.needs_check), None
    )
    if deployment_record is None or effective.environment is None:
        return None
    problem, checks = (
        describe_missing_check(deployment_record),
        effective.spec.exit.verification if effective.spec.exit else (),
    )
    if any(each.name not in (deployment_record.no_tests or ()) and not each.ignores_failure for each in checks):
        return promote_to(release, name).with_fields(why=f"{problem}; {name} has another check by now")
    edit = edit_environment_command(stack, name)
    what, why = f"get {release.metadata.name} a check that runs in {name}", f"{problem}: {ways_to_a_check(name)}"
    return step(StepAction.REPAIR, DELIVERY_TEAM, what, effective.environment, why=why, command=edit, kubectl=edit)
