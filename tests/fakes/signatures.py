"""Signatures of charts and images in memory, without cryptography."""

import json
from collections import defaultdict

from lockflight.api.signatures import SIGNATURE, VerifiedSignature
from lockflight.policy.common.digests import content_digest
from lockflight.policy.plans.images import repository_of
from lockflight.policy.supply_chain.trusted_signers import Anchors, fingerprint
from lockflight.ports.errors import UnreachableError
from lockflight.ports.signatures import SignedDocuments, Verification, VerifierError


def _place(reference: str) -> str:
    return f"{repository_of(reference.removeprefix('oci://'))}@{reference.rpartition('@')[2]}"


class FakeArtifactSignatures:
    """Contains the documents that tests ``sign`` or ``attach``."""

    def __init__(self) -> None:
        self._documents: defaultdict[str, list[bytes]] = defaultdict(list)
        self.indexes: dict[str, tuple[str, ...]] = {}
        """By the digest of an index: the digests of its platforms."""
        self.asked: list[str] = []
        """All references whose documents were requested."""
        self.down = False
        """Set if no registry answers."""
        self.incomplete = ""
        """Set to the limit that every search reaches."""
        self.has_verifier = True

    def sign(self, reference: str, predicate_type: str = SIGNATURE, *, pem: str = "", **facts: str) -> bytes:
        """Sign with the public key ``pem``, or with ``root``, ``issuer``, ``subject``, and other facts."""
        signer = {"key": fingerprint(pem)} if pem else {}
        signed = {"digest": reference.rpartition("@")[2], "predicate_type": predicate_type, **signer, **facts}
        return self.attach(reference, json.dumps(signed).encode())

    def attach(self, reference: str, document: bytes) -> bytes:
        """Put anything next to an artifact, such as junk or the signature of another."""
        self._documents[_place(reference)].append(document)
        return document

    def remove(self, reference: str) -> None:
        """Delete all documents of an artifact."""
        self._documents.pop(_place(reference), None)

    async def find(self, reference: str) -> SignedDocuments:
        self.asked.append(reference)
        self._check_reachable()
        return SignedDocuments(tuple(self._documents[_place(reference)]), self.incomplete)

    async def platforms(self, reference: str) -> tuple[str, ...]:
        self._check_reachable()
        return self.indexes.get(reference.rpartition("@")[2], ())

    async def verify(self, document: bytes, digest: str, anchors: Anchors) -> Verification:
        try:
            facts = json.loads(document)
            signed_digest = facts.pop("digest")
            signature = VerifiedSignature(document=content_digest(document), **facts)
        except ValueError, KeyError:
            return Verification(problem="is not a signed document")
        if signature.root and anchors.roots and not self.has_verifier:
            msg = "sigstore-verifier is not installed"
            raise VerifierError(msg)
        if signature.key not in map(fingerprint, anchors.keys) and signature.root not in anchors.roots:
            if signature.root and anchors.missing_roots:
                msg = f"trustRoots lacks {', '.join(anchors.missing_roots)}"
                raise VerifierError(msg)
            return Verification(problem="is not signed by a trusted key or root")
        return Verification((signature,)) if signed_digest == digest else Verification(problem="is for another digest")

    def _check_reachable(self) -> None:
        if self.down:
            msg = "registry.example cannot be reached"
            raise UnreachableError(msg)
