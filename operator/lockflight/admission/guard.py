"""Generates the guard: the policy that lets only Lockflight's deployer write in UAT and production namespaces.

The exceptions are Kubernetes' own controllers, the writers that the platform team lists (``writers.py``), routine work
of the on-call team, and break-glass access.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from lockflight.admission import limits
from lockflight.admission.accounts import (
    GARBAGE_COLLECTOR,
    IMPERSONATED,
    NAMESPACE_CONTROLLER,
    STORAGE_VERSION_MIGRATOR,
    TOOL_ACCOUNT,
    USER,
)
from lockflight.admission.manifest import (
    ANY,
    OPERATOR,
    Binding,
    Check,
    Match,
    Policy,
    has_permission,
    literal,
    literals,
    validating,
)
from lockflight.admission.writers import FORBIDDEN, GROUP_TOKEN, LINE, ROOT_TOKEN, WRITERS_TOKEN, Guard
from lockflight.api.common import (
    BREAK_GLASS_ANNOTATION,
    BREAK_GLASS_UNTIL_ANNOTATION,
    CANARY,
    ENVIRONMENT_LABEL,
    GROUP,
    GUARD_LABEL,
    GUARD_WRITERS_ANNOTATION,
    STACK_LABEL,
    TIER_LABEL,
)
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION
from lockflight.api.routine import ON_CALL_VERB, RESTARTED_ANNOTATION, RESTARTED_BY_ANNOTATION, STARTED_BY_ANNOTATION
from lockflight.policy.targets.clusters.tokens import RENEWED_TOKENS

INSTANT = "^[12][0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$"
"""RFC 3339 in UTC with whole seconds, for the end of break-glass access."""

EVERYTHING = Match(
    ["*/*"],
    ["CREATE", "UPDATE", "DELETE", "CONNECT"],
    group=ANY,
    namespaced=True,
    # Written frequently by many clients, without any effect on workloads; access reviews only ask.
    excluded_resources=("/events", "events.k8s.io/events", "coordination.k8s.io/leases", "authorization.k8s.io/*"),
)


def malformed(lines: str) -> str:
    """CEL: the entries of the expression ``lines`` that are not valid lines of the annotation."""
    broad = " || ".join(f"l.startsWith({literal(prefix)})" for prefix in FORBIDDEN)
    return f"{lines}.filter(l, !l.matches({literal(LINE)}) || {broad})"


def annotation_lines(annotations: str) -> str:
    """CEL: the non-empty lines of the annotation in the expression ``annotations``."""
    return f"{annotations}[?{literal(GUARD_WRITERS_ANNOTATION)}].orValue('').split('\\n').filter(l, l != '')"


_MATCHES = (
    "r.split(' ')[0].split(',').exists(o, o in variables.operations && (r.split(' ')[1] == '*' || "
    "(o == 'scale' ? variables.base : variables.what) in r.split(' ')[1].split(',')))"
)


def equal_except(old: str, new: str, *keys: str) -> str:
    """CEL: whether two maps are equal except for ``keys``."""
    free = literals(keys)
    return (
        f"({new}.all(k, k in {free} || {old}[?k] == optional.of({new}[k])) && {old}.all(k, k in {free} || k in {new}))"
    )


def _annotation(obj: str, name: str) -> str:
    return f"{obj}.?metadata.?annotations[?{literal(name)}].orValue('')"


_RESTART = " && ".join(
    [
        "request.operation == 'UPDATE'",
        "variables.what in ['deployments.apps', 'statefulsets.apps', 'daemonsets.apps']",
        equal_except(
            "oldObject.metadata", "object.metadata", "annotations", "managedFields", "generation", "resourceVersion"
        ),
        # Stamps may name the requester.
        equal_except(
            "oldObject.metadata.?annotations.orValue({})",
            "object.metadata.?annotations.orValue({})",
            RESTARTED_BY_ANNOTATION,
            BREAK_GLASS_ANNOTATION,
        ),
        f"variables.restartedBy in [{_annotation('oldObject', RESTARTED_BY_ANNOTATION)}, variables.restartStamp]",
        f"{_annotation('object', BREAK_GLASS_ANNOTATION)} in "
        f"[{_annotation('oldObject', BREAK_GLASS_ANNOTATION)}, variables.user]",
        equal_except("oldObject.spec", "object.spec", "template"),
        equal_except("oldObject.spec.template", "object.spec.template", "metadata"),
        equal_except(
            "oldObject.spec.template.?metadata.orValue({})",
            "object.spec.template.?metadata.orValue({})",
            "annotations",
            "creationTimestamp",
        ),
        equal_except(
            "oldObject.spec.template.?metadata.?annotations.orValue({})",
            "object.spec.template.?metadata.?annotations.orValue({})",
            RESTARTED_ANNOTATION,
        ),
    ]
)

# The server's time, as far as a request shows it: when an object was created, and when its fields were written.
_TIMES = (
    "request.operation == 'CONNECT' ? [] : [request.operation == 'DELETE' ? oldObject : object].map(o, "
    "[o.?metadata.?creationTimestamp.orValue(null)] + "
    "o.?metadata.?managedFields.orValue([]).map(m, m.?time.orValue(null)))[0].filter(t, t != null)"
)

# The garbage collector removes owners and finalizers; the storage version migrator writes objects unchanged.
_METADATA_ALONE = " && ".join(
    [
        # Optionals cannot be compared if one has a list and the other null.
        "object.all(k, k == 'metadata' || k in oldObject && oldObject[k] == object[k])",
        "oldObject.all(k, k == 'metadata' || k in object)",
        equal_except(
            "oldObject.metadata",
            "object.metadata",
            "ownerReferences",
            "finalizers",
            "managedFields",
            "generation",
            "resourceVersion",
        ),
        "object.metadata.?finalizers.orValue([]).all(f, f in oldObject.metadata.?finalizers.orValue([]))",
        "object.metadata.?ownerReferences.orValue([]).all(o, "
        "oldObject.metadata.?ownerReferences.orValue([]).exists(was, was.uid == o.uid))",
    ]
)

VARIABLES = {
    "user": USER,
    "groups": "request.userInfo.?groups.orValue([])",
    "place": "request.?namespace.orValue('')",
    "operation": (
        "{'CREATE': 'create', 'UPDATE': 'update', 'DELETE': 'delete', 'CONNECT': 'connect'}[request.operation]"
    ),
    "base": "request.resource.resource + (request.resource.group == '' ? '' : '.' + request.resource.group)",
    "subresource": "request.?subResource.orValue('')",
    "what": "variables.base + (variables.subresource == '' ? '' : '/' + variables.subresource)",
    "restartedAt": _annotation("object.spec.template", RESTARTED_ANNOTATION),
    "restartedAtBefore": _annotation("oldObject.spec.template", RESTARTED_ANNOTATION),
    "restartedBy": _annotation("object", RESTARTED_BY_ANNOTATION),
    "restartStamp": "variables.restartedAt + ' ' + variables.user",
    "restart": _RESTART,
    "fromCronJob": (
        "request.operation == 'CREATE' && variables.what == 'jobs.batch' && "
        "object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'CronJob')"
    ),
    # A policy cannot read the CronJob. The operator compares the Job with it, and then resumes or deletes it.
    "heldJob": (
        "variables.fromCronJob && object.spec.?suspend.orValue(false) && "
        f"{_annotation('object', STARTED_BY_ANNOTATION)} == variables.user && "
        "size(object.metadata.?finalizers.orValue([])) == 0 && !object.metadata.name.startsWith('lockflight')"
    ),
    "routine": (
        "variables.restart || variables.heldJob || "
        "variables.what in ['deployments.apps/scale', 'statefulsets.apps/scale'] || "
        # Only a pod that will be replaced.
        "variables.what == 'pods' && request.operation == 'DELETE' && "
        "oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))"
    ),
    "mayOperate": has_permission(ON_CALL_VERB, "targetnamespaces", "variables.place", "variables.place"),
    # Not the permission for everything that administrators have.
    "onCall": "variables.mayOperate && !"
    + has_permission(CANARY, "targetnamespaces", "variables.place", "variables.place"),
    "operations": (
        "[variables.operation] + (variables.restart ? ['restart'] : []) + "
        "(variables.operation == 'update' && variables.subresource == 'scale' ? ['scale'] : [])"
    ),
    # How a line names the requester: system:serviceaccount:a:b becomes serviceaccount:a:b.
    "self": (
        "variables.user.startsWith('system:serviceaccount:') ? variables.user.substring(7) : 'user:' + variables.user"
    ),
    "impersonated": IMPERSONATED,
    "me": (
        "variables.impersonated ? [] : "
        "[variables.self, 'user:' + variables.user] + variables.groups.map(g, 'group:' + g)"
    ),
    "annotations": "namespaceObject.metadata.?annotations.orValue({})",
    "lines": annotation_lines("variables.annotations"),
    "malformed": malformed("variables.lines"),
    "known": WRITERS_TOKEN + "\n",
    "secretType": (
        "(request.operation == 'DELETE' ? oldObject : object).?type.orValue('') == 'helm.sh/release.v1' || "
        "(request.operation == 'DELETE' ? oldObject : object).metadata.?labels.?owner.orValue('') == 'helm' || "
        "(request.operation == 'DELETE' ? oldObject : object).metadata.name.startsWith('sh.helm.release.v1.') || "
        "request.operation == 'UPDATE' && oldObject.metadata.?labels.?owner.orValue('') == 'helm'"
    ),
    **limits.VARIABLES,
    "controller": (
        "variables.me.exists(w, w in variables.known && "
        f"variables.known[w].exists(r, {_MATCHES} && {limits.WITHIN_LIMITS}))"
    ),
    # Controllers that can write all kinds, but only for one purpose.
    "astray": (
        f"variables.user == '{NAMESPACE_CONTROLLER}' ? !has(namespaceObject.metadata.deletionTimestamp) : "
        f"variables.user == '{GARBAGE_COLLECTOR}' && variables.operation == 'delete' ? "
        "size(oldObject.metadata.?ownerReferences.orValue([])) == 0 : "
        f"variables.user in ['{GARBAGE_COLLECTOR}', '{STORAGE_VERSION_MIGRATOR}'] && variables.operation == 'update' "
        f"&& !({_METADATA_ALONE})"
    ),
    # An annotation with a malformed line has no effect at all.
    "named": (
        "size(variables.malformed) == 0 && variables.lines.exists(l, l.split(' ')[0] in variables.me && "
        f"[l.substring(l.indexOf(' ') + 1)].exists(r, {_MATCHES}))"
    ),
    # Helm finds the records of a release by this label, and their names must not get in the way of another's.
    "records": (
        "'sh.helm.release.v1.' + "
        "(request.operation == 'DELETE' ? oldObject : object).metadata.?labels.?name.orValue('')"
    ),
    "namedRecord": (
        "variables.what == 'secrets' && size(variables.malformed) == 0 && variables.lines.exists(l, "
        "l.split(' ')[0] in variables.me && variables.operation in l.split(' ')[1].split(',') && "
        "variables.records in l.split(' ')[2].split(',')) && "
        "[request.operation == 'DELETE' ? oldObject : object].all(o, "
        "o.metadata.name == variables.records + '.v' + o.metadata.labels.?version.orValue('') && "
        "o.metadata.labels.?version.orValue('').matches('^[0-9]+$'))"
    ),
    "until": f"variables.annotations[?{literal(BREAK_GLASS_UNTIL_ANNOTATION)}].orValue('')",
    "times": _TIMES,
    # An update that clears managedFields would hide when it was made. A Scale never has managedFields.
    "dated": (
        "variables.operation != 'update' || variables.subresource == 'scale' || "
        "size(object.?metadata.?managedFields.orValue([])) > 0"
    ),
    "glassBroken": (
        f"'{GROUP_TOKEN}' in variables.groups && variables.until.matches({literal(INSTANT)}) && "
        "variables.dated && variables.times.all(t, timestamp(t) < timestamp(variables.until))"
    ),
    "lacksGroup": f"variables.until != '' && !('{GROUP_TOKEN}' in variables.groups)",
    "deployer": "variables.user == 'lockflight:deployer:' + variables.place",
    # Argo CD and Flux impersonate the account. A request with a UID comes with a token, which any pod there can have.
    "tool": (
        "request.userInfo.?uid.orValue('') == '' && variables.user == 'system:serviceaccount:' + "
        f"variables.annotations[?{literal(TOOL_NAMESPACE_ANNOTATION)}].orValue('-') + ':{TOOL_ACCOUNT}' + "
        "variables.place"
    ),
    "applies": (
        "variables.deployer || variables.user.startsWith('system:serviceaccount:') && "
        f"variables.user.endsWith(':{TOOL_ACCOUNT}' + variables.place)"
    ),
    "access": (
        "variables.user == 'lockflight:access:' + variables.place && "
        "variables.base == 'rolebindings.rbac.authorization.k8s.io'"
    ),
    # The agents of other clusters reach the operator through the API server. Only the operator's own port is behind it.
    "agent": (
        "variables.what == 'services/proxy' && request.?name.orValue('') == 'lockflight:http' && "
        "variables.user.startsWith('system:serviceaccount:' + variables.place + ':lockflight-agent-')"
    ),
    # Connections between clusters renew their own tokens, where RBAC allows it.
    "ownToken": (
        "variables.what == 'serviceaccounts/token' && "
        "variables.user == 'system:serviceaccount:' + variables.place + ':' + request.?name.orValue('') && "
        f"(variables.user == '{OPERATOR}' || request.name.startsWith('lockflight-agent-'))"
    ),
    # With other labels, the Secret could pass for one of Helm's records.
    "renewedTokens": (
        f"variables.user == '{OPERATOR}' && variables.what == 'secrets' && variables.operation == 'update' && "
        f"request.name == '{RENEWED_TOKENS}' && "
        "['labels', 'annotations', 'ownerReferences', 'finalizers'].all(k, "
        "dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])"
    ),
    # Aborting a canary returns to what ran before. The status subresource of a custom resource changes nothing else.
    "abortsCanary": (
        "variables.what == 'rollouts.argoproj.io/status' && object.?status.?abort.orValue(false) == true && "
        + equal_except("oldObject.?status.orValue({})", "object.status", "abort")
    ),
    "eviction": "variables.what == 'pods/eviction' && variables.operation == 'create'",
    "collector": (
        f"request.operation == 'DELETE' && variables.user == '{NAMESPACE_CONTROLLER}' && !variables.impersonated"
    ),
    "tokenSecret": (
        "variables.what == 'secrets' && variables.operation != 'delete' && "
        "object.?type.orValue('') == 'kubernetes.io/service-account-token' && (variables.operation == 'create' || "
        "object.metadata.?annotations[?'kubernetes.io/service-account.name'] != "
        "oldObject.metadata.?annotations[?'kubernetes.io/service-account.name'])"
    ),
    "advice": (
        "size(variables.malformed) == 0 ? (variables.dated ? '' : ' (metadata.managedFields of this object is empty, "
        "so the API server cannot determine when it is written: use kubectl apply --server-side)') : ' (this "
        "annotation currently has no effect, because this line is malformed: ' + variables.malformed[0] + ')'"
    ),
}

_ASK = (
    "' + (variables.user.startsWith('system:serviceaccount:') ? '. For an add-on, guard.platforms of the chart may "
    "have a profile' : '') + '"
    f". For regular access, ask the platform team to add this line to annotation {GUARD_WRITERS_ANNOTATION} of the "
    "namespace: ' + variables.self + ' ' + (variables.restart ? 'restart' : variables.operation) + ' ' + "
    "variables.what + variables.advice"
)
_JOIN = f"Break-glass access is open, but only for the group {GROUP_TOKEN}: log in as a member of it"
_ON_CALL = (
    "For routine work, the platform team can add your group to spec.access of the Environment with purpose OnCall, "
    "unless you are a cluster administrator"
)

SHELL = Check(
    "variables.glassBroken || !(variables.what in ['pods/exec', 'pods/attach', 'pods/portforward', "
    "'pods/ephemeralcontainers'])",
    "variables.what + ' is refused because namespace ' + variables.place + ' is guarded. ' + "
    f"(variables.lacksGroup ? '{_JOIN}' : 'In an emergency, open "
    "break-glass access: lockflight guard open ' + variables.place + ' --reason WHY')",
)

TOKENS = Check(
    "variables.what != 'serviceaccounts/token' || variables.controller || variables.named",
    "'a token for service account ' + request.?name.orValue('') + ' is refused because namespace ' + variables.place "
    "+ ' is guarded" + _ASK,
)

_ROOT_TOKENS = Check(f"{TOKENS.expression} || variables.ownToken", TOKENS.message)

_TOKEN_SECRETS = Check(
    "!variables.tokenSecret || variables.deployer || variables.tool || variables.named",
    "'a Secret of type kubernetes.io/service-account-token contains a token that never expires. It is refused for "
    "service account ' + object.metadata.?annotations[?'kubernetes.io/service-account.name'].orValue('') + ' "
    "because namespace ' + variables.place + ' is guarded: use a projected token in the pod'",
)

_ONE_PURPOSE = Check(
    "!variables.controller || !variables.astray",
    "variables.user + ' can only clean up in guarded namespace ' + variables.place + ': it cannot ' + "
    "variables.operation + ' this object of ' + variables.what",
)

_RECORDS = Check(
    "variables.what != 'secrets' || !variables.secretType || variables.deployer || variables.collector || "
    "variables.namedRecord",
    "'Secrets with Helm revisions record what is deployed, so only the deployer can write them in namespace ' + "
    "variables.place + ': to deploy or roll back a release, use "
    "lockflight -n STACK promote RELEASE --env ENVIRONMENT'",
)

_WRITERS = Check(
    "variables.deployer || variables.tool || variables.access || variables.controller || variables.eviction || "
    "variables.abortsCanary || variables.namedRecord || "
    "variables.named || variables.glassBroken || variables.routine && variables.onCall || "
    "request.resource.group == 'rbac.authorization.k8s.io' && "
    + has_permission("bind", "targetnamespaces", "variables.place"),
    "variables.user + ' cannot ' + variables.operation + ' ' + variables.what + ' because namespace ' + "
    "variables.place + ' is guarded: promote a release instead' + "
    f"(variables.lacksGroup ? '. {_JOIN}' : variables.routine || variables.fromCronJob ? '. {_ON_CALL}' : '') + '"
    + _ASK,
)

_ROOT = Check(
    "variables.controller || variables.eviction || variables.agent || variables.named || variables.glassBroken || "
    "variables.ownToken || variables.renewedTokens || "
    f"request.resource.group == '{GROUP}' || " + has_permission("bind", "targetnamespaces", "variables.place"),
    "variables.user + ' cannot ' + variables.operation + ' ' + variables.what + ' in namespace ' + variables.place + "
    "', where Lockflight runs: ask for the permission bind on targetnamespaces/' + variables.place + '" + _ASK,
)


# For a request about a Namespace, namespaceObject is null, so the rules above cannot judge it.
_DELETION = Match(["namespaces"], ["DELETE"], group="")
_DELETION_VARIABLES = {
    **VARIABLES,
    "place": "oldObject.metadata.name",
    "annotations": "oldObject.metadata.?annotations.orValue({})",
    "dated": "true",
}
_DELETES = Check(
    "variables.glassBroken || has(oldObject.metadata.deletionTimestamp) || "
    # Bindings read labels from a cache, which may still have one that was just removed.
    f"!oldObject.metadata.?labels[?{literal(TIER_LABEL)}].hasValue()",
    "'namespace ' + variables.place + ' is guarded, and deleting it deletes all that runs there, with its data. ' + "
    f"(variables.lacksGroup ? '{_JOIN}' : 'Have its applications removed, then take it out of its "
    f"stack: kubectl label namespace ' + variables.place + ' {STACK_LABEL}- {ENVIRONMENT_LABEL}- {TIER_LABEL}- (or, "
    "in an emergency, open break-glass access: lockflight guard open ' + variables.place + ' --reason WHY)')",
)


def _guarded(tiers: Sequence[str]) -> dict[str, Any]:
    """Namespaces in these tiers, except those that are only audited."""
    return {
        "matchExpressions": [
            {"key": TIER_LABEL, "operator": "In", "values": list(tiers)},
            {"key": GUARD_LABEL, "operator": "NotIn", "values": ["Audit"]},
        ]
    }


_ASKED = {"matchExpressions": [{"key": GUARD_LABEL, "operator": "In", "values": ["Audit"]}]}
_REPORTS = ("Audit", "Warn")


def denied(guard: Guard) -> list[Binding]:
    """Where the guard refuses writes; empty if no tier is set to Deny."""
    tiers = guard.tiers("Deny")
    return [Binding(_guarded(tiers))] if tiers else []


def _bindings(guard: Guard) -> list[Binding]:
    audited = guard.tiers("Audit")
    return [
        *denied(guard),
        Binding(_ASKED, _REPORTS, "-audit"),
        *([Binding(_guarded(audited), _REPORTS, "-audit-tiers")] if audited else []),
    ]


def policies(guard: Guard) -> Iterator[Policy]:
    """The policies for target namespaces and for the operator's namespace."""
    description = (
        "In a guarded namespace, only its deployer, cluster controllers and writers listed by the platform team can "
        "write."
    )
    common = [_TOKEN_SECRETS, _ONE_PURPOSE]
    checks = [SHELL, TOKENS, *common, _RECORDS, _WRITERS]
    yield validating("guard", description, EVERYTHING, VARIABLES, checks, _bindings(guard))
    description = "Deleting a guarded namespace requires break-glass access."
    yield validating("guard-deletion", description, _DELETION, _DELETION_VARIABLES, [_DELETES], _bindings(guard))
    root = {"matchLabels": {"kubernetes.io/metadata.name": ROOT_TOKEN}}
    actions = ("Deny",) if guard.root == "Deny" else _REPORTS
    description = (
        "In the operator's namespace, only cluster controllers and users with the permission bind on it can write."
    )
    bindings = [] if guard.root == "Off" else [Binding(root, actions)]
    yield validating("guard-root", description, EVERYTHING, VARIABLES, [SHELL, _ROOT_TOKENS, *common, _ROOT], bindings)
