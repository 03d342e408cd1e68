"""A deployer outside of its own namespace, after its environment has stopped allowing the other one."""

import pytest

from .world import MERGE_PATCH, RefusedError, World

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"


def test_a_deployer_can_only_delete_what_its_own_releases_left(world: World) -> None:
    metadata = {"name": "left-behind", "annotations": {"meta.helm.sh/release-namespace": "former"}}
    world.send("admin", "POST", CONFIGMAPS, {"metadata": metadata}, again=True)
    path, own = f"{CONFIGMAPS}/left-behind", "lockflight:deployer:former"
    with pytest.raises(RefusedError, match="can only work in its own namespace"):
        world.send("admin", "PATCH", path, {"data": {"a": "b"}}, MERGE_PATCH, as_user=own)
    with pytest.raises(RefusedError, match="can only work in its own namespace"):
        world.send("admin", "DELETE", path, as_user="lockflight:deployer:other")
    assert world.send("admin", "DELETE", path, as_user=own)["status"] == "Success"
