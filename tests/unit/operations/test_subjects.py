"""What is open for a decision, who is asked, and who may not decide."""

from datetime import UTC, datetime

from lockflight.operations.approvals import subjects as matters
from lockflight.operations.approvals.subjects import APPROVALS, REVIEW, SIGN_OFFS, ToDecide
from lockflight.policy.history.outcome import Outcome, State
from tests.unit.cli.fakes import DIGEST, OTHER
from tests.unit.operations.desk import (
    BY_HAND,
    CAB,
    EMERGENCY,
    PATTERN,
    ago,
    by,
    cases,
    change,
    edited,
    entry,
    environment,
    freeze,
    in_root,
    model,
    plan,
    promotion,
    release,
    says,
    uncounted,
    use,
)

SECURITY = [{"role": "security", "count": 1}]
DEBT = [{"gate": "Ratification", "since": ago(1), "dueBy": ago(-24)}]
A_REVIEW = {"role": "cab", "outcome": "Successful", "summary": "fine", "by": "alice", "generation": 3}


def rule(base=None, **status):
    asked = {"planDigest": DIGEST, "observedGeneration": 3, "missingApprovals": CAB, "howToApprove": "approve it"}
    return edited(edited(base or freeze(), status=asked), metadata={"generation": 3}, status=status)


def deployed(phase="AwaitingSignOff", **status):
    made = promotion("2.0.0", 1, phase, place="uat", **status)
    return edited(made, metadata={"generation": 3, **by("dev")})


def to_ratify(phase="Review", **status):
    return change(
        spec=EMERGENCY, phase=phase, debts=DEBT, approvals=[entry("bob")], usedBy=[use(approvals=[0])], **status
    )


def to_decide(subject, field=None, *environments):
    field = field or (SIGN_OFFS if subject["kind"] == "Promotion" else APPROVALS)
    built = model(edited(release("2.0.0"), metadata=by("ann")))
    return ToDecide(model(subject), field, built, [model(each) for each in environments])


@cases(
    "subject field digest deciders uncounted_indexes",
    {
        "a change": (
            change(approvals=[entry("bob")], review=[A_REVIEW], uncountedApprovals=uncounted(0)),
            APPROVALS,
            DIGEST,
            ["bob"],
            {0},
        ),
        "a review has no plan, and lapses with no approval": (
            change(approvals=[entry("bob")], review=[A_REVIEW], uncountedApprovals=uncounted(0)),
            REVIEW,
            None,
            ["alice"],
            set(),
        ),
        "a sign-off": (
            deployed(signOffs=[entry("tess")], uncountedSignOffs=uncounted(0)),
            SIGN_OFFS,
            DIGEST,
            ["tess"],
            {0},
        ),
        "a promotion without a plan": (promotion("2.0.0"), SIGN_OFFS, None, [], set()),
        "a rule": (rule(approvals=[entry("bob")]), APPROVALS, DIGEST, ["bob"], set()),
    },
)
def test_each_list_has_its_own_plan_and_entries(subject, field, digest, deciders, uncounted_indexes):
    found = to_decide(subject, field)
    assert (found.digest, [each.by for each in found.entries]) == (digest, deciders)
    assert set(found.uncounted) == uncounted_indexes


@cases(
    "subject field ratifies barred",
    {
        "authors do not approve": (
            change(spec={"implementer": "ivo"}, approvals=[entry("bob")], usedBy=[use(approvals=[0])]),
            APPROVALS,
            False,
            {"jo", "ann"},
        ),
        "the implementer does not review": (change(spec={"implementer": "ivo"}), REVIEW, False, {"jo", "ann", "ivo"}),
        "who approved an emergency does not ratify it": (to_ratify(), APPROVALS, True, {"jo", "ann", "bob"}),
        "but may review it": (to_ratify(), REVIEW, False, {"jo", "ann"}),
        "and may approve its next start": (to_ratify("Implement"), APPROVALS, False, {"jo", "ann"}),
        "who promoted does not sign off": (deployed(), SIGN_OFFS, False, {"dev", "ann"}),
        "a rule only has editors": (rule(), APPROVALS, False, {"jo"}),
    },
)
def test_who_is_barred(subject, field, ratifies, barred):
    found = to_decide(subject, field)
    assert (found.is_ratification, set(found.barred)) == (ratifies, barred)


STRICT = environment(changeControl={"independence": "Function"})


@cases(
    "subject field environments excludes",
    {
        "by default, developers may approve": (change(), APPROVALS, [environment()], False),
        "not where functions are separated": (change(), APPROVALS, [STRICT], True),
        "also by the baseline": (change(), APPROVALS, [environment(), in_root(STRICT)], True),
        "a baseline alone is no environment": (change(), APPROVALS, [in_root(STRICT)], False),
        "another environment is no baseline": (
            change(),
            APPROVALS,
            [environment(), edited(STRICT, metadata={"name": "asia"})],
            False,
        ),
        "they may still review": (change(), REVIEW, [STRICT], False),
        "they never approve a freeze": (rule(), APPROVALS, [], True),
        "they may approve a pattern": (rule(PATTERN), APPROVALS, [STRICT], False),
    },
)
def test_where_developers_are_excluded(subject, field, environments, excludes):
    assert to_decide(subject, field, *environments).excludes_developers is excludes


UAT = environment("uat", exit={"signOffs": [{"role": "business"}]})
TWO_ROLES = {"requiredApprovals": [{"role": "ops"}, *SECURITY], "missingApprovals": SECURITY}


@cases(
    "subject field environments asked others",
    {
        "missing roles come before required ones": (
            change(**TWO_ROLES),
            APPROVALS,
            [UAT],
            ["security"],
            ["ops", "security"],
        ),
        "a release manager may review": (
            change(**TWO_ROLES),
            REVIEW,
            [UAT],
            ["cab", "ops", "security"],
            ["business", "release-manager"],
        ),
        "also a standard change": (change(spec={"type": "Standard"}), REVIEW, [], ["cab"], ["release-manager"]),
        "but not an emergency": (change(spec=EMERGENCY), REVIEW, [UAT], ["cab"], ["business"]),
        "nor a change by hand": (change(spec=BY_HAND), REVIEW, [UAT], ["cab"], ["business"]),
        "sign-offs of its environment": (
            deployed(),
            SIGN_OFFS,
            [UAT, environment(exit={"signOffs": CAB})],
            ["business"],
            [],
        ),
        "an environment without exit rules": (deployed(), SIGN_OFFS, [environment("uat", tier="Integration")], [], []),
        "who has approved a rule may decide again": (
            rule(approvals=[entry(role="ops")]),
            APPROVALS,
            [],
            ["cab"],
            ["ops"],
        ),
    },
)
def test_which_roles_count(subject, field, environments, asked, others):
    found = to_decide(subject, field, *environments)
    assert (found.asked_roles, found.other_roles) == (asked, others)


@cases(
    "entries status choice",
    {
        "none": ([entry("bob")], {}, None),
        "the last one": ([entry(), entry(decision="Rejected", role="ops"), entry("bob")], {}, "Rejected"),
        "not one as a deputy": ([entry(), entry(decision="Rejected", onBehalfOf="bob")], {}, "Approved"),
        "not after its withdrawal": ([entry(), entry(decision="Withdrawn")], {}, None),
        "not if it does not count": ([entry()], {"uncountedApprovals": uncounted(0)}, None),
        "not for another plan": ([entry(planDigest=OTHER)], {}, None),
        "a deferral outlasts the plan": ([entry(decision="Deferred", planDigest=OTHER)], {}, "Deferred"),
        "but not an edit": ([entry(decision="Deferred", generation=2)], {}, None),
    },
)
def test_which_own_decision_stands(entries, status, choice):
    own = to_decide(change(approvals=entries, **status)).own_decision("alice")
    assert (own and own.choice) == choice


def test_the_last_entry_is_found_by_role():
    found = to_decide(change(approvals=[entry(), entry(role="ops")]))
    assert [found.last_index("alice", role) for role in ("cab", "ops", "security", None)] == [0, 1, None, 1]


def test_a_review_is_no_decision_that_stands():
    assert to_decide(change(review=[A_REVIEW]), REVIEW).own_decision("alice") is None


@cases(
    "subject phrase",
    {
        "her approval counted": (change(approvals=[entry()], usedBy=[use(approvals=[0])]), "a release manager"),
        "in an emergency": (
            change(spec=EMERGENCY, approvals=[entry()], usedBy=[use(approvals=[0])]),
            "another approver",
        ),
        "through a deputy": (
            change(approvals=[entry("bob", onBehalfOf="alice")], usedBy=[use(approvals=[0])]),
            "exception",
        ),
        "another one counted": (change(approvals=[entry(), entry("bob")], usedBy=[use(approvals=[1])]), None),
        "an older operator counted all": (change(approvals=[entry()], usedBy=[use()]), "exception"),
        "a rejection is no approval": (change(approvals=[entry(decision="Rejected")], usedBy=[use()]), None),
    },
)
def test_an_approver_is_warned_before_reviewing(subject, phrase):
    assert says(matters.review_warning(model(subject), "alice"), phrase)


def test_only_changes_and_promotions_have_a_release():
    subjects = (change(), deployed(), change(spec=BY_HAND), rule())
    assert [matters.release_name(model(each)) for each in subjects] == ["payments-2.0.0", "payments-2.0.0", None, None]


ALL = "Approved Rejected Withdrawn Deferred"
ANY_NO = "Rejected Withdrawn Deferred"
NO_WAY_BACK = [{"field": "spec.rollbackPlan", "message": "Helm cannot undo it"}]


@cases(
    "subject field open_choices",
    {
        "a planned change": (change(), APPROVALS, ALL),
        "an ended change takes a no": (change(phase="Closed"), APPROVALS, "Rejected Withdrawn"),
        "a canceled emergency is still ratified": (to_ratify("Canceled"), APPROVALS, ALL),
        "a change without a plan": (change(planDigest=None), APPROVALS, ANY_NO),
        "a change whose edit is not planned": (change(observedGeneration=2), APPROVALS, ANY_NO),
        "an approval that could never be used": (
            change(missingStatements=NO_WAY_BACK),
            APPROVALS,
            "Rejected Withdrawn Deferred",
        ),
        "a review after the work": (change(phase="Review"), REVIEW, ALL),
        "a review before it": (change(), REVIEW, ""),
        "a verified deployment": (deployed(), SIGN_OFFS, ALL),
        "one that is not verified": (deployed("Verifying"), SIGN_OFFS, "Rejected Withdrawn Deferred"),
        "a sign-off can be taken back": (deployed("Succeeded"), SIGN_OFFS, "Rejected Withdrawn"),
        "a failed promotion": (deployed("Failed", plan=plan()), SIGN_OFFS, ""),
        "a promotion without a plan": (promotion("2.0.0"), SIGN_OFFS, ""),
        "a rule": (rule(), APPROVALS, ALL),
        "a rejected rule": (rule(approvals=[entry(decision="Rejected")]), APPROVALS, "Rejected Withdrawn Deferred"),
        "a rule whose edit is not processed": (rule(observedGeneration=2), APPROVALS, ANY_NO),
    },
)
def test_which_choices_are_open(subject, field, open_choices):
    found = to_decide(subject, field)
    assert [each for each in ALL.split() if matters.why_closed(found, each) is None] == open_choices.split()


def lacks(field):
    return change(missingStatements=[{"field": field, "message": "it is missing"}])


SILENT_PATTERN = edited(PATTERN, spec={"securityImpact": None})


@cases(
    "subject field phrase",
    {
        "nothing is in the way": (change(), APPROVALS, None),
        "no creator": (edited(change(), metadata={"annotations": None}), APPROVALS, "creator is not recorded"),
        "a review needs none": (edited(change(review=[A_REVIEW] * 4), metadata={"annotations": None}), REVIEW, None),
        "a pattern with its impact": (rule(PATTERN), APPROVALS, None),
        "a pattern without": (
            rule(SILENT_PATTERN, approvals=[entry("bob", "Withdrawn")]),
            APPROVALS,
            "impact on security",
        ),
        "unless its approval has begun": (
            rule(SILENT_PATTERN, approvals=[entry("bob"), entry("eve", "Withdrawn")]),
            APPROVALS,
            None,
        ),
        "not submitted": (
            change(missingStatements=[*NO_WAY_BACK, {"field": "status.submissions", "message": "-"}]),
            APPROVALS,
            "submit",
        ),
        "a review needs no submission": (lacks("status.submissions"), REVIEW, None),
        "another statement is missing": (lacks("spec.risk"), APPROVALS, None),
        "three entries of her own": (
            change(approvals=[entry()] * 3 + [entry("bob"), entry(generation=2)]),
            APPROVALS,
            None,
        ),
        "four, whatever the plan": (change(approvals=[entry(planDigest=OTHER)] * 4), APPROVALS, "4 times"),
        "four on a rule": (rule(approvals=[entry()] * 4), APPROVALS, "4 times"),
        "four on another digest of it": (rule(approvals=[entry(planDigest=OTHER)] * 4), APPROVALS, None),
        "the last free place": (change(approvals=[entry(generation=2)] * 27 + [entry("bob")]), APPROVALS, None),
        "the rest is kept for a no": (
            change(approvals=[entry(generation=2)] * 28 + [entry("bob")]),
            APPROVALS,
            "is full",
        ),
    },
)
def test_what_the_api_server_would_refuse(subject, field, phrase):
    assert says(matters.foreseen_refusal(to_decide(subject, field), "alice"), phrase)


@cases(
    "subject requests",
    {
        "who has approved in the role is not asked again": (
            rule(approvals=[entry(), entry("bob", role="ops"), entry("eve", "Deferred")]),
            [("cab", {"alice"})],
        ),
        "a rule that needs nothing": (rule(howToApprove=None), []),
        "a rejected rule": (rule(approvals=[entry(decision="Rejected")]), []),
    },
)
def test_who_is_asked_to_approve_a_rule(subject, requests):
    assert [(each.role, each.decided) for each in matters.asked_to_approve_rule(model(subject))] == requests


@cases(
    "uses states outcomes",
    {
        "a success": ([use()], [State.RUNS], "Successful WithIssues BackedOut Failed"),
        "taken back under another change": (
            [use()],
            [State.RUNS, State.ROLLED_BACK],
            "BackedOut WithIssues Failed Successful",
        ),
        "a failure is never successful": ([use(finished=False)], [], "Failed WithIssues BackedOut"),
    },
)
def test_which_outcomes_are_offered(uses, states, outcomes):
    ended = [
        Outcome("production", "payments-2.0.0", "2.0.0", each, datetime(2026, 1, 1, tzinfo=UTC)) for each in states
    ]
    assert matters.offered_outcomes(model(change(usedBy=uses)), ended) == outcomes.split()
