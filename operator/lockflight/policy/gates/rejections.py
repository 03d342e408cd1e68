"""Keeps gate Order closed for a release whose sign-off somebody has rejected in a test environment.

A new test or another signer does not outvote the rejection. It "stands" until its author takes it back, or the approver
of a change accepts it. Even then, the release has to pass that environment again.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.next_steps import NextStep, StepAction, StepObject
from lockflight.api.promotion import Action
from lockflight.api.rejections import SignOffRejection
from lockflight.policy.approvals.asked_roles import roles_to_accept_rejections, why_approval_is_useless
from lockflight.policy.approvals.separation_of_duties import barred_from_approving
from lockflight.policy.approvals.standing_rejections import accept_options, names_to_accept
from lockflight.policy.common.gate_steps import new_version
from lockflight.policy.common.kubectl import append_command, approve_command, how_to_approve
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import Verdict, waiting
from lockflight.policy.history.passed_environments import find_deployment_record, to_pass_again
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.urgency import serves_emergency
from lockflight.policy.releases.build_steps import fixed_version


def with_rejections(upstream: Verdict, inputs: GateInput) -> Verdict:
    """The verdict of gate Order for a deployment, given the one about the upstream environments alone."""
    if (standing := standing_rejection(inputs)) is not None:
        if upstream.reason == reasons.UPSTREAM_SIGN_OFF_REJECTED:
            return replace(upstream, message=with_ways_on(standing))
        return standing
    for each in _rejections_on_the_way(inputs) if upstream.open else ():
        deployment_record = find_deployment_record(inputs, each.environment)
        signed_off_at = (
            deployment_record.signed_off_at if deployment_record and each.environment != inputs.effective.name else None
        )
        if each.voids(signed_off_at):
            return to_pass_again(inputs, each.environment, f"{each} after it had passed there")
    return upstream


def standing_rejection(inputs: GateInput) -> Verdict | None:
    """A closed verdict if a rejection that nobody has ended stops this deployment."""
    rejections = [each for each in _rejections_on_the_way(inputs) if each.end is None]
    if not rejections:
        return None
    taking_back, accepting = list(_taking_back(inputs, rejections)), list(_accepting(inputs, rejections))
    ways = ["go on with another version"]
    if not taking_back and (author := next((each for each in rejections if each.by), None)):
        ways.append(f"have {author.by} take the rejection back in its next promotion to {author.environment}")
    if not accepting:
        ways.append(f"have a normal change for it approved with {accept_options(rejections)}")
    causes = "; ".join(dict.fromkeys(each.with_reason for each in rejections))
    fixing = fixed_version(inputs.release, "unless the rejection no longer holds").with_fields(why=causes)
    if not (taking_back or accepting):
        fixing = new_version(inputs.request, inputs.release.spec.application)
    return waiting(reasons.REJECTION_STANDS, f"{causes}: {'; or '.join(ways)}", fixing, *taking_back, *accepting)


def with_ways_on(standing: Verdict) -> str:
    """The message of a standing rejection with the commands that end it, where its steps are not shown."""
    ways = (f"{each.what}: {each.command}" for each in standing.steps if not each.instead_of)
    return "; or ".join((standing.message, *ways))


def _rejections_on_the_way(inputs: GateInput) -> list[SignOffRejection]:
    """Return the rejections given here or upstream. In production all count, even from a skipped environment."""
    here = inputs.effective
    # For an emergency, a new test with anybody's sign-off is enough.
    if not inputs.release.status.rejections or inputs.request.action is not Action.DEPLOY or serves_emergency(inputs):
        return []
    return [
        each
        for each in inputs.release.status.rejections
        if here.spec.tier is Tier.PRODUCTION
        or each.environment == here.name
        or each.environment in inputs.objects.upstream
    ]


def _taking_back(inputs: GateInput, rejections: Sequence[SignOffRejection]) -> Iterator[NextStep]:
    """Yield the steps with which authors withdraw their rejections: in this promotion, if theirs was deleted."""
    for each in rejections:
        is_here = each.environment == inputs.effective.name and isinstance(inputs.observed.plan, Plan)
        can_stand_in = is_here and inputs.request.promotion is not None
        if each.by is None or (each.promotion_deleted and not can_stand_in):
            continue
        name = inputs.request.name if each.promotion_deleted else each.promotion
        promotion = StepObject(kind="Promotion", namespace=inputs.stack, name=name)
        yield step(
            StepAction.REPAIR,
            each.role,
            f"have {each.by} take the rejection back, if it no longer holds",
            promotion,
            why=each.with_reason,
            command=f"lockflight -n {inputs.stack} sign-off {name} --role {each.role} --withdraw",
            kubectl=append_command(promotion, "signOffs", {"role": each.role, "decision": "Withdrawn"}),
        )


def _accepting(inputs: GateInput, rejections: Sequence[SignOffRejection]) -> Iterator[NextStep]:
    """Yield the step with which an approver accepts the rejections, if a change is ready for that approval."""
    for change in (*inputs.objects.changes, *inputs.objects.submitted_changes):
        role = next(iter(roles_to_accept_rejections(change)), None)
        is_own = change.spec.release == inputs.release.metadata.name and change.metadata.namespace == inputs.stack
        is_ready = change.status.plan_digest is not None and why_approval_is_useless(change) is None
        if role is None or not (is_own and is_ready):
            continue
        yield step(
            StepAction.ACCEPT_LOSS,
            role,
            f"have somebody with the role {role} accept the rejection, which permits a new test",
            change,
            why="; ".join(each.with_reason for each in rejections),
            barred=tuple(barred_from_approving(change, inputs.release)) or None,
            command=approve_command(change, accept_options(rejections)),
            kubectl=how_to_approve(change, role, change.status.plan_digest, acceptsLossOf=names_to_accept(rejections)),
        )
        return
