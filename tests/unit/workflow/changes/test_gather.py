"""What is written into a change before it is decided on: its plans, and what became of its uses."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangePlan
from lockflight.api.common import RiskLevel
from lockflight.api.environment_rules import Debt, DriftStatus
from lockflight.api.failures import MAX_KNOWN_FAILURES
from lockflight.api.promotion import Phase
from lockflight.api.removals import Removal
from lockflight.policy.changes.risk import Risk
from lockflight.policy.plans.difference import PlanDifference, VersionChange, VersionStep
from lockflight.workflow.changes import gather
from lockflight.workflow.changes.gather import gather_change, plans_of, with_later_rollbacks, with_plans
from lockflight.workflow.rules.reconcile import reconcile_standard_change
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    approval,
    calendar,
    change,
    digest,
    emergency,
    environment,
    planned,
    promotion,
    revision,
    use,
)
from tests.unit.policy.tables.cases import ago, controlled, with_status
from tests.unit.workflow.changes.objects import (
    BROKEN,
    OLD,
    OUTAGE,
    PRODUCTION,
    RELEASE,
    UAT,
    activity,
    approve_rule,
    assessment,
    bulk_change,
    edited,
    effective_of,
    holding,
    in_clusters,
    install,
    pinned,
    put,
    running,
    standard,
    stored,
)

BOTH = {"environments": ["uat", "production"]}
USED = {"used_by": [use("uid-1")]}
FINISHED = {"used_by": [use("uid-1", finished=True)]}
UNAUTHORIZED = {"type": "Emergency", "releaseRef": None, "unauthorized": {"application": "payments"}}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patches"}}
NEW_PLAN = planned(plan=digest("new"))
SEEN = ChangePlan(
    environment="production", digest=PLAN_DIGEST, base=digest("base"), summary="as seen", risk=RiskLevel.HIGH
)


def having_seen(**given):
    return with_status(change(**given), plans=(SEEN,))


async def planning(made, assessed, *objects, subject=RELEASE, problems=()):
    deps = holding(PRODUCTION, UAT, *objects)
    result, problems = await with_plans(deps, made, subject, assessed, effective_of(deps), problems)
    return result.status, problems


UNREAD = {"delta": "storage cannot be read", "revisions": (), "base": digest("empty")}


@pytest.mark.parametrize(
    ("answer", "summary"),
    [
        pytest.param(assessment(), "new summary", id="everything is known"),
        pytest.param(OUTAGE, "as seen", id="an outage"),
        pytest.param(BROKEN, None, id="the plan can never be made"),
        pytest.param(assessment(**UNREAD), "as seen", id="what runs cannot be listed"),
        pytest.param(assessment(delta="unreadable"), "as seen", id="the same runs, but cannot be read"),
        pytest.param(assessment(delta="unreadable", base=digest("x")), "new summary", id="something else runs"),
        pytest.param(assessment(**UNREAD, plan=NEW_PLAN), "new summary", id="the plan has changed"),
        pytest.param(in_clusters(assessment(), assessment(**UNREAD)), "as seen", id="one cluster cannot be listed"),
        pytest.param(
            in_clusters(assessment(delta="unreadable", base=digest("x")), assessment(**UNREAD)),
            "as seen",
            id="one cannot be read, one not listed",
        ),
    ],
)
def test_the_plan_that_people_saw_outlasts_an_outage_but_no_contradiction(answer, summary):
    new = () if answer in (OUTAGE, BROKEN) else (SEEN.with_fields(summary="new summary"),)
    plans = gather._with_last_known(having_seen(), new, {"production": answer})
    assert [each.summary for each in plans] == ([summary] if summary else [])


ADOPTS = assessment(adopts=True, plan=NEW_PLAN)
"""It needs no rendering for its changed fields."""


@pytest.mark.parametrize(
    ("made", "assessed", "others", "has_digest"),
    [
        pytest.param(change(), {"production": ADOPTS}, (), True, id="planned"),
        pytest.param(change(), {"production": ADOPTS}, ("unreachable",), False, id="another problem"),
        pytest.param(change(), {"production": OUTAGE}, (), True, id="an outage"),
        pytest.param(edited(change()), {"production": OUTAGE}, (), False, id="an outage after an edit"),
        pytest.param(change(**BOTH), {"uat": BROKEN, "production": ADOPTS}, (), False, id="one of two has no plan"),
        pytest.param(change(**FINISHED), {}, (), True, id="finished"),
        pytest.param(change(), {}, (), False, id="no plan at all"),
    ],
)
async def test_there_is_only_something_to_approve_if_every_environment_has_a_plan(made, assessed, others, has_digest):
    status, _ = await planning(made, assessed, problems=others)
    assert (status.plan_digest is not None) == has_digest


@pytest.mark.parametrize(("settled_by", "is_kept"), [(None, True), ("the board", False)])
async def test_an_emergency_keeps_its_plan_until_it_is_ratified_although_its_release_is_gone(settled_by, is_kept):
    debt = Debt(gate="Ratification", since=ago(2), due_by=NOW, settled_by=settled_by)
    made = with_status(emergency(**FINISHED), debts=(debt,))
    status, problems = await planning(made, {}, subject=None)
    assert status.plan_digest == (made.status.plan_digest if is_kept else None)
    assert "payments-2.4.0 does not exist" in problems[0]


@pytest.mark.parametrize(
    ("entry", "is_replaced"),
    [
        pytest.param(approval("alice", decision="Rejected"), False, id="rejected"),
        pytest.param(approval("alice"), True, id="approved"),
        pytest.param(approval("alice", decision="Rejected", generation=2), True, id="another generation"),
        pytest.param(approval("alice", decision="Rejected", plan_digest=digest("x")), True, id="another plan"),
    ],
)
async def test_a_new_plan_does_not_overtake_a_rejection(entry, is_replaced):
    status, _ = await planning(with_status(change(approvals=[entry]), observed=()), {"production": ADOPTS})
    assert status.plans[0].digest == (NEW_PLAN.digest if is_replaced else PLAN_DIGEST)
    assert [each.at for each in status.observed] == ([NOW] if is_replaced else [])


async def test_a_rejection_of_no_plan_does_not_keep_a_change_from_getting_one():
    made = change(approvals=[approval("alice", decision="Rejected", plan_digest=None)])
    status, _ = await planning(with_status(made, plans=(), plan_digest=None, observed=()), {"production": ADOPTS})
    assert (status.plan_digest is not None, status.observed) == (True, ())


@pytest.mark.parametrize(
    ("made", "names"),
    [
        pytest.param(change(), ["payments-2.4.0"], id="deployment"),
        pytest.param(bulk_change("payments", "cards"), ["payments-2.4.0"], id="bulk, one release is missing"),
        pytest.param(change(action="Remove"), [], id="removal"),
        pytest.param(activity(), [], id="activity"),
    ],
)
def test_only_what_a_change_deploys_brings_its_failures(made, names):
    releases, promotions = gather._deployed_releases(holding(RELEASE, promotion()), made)
    assert ([each.metadata.name for each in releases], len(promotions)) == (names, len(names))


@pytest.mark.parametrize(("result", "is_known"), [("Failed", True), ("Passed", False)])
async def test_a_change_keeps_the_failures_of_its_release_for_its_context(result, is_known):
    subject = pinned(evidence=[{"type": "unit-tests", "result": result}])
    status, _ = await planning(change(), {"production": ADOPTS}, subject)
    assert (status.known_failures is not None) == is_known


async def test_a_change_without_room_for_another_failure_says_so_and_cannot_be_approved():
    subject = pinned(evidence=[{"type": "unit-tests", "result": "Failed"}])
    known = tuple(f"payments/{n}" for n in range(MAX_KNOWN_FAILURES))
    status, problems = await planning(with_status(change(), known_failures=known), {"production": ADOPTS}, subject)
    assert (status.known_failures, status.plan_digest) == (known, None)
    assert "more than 1,024 failures" in problems[0]


async def test_a_rejection_of_its_release_in_another_change_voids_earlier_approvals():
    other = change("other", approvals=[approval("carl", decision="Rejected")], seen=NOW, phase=ChangePhase.REJECTED)
    status, _ = await planning(change(), {"production": ADOPTS}, RELEASE, other)
    assert status.known_failures


async def test_an_emergency_that_owes_its_ratification_gets_a_new_plan_while_there_is_one():
    made = with_status(emergency(), debts=(Debt(gate="Ratification", since=ago(2), due_by=NOW),))
    assert (await planning(made, {"production": ADOPTS}))[0].plans[0].digest == NEW_PLAN.digest


def planned_for(made, assessed, kept=(), subject=RELEASE):
    return plans_of(made, subject, assessed, effective_of(holding(PRODUCTION, UAT)), kept)


@pytest.mark.parametrize(
    ("made", "kept", "expected"),
    [
        pytest.param(having_seen(), (), ("new", "new summary", RiskLevel.LOW), id="not used"),
        pytest.param(having_seen(**USED), (), ("new", "as seen", RiskLevel.HIGH), id="in use"),
        pytest.param(having_seen(**FINISHED), (), ("plan", "as seen", RiskLevel.HIGH), id="finished"),
        pytest.param(having_seen(), ("production",), ("plan", "as seen", RiskLevel.HIGH), id="being removed"),
        pytest.param(having_seen(**USED, action="Remove"), (), ("new", "new summary", RiskLevel.LOW), id="removal"),
        pytest.param(with_status(change(**USED), plans=()), (), ("new", "new summary", RiskLevel.LOW), id="none"),
    ],
)
def test_a_change_keeps_what_was_approved_once_it_is_used(made, kept, expected):
    (plan,), problems = planned_for(made, {"production": assessment(plan=NEW_PLAN)}, kept)
    assert (plan.digest, plan.summary, plan.risk, problems) == (digest(expected[0]), *expected[1:], ())


def test_plans_are_in_the_order_of_the_spec_and_have_a_risk_only_where_a_change_is_required():
    plans, _ = planned_for(having_seen(**BOTH, **FINISHED), {"uat": assessment("uat", adopts=True)})
    assert [(each.environment, each.risk, each.adoption) for each in plans] == [
        ("uat", None, True),
        ("production", RiskLevel.HIGH, None),
    ]


def test_each_environment_keeps_its_own_stored_plan():
    made = with_status(change(**BOTH, **USED), plans=(SEEN.with_fields(environment="uat", summary="of uat"), SEEN))
    assert planned_for(made, {"production": assessment()})[0][0].summary == "as seen"


def test_a_finished_environment_that_the_spec_no_longer_names_has_no_plan():
    assert planned_for(having_seen(environments=["uat"], **FINISHED), {}) == ((), ())


def test_the_reasons_of_a_risk_fit_into_the_status():
    (plan,), _ = planned_for(
        change(), {"production": replace(assessment(), risk=Risk(RiskLevel.LOW, ("x" * 600,) * 20))}
    )
    assert plan.risk_reasons == (*["x" * 512] * 15, "and 5 more")
    assert (plan.removals, plan.adoption) == (None, None)


def test_a_plan_shows_what_is_removed_and_an_activity_has_one_without_a_release():
    removals = (Removal(object="ConfigMap/settings", effect="Removed"),)
    assert planned_for(change(), {"production": assessment(removals=removals)})[0][0].removals == removals
    plans, problems = planned_for(activity(), {}, subject=None)
    assert (len(plans), problems) == (1, ())


def test_the_record_of_an_unauthorized_change_needs_no_plan():
    assert planned_for(change(**UNAUTHORIZED), {}, subject=None) == ((), ())


@pytest.mark.parametrize(
    ("given", "is_removing"),
    [
        pytest.param({}, True, id="running"),
        pytest.param({"phase": Phase.SUCCEEDED}, True, id="succeeded"),
        pytest.param({"phase": Phase.FAILED}, False, id="failed"),
        pytest.param({"phase": Phase.WAITING}, False, id="waiting"),
        pytest.param({"phase": None}, False, id="new"),
        pytest.param({"action": "Deploy"}, False, id="deployment"),
        pytest.param({"action": "Rollback"}, False, id="rollback"),
        pytest.param({"name": "other"}, False, id="it has not used the change"),
    ],
)
def test_nothing_is_left_to_plan_where_the_change_removes_the_release(given, is_removing):
    made = change(used_by=[use("uid-0"), use("uid-1")])
    removal = promotion(**{"name": "1", "phase": Phase.DEPLOYING, "action": "Remove"} | given)
    assert gather._environments_being_removed(made, [removal]) == ({"production"} if is_removing else set())


def test_only_environments_with_a_plan_have_a_way_back():
    assert gather.reversals_in({"uat": BROKEN, "production": assessment(reversal="way")}) == ("way",)


AHEAD = {"revisions": (revision(1, "2.5.0"),)}


@pytest.mark.parametrize(
    ("assessed", "is_overtaken"),
    [
        pytest.param({"production": assessment(**AHEAD)}, True, id="a higher version runs"),
        pytest.param({"production": assessment()}, False, id="a lower version runs"),
        pytest.param({"production": OUTAGE}, False, id="unknown"),
        pytest.param({}, False, id="finished"),
        pytest.param({"production": assessment(**AHEAD), "uat": assessment(**AHEAD)}, False, id="also for UAT"),
        pytest.param({"production": in_clusters(assessment(**AHEAD), assessment())}, False, id="in one cluster"),
    ],
)
def test_a_change_is_only_overtaken_if_it_can_go_nowhere(assessed, is_overtaken):
    assert gather._is_overtaken_everywhere(assessed, effective_of(holding(PRODUCTION, UAT))) is is_overtaken


def rollback(name="back", **given):
    return promotion(name, **{"release_name": "payments-2.3.1", "action": "Rollback", "started": ago(1)} | given)


DONE = use("uid-1", finished=True)


@pytest.mark.parametrize(
    ("given", "objects", "expected"),
    [
        pytest.param(FINISHED, [rollback()], "back", id="after a finished use"),
        pytest.param(USED, [rollback(), promotion("1", phase=Phase.SUCCEEDED)], "back", id="it has just succeeded"),
        pytest.param(USED, [rollback(), promotion("1", phase=Phase.SUPERSEDED)], "back", id="it was superseded"),
        pytest.param(USED, [rollback(), promotion("1", phase=Phase.FAILED)], None, id="it had failed"),
        pytest.param(USED, [rollback()], None, id="it never finished"),
        pytest.param(FINISHED, [], None, id="no rollback"),
        pytest.param(FINISHED, [rollback(to="uat")], None, id="elsewhere"),
        pytest.param(FINISHED | {"action": "Remove"}, [rollback()], None, id="a removal"),
        pytest.param({"used_by": [DONE, use("uid-back")]}, [rollback()], None, id="its own back-out"),
        pytest.param({"used_by": [DONE.with_fields(rollback=True)]}, [rollback()], None, id="the use is a rollback"),
        pytest.param({"used_by": [DONE.with_fields(rolled_back_by="first")]}, [rollback()], "first", id="recorded"),
        pytest.param(
            {"used_by": [DONE.with_fields(environment="payments/production")]}, [rollback()], "back", id="bulk"
        ),
    ],
)
def test_a_use_records_who_else_has_rolled_it_back(given, objects, expected):
    made = change(**given)
    releases = {made.status.used_by[0].environment: RELEASE}
    first, *_ = with_later_rollbacks(holding(PRODUCTION, OLD, RELEASE, *objects), made, releases).status.used_by
    assert (first.rolled_back_by, first.replaced_by_hand) == (expected, None)


@pytest.mark.parametrize("releases", [{}, {"production": RELEASE}], ids=["release", "environment"])
def test_a_use_outlasts_the_deletion_of_its(releases):
    assert with_later_rollbacks(holding(), change(**FINISHED), releases).status.used_by == (DONE,)


@pytest.mark.parametrize(("runs", "is_replaced"), [("payments-app:2", True), ("payments-app:1", None)])
def test_a_use_shows_while_somebody_has_replaced_its_release_by_hand(runs, is_replaced):
    place = {"application": "payments", "namespace": "payments-production"}
    drift = DriftStatus(**place, state="Drifted", since=NOW, revisions=runs, message="differs")
    deps = holding(with_status(running(PRODUCTION, RELEASE, promotion_uid="uid-1"), drift=(drift,)))
    (found,) = with_later_rollbacks(deps, change(**FINISHED), {"production": RELEASE}).status.used_by
    assert found.replaced_by_hand is is_replaced


async def gathered(made, *objects):
    deps = holding(made, *objects)
    install(deps)
    return deps, await gather_change(deps, stored(deps, made))


async def test_a_change_whose_objects_are_missing_says_so():
    _, inputs = await gathered(change(environments=["production", "typo"]), PRODUCTION)
    assert (inputs.release, list(inputs.environments), inputs.calendars) == (None, ["production"], ())
    assert "release payments-2.4.0 does not exist" in inputs.problems[0]


@pytest.mark.parametrize(("given", "is_planned"), [({}, True), (USED, True), (FINISHED, False)])
async def test_only_environments_that_still_need_the_change_are_planned_again(given, is_planned):
    follows = environment(promotesFrom=[], calendarRef={"name": "four-weekly"})
    _, inputs = await gathered(change(**given), follows, calendar(), OLD, RELEASE)
    assert (inputs.change.status.plans[0].digest != PLAN_DIGEST, bool(inputs.reversals)) == (is_planned, is_planned)
    assert [each.metadata.name for _, each in inputs.calendars] == ["four-weekly"]
    assert (inputs.pattern, inputs.problems, inputs.self_tested) == (None, (), False)


async def test_a_removal_under_way_keeps_its_plan():
    removal = with_status(promotion("1", phase=Phase.DEPLOYING, action="Remove"), change="chg-1042")
    _, inputs = await gathered(change(action="Remove", **USED), PRODUCTION, RELEASE, removal)
    assert (inputs.change.status.plans[0].digest, inputs.problems, inputs.reversals) == (PLAN_DIGEST, (), ())


@pytest.mark.parametrize(("made", "is_fresh"), [(activity(), True), (change(), False)])
async def test_the_approvers_of_an_activity_are_checked_with_fresh_permissions(made, is_fresh):
    deps, inputs = await gathered(made, PRODUCTION, RELEASE)
    bound = tuple(each.with_fields(plan_digest=inputs.change.status.plan_digest) for each in made.status.approvals)
    may, asked = deps.hub.may, set()

    async def noting(*question, fresh):
        asked.add(fresh)
        return await may(*question, fresh=fresh)

    deps.hub.may = noting
    await gather_change(deps, with_status(inputs.change, approvals=bound))
    assert (True in asked) == is_fresh


async def test_the_self_test_reaches_every_target():
    deps, inputs = await gathered(change(), PRODUCTION, RELEASE)
    tested = await gather.with_self_test(deps, inputs)
    assert (tested.self_tested, [each.observed.admission is not None for each in tested.targets]) == (True, [True])
    assert not (await gather.with_self_test(deps, replace(inputs, targets=None))).targets


def test_the_rules_of_an_environment_apply_to_its_debts_after_the_spec_has_dropped_it():
    made = change(environments=["uat"], used_by=[use("uid-1"), use("uid-2", environment="deleted")])
    assert list(gather._environments_of_uses(holding(PRODUCTION, UAT), made)) == ["production"]


PATTERN = standard(versionBump="Minor")
ACCEPTS = controlled(standard={"catalog": [{"role": "cab", "count": 1}]})


@pytest.mark.parametrize(
    ("given", "objects", "answer", "reason"),
    [
        pytest.param({}, [ACCEPTS], assessment(), reasons.STANDARD_CHANGE_MISSING, id="no such pattern"),
        pytest.param({}, [PATTERN, PRODUCTION], assessment(), reasons.CHANGE_TYPE_NOT_ALLOWED, id="not accepted"),
        pytest.param({}, [PATTERN], assessment(), reasons.CHANGE_TYPE_NOT_ALLOWED, id="no such environment"),
        pytest.param({}, [PATTERN, ACCEPTS], assessment(), "closed", id="the pattern is not approved"),
        pytest.param(USED, [PATTERN, ACCEPTS], assessment(), None, id="used"),
        pytest.param({}, [PATTERN, ACCEPTS], OUTAGE, None, id="the plan says what is wrong"),
        pytest.param(BOTH, [PATTERN, ACCEPTS, UAT], assessment(), reasons.CHANGE_TYPE_NOT_ALLOWED, id="first of two"),
    ],
)
async def test_a_standard_change_needs_its_pattern_in_every_environment(given, objects, answer, reason):
    deps, made = holding(RELEASE, *objects), change(**STANDARD, **given)
    verdict = await gather._evaluate_standard_change(deps, made, {"production": answer}, effective_of(deps))
    assert verdict.open == (reason is None)
    assert reason in (None, "closed", verdict.reason)


@pytest.mark.parametrize(("risk", "is_permitted"), [(RiskLevel.LOW, True), (RiskLevel.HIGH, False)])
async def test_an_approved_pattern_has_to_cover_every_cluster(risk, is_permitted):
    deps = holding(RELEASE, ACCEPTS)
    await reconcile_standard_change(deps, put(deps, PATTERN))
    await reconcile_standard_change(deps, put(deps, approve_rule(stored(deps, PATTERN))))
    difference = PlanDifference(VersionChange("", "2.3.1", "2.4.0", VersionStep.MINOR))
    assessed = {"production": in_clusters(assessment(delta=difference), assessment(delta=difference, risk=risk))}
    verdict = await gather._evaluate_standard_change(deps, change(**STANDARD), assessed, effective_of(deps))
    assert verdict.open == is_permitted
    also_elsewhere = change(**STANDARD, environments=["production", "a-test"])
    assert not (await gather._evaluate_standard_change(deps, also_elsewhere, assessed, effective_of(deps))).open
    assert await gather._evaluate_standard_change(deps, emergency(), assessed, effective_of(deps)) is None
