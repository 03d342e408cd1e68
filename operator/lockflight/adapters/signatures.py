"""Verifies signatures on evidence offline, and signs the audit trail's checkpoints and backups.

Evidence, such as a test result, counts as signed only by the keys and identities that the environment trusts.
"""

import asyncio
import json
from collections import OrderedDict
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Self

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from lockflight.adapters.answers import Service
from lockflight.adapters.public_keys import verify_envelope
from lockflight.adapters.signed_documents import MALFORMED, describe_malformed, is_keyless
from lockflight.adapters.sigstore_verifier import MAX_AT_ONCE, InvalidDocumentError, verify_keyless
from lockflight.api.environment_rules import Trust
from lockflight.api.signatures import VerifiedSignature
from lockflight.memory import files
from lockflight.memory.places import Places
from lockflight.policy.approvals.rights import Signature, Signer, TrustedSignature, UntrustedSignature
from lockflight.policy.audit.checkpoints import checkpoint_text, signed_bytes
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.trusted_signers import anchors_of, fingerprint, matching_identities
from lockflight.ports.signatures import VerifierError

_BUNDLE: Final = "application/vnd.dev.sigstore.bundle"
_MAX_KEPT: Final = 512


class SignatureVerifier:
    """Implements the Signatures port. Remembers results for the same trust."""

    def __init__(self, roots: Mapping[str, str] | None) -> None:
        """``roots`` is the chart value ``trustRoots``."""
        self._roots = roots or {}
        self._verifying = Places(1, size=MAX_AT_ONCE)
        self._known: OrderedDict[tuple[str, str], Signature] = OrderedDict()

    async def verified(self, attestation: str, trust: Trust) -> Signature:
        """Who signed it, among the identities in ``trust``."""
        key = (attestation, trust.model_dump_json())
        cached = self._known.get(key)
        if cached is None:
            try:
                async with self._verifying.taken():
                    cached = self._known[key] = await asyncio.to_thread(_judge, attestation, trust, self._roots)
            except VerifierError as error:
                # Not remembered: the next attempt may work.
                return UntrustedSignature(f"gave a signature that cannot be verified now: {error}", is_error=True)
            if len(self._known) > _MAX_KEPT:
                self._known.popitem(last=False)
        return cached


def _judge(attestation: str, trust: Trust, roots: Mapping[str, str]) -> Signature:
    """Verify the attestation, and return who has signed it. Raises VerifierError."""
    try:
        document = json.loads(attestation)
        if not isinstance(document, dict):
            return UntrustedSignature("is neither a DSSE envelope nor a Sigstore bundle")
        if not str(document.get("mediaType", "")).startswith(_BUNDLE):
            return _by_key(document, trust)
        if is_keyless(document):
            return _by_identity(document, trust, roots)
        return _by_key(document.get("dsseEnvelope") or {}, trust)
    except InvalidDocumentError as error:
        return UntrustedSignature(str(error))
    except MALFORMED as error:
        return UntrustedSignature(describe_malformed(error))


def _by_key(envelope: Mapping[str, Any], trust: Trust) -> Signature:
    if not trust.keys:
        return UntrustedSignature("is signed by a key, but entry.trust has no keys")
    signed = verify_envelope(envelope, [key.pem for key in trust.keys])
    keys = [key for key in trust.keys if {"key": fingerprint(key.pem)} in signed.signers]
    if not keys:
        names = ", ".join(key.name for key in trust.keys)
        return UntrustedSignature(f"was modified, or is not signed by any key in entry.trust ({names})")
    signers = tuple(Signer(f"key {key.name}", key.types, key.not_after) for key in keys)
    return TrustedSignature(signed.payload_type, signed.payload, signers)


def _by_identity(bundle: Mapping[str, Any], trust: Trust, roots: Mapping[str, str]) -> Signature:
    signed = verify_keyless(bundle, anchors_of([trust], roots))
    signed_content = {"document": content_digest(signed.payload), "predicate_type": signed.payload_type}
    # Not validated: these are not stored, so the limits of a status do not apply.
    certificates = [VerifiedSignature.model_construct(None, **signed_content, **each) for each in signed.signers]
    signers = tuple(
        Signer(f"{certificate.subject} of {certificate.issuer}", identity.types)
        for certificate in certificates
        for identity in matching_identities(certificate, trust)
    )
    if not signers:
        first = certificates[0]
        where = f" in {first.repository}" if first.repository else ""
        return UntrustedSignature(
            f"cannot be verified: no identity in entry.trust matches {first.subject} of {first.issuer}{where}"
        )
    return TrustedSignature(signed.payload_type, signed.payload, signers)


# Implements the Checkpoints port: signed with Ed25519 (RFC 8032) and posted to a URL.


_RECEIVER: Final = Service("the receiver of checkpoints", seconds=10.0, max_bytes=0)


class CheckpointKey:
    """Implements the port SigningKey."""

    def __init__(self, key: Path | Ed25519PrivateKey) -> None:
        """A file has an Ed25519 private key in PEM without a password. Raises ValueError if it has not, and OSError."""
        try:
            loaded = load_pem_private_key(files.read_pem(key), password=None) if isinstance(key, Path) else key
        except (ValueError, TypeError) as error:
            msg = f"{key} is not a private key in PEM without a password"
            raise ValueError(msg) from error
        if not isinstance(loaded, Ed25519PrivateKey):
            msg = f"{key} is not an Ed25519 key: create one with openssl genpkey -algorithm ed25519"
            raise ValueError(msg)
        self._key = loaded

    @classmethod
    def derived_from(cls, secret: bytes) -> Self:
        """The key for backups that belongs to the key for digests of secret values."""
        # Not an HMAC with that key: plans show those, of values that others choose.
        seed = HKDF(hashes.SHA256(), 32, salt=b"lockflight.dev/backup-key/v1", info=b"").derive(secret)
        return cls(Ed25519PrivateKey.from_private_bytes(seed))

    def sign(self, content: bytes) -> bytes:
        """The signature of ``content``."""
        return self._key.sign(content)

    def is_signed(self, content: bytes, signature: bytes) -> bool:
        """Whether this key made the signature."""
        try:
            self._key.public_key().verify(signature, content)
        except InvalidSignature:
            return False
        return True


class SignedWebhook:
    """Sends each checkpoint as one POST without following redirects. Any 2xx response means that it was stored."""

    def __init__(self, url: str, key: Path) -> None:
        """``key`` is an Ed25519 private key in PEM without a password. Raises ValueError if it is not, and OSError."""
        self._url = url
        self._key = CheckpointKey(key)

    async def post(self, content: Mapping[str, Any]) -> None:
        """Sign and post. Raises RefusedError, UnreachableError. The errors do not contain the URL, which may include a
        token."""
        data = checkpoint_text(content, self._key.sign(signed_bytes(content)))
        headers = {"Content-Type": "application/json"}
        async with _RECEIVER.session() as session:
            answer = await _RECEIVER.ask(session, "POST", self._url, data=data, headers=headers)
        if not answer.is_success:
            raise answer.error()
