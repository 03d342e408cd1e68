"""Image registries in memory."""

import hashlib

from lockflight.policy.plans.images import BY_DIGEST
from lockflight.ports.charts import ImageError, MissingImageError


class FakeImages:
    """Contains the images that tests ``push``."""

    def __init__(self) -> None:
        self._digests: dict[str, str] = {}
        self.asked: list[str] = []
        """All images whose digest was requested."""
        self.down = False
        """Set if no registry answers."""

    def push(self, image: str, content: str = "") -> str:
        """Push an image under its tag. Returns its name with the digest."""
        self._digests[image] = hashlib.sha256(f"{image} {content}".encode()).hexdigest()
        return f"{image}@sha256:{self._digests[image]}"

    def needs_resolving(self, image: str) -> bool:
        return BY_DIGEST.search(image) is None

    async def resolve(self, image: str) -> str:
        self.asked.append(image)
        if self.down:
            msg = "registry registry.example cannot be reached"
            raise ImageError(msg)
        if image not in self._digests:
            msg = f"{image} does not exist: push it"
            raise MissingImageError(msg)
        return f"{image}@sha256:{self._digests[image]}"
