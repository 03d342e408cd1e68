"""Finds the URL path under which the API server serves a kind, by discovery.

A manifest can be older than the cluster, and name an API version that is gone. Another version is used then.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from lockflight.adapters.api_client import KubeClient, NotServedError, path_of
from lockflight.ports.errors import GoneError


@dataclass(frozen=True, slots=True)
class ApiResource:
    """A kind in a version that the API server serves."""

    api_version: str
    plural: str
    namespaced: bool

    def path(self, namespace: str, *name: str) -> str:
        """The URL path of its objects, or of one. ``namespace`` does not count for a cluster-scoped kind."""
        scope = ("namespaces", namespace) if self.namespaced else ()
        return _root(self.api_version) + path_of(*scope, self.plural, *name)


class ApiResources:
    """Looks up kinds, and remembers them until the API server stops serving them."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._known: dict[tuple[str, str], ApiResource] = {}
        """By the API version and the kind in manifests."""

    async def request[T](self, api_version: str, kind: str, send: Callable[[ApiResource], Awaitable[T]]) -> T:
        """Call ``send`` with the kind in this version, or else in another version of its group.

        Raises PortError; GoneError if no version has the kind.
        """
        for _ in range(2):
            resource = await self.find(api_version, kind)
            if resource is None:
                break
            try:
                return await send(resource)
            except NotServedError:
                self._known.pop((api_version, kind), None)
        msg = f"the API server has no kind {kind} in {api_version}"
        raise GoneError(msg)

    async def find(self, api_version: str, kind: str) -> ApiResource | None:
        """The kind in this version, or else in another version of its group; None if none has it. Raises PortError."""
        if (api_version, kind) not in self._known:
            await self._read_version(api_version)
        if (api_version, kind) in self._known:
            return self._known[api_version, kind]
        for other in await self._other_versions(api_version):
            await self._read_version(other)
            if (other, kind) in self._known:
                return self._known.setdefault((api_version, kind), self._known[other, kind])
        return None

    async def of_group(self, group: str) -> dict[str, ApiResource]:
        """The kinds of an API group, each in the most preferred version that has it. Raises PortError."""
        versions = await self._other_versions(f"{group}/") if group else ["v1"]
        for version in versions:
            await self._read_version(version)
        return {
            kind: each for version in reversed(versions) for (of, kind), each in self._known.items() if of == version
        }

    async def _read_version(self, api_version: str) -> None:
        try:
            resources = (await self._client.get(_root(api_version))).get("resources") or ()
        except GoneError, NotServedError:
            return
        for resource in resources:
            if "/" not in resource["name"]:
                found = ApiResource(api_version, str(resource["name"]), resource["namespaced"] is not False)
                self._known[api_version, str(resource["kind"])] = found

    async def _other_versions(self, api_version: str) -> list[str]:
        """Those of the same group, the preferred one first."""
        group = api_version.rpartition("/")[0]
        try:
            versions = (await self._client.get(path_of("apis", group))).get("versions") or () if group else ()
        except GoneError, NotServedError:
            return []
        return [version["groupVersion"] for version in versions if version["groupVersion"] != api_version]


def _root(api_version: str) -> str:
    return path_of("apis", *api_version.split("/")) if "/" in api_version else path_of("api", api_version)
