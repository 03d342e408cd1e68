"""Builds the next steps for gates that find something missing in the release itself: a test, its base, or evidence.

A step tells a person what to do, with the command, such as "promote checkout-2.4.0 to uat". A "blocker" is another
object, such as a change, whose own steps have to be taken first.
"""

from collections.abc import Sequence
from dataclasses import replace

from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction, StepObject
from lockflight.api.promotion import Outcome
from lockflight.api.release import Release
from lockflight.policy.common.commands import (
    create_release_command,
    edit_environment_command,
    plan_command,
    promote_command,
)
from lockflight.policy.common.gate_steps import platform_repairs, team_repairs
from lockflight.policy.common.kubectl import append_command
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import create_object, patch_spec, step
from lockflight.policy.common.verdicts import Verdict


def with_steps_of(verdict: Verdict, parts: Sequence[Verdict]) -> Verdict:
    """Return ``verdict``, which sums up these closed ``parts``, with the steps and blockers of the parts.

    If the verdict is a denial, only the denied parts count. A part that is only closed because of another gate counts
    only if all parts are like that. A step without a reason gets the message of its part.
    """
    if verdict.outcome is Outcome.DENIED:
        parts = [each for each in parts if each.outcome is Outcome.DENIED]
    causes = [each for each in parts if not each.follows_from] or parts
    steps: dict[tuple[str, str | None], NextStep] = {}
    for part in causes:
        for each in part.steps:
            is_explained = each.why or part.message == verdict.message
            steps.setdefault((each.what, each.command), each if is_explained else each.with_fields(why=part.message))
    leading = [each for each in causes if each.is_behind_blockers]
    return replace(
        verdict,
        steps=tuple(steps.values()),
        blockers=tuple(dict.fromkeys(name for part in leading or causes for name in part.blockers)),
        is_behind_blockers=bool(leading),
        follows_from=causes[0].follows_from,
    )


def environment_named(request: Request, name: str) -> StepObject:
    """Return a reference to an environment of the stack, to name it as a blocker."""
    return StepObject.model_construct(kind="Environment", namespace=request.stack, name=name)


def pass_first(request: Request, upstream: str) -> NextStep:
    """Return the step of taking the release through ``upstream``. Its command shows the way on the release's route."""
    command = plan_command(request.stack, request.release, request.environment)
    return team_repairs(request, f"take {request.release} through {upstream}", command)


def promote_to(release: Release, environment: str, *, again: bool = True) -> NextStep:
    """Return the step that promotes a release, other than by the promotion whose gate is closed."""
    stack, name = release.metadata.namespace, release.metadata.name
    spec = {"releaseRef": {"name": name}, "environmentRef": {"name": environment}}
    return step(
        StepAction.PROMOTE,
        DELIVERY_TEAM,
        f"promote {name} to {environment}{' again' if again else ''}",
        release,
        environment=environment,
        command=promote_command(stack, name, environment),
        kubectl=create_object("Promotion", stack, f"{name}-{environment}", spec),
    )


def after_ill_health(release: Release, environment: str) -> NextStep:
    """Return the step for a release that was unhealthy there. Only people can tell whether it was at fault."""
    again = promote_to(release, environment)
    what = f"release a fixed version or, only if the release was not at fault, {again.what}"
    return again.with_fields(action=StepAction.REPAIR, what=what, environment=None, instead_of=release.metadata.name)


def fixed_version(release: Release, remark: str) -> NextStep:
    """Return the step of building a new version instead of going on with this one. ``remark`` follows a comma."""
    meta, application = release.metadata, release.spec.application
    what, command = (
        f"release a fixed version of {application}, {remark}",
        create_release_command(meta.namespace, application),
    )
    return step(StepAction.REPAIR, DELIVERY_TEAM, what, release, command=command, instead_of=meta.name)


def restore_base(request: Request, base: str) -> NextStep:
    """Return the step that brings back the release in ``spec.basedOn``, which does not exist."""
    what = f"restore {base} from the archive, or create it again; otherwise, release a new version"
    return team_repairs(request, what, f"lockflight -n {request.stack} release restore {base}")


def attest(release: Release, kind: str, *, is_signed: bool = False) -> NextStep:
    """Return the step that reports one type of evidence, which takes the permission to attest that type."""
    meta, options = release.metadata, "--attestation FILE" if is_signed else _result_options(kind)
    return step(
        StepAction.REPORT,
        kind,
        f"attest {'signed ' if is_signed else ''}evidence {kind} of {meta.name}",
        release,
        command=" ".join((f"lockflight -n {meta.namespace} attest {meta.name} --type {kind}", options)),
        kubectl=None if is_signed else _how_to_attest(release, kind),
    )


def replace_failure(release: Release, kind: str, account: str, *, is_signed: bool) -> NextStep:
    """Return the step that replaces a failed result. Only the ``account`` that has reported it can do that."""
    meta, result = release.metadata, "--attestation FILE" if is_signed else "--result RESULT"
    reviewer = " --reviewer NAME" if kind == PULL_REQUEST else ""
    return step(
        StepAction.REPAIR,
        DELIVERY_TEAM,
        f"have {account} replace the failure of {kind}, but only if the test was wrong",
        release,
        command=" ".join(
            (f"lockflight -n {meta.namespace} attest {meta.name} --type {kind}", f"{result} --reason WHY{reviewer}")
        ),
        kubectl=None if is_signed else _how_to_attest(release, kind, reason="WHY"),
    )


def _how_to_attest(release: Release, kind: str, **more: str) -> str | None:
    """Return the kubectl command that adds evidence; None until the release has the digest to which that is bound."""
    if release.status.digest is None:
        return None
    reviewers = {"reviewers": ["NAME"]} if kind == PULL_REQUEST else {}
    return append_command(release, "evidence", {"type": kind, "result": "RESULT", **reviewers, **more})


def _result_options(kind: str) -> str:
    """The options of ``attest`` that give the result: a report, if the type is known to have one."""
    if kind.endswith("-tests"):
        return "--junit FILE"
    if kind == "static-analysis":
        return "--sarif FILE"
    return "--result RESULT --reviewer NAME" if kind == PULL_REQUEST else "--result RESULT"


def edit_rules(request: Request, what: str, environment: str | None = None) -> NextStep:
    """Return the step in which the platform team edits an Environment: by default, the one that is asked for."""
    return platform_repairs(request, what, edit_environment_command(request.stack, environment or request.environment))


def unhold_step(release: Release) -> NextStep:
    """Return the step that ends the hold of a release."""
    meta, kubectl = release.metadata, patch_spec(release, {"hold": None})
    if release.spec.hold is None:
        # The hold is inherited from a deleted release. Only removing ``spec.hold`` ends it, so that is set first.
        kubectl = f"{patch_spec(release, {'hold': {'reason': 'inherited from a deleted release'}})} && {kubectl}"
    return step(
        StepAction.UNHOLD,
        DELIVERY_TEAM,
        f"end the hold of {meta.name}, once its cause is settled",
        release,
        why=f"it is on hold: {release.hold.reason}" if release.hold else None,
        command=f"lockflight -n {meta.namespace} unhold {meta.name}",
        kubectl=kubectl,
    )
