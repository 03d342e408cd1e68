"""Gate Evidence: which entries count, and their result."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import CREATOR_GROUPS_ANNOTATION
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Action, Outcome
from lockflight.api.release import Release
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import Question, Rights
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.evidence import (
    attestations_to_verify,
    evidence_failed_by,
    pull_request_objection,
    questions,
)
from tests.unit.policy.builders import digest, environment, release, verdict, world

KIND = "integration-tests"
TESTED = environment(entry={"evidence": [KIND]})
WAIVABLE = environment(entry={"evidence": [KIND], "waivable": [KIND]})
OURS = digest("payments-2.4.0")


def word(result: str = "Passed", by: str | None = "ci", **given: Any) -> EvidenceWord:
    """One attestation for the release of the test."""
    return EvidenceWord.model_validate(
        {"type": KIND, "result": result, "by": by, "groups": ["robots"], "releaseDigest": OURS, **given}
    )


def waiver(by: str | None = "wanda", **given: Any) -> EvidenceWord:
    return word("NotApplicable", by, **{"role": "test-lead", "reason": "no other system there", **given})


def attested(*words: EvidenceWord, **spec: Any) -> Release:
    """The release without claims of its own, with these words."""
    made = release(**{"evidence": [], **spec})
    return made.model_copy(update={"status": made.status.with_fields(evidence=words, legacy_evidence=0)})


def judged(*words: EvidenceWord, where: Any = TESTED, rights: Rights | None = None, **spec: Any) -> Verdict:
    given: dict[str, Any] = {"rights": rights} if rights else {}
    return verdict(reasons.EVIDENCE, world(environment=where, release=attested(*words, **spec), **given))


class Holders(Rights):
    """Who holds what: verb, resource and name by user; ``*`` as RBAC has it."""

    def __init__(self, **held: str) -> None:
        super().__init__()
        object.__setattr__(self, "held", held)

    def may(self, question: Question) -> bool | None:
        right = self.held.get(question.user)  # type: ignore[attr-defined]
        if right == "unknown":
            return None
        wanted = f"{question.verb} {question.resource} {question.name}"
        return right is not None and all(r in ("*", w) for r, w in zip(right.split(), wanted.split(), strict=True))


def test_evidence_attested_after_the_release_opens_the_gate() -> None:
    assert judged().reason == reasons.EVIDENCE_MISSING
    found = judged(word())
    assert (found.outcome, found.message) == (Outcome.PASSED, f"{KIND} Passed by ci")


def test_missing_evidence_waits_and_names_who_can_attest() -> None:
    found = judged()
    assert found.outcome is Outcome.WAITING
    (step,) = found.steps
    assert (step.who, step.command) == (
        KIND,
        f"lockflight -n payments attest payments-2.4.0 --type {KIND} --junit FILE",
    )
    assert f'"/status/evidence/-","value":{{"type":"{KIND}","result":"RESULT"}}' in step.kubectl


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ({"releaseDigest": digest("another")}, "ci refers to another digest"),
        ({"releaseDigest": None}, "ci refers to another digest"),
        ({"by": None}, "somebody without a stamped identity cannot be checked"),
        ({"by": ""}, "somebody without a stamped identity cannot be checked"),
    ],
)
def test_evidence_for_another_digest_or_without_an_author_does_not_count(given: dict[str, Any], says: str) -> None:
    found = judged(word(**given))
    assert found.reason == reasons.EVIDENCE_MISSING
    assert says in found.message


@pytest.mark.parametrize(
    ("right", "says"),
    [
        (f"attest evidencetypes {KIND}", None),
        ("attest evidencetypes unit-tests", f"does not hold attest on evidencetypes/{KIND}"),
        ("attest * *", f"holds attest on evidencetypes/{KIND} only through a wildcard"),
        ("* evidencetypes *", f"holds attest on evidencetypes/{KIND} only through a wildcard"),
        ("unknown", f"could not be checked for attest on evidencetypes/{KIND}"),
        ("approve approvalroles cab", f"does not hold attest on evidencetypes/{KIND}"),
    ],
)
def test_the_right_to_attest_is_checked_again_for_the_evidence_type(right: str, says: str | None) -> None:
    found = judged(word(), rights=Holders(ci=right))
    assert found.open is (says is None)
    assert says is None or says in found.message
    # Rights come back without an event.
    assert (found.retry_at is not None) is (says is not None)


def test_the_latest_entry_of_each_author_counts() -> None:
    assert judged(word("Failed"), word("Passed", reason="flaky")).open
    assert judged(word("Passed"), word("Failed")).reason == reasons.EVIDENCE_FAILED
    assert judged(word("Passed"), word("Withdrawn")).reason == reasons.EVIDENCE_MISSING
    assert judged(word("Failed"), word("Withdrawn", reason="wrong release")).reason == reasons.EVIDENCE_MISSING


def test_one_failure_closes_the_gate_despite_passes_by_others() -> None:
    found = judged(word("Failed", "nightly"), word("Passed", "ci"))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.EVIDENCE_FAILED)
    assert f"{KIND} failed according to nightly" in found.message


def test_a_failure_still_counts_after_its_author_loses_the_right() -> None:
    found = judged(word("Failed", "gone"), word(), rights=Holders(ci=f"attest evidencetypes {KIND}"))
    assert found.reason == reasons.EVIDENCE_FAILED


def test_a_failure_of_another_digest_does_not_count() -> None:
    assert judged(word("Failed", "nightly", releaseDigest=digest("another")), word()).open


def test_a_failure_can_only_be_withdrawn_by_its_author() -> None:
    for other in ("CI", "nightly", None):
        assert judged(word("Failed", "ci"), word("Withdrawn", other, reason="mine")).reason == reasons.EVIDENCE_FAILED


def test_evidence_of_another_type_does_not_count() -> None:
    assert judged(word(type="unit-tests")).reason == reasons.EVIDENCE_MISSING
    assert judged(word(), word("Failed", type="unit-tests")).open


CLAIM = [{"type": KIND, "result": "Passed"}]


def claimed(rights: Rights, creator: str | None = "robot", groups: str = "robots") -> PartialInput:
    made = release(evidence=CLAIM, creator=creator)
    annotations = {**made.metadata.annotations, CREATOR_GROUPS_ANNOTATION: groups}
    made = made.model_copy(update={"metadata": made.metadata.model_copy(update={"annotations": annotations})})
    return world(environment=TESTED, release=made, rights=rights)


def test_evidence_in_the_spec_counts_while_the_creator_may_attest_it() -> None:
    held = Holders(robot=f"attest evidencetypes {KIND}")
    assert verdict(reasons.EVIDENCE, claimed(held)).open
    lacking = verdict(reasons.EVIDENCE, claimed(Holders()))
    assert lacking.reason == reasons.EVIDENCE_MISSING
    assert f"robot, who created the release, does not hold attest on evidencetypes/{KIND}" in lacking.message
    assert not verdict(reasons.EVIDENCE, claimed(held, creator=None)).open


def test_the_creators_rights_are_checked_with_the_stamped_groups() -> None:
    s = claimed(Holders(), groups="robots\nsystem:authenticated")
    assert s.release is not None
    assert s.effective is not None
    asked = list(questions(s.release, s.effective.spec))
    assert {q.groups for q in asked} == {("robots", "system:authenticated")}
    assert len(asked) == 3


def test_a_failure_in_the_spec_is_final_but_a_pass_can_be_withdrawn() -> None:
    made = attested(word("Passed"), evidence=[{"type": KIND, "result": "Failed"}])
    found = verdict(reasons.EVIDENCE, world(environment=TESTED, release=made))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.EVIDENCE_FAILED)
    taken_back = attested(word("Withdrawn", "ci-robot@example"), evidence=CLAIM)
    assert not verdict(reasons.EVIDENCE, world(environment=TESTED, release=taken_back)).open


def test_a_person_can_waive_evidence_that_the_environment_lists_as_waivable() -> None:
    found = judged(waiver(), where=WAIVABLE)
    assert found.open
    assert f"{KIND} NotApplicable, waived by wanda as test-lead: no other system there" in found.message


@pytest.mark.parametrize(
    ("entry", "where", "says"),
    [
        (waiver(), TESTED, f"wanda waived it, but entry.waivable does not list {KIND}"),
        (waiver("system:serviceaccount:ci:robot"), WAIVABLE, "waived it, but is not a human user"),
        (waiver("ci-robot@example"), WAIVABLE, "waived it, but is the creator of the release"),
        (waiver("ANN@example"), WAIVABLE, "waived it, but is an author of the release"),
        (waiver(releaseDigest=digest("another")), WAIVABLE, "refers to another digest"),
    ],
)
def test_waivers_that_do_not_count_say_why(entry: EvidenceWord, where: Any, says: str) -> None:
    found = judged(entry, where=where)
    assert found.reason == reasons.EVIDENCE_MISSING
    assert says in found.message


def test_a_waiver_requires_the_right_to_waive() -> None:
    assert judged(waiver(), where=WAIVABLE, rights=Holders(wanda="waive approvalroles test-lead")).open
    for right in (f"attest evidencetypes {KIND}", "waive approvalroles cab", "* * *"):
        assert not judged(waiver(), where=WAIVABLE, rights=Holders(wanda=right)).open, right


def test_a_waiver_does_not_override_a_failure() -> None:
    assert judged(word("Failed"), waiver(), where=WAIVABLE).reason == reasons.EVIDENCE_FAILED


def test_a_waiver_can_be_withdrawn_by_its_author() -> None:
    assert not judged(waiver(), word("Withdrawn", "wanda", role="test-lead"), where=WAIVABLE).open


REVIEWED = environment(entry={"evidence": ["pull-request"]})


@pytest.mark.parametrize(
    ("reviewers", "authors", "good"),
    [
        (["rob"], ["jo"], True),
        (["jo", "rob"], ["jo"], True),
        (["jo"], ["jo"], False),
        (["JO"], ["jo"], False),
        (["ann@example"], [], False),
        (["Ann <ann@example>"], [], False),
        (["jo@example"], ["Jo Doe <jo@example>"], False),
        ([], ["jo"], False),
        (None, None, False),
    ],
)
def test_a_pull_request_needs_a_reviewer_who_is_not_an_author(
    reviewers: list[str] | None, authors: list[str] | None, good: bool
) -> None:
    entry = word(type="pull-request", reviewers=reviewers, authors=authors)
    assert (pull_request_objection(entry, attested(), persons=BUILT_IN) is None) is good
    assert judged(entry, where=REVIEWED).open is good


def test_rollbacks_need_no_evidence() -> None:
    s = world(environment=TESTED, release=attested())
    back = s.request.actual_promotion.model_copy(
        update={"spec": s.request.actual_promotion.spec.model_copy(update={"action": Action.ROLLBACK})}
    )
    assert verdict(reasons.EVIDENCE, replace(s, request=Request.of(back))).outcome is Outcome.NOT_APPLICABLE


def test_only_signatures_of_current_passes_of_required_evidence_are_verified() -> None:
    key = {"name": "ci", "pem": "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"}
    trusting = environment(entry={"evidence": [KIND], "trust": {"keys": [key]}})
    made = attested(
        word(attestation="replaced"),
        word(attestation="current"),
        word(by="unsigned"),
        word("Failed", "nightly", attestation="failed"),
        word(type="load-tests", attestation="not required"),
    )
    assert list(attestations_to_verify(made, trusting.spec)) == ["current"]
    assert list(attestations_to_verify(made, TESTED.spec)) == []


def test_a_failure_in_the_spec_cannot_be_replaced() -> None:
    made = attested(word(reason="flaky"), evidence=[{"type": KIND, "result": "Failed"}])
    assert (evidence_failed_by(made, KIND), evidence_failed_by(made, "unit-tests")) == ("spec.evidence", "")


def test_a_review_by_a_program_is_no_review() -> None:
    robot = "system:serviceaccount:ci:robot"
    assert (
        pull_request_objection(word(reviewers=[robot]), release(), persons=BUILT_IN)
        == f"names no person as a reviewer, only {robot}"
    )
    assert pull_request_objection(word(reviewers=[robot, "rob@example"]), release(), persons=BUILT_IN) is None
