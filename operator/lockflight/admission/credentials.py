"""Generates the policies that keep people from getting another identity's credentials.

Whoever approves a client certificate chooses its user name and groups. And the tokens of Kubernetes' own controllers
allow writes in every guarded namespace.
"""

from collections.abc import Iterator

from lockflight.admission.accounts import MANAGER, NAMESPACE
from lockflight.admission.guard import VARIABLES
from lockflight.admission.manifest import Binding, Check, Match, Policy, literal, literals, validating
from lockflight.admission.writers import CONTROLLERS
from lockflight.api.common import CANARY, GROUP

SIGNER = "kubernetes.io/kube-apiserver-client"
"""Signs client certificates for people and programs. Kubelets have a separate signer."""


def _approves(resource: str, verb: str) -> str:
    return (
        f"authorizer.group('certificates.k8s.io').resource({literal(resource)}).name({literal(SIGNER)})"
        f".check({literal(verb)}).allowed()"
    )


def _approved(old_or_new: str) -> str:
    return f"{old_or_new}.?status.?conditions.orValue([]).exists(c, c.type == 'Approved')"


_WILDCARD = (
    "'the approver of this certificate determines who its owner is, and so who can approve changes. You have the "
    "permission only through a wildcard, as cluster administrators do, but it must be granted by name: ask somebody "
    f"with the permission approve on signers/{SIGNER}, or add yourself to guard.writers of the chart lockflight: ' + "
    "variables.self + ' update certificatesigningrequests.certificates.k8s.io/approval'"
)


def _client_certificates() -> Policy:
    """Kubernetes itself checks that the approver has the permission at all."""
    return validating(
        "client-certificates",
        "Client certificates can only be approved by users whose permission for the signer is granted by name.",
        Match(
            ["certificatesigningrequests/approval"],
            ["UPDATE"],
            group="certificates.k8s.io",
            condition=(
                f"object.spec.signerName == {literal(SIGNER)} && {_approved('object')} && !({_approved('oldObject')})"
            ),
        ),
        VARIABLES,
        [
            Check(f"variables.controller || !{_approves('signers', CANARY)}", _WILDCARD),
            Check(f"variables.controller || !{_approves(CANARY, 'approve')}", _WILDCARD),
        ],
    )


# Service accounts of the cluster's controllers, whose tokens allow writes in every guarded namespace.


SELECTOR = {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}

_ACCOUNT = "kubernetes.io/service-account.name"
_OURS = literals(sorted(CONTROLLERS))
_VARIABLES = VARIABLES | {
    "account": (
        "request.resource.resource == 'serviceaccounts' ? request.?name.orValue('') : "
        "request.resource.resource == 'pods' ? object.?spec.?serviceAccountName.orValue('') : "
        f"object.?metadata.?annotations[?{literal(_ACCOUNT)}].orValue('')"
    ),
    "before": (
        "request.operation == 'UPDATE' && request.resource.resource == 'secrets' ? "
        f"oldObject.?metadata.?annotations[?{literal(_ACCOUNT)}].orValue('') : ''"
    ),
    "theirs": f"variables.account != variables.before && variables.account in {_OURS}",
}

# The user that runs the controllers, whatever its name, can watch all kinds by name and has no wildcard among its
# verbs.
_RUNS_THEM = (
    f"authorizer.group('{GROUP}').resource('{CANARY}').check('watch').allowed() && "
    f"!authorizer.group('').resource('serviceaccounts').subresource('token').check('{CANARY}').allowed()"
)


def _controller_accounts() -> Policy:
    return validating(
        "controller-accounts",
        "Kubernetes controllers can write in guarded namespaces, so nobody else can get their tokens.",
        Match(["serviceaccounts/token", "secrets", "pods"], ["CREATE", "UPDATE"], group=""),
        _VARIABLES,
        [
            Check(
                "request.resource.resource != 'serviceaccounts' || !variables.theirs || "
                f"variables.user == {literal(MANAGER)} || variables.controller || {_RUNS_THEM}",
                "'service account ' + variables.account + ' belongs to a cluster controller that can write in "
                "guarded namespaces: only the user that runs the controllers can request its tokens. If that is "
                "you, add yourself to guard.writers of the chart lockflight: ' + variables.self + ' create "
                "serviceaccounts/token'",
            ),
            Check(
                "request.resource.resource != 'secrets' || !variables.theirs || "
                "object.?type.orValue('') != 'kubernetes.io/service-account-token'",
                "'a Secret of type kubernetes.io/service-account-token would contain a token of ' + "
                "variables.account + ', a cluster controller that can write in guarded namespaces: use another "
                "service account'",
            ),
            Check(
                "request.resource.resource != 'pods' || !variables.theirs",
                "'a pod cannot use service account ' + variables.account + ', which belongs to a cluster "
                "controller that can write in guarded namespaces: use another service account'",
            ),
        ],
        [Binding(SELECTOR)],
    )


def policies() -> Iterator[Policy]:
    """The policies for certificates and for tokens."""
    yield _client_certificates()
    yield _controller_accounts()
