"""No emergency or rollback waits for an archive that is full, unreadable, or silent."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.archive import record_path
from lockflight.policy.audit.retention.archived import pruned_record
from lockflight.policy.supply_chain.artifacts.facts import document_path, missing_documents_folder
from lockflight.ports import audit
from lockflight.ports.errors import TamperedError, UnreachableError
from lockflight.workflow.rules.chart_values import seal_trust_roots
from lockflight.workflow.supply_chain.archiving_signatures import DocumentFetcher
from tests.workflow.approvals.test_duties import SETTINGS
from tests.workflow.retention import archive_records, with_archive
from tests.workflow.supply_chain import test_scans as scans
from tests.workflow.test_provenance import entry, sealed, signed_release
from tests.workflow.world import PRODUCTION, ROOT

FULL = UnreachableError("No space left on device")


@pytest.fixture
async def world(fake):
    with_archive(fake)
    await fake.restart()
    emergency = {"severities": ["Sev1"], "approvals": [{"role": "ecab", "count": 1}]}
    control = {**PRODUCTION["changeControl"], "emergency": emergency}
    await fake.environment("production", {**PRODUCTION, "changeControl": control, "entry": entry()})
    await fake.settle()
    return fake


async def deploy_fix(world, version="1.0.0"):
    fix = await signed_release(world, version)
    await world.emergency(f"inc-{version}", fix, strategy="Manual" if version == "1.0.0" else "HelmRollback")
    promotion = await world.promote(fix, "production")
    await world.settle()
    await world.approve(f"inc-{version}", "erin", role="ecab")
    await world.advance(minutes=1)
    assert await world.running("production") == {"app": version}, await world.succeeded_message(promotion)
    return fix


@pytest.mark.parametrize("problem", [FULL, TamperedError("other content"), None], ids=["full", "damaged", "silent"])
async def test_a_signed_emergency_and_its_rollback_do_not_wait(world, problem, monkeypatch):
    async def hang(*_):
        await asyncio.Event().wait()

    first = await deploy_fix(world)
    await world.advance(days=100)
    await archive_records(world)
    world.archive.problem = problem
    if problem is None:
        monkeypatch.setattr(audit, "_PATIENCE_SECONDS", 0)
        world.archive.put = world.archive.get = world.archive.names = hang
    await world.restart()
    await deploy_fix(world, "1.0.1")
    rollback = await world.promote(first, "production", name="back", action="Rollback")
    await world.advance(minutes=1)
    assert await world.running("production") == {"app": "1.0.0"}, await world.succeeded_message(rollback)


async def test_a_silent_archive_is_waited_for_only_once(monkeypatch):
    monkeypatch.setattr(audit, "_PATIENCE_SECONDS", 0)
    limit, calls = audit.TimeLimit(), []
    for _ in range(2):
        with pytest.raises(UnreachableError, match="has not answered"):
            await limit.call(lambda: calls.append(1) or asyncio.Event().wait())
    assert calls == [1]


async def test_the_documents_follow_after_restarts_a_deletion_and_an_outage_of_the_registry(world, monkeypatch):
    async def fetch_after_restart():
        await world.restart()
        deps = world.process.deps
        await DocumentFetcher(deps, deps.audit, deps.documents).round()

    async def refuse(_):
        raise UnreachableError

    world.archive.problem = FULL
    await world.delete("Release", await deploy_fix(world))
    paths = {document_path("payments", each.document) for one in sealed(world).values() for each in one.signatures}
    await fetch_after_restart()
    world.archive.problem = None
    world.archive.contents[f"{missing_documents_folder('payments')}0.json"] = b"junk"
    with monkeypatch.context() as patch:
        patch.setattr(world.artifact_signatures, "find", refuse)
        await archive_records(world)
        await fetch_after_restart()
    assert len(paths - world.archive.contents.keys()) == len(paths) == 2

    await fetch_after_restart()
    assert paths <= world.archive.contents.keys()
    world.archive.puts.clear()
    await fetch_after_restart()
    assert world.archive.puts == []


async def test_documents_that_were_archived_in_time_get_no_note(world):
    await deploy_fix(world)
    await archive_records(world)
    assert await world.archive.names(missing_documents_folder("payments")) == []


async def test_new_values_of_the_chart_are_recorded_although_the_earlier_ones_cannot_be_read(world):
    async def set_roots(content):
        deps = world.process.deps
        deps.options, deps.checked.trust_roots_recorded = replace(deps.options, trust_roots={"own": content}), False
        await seal_trust_roots(deps)

    await set_roots("first")
    # The last record of a chain never leaves the cluster.
    await world.process.deps.audit.seal(ROOT, pruned_record(ROOT, []))
    await world.advance(days=3)
    await archive_records(world, timedelta(days=1))
    world.archive.problem = FULL
    await set_roots("second")
    (facts,) = (
        raw["spec"]["facts"]
        for raw in world.cluster.all_raw()
        if raw["spec"].get("action") == AuditAction.RULES_CHANGED and "own" in raw["spec"]["facts"]["spec"]
    )
    assert (facts["generation"], "diff" in facts) == (2, False)


@pytest.mark.parametrize("is_lost", [False, True], ids=["down", "lost"])
async def test_changed_identities_do_not_wait_for_their_last_record(world, is_lost):
    world.process.deps.options = replace(world.process.deps.options, persons=Persons(SETTINGS))
    await world.edit("Environment", "production", autoPromote=False)
    await world.settle()
    await world.process.deps.audit.seal(ROOT, pruned_record(ROOT, []))
    await world.advance(days=100)
    await archive_records(world)
    world.archive.contents.clear()
    world.archive.problem = None if is_lost else FULL
    await world.restart()
    await deploy_fix(world)
    assert "identities" not in await world.status("Environment", "production")
    assert [each.spec.facts["generation"] for each in world.records() if each.spec.subject.kind == "Identities"] == [2]


@pytest.mark.parametrize("is_deleted", [True, False])
async def test_findings_outlive_their_lost_record(fake, is_deleted):
    with_archive(fake)
    await fake.restart()
    earlier = await fake.release("0.9.0")
    await fake.settle()
    await scans.scan(fake, scans.HIGH, release=earlier)
    await fake.process.deps.audit.seal("payments", pruned_record("payments", []))
    await fake.advance(days=100)
    await archive_records(fake)
    fake.archive.contents.clear()
    if not is_deleted:
        await scans.scan(fake, {"CVE-2": "High"}, release=earlier, scanner="grype")
    await fake.delete("Release", earlier)
    await scans.emergency(fake)
    await fake.approve("chg", "erin", role="ecab")
    await fake.settle()
    assert not await fake.running("production")
    assert ("the archive lacks it" if is_deleted else "CVE-1, CVE-2") in (await scans.evidence(fake))["message"]


async def test_a_foreign_file_among_the_records_stops_neither_an_emergency_nor_archiving(world):
    world.archive.contents |= {"records/payments/": b"", "records/payments/readme.txt": b"moved here in May"}
    await world.restart()
    await deploy_fix(world)
    await archive_records(world)
    assert {record_path(each.spec.stack, each.spec.sequence) for each in world.records()} <= set(world.archive.contents)


@pytest.mark.parametrize("content", [None, b"{", b"[" * 100_000], ids=["down", "damaged", "deep"])
async def test_every_version_of_a_rule_is_recorded_although_the_one_before_cannot_be_read(world, content):
    await world.process.deps.audit.seal("payments", pruned_record("payments", []))
    await world.advance(days=100)
    await archive_records(world)
    world.archive.problem = None if content else FULL
    world.archive.contents = dict.fromkeys(world.archive.contents, content)
    for soak in ("1h", "2h"):
        await world.edit("Environment", "production", soak=soak)
        await world.settle()
    assert [each.spec.facts["spec"]["soak"] for each in world.records(AuditAction.RULES_CHANGED)] == ["1h", "2h"]
