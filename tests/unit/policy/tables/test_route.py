"""Which route a change permits, on whose authority, and what that exempts the release from."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase
from lockflight.api.environment import TargetStatus
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.decisions import questions
from lockflight.policy.history.passed_environments import upstream_path
from lockflight.policy.promotions.gate_input import Assumption, Destination
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.releases.routes.asked import requested_route
from lockflight.policy.releases.routes.route import asks_to_skip_lead_time, route_of
from tests.unit.policy.builders import (
    BEFORE,
    EMERGENCY,
    FIVE,
    NOW,
    OTHER_IMAGE,
    altered,
    approval,
    calendar,
    change,
    deployment_record,
    digest,
    emergency,
    environment,
    hours,
    planned,
    promotion,
    release,
    revision,
    use,
    world,
)
from tests.unit.policy.catalog import CONTROL
from tests.unit.policy.tables.cases import (
    ROBOT,
    STOP,
    ago,
    approved,
    by_name,
    effective,
    judge,
    needs,
    stack,
    with_metadata,
    with_spec,
    with_status,
)

EVERY_ROUTE = {"enabled": list(RouteKind), "replacementApprovals": [{"role": "cab"}]}
UAT, SYSTEM_TEST = FIVE[3], FIVE[2]
CONTROLLED_UAT = environment("uat", "UAT", changeControl=CONTROL)
HOTFIX_RULES = calendar(hotfix={"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}]})
OF_RUNNING = {"basedOn": {"name": "payments-2.3.1"}}
FIX, CONFIG = release(type="Hotfix", **OF_RUNNING), release(type="Config", **OF_RUNNING)
CANDIDATE = with_metadata(release("2.3.9", passed=()), creation_timestamp=ago(240))
REJECTION = approval("cat", decision="Rejected")

AS_HOTFIX = {"hotfix": {"defect": "PAY-1"}}
AS_LATE = {"replaces": {"release": "payments-2.3.9", "train": "2026.12"}}
STANDARD = change(type="Standard", standardChangeRef={"name": "patch"})
HOTFIX, LATE = change(**AS_HOTFIX), change(**AS_LATE)


def production(routes=EVERY_ROUTE, control=None, **spec):
    return environment(changeControl=control or {**CONTROL, "emergency": EMERGENCY}, routes=routes, **spec)


def scene(made=None, at=None, last=None, rules=None, **given):
    """A promotion to ``at``, by default to production, while ``made`` asks for a route. ``last`` is production."""
    last, rules = last or production(), rules or calendar()
    at, routes, changes = at or last, last.spec.routes, (made,) if made else ()
    facts = {
        "stack_environments": stack(last, at),
        "environment": at,
        "changes": changes if at is last else (),
        "route_changes": changes,
        "calendar": rules if at is last else None,
        "destinations": (Destination(effective=effective(last), routes=routes, calendar=rules),) if routes else (),
        "releases_by_name": by_name(BEFORE, CANDIDATE),
    }
    return world(**{**facts, **given})


def route(made=None, for_gates=True, **given):
    """The kind of the route that holds, and all that it permits."""
    found = route_of(scene(made, **given), NOW, for_gates=for_gates)
    permits = {
        "no train": not found.needs_train,
        "no lead time": not found.needs_lead_time,
        "displaces": found.may_displace,
        "confirmed": found.is_confirmed_hotfix,
        "shorter path": found.shorter_path,
        "replaces": found.replaces,
        "runs here": found.runs_here,
    }
    kind = [] if found.is_usual else [found.kind.value]
    return ", ".join([*kind, *(name for name, holds in permits.items() if holds)])


@pytest.mark.parametrize(
    ("made", "of", "kind"),
    [
        (change(), release(), None),
        (emergency(), FIX, "Emergency"),
        (STANDARD, FIX, "Standard"),
        (LATE, FIX, "Train"),
        (HOTFIX, release(), "Hotfix"),
        (change(), FIX, "Hotfix"),
        (change(), CONFIG, "Values"),
        (change(), release(type="Scheduled"), None),
    ],
)
def test_the_change_and_the_type_of_the_release_ask_for_a_route(made, of, kind):
    assert requested_route(made, of) == kind


NO_ROUTES = {"last": production(None)}
IN_UAT = {"at": UAT}
TESTS_FIRST = {"at": UAT, "last": production({**EVERY_ROUTE, "testBeforeApproval": True})}
WITH_RULES = {"rules": HOTFIX_RULES}
SHOWN = {"for_gates": False}
EXEMPT_HOTFIX = "Hotfix, no train, no lead time, displaces, confirmed"


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (change(), {}, ""),
        (STANDARD, {}, "Standard, no train, displaces"),
        (STANDARD, NO_ROUTES, "Standard, no train"),
        (STANDARD, {"last": production(control={"normal": CONTROL["normal"]})}, ""),
        (STANDARD, SHOWN, ""),
        (approved(STANDARD), SHOWN | NO_ROUTES, "Standard, no train"),
        (approved(STANDARD), IN_UAT, "Standard, no train, displaces"),
        (approved(STANDARD), IN_UAT | NO_ROUTES, ""),
        (approved(STANDARD), IN_UAT | {"last": production({"enabled": ["Hotfix"]})}, ""),
        (approved(STANDARD), {"at": CONTROLLED_UAT}, "Standard, no train, displaces"),
        (approved(STANDARD), {"changes": ()}, ""),
        (STANDARD, IN_UAT, ""),
        (STANDARD, IN_UAT | {"changes": (STANDARD,)}, ""),
        (STANDARD, TESTS_FIRST, "Standard, no train, displaces"),
        (STANDARD, SHOWN | {"last": TESTS_FIRST["last"]}, ""),
        (change(), {"release": CONFIG}, "Values, no train, displaces"),
        (change(), {"release": CONFIG, **SHOWN}, ""),
        (approved(change()), {"release": CONFIG, **NO_ROUTES}, ""),
        (approved(change()), {"release": CONFIG, **IN_UAT}, "Values, no train, displaces"),
        (approved(change()), {"release": CONFIG, "releases_by_name": {}}, ""),
    ],
)
def test_standard_changes_and_new_values_go_between_trains(made, given, permits):
    assert route(made, **given) == permits


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (HOTFIX, {"release": FIX}, "Hotfix, displaces"),
        (HOTFIX, {"release": FIX, **SHOWN}, ""),
        (approved(HOTFIX), {"release": FIX, **IN_UAT}, "Hotfix, displaces"),
        (approved(HOTFIX), {"release": FIX, **NO_ROUTES}, ""),
        (HOTFIX, {"release": FIX, **TESTS_FIRST}, "Hotfix, displaces"),
        (HOTFIX, {"release": FIX, **WITH_RULES}, f"{EXEMPT_HOTFIX}, shorter path"),
        (HOTFIX, {"release": FIX, **WITH_RULES, **NO_ROUTES}, f"{EXEMPT_HOTFIX}, shorter path"),
        (HOTFIX, {"release": FIX, **WITH_RULES, **IN_UAT}, f"{EXEMPT_HOTFIX}, shorter path"),
        (HOTFIX, {"release": FIX, **WITH_RULES, "at": SYSTEM_TEST}, "Hotfix, displaces, confirmed"),
        (HOTFIX, {"release": FIX, **WITH_RULES, "revisions": (revision(version="2.3.5"),)}, ""),
        (HOTFIX, {"release": CONFIG, **WITH_RULES}, EXEMPT_HOTFIX),
        (HOTFIX, {"release": CONFIG, **WITH_RULES, **NO_ROUTES}, ""),
        (HOTFIX, {"release": CONFIG, **WITH_RULES, "releases_by_name": {}}, ""),
        (change(), {"release": FIX, **WITH_RULES}, ""),
        (change(**AS_HOTFIX, approvals=()), {"release": FIX, **WITH_RULES}, ""),
        (
            change(**AS_HOTFIX, approvals=()),
            {"release": FIX, **WITH_RULES, **TESTS_FIRST},
            "Hotfix, no train, displaces",
        ),
        (change(**AS_HOTFIX, approvals=(REJECTION,)), {"release": FIX, **WITH_RULES, **TESTS_FIRST}, ""),
        (with_status(HOTFIX, plans=()), {"release": FIX, **WITH_RULES}, ""),
    ],
)
def test_a_hotfix_is_exempt_only_as_far_as_the_calendar_says_and_once_it_is_approved(made, given, permits):
    assert route(made, **given) == permits


URGENT = approved(emergency())
UNSEEN = with_status(emergency(), observed=())
KEEPS_TRAIN = production(control={**CONTROL, "emergency": {**EMERGENCY, "bypass": ["Soak"], "orderDownTo": None}})


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (URGENT, {}, "Emergency, displaces"),
        (URGENT, NO_ROUTES, "Emergency"),
        (URGENT, IN_UAT, "Emergency, no train, displaces"),
        (URGENT, IN_UAT | {"last": KEEPS_TRAIN}, "Emergency, displaces"),
        (URGENT, IN_UAT | {"last": production(control=CONTROL)}, "Emergency, displaces"),
        (URGENT, IN_UAT | NO_ROUTES, ""),
        (URGENT, IN_UAT | NO_ROUTES | {"release": FIX}, "Emergency, displaces, confirmed"),
        (URGENT, {"release": FIX, "releases_by_name": {}}, ""),
        (approved(emergency(environments=["uat"])), IN_UAT | {"release": FIX}, ""),
        (emergency(), {}, ""),
        (emergency(), TESTS_FIRST, "Emergency, no train, displaces"),
        (UNSEEN, {}, "Emergency, displaces"),
        (UNSEEN, {"last": production(control=CONTROL)}, ""),
        (approved(UNSEEN), IN_UAT, ""),
    ],
)
def test_an_emergency_skips_the_train_before_production_and_owes_it_there(made, given, permits):
    assert route(made, **given) == permits


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (LATE, {}, "Train, no lead time, displaces, replaces"),
        (LATE, IN_UAT, "Train, no lead time, displaces, replaces"),
        (LATE, {"last": production({"enabled": ["Train"]})}, ""),
        (LATE, {"releases_by_name": {}}, ""),
        (change(**AS_LATE, approvals=()), IN_UAT, ""),
        (change(**AS_LATE, approvals=()), TESTS_FIRST, "Train, no train, displaces"),
    ],
)
def test_a_replacement_needs_its_own_approvals_and_a_candidate(made, given, permits):
    assert route(made, **given) == permits


@pytest.mark.parametrize(("seen", "until"), [(ago(1), ago(-44)), (ago(167), ago(-1))])
def test_a_replacement_ends_with_its_approvals_or_its_train(seen, until):
    made = with_metadata(change(**AS_LATE, seen=seen), creation_timestamp=ago(200))
    assert route_of(scene(made), NOW).until == until


def standard(**given):
    return approved(change(type="Standard", standardChangeRef={"name": "patch"}, **given))


@pytest.mark.parametrize(
    ("made", "holds"),
    [
        (standard(phase=None), True),
        (with_status(standard(phase=ChangePhase.EXPIRED), observed_generation=0), True),
        (standard(phase=ChangePhase.EXPIRED), False),
        (standard(cancel=STOP), False),
        (standard(hold=STOP), False),
        (with_metadata(standard(), deletion_timestamp=NOW), False),
        (standard(release_name="payments-2.5.0"), False),
        (standard(creator=None), False),
        (standard(creator=ROBOT), False),
        (standard(environments=["elsewhere"]), False),
        (standard(action="Remove"), False),
        (standard(generation=2), False),
        (standard(approvals=(approval("alice"), REJECTION)), False),
        (approved(standard(), False), False),
        (with_status(standard(), observed=()), False),
    ],
)
def test_a_route_ends_with_its_change(made, holds):
    assert bool(route(made, at=UAT)) is holds


@pytest.mark.parametrize(
    ("missing", "assumes", "holds"), [(needs(cab=1), True, True), (needs(cab=1), False, False), (None, True, False)]
)
def test_only_a_forecast_assumes_that_missing_approvals_come(missing, assumes, holds):
    made = with_status(approved(STANDARD, False), missing_approvals=missing)
    assert bool(route(made, at=UAT, assumed=Assumption.ROUTE if assumes else Assumption.NONE)) is holds


def test_the_most_urgent_route_that_is_approved_counts():
    assert route(route_changes=(standard(), URGENT), **TESTS_FIRST).startswith("Emergency")
    assert route(route_changes=(standard(), emergency()), **TESTS_FIRST).startswith("Standard")


def test_a_back_out_does_not_take_the_route_of_the_change_that_it_undoes():
    assert route(standard(release_name="payments-2.5.0")) == ""


def has_passed(**given):
    return release(passed=(deployment_record(), deployment_record("production", **given)))


RUNS = {"release": has_passed(), "revisions": (revision(version="2.4.0"),)}
HIGHER = release("2.5.0", passed=(deployment_record("production", "payments-2.5.0"),))
BEHIND = {
    "release": has_passed(running_since=None),
    "revisions": (revision(version="2.5.0"),),
    "releases_by_name": by_name(HIGHER),
}
ROLLBACK = {"promotion": promotion(action="Rollback")}


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (change(), RUNS, "Values, no train, runs here"),
        (change(), RUNS | {"plan": None, "revisions": ()}, "Values, no train, runs here"),
        (STANDARD, RUNS, "Standard, no train, displaces, runs here"),
        (emergency(), RUNS, ""),
        (change(), RUNS | NO_ROUTES, ""),
        (change(), RUNS | {"revisions": (revision(),)}, ""),
        (change(), RUNS | {"release": has_passed(signed_off_at=None)}, ""),
        (change(), RUNS | {"release": has_passed(running_since=None)}, ""),
        (change(), RUNS | {"release": has_passed(digest=digest("other"))}, ""),
        (change(), RUNS | {"promotion": promotion(action="Remove"), "plan": None}, ""),
        (change(), RUNS | ROLLBACK | {"plan": None}, "Rollback, no train"),
        (change(), BEHIND, "Rollback, no train"),
        (change(), BEHIND | NO_ROUTES, ""),
        (change(), BEHIND | IN_UAT, ""),
        (change(), BEHIND | {"release": release()}, ""),
        (change(), BEHIND | {"releases_by_name": {}}, ""),
        (change(), BEHIND | {"revisions": (revision(version="2.4.0"),)}, ""),
        (change(), BEHIND | ROLLBACK | {"release": release()}, "Rollback, no train"),
        (change(), ROLLBACK, ""),
    ],
)
def test_what_runs_or_ran_in_production_needs_no_train(made, given, permits):
    assert route(made, **given) == permits


@pytest.mark.parametrize(
    ("made", "at", "rules", "skips"),
    [
        (HOTFIX, UAT, HOTFIX_RULES, True),
        (HOTFIX, SYSTEM_TEST, HOTFIX_RULES, False),
        (HOTFIX, UAT, calendar(), False),
        (LATE, FIVE[0], calendar(), True),
        (LATE, UAT, calendar(), True),
        (LATE, production(), calendar(), True),
        (LATE, production(None), calendar(), False),
        (change(), UAT, HOTFIX_RULES, False),
    ],
)
def test_hotfixes_and_replacements_ask_to_skip_the_lead_time(made, at, rules, skips):
    assert asks_to_skip_lead_time(made, effective(at), rules) is skips


@pytest.mark.parametrize(
    ("made", "given", "names", "skipped", "reason"),
    [
        (HOTFIX, {"release": FIX, **WITH_RULES, **IN_UAT}, (), ("system-test", "integration"), reasons.NO_UPSTREAM),
        (HOTFIX, {"release": FIX, **WITH_RULES}, ("uat",), (), reasons.PASSED),
        (change(), {"release": FIX, **WITH_RULES}, ("uat",), (), reasons.UPSTREAM_NOT_PASSED),
        (change(), RUNS, ("uat",), (), reasons.PASSED),
    ],
)
def test_gate_order_skips_upstream_tiers_only_for_a_confirmed_hotfix(made, given, names, skipped, reason):
    s = scene(made, **given)
    path = upstream_path(s, NOW)
    assert (path.names, path.skipped, judge(reasons.ORDER, s).reason) == (names, skipped, reason)
    assert judge(reasons.ORDER, s).retry_at == (NOW + hours(167) if made is HOTFIX else None)


def test_what_runs_in_production_skips_an_upstream_environment_that_it_has_never_been_in():
    made = release(passed=(deployment_record("system-test"), deployment_record("production")))
    s = scene(change(), last=production(soak="999h"), **RUNS | {"release": made})
    s = altered(s, upstream={**s.objects.upstream, "system-test": effective(SYSTEM_TEST)})
    verdicts = [judge(gate, s).reason for gate in (reasons.ORDER, reasons.SOAK, reasons.ARTIFACTS)]
    assert verdicts == [reasons.ALREADY_RUNNING, reasons.NOT_APPLICABLE, reasons.PASSED]
    assert judge(reasons.SOAK, scene(change(), last=production(soak="999h"), **RUNS)).reason == reasons.SOAKING


FIX_BRANCHES = {"branches": ["main"], "fixBranches": ["hotfix/*"]}
FROM_FIX_BRANCH = {"source": {"branch": "hotfix/1", "tag": "v2.4.0"}}


@pytest.mark.parametrize(
    ("made", "of", "tier", "is_open"),
    [
        (None, release(), "UAT", True),
        (None, release(**FROM_FIX_BRANCH), "UAT", False),
        (None, release(**FROM_FIX_BRANCH), "SystemTest", True),
        (None, release(**FROM_FIX_BRANCH, passed=(deployment_record("production"),)), "UAT", True),
        (STANDARD, release(**FROM_FIX_BRANCH), "UAT", False),
        (approved(STANDARD), release(**FROM_FIX_BRANCH), "UAT", True),
    ],
)
def test_gate_source_lets_a_branch_for_fixes_into_uat_only_on_a_route(made, of, tier, is_open):
    verdict = judge(reasons.SOURCE, scene(made, environment("uat", tier, entry=FIX_BRANCHES), release=of))
    assert verdict.reason == (reasons.PASSED if is_open else "BranchOnlyForFixes")


@pytest.mark.parametrize(
    ("made", "given", "reason"),
    [
        (approved(STANDARD), IN_UAT, reasons.PASSED),
        (approved(STANDARD), {}, reasons.DOWNGRADE),
        (emergency(), {}, reasons.DOWNGRADE),
        (STANDARD, IN_UAT, "RouteNotPermitted"),
        (STANDARD, IN_UAT | NO_ROUTES, reasons.DOWNGRADE),
        (None, IN_UAT, reasons.DOWNGRADE),
        (None, IN_UAT | NO_ROUTES | {"release": FIX}, "NotAHotfix"),
    ],
)
def test_gate_version_lets_a_route_displace_a_higher_version_only_in_tests(made, given, reason):
    assert judge(reasons.VERSION, scene(made, revisions=(revision(version="2.5.0"),), **given)).reason == reason


ON_TRAINS = {"last": production(calendarRef={"name": "four-weekly"})}
SLOW_CAB = {"cab": {"minLeadTime": {"Normal": "99h", "Standard": "99h"}}}


@pytest.mark.parametrize(
    ("made", "given", "reason"),
    [
        (HOTFIX, {"release": FIX, "rules": calendar(hotfix=HOTFIX_RULES.spec.hotfix, **SLOW_CAB)}, reasons.PASSED),
        (LATE, {"rules": calendar(**SLOW_CAB)}, reasons.PASSED),
        (STANDARD, {}, reasons.NOT_APPLICABLE),
        (STANDARD, {"rules": calendar(**SLOW_CAB)}, reasons.LEAD_TIME_NOT_MET),
        (URGENT, {"release": FIX}, reasons.TRAIN_NOT_DUE),
    ],
)
def test_gate_cadence_exempts_a_route_only_from_what_it_names(made, given, reason):
    assert judge(reasons.CADENCE, scene(made, **ON_TRAINS, **given)).reason == reason


def test_gate_cadence_keeps_a_replacement_until_the_time_of_its_train():
    assert judge(reasons.CADENCE, scene(LATE, **ON_TRAINS), ago(5)).reason == reasons.TRAIN_NOT_DUE


FROZEN = promotion("frozen", created=ago(9), gates={reasons.FREEZE: Outcome.WAITING})


@pytest.mark.parametrize(
    ("made", "given", "overtakes"),
    [
        (URGENT, {}, True),
        (HOTFIX, {"release": FIX}, True),
        (URGENT, NO_ROUTES, False),
        (STANDARD, {}, False),
    ],
)
def test_gate_concurrency_lets_only_a_fix_pass_those_whom_the_calendar_holds(made, given, overtakes):
    assert judge(reasons.CONCURRENCY, scene(made, other_promotions=(FROZEN,), **given)).open is overtakes


def test_gate_concurrency_lets_the_candidate_of_an_earlier_train_finish_its_test():
    testing = promotion("test", release_name="payments-2.3.9", to="uat", phase=Phase.AWAITING_SIGN_OFF)
    assert (
        judge(reasons.CONCURRENCY, scene(at=UAT, other_promotions=(testing,))).reason == reasons.QUEUED_BEHIND_PROMOTION
    )


AHEAD = with_spec(release("9.0.0", requires=[{"application": "payments", "version": ">=3"}]), application="ledger")


@pytest.mark.parametrize(
    ("made", "given", "neighbor", "reason"),
    [
        (approved(STANDARD), IN_UAT, {}, reasons.REQUIREMENT_IGNORED),
        (approved(STANDARD), {}, {}, reasons.BREAKS_DEPENDENT),
        (STANDARD, IN_UAT, {}, reasons.BREAKS_DEPENDENT),
        (LATE, IN_UAT, {}, reasons.BREAKS_DEPENDENT),
        (
            LATE,
            IN_UAT | BEHIND | {"release": release(), "releases_by_name": by_name(CANDIDATE, release("2.5.0"))},
            {},
            reasons.REQUIREMENT_IGNORED,
        ),
        (URGENT, IN_UAT | NO_ROUTES | {"release": FIX}, {}, reasons.BREAKS_DEPENDENT),
        (
            approved(STANDARD),
            IN_UAT | {"release": release(requires=[{"application": "ledger", "version": ">=1"}])},
            {"problem": "gone"},
            reasons.CANNOT_EVALUATE,
        ),
    ],
)
def test_gate_requires_tests_the_older_line_beside_applications_that_are_ahead(made, given, neighbor, reason):
    related = {"ledger": RelatedApplication("ledger", AHEAD, verified=True, **neighbor)}
    assert judge(reasons.REQUIRES, scene(made, related_applications=related, **given)).reason == reason


def test_gate_order_asks_what_runs_in_production_for_the_upstream_environments_that_are_left():
    s = scene(change(), **RUNS | {"release": release(passed=(deployment_record("production"),))})
    s = altered(
        s, upstream={**s.objects.upstream, "system-test": replace(effective(SYSTEM_TEST), promotes_from=("gone",))}
    )
    assert judge(reasons.ORDER, s).reason == reasons.UPSTREAM_MISSING


def test_gate_order_does_not_let_a_test_environment_skip_anything_for_what_it_runs():
    made = release(passed=(deployment_record(),))
    s = scene(at=UAT, release=made, revisions=RUNS["revisions"])
    assert (route_of(s, NOW).runs_here, judge(reasons.ORDER, s).reason) == (True, reasons.UPSTREAM_NOT_PASSED)
    assert not upstream_path(s, NOW).is_proven_here


SCHEDULED = release(type="Scheduled", **OF_RUNNING)
STARTED = with_status(emergency(), used_by=(use(promotion().metadata.uid),))
KEEPS_APPROVALS_SHORT = production(control={"normal": {**CONTROL["normal"], "validFor": "1h"}})


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (STARTED, {}, "Emergency, displaces"),
        (emergency(used_by=(use("other"),)), {}, ""),
        (URGENT, {"release": CONFIG}, "Emergency, displaces"),
        (URGENT, {"release": SCHEDULED, "releases_by_name": {}}, "Emergency, displaces"),
        (URGENT, {"release": CONFIG, "releases_by_name": {}}, "Emergency, displaces"),
        (HOTFIX, {"release": SCHEDULED, **WITH_RULES}, EXEMPT_HOTFIX),
        (HOTFIX, {"release": FIX, **WITH_RULES, **IN_UAT, "calendar": calendar()}, f"{EXEMPT_HOTFIX}, shorter path"),
        (LATE, IN_UAT | {"last": KEEPS_APPROVALS_SHORT}, ""),
        (STANDARD, {"at": CONTROLLED_UAT, "changes": (change(),)}, ""),
        (change(), BEHIND | {"release": release(), "promotion": promotion(action="Remove")}, ""),
        (
            change(),
            BEHIND | {"revisions": (revision(version="2.5.0"), revision(helm_release="b"))},
            "Rollback, no train",
        ),
        (
            change(),
            ROLLBACK | {"revisions": (revision(version="2.5.0"), revision(helm_release="b"))},
            "Rollback, no train",
        ),
    ],
)
def test_a_route_depends_on_the_release_and_on_the_rules_of_production(made, given, permits):
    assert route(made, **given) == permits


@pytest.mark.parametrize(
    ("made", "given", "needs_train", "requested"),
    [
        (HOTFIX, {"release": FIX}, True, None),
        (HOTFIX, {"release": FIX, **WITH_RULES}, None, None),
        (URGENT, {}, None, None),
        (STANDARD, IN_UAT, None, "Standard"),
        (STANDARD, IN_UAT | {"release": FIX}, None, "Standard"),
        (None, {"release": FIX}, None, "Hotfix"),
        (None, {"release": CONFIG}, None, None),
        (None, {"release": SCHEDULED}, None, None),
    ],
)
def test_the_status_of_a_route_says_what_was_asked_for_in_vain(made, given, needs_train, requested):
    status = route_of(scene(made, **given), NOW).status()
    assert (status.needs_train, status.requested) == (needs_train, requested)


@pytest.mark.parametrize("missing", ["release", "effective"])
def test_without_a_release_or_an_environment_the_route_is_the_usual_one(missing):
    assert route(URGENT, **{missing: None}) == ""


@pytest.mark.parametrize(
    ("made", "source", "setting", "is_tested_first"),
    [
        (with_status(emergency(), plan_digest=None), "Secret", None, True),
        (with_status(emergency(), plan_digest=None), "Secret", False, False),
        (with_status(emergency(), plan_digest=None), "ConfigMap", None, False),
        (with_status(STANDARD, plan_digest=None), "Secret", None, False),
        (emergency(), "Secret", None, False),
    ],
)
def test_an_emergency_route_is_tested_first_if_a_secret_keeps_it_from_a_plan(made, source, setting, is_tested_first):
    sources = [{"kind": kind, "name": "values", "key": "values.yaml"} for kind in ("ConfigMap", source)]
    last = production({**EVERY_ROUTE, "testBeforeApproval": setting}, valuesFrom=sources)
    assert bool(route(made, at=UAT, last=last)) is is_tested_first


@pytest.mark.parametrize(
    ("made", "given", "overtakes"),
    [(approved(STANDARD), IN_UAT, True), (None, IN_UAT, False), (change(), BEHIND, True)],
)
def test_gate_concurrency_lets_a_way_back_pass_the_calendars_queue_and_any_route_in_tests(made, given, overtakes):
    assert judge(reasons.CONCURRENCY, scene(made, other_promotions=(FROZEN,), **given)).open is overtakes


IN_TWO_CLUSTERS = with_status(
    production(target={"clusters": ["a", "b"]}),
    targets=(
        TargetStatus.model_construct(
            application="payments",
            release="payments-2.4.0",
            version="2.4.0",
            namespace="a/payments-production",
            digest=digest("payments-2.4.0"),
            verified_at=NOW,
        ),
    ),
)


@pytest.mark.parametrize(
    ("made", "given", "permits"),
    [
        (
            LATE,
            {"last": production({"replacementApprovals": [{"role": "cab"}]})},
            "Train, no lead time, displaces, replaces",
        ),
        (STANDARD, {"at": CONTROLLED_UAT}, ""),
        (change(), IN_UAT | {"release": CONFIG}, ""),
        (
            change(),
            RUNS | {"release": has_passed(running_since=None), "last": IN_TWO_CLUSTERS},
            "Values, no train, runs here",
        ),
    ],
)
def test_a_route_has_its_own_setting_and_only_the_promotions_own_change_is_judged_elsewhere(made, given, permits):
    assert route(made, **given) == permits


def test_the_rights_of_a_routes_approvers_are_asked_for_under_the_rules_of_production():
    last = production(control={**CONTROL, "independence": "Function"})
    assert "create" in {each.verb for each in questions(scene(LATE, UAT, last))}


def test_gate_source_treats_new_values_like_the_release_that_they_are_based_on():
    base = release("2.3.1", passed=(), **FROM_FIX_BRANCH)
    s = scene(at=environment("uat", "UAT", entry=FIX_BRANCHES), release=CONFIG, releases_by_name=by_name(base))
    assert judge(reasons.SOURCE, s).reason == "BranchOnlyForFixes"


def test_gate_order_needs_all_that_is_left_of_a_path_and_never_skips_tier_local():
    at = environment("uat", "UAT", promotesFrom=["system-test", "local"], require="Any")
    path = upstream_path(scene(HOTFIX, at, release=FIX, **WITH_RULES), NOW)
    assert (path.names, path.any_of_them) == (("local",), False)


def test_an_environment_before_two_skipped_ones_is_required_once():
    left, right = (environment(name, "UAT", promotesFrom=["system-test"]) for name in ("left", "right"))
    last, made = (
        production(promotesFrom=["left", "right"]),
        release(passed=map(deployment_record, ("system-test", "production"))),
    )
    upstream = {each.metadata.name: effective(each) for each in (left, right, SYSTEM_TEST)}
    path = upstream_path(scene(change(), last=last, upstream=upstream, **RUNS | {"release": made}), NOW)
    assert (path.names, path.skipped) == (("system-test",), ("left", "right"))


def test_a_hotfix_that_skips_an_environment_still_soaks_in_the_one_before_it():
    rules = calendar(hotfix={"tiers": ["Integration", "UAT", "Production"], "approvals": [{"role": "cab"}]})
    fix = release(type="Hotfix", passed=(deployment_record("integration", running_since=ago(4)),), **OF_RUNNING)
    s = scene(HOTFIX, environment("uat", "UAT", soak="10h"), rules=rules, release=fix)
    assert upstream_path(s, NOW).skipped == ("system-test",)
    verdict = judge(reasons.SOAK, s)
    assert (verdict.reason, verdict.retry_at) == (reasons.SOAKING, NOW + hours(6))


def test_gate_order_does_not_ask_a_hotfix_that_runs_for_its_whole_path_again():
    fix = release(type="Hotfix", passed=(deployment_record(), deployment_record("production")), **OF_RUNNING)
    assert judge(reasons.ORDER, scene(change(), **RUNS | {"release": fix})).open


@pytest.mark.parametrize(
    ("upstream", "reason"),
    [((deployment_record(images=(OTHER_IMAGE,)),), reasons.PASSED), ((), reasons.IMAGE_NOT_TESTED_UPSTREAM)],
)
def test_a_release_that_runs_in_production_gets_another_image_only_if_that_was_tested_upstream(upstream, reason):
    running = release(passed=(*upstream, deployment_record("production")))
    s = scene(change(), **RUNS | {"release": running, "plan": planned(images=[OTHER_IMAGE])})
    assert route_of(s, NOW, for_gates=True).runs_here
    assert judge(reasons.ARTIFACTS, s).reason == reason
