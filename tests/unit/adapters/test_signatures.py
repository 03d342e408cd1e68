"""Signatures on evidence."""

import asyncio
import base64
import copy
import json
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from lockflight.adapters import sigstore_verifier
from lockflight.adapters.signatures import SignatureVerifier
from lockflight.api.environment_rules import Trust
from lockflight.policy.approvals.rights import Signer, TrustedSignature, UntrustedSignature
from tests.signing import ISSUER, SUBJECT, Private, Sigstore, b64, envelope, p256, pem, statement

CHART = "sha256:" + "c" * 64
SAID = statement(CHART)
KEY = p256()
HOME = Sigstore()


def by_keys(**keys: Private) -> Trust:
    return Trust.model_validate({"keys": [{"name": name, "pem": pem(key)} for name, key in keys.items()]})


def by_identity(sigstore: Sigstore = HOME, subject: str = SUBJECT, issuer: str = ISSUER) -> Trust:
    identities = [{"issuer": issuer, "subject": subject}]
    return Trust.model_validate({"sigstore": {"trustedRoot": sigstore.trusted_root, "identities": identities}})


def verify(attestation: str, trust: Trust) -> Any:
    return asyncio.run(SignatureVerifier({}).verified(attestation, trust))


def refusal(document: Any, trust: Trust) -> str:
    found = verify(document if isinstance(document, str) else json.dumps(document), trust)
    assert isinstance(found, UntrustedSignature), found
    return found.reason


@pytest.mark.parametrize(
    "key",
    [
        KEY,
        ed25519.Ed25519PrivateKey.generate(),
        ec.generate_private_key(ec.SECP384R1()),
        rsa.generate_private_key(65537, 2048),
    ],
    ids=["p256", "ed", "p384", "rsa"],
)
def test_a_signature_by_a_trusted_key_counts(key: Private) -> None:
    found = verify(json.dumps(envelope(key, SAID)), by_keys(other=p256(), ci=key))
    assert isinstance(found, TrustedSignature)
    assert (json.loads(found.payload), found.signers) == (SAID, (Signer("key ci"),))


def test_a_bundle_signed_with_a_key_counts() -> None:
    bundle = {
        "mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json",
        "verificationMaterial": {"publicKey": {"hint": "x"}, "tlogEntries": []},
        "dsseEnvelope": envelope(KEY, SAID),
    }
    assert isinstance(verify(json.dumps(bundle), by_keys(ci=KEY)), TrustedSignature)
    assert "not signed by any key" in refusal(bundle, by_keys(ci=p256()))


def _changed(**fields: Any) -> dict[str, Any]:
    return {**envelope(KEY, SAID), **fields}


@pytest.mark.parametrize(
    ("document", "says"),
    [
        (envelope(p256(), SAID), "was modified, or is not signed by any key in entry.trust (ci)"),
        (_changed(payload=b64(json.dumps(statement(CHART, result="FAILED")).encode())), "not signed by any key"),
        (_changed(payloadType="text/plain"), "not signed by any key"),
        (_changed(signatures=[]), "has no signature"),
        (_changed(signatures=[{"sig": b64(b"x")}] * 9), "or more than 8"),
        (_changed(signatures=[{"sig": "no base64!"}]), "cannot be verified"),
        (_changed(signatures="x"), "has no signature"),
        ({}, "cannot be verified"),
        ([], "is neither a DSSE envelope"),
        ("no json", "cannot be verified"),
        ("[" * 20_000, "cannot be verified"),
        (SAID, "cannot be verified"),
    ],
    ids=lambda value: str(value)[:32],
)
def test_forged_or_modified_attestations_do_not_count(document: Any, says: str) -> None:
    assert says in refusal(document, by_keys(ci=KEY))


def test_an_unsupported_key_type_counts_for_nothing() -> None:
    other = rsa.generate_private_key(public_exponent=65537, key_size=1024)  # noqa: S505
    trust = Trust.model_validate({"keys": [{"name": "old", "pem": pem(other)}]})
    assert "is neither Ed25519 nor ECDSA" in refusal(envelope(KEY, SAID), trust)


def test_keys_and_identities_are_not_interchangeable() -> None:
    assert "entry.trust has no keys" in refusal(envelope(KEY, SAID), by_identity())
    assert "entry.trust has no sigstore" in refusal(HOME.bundle(SAID), by_keys(ci=KEY))


def test_a_sigstore_bundle_counts_for_the_identity_in_its_certificate() -> None:
    found = verify(json.dumps(HOME.bundle(SAID)), by_identity())
    assert isinstance(found, TrustedSignature), found
    assert json.loads(found.payload) == SAID
    assert found.signers == (Signer(f"{SUBJECT} of {ISSUER}"),)


def _without_promise(bundle: dict[str, Any]) -> None:
    del bundle["verificationMaterial"]["tlogEntries"][0]["inclusionPromise"]


def _without_log(bundle: dict[str, Any]) -> None:
    bundle["verificationMaterial"]["tlogEntries"] = []


def _other_time(bundle: dict[str, Any]) -> None:
    bundle["verificationMaterial"]["tlogEntries"][0]["integratedTime"] = str(int(HOME.now.timestamp()) + 120)


def _other_root(bundle: dict[str, Any]) -> None:
    bundle["verificationMaterial"]["tlogEntries"][0]["inclusionProof"]["rootHash"] = b64(b"x" * 32)


def _other_payload(bundle: dict[str, Any]) -> None:
    bundle["dsseEnvelope"]["payload"] = b64(json.dumps(statement(CHART, result="FAILED")).encode())


def _other_envelope(bundle: dict[str, Any]) -> None:
    bundle["dsseEnvelope"] = HOME.bundle(statement(CHART, kind="unit-tests"))["dsseEnvelope"]


def _other_entry(bundle: dict[str, Any]) -> None:
    """A log entry that is in the log, of something else."""
    bundle["verificationMaterial"]["tlogEntries"] = HOME.bundle(SAID)["verificationMaterial"]["tlogEntries"]


def _own_certificate(bundle: dict[str, Any]) -> None:
    """Somebody else's certificate over one's own signature."""
    bundle["verificationMaterial"]["certificate"] = HOME.bundle(SAID)["verificationMaterial"]["certificate"]


@pytest.mark.parametrize(
    "forge",
    [
        _without_promise,
        _without_log,
        _other_time,
        _other_root,
        _other_payload,
        _other_envelope,
        _other_entry,
        _own_certificate,
    ],
    ids=lambda forge: forge.__name__,
)
def test_a_forged_bundle_does_not_count(forge: Callable[[dict[str, Any]], None]) -> None:
    bundle = copy.deepcopy(HOME.bundle(SAID))
    assert isinstance(verify(json.dumps(bundle), by_identity()), TrustedSignature)
    forge(bundle)
    assert "cannot be verified" in refusal(bundle, by_identity())


@pytest.mark.parametrize("log", [{}, {"tlogEntries": []}])
def test_a_timestamp_does_not_replace_the_log_entry_if_the_root_has_a_log(log: dict[str, Any]) -> None:
    bundle = HOME.bundle(SAID)
    stamp = HOME.timestamp(base64.b64decode(bundle["dsseEnvelope"]["signatures"][0]["sig"]), HOME.now)
    bundle["verificationMaterial"] = {
        "certificate": bundle["verificationMaterial"]["certificate"],
        "timestampVerificationData": {"rfc3161Timestamps": [{"signedTimestamp": stamp}]},
        **log,
    }
    assert "not enough verified log entries" in refusal(bundle, by_identity())


def test_a_certificate_that_had_expired_when_it_signed_does_not_count() -> None:
    late = HOME.bundle(SAID, signed_at=HOME.now + timedelta(minutes=11))
    assert "cannot be verified" in refusal(late, by_identity())
    early = HOME.bundle(SAID, signed_at=HOME.now - timedelta(minutes=1))
    assert "cannot be verified" in refusal(early, by_identity())


def test_an_old_signature_still_counts() -> None:
    old = HOME.bundle(SAID, certified_at=HOME.now - timedelta(days=90))
    assert isinstance(verify(json.dumps(old), by_identity()), TrustedSignature)


@pytest.mark.parametrize(
    "given", [{"subject": SUBJECT + "x"}, {"subject": SUBJECT[:-1]}, {"issuer": "https://other.example"}], ids=str
)
def test_another_identity_does_not_count(given: dict[str, str]) -> None:
    assert "cannot be verified" in refusal(HOME.bundle(SAID, **given), by_identity())


def test_a_bundle_of_another_sigstore_instance_does_not_count() -> None:
    assert "cannot be verified" in refusal(Sigstore().bundle(SAID), by_identity())
    for part in ("ca", "ct", "rekor"):
        impostor = Sigstore(**{name: getattr(HOME, name) for name in {"ca", "ct", "rekor"} - {part}})
        assert "cannot be verified" in refusal(impostor.bundle(SAID), by_identity()), part


@pytest.mark.parametrize("root", ["{}", "no json", '{"mediaType": "x"}'])
def test_an_invalid_trusted_root_counts_for_nothing(root: str) -> None:
    trust = Trust.model_validate(
        {"sigstore": {"trustedRoot": root, "identities": [{"issuer": ISSUER, "subject": SUBJECT}]}}
    )
    assert "cannot be verified" in refusal(HOME.bundle(SAID), trust)


async def test_results_are_cached_per_trust_settings() -> None:
    verifier, text = SignatureVerifier(roots=None), json.dumps(envelope(KEY, SAID))
    first = await verifier.verified(text, by_keys(ci=KEY))
    assert await verifier.verified(text, by_keys(ci=KEY)) is first
    assert isinstance(await verifier.verified(text, by_keys(ci=p256())), UntrustedSignature)


async def test_evidence_of_a_tag_build_in_a_private_repository_counts_with_a_named_root(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    github, workflow = Sigstore(has_log=False), "https://git.example/shared/build.yaml@refs/tags/"
    identity = {"root": "github", "issuer": ISSUER, "subject": f"{workflow}v*", "repository": "https://git.example/a"}
    trust = Trust.model_validate({"sigstore": {"identities": [identity]}})
    ours, theirs = (
        json.dumps(github.bundle(SAID, subject=f"{workflow}v2.4.0", repository=f"https://git.example/{name}"))
        for name in "ab"
    )
    assert "set trustRoots.github" in await asyncio.to_thread(refusal, ours, trust)

    verifier = SignatureVerifier({"github": github.trusted_root})
    with monkeypatch.context() as patch:
        patch.setattr(sigstore_verifier, "PROGRAM", "no-such-verifier")
        unchecked = await verifier.verified(ours, trust)
    assert isinstance(unchecked, UntrustedSignature)
    assert (unchecked.is_error, "which is not installed" in unchecked.reason) == (True, True)
    signed = await verifier.verified(ours, trust)
    assert isinstance(signed, TrustedSignature), signed
    assert signed.signers == (Signer(f"{workflow}v2.4.0 of {ISSUER}"),)
    assert await verifier.verified(theirs, trust) == UntrustedSignature(
        f"cannot be verified: no identity in entry.trust matches {workflow}v2.4.0 of {ISSUER} in https://git.example/b"
    )
