"""Writing in guarded namespaces."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.state import CommandFailedError
from lockflight.policy.targets.access.guard import closed_sessions, guard_change_lines, with_closed_session

from .attacks_guard import (
    DELETE_POD,
    DRY,
    REASON,
    RESTART_IT,
    SCALE,
    UNTIL,
    WRITERS,
    annotate,
    close_glass,
    configmap,
    instant,
    let_glass_expire,
    open_glass,
    token_secret,
)
from .conftest import SHIPPED, apply, await_policies
from .world import MERGE_PATCH, ROOT, TARGET, RefusedError, World, attempts

WORK = "guard-work"
STAMP = "lockflight.dev/break-glass"
CHANGED = "lockflight.dev/guard-changed"
CONFIGMAPS = f"/api/v1/namespaces/{TARGET}/configmaps"
_POD = "{containers: [{name: a, image: registry.example/a}]}"
WORKLOADS = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: 2
  selector: {{matchLabels: {{app: web}}}}
  template: {{metadata: {{labels: {{app: web}}}}, spec: {_POD}}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{selector: {{app: web}}, ports: [{{port: 80}}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  serviceName: db
  selector: {{matchLabels: {{app: db}}}}
  template: {{metadata: {{labels: {{app: db}}}}, spec: {_POD}}}
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{name: agent}}
spec:
  selector: {{matchLabels: {{app: agent}}}}
  template: {{metadata: {{labels: {{app: agent}}}}, spec: {_POD}}}
---
apiVersion: batch/v1
kind: Job
metadata: {{name: once}}
spec:
  ttlSecondsAfterFinished: 0
  template: {{spec: {{restartPolicy: Never, containers: [{{name: a, image: registry.example/a}}]}}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{name: often}}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec: {{template: {{spec: {{restartPolicy: Never, containers: [{{name: a, image: registry.example/a}}]}}}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{name: web}}
spec: {{minReplicas: 3, maxReplicas: 4, scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: web}}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{name: web}}
spec: {{minAvailable: 1, selector: {{matchLabels: {{app: web}}}}}}
---
apiVersion: v1
kind: ResourceQuota
metadata: {{name: pods}}
spec: {{hard: {{pods: "20"}}}}
"""


IN_EMERGENCY = ("--as", "ines", "--as-group", "system:masters", "--as-group", "lockflight-break-glass")


@pytest.fixture(scope="module")
def work(cluster: ClusterLike, world: World) -> Iterator[str]:
    """A guarded namespace with one object of each kind, created by the deployer."""
    labels = {"lockflight.dev/stack": "admission", "lockflight.dev/tier": "Production"}
    apply(cluster, json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": WORK, "labels": labels}}))
    deployer = ("--as", f"lockflight:deployer:{WORK}", "--as-group", "system:masters", "-n", WORK)
    for _ in attempts("the service account and the root certificates are there"):
        if "kube-root-ca.crt" in cluster.kubectl("get", "configmaps", "-n", WORK, "-o", "name"):
            break
    cluster.kubectl(*deployer, "apply", "-f", "-", stdin=WORKLOADS)
    yield WORK
    with suppress(CommandFailedError):
        cluster.kubectl("label", "namespace", WORK, "lockflight.dev/tier-")
    cluster.kubectl("delete", "namespace", WORK, "--ignore-not-found", "--wait=false")


def got(world: World, path: str) -> dict[str, Any]:
    return world.send("admin", "GET", path)


def test_controllers_of_kubernetes_can_write(cluster: ClusterLike, world: World, work: str) -> None:
    apps, batch = f"/apis/apps/v1/namespaces/{work}", f"/apis/batch/v1/namespaces/{work}"
    for _ in attempts("replicas by Deployment and autoscaler, a DaemonSet, a Job that is tidied away"):
        web = got(world, f"{apps}/deployments/web")
        agent = got(world, f"{apps}/daemonsets/agent").get("status", {})
        jobs = {job["metadata"]["name"] for job in got(world, f"{batch}/jobs")["items"]}
        claims = got(world, f"/api/v1/namespaces/{work}/persistentvolumeclaims")["items"]
        slices = got(world, f"/apis/discovery.k8s.io/v1/namespaces/{work}/endpointslices")["items"]
        used = got(world, f"/api/v1/namespaces/{work}/resourcequotas/pods").get("status", {}).get("used", {})
        budget = got(world, f"/apis/policy/v1/namespaces/{work}/poddisruptionbudgets/web").get("status", {})
        if (
            web["spec"]["replicas"] == 3
            and web.get("status", {}).get("readyReplicas") == 3
            and agent.get("numberReady") == agent.get("desiredNumberScheduled") != 0
            and "once" not in jobs
            and claims
            and slices
            and used.get("pods", "0") != "0"
            and budget.get("currentHealthy") == 3
        ):
            break

    # So does a node that is drained, and the removal of what the Deployment owned.
    pods = got(world, f"/api/v1/namespaces/{work}/pods?labelSelector=app%3Dweb")["items"]
    name = pods[0]["metadata"]["name"]
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    world.send("ops", "POST", f"/api/v1/namespaces/{work}/pods/{name}/eviction", body)
    user = f"lockflight:deployer:{work}"
    cluster.kubectl(
        "--as", user, "--as-group", "system:masters", "-n", work, "delete", "deployment", "web", "--wait=false"
    )
    for _ in attempts("the evicted pod, and what the Deployment owned, are gone"):
        if not got(world, f"/api/v1/namespaces/{work}/pods?labelSelector=app%3Dweb")["items"]:
            break
    with pytest.raises(RefusedError, match="is guarded"):
        world.send("ops", "POST", f"/api/v1/namespaces/{work}/configmaps", configmap())
    # With emergency access, the namespace is still guarded while the namespace controller empties it.
    annotate(world.at(work), "incident", {UNTIL: instant(minutes=5), REASON: "INC-1"})
    cluster.kubectl(*IN_EMERGENCY, "delete", "namespace", work, "--timeout=170s", timeout=180)
    assert refused_by_guard(cluster, work) == ["ops create configmaps"]


def refused_by_guard(cluster: ClusterLike, namespace: str) -> list[str]:
    """The requests that the guard refused in a namespace, according to the audit log."""
    assert cluster.audit_log is not None
    lines = cluster.audit_log.read_text().splitlines()
    events = [json.loads(line) for line in lines if "ValidatingAdmissionPolicy 'lockflight-guard'" in line]
    return [
        f"{event['user']['username']} {event['verb']} {event['objectRef']['resource']}"
        for event in events
        if event["objectRef"].get("namespace") == namespace
    ]


@pytest.mark.parametrize("act", [SCALE, RESTART_IT, DELETE_POD], ids=["scale", "restart", "delete a pod"])
def test_additional_writers_have_only_the_listed_permissions(world: World, act: Any) -> None:
    pod = {"metadata": {"name": "mine"}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    user = f"lockflight:deployer:{TARGET}"
    world.send("admin", "POST", f"/api/v1/namespaces/{TARGET}/pods", pod, as_user=user, again=True)
    act(world, "sre")
    with pytest.raises(RefusedError, match=r"user:sre create configmaps"):
        world.send("sre", "POST", CONFIGMAPS + DRY, configmap())


def test_a_malformed_writers_annotation_grants_nothing(cluster: ClusterLike, world: World) -> None:
    """The annotation cannot be written while the policies exist. An older one grants nothing."""
    namespace = "guard-malformed"
    lines = "user:ops create configmaps\nuser:ops everything"
    space = {"name": namespace, "labels": {"lockflight.dev/tier": "Production"}, "annotations": {WRITERS: lines}}
    cluster.kubectl("delete", "validatingadmissionpolicybinding", "lockflight-namespaces")
    try:
        for _ in attempts("the namespace is taken"):
            with suppress(RefusedError):
                world.send("admin", "POST", "/api/v1/namespaces", {"metadata": space})
                break
    finally:
        apply(cluster, SHIPPED["namespaces.yaml"])
        await_policies(world)
    said = re.escape("this annotation currently has no effect, because this line is malformed: user:ops everything")
    with pytest.raises(RefusedError, match=said):
        world.send("ops", "POST", f"/api/v1/namespaces/{namespace}/configmaps{DRY}", configmap())


def test_the_platform_team_can_grant_permissions_to_the_deployer(world: World) -> None:
    role = {"metadata": {"name": "more"}, "rules": []}
    world.send("super", "POST", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{TARGET}/roles{DRY}", role)
    binding = {
        "metadata": {"name": "chart"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "name": "app", "namespace": TARGET}],
    }
    path = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{TARGET}/rolebindings{DRY}"
    world.send("admin", "POST", path, binding, as_user=f"lockflight:deployer:{TARGET}")


def test_the_access_user_can_manage_role_bindings(world: World) -> None:
    who, path = f"lockflight:access:{TARGET}", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{TARGET}/rolebindings"
    group = {"kind": "Group", "name": "developers", "apiGroup": "rbac.authorization.k8s.io"}
    binding = {
        "metadata": {"name": "lockflight-access-view"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "lockflight-access-view"},
        "subjects": [group],
    }
    world.send("admin", "POST", path, binding, as_user=who)
    world.send("admin", "PATCH", f"{path}/lockflight-access-view", {"subjects": [group]}, MERGE_PATCH, as_user=who)
    world.send("admin", "DELETE", f"{path}/lockflight-access-view", as_user=who)


def test_the_permission_bind_allows_reinstalling_the_operator(world: World) -> None:
    world.send("super", "POST", f"/api/v1/namespaces/{ROOT}/configmaps{DRY}", configmap())


def test_an_audited_namespace_only_warns(cluster: ClusterLike, world: World) -> None:
    labels = {"lockflight.dev/tier": "Production", "lockflight.dev/guard": "Audit"}
    world.send("admin", "POST", "/api/v1/namespaces", {"metadata": {"name": "guard-audited", "labels": labels}})
    world.send("ops", "POST", "/api/v1/namespaces/guard-audited/configmaps", configmap("reported"))
    assert cluster.audit_log is not None
    for _ in attempts("the API server's audit log has it"):
        told = [line for line in cluster.audit_log.read_text().splitlines() if "validation_failure" in line]
        if any("ops cannot create configmaps because namespace guard-audited" in line for line in told):
            break


def _namespace(world: World, name: str, **labels: str) -> None:
    labels = {f"lockflight.dev/{key}": value for key, value in {"stack": "admission", **labels}.items()}
    world.send("admin", "POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})


def test_the_command_in_the_refusal_lets_a_namespace_be_deleted_at_once(cluster: ClusterLike, world: World) -> None:
    _namespace(world, "guard-leaving", environment="production", tier="Production")
    with pytest.raises(RefusedError, match="lockflight guard open guard-leaving") as refused:
        world.send("super", "DELETE", "/api/v1/namespaces/guard-leaving")
    (command,) = re.findall(r"kubectl (label .*?tier-)", refused.value.message)
    cluster.kubectl(*command.split())
    world.send("super", "DELETE", "/api/v1/namespaces/guard-leaving")


@pytest.mark.parametrize("labels", [{}, {"tier": "Integration"}, {"tier": "Production", "guard": "Audit"}], ids=str)
def test_a_namespace_that_is_not_guarded_can_be_deleted(world: World, labels: dict[str, str]) -> None:
    name = f"guard-absent-{len(labels)}"
    _namespace(world, name, **labels)
    world.send("super", "DELETE", f"/api/v1/namespaces/{name}")


def test_break_glass_access_allows_writing_and_marks_objects(world: World) -> None:
    open_glass(world)
    try:
        namespace = got(world, f"/api/v1/namespaces/{TARGET}")["metadata"]["annotations"]
        assert (namespace[STAMP], namespace[REASON]) == ("incident", "INC-1")
        made = world.send("glass", "POST", CONFIGMAPS, configmap("emergency"))
        assert made["metadata"]["annotations"] == {STAMP: "glass", f"{STAMP}-keys": "a"}
    finally:
        close_glass(world)
    path = f"{CONFIGMAPS}/emergency"
    user = f"lockflight:deployer:{TARGET}"
    mended = world.send("admin", "PATCH", path, {"data": {"a": "c"}}, MERGE_PATCH, as_user=user)
    assert "annotations" not in mended["metadata"]
    world.send("admin", "DELETE", path, as_user=user)
    assert STAMP not in got(world, f"/api/v1/namespaces/{TARGET}")["metadata"]["annotations"]


def test_break_glass_access_ends_by_the_servers_clock(world: World) -> None:
    try:
        let_glass_expire(world)
        with pytest.raises(RefusedError, match="is guarded"):
            world.send("glass", "PATCH", f"{CONFIGMAPS}/kube-root-ca.crt{DRY}", {"data": {"x": "y"}}, MERGE_PATCH)
    finally:
        close_glass(world)


def test_the_operator_can_only_end_break_glass_access(world: World) -> None:
    with pytest.raises(RefusedError, match="you cannot open or end break-glass access"):
        annotate(world, "operator", {UNTIL: instant(minutes=5), REASON: "x"}, dry=True)
    open_glass(world)
    annotate(world, "operator", {UNTIL: None, REASON: None, STAMP: None})
    assert UNTIL not in got(world, f"/api/v1/namespaces/{TARGET}")["metadata"]["annotations"]
    close_glass(world)


def test_guard_changes_stay_on_the_namespace_until_recorded(world: World) -> None:
    """Also if the change is undone immediately, and if no operator runs."""
    path = f"/api/v1/namespaces/{TARGET}"
    annotate(world, "operator", {CHANGED: None})
    before = got(world, path)["metadata"]["annotations"][WRITERS]
    annotate(world, "super", {WRITERS: f"{before}\nuser:super update deployments.apps"})
    annotate(world, "super", {WRITERS: before, CHANGED: None})
    line = "user:super update deployments.apps"
    said = f"super\t+writer={line}\nsuper\t-writer={line}"
    assert got(world, path)["metadata"]["annotations"][CHANGED] == said
    annotate(world, "super", {CHANGED: "alice\t+writer=x"})
    assert got(world, path)["metadata"]["annotations"][CHANGED] == said
    annotate(world, "operator", {CHANGED: None})
    assert CHANGED not in got(world, path)["metadata"]["annotations"]


def test_closed_openings_stay_on_the_namespace_until_recorded(world: World) -> None:
    path, expected = f"/api/v1/namespaces/{TARGET}", ""
    annotate(world, "operator", {CHANGED: None})
    for reason in ("INC-1\t+writer=x\nmore", *["ü" * 1024] * 9):
        annotate(world, "incident", {UNTIL: instant(minutes=5), REASON: reason})
        expected = with_closed_session(expected, got(world, path)["metadata"])
        annotate(world, "incident", {UNTIL: None, REASON: None, CHANGED: None})
    close_glass(world)
    annotations = got(world, path)["metadata"]["annotations"]
    assert annotations[CHANGED] == expected
    first, *others = closed_sessions(expected)
    assert (first.by, first.reason, len(others)) == ("incident", "INC-1 +writer=x more", 9)
    assert first.since is not None

    # They leave room for changes to the guard.
    annotate(world, "super", {WRITERS: None})
    annotate(world, "super", {WRITERS: annotations[WRITERS]})
    assert len(guard_change_lines(got(world, path)["metadata"]["annotations"][CHANGED])) == 2
    annotate(world, "operator", {CHANGED: None})


def test_the_namespace_of_the_tools_account_is_part_of_the_guard(world: World) -> None:
    path, key = f"/api/v1/namespaces/{TARGET}", "lockflight.dev/tool-namespace"
    annotate(world, "operator", {CHANGED: None})
    before = got(world, path)["metadata"]["annotations"].get(key)
    annotate(world, "super", {key: "mine"})
    annotate(world, "super", {key: before})
    recorded = got(world, path)["metadata"]["annotations"].get(CHANGED, "")
    annotate(world, "operator", {CHANGED: None})
    assert f"\t+{key}=mine" in recorded


def test_token_secrets_of_charts_work(world: World) -> None:
    user, path = f"lockflight:deployer:{TARGET}", f"/api/v1/namespaces/{TARGET}/secrets"
    world.send("admin", "POST", path, token_secret(), as_user=user, again=True)
    for _ in attempts("the controller manager fills it"):
        if "token" in got(world, f"{path}/mine").get("data", {}):
            break
    world.send("admin", "DELETE", f"{path}/mine", as_user=user)


def test_the_role_edit_does_not_allow_impersonating_the_deployer(cluster: ClusterLike, world: World) -> None:
    name = "built-in-edit"
    cluster.kubectl("-n", TARGET, "create", "rolebinding", name, "--clusterrole=edit", "--user=jo")
    try:
        for _ in attempts("jo may edit"):
            with suppress(CommandFailedError):
                cluster.kubectl("-n", TARGET, "auth", "can-i", "create", "configmaps", "--as=jo")
                break
        deployer = ["-n", TARGET, f"--as=lockflight:deployer:{TARGET}", "create", "configmap", "mine"]
        with pytest.raises(CommandFailedError, match="cannot impersonate"):
            cluster.kubectl(*deployer, person="jo")
        # What the role does reach is nobody here, and its token is not to be had.
        account = ["-n", TARGET, f"--as=system:serviceaccount:{TARGET}:default", "create", "configmap", "mine"]
        with pytest.raises(CommandFailedError):
            cluster.kubectl(*account, person="jo")
        with pytest.raises(CommandFailedError, match="a token for service account"):
            cluster.kubectl("-n", TARGET, "create", "token", "default", person="jo")
    finally:
        cluster.kubectl("-n", TARGET, "delete", "rolebinding", name)
