"""Verifies signatures that were made with keys."""

import base64
import binascii
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from lockflight.adapters.sigstore_verifier import InvalidDocumentError, Signed
from lockflight.policy.supply_chain.trusted_signers import fingerprint
from lockflight.ports.signatures import VerifierError

_MAX_SIGNATURES: Final = 8
_MIN_RSA_BITS: Final = 2048
_CURVES: Final = ("secp256r1", "secp384r1", "secp521r1")
_HASHES: Final = (hashes.SHA256(), hashes.SHA384(), hashes.SHA512())
"""A signature does not say which one it uses, and that differs between versions of cosign and key services."""


def verify_envelope(envelope: Mapping[str, Any], keys: Sequence[str]) -> Signed:
    """Which of the PEM ``keys`` signed a DSSE envelope. Raises as ``verify_message`` does."""
    payload_type, payload = str(envelope["payloadType"]), decode_base64(envelope["payload"])
    signatures = envelope["signatures"]
    if not isinstance(signatures, list) or not 0 < len(signatures) <= _MAX_SIGNATURES:
        msg = f"has no signatures, or more than {_MAX_SIGNATURES}"
        raise InvalidDocumentError(msg)
    # DSSE's pre-authentication encoding.
    message = b"DSSEv1 %d %b %d %b" % (len(payload_type.encode()), payload_type.encode(), len(payload), payload)
    signed = verify_message([decode_base64(each["sig"]) for each in signatures], message, keys)
    return Signed(signed.signers, payload_type, payload)


def verify_message(
    signatures: Sequence[bytes], message: bytes, keys: Sequence[str], *, is_digest: bool = False
) -> Signed:
    """Which of the PEM ``keys`` signed a message, or its SHA-256; maybe none.

    Raises VerifierError if none did, and one of them is unusable.
    """
    signers, unusable = [], []
    for pem in keys:
        checks = list(_checks(pem, message, is_digest=is_digest))
        if not checks:
            unusable.append(fingerprint(pem)[:19] or "a damaged one")
        elif any(_passes(check, signature) for check in checks for signature in signatures):
            signers.append({"key": fingerprint(pem)})
    if unusable and not signers:
        msg = (
            f"a trusted key ({unusable[0]}) is neither Ed25519 nor ECDSA (P-256, P-384, P-521) nor RSA with at least "
            f"{_MIN_RSA_BITS} bits: replace it"
        )
        raise VerifierError(msg)
    return Signed(tuple(signers))


def decode_base64(text: object) -> bytes:
    """Decodes standard or URL-safe base64, as allowed by DSSE. Raises ValueError."""
    try:
        return base64.b64decode(str(text).replace("-", "+").replace("_", "/"), validate=True)
    except binascii.Error as error:
        msg = "it is not valid base64"
        raise ValueError(msg) from error


def _checks(pem: str, message: bytes, *, is_digest: bool) -> Iterator[Callable[[bytes], None]]:
    """Yield a function for each scheme with which the key may have signed; none if it is unusable."""
    try:
        key = load_pem_public_key(pem.encode())
    except ValueError, UnsupportedAlgorithm:
        return
    if isinstance(key, ed25519.Ed25519PublicKey):
        yield _refuse if is_digest else partial(key.verify, data=message)
    for algorithm in _HASHES[:1] if is_digest else _HASHES:
        hashing = Prehashed(algorithm) if is_digest else algorithm
        if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in _CURVES:
            yield partial(key.verify, data=message, signature_algorithm=ec.ECDSA(hashing))
        elif isinstance(key, rsa.RSAPublicKey) and key.key_size >= _MIN_RSA_BITS:
            for scheme in (padding.PKCS1v15(), padding.PSS(padding.MGF1(algorithm), padding.PSS.AUTO)):
                yield partial(key.verify, data=message, padding=scheme, algorithm=hashing)


def _refuse(_: bytes) -> None:
    """Ed25519 needs the whole message."""
    raise InvalidSignature


def _passes(check: Callable[[bytes], None], signature: bytes) -> bool:
    with suppress(InvalidSignature):
        check(signature)
        return True
    return False
