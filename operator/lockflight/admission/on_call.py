"""Generates the policies that limit what people on call may write, in a stack and in a target namespace.

In a stack, they may write promotions, changes, releases, and freezes, but only to stop something or to go back. A
policy cannot read the change of a promotion, so it demands ``spec.onCall``, and gate Rules rejects what then serves no
emergency.

In a target, an entry of ``spec.access`` with the purpose OnCall lets them restart workloads and run CronJobs. RBAC has
no verbs for that. So the role has ``patch`` on workloads and ``create`` on Jobs, and a policy limits both, and records
who did it. A policy cannot read the CronJob of a Job, so Jobs are admitted only suspended, and the operator compares
and resumes them.
"""

from collections.abc import Iterator

from lockflight.admission.accounts import IS_TOOL, USER
from lockflight.admission.guard import VARIABLES, equal_except
from lockflight.admission.manifest import (
    ADD_ANNOTATIONS,
    OPERATOR,
    PREFIX,
    Check,
    Match,
    Policy,
    has_permission,
    literal,
    mutating,
    set_annotation,
    validating,
)
from lockflight.api.changerequest import UNAUTHORIZED_FIELDS
from lockflight.api.common import EDITORS_ANNOTATION, LAST_EDIT_ANNOTATION, TIER_LABEL
from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.api.routine import ON_CALL_POLICY, RESTARTED_BY_ANNOTATION, STARTED_BY_ANNOTATION
from lockflight.policy.approvals.rights import BEYOND_ON_CALL, RESPOND

STAMP = "stamp-routine"
STAMP_NEEDED = "variables.restarts || variables.runsCronJob"

_WORKLOADS = Match(
    ["deployments", "statefulsets", "daemonsets", "jobs"],
    ["CREATE", "UPDATE"],
    "apps",
    namespaced=True,
    condition=f"!{USER}.startsWith('lockflight:deployer:') && !{IS_TOOL}",
    more_groups=["batch"],
    namespace_label=TIER_LABEL,
)

_VARIABLES = {
    **VARIABLES,
    "isJob": "request.resource.resource == 'jobs'",
    # The role lacks update, so whoever has that has these rights from another role.
    "limited": (
        "variables.mayOperate && !authorizer.group(request.resource.group).resource(request.resource.resource)"
        ".namespace(variables.place).name(object.metadata.name).check('update').allowed()"
    ),
    "restarts": (
        "request.operation == 'UPDATE' && !variables.isJob && "
        "!(variables.restartedAt in ['', variables.restartedAtBefore])"
    ),
    "runsCronJob": "variables.fromCronJob && variables.onCall",
}

_CHECKS = (
    Check(
        "variables.isJob || variables.restart || !variables.limited",
        "'with purpose OnCall, you can restart and scale ' + object.metadata.name + ', but not change it: use kubectl "
        "rollout restart or kubectl scale, or promote a release'",
    ),
    Check(
        "!variables.isJob || variables.heldJob || !variables.limited",
        "'with purpose OnCall, you can only run a CronJob as it is: use kubectl create job NAME "
        "--from=cronjob/CRONJOB' + "
        "(variables.fromCronJob ? ', with a name that does not begin with lockflight. If Lockflight has not stamped "
        f"it, also set spec.suspend to true, and annotation {STARTED_BY_ANNOTATION} to ' + variables.user : '')",
    ),
)


def _annotate(name: str, value: str) -> str:
    return f"{ADD_ANNOTATIONS} + {set_annotation(name, value)}"


_PATCH = (
    f"variables.restarts ? {_annotate(RESTARTED_BY_ANNOTATION, 'variables.restartStamp')} : "
    f"!variables.runsCronJob ? [] : {_annotate(STARTED_BY_ANNOTATION, 'variables.user')} + "
    "[JSONPatch{op: 'add', path: '/spec/suspend', value: true}]"
)


def may_in_stack(verb: str, resource: str) -> str:
    """CEL: whether the requester has a permission in the namespace of the request."""
    return has_permission(verb, resource, "''", "request.?namespace.orValue('')")


GOES_BACK_OR_IS_URGENT = "(object.spec.?action.orValue('') == 'Rollback' || object.spec.?onCall.orValue(false))"
"""CEL: whether people on call may create a promotion."""

_JOB = Match(
    ["changerequests", "changerequests/status", "freezewindows", "promotions", "releases"],
    ["CREATE", "UPDATE"],
    condition=f"{USER} != {literal(OPERATOR)} && {may_in_stack(*RESPOND)}",
)
_STAMPS = (EDITORS_ANNOTATION, LAST_EDIT_ANNOTATION, "kubectl.kubernetes.io/last-applied-configuration")
_MAY_CHANGE = (*_STAMPS, CHECK_CONFIGURATION_ANNOTATION)
"""With the last one, a command only asks the operator whether the values of a deployed release have changed."""
_JOB_VARIABLES = {
    "free": " || ".join(may_in_stack(*each) for each in BEYOND_ON_CALL),
    "resource": "request.resource.resource",
    "creating": "request.operation == 'CREATE'",
    "ofStatus": "request.?subResource.orValue('') == 'status'",
    "becomes": "dyn(object)",
    "was": "variables.creating ? dyn(object) : dyn(oldObject)",
    "annotations": "variables.becomes.metadata.?annotations.orValue({})",
    "known": "variables.was.metadata.?annotations.orValue({})",
    "keepsMetadata": (
        "variables.becomes.metadata.?labels == variables.was.metadata.?labels && "
        "variables.becomes.metadata.?finalizers == variables.was.metadata.?finalizers && "
        + equal_except("variables.known", "variables.annotations", *_MAY_CHANGE)
    ),
    "emergency": (
        "[variables.was, variables.becomes].all(o, o.spec.?type.orValue('') == 'Emergency' && "
        + " && ".join(f"!has(o.spec.{name})" for name in UNAUTHORIZED_FIELDS)
        + ")"
    ),
}
_OTHERS = "ask a developer (people.releasers) or a release manager"


def _job_check(resource: str, allowed: str, message: str) -> Check:
    return Check(f"variables.resource != '{resource}' || {allowed} || variables.free", message)


def _edits_only(*fields: str) -> str:
    return f"variables.keepsMetadata && {equal_except('variables.was.spec', 'variables.becomes.spec', *fields)}"


_JOB_CHECKS = (
    _job_check(
        "promotions",
        f"!variables.creating || {GOES_BACK_OR_IS_URGENT.replace('object', 'variables.becomes')}",
        "'on call, you can only roll back, or promote an emergency (with kubectl, set spec.onCall): "
        f"for other promotions, {_OTHERS}'",
    ),
    _job_check(
        "promotions",
        _edits_only("abort", "abortReason"),
        f"'on call, you can abort a promotion, but not edit it: {_OTHERS}'",
    ),
    _job_check(
        "releases",
        f"has(variables.becomes.spec.hold) && {_edits_only('hold')}",
        f"'on call, you can hold a release, but neither end its hold nor edit it: {_OTHERS}'",
    ),
    _job_check(
        "changerequests",
        # Whoever also approves writes other lists of the status, which have their own policies.
        "variables.emergency && variables.keepsMetadata || variables.ofStatus && "
        "variables.becomes.?status.?submissions == variables.was.?status.?submissions",
        f"'on call, you can only raise and edit emergencies: raise one, or for another change, {_OTHERS}'",
    ),
    _job_check(
        "freezewindows",
        "!variables.creating || 'Emergency' in variables.becomes.spec.?exempt.?changeTypes.orValue([]) || "
        f"{may_in_stack('lift', 'freezewindows')} || {may_in_stack('govern', 'freezewindows')}",
        "'on call, you can only declare a freeze that lets emergencies pass: add --exempt Emergency "
        f"(spec.exempt.changeTypes), or {_OTHERS}'",
    ),
)


def policies() -> Iterator[Policy]:
    """The policies for stacks and for targets, and the stamp."""
    description = "The job on call can only abort, roll back, hold, freeze, and raise and promote emergencies."
    yield validating("on-call-job", description, _JOB, _JOB_VARIABLES, _JOB_CHECKS)
    name = ON_CALL_POLICY.removeprefix(PREFIX)
    description = "The role for purpose OnCall can only restart workloads, and create Jobs that wait to be checked."
    yield validating(name, description, _WORKLOADS, _VARIABLES, _CHECKS)
    description = "Notes who restarts a workload or runs a CronJob, and suspends that Job until it is checked."
    yield mutating(STAMP, description, _WORKLOADS, _VARIABLES, _PATCH)
