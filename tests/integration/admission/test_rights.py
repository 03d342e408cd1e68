"""The permissions of the charts, as the API server evaluates them."""

import subprocess
from pathlib import Path

import pytest
import yaml

from lockflight.assets import asset
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.model import deployer_user

from .world import API, MERGE_PATCH, STACK, TARGET, RefusedError, World, entry

_KINDS = ["environments", "releases", "promotions", "changerequests", "freezewindows", "releasecalendars"]
EXAMPLES = Path(__file__).parents[3] / "manifests/examples"
REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/lockflight-system/leases"
LIST_PODS = ("kubectl", "get", "--raw", f"/api/v1/namespaces/{TARGET}/pods")
"""Without discovery, whose refusal names no reason, and which kubectl leaves out only while its cache is fresh."""


def as_operator(cluster: ClusterLike, *args: str) -> subprocess.CompletedProcess[str]:
    """A client with the operator's token."""
    namespace, name = "lockflight-system", "lockflight"
    kubeconfig = cluster.service_account_kubeconfig(namespace, name, cluster.token(namespace, name))
    return subprocess.run(
        args, env=cluster.env | {"KUBECONFIG": str(kubeconfig)}, capture_output=True, text=True, check=False
    )


def helm(cluster: ClusterLike, user: str, *args: str) -> subprocess.CompletedProcess[str]:
    """A client with the operator's token that impersonates ``user``."""
    return as_operator(cluster, "helm", *args, "--kube-as-user", user)


def test_the_operator_can_deploy_as_the_deployer(cluster: ClusterLike, world: World) -> None:
    user, chart = deployer_user(TARGET), str(asset("charts/sample-app"))
    for args in (
        ("upgrade", "--install", "shop-app", chart, "-n", TARGET, "--wait", "--timeout=180s"),
        ("test", "shop-app", "-n", TARGET, "--timeout=180s"),
        ("upgrade", "shop-app", chart, "-n", TARGET, "--set", "replicas=2", "--wait", "--timeout=180s"),
        ("rollback", "shop-app", "1", "-n", TARGET, "--wait", "--timeout=180s"),
        ("uninstall", "shop-app", "-n", TARGET, "--wait", "--timeout=180s"),
    ):
        done = helm(cluster, user, *args)
        assert done.returncode == 0, f"{args}: {done.stderr}"


def test_a_deployer_has_no_access_to_other_namespaces(cluster: ClusterLike, world: World) -> None:
    done = helm(
        cluster, deployer_user(TARGET), "upgrade", "--install", "x", str(asset("charts/sample-app")), "-n", STACK
    )
    assert f'User "{deployer_user(TARGET)}" cannot' in done.stderr


@pytest.mark.parametrize(
    "user", ["alice", "admin", deployer_user("kube-system"), "system:serviceaccount:kube-system:default"]
)
def test_the_operator_cannot_impersonate_other_users(cluster: ClusterLike, world: World, user: str) -> None:
    done = as_operator(cluster, *LIST_PODS, "--as", user)
    assert "cannot impersonate" in done.stderr


@pytest.mark.parametrize("group", ["system:masters", "cab"])
def test_the_operator_cannot_impersonate_groups(cluster: ClusterLike, world: World, group: str) -> None:
    done = as_operator(cluster, *LIST_PODS, "--as", deployer_user(TARGET), "--as-group", group)
    assert "cannot impersonate" in done.stderr


def test_the_operator_can_manage_its_lease(world: World) -> None:
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "lockflight"}, "spec": {}}
    made = world.send("operator", "POST", LEASES, lease)
    made["spec"] = {"holderIdentity": "me"}
    world.send("operator", "PUT", f"{LEASES}/lockflight", made)
    assert world.send("operator", "GET", f"{LEASES}/lockflight")["spec"] == {"holderIdentity": "me"}
    world.send("admin", "DELETE", f"{LEASES}/lockflight")


def test_the_operator_can_review_access_and_post_events(world: World) -> None:
    asked = {"namespace": TARGET, "verb": "create", "resource": "secrets"}
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {
            "user": deployer_user(TARGET),
            "resourceAttributes": asked,
        },
    }
    assert world.send("operator", "POST", REVIEWS, review)["status"]["allowed"] is True
    event = {
        "metadata": {"generateName": "x-", "namespace": STACK},
        "involvedObject": {"kind": "ChangeRequest", "namespace": STACK, "name": "x"},
        "reason": "Tried",
        "message": "told",
        "type": "Normal",
    }
    world.send("operator", "POST", f"/api/v1/namespaces/{STACK}/events", event)


@pytest.mark.parametrize("kind", _KINDS)
def test_the_operator_can_list_write_status_and_delete_finished_objects(world: World, kind: str) -> None:
    thing = world.make(kind, who="admin")
    assert world.send("operator", "GET", f"{API}/{kind}")["items"]
    world.observe(thing, observedGeneration=1)
    # Annotations keep GitOps tools from deleting what is in use; beyond that the operator edits nothing.
    edits = {"releases": {"version": "9.9.9"}, "promotions": {"abort": True}, "changerequests": {"title": "Another"}}
    edit = {"spec": edits[kind]} if kind in edits else {"metadata": {"labels": {"a": "b"}}}
    with pytest.raises(RefusedError, match=r"cannot patch|cannot be changed|the operator cannot change a spec"):
        world.send("operator", "PATCH", thing.path, edit, MERGE_PATCH)
    if kind in ("promotions", "changerequests"):
        # What finished long ago leaves the cluster; what is at work a policy keeps.
        world.observe(thing, inUse=True)
        with pytest.raises(RefusedError, match="abort"):
            world.send("operator", "DELETE", thing.path)
        world.observe(thing, inUse=False)
        world.send("operator", "DELETE", thing.path)
    else:
        with pytest.raises(RefusedError, match="cannot delete"):
            world.send("operator", "DELETE", thing.path)


@pytest.mark.parametrize("kind", ["secrets", "configmaps"])
def test_the_operator_can_read_secrets_only_by_name(world: World, kind: str) -> None:
    name = {"secrets": "Secret", "configmaps": "ConfigMap"}[kind]
    body = {"apiVersion": "v1", "kind": name, "metadata": {"name": "values"}}
    for namespace, user in ((STACK, ""), (TARGET, deployer_user(TARGET))):
        world.send("admin", "POST", f"/api/v1/namespaces/{namespace}/{kind}", body, as_user=user)
    world.send("operator", "GET", f"/api/v1/namespaces/{STACK}/{kind}/values")
    for path in (f"namespaces/{STACK}/{kind}", kind, f"namespaces/{TARGET}/{kind}/values"):
        with pytest.raises(RefusedError, match="cannot"):
            world.send("operator", "GET", f"/api/v1/{path}")
    for namespace, user in ((STACK, ""), (TARGET, deployer_user(TARGET))):
        world.send("admin", "DELETE", f"/api/v1/namespaces/{namespace}/{kind}/values", as_user=user)


def test_delivery_roles_cannot_change_rules_or_approve(world: World) -> None:
    for kind in ("environments", "releasecalendars"):
        with pytest.raises(RefusedError, match="cannot create"):
            world.make(kind, who="jo")
    with pytest.raises(RefusedError, match="you cannot approve"):
        world.append_entries("jo", world.planned(), entry())


@pytest.mark.parametrize(
    "name",
    ["stack/stack.yaml", "delivery/payments.yaml", "stack/freezewindow.yaml", "stack/releasecalendar.yaml"],
)
def test_the_examples_pass_schema_and_policies(world: World, name: str) -> None:
    plurals = {
        "Environment": "environments",
        "Release": "releases",
        "ChangeRequest": "changerequests",
        "FreezeWindow": "freezewindows",
        "ReleaseCalendar": "releasecalendars",
    }
    ours = [obj for obj in yaml.safe_load_all((EXAMPLES / name).read_text()) if obj["kind"] in plurals]
    assert ours
    for obj in ours:
        obj["metadata"] |= {"namespace": STACK, "name": f"example-{obj['metadata']['name']}"}
        world.send("admin", "POST", f"{API}/namespaces/{STACK}/{plurals[obj['kind']]}?dryRun=All", obj)
