"""Implements the port Manifests, with which backups read and write Lockflight's objects as raw JSON."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from lockflight.adapters.api_client import MERGE_PATCH, AlreadyExistsError, KubeClient, object_path, path_of
from lockflight.api.common import API_VERSION, Manifest
from lockflight.api.kinds import BY_NAME
from lockflight.policy.audit.backup.serialized import Serialized
from lockflight.ports.errors import GoneError


class KubeManifests:
    """Reads come from etcd, not a cache."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client

    async def list(self, kind: str) -> Sequence[Manifest]:
        """All objects of a kind, read in pages."""
        manifests = Serialized()
        async for item in self._client.all_items(object_path(BY_NAME[kind], None)):
            manifests.append({"apiVersion": API_VERSION, "kind": kind, **item})
        return manifests

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest | None:
        """Create an object; None if the name exists."""
        body = {key: value for key, value in manifest.items() if key != "status"}
        try:
            return await self._client.write("POST", _path(manifest), body, query={"dryRun": "All"} if dry_run else {})
        except AlreadyExistsError:
            return None

    async def patch(self, manifest: Manifest, patch: Mapping[str, Any], *, status: bool = False) -> Manifest:
        """Merge-patch an object, or its status."""
        path = _path(manifest, manifest["metadata"]["name"], *(["status"] if status else []))
        return await self._client.write("PATCH", path, patch, content_type=MERGE_PATCH)

    async def delete(self, manifest: Manifest) -> None:
        """Delete the object with this UID. Raises ConflictError for another UID."""
        metadata = manifest["metadata"]
        body = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": metadata["uid"]}}
        with suppress(GoneError):
            await self._client.write("DELETE", _path(manifest, metadata["name"]), body)

    async def namespace(self, name: str) -> Mapping[str, Any] | None:
        """The metadata of a namespace; None if it does not exist."""
        try:
            metadata: Mapping[str, Any] = (await self._client.get(path_of("api", "v1", "namespaces", name)))["metadata"]
        except GoneError:
            return None
        return metadata

    async def annotate_namespace(self, name: str, annotations: Mapping[str, str]) -> None:
        """Set annotations on a namespace."""
        patch = {"metadata": {"annotations": dict(annotations)}}
        await self._client.write("PATCH", path_of("api", "v1", "namespaces", name), patch, content_type=MERGE_PATCH)


def _path(manifest: Manifest, *rest: str) -> str:
    return object_path(BY_NAME[manifest["kind"]], manifest["metadata"]["namespace"], *rest)
