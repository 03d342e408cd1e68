"""Drift detection by field: changes are found, defaults of the API server are ignored."""

import copy
from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.repair import spared_values
from lockflight.policy.plans.writers import Writers
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import is_temporary
from lockflight.policy.targets.drift.manifest_comparison import (
    as_helm_applies,
    confirmed_drift,
    describe_differences,
    drift_of,
    drift_status,
    possible_drift,
)

NONE = IgnoredFields(())
CONTAINER = {
    "name": "app",
    "image": "registry.example/app:1",
    "ports": [{"containerPort": 8080}],
    "env": [{"name": "LEVEL", "value": "info"}],
    "resources": {"requests": {"cpu": "500m", "memory": "1Gi"}},
}
DEPLOYMENT: dict[str, Any] = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "payments", "labels": {"app": "payments"}},
    "spec": {"replicas": 3, "paused": False, "template": {"spec": {"containers": [CONTAINER]}}},
}
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}, "stringData": {"token": "hunter2"}}
CONFIG = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"level": "info"}}


def live(obj: Mapping[str, Any]) -> dict[str, Any]:
    """The object as stored by the API server, with defaults."""
    made: dict[str, Any] = copy.deepcopy(dict(obj))
    made["metadata"] |= {"uid": "u", "resourceVersion": "7", "generation": 2, "namespace": "here"}
    made["metadata"]["annotations"] = {"meta.helm.sh/release-name": "payments-api"}
    made["metadata"].setdefault("labels", {})["app.kubernetes.io/managed-by"] = "Helm"
    if made["kind"] == "Deployment":
        made["status"] = {"replicas": 3}
        made["spec"] |= {"progressDeadlineSeconds": 600, "strategy": {"type": "RollingUpdate"}}
        pod = made["spec"]["template"]["spec"]
        pod |= {"restartPolicy": "Always", "dnsPolicy": "ClusterFirst", "securityContext": {}}
        for container in pod["containers"]:
            container |= {"imagePullPolicy": "Always", "terminationMessagePath": "/dev/termination-log"}
            for port in container.get("ports", []):
                port["protocol"] = "TCP"
    if made["kind"] == "Secret":
        made.pop("stringData")
        made |= {"data": {"token": "aHVudGVyMg=="}, "type": "Opaque"}
    return made


def changed(obj: Mapping[str, Any], *path: str | int, to: Any) -> dict[str, Any]:
    made = live(obj)
    place: Any = made
    for step in path[:-1]:
        place = place[step]
    place[path[-1]] = to
    return made


APP = ("spec", "template", "spec", "containers", 0)


@pytest.mark.parametrize("obj", [DEPLOYMENT, SECRET, CONFIG])
def test_defaults_of_the_server_are_no_drift(obj: Mapping[str, Any]) -> None:
    assert possible_drift(obj, live(obj), NONE) == ()


@pytest.mark.parametrize(
    ("path", "to"),
    [
        (("spec", "paused"), None),
        ((*APP, "resources", "requests", "cpu"), "0.5"),
        ((*APP, "resources", "requests", "memory"), "1024Mi"),
    ],
)
def test_equivalent_values_are_no_drift(path: tuple[str | int, ...], to: Any) -> None:
    there = changed(DEPLOYMENT, *path, to=to)
    again = changed(DEPLOYMENT, *path, to=to)
    assert confirmed_drift(DEPLOYMENT, again, there, NONE, additions=WORKLOAD_IDENTITY) == ()


@pytest.mark.parametrize(
    ("path", "to", "said"),
    [
        (("spec", "replicas"), 5, "/spec/replicas is 5, promoted was 3"),
        (("spec", "paused"), True, "/spec/paused is true, promoted was false"),
        ((*APP, "image"), "evil", "containers/0/image is evil, promoted was registry.example/app:1"),
        ((*APP, "env", 0, "value"), "hunter2", "containers/0/env/0/value was changed"),
        ((*APP, "command"), ["sh"], "containers/0/command was added"),
        (("spec", "template", "spec", "hostNetwork"), True, "/spec/template/spec/hostNetwork was added"),
        (("metadata", "labels"), {"app": "other"}, "/metadata/labels/app was changed"),
        ((*APP, "env"), [], "containers/0/env/0 is missing"),
    ],
)
def test_drift_names_the_changed_field(path: tuple[str | int, ...], to: Any, said: str) -> None:
    there = changed(DEPLOYMENT, *path, to=to)
    for found in (
        possible_drift(DEPLOYMENT, there, NONE),
        confirmed_drift(DEPLOYMENT, live(DEPLOYMENT), there, NONE, additions=WORKLOAD_IDENTITY),
    ):
        assert [str(f).endswith(said) for f in found] == [True]
        assert "hunter2" not in describe_differences(found)


def test_an_added_container_is_drift() -> None:
    there = live(DEPLOYMENT)
    there["spec"]["template"]["spec"]["containers"].append({"name": "spy", "image": "evil"})
    (found,) = confirmed_drift(DEPLOYMENT, there, there, NONE, additions=WORKLOAD_IDENTITY)
    assert (found.path, found.what) == ("/spec/template/spec/containers/1", "was added, with image evil")


def test_an_added_privilege_is_drift() -> None:
    wanted = copy.deepcopy(DEPLOYMENT)
    wanted["spec"]["template"]["spec"]["containers"][0]["securityContext"] = {"runAsNonRoot": True}
    there = changed(wanted, *APP, "securityContext", "privileged", to=True)
    (found,) = confirmed_drift(wanted, there, there, NONE, additions=WORKLOAD_IDENTITY)
    assert str(found).endswith("/containers/0/securityContext/privileged was added")


@pytest.mark.parametrize(("key", "to"), [("token", "b3RoZXI="), ("more", "bW9yZQ==")])
def test_drift_in_a_secret_only_shows_the_key(key: str, to: str) -> None:
    there = changed(SECRET, "data", key, to=to)
    (found,) = possible_drift(SECRET, there, NONE)
    assert (found.path, found.value) == (f"/data/{key}", "")
    assert found.what in ("was changed", "was added")


def test_a_key_that_was_added_to_a_configuration_is_drift() -> None:
    (found,) = possible_drift(CONFIG, changed(CONFIG, "data", "more", to="x"), NONE)
    assert str(found) == "ConfigMap settings /data/more was added"


def test_ignored_fields_are_no_drift() -> None:
    there = changed(DEPLOYMENT, "spec", "replicas", to=5)
    assert possible_drift(DEPLOYMENT, there, IgnoredFields(["/spec/replicas"])) == ()


def test_drift_names_the_field_manager_if_known() -> None:
    there = changed(DEPLOYMENT, *APP, "image", to="evil")
    owned = {"f:spec": {"f:template": {"f:spec": {"f:containers": {'k:{"name":"app"}': {".": {}, "f:image": {}}}}}}}
    there["metadata"]["managedFields"] = [
        {"manager": "helm", "time": "2026-12-02T00:00:00Z", "fieldsV1": owned},
        {"manager": "kubectl-edit", "time": "2026-12-01T00:00:00Z", "fieldsV1": owned},
        {"manager": "kubectl-scale", "time": "2026-12-03T00:00:00Z", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
    ]
    (found,) = possible_drift(DEPLOYMENT, there, NONE)
    assert found.manager == "kubectl-edit"


def test_service_account_tokens_are_no_drift() -> None:
    token = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "token", "annotations": {"kubernetes.io/service-account.name": "app"}},
        "type": "kubernetes.io/service-account-token",
    }
    assert possible_drift(token, {**token, "data": {"token": "eA=="}}, NONE) == ()


@pytest.mark.parametrize(
    ("obj", "gone"),
    [
        ({"kind": "Job", "spec": {"ttlSecondsAfterFinished": 0}}, True),
        ({"kind": "Job", "spec": {}}, False),
        ({"kind": "Job", "metadata": {"annotations": {"helm.sh/hook": "post-install"}}}, True),
        (DEPLOYMENT, False),
    ],
)
def test_objects_that_delete_themselves_are_not_missing(obj: dict[str, Any], *, gone: bool) -> None:
    assert is_temporary(obj) == gone


@given(st.integers(0, 99), st.integers(0, 99))
def test_the_digest_covers_the_live_values(first: int, second: int) -> None:
    digests = [
        drift_of(
            possible_drift(DEPLOYMENT, changed(DEPLOYMENT, "spec", "replicas", to=n), NONE),
            "here",
            "a:1",
            unfinished=(),
            stored=None,
        ).digest
        for n in (first, second)
    ]
    assert (digests[0] == digests[1]) == (first == second)
    assert (digests[0] == "") == (first == 3)


def test_the_status_has_the_first_differences_and_a_digest_of_all() -> None:
    there = live(DEPLOYMENT)
    there["metadata"]["labels"] = {}
    wanted = {**DEPLOYMENT, "metadata": {"name": "payments", "labels": {f"l{n:02}": "x" for n in range(20)}}}
    found = drift_of(possible_drift(wanted, there, NONE), "here", "a:1", unfinished=(), stored=None)
    (row,) = drift_status(found.differences)
    assert (len(row.fields), found.count) == (8, 20)


def test_an_explicit_default_that_the_server_drops_is_no_drift() -> None:
    spec = {"publishNotReadyAddresses": False, "ports": [{"port": 80}]}
    wanted = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    there = live({**wanted, "spec": {"ports": [{"port": 80, "protocol": "TCP"}]}})
    assert possible_drift(wanted, there, NONE)
    applied = as_helm_applies(wanted, "payments-api", "here")
    assert applied["metadata"]["annotations"]["meta.helm.sh/release-name"] == "payments-api"
    assert confirmed_drift(wanted, there, there, NONE, additions=WORKLOAD_IDENTITY) == ()
    # A dry run without what Helm adds would take the annotations away.
    bare = {**there, "metadata": {"name": "web"}}
    assert confirmed_drift(wanted, bare, there, NONE, additions=WORKLOAD_IDENTITY) == ()


def test_replicas_that_an_autoscaler_set_are_no_drift() -> None:
    there = changed(DEPLOYMENT, "spec", "replicas", to=7)
    assert [str(found) for found in possible_drift(DEPLOYMENT, there, NONE)] == [
        "Deployment payments /spec/replicas is 7, promoted was 3"
    ]
    fields = {"f:spec": {"f:replicas": {}}}
    scaled = {"manager": "kube-controller-manager", "subresource": "scale", "operation": "Update", "fieldsV1": fields}
    there["metadata"]["managedFields"] = [scaled]
    assert possible_drift(DEPLOYMENT, there, NONE) == ()


def test_an_empty_name_that_the_server_drops_is_no_drift() -> None:
    ports = [{"port": 80, "name": "", "protocol": "TCP"}]
    wanted = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"ports": ports}}
    there = live({**wanted, "spec": {"ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}]}})
    assert possible_drift(wanted, there, NONE) == ()


def test_a_repair_spares_ignored_fields_but_never_an_image() -> None:
    def workload(*containers: dict[str, Any]) -> dict[str, Any]:
        spec = {"template": {"spec": {"containers": list(containers)}}}
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}

    promoted = {"name": "web", "image": "web:1", "resources": {"limits": {"cpu": "1"}}}
    resized = {**promoted, "resources": {"limits": {"cpu": "2"}}}
    live = workload({"name": "proxy", "image": "proxy:1"}, {**resized, "image": "web:2"})
    ignored = IgnoredFields(["/spec/template/spec/containers"])
    (spared,) = spared_values(workload(promoted), live, ignored, Writers())
    assert (spared.path, spared.value) == (("spec", "template", "spec", "containers"), [resized])
