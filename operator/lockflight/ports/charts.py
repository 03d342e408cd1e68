"""Charts and images in registries, and their signatures."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from lockflight.api import reasons
from lockflight.api.common import abridged
from lockflight.api.environment_rules import Trust
from lockflight.api.release import Chart
from lockflight.policy.approvals.rights import Signature, UntrustedSignature
from lockflight.ports.errors import PortError

_MAX_CAUSES: Final = 8


class ChartError(PortError):
    """A chart cannot be pulled, or is not the expected one. ``final``: retrying does not help."""

    def __init__(self, reason: str, message: str, *, final: bool) -> None:
        super().__init__(message)
        self.reason = reason
        self.final = final


class CacheError(ChartError):
    """The operator's own disk is full or cannot be written. It tries again."""

    def __init__(self, message: str) -> None:
        super().__init__(reasons.CACHE_FULL, message, final=False)


def combine_errors(errors: Sequence[ChartError]) -> ChartError:
    """One error with the messages of all. It has the reason of the first final one, or else of the first."""
    if len(errors) == 1:
        return errors[0]
    main = next((error for error in errors if error.final), errors[0])
    messages = dict.fromkeys(map(str, errors))
    return ChartError(main.reason, abridged(messages, _MAX_CAUSES, "; "), final=main.final)


class ImageError(PortError):
    """The digest of an image cannot be found out. The message says why, and what to do."""


class MissingImageError(ImageError):
    """The image cannot exist under this name, or its registry says that it does not."""


@dataclass(frozen=True, slots=True, weakref_slot=True)
class PulledChart:
    """A chart archive in the content-addressed cache, verified against ``digest`` when pulled and at every use."""

    digest: str
    path: Path
    archive: str
    """SHA-256 of the archive. ``digest`` may be that of an OCI index, for which a registry can serve several charts."""


class Signatures(Protocol):
    """Verifies signatures on evidence, offline and based only on the configured trust."""

    async def verified(self, attestation: str, trust: Trust) -> Signature:
        """Who signed it, among the identities in ``trust``. Never raises: what cannot be verified is not accepted."""
        ...


class NoSignatures:
    """Used if signatures cannot be verified: nothing counts as signed."""

    async def verified(self, attestation: str, trust: Trust) -> Signature:
        """Always unsigned."""
        del attestation, trust
        return UntrustedSignature("cannot be verified by this operator")


class Charts(Protocol):
    """Chart registries and repositories, with a cache by digest."""

    async def resolve(self, chart: Chart) -> str:
        """The digest of the reference: the pinned one, or the registry's current one. Raises ChartError."""
        ...

    async def pull(self, chart: Chart, digest: str) -> PulledChart:
        """The chart with exactly this digest, pulled from the registry at most once. Raises ChartError."""
        ...


class Images(Protocol):
    """Image registries, which are only asked for digests."""

    async def resolve(self, image: str) -> str:
        """The reference to deploy for an image: by digest, and from a mirror if there is one. Raises ImageError."""
        ...

    def needs_resolving(self, image: str) -> bool:
        """Whether ``resolve`` returns anything but ``image`` itself."""
        ...
