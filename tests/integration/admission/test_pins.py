"""What the policies for Argo CD and Flux must allow, and the rights that the stack's chart gives the tools."""

from collections.abc import Iterator
from typing import Any

import pytest

from lockflight.api.deployer import DeployerType, Tool, tool_account
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.model import pin_user
from lockflight.policy.targets.deployers.argocd import Application
from lockflight.policy.targets.deployers.objects import ApplyRequest, Patch, Site

from .attacks_guard import DRY, configmap
from .attacks_pins import (
    ACCOUNT,
    FORMER,
    GIT,
    OTHER,
    PINNED,
    SOURCE,
    ToolObject,
    annotated,
    consenting,
    in_git,
    pinned,
    unnamed,
)
from .conftest import apply, template
from .world import APPLY, MERGE_PATCH, Caller, RefusedError, World, attempts

KINDS = ("Application", "Kustomization", "OCIRepository")
SELF_HEAL = {"source": SOURCE, "revision": PINNED, "prune": True, "resources": [{"kind": "Service", "name": "web"}]}
REQUESTED = {"metadata": {"annotations": {"reconcile.fluxcd.io/requestedAt": "now"}}}


@pytest.mark.parametrize(
    ("kind", "patch"),
    [
        ("Application", {"metadata": {"annotations": {"argocd.argoproj.io/refresh": "hard"}}}),
        ("Application", {"metadata": {"finalizers": ["resources-finalizer.argocd.argoproj.io"], "labels": {"a": "b"}}}),
        ("Application", {"operation": {"sync": {}}}),
        ("Application", {"operation": {"sync": SELF_HEAL | {"autoHealAttemptsCount": 1}, "retry": {"limit": 5}}}),
        ("Application", {"operation": {"sync": {"syncStrategy": {"hook": {}}, "syncOptions": ["Replace=false"]}}}),
        ("Application", {"spec": {"syncPolicy": {"automated": None}}}),
        ("Application", {"spec": {"syncPolicy": None, "info": [{"name": "a", "value": "b"}], "sources": []}}),
        ("Application", {"spec": {"destination": {"server": None, "name": "in-cluster"}}}),
        ("Application", {"status": {"health": {"status": "Healthy"}, "history": [{"source": GIT}]}}),
        ("Kustomization", {"spec": {"suspend": True}}),
        ("Kustomization", {"spec": {"interval": "1m", "dependsOn": [{"name": "database"}], "prune": False}}),
        ("Kustomization", REQUESTED),
        ("Kustomization", {"metadata": {"finalizers": ["finalizers.fluxcd.io"]}}),
        ("OCIRepository", {"spec": {"suspend": True, "secretRef": {"name": "login"}, "insecure": True}}),
        ("OCIRepository", REQUESTED),
    ],
    ids=str,
)
def test_ordinary_work_on_a_pinned_object_is_allowed(world: World, kind: str, patch: dict[str, Any]) -> None:
    pinned(world, kind).patch("ops", patch)


@pytest.mark.parametrize("kind", KINDS)
def test_git_can_apply_its_own_fields_again(world: World, kind: str) -> None:
    obj = pinned(world, kind)
    own = {key: value for key, value in in_git(kind).items() if key not in obj.pinned_spec()}
    applied = world.send("ops", "PATCH", f"{obj.path}?fieldManager=git&force=true", obj.manifest(own), APPLY)
    assert applied["spec"] == own | obj.pinned_spec()
    world.send("ops", "PUT", obj.path, applied)


@pytest.mark.parametrize("kind", KINDS[1:])
def test_the_controllers_of_flux_write_the_status(world: World, kind: str) -> None:
    assert pinned(world, kind).patch("pod", {"status": {"observedGeneration": 2}}, "/status")["status"]


def test_a_sync_that_began_before_the_next_pin_can_end(world: World) -> None:
    app = pinned(world, "Application")
    app.patch("pod", {"operation": {"sync": SELF_HEAL}})
    app.patch_as_lockflight({"spec": app.pinned_spec(OTHER)})
    state = {"operation": {"sync": SELF_HEAL}, "syncResult": {"revision": PINNED, "source": SOURCE}}
    app.patch("pod", {"status": {"operationState": state | {"phase": "Running"}}})
    app.patch("ops", {"status": {"operationState": {"phase": "Terminating"}}})
    app.patch("pod", {"operation": None, "status": {"operationState": state | {"phase": "Failed"}}})
    with pytest.raises(RefusedError, match=f"can only be synced to its pinned revision {OTHER}"):
        app.patch("pod", {"operation": {"sync": SELF_HEAL}})


@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize("sync", [{}, SELF_HEAL], ids=["plain", "self-healing"])
def test_argo_cd_can_report_a_sync_that_it_read_just_before_the_next_pin(
    world: World, sync: dict[str, Any], *, is_first: bool
) -> None:
    """It would repeat a refused report forever."""
    app = (consenting if is_first else pinned)(world, "Application")
    ended = {"phase": "Succeeded", "operation": {"sync": {"resources": [{"kind": "Job", "name": "earlier"}]}}}
    obj = app.patch("pod", {"operation": {"sync": sync}, "status": {"operationState": ended}})
    source = obj["spec"]["source"]
    site = Site("retail", "production", app.target, "shop", Tool(DeployerType.ARGO_CD, world.namespace))
    request = ApplyRequest(SOURCE["repoURL"], OTHER, "next", "2026-12-01T09:00:00Z")

    def pin(obj: dict[str, Any]) -> dict[str, Any]:
        while isinstance(step := Application(site, obj).pin(request), Patch):
            obj = app.patch_as_lockflight(dict(step.changes))
        return obj

    pin(obj)
    result = {"revision": source["targetRevision"], "source": source}
    state = {"phase": "Running", "operation": {"sync": sync}, "syncResult": result}
    app.patch("pod", {"status": {"operationState": state}})
    obj = pin(app.patch("pod", {"operation": None, "status": {"operationState": {"phase": "Succeeded"}}}))
    assert (obj["spec"]["source"]["targetRevision"], obj["operation"]["sync"]["revision"]) == (OTHER, OTHER)


def test_the_first_pin_does_not_resume_a_sync_from_before(world: World) -> None:
    app = consenting(world, "Application")
    app.patch("ops", {"status": {"operationState": {"phase": "Running", "syncResult": {"source": GIT}}}})
    with pytest.raises(RefusedError, match="describes a sync that was never requested"):
        app.pin(operation={"sync": {"revision": PINNED}})
    app.pin(operation={"sync": {"revision": PINNED}}, status={"operationState": None})


def test_the_first_pin_names_the_fields_that_would_change_the_artifact(world: World) -> None:
    obj = consenting(world, "Kustomization", images=[{"name": "web", "newTag": "9"}])
    with pytest.raises(RefusedError, match=rf"remove spec\.images from {obj.name}"):
        obj.pin()


@pytest.mark.parametrize("kind", KINDS)
def test_an_object_stays_free_until_its_first_pin(world: World, kind: str) -> None:
    obj = consenting(world, kind)
    obj.patch("ops", {"spec": {"patches": [{"patch": "[]"}]}, "operation": {"sync": {"revision": "main"}}})
    # As server-side apply sends a manifest with empty keys.
    empty = obj.manifest(in_git(kind)) | {"metadata": {"name": obj.name, "labels": None, "annotations": None}}
    world.send("ops", "PATCH", f"{obj.path}?fieldManager=git&force=true", empty, APPLY)
    world.send("ops", "DELETE", obj.path)


def test_objects_with_the_account_can_be_declared_before_the_first_pin(world: World) -> None:
    consenting(world, "Application", project=ACCOUNT).pin()
    consenting(world, "Kustomization", serviceAccountName=ACCOUNT, suspend=True).pin()


def test_other_accounts_and_projects_are_not_affected(world: World) -> None:
    accounts = [{"server": "*", "namespace": "*", "defaultServiceAccount": "deployer"}]
    for kind, spec in [
        ("AppProject", {"destinationServiceAccounts": accounts}),
        ("AppProject", {}),
        ("HelmRelease", {"serviceAccountName": "deployer"}),
    ]:
        obj = unnamed(world, kind)
        world.send("ops", "POST", obj.collection + DRY, obj.manifest(spec))


@pytest.mark.parametrize("kind", KINDS)
def test_an_object_that_lockflight_has_released_can_be_deleted(world: World, kind: str) -> None:
    obj = pinned(world, kind)
    obj.patch_as_lockflight(annotated("none") | {"spec": {"suspend": True} if kind == "Kustomization" else {}})
    world.send("ops", "DELETE", obj.path)


@pytest.mark.parametrize("kind", KINDS)
def test_after_a_switch_to_helm_an_object_can_return_to_git(world: World, kind: str) -> None:
    obj = pinned(world, kind, FORMER)
    obj.patch("ops", annotated(None) | {"spec": {"serviceAccountName": None} | in_git(kind, FORMER)})


def test_after_a_switch_to_helm_an_object_can_be_deleted_as_the_refusal_says(
    cluster: ClusterLike, world: World
) -> None:
    obj = pinned(world, "Kustomization", FORMER)
    with pytest.raises(RefusedError) as refused:
        world.send("ops", "DELETE", obj.path)
    command = refused.value.message.partition("Run this first: kubectl ")[2]
    cluster.kubectl(*(word.strip("'") for word in command.split()))
    world.send("ops", "DELETE", obj.path)


# The stack's chart.

TOOLS = "admission-tools"
ARGO_CD, FLUX = "tools-argocd", "tools-flux"
"""Guarded target namespaces."""


def _environment(name: str, tool: str) -> dict[str, Any]:
    deployer = {"type": tool, "namespace": TOOLS, "repository": "oci://registry.example/deployments"}
    return {"name": name, "tier": "UAT", "spec": {"deployer": deployer}}


VALUES = {"stack": "tools", "environments": [_environment("argocd", "ArgoCD"), _environment("flux", "Flux")]}


def _as_tool(world: World, target: str, plural: str, body: dict[str, Any], *, user: str = "", group: str = "") -> None:
    path = f"/apis/{group}/v1" if group else "/api/v1"
    user = user or f"system:serviceaccount:{TOOLS}:{tool_account(target)}"
    path += f"/namespaces/{target}/{plural}{DRY}"
    world.send("admin", "POST", path, body, as_user=user, as_group="system:masters" if plural != "configmaps" else ())


@pytest.fixture(scope="module")
def tools(cluster: ClusterLike, world: World) -> Iterator[World]:
    apply(cluster, f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {TOOLS}}}}}")
    apply(cluster, template(cluster, "lockflight-stack", values=VALUES))
    for _ in attempts("the rights of the tool's account"):
        try:
            _as_tool(world, FLUX, "configmaps", configmap())
        except RefusedError:
            continue
        break
    yield world.elsewhere(TOOLS)
    roles = (f"lockflight-stack-tools.{each['name']}-impersonate" for each in VALUES["environments"])
    cluster.kubectl("delete", "clusterrole,clusterrolebinding", *roles)


@pytest.mark.parametrize("target", [ARGO_CD, FLUX])
def test_the_guard_accepts_the_tool_as_the_account_of_the_target(tools: World, target: str) -> None:
    _as_tool(tools, target, "configmaps", configmap())


@pytest.mark.parametrize(
    "user",
    [
        f"system:serviceaccount:{TOOLS}:kustomize-controller",
        f"system:serviceaccount:{TOOLS}:{tool_account(ARGO_CD)}",
        f"system:serviceaccount:{FLUX}:{tool_account(FLUX)}",
        f"system:serviceaccount:default:{tool_account(FLUX)}",
        pin_user(FLUX),
    ],
)
def test_the_guard_accepts_no_other_account_whatever_its_rights(tools: World, user: str) -> None:
    with pytest.raises(RefusedError, match=r"is guarded|can only work in its own namespace"):
        _as_tool(tools, FLUX, "secrets", {"metadata": {"name": "mine"}}, user=user)


def test_a_token_of_the_tools_account_opens_no_guarded_namespace(cluster: ClusterLike, tools: World) -> None:
    name = tool_account(FLUX)
    caller = Caller(cluster.service_account_kubeconfig(TOOLS, name, cluster.token(TOOLS, name)))
    with pytest.raises(RefusedError, match="is guarded"):
        caller.send("POST", f"/api/v1/namespaces/{FLUX}/configmaps{DRY}", configmap())
    caller.close()


def test_the_tool_has_the_limits_of_the_deployer_and_cannot_write_helms_records(tools: World) -> None:
    with pytest.raises(RefusedError, match="only the deployer can write them"):
        _as_tool(tools, FLUX, "secrets", {"metadata": {"name": "sh.helm.release.v1.web.v9"}})
    binding = {
        "metadata": {"name": "mine"},
        "roleRef": {"kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "User", "name": "jo"}],
    }
    with pytest.raises(RefusedError, match="charts can only bind roles to service accounts"):
        _as_tool(tools, FLUX, "rolebindings", binding, group="rbac.authorization.k8s.io")
    tool = f"system:serviceaccount:{TOOLS}:{tool_account(FLUX)}"
    path = f"/apis/rbac.authorization.k8s.io/v1/clusterroles{DRY}"
    with pytest.raises(RefusedError, match=r"cannot write clusterroles\.rbac"):
        tools.send("admin", "POST", path, {"metadata": {"name": "mine"}}, as_user=tool)


@pytest.mark.parametrize("user", [f"lockflight:deployer:{FLUX}", f"system:serviceaccount:{TOOLS}:{tool_account(FLUX)}"])
def test_a_release_cannot_contain_objects_in_the_tools_namespace(tools: World, user: str) -> None:
    obj = unnamed(tools, "Kustomization", FLUX)
    with pytest.raises(RefusedError, match="can only work in its own namespace"):
        tools.send("admin", "POST", obj.collection + DRY, obj.manifest(in_git("Kustomization")), as_user=user)


@pytest.mark.parametrize(("kind", "target"), [("Application", ARGO_CD), ("Kustomization", FLUX), (KINDS[2], FLUX)])
def test_the_operator_pins_with_the_rights_from_the_chart(tools: World, kind: str, target: str) -> None:
    obj: ToolObject = consenting(tools, kind, target)
    pin = annotated("1") | {"spec": obj.pinned_spec()}
    with pytest.raises(RefusedError, match="cannot patch"):
        tools.send("operator", "PATCH", obj.path, pin, MERGE_PATCH)
    tools.send("operator", "PATCH", obj.path, pin, MERGE_PATCH, as_user=pin_user(target), as_group=())
    with pytest.raises(RefusedError, match="cannot delete"):
        tools.send("operator", "DELETE", obj.path, as_user=pin_user(target), as_group=())
    with pytest.raises(RefusedError, match="so it cannot be deleted"):
        tools.send("super", "DELETE", obj.path)
