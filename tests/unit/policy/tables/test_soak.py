"""Gate Soak: how long the release has run upstream, and which measurements show that it was healthy."""

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import Analysis, AnalysisState
from lockflight.policy.promotions.analysis.soak import soak_checks
from lockflight.policy.promotions.gate_input import Assumption
from tests.unit.policy.builders import NOW, deployment_record, digest, environment, hours, promotion, release
from tests.unit.policy.tables.cases import SECOND, ago, into, judge, with_status

ERRORS = {"name": "errors", "server": "main", "query": "errors", "threshold": {"max": 1}, "interval": "1h"}
MEASURED = environment(soak="10h", soakMetrics=[ERRORS])
LEFT, RIGHT = (environment(name, "UAT", promotesFrom=["system-test"]) for name in ("left", "right"))
STOPPED = {"running_since": None}


def soak(target, *proofs, promotions=(), others=(), **given):
    s = into(target, *others, release=release(passed=proofs), upstream_promotions=promotions, **given)
    verdict = judge(reasons.SOAK, s)
    return verdict.reason, verdict.retry_at


@pytest.mark.parametrize(
    ("proof", "expected"),
    [
        (deployment_record(running_since=ago(10)), (reasons.PASSED, None)),
        (deployment_record(running_since=ago(10) + SECOND), (reasons.SOAKING, NOW + SECOND)),
        (deployment_record(running_since=ago(1), longest_soak="10h"), (reasons.PASSED, None)),
        (deployment_record(running_since=ago(1), longest_soak="9h"), (reasons.SOAKING, NOW + hours(9))),
        (deployment_record(**STOPPED, longest_soak="10h"), (reasons.PASSED, None)),
        (deployment_record(**STOPPED, longest_soak="9h"), (reasons.NOT_RUNNING_UPSTREAM, None)),
        (deployment_record(signed_off_at=None), (reasons.NOT_RUNNING_UPSTREAM, None)),
    ],
)
def test_one_uninterrupted_run_has_to_last_the_soak_time(proof, expected):
    assert soak(environment(soak="10h"), proof) == expected


def test_no_soak_is_needed_without_a_time_or_an_upstream_environment():
    assert soak(environment()) == soak(environment("integration", "Integration", soak="1h", promotesFrom=[]))
    assert soak(environment())[0] == reasons.NOT_APPLICABLE


def measured(state, name="payments-2.4.0-uat", at=48, healthy=0, next_at=None, **given):
    """A deployment to UAT so many hours ago, whose soak has that state."""
    check = soak_checks(MEASURED.spec)[0]
    facts = {"name": "errors", "rule_digest": check.digest, "interval": "1h", "count": 10, "healthy": healthy}
    times = {"started_at": ago(at), "next_at": next_at or ago(at - 1)}
    analysis = Analysis(
        **facts, **times, state=AnalysisState(state), server="main", query="errors", outage_timeout="1h"
    )
    made = promotion(name, **{"to": "uat", "started": ago(at), "deployed": ago(at), "verified": ago(at), **given})
    return with_status(made, soak=(analysis,))


RUNNING = measured("Running")


@pytest.mark.parametrize(
    ("promotions", "reason"),
    [
        ((measured("Passed"),), reasons.PASSED),
        ((measured("Failed"),), reasons.UNHEALTHY_UPSTREAM),
        ((RUNNING,), reasons.SOAK_NOT_MEASURED),
        ((measured("Inconclusive"),), reasons.SOAK_NOT_MEASURED),
        ((), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "earlier", 99),), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "earlier", 99), RUNNING), reasons.PASSED),
        ((measured("Passed", "earlier", 99), measured("Failed")), reasons.UNHEALTHY_UPSTREAM),
        ((measured("Failed", "earlier", 99), measured("Passed")), reasons.PASSED),
        ((measured("Passed", "later", 30), measured("Failed")), reasons.UNHEALTHY_UPSTREAM),
        ((measured("Passed", "other", 99, to="integration"), RUNNING), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "other", 99, action="Rollback"), RUNNING), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "other", 99, action="Remove"), RUNNING), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "other", 99, release_digest=digest("other")), RUNNING), reasons.SOAK_NOT_MEASURED),
        ((measured("Passed", "other", 99, verified=None), RUNNING), reasons.SOAK_NOT_MEASURED),
    ],
)
def test_the_measurements_of_verified_deployments_of_this_release_decide(promotions, reason):
    assert soak(MEASURED, deployment_record(), promotions=promotions) == (reason, None)


@pytest.mark.parametrize(
    ("proof", "there", "expected"),
    [
        (deployment_record(running_since=ago(4)), measured("Passed"), (reasons.SOAKING, NOW + hours(6))),
        (deployment_record(running_since=ago(4)), RUNNING, (reasons.SOAKING, NOW + hours(6))),
        (deployment_record(running_since=ago(4), longest_soak="10h"), RUNNING, (reasons.SOAKING, NOW + hours(6))),
        (deployment_record(), measured("Running", healthy=8, next_at=NOW), (reasons.SOAKING, NOW + hours(1))),
        (deployment_record(), measured("Running", healthy=9, next_at=NOW), (reasons.SOAK_NOT_MEASURED, None)),
        (deployment_record(running_since=ago(47)), measured("Running", next_at=NOW), (reasons.SOAK_NOT_MEASURED, None)),
        (deployment_record(**STOPPED, longest_soak="10h"), RUNNING, (reasons.NOT_RUNNING_UPSTREAM, None)),
        (deployment_record(signed_off_at=None), measured("Passed"), (reasons.NOT_RUNNING_UPSTREAM, None)),
    ],
)
def test_the_soak_lasts_until_both_its_time_and_its_measurements_are_complete(proof, there, expected):
    assert soak(MEASURED, proof, promotions=(there,)) == expected


def test_only_a_forecast_assumes_that_missing_measurements_are_healthy():
    assert (
        soak(MEASURED, deployment_record(), promotions=(RUNNING,), assumed=Assumption.HEALTHY_SOAK)[0] == reasons.PASSED
    )


STATES = {
    "done": ({}, "Passed"),
    "1h to go": ({"running_since": ago(9)}, "Passed"),
    "2h to go": ({"running_since": ago(8)}, "Passed"),
    "stopped": (STOPPED, "Passed"),
    "unmeasured": ({}, "Running"),
    "unhealthy": ({}, "Failed"),
}


@pytest.mark.parametrize(
    ("require", "left", "right", "expected"),
    [
        ("All", "done", "done", (reasons.PASSED, None)),
        ("All", "done", "1h to go", (reasons.SOAKING, NOW + hours(1))),
        ("All", "2h to go", "1h to go", (reasons.SOAKING, NOW + hours(2))),
        ("All", "stopped", "1h to go", (reasons.NOT_RUNNING_UPSTREAM, None)),
        ("All", "unmeasured", "1h to go", (reasons.SOAK_NOT_MEASURED, None)),
        ("All", "unmeasured", "stopped", (reasons.NOT_RUNNING_UPSTREAM, None)),
        ("All", "unmeasured", "unhealthy", (reasons.UNHEALTHY_UPSTREAM, None)),
        ("Any", "done", "unhealthy", (reasons.PASSED, None)),
        ("Any", "2h to go", "1h to go", (reasons.SOAKING, NOW + hours(1))),
        ("Any", "unhealthy", "1h to go", (reasons.SOAKING, NOW + hours(1))),
        ("Any", "stopped", "stopped", (reasons.NOT_RUNNING_UPSTREAM, None)),
        ("Any", "unmeasured", "unhealthy", (reasons.SOAK_NOT_MEASURED, None)),
        ("Any", "unhealthy", "unhealthy", (reasons.UNHEALTHY_UPSTREAM, None)),
    ],
)
def test_of_several_environments_the_worst_or_the_best_gives_the_reason(require, left, right, expected):
    verdict = side_by_side(require, left, right)
    assert (verdict.reason, verdict.retry_at) == expected
    assert [each.at for each in verdict.steps if each.at] == list(filter(None, [verdict.retry_at]))
    assert verdict.open != bool(verdict.steps)


def test_each_environment_that_stops_the_soak_has_its_step():
    verdict = side_by_side("All", "stopped", "unhealthy")
    assert [each.command.rpartition(" ")[2] for each in verdict.steps] == ["right", "left"]
    assert [each.name for each in verdict.blockers] == ["left"]


def side_by_side(require, left, right):
    target = environment(soak="10h", soakMetrics=[ERRORS], promotesFrom=["left", "right"], require=require)
    states = {"left": STATES[left], "right": STATES[right]}
    proofs = [deployment_record(name, **given) for name, (given, _) in states.items()]
    promotions = tuple(measured(state, f"payments-2.4.0-{name}", to=name) for name, (_, state) in states.items())
    return judge(
        reasons.SOAK, into(target, LEFT, RIGHT, release=release(passed=proofs), upstream_promotions=promotions)
    )
