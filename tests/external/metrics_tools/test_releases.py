"""Releases of the sample application, judged by a real Prometheus and a real VictoriaMetrics."""

from datetime import datetime, timedelta
from itertools import pairwise

from lockflight.devcluster.metrics import PROMETHEUS, start_metrics
from tests.waiting import eventually

ERROR_RATE = {
    "server": "dev",
    "query": 'sum(rate(http_requests_total{namespace="{namespace}",code=~"5.."}[8s]))'
    ' / sum(rate(http_requests_total{namespace=~"{namespace}"}[8s]))',
    "threshold": {"max": 0.01},
    "interval": "1s",
}
CONTROLLED = {"changeControl": {"normal": {"approvals": [{"role": "cab"}]}}}


def install(stack, tier="Integration", **rule):
    checks = [{"name": "errors", "metrics": ERROR_RATE | {"count": 4} | rule}]
    spec = {"promotesFrom": [], "autoPromote": False, "exit": {"verification": checks}}
    stack.install([{"name": tier.lower(), "tier": tier, "spec": spec | (CONTROLLED if tier == "Production" else {})}])


def deploy(stack, version, environment="integration", strategy="HelmRollback", **values):
    release = stack.release(version, values=values)
    if environment == "production":
        stack.approve(stack.change(f"chg-{version}", release, rollbackPlan={"strategy": strategy}), "alice")
    return stack.promote(release, environment)


def analysis(stack, promotion):
    checks = stack.status("lfpromo", promotion).get("verification") or [{}]
    return checks[0].get("analysis", {})


def records(stack, action):
    found = stack.objects("auditrecords", namespace="lockflight-system")
    return [each["spec"] for each in found if (each["spec"]["stack"], each["spec"]["action"]) == (stack.name, action)]


def running(stack, environment):
    return list(stack.deployed(f"{stack.name}-{environment}").values())


def test_a_good_release_passes_and_a_bad_one_is_rolled_back(stack):
    install(stack, threshold={"max": 0.5, "relative": {"maxIncreasePercent": 50, "tolerance": 0.01, "window": "5s"}})
    stack.wait_for_phase(deploy(stack, "1.0.0"), "Succeeded")
    bad = deploy(stack, "1.1.0", errorPercent=30)
    stack.wait_for_phase(bad, "RolledBack")

    assert running(stack, "integration") == ["app-1.0.0"]
    assert "is not at most 0.01 (0 before the deployment)" in analysis(stack, bad)["message"]
    (recorded,) = eventually(lambda: [r for r in records(stack, "Finished") if r["subject"]["name"] == bad])[0][
        "facts"
    ]["analyses"]
    assert f'namespace="{stack.name}-integration"' in recorded["query"]
    assert float(recorded["measurements"][-1]["value"]) > 0.01
    verified = stack.lockflight("audit", "verify", person="admin")
    assert verified.returncode == 0, verified.stdout + verified.stderr


def test_with_default_settings_victoriametrics_judges_neither_release_by_the_one_before(stack):
    install(stack, server="victoria", count=1, interval="3s")
    stack.wait_for_phase(deploy(stack, "1.0.0"), "Succeeded")
    bad = deploy(stack, "1.1.0", errorPercent=30)
    stack.wait_for_phase(bad, "RolledBack")
    fix = deploy(stack, "1.2.0")
    stack.wait_for_phase(fix, "Succeeded")

    (first,) = analysis(stack, bad)["measurements"]
    assert 0.25 < float(first["value"]) < 0.35
    assert (analysis(stack, fix)["measurements"][0]["value"], analysis(stack, fix)["delay"]) == ("0", "30s")
    install(stack, server="victoria", query="summ(up)")
    assert "summ" in stack.wait_for_condition("lfenv", "integration", "MetricsValid", "QueryInvalid")


def test_prometheus_own_words_about_an_invalid_query_are_on_the_environment(stack):
    install(stack, query='rate(http_requests_total{namespace="{namespace}"})')
    message = stack.wait_for_condition("lfenv", "integration", "MetricsValid", "QueryInvalid")
    assert "exit.verification[errors].metrics: metrics server dev refuses the query" in message
    assert "expected type range vector" in message
    stack.wait_for_gate(deploy(stack, "1.0.0"), "Rules", "QueryInvalid")


def test_an_outage_holds_the_promotion_and_does_not_roll_back_production(stack):
    install(stack, "Production", outageTimeout="10m", count=15)
    first = deploy(stack, "1.0.0", "production", "Uninstall")
    eventually(lambda: analysis(stack, first).get("healthy"), "a measurement")
    try:
        stack.cluster.stop_companion(PROMETHEUS)
        stack.wait_for_condition(
            "lfpromo", first, "Succeeded", "MetricsUnavailable", words="metrics server dev cannot be reached"
        )
        start_metrics(stack.cluster)
        stack.wait_for_phase(first, "Succeeded")

        install(stack, "Production", outageTimeout="3s")
        stack.cluster.stop_companion(PROMETHEUS)
        second = deploy(stack, "1.1.0", "production")
        assert "verifiedAt" not in stack.wait_for_phase(second, "Failed")
    finally:
        start_metrics(stack.cluster)
    assert "metrics server dev" in stack.condition("lfpromo", second, "Succeeded")["message"]
    assert running(stack, "production") == ["app-1.1.0"]


def test_the_analysis_continues_without_a_gap_after_the_operator_is_killed(stack, operator):
    install(stack, count=20)
    promotion = deploy(stack, "1.0.0")
    eventually(lambda: analysis(stack, promotion).get("healthy"), "a measurement")
    operator.kill()
    before = analysis(stack, promotion)
    operator.start()
    stack.wait_for_phase(promotion, "Succeeded")

    measurements = analysis(stack, promotion)["measurements"]
    assert before["state"] == "Running"
    assert measurements[0] == before["measurements"][0]
    times = [datetime.fromisoformat(each["at"]) for each in measurements]
    assert {later - earlier for earlier, later in pairwise(times)} == {timedelta(seconds=1)}
    assert len(stack.revisions(f"{stack.name}-integration", f"{stack.name}-app")) == 1


def test_a_release_that_is_unhealthy_in_its_soak_does_not_enter_and_one_in_its_watch_period_is_backed_out(stack):
    check = ERROR_RATE | {"name": "errors", "initialDelay": "8s"}
    rules = {"soak": "4s", "soakMetrics": [check], "watch": {"duration": "10m", "metrics": [check]}}
    stack.install(
        [
            {"name": "integration", "tier": "Integration", "spec": {"autoPromote": False}},
            {"name": "production", "tier": "Production", "spec": CONTROLLED | rules},
        ]
    )

    def through_integration(version, strategy="HelmRollback", **spec):
        release = stack.release(version, **spec)
        stack.wait_for_phase(stack.promote(release, "integration"), "Succeeded")
        stack.approve(stack.change(f"chg-{version}", release, rollbackPlan={"strategy": strategy}), "alice")
        return stack.promote(release, "production")

    good = through_integration("1.0.0", "Uninstall")
    stack.wait_for_phase(good, "Succeeded")
    stack.wait_for_gate(through_integration("1.1.0", values={"errorPercent": 30}), "Soak", "UnhealthyUpstream")

    bad = through_integration("1.2.0", environments={"production": {"values": {"errorPercent": 30}}})
    rollback = eventually(lambda: stack.status("lfpromo", bad).get("watch", {}).get("rollback"), "a rollback")
    assert stack.wait_for_phase(rollback, "Succeeded")["change"] == "chg-1.2.0"
    assert running(stack, "production") == ["app-1.0.0"]
    assert stack.status("lfpromo", good)["watch"]["state"] == "Canceled"
    stack.wait_for_condition("lfchg", "chg-1.2.0", "Approved", "Implemented", words="backed out after a failed watch")
    assert ("Watch", "Failed") in [
        (each["facts"]["period"], each["facts"]["state"]) for each in records(stack, "Measured")
    ]
    verified = stack.lockflight("audit", "verify", person="admin")
    assert verified.returncode == 0, verified.stdout + verified.stderr
