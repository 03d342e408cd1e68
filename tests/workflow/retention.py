"""Gives a world an archive, and runs its retention."""

from datetime import timedelta
from pathlib import Path

from lockflight.policy.audit.retention.plan import Periods
from lockflight.ports.audit import DocumentArchive
from lockflight.workflow.audit.archive import Archiver, Retention
from lockflight.workflow.audit.retention.copying import ChangeCopier
from lockflight.workflow.audit.retention.pruning import ReleasePruner
from tests.fakes import FakeArchive
from tests.workflow.world import FakeWorld

DOCUMENTED = Periods.in_days(builds=14, releases=90, finished=90)
SHORTEST = Periods.in_days(builds=1, releases=1, finished=1)


def with_archive(world: FakeWorld) -> FakeArchive:
    """The world's archive, which it gets now if it has none. It lasts through restarts."""
    world.archive = world.archive or FakeArchive()
    world.process.deps.documents = DocumentArchive(world.archive, Retention().archive)
    return world.archive


async def prune(world: FakeWorld, periods: Periods = DOCUMENTED) -> None:
    """Let retention catch up, and the operator work."""
    with_archive(world)
    await world.settle()
    deps = world.process.deps
    copier = ChangeCopier(deps, deps.documents)
    while await copier.round():
        pass
    archiver = Archiver(deps, deps.audit, world.archive)
    while await ReleasePruner(deps, deps.documents, periods, archiver=archiver).round():
        await world.settle()
    await world.settle()


async def archive_records(world: FakeWorld, older_than: timedelta = timedelta(days=90)) -> None:
    """Move all audit records of that age to the archive."""
    deps = world.process.deps
    archiver = Archiver(deps, deps.audit, with_archive(world), Retention(cluster=older_than), at_once=1_000_000)
    before = None
    while before != (before := {key for key in world.cluster._objects if key[0] == "AuditRecord"}):
        await archiver.round()


def as_folder(world: FakeWorld, folder: Path) -> Path:
    """A copy of the archive, as commands take it."""
    for name, content in with_archive(world).contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    return folder
