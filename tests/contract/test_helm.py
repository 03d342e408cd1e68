"""The port Helm."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Awaitable
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import pytest

from lockflight.adapters.helm import HelmCli
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.history.running_revisions import is_complete, running_revisions
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.model import HelmStatus, Revision, deployer_user, helm_labels
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import GoneError
from lockflight.ports.helm import Helm, HelmJob, HelmOutcome, HelmResult, RenderError
from tests.approving import approved, upgrade
from tests.fakes import FakeHelm
from tests.real import helm_binary, helm_engine, make_helm, new_namespace
from tests.waiting import MAX_WAIT, eventually

RELEASE = "shop-app"
TIMEOUT = timedelta(seconds=MAX_WAIT)
SHORT = timedelta(seconds=2)
FIRST = helm_labels(
    release_digest="sha256:" + "1" * 64, plan_digest="sha256:" + "2" * 64, promotion_uid="uid-1", version="1.0.0"
)
SECOND = helm_labels(
    release_digest="sha256:" + "3" * 64, plan_digest="sha256:" + "4" * 64, promotion_uid="uid-2", version="1.1.0+1"
)


class World(Protocol):
    """Preparations for a test."""

    port: Helm
    job: HelmJob
    """Install the sample, which is ready immediately."""

    def slow(self) -> HelmJob:
        """Let the next upgrade never become ready."""

    def failing(self) -> HelmJob:
        """Let the next upgrade fail while it is applied."""

    def failing_hook(self) -> HelmJob:
        """Let the next upgrade fail in a hook, before anything is applied."""

    def refuse_next_change(self) -> None:
        """Let the API server refuse the next upgrade or rollback that changes the greeting."""

    def failing_rollback(self) -> None:
        """Let the next rollback to the revision of ``failing`` never become ready."""

    def refuse_deletion(self) -> None:
        """Let the API server refuse to delete the objects."""

    def block_deletion(self) -> None:
        """Let an object stay after it was deleted."""

    async def stopped_removal(self, *, as_released: bool = False) -> None:
        """Uninstall a revision that has the value ``failRemoval``, as this version does or as released ones did."""

    def failing_test(self) -> HelmJob:
        """Let the chart's tests fail."""

    def not_rendering(self) -> HelmJob:
        """Values that violate the chart's schema."""

    async def killed(self) -> None:
        """Leave an upgrade whose process was killed."""

    async def by_helm_3(self) -> None:
        """Install the release as Helm 3 does."""

    async def by_hand(self) -> None:
        """Upgrade the release by hand with the helm program."""


class Fake:
    """Preparations with the fake."""

    def __init__(self) -> None:
        self._helm = FakeHelm()
        self.port: Helm = self._helm
        chart = PulledChart("sha256:" + "c" * 64, Path("sample.tgz"), "sha256:" + "c" * 64)
        self.job = HelmJob("shop-test", RELEASE, chart, {}, TIMEOUT, FIRST)

    def slow(self) -> HelmJob:
        self._helm.hang(RELEASE)
        return self.job

    def failing(self) -> HelmJob:
        self._helm.fail(RELEASE, "not ready", at="wait")
        return self.job

    def failing_hook(self) -> HelmJob:
        self._helm.fail(RELEASE, "UPGRADE FAILED: pre-upgrade hooks failed", at="hook")
        return self.job

    def refuse_next_change(self) -> None:
        self._helm.fail(RELEASE, "field is immutable")

    def failing_rollback(self) -> None:
        self.failing()

    def refuse_deletion(self) -> None:
        self._helm.fail(RELEASE, "forbidden")

    def block_deletion(self) -> None:
        self._helm.fail(RELEASE, "still exists", at="wait")

    async def stopped_removal(self, *, as_released: bool = False) -> None:
        self._helm.fail(RELEASE, "pre-delete hooks failed", at="hook")
        assert (await self.port.uninstall(self.job.namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.FAILED
        if as_released:
            self._helm.stop_removal_as_released(self.job.namespace, RELEASE)

    def failing_test(self) -> HelmJob:
        self._helm.fail_test(RELEASE, "shop-app-test failed")
        return self.job

    def not_rendering(self) -> HelmJob:
        self._helm.render_error = "/replicaCount: got string, want integer"
        return self.job

    async def killed(self) -> None:
        number = len(self._helm.history(self.job.namespace, RELEASE)) + 1
        self._helm.put(self.job.namespace, Revision(RELEASE, number, HelmStatus.PENDING_UPGRADE))

    async def by_helm_3(self) -> None:
        self._helm.put(self.job.namespace, Revision(RELEASE, 1, HelmStatus.DEPLOYED))

    async def by_hand(self) -> None:
        self._helm.upgrade_by_hand(self.job.namespace, RELEASE)


class Real:
    """Preparations with the real adapter."""

    def __init__(self, cluster: ClusterLike, chart: PulledChart, helm: Helm) -> None:
        self._cluster = cluster
        self.port = helm
        self.job = HelmJob(new_namespace(cluster), RELEASE, chart, {}, TIMEOUT, FIRST, "Lockflight: a test")

    def slow(self) -> HelmJob:
        return replace(self.job, values={"unschedulable": True})

    def failing(self) -> HelmJob:
        return replace(self.job, values={"unschedulable": True}, timeout=SHORT)

    def failing_hook(self) -> HelmJob:
        return replace(self.job, values={"failHook": True})

    def refuse_next_change(self) -> None:
        self._patch_config_map({"immutable": True})

    def failing_rollback(self) -> None:
        """The revision has the values for that."""

    def refuse_deletion(self) -> None:
        user, kubectl = deployer_user(self.job.namespace), partial(self._cluster.kubectl, "-n", self.job.namespace)
        kubectl("create", "role", "storage", "--verb=*", "--resource=secrets")
        kubectl("create", "rolebinding", "storage", "--role=storage", f"--user={user}")
        kubectl("create", "rolebinding", "view", "--clusterrole=view", f"--user={user}")
        kubectl("delete", "rolebinding", "deployer")
        rights = partial(kubectl, "auth", "can-i", "--list", f"--as={user}")
        eventually(lambda: "deletecollection" not in rights(), "the deployer to lose its rights")

    def block_deletion(self) -> None:
        self._patch_config_map({"metadata": {"finalizers": ["example.com/stay"]}})

    async def stopped_removal(self, *, as_released: bool = False) -> None:
        namespace = self.job.namespace
        if not as_released:
            assert (await self.port.uninstall(namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.FAILED
            return
        with pytest.raises(subprocess.CalledProcessError):
            await self._run([helm_binary(self._cluster), "uninstall", RELEASE, "--namespace", namespace])
        await self.port.unlock(namespace, RELEASE, (await until_pending(self.port, namespace)).revision)

    def _patch_config_map(self, patch: dict[str, Any]) -> None:
        self._cluster.kubectl("-n", self.job.namespace, "patch", "configmap", RELEASE, "-p", json.dumps(patch))

    def failing_test(self) -> HelmJob:
        return replace(self.job, values={"failTest": True})

    def not_rendering(self) -> HelmJob:
        return replace(self.job, values={"replicaCount": "many"})

    async def killed(self) -> None:
        argv = self._helm("--set", "unschedulable=true", "--wait")
        process = subprocess.Popen(argv, env=self._cluster.env_for("admin"), stdout=subprocess.DEVNULL)  # noqa: ASYNC220
        try:
            await until_pending(self.port, self.job.namespace)
        finally:
            os.kill(process.pid, signal.SIGKILL)
            process.wait()

    async def by_helm_3(self) -> None:
        # Helm 3 knows no server-side apply.
        await self._run(self._helm("--server-side=false", "--set", "farewell=bye"))

    async def by_hand(self) -> None:
        await self._run(self._helm("--set", "greeting=hi"))

    def _helm(self, *flags: str) -> list[str]:
        argv = [helm_binary(self._cluster), "upgrade", "--install", RELEASE, str(self.job.chart.path), *flags]
        return [*argv, "--namespace", self.job.namespace, "--kube-as-user", deployer_user(self.job.namespace)]

    async def _run(self, argv: list[str]) -> None:
        env = self._cluster.env_for("admin")
        await asyncio.to_thread(subprocess.run, argv, env=env, check=True, capture_output=True)


@pytest.fixture(
    params=[
        "fake",
        pytest.param("program", marks=pytest.mark.cluster),
        pytest.param("engine", marks=pytest.mark.cluster),
    ]
)
def kind(request: pytest.FixtureRequest) -> str:
    """The fake, or the engine or program that runs Helm's commands on a real cluster."""
    return str(request.param)


@pytest.fixture
async def helms() -> AsyncIterator[list[HelmCli]]:
    """Adapters whose engines end with the test."""
    made: list[HelmCli] = []
    yield made
    for helm in made:
        await helm.close()


@pytest.fixture
def world(kind: str, request: pytest.FixtureRequest, tmp_path: Path, helms: list[HelmCli]) -> World:
    if kind == "fake":
        return Fake()
    get: Any = request.getfixturevalue
    cluster = get("cluster")
    helms.append(make_helm(cluster, get("client"), tmp_path, engine=helm_engine(cluster) if kind == "engine" else ""))
    return Real(cluster, get("sample"), helms[0])


async def until_pending(helm: Helm, namespace: str) -> Revision:
    """The revision that is being created."""
    async with asyncio.timeout(MAX_WAIT):
        while True:
            for revision in await helm.revisions(namespace, "shop"):
                if revision.status.pending:
                    return revision
            await asyncio.sleep(0.02)


async def history(world: World) -> list[tuple[int, str]]:
    found = await world.port.revisions(world.job.namespace, "shop")
    return sorted((r.revision, r.status.value) for r in found)


async def what_runs(world: World) -> list[int]:
    return [each.revision for each in running_revisions(await world.port.revisions(world.job.namespace, "shop"))]


async def test_a_new_namespace_has_no_revisions(world: World) -> None:
    assert await world.port.revisions(world.job.namespace, "shop") == ()


async def test_an_upgrade_supersedes_the_previous_revision(world: World) -> None:
    assert (await upgrade(world.port, world.job)).outcome is HelmOutcome.SUCCEEDED
    result = await upgrade(world.port, replace(world.job, labels=SECOND))
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 2)
    found = {r.revision: r for r in await world.port.revisions(world.job.namespace, "shop")}
    assert found[1] == Revision(RELEASE, 1, HelmStatus.SUPERSEDED, "1" * 40, "2" * 40, "uid-1", "1.0.0")
    assert found[2] == Revision(RELEASE, 2, HelmStatus.DEPLOYED, "3" * 40, "4" * 40, "uid-2", "1.1.0_1")


async def test_images_are_replaced_in_everything_that_is_applied(world: World) -> None:
    tagged, pinned = "registry.example/app:1.0", "registry.example/app:1.0@sha256:" + "d" * 64
    job = replace(world.job, values={"image": tagged}, images={tagged: pinned})
    assert (await upgrade(world.port, job)).outcome is HelmOutcome.SUCCEEDED
    assert (await upgrade(world.port, job)).outcome is HelmOutcome.SUCCEEDED
    for revision in (1, 2):
        recorded = await world.port.recorded(job.namespace, RELEASE, revision)
        assert recorded is not None
        assert {image for obj in recorded.objects for image in images_of(obj)} == {pinned}


async def test_only_releases_of_the_application_are_listed(world: World) -> None:
    await upgrade(world.port, world.job)
    assert await world.port.revisions(world.job.namespace, "sho") == ()


async def test_a_rollback_restores_the_labels_of_its_target(world: World) -> None:
    await upgrade(world.port, world.job)
    await upgrade(world.port, replace(world.job, labels=SECOND))
    result = await world.port.rollback(world.job.namespace, RELEASE, 1, TIMEOUT)
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 3)
    newest = max(await world.port.revisions(world.job.namespace, "shop"), key=lambda r: r.revision)
    assert newest == Revision(RELEASE, 3, HelmStatus.DEPLOYED, "1" * 40, "2" * 40, "uid-1", "1.0.0")


async def test_the_deployed_revision_can_be_reapplied_without_hooks(world: World) -> None:
    await upgrade(world.port, world.job)
    result = await world.port.rollback(world.job.namespace, RELEASE, 1, TIMEOUT, hooks=False)
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 2)
    first, again = [await world.port.recorded(world.job.namespace, RELEASE, n) for n in (1, 2)]
    listed = await world.port.revisions(world.job.namespace, None)
    assert {each.stored for each in listed} >= {each.stored for each in (first, again) if each}
    assert first is not None
    assert again is not None
    assert again.objects == first.objects


async def test_a_rollback_to_a_missing_revision_fails(world: World) -> None:
    await upgrade(world.port, world.job)
    result = await world.port.rollback(world.job.namespace, RELEASE, 7, TIMEOUT)
    assert (result.outcome, result.revision) == (HelmOutcome.FAILED, 0)
    assert "release has no 7 version" in result.message


async def test_a_rollback_checks_the_digest_of_the_revision(world: World) -> None:
    await upgrade(world.port, world.job)
    recorded = await world.port.recorded(world.job.namespace, RELEASE, 1)
    assert recorded is not None
    await upgrade(world.port, replace(world.job, labels=SECOND))
    back = partial(world.port.rollback, world.job.namespace, RELEASE, 1, TIMEOUT)
    refused = await back(contents="sha256:" + "0" * 64)
    assert (refused.outcome, "is not what Lockflight deployed" in refused.message) == (HelmOutcome.FAILED, True)
    # Helm wrote the record again when the second revision took over.
    assert (await back(contents=recorded.contents)).outcome is HelmOutcome.SUCCEEDED


async def test_a_failed_upgrade_keeps_the_previous_revision_deployed(world: World) -> None:
    await upgrade(world.port, world.job)
    result = await upgrade(world.port, world.failing())
    assert (result.outcome, result.revision) == (HelmOutcome.FAILED, 2)
    assert "not ready" in result.message
    assert await history(world) == [(1, "deployed"), (2, "failed")]


async def test_a_failed_hook_keeps_the_previous_revision_deployed(world: World) -> None:
    await upgrade(world.port, world.job)
    result = await upgrade(world.port, world.failing_hook())
    assert (result.outcome, result.revision) == (HelmOutcome.FAILED, 2)
    assert "pre-upgrade hooks failed" in result.message
    assert await history(world) == [(1, "deployed"), (2, "failed")]


async def test_a_release_installed_with_helm_3_can_be_upgraded(world: World) -> None:
    await world.by_helm_3()
    result = await upgrade(world.port, world.job)
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 2)
    assert await history(world) == [(1, "superseded"), (2, "deployed")]


async def test_a_manual_revision_is_superseded(world: World) -> None:
    await upgrade(world.port, world.job)
    await world.by_hand()
    result = await upgrade(world.port, world.job)
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 3)
    assert await history(world) == [(1, "superseded"), (2, "superseded"), (3, "deployed")]


async def test_a_failed_first_install_can_be_repeated(world: World) -> None:
    assert (await upgrade(world.port, world.failing())).outcome is HelmOutcome.FAILED
    assert (await upgrade(world.port, world.job)).outcome is HelmOutcome.SUCCEEDED
    assert await history(world) == [(1, "superseded"), (2, "deployed")]


async def test_a_refused_rollback_supersedes_the_revision_that_goes_on_running(world: World) -> None:
    async def refused(action: Awaitable[HelmResult]) -> list[str]:
        world.refuse_next_change()
        assert (await action).outcome is HelmOutcome.FAILED
        assert await what_runs(world) == [2]
        return [status for _, status in await history(world)]

    back = partial(world.port.rollback, world.job.namespace, RELEASE, 1, TIMEOUT)
    await upgrade(world.port, world.job)
    await upgrade(world.port, replace(world.job, values={"greeting": "second"}, labels=SECOND))
    assert await refused(back()) == ["superseded", "superseded", "failed"]
    # It also supersedes a rollback or an upgrade that has failed.
    assert (await refused(back()))[2:] == ["superseded", "failed"]
    assert (await refused(upgrade(world.port, replace(world.job, values={"greeting": "fix"}))))[3:] == ["failed"] * 2
    assert (await refused(back()))[3:] == ["failed", "superseded", "failed"]

    assert (await world.port.rollback(world.job.namespace, RELEASE, 2, TIMEOUT)).outcome is HelmOutcome.SUCCEEDED
    assert ((await history(world))[5:], await what_runs(world)) == ([(6, "failed"), (7, "deployed")], [7])


async def test_a_rollback_that_does_not_become_ready_keeps_the_previous_revision_deployed(world: World) -> None:
    await upgrade(world.port, world.failing())
    await upgrade(world.port, world.job)
    world.failing_rollback()
    assert (await world.port.rollback(world.job.namespace, RELEASE, 1, SHORT)).outcome is HelmOutcome.FAILED
    assert await history(world) == [(1, "superseded"), (2, "deployed"), (3, "failed")]


async def test_a_refused_uninstall_does_not_bring_back_the_revision_before(world: World) -> None:
    await upgrade(world.port, world.job)
    await upgrade(world.port, replace(world.job, labels=SECOND))
    world.refuse_deletion()
    assert (await world.port.uninstall(world.job.namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.FAILED
    assert (await history(world), await what_runs(world)) == ([(1, "superseded"), (2, "failed")], [])


@pytest.mark.parametrize(
    ("as_released", "events", "status"), [(False, "pre-delete,pre-install", "deployed"), (True, "pre-delete", "failed")]
)
async def test_a_revision_whose_removal_ended_at_a_hook_runs_on_and_can_be_returned_to(
    world: World, *, as_released: bool, events: str, status: str
) -> None:
    namespace = world.job.namespace
    await upgrade(world.port, world.job)
    await upgrade(world.port, replace(world.job, values={"failRemoval": events}, labels=SECOND))
    recorded = await world.port.recorded(namespace, RELEASE, 2)
    assert recorded is not None
    await world.stopped_removal(as_released=as_released)
    await world.stopped_removal()
    assert (await history(world), await what_runs(world)) == ([(1, "superseded"), (2, status)], [2])

    await upgrade(world.port, world.failing_hook())
    assert await what_runs(world) == [2]
    back = await world.port.rollback(namespace, RELEASE, 2, TIMEOUT, contents=recorded.contents)
    assert back.outcome is HelmOutcome.SUCCEEDED
    assert {each.revision for each in await world.port.revisions(namespace, "shop") if is_complete(each)} == {1, 2, 4}


async def test_a_failed_installation_stays_failed_if_its_removal_ends_at_a_hook(world: World) -> None:
    job = world.failing_hook()
    await upgrade(world.port, replace(job, values={**job.values, "failRemoval": "pre-delete"}))
    await world.stopped_removal()
    assert (await history(world), await what_runs(world)) == ([(1, "failed")], [])


async def test_an_uninstall_whose_objects_stay_deletes_the_history(world: World) -> None:
    await upgrade(world.port, world.job)
    world.block_deletion()
    assert (await world.port.uninstall(world.job.namespace, RELEASE, SHORT)).outcome is HelmOutcome.FAILED
    assert await history(world) == []


@pytest.mark.parametrize("action", ["upgrade", "rollback"])
async def test_a_canceled_action_leaves_a_failed_revision(world: World, action: str) -> None:
    namespace = world.job.namespace
    await upgrade(world.port, world.job)
    running = asyncio.create_task(upgrade(world.port, world.slow()))
    await until_pending(world.port, namespace)
    world.port.cancel(namespace, RELEASE)
    assert (await running).outcome is HelmOutcome.CANCELED
    if action == "rollback":
        # Back to what never gets ready.
        world.slow()
        running = asyncio.create_task(world.port.rollback(namespace, RELEASE, 2, TIMEOUT))
        await until_pending(world.port, namespace)
        world.port.cancel(namespace, RELEASE)
        assert (await running).outcome is HelmOutcome.CANCELED
    assert (await history(world))[-1][1] == "failed"
    assert (await upgrade(world.port, world.job)).outcome is HelmOutcome.SUCCEEDED


async def test_canceling_without_a_running_action_has_no_effect(world: World) -> None:
    world.port.cancel(world.job.namespace, RELEASE)
    assert (await upgrade(world.port, world.job)).outcome is HelmOutcome.SUCCEEDED


async def test_a_pending_revision_blocks_helm_until_it_is_unlocked(world: World) -> None:
    await upgrade(world.port, world.job)
    await world.killed()
    assert (await history(world))[-1] == (2, "pending-upgrade")
    refused = await upgrade(world.port, world.job)
    assert refused.outcome is HelmOutcome.FAILED
    assert "is locked: its revision 2 is pending-upgrade" in refused.message
    await world.port.unlock(world.job.namespace, RELEASE, 2)
    assert await history(world) == [(1, "deployed"), (2, "failed")]
    result = await upgrade(world.port, world.job)
    assert (result.outcome, result.revision) == (HelmOutcome.SUCCEEDED, 3)


async def test_unlocking_a_deployed_revision_has_no_effect(world: World) -> None:
    await upgrade(world.port, world.job)
    await world.port.unlock(world.job.namespace, RELEASE, 1)
    assert await history(world) == [(1, "deployed")]
    with pytest.raises(GoneError):
        await world.port.unlock(world.job.namespace, RELEASE, 9)


async def test_uninstalling_deletes_the_history(world: World) -> None:
    await upgrade(world.port, world.job)
    assert (await world.port.uninstall(world.job.namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.SUCCEEDED
    assert await history(world) == []
    assert (await world.port.uninstall(world.job.namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.SUCCEEDED


async def test_passing_helm_tests_succeed(world: World) -> None:
    await upgrade(world.port, world.job)
    result = await world.port.test(world.job.namespace, RELEASE, TIMEOUT)
    assert (result.outcome, result.no_tests) == (HelmOutcome.SUCCEEDED, False)
    assert "All of its kind write these two lines." in result.log


async def test_failing_helm_tests_are_named(world: World) -> None:
    await upgrade(world.port, world.failing_test())
    result = await world.port.test(world.job.namespace, RELEASE, TIMEOUT)
    assert result.outcome is HelmOutcome.FAILED
    assert "shop-app-test" in result.message or "failed" in result.message


async def test_testing_a_missing_release_fails(world: World) -> None:
    result = await world.port.test(world.job.namespace, RELEASE, TIMEOUT)
    assert result.outcome is HelmOutcome.FAILED
    assert "not found" in result.message


async def test_rendering_is_deterministic_and_changes_nothing(world: World) -> None:
    first, second = await world.port.render(world.job), await world.port.render(world.job)
    assert first == second
    assert any(o["kind"] == "Deployment" for o in first.objects)
    assert await history(world) == []


async def test_values_that_violate_the_schema_are_named(world: World) -> None:
    with pytest.raises(RenderError, match=r"/replicaCount.*got string, want integer"):
        await world.port.render(world.not_rendering())


async def test_nothing_is_applied_if_a_chart_renders_something_else_than_approved(world: World) -> None:
    """With ``lookup`` or ``.Release.Revision``; here, the difference comes from other values."""
    planned = await approved(world.port, world.job)
    result = await world.port.upgrade(replace(planned, values={"image": "registry.example/other:1"}))
    assert result.outcome is HelmOutcome.FAILED
    assert "Deployment shop-app has image registry.example/other:1, which is not in the plan" in result.message
    assert result.revision == 0
    assert await history(world) == []


async def test_a_refused_upgrade_leaves_the_previous_revision_deployed(world: World) -> None:
    await upgrade(world.port, world.job)
    refused = await world.port.upgrade(replace(world.job, labels=SECOND))
    assert refused.outcome is HelmOutcome.FAILED
    assert "is not in the plan" in refused.message
    assert await history(world) == [(1, "deployed")]
