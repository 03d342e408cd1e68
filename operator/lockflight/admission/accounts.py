"""Generates the policy that user names must be printable, and that nobody can impersonate the operator.

Approvals are recorded under those names. This file also has the CEL expressions that recognize special accounts:
Kubernetes' controllers, the connector, and those of Argo CD and Flux.
"""

from collections.abc import Iterator

from lockflight.admission.manifest import OPERATOR, Check, Match, Policy, literal, validating
from lockflight.admission.writers import ROOT_TOKEN
from lockflight.api.deployer import tool_account
from lockflight.api.tickets import CONNECTOR_ACCOUNT

# The controllers in the Kubernetes control plane: how to recognize them, and what they clean up.


NAMESPACE = "kube-system"
"""Namespace of their service accounts."""
PREFIX = f"system:serviceaccount:{NAMESPACE}:"
MANAGER = "system:kube-controller-manager"
"""The user that runs the controllers. It requests tokens for their service accounts."""
GARBAGE_COLLECTOR = f"{PREFIX}generic-garbage-collector"
NAMESPACE_CONTROLLER = f"{PREFIX}namespace-controller"
STORAGE_VERSION_MIGRATOR = f"{PREFIX}storage-version-migrator-controller"

USER = "request.userInfo.?username.orValue('')"

# In two parts, because it begins like the operator's default name, which the chart replaces.
CONNECTOR = f"('system:serviceaccount:{ROOT_TOKEN}:' + '{CONNECTOR_ACCOUNT}')"
"""CEL: the user name of the connector."""

# A token contains the UID of its service account. Impersonation of the account does not set a UID unless RBAC allows
# impersonation of UIDs as well. The built-in role `edit` allows it for service accounts but not for UIDs.
IMPERSONATED = f"{USER}.startsWith('{PREFIX}') && request.userInfo.?uid.orValue('') == ''"
"""CEL: whether another user impersonates a service account in kube-system."""

CLEANS_UP = (
    f"request.userInfo.?uid.orValue('') != '' && ({USER} == '{NAMESPACE_CONTROLLER}' && "
    f"has(namespaceObject.metadata.deletionTimestamp) || {USER} == '{GARBAGE_COLLECTOR}' && "
    "size(oldObject.metadata.?ownerReferences.orValue([])) > 0)"
)
"""CEL: whether a deletion is part of deleting the namespace, or of garbage collection."""

TOOL_ACCOUNT = tool_account("")
"""How the names of the service accounts begin that Argo CD and Flux impersonate. The target namespace follows."""
IS_TOOL = f"{USER}.matches('^system:serviceaccount:[^:]+:{TOOL_ACCOUNT}')"
"""CEL: whether the requester has the name of such an account."""

_HIDDEN = r"[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]"
"""Control characters, format characters and line separators. Editors and groups are stored one per line."""

_VARIABLES = {
    "unwritable": f"([{USER}] + request.userInfo.?groups.orValue([])).exists(n, n.matches({literal(_HIDDEN)}))",
    "actsFor": (
        f"{USER} in [{literal(OPERATOR)}, {CONNECTOR}] && request.userInfo.?uid.orValue('') == '' || {IMPERSONATED}"
    ),
}


def policies() -> Iterator[Policy]:
    """The policy for user names."""
    yield validating(
        "identity",
        "Names of users and groups must be printable, and nobody can impersonate the operator or the connector.",
        Match(["*/*"], ["CREATE", "UPDATE", "DELETE"]),
        _VARIABLES,
        [
            Check(
                "!variables.unwritable",
                "'the name of your user or of one of your groups contains an invisible character, so your "
                "requests could not be attributed to you: ask the administrators of your identity provider to "
                "change it'",
            ),
            Check(
                "!variables.actsFor",
                f"'you are impersonating ' + {USER} + ', which is not allowed: use your own account'",
            ),
        ],
    )
