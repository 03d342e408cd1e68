"""Which entries of a ballot count: who wrote them, for whom, when, and under which conditions."""

from dataclasses import replace

import pytest

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.changerequest import Approval
from lockflight.api.common import StatedReason
from lockflight.api.delegation import Delegation
from lockflight.api.in_force import InForce
from lockflight.api.promotion import Attestation
from lockflight.policy.approvals.counting import Authority, Objection
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.separation_of_duties import is_certainly
from lockflight.policy.rules.in_force import seal, with_seal
from tests.unit.policy.builders import EVERYBODY, NOW, STACK, TWO_HOURS_AGO, ballot, digest, hours, meta, reviewed
from tests.unit.policy.tables.cases import ROBOT, SECOND, Except, ago, needs, without_roles

PLAN, OTHER_PLAN = digest("plan"), digest("other")
ANN, BOB, CAT, DAN = (f"{name}@example" for name in ("ann", "bob", "cat", "dan"))
ANN_ELSEWHERE = f"oidc:{ANN}"


def says(by, decision="Approved", role="cab", **given):
    return Approval(role=role, decision=decision, by=by, **{"generation": 1, "plan_digest": PLAN, **given})


def cast(*entries, cab=1, **given):
    """A ballot whose entries were all seen an hour ago."""
    return ballot(entries, needs(cab=cab), PLAN, **{"first_seen": dict.fromkeys(range(len(entries)), ago(1)), **given})


def delegation(created=TWO_HOURS_AGO, creator=ANN, **spec):
    full = {"from": ANN, "to": DAN, "roles": ["cab"], "start": ago(24), "end": NOW, "reason": "leave", **spec}
    return Delegation.model_validate({"metadata": meta("leave", creator=creator, created=created), "spec": full})


def deputies(*delegations, **given):
    return Authority(namespace=STACK, delegations=delegations, **given)


FOR_ANN = says(DAN, on_behalf_of=ANN)
DEPUTY = deputies(delegation(), relays={ROBOT})


@pytest.mark.parametrize(
    ("entry", "given", "reason"),
    [
        (says(None), {}, "Invalid"),
        (says(ROBOT), {}, "NotAPerson"),
        (says(ANN), {"barred": {ANN: "the requester"}}, "Barred"),
        (FOR_ANN, {"barred": {ANN: "the requester"}}, "Barred"),
        (FOR_ANN, {"barred": {DAN: "the requester"}}, "Barred"),
        (says(ANN), {"generation": 2}, "Edited"),
        (says(ANN, generation=None), {}, "OtherPlan"),
        (says(ANN, plan_digest=OTHER_PLAN), {}, "OtherPlan"),
        (says(ANN, plan_digest=None), {"plan_digest": None}, "OtherPlan"),
        (says(ANN, plan_digest=OTHER_PLAN), {"sealed": (0,)}, "OtherPlan"),
        (says(ANN), {"void": {0: "came too late"}}, "Invalid"),
        (says(ANN), {"void": {0: Objection("Restored", "came too early")}}, "Restored"),
        (says(ANN), {"valid_for": hours(1)}, "Expired"),
        (says(ANN), {"valid_for": hours(9), "closes": NOW}, "Expired"),
        (FOR_ANN, {}, "NoDelegation"),
        (says(ROBOT, on_behalf_of=ANN), {}, "NoDelegation"),
    ],
)
def test_an_approval_does_not_count(entry, given, reason):
    count = replace(cast(entry), **given).count(EVERYBODY, NOW)
    assert (count.complete, count.counted, [each.reason for each in count.uncounted]) == (False, (), [reason])


@pytest.mark.parametrize(
    ("entry", "given", "until"),
    [
        (says(ANN), {}, None),
        (says(ANN), {"valid_for": hours(3)}, NOW + hours(2)),
        (says(ANN), {"valid_for": hours(1), "closes": NOW + SECOND}, NOW + SECOND),
        (says(ROBOT), {"people_only": False}, None),
        (says(ANN), {"barred": {ANN: "an editor"}, "sealed": (0,)}, None),
        (FOR_ANN, {"authority": DEPUTY}, None),
        (says(ROBOT, on_behalf_of=ANN), {"authority": DEPUTY}, None),
    ],
)
def test_an_approval_counts(entry, given, until):
    count = cast(entry, **given).count(EVERYBODY, NOW)
    assert (count.complete, count.counted, count.until) == (True, (0,), until)


@pytest.mark.parametrize(
    ("leave", "counts"),
    [
        (delegation(start=ago(1)), True),
        (delegation(start=ago(1) + SECOND), False),
        (delegation(end=ago(1) + SECOND), True),
        (delegation(end=ago(1)), False),
        (delegation(created=ago(1) + SECOND), False),
        (delegation(created=None), False),
        (delegation(revoke=StatedReason(reason="back")), False),
        (delegation(creator=BOB), False),
        (delegation(**{"from": BOB}), False),
        (delegation(to=CAT), False),
        (delegation(roles=["qa"]), False),
    ],
)
def test_a_deputy_needs_the_persons_own_delegation_at_the_time_of_the_approval(leave, counts):
    assert cast(FOR_ANN, authority=deputies(leave)).count(EVERYBODY, NOW).complete is counts


def test_a_deputy_counts_only_once_seen_and_while_both_have_their_rights():
    assert not cast(FOR_ANN, authority=DEPUTY, first_seen={}).count(EVERYBODY, NOW).complete
    assert not cast(FOR_ANN, authority=DEPUTY).count(without_roles(ANN), NOW).complete
    assert not cast(FOR_ANN, authority=DEPUTY).count(without_roles(DAN), NOW).complete


@pytest.mark.parametrize(("answer", "counts"), [(False, True), (True, False), (None, False)])
@pytest.mark.parametrize("resource", ["releases", "promotions"])
def test_an_independent_approver_is_known_not_to_release(resource, answer, counts):
    rights = Except(lambda question: answer if question.resource == resource else ...)
    independent = cast(says(ANN), authority=deputies(not_releasing_in=(STACK,)))
    assert independent.count(rights, NOW).complete is counts


@pytest.mark.parametrize(
    ("entry", "given", "asked"),
    [
        (says(ANN), {}, {(ANN, "approve")}),
        (FOR_ANN, {}, {(DAN, "deputize"), (ANN, "approve")}),
        (says(ROBOT, on_behalf_of=ANN), {"authority": deputies(delegation(to=ROBOT))}, {(ROBOT, "relay")}),
        (says(ROBOT), {"people_only": False}, {(ROBOT, "approve")}),
        (says(ROBOT), {}, set()),
        (says(None), {}, set()),
        (says(ANN, "Withdrawn"), {}, set()),
        (says(ANN, generation=0), {}, set()),
        (says(ANN), {"sealed": (0,)}, set()),
    ],
)
def test_the_api_server_is_asked_about_those_whose_approval_can_count(entry, given, asked):
    questions = cast(entry, **{"authority": DEPUTY, **given}).questions(BUILT_IN)
    assert {(each.user, each.verb) for each in questions if each.verb in ("approve", "deputize", "relay")} == asked


@pytest.mark.parametrize(
    ("entries", "counted"),
    [
        ((says(ANN), says(ANN)), (1,)),
        ((says(ANN), says(ANN, "Withdrawn")), ()),
        ((says(ANN), says(ANN_ELSEWHERE, "Withdrawn")), ()),
        ((says(ANN), says("ann", "Withdrawn")), ()),
        ((says(ANN), says(BOB, "Withdrawn")), (0,)),
        ((says(ANN), says(ANN, "Withdrawn", role="qa")), (0,)),
        ((says(ANN, "Withdrawn"), says(ANN)), (1,)),
        ((says(ANN), says(ANN, plan_digest=OTHER_PLAN)), ()),
        ((says(ANN), says(BOB, plan_digest=OTHER_PLAN)), (0,)),
        ((says(ANN), says(ANN_ELSEWHERE, plan_digest=OTHER_PLAN)), (0,)),
        ((says(ANN), says(CAT, on_behalf_of=ANN)), (0,)),
        ((says(ANN), FOR_ANN), (1,)),
        ((says(ANN), says(BOB), says(CAT, role="qa")), (0, 1)),
        ((says(DAN), FOR_ANN), (0,)),
        ((says(ROBOT, on_behalf_of=ANN), says(ROBOT, on_behalf_of=BOB)), (0, 1)),
    ],
)
def test_the_latest_word_of_each_person_counts_once(entries, counted):
    assert cast(*entries, authority=DEPUTY).count(EVERYBODY, NOW).counted == counted


def test_a_person_fills_the_role_that_nobody_else_can():
    both = replace(cast(says(ANN), says(ANN, role="qa"), says(BOB)), needs=needs(cab=1, qa=1))
    assert sorted(both.count(EVERYBODY, NOW).counted) == [1, 2]


@pytest.mark.parametrize("second", [ANN, ANN_ELSEWHERE])
def test_one_person_does_not_fill_two_roles(second):
    both = replace(cast(says(ANN), says(second, role="qa")), needs=needs(cab=1, qa=1))
    count = both.count(EVERYBODY, NOW)
    assert (count.complete, count.uncounted, count.missing_counts()) == (False, (), needs(cab=1, qa=1))


def test_a_ballot_without_required_roles_is_never_complete():
    assert not replace(cast(says(ANN)), needs=()).count(EVERYBODY, NOW).complete


@pytest.mark.parametrize(
    ("entry", "rejected_by"),
    [
        (says(BOB, "Rejected", role="guest"), BOB),
        (says(None, "Rejected"), "an unknown user"),
        (says(BOB, "Rejected", generation=0), ""),
        (says(BOB, "Withdrawn"), ""),
    ],
)
def test_any_rejection_of_the_current_version_rejects_it(entry, rejected_by):
    count = cast(says(ANN), entry).count(EVERYBODY, NOW)
    assert (count.rejected_by, count.complete, count.missing_counts()) == (rejected_by, not rejected_by, ())


@pytest.mark.parametrize(
    ("ages", "until", "expired", "next_expiry"),
    [
        ((1, 2), NOW + hours(8), False, None),
        ((1, 2, 3), NOW + hours(8), False, None),
        ((11, 2), None, True, NOW + hours(8)),
        ((10, 2), None, True, NOW + hours(8)),
        ((13, 2), None, False, NOW + hours(8)),
        ((12, 11), None, True, None),
        ((30, 3), None, False, NOW + hours(7)),
        ((11,), None, False, None),
    ],
)
def test_two_approvals_have_to_be_valid_at_the_same_time(ages, until, expired, next_expiry):
    entries = [says(name) for name in (ANN, BOB, CAT)[: len(ages)]]
    count = cast(*entries, cab=2, valid_for=hours(10), first_seen=dict(enumerate(map(ago, ages)))).count(EVERYBODY, NOW)
    assert (count.until, count.expired, count.next_expiry) == (until, expired, next_expiry)


def test_approvals_that_were_withdrawn_have_not_expired_and_do_not_come_back():
    count = cast(says(ANN), says(ANN, "Withdrawn"), valid_for=SECOND).count(EVERYBODY, NOW)
    assert (count.complete, count.expired) == (False, False)


def test_a_new_approval_after_a_withdrawal_does_not_make_the_change_expire():
    entries = says(ANN), says(BOB), says(ANN, "Withdrawn"), says(ANN)
    first_seen = dict(enumerate(map(ago, (30, 30, 29, 0))))
    count = cast(*entries, cab=2, valid_for=hours(10), first_seen=first_seen).count(EVERYBODY, NOW)
    assert (count.complete, count.expired) == (False, False)


def test_the_next_expiry_is_the_earliest():
    short = cast(says(ANN), says(BOB), cab=3, valid_for=hours(10), first_seen={0: ago(1), 1: ago(2)})
    assert short.count(EVERYBODY, NOW).next_expiry == NOW + hours(8)


CONFIRMS = says(BOB, confirms=(0,))
BACKUP = ApprovalCondition(index=0, role="cab", by=ANN, text="a backup"), 1


@pytest.mark.parametrize(
    ("later", "confirmed_by"),
    [
        ((), [None]),
        ((says(BOB),), [None]),
        ((CONFIRMS,), [BOB]),
        ((says(BOB, confirms=(5,)),), [None]),
        ((says(BOB, confirms=(0,), role="qa"),), [None]),
        ((says(BOB, "Withdrawn", confirms=(0,)),), [None]),
        ((says(BOB, confirms=(0,), plan_digest=OTHER_PLAN),), [None]),
        ((CONFIRMS, says(BOB, "Withdrawn")), [None]),
        ((CONFIRMS, says(CAT, "Withdrawn")), [BOB]),
        ((CONFIRMS, says(BOB)), [BOB]),
        ((says(ANN, confirms=(0,)),), [ANN]),
        ((says(ANN),), [None]),
        ((says(ANN, "Withdrawn"),), [None]),
    ],
)
def test_a_condition_stands_until_it_is_confirmed_in_its_role(later, confirmed_by):
    count = cast(says(ANN), *later, conditions=[BACKUP], authority=DEPUTY).count(EVERYBODY, NOW)
    assert [each.confirmed_by for each in count.conditions] == confirmed_by
    assert not (count.complete and None in confirmed_by)


def test_an_inherited_condition_is_unmet_but_leaves_the_approvals_complete():
    inherited = BACKUP[0].with_fields(index=100, change="old"), 0
    count = cast(says(ANN), conditions=[inherited]).count(EVERYBODY, NOW)
    assert (count.complete, len(count.unmet)) == (True, 1)


def test_a_confirmation_ends_when_it_expires_but_not_when_its_author_is_counted_elsewhere():
    old = cast(says(ANN), CONFIRMS, conditions=[BACKUP], valid_for=hours(2), first_seen={0: ago(1), 1: ago(3)})
    count = old.count(EVERYBODY, NOW)
    assert (count.lacks_only_conditions, count.lacking, count.next_expiry) == (True, (), NOW + hours(1))
    too_few = cast(says(ANN), cab=2, conditions=[BACKUP]).count(EVERYBODY, NOW)
    assert (too_few.lacks_only_conditions, too_few.missing_counts()) == (False, needs(cab=1))


def test_only_the_roles_that_are_short_are_missing():
    count = replace(cast(says(ANN), says(BOB, role="qa")), needs=needs(cab=3, qa=1)).count(EVERYBODY, NOW)
    assert (count.missing_counts(), count.lacking) == (needs(cab=2), needs(cab=3))
    assert count.missing == "2 more approvals from cab"


def test_approvals_that_change_who_is_one_person_have_to_suffice_as_it_was_before():
    class OnePerson(type(BUILT_IN)):
        def same(self, first, second):
            return True

    before = object.__new__(OnePerson)
    vars(before).update(vars(BUILT_IN))
    two = cast(says(ANN), says(BOB), cab=2)
    assert replace(two, approved_persons=BUILT_IN).count(EVERYBODY, NOW).complete
    assert not replace(two, approved_persons=before).count(EVERYBODY, NOW).complete
    assert not replace(two, approved_persons=BUILT_IN).count(replace(EVERYBODY, persons=before), NOW).complete


def test_reviews_are_bound_to_the_generation_and_attestations_also_to_the_plan():
    current, old = reviewed(), reviewed(generation=0)
    assert cast(current, old).evaluate_entries(EVERYBODY)[0] == (current,)
    result = Attestation(role="qa", verification="uat", result="Passed", by=ANN, generation=1, plan_digest=PLAN)
    assert cast(result, result.with_fields(plan_digest=OTHER_PLAN)).evaluate_entries(EVERYBODY)[0] == (result,)


IN_FORCE = InForce(generation=2, plan_digest=PLAN, approvals=(0,), independent=True)


@pytest.mark.parametrize(
    ("later", "stays"),
    [
        (says(ANN, "Withdrawn", generation=2), False),
        (says(ANN, "Withdrawn", generation=2, plan_digest=None), False),
        (says(BOB, "Rejected", generation=4), False),
        (says(BOB, "Rejected", generation=1), True),
        (says(BOB, "Rejected", generation=None), True),
        (says(ANN, "Withdrawn", generation=3, plan_digest=OTHER_PLAN), True),
        (says(ANN, "Withdrawn", generation=2, plan_digest=OTHER_PLAN), True),
        (says(ANN, "Withdrawn", generation=3, plan_digest=None), True),
    ],
)
def test_only_decisions_on_its_own_content_end_a_rule_in_force(later, stays):
    sealed = with_seal(cast(says(ANN, generation=2), later, generation=4), IN_FORCE)
    assert sealed.count(without_roles(ANN), NOW).complete is stays


def test_the_approval_of_an_edit_does_not_show_up_in_the_version_in_force():
    edit = says(BOB, generation=3, plan_digest=OTHER_PLAN)
    assert with_seal(cast(says(ANN, generation=2), edit), IN_FORCE).count(EVERYBODY, NOW).uncounted == ()


@pytest.mark.parametrize(
    ("in_force", "not_releasing_in", "is_sealed"),
    [
        (IN_FORCE, (STACK,), True),
        (IN_FORCE.with_fields(independent=False), (), True),
        (IN_FORCE.with_fields(independent=False), (STACK,), False),
        (IN_FORCE.with_fields(plan_digest=OTHER_PLAN), (), False),
    ],
)
def test_a_seal_covers_only_what_was_checked(in_force, not_releasing_in, is_sealed):
    current = cast(says(ANN, generation=2), generation=2, authority=deputies(not_releasing_in=not_releasing_in))
    assert with_seal(current, in_force).count(without_roles(ANN), NOW).complete is is_sealed


@pytest.mark.parametrize(("generation", "replaces"), [(2, 1), (3, 2)])
def test_a_seal_names_the_version_before(generation, replaces):
    made = seal(cast(generation=generation, sealed=(0,)), (1,), IN_FORCE.with_fields(replaces=1), None)
    assert (made.replaces, made.approvals, made.plan_digest) == (replaces, (0, 1), PLAN)


def test_an_edit_is_counted_apart_from_the_version_in_force():
    edit = cast(says(ANN, generation=3), generation=3)
    assert with_seal(edit, IN_FORCE.with_fields(plan_digest=OTHER_PLAN)) == edit
    assert seal(edit, (0,), None, None).replaces is None


@pytest.mark.parametrize(
    ("first", "second", "is_certain"), [(ANN, ANN_ELSEWHERE, True), (ROBOT, ROBOT, True), (ROBOT, f"{ROBOT}-2", False)]
)
def test_two_names_are_certainly_one_if_they_are_equal_or_of_one_person(first, second, is_certain):
    assert is_certainly(first, second, BUILT_IN) is is_certain


@pytest.mark.parametrize(
    ("since", "accepts", "approver"),
    [(ago(1) - SECOND, None, ANN), (ago(1), None, ""), (ago(1), ("fix",), ANN), (ago(1) + SECOND, ("fix",), "")],
)
def test_an_approval_in_the_second_of_a_rollback_counts_only_if_it_names_the_loss(since, accepts, approver):
    assert cast(says(ANN, accepts_loss_of=accepts)).approver_since(since, "fix", {"cab"}, EVERYBODY, NOW) == approver
