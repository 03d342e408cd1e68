"""Verifies the signed documents of charts and images offline: in the operator, and on an auditor's computer.

A document is a Sigstore bundle or a DSSE envelope. A signature in the layout of cosign 2 signs a small JSON text
that a bundle has no place for, so its document is ``{"simpleSigning": TEXT, "bundle": BUNDLE}``.
"""

import hashlib
import json
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from lockflight.adapters.public_keys import decode_base64, verify_envelope, verify_message
from lockflight.adapters.sigstore_verifier import InvalidDocumentError, Signed, verify_keyless
from lockflight.api.signatures import SIGNATURE, VerifiedSignature
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.signed_statements import Claim, read_simple_signing, read_statement
from lockflight.policy.supply_chain.trusted_signers import Anchors
from lockflight.ports.signatures import Verification, VerifierError

SIMPLE_SIGNING: Final = "simpleSigning"
MALFORMED: Final = (ValueError, LookupError, TypeError, AttributeError, RecursionError)
"""What reading JSON of an unexpected shape raises."""


def verify_document(document: bytes, digest: str, anchors: Anchors) -> Verification:
    """Who signed what about ``digest``, among the keys and roots. Raises VerifierError if that cannot be judged."""
    try:
        signed, claim = _verify(json.loads(document), digest, anchors)
        if digest not in claim.digests:
            return Verification(problem="is for another digest")
        facts = {
            "document": content_digest(document),
            "predicate_type": claim.predicate_type,
            "stated_repository": claim.repository,
            "stated_commit": claim.commit,
        }
        return Verification(tuple(VerifiedSignature.model_validate({**facts, **each}) for each in signed.signers))
    except InvalidDocumentError as error:
        return Verification(problem=str(error))
    except MALFORMED as error:
        return Verification(problem=describe_malformed(error))


def describe_malformed(error: Exception) -> str:
    """Completes "the document …"."""
    return f"cannot be verified: {type(error).__name__}: {' '.join(str(error).split())[:200]}"


def is_keyless(bundle: Mapping[str, Any]) -> bool:
    """Whether it has a certificate."""
    return not {"certificate", "x509CertificateChain"}.isdisjoint(bundle.get("verificationMaterial") or ())


def _verify(document: Mapping[str, Any], digest: str, anchors: Anchors) -> tuple[Signed, Claim]:
    if SIMPLE_SIGNING in document:
        message = decode_base64(document[SIMPLE_SIGNING])
        return _verify_message(document["bundle"], message, anchors), read_simple_signing(message)
    if "messageSignature" in document:
        # What cosign sign-blob makes of the manifest itself.
        raw_digest = bytes.fromhex(digest.removeprefix("sha256:"))
        return _verify_message(document, raw_digest, anchors, is_digest=True), Claim(SIGNATURE, frozenset({digest}))
    envelope = document.get("dsseEnvelope", document)
    signed = _by_root_or_key(document, anchors, b"", partial(verify_envelope, envelope, anchors.keys))
    return signed, read_statement(signed.payload_type, signed.payload)


def _verify_message(bundle: Mapping[str, Any], message: bytes, anchors: Anchors, *, is_digest: bool = False) -> Signed:
    # With a message signature, a bundle cannot also have an envelope: the verifier refuses both together.
    signature = decode_base64(bundle["messageSignature"]["signature"])
    by_key = partial(verify_message, [signature], message, anchors.keys, is_digest=is_digest)
    return _by_root_or_key(bundle, anchors, message if is_digest else hashlib.sha256(message).digest(), by_key)


def _by_root_or_key(
    bundle: Mapping[str, Any], anchors: Anchors, message_digest: bytes, by_key: Callable[[], Signed]
) -> Signed:
    """Verify the bundle by a trusted root or else by a trusted key, whatever certificate comes with it."""
    refusal: Exception = InvalidDocumentError("was modified, or is not signed by a trusted key")
    if is_keyless(bundle):
        try:
            return verify_keyless(bundle, anchors, message_digest)
        except (InvalidDocumentError, VerifierError) as error:
            refusal = error
    signed = by_key()
    if not signed.signers:
        raise refusal
    return signed
