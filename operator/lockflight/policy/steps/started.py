"""Builds the next steps of a promotion that has started: report a result, decide on a canary, or sign off."""

from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.decisions import how_to_sign_off
from lockflight.policy.common.steps import step, under_way
from lockflight.policy.promotions.attesting import reports
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.routes.status import route_warnings

_WORK = {
    Action.DEPLOY: "the deployment of {} to {}",
    Action.ROLLBACK: "the rollback to {} in {}",
    Action.REMOVE: "the removal of {} from {}",
}


def work_of(promotion: Promotion) -> str:
    """Such as "the deployment of shop-1.2.0 to uat"."""
    return _WORK[promotion.spec.action].format(promotion.spec.release_ref.name, promotion.spec.environment_ref.name)


def steps_while_running(promotion: Promotion) -> tuple[NextStep, ...]:
    """The results that people have to report; without any, the work that is under way."""
    return tuple(reports(promotion)) or (under_way(work_of(promotion), promotion),)


def sign_off_step(promotion: Promotion, request: DecisionRequest, release: Release | None) -> NextStep:
    """The sign-off of one role. It says who has answered "not yet", and what else whoever signs has to know."""
    meta = promotion.metadata
    last = {entry.by: entry for entry in promotion.status.sign_offs if entry.role == request.role}
    doubts = [f"{each.by} says not yet: {each.comment}" for each in last.values() if each.choice == "Deferred"]
    condition = ", once the delivery team has settled what is missing" if doubts else ""
    warnings = (f"warning: {each}" for each in route_warnings(release, promotion))
    replaced = map(describe_replacement, replaced_failures(release, (promotion,)) if release else ())
    return step(
        StepAction.SIGN_OFF,
        request.role,
        f"sign off {promotion.spec.release_ref.name} in {promotion.spec.environment_ref.name}{condition}",
        promotion,
        why="; ".join((*doubts, *replaced, *warnings)) or "it is deployed there, and has not passed without that",
        count=request.missing,
        barred=request.excluded,
        command=f"lockflight -n {meta.namespace} sign-off {meta.name} --role {request.role}",
        kubectl=how_to_sign_off(promotion, request.role),
    )
