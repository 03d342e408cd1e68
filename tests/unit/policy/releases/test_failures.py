"""A failure stands until its account replaces it with a reason, whatever the API server let through."""

from itertools import product

import pytest

from lockflight.api import reasons
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Attestation, Promotion, VerificationStatus
from lockflight.policy.releases.failed_evidence import deciding_result, earlier_failure
from tests.unit.policy.builders import NOW, digest, environment, hours, promotion
from tests.unit.policy.releases.test_evidence import CLAIM, KIND, judged, word

FAILED = word("Failed", url="https://ci.example/7")


@pytest.mark.parametrize(
    "later",
    [
        [word("Passed")],
        [word("Passed"), word("Passed")],
        [word("Withdrawn"), word("Passed")],
        [word("Withdrawn"), word("Passed", "nightly")],
        [word("Failed", reason="a reason for the failure"), word("Passed")],
        [word("Passed", "nightly", reason="not their failure")],
        [word("Passed", reason="another type", type="unit-tests"), word("Passed")],
        [word("Passed", reason="another build", releaseDigest=digest("another")), word("Passed")],
        [word("Passed", reason="the first failure"), word("Failed"), word("Passed")],
    ],
)
@pytest.mark.parametrize("claims", [[], CLAIM])
def test_a_failure_stands_until_it_is_replaced_with_a_reason(later: list[EvidenceWord], claims: list[object]) -> None:
    verdict = judged(FAILED, *later, evidence=claims)
    assert verdict.reason == reasons.EVIDENCE_FAILED
    assert f"attest payments-2.4.0 --type {KIND} --result RESULT --reason WHY" in verdict.steps[1].command


def test_whenever_the_gate_opens_after_a_failure_it_names_the_failure_and_the_reason() -> None:
    entries = [
        word(result, by, **reason)
        for result, by in product(("Passed", "Failed", "Withdrawn"), ("ci", "nightly"))
        for reason in ({}, {"reason": "the database was down"})
    ]
    opened = [verdict for later in product(entries, repeat=2) if (verdict := judged(FAILED, *later)).open]
    assert opened
    for verdict in opened:
        assert f"{KIND} first Failed" in verdict.message
        assert "(by ci): the database was down; failure: https://ci.example/7" in verdict.message


def test_the_command_that_replaces_signed_evidence_takes_a_signed_result() -> None:
    assert (
        "--attestation FILE --reason WHY"
        in judged(FAILED, where=environment(entry={"signed": [KIND]})).steps[1].command
    )


@pytest.mark.parametrize(
    ("results", "decided"),
    [
        ([("sue", "Failed", None), ("sue", "Passed", None)], "Failed"),
        ([("sue", "Failed", "log"), ("sue", "Passed", " ")], "Failed"),
        ([("sue", "Failed", None), ("sam", "Passed", "not their failure")], "Failed"),
        ([("sue", "Passed", None), ("sam", "Failed", None), ("sue", "Passed", "again")], "Failed"),
        ([("sue", "Failed", None), ("sue", "Passed", "wrong button")], "Passed"),
    ],
)
def test_a_failed_step_or_verification_is_replaced_only_by_its_author_with_a_reason(
    results: list[tuple[str, str, str | None]], decided: str
) -> None:
    entries = [
        Attestation.model_validate({"role": "ops", "step": "load", "by": by, "result": result, "comment": comment})
        for by, result, comment in results
    ]
    deciding = deciding_result(entries)
    assert deciding is not None
    assert deciding.result == decided


def test_a_failed_verification_of_an_earlier_attempt_stands_until_it_has_passed() -> None:
    def attempt(name: str, result: str, hours_ago: int) -> Promotion:
        made = promotion(name, started=NOW - hours(9))
        verification = VerificationStatus(name="smoke", state=result, finished_at=NOW - hours(hours_ago))
        entry = Attestation.model_validate({"role": "ops", "verification": "smoke", "by": "sue", "result": result})
        return made.with_fields(status=made.status.with_fields(verification=(verification,), attestations=(entry,)))

    current, failed = promotion(started=NOW), attempt("failed", "Failed", 2)
    standing = earlier_failure(current, "smoke", [failed, attempt("before", "Passed", 3)])
    assert standing is not None
    assert (standing.promotion, standing.by) == ("failed", "sue")
    assert earlier_failure(current, "smoke", [failed, attempt("since", "Passed", 1)]) is None
