"""Verifying the signed documents of charts and images, with the real verifier."""

import hashlib
import json
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from lockflight.adapters import sigstore_verifier
from lockflight.adapters.cosign_layers import ATTESTATION_LAYER, SIGNATURE_LAYER, layer_document
from lockflight.adapters.signed_documents import verify_document
from lockflight.api.signatures import SIGNATURE, SLSA_V1, VerifiedSignature
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.trusted_signers import Anchors, fingerprint
from lockflight.ports.signatures import Verification, VerifierError
from tests.signing import ISSUER, SUBJECT, Sigstore, about, b64, envelope, p256, pem, sign, simple_signing

MANIFEST = b'{"schemaVersion": 2}'
IMAGE, OTHER = content_digest(MANIFEST), "sha256:" + "b" * 64
KEY, PUBLIC, GITHUB = p256(), Sigstore(), Sigstore(has_log=False)
ANCHORS = Anchors((pem(KEY),), {"public": PUBLIC.trusted_root, "github": GITHUB.trusted_root})
SOURCE = {"repository": "https://git.example/shop", "commit": "c" * 40, "ref": "refs/tags/v1.0.0"}
SAID = about(IMAGE, SIGNATURE)


def encoded(document: Any) -> bytes:
    return document if isinstance(document, bytes) else json.dumps(document).encode()


def check(document: Any, digest: str = IMAGE, anchors: Anchors = ANCHORS) -> Verification:
    result = verify_document(encoded(document), digest, anchors)
    assert bool(result.signatures) != bool(result.problem)
    return result


def old_layout(sigstore: Sigstore, said: Any) -> bytes:
    content, annotations = sigstore.layer(said, **SOURCE)
    return layer_document(SIGNATURE_LAYER if isinstance(said, bytes) else ATTESTATION_LAYER, annotations, content)


def old_signature(payload: bytes, signature: bytes, **annotations: str) -> bytes:
    annotations["dev.cosignproject.cosign/signature"] = b64(signature)
    return layer_document(SIGNATURE_LAYER, annotations, payload)


@pytest.mark.parametrize(
    ("root", "document"),
    [
        ("public", encoded(PUBLIC.bundle(SAID, **SOURCE))),
        ("github", encoded(GITHUB.bundle(SAID, **SOURCE))),
        ("public", old_layout(PUBLIC, simple_signing(IMAGE))),
        ("github", old_layout(GITHUB, simple_signing(IMAGE))),
        ("public", old_layout(PUBLIC, SAID)),
    ],
    ids=["bundle", "bundle without log", ".sig", ".sig without log", ".att"],
)
def test_a_keyless_document_gives_the_facts_of_its_certificate_for_its_digest_only(root: str, document: bytes) -> None:
    facts = {"document": content_digest(document), "predicate_type": SIGNATURE, "issuer": ISSUER, "subject": SUBJECT}
    assert check(document).signatures == (VerifiedSignature(root=root, **facts, **SOURCE),)
    assert check(document, OTHER).problem == "is for another digest"


def test_an_attestation_keeps_its_type_and_what_it_states_stays_apart_from_the_certificate() -> None:
    source = {"uri": "git+https://git.example/other@refs/heads/main", "digest": {"gitCommit": "d" * 40}}
    said = about(IMAGE, SLSA_V1, {"buildDefinition": {"resolvedDependencies": [source]}})
    (signature,) = check(GITHUB.bundle(said, **SOURCE)).signatures
    assert (signature.predicate_type, signature.commit, signature.stated_commit) == (SLSA_V1, "c" * 40, "d" * 40)
    assert (signature.repository, signature.stated_repository) == (SOURCE["repository"], "https://git.example/other")


def test_the_root_decides_what_a_bundle_needs() -> None:
    without_log = Sigstore(ca=PUBLIC.ca, tsa=PUBLIC.tsa, has_log=False)
    bundle = without_log.bundle(SAID)
    assert check(bundle, anchors=Anchors(roots={"own": without_log.trusted_root})).signatures
    assert "root public: failed to verify log inclusion" in check(bundle).problem

    bundle = GITHUB.bundle(SAID)
    del bundle["verificationMaterial"]["timestampVerificationData"]
    assert "root github: failed to verify timestamps" in check(bundle).problem
    assert "%!" not in check(bundle).problem


def test_a_timestamp_has_to_be_trusted_and_within_the_life_of_the_certificate() -> None:
    assert check(GITHUB.bundle(SAID, signed_at=GITHUB.now + timedelta(minutes=11))).problem
    assert check(Sigstore(ca=GITHUB.ca, has_log=False).bundle(SAID)).problem
    assert check(Sigstore(tsa=GITHUB.tsa, has_log=False).bundle(SAID)).problem


def test_a_signature_cannot_be_moved_to_another_payload() -> None:
    payload = simple_signing(OTHER)
    for document in (old_layout(PUBLIC, payload), old_signature(payload, sign(KEY, payload))):
        assert check(document, OTHER).signatures
        assert check({**json.loads(document), "simpleSigning": b64(simple_signing(IMAGE))}).problem


@pytest.mark.parametrize("name", ["dsseEnvelope", "dsse_envelope"])
def test_a_valid_envelope_does_not_vouch_for_a_message_beside_it(name: str) -> None:
    bundle = GITHUB.bundle(about(OTHER, SIGNATURE))
    bundle[name] = bundle.pop("dsseEnvelope")
    bundle["messageSignature"] = {"signature": b64(b"x")}
    assert check(bundle).problem
    assert check({"simpleSigning": b64(simple_signing(IMAGE)), "bundle": bundle}).problem


def test_keys_sign_in_every_form_without_the_verifier(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sigstore_verifier, "PROGRAM", "no-such-verifier")
    payload, certificate = simple_signing(IMAGE), PUBLIC.layer(b"")[1]["dev.sigstore.cosign/certificate"]
    for document in (
        envelope(KEY, SAID),
        old_signature(payload, sign(KEY, payload)),
        old_signature(payload, sign(KEY, payload), **{"dev.sigstore.cosign/certificate": certificate}),
        {"verificationMaterial": {"publicKey": {}}, "messageSignature": {"signature": b64(sign(KEY, MANIFEST))}},
    ):
        (signature,) = check(document).signatures
        assert (signature.key, signature.root, signature.predicate_type) == (fingerprint(pem(KEY)), None, SIGNATURE)
        assert check(document, OTHER).problem
    assert check(envelope(p256(), SAID)).problem == "was modified, or is not signed by a trusted key"


def test_rsa_with_pss_counts_also_next_to_an_unusable_key() -> None:
    key, payload = rsa.generate_private_key(65537, 2048), simple_signing(IMAGE)
    pss = padding.PSS(padding.MGF1(hashes.SHA512()), hashlib.sha512().digest_size)
    document = old_signature(payload, key.sign(payload, pss, hashes.SHA512()))
    assert check(document, anchors=Anchors(("damaged", pem(key)))).signatures
    with pytest.raises(VerifierError, match="replace it"):
        check(document, anchors=Anchors(("damaged",)))


@pytest.mark.parametrize(
    "junk",
    [
        b"",
        b"<html>",
        b"\xff\xfe\xfd",
        b"[" * 100_000,
        b"7",
        [],
        {"simpleSigning": 1},
        {"messageSignature": None},
        {"verificationMaterial": {"certificate": {}}, "dsseEnvelope": {}},
        envelope(KEY, SAID, "text/plain"),
        envelope(KEY, {**SAID, "subject": "all"}),
        envelope(KEY, {**SAID, "predicateType": "x" * 600}),
        old_signature(encoded(SAID), sign(KEY, encoded(SAID))),
    ],
    ids=range(13),
)
def test_junk_is_a_problem_of_that_document(junk: Any) -> None:
    assert check(junk).problem


def test_a_log_entry_of_the_former_type_is_refused_with_advice() -> None:
    bundle = PUBLIC.bundle(SAID)
    bundle["verificationMaterial"]["tlogEntries"][0] |= {
        "kindVersion": {"kind": "intoto", "version": "0.0.1"},
        "canonicalizedBody": b64(b'{"apiVersion": "0.0.1", "kind": "intoto", "spec": {}}'),
    }
    assert "attest again with a current cosign" in check(bundle).problem


def test_a_root_may_be_saved_as_githubs_command_prints_it() -> None:
    anchors = Anchors(roots={"github": f"\ufeff{PUBLIC.trusted_root}\r\n{GITHUB.trusted_root}\r\n"})
    for sigstore in (PUBLIC, GITHUB):
        assert [each.root for each in check(sigstore.bundle(SAID), anchors=anchors).signatures] == ["github"]


@pytest.mark.parametrize("text", [" ", "{}", "<html>", PUBLIC.trusted_root[:-9]], ids=range(4))
def test_an_unusable_root_is_an_error_unless_another_vouches(text: str) -> None:
    anchors = Anchors(roots={"broken": text, "github": GITHUB.trusted_root})
    assert check(GITHUB.bundle(SAID), anchors=anchors).signatures
    with pytest.raises(VerifierError, match=r"a trust root is unusable \(broken: "):
        check(PUBLIC.bundle(SAID), anchors=anchors)


@pytest.mark.parametrize(
    ("script", "says"),
    [(None, "which is not installed"), ("echo full >&2; exit 2", "exit code 2: full"), ("echo", "gave no answer")],
)
def test_a_missing_or_failing_verifier_is_an_error(
    script: str | None, says: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "verifier"
    if script:
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o700)
    monkeypatch.setattr(sigstore_verifier, "PROGRAM", str(program))
    with pytest.raises(VerifierError, match=says):
        check(PUBLIC.bundle(SAID))
