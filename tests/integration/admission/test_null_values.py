"""kubectl apply drops null from values. Whoever applies is told, and nobody else."""

import json
import subprocess
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike

from .world import World, attempts

WARNING = "kubectl apply has dropped null"
CHART = {"oci": "oci://registry.example/app", "version": "v1.4"}


def release(world: World, values: dict[str, Any]) -> dict[str, Any]:
    manifest = world.manifest("releases")
    manifest["metadata"] |= {"namespace": "admission", "creationTimestamp": None}
    manifest["spec"].pop("chart", None)
    manifest["spec"] |= {"components": [{"name": "app", "chart": CHART, "values": values}]}
    return manifest


def warnings(cluster: ClusterLike, manifest: dict[str, Any], *command: str) -> str:
    done = subprocess.run(
        [
            "kubectl",
            f"--kubeconfig={cluster.kubeconfig('admin')}",
            *(command or ("apply",)),
            "--dry-run=server",
            "-f",
            "-",
        ],
        input=json.dumps(manifest),
        env=cluster.env,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.fixture(scope="module", autouse=True)
def _in_force(cluster: ClusterLike, world: World) -> None:
    for _ in attempts("the policy warns"):
        if WARNING in warnings(cluster, release(world, {"probe": None})):
            return


@pytest.mark.parametrize(
    "values",
    [
        {"a": {"b": {"c": '}"\\'}}, "z": [{"probe": None}]},
        {"a": "x" * 90_000, "probe": None},
        {"a": "x" * 200_000, "probe": None},
    ],
    ids=["nested", "long", "too long to search"],
)
def test_a_dropped_null_is_reported(cluster: ClusterLike, world: World, values: dict[str, Any]) -> None:
    assert f"{WARNING} from the Helm values" in warnings(cluster, release(world, values))


def test_a_null_dropped_from_an_environment_is_reported(cluster: ClusterLike, world: World) -> None:
    del world
    manifest = json.loads(cluster.kubectl("get", "lfenv", "uat", "-n", "admission", "-o", "json"))
    manifest["spec"]["values"] = {"probe": None}
    assert WARNING in warnings(cluster, manifest)


def test_other_nulls_are_no_cause_for_a_warning(cluster: ClusterLike, world: World) -> None:
    values = {"json": '{"values":{"a":null}}', "text": "{ :null", "list": [None], "empty": {}, "long": "x" * 90_000}
    manifest = release(world, values)
    manifest["spec"] |= {"hold": None, "source": {"branch": "main", "tag": None}}
    assert warnings(cluster, manifest) == ""


@pytest.mark.parametrize("command", [("apply", "--server-side"), ("create", "--save-config")])
def test_a_null_that_arrives_is_no_cause_for_a_warning(
    cluster: ClusterLike, world: World, command: tuple[str, ...]
) -> None:
    assert warnings(cluster, release(world, {"probe": None}), *command) == ""
