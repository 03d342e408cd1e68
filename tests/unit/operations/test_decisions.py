"""Which votes and reviews are taken, in which role, and what is recorded."""

import pytest

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.common import CANARY
from lockflight.api.kinds import BY_NAME
from lockflight.operations.approvals import decisions
from lockflight.operations.approvals.decisions import Assessment, Decider, Vote
from lockflight.operations.common.errors import CliError
from lockflight.policy.changes.review import NOT_ASSESSED
from tests.unit.cli.fakes import DIGEST, OTHER
from tests.unit.operations.desk import (
    BY_HAND,
    CAB,
    EMERGENCY,
    Desk,
    Refused,
    by,
    cases,
    change,
    drift,
    edited,
    entry,
    environment,
    expect,
    freeze,
    in_root,
    promotion,
    release,
    says,
    uncounted,
    use,
)

YES, NO, LATER, WITHDRAW = "Approved", "Rejected", "Deferred", "Withdrawn"
GOOD = ReviewOutcome.SUCCESSFUL
ROBOT = "system:serviceaccount:tools:relay"
BUILT = edited(release("2.0.0"), metadata=by("ann"))
RULE = edited(
    freeze(status={"planDigest": DIGEST, "observedGeneration": 3, "missingApprovals": CAB}), metadata={"generation": 3}
)


def sitting(subject=None, rights="approve:cab", *, field="approvals", others=None, **session):
    """``rights`` are words of the form verb:role, or verb:resource:name."""
    subject = subject or change()
    desk = Desk(subject, BUILT, *([environment()] if others is None else others), **session)
    words = (each.split(":") for each in rights.split())
    held = {(w[0], "approvalroles", w[1]) if len(w) == 2 else tuple(w) for w in words}
    desk.api.holds = {desk.api.user: held} if held else {}
    decider = Decider(desk)
    return desk, decider, decider.read(BY_NAME[subject["kind"]], subject["metadata"]["name"], field)


@cases(
    "given field",
    {
        "an approval needs no words": (Vote(YES), None),
        "an approval with a condition": (Vote(YES, condition="after 6"), None),
        "a rejection with a condition": (Vote(NO, comment="no", condition="after 6"), "condition"),
        "a rejection with a reason": (Vote(NO, comment="no"), None),
        "a rejection without": (Vote(NO, comment=" "), "comment"),
        "a deferral with a reason": (Vote(LATER, comment="test it"), None),
        "a deferral without": (Vote(LATER, comment=" "), "comment"),
        "the longest comment": (Vote(YES, comment="x" * 1024), None),
        "a longer one": (Vote(YES, comment="x" * 1025), "comment"),
        "the longest review": (Assessment(GOOD, "x" * 1024, security_impact="x" * 1024), None),
        "a review without a summary": (Assessment(GOOD, " "), "summary"),
        "a longer summary": (Assessment(GOOD, "x" * 1025), "summary"),
        "a longer impact": (Assessment(GOOD, "fine", security_impact="x" * 1025), "security"),
    },
)
def test_which_field_is_wrong(given, field):
    assert list(given.errors) == ([field] if field else [])


def test_a_review_reverts_drift_only_if_asked_and_stores_no_blank_impact():
    kept = Assessment(GOOD, "fine", drift=DIGEST, security_impact=" ").fields()
    reverted = Assessment(GOOD, "fine", drift=DIGEST, reverts=True, security_impact="none").fields()
    assert (kept["revertDrift"], "securityImpact" in kept) == (None, False)
    assert (reverted["revertDrift"], reverted["securityImpact"]) == (DIGEST, "none")


BOTH = "approve:cab approve:security"
TWO_ROLES = [*CAB, {"role": "security"}]
STRICT = [environment(), in_root(environment(changeControl={"independence": "Function"}))]
DEVELOPER = "approve:cab create:releases:"
CONDITIONS = change(
    unmetConditions=[
        {"index": 0, "role": "cab", "by": "bob", "text": "after 6"},
        {"index": 1, "role": "security", "by": "sam", "text": "scan it"},
    ]
)


def undone(fix, **given):
    return {"environment": "production", "fix": fix, "route": "Emergency", "message": f"it undoes {fix}", **given}


LOSSES = change(
    undoes=[
        undone("fix-1", roles=["security"]),
        undone("fix-2", roles=["cab"]),
        undone("fix-3", refused=True),
        undone("fix-4", acceptedBy="bob"),
    ]
)


@cases(
    "given vote role",
    {
        "her only role": ({}, Vote(YES), "cab"),
        "a role that she names": ({"rights": BOTH}, Vote(YES, "security"), "security"),
        "a role that she lacks": ({}, Vote(YES, "security"), Refused("do not have the role security")),
        "rights that cannot be asked are left to the API server": ({"rights": ""}, Vote(YES), "cab"),
        "the missing role comes first": (
            {"subject": change(requiredApprovals=TWO_ROLES), "rights": BOTH},
            Vote(YES),
            "cab",
        ),
        "then one that is complete": (
            {"subject": change(requiredApprovals=TWO_ROLES), "rights": "approve:security"},
            Vote(YES),
            "security",
        ),
        "two missing roles": (
            {"subject": change(missingApprovals=TWO_ROLES), "rights": BOTH},
            Vote(YES),
            Refused("several roles"),
        ),
        "no known role": (
            {"subject": change(requiredApprovals=None, missingApprovals=None, approvalsSummary=None)},
            Vote(YES),
            Refused("--role ROLE"),
        ),
        "an ended change": ({"subject": change(phase="Closed")}, Vote(YES), Refused("diff chg")),
        "an ended promotion": (
            {"subject": promotion("2.0.0", 1, "Failed"), "field": "signOffs"},
            Vote(YES),
            Refused("why payments-2.0.0"),
        ),
        "a rule that is not processed": ({"subject": freeze()}, Vote(YES), Refused("describe lffw year-end")),
        "the creator does not approve": ({"user": "jo"}, Vote(YES), Refused("four eyes")),
        "but may reject": ({"user": "jo"}, Vote(NO), "cab"),
        "nor who built the release": ({"user": "ann"}, Vote(YES), Refused("four eyes")),
        "nor the creator under an alias": (
            {
                "user": "j.doe",
                "others": [environment(status={"identities": {"aliases": [{"person": "jo", "names": ["j.doe"]}]}})],
            },
            Vote(YES),
            Refused("four eyes"),
        ),
        "also if no environment may be read": (
            {"user": "jo", "hidden": ["Environment", "Release"]},
            Vote(YES),
            Refused("four eyes"),
        ),
        "which does not stop others": ({"hidden": ["Environment", "Release"]}, Vote(YES), "cab"),
        "a deputy": ({"rights": "deputize:cab"}, Vote(YES, on_behalf_of="bob"), "cab"),
        "an approver is no deputy": ({}, Vote(YES, on_behalf_of="bob"), Refused("need the verb deputize")),
        "no deputy for the creator": (
            {"rights": "deputize:cab"},
            Vote(YES, on_behalf_of="jo"),
            Refused("on their behalf"),
        ),
        "a program relays": ({"user": ROBOT, "rights": "relay:cab"}, Vote(YES, on_behalf_of="bob"), "cab"),
        "also if it reads no environment": (
            {"user": ROBOT, "rights": "relay:cab", "others": []},
            Vote(YES, on_behalf_of="bob"),
            "cab",
        ),
        "so does one that the platform team names": (
            {
                "user": "bridge",
                "rights": "relay:cab",
                "others": [environment(status={"identities": {"programs": ["bridge"]}})],
            },
            Vote(YES, on_behalf_of="bob"),
            "cab",
        ),
        "a shared account does not relay": (
            {"user": "kubernetes-admin", "rights": "relay:cab"},
            Vote(YES, on_behalf_of="bob"),
            Refused("need the verb deputize"),
        ),
        "a program does not approve": ({"user": ROBOT}, Vote(YES), Refused("only a person")),
        "a wildcard verb grants no role": ({"rights": f"approve:cab {CANARY}:*"}, Vote(YES), Refused("administrator")),
        "nor does a wildcard resource": ({"rights": "approve:*:*"}, Vote(YES), Refused("administrator")),
        "a developer may approve": ({"rights": DEVELOPER}, Vote(YES), "cab"),
        "unless functions are separated": (
            {"rights": DEVELOPER, "others": STRICT},
            Vote(YES),
            Refused("may create releases"),
        ),
        "which holds for promoters, too": (
            {"rights": "approve:cab create:promotions:", "others": STRICT},
            Vote(YES),
            Refused("may create releases"),
        ),
        "they may still reject": ({"rights": DEVELOPER, "others": STRICT}, Vote(NO), "cab"),
        "and others approve": ({"others": STRICT}, Vote(YES), "cab"),
        "a change takes a condition": ({}, Vote(YES, condition="after 6"), "cab"),
        "a rule does not": ({"subject": RULE}, Vote(YES, condition="after 6"), Refused("can have a condition")),
        "nor a confirmation": ({"subject": RULE}, Vote(YES, confirms=[0]), Refused("can have a condition")),
        "nor a loss": ({"subject": RULE}, Vote(YES, accepts_loss_of=["fix-1"]), Refused("is not a change")),
        "a first deferral": ({}, Vote(LATER), "cab"),
        "a deferral after an approval": ({"subject": change(approvals=[entry()])}, Vote(LATER), "cab"),
        "a second deferral": (
            {"subject": change(approvals=[entry(decision=LATER)])},
            Vote(LATER),
            Refused("still stands"),
        ),
        "an approval after a deferral": ({"subject": change(approvals=[entry(decision=LATER)])}, Vote(YES), "cab"),
        "a withdrawal is in the role that stands": (
            {
                "subject": change(approvals=[entry(), entry(decision=WITHDRAW), entry(role="security"), entry("bob")]),
                "rights": BOTH,
            },
            Vote(WITHDRAW),
            "security",
        ),
        "nothing of her own to withdraw": (
            {"subject": change(approvals=[entry(onBehalfOf="bob")])},
            Vote(WITHDRAW),
            Refused("no decision of alice"),
        ),
        "a deputy withdraws for nobody without a delegation": (
            {"subject": change(approvals=[entry(onBehalfOf="bob")]), "rights": "deputize:cab"},
            Vote(WITHDRAW, on_behalf_of="bob"),
            Refused("no delegation from bob for cab"),
        ),
        "a condition is confirmed in its role": (
            {"subject": CONDITIONS, "rights": BOTH},
            Vote(YES, confirms=[1]),
            "security",
        ),
        "not in another": ({"subject": CONDITIONS}, Vote(YES, "cab", confirms=[1]), Refused("no such condition")),
        "no condition is open": ({}, Vote(YES, confirms=[0]), Refused("none is open")),
        "a loss is accepted in its role": (
            {"subject": LOSSES, "rights": BOTH},
            Vote(YES, accepts_loss_of=["fix-1"]),
            "security",
        ),
        "not in that of another loss": (
            {"subject": LOSSES},
            Vote(YES, "cab", accepts_loss_of=["fix-1"]),
            Refused("cannot accept the loss"),
        ),
        "the loss of a hotfix": (
            {"subject": LOSSES},
            Vote(YES, accepts_loss_of=["fix-2", "fix-3"]),
            Refused("nobody can accept"),
        ),
        "a loss that is accepted": (
            {"subject": LOSSES},
            Vote(YES, accepts_loss_of=["fix-4"]),
            Refused("does not wait for this"),
        ),
        "a fix that is not lost": (
            {"subject": LOSSES},
            Vote(YES, accepts_loss_of=["fix-5"]),
            Refused("does not undo fix-5"),
        ),
        "nothing is lost": ({}, Vote(YES, accepts_loss_of=["fix-5"]), Refused("leave out --accept-loss")),
    },
)
def test_the_role_of_a_vote(given, vote, role):
    _, decider, to_decide = sitting(**given)
    expect(role, lambda: decider.check(to_decide, vote).role)


@cases(
    "rights index role",
    {
        "her only role with a condition": ("approve:security", None, "security"),
        "the role of the chosen condition": (BOTH, 0, "cab"),
        "two roles with conditions": (BOTH, None, Refused("several roles")),
        "an unknown condition": (BOTH, 2, Refused("no such condition")),
    },
)
def test_the_role_of_a_confirmation(rights, index, role):
    _, decider, to_decide = sitting(CONDITIONS, rights)
    expect(role, lambda: decider.confirming_role(to_decide, None, index))


def done(spec=None, **start):
    return change(spec=spec, phase="Review", usedBy=[use(**start)])


UNASSESSED = done({**EMERGENCY, "impact": {"security": NOT_ASSESSED}})
MANAGER, FINE = "review:release-manager", Assessment(GOOD, "fine")
AS_MANAGER = Assessment(GOOD, "fine", "release-manager")
DRIFTED = [environment(status={"drift": [drift()]})]


@cases(
    "given assessment role",
    {
        "a success": ({"subject": done()}, FINE, "cab"),
        "without a summary": ({"subject": done()}, Assessment(GOOD, ""), Refused("Say what happened")),
        "before the work": ({}, FINE, Refused("only be reviewed after")),
        "a failure is no success": ({"subject": done(finished=False)}, FINE, Refused("--outcome Failed")),
        "nor is an unwatched deployment": ({"subject": done(unwatched=True)}, FINE, Refused("--outcome WithIssues")),
        "a failure as such": ({"subject": done(finished=False)}, Assessment(ReviewOutcome.FAILED, "broke"), "cab"),
        "with issues": ({"subject": done(finished=False)}, Assessment(ReviewOutcome.WITH_ISSUES, "broke"), "cab"),
        "an emergency owes its impact": ({"subject": UNASSESSED}, FINE, Refused("--security-impact")),
        "which is stated": ({"subject": UNASSESSED}, Assessment(GOOD, "fine", security_impact="none"), "cab"),
        "a release manager reviews": ({"subject": done(), "rights": MANAGER}, FINE, "release-manager"),
        "but no emergency": ({"subject": done(EMERGENCY), "rights": MANAGER}, AS_MANAGER, Refused("ask the CAB")),
        "unless that role approves": (
            {"subject": done(EMERGENCY), "rights": f"{MANAGER} approve:release-manager"},
            AS_MANAGER,
            "release-manager",
        ),
        "the drift that was shown": (
            {"subject": done(BY_HAND), "others": DRIFTED},
            Assessment(GOOD, "fine", drift=DIGEST),
            "cab",
        ),
        "other drift": (
            {"subject": done(BY_HAND), "others": DRIFTED},
            Assessment(GOOD, "fine", drift=OTHER),
            Refused("look again"),
        ),
        "drift that is gone": (
            {"subject": done(BY_HAND)},
            Assessment(GOOD, "fine", drift=DIGEST),
            Refused("look again"),
        ),
    },
)
def test_the_role_of_a_review(given, assessment, role):
    desk, decider, to_decide = sitting(**{"rights": "review:cab", **given}, field="review")
    expect(role, lambda: decider.check_review(to_decide, assessment).role)
    assert not desk.notes


@cases(
    "subject warning",
    {"a setback": (done(finished=False), "closed as Failed"), "no impact": (UNASSESSED, "never assessed")},
)
def test_a_script_is_only_warned(subject, warning):
    desk, decider, to_decide = sitting(subject, "review:cab", field="review")
    assert decider.check_review(to_decide, FINE, is_script=True).role == "cab"
    assert warning in desk.notes


def test_a_release_manager_signs_off_like_any_role():
    _, decider, to_decide = sitting(
        promotion("2.0.0", 1, "AwaitingSignOff"), "sign-off:release-manager", field="signOffs"
    )
    assert decider.check(to_decide, Vote(YES, "release-manager")).role == "release-manager"


@cases(
    "given vote phrase",
    {
        "an approval that counts": ({}, Vote(YES), None),
        "one that is refused here": ({"user": "jo"}, Vote(YES), "four eyes"),
        "one that the API server refuses": ({"subject": change(approvals=[entry()] * 4)}, Vote(YES), "the limit"),
        "a rejection has no limit": ({"subject": change(approvals=[entry()] * 4)}, Vote(NO), None),
    },
)
def test_what_a_page_offers(given, vote, phrase):
    _, decider, to_decide = sitting(**given)
    assert says(decider.refusal(to_decide, vote), phrase)


def test_a_decision_is_signed_and_bound_to_what_was_shown():
    desk, decider, to_decide = sitting()
    for generation, digest in ((2, DIGEST), (3, OTHER)):
        with pytest.raises(CliError, match="plan has changed"):
            decider.record(to_decide, generation, Vote(YES, "cab").fields(digest))
    decider.record(to_decide, 3, Vote(YES, "cab", "fine").fields(DIGEST))
    assert desk.stored("ChangeRequest", "chg")["status"]["approvals"] == [entry(comment="fine", groups=["staff"])]


@cases(
    "status generation digest repeats",
    {
        "the same": ({"approvals": [entry(groups=["staff"], deferred=False)]}, 3, DIGEST, True),
        "the first": ({}, 3, DIGEST, False),
        "after another choice": ({"approvals": [entry(), entry(decision=WITHDRAW)]}, 3, DIGEST, False),
        "one that no longer counts": ({"approvals": [entry()], "uncountedApprovals": uncounted(0)}, 3, DIGEST, False),
        "one for an earlier plan": ({"approvals": [entry(planDigest=OTHER)]}, 3, OTHER, False),
    },
)
def test_only_an_entry_that_counts_is_a_repetition(status, generation, digest, repeats):
    _, _, to_decide = sitting(change(**status))
    assert decisions.is_repeated(to_decide, "alice", generation, Vote(YES, "cab").fields(digest)) is repeats
