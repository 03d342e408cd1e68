"""Generates the policies that limit the "virtual users" of a target namespace, and who can impersonate them.

Those users only exist in RBAC. The operator impersonates them, above all the deployer, which applies charts. What a
chart can violate is also refused while planning: see ``policy/plans/add_ons.py``.

Policies cannot read an Environment. So what it allows beyond its namespace is a permission on a made-up resource
(``clusterresources``, ``furtherresources``), and rights that a deployer holds only to pass them on let it write
nothing. For roles with wildcards, it gets ``escalate`` and ``bind`` by name: with the wildcards themselves, it could
impersonate everybody, which no policy sees.
"""

from collections.abc import Iterator

from lockflight.admission.accounts import IS_TOOL, TOOL_ACCOUNT, USER
from lockflight.admission.manifest import (
    ANY,
    OPERATOR,
    Check,
    Match,
    Policy,
    has_permission,
    literal,
    literals,
    validating,
)
from lockflight.admission.writers import ROOT_TOKEN
from lockflight.api.add_ons import AUTOSCALER_ACCOUNT, IMPERSONATION_ROLES, SECRET_TYPES, WORKLOADS
from lockflight.api.common import CANARY, GROUP, PROBE, STACK_LABEL
from lockflight.api.environment_rules import LADDER_ROLES
from lockflight.api.routine import ON_CALL_ROLE

_LADDER = literals((*LADDER_ROLES, ON_CALL_ROLE))
"""The ClusterRoles for the access levels."""

_RESOURCE = "request.resource.resource + (request.resource.group == '' ? '' : '.' + request.resource.group)"

_AS_DEPLOYER = f"{IS_TOOL} ? 'lockflight:deployer:' + {USER}.split(':')[3].substring({len(TOOL_ACCOUNT)}) : {USER}"
"""CEL: the user. The account of Argo CD or Flux counts as the deployer of its target namespace."""
_IS_LIMITED = f"{USER}.startsWith('lockflight:deployer:') || {USER}.startsWith('lockflight:access:') || {IS_TOOL}"

_USER = {
    "user": _AS_DEPLOYER,
    "place": "request.?namespace.orValue('')",
    "deployer": "variables.user.startsWith('lockflight:deployer:')",
    "access": "variables.user.startsWith('lockflight:access:')",
    "subjects": "object.?subjects.orValue([])",
    "kind": "request.kind.kind",
    "bound": "request.operation == 'DELETE' ? oldObject : object",
    "home": "variables.user.replace('lockflight:deployer:', '')",
    "resource": _RESOURCE,
    "away": "variables.deployer && variables.place != '' && variables.place != variables.home",
    "further": (
        "variables.away && request.?subResource.orValue('') == '' && "
        + has_permission("deploy", "furtherresources", "variables.resource", "variables.place")
        # Not the permission for everything that administrators have.
        + f" && !{has_permission('deploy', 'furtherresources', literal(CANARY), 'variables.place')}"
    ),
    "notes": "oldObject == null || oldObject.?metadata.?annotations.orValue(null) == null ? {} : "
    "oldObject.metadata.annotations",
    "own": "variables.notes[?'meta.helm.sh/release-namespace'].orValue('') == variables.home",
    # What a release left in a namespace that is no longer allowed must not block the next release.
    "withdraws": "variables.away && request.operation == 'DELETE' && variables.own",
}

_FURTHER_NAMESPACES = (
    Check(
        f"!variables.further || variables.withdraws || variables.place != '{ROOT_TOKEN}' && "
        f"!({literal(STACK_LABEL)} in namespaceObject.metadata.?labels.orValue({{}}))",
        "'namespace ' + variables.place + ' belongs to a stack or to Lockflight, so it cannot be a further namespace: "
        "remove it from spec.target.furtherNamespaces'",
    ),
    Check(
        f"!variables.further || !(variables.resource in {list(WORKLOADS)}) && "
        "!variables.bound.metadata.?name.orValue('').startsWith('lockflight') && "
        f"!(variables.resource == 'secrets' && variables.bound.?type.orValue('') in {list(SECRET_TYPES)})",
        "'a further namespace cannot get workloads, tokens, Helm records, or objects whose names begin with "
        "lockflight: move this ' + variables.kind + ' from ' + variables.place + ' to ' + variables.home",
    ),
    Check(
        # Helm does not mark hooks with their release.
        "!variables.further || request.operation == 'CREATE' || variables.own || 'helm.sh/hook' in variables.notes",
        "variables.kind + ' ' + request.?name.orValue('') + ' in ' + variables.place + ' was not installed by a "
        "release in ' + variables.home + ': give the object of the chart another name'",
    ),
)

_SUBJECT_NAMESPACE = "s.?namespace.orValue(variables.place)"
"""For RBAC, a service account without a namespace is in the namespace of the RoleBinding."""


def _any_request(condition: str) -> Match:
    reviews = ("authorization.k8s.io/*", "authentication.k8s.io/*")
    return Match(
        ["*/*"], ["CREATE", "UPDATE", "DELETE", "CONNECT"], ANY, excluded_resources=reviews, condition=condition
    )


def _virtual() -> Policy:
    return validating(
        "deployer",
        "Virtual users can only work in their own namespace, and deployers in the further namespaces of their "
        "environment. Charts can only bind roles to service accounts in their own namespace.",
        _any_request(_IS_LIMITED),
        _USER,
        [
            Check(
                # Cluster-scoped objects are checked in _cluster_resources.
                "variables.place == '' || variables.user == 'lockflight:deployer:' + variables.place || "
                "variables.user == 'lockflight:access:' + variables.place || variables.withdraws || variables.further",
                "variables.user + ' can only work in its own namespace, not in ' + variables.place + "
                "(variables.deployer ? ': for a cluster add-on, ask the platform team to add it with ' + "
                "variables.resource + ' to spec.target.furtherNamespaces of the environment, and to update the chart "
                "lockflight-stack' : '')",
            ),
            *_FURTHER_NAMESPACES,
            Check(
                "!variables.deployer || request.resource.group != 'rbac.authorization.k8s.io' || "
                "request.resource.resource != 'rolebindings' || request.operation == 'DELETE' || "
                "variables.subjects.all(s, s.kind == 'ServiceAccount' && "
                f"{_SUBJECT_NAMESPACE} == variables.home)",
                "'charts can only bind roles to service accounts in namespace ' + variables.home + ': remove other "
                "subjects from RoleBinding ' + object.metadata.name + ', and ask the platform team for access for "
                "people'",
            ),
            Check(
                "!variables.access || request.resource.group == 'rbac.authorization.k8s.io' && "
                "request.resource.resource == 'rolebindings'",
                "variables.user + ' can only write RoleBindings for access levels'",
            ),
            Check(
                "!variables.access || variables.kind != 'RoleBinding' || "
                f"variables.bound.roleRef.kind == 'ClusterRole' && variables.bound.roleRef.name in {_LADDER}",
                "variables.user + ' can only write RoleBindings for access levels, not for role ' + "
                "variables.bound.roleRef.name",
            ),
            Check(
                "!variables.access || variables.kind != 'RoleBinding' || request.operation == 'DELETE' || "
                "variables.subjects.all(s, "
                "!s.name.startsWith('system:') && !s.name.startsWith('lockflight:') && !(s.kind == 'ServiceAccount' && "
                f"'system:serviceaccount:' + {_SUBJECT_NAMESPACE} + ':' + s.name == {literal(OPERATOR)}))",
                "variables.user + ' cannot grant access to system groups or to Lockflight: remove them from "
                "RoleBinding ' + object.metadata.name",
            ),
        ],
    )


_LOCKFLIGHT_API = f"^[^.]+[.]{GROUP.replace('.', '[.]')}$"
"""Names of CustomResourceDefinitions and APIServices."""


_IS_AUTOSCALER = "s.?namespace.orValue('') == '{}' && s.name == '{}'".format(*AUTOSCALER_ACCOUNT)


def _cluster_resources() -> Policy:
    return validating(
        "cluster-resources",
        "Deployers can only write the cluster-scoped resources that their environment allows.",
        _any_request(f"request.?namespace.orValue('') == '' && ({_IS_LIMITED})"),
        {
            "user": _AS_DEPLOYER,
            "home": "variables.user.replace('lockflight:deployer:', '')",
            "name": "request.?name.orValue('')",
            "resource": _RESOURCE,
            "subjects": "object.?subjects.orValue([])",
        },
        [
            Check(
                f"!variables.name.startsWith('lockflight') && !variables.name.matches('{_LOCKFLIGHT_API}')",
                "variables.name + ' belongs to Lockflight, so charts cannot contain it'",
            ),
            Check(
                "variables.resource != 'clusterrolebindings.rbac.authorization.k8s.io' || "
                "request.operation == 'DELETE' || "
                "variables.subjects.all(s, s.kind == 'ServiceAccount' && "
                f"(s.?namespace.orValue('') == variables.home || {_IS_AUTOSCALER}))",
                "'charts can only bind cluster roles to service accounts in namespace ' + variables.home + ': remove "
                "other subjects from ClusterRoleBinding ' + variables.name",
            ),
            Check(
                has_permission("deploy", "clusterresources", "variables.resource")
                # Not the permission for everything that cluster administrators have.
                + f" && !{has_permission('deploy', 'clusterresources', literal(CANARY))}",
                "variables.user + ' cannot write ' + variables.resource + ': ask the platform team to add it to "
                "spec.target.clusterResources of the environment, and to update the chart lockflight-stack'",
            ),
        ],
    )


# The account of a central Argo CD is impersonated as a user, by its whole name.
_NAMES = f"n.startsWith('lockflight:') || n.matches('(^|:){TOOL_ACCOUNT}') || n == {literal(OPERATOR)}"


def _impersonation() -> Policy:
    return validating(
        "impersonation",
        "Only the platform team can create roles for impersonating a deployer or the operator.",
        Match(
            ["roles", "clusterroles", "rolebindings", "clusterrolebindings"],
            ["CREATE", "UPDATE"],
            "rbac.authorization.k8s.io",
        ),
        {
            "binding": "request.resource.resource.endsWith('bindings')",
            "changed": "request.operation == 'CREATE' || object.?rules.orValue(null) != oldObject.?rules.orValue(null)",
            # The API server passes a role without rules with `rules: null`, which orValue does not replace.
            "rules": "object.?rules.orValue(null) == null ? [] : object.rules",
            "impersonates": (
                "!variables.binding && variables.rules.exists(r, "
                "r.verbs.exists(v, v == '*' || v.startsWith('impersonate')) && "
                f"r.?resourceNames.orValue([]).exists(n, {_NAMES}))"
            ),
            "operators": (
                "object.?subjects.orValue([]).all(s, s.kind == 'ServiceAccount' && 'system:serviceaccount:' + "
                f"s.?namespace.orValue('') + ':' + s.name == {literal(OPERATOR)})"
            ),
        },
        [
            Check(
                "!variables.changed || !variables.impersonates || " + has_permission("bind", "targetnamespaces", "''"),
                "'role ' + object.metadata.name + ' allows impersonation of a Lockflight user, which bypasses all "
                "policies: ask for the permission bind on targetnamespaces'",
            ),
            Check(
                f"!variables.binding || !object.roleRef.name.matches('{IMPERSONATION_ROLES}') || variables.operators",
                "'role ' + object.roleRef.name + ' allows impersonation of the deployers of a stack: it can only be "
                "bound to the operator'",
            ),
        ],
    )


# The virtual user of the self-test can only send dry-run requests.


def _probe() -> Policy:
    return validating(
        "probe",
        "The virtual user that tests guarded namespaces can only send dry-run requests.",
        _any_request(f"{USER} == {literal(PROBE)}"),
        {"asks": "request.?dryRun.orValue(false)"},
        [Check("variables.asks", f"'{PROBE} can only send dry-run requests'")],
    )


def policies() -> Iterator[Policy]:
    """The policies for virtual users."""
    yield _virtual()
    yield _cluster_resources()
    yield _impersonation()
    yield _probe()
