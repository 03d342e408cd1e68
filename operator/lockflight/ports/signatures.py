"""The signatures and attestations of charts and images."""

from dataclasses import dataclass
from typing import Final, Protocol

from lockflight.api.signatures import VerifiedSignature
from lockflight.policy.supply_chain.trusted_signers import Anchors
from lockflight.ports.errors import PortError

_UNAVAILABLE: Final = "this operator cannot read signatures"


class VerifierError(PortError):
    """A document cannot be judged, because the verifier is missing or fails, or a root is unusable."""


@dataclass(frozen=True, slots=True)
class SignedDocuments:
    """What a registry has for a digest. Nothing in it is verified."""

    documents: tuple[bytes, ...] = ()
    """JSON that can be archived, and verified without the registry."""
    incomplete: str = ""
    """The limit that was reached, and what to do. Then what is not among ``documents`` may still exist."""


@dataclass(frozen=True, slots=True)
class Verification:
    """The result for one document: a signature for each key or root that vouches for it, or else the problem."""

    signatures: tuple[VerifiedSignature, ...] = ()
    problem: str = ""
    """Completes "the document …", such as "is for another digest"."""


class ArtifactSignatures(Protocol):
    """A ``reference`` is HOST/REPOSITORY[:TAG]@sha256:…, with or without oci://. Mirrors are the caller's concern."""

    async def find(self, reference: str) -> SignedDocuments:
        """The documents in the layouts of cosign 2, cosign 3, and GitHub. Raises PortError."""
        ...

    async def platforms(self, reference: str) -> tuple[str, ...]:
        """The digests of the images that an index lists; empty if it is not an index. Raises PortError."""
        ...

    async def verify(self, document: bytes, digest: str, anchors: Anchors) -> Verification:
        """Who signed what about ``digest``. Needs no network. Raises VerifierError."""
        ...


class NoArtifactSignatures:
    """Used if nobody can be asked: every question fails, so that nothing reads as unsigned."""

    async def find(self, reference: str) -> SignedDocuments:
        """Raises PortError."""
        del reference
        raise PortError(_UNAVAILABLE)

    async def platforms(self, reference: str) -> tuple[str, ...]:
        """Raises PortError."""
        del reference
        raise PortError(_UNAVAILABLE)

    async def verify(self, document: bytes, digest: str, anchors: Anchors) -> Verification:
        """Raises VerifierError."""
        del document, digest, anchors
        raise VerifierError(_UNAVAILABLE)
