"""Gate Binding: the target namespace belongs to this environment, the deployer has its rights, and charts render.

This gate collects the technical preconditions of a deployment, and other gates point to it when there is no "plan", the
rendered objects. It is also closed if the deployment would overwrite somebody else's Helm release, delete data, change
an immutable field, or bring back an application that was removed or handed over to another deployer. The last two parts
of the file cover the settings of Argo CD and Flux, and values that would not reach the chart.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import (
    ENVIRONMENT_LABEL,
    MAX_TARGETS,
    STACK_LABEL,
    TIER_LABEL,
    Tier,
    format_duration,
    parse_duration,
    shown,
)
from lockflight.api.deployer import tool_in
from lockflight.api.fixes import UndoneFix
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.removals import RemovalOptions
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.decision_steps import acceptance_step
from lockflight.policy.changes.removal_text import deleted_data, describe_refusal
from lockflight.policy.common.commands import edit_environment_command, remove_command
from lockflight.policy.common.gate_steps import (
    ask_again,
    in_progress,
    new_version,
    platform_repairs,
    team_repairs,
    wait_until,
)
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, format_utc, passed, waiting
from lockflight.policy.gates.gate import Foreseen, Gate
from lockflight.policy.gates.plan_problems import BEARINGS, closed_by
from lockflight.policy.gates.unknown import PLANNING, not_read
from lockflight.policy.history.revisions import is_deployed, newest_revision
from lockflight.policy.plans.canary_problems import unsupported_canaries
from lockflight.policy.plans.immutable import describe_obstacle, describe_outcomes, replace_options
from lockflight.policy.plans.model import HelmStatus, Plan, PlanProblem, Revision, deployer_user
from lockflight.policy.promotions.expected_duration import DEFAULT_TIMEOUT, expected_duration
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.urgency import terms_of_promotion
from lockflight.policy.releases.fixes.acceptance import judged_values
from lockflight.policy.releases.fixes.undone_text import (
    describe_undone,
    describe_values,
)
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.services import describe_absence, service_of
from lockflight.policy.targets.absence import is_from_before, service_in
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS
from lockflight.policy.targets.deployers.settings.judgment import Effect
from lockflight.policy.targets.deployers.settings.windows import (
    Windows,
    closure,
    describe_windows,
    exempting_command,
    strict_windows,
)
from lockflight.policy.targets.handovers import handed_over_at, is_automatic, may_take_back
from lockflight.policy.targets.places import how_to_regain_access, is_move_over

NAMESPACE_MISSING = Reason("NamespaceMissing", "Namespace not found")
NAMESPACE_TERMINATING = Reason("NamespaceTerminating", "Namespace is being deleted")
TOO_MANY_TARGETS = Reason("TooManyTargets", "Environment is full")
NAMESPACE_NOT_BOUND = Reason("NamespaceNotBound", "Namespace lacks labels")
NAMESPACE_BOUND_ELSEWHERE = Reason("NamespaceBoundElsewhere", "Namespace has wrong labels")
CANARY_UNSUPPORTED = Reason("CanaryUnsupported", "Canary cannot be followed")
HELM_ENGINE_REQUIRED = Reason("HelmEngineRequired", "Needs the Helm engine", Awaits.PEOPLE)
UNMANAGED = Reason("Unmanaged", "Unmanaged Helm release")
IMMUTABLE_FIELD = Reason("ImmutableField", "Changes an immutable field")


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/binding.md."""
    recheck_at = now + RECHECK_INTERVAL
    target = inputs.environment.target_namespace(inputs.release.spec.application)
    plan = inputs.observed.plan
    if isinstance(plan, PlanProblem) and plan.reason in (*CLUSTER_PROBLEMS, reasons.CLUSTER_NOT_LISTED):
        return closed_by(plan, inputs, now, is_final=plan.reason == reasons.CLUSTER_NOT_LISTED)
    closed = _check_place(inputs, target, recheck_at) or _check_absence(inputs, now) or _check_room(inputs, now)
    if not (inputs.removes_without_namespace and plan is not None):
        closed = (
            closed or _check_namespace(inputs, target, recheck_at) or _check_permissions(inputs, target, recheck_at)
        )
    if closed is not None:
        return closed
    if isinstance(plan, PlanProblem):
        return closed_by(plan, inputs, now, is_final=plan.final)
    if plan is None:
        message = "it is not known yet what would be applied: the operator is rendering the charts"
        return waiting(reasons.PLAN_MISSING, message, in_progress(inputs.request, PLANNING), retry_at=recheck_at)
    verdict = (
        _check_deployer(inputs, plan, now)
        or _check_helm_releases(inputs, plan, target, recheck_at)
        or _check_existing_objects(inputs, target, now)
    )
    return with_tool_settings(with_values(verdict, inputs, now), inputs, now)


def _check_room(inputs: GateInput, now: datetime) -> Verdict | None:
    """Wait if the environment's status has no room for more targets.

    New applications may only fill half of the list, so that those that run can still get further clusters.
    """
    environment, application = inputs.environment, inputs.release.spec.application
    own = len(environment.targets_of(application))
    added, limit = max(len(environment.clusters), 1) - own, MAX_TARGETS if own else MAX_TARGETS // 2
    if inputs.rollback or inputs.removal or added <= 0 or len(environment.status.targets) + added <= limit:
        return None
    return waiting(
        TOO_MANY_TARGETS,
        f"{environment.metadata.name} would have more than {limit} targets, one for each application in each cluster: "
        f"deploy {application} from another stack, or remove an application",
        platform_repairs(inputs.request, "create another stack for further applications"),
        retry_at=now + RECHECK_INTERVAL,
    )


def _check_namespace(inputs: GateInput, target: str, recheck_at: datetime) -> Verdict | None:
    """Wait unless the namespace exists, and its labels name this stack, environment, and tier."""
    application = inputs.release.spec.application
    if inputs.observed.namespace is None or inputs.observed.namespace.name != target:
        return waiting(
            NAMESPACE_MISSING,
            f"namespace {target} does not exist",
            platform_repairs(
                inputs.request,
                f"create the namespace with the stack's chart, which needs each application of the stack, if the name "
                f"of application {application} is correct",
                f"lockflight stack init {inputs.stack} --application {application}",
            ),
            retry_at=recheck_at,
        )
    if inputs.observed.namespace.terminating:
        advice = "wait until it is gone" if inputs.removal else "wait, then create it again"
        deletion = in_progress(inputs.request, f"the deletion of namespace {target}")
        return waiting(NAMESPACE_TERMINATING, f"namespace {target} is being deleted: {advice}", deletion)
    required_labels = {
        STACK_LABEL: inputs.stack,
        ENVIRONMENT_LABEL: inputs.environment.metadata.name,
        TIER_LABEL: inputs.environment.spec.tier.value,
    }
    differences = _label_differences(inputs.observed.namespace.labels, required_labels)
    if not differences:
        return None
    name, message = inputs.environment.metadata.name, f"namespace {target} {'; '.join(differences)}"
    if any(inputs.observed.namespace.labels.get(label, value) != value for label, value in required_labels.items()):
        # It may be another team's, so no command takes it over.
        what = f"correct spec.target of {name}, or the labels of the namespace if they are wrong"
        return waiting(NAMESPACE_BOUND_ELSEWHERE, message, platform_repairs(inputs.request, what))
    labels = " ".join(f"{label}={value}" for label, value in required_labels.items())
    context = " --context CONTEXT" if cluster_of(target) else ""
    what = f"label the target namespace, or correct spec.target of {name}"
    labeling = platform_repairs(
        inputs.request, what, f"kubectl label namespace {namespace_in(target)} {labels}{context}"
    )
    return waiting(NAMESPACE_NOT_BOUND, message, labeling)


def _check_permissions(inputs: GateInput, target: str, recheck_at: datetime) -> Verdict | None:
    if inputs.observed.deployer_has_access is None:
        message = f"could not check the permissions of {deployer_user(target)} in {target}"
        return not_read(inputs, message, retry_at=recheck_at)
    if not inputs.observed.deployer_has_access:
        advice = how_to_regain_access(inputs.environment, target)
        return waiting(
            reasons.DEPLOYER_LACKS_PERMISSIONS,
            f"user {deployer_user(target)} may not install Helm releases in {target}: {advice}",
            platform_repairs(inputs.request, "give the deployer its rights, as the chart lockflight-stack does"),
            retry_at=recheck_at,
        )
    return None


def _check_deployer(inputs: GateInput, plan: Plan, now: datetime) -> Verdict | None:
    """Wait unless Helm, Argo CD, or Flux can carry out the plan as it is."""
    if inputs.adopts:
        return None
    if (problem := if_read(inputs.observed.tool_problem, None)) is not None:
        return closed_by(problem, inputs, now)
    if canary_problem := _canary_problem(inputs, plan):
        return waiting(CANARY_UNSUPPORTED, canary_problem, _new_version(inputs, "correct the chart or its values"))
    if ignored := _ignored_by_helm_program(inputs, plan):
        return waiting(
            HELM_ENGINE_REQUIRED,
            f"the operator uses the helm program, which cannot follow {join_names(ignored, 5)}: the platform team sets "
            "settings.helmEngine: engine in the operator's chart, with an image that contains helm-engine",
            platform_repairs(inputs.request, "switch the operator to the Helm engine"),
        )
    return None


def _check_helm_releases(inputs: GateInput, plan: Plan, target: str, recheck_at: datetime) -> Verdict | None:
    """Wait if the plan would overwrite a Helm release that belongs to somebody else."""
    adopted = inputs.release.spec.adopted_helm_releases(inputs.effective.name)
    unmanaged = _unmanaged_release(plan, inputs.observed.revisions, adopted)
    if unmanaged is not None:
        return waiting(
            UNMANAGED,
            f"Helm release {unmanaged} in {target} was not installed by Lockflight and would be overwritten: adopt it "
            f"with releaseName: {unmanaged} in the component, remove it with helm uninstall {unmanaged} -n "
            f"{namespace_in(target)}, or rename the application or component",
            team_repairs(inputs.request, f"adopt Helm release {unmanaged}, or uninstall it if nobody needs it"),
            retry_at=recheck_at,
        )
    touched = {*adopted, *(each.helm_release for each in plan.components), *(e.helm_release for e in plan.removes)}
    for helm_release, owner in sorted(if_read(inputs.observed.helm_release_owners, {}).items()):
        if helm_release in touched:
            return _claimed(inputs, f"Helm release {helm_release} in {target}", owner, recheck_at)
    return None


def _claimed(inputs: GateInput, subject: str, owner: str, recheck_at: datetime) -> Verdict:
    request, application = inputs.request, inputs.release.spec.application
    problem = f"{subject} belongs to application {owner}"
    if inputs.removal:
        leaving = team_repairs(request, f"leave it, because it now belongs to {owner}")
        return denied(reasons.NOTHING_TO_REMOVE, f"nothing to remove: {problem}", leaving)
    needs_change, options = inputs.effective.spec.change_control is not None, RemovalOptions(keep_running=True)
    return waiting(
        reasons.CLAIMED_BY_OTHER_APPLICATION,
        f"{problem}: correct releaseName in a new version or, to rename {owner} to {application}, hand it over",
        team_repairs(
            request,
            f"hand over {owner} in {request.environment}, if {application} is its new name and no handover is open",
            remove_command(request.stack, owner, request.environment, options, raises_change=needs_change),
        ),
        retry_at=recheck_at,
    )


def _check_place(inputs: GateInput, target: str, recheck_at: datetime) -> Verdict | None:
    """Stop a rollback or a removal if the target has moved, or the application was handed over to another tool.

    After a handover, only a deployment that a person asks for may take the application back.
    """
    application, name = inputs.release.spec.application, inputs.effective.name
    if inputs.rollback and (row := inputs.environment.moving_from(application)) is not None:
        return waiting(
            reasons.TARGET_MOVED,
            f"{row.shown_release} runs in {row.namespace}, but the target has moved to {target}, where a rollback "
            "would leave it running",
            platform_repairs(
                inputs.request, f"restore spec.target of {name}", edit_environment_command(inputs.stack, name)
            ),
        )
    if inputs.request.left_in and not is_move_over(inputs.environment, application):
        message = f"{application} is not verified in its new place, so the copy in {target} may still be needed"
        moving = team_repairs(inputs.request, f"deploy {application} to its new place in {name}")
        return waiting(reasons.TARGET_MOVED, f"{message}: complete the move first", moving, retry_at=recheck_at)
    former = service_of(inputs.environment, inputs.release).handed_over_by
    if inputs.adopts and former:
        message = f"it has run in {name} as {former[0]}, so it cannot get a starting point"
        return denied(reasons.NO_LONGER_MANAGED, message, _new_version(inputs))
    # A rename is only complete once it is verified, but what it has deployed until then can be removed.
    removes_former = inputs.removal and not inputs.environment.targets_of(application)
    given_away = former if inputs.rollback or removes_former else ()
    if (handover := handed_over_at(inputs)) is not None and not may_take_back(inputs, handover):
        given_away = (application,)
    if not given_away:
        return None
    taking_back = _deploying_anew(inputs, "leave it or, to take it back, stop its other deployer and promote it")
    return denied(reasons.NO_LONGER_MANAGED, f"{given_away[0]} was handed over in {name}", taking_back)


def _deploying_anew(inputs: GateInput, what: str) -> NextStep:
    """Return the step to deploy the release anew. It counts as an end, because somebody wanted the service gone."""
    request = replace(inputs.request, action=Action.DEPLOY, removal=None, promotion=None)
    again = ask_again(request, inputs.release.spec.application, what, has_change=False)
    return again.with_fields(action=StepAction.END, object=inputs.request.subject)


def _new_version(inputs: GateInput, first: str = "", options: str = "") -> NextStep:
    return new_version(inputs.request, inputs.release.spec.application, first, options)


def _check_absence(inputs: GateInput, now: datetime) -> Verdict | None:
    """Deny a promotion that would bring back a removed service, unless a person has asked for it since."""
    name, service = inputs.effective.name, service_in(inputs)
    left = service.retirement if service is not None and not inputs.removal else None
    if left is None or _tests_emergency(inputs, now):
        return None
    promotion = inputs.request.promotion
    # Without a recorded creator, a person's promotion would look automatic, so it counts as a person's.
    is_by_operator = promotion is not None and promotion.metadata.creator is not None and is_automatic(inputs)
    is_back = bool(inputs.environment.targets_of(inputs.release.spec.application))
    if not is_from_before(inputs.request.promotion, left.left_at) and (is_back or not is_by_operator):
        return None
    message = f"{describe_absence(left, name)}, and nobody has asked for it since"
    return denied(
        reasons.NO_LONGER_MANAGED, message, _deploying_anew(inputs, "leave it or, to bring it back, promote it")
    )


def _tests_emergency(inputs: GateInput, now: datetime) -> bool:
    """Whether this is the test of an emergency, which may bring back a service that was removed from here.

    For example, a service was renamed in UAT, but production, where the incident is, still has its old name.
    """
    is_test = inputs.effective.spec.tier is not Tier.PRODUCTION
    return is_test and route_of(inputs, now).kind is RouteKind.EMERGENCY


def _check_existing_objects(inputs: GateInput, target: str, now: datetime) -> Verdict:
    """Wait if data would be deleted, or an object replaced, without the release allowing it. Else pass."""
    if isinstance(inputs.observed.plan, Plan) and inputs.observed.plan.is_gone:
        return passed(f"nothing of it is installed in {target} anymore, so the removal only records that")
    if isinstance(inputs.observed.claimed_objects, PlanProblem):
        return closed_by(inputs.observed.claimed_objects, inputs, now)
    if isinstance(inputs.observed.removals, PlanProblem):
        return closed_by(inputs.observed.removals, inputs, now)
    immutable, removals = if_read(inputs.observed.immutable, ()), if_read(inputs.observed.removals, ())
    obstacle, options, recheck_at = describe_obstacle(immutable), replace_options(immutable), now + RECHECK_INTERVAL
    if refusal := describe_refusal(removals):
        # Deleted data and immutable fields both need a new release, so one message names both.
        step = _new_version(inputs, "keep the data or allow its deletion", f"--delete-data KIND/NAME {options}")
        return waiting(reasons.DELETES_DATA, "; ".join(filter(None, (refusal, obstacle))), step, retry_at=recheck_at)
    if obstacle is not None:
        step = _new_version(inputs, f"keep the fields{' or allow the replacement' if options else ''}", options)
        return waiting(IMMUTABLE_FIELD, obstacle, step, retry_at=recheck_at)
    bound = f"namespace {target} belongs to environment {inputs.environment.metadata.name} of {inputs.stack}"
    return passed("; ".join(filter(None, (bound, *describe_outcomes(immutable), deleted_data(removals)))))


def _canary_problem(inputs: GateInput, plan: Plan) -> str:
    """Return the first reason why a canary cannot be followed. That never stops a rollback or a redeployment."""
    if inputs.rollback or is_deployed(plan, inputs.observed.revisions):
        return ""
    return next(unsupported_canaries(plan, inputs.effective.spec), "")


def _ignored_by_helm_program(inputs: GateInput, plan: Plan) -> list[str]:
    """The parts of the plan that only the Helm engine carries out. They never keep people from going back."""
    spec = inputs.effective.spec
    by_helm = tool_in(spec.deployer, cluster_of(plan.namespace)) is None
    if not (inputs.settings.helm_program and by_helm) or inputs.rollback or inputs.removal:
        return []
    ignored = [each.name for part in plan.components for each in part.canaries if each.name.startswith("Rollout/")]
    if spec.helm is not None and spec.helm.no_wait_for:
        ignored.append("spec.helm.noWaitFor")
    if spec.helm is not None and spec.helm.unknown_fields == "Ignore":
        ignored.append("spec.helm.unknownFields")
    return ignored


def _unmanaged_release(plan: Plan, revisions: tuple[Revision, ...], adopted: Collection[str]) -> str | None:
    """Return a planned Helm release that somebody else installed, except those that the release adopts."""
    for name in (component.helm_release for component in plan.components):
        top = newest_revision(revisions, name)
        # Gate Concurrency handles pending releases. An uninstalled one with history (--keep-history) does not count.
        if top is None or top.status.pending or top.status is HelmStatus.UNINSTALLED:
            continue
        if name not in adopted and not any(r.promotion_uid for r in revisions if r.helm_release == name):
            return name
    return None


def _label_differences(labels: Mapping[str, str], required: Mapping[str, str]) -> list[str]:
    differences = []
    for label, value in required.items():
        current = labels.get(label)
        if current == value:
            continue
        text = f"has {label}={current} instead of {value}" if current else f"lacks the label {label}={value}"
        if label == TIER_LABEL and current in set(Tier) and Tier(current).rank > Tier(value).rank:
            text += f" (an environment of tier {value} must not deploy to a namespace of tier {current})"
        differences.append(text)
    return differences


def _foresee(inputs: GateInput, _now: datetime) -> Iterator[Foreseen]:
    plan = inputs.observed.plan
    if isinstance(plan, PlanProblem) and plan.final:
        yield Foreseen(plan.message)
    if isinstance(plan, Plan) and (cause := next(unsupported_canaries(plan, inputs.effective.spec), "")):
        yield Foreseen(cause, waits=True)


GATE: Final = Gate(
    reasons.BINDING,
    evaluate,
    lowest_tier=Tier.LOCAL,
    guards_drift_reverts=True,
    may_open_during_tests=False,
    foresees=_foresee,
    bearings=BEARINGS,
)


# The part of gate Binding that is about the settings of Argo CD and Flux.


_MAX_WARNINGS: Final = 3


def with_tool_settings(verdict: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The gate's verdict, closed or with warnings if the settings call for that."""
    judgment = if_read(inputs.observed.tool_settings, None)
    if judgment is None or not verdict.open:
        return verdict
    if flaws := judgment.stopping(_mildest_effect(inputs)):
        return closed_by(flaws[0].problem, inputs, now)
    worst_first = sorted(judgment.flaws, key=lambda each: each.effect, reverse=True)
    warnings = shown((each.message for each in worst_first), _MAX_WARNINGS + 1)
    return _check_windows(inputs, judgment.windows, now) or replace(
        verdict, message="; ".join([verdict.message, *warnings])
    )


def _mildest_effect(inputs: GateInput) -> Effect:
    """Return how bad a flaw in the tool's settings has to be to stop this promotion. A rollback tolerates most."""
    if inputs.rollback:
        return Effect.STOPS_EVERYTHING
    return Effect.STOPS_DEPLOYMENTS if terms_of_promotion(inputs) else Effect.STOPS_ORDINARY_DEPLOYMENTS


def _check_windows(inputs: GateInput, windows: Sequence[Windows], now: datetime) -> Verdict | None:
    """Wait while Argo CD's sync windows block syncs. No emergency skips them, because Argo CD enforces them."""
    needed = _time_needed(inputs)
    closed = closure(windows, now, needed)
    if closed is None or (closed.opens is not None and _is_later_cluster(inputs)):
        return None
    message = f"{describe_windows(closed.windows)} block syncs"
    if closed.begins is not None:
        message += f" from {format_utc(closed.begins)} on, before a deployment and its rollback could end"
    if closed.opens is not None:
        message += f"; the promotion starts at {format_utc(closed.opens)}"
    else:
        message += f"; no opening {f'of {format_duration(needed)} ' if needed else ''}is in sight"
    command = exempting_command(strict_windows(windows))
    if closed.opens is None or _is_urgent(inputs):
        step = platform_repairs(inputs.request, "let Lockflight through the sync windows", command)
    else:
        step = wait_until(inputs.request, f"a sync window of Argo CD in {inputs.effective.name}", closed.opens)
        message += f". To let Lockflight through, run {command}"
    # Nothing watches the windows, so they are read again soon, even if they open much later.
    retry_at = min(filter(None, (closed.opens, now + RECHECK_INTERVAL)))
    return replace(waiting(reasons.SYNC_WINDOW_CLOSED, message, step, retry_at=retry_at), opens_at=closed.opens)


def _is_later_cluster(inputs: GateInput) -> bool:
    """Whether this cluster's turn comes later. Its windows may never be open together with those of the first."""
    pending = [wave.cluster for wave in inputs.observed.waves if wave.state == "Pending"]
    return inputs.environment.cluster in pending[1:]


def _is_urgent(inputs: GateInput) -> bool:
    return inputs.rollback or bool(terms_of_promotion(inputs))


def _time_needed(inputs: GateInput) -> timedelta:
    """Return how long syncs must stay possible: for a deployment and its timeout. Urgent work takes any opening."""
    if _is_urgent(inputs):
        return timedelta()
    return expected_duration(inputs).duration + parse_duration(inputs.effective.spec.timeout or DEFAULT_TIMEOUT)


# The part of gate Binding for values: what people wrote reaches the chart, or the release waits.


_MAX_MESSAGE: Final = 4096


def with_values(otherwise: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """Close the verdict ``otherwise`` if values that people wrote would not reach the chart."""
    if not otherwise.open:
        return otherwise
    if isinstance(inputs.observed.lost_values, PlanProblem):
        return closed_by(inputs.observed.lost_values, inputs, now)
    judged = judged_values(inputs, if_read(inputs.observed.lost_values, ()), now)
    stopping = [each.lost for each in judged if each.stops]
    if not stopping:
        told = (otherwise.message, *(describe_undone(each.row) for each in judged))
        return replace(otherwise, message="; ".join(told)[:_MAX_MESSAGE])
    steps = [each.step.with_fields(why=each.problem) for each in stopping]
    steps += _accepting(inputs, [each.row for each in judged if each.row.roles])
    message = describe_values(stopping, inputs.objects.bulk_change or inputs.change)[:_MAX_MESSAGE]
    # No event tells of a ConfigMap or a Secret that was corrected.
    return waiting(stopping[0].reason, message, *steps, retry_at=now + RECHECK_INTERVAL)


def _accepting(s: GateInput, rows: Sequence[UndoneFix]) -> Iterator[NextStep]:
    """Yield the step with which an approver accepts the lost values, once the change has a plan to approve."""
    change = s.objects.bulk_change or s.change
    if change is not None and rows and change.status.plan_digest is not None:
        yield acceptance_step(change, rows).with_fields(why="; ".join(each.message for each in rows))
