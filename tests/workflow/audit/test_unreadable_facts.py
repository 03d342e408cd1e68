"""A record whose facts cannot be read counts as the worst that it may have said, only for what it may be about."""

from contextlib import suppress
from dataclasses import replace

import pytest
from pydantic import ValidationError

from lockflight.api.auditrecord import AuditAction
from lockflight.api.release_record import UNKNOWN
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.workflow.audit import trail
from tests.workflow.hubs import Hub
from tests.workflow.supply_chain import test_scans as scans
from tests.workflow.test_standard import stack
from tests.workflow.world import INTEGRATION, ROOT, FakeWorld

STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch"}}
DAMAGE = {
    "a further field": lambda spec: spec["facts"]["adverseEvent"].update(note="x"),
    "no facts": lambda spec: spec.update(facts={}),
}


async def damage(world: FakeWorld, action: AuditAction, edit, index: int = -1) -> str:
    """Edit the spec of a record while no operator runs. Returns its name."""
    name = world.records(action)[index].metadata.name
    raw = world.cluster.raw("AuditRecord", ROOT, name)
    edit(raw["spec"])
    with suppress(ValidationError):
        world.cluster.put(raw)
    await world.restart()
    return name


async def held_and_pruned(world: FakeWorld) -> str:
    await stack(world)
    release = await world.release("1.0.1")
    await world.change("held", release, "HelmRollback", hold={"reason": "Not yet"})
    await world.settle()
    await world.delete("ChangeRequest", "held")
    return release


async def as_standard_change(world: FakeWorld, release: str) -> str:
    await world.change(release, release, "HelmRollback", **STANDARD)
    promotion = await world.promote(release, "production", changeRequestRef={"name": release})
    await world.advance(minutes=1)
    return promotion


@pytest.mark.parametrize("how", DAMAGE)
async def test_an_unreadable_event_is_reported_and_leaves_only_its_release_to_people(fake, how):
    release, other = await held_and_pruned(fake), await fake.release("1.0.2")
    record = await damage(fake, AuditAction.ADVERSE_EVENT, DAMAGE[how])
    conditions = {each["type"]: each for each in (await fake.status("Environment", "production"))["conditions"]}
    assert f"audit record {record} cannot be read" in conditions["AuditTrailReadable"]["message"]
    refused = await as_standard_change(fake, release)
    assert record in await fake.succeeded_message(refused)
    assert "create a normal change" in await fake.succeeded_message(refused)

    await fake.edit("Promotion", refused, abort=True)
    await fake.change("normal", release, "HelmRollback")
    await fake.settle()
    assert record in str((await fake.status("ChangeRequest", "normal"))["history"])
    await fake.approve("normal")
    await fake.promote(release, "production", name="decided", changeRequestRef={"name": "normal"})
    await fake.advance(minutes=1)
    assert await fake.phase("decided") == "Succeeded"
    assert await fake.phase(await as_standard_change(fake, other)) == "Succeeded"


async def test_a_record_that_does_not_parse_at_all_concerns_the_releases_of_its_time(fake):
    release = await held_and_pruned(fake)
    await fake.freeze()
    await fake.settle()
    await fake.delete("FreezeWindow", "stop")
    record = await damage(fake, AuditAction.ADVERSE_EVENT, lambda spec: spec.update(action="Vetoed"))
    assert record in await fake.succeeded_message(await as_standard_change(fake, release))
    assert await fake.phase(await as_standard_change(fake, await fake.release("1.0.2"))) == "Succeeded"


async def test_what_cannot_be_read_outlasts_the_archive_and_one_bad_entry_drops_no_other(fake):
    await held_and_pruned(fake)
    await damage(fake, AuditAction.ADVERSE_EVENT, DAMAGE["a further field"])
    specs = [each.spec for each in fake.records()]
    summary = ReleaseRecords(specs).link(specs[-1].sequence)
    summary["promotions"].insert(0, "nonsense")
    linked = ReleaseRecords([specs[-1].with_fields(action=AuditAction.ARCHIVED, facts={"releases": summary})])
    assert [each.event.type for each in linked.adverse_events("payments").values()] == ["Unreadable"]
    assert [each.version for each in linked.promotions("payments", "production")] == [UNKNOWN, "1.0.0"]
    assert not linked.adverse_events("shop")


@pytest.mark.parametrize("is_pruned", [True, False])
async def test_no_rollback_crosses_a_deployment_of_which_only_an_unreadable_record_is_left(fake, is_pruned):
    await fake.environment("integration", INTEGRATION)
    for version in ("1.0.0", "1.1.0", "1.2.0", "1.3.0"):
        await fake.promote(await fake.release(version), "integration")
        await fake.advance(minutes=1)
    if is_pruned:
        await fake.delete("Promotion", "payments-1.1.0-integration")
        await fake.delete("Release", "payments-1.1.0")
    record = await damage(fake, AuditAction.APPLIED, lambda spec: spec["facts"].update(reversible="partly"), 1)
    for name, release in (("near", "payments-1.2.0"), ("far", "payments-1.0.0")):
        await fake.promote(release, "integration", name=name, action="Rollback")
        await fake.advance(minutes=1)
    assert (await fake.phase("near"), await fake.phase("far")) == ("Succeeded", "Waiting" if is_pruned else "Succeeded")
    assert (record in await fake.succeeded_message("far")) == is_pruned


async def test_content_whose_failures_cannot_be_read_does_not_become_ready_again(fake):
    release = await fake.release("1.0.0")
    await fake.settle()
    await fake.attest(release, "unit-tests", "Failed")
    await fake.settle()
    spec = (await fake.raw("Release", release))["spec"]
    await fake.delete("Release", release)
    record = await damage(fake, AuditAction.EVIDENCE_FAILED, lambda spec: spec["facts"].pop("failures"))
    await fake.create("Release", release, spec)
    await fake.settle()
    status = await fake.status("Release", release)
    assert "digest" not in status
    assert record in next(each["message"] for each in status["conditions"] if each["type"] == "Ready")
    other = await fake.release("1.0.1")
    await fake.settle()
    assert "digest" in await fake.status("Release", other)


async def test_not_even_an_emergency_skips_findings_that_cannot_be_read(fake):
    await fake.environment("production", scans.PRODUCTION | scans.ENTRY | {"changeControl": scans.CONTROL})
    earlier = await fake.release("0.9.0")
    await fake.settle()
    await scans.scan(fake, scans.HIGH, release=earlier)
    await fake.delete("Release", "payments-0.9.0")
    await damage(fake, AuditAction.SCANNED, lambda spec: spec["facts"]["scans"][0].update(note="x"))
    release = await fake.release("1.0.0")
    await fake.emergency("incident", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("incident", "erin", role="ecab")
    await fake.settle()
    assert (await fake.phase(promotion), await fake.gate(promotion, "Evidence")) == ("Waiting", "RecordUnreadable")


async def test_an_end_from_after_the_backup_with_an_unknown_phase_does_not_prevent_the_restore(monkeypatch):
    hub, next_record = await Hub().set_up(), trail.next_record

    def by_a_newer_version(stack, head, entry, now):
        phase = {"phase": "Newer"} if entry.action is AuditAction.FINISHED else {}
        return next_record(stack, head, replace(entry, facts={**entry.facts, **phase}), now)

    monkeypatch.setattr(trail, "next_record", by_a_newer_version)
    await hub.release("1.2.0")
    await hub.settle()
    assert (await (await hub.lose()).restore()).state == "Done"
