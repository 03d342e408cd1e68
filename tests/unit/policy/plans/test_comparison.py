"""What counts as changed between rendering and cluster, and what does not."""

import copy
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import pod_specs
from lockflight.policy.targets.drift.manifest_comparison import affects_pods, break_glass_writes, compare_with_manifests

IMAGE = "registry.example/app@sha256:" + "a" * 64
OTHER = "registry.example/evil:latest"
SIDECAR = "registry.example/proxy@sha256:" + "b" * 64
REF = Ref("apps/v1", "Deployment", "app")
RENDERED: dict[str, Any] = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "app"},
    "spec": {
        "replicas": 2,
        "template": {
            "metadata": {"labels": {"app": "app"}},
            "spec": {
                "serviceAccountName": "app",
                "securityContext": {"runAsNonRoot": True},
                "initContainers": [{"name": "migrate", "image": IMAGE, "command": ["migrate"]}],
                "containers": [
                    {
                        "name": "app",
                        "image": IMAGE,
                        "args": ["--serve"],
                        "env": [
                            {"name": "MODE", "value": "safe"},
                            {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                            {"name": "EMPTY", "value": ""},
                        ],
                        "envFrom": [{"configMapRef": {"name": "app"}}],
                        "securityContext": {"allowPrivilegeEscalation": False},
                        "volumeMounts": [{"name": "config", "mountPath": "/etc/app"}],
                    }
                ],
                "volumes": [
                    {"name": "config", "configMap": {"name": "app"}},
                    {"name": "tmp", "emptyDir": {"sizeLimit": "1024Mi"}},
                ],
            },
        },
    },
}


def _live() -> dict[str, Any]:
    """The object as stored by the API server, with defaults and normalized quantities."""
    live = copy.deepcopy(RENDERED)
    live["metadata"] |= {"uid": "1", "resourceVersion": "7", "labels": {"x": "y"}}
    pod = _spec(live)
    pod |= {"restartPolicy": "Always", "dnsPolicy": "ClusterFirst", "serviceAccount": "app", "schedulerName": "x"}
    for container in (*pod["containers"], *pod["initContainers"]):
        container |= {"imagePullPolicy": "IfNotPresent", "terminationMessagePath": "/dev/x", "resources": {}}
    pod["containers"][0]["env"][1]["valueFrom"]["fieldRef"]["apiVersion"] = "v1"
    del pod["containers"][0]["env"][2]["value"]
    pod["volumes"][0]["configMap"]["defaultMode"] = 420
    pod["volumes"][1]["emptyDir"]["sizeLimit"] = "1Gi"
    return live


def _spec(obj: dict[str, Any]) -> dict[str, Any]:
    spec: dict[str, Any] = obj["spec"]["template"]["spec"]
    return spec


def _app(obj: dict[str, Any]) -> dict[str, Any]:
    container: dict[str, Any] = _spec(obj)["containers"][0]
    return container


def _pod(**given: Any) -> dict[str, Any]:
    """A pod that the Deployment's ReplicaSet made, with the token that every pod gets."""
    spec = _spec(_live())
    token = {"name": "kube-api-access-x7z", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    spec["volumes"].append(token)
    for container in (*spec["containers"], *spec["initContainers"]):
        mounts = container.get("volumeMounts", [])
        container["volumeMounts"] = [*mounts, {"name": token["name"], "mountPath": "/var/run", "readOnly": True}]
    owner = {"kind": "ReplicaSet", "name": "app-5d4", "controller": True}
    metadata = {"name": "app-5d4-x", "labels": {"pod-template-hash": "5d4"}, "ownerReferences": [owner]}
    return {"metadata": metadata | given.pop("metadata", {}), "spec": spec, "status": {"phase": "Running"}, **given}


def _compare(change: Callable[[dict[str, Any]], object], local: tuple[str, ...] = ()) -> list[str]:
    live = _live()
    change(live)
    return [
        found.readable
        for found in compare_with_manifests([RENDERED], {REF: live}, [], local, additions=WORKLOAD_IDENTITY)
    ]


def test_defaults_of_the_api_server_are_no_difference() -> None:
    assert _compare(lambda _: None) == []


def test_the_token_in_a_pod_of_the_chart_is_no_difference_but_another_volume_is() -> None:
    wanted = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "test"}, "spec": _spec(RENDERED)}
    live, ref = {**wanted, "spec": _pod()["spec"]}, Ref("v1", "Pod", "test")
    assert compare_with_manifests([wanted], {ref: live}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()
    live["spec"]["volumes"].append({"name": "keys", "secret": {"secretName": "keys"}})
    found = compare_with_manifests([wanted], {ref: live}, [], injected=(), additions=WORKLOAD_IDENTITY)
    assert [difference.readable for difference in found] == ["Pod test: spec.volumes[keys] was added"]


def test_defaults_of_hooks_volumes_and_bindings_are_no_difference() -> None:
    wanted, live = copy.deepcopy(RENDERED), _live()
    _app(wanted)["lifecycle"] = {"preStop": {"httpGet": {"port": 80}}}
    _app(live)["lifecycle"] = {"preStop": {"httpGet": {"port": 80, "path": "/", "scheme": "HTTP"}}}
    disk = {"targetPortal": "10.0.0.1", "iqn": "iqn.2026-12.example:disk", "lun": 0}
    _spec(wanted)["volumes"].append({"name": "disk", "iscsi": disk})
    _spec(live)["volumes"].append({"name": "disk", "iscsi": {**disk, "iscsiInterface": "default"}})
    assert compare_with_manifests([wanted], {REF: live}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()

    subject, group = {"kind": "Group", "name": "team"}, {"apiGroup": "rbac.authorization.k8s.io"}
    role = {"kind": "Role", "name": "app"}
    binding = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "app"}}
    rendered = {**binding, "roleRef": role, "subjects": [subject]}
    filled_in = {**binding, "roleRef": role | group, "subjects": [subject | group]}
    assert (
        compare_with_manifests(
            [rendered],
            {Ref(binding["apiVersion"], "RoleBinding", "app"): filled_in},
            [],
            injected=(),
            additions=WORKLOAD_IDENTITY,
        )
        == ()
    )


def test_fields_written_by_controllers_are_ignored() -> None:
    assert _compare(lambda live: live["spec"].update(replicas=9)) == []


AT = "Deployment app: spec.template.spec."


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda o: _app(o).update(image=OTHER), f"{AT}containers[app].image is {OTHER}, promoted was {IMAGE}"),
        (lambda o: _app(o).update(command=["sh"]), f"{AT}containers[app].command was added"),
        (lambda o: _app(o).update(args=["--debug"]), f"{AT}containers[app].args[0] was changed"),
        (lambda o: _app(o).pop("args"), f"{AT}containers[app].args is missing"),
        (lambda o: _app(o)["env"][0].update(value="wild"), f"{AT}containers[app].env[MODE].value was changed"),
        (lambda o: _app(o)["env"].append({"name": "X", "value": "1"}), f"{AT}containers[app].env[X] was added"),
        (lambda o: _app(o)["env"].pop(0), f"{AT}containers[app].env[MODE] is missing"),
        (
            lambda o: _app(o)["envFrom"].append({"secretRef": {"name": "x"}}),
            f"{AT}containers[app].envFrom[1] was added",
        ),
        (lambda o: _app(o).pop("securityContext"), f"{AT}containers[app].securityContext is missing"),
        (
            lambda o: _app(o)["securityContext"].update(privileged=True),
            f"{AT}containers[app].securityContext.privileged was added",
        ),
        (
            lambda o: _app(o)["volumeMounts"].append({"name": "tmp", "mountPath": "/x"}),
            f"{AT}containers[app].volumeMounts[tmp] was added",
        ),
        (lambda o: _spec(o).update(serviceAccountName="root"), f"{AT}serviceAccountName was changed"),
        (lambda o: _spec(o).update(hostNetwork=True), f"{AT}hostNetwork was added"),
        (
            lambda o: _spec(o)["securityContext"].update(runAsNonRoot=False),
            f"{AT}securityContext.runAsNonRoot is false, promoted was true",
        ),
        (lambda o: _spec(o)["initContainers"][0].update(image=OTHER), None),
        (lambda o: _spec(o)["initContainers"].clear(), f"{AT}initContainers[migrate] is missing"),
        (
            lambda o: _spec(o)["containers"].append({"name": "spy", "image": OTHER}),
            f"{AT}containers[spy] was added, with image {OTHER}, which entry.images.local lacks",
        ),
        (
            lambda o: _spec(o)["volumes"][0]["configMap"].update(name="other"),
            f"{AT}volumes[config].configMap.name was changed",
        ),
        (lambda o: _spec(o)["volumes"].append({"name": "h", "hostPath": {"path": "/"}}), f"{AT}volumes[h] was added"),
        (lambda o: o["spec"].pop("template"), "Deployment app: spec.template.spec is missing"),
    ],
)
def test_a_difference_has_its_object_and_field(change: Callable[[dict[str, Any]], object], said: str | None) -> None:
    (found,) = _compare(change)
    assert said is None or found == said


def test_a_deleted_object_is_missing_unless_it_is_a_hook() -> None:
    assert [str(d) for d in compare_with_manifests([RENDERED], {}, [], injected=(), additions=WORKLOAD_IDENTITY)] == [
        "Deployment app is missing"
    ]
    hook = copy.deepcopy(RENDERED)
    hook["metadata"]["annotations"] = {"helm.sh/hook": "pre-upgrade"}
    assert compare_with_manifests([hook], {}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()


def _inject(live: dict[str, Any]) -> None:
    _spec(live)["containers"].append({"name": "proxy", "image": SIDECAR, "volumeMounts": [{"name": "certs"}]})
    _spec(live)["volumes"].append({"name": "certs", "emptyDir": {"medium": "Memory"}})


def test_an_allowed_sidecar_may_be_injected_with_its_volume() -> None:
    assert _compare(_inject, (SIDECAR,)) == []
    assert len(_compare(_inject)) == 2


def test_an_allowed_sidecar_does_not_permit_other_changes() -> None:
    def inject_and_mount(live: dict[str, Any]) -> None:
        _inject(live)
        _app(live)["volumeMounts"].append({"name": "certs", "mountPath": "/x"})

    assert _compare(inject_and_mount, (SIDECAR,)) == [f"{AT}containers[app].volumeMounts[certs] was added"]


def test_pods_are_compared_with_the_template_they_come_from() -> None:
    assert compare_with_manifests([RENDERED], {REF: _live()}, [_pod()], injected=(), additions=WORKLOAD_IDENTITY) == ()
    swapped = _pod()
    swapped["spec"]["containers"][0]["image"] = OTHER
    (found,) = compare_with_manifests([RENDERED], {REF: _live()}, [swapped], injected=(), additions=WORKLOAD_IDENTITY)
    assert (
        found.readable
        == f"Pod app-5d4-x of Deployment app: spec.containers[app].image is {OTHER}, promoted was {IMAGE}"
    )


def test_a_debug_container_is_detected() -> None:
    pod = _pod()
    pod["spec"]["ephemeralContainers"] = [{"name": "debugger", "image": OTHER}]
    (found,) = compare_with_manifests([RENDERED], {REF: _live()}, [pod], injected=(), additions=WORKLOAD_IDENTITY)
    assert found.field == "spec.ephemeralContainers[debugger]"


@pytest.mark.parametrize(
    "pod",
    [
        _pod(metadata={"deletionTimestamp": "2026-12-01T00:00:00Z"}),
        _pod(status={"phase": "Succeeded"}),
        _pod(metadata={"ownerReferences": []}),
        _pod(metadata={"labels": {"pod-template-hash": "old"}}),
    ],
    ids=["ends", "is done", "is nobody's", "is another ReplicaSet's"],
)
def test_pods_of_other_workloads_are_ignored(pod: dict[str, Any]) -> None:
    pod["spec"]["containers"][0]["image"] = OTHER
    assert compare_with_manifests([RENDERED], {REF: _live()}, [pod], injected=(), additions=WORKLOAD_IDENTITY) == ()


@pytest.mark.parametrize(
    ("rendered", "live"),
    [
        ({"kind": "ConfigMap", "data": {"a": "1"}}, {"data": {"a": "2"}}),
        ({"kind": "Role", "rules": [{"verbs": ["get"]}]}, {"rules": [{"verbs": ["*"]}]}),
        ({"kind": "RoleBinding", "subjects": [{"kind": "ServiceAccount"}]}, {"subjects": [{"kind": "User"}]}),
    ],
)
def test_configuration_and_rights_are_compared_too(rendered: dict[str, Any], live: dict[str, Any]) -> None:
    obj = {"apiVersion": "v1", "metadata": {"name": "app"}, **rendered}
    ref = Ref("v1", obj["kind"], "app")
    assert compare_with_manifests([obj], {ref: obj}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()
    assert len(compare_with_manifests([obj], {ref: {**obj, **live}}, [], injected=(), additions=WORKLOAD_IDENTITY)) == 1


def test_values_in_a_configmap_have_no_defaults() -> None:
    obj = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"scheme": "HTTP"}}
    (found,) = compare_with_manifests(
        [obj], {Ref("v1", "ConfigMap", "app"): {**obj, "data": {}}}, [], injected=(), additions=WORKLOAD_IDENTITY
    )
    assert found.readable == "ConfigMap app: data.scheme is missing"


def test_a_finished_job_with_a_ttl_is_not_missing() -> None:
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "seed"}, "spec": {"template": {}}}
    assert len(compare_with_manifests([job], {}, [], injected=(), additions=WORKLOAD_IDENTITY)) == 1
    job["spec"] = {"template": {}, "ttlSecondsAfterFinished": 60}
    assert compare_with_manifests([job], {}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()


def test_services_are_not_compared() -> None:
    assert not affects_pods({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "app"}, "spec": {"ports": []}})


def test_pod_templates_in_custom_resources_are_compared() -> None:
    rollout = {**RENDERED, "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout"}
    assert affects_pods(rollout)
    assert [path for path, _ in pod_specs(rollout)] == [("spec", "template", "spec")]


def test_objects_written_with_emergency_access_name_their_writer() -> None:
    live = _live()
    live["metadata"]["annotations"] = {"lockflight.dev/break-glass": "eve"}
    assert [str(d) for d in break_glass_writes({REF: live})] == [
        "Deployment app was written by eve with emergency access"
    ]


@given(st.integers(1, 4096))
def test_quantities_are_compared_by_value(mebibytes: int) -> None:
    def sized(size: str) -> dict[str, Any]:
        obj = copy.deepcopy(RENDERED)
        _spec(obj)["volumes"][1]["emptyDir"]["sizeLimit"] = size
        return obj

    for other in (str(mebibytes * 1024 * 1024), f"{mebibytes * 1024}Ki"):
        assert (
            compare_with_manifests(
                [sized(f"{mebibytes}Mi")], {REF: sized(other)}, [], injected=(), additions=WORKLOAD_IDENTITY
            )
            == ()
        )
