"""kubectl apply drops null from values. That is refused, and nothing else is."""

import json
import subprocess
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike

from .world import World, attempts

REFUSAL = "kubectl apply drops null from Helm values"
CHART = {"oci": "oci://registry.example/app", "version": "v1.4"}
APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
TRY = "--dry-run=server"


def release(world: World, values: dict[str, Any]) -> dict[str, Any]:
    manifest = world.manifest("releases")
    manifest["metadata"] |= {"namespace": "admission", "creationTimestamp": None}
    manifest["spec"].pop("chart", None)
    manifest["spec"] |= {"components": [{"name": "app", "chart": CHART, "values": values}]}
    return manifest


def environment(name: str, values: dict[str, Any], **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": name, "namespace": "admission"},
        "spec": {"tier": "Local", "values": values, **spec},
    }


def refusal(cluster: ClusterLike, manifest: dict[str, Any], *command: str) -> str:
    """Empty if the API server has accepted it."""
    done = subprocess.run(
        ["kubectl", f"--kubeconfig={cluster.kubeconfig('admin')}", *(command or ("apply", TRY)), "-f", "-"],
        input=json.dumps(manifest),
        env=cluster.env,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stderr if done.returncode else ""


def as_stored_earlier(manifest: dict[str, Any], values: dict[str, Any]) -> dict[str, Any]:
    """What an apply left behind before that was refused."""
    metadata = manifest["metadata"] | {"annotations": {APPLIED: json.dumps(manifest, separators=(",", ":"))}}
    return manifest | {"metadata": metadata, "spec": manifest["spec"] | {"values": values}}


@pytest.fixture
def name(cluster: ClusterLike, request: pytest.FixtureRequest):
    """That of an Environment, which is deleted afterward."""
    chosen = f"nulls-{request.node.name[5:25].replace('_', '-').strip('-')}"
    yield chosen
    cluster.kubectl("delete", "lfenv", chosen, "-n", "admission", "--ignore-not-found")


@pytest.fixture(scope="module", autouse=True)
def _in_force(cluster: ClusterLike, world: World) -> None:
    said = ""
    for _ in attempts("the policy refuses"):
        if said := refusal(cluster, release(world, {"probe": None})):
            break
    assert REFUSAL in said


@pytest.mark.parametrize(
    "values",
    [
        {"a": {"b": {"c": '}"\\'}}, "z": [{"probe": None}]},
        {"a": "x" * 90_000, "probe": None},
        {"a": "x" * 200_000, "probe": None},
        {f"key{number}": None for number in range(2000)},
    ],
    ids=["nested", "long", "too long to search", "many"],
)
def test_a_dropped_null_is_refused_with_the_remedy(cluster: ClusterLike, world: World, values: dict[str, Any]) -> None:
    said = refusal(cluster, release(world, values))
    assert REFUSAL in said
    assert "use kubectl apply --server-side" in said


def test_a_null_that_an_update_would_drop_is_refused(cluster: ClusterLike, name: str) -> None:
    assert refusal(cluster, environment(name, {"size": 1}), "apply") == ""
    assert REFUSAL in refusal(cluster, environment(name, {"size": 1, "probe": None}))
    assert REFUSAL in refusal(cluster, environment(name, {"size": None}))


def test_a_null_that_is_stored_does_not_hide_a_dropped_one(cluster: ClusterLike, name: str) -> None:
    assert refusal(cluster, environment(name, {"a": {"probe": None}}), "create", "--save-config") == ""
    assert REFUSAL in refusal(cluster, environment(name, {"a": {"probe": None}, "b": {"probe": None}}))


def test_what_was_stored_earlier_can_be_edited_until_it_gets_another_null(cluster: ClusterLike, name: str) -> None:
    values = {"size": 1, "probe": None}
    # Like a tool that restores backups. Without --raw, kubectl would write the annotation anew.
    restore = ("create", "--raw", "/apis/lockflight.dev/v1alpha1/namespaces/admission/environments")
    assert refusal(cluster, as_stored_earlier(environment(name, values), {"size": 1}), *restore) == ""

    assert refusal(cluster, environment(name, values, timeout="5m"), "apply") == ""
    assert refusal(cluster, environment(name, values | {"size": 2}), "apply") == ""
    cluster.kubectl("patch", "lfenv", name, "-n", "admission", "--type=merge", "-p", '{"spec":{"timeout":"6m"}}')
    assert REFUSAL in refusal(cluster, environment(name, values | {"limits": None}))
    assert REFUSAL in refusal(cluster, environment(name, {"limits": None}))

    assert refusal(cluster, environment(name, values), "apply", "--server-side", "--force-conflicts") == ""
    stored = json.loads(cluster.kubectl("get", "lfenv", name, "-n", "admission", "-o", "json"))
    assert stored["spec"]["values"] == values


def test_other_nulls_are_accepted(cluster: ClusterLike, world: World) -> None:
    values = {"json": '{"values":{"a":null}}', "text": "{ :null", "list": [None], "empty": {}, "long": "x" * 90_000}
    manifest = release(world, values)
    manifest["spec"] |= {"hold": None, "source": {"branch": "main", "tag": None}}
    assert refusal(cluster, manifest) == ""


@pytest.mark.parametrize(
    "command",
    [
        "apply --server-side",
        "apply --server-side --field-manager=kustomize-controller",
        "create",
        "create --save-config",
        "create --save-config --field-manager=argocd-controller",
        "create --field-manager=helm",
    ],
)
@pytest.mark.parametrize("count", [1, 400, 2000])
def test_a_null_that_arrives_is_accepted(cluster: ClusterLike, world: World, command: str, count: int) -> None:
    values = {"long": "x" * 60_000} | {f"key{number}": None for number in range(count)}
    assert refusal(cluster, release(world, values), *command.split(), TRY) == ""
