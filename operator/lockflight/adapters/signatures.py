"""Verifies signatures on evidence offline, based only on the trust of the environment."""

import asyncio
import base64
import binascii
import json
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Self

import aiohttp
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key

from lockflight.adapters import network
from lockflight.api.environment_rules import SigstoreTrust, Trust, TrustedKey
from lockflight.policy.audit.chain import checkpoint_text, signed_bytes
from lockflight.policy.terms.rights import Signature, Signer, TrustedSignature, UntrustedSignature
from lockflight.ports.errors import RefusedError, UnreachableError

_BUNDLE: Final = "application/vnd.dev.sigstore.bundle"
_HASHES: Final[Mapping[str, hashes.HashAlgorithm]] = {
    "secp256r1": hashes.SHA256(),
    "secp384r1": hashes.SHA384(),
    "secp521r1": hashes.SHA512(),
}
# sigstore-python verifies a certificate only together with its log entry and its certificate transparency timestamp.
_NOT_LOGGED: Final = (
    "cannot be verified: it is keyless and has no transparency log entry, like GitHub's attestations for private "
    "repositories. A timestamp is not enough: sign with a key in entry.trust.keys, or with a Sigstore that has a log"
)
_MOST_KEPT: Final = 512
_MOST_SIGNATURES: Final = 8


class SignatureVerifier:
    """Implements the Signatures port. Remembers results for the same trust."""

    def __init__(self) -> None:
        self._known: OrderedDict[tuple[str, str], Signature] = OrderedDict()

    async def verified(self, attestation: str, trust: Trust) -> Signature:
        """Who signed it, among the identities in ``trust``."""
        key = (attestation, trust.model_dump_json())
        cached = self._known.get(key)
        if cached is None:
            # Takes some milliseconds and initially loads a library, so it runs outside the event loop.
            cached = self._known[key] = await asyncio.to_thread(verify, attestation, trust)
            if len(self._known) > _MOST_KEPT:
                self._known.popitem(last=False)
        return cached


def verify(attestation: str, trust: Trust) -> Signature:
    """Who signed ``attestation``, a DSSE envelope or Sigstore bundle in JSON, or why it is not accepted."""
    try:
        document = json.loads(attestation)
        if not isinstance(document, dict):
            return UntrustedSignature("is neither a DSSE envelope nor a Sigstore bundle")
        if not str(document.get("mediaType", "")).startswith(_BUNDLE):
            return _by_key(document, trust)
        material = document.get("verificationMaterial") or {}
        if "publicKey" in material:
            return _by_key(document.get("dsseEnvelope") or {}, trust)
        if not material.get("tlogEntries"):
            return UntrustedSignature(_NOT_LOGGED)
        if trust.sigstore is None:
            return UntrustedSignature("is signed by an identity, but entry.trust has no sigstore")
        return _by_identity(attestation, trust.sigstore)
    except Exception as problem:  # noqa: BLE001 - what cannot be verified does not count, whatever the cause
        return UntrustedSignature(f"cannot be verified: {type(problem).__name__}: {str(problem)[:200]}")


def _by_key(envelope: Mapping[str, Any], trust: Trust) -> Signature:
    if not trust.keys:
        return UntrustedSignature("is signed by a key, but entry.trust has no keys")
    payload_type, payload = str(envelope["payloadType"]), _decoded(envelope["payload"])
    signatures = envelope["signatures"]
    if not isinstance(signatures, list) or not 0 < len(signatures) <= _MOST_SIGNATURES:
        return UntrustedSignature(f"has no signatures, or more than {_MOST_SIGNATURES}")
    signed = _pae(payload_type, payload)
    raw = [_decoded(row["sig"]) for row in signatures]
    signers = tuple(_signer(key) for key in trust.keys if any(_holds(key, signature, signed) for signature in raw))
    if not signers:
        names = ", ".join(key.name for key in trust.keys)
        return UntrustedSignature(f"was modified, or is not signed by any key in entry.trust ({names})")
    return TrustedSignature(payload_type, payload, signers)


def _signer(key: TrustedKey) -> Signer:
    return Signer(f"key {key.name}", key.types, key.not_after)


def _holds(key: TrustedKey, signature: bytes, signed: bytes) -> bool:
    public = load_pem_public_key(key.pem.encode())
    try:
        if isinstance(public, ed25519.Ed25519PublicKey):
            public.verify(signature, signed)
        elif isinstance(public, ec.EllipticCurvePublicKey) and public.curve.name in _HASHES:
            public.verify(signature, signed, ec.ECDSA(_HASHES[public.curve.name]))
        else:
            msg = f"key {key.name} in entry.trust is neither Ed25519 nor ECDSA"
            raise ValueError(msg)
    except InvalidSignature:
        return False
    return True


def _pae(payload_type: str, payload: bytes) -> bytes:
    """The bytes covered by a DSSE signature (pre-authentication encoding)."""
    kind = payload_type.encode()
    return b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(payload), payload)


def _decoded(text: Any) -> bytes:
    """Decodes standard or URL-safe base64, as allowed by DSSE. Raises ValueError."""
    try:
        return base64.b64decode(str(text).replace("-", "+").replace("_", "/"), validate=True)
    except binascii.Error as problem:
        msg = "it is not valid base64"
        raise ValueError(msg) from problem


def _by_identity(bundle: str, trust: SigstoreTrust) -> Signature:
    # Loading takes a second, and most environments never need it.
    from sigstore.models import Bundle, TrustedRoot
    from sigstore.verify import Verifier, policy
    from sigstore_models.trustroot.v1 import TrustedRoot as Root

    read = Bundle.from_json(bundle)
    verifier = Verifier(trusted_root=TrustedRoot(Root.from_json(trust.trusted_root)))
    rules = [
        (identity, policy.Identity(identity=identity.subject, issuer=identity.issuer)) for identity in trust.identities
    ]
    payload_type, payload = verifier.verify_dsse(read, policy.AnyOf([rule for _, rule in rules]))

    def signers() -> Iterator[Signer]:
        for identity, rule in rules:
            try:
                rule.verify(read.signing_certificate)
            except Exception:  # noqa: BLE001, S112 - another one of the list matched
                continue
            yield Signer(f"{identity.subject} of {identity.issuer}", identity.types)

    return TrustedSignature(payload_type, payload, tuple(signers()))


# Implements the Checkpoints port: signed with Ed25519 (RFC 8032) and posted to a URL.


_SECONDS = 10.0


class CheckpointKey:
    """Implements the port SigningKey."""

    def __init__(self, key: Path | Ed25519PrivateKey) -> None:
        """A file has an Ed25519 private key in PEM without a password. Raises ValueError if it has not, and OSError."""
        try:
            loaded = load_pem_private_key(key.read_bytes(), password=None) if isinstance(key, Path) else key
        except (ValueError, TypeError) as problem:
            msg = f"{key} is not a private key in PEM without a password"
            raise ValueError(msg) from problem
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
        timeout = aiohttp.ClientTimeout(total=_SECONDS)
        headers = {"Content-Type": "application/json"}
        try:
            async with (
                network.session(timeout=timeout) as session,
                session.post(self._url, data=data, headers=headers, allow_redirects=False) as answer,
            ):
                status, content_type = answer.status, answer.content_type
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as problem:
            cause = network.explain(problem, self._url) or type(problem).__name__
            msg = f"the receiver of checkpoints did not answer: {cause}"
            raise UnreachableError(msg) from problem
        if not 200 <= status < 300:
            msg = f"the receiver of checkpoints returned status {status}"
            if page := network.explain_answer(self._url, status, content_type):
                msg += f": {page}"
            raise (RefusedError if 300 <= status < 500 else UnreachableError)(msg)
