"""Applies what a chart has in its folder ``crds``. Helm would install it once and never upgrade it."""

import asyncio
import io
import re
import tarfile
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from lockflight.adapters.api_client import APPLY_PATCH, KubeClient
from lockflight.adapters.api_resources import ApiResource, ApiResources
from lockflight.adapters.helm_program import discover
from lockflight.api.common import Manifest
from lockflight.api.text import text_of
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.cluster_scoped import defined_apis
from lockflight.policy.plans.definitions import is_definition, with_digest_label
from lockflight.policy.plans.manifests import ManifestError, read_manifest
from lockflight.policy.plans.model import deployer_user
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.field_managers import HELM
from lockflight.ports.errors import GoneError, RefusedError

_CHART: Final = r"[^/]+(?:/charts/[^/]+)*"
_DEFINITION_FILE: Final = re.compile(rf"{_CHART}/crds/.+\.(?i:ya?ml|json)")
_SUBCHART: Final = re.compile(rf"{_CHART}/charts/[^/]+\.tgz")
_SERVED_WITHIN: Final = 60.0
_POLL_SECONDS: Final = 0.1


def definitions_in(archive: bytes, approved: Sequence[Manifest]) -> list[Manifest]:
    """The approved objects that come from a folder ``crds``. Slow: call it in a thread.

    Those of a disabled subchart are not approved. Those that the templates render as well are left to Helm.
    """
    by_identity = {identity_of(obj): obj for obj in approved}
    in_folder = Counter(
        identity_of(obj) for obj in _folder_objects(archive) if by_identity.get(identity_of(obj)) == obj
    )
    planned = Counter(map(identity_of, approved))
    return [by_identity[identity] for identity, count in in_folder.items() if planned[identity] <= count]


def _folder_objects(archive: bytes) -> Iterator[Manifest]:
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:gz") as members:
        for member in members:
            content = members.extractfile(member) if member.isfile() else None
            if content is not None and _SUBCHART.fullmatch(member.name):
                yield from _folder_objects(content.read())
            elif content is not None and _DEFINITION_FILE.fullmatch(member.name):
                # What cannot be read belongs to a disabled subchart; otherwise there would be no plan.
                with suppress(ManifestError):
                    yield from read_manifest(text_of(content.read(), errors="replace"))


class Definitions:
    """Applies as the deployer, with Helm's field manager."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._resources = ApiResources(client)

    async def apply(self, namespace: str, objects: Sequence[Manifest], *, only_missing: bool) -> None:
        """Apply the objects in order, and wait until their APIs are served. Raises PortError."""
        applied = []
        for obj in objects:
            try:
                if await self._apply(namespace, obj, only_missing=only_missing):
                    applied.append(obj)
            except (RefusedError, GoneError) as error:
                msg = f"{ref_of(obj)}: {error}"
                raise RefusedError(msg) from error
        missing = defined_apis(applied)
        with suppress(TimeoutError):
            async with asyncio.timeout(_SERVED_WITHIN):
                while missing := missing.difference((await discover(self._client)).api_versions):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_SECONDS)
        if missing:
            msg = f"the API server does not serve {min(missing)}: see the conditions in kubectl describe crd CRD"
            raise RefusedError(msg)

    async def _apply(self, namespace: str, obj: Manifest, *, only_missing: bool) -> bool:
        ref, user = ref_of(obj), deployer_user(namespace)

        async def send(resource: ApiResource) -> bool:
            path = resource.path(obj["metadata"].get("namespace") or namespace, ref.name)
            if only_missing:
                with suppress(GoneError):
                    await self._client.get(path, impersonate=user)
                    return False
            await self._client.write(
                "PATCH",
                path,
                with_digest_label(obj) if is_definition(obj) else obj,
                query={"fieldManager": HELM, "force": "true"},
                content_type=APPLY_PATCH,
                impersonate=user,
            )
            return True

        return await self._resources.request(ref.api_version, ref.kind, send)
