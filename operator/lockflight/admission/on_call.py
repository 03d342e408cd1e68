"""Routine work: what the role for purpose OnCall may do with its rights, and stamps that say who did it.

RBAC has no verb for a restart, and none for running a CronJob. So the role has ``patch`` on workloads and ``create`` on
Jobs, and this policy limits both in every target namespace, guarded or not. A policy cannot read the CronJob of a Job.
So Jobs are admitted only suspended, and the operator compares and resumes them. The purpose is separate so that no
existing entry of ``access`` gains these rights.
"""

from collections.abc import Iterator
from typing import Any

from lockflight.admission.accounts import IS_TOOL, USER
from lockflight.admission.guard import VARIABLES
from lockflight.admission.manifest import ADD_ANNOTATIONS, PREFIX, Check, Match, literal, mutating, validating
from lockflight.api.common import TIER_LABEL
from lockflight.api.routine import ON_CALL_POLICY, RESTARTED_BY_ANNOTATION, STARTED_BY_ANNOTATION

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
        "Forbidden",
    ),
    Check(
        "!variables.isJob || variables.heldJob || !variables.limited",
        "'with purpose OnCall, you can only run a CronJob as it is: use kubectl create job NAME "
        "--from=cronjob/CRONJOB' + "
        "(variables.fromCronJob ? ', with a name that does not begin with lockflight. If Lockflight has not stamped "
        f"it, also set spec.suspend to true, and annotation {STARTED_BY_ANNOTATION} to ' + variables.user : '')",
        "Forbidden",
    ),
)


def _annotate(name: str, value: str) -> str:
    path = f"'/metadata/annotations/' + jsonpatch.escapeKey({literal(name)})"
    return f"{ADD_ANNOTATIONS} + [JSONPatch{{op: 'add', path: {path}, value: {value}}}]"


_PATCH = (
    f"variables.restarts ? {_annotate(RESTARTED_BY_ANNOTATION, 'variables.restartStamp')} : "
    f"!variables.runsCronJob ? [] : {_annotate(STARTED_BY_ANNOTATION, 'variables.user')} + "
    "[JSONPatch{op: 'add', path: '/spec/suspend', value: true}]"
)


def policies() -> Iterator[tuple[str, list[dict[str, Any]]]]:
    """File name and objects."""
    name = ON_CALL_POLICY.removeprefix(PREFIX)
    description = "The role for purpose OnCall can only restart workloads, and create Jobs that wait to be checked."
    yield name, validating(name, description, _WORKLOADS, _VARIABLES, _CHECKS)
    description = "Notes who restarts a workload or runs a CronJob, and suspends that Job until it is checked."
    yield STAMP, mutating(STAMP, description, _WORKLOADS, _VARIABLES, _PATCH)
