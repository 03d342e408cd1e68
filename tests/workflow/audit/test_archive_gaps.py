"""The archive is whole, or everybody knows. A loss counts as accepted only as far as an entitled person has said so."""

import asyncio
import re
import secrets
from unittest.mock import AsyncMock

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.environment import Environment
from lockflight.insight.audit import packs as audit
from lockflight.insight.promotions.board import archive_problems
from lockflight.insight.rules.changed_rules import changed_rules
from lockflight.policy.audit.archive import loss_entry, read_record, record_line, record_path
from lockflight.policy.audit.backup.orders import (
    LATEST,
    LOSS,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    Answer,
    BackupOrder,
    parse_order,
)
from lockflight.policy.audit.chain import hash_of, head_of, next_record
from lockflight.policy.audit.losses import AcceptedGaps, Gap, describe_gaps, losses_in
from lockflight.policy.audit.retention import finished
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import continuity
from lockflight.workflow.audit.trail import record_manifest
from tests import trails
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.histories.test_pruned_reports import State
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.retention import archive_records, prune
from tests.workflow.world import EVIDENCE, ROOT

STACK, REASON = "payments", "INC-9: the volume is gone"
ACCEPTED = "which petra accepted on"


@pytest.fixture(autouse=True, scope="module")
def _short_history():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(finished, "KEPT_PROMOTIONS", 2)
        yield


@played_once
async def aged(hub: Hub | None = None, version: str = "1.2.0") -> Hub:
    """100 days and one release later, all earlier records have left the cluster."""
    hub = hub or await backed_up_hub()
    await hub.advance(days=100)
    await hub.release(version)
    await hub.settle()
    await archive_records(hub)
    return hub


async def ask(hub: Hub, what: str = LOSS, after: Answer | None = None) -> Answer:
    """Give an order, with the code from an earlier answer."""
    code = re.search(r"accept-loss (\w{16}) --reason", after.message)[1] if after else ""
    order = BackupOrder("petra", secrets.token_hex(8), what, loss=code, reason=REASON)
    return await hub._ask(RESTORE_ORDER, RESTORE_ANSWER, order, restoring=what != LOSS)


async def accept(hub: Hub, what: str = LOSS) -> Answer:
    answer = await ask(hub, what, await ask(hub, what))
    assert answer.state == "Done", answer.message
    await hub.resume()
    return answer


def paths(hub: Hub, folder: str = "records") -> list[str]:
    return sorted(name for name in hub.archive.contents if name.startswith(f"{folder}/{STACK}/"))


def lose(hub: Hub, *numbers: int) -> None:
    for number in numbers:
        del hub.archive.contents[record_path(STACK, number)]


async def shown(hub: Hub) -> str:
    return "".join(archive_problems([Environment.model_validate(await hub.raw("Environment", "uat"))]))


async def assert_restorable(hub: Hub) -> None:
    backup = await hub.back_up()
    assert backup.state == "Done", backup.message
    restore = await (await hub.lose()).restore()
    assert restore.state == "Done", restore.message


@pytest.mark.parametrize("lost", [slice(12), slice(7, 15), slice(None)], ids=["first", "middle", "all"])
async def test_a_gap_fails_backups_until_it_is_accepted(lost, tmp_path):
    hub = await aged()
    for path in paths(hub)[lost]:
        del hub.archive.contents[path]
    backup = await hub.back_up()
    assert backup.state == "Failed"
    assert "lockflight audit accept-loss" in backup.message
    assert "the archive lacks audit record" in await shown(hub)
    state = State.of(hub, tmp_path / "before")
    for line in ("report environment production", "report cadence"):
        refused = state.run(line, archive=True)
        assert (refused.exit_code, "the archive lacks" in refused.stderr) == (1, True)

    await accept(hub)
    await aged(hub, "1.3.0")

    assert not hub.records(AuditAction.LOSS_ACCEPTED), "it has to count after it has left the cluster"
    await assert_restorable(hub)
    assert not await shown(hub)
    state = State.of(hub, tmp_path / "after")
    about_that_time = ("report environment production", "report release payments-1.0.0", "report change chg-1.0.0")
    for line in (*about_that_time, "cab minutes --meeting 2026-12-01", "audit overview 2026-Q4"):
        assert ACCEPTED in state.document(line, archive=True), line
    for line in ("report release payments-1.3.0", "audit overview 2027-Q2"):
        assert ACCEPTED not in state.document(line, archive=True), line
    assert "the archive lacks" in state.document(about_that_time[0], archive=True, is_auditor=False)
    verified = state.run("audit verify --chain-only", archive=True)
    assert (verified.exit_code, ACCEPTED in verified.stderr) == (0, True), verified.output
    assert "WithoutRecord" not in state.run("audit verify", archive=True).output


async def test_a_gap_keeps_records_and_releases_in_the_cluster():
    hub = await aged()
    for minor in range(3, 6):
        await aged(hub, f"1.{minor}.0")
    content = hub.archive.contents.pop(record_path(STACK, 2))
    before = hub.names("AuditRecord") | hub.names("Release")
    await aged(hub, "1.6.0")
    await prune(hub)
    assert before <= hub.names("AuditRecord") | hub.names("Release")

    hub.archive.contents[record_path(STACK, 2)] = content
    await prune(hub)
    assert "payments-1.3.0" not in hub.names("Release")


async def test_what_the_cluster_still_has_is_archived_again_without_an_alarm():
    hub = await backed_up_hub()
    archiver = hub.archiver()
    await archiver.round()
    before = paths(hub)
    hub.archive.contents.clear()
    await archiver.round(check_now=True)
    assert (paths(hub), await shown(hub)) == (before, "")


async def test_a_check_reads_a_part_in_turn_and_lists_nothing(monkeypatch):
    monkeypatch.setattr(continuity, "_PART", 4)
    hub = await aged()
    archiver, read, get = hub.archiver(), [], hub.archive.get
    await archiver.round()
    monkeypatch.setattr(hub.archive, "names", None)
    monkeypatch.setattr(hub.archive, "get", lambda name: (read.append(name), get(name))[1])
    for count in range(1, len(paths(hub)) // 4 + 2):
        await archiver.require_whole(STACK)
        assert len(read) <= 8 * count
    assert sorted(set(read)) == paths(hub)


@pytest.mark.parametrize("lost", [slice(1), slice(-3, -2), slice(-1, None), slice(None)], ids=str)
async def test_a_loss_that_a_restore_meets_can_be_accepted_there(lost, tmp_path):
    old = await aged()
    await old.back_up()
    new = await old.lose()
    for path in paths(new)[lost]:
        del new.archive.contents[path]
    assert ACCEPTED in (await accept(new, LATEST)).notes[0]
    await assert_restorable(new)
    verified = State.of(new, tmp_path / "hub").run("audit verify --chain-only", archive=True)
    assert verified.exit_code == 0, verified.output
    await assert_restorable(await aged(new, "1.3.0"))


async def test_an_approval_does_not_outlive_a_lost_record_that_may_have_withdrawn_it():
    old = await backed_up_hub()
    signed = len(paths(old))
    await old.edit("Release", "payments-1.1.0", hold={"reason": "corrupts the ledger"})
    await old.settle()
    held = max(each.spec.sequence for each in old.records())
    await old.release("1.2.0")
    await old.settle()
    new = await old.lose()
    lose(new, *range(signed + 1, held + 1))
    await accept(new, LATEST)
    promotion = await new.promote("payments-1.1.0", "production")
    await new.settle()
    assert "execution" not in (await new.raw("Promotion", promotion))["status"]
    await new.advance(minutes=1)
    await new.approve("chg-1.1.0")
    await new.settle()
    assert await new.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_hold_outlives_its_release_and_its_record(has_ended):
    hub = await backed_up_hub()
    release = await hub.release("2.0.0")
    for hold in [{"reason": "corrupts the ledger"}, None][: 1 + has_ended]:
        await hub.edit("Release", release, hold=hold)
        await hub.settle()
    await hub.delete("Release", release)
    await aged(hub)
    hub.archive.contents.clear()
    await accept(hub)
    await hub.release("2.0.0")
    await hub.settle()
    assert ("earlierHold" in (await hub.raw("Release", release))["status"]) != has_ended


async def test_a_rejection_and_failed_evidence_outlive_their_records():
    hub = await backed_up_hub()
    await hub.approve("chg-1.1.0", "bob", "Rejected", comment="corrupts the ledger")
    failed = await hub.release("2.0.0", evidence=[{**EVIDENCE[0], "result": "Failed"}])
    await hub.settle()
    (rejected,) = (each.spec.subject for each in hub.records(AuditAction.RELEASE_REJECTED))
    await hub.delete("Release", failed)
    await aged(hub)
    hub.archive.contents.clear()
    await accept(hub)
    assert (await hub.process.deps.audit.rule(rejected.kind, STACK, rejected.name)).spec.action == "ReleaseRejected"
    await hub.release("2.0.0")
    await hub.settle()
    status = (await hub.raw("Release", failed))["status"]
    assert ("digest" in status, "cannot be read" in str(status["conditions"])) == (False, True)


async def test_a_backup_is_not_done_if_the_archive_could_not_be_checked(monkeypatch):
    hub = await backed_up_hub()
    hub.archive.contents[f"records/{STACK}/notes.txt"] = b"moved"
    await hub.advance(minutes=1)
    message = (await hub.back_up()).message
    assert "was written, but cannot be relied on" in message
    assert "notes.txt is not the name of a record" in message

    monkeypatch.setattr(continuity.ContinuityCheck, "_list", AsyncMock(side_effect=UnreachableError("too slow")))
    await hub.advance(minutes=1)
    assert "was not checked: too slow" in (await hub.back_up()).message


async def test_only_what_was_shown_is_accepted():
    hub = await aged()
    lose(hub, 5)
    listed = await ask(hub)
    lose(hub, 6)
    assert "not those that you have accepted" in (await ask(hub, after=listed)).message
    assert not hub.records(AuditAction.LOSS_ACCEPTED)
    await accept(hub)
    whole = dict(hub.archive.contents)
    for number in (1, 4, 7):
        lose(hub, number)
        await hub.advance(minutes=1)
        assert f"lacks audit record payments-{number:010}:" in (await hub.back_up()).message
        assert f"audit record payments-{number:010} " in (await (await hub.lose()).restore()).message
        hub.archive.contents |= whole


async def test_a_lost_file_hides_no_other(tmp_path):
    hub = await aged()
    for minor in range(3, 8):
        await aged(hub, f"1.{minor}.0")
    await prune(hub)
    first, second, third, *_ = (each for each in paths(hub, "releases") if each.split("/")[2] >= "payments-1.2.0")
    del hub.archive.contents[first], hub.archive.contents[third]
    assert first in (await hub.back_up()).message
    await accept(hub)
    assert (await hub.back_up()).state == "Done"
    assert ACCEPTED in State.of(hub, tmp_path / "one").document("report environment integration", archive=True)

    del hub.archive.contents[second]
    await hub.advance(minutes=1)
    assert second in (await hub.back_up()).message
    assert State.of(hub, tmp_path / "two").run("report environment integration", archive=True).exit_code == 1


def store(hub: Hub, spec) -> None:
    record = AuditRecord.model_validate(record_manifest(spec, ROOT))
    hub.archive.contents[record_path(STACK, spec.sequence)] = record_line(record)


async def test_an_acceptance_that_is_only_in_the_archive_counts_nowhere(tmp_path):
    old = await aged()
    await old.back_up()
    head, now = head_of(read_record("", old.archive.contents[paths(old)[-1]]).spec), old.clock.now()
    store(
        old,
        next_record(STACK, head, loss_entry(STACK, head, [AcceptedGaps("petra", now, "made up", (Gap(1, 3),))]), now),
    )
    new = await old.lose()
    lose(old, 1)
    verified = State.of(old, tmp_path / "hub").run("audit verify --chain-only", archive=True)
    assert ("Gap" in verified.stdout, ACCEPTED in verified.output) == (True, False)
    assert "Gap" in (await (await old.lose()).restore()).message

    # A restore brings the record into the cluster, and the deletion comes afterward.
    assert "does not count" in (await new.restore()).notes[0]
    await new.resume()
    assert losses_in(new.records(), STACK) == ()
    lose(new, 1)
    assert "lacks audit record" in (await new.back_up()).message


@pytest.mark.parametrize("number", [4, 6], ids=["before", "inside"])
async def test_an_accepted_gap_gives_no_room_for_other_records(number, tmp_path):
    hub = await aged()
    other = read_record("", hub.archive.contents[record_path(STACK, number)]).spec.with_fields(by="petra")
    lose(hub, 5, 6, 7)
    await accept(hub)
    store(hub, other.with_fields(hash=hash_of(other)))
    archiver = hub.archiver()
    for _ in range(2):
        await archiver.round(check_now=True)
    assert "the archive is damaged" in await shown(hub)
    state = State.of(hub, tmp_path / "hub")
    for line in ("audit verify --chain-only", "report environment production"):
        assert state.run(line, archive=True).exit_code == 1


async def test_the_record_of_a_bulk_change_needs_only_its_own_stacks(fake, tmp_path):
    for name in ("cards", "loans"):
        bulk.stack(fake, name)
    bulk.raised(fake, "cards")
    await fake.settle()
    await bulk.approve(fake, "alice", "bob")
    bulk.promote(fake, "cards")
    await fake.settle()
    await fake.advance(days=100)
    line = f"-n {ROOT} report change cve"
    whole = State.of(fake, tmp_path / "whole").document(line)
    await archive_records(fake)
    del fake.archive.contents[record_path("loans", 1)]
    assert "cards-000" in whole
    assert State.of(fake, tmp_path / "archived").document(line, archive=True) == whole
    del fake.archive.contents[record_path("cards", 1)]
    assert "the archive lacks" in State.of(fake, tmp_path / "partial").run(line, archive=True).stderr


def test_a_reason_cannot_change_who_has_given_the_order():
    order = BackupOrder("petra", "1", LOSS, loss="0" * 16, reason="carol: 2 latest")
    assert parse_order(str(order)) == order


@pytest.mark.parametrize("lost", [(1, 2), (7, 8)], ids=["first", "middle"])
async def test_a_pack_across_an_accepted_gap_verifies_and_names_it(lost, tmp_path):
    hub = await aged()
    lose(hub, *lost)
    await accept(hub)
    state = State.of(hub, tmp_path / "hub")
    for folder, period in ((tmp_path / "whole", ""), (tmp_path / "quarter", "--quarter 2026-Q4")):
        exported = state.run(f"audit export {period} --to {folder}", archive=True)
        assert (exported.exit_code, "--archive" in exported.output) == (0, False), exported.output
        verified = state.run(f"audit verify-pack {folder}")
        assert (verified.exit_code, ACCEPTED in verified.stdout) == (0, True), verified.output
    assert "lockflight restore" in state.run(f"audit restore {STACK} --dry-run", archive=True).stderr


async def test_a_record_in_a_pack_excuses_no_gap_after_it():
    hub = await backed_up_hub()
    first, _, _, *rest = (each for each in hub.records() if each.spec.stack == STACK)
    head, now = head_of(first.spec), hub.clock.now()
    spec = next_record(STACK, head, loss_entry(STACK, head, [AcceptedGaps("petra", now, "made up", (Gap(3, 3),))]), now)
    chain = [first, AuditRecord.model_validate(record_manifest(spec, ROOT)), *rest]
    assert [each.flaw for each in audit.check(trails.pack({STACK: chain}, {}, "", now))] == ["Gap"]


async def test_the_command_restores_a_backup_whose_gap_was_not_noticed():
    old = await aged()
    assert "only a part of the older archive was checked" in (await old.back_up()).message
    new, loop = await old.lose(), asyncio.get_running_loop()
    lose(new, 9)

    class Server(FakeApi):
        def read_namespace(self, name):
            return {"metadata": {"annotations": new.cluster.annotations[name]}}

        def annotate_namespace(self, name, annotations):
            for step in (new.manifests.annotate_namespace(name, annotations), new.orders(restoring=True).round()):
                asyncio.run_coroutine_threadsafe(step, loop).result()

    refused = await asyncio.to_thread(run, Server(), "restore")
    advice = re.search(r"run lockflight (.*?) WHY", refused.stderr, re.DOTALL)[1]
    restored = await asyncio.to_thread(run, Server(), *advice.split(), REASON)
    assert (restored.exit_code, "the archive has lost" in restored.stdout) == (0, True), restored.output
    await new.resume()
    await assert_restorable(new)


async def test_a_rule_whose_record_is_lost_is_still_recorded_as_edited_or_deleted():
    hub = await aged()
    hub.archive.contents.clear()
    await accept(hub)
    await hub.edit("Environment", "uat", autoPromote=True)
    await hub.delete("Environment", "production")
    await hub.settle()
    rows = changed_rules((each for each in hub.records() if each.spec.stack == STACK), ()).rows
    assert {row[1].rpartition("/")[2]: row[3] for row in rows} == {"uat": "not known", "production": "deleted"}


async def test_the_rules_of_a_day_need_no_later_records(tmp_path):
    hub = await aged()
    last = len(paths(hub))
    await aged(hub, "1.3.0")
    line = "audit rules --env production --on 2026-12-15"
    whole = State.of(hub, tmp_path / "whole").run(line, archive=True)
    hub.archive.contents[record_path(STACK, last - 1)] = b"never read"
    assert (whole.exit_code, whole.output) == (0, State.of(hub, tmp_path / "later").run(line, archive=True).output)
    lose(hub, 5)
    assert "payments-0000000005 is missing" in State.of(hub, tmp_path / "earlier").run(line, archive=True).stderr


async def test_a_record_under_another_name_leaves_a_gap_in_its_own_place():
    hub = await aged()
    path = record_path(STACK, 5)
    hub.archive.contents[path.replace(f"/{STACK}-", f"/copy-of-{STACK}-")] = hub.archive.contents.pop(path)
    assert describe_gaps(STACK, [Gap(5, 5)]) in (await hub.back_up()).message


async def test_every_check_reads_both_ends_of_the_archive(monkeypatch):
    monkeypatch.setattr(continuity, "_PART", 2)
    hub = await aged()
    archiver, read, get = hub.archiver(), set(), hub.archive.get
    await archiver.round()
    monkeypatch.setattr(hub.archive, "get", lambda name: (read.add(name), get(name))[1])
    for _ in range(3):
        read.clear()
        await archiver.require_whole(STACK)
        assert {paths(hub)[0], paths(hub)[-1]} <= read


@pytest.mark.parametrize("has_left_the_cluster", [True, False])
async def test_the_signature_of_a_backup_vouches_for_no_record_before_a_gap(has_left_the_cluster):
    old = await aged()
    await old.back_up()
    first, *_, last = (each.spec.sequence for each in old.records() if each.spec.stack == STACK)
    new = await old.lose()
    lose(new, first - 2 if has_left_the_cluster else first + 1)
    await accept(new, LATEST)
    (facts,) = (each.spec.facts for each in new.records(AuditAction.RESTORED) if each.spec.stack == STACK)
    assert (facts["signedUpTo"] >= first, "unknownRecord" in facts) == (has_left_the_cluster, not has_left_the_cluster)
    assert first - 1 <= facts["signedUpTo"] <= last
