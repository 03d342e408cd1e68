"""Permissions of people are checked again when their decisions are counted."""

from collections.abc import Mapping

import pytest

from lockflight.api.changerequest import Approval
from lockflight.api.common import CANARY, RoleCount
from lockflight.api.delegation import Delegation
from lockflight.policy.approvals.counting import Authority, Ballot
from lockflight.policy.approvals.decisions import questions, separation_unenforced
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import Question, Rights
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.approvals.test_delegation import delegation
from tests.unit.policy.builders import (
    EVERYBODY,
    NOW,
    STACK,
    altered,
    approval,
    ballot,
    digest,
    environment,
    verdict,
    world,
)

GROUPS = ("board", "system:authenticated")
ALICE = approval("alice@example", groups=GROUPS, plan_digest=digest("p"))
WHO = (STACK, "alice@example", GROUPS)
RIGHT = Question(*WHO, "approve", "approvalroles", "cab")
VERB = Question(*WHO, CANARY, "approvalroles", "cab")
RESOURCE = Question(*WHO, "approve", CANARY, "cab")
RELEASES = Question(*WHO, "create", "releases")
PROMOTIONS = Question(*WHO, "create", "promotions")
RESPONDS, DELIVERS = (Question(*WHO, verb, "promotions") for verb in ("respond", "deliver"))
GOOD = {RIGHT: True, **dict.fromkeys((VERB, RESOURCE, RELEASES, PROMOTIONS, RESPONDS, DELIVERS), False)}
ON_CALL = {PROMOTIONS: True, RESPONDS: True}
FUNCTION = {"normal": {"approvals": [{"role": "cab", "count": 2}]}, "independence": "Function"}


def cast(*entries: Approval, function: bool = False, delegations: tuple[Delegation, ...] = ()) -> Ballot[Approval]:
    """A ballot that takes one of the board; ``function``: one who does not release."""
    may = Authority(
        namespace=STACK,
        not_releasing_in=(STACK,) if function else (),
        delegations=delegations,
        relays={"system:serviceaccount:itsm:servicenow"},
    )
    seen = dict.fromkeys(range(len(entries)), NOW)
    return ballot(entries, [RoleCount(role="cab", count=1)], digest("p"), authority=may, first_seen=seen)


@pytest.mark.parametrize(
    ("answers", "why"),
    [
        ({}, None),
        ({RIGHT: False}, "does not hold approve on approvalroles/cab"),
        ({VERB: True}, "holds approve on approvalroles/cab only through a wildcard"),
        ({RESOURCE: True}, "holds approve on approvalroles/cab only through a wildcard"),
        ({RIGHT: None}, "could not be checked for approve on approvalroles/cab"),
        ({VERB: None}, "could not be checked for approve on approvalroles/cab"),
        ({RESOURCE: None}, "could not be checked for approve on approvalroles/cab"),
        ({RELEASES: True}, "may create releases or promotions in payments"),
        ({PROMOTIONS: True}, "may create releases or promotions in payments"),
        (ON_CALL, None),
        ({**ON_CALL, RELEASES: True}, "may create releases or promotions in payments"),
        ({**ON_CALL, DELIVERS: True}, "may create releases or promotions in payments"),
        ({**ON_CALL, DELIVERS: None}, "may create releases or promotions in payments"),
        ({RELEASES: None}, "could not be checked for create on releases and promotions in payments"),
    ],
)
def test_an_approval_counts_while_the_permission_exists(
    answers: Mapping[Question, bool | None], why: str | None
) -> None:
    rights = Rights({q: a for q, a in {**GOOD, **answers}.items() if a is not None})
    found = cast(ALICE, function=True).count(rights)
    assert found.complete is (why is None)
    assert found.ignored == ((f"alice@example (cab) {why}",) if why else ())


def test_with_separation_by_person_releasers_may_approve() -> None:
    assert cast(ALICE).count(Rights({**GOOD, RELEASES: True})).complete


def test_a_rejection_needs_no_permission() -> None:
    no = approval("alice@example", decision="Rejected", plan_digest=digest("p"))
    assert cast(no).count(Rights()).rejected_by == "alice@example"


def test_irrelevant_permissions_are_not_checked() -> None:
    entries = (
        approval("alice@example", generation=2),
        approval("bob@example", decision="Rejected"),
        approval("system:serviceaccount:a:b"),
        approval(None),
    )
    assert list(cast(*entries, function=True).questions(BUILT_IN)) == []


def test_separation_by_function_needs_four_more_questions() -> None:
    assert list(cast(ALICE).questions(BUILT_IN)) == [RIGHT, VERB, RESOURCE]
    assert set(cast(ALICE, function=True).questions(BUILT_IN)) == set(GOOD)


@pytest.mark.parametrize(
    ("by", "verb"), [("dan@example", "deputize"), ("system:serviceaccount:itsm:servicenow", "relay")]
)
def test_writing_for_others_needs_the_permission_to_relay(by: str, verb: str) -> None:
    entry = approval(by, groups=GROUPS, on_behalf_of="alice@example", plan_digest=digest("p"))
    given = cast(entry, delegations=(delegation("alice@example", "dan@example"),))
    right, *_ = given.questions(BUILT_IN)
    assert right == Question(STACK, by, GROUPS, verb, "approvalroles", "cab")
    assert f"could not be checked for {verb}" in given.count(Rights({right: True})).ignored[0]
    assert given.count(EVERYBODY).complete


BY_DAN = approval("dan", on_behalf_of="alice", plan_digest=digest("p"))


class Principal(Rights):
    """What alice may do, who delegated; dan may do everything that a deputy has to."""

    def __init__(self, *, approve: bool | None = True, create: bool = False) -> None:
        super().__init__()
        object.__setattr__(self, "given", (approve, create))

    def may(self, question: Question) -> bool | None:
        approve, create = self.given  # type: ignore[attr-defined]
        if question.user != "alice" or CANARY in (question.verb, question.resource):
            return EVERYBODY.may(question)
        return create if question.verb == "create" else approve


def test_the_permissions_of_the_principal_are_checked() -> None:
    def of_alice(function: bool) -> set[str]:
        asked = cast(BY_DAN, delegations=(delegation(),), function=function).questions(BUILT_IN)
        return {f"{q.verb} {q.resource}" for q in asked if q.user == "alice"}

    roles = {"approve approvalroles", f"{CANARY} approvalroles", f"approve {CANARY}"}
    assert of_alice(function=False) == roles
    assert of_alice(function=True) == roles | {
        "create releases",
        "create promotions",
        "respond promotions",
        "deliver promotions",
    }


@pytest.mark.parametrize(("held", "counts"), [(True, True), (False, False), (None, False)])
def test_a_delegation_ends_when_the_principal_loses_the_role(held: bool | None, counts: bool) -> None:
    assert cast(BY_DAN, delegations=(delegation(),)).count(Principal(approve=held)).complete is counts


def test_other_delegated_roles_remain_valid() -> None:
    class LeftTheBoard(Rights):
        def may(self, question: Question) -> bool | None:
            return EVERYBODY.may(question) and (question.user, question.name) != ("alice", "cab")

    urgent = approval("dan", "ecab", on_behalf_of="alice", plan_digest=digest("p"))
    found = cast(BY_DAN, urgent, delegations=(delegation(roles=["cab", "ecab"]),)).count(LeftTheBoard())
    assert found.by_role == {"ecab": ("alice",)}


def test_with_separation_by_function_releasers_cannot_delegate_approvals() -> None:
    releasing, given = Principal(create=True), (delegation(),)
    assert not cast(BY_DAN, delegations=given, function=True).count(releasing).complete
    assert cast(BY_DAN, delegations=given).count(releasing).complete


def test_all_relevant_permissions_are_checked() -> None:
    """Only the questions that were asked have answers, and the gates have the same result as with all answers."""

    def answered(s: PartialInput) -> PartialInput:
        return altered(s, rights=Rights({q: bool(EVERYBODY.may(q)) for q in questions(s)}))

    for s in (world(), world(environment=environment("production", changeControl=FUNCTION))):
        assert verdict("ChangeControl", answered(s)).open
        assert verdict("Evidence", answered(s)).open


def test_a_person_who_lost_the_role_no_longer_counts() -> None:
    class Left(Rights):
        def may(self, question: Question) -> bool | None:
            return EVERYBODY.may(question) and question.user != "bob@example"

    said = verdict("ChangeControl", world(rights=Left()))
    assert (said.outcome, said.reason) == ("Waiting", "ApprovalsMissing")
    assert "bob@example (cab) does not hold approve on approvalroles/cab" in said.message


def test_unknown_permissions_close_the_gate() -> None:
    assert verdict("ChangeControl", world(rights=Rights())).reason == "ApprovalsMissing"


def test_with_separation_by_function_releasers_cannot_approve() -> None:
    class Both(Rights):
        def may(self, question: Question) -> bool | None:
            return True if question.verb == "create" else EVERYBODY.may(question)

    s = world(environment=environment("production", changeControl=FUNCTION), rights=Both())
    assert "may create releases or promotions in payments" in verdict("ChangeControl", s).message
    assert verdict("ChangeControl", world(rights=Both())).reason == "Passed"


@pytest.mark.parametrize(("labels", "held"), [({}, False), ({"lockflight.dev/independence": "Function"}, True)])
def test_separation_by_function_is_enforced_by_the_api_server(labels: Mapping[str, str], held: bool) -> None:
    where = environment("production", changeControl=FUNCTION)
    assert (separation_unenforced(merge_baseline(where, None, [where]), labels) == ()) is held


@pytest.mark.parametrize(
    ("mine", "base", "counts", "refused"),
    [
        (None, None, None, False),
        (None, "Function", "Function", False),
        ("Function", "Person", "Function", False),
        ("Person", "Function", "Function", True),
        ("Person", None, "Person", False),
    ],
)
def test_the_stricter_separation_of_duties_applies(
    mine: str | None,
    base: str | None,
    counts: str | None,
    refused: bool,
) -> None:
    def of(independence: str | None) -> dict[str, object]:
        normal = {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
        return normal | ({"independence": independence} if independence else {})

    where = environment("production", changeControl=of(mine))
    found = merge_baseline(where, environment("baseline", changeControl=of(base)), [where])
    assert found.spec.change_control is not None
    assert found.spec.change_control.independence == counts
    assert any("independence" in problem for problem in found.problems) is refused
