"""What backups need: the hub's objects exactly as they are stored, and the operator's key."""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from lockflight.api.common import Manifest


class Manifests(Protocol):
    """Lockflight's objects as JSON, also those that cannot be parsed. Every method raises PortError or a subclass."""

    async def list(self, kind: str) -> Sequence[Manifest]:
        """All objects of a kind."""
        ...

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest | None:
        """Create an object without its status; None if it is valid, but the name exists."""
        ...

    async def patch(self, manifest: Manifest, patch: Mapping[str, Any], *, status: bool = False) -> Manifest:
        """Merge-patch the object with the name of ``manifest``, or its status."""
        ...

    async def delete(self, manifest: Manifest) -> None:
        """Delete the object with the UID of ``manifest``; no effect if it no longer exists."""
        ...

    async def namespace(self, name: str) -> Mapping[str, Any] | None:
        """The metadata of a namespace; None if it does not exist."""
        ...

    async def annotate_namespace(self, name: str, annotations: Mapping[str, str]) -> None:
        """Set annotations on a namespace."""
        ...


class SigningKey(Protocol):
    """The key with which the operator signs checkpoints and backups."""

    def sign(self, content: bytes) -> bytes:
        """The signature of ``content``."""
        ...

    def is_signed(self, content: bytes, signature: bytes) -> bool:
        """Whether this key made the signature."""
        ...
