"""Which objects get a dry run for immutable fields, and how they are deleted."""

from typing import Any

import pytest

from lockflight.api.replacing import ReplacementPolicy
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.immutable import (
    Candidate,
    candidates,
    describe_obstacle,
    expected_objects,
    immutable_change,
)
from lockflight.policy.plans.replacing import orphans_dependents, pods_in_the_way

Object = dict[str, Any]
_VERSIONS = {"Deployment": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1", "Widget": "example.com/v1"}


def _object(kind: str, **fields: Any) -> Object:
    return {"apiVersion": _VERSIONS.get(kind, "v1"), "kind": kind, "metadata": {"name": "db"}, **fields}


def _fields(running: Object, planned: Object, again: Object | None = None, *, checksums: bool = True) -> list[str]:
    expected = expected_objects(
        [planned], ApprovedObjects([planned], [again or planned]), [running], "shop", checksums=checksums
    )
    return [field for candidate in candidates(expected, [[running]], "shop") for field in candidate.fields]


@pytest.mark.parametrize(
    ("kind", "before", "after", "fields"),
    [
        ("Deployment", {"spec": {"replicas": 1}}, {"spec": {"strategy": {"type": "Recreate"}}}, []),
        ("Deployment", {"spec": {"selector": {"a": 1}}}, {"spec": {"selector": {"a": 2}}}, ["spec.selector"]),
        ("ConfigMap", {"data": {"a": "1"}}, {"data": {"a": "2"}, "immutable": True}, []),
        ("ConfigMap", {"data": {"a": "1"}, "immutable": True}, {"data": {"a": "2"}, "immutable": True}, ["data"]),
        ("Secret", {"type": "Opaque"}, {"type": "kubernetes.io/tls"}, ["type"]),
        ("Widget", {"spec": {"a": 1, "b": 1}}, {"spec": {"a": 2, "b": 1, "c": None}}, ["spec.a"]),
        ("Widget", {"spec": {}}, {"spec": None, "metadata": {"name": "db", "labels": {"version": "2"}}}, []),
        ("PersistentVolumeClaim", {"spec": {"volumeName": "looked-up"}}, {"spec": {}}, []),
        ("Job", {"spec": {"a": 1}}, {"metadata": {"name": "db", "annotations": {"helm.sh/hook": "pre-upgrade"}}}, []),
    ],
)
def test_only_fields_that_can_be_immutable_count(kind: str, before: Object, after: Object, fields: list[str]) -> None:
    assert _fields(_object(kind, **before), _object(kind, **after)) == fields


def test_objects_of_one_name_in_different_namespaces_are_not_compared() -> None:
    running = _object("Widget", spec={"a": 1})
    here, there = (
        _object("Widget", spec={"a": 2}, metadata={"name": "db", "namespace": name}) for name in ("shop", "kube-system")
    )
    assert (_fields(running, here), _fields(running, there)) == (["spec.a"], [])


def test_a_random_value_is_expected_to_be_kept() -> None:
    running, planned, again = (_object("Secret", immutable=True, data={"password": text}) for text in "abc")
    assert _fields(running, planned, again) == []
    assert _fields(running, planned) == ["data"]


def test_a_rendering_with_secret_values_keeps_what_is_random_in_the_plan() -> None:
    running, real, planned, again = (
        _object("Secret", data={"password": password, "token": token})
        for password, token in (("a", "old"), ("b", "new"), ("c", "stand-in"), ("d", "stand-in"))
    )
    (expected,) = expected_objects([real], ApprovedObjects([planned], [again]), [running], "shop")
    assert expected["data"] == {"password": "a", "token": "new"}


def test_a_checksum_of_stand_ins_is_no_change() -> None:
    running, planned = (_object("Job", spec={"template": {"annotations": {"checksum/secret": t}}}) for t in "ab")
    assert _fields(running, planned, checksums=False) == []
    assert _fields(running, planned) == ["spec.template"]


def test_a_claim_is_never_replaced() -> None:
    claim = Candidate(_object("PersistentVolumeClaim"), ("spec.storageClassName",))
    change = immutable_change(claim, ["spec"], {"PersistentVolumeClaim/db"}, is_data=True)
    assert (change.replacement, change.fields) == (ReplacementPolicy.NEVER, ("spec.storageClassName",))
    obstacle = describe_obstacle([change]) or ""
    assert "never replaced" in obstacle
    assert "--replace" not in obstacle


@pytest.mark.parametrize(
    ("kind", "selector", "orphans"),
    [
        ("Deployment", {"matchLabels": {"app": "db"}}, True),
        ("Deployment", {"matchLabels": {"app": "other"}}, False),
        ("Deployment", {"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["web"]}]}, True),
        ("Deployment", {"matchExpressions": [{"key": "tier", "operator": "Exists"}]}, False),
        ("StatefulSet", {"matchLabels": {"app": "other"}}, True),
        ("Widget", {}, True),
        ("Job", {}, False),
    ],
)
def test_dependents_stay_if_they_hold_data_or_can_be_adopted(kind: str, selector: Object, *, orphans: bool) -> None:
    live = _object(kind, spec={"template": {"metadata": {"labels": {"app": "db"}}}})
    assert orphans_dependents(live, _object(kind, spec={"selector": selector})) is orphans


@pytest.mark.parametrize(
    ("spec", "metadata", "deleted"),
    [
        ({}, {}, False),
        ({"selector": {"matchLabels": {"app": "other"}}}, {}, True),
        ({"serviceName": "other"}, {}, True),
        ({"volumeClaimTemplates": [{"metadata": {"name": "logs"}}]}, {}, True),
        ({"serviceName": "other"}, {"name": "db-cache-0"}, False),
        ({"serviceName": "other"}, {"ownerReferences": [{"controller": True}]}, False),
    ],
)
def test_only_orphans_that_cannot_be_adopted_are_deleted(spec: Object, metadata: Object, *, deleted: bool) -> None:
    pod = {
        "metadata": {"name": "db-0", "labels": {"app": "db", "statefulset.kubernetes.io/pod-name": "db-0"}} | metadata,
        "spec": {"subdomain": "db", "volumes": [{"persistentVolumeClaim": {"claimName": "data-db-0"}}]},
    }
    fitting = {
        "selector": {"matchLabels": {"app": "db"}},
        "serviceName": "db",
        "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
    }
    assert pods_in_the_way(_object("StatefulSet", spec=fitting | spec), [pod]) == ([pod] if deleted else [])
