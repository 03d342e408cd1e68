"""The API server accepts and keeps what released versions stored, also when it is applied again."""

import json

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.formats import spellings
from tests.compatibility.stored.fixtures import EVERYTHING

from .server import MERGE_PATCH, NAMESPACE, Server


@pytest.mark.parametrize(
    "renamed", [*spellings.FIELDS, *spellings.VALUES], ids=lambda renamed: f"{renamed.path} {renamed.old}"
)
def test_a_former_spelling_is_kept(cluster: ClusterLike, server: Server, renamed: spellings.Renamed) -> None:
    kind, part, *_ = renamed.path.split(".")
    objects = (obj for each in EVERYTHING for obj in each["objects"] if obj["kind"] == kind)
    old = next(obj for obj in objects if f'"{renamed.old}"' in json.dumps(obj.get(part)))
    manifest = {"apiVersion": old["apiVersion"], "kind": kind, "metadata": {"name": "old"}, "spec": old["spec"]}
    stored = server.create(manifest)
    assert stored["spec"] == old["spec"] | ({"sequence": stored["spec"]["sequence"]} if kind == "AuditRecord" else {})
    if kind == "AuditRecord":
        return
    status = server.patch_status(stored, {"status": old["status"]}, MERGE_PATCH)["status"]
    assert status.items() >= old["status"].items()
    manifest["metadata"] = {"name": stored["metadata"]["name"], "namespace": NAMESPACE, "labels": {"again": "true"}}
    cluster.kubectl("apply", "--server-side", "--validate=strict", "-f", "-", stdin=json.dumps(manifest))
    assert server.get(stored)["metadata"]["generation"] == 1
