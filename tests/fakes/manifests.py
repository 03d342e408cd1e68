"""The objects of a fake cluster as JSON, and a signing key."""

import hmac
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from typing import Any

from tests.fakes.cluster import FakeCluster, _merge


class FakeManifests:
    """``before_write`` is called before every write of an object, and may raise."""

    def __init__(self, cluster: FakeCluster) -> None:
        self._cluster = cluster
        self.missing_namespaces: set[str] = set()
        self.before_write: Callable[[], None] = lambda: None

    async def list(self, kind: str) -> Sequence[dict[str, Any]]:
        return [raw for raw in self._cluster.all_raw() if raw["kind"] == kind]

    async def create(self, manifest: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any] | None:
        if dry_run:
            return None
        self.before_write()
        return self._stored(manifest) if await self._cluster.create(deepcopy(manifest)) else None

    async def patch(self, manifest: Mapping[str, Any], patch: Mapping[str, Any], *, status: bool = False) -> Any:
        self.before_write()
        before = self._stored(manifest)
        after = _merge(deepcopy(before), deepcopy(patch))
        after["metadata"]["generation"] += not status and after.get("restored") != before.get("restored")
        self._cluster.break_raw(after)
        return after

    async def delete(self, manifest: Mapping[str, Any]) -> None:
        self.before_write()
        metadata = manifest["metadata"]
        await self._cluster.remove(manifest["kind"], metadata["namespace"], metadata["name"], metadata["uid"])

    async def namespace(self, name: str) -> Mapping[str, Any] | None:
        metadata = {"uid": f"{id(self._cluster)}", "annotations": self._cluster.annotations.get(name, {})}
        return None if name in self.missing_namespaces else metadata

    async def annotate_namespace(self, name: str, annotations: Mapping[str, str]) -> None:
        self._cluster.annotations.setdefault(name, {}).update(annotations)

    def _stored(self, manifest: Mapping[str, Any]) -> dict[str, Any]:
        return self._cluster.raw(manifest["kind"], manifest["metadata"]["namespace"], manifest["metadata"]["name"])


class FakeKey:
    """Signs with a secret word."""

    def __init__(self, word: bytes = b"the key") -> None:
        self._word = word

    def sign(self, content: bytes) -> bytes:
        return hmac.digest(self._word, content, "sha256")

    def is_signed(self, content: bytes, signature: bytes) -> bool:
        return signature == self.sign(content)
