"""Archiving records of a real API server to a folder."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from lockflight.adapters.api_client import MERGE_PATCH, KubeClient, path_of
from lockflight.adapters.archive import FolderArchive
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kube import KubeCluster
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.archive import RESTORE_PREFIX, read_record, restore_order, stack_folder, start_of
from lockflight.policy.audit.chain import AuditEntry, head_of
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.store import LiveStore
from tests.fakes import FakeClock
from tests.real import install_crds, new_namespace
from tests.trails import verify_records
from tests.unit.workflow.deps import make_deps

STACK = "payments"
OLD = datetime.now(UTC) - timedelta(days=100)


def entry(number: int) -> AuditEntry:
    subject = AuditSubject(kind="Promotion", namespace=STACK, name=f"p{number}", uid=f"uid-{number}")
    return AuditEntry(AuditAction.FINISHED, subject, facts={"number": number})


@pytest.fixture
async def client(cluster: ClusterLike) -> AsyncIterator[KubeClient]:
    install_crds(cluster)
    made = await KubeClient.connect(str(cluster.kubeconfig()))
    yield made
    await made.close()


def archiver(client: KubeClient, root: str, archive: FolderArchive) -> Archiver:
    """The audit trail of a new operator process."""
    clock = SystemClock()
    cluster = KubeCluster(client, clock)
    trail = AuditTrail(cluster, clock, root, archive, persons=BUILT_IN)
    deps = make_deps(clock=clock, cluster=cluster, audit=trail, store=LiveStore(), options=Options(root_namespace=root))
    return Archiver(deps, trail, archive)


async def there(client: KubeClient, root: str) -> list[AuditRecord]:
    found = await KubeCluster(client, SystemClock()).list("AuditRecord", root)
    records = [record for record in found if isinstance(record, AuditRecord)]
    return sorted(records, key=lambda record: record.spec.sequence)


async def test_old_records_are_archived_and_a_lost_chain_continues(
    cluster: ClusterLike, client: KubeClient, tmp_path: Path
) -> None:
    root, archive = new_namespace(cluster), FolderArchive(tmp_path)
    long_ago = AuditTrail(KubeCluster(client, SystemClock()), FakeClock(OLD), root, archive, persons=BUILT_IN)
    for number in range(4):
        await long_ago.seal(STACK, entry(number))

    first = archiver(client, root, archive)
    await first.trail.seal(STACK, entry(4))
    await first.round()
    await first.round()
    left = await there(client, root)
    assert [record.spec.sequence for record in left] == [5, 6]
    assert verify_records(STACK, left, after=start_of(STACK, left)) == ()

    kept = [read_record(name, await archive.get(name) or b"") for name in await archive.names(stack_folder(STACK))]
    assert [record.spec.sequence for record in kept] == [1, 2, 3, 4, 5, 6]
    assert verify_records(STACK, kept) == (), "also after the way through the API server and back"

    lost = new_namespace(cluster)
    second = archiver(client, lost, archive)
    with pytest.raises(UnreachableError, match="lockflight audit restore payments"):
        await second.trail.seal(STACK, entry(5))
    text = restore_order("rita", head_of(kept[-1].spec))
    path = path_of("api", "v1", "namespaces", lost)
    annotations = {"metadata": {"annotations": {RESTORE_PREFIX + STACK: text}}}
    await client.write("PATCH", path, annotations, content_type=MERGE_PATCH)
    await second.round()
    await second.trail.seal(STACK, entry(5))
    found = await there(client, lost)
    assert [(r.spec.sequence, r.spec.action.value, r.spec.by) for r in found] == [
        (7, "Imported", "rita"),
        (8, "Finished", None),
    ]
    assert verify_records(STACK, [*kept, *found]) == ()


async def test_a_record_with_another_uid_is_not_deleted(cluster: ClusterLike, client: KubeClient) -> None:
    root, real = new_namespace(cluster), KubeCluster(client, SystemClock())
    await AuditTrail(real, SystemClock(), root, persons=BUILT_IN).seal(STACK, entry(1))
    (record,) = await there(client, root)
    with pytest.raises(ConflictError):
        await real.remove("AuditRecord", root, record.metadata.name, "00000000-0000-4000-8000-000000000000")
    await real.remove("AuditRecord", root, record.metadata.name, record.metadata.uid)
    await real.remove("AuditRecord", root, record.metadata.name, record.metadata.uid)
    assert await there(client, root) == []
