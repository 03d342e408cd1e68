"""A promotion that is verified by metrics."""

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.authorization import Authorization
from lockflight.api.promotion import Execution, GateStatus, Outcome, Phase, PromotionStatus, VerificationStatus
from lockflight.ports.errors import ConflictError, NotLeaderError
from lockflight.workflow.promotions import metrics
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.targets.deployers.run import Failure
from tests.unit.workflow.promotions.site import HOUR, MINUTE, NEW, NOW, ROLLBACK, SECOND, analysis, site_with, waves
from tests.workflow.measured import RULE

RULES = {"exit": {"verification": [{"name": "errors", "metrics": {**RULE, "count": 3}}]}}
BUSY = (GateStatus(name=reasons.CONCURRENCY, outcome=Outcome.WAITING, reason=reasons.TARGET_BUSY),)


def check(state="Running", name="errors", **fields):
    return VerificationStatus(name=name, state=state, analysis=analysis(name=name, **fields))


@pytest.fixture
async def site():
    return await site_with(RULES, "rest")


@pytest.mark.parametrize(
    ("phase", "checks", "remediation", "begun", "measuring"),
    [
        (Phase.VERIFYING, [check(), check("Passed")], None, True, True),
        (Phase.VERIFYING, [check(), VerificationStatus(name="smoke", state="Failed")], None, True, True),
        (Phase.VERIFYING, [check(), check("Failed")], None, True, False),
        (Phase.VERIFYING, [check("Passed")], None, True, False),
        (Phase.VERIFYING, [check()], "Rollback", True, False),
        (Phase.VERIFYING, [VerificationStatus(name="smoke", state="Running")], None, False, False),
        (Phase.DEPLOYING, [check()], None, False, False),
    ],
)
def test_it_only_waits_for_measurements_until_one_check_fails(phase, checks, remediation, begun, measuring):
    execution = remediation and Execution(holder="a", fencing=1, started_at=NOW, remediation=remediation)
    status = PromotionStatus(phase=phase, verification=checks, execution=execution)
    assert (metrics.has_analyses(status), metrics.is_measuring(status)) == (begun, measuring)


DOWN = {"outage": "down", "blind_since": NOW}
LONG = {"query": "rate(errors[1h])", "next_at": NOW + 15 * MINUTE}


@pytest.mark.parametrize(
    ("given", "after", "emergency", "state"),
    [
        pytest.param(DOWN, 30 * MINUTE - SECOND, False, "Running", id="an outage is waited for"),
        pytest.param(DOWN, 30 * MINUTE, False, "Canceled", id="until outageTimeout"),
        pytest.param(DOWN, 2 * MINUTE - SECOND, True, "Running", id="an emergency waits"),
        pytest.param(DOWN, 2 * MINUTE, True, "Ignored", id="for two minutes"),
        pytest.param({"blind_since": NOW, "next_at": NOW + HOUR}, HOUR, False, "Running", id="one more is due"),
        pytest.param({"blind_since": NOW, "next_at": NOW + 2 * HOUR}, HOUR, False, "Canceled", id="none had a value"),
        pytest.param({"next_at": NOW + 2 * HOUR}, HOUR, True, "Running", id="an emergency with values is measured"),
        pytest.param(DOWN | {"state": AnalysisState.FAILED}, HOUR, True, "Failed", id="a failure stays"),
        pytest.param(LONG, -SECOND, True, "Ignored", id="an emergency does not wait for a long range"),
        pytest.param(LONG, 0 * SECOND, True, "Running", id="unless that is nearly covered"),
        pytest.param(LONG, -HOUR, False, "Running", id="others wait for it"),
    ],
)
def test_a_check_without_a_value(given, after, emergency, state):
    assert metrics._with_analysis(check(), analysis(**given), NOW + after, emergency=emergency).state == state


async def test_healthy_measurements_verify_the_release(site):
    assert (site.state.verification[0].started_at, site.outcome().reason) == (NOW, reasons.MEASURING)
    assert await site.step(after=90 * SECOND) == NOW + 2 * MINUTE
    assert await site.step(after=90 * SECOND) == NOW + 3 * MINUTE
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED)


async def test_measuring_goes_on_if_the_status_has_lost_its_conditions(site):
    site.set(conditions=())
    assert await site.step(after=90 * SECOND) == NOW + 2 * MINUTE
    assert site.outcome().reason == reasons.MEASURING


async def test_it_shows_the_latest_end_and_looks_again_each_minute(site):
    site.set(
        verification=(check(next_at=NOW + HOUR), *(check(name=c * 200, next_at=NOW + 5 * MINUTE) for c in "abcde"))
    )
    assert await site.step() == NOW + MINUTE
    assert "until 2026-12-01 11:02" in site.state.waits_for
    assert (len(site.state.waits_for), len(site.outcome().message)) == (512, 1024)


async def test_an_outage_is_reported_once_with_the_shortest_timeout(site):
    site.prometheus.go_down()
    site.set(verification=(check(), check(name="latency", outage_timeout="10m"), check(name="x", next_at=NOW + HOUR)))
    for _ in range(2):
        await site.step(after=MINUTE)
    assert (site.outcome().reason, "at most 10m" in site.state.waits_for) == (reasons.METRICS_UNAVAILABLE, True)
    assert site.events.reasons == [reasons.METRICS_UNAVAILABLE]


@pytest.mark.parametrize(
    ("clusters", "advice"),
    [({}, "to verify it, run"), ({"eu": "Deployed", "us": "Deploying"}, "us (failed, left as it is)")],
)
async def test_without_a_value_the_release_stays_unverified(site, clusters, advice):
    site.prometheus.go_down()
    site.set(verification=(check(**DOWN), VerificationStatus(name="smoke", state="Passed")), waves=waves(**clusters))
    await site.step(after=HOUR)
    assert site.has_ended(Phase.FAILED, advice)
    assert (site.outcome().reason, site.state.execution.remediation) == (reasons.METRICS_UNAVAILABLE, "Hold")
    assert (site.state.verified_at, await site.versions()) == (None, NEW)


async def test_a_failure_counts_although_another_check_has_no_value(site):
    site.prometheus.report(5)
    site.set(verification=(check(), check(name="lost", server="gone", **DOWN)))
    await site.step(after=HOUR)
    await site.step()
    assert site.has_ended(Phase.ROLLED_BACK, "verification errors failed")


@pytest.mark.parametrize("waived", [True, None])
async def test_only_an_emergency_that_may_skip_metrics_goes_on_and_owes_them(site, waived):
    await site.under_emergency()
    site.prometheus.go_down()
    permit = Authorization(may_skip_metrics=True) if waived else None
    site.set(verification=(check(**DOWN), check("Ignored", "earlier")), authorization=permit)
    await site.step(after=2 * MINUTE)
    assert [each.state for each in site.state.verification] == ["Ignored" if waived else "Running", "Ignored"]
    assert await site.owes_metrics() is bool(waived)


@pytest.mark.parametrize(("spec", "phase"), [(ROLLBACK, Phase.SUPERSEDED), ({}, Phase.VERIFYING)])
async def test_a_rollback_ends_the_measuring_but_a_deployment_waits(site, spec, phase):
    site.peer("next", None, spec, phase=Phase.WAITING, gates=BUSY)
    await site.step()
    assert (site.state.phase, site.state.execution.remediation, await site.versions()) == (phase, None, NEW)


async def test_only_the_leader_ends_it(site):
    site.peer("next", None, ROLLBACK, phase=Phase.WAITING, gates=BUSY)
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await site.step()


async def test_measurements_do_not_overwrite_a_newer_status(site):
    outdated = await site.seen()
    site.set()
    site.clock.advance(MINUTE)
    with pytest.raises(ConflictError):
        await metrics.keep_measuring(site.deps, outdated)


@pytest.mark.parametrize(
    ("freeze", "aborts"), [({}, True), ({"on_running": "Finish"}, False), ({"start": "2030-01-01T00:00:00"}, False)]
)
async def test_only_an_active_freeze_that_says_so_aborts_it(site, freeze, aborts):
    await site.freeze_all(**freeze)
    assert (await metrics.keep_measuring(site.deps, await site.seen()) is None) is aborts
    run = await site.run()
    result = metrics.measured_result(run, run.gate_input)
    assert (result.aborted and "aborted by" in result.message) if aborts else result == Pause(NOW + SECOND)


async def test_an_abort_ends_the_measuring(site):
    site.abort()
    assert await metrics.keep_measuring(site.deps, await site.seen()) is None
    run = await site.run()
    run.running.aborted.set()
    assert metrics.measured_result(run, run.gate_input) == Failure("aborted", aborted=True)


async def test_each_cluster_is_measured_by_itself(site):
    run = await site.run()
    run.promotion = site.set(waves=waves(eu="Deployed", us="Deploying"))
    run.namespace, run.status = "us/payments-integration", run.promotion.status
    assert await metrics.begin_measuring(run, run.gate_input) == NOW
    assert site.state.verification[0].analysis.cluster == "us"


async def test_a_rollback_is_not_measured():
    site = await site_with(spec=ROLLBACK)
    await site.edit("Environment", "integration", **RULES)
    await site.step()
    assert (site.state.phase, site.state.verification) == (Phase.SUCCEEDED, ())


async def test_a_check_that_was_skipped_earlier_stays_as_it_is_and_is_not_owed_again(site):
    await site.under_emergency()
    skipped = check("Ignored", "earlier")
    site.set(verification=(check(), skipped), authorization=Authorization(may_skip_metrics=True))
    await site.step(after=MINUTE)
    assert (site.state.verification[1], await site.owes_metrics()) == (skipped, False)
