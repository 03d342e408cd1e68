"""What a promotion is waiting for, what to do about each closed gate, and when it can start."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import tzinfo
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, find
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.failure_log import FAILURE_LOGS, FailureLog
from lockflight.api.promotion import Action, GateStatus, Outcome, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import Effect
from lockflight.insight.views.board import running_version
from lockflight.insight.views.wording import when
from lockflight.policy.approvals.replaced import describe_replacement, replaced_results
from lockflight.policy.changes.removal_words import removal_verb
from lockflight.policy.changes.removals import describe_removals
from lockflight.policy.environments.fates import Fate
from lockflight.policy.environments.health_text import health_of_promotion
from lockflight.policy.environments.outage import gates_waiting_for_cluster
from lockflight.policy.environments.places import describe_left_behind
from lockflight.policy.terms.commands import (
    create_change_command,
    create_release_command,
    promote_command,
    remove_command,
    review_command,
)
from lockflight.policy.terms.gate_traits import for_each_gate
from lockflight.policy.terms.progress import authorized_step, failed_watch
from lockflight.policy.terms.status_text import describe_analysis, describe_canary, describe_versions

_RAISE = "{create_change}"
_ANOTHER_CHANGE = f"this change can no longer open the gate; raise a new one: {_RAISE}"
_EDIT = "kubectl -n {change_namespace} edit lfchg {change}; then have it approved again"
_ANOTHER_VERSION = "release a new version: {create_release}"
_AGAIN = "{again}"
_READ_AGAIN = "wait: it is read again automatically; if this stays, tell the platform team"
_ALLOW = (
    "the platform team allows it with the output of lockflight stack rights CHART --stack-values FILE, then: "
    f"{_AGAIN}; or change the chart's values and {_ANOTHER_VERSION} --values FILE"
)

_BIND = (
    "the platform team labels the target namespace and gives the deployer its rights: the chart lockflight-stack does "
    "both"
)
_CORRECT_TOOL = "the platform team corrects Argo CD or Flux as the message says; lockflight doctor checks both"

_GIT_SERVER = "wait: it continues automatically when the Git server has answered; an emergency change can skip that"

_BY_REASON = {
    reasons.TOO_MANY_TARGETS: "the platform team creates another stack for further applications",
    **dict.fromkeys(reasons.WAITS_FOR_COMPANIONS, "do what the message says; it starts by itself when its turn comes"),
    **dict.fromkeys(
        (
            reasons.NAMESPACE_MISSING,
            reasons.NAMESPACE_TERMINATING,
            reasons.NAMESPACE_NOT_BOUND,
            reasons.NAMESPACE_BOUND_ELSEWHERE,
            reasons.DEPLOYER_LACKS_PERMISSIONS,
        ),
        _BIND,
    ),
    **dict.fromkeys(
        (
            reasons.TOOL_NOT_INSTALLED,
            reasons.TOOL_TOO_OLD,
            reasons.TOOL_UNREADABLE,
            reasons.TOOL_SUSPENDED,
            reasons.TOOL_MISCONFIGURED,
            reasons.TOOL_BYPASSES_GATES,
            reasons.SYNC_WINDOW_CLOSED,
            reasons.TOOL_OBJECT_MISSING,
            reasons.TOOL_OBJECT_WITHOUT_CONSENT,
            reasons.TOOL_OBJECT_INVALID,
            reasons.TOOL_OBJECT_IGNORED,
            reasons.DESTINATION_UNKNOWN,
            reasons.DESTINATION_UNREACHABLE,
        ),
        _CORRECT_TOOL,
    ),
    reasons.CLUSTER_NOT_READY: "wait: it continues automatically when the cluster is back; if that takes long, tell "
    "the platform team",
    reasons.CLUSTER_MISSING: "the platform team connects the cluster, or corrects its name: kubectl -n {stack} edit "
    "lfenv {environment}",
    reasons.HELM_STORAGE_UNREADABLE: _READ_AGAIN,
    reasons.CLUSTER_SCOPED: f"disable these objects in the chart's values; {_ANOTHER_VERSION} --values FILE",
    reasons.IMMUTABLE_FIELD: f"keep the fields, or allow the replacement; {_ANOTHER_VERSION} --replace KIND/NAME",
    reasons.DELETES_DATA: f"keep the data, or allow its deletion; {_ANOTHER_VERSION} --delete-data KIND/NAME",
    reasons.CANARY_UNSUPPORTED: f"change the chart as the message says; {_ANOTHER_VERSION}",
    reasons.NAMESPACE_NOT_ALLOWED: _ALLOW,
    reasons.GRANT_NOT_ALLOWED: f"change the chart's values and {_ANOTHER_VERSION} --values FILE",
    reasons.WILDCARD_ROLE: _ALLOW,
    reasons.RELEASE_MISSING: "abort this promotion: lockflight -n {stack} abort {name}",
    reasons.ENVIRONMENT_MISSING: "abort this promotion: lockflight -n {stack} abort {name}",
    reasons.RULE_APPROVALS_MISSING: "somebody who has the role reviews the rule, then runs the command in the message",
    reasons.RULES_REJECTED: "the owner of the rule edits it, and it is approved again: kubectl -n {stack} edit lfenv "
    "{environment}",
    reasons.RELEASE_NOT_READY: "see why its charts are not resolved: kubectl -n {stack} describe lfrel {release}",
    reasons.PLAN_MISSING: "see the other closed gates, or: kubectl -n {stack} describe lfrel {release}",
    reasons.UPSTREAM_SIGN_OFF_REJECTED: f"this release cannot be promoted further; {_ANOTHER_VERSION}",
    reasons.UPSTREAM_MISSING: "the platform team creates it, or removes it from promotesFrom of {environment}",
    reasons.UPSTREAM_IS_LOCAL: "the platform team names another environment in promotesFrom of {environment}",
    reasons.NOTHING_TO_REMOVE: "nothing to do: it has already been removed",
    reasons.RELEASE_NOT_DEPLOYED: f"choose one that runs there: {_AGAIN}",
    reasons.REQUIRED_BY_DEPENDENT: "first remove what requires it: lockflight -n {stack} remove APPLICATION --env "
    "{environment}",
    reasons.CHANGE_FOR_ANOTHER_ACTION: f"raise a change for this action: {_RAISE}",
    reasons.UPSTREAM_RETIRED: "the platform team removes it from promotesFrom of {environment}",
    reasons.UNSUPPORTED_BY_TOOL: f"change the chart or its values as the message says; {_ANOTHER_VERSION}; or the "
    "platform team chooses Helm in spec.deployer of {environment}",
    reasons.NEVER_VERIFIED_IN_ENVIRONMENT: "choose a release that ran here: lockflight -n {stack} board",
    reasons.NOT_RUNNING_UPSTREAM: "promote it upstream again, and keep it running there",
    reasons.CRASHING_UPSTREAM: f"find the cause: lockflight -n {{stack}} board; remove it, or {_ANOTHER_VERSION}",
    reasons.FREEZE_INVALID: "its owner corrects it, or lifts it: {lift}",
    reasons.OVERTAKEN: _AGAIN,
    reasons.UNHEALTHY: f"find the cause, then {_ANOTHER_VERSION}",
    reasons.METRICS_UNAVAILABLE: f"repair the metrics, then: {_AGAIN}",
    reasons.CLUSTER_NOT_LISTED: _AGAIN,
    reasons.BACK_OUT_NOT_COVERED: f"raise a change for the rollback: {_RAISE}",
    reasons.CHANGE_MISSING: "create it under that name, or abort this promotion: lockflight -n {stack} abort {name}",
    reasons.AMBIGUOUS_CHANGE: "cancel the changes that do not apply, or: lockflight -n {stack} abort {name}, then "
    f"{_AGAIN} --change CHANGE",
    reasons.SEVERITY_NOT_ALLOWED: f"raise a normal change: {_RAISE}; or correct spec.incident: {_EDIT}",
    reasons.INCIDENT_IN_FUTURE: f"correct spec.incident.openedAt: {_EDIT}",
    reasons.APPROVALS_MISSING: "approvers review and approve it: "
    "lockflight -n {change_namespace} approve {change} --role ROLE",
    reasons.CONDITION_UNMET: "once the condition is met, somebody with its role confirms it: "
    "lockflight -n {change_namespace} confirm {change} --role ROLE",
    reasons.PLAN_CHANGED: "review the new plan, then approve again: "
    "lockflight -n {change_namespace} approve {change} --role ROLE",
    reasons.CREATOR_UNKNOWN: "the platform team installs the admission policies; then raise the change again",
    reasons.BASE_NOT_RUNNING: f"base the hotfix on what runs there; {_ANOTHER_VERSION} --hotfix-of RELEASE",
    reasons.NOT_A_HOTFIX: "have it confirmed in a change for production: lockflight -n {stack} change new "
    "--release {release} --env ENVIRONMENT --hotfix DEFECT --assessment RISK --security-impact IMPACT",
    reasons.BASE_MISSING: f"the release that it names does not exist; {_ANOTHER_VERSION}",
    reasons.CALENDAR_MISSING: "the platform team creates the calendar, or corrects calendarRef: kubectl -n {stack} "
    "edit lfenv {environment}",
    reasons.SOURCE_NOT_READ: _GIT_SERVER,
    reasons.REVIEWS_NOT_READ: _GIT_SERVER,
    reasons.NOT_ON_BRANCH: f"merge it, and it continues automatically; or {_ANOTHER_VERSION} --from-git",
    reasons.TAG_NOT_CONFIRMED: f"push the tag, and it continues automatically; or {_ANOTHER_VERSION} --from-git",
    reasons.REPOSITORY_NOT_ALLOWED: f"in a clone of an allowed repository, {_ANOTHER_VERSION} --from-git",
    reasons.REVISION_MISSING: f"{_ANOTHER_VERSION} --from-git",
    reasons.CALENDAR_INVALID: "the platform team corrects the calendar: kubectl get lfcal -A",
    reasons.TRAIN_UNKNOWN: f"the train that it names does not exist; {_ANOTHER_VERSION} --train NAME",
    reasons.LEAD_TIME_NOT_MET: f"wait, or move the schedule: {_EDIT}",
    reasons.SCHEDULE_NOT_STARTED: f"wait for it, or change the schedule: {_EDIT}",
    reasons.WINDOW_MISSING: f"give the change a schedule: {_EDIT}",
    reasons.WINDOW_CLOSED: "wait: it continues automatically when a window opens; see lockflight -n {stack} calendar",
    reasons.WINDOW_TOO_SHORT: f"wait for the next window, or extend the schedule: {_EDIT}",
    reasons.ARTIFACT_NOT_PINNED: f"use an OCI chart and images with digests; if it needs that, {_ANOTHER_VERSION}",
    reasons.NO_MATCHING_RULE: "the platform team adds a rule: kubectl -n {stack} describe lfenv {environment}",
    reasons.SIGNER_NOT_TRUSTED: "the platform team corrects the trust: kubectl -n {stack} describe lfenv {environment}",
    reasons.SIGNATURES_NOT_READ: "wait: the operator is asking the registry",
    reasons.SIGNATURES_UNREADABLE: "correct what the message names; the operator asks again within five minutes",
    reasons.PROVENANCE_MISMATCH: f"build it from the release's commit, then {_ANOTHER_VERSION} --from-git",
    reasons.BRANCH_ONLY_FOR_FIXES: "approvers find its change with lockflight -n {stack} cab agenda; a hotfix without "
    "one needs lockflight -n {stack} change new --release {release} --env ENVIRONMENT --hotfix DEFECT --assessment "
    "RISK --security-impact IMPACT",
    reasons.WINDOW_INVALID: "the platform team corrects the calendar: kubectl get lfcal -A",
}

_BY_GATE = for_each_gate(
    {
        reasons.BINDING: f"correct what the message names; if that is the chart or its values, {_ANOTHER_VERSION}",
        reasons.RULES: "the platform team corrects the environment: kubectl -n {stack} describe lfenv {environment}",
        reasons.ORDER: "promote it upstream first, including sign-offs: lockflight -n {stack} board",
        reasons.SOAK: "wait: it has to run upstream without interruption for the required time",
        reasons.SOURCE: f"merge and tag it, then {_ANOTHER_VERSION} --from-git",
        reasons.ARTIFACTS: f"use the images that passed upstream, by digest; otherwise {_ANOTHER_VERSION}",
        reasons.PROVENANCE: "CI signs what the message names, and the promotion continues by itself",
        reasons.EVIDENCE: "somebody with permission attests it: lockflight -n {stack} attest {release} --type TYPE "
        f"--junit FILE; or {_ANOTHER_VERSION} --evidence TYPE=FILE",
        reasons.HOLD: "ask who put it on hold, then: lockflight -n {stack} unhold {release}",
        reasons.VERSION: f"do what the message says, or {_ANOTHER_VERSION}",
        reasons.REQUIRES: "promote a compatible version of the other application: lockflight -n {stack} board; or "
        f"{_ANOTHER_VERSION} --requires APPLICATION=RANGE",
        reasons.CADENCE: "wait: it continues automatically with its train; see lockflight -n {stack} calendar",
        reasons.FREEZE: "wait until it ends, or have it lifted: {lift}",
        reasons.CHANGE_WINDOW: _ANOTHER_CHANGE,
        reasons.CHANGE_CONTROL: _ANOTHER_CHANGE,
        reasons.TICKET: "the change has the link to its ticket: kubectl -n {stack} get lfchg -o wide",
        reasons.STANDARD_PATTERN: f"the standard change does not permit it; raise a normal change: {_RAISE}",
        reasons.RISK: f"add the risk assessment to the change: {_EDIT}",
        reasons.ROLLBACK_PLAN: f"add the rollback plan to the change: {_EDIT}",
        reasons.REVIEW_DEBT: "complete the overdue reviews and approvals listed by kubectl -n {stack} get lfchg: "
        "{review}, or lockflight -n {stack} approve CHANGE --role ROLE",
        reasons.DATA_POLICY: "bring masked or synthetic data there, or correct the label that the message names; what "
        f"a component declares is fixed: {_ANOTHER_VERSION}",
        reasons.ACCESS_LADDER: "see who has which access, and by which binding: lockflight -n {stack} env access "
        "{environment}; the platform team removes the excess permissions",
        reasons.CONCURRENCY: "wait: another promotion is running there; lockflight -n {stack} board shows which",
        reasons.DRIFT: "see the drift: lockflight -n {stack} drift show --env {environment}; then revert it: "
        "lockflight -n {stack} drift revert --env {environment}; or accept it in a change: "
        "lockflight -n {stack} drift accept --env {environment} --change {change}",
        reasons.ADMISSION: "the platform team restores the original admission policies: helm upgrade of the operator's "
        "chart",
    }
)


_OTHER_GATE: Final = "see gate "
_NEEDS_EDIT: Final = (
    reasons.ASSESSMENT_MISSING,
    reasons.SECURITY_IMPACT_MISSING,
    reasons.NO_ROLLBACK_PLAN,
    reasons.IRREVERSIBLE,
    reasons.FIRST_DEPLOYMENT,
    reasons.NOT_FIRST_DEPLOYMENT,
    reasons.NO_ROLLBACK_TARGET,
)
"""Reasons of gates that only an edit of the change opens. An edit voids its approvals."""
_MISSING_ROLE: Final = re.compile(r"\bmore of role ([a-z0-9-]+)")


def next_step(gate: GateStatus, promotion: Promotion, changes: Sequence[ChangeRequest] = ()) -> str:
    """What to do about a closed gate, on one line.

    Empty for an unknown gate, and if its message says what to do, or names the gate that does. Once the promotion
    has ended, only a gate that denied it has a next step. Nobody is told to raise a change if one of the stack's
    ``changes`` can take its place.
    """
    if gate.name in waiting_for_cluster(promotion) or _is_outdated(gate, promotion):
        return ""
    if _says_what_to_do(gate.message):
        return ""
    freeze_namespace, _, freeze = (*gate.freezes, "NAMESPACE/NAME")[0].partition("/")
    step = _BY_REASON.get(gate.reason) or _BY_GATE.get(gate.name, "")
    if (gate.name, gate.reason) == (reasons.BINDING, reasons.CANNOT_EVALUATE):
        step = _READ_AGAIN
    if _RAISE in step and (others := _other_open_changes(promotion, changes)):
        step = f"another change is open for this release ({', '.join(others)}); {_how_to_switch(promotion)}"
    if "--hotfix DEFECT" in step:
        step = _step_for_open_change(promotion, changes) or step
    incomplete = [other.name for other in promotion.status.gates if other.reason in _NEEDS_EDIT]
    if gate.reason == reasons.APPROVALS_MISSING and incomplete:
        return (
            f"not yet: an edit voids approvals, so the requester first does what gate {' and '.join(incomplete)} says"
        )
    step = step.replace("--role ROLE", f"--role {_only(gate.roles) if gate.roles else missing_role(gate.message)}")
    stack, application = promotion.metadata.namespace, promotion.status.application or "APPLICATION"
    release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
    change_namespace, change = _change_to_act_on(gate, promotion)
    return step.format(
        stack=stack,
        application=application,
        change_namespace=change_namespace,
        create_change=_raise_command(promotion, application),
        create_release=create_release_command(stack, application),
        again=_repeat_command(promotion, application),
        review=review_command(stack, "CHANGE"),
        name=promotion.metadata.name,
        release=release,
        environment=environment,
        change=change,
        lift=f"lockflight -n {freeze_namespace} freeze lift {freeze} --reason WHY",
    )


def _repeat_command(promotion: Promotion, application: str) -> str:
    """The command that asks again for what the promotion does."""
    stack, spec = promotion.metadata.namespace, promotion.spec
    if spec.action is Action.REMOVE:
        has_change = bool(promotion.status.change or spec.change_request_ref)
        return remove_command(stack, application, spec.environment_ref.name, spec.removal, raises_change=has_change)
    command = promote_command(stack, spec.release_ref.name, spec.environment_ref.name)
    return f"{command} --rollback" if spec.action is Action.ROLLBACK else command


def _raise_command(promotion: Promotion, application: str) -> str:
    """The command that raises a normal change for what the promotion does."""
    stack, spec = promotion.metadata.namespace, promotion.spec
    if spec.action is Action.REMOVE:
        return remove_command(stack, application, spec.environment_ref.name, spec.removal, raises_change=True)
    return create_change_command(stack, spec.release_ref.name, spec.environment_ref.name)


def _other_open_changes(promotion: Promotion, changes: Iterable[ChangeRequest]) -> list[str]:
    """The names of the unused changes that ask for what the promotion does, without its own."""
    spec, environment = promotion.spec, promotion.spec.environment_ref.name
    own = {change_of(promotion), *(gate.change for gate in promotion.status.gates)}
    return sorted(
        each.metadata.name
        for each in changes
        if (each.spec.release, each.spec.removes) == (spec.release_ref.name, spec.action is Action.REMOVE)
        and each.spec.removal == spec.removal
        and environment in each.spec.environments
        and each.metadata.name not in own
        and not (each.status.phase is not None and each.status.phase.ended)
        and all(use.environment != environment for use in each.status.used_by)
    )


def _step_for_open_change(promotion: Promotion, changes: Iterable[ChangeRequest]) -> str | None:
    """What to do instead of raising a hotfix's change, if the release has an unused one for any environment."""
    own = (each for each in changes if each.spec.release == promotion.spec.release_ref.name and not each.spec.removes)
    unused = [each for each in own if not each.status.used_by and not (each.status.phase and each.status.phase.ended)]
    if not unused:
        return None
    change = min(unused, key=lambda each: (each.spec.hotfix is None, each.metadata.name))
    spec, name = change.spec, change.metadata.name
    if spec.type is ChangeType.NORMAL and spec.hotfix is None and spec.replaces is None:
        return (
            f"change {name} does not call it a hotfix; if it is one, first cancel that change: "
            f"lockflight -n {{stack}} change cancel {name} --reason WHY"
        )
    return f"see what its change lacks: lockflight -n {{stack}} why {name}"


def _how_to_switch(promotion: Promotion) -> str:
    """How to go on under another change."""
    if promotion.status.phase is None or not promotion.status.phase.final:
        return "abort this promotion, and request a new one under that change: lockflight -n {stack} abort {name}"
    if promotion.spec.action is Action.DEPLOY:
        return "see what is left to do: lockflight -n {stack} plan {release} --env {environment}"
    return "request a new promotion under that change"


def _is_outdated(gate: GateStatus, promotion: Promotion) -> bool:
    """Whether the promotion has ended for another reason, so that the gate is no longer evaluated."""
    has_ended = promotion.status.phase is not None and promotion.status.phase.final
    return has_ended and gate.outcome is not Outcome.DENIED


def _current_message(gate: GateStatus, promotion: Promotion, changes: Sequence[ChangeRequest]) -> str:
    """The stored message, unless it may recommend what was done since."""
    if gate.reason == reasons.NO_MATCHING_CHANGE:
        others = _other_open_changes(promotion, changes)
        return f"there was no open change, but now there is ({', '.join(others)})" if others else gate.message
    if not closed(gate) or not _has_command(gate.message):
        return gate.message
    if _is_outdated(gate, promotion):
        return "it was still closed when the promotion ended"
    if gate.reason == reasons.DOWNGRADE and (raised := _changes_raised_since(promotion, changes)):
        stack, spec = promotion.metadata.namespace, promotion.spec
        return (
            f"a higher version ran there, but the release has got a change since ({', '.join(raised)}); see what is "
            f"left to do: lockflight -n {stack} plan {spec.release_ref.name} --env {spec.environment_ref.name}"
        )
    return gate.message


def _changes_raised_since(promotion: Promotion, changes: Iterable[ChangeRequest]) -> list[str]:
    """The names of the release's changes that were raised after the promotion had ended."""
    ended = promotion.status.finished_at
    own = (each.metadata for each in changes if each.spec.release == promotion.spec.release_ref.name)
    return sorted(each.name for each in own if ended and each.creation_timestamp and each.creation_timestamp >= ended)


def current_result(promotion: Promotion, changes: Sequence[ChangeRequest]) -> str:
    """The message of the condition Succeeded, which repeats those of closed gates, without outdated advice."""
    succeeded = find(promotion.status.conditions, reasons.SUCCEEDED)
    message = succeeded.message if succeeded else ""
    for gate in filter(closed, promotion.status.gates):
        message = message.replace(gate.message, _current_message(gate, promotion, changes))
    return message


def _has_command(message: str) -> bool:
    return "lockflight -n " in message or "kubectl -n " in message


def _says_what_to_do(message: str) -> bool:
    return _has_command(message) or _OTHER_GATE in message


def _next_step_for_programs(gate: GateStatus, promotion: Promotion, changes: Sequence[ChangeRequest]) -> str:
    """Like ``next_step``, but also where people read it elsewhere: in the message, or at another gate."""
    if _is_outdated(gate, promotion):
        return ""
    if _says_what_to_do(gate.message):
        return _current_message(gate, promotion, changes)
    if gate.name in waiting_for_cluster(promotion):
        return _BY_REASON[reasons.CLUSTER_NOT_READY]
    return next_step(gate, promotion, changes)


def _change_to_act_on(gate: GateStatus, promotion: Promotion) -> tuple[str, str]:
    """Namespace and name of the change that advice is about. A bulk change is in the operator's namespace."""
    stack, ref = promotion.metadata.namespace, promotion.spec.change_request_ref
    if ref is not None:
        return ref.namespace or stack, ref.name
    known = (promotion.status.change, gate.change, *(other.change for other in promotion.status.gates))
    namespace, _, name = next(filter(None, known), "CHANGE").rpartition("/")
    return namespace or stack, name


def role_to_sign_off(promotion: Promotion) -> str:
    """The role whose sign-off is missing, for a command; ``ROLE`` if there are several."""
    missing = promotion.status.missing_sign_offs
    return missing_role(" ".join(summary(promotion))) if missing is None else _only([need.role for need in missing])


def missing_role(message: str) -> str:
    """The missing role in a message of a version that stored no roles; ``ROLE`` if there are several, or none."""
    return _only(_MISSING_ROLE.findall(message))


def _only(roles: Sequence[str]) -> str:
    return roles[0] if len(roles) == 1 else "ROLE"


MARKS: Final = {Outcome.PASSED: "✓", Outcome.NOT_APPLICABLE: "·", Outcome.WAITING: "…", Outcome.DENIED: "✗"}
_ORDER = (Outcome.DENIED, Outcome.WAITING, Outcome.PASSED, Outcome.NOT_APPLICABLE)
_LOG_LINES = 10
_REPEATED = "it may have run twice, because an interruption lost its result"

PROGRESS_HEADERS: Final = ("what", "state", "revision", "message")
"""The columns of ``progress``."""


@dataclass(frozen=True, slots=True)
class GateView:
    """A gate in one line, and for a closed one what to do."""

    gate: GateStatus
    text: str
    next_step: str = ""
    next_check: str = ""

    @property
    def closed(self) -> bool:
        """Whether the gate blocks the promotion."""
        return closed(self.gate)


def closed(gate: GateStatus) -> bool:
    """Whether the gate blocks the promotion."""
    return gate.outcome in (Outcome.WAITING, Outcome.DENIED)


def sorted_gates(gates: Sequence[GateStatus]) -> list[GateStatus]:
    """Denied gates first, then waiting ones, then open ones."""
    return sorted(gates, key=lambda g: _ORDER.index(g.outcome))


def title(promotion: Promotion, fate: Fate | None = None) -> str:
    """Name and phase. ``fate`` is what became of it."""
    phase = promotion.status.phase or Phase.WAITING
    if phase is Phase.SUCCEEDED and fate is not None and fate.is_taken_back:
        return (
            f"{promotion.metadata.name}: {'Rolled back' if fate.is_rolled_back else 'Removed'} after it had succeeded"
        )
    is_outdated = phase is Phase.SUCCEEDED and failed_watch(promotion) is not None
    return f"{promotion.metadata.name}: {'Failed its watch period' if is_outdated else phase.value}"


def runs_instead(promotion: Promotion, environment: Environment | None) -> str | None:
    """What runs now, if what the promotion has deployed was replaced or removed since; else None."""
    status = promotion.status
    has_ended = status.phase is not None and status.phase.final and status.finished_at is not None
    if environment is None or not has_ended or status.execution is None or promotion.spec.action is Action.REMOVE:
        return None
    name = environment.metadata.name
    targets = _targets_of(promotion, environment)
    if not targets:
        # The environment follows a moment after a first deployment, so this is no proof of a removal.
        return f"{name} lists no release of {status.application} now" if status.verified_at else None
    is_replaced = any(
        each.components
        or (each.promotion_uid != promotion.metadata.uid and each.deployed_at >= status.execution.started_at)
        for each in targets
    )
    if not is_replaced:
        return None
    described = (
        f"{running_version(each) if each.components else each.release} runs in {cluster_of(each.namespace) or name}"
        for each in targets
    )
    return f"now {', '.join(described)}"


def _targets_of(promotion: Promotion, environment: Environment | None) -> tuple[TargetStatus, ...]:
    return environment.targets_of(promotion.status.application or "") if environment is not None else ()


def describe_watch(watch: WatchStatus) -> str:
    """The result. Its message announces a rollback, which is no news anymore once that is created."""
    if watch.rollback is None:
        return watch.message
    failed = "; ".join(describe_analysis(each) for each in watch.analyses if each.state is AnalysisState.FAILED)
    return f"{failed}; promotion {watch.rollback} was created to roll back to {watch.rollback_to}"


def summary(
    promotion: Promotion, environment: Environment | None = None, changes: Sequence[ChangeRequest] = ()
) -> Iterator[str]:
    """The release, the environment, and the phase of a promotion. With its ``environment``, also what runs now."""
    spec, status = promotion.spec, promotion.status
    phase = status.phase or Phase.WAITING
    preposition = "from" if spec.action is Action.REMOVE else "to"
    verb = removal_verb(spec.removal).capitalize() if spec.removal else spec.action.value
    if status.adoption:
        verb, preposition = "Adopt", "in"
    yield f"{verb} {spec.release_ref.name} {preposition} {spec.environment_ref.name}"
    instead = runs_instead(promotion, environment)
    if instead is not None:
        yield instead
    change = change_of(promotion)
    if change:
        yield f"under change {change}"
    if status.covers is not None and status.covers.versions[1:]:
        yield f"brings {describe_versions(status.covers)}"
    if find(status.conditions, reasons.SUCCEEDED) is None:
        yield "the operator has not processed it yet"
    elif instead is not None and phase is Phase.SUCCEEDED and _targets_of(promotion, environment):
        yield "it was adopted at the time" if status.adoption else "it was deployed and verified at the time"
    elif result := current_result(promotion, changes):
        yield result if instead is None else f"when it ended: {result}"
    if status.watch is not None:
        yield f"watch period {status.watch.state.value}: {describe_watch(status.watch)}"
    yield from health_of_promotion(promotion, environment)
    if environment is not None and status.application and status.deployed_at:
        yield from describe_left_behind(environment, status.application)
    yield from notes(promotion)


def notes(promotion: Promotion) -> Iterator[str]:
    """What it replaces or deletes, which failed results were replaced, and what a running promotion waits for."""
    status, phase = promotion.status, promotion.status.phase
    replaced = [name for component in status.components for name in component.replaced]
    if replaced:
        yield f"deleted, to be created again because of immutable fields: {', '.join(replaced)}"
    removals = status.plan.removals if status.plan is not None else None
    yield from (
        f"planned: {topic}: {names}"
        for topic, names in describe_removals(removals, (Effect.DELETED, Effect.KEPT, Effect.STAYS))
    )
    yield from map(describe_replacement, replaced_results(promotion))
    open_ = authorized_step(status.steps) is not None or phase in (Phase.DEPLOYING, Phase.AWAITING_VERIFICATION)
    # Otherwise it still names the deployer while the release is verified.
    is_about_check = phase is Phase.VERIFYING and (status.waits_for or "").startswith("verification ")
    if (open_ or is_about_check) and status.waits_for:
        yield f"waits for: {status.waits_for}"


def change_of(promotion: Promotion) -> str | None:
    """The name of the change that it runs under, or that it names."""
    change_ref = promotion.spec.change_request_ref
    return promotion.status.change or (change_ref.name if change_ref else None)


def progress(promotion: Promotion) -> list[tuple[str, str, str, str]]:
    """How far deployment and verification came. Empty before the deployment starts."""
    status = promotion.status
    if status.execution is None:
        return []
    rows: list[tuple[str, str, str, str]] = [(f"cluster {w.cluster}", w.state, "-", "") for w in status.waves]
    rows += [(c.helm_release, c.state, str(c.revision or "-"), c.message) for c in status.components]
    rows += [(f"hook {name}", "Repeated", "-", _REPEATED) for c in status.components for name in c.repeated_hooks or ()]
    rows += [(c.name, c.state.value, "-", describe_canary(c)) for c in status.canaries or ()]
    rows += [(f"step {s.name}", s.state, "-", s.message or f"result to be reported by {s.role}") for s in status.steps]
    rows += [
        (
            f"verification {v.name}",
            v.outcome,
            "-",
            v.message or (f"result to be reported by {v.role}" if v.role else ""),
        )
        for v in status.verification
    ]
    rows += [
        (f"sign-off {s.role}", s.choice, "-", f"{s.by or '?'}{': ' + s.comment if s.comment else ''}")
        for s in status.sign_offs
    ]
    return rows


def logs(promotion: Promotion) -> Iterator[tuple[str, list[str]]]:
    """The last lines of the logs of what has failed, or the command that prints them, each with a title."""
    if log := promotion.status.failure_log:
        title = f"Log of container {log.container} in pod {log.pod}"
        yield title, log.text.splitlines()[-_LOG_LINES:] if log.text else _how_to_read(log)
    for row in promotion.status.verification:
        if row.state == "Failed" and row.log:
            yield f"Log of verification {row.name}", row.log.splitlines()[-_LOG_LINES:]


def _how_to_read(log: FailureLog) -> list[str]:
    cluster, namespace = cluster_of(log.target or ""), namespace_in(log.target or "")
    template = f'{{{{index .data "{log.secret_key}" | base64decode}}}}'
    return [
        f"It can have the data of customers. If you may read logs {f'in cluster {cluster}' if cluster else 'there'}:",
        f"kubectl -n {namespace} get secret {FAILURE_LOGS} -o go-template='{template}'",
    ]


def gates(
    promotion: Promotion, zone: tzinfo | None = None, *, everything: bool = False, changes: Sequence[ChangeRequest] = ()
) -> list[GateView]:
    """The gates, closed ones first; only with ``everything`` those that do not apply or ``waiting_for_cluster``."""
    unjudged = waiting_for_cluster(promotion)
    return [
        _gate(promotion, gate, zone, changes)
        for gate in sorted_gates(promotion.status.gates)
        if everything or (gate.outcome is not Outcome.NOT_APPLICABLE and gate.name not in unjudged)
    ]


def waiting_for_cluster(promotion: Promotion) -> list[str]:
    """The gates that cannot be checked, and so stay closed, until the cluster is back."""
    unjudged = gates_waiting_for_cluster({gate.name: gate.reason for gate in promotion.status.gates if closed(gate)})
    return [gate.name for gate in promotion.status.gates if gate.name in unjudged]


def _gate(promotion: Promotion, gate: GateStatus, zone: tzinfo | None, changes: Sequence[ChangeRequest]) -> GateView:
    reason = "" if gate.reason == gate.outcome.value else f" {gate.reason}"
    message = _current_message(gate, promotion, changes)
    text = f"{gate.name}{reason}{f': {message}' if message else ''}"
    shown = gate.model_copy(update={"message": message})
    if not closed(gate) or _is_outdated(gate, promotion):
        return GateView(shown, text)
    return GateView(
        shown, text, next_step(gate, promotion, changes), when(gate.retry_at, zone) if gate.retry_at else ""
    )


def forecast(promotion: Promotion, zone: tzinfo | None = None) -> Iterator[str]:
    """Who has to do what, and when it can start at the earliest."""
    status = promotion.status.forecast
    if status is None:
        return
    for row in status.waiting_for:
        # The gate that it refers to has a line of its own.
        if _OTHER_GATE not in row.what:
            yield describe_wait(row.who, row.what)
    if status.earliest_start:
        yield f"earliest start: {when(status.earliest_start, zone)}"


def describe_wait(who: str, what: str) -> str:
    """One entry of a forecast. A freeze and the clock are no people."""
    awaited = {"clock": "time to pass", "freeze": "the freeze to end or be lifted"}.get(who, who)
    return f"waits for {awaited}: {what}"


def ahead(promotion: Promotion, release: Release) -> list[str]:
    """Why later environments will reject the release."""
    environment = promotion.spec.environment_ref.name
    rows = [
        (", ".join(n for n in each.environments if n != environment), each.message) for each in release.status.obstacles
    ]
    return [f"{names}: {message}" for names, message in rows if names]


def dump(promotion: Promotion, changes: Sequence[ChangeRequest] = ()) -> dict[str, object]:
    """The promotion as data for programs."""
    status = promotion.status
    return {
        "promotion": promotion.metadata.name,
        "release": promotion.spec.release_ref.name,
        "environment": promotion.spec.environment_ref.name,
        "action": promotion.spec.action.value,
        "phase": (status.phase or Phase.WAITING).value,
        "waitsFor": status.waits_for,
        "change": status.change,
        **({"route": status.route.dump()} if status.route else {}),
        "gates": [
            g.dump()
            | ({"next": step} if closed(g) and (step := _next_step_for_programs(g, promotion, changes)) else {})
            for g in sorted_gates(status.gates)
        ],
        "forecast": status.forecast.dump() if status.forecast else None,
        **({"waves": [wave.dump() for wave in status.waves]} if status.waves else {}),
        "components": [c.dump() for c in status.components],
        **({"canaries": [canary.dump() for canary in status.canaries]} if status.canaries else {}),
        "steps": [s.dump() for s in status.steps],
        "verification": [v.dump() for v in status.verification],
        **({"watch": status.watch.dump()} if status.watch else {}),
        **({"soak": [each.dump() for each in status.soak]} if status.soak else {}),
        "signOffs": [s.dump() for s in status.sign_offs],
        "history": [h.dump() for h in status.history],
    }
