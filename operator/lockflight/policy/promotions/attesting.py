"""Builds the next steps for results that people or their tools have to report ("attest") to a running promotion.

These are external steps, such as a database migration, external tests, and the decision on a paused canary.
"""

from collections.abc import Iterator, Mapping

from lockflight.api.canaries import CanaryStatus
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.common.kubectl import append_command
from lockflight.policy.common.steps import step
from lockflight.policy.promotions.canaries.progress import paused_canaries
from lockflight.policy.promotions.external_steps import running_verifications
from lockflight.policy.promotions.progress import authorized_step


def how_to_attest(promotion: Promotion) -> str | None:
    """A kubectl command that reports the first result for which the promotion waits; None if it waits for none."""
    phase = promotion.status.phase
    return None if phase is None or phase.final else next((each.kubectl for each in reports(promotion)), None)


def results_to_report(promotion: Promotion) -> Iterator[tuple[str, NextStep]]:
    """The external step and the verifications whose results are missing, each with its name."""
    status, meta = promotion.status, promotion.metadata
    where = f"{promotion.spec.release_ref.name} in {promotion.spec.environment_ref.name}"
    program = f"lockflight -n {meta.namespace}"

    def report(role: str | None, name: str, entry: dict[str, object], options: str = "", **more: object) -> NextStep:
        command = f"{program} attest {meta.name} --step {name} --role {role} --result RESULT{options}"
        kubectl = _attest_command(promotion, {"role": role, **entry, "result": "RESULT"})
        return step(
            StepAction.REPORT,
            role,
            f"report the result of {name} for {where}",
            promotion,
            command=command,
            kubectl=kubectl,
            **more,
        )

    if external := authorized_step(status.steps):
        why = "the deployment waits for this step, which may be carried out now"
        yield external.name, report(external.role, external.name, {"step": external.name}, by=external.due_by, why=why)
    for check in running_verifications(status.verification) if status.phase is Phase.AWAITING_VERIFICATION else ():
        comment, option = ({"comment": "WHY"}, " --comment WHY") if check.failed_before else ({}, "")
        why = "it is deployed there; RESULT is Passed or Failed, and without a result in time, the test has failed"
        yield (
            check.name,
            report(check.role, check.name, {"verification": check.name, **comment}, option, by=check.due_by, why=why),
        )


def reports(promotion: Promotion) -> Iterator[NextStep]:
    """The results of external steps and verifications, and the decisions on canaries, that are missing."""
    yield from (each for _, each in results_to_report(promotion))
    yield from (resume_step(promotion, each) for each in paused_canaries(promotion))


def resume_step(promotion: Promotion, canary: CanaryStatus) -> NextStep:
    """The decision on a paused canary."""
    meta, spec = promotion.metadata, promotion.spec
    # This is no test's result: it is how the API says "resume".
    resume = {"role": canary.role, "canary": canary.name, "pause": canary.pause, "result": "Passed"}
    return step(
        StepAction.REPORT,
        canary.role,
        f"resume or abort canary {canary.name} of {spec.release_ref.name} in {spec.environment_ref.name}",
        promotion,
        why="it is paused, and is aborted unless it is resumed in time",
        by=canary.due_by,
        command=f"lockflight -n {meta.namespace} canary resume {meta.name} --canary {canary.name}",
        kubectl=_attest_command(promotion, resume),
    )


def _attest_command(promotion: Promotion, entry: Mapping[str, object]) -> str:
    plan = promotion.status.plan
    return append_command(promotion, "attestations", {**entry, **({"planDigest": plan.digest} if plan else {})})
