"""Gate Evidence: passes, waivers, signatures, and failures, and how reviews and scans join them."""

import json

import pytest

from lockflight.api import reasons
from lockflight.api.evidence import EvidenceWord
from lockflight.api.failures import EvidenceFailure
from lockflight.api.promotion import Outcome
from lockflight.api.reviews import GapCause, ReviewedRange, ReviewException, SourceReading
from lockflight.api.scans import Scan
from lockflight.policy.approvals.rights import Signer, TrustedSignature, UntrustedSignature
from lockflight.policy.common.verdicts import denied, not_applicable, passed, waiting
from lockflight.policy.gates import evidence as reviews
from lockflight.policy.gates.evidence import with_scans
from lockflight.policy.releases import evidence
from lockflight.policy.releases.failed_evidence import evidence_failures, replaced_failures
from lockflight.policy.supply_chain.git import repository_name
from tests.scans import stored_findings
from tests.unit.policy.builders import EVERYBODY, NOW, altered, digest, environment, promotion, release, world
from tests.unit.policy.tables.cases import ROBOT, SECOND, ago, judge, with_status, without_roles

OURS, PULL_REQUEST = digest("payments-2.4.0"), "pull-request"
TRUST = {"keys": [{"name": "ci", "pem": "-----BEGIN PUBLIC KEY-----\nAA==\n-----END PUBLIC KEY-----\n"}]}
REPOSITORY = "https://git.example/shop/payments"
FROM_SERVER = {"reviews": {}, "repositories": [REPOSITORY], "branches": ["main"]}


def word(result="Passed", by="ci", **given):
    return EvidenceWord(**{"type": "load", "result": result, "by": by, "release_digest": OURS, **given})


def waiver(by="wanda", **given):
    return word("NotApplicable", by, role="qa", reason="no load", **given)


def attested(*words, claims=(), **status):
    return with_status(release(evidence=list(claims)), **{"evidence": words, "legacy_evidence": 0, **status})


def rules(**entry):
    return environment(entry={"evidence": ["load"], "waivable": ["load"], **entry})


def gate(made, entry=None, **given):
    return judge(reasons.EVIDENCE, world(environment=rules(**entry or {}), release=made, **given))


def claim(result, kind="load"):
    return {"type": kind, "result": result}


@pytest.mark.parametrize(
    ("made", "reason"),
    [
        (attested(), reasons.EVIDENCE_MISSING),
        (attested(word()), reasons.PASSED),
        (attested(claims=[claim("Passed"), claim("Failed", "other")]), reasons.PASSED),
        (attested(claims=[claim("Passed", "other")]), reasons.EVIDENCE_MISSING),
        (attested(word(type="other")), reasons.EVIDENCE_MISSING),
        (attested(word(by=None)), reasons.EVIDENCE_MISSING),
        (attested(word(release_digest=digest("other"))), reasons.EVIDENCE_MISSING),
        (attested(word(release_digest=None), digest=None), reasons.EVIDENCE_MISSING),
        (attested(word(), word("Withdrawn")), reasons.EVIDENCE_MISSING),
        (attested(word(by="ann@example"), word("Withdrawn", "oidc:ann@example")), reasons.EVIDENCE_MISSING),
        (attested(word("Withdrawn", "oidc:ann@example"), word(by="ann@example")), reasons.PASSED),
        (attested(word(by="ann@example"), word(by="oidc:ann@example", release_digest=None)), reasons.PASSED),
        (attested(word(), word("Withdrawn", "lab")), reasons.PASSED),
        (attested(waiver()), reasons.PASSED),
        (attested(waiver().with_fields(findings=("CVE-1",))), reasons.EVIDENCE_MISSING),
        (attested(waiver(ROBOT)), reasons.EVIDENCE_MISSING),
        (attested(waiver("ann@example")), reasons.EVIDENCE_MISSING),
        (attested(waiver(since="a" * 40)), reasons.EVIDENCE_MISSING),
        (attested(word("Failed"), word(by="lab", reason="flaky")), reasons.EVIDENCE_FAILED),
        (attested(word("Failed"), word()), reasons.EVIDENCE_FAILED),
        (attested(word("Failed"), word(reason="flaky")), reasons.PASSED),
        (attested(word("Failed"), word(reason="flaky", type="other")), reasons.EVIDENCE_FAILED),
        (attested(word("Failed", None), word(by=None, reason="flaky"), word()), reasons.EVIDENCE_FAILED),
        (attested(word("Failed"), word(), legacy_evidence=2), reasons.PASSED),
        (attested(word("Failed"), word(), legacy_evidence=1), reasons.EVIDENCE_FAILED),
        (attested(word("Failed", "lab", release_digest=digest("other")), word()), reasons.PASSED),
        (attested(word("Failed", "lab").with_fields(findings=("CVE-1",)), word()), reasons.PASSED),
    ],
)
def test_each_authors_latest_word_counts_and_a_failure_stands_until_they_explain_it(made, reason):
    verdict = gate(made)
    assert verdict.reason == reason
    assert verdict.outcome is not Outcome.DENIED


def test_a_failure_in_the_spec_is_final():
    made = attested(word("Failed", type="other"), word(), claims=[claim("Passed", "third"), claim("Failed")])
    assert gate(made, {"evidence": ["other", "load"]}).outcome is Outcome.DENIED
    assert [evidence.evidence_failed_by(made, kind) for kind in ("load", "third")] == ["spec.evidence", ""]
    assert [each.type for each in evidence_failures(made)] == ["other", "load"]


@pytest.mark.parametrize(("older_entries", "stands"), [(None, False), (1, False), (2, True)])
def test_a_failure_from_an_earlier_release_is_replaced_only_by_a_later_word(older_entries, stands):
    earlier = EvidenceFailure(id="a", type="load", by="ci", older_entries=older_entries)
    made = attested(word(by="lab"), word(reason="flaky"), earlier_failures=(earlier,))
    assert (gate(made).open, bool(replaced_failures(made))) == (not stands, not stands)


def test_a_failure_after_a_restore_does_not_hide_the_one_that_was_in_its_place():
    (lost,) = evidence_failures(attested(word("Failed")))
    assert len(evidence_failures(attested(word("Failed"), earlier_failures=(lost,)))) == 2


@pytest.mark.parametrize(
    ("deployment_records", "started", "count"), [(True, None, 1), (False, NOW, 1), (False, None, 0)]
)
def test_replacements_without_a_reason_stay_only_if_a_deployment_rests_on_them(deployment_records, started, count):
    made = with_status(release(passed=None if deployment_records else ()), evidence=(word(),))
    assert made.status.excused_evidence([promotion(), promotion(started=started)]) == count


@pytest.mark.parametrize(
    ("given", "right"),
    [(word(), ("attest", "evidencetypes", "load")), (waiver(), ("waive", "approvalroles", "qa"))],
)
def test_a_pass_and_a_waiver_each_need_their_own_right(given, right):
    asked = list(evidence.questions(attested(given, word("Withdrawn", "lab"), word(by=None)), rules().spec))
    assert ({each.user for each in asked}, (asked[0].verb, asked[0].resource, asked[0].name)) == ({given.by}, right)
    assert not gate(attested(given), rights=without_roles(given.by)).open


def test_only_the_types_that_are_listed_can_be_waived():
    assert not gate(attested(waiver()), {"waivable": ["other"]}).open


def signed(*signers):
    statement = {
        "_type": "https://in-toto.io/Statement/v1",
        "predicateType": "https://in-toto.io/attestation/test-result/v0.1",
        "subject": [{"digest": {"sha256": digest("chart").removeprefix("sha256:")}}],
        "predicate": {"result": "PASSED", "configuration": [{"name": "other"}, {"name": "load"}]},
    }
    return TrustedSignature(evidence.PAYLOAD_TYPE, json.dumps(statement).encode(), signers)


def until(hours, types=None):
    return Signer("key", types, ago(-hours))


SIGNED = {"signed": ["load"], "trust": TRUST}
WITH_SIGNATURE = word(attestation="first")


@pytest.mark.parametrize(
    ("words", "signatures", "reason", "retry_at"),
    [
        ((WITH_SIGNATURE,), [signed(until(1), until(2), until(3, ("other",)))], reasons.PASSED, ago(-2)),
        ((WITH_SIGNATURE,), [signed(until(1, ("load",)))], reasons.PASSED, ago(-1)),
        ((WITH_SIGNATURE,), [signed(until(1), Signer("key"))], reasons.PASSED, None),
        ((WITH_SIGNATURE, waiver()), [signed(until(1))], reasons.PASSED, None),
        (
            (WITH_SIGNATURE, word(by="lab", attestation="second")),
            [signed(until(1)), signed(until(2))],
            reasons.PASSED,
            ago(-2),
        ),
        (
            (WITH_SIGNATURE, word(by="lab", attestation="second")),
            [signed(until(1)), signed(Signer("key"))],
            reasons.PASSED,
            None,
        ),
        ((WITH_SIGNATURE,), [signed(until(0))], reasons.EVIDENCE_UNSIGNED, NOW + 30 * SECOND),
        ((word(), word(by="lab", release_digest=None)), [], reasons.EVIDENCE_UNSIGNED, NOW + 30 * SECOND),
        ((word(by=None),), [], reasons.EVIDENCE_MISSING, NOW + 30 * SECOND),
        ((WITH_SIGNATURE,), [UntrustedSignature("wrong key")], reasons.EVIDENCE_UNSIGNED, NOW + 30 * SECOND),
        (
            (WITH_SIGNATURE, word(by="lab")),
            [UntrustedSignature("no verifier", True)],
            "EvidenceUnverified",
            NOW + 30 * SECOND,
        ),
    ],
)
def test_signed_evidence_lasts_as_long_as_its_last_trusted_signer(words, signatures, reason, retry_at):
    verdict = gate(attested(*words), SIGNED, signatures=dict(zip(("first", "second"), signatures, strict=False)))
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def test_a_signature_is_verified_wherever_signers_are_trusted_and_covers_some_chart():
    made = attested(WITH_SIGNATURE, word(by="lab"), waiver(attestation="second"), claims=[claim("Passed")])
    assert list(evidence.attestations_to_verify(made, rules(trust=TRUST).spec)) == ["first"]
    for spec in (rules().spec, environment().spec):
        assert not list(evidence.attestations_to_verify(made, spec))
    assert (gate(attested(WITH_SIGNATURE)).open, gate(attested(WITH_SIGNATURE), {"trust": TRUST}).open) == (True, False)
    assert evidence.signature_objection(signed(until(1)), attested(components=()), "load", NOW)


@pytest.mark.parametrize(
    ("reviewers", "authors", "counts"),
    [
        (["bob@example"], None, True),
        (["ann@example", "bob@example"], None, True),
        (["ann@example"], None, False),
        (["oidc:ann@example"], None, False),
        (["Bob"], ["Bob <bob@example>"], False),
        ([ROBOT], None, False),
        (None, None, False),
    ],
)
def test_a_pull_request_needs_a_person_who_is_no_author_as_its_reviewer(reviewers, authors, counts):
    made = attested(word(type=PULL_REQUEST, reviewers=reviewers, authors=authors))
    assert gate(made, {"evidence": [PULL_REQUEST]}).open is counts


@pytest.mark.parametrize(
    ("entry", "since", "counts"),
    [({}, None, True), ({}, "a" * 40, False), (FROM_SERVER, None, False), (FROM_SERVER, "a" * 40, True)],
)
def test_a_waiver_of_reviews_names_a_range_exactly_if_the_server_is_asked(entry, since, counts):
    made = attested(waiver(type=PULL_REQUEST, since=since), word(type=PULL_REQUEST, reviewers=["bob"]))
    arguments = made, rules(waivable=[PULL_REQUEST], **entry).spec, PULL_REQUEST, EVERYBODY
    assert (len(evidence.counted_waivers(*arguments)), len(evidence.ignored_waivers(*arguments))) == (
        counts,
        not counts,
    )
    assert evidence.counted_waivers(attested(waiver()), rules(**entry).spec, "load", EVERYBODY)


@pytest.mark.parametrize(
    ("entry", "kind", "is_read"),
    [
        (FROM_SERVER, PULL_REQUEST, True),
        (FROM_SERVER, "load", False),
        ({}, PULL_REQUEST, False),
        (FROM_SERVER | {"signed": [PULL_REQUEST]}, PULL_REQUEST, False),
    ],
)
def test_reviews_come_from_the_git_server_unless_they_have_to_be_signed(entry, kind, is_read):
    assert evidence.comes_from_git_server(rules(**entry).spec, kind) is is_read
    assert (PULL_REQUEST in evidence.required_evidence(rules(**entry).spec)) is bool(entry)


COMMIT = "b" * 40
COMMITTED = release(source={"repository": REPOSITORY, "revision": COMMIT, "branch": "main", "tag": "v2.4.0"})
REVIEWED = ReviewedRange(repository=REPOSITORY, revision=COMMIT, since="a" * 40)
UNREVIEWED = REVIEWED.with_fields(
    exceptions=(ReviewException(commits=(COMMIT,), state="Unreviewed", problem="pushed"),)
)
MISSING, FAILED = waiting(reasons.EVIDENCE_MISSING, "load", retry_at=ago(-1)), denied(reasons.EVIDENCE_FAILED, "load")


def gap(cause, **given):
    return REVIEWED.with_fields(gap=GapCause(cause), **given)


@pytest.mark.parametrize(
    ("found", "others", "reason"),
    [
        (REVIEWED, passed(), reasons.PASSED),
        (REVIEWED, MISSING, reasons.EVIDENCE_MISSING),
        (UNREVIEWED, passed(), reasons.REVIEW_MISSING),
        (gap("TooLong"), passed(), reasons.REVIEW_MISSING),
        (gap("TooLong", gap_waived_by="wanda"), passed(), reasons.PASSED),
        (gap("Unread"), passed(), reasons.REVIEWS_NOT_READ),
        (gap("NoStart"), passed(), reasons.STARTING_COMMIT_MISSING),
        (gap("Diverged"), passed(), "HistoryDiverged"),
        # The reason is the one that an emergency cannot skip.
        (gap("Diverged"), MISSING, "HistoryDiverged"),
        (gap("Diverged"), waiting(reasons.EVIDENCE_FAILED, "load"), "HistoryDiverged"),
        (gap("Diverged"), FAILED, reasons.EVIDENCE_FAILED),
        (UNREVIEWED, waiting(reasons.EVIDENCE_FAILED, "load"), reasons.EVIDENCE_FAILED),
    ],
)
def test_reviews_close_the_gate_at_any_gap_or_unreviewed_commit(monkeypatch, found, others, reason):
    monkeypatch.setattr(reviews, "reviews_of", lambda _: (REVIEWED, found))
    s = world(environment=rules(**FROM_SERVER), release=COMMITTED)
    verdict = reviews.with_reviews(others, s, NOW)
    assert (verdict.reason, verdict.retry_at) == (reason, others.retry_at)


@pytest.mark.parametrize(("entry", "made"), [(FROM_SERVER, release()), ({"reviews": {}}, release())])
def test_reviews_are_missing_for_a_source_that_is_not_read(entry, made):
    s = world(environment=rules(**entry), release=made)
    assert reviews.with_reviews(passed(), s, NOW).reason == reasons.REVIEWS_NOT_READ


MAIN, TAG = "refs/heads/main", "refs/tags/v2.4.0"


def answered(refs=(), missing=(), **given):
    facts = {
        "repository": repository_name(REPOSITORY),
        "revision": COMMIT,
        "repository_id": "1",
        "refs": refs,
        "missing_refs": missing,
    }
    return with_status(COMMITTED, source=SourceReading(**{**facts, **given}))


@pytest.mark.parametrize(
    ("made", "reason"),
    [
        (answered((MAIN, TAG)), reasons.PASSED),
        (COMMITTED, reasons.SOURCE_NOT_READ),
        (answered((MAIN,)), reasons.SOURCE_NOT_READ),
        (answered((TAG,), (MAIN,)), "NotOnBranch"),
        (answered((MAIN,), (TAG,)), "TagNotConfirmed"),
        (answered((MAIN, TAG), revision="c" * 40), reasons.REVISION_MISSING),
    ],
)
def test_gate_source_believes_only_what_the_git_server_confirms(made, reason):
    s = world(environment=rules(**FROM_SERVER, taggedOnly=True), release=made)
    assert judge(reasons.SOURCE, s).reason == reason


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ({}, reasons.NOT_APPLICABLE),
        ({"branches": ["main"]}, reasons.BRANCH_NOT_ALLOWED),
        ({"taggedOnly": True}, reasons.NOT_TAGGED),
        ({"repositories": [REPOSITORY]}, reasons.REPOSITORY_NOT_ALLOWED),
    ],
)
def test_gate_source_applies_with_any_of_its_rules(entry, reason):
    s = world(environment=environment("integration", "Integration", entry=entry), release=release(source=None))
    assert judge(reasons.SOURCE, s).reason == reason


def scanned(age, **findings):
    scan = Scan(
        image=digest("image"), scanner="trivy", scanned_at=ago(age), by="ci", findings=stored_findings(findings)
    )
    return with_status(release(), scans=(scan,))


@pytest.mark.parametrize(
    ("made", "others", "reason", "retry_at"),
    [
        (scanned(1), passed(), reasons.PASSED, ago(-23)),
        (scanned(1), passed(retry_at=ago(-1)), reasons.PASSED, ago(-1)),
        (scanned(1), not_applicable(""), reasons.PASSED, ago(-23)),
        (scanned(1), MISSING, reasons.EVIDENCE_MISSING, ago(-1)),
        (scanned(25), passed(), reasons.SCAN_OUTDATED, NOW + 30 * SECOND),
        (release(), passed(), reasons.SCAN_MISSING, NOW + 30 * SECOND),
        (scanned(1, CVE="High"), passed(), reasons.FINDINGS_NOT_WAIVED, None),
        # The reason is the one that an emergency cannot skip.
        (scanned(1, CVE="High"), MISSING, reasons.FINDINGS_NOT_WAIVED, ago(-1)),
        (scanned(1, CVE="High"), FAILED, reasons.EVIDENCE_FAILED, None),
        (release(), waiting(reasons.EVIDENCE_FAILED, ""), reasons.EVIDENCE_FAILED, NOW + 30 * SECOND),
    ],
)
def test_scans_have_to_be_fresh_and_clean(made, others, reason, retry_at):
    s = world(environment=rules(scan={"failOn": "High", "maxAge": "24h"}), release=made)
    verdict = with_scans(others, s, NOW)
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)
    assert with_scans(passed(), altered(s, plan=None), NOW).reason == reasons.PLAN_MISSING


def test_the_gate_needs_no_claim_of_a_review_that_the_git_server_shows(monkeypatch):
    monkeypatch.setattr(reviews, "reviews_of", lambda _: (REVIEWED,))
    assert gate(with_status(COMMITTED, evidence=(word(),)), FROM_SERVER).open


def test_a_reviewed_pull_request_still_needs_the_right_to_attest_it():
    made = attested(word(type=PULL_REQUEST, reviewers=["bob@example"]))
    assert not gate(made, {"evidence": [PULL_REQUEST]}, rights=without_roles("ci")).open


def test_the_gate_closes_with_the_first_type_of_evidence_that_expires():
    made, signatures = (
        attested(WITH_SIGNATURE, word(type="other", attestation="second")),
        {"first": signed(until(2)), "second": signed(until(1))},
    )
    assert gate(made, {"signed": ["load", "other"], "trust": TRUST}, signatures=signatures).retry_at == ago(-1)
