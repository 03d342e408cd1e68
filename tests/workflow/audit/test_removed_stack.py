"""A change is archived when it ends, so a removed stack leaves its changes readable, and its debts listed."""

import asyncio
import json
from datetime import timedelta

import pytest

from lockflight.operations.audit import documents
from lockflight.policy.audit.retention.archived import archived_file, read_archived_file
from lockflight.policy.audit.retention.copies import copies_folder, copy_name
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.retention import copying
from lockflight.workflow.audit.retention.copying import ChangeCopier
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.hubs import backed_up_hub
from tests.workflow.retention import archive_records, as_folder, with_archive
from tests.workflow.targets.test_break_glass import RECORD, broken
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT

FIRST, SECOND = "chg-1.0.0", "chg-1.1.0"


@pytest.fixture
async def hub():
    hub = await backed_up_hub()
    await hub.restart()
    return hub


def copier_of(world):
    return ChangeCopier(world.process.deps, world.process.deps.documents)


async def copies(world, change):
    return await world.archive.names(copies_folder("payments", change))


async def deploy_second(hub):
    await hub.promote("payments-1.1.0", "production")
    await hub.advance(minutes=1)


async def remove_stack(world):
    for raw in world.cluster.all_raw():
        if raw["metadata"]["namespace"] == "payments":
            await world.delete(raw["kind"], raw["metadata"]["name"])


async def audit(world, folder, *arguments):
    return await run_as(world, "audra", [*arguments, "--archive", str(as_folder(world, folder))], "payments")


async def sections(world, folder, change):
    result = await audit(world, folder, "report", "change", change)
    assert result.exit_code == 0, result.output
    return dict(each.split("\n", 1) for each in result.stdout.split("\n## ")[1:])


@pytest.mark.parametrize("is_rolled_back", [False, True])
async def test_the_record_of_a_change_outlives_its_stack(hub, tmp_path, is_rolled_back):
    copier = copier_of(hub)
    await copier.round()
    await deploy_second(hub)
    await copier.round()
    if is_rolled_back:
        await hub.promote("payments-1.0.0", "production", name="back", action="Rollback")
        await hub.settle()
        assert await hub.phase("back") == "Succeeded"
    await hub.advance(days=200)
    await archive_records(hub)
    await copier.round()
    before = {name: await sections(hub, tmp_path, name) for name in (FIRST, SECOND)}
    await remove_stack(hub)
    await hub.settle()
    await copier.round()
    for name, expected in before.items():
        after = await sections(hub, tmp_path, name)
        note = after.pop("Not included")
        assert ("no longer in the cluster" in note, "does not confirm" in note) == (True, False)
        assert after.keys() == expected.keys()
        for title in expected.keys() - {"Summary", "Deployments"}:
            assert after[title] == expected[title]
    result = await run_as(hub, "audra", ["report", "change", FIRST], "payments")
    assert "--archive" in result.output


async def test_the_record_of_a_bulk_change_outlives_its_deletion(fake, tmp_path):
    with_archive(fake)
    bulk.stack(fake, "cards")
    bulk.raised(fake, "cards")
    await fake.settle()
    await bulk.approve(fake, "alice")
    bulk.promote(fake, "cards")
    await fake.advance(minutes=1)
    await copier_of(fake).round()
    await archive_records(fake)
    await fake.cluster.remove(
        "ChangeRequest", ROOT, "cve", fake.cluster.raw("ChangeRequest", ROOT, "cve")["metadata"]["uid"]
    )
    line = ["report", "change", "cve", "--archive", str(as_folder(fake, tmp_path))]
    result = await run_as(fake, "audra", line, ROOT)
    assert [each in result.stdout for each in ("is no longer", "alice", "cards-1.0.1", "not confirm")] == [1, 1, 1, 0]


async def test_what_the_removal_itself_does_to_a_change_replaces_no_copy(hub):
    await deploy_second(hub)
    await (copier := copier_of(hub)).round()
    before = list(hub.archive.puts)
    hub.cluster.namespaces["payments"] = TargetNamespace("payments", {}, terminating=True)
    for kind in ("Environment", "Promotion", "Release"):
        for raw in (each for each in hub.cluster.all_raw() if each["kind"] == kind):
            await hub.delete(kind, raw["metadata"]["name"])
        await hub.advance(minutes=1)
        await copier.round()
    assert hub.archive.puts == before


async def test_an_idle_stack_causes_no_request_and_a_restart_no_write(hub):
    copier = copier_of(hub)
    await copier.round()
    assert [len(await copies(hub, each)) for each in (FIRST, SECOND)] == [1, 0]
    await hub.advance(hours=5)
    await hub.restart()
    before = len(hub.cluster.requests), len(hub.archive.puts)
    await (copier := copier_of(hub)).round()
    hub.archive.problem = UnreachableError("it is not asked")
    await copier.round()
    assert (len(hub.cluster.requests), len(hub.archive.puts)) == before
    assert not hub.metrics.of("change_archive_failing", stack="payments")


async def test_earlier_changes_are_copied_only_after_the_start(hub, monkeypatch):
    async def sleep(duration):
        hub.clock.advance(duration)
        await asyncio.sleep(0)

    monkeypatch.setattr(hub.clock, "sleep", sleep)
    started, task = hub.clock.now(), asyncio.create_task(copier_of(hub).keep_copying())
    while not await copies(hub, FIRST) and not task.done() and hub.clock.now() - started < timedelta(hours=1):
        await sleep(timedelta())
    task.cancel()
    assert timedelta(minutes=1) <= hub.clock.now() - started < timedelta(minutes=5)


@pytest.mark.parametrize("step", ["deployment_records_of", "copy_name"])
async def test_a_change_that_cannot_be_copied_stops_no_other(hub, monkeypatch, step):
    def fail(change, *rest):
        if (change if isinstance(change, str) else change.metadata.name) == SECOND:
            raise RecursionError
        return original(change, *rest)

    await deploy_second(hub)
    copier, original = copier_of(hub), getattr(copying, step)
    with monkeypatch.context() as patch:
        patch.setattr(copying, step, fail)
        await copier.round()
    assert [len(await copies(hub, each)) for each in (FIRST, SECOND)] == [1, 0]
    await hub.advance(minutes=1)
    await copier.round()
    assert len(await copies(hub, SECOND)) == 1
    assert hub.metrics.of("change_archive_failing", stack="payments") == [1, 0]


async def test_a_change_that_is_deleted_while_the_archive_is_full_is_copied_later(hub, tmp_path):
    copier, hub.archive.problem = copier_of(hub), UnreachableError("No space left on device")
    await copier.round()
    await remove_stack(hub)
    hub.archive.problem = None
    await hub.advance(minutes=1)
    assert "payments-1.0.0-production" not in (await sections(hub, tmp_path, FIRST))["Deployments"]
    await copier.round()
    assert "payments-1.0.0-production" in (await sections(hub, tmp_path, FIRST))["Deployments"]


async def test_the_copy_stands_in_for_the_records_that_an_earlier_version_did_not_write(hub, tmp_path, monkeypatch):
    await copier_of(hub).round()
    await remove_stack(hub)
    monkeypatch.setattr(documents, "described_change", lambda *_: None)
    shown = await sections(hub, tmp_path, FIRST)
    assert "this document shows its copy in the archive" in shown["Not included"]
    assert "alice" in shown["Decisions"]


async def test_a_copy_that_is_damaged_or_contradicts_the_trail_is_noticed(hub, tmp_path):
    await copier_of(hub).round()
    await remove_stack(hub)
    await hub.advance(minutes=1)
    (path,) = await copies(hub, FIRST)
    objects, now = read_archived_file(path, hub.archive.contents[path]), hub.clock.now()
    other = archived_file(objects.model_validate_json(json.dumps(objects.dump()).replace("alice", "bob")))
    await hub.process.deps.documents.keep_pruned("payments", copy_name(FIRST, "0", now), other, now)
    assert "differs from its record in by" in (await sections(hub, tmp_path, FIRST))["Not included"]
    hub.archive.contents[path] = other
    assert path in (await audit(hub, tmp_path, "report", "change", FIRST)).stderr


@pytest.mark.parametrize("is_operator_down", [False, True])
async def test_the_open_debts_of_a_removed_stack_are_exceptions(fake, tmp_path, is_operator_down):
    async def listed():
        result = await audit(fake, tmp_path, "audit", "overview", "--from", "2026-12-01", "--to", "2026-12-31")
        assert "emergency changes" in result.stdout, result.output
        rows = result.stdout.rpartition("debts left open")[2] if "debts left open" in result.stdout else ""
        return rows.partition("\n#")[0]

    with_archive(fake)
    emergency = {"severities": ["Sev1"], "approvals": [{"role": "ecab", "count": 1}]}
    control = {**PRODUCTION["changeControl"], "emergency": emergency}
    await fake.environment("production", {**PRODUCTION, "changeControl": control})
    await fake.emergency("inc", fix := await fake.release("1.0.0"))
    await fake.promote(fix, "production")
    await fake.settle()
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    await broken(fake, "jo", "INC-1")
    await fake.review(RECORD)
    await broken(fake, "jo", "INC-2", hours=2)
    await copier_of(fake).round()
    assert await listed() == ""

    await remove_stack(fake)
    await (fake.restart() if is_operator_down else fake.settle())
    rows = await listed()
    assert "| inc | not reviewed; ratification still owed, with 0 of 1 from cab |" in rows
    assert f"| {RECORD}-2 | not reviewed |" in rows
    assert f"| {RECORD} |" not in rows
    assert "Ratification" in "".join((await sections(fake, tmp_path, "inc")).values())
