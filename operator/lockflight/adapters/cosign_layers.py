"""Converts a signature in the registry layout of cosign 2 into a Sigstore bundle that can be archived.

Cosign 2 keeps the certificate and the log entry in the annotations of a layer; the bundle has everything in one file.
"""

import base64
import hashlib
import json
import ssl
from collections.abc import Mapping
from typing import Any, Final

from lockflight.adapters.signed_documents import SIMPLE_SIGNING

SIGNATURE_LAYER: Final = "application/vnd.dev.cosign.simplesigning.v1+json"
ATTESTATION_LAYER: Final = "application/vnd.dsse.envelope.v1+json"
_BUNDLE_V01: Final = "application/vnd.dev.sigstore.bundle+json;version=0.1"
"""Later versions need an inclusion proof, and cosign 2 keeps only the log's promise."""


def layer_document(media_type: str, annotations: Mapping[str, str], content: bytes) -> bytes:
    """Return the bundle, always as the same bytes, because its digest is recorded. Raises one of MALFORMED."""
    bundle = {"mediaType": _BUNDLE_V01, "verificationMaterial": _material(annotations)}
    if media_type == SIGNATURE_LAYER:
        signature = {
            "messageDigest": {"algorithm": "SHA2_256", "digest": _base64(hashlib.sha256(content).digest())},
            "signature": annotations["dev.cosignproject.cosign/signature"],
        }
        document = {SIMPLE_SIGNING: _base64(content), "bundle": {**bundle, "messageSignature": signature}}
    else:
        envelope = json.loads(content)
        signatures = [{"sig": each["sig"]} for each in envelope["signatures"]]
        signed = {"payload": envelope["payload"], "payloadType": envelope["payloadType"], "signatures": signatures}
        document = {**bundle, "dsseEnvelope": signed}
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def _material(annotations: Mapping[str, str]) -> dict[str, Any]:
    material: dict[str, Any] = {"publicKey": {}}
    if certificate := annotations.get("dev.sigstore.cosign/certificate"):
        leaf = _base64(ssl.PEM_cert_to_DER_cert(certificate.strip()))
        material = {"x509CertificateChain": {"certificates": [{"rawBytes": leaf}]}}
    if promise := annotations.get("dev.sigstore.cosign/bundle"):
        material["tlogEntries"] = [_log_entry(json.loads(promise))]
    if timestamp := annotations.get("dev.sigstore.cosign/rfc3161timestamp"):
        signed = json.loads(timestamp)["SignedRFC3161Timestamp"]
        material["timestampVerificationData"] = {"rfc3161Timestamps": [{"signedTimestamp": signed}]}
    return material


def _log_entry(promise: Mapping[str, Any]) -> dict[str, Any]:
    entry = promise["Payload"]
    body = json.loads(base64.b64decode(entry["body"]))
    return {
        "logIndex": str(entry["logIndex"]),
        "logId": {"keyId": _base64(bytes.fromhex(entry["logID"]))},
        "kindVersion": {"kind": body["kind"], "version": body["apiVersion"]},
        "integratedTime": str(entry["integratedTime"]),
        "inclusionPromise": {"signedEntryTimestamp": promise["SignedEntryTimestamp"]},
        "canonicalizedBody": entry["body"],
    }


def _base64(content: bytes) -> str:
    return base64.b64encode(content).decode()
