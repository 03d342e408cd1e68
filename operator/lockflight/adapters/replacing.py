"""Asks the API server whether an object can only be changed by replacing it, and replaces it, as the deployer."""

import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from lockflight.adapters.api_client import APPLY_PATCH, AlreadyExistsError, InvalidError, KubeClient
from lockflight.adapters.api_resources import ApiResource, ApiResources
from lockflight.adapters.target import LiveObjects
from lockflight.policy.plans.model import deployer_user
from lockflight.policy.targets.drift.field_managers import HELM
from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.ports.kubernetes import RefusedUpdate

_DRY_RUN: Final = {"dryRun": "All", "fieldManager": HELM}
_IMMUTABLE: Final = re.compile(r"immutable|(can ?not|may not|must not) be (changed|modified|updated)", re.IGNORECASE)
"""Webhooks and admission policies need not name a field. Without these words, they may refuse all updates for now."""
_TAKEN: Final = re.compile(r"exceeded quota|is already allocated")
"""A second object is refused only because the first one holds what both need."""
_ATTEMPTS: Final = 3


class Replacements:
    """The requests for objects with immutable fields."""

    def __init__(self, client: KubeClient, live: LiveObjects) -> None:
        self._client = client
        self._live = live
        self._resources = ApiResources(client)

    async def refused_update(self, namespace: str, obj: Mapping[str, Any]) -> RefusedUpdate | None:
        """One dry run if the update is accepted, and a few more to tell why it is not. Raises PortError."""
        try:
            await self._live.reapplied(namespace, obj)
        except RefusedError as error:
            fields = _refused_fields(error)
        except GoneError:
            return None
        else:
            return None
        if not fields:
            return None
        try:
            return await self._request(obj, lambda resource: self._confirm(resource, namespace, obj, fields))
        except GoneError:
            return None

    async def delete(self, namespace: str, live: Mapping[str, Any], *, orphan: bool) -> bool:
        """Begin to delete the object with this UID. Returns whether it is gone. Raises PortError."""
        options = {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "propagationPolicy": "Orphan" if orphan else "Background",
            "preconditions": {"uid": live["metadata"]["uid"]},
        }
        user = deployer_user(namespace)
        try:
            answer = await self._request(
                live, lambda r: self._client.write("DELETE", _path(r, namespace, live), options, impersonate=user)
            )
        except GoneError, ConflictError:
            # With a conflict, another object has the name by now.
            return True
        return answer.get("kind") == "Status"

    async def apply(self, namespace: str, obj: Mapping[str, Any]) -> None:
        """Apply the object with Helm's field manager. Raises PortError."""
        await self._request(
            obj,
            lambda resource: self._client.write(
                "PATCH",
                _path(resource, namespace, obj),
                {**obj, "apiVersion": resource.api_version},
                query={"fieldManager": HELM, "force": "true"},
                content_type=APPLY_PATCH,
                impersonate=deployer_user(namespace),
            ),
        )

    async def _request[T](self, obj: Mapping[str, Any], send: Callable[[ApiResource], Awaitable[T]]) -> T:
        return await self._resources.request(str(obj.get("apiVersion", "")), str(obj.get("kind", "")), send)

    async def _confirm(
        self, resource: ApiResource, namespace: str, obj: Mapping[str, Any], fields: tuple[str, ...]
    ) -> RefusedUpdate | None:
        """A field is immutable if the object is valid as a new one, but is refused even as a whole in place of the
        live one. If only merging both fails, such as with a default that no longer fits, Helm can update it."""
        obj, path, user = (
            {**obj, "apiVersion": resource.api_version},
            _path(resource, namespace, obj),
            deployer_user(namespace),
        )
        try:
            await self._client.write("POST", path.rpartition("/")[0], obj, query=_DRY_RUN, impersonate=user)
        except AlreadyExistsError:
            pass
        except RefusedError as error:
            if not _TAKEN.search(str(error)):
                return None
        for _ in range(_ATTEMPTS):
            live = await self._client.get(path, impersonate=user)
            whole = {**obj, "metadata": {**obj["metadata"], "resourceVersion": live["metadata"]["resourceVersion"]}}
            try:
                await self._client.write("PUT", path, whole, query=_DRY_RUN, impersonate=user)
            except ConflictError:
                continue
            except RefusedError as error:
                fields = tuple(field for field in fields if field in _refused_fields(error))
                break
            return None
        return RefusedUpdate(fields, live) if fields else None


def _path(resource: ApiResource, namespace: str, obj: Mapping[str, Any]) -> str:
    metadata = obj["metadata"]
    return resource.path(str(metadata.get("namespace") or namespace), str(metadata["name"]))


def _refused_fields(error: RefusedError) -> tuple[str, ...]:
    """The fields that a refusal names; a single empty one if it only says that something is immutable."""
    fields = tuple(error.fields) if isinstance(error, InvalidError) else ()
    return fields or (("",) if _IMMUTABLE.search(str(error)) else ())
