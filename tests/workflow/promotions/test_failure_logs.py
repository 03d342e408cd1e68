"""The log that explains a failure outlives the rollback, and customers' data reaches only those who may read logs."""

import base64

import pytest

from lockflight.api.promotion import Promotion
from lockflight.insight.promotions.view import logs
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.access.rbac import access_level
from lockflight.policy.targets.health.failure_logs import first_failing_container
from lockflight.policy.targets.health.pod_problems import PodProblem
from lockflight.ports.errors import RefusedError
from lockflight.ports.kubernetes import Live
from tests.workflow.world import INTEGRATION, FakeWorld

LOG = "x" * 70_000 + "\npassword s3cr3t-value, amqp://app:other@queue for customer 4711\nKeyError: <b>LEDGER</b>"
SECRET = Ref("v1", "Secret", "database")


def pod(name="payments-app-1-a", owner=("ReplicaSet", "payments-app-1"), **container):
    variable = {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "database", "key": "password"}}}
    return {
        "metadata": {"name": name, "ownerReferences": [{"kind": owner[0], "name": owner[1], "controller": True}]},
        "spec": {"containers": [{"name": "api", "env": [variable]}]},
        "status": {"phase": "Running", "containerStatuses": [{"name": "api", "ready": False, **container}]},
    }


def crash(at="2027-01-01T00:00:00Z", state=None):
    ended = {"terminated": {"exitCode": 1, "finishedAt": at}}
    return {"state": state or {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended}


def crashes_until_the_rollback(fake: FakeWorld, log=LOG) -> None:
    live = fake.cluster.live

    async def with_pods(namespace, refs, *, pods):
        found = await live(namespace, refs, pods=pods)
        if [each.revision.status for each in fake.helm.history(namespace, "payments-app")[-1:]] != ["failed"]:
            return found
        secret = {SECRET: {"data": {"password": base64.b64encode(b"s3cr3t-value").decode()}}}
        return Live(secret if SECRET in refs else {}, (pod(**crash()),) if pods else ())

    async def container_log(*_, previous):
        if isinstance(log, Exception):
            raise log
        return log

    fake.cluster.live, fake.cluster.container_log = with_pods, container_log
    fake.helm.fail("payments-app")


async def failed_in_integration(fake: FakeWorld, log=LOG) -> dict:
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    crashes_until_the_rollback(fake, log)
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    return await fake.status("Promotion", promotion)


def elsewhere(fake: FakeWorld) -> str:
    return str([fake.records(), fake.events.events])


async def test_the_masked_end_of_the_log_is_in_the_status_and_nowhere_else(fake: FakeWorld) -> None:
    log = (await failed_in_integration(fake))["failureLog"]
    assert log["text"] == "…\npassword …, amqp://app:***@queue for customer 4711\nKeyError: <b>LEDGER</b>"
    assert (log["pod"], log["container"], "customer 4711" in elsewhere(fake)) == ("payments-app-1-a", "api", False)


async def test_a_log_that_cannot_be_read_does_not_hold_up_the_rollback(fake: FakeWorld) -> None:
    assert "failureLog" not in await failed_in_integration(fake, RefusedError("no right to pods/log"))


async def test_in_production_the_log_is_only_in_the_target(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    crashes_until_the_rollback(fake)
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    status = await fake.status("Promotion", promotion)
    ((ref, patch),) = fake.cluster.patches
    stored = base64.b64decode(patch["data"]["payments"]).decode()
    assert (ref.name, "customer 4711" in stored, "s3cr3t" in stored) == ("lockflight-failure-logs", True, False)
    assert "customer 4711" not in str(status) + elsewhere(fake)
    ((_, lines),) = logs(fake.process.deps.store.get(Promotion, fake.stack, promotion))
    assert lines[-1].startswith("kubectl -n payments-production get secret lockflight-failure-logs")


@pytest.mark.parametrize(
    ("names", "verbs", "level"),
    [
        (["lockflight-failure-logs"], ["get"], "View"),
        (["lockflight-failure-logs", "db"], ["get"], "Edit"),
        ([], ["get"], "Edit"),
    ],
)
def test_only_reading_that_secret_is_level_view(names, verbs, level) -> None:
    rule = {"apiGroups": [""], "resources": ["secrets"], "resourceNames": names, "verbs": verbs}
    assert access_level([rule]) == level


def test_the_earliest_failure_wins_and_a_restarted_container_is_asked_for_its_previous_run() -> None:
    pods = [pod("later", **crash("2027-01-01T00:00:09Z")), pod("first", **crash(state={"running": {}}))]
    found = first_failing_container([PodProblem(name, "crash", "") for name in ("later", "first")], pods, ())
    assert (found.pod_name, found.has_restarted) == ("first", True)
    assert first_failing_container([], pods, ()) is None


def test_a_hook_that_hangs_explains_its_timeout() -> None:
    hanging = pod("migrate-x", ("Job", "migrate"), state={"running": {}}, ready=True)
    assert first_failing_container([], [hanging], [Ref("batch/v1", "Job", "migrate")]).pod_name == "migrate-x"
    assert first_failing_container([], [hanging], [Ref("batch/v1", "Job", "other")]) is None


@pytest.mark.parametrize(
    ("initial", "containers", "default"),
    [
        ([{"name": "a-proxy", "restartPolicy": "Always"}], ["migrate"], None),
        ([{"name": "a-proxy", "restartPolicy": "Always"}, {"name": "migrate"}], [], None),
        ([], ["migrate", "a-proxy"], None),
        ([], ["a-proxy", "migrate"], "migrate"),
    ],
)
def test_the_log_of_a_hanging_migration_comes_before_that_of_its_sidecar(initial, containers, default) -> None:
    hanging = pod("migrate-x", ("Job", "migrate"))
    hanging["metadata"]["annotations"] = {"kubectl.kubernetes.io/default-container": default} if default else {}
    hanging["spec"] = {"initContainers": initial, "containers": [{"name": name} for name in containers]}
    hanging["status"] = {
        "initContainerStatuses": [{"name": each["name"], "state": {"running": {}}} for each in initial],
        "containerStatuses": [{"name": name, "state": {"running": {}}} for name in sorted(containers)],
    }
    assert first_failing_container([], [hanging], [Ref("batch/v1", "Job", "migrate")]).name == "migrate"
