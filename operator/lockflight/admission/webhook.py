"""Generates the configuration of the stamping webhook, and the policy that confines its account.

Before Kubernetes 1.36, a webhook has to add the "stamps", such as an approver's name. It could change anything in a
request, so the API server calls it only if a stamp is missing or wrong: what the commands and pages send is complete. A
new stamping policy needs a function in ``stamps.py``, and a condition here.

Each pod publishes its own certificate, because Argo CD renders charts without ``lookup``, and kustomize has no hooks.
The webhook is a Deployment of its own, so that whoever takes over the operator cannot change people's decisions. Its
failures are ignored, because the validating policies refuse what lacks a stamp.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from lockflight.admission import connector, on_call
from lockflight.admission.accounts import USER
from lockflight.admission.guard import equal_except
from lockflight.admission.manifest import (
    ANNOTATIONS,
    OPERATOR,
    PREFIX,
    Check,
    Match,
    Policy,
    literal,
    readable,
    validating,
)
from lockflight.admission.people import LISTS, PeopleList
from lockflight.admission.stamps import MARK
from lockflight.admission.writers import GROUP_TOKEN, ROOT_TOKEN
from lockflight.api.common import BREAK_GLASS_ANNOTATION, BREAK_GLASS_KEYS_ANNOTATION, GROUP, STAMP_WEBHOOK

_TIMEOUT_SECONDS: Final = 3
"""Behind a firewall that drops packets, each call takes this long."""
_MARK = literal(BREAK_GLASS_ANNOTATION)


def _is_incomplete(row: PeopleList) -> str:
    unbound = f" || !has(variables.entry.{row.digest_key}) && variables.plan != ''" if row.plan else ""
    if row.is_versioned:
        unbound = (
            " || (variables.saysNo ? variables.entry.generation != variables.generation || "
            "variables.entry.?planDigest.orValue('') != variables.planOfNo : "
            "!has(variables.entry.planDigest) && variables.plan != '')"
        )
    return (
        "variables.judged && (variables.entry.?by.orValue('') != variables.user || "
        f"variables.entry.?groups.orValue([]) != variables.groups || !has(variables.entry.generation){unbound})"
    )


_NEEDED: Final[Mapping[str, str]] = {
    "stamp-four-eyes": (
        "variables.creator != variables.firstCreator || variables.editors != variables.allEditors || "
        "variables.lastEdit != variables.thisEdit"
    ),
    "stamp-releases": "variables.nowGroups != variables.firstGroups",
    "stamp-delegations": "variables.nowGroups != variables.firstGroups",
    "stamp-notifiers": "variables.nowGroups != variables.firstGroups",
    "stamp-break-glass-opening": (
        f"variables.opens ? variables.annotations[?{_MARK}].orValue('') != variables.user : "
        f"variables.until == '' && {_MARK} in variables.annotations"
    ),
    MARK: (
        f"variables.applies ? {_MARK} in {ANNOTATIONS} || {literal(BREAK_GLASS_KEYS_ANNOTATION)} in {ANNOTATIONS} : "
        f"'{GROUP_TOKEN}' in variables.groups && "
        f"(variables.hasKeys || {ANNOTATIONS}[?{_MARK}].orValue('') != variables.user)"
    ),
    "stamp-guard-changes": f"variables.now != variables.expected && variables.user != {literal(OPERATOR)}",
    on_call.STAMP: on_call.STAMP_NEEDED,
    connector.STAMP: connector.STAMP_NEEDED,
    **{row.stamp: _is_incomplete(row) for row in LISTS},
}
"""CEL, with the variables of each policy: whether it may have something to change."""


def _inlined(expression: str, variables: Mapping[str, str]) -> str:
    """The expression on one line and without variables, which match conditions do not have."""
    line = re.sub(r"\s*\n\s*", " ", expression)
    return re.sub(r"variables\.([A-Za-z]+)", lambda name: f"({_inlined(variables[name[1]], variables)})", line)


def _unless_excluded(rules: list[dict[str, Any]]) -> str:
    """CEL for the ``excludeResourceRules`` of a policy, which webhooks do not have."""
    names = ", ".join(literal(f"{rule['apiGroups'][0]}/{rule['resources'][0]}") for rule in rules)
    return f"![request.resource.resource, '*'].exists(r, request.resource.group + '/' + r in [{names}])"


def webhook_for(policy: Mapping[str, Any]) -> dict[str, Any]:
    """The webhook for a MutatingAdmissionPolicy. The chart adds its address, and the namespaces of the binding."""
    name, spec = policy["metadata"]["name"].removeprefix(PREFIX), policy["spec"]
    constraints = spec["matchConstraints"]
    variables = {variable["name"]: variable["expression"] for variable in spec["variables"]}
    conditions = [*spec.get("matchConditions", ())]
    conditions.append({"name": "stamp-needed", "expression": readable(_inlined(_NEEDED[name], variables))})
    if excluded := constraints.get("excludeResourceRules"):
        conditions.append({"name": "not-excluded", "expression": readable(_unless_excluded(excluded))})
    rules = constraints["resourceRules"]
    return {
        "name": f"{name}.{GROUP}",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        # The validating policies refuse what lacks a stamp, and their messages say what works instead.
        "failurePolicy": "Ignore",
        "timeoutSeconds": _TIMEOUT_SECONDS,
        "reinvocationPolicy": spec["reinvocationPolicy"],
        "matchPolicy": constraints["matchPolicy"],
        "namespaceSelector": constraints["namespaceSelector"],
        "objectSelector": {},
        # Subresources are never marked.
        "rules": [{**rule, "resources": ["*"]} for rule in rules] if name == MARK else rules,
        "matchConditions": conditions,
    }


def confinement() -> Policy:
    """The policy that lets the webhook's account publish its certificate, and change nothing else."""
    account = literal(f"system:serviceaccount:{ROOT_TOKEN}:lockflight-webhook")
    match = Match(
        ["mutatingwebhookconfigurations"],
        ["CREATE", "UPDATE"],
        "admissionregistration.k8s.io",
        condition=f"{USER} == {account}",
    )
    variables = {"was": "dyn(oldObject)", "becomes": "dyn(object)"}
    same_metadata = equal_except(
        "variables.was.metadata", "variables.becomes.metadata", "managedFields", "generation", "resourceVersion"
    )
    same_webhook = (
        f"{equal_except('o', 'w', 'clientConfig')} && {equal_except('o.clientConfig', 'w.clientConfig', 'caBundle')}"
    )
    check = Check(
        f"request.operation == 'UPDATE' && request.name == {literal(STAMP_WEBHOOK)} && {same_metadata} && "
        "variables.becomes.webhooks.map(w, w.name) == variables.was.webhooks.map(w, w.name) && "
        f"variables.becomes.webhooks.all(w, variables.was.webhooks.exists(o, o.name == w.name && {same_webhook}))",
        f"'the webhook can only change caBundle in {STAMP_WEBHOOK}'",
    )
    description = "The webhook that stamps can publish its certificate, but not change what it is called for."
    return validating("webhook", description, match, variables, [check])
