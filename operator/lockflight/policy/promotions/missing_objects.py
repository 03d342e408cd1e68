"""The verdict of every gate while the release or the environment of a request is missing."""

from typing import Literal

from lockflight.api import reasons
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, NextStep, StepAction
from lockflight.policy.common.gate_steps import repair, team_repairs
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import patch_spec, step
from lockflight.policy.common.verdicts import Verdict, waiting


def object_missing(request: Request, kind: Literal["Release", "Environment"], problem: str | None) -> Verdict:
    """Return that verdict. ``problem`` says why an existing object cannot be read. Only gate Binding shows the step."""
    is_release, noun = kind == "Release", kind.lower()
    subject = f"{noun} {request.release if is_release else request.environment}"
    owner = DELIVERY_TEAM if is_release else PLATFORM_TEAM
    message = f"spec.{noun}Ref: {subject} does not exist in {request.stack}"
    if problem is not None:
        message = f"{subject} cannot be read ({problem})"
        remedy = repair(request, owner, f"fix {subject}, or delete it and create a new one")
    elif is_release and request.rolls_back:
        command = f"lockflight -n {request.stack} release restore {request.release}"
        remedy = team_repairs(request, f"create {subject} again", command)
    else:
        remedy = _create_or_abort(request, owner, subject)
    reason = reasons.RELEASE_MISSING if is_release else reasons.ENVIRONMENT_MISSING
    return waiting(reason, message, remedy).consequence_of(reasons.BINDING)


def _create_or_abort(request: Request, owner: str, subject: str) -> NextStep:
    if request.promotion is None:
        return repair(request, owner, f"create {subject}")
    name = request.promotion.metadata.name
    return step(
        StepAction.END,
        DELIVERY_TEAM,
        f"have {subject} created, or abort {name}",
        request.subject,
        command=f"lockflight -n {request.stack} abort {name}",
        kubectl=patch_spec(request.subject, {"abort": True}),
    )
