"""The result of the self-test for modified policies, and the gate Admission."""

import copy
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.admission.shipped import installed
from lockflight.policy.targets.access.selftest import (
    AdmissionStatus,
    StaticPolicies,
    compare_policies,
    policy_digests,
    spec_digest,
    stamped_by_webhook,
    static_policies,
)
from tests.unit.policy.builders import environment, verdict, world

ACCOUNT = "system:serviceaccount:ops:lockflight"
POLICY = ("ValidatingAdmissionPolicy", "lockflight-four-eyes")
BINDING = ("ValidatingAdmissionPolicyBinding", "lockflight-four-eyes")
Objects = list[dict[str, Any]]


def _shipped() -> Objects:
    return [copy.deepcopy(dict(obj)) for obj in installed(ACCOUNT)]


def _one(objects: Objects, names: tuple[str, str]) -> dict[str, Any]:
    return next(obj for obj in objects if (obj["kind"], obj["metadata"]["name"]) == names)


def _found(change: Callable[[Objects], object]) -> tuple[str, ...]:
    objects = _shipped()
    change(objects)
    return compare_policies(policy_digests(installed(ACCOUNT), stamps=True), objects).differences


def test_the_shipped_policies_equal_themselves() -> None:
    assert _found(lambda _: None) == ()


def test_defaults_of_the_api_server_make_no_difference() -> None:
    def defaulted(objects: Objects) -> None:
        constraints = _one(objects, POLICY)["spec"]["matchConstraints"]
        constraints |= {"namespaceSelector": {}, "objectSelector": {}}
        for rule in constraints["resourceRules"]:
            rule["scope"] = "*"

    assert _found(defaulted) == ()


def _gone(objects: Objects) -> None:
    objects.remove(_one(objects, BINDING))


def _warns(objects: Objects) -> None:
    _one(objects, BINDING)["spec"]["validationActions"] = ["Warn"]


def _excludes_a_namespace(objects: Objects) -> None:
    selector = {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["pay"]}]}
    _one(objects, BINDING)["spec"]["matchResources"] = {"namespaceSelector": selector}


def _names_another_policy(objects: Objects) -> None:
    _one(objects, BINDING)["spec"]["policyName"] = "gone"


def _ignores_failures(objects: Objects) -> None:
    _one(objects, POLICY)["spec"]["failurePolicy"] = "Ignore"


def _lacks_a_rule(objects: Objects) -> None:
    _one(objects, POLICY)["spec"]["validations"].pop()


def _has_an_exception(objects: Objects) -> None:
    condition = {"name": "me", "expression": "request.userInfo.username != 'x'"}
    _one(objects, POLICY)["spec"]["matchConditions"] = [condition]


def _is_for_another_account(objects: Objects) -> None:
    spec = _one(objects, POLICY)["spec"]
    for variable in spec["variables"]:
        variable["expression"] = variable["expression"].replace(ACCOUNT, "system:serviceaccount:evil:lockflight")


@pytest.mark.parametrize(
    ("change", "names"),
    [
        (_gone, BINDING),
        (_warns, BINDING),
        (_excludes_a_namespace, BINDING),
        (_names_another_policy, BINDING),
        (_ignores_failures, POLICY),
        (_lacks_a_rule, POLICY),
        (_has_an_exception, POLICY),
        (_is_for_another_account, POLICY),
    ],
)
def test_a_modified_policy_is_reported(change: Callable[[Objects], object], names: tuple[str, str]) -> None:
    (difference,) = _found(change)
    assert difference.startswith(" ".join(names))


def test_mutating_policies_are_optional_on_older_servers() -> None:
    objects = [obj for obj in _shipped() if not obj["kind"].startswith("Mutating")]
    assert compare_policies(policy_digests(installed(ACCOUNT), stamps=False), objects).differences == ()
    assert compare_policies(policy_digests(installed(ACCOUNT), stamps=True), objects).differences != ()


def test_the_webhook_replaces_all_stamping_policies_or_none() -> None:
    webhook = {"kind": "MutatingWebhookConfiguration", "metadata": {"name": "lockflight-stamps"}}
    validating = [obj for obj in _shipped() if not obj["kind"].startswith("Mutating")]
    one = _one(_shipped(), ("MutatingAdmissionPolicy", "lockflight-stamp-four-eyes"))
    assert stamped_by_webhook([*validating, webhook])
    assert not stamped_by_webhook([*validating, webhook, one])
    assert not stamped_by_webhook(validating)


@given(st.recursive(st.none() | st.booleans() | st.text(max_size=4), lambda x: st.lists(x, max_size=3)))
def test_every_own_field_is_part_of_the_digest(value: Any) -> None:
    assert (spec_digest({"policyName": "a", "more": value}) == spec_digest({"policyName": "a"})) == (value is None)


def _files(account: str = ACCOUNT) -> StaticPolicies:
    return static_policies(policy_digests(installed(account), stamps=True))


def _without_api(static: StaticPolicies, *registered: dict[str, Any]) -> tuple[str, ...]:
    return compare_policies(policy_digests(installed(ACCOUNT), stamps=True), registered, static).differences


def test_policies_that_the_api_server_loaded_from_files_are_not_missing() -> None:
    assert _without_api(_files()) == ()
    assert _without_api(_files(), *_shipped()) == ()


def test_files_with_other_policies_are_reported_once_for_each_folder() -> None:
    validating, mutating = _without_api(_files("system:serviceaccount:evil:lockflight"))
    assert "ValidatingAdmissionPolicy lockflight-static.static.k8s.io shows that the API server loaded" in validating
    assert mutating.startswith("MutatingAdmissionPolicy lockflight-static.static.k8s.io ")


def test_a_folder_that_is_not_loaded_leaves_its_policies_missing() -> None:
    found = _without_api(StaticPolicies(_files().validating))
    assert found
    assert all(text.startswith("Mutating") and text.endswith(" is missing") for text in found)


def test_a_policy_that_imitates_a_file_invalidates_the_test() -> None:
    fake = {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "lockflight-static.static.k8s.io"}, "spec": {}}
    found = _without_api(_files(), fake)
    assert found[0] == "ValidatingAdmissionPolicy lockflight-static.static.k8s.io was created through the API"
    assert "ValidatingAdmissionPolicy lockflight-four-eyes is missing" in found


def _webhook(*groups: str) -> dict[str, Any]:
    rules = [{"apiGroups": list(groups), "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]
    webhooks = [{"name": "w", "rules": rules}]
    return {"kind": "MutatingWebhookConfiguration", "metadata": {"name": "injector"}, "webhooks": webhooks}


def _policy(group: str) -> dict[str, Any]:
    rules = [{"apiGroups": [group], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]
    spec = {"matchConstraints": {"resourceRules": rules}}
    return {"kind": "MutatingAdmissionPolicy", "metadata": {"name": "swap"}, "spec": spec}


@pytest.mark.parametrize(
    ("other", "listed"),
    [
        (_webhook(""), ("MutatingWebhookConfiguration injector",)),
        (_webhook("example.com", "*"), ("MutatingWebhookConfiguration injector",)),
        (_webhook("example.com"), ()),
        (_policy("apps"), ("MutatingAdmissionPolicy swap",)),
        (_policy("lockflight.dev"), ("MutatingAdmissionPolicy swap",)),
        (_policy("cert-manager.io"), ()),
    ],
)
def test_other_mutating_webhooks_are_listed(other: dict[str, Any], listed: tuple[str, ...]) -> None:
    found = compare_policies(policy_digests(installed(ACCOUNT), stamps=True), [*_shipped(), other])
    assert (found.differences, found.other_mutators) == ((), listed)


@pytest.mark.parametrize("tier", ["Local", "Integration", "SystemTest"])
def test_the_gate_does_not_apply_below_uat(tier: str) -> None:
    s = world(environment=environment("here", tier), admission=None)
    assert verdict("Admission", s).outcome == "NotApplicable"


@pytest.mark.parametrize(
    ("found", "outcome", "reason"),
    [
        (None, "Waiting", "SelfTestPending"),
        (AdmissionStatus(), "Passed", "Passed"),
        (AdmissionStatus(other_mutators=("MutatingAdmissionPolicy swap",)), "Passed", "Passed"),
        (AdmissionStatus(unknown=("no answer",)), "Waiting", "CannotEvaluate"),
        (AdmissionStatus(problems=("a is missing",)), "Waiting", "PoliciesNotEnforced"),
        (AdmissionStatus(problems=("a is missing",), unknown=("no answer",)), "Waiting", "PoliciesNotEnforced"),
    ],
)
def test_the_gate_needs_unmodified_and_enforced_policies(
    found: AdmissionStatus | None, outcome: str, reason: str
) -> None:
    said = verdict("Admission", world(admission=found))
    assert (said.outcome, said.reason) == (outcome, reason)


def test_the_message_mentions_other_mutating_webhooks() -> None:
    found = AdmissionStatus(other_mutators=("MutatingAdmissionPolicy swap",))
    assert "MutatingAdmissionPolicy swap" in verdict("Admission", world(admission=found)).message
