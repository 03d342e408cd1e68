"""Fields in ``drift.ignore`` when live objects and pods are compared with their manifests."""

import copy
from typing import Any

import pytest

from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import compare_with_manifests, possible_drift

TEMPLATE = "/spec/template/spec"
NEVER = "(drift.ignore never covers images, commands, and privileges)"
IDENTITY = {"volumes": [{"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}]}
IN_CONTAINER = {"env": [{"name": "ROLE", "value": "reader"}], "volumeMounts": [{"name": "token", "mountPath": "/t"}]}
IDENTITY_FIELDS = ("/volumes", "/containers/*/env", "/containers/*/volumeMounts")


def spec(container: dict[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    return {"containers": [{"name": "web", "image": "web:1", **(container or {})}], **fields}


def deployment(pod_spec: dict[str, Any]) -> dict[str, Any]:
    meta = {"name": "web"}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": {"template": {"spec": pod_spec}}}


def in_pod(pod_spec: dict[str, Any], *pointers: str, sidecars: tuple[str, ...] = ()) -> list[str]:
    owner = {"kind": "ReplicaSet", "name": "web-1", "controller": True}
    meta = {"name": "web-1-a", "labels": {"pod-template-hash": "1"}, "ownerReferences": [owner]}
    rendered, pod = deployment(spec()), {"metadata": meta, "spec": pod_spec}
    found = compare_with_manifests(
        [rendered], {ref_of(rendered): rendered}, [pod], sidecars, IgnoredFields(pointers), additions=WORKLOAD_IDENTITY
    )
    return [difference.readable for difference in found]


def in_object(rendered: dict[str, Any], live: dict[str, Any], *pointers: str) -> list[str]:
    found = compare_with_manifests(
        [rendered], {ref_of(rendered): live}, [], (), IgnoredFields(pointers), additions=WORKLOAD_IDENTITY
    )
    return [difference.readable for difference in found]


@pytest.mark.parametrize("prefix", ["/spec", TEMPLATE])
def test_a_field_of_a_pod_is_ignored_by_its_path_in_the_pod_or_in_the_template(prefix: str) -> None:
    injected = spec(IN_CONTAINER, **IDENTITY)
    assert len(in_pod(injected)) == 3
    assert in_pod(injected, *(prefix + field for field in IDENTITY_FIELDS)) == []
    assert in_pod(injected, *(prefix + field for field in IDENTITY_FIELDS[1:])) == [
        "Pod web-1-a of Deployment web: spec.volumes was added"
    ]


def test_fields_of_workloads_and_keys_of_config_maps_are_ignored() -> None:
    pointers = [TEMPLATE + field for field in IDENTITY_FIELDS]
    assert in_object(deployment(spec()), deployment(spec(IN_CONTAINER, **IDENTITY)), *pointers) == []

    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "trust"}}
    filled = {**config, "data": {"ca.crt": "certificate", "image": "logo", "other": "x"}}
    assert in_object(config, filled, "/data/ca.crt", "/data/image") == ["ConfigMap trust: data.other was added"]


def test_an_added_map_is_ignored_if_all_of_its_fields_are() -> None:
    pointer = f"{TEMPLATE}/securityContext/fsGroup"
    live = deployment(spec(securityContext={"fsGroup": 1000}))
    assert in_object(deployment(spec()), live, pointer) == []
    assert possible_drift(deployment(spec()), live, IgnoredFields([pointer])) == ()

    more = deployment(spec(securityContext={"fsGroup": 1000, "runAsUser": 1000}))
    assert in_object(deployment(spec()), more, pointer) == [
        "Deployment web: spec.template.spec.securityContext was added"
    ]


def test_a_container_keeps_its_index_behind_an_injected_sidecar() -> None:
    pod_spec = spec({"env": IN_CONTAINER["env"]})
    pod_spec["containers"].insert(0, {"name": "proxy", "image": "proxy:1"})
    assert in_pod(pod_spec, f"{TEMPLATE}/containers/0/env", sidecars=("proxy:1",)) == []


def test_a_security_context_that_only_restricts_is_ignored() -> None:
    restricted = {"runAsUser": 100, "runAsNonRoot": True, "allowPrivilegeEscalation": False}
    pod_spec = spec(
        {"securityContext": {**restricted, "capabilities": {"drop": ["ALL"]}}},
        securityContext={"seLinuxOptions": {"level": "s0:c1"}, "seccompProfile": {"type": "RuntimeDefault"}},
    )
    assert in_pod(pod_spec, "/spec/securityContext", "/spec/containers/*/securityContext") == []


@pytest.mark.parametrize(
    "pod_spec",
    [
        spec({"image": "other:1"}),
        spec({"command": ["sh"]}),
        spec({"args": ["--unsafe"]}),
        spec({"lifecycle": {"postStart": {"exec": {"command": ["sh"]}}}}),
        spec({"securityContext": {"privileged": True}}),
        spec({"securityContext": {"runAsUser": 0}}),
        spec({"securityContext": {"capabilities": {"add": ["SYS_ADMIN"], "drop": ["KILL"]}}}),
        spec(securityContext={"seccompProfile": {"type": "Unconfined"}}),
        spec(hostNetwork=True),
        spec(serviceAccountName="admin"),
        spec(volumes=[{"name": "node", "hostPath": {"path": "/"}}]),
        spec(volumes=[{"name": "code", "image": {"reference": "other:1"}}]),
        spec(initContainers=[{"name": "other", "image": "other:1"}]),
    ],
)
def test_images_commands_and_privileges_are_never_ignored(pod_spec: dict[str, Any]) -> None:
    (found,) = in_pod(pod_spec, TEMPLATE)
    assert found.endswith((NEVER, "which entry.images.local lacks"))
    assert len(in_object(deployment(spec()), deployment(pod_spec), TEMPLATE)) == 1


def test_a_removed_restriction_and_a_wider_role_are_never_ignored() -> None:
    restricted = deployment(spec({"securityContext": {"readOnlyRootFilesystem": True}}))
    assert in_object(restricted, deployment(spec()), TEMPLATE)[0].endswith(NEVER)

    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "web"}, "rules": rules}
    wider: dict[str, Any] = copy.deepcopy(role)
    wider["rules"][0]["verbs"].append("delete")
    assert in_object(role, wider, "/rules/0/verbs")[0].endswith(NEVER)
