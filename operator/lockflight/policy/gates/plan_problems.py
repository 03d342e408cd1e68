"""Turns a PlanProblem, such as a chart that cannot be pulled, into a verdict of gate Binding with its next step.

The table ``STEPS`` says for each reason who has to do what. Code that knows a better step, such as an exact command,
gives the problem an ``advice``. A "final" problem denies the promotion, and any other lets it wait.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from functools import partial
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, NextStep, StepAction
from lockflight.api.release import Release
from lockflight.policy.common.commands import edit_environment_command
from lockflight.policy.common.gate_steps import READING_AGAIN, ask_again, in_progress, new_version, repair
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, waiting
from lockflight.policy.gates.gate import Bearing
from lockflight.policy.gates.unknown import PLANNING
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import GateInput

type _Step = Callable[[Request, str], NextStep]
"""Makes the step for a request and its application."""


def closed_by(problem: PlanProblem, inputs: GateInput, now: datetime, *, is_final: bool = False) -> Verdict:
    """The verdict of gate Binding. Only the problems of the plan itself may be passed as final."""
    request, release, reason = inputs.request, inputs.release, problem.reason
    if reason == reasons.RELEASE_NOT_READY:
        step = step_to_resolve(request, release)
        verdict = waiting(reason, problem.message, step, retry_at=now + RECHECK_INTERVAL)
        # If the release is lost, its own steps also end its change.
        return verdict.behind(release) if step.action is StepAction.END else verdict.because_of(release)
    if is_final:
        return denied_by(problem, request, release.spec.application, has_change=bool(inputs.objects.changes))
    step = _step_for(problem, request, release.spec.application)
    verdict = waiting(reason, problem.cause, step, retry_at=now + RECHECK_INTERVAL)
    return verdict.consequence_of(reasons.ORDER) if reason == reasons.SECRETS_NOT_READ else verdict


def denied_by(problem: PlanProblem, request: Request, application: str, *, has_change: bool = False) -> Verdict:
    """The verdict for a final problem. It ends the promotion, so a repair outside the release needs another one."""
    steps = [_step_for(problem, request, application)]
    if problem.reason in _ASKED_AGAIN_AFTERWARD:
        steps.append(ask_again(request, application, _ASK_AGAIN, has_change=has_change).with_fields(later=True))
    return denied(problem.reason, problem.cause, *steps)


def step_to_resolve(request: Request, release: Release) -> NextStep:
    """The step for a release without a digest. Its action is End only if the fault is in the release itself."""
    ready, stalled = (find(release.status.conditions, kind) for kind in (reasons.READY, reasons.STALLED))
    if ready is None or ready.reason not in STEPS:
        return in_progress(request, f"the operator to resolve the charts of {release.metadata.name}")
    problem = PlanProblem(ready.reason, ready.message, final=stalled is not None and stalled.status == "True")
    return _step_for(problem, request, release.spec.application).with_fields(why=ready.message)


def _step_for(problem: PlanProblem, request: Request, application: str) -> NextStep:
    if (advice := problem.advice) is not None:
        return repair(request, advice.who, advice.what, advice.command)
    make = _IF_FINAL.get(problem.reason) if problem.final else None
    return (make or STEPS[problem.reason])(request, application)


def _repair(who: str, what: str, command: str | None = None) -> _Step:
    """``what`` and ``command`` may have places for the stack, environment, release, and application."""

    def make(request: Request, application: str) -> NextStep:
        names = {"stack": request.stack, "environment": request.environment, "release": request.release}
        names["application"] = application
        return repair(request, who, what.format_map(names), command.format_map(names) if command else None)

    return make


_platform: Final = partial(_repair, PLATFORM_TEAM)
_team: Final = partial(_repair, DELIVERY_TEAM)


def _new_version(first: str = "", options: str = "") -> _Step:
    return lambda request, application: new_version(request, application, first, options)


def _under_way(what: str) -> _Step:
    return lambda request, _: in_progress(request, what)


def _add_overlay(request: Request, application: str) -> NextStep:
    name = request.environment
    return new_version(request, application, f"add an overlay for {name}", f"--manifests {name}=PATH")


def _ask_again(request: Request, application: str) -> NextStep:
    return ask_again(request, application, _ASK_AGAIN, has_change=request.change is not None)


def _undo_or_abort(request: Request, _: str) -> NextStep:
    name = request.name
    what = f"abort {name}, and promote {request.release} again, unless the edit of {request.environment} is undone"
    return repair(request, DELIVERY_TEAM, what, f"lockflight -n {request.stack} abort {name}")


_ASK_AGAIN: Final = "ask for it again"
_EDIT_ENVIRONMENT: Final = edit_environment_command("{stack}", "{environment}")
_ALLOW: Final = _platform(
    "allow what the chart needs, unless the team changes its values",
    "lockflight stack rights CHART --stack-values FILE",
)

STEPS: Final[Mapping[str, _Step]] = {
    # The target
    reasons.CANNOT_EVALUATE: _under_way(READING_AGAIN),
    reasons.HELM_STORAGE_UNREADABLE: _under_way(READING_AGAIN),
    reasons.CLUSTER_MISSING: _platform("connect the cluster, or correct its name", _EDIT_ENVIRONMENT),
    reasons.CLUSTER_NOT_READY: _under_way("the cluster to come back; if that takes long, tell the platform team"),
    reasons.CLUSTER_NOT_LISTED: _ask_again,
    reasons.PLAN_CHANGED: _undo_or_abort,
    reasons.STEPS_IN_SEVERAL_CLUSTERS: _platform("replace {environment} with one Environment for each cluster"),
    reasons.DEPLOYER_LACKS_PERMISSIONS: _platform("upgrade the chart lockflight-stack in the target cluster"),
    reasons.ADOPTION_MISMATCH: _team("undo the edit by hand in {environment}, or draft the release again with adopt"),
    reasons.ADOPTED_ELSEWHERE: _new_version(),
    reasons.STARTING_POINT_LOST: _new_version(),
    reasons.CLAIMED_BY_OTHER_APPLICATION: _team("have the other application let go of the objects in {environment}"),
    reasons.NOTHING_TO_REMOVE: _team("leave it, because it has been removed already"),
    reasons.RELEASE_NOT_DEPLOYED: _team(
        "remove the release that runs there", "lockflight -n {stack} remove {application} --env {environment}"
    ),
    # Charts
    reasons.CHART_NOT_FOUND: _team("push the chart of {release}; the operator finds it within five minutes"),
    reasons.REGISTRY_UNREACHABLE: _under_way("the registry to answer; if this stays, tell the platform team"),
    reasons.REGISTRY_REFUSED: _platform("set or renew registryCredentials in the operator's chart"),
    reasons.CACHE_FULL: _platform("make room on the operator's disk, or enlarge its volume"),
    reasons.DIGEST_MISMATCH: _under_way("the operator to pull the chart again"),
    reasons.CHART_UNREADABLE: _under_way("the operator to pull the chart again"),
    reasons.CHART_TOO_LARGE: _new_version("remove large files from the chart"),
    reasons.SCHEMA_REFERENCE: _new_version("copy what values.schema.json refers to into the schema"),
    reasons.RELEASE_TAMPERED: _new_version("find out who wrote the status of the release"),
    reasons.ARCHIVE_FAILING: _platform("make the audit archive readable", "lockflight doctor"),
    reasons.RECORD_UNREADABLE: _platform("upgrade Lockflight to the version that wrote the audit record"),
    # What the release contains
    reasons.CLUSTER_SCOPED: _new_version("change the chart's values", "--values FILE"),
    reasons.GRANT_NOT_ALLOWED: _new_version("change the chart's values", "--values FILE"),
    reasons.NAMESPACE_NOT_ALLOWED: _ALLOW,
    reasons.WILDCARD_ROLE: _ALLOW,
    reasons.HELM_STORAGE_SECRET: _new_version("remove that Secret from the chart"),
    reasons.NOT_CANONICAL: _new_version("correct the field that cannot be written as JSON"),
    reasons.NO_OVERLAY: _add_overlay,
    reasons.RENDER_FAILED: _team(
        "correct the values for {environment}; what is wrong in the chart or in the release takes a new version"
    ),
    # Values
    reasons.SECRETS_NOT_READ: _under_way(PLANNING),
    reasons.VALUES_MISSING: _team("create what valuesFrom of {environment} names"),
    reasons.VALUES_UNREADABLE: _team("correct the values in the ConfigMap or Secret"),
    reasons.VALUES_TOO_LARGE: _team("keep large files out of the ConfigMap or Secret with the values"),
    reasons.VALUES_NOT_CANONICAL: _team("put long numbers in the Secret in quotes"),
    reasons.DEPENDS_ON_SECRET: _team("move that value from the Secret to a ConfigMap in valuesFrom of {environment}"),
    reasons.SECRET_WITHHELD: _team("set the real value in a Secret that valuesFrom of {environment} names"),
    # Argo CD and Flux
    reasons.TOOL_NOT_INSTALLED: _platform("install Argo CD or Flux, or correct spec.deployer of {environment}"),
    reasons.TOOL_TOO_OLD: _platform("upgrade Argo CD or Flux"),
    reasons.TOOL_UNREADABLE: _under_way("the operator to read Argo CD or Flux; if this stays, tell the platform team"),
    reasons.TOOL_MISCONFIGURED: _platform("correct that setting of Argo CD or Flux"),
    reasons.TOOL_BYPASSES_GATES: _platform("add the rules that close Argo CD's server"),
    reasons.TOOL_SUSPENDED: _platform("find out why it was suspended, and resume it"),
    reasons.TOOL_OBJECT_MISSING: _platform(
        "create the objects of Argo CD or Flux for {application}", "lockflight stack tool-objects --stack-values FILE"
    ),
    reasons.TOOL_OBJECT_WITHOUT_CONSENT: _platform("let the object of Argo CD or Flux consent to deploy {application}"),
    reasons.TOOL_OBJECT_INVALID: _platform("correct that object of Argo CD or Flux"),
    reasons.TOOL_OBJECT_IGNORED: _platform("add the Application's namespace to application.namespaces of Argo CD"),
    reasons.DESTINATION_UNKNOWN: _platform("add the cluster to Argo CD, or correct spec.deployer of {environment}"),
    reasons.DESTINATION_UNREACHABLE: _platform("correct the cluster's address or credentials in Argo CD"),
    reasons.UNSUPPORTED_BY_TOOL: _new_version("correct the chart or its values"),
}
"""By the reason of a problem. There is nothing to fall back on, and a test fails if one is missing."""

_IF_FINAL: Final[Mapping[str, _Step]] = {
    reasons.DIGEST_MISMATCH: _new_version("name the chart that was built"),
    reasons.CHART_UNREADABLE: _new_version("correct the chart"),
    reasons.VALUES_TOO_LARGE: _new_version("keep large files out of the values"),
    reasons.VALUES_NOT_CANONICAL: _new_version("correct the value that cannot be written as JSON"),
}
"""The steps for a final problem, whose fault is in the release, and not in a cache, a ConfigMap, or a Secret."""

_ASKED_AGAIN_AFTERWARD: Final = (reasons.CHART_NOT_FOUND, reasons.NAMESPACE_NOT_ALLOWED, reasons.WILDCARD_ROLE)

_IN_THE_RELEASE: Final = (
    *_IF_FINAL,
    reasons.CHART_TOO_LARGE,
    reasons.CLUSTER_SCOPED,
    reasons.GRANT_NOT_ALLOWED,
    reasons.HELM_STORAGE_SECRET,
    reasons.NOT_CANONICAL,
    reasons.SCHEMA_REFERENCE,
    reasons.UNSUPPORTED_BY_TOOL,
)
BEARINGS: Final[Mapping[str, Bearing]] = dict.fromkeys(_IN_THE_RELEASE, Bearing.ENDS_RELEASE) | dict.fromkeys(
    _ASKED_AGAIN_AFTERWARD, Bearing.NEEDS_REPAIR
)
"""What it means for the next promotion that one was rejected for a problem of its plan."""
