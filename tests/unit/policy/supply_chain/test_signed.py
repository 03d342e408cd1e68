"""Signed evidence: signatures count for this release, this evidence type, and trusted signers only."""

import json
from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.environment_rules import Trust
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.rights import Signature, Signer, TrustedSignature, UntrustedSignature
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.evidence import PAYLOAD_TYPE
from lockflight.policy.rules.effective import merge_baseline
from tests.signing import ISSUER, SUBJECT, p256, pem, statement
from tests.unit.policy.builders import NOW, altered, digest, environment, verdict, world
from tests.unit.policy.releases.test_evidence import KIND, attested, waiver, word
from tests.unit.policy.rules.test_effective import baseline

PEM = pem(p256())
TRUST: dict[str, Any] = {"keys": [{"name": "ci", "pem": PEM}]}
SIGNED = environment(entry={"signed": [KIND], "waivable": [KIND], "trust": TRUST})
CHART = digest("chart")


def signature(*signers: Signer, **said: Any) -> TrustedSignature:
    payload = json.dumps(statement(*said.pop("of", (CHART,)), **said)).encode()
    return TrustedSignature(PAYLOAD_TYPE, payload, signers or (Signer("key ci"),))


def gate_input(found: Signature | None, where: Any = SIGNED) -> PartialInput:
    signatures: Mapping[str, Signature] = {"{}": found} if found else {}
    return world(environment=where, release=attested(word(attestation="{}")), signatures=signatures)


def judged(found: Signature | None, where: Any = SIGNED) -> Verdict:
    return verdict(reasons.EVIDENCE, gate_input(found, where))


def test_evidence_that_could_not_be_checked_is_not_called_unsigned() -> None:
    said = judged(UntrustedSignature("needs the verifier", is_error=True))
    assert (said.outcome, said.reason) == (Outcome.WAITING, "EvidenceUnverified")
    assert said.message == f"evidence {KIND} does not count yet: {KIND}: ci needs the verifier"
    assert said.retry_at is not None


def test_signed_evidence_opens_the_gate_and_unsigned_evidence_does_not() -> None:
    assert judged(signature()).open
    bare = verdict(reasons.EVIDENCE, world(environment=SIGNED, release=attested(word())))
    assert (bare.outcome, bare.reason) == (Outcome.WAITING, reasons.EVIDENCE_UNSIGNED)
    assert "ci did not sign it, as entry.signed requires" in bare.message


def test_evidence_that_must_be_signed_is_required() -> None:
    found = verdict(reasons.EVIDENCE, world(environment=SIGNED, release=attested()))
    assert found.reason == reasons.EVIDENCE_MISSING


def test_evidence_in_the_spec_never_counts_as_signed() -> None:
    claimed = attested(evidence=[{"type": KIND, "result": "Passed"}])
    assert verdict(reasons.EVIDENCE, world(environment=SIGNED, release=claimed)).reason == reasons.EVIDENCE_UNSIGNED


@pytest.mark.parametrize(
    ("found", "says"),
    [
        (None, "could not be verified"),
        (UntrustedSignature("is signed by none of the keys"), "is signed by none of the keys"),
        (signature(of=(digest("another"),)), "signed different content: no subject matches the chart of app"),
        (signature(kind="unit-tests"), f"predicate.configuration does not name {KIND}"),
        (signature(result="FAILED"), "signed the result FAILED"),
        (signature(result="WARNED"), "signed the result WARNED"),
        (
            signature(predicateType="https://slsa.dev/provenance/v1"),
            "signed something other than a test result",
        ),
        (signature(_type="https://in-toto.io/Statement/v2"), "signed something other than a test result"),
        (signature(subject=[]), "signed something other than a test result"),
        (signature(predicate={"result": "PASSED"}), "signed something other than a test result"),
        (replace(signature(), payload=b"[]"), "signed something other than a test result"),
        (replace(signature(), payload=b"["), "signed something other than a test result"),
        (replace(signature(), payload_type="text/plain"), "signed a payload of type text/plain"),
        (signature(Signer("key scanner", ("security-scan",))), f"key scanner, who may not sign {KIND}"),
        (signature(Signer("key old", None, NOW)), "is signed by a signer that is no longer trusted: key old since"),
        (
            signature(Signer("key old", None, NOW), Signer("key scanner", ("security-scan",))),
            "is signed by a signer that is no longer trusted: key old since",
        ),
    ],
)
def test_an_invalid_signature_closes_the_gate_with_a_reason(found: Signature | None, says: str) -> None:
    said = judged(found)
    assert said.reason == reasons.EVIDENCE_UNSIGNED
    assert says in said.message
    # Also where a word alone would do: what somebody signed has to hold.
    optional = environment(entry={"evidence": [KIND], "trust": TRUST})
    assert says in judged(found, optional).message


def test_every_chart_of_the_release_must_be_a_subject_of_the_statement() -> None:
    two = attested(word(attestation="{}"), components=[{"name": n, "chart": _chart(n)} for n in ("app", "web")])
    charts = [{"name": n, "chartDigest": digest(n)} for n in ("app", "web")]
    status = type(two.status).model_validate({**two.status.dump(), "components": charts})
    two = two.model_copy(update={"status": status})
    s = world(environment=SIGNED, release=two)
    one = altered(s, signatures={"{}": signature(of=(digest("app"),))})
    assert "no subject matches the chart of web" in verdict(reasons.EVIDENCE, one).message
    both = altered(s, signatures={"{}": signature(of=(digest("web"), digest("app"), digest("image")))})
    assert verdict(reasons.EVIDENCE, both).open


def _chart(name: str) -> dict[str, str]:
    return {"oci": f"oci://registry.example/{name}", "version": "2.4.0", "digest": digest(name)}


def test_the_gate_closes_when_the_signing_key_expires() -> None:
    end = NOW + timedelta(hours=1)
    s = gate_input(signature(Signer("key ci", None, end)))
    open_now = verdict(reasons.EVIDENCE, s)
    assert (open_now.open, open_now.retry_at) == (True, end)
    assert verdict(reasons.EVIDENCE, s, end).reason == reasons.EVIDENCE_UNSIGNED
    assert judged(signature(Signer("key ci", None, end), Signer("key next"))).retry_at is None


def test_signatures_are_ignored_without_trust_settings() -> None:
    assert judged(None, environment(entry={"evidence": [KIND]})).open


def test_a_waiver_needs_no_signature() -> None:
    waived = world(environment=SIGNED, release=attested(waiver()))
    assert verdict(reasons.EVIDENCE, waived).open


IDENTITY = {"issuer": ISSUER, "subject": SUBJECT}
SIGSTORE = {"trustedRoot": "{}", "identities": [IDENTITY]}
BASE: dict[str, Any] = {"keys": [{"name": "ci", "pem": PEM}, {"name": "scan", "pem": PEM}], "sigstore": SIGSTORE}


@pytest.mark.parametrize(
    ("mine", "problem"),
    [
        (None, None),
        ({"keys": [{"name": "ci", "pem": PEM}]}, None),
        ({"sigstore": SIGSTORE}, None),
        ({"keys": [{"name": "mine", "pem": PEM}]}, "spec.entry.trust.keys is mine"),
        ({"keys": [{"name": "ci", "pem": pem(p256())}]}, "spec.entry.trust.keys is ci"),
        ({"keys": [{"name": "ci", "pem": PEM, "notAfter": "2030-01-01T00:00:00Z"}]}, "spec.entry.trust.keys is ci"),
        ({"sigstore": {**SIGSTORE, "trustedRoot": "{ }"}}, "spec.entry.trust.sigstore.trustedRoot"),
        (
            {"sigstore": {**SIGSTORE, "identities": [{**IDENTITY, "subject": "x"}]}},
            "spec.entry.trust.sigstore.identities",
        ),
    ],
)
def test_a_stack_cannot_trust_more_signers_than_its_baseline(mine: dict[str, Any] | None, problem: str | None) -> None:
    base = baseline("Integration", entry={"signed": [KIND], "trust": BASE})
    mine_env = environment("integration", "Integration", entry={"trust": mine} if mine else {})
    found = merge_baseline(mine_env, base, (mine_env,))
    assert found.spec.entry is not None
    assert found.spec.entry.signed == (KIND,)
    if problem is None:
        assert not found.problems
        assert found.spec.entry.trust == Trust.model_validate(mine or BASE)
    else:
        assert any(text.startswith(problem) for text in found.problems)
        assert found.spec.entry.trust == Trust.model_validate(BASE)


def test_requiring_signed_evidence_without_trust_settings_is_a_problem() -> None:
    where = environment("integration", "Integration", entry={"signed": [KIND]})
    assert any("spec.entry.trust is absent" in text for text in merge_baseline(where, None, (where,)).problems)


@pytest.mark.parametrize(
    ("mine", "kept", "refused"),
    [
        (None, ("a", "b"), False),
        ([], (), False),
        (["a"], ("a",), False),
        (["c"], ("c",), True),
        (["d"], ("d",), False),
    ],
)
def test_a_stack_cannot_make_more_evidence_waivable_than_its_baseline(
    mine: list[str] | None, kept: tuple[str, ...], refused: bool
) -> None:
    base = baseline("Integration", entry={"evidence": ["a", "b", "c"], "waivable": ["a", "b"]})
    entry = {"evidence": ["d"]} if mine is None else {"evidence": ["d"], "waivable": mine}
    where = environment("integration", "Integration", entry=entry)
    found = merge_baseline(where, base, (where,))
    assert found.spec.entry is not None
    assert (found.spec.entry.waivable, any("entry.waivable" in p for p in found.problems)) == (kept, refused)


def test_a_signature_is_only_asked_for_the_evidence_that_lacks_one() -> None:
    where = environment(entry={"evidence": ["load"], "signed": [KIND], "trust": TRUST})
    said = verdict(reasons.EVIDENCE, world(environment=where, release=attested(word())))
    assert (said.reason, said.evidence) == (reasons.EVIDENCE_UNSIGNED, (KIND,))
