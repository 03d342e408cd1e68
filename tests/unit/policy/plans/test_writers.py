"""Keys that others write into a release's Secrets and ConfigMaps: which of them stay, and which are drift."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.profiles import PodAdditions
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.writers import Writers, keys_of_others, removed_fields
from lockflight.policy.targets.drift.field_managers import changed_by_others
from lockflight.policy.targets.drift.manifest_comparison import possible_drift

Object = dict[str, Any]
MARK, KEYS = "lockflight.dev/break-glass", "lockflight.dev/break-glass-keys"
APPLICATION, PERSON = "serviceaccount:shop:web update secrets", "group:sre create,update secrets"
GUARDED = Writers(is_guarded=True, lines=(APPLICATION,))
GRANT = {"apiGroups": [""], "resources": ["secrets"], "verbs": ["patch"], "resourceNames": ["session"]}
ALLOWED, UNPROVEN, FOREIGN = (False, False), (True, False), (True, True)
"""Whether it is drift, and whether a deployment removes it."""


def secret(**fields: Any) -> Object:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "session"}, "data": {"a": "Yg=="}, **fields}


def written(manager: str = "web", annotations: Object | None = None) -> Object:
    entry = {"manager": manager, "operation": "Update", "fieldsV1": {"f:data": {"f:key": {}}}}
    metadata = {"name": "session", "annotations": annotations or {}, "managedFields": [entry]}
    return secret(metadata=metadata, data={"a": "Yg==", "key": "eA=="})


def outcome(writers: Writers, desired: Object, live: Object, *ignore: str) -> tuple[bool, bool]:
    ignored = IgnoredFields(ignore)
    drift = possible_drift(writers.with_allowed(desired, live), live, ignored)
    return bool(drift), bool(removed_fields(desired, live, ignored, PodAdditions(), writers))


def of_profile(limits: str) -> Writers:
    return Writers(is_guarded=True, profile_lines=(f"user:injector update secrets {limits}",))


CASES = {
    "the guard names only the application": (GUARDED, ALLOWED),
    "it names a person, too": (replace(GUARDED, lines=(APPLICATION, PERSON)), UNPROVEN),
    "a person who may only delete": (replace(GUARDED, lines=(APPLICATION, "user:jo delete secrets")), ALLOWED),
    "it names only a person": (replace(GUARDED, lines=(PERSON,)), FOREIGN),
    "it names another resource": (replace(GUARDED, lines=("serviceaccount:shop:web update configmaps",)), FOREIGN),
    "the line is gone": (Writers(is_guarded=True, rules=(GRANT,)), UNPROVEN),
    "the guard only reports": (replace(GUARDED, is_guarded=False), UNPROVEN),
    "a profile for this object": (of_profile("names=sess* only=data"), ALLOWED),
    "a profile for other objects": (of_profile("names=other"), FOREIGN),
    "a profile for its own objects": (of_profile("own"), FOREIGN),
    "a profile for other fields": (of_profile("only=annotation:*"), FOREIGN),
    "integration": (Writers(is_controlled=False, checks_drift=False), ALLOWED),
    "integration with drift checks": (Writers(is_controlled=False), FOREIGN),
    "the same, with a role for it": (Writers(is_controlled=False, rules=(GRANT,)), ALLOWED),
    "the same, for another": (Writers(is_controlled=False, rules=(GRANT | {"resourceNames": ["other"]},)), FOREIGN),
}


@pytest.mark.parametrize("case", CASES)
def test_the_guard_decides_and_not_the_name_of_the_field_manager(case: str) -> None:
    writers, expected = CASES[case]
    assert {outcome(writers, secret(), written(manager)) for manager in ("web", "kubectl-patch")} == {expected}


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({MARK: "gus", KEYS: "key"}, FOREIGN),
        ({KEYS: "key,other"}, FOREIGN),
        ({MARK: "gus", KEYS: "other"}, ALLOWED),
        ({MARK: "gus", KEYS: ""}, ALLOWED),
        ({MARK: "gus"}, FOREIGN),
    ],
)
def test_a_key_written_with_emergency_access_is_drift(annotations: Object, expected: tuple[bool, bool]) -> None:
    assert outcome(GUARDED, secret(), written("web", annotations)) == expected


@pytest.mark.parametrize(
    "fields", [{"data": {"a": "Yg==", "key": ""}}, {"data": {"a": "Yg==", "key": None}}, {"stringData": {"key": ""}}]
)
def test_a_key_that_is_declared_empty_may_be_filled(fields: Object) -> None:
    assert outcome(GUARDED, secret(**fields), written()) == ALLOWED
    assert outcome(Writers(is_controlled=False), secret(**fields), written()) == ALLOWED
    assert outcome(GUARDED, secret(**fields), written("web", {KEYS: "key"})) == FOREIGN


def test_a_value_of_the_chart_may_not_be_changed() -> None:
    assert outcome(GUARDED, secret(data={"a": "Yg==", "key": "eQ=="}), written())[0]


def test_an_ignored_key_stays() -> None:
    assert outcome(Writers(), secret(), written("web", {KEYS: "key"}), "/data/key") == ALLOWED


def test_what_the_deployer_owns_belongs_to_nobody_else() -> None:
    assert (keys_of_others(written()), keys_of_others(written("helm"))) == ((("data", "key"),), ())
    assert outcome(GUARDED, secret(), written("helm")) == FOREIGN


@pytest.mark.parametrize(("declared", "is_drift"), [("", False), ("Cg==", False), ("b3du", True)])
def test_a_ca_bundle_may_replace_a_placeholder(declared: str, *, is_drift: bool) -> None:
    def configuration(bundle: str) -> Object:
        webhooks = [{"name": "check.example.com", "clientConfig": {"caBundle": bundle}}]
        return {"kind": "ValidatingWebhookConfiguration", "metadata": {"name": "check"}, "webhooks": webhooks}

    assert outcome(GUARDED, configuration(declared), configuration("Y2E=")) == (is_drift, False)


def test_a_generated_key_that_was_left_behind_is_no_drift_until_somebody_writes_it() -> None:
    listed = {"lockflight.dev/generated": "key"}
    assert outcome(Writers(), secret(), written("helm", listed)) == ALLOWED
    assert outcome(Writers(), secret(), written("kubectl-edit", listed)) == FOREIGN
    for annotations in ({}, {**listed, KEYS: "key"}):
        assert outcome(Writers(), secret(), written("helm", annotations))[0]


@pytest.mark.parametrize(("manager", "found"), [("kubectl-set", True), ("helm", False), ("flagger", False)])
def test_fields_of_a_pod_that_others_have_changed_are_found(manager: str, found: bool) -> None:
    def workload(*variables: Object) -> Object:
        return {"spec": {"replicas": 2, "template": {"spec": {"containers": [{"name": "app", "env": [*variables]}]}}}}

    variables = {f'k:{{"name":"{name}"}}': {"f:value": {}} for name in ("NEW", "OLD")}
    template = {"f:spec": {"f:containers": {'k:{"name":"app"}': {"f:env": variables}}}}
    entry = {"manager": manager, "fieldsV1": {"f:spec": {"f:replicas": {}, "f:template": template}}}
    live = workload({"name": "NEW", "value": "c"}, {"name": "OLD", "value": "b"})
    changed = changed_by_others(
        workload({"name": "OLD", "value": "a"}), {**live, "metadata": {"managedFields": [entry]}}
    )
    assert list(changed) == [("spec", "template", "spec", "containers", 0, "env", 1, "value")] * found
