"""How a person with kubectl reports the result for which a promotion waits."""

from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.approvals.external import running_verifications
from lockflight.policy.promotion.canaries.requests import paused_canaries
from lockflight.policy.terms.kubectl import append_command
from lockflight.policy.terms.progress import authorized_step


def how_to_attest(promotion: Promotion) -> str | None:
    """A kubectl command that reports the first result for which the promotion waits; None if it waits for none."""
    status = promotion.status
    entry: dict[str, object]
    if status.phase is None or status.phase.final:
        return None
    if step := authorized_step(status.steps):
        entry = {"role": step.role, "step": step.name, "result": "RESULT"}
    elif status.phase is Phase.AWAITING_VERIFICATION and (rows := running_verifications(status.verification)):
        reason = {"comment": "WHY"} if rows[0].failed_before else {}
        entry = {"role": rows[0].role, "verification": rows[0].name, **reason, "result": "RESULT"}
    elif canaries := paused_canaries(promotion):
        # This is no test's result: it is how the API says "resume".
        entry = {"role": canaries[0].role, "canary": canaries[0].name, "pause": canaries[0].pause, "result": "Passed"}
    else:
        return None
    plan = {"planDigest": status.plan.digest} if status.plan else {}
    return append_command(promotion, "attestations", {**entry, **plan})
