"""An outage of the archive stops no release, even if the last record of a rule or a failure is only there."""

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.policy.audit.chain import AuditEntry
from lockflight.ports.errors import UnreachableError
from tests.workflow.audit.test_archiving import Kept
from tests.workflow.promotions.test_metrics import MeasuredWorld
from tests.workflow.world import INTEGRATION, ROOT, FakeWorld


async def archived_long_ago(world):
    """Move the records so far to the archive, and start a new process while that does not answer."""
    kept = Kept(world)
    await kept.round()
    await world.advance(days=91)
    for stack in (ROOT, world.stack):
        subject = AuditSubject(kind="Promotion", namespace=stack, name="later", uid="later")
        await kept.trail.seal(stack, AuditEntry(AuditAction.FINISHED, subject))
    await kept.round()
    kept.restart()
    world.process.deps.checked.metrics_servers_recorded = False
    kept.archive.problem = UnreachableError("the archive is down")
    return kept


async def test_unchanged_metrics_servers_are_not_read_from_the_archive():
    world = MeasuredWorld()
    await world.environment("integration", INTEGRATION)
    await world.deploy("1.0.0")
    await archived_long_ago(world)
    assert [each for each in world.cluster.records() if each.spec.subject.kind == "MetricsServers"] == []

    assert await world.phase(await world.deploy("1.1.0")) == "Succeeded"


async def test_a_release_with_an_old_failure_goes_on_and_a_new_failure_is_recorded_afterwards():
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    release = await world.release("1.0.0")
    await world.settle()
    await world.attest(release, "load-test", "Failed")
    await world.settle()
    kept = await archived_long_ago(world)
    assert world.records(AuditAction.EVIDENCE_FAILED) == []

    await world.attest(release, "pen-test", "Failed")
    await world.promote(release, "integration")
    await world.settle()
    assert (await world.status("Release", release))["passed"] == "integration"

    kept.archive.problem = None
    await world.advance(minutes=5)
    (record,) = world.records(AuditAction.EVIDENCE_FAILED)
    assert [each["type"] for each in record.spec.facts["failures"]] == ["load-test", "pen-test"]
