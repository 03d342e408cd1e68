"""Other faults: incomplete watches, restarted programs, a full disk, clock changes, and other people."""

import asyncio
import os
import resource
import signal
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.state import CommandFailedError, Layout
from lockflight.devcluster.supervisor import load
from tests.documents import ROOT
from tests.e2e.clocked import FILE, MovableClock
from tests.on_demand.faults.conftest import Table
from tests.on_demand.faults.operator import CALM, DEFAULT_LEASE, Operator
from tests.on_demand.faults.proxy import Weather
from tests.on_demand.faults.test_every_request import problems_of
from tests.on_demand.faults.world import ClusterWorld
from tests.waiting import eventually, until
from tests.workflow.scenarios import upgrade
from tests.workflow.world import INTEGRATION

WEATHERS = {
    "watches end in the middle of an event": Weather(cut_after=3),
    "watches are too old after two events": Weather(gone_after=2),
    "every second event is missing": Weather(events=lambda number, line: [line] if number % 2 else []),
    "every event comes twice": Weather(events=lambda _, line: [line, line]),
    "reads that may be old are old": Weather(stale=True),
}


async def undisturbed(operator: Operator, folder: Path) -> dict[str, object]:
    """The final state of the upgrade without faults."""
    world = ClusterWorld(operator, folder / "undisturbed")
    await upgrade(world)
    state = await world.undisturbed_end()
    world.remove()
    return state


async def during_an_upgrade(
    operator: Operator, folder: Path, table: Table, fault: str, happens: Callable[[ClusterWorld], Awaitable[None]]
) -> None:
    """Run an upgrade with a fault, and compare the final state with that of an upgrade without faults."""
    wanted = await undisturbed(operator, folder)
    world = ClusterWorld(operator, folder)
    await upgrade(world)
    await happens(world)
    problems = problems_of(world, await world.ends(wanted), wanted)
    operator.proxy.weather = CALM
    table.add(fault, 1, len(problems))
    assert not problems, "\n".join(problems)
    world.remove()


@pytest.mark.parametrize("name", WEATHERS)
async def test_changes_missed_by_watches_and_reads_are_found(
    operator: Operator, folder: Path, table: Table, name: str
) -> None:
    wanted = await undisturbed(operator, folder)
    operator.proxy.weather = WEATHERS[name]
    # Watches that are open already are begun anew. What they miss is found when everything is compared.
    await asyncio.to_thread(operator.restart, LOCKFLIGHT_RESYNC_SECONDS="5")
    world = ClusterWorld(operator, folder)
    await upgrade(world)
    problems = problems_of(world, await world.ends(wanted), wanted)
    table.add(name, 1, len(problems))
    assert not problems, "\n".join(problems)
    world.remove()


@pytest.mark.parametrize("program", ["kube-apiserver", "etcd", "registry"])
async def test_a_program_of_the_cluster_restarts(operator: Operator, folder: Path, table: Table, program: str) -> None:
    async def restart(_: ClusterWorld) -> None:
        cluster = operator.cluster
        assert isinstance(cluster, Cluster)
        os.kill(load(Layout(cluster.state)).processes[program].pid, signal.SIGKILL)
        await asyncio.sleep(1)
        await asyncio.to_thread(Cluster.up, cluster.state)
        await asyncio.to_thread(eventually, lambda: _serves_stacks(cluster), "the kinds of Lockflight")
        if not operator.is_running:
            # It ends if the API server is away for too long. A kubelet starts it again.
            await asyncio.to_thread(operator.restart)

    await during_an_upgrade(operator, folder, table, f"{program} restarts", restart)


def _serves_stacks(cluster: Cluster) -> bool:
    """Whether the API server answers for Lockflight's kinds. After a restart, it is ready before that."""
    try:
        cluster.kubectl("get", "environments.lockflight.dev,auditrecords.lockflight.dev", "--all-namespaces")
    except CommandFailedError:
        return False
    return True


async def test_a_suspended_leader_wakes_up_after_another_took_over(
    operator: Operator, folder: Path, table: Table
) -> None:
    await asyncio.to_thread(operator.restart, **DEFAULT_LEASE)
    standby = Operator(operator.cluster, folder / "standby")

    async def suspend(_: ClusterWorld) -> None:
        await asyncio.to_thread(standby.start)
        operator.send(signal.SIGSTOP)
        await asyncio.to_thread(standby.wait_leading)
        operator.send(signal.SIGCONT)
        process = operator.process
        assert process is not None
        await until(lambda: not process.alive)

    try:
        await during_an_upgrade(operator, folder, table, "the leader is suspended and wakes up", suspend)
    finally:
        await asyncio.to_thread(standby.close)


async def test_the_operators_disk_is_full(operator: Operator, folder: Path, table: Table) -> None:
    def limit(size: int) -> None:
        for pid in operator.processes():
            resource.prlimit(pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

    world = ClusterWorld(operator, folder)
    await world.environment("integration", INTEGRATION)
    limit(0)
    try:
        promotion = await world.promote(await world.release("1.0.0"), "integration")
        await until(lambda: "cannot write" in world.summary())
    finally:
        limit(resource.RLIM_INFINITY)
    # It goes on by itself as soon as there is space.
    await world.reaches(promotion, "Succeeded")
    table.add("the disk is full", 1, 0)


async def test_the_operators_clock_jumps(operator: Operator, folder: Path, table: Table) -> None:
    wanted = await undisturbed(operator, folder)
    clock = MovableClock(folder / "ahead")
    command = ["python", "-m", "tests.e2e.clocked"]
    await asyncio.to_thread(operator.restart, command, **{FILE: str(clock.file), "PYTHONPATH": str(ROOT)})
    await asyncio.to_thread(operator.wait_leading)
    world = ClusterWorld(operator, folder)
    await upgrade(world)
    clock.move_to(datetime.now(UTC) + timedelta(hours=1))
    await asyncio.sleep(1)
    clock.reset()
    problems = problems_of(world, await world.ends(wanted), wanted)
    table.add("the clock jumps by an hour, and back", 1, len(problems))
    assert not problems, "\n".join(problems)


async def test_the_target_namespace_is_deleted(operator: Operator, folder: Path, table: Table) -> None:
    world = ClusterWorld(operator, folder)
    await world.environment("integration", INTEGRATION)
    promotion = await world.promote(
        await world.release("1.0.0", values={"app": {"unschedulable": True}}), "integration"
    )
    await _helm_works(world)
    operator.cluster.kubectl("delete", "namespace", world.target("integration"), "--wait=false")
    await world.reaches(promotion, "Failed")
    said = await world.succeeded_message(promotion)
    table.add("the target namespace is deleted", 1, int("was deleted during the deployment" not in said))
    assert f"the target namespace {world.target('integration')} was deleted during the deployment" in said


async def test_somebody_else_left_a_helm_lock(operator: Operator, folder: Path, table: Table) -> None:
    world = ClusterWorld(operator, folder)
    await world.environment("integration", INTEGRATION)
    first = await world.promote(await world.release("1.0.0"), "integration")
    await world.reaches(first, "Succeeded")
    with _upgrade_by_hand(world):
        second = await world.promote(await world.release("1.1.0"), "integration")
        await world.settle()
        assert await world.phase(second) == "Waiting", await world.succeeded_message(second)
    gates = (await world.status("Promotion", second))["gates"]
    lock = next(gate for gate in gates if gate["name"] == "Concurrency")
    assert lock["reason"] == "HelmLocked"
    # Helm was killed, so its lock stays until somebody runs the command in the message.
    *_, command = lock["message"].rpartition("if it was killed, run: ")
    await asyncio.to_thread(world.helm, *command.split()[1:])
    await world.reaches(second, "Succeeded")
    table.add("somebody else left a Helm lock", 1, 0)


async def _helm_works(world: ClusterWorld) -> None:
    await until(lambda: any(r.status.pending for r in world.revisions("integration")))


@contextmanager
def _upgrade_by_hand(world: ClusterWorld) -> Iterator[None]:
    """Run helm upgrade by hand, which waits for a pod that cannot be scheduled until it is killed."""
    cluster, name = world.operator.cluster, f"{world.stack}-app"
    chart = [f"oci://{cluster.registry}/charts/sample", "--plain-http", "--version", "1.0.0"]
    argv = ["helm", "upgrade", name, *chart, "-n", world.target("integration"), "--set", "unschedulable=true", "--wait"]
    with subprocess.Popen(argv, env=cluster.env_for("admin"), stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as helm:

        def locked() -> bool:
            assert helm.poll() is None, helm.stdout.read().decode() if helm.stdout else ""
            return any(r.status.pending for r in world.revisions("integration"))

        try:
            eventually(locked, "a Helm lock", 60)
            yield
        finally:
            helm.kill()
