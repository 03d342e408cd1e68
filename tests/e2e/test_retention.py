"""Retention with the rights and policies of the chart, and the way back to a release in the archive."""

import re
from datetime import timedelta

import pytest

from lockflight.devcluster.operator import install
from lockflight.devcluster.state import CommandFailedError
from lockflight.policy.audit.retention.finished import KEPT_PROMOTIONS
from lockflight.policy.audit.retention.needs import Need
from tests.e2e.clocked import MovableClock
from tests.e2e.conftest import Operator
from tests.e2e.operators import CHART_VALUES
from tests.e2e.stack import Stack, eventually
from tests.s3 import Bucket, log_in, served

pytestmark = pytest.mark.own_cluster


@pytest.fixture
def retained(operator: Operator, monkeypatch: pytest.MonkeyPatch):
    with served(Bucket("trail", "AKID", "s3cret")) as bucket:
        people = {"restorers": [{"kind": "User", "name": "petra"}]}
        retention = {"buildDays": 14, "releaseDays": 90}
        install(
            operator.cluster,
            {"archive": bucket.chart_values(operator.cluster), "retention": retention, "people": people},
        )
        log_in(monkeypatch, bucket.url, bucket.access, bucket.secret)
        assert operator.stop() == 0
        operator.start()
        yield bucket
        install(operator.cluster, CHART_VALUES)


def test_an_old_release_moves_to_the_archive_and_comes_back(clock: MovableClock, retained, stack: Stack) -> None:
    stack.install([{"name": "uat", "tier": "UAT", "spec": {"promotesFrom": []}}])
    reference, digest = stack.chart("1.0.0")
    chart = {"oci": reference, "version": "1.0.0", "digest": digest}
    releases = [f"{stack.name}-1.{minor}.0" for minor in range(KEPT_PROMOTIONS + 1)]
    for minor, name in enumerate(releases):
        version = f"1.{minor}.0"
        source = {"branch": "main", "tag": f"v{version}", "startedBy": "dana"}
        spec = {"application": stack.name, "version": version, "source": source}
        stack.create(
            "Release", name, spec | {"components": [{"name": "app", "chart": chart, "values": {"message": version}}]}
        )
        stack.wait_for_phase(stack.promote(name, "uat"), "AwaitingSignOff")
    eventually(lambda: stack.status("lfrel", releases[-2]).get("neededBecause") == Need.WAY_BACK, "the way back")
    with pytest.raises(CommandFailedError, match="still needed, because a rollback in UAT or Production would return"):
        stack.kubectl("delete", "lfrel", releases[-2])

    clock.move_to(clock.now() + timedelta(days=91))

    def is_pruned() -> bool:
        # A release that is labeled during a round stays until the next one.
        clock.move_to(clock.now() + timedelta(minutes=5))
        return len(stack.objects("lfrel")) == len(stack.objects("lfpromo")) == KEPT_PROMOTIONS

    eventually(is_pruned, "retention")

    restored = stack.lockflight("release", "restore", releases[0], person="jo")
    assert (restored.returncode, f"--env uat --to {releases[0]}" in restored.stderr) == (0, True), restored.stderr
    rollback = stack.lockflight("rollback", stack.name, "--env", "uat", "--to", releases[0], "--yes", person="jo")
    assert rollback.returncode == 0, rollback.stderr
    stack.wait_for_phase(f"{releases[0]}-uat-rollback", "Succeeded")
    assert "message: 1.0.0" in stack.helm("get", "values", f"{stack.name}-app", "-n", f"{stack.name}-uat")
    only_a_restorer_accepts_that_a_record_is_lost(clock, retained, stack)


def only_a_restorer_accepts_that_a_record_is_lost(clock: MovableClock, bucket: Bucket, stack: Stack) -> None:
    def is_reported() -> bool:
        clock.move_to(clock.now() + timedelta(minutes=20))
        return "the archive lacks" in str(stack.status("lfenv", "uat")["conditions"])

    del bucket.objects[min(name for name in bucket.objects if f"records/{stack.name}/" in name)]
    eventually(is_reported, "the gap")
    assert "LockflightAuditNotArchived" in stack.lockflight("doctor", person="admin").stdout
    listed = stack.lockflight("audit", "accept-loss", person="petra")
    command = "audit", "accept-loss", re.search(r"accept-loss (\w{16})", listed.stderr)[1], "--reason", "INC-9"
    assert "only through a wildcard" in stack.lockflight(*command, person="admin").stderr
    accepted = stack.lockflight(*command, person="petra")
    assert accepted.returncode == 0, accepted.stderr
    eventually(lambda: not is_reported(), "the end of the alarm")
    assert "which petra accepted" in stack.lockflight("report", "environment", "uat", person="admin").stdout


def test_a_removed_stack_leaves_its_change_and_its_debt(clock: MovableClock, retained, stack: Stack) -> None:
    stack.install([{"name": "uat", "tier": "UAT", "spec": {"promotesFrom": []}}])
    change = f"unauthorized-uat-{stack.name}"
    eventually(lambda: stack.status("lfenv", "uat").get("conditions"), "the environment")
    assert stack.lockflight("guard", "open", f"{stack.name}-uat", "--reason", "INC-7", person="admin").returncode == 0
    eventually(lambda: any(each.get("status", {}).get("debts") for each in stack.objects("lfchg")), "the debt")
    stack.kubectl("delete", "namespace", stack.name)

    report = stack.lockflight("report", "change", change, person="admin")
    assert ("INC-7" in report.stdout, "no longer in" in report.stdout) == (True, True), report.stderr
    assert "does not confirm" not in report.stdout
    period = "--from", f"{clock.now() - timedelta(days=1):%F}", "--to", f"{clock.now() + timedelta(days=1):%F}"
    overview = "audit", "overview", "--tier", "UAT", *period
    eventually(
        lambda: f"{change} | not reviewed" in stack.lockflight(*overview, person="admin").stdout, "the exception"
    )
