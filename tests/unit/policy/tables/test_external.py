"""Results that others report for a verification, and the failures that approvers and later attempts get to see."""

import pytest

from lockflight.api.environment import ExternalVerification
from lockflight.api.evidence import EvidenceWord
from lockflight.api.failures import EarlierFailure
from lockflight.api.promotion import Attestation, Phase, StepStatus, VerificationStatus
from lockflight.formats.digests import with_added_rules
from lockflight.policy.approvals.context import context_digest, known_failures
from lockflight.policy.plans.model import PlannedStep
from lockflight.policy.promotions import external_steps as external
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.promotions.progress import authorized_step
from lockflight.policy.releases.failed_evidence import earlier_failure, replaced_failures
from tests.unit.policy.builders import (
    EVERYBODY,
    NOW,
    PLAN_DIGEST,
    STACK,
    change,
    digest,
    environment,
    hours,
    promotion,
    release,
)
from tests.unit.policy.tables.cases import SECOND, ago, effective, watch, with_status


def result(outcome, by="ci", comment=None, **given):
    bound = {"role": "qa", "verification": "load", "generation": 1, "plan_digest": PLAN_DIGEST, **given}
    return Attestation(result=outcome, by=by, comment=comment, **bound)


def check(state="Running", **given):
    return VerificationStatus(**{"name": "load", "state": state, "role": "qa", **given})


PASS, FAIL, EXPLAINED = result("Passed"), result("Failed"), result("Passed", comment="flaky")
FAILED_BEFORE = check(failed_before=EarlierFailure(promotion="first"))
OWN = check(role=None)


@pytest.mark.parametrize(
    ("row", "results", "state"),
    [
        (check(), (), "Running"),
        (check(due_by=NOW + SECOND), (), "Running"),
        (check(due_by=NOW), (), "Failed"),
        (check(due_by=NOW), (PASS,), "Passed"),
        (check(), (result("Passed", role="dev"),), "Running"),
        (check(), (PASS, FAIL), "Failed"),
        (check(), (FAIL, PASS), "Failed"),
        (check(), (FAIL, result("Passed", comment=" ")), "Failed"),
        (check(), (FAIL, result("Passed", "lab", "flaky")), "Failed"),
        (check(), (FAIL, EXPLAINED), "Passed"),
        (FAILED_BEFORE, (PASS,), "Running"),
        (FAILED_BEFORE, (PASS, EXPLAINED), "Passed"),
        (FAILED_BEFORE, (FAIL,), "Failed"),
        (check("Failed"), (PASS,), "Failed"),
        (check(role=None, due_by=NOW), (), "Running"),
    ],
)
def test_a_running_verification_ends_with_a_result_or_its_timeout(row, results, state):
    rows, _ = external.apply_attestations(with_status(promotion(), attestations=results), (row,), EVERYBODY, NOW)
    assert [each.state for each in rows] == [state]


@pytest.mark.parametrize(
    ("rows", "has_passed", "has_failed", "is_running"),
    [
        ((check("Passed"), check("Ignored", role=None)), True, False, False),
        ((check("Passed", role=None),), False, False, False),
        ((check("Passed"), OWN), False, False, False),
        ((check(), check("Failed", role=None)), False, False, True),
        ((check("Failed"),), False, True, False),
    ],
)
def test_external_verifications_have_passed_when_all_verifications_have(rows, has_passed, has_failed, is_running):
    status = with_status(promotion(), verification=rows).status
    assert external.external_verifications_passed(status) is has_passed
    assert (bool(external.failed_verification(status)), bool(external.running_verifications(rows))) == (
        has_failed,
        is_running,
    )


@pytest.mark.parametrize(
    ("rows", "starts"),
    [((), True), ((check("Pending"),), True), ((check("Passed", role=None),), True), ((check(),), False)],
)
def test_a_verification_is_started_once(rows, starts):
    (row,) = external.start_verifications(rows, [("load", ExternalVerification(role="qa", timeout="2h"))], NOW)
    assert (row.state, row.due_by) == ("Running", ago(-2) if starts else None)


def test_only_unfinished_verifications_are_canceled():
    rows = external.cancel_verifications((check("Pending"), check(), check("Failed")), NOW)
    assert [each.state for each in rows] == ["Canceled", "Canceled", "Failed"]


@pytest.mark.parametrize(("action", "names"), [("Deploy", ["load"]), ("Rollback", []), ("Remove", [])])
def test_only_deployments_wait_for_external_verifications(action, names):
    checks = [{"name": "smoke", "helmTest": {}}, {"name": "load", "external": {"role": "qa"}}]
    found = external.external_verifications(
        promotion(action=action), effective(environment(exit={"verification": checks}))
    )
    assert [name for name, _ in found] == names


def attempt(name, state="Failed", age=5, results=(FAIL,), **given):
    row = check(state, started_at=ago(99 - (age or 0)), finished_at=age and ago(age))
    return with_status(promotion(name, **given), verification=(row,), attestations=results)


@pytest.mark.parametrize(
    ("others", "failed_in"),
    [
        ((attempt("first"),), "first"),
        ((attempt("first"), attempt("second", age=4)), "second"),
        ((attempt("first"), attempt("second", "Passed", 4, (EXPLAINED,))), None),
        ((attempt("first"), attempt("second", age=4, results=())), "first"),
        ((attempt("first", results=(result("Failed", verification="other"),)),), None),
        ((attempt("first", "Canceled", results=(PASS,)),), None),
        ((attempt("first", age=None),), None),
        ((attempt("first", to="uat"),), None),
        ((attempt(promotion().metadata.name),), None),
        (
            (
                attempt("first"),
                with_status(promotion("second"), verification=(check("Passed", name="other", finished_at=NOW),)),
            ),
            "first",
        ),
    ],
)
def test_the_last_reported_failure_follows_the_release_until_it_passes(others, failed_in):
    found = earlier_failure(promotion(), "load", others)
    assert (found and found.promotion) == failed_in
    rows = external.with_earlier_failures((check(), check("Pending"), OWN, FAILED_BEFORE), promotion(), others)
    assert [each.failed_before for each in rows] == [found, None, None, FAILED_BEFORE.failed_before]


STEP = {"verification": None, "step": "load"}


@pytest.mark.parametrize(
    ("status", "given", "reasons"),
    [
        ({"verification": (check("Passed"),), "attestations": (EXPLAINED,)}, {}, []),
        (
            {
                "verification": (check("Passed"),),
                "attestations": (result("Passed", comment="early"), FAIL, EXPLAINED, PASS),
            },
            {},
            ["flaky"],
        ),
        ({"verification": (check("Passed"),), "attestations": (FAIL, PASS)}, {}, [None]),
        ({"verification": (check("Passed"),), "attestations": (FAIL, EXPLAINED)}, {"release_name": "other"}, []),
        ({"verification": (check("Failed"),), "attestations": (FAIL, EXPLAINED)}, {}, []),
        ({"verification": (FAILED_BEFORE.with_fields(state="Passed"),), "attestations": (EXPLAINED,)}, {}, ["flaky"]),
        ({"verification": (check("Passed"),), "attestations": (result("Failed", **STEP), EXPLAINED)}, {}, []),
        (
            {
                "steps": (StepStatus(name="load", state="Done", role="qa"),),
                "attestations": (result("Failed", **STEP), result("Passed", **STEP)),
            },
            {},
            [None],
        ),
        (
            {
                "steps": (StepStatus(name="load", state="Failed", role="qa"),),
                "attestations": (result("Failed", **STEP), result("Passed", **STEP)),
            },
            {},
            [],
        ),
    ],
)
def test_approvers_see_each_failure_that_was_replaced_by_a_pass(status, given, reasons):
    assert [
        each.reason for each in replaced_failures(release(), [with_status(promotion(**given), **status)])
    ] == reasons


def in_uat(phase, results=(PASS, FAIL), **status):
    return with_status(promotion("test", to="uat", phase=phase), attestations=results, **status)


@pytest.mark.parametrize(
    ("made", "tested", "is_known"),
    [
        (change(), in_uat(Phase.FAILED), True),
        (change(), in_uat(Phase.SUCCEEDED, (), watch=watch()), True),
        (change(), in_uat(Phase.SUCCEEDED, (PASS,)), False),
        (change(), in_uat(Phase.AWAITING_VERIFICATION), False),
        (change(), in_uat(None), False),
        (change(environments=["uat"]), in_uat(Phase.FAILED), False),
        (change(action="Remove"), in_uat(Phase.FAILED), False),
    ],
)
def test_a_failure_elsewhere_changes_the_context_of_the_approvals(made, tested, is_known):
    failures = known_failures(made, [release()], [tested])
    assert failures == ((f"{STACK}/uid-test",) if is_known else ())
    spec = environment().spec
    assert (context_digest(spec, STACK, (), failures) != context_digest(spec, STACK, (), ["shop/x"])) is is_known


def test_the_context_keeps_failures_that_are_gone():
    failed = with_status(
        release(), evidence=(EvidenceWord(type="load", result="Failed", release_digest=digest("payments-2.4.0")),)
    )
    assert len(known_failures(with_status(change(), known_failures=(f"{STACK}/old",)), [failed], [])) == 2


METRIC = {"name": "errors", "server": "main", "query": "errors", "threshold": {"max": 1}}


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"soakMetrics": [METRIC]}, {"soakMetrics": [{**METRIC, "query": "other"}]}),
        ({"watch": {"duration": "1h", "metrics": [METRIC]}}, {"watch": {"duration": "2h", "metrics": [METRIC]}}),
        ({"canary": {"resumeWithin": "1h"}}, {"canary": {"resumeWithin": "2h"}}),
        ({"calendarRef": {"name": "a"}}, {"calendarRef": {"name": "b"}}),
        ({"target": {"pauseBetweenClusters": "1h"}}, {"target": {"pauseBetweenClusters": "2h"}}),
    ],
)
def test_the_context_changes_with_each_rule_that_approvers_relied_on(first, second):
    without, before, after = (environment(**spec).spec for spec in ({"target": {"namespace": "shop"}}, first, second))

    def context(spec):
        return context_digest(spec, STACK, (), ())

    assert len({context(without), context(before), context(after)}) == 3
    assert context(with_added_rules(before, after)) == context(before)
    assert (
        context(with_added_rules(without, after))
        == context(with_added_rules(environment().spec, after))
        == context(after)
    )
    assert context(without) == context(environment().spec)


def test_one_step_is_authorized_at_a_time_with_its_own_timeout():
    steps = [PlannedStep(name, 0, "dba", "migrate", hours(2)) for name in ("first", "second")]
    first, second = external.pending_steps(steps)
    authorized = external.authorize_step(second, steps[1], NOW)
    assert (authorized_step([first, authorized]), authorized.due_by) == (authorized, ago(-2))


@pytest.mark.parametrize(("server", "is_covered"), [("main", True), ("unused", False)])
def test_the_context_covers_the_metrics_servers_that_its_rules_ask(server, is_covered):
    spec = environment(soak="1h", soakMetrics=[METRIC]).spec
    digests = {
        context_digest(spec, STACK, [MetricsServer(name=server, url=f"https://{host}.example")], ()) for host in "ab"
    }
    assert len(digests) == 1 + is_covered
