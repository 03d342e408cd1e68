"""Backups and restores of a small hub. The rules are those of docs/backup.md."""

import itertools
import math
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.policy.audit.archive import LegalHold, legal_hold_entry, record_path
from lockflight.policy.audit.backup.format import FOLDER, backup_path
from lockflight.policy.audit.backup.orders import (
    BACKUP_ANSWER,
    BACKUP_ORDER,
    LATEST,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    SNAPSHOT,
    Answer,
    BackupOrder,
    OrderState,
    parse_answer,
)
from lockflight.policy.audit.backup.schedule import BackupSchedule
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.audit.archive import Archiver
from lockflight.workflow.audit.backup import orders as backup_orders
from lockflight.workflow.audit.backup.old_backups import OldBackups
from lockflight.workflow.audit.backup.orders import BackupOrders, keep_answering, wait_for_restore
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.audit.continuity import each_record
from lockflight.workflow.audit.trail import seal_rule
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.keys import Key
from tests.fakes.manifests import FakeKey, FakeManifests
from tests.unit.policy.builders import NOW, ROOT, STACK
from tests.unit.policy.retained import build, change_for, named, place, with_meta
from tests.unit.workflow.archived_hub import ArchivedHub, after_first_call, entry

FIRST = "20261201-120000"
MINUTE, HOUR, DAY = timedelta(minutes=1), timedelta(hours=1), timedelta(days=1)
MANAGERS = [{"manager": "helm", "operation": "Apply"}]
RELEASE = ("Release", STACK, named(1))
_ids = itertools.count(1)


class StrictManifests(FakeManifests):
    """Like the API server, it takes a status only through the subresource, and sets managers and generations itself."""

    async def create(self, manifest: Any, *, dry_run: bool = False) -> Any:
        assert not manifest["metadata"].keys() & {"managedFields", "generation"}
        return await super().create(manifest, dry_run=dry_run)

    async def patch(self, manifest: Any, patch: Any, *, status: bool = False) -> Any:
        assert status is ("status" in patch)
        return await super().patch(manifest, patch, status=status)


class Hub(ArchivedHub):
    def __init__(self, *objects: Any) -> None:
        super().__init__(*objects)
        self.manifests = StrictManifests(self.cluster)

    def orders(self, **given: Any) -> BackupOrders:
        self.restart()
        parts = {"archiver": Archiver(self.deps, self.trail, self.archive), "key": FakeKey()}
        return BackupOrders(self.deps, self.manifests, **{**parts, **given})

    def answer(self, key: str = BACKUP_ANSWER) -> Any:
        return parse_answer(self.cluster.annotations.get(ROOT, {}).get(key, ""))

    def annotate(self, key: str, value: object) -> None:
        self.cluster.annotations.setdefault(ROOT, {})[key] = str(value)

    def backups(self) -> list[str]:
        return [path for path in self.archive.contents if path.startswith(FOLDER)]

    async def back_up(self, **given: Any) -> Any:
        self.annotate(BACKUP_ORDER, BackupOrder("cron", str(next(_ids))))
        await self.orders(**given).round()
        return self.answer()

    async def restore(self, name: str = LATEST, *, dry_run: bool = False, restoring: bool = True) -> Any:
        self.annotate(RESTORE_ORDER, BackupOrder("petra", str(next(_ids)), name, dry_run))
        await self.orders(restoring=restoring).round()
        return self.answer(RESTORE_ANSWER)

    def successor(self) -> Hub:
        hub = Hub()
        hub.archive.contents = dict(self.archive.contents)
        hub.clock.move_to(self.clock.now() + HOUR)
        return hub

    def fail_at_write(self, number: int) -> None:
        writes = itertools.count(1)

        def before_write() -> None:
            if next(writes) == number:
                raise UnreachableError("no answer")

        self.manifests.before_write = before_write


async def running() -> Hub:
    """With an environment, a release in its third generation, and two records."""
    hub = Hub(place("integration"), with_meta(build(1), generation=3))
    raw = hub.cluster.raw(*RELEASE)
    hub.cluster.break_raw(raw | {"metadata": raw["metadata"] | {"managedFields": MANAGERS}})
    await seal_rule(hub.deps, place("integration"))
    await hub.seal()
    return hub


async def backed_up() -> Hub:
    hub = await running()
    assert (await hub.back_up()).backup == FIRST
    return hub


def assert_refused(answer: Answer, phrase: str) -> None:
    assert answer.state is OrderState.FAILED
    assert phrase in answer.message


async def test_an_order_is_carried_out_once_unless_the_process_ended_first() -> None:
    hub = await backed_up()
    assert (hub.answer().state, hub.archive.until[backup_path(FIRST)]) == (OrderState.DONE, NOW + 35 * DAY)
    hub.clock.advance(MINUTE)
    await hub.orders().round()
    assert len(hub.backups()) == 1
    hub.annotate(BACKUP_ANSWER, Answer(hub.answer().order, OrderState.STARTED))
    await hub.orders().round()
    assert len(hub.backups()) == 2


async def test_an_order_that_has_failed_is_not_repeated() -> None:
    hub = await running()
    hub.annotate(BACKUP_ORDER, BackupOrder("cron", "1"))
    await hub.run_for(keep_answering(hub.orders(key=None)))
    await hub.orders().round()
    assert_refused(hub.answer(), "need an archive and a key")


def behind_the_archive(hub: Hub) -> None:
    hub.lose_records(2)


def with_unreadable(number: int) -> Any:
    key = Key("AuditRecord", ROOT, f"{STACK}-{number:010}")
    return lambda hub: hub.deps.store.unreadable_objects.update({key: "it has no spec"})


@pytest.mark.parametrize(
    ("prepare", "given", "phrase"),
    [
        (None, {"archiver": None}, "set archive.kind"),
        (None, {"key": None}, "set checkpoints.secretName"),
        (None, {"restoring": True}, "is being restored"),
        (
            lambda hub: hub.annotate(RESTORE_ANSWER, Answer("", OrderState.FAILED, unfinished=FIRST)),
            {},
            "is being restored",
        ),
        (behind_the_archive, {}, "records of payments that this hub lacks"),
        (with_unreadable(3), {}, "0000000003 cannot be read"),
        (lambda hub: hub.spoil_record(2, action="Archived"), {}, "up to where the chain is archived"),
        (lambda hub: hub.spoil_record(2, hash="sha256:" + "0" * 64), {}, "two hubs share it"),
    ],
)
async def test_no_backup_is_made_that_would_hide_a_better_one(prepare: Any, given: Any, phrase: str) -> None:
    hub = await backed_up()
    hub.clock.advance(MINUTE)
    if prepare:
        prepare(hub)
    answer = await hub.back_up(**given)
    assert_refused(answer, phrase)
    assert (answer.backup, len(hub.backups())) == (FIRST, 1)


async def test_an_unreadable_record_that_is_known_to_the_chain_stops_no_backup() -> None:
    hub = await running()
    with_unreadable(2)(hub)
    assert (await hub.back_up()).state is OrderState.DONE


async def test_no_backup_is_made_before_its_records_are_archived() -> None:
    hub = await running()
    hub.spoil_record(2, by="eve")
    assert_refused(await hub.back_up(), "is not archived yet")


@pytest.mark.parametrize("has_own_backup", [False, True])
async def test_a_hub_that_shares_the_archive_of_a_lost_one_makes_no_backup(has_own_backup: bool) -> None:
    hub = (await backed_up()).successor()
    if has_own_backup:
        hub.annotate(BACKUP_ANSWER, Answer("", OrderState.DONE, backup="20250101-000000"))
    assert_refused(await hub.back_up(), "this hub lacks")
    del hub.archive.contents[backup_path(FIRST)]
    assert_refused(await hub.back_up(), "this hub lacks")


async def age_after(hub: Hub, orders: BackupOrders, pause: timedelta) -> float:
    hub.clock.advance(pause)
    await orders.round()
    orders.report()
    return hub.gauge("backup_age_seconds")


async def test_backups_follow_the_schedule_and_a_failed_one_is_repeated_after_five_minutes() -> None:
    hub = await running()
    orders = hub.orders(schedule=BackupSchedule(HOUR))
    orders.report()
    assert math.isnan(hub.gauge("backup_age_seconds"))
    assert [await age_after(hub, orders, each * MINUTE) for each in (0, 1, 59, 1)] == [math.inf, 0, 3540, 0]
    hub.archive.problem = UnreachableError("no answer")
    assert await age_after(hub, orders, HOUR) == 3600
    assert_refused(hub.answer(), "no answer")
    hub.archive.problem = None
    assert [await age_after(hub, orders, each * MINUTE) for each in (4, 1)] == [3840, 0]


async def test_a_scheduled_backup_leaves_the_last_order_answered() -> None:
    hub = await backed_up()
    orders, order = hub.orders(schedule=BackupSchedule(HOUR)), hub.answer().order
    for _ in range(3):
        await age_after(hub, orders, MINUTE)
    assert (hub.answer().order, len(hub.backups())) == (order, 2)


async def test_an_empty_hub_is_backed_up_only_on_order_or_a_minute_after_its_first_record() -> None:
    hub = Hub()
    orders = hub.orders(schedule=BackupSchedule(HOUR))
    await orders.round()
    assert math.isnan(await age_after(hub, orders, MINUTE))
    assert (hub.answer().state, hub.backups()) == (OrderState.DONE, [])
    await hub.seal()
    hub.archive.problem = UnreachableError("no answer")
    assert await age_after(hub, orders, MINUTE) == math.inf
    assert (await Hub().back_up()).backup == FIRST


@pytest.mark.parametrize("given", [{"archiver": None}, {"key": None}, {"restoring": True}], ids=str)
async def test_the_schedule_rests_without_an_archive_or_a_key_and_during_a_restore(given: Any) -> None:
    hub = await backed_up()
    orders, answer = hub.orders(schedule=BackupSchedule(HOUR), **given), hub.answer()
    await orders.round()
    age = await age_after(hub, orders, DAY)
    assert math.isnan(age) if orders.restoring else age == math.inf
    assert hub.answer() == answer


async def test_only_backups_that_are_older_than_their_days_are_deleted() -> None:
    hub, deleted = await running(), []
    names = ("20261124-115959", "20261124-120000", "0-by-hand")
    hub.archive.contents |= dict.fromkeys(map(backup_path, names), b"")

    async def delete(path: str) -> None:
        deleted.append(path)
        del hub.archive.contents[path]

    await hub.back_up(old_backups=OldBackups(7 * DAY, delete))
    assert deleted == [backup_path(names[0])]


async def test_a_restore_brings_back_objects_and_records_once() -> None:
    lost = await backed_up()
    hub = lost.successor()
    assert (await hub.restore(dry_run=True)).message == "2 objects and 2 audit records"
    assert not hub.cluster.all_raw()
    answer = await hub.restore()
    assert not hub.archive.puts
    assert (answer.state, answer.backup, answer.unfinished) == (OrderState.DONE, FIRST, "")
    before, after = lost.cluster.raw(*RELEASE), hub.cluster.raw(*RELEASE)
    assert (after["status"], after["restored"]["uid"]) == (before["status"], before["metadata"]["uid"])
    assert (after["metadata"]["generation"], after["metadata"]["managedFields"]) == (3, MANAGERS)
    assert "managedFields" not in hub.cluster.raw("Environment", STACK, "integration")["metadata"]
    assert (hub.actions(), hub.actions(ROOT)) == (["RulesChanged", "Started", "Restored", "Compared"], ["Restored"])
    for stack, objects, signed in ((STACK, 2, 2), (ROOT, 0, 0)):
        (restored,) = hub.specs(AuditAction.RESTORED, stack)
        assert (restored.by, restored.facts["objects"], restored.facts["signedUpTo"]) == ("petra", objects, signed)
    assert (await hub.restore()).message == "nothing more"


async def test_the_record_of_a_restore_has_the_notes_of_its_own_stack() -> None:
    lost = await running()
    await lost.back_up(chart_values=lambda: {"identities": "a"})
    hub = lost.successor()
    (note,) = (await hub.restore()).notes
    assert [hub.specs(AuditAction.RESTORED, stack)[0].facts["notes"] for stack in (ROOT, STACK)] == [[note], []]


async def test_records_that_had_left_the_cluster_stay_in_the_archive_and_a_later_stack_comes_back_whole() -> None:
    lost = await running()
    lost.clock.advance(100 * DAY)
    for _ in range(2):
        lost.clock.advance(MINUTE)
        await lost.back_up()
    await lost.seal(2, "ledger")
    lost.copy_to_archive()
    hub = lost.successor()
    await hub.restore()
    assert [each.sequence for each in hub.specs()][:2] == [2, 3]
    assert [each.sequence for each in hub.specs(stack="ledger")][:2] == [1, 2]


@pytest.mark.parametrize("write", range(1, 9))
async def test_an_interrupted_restore_pauses_the_operator_and_is_finished_by_the_next(write: int) -> None:
    hub = (await backed_up()).successor()
    hub.fail_at_write(write)
    answer = await hub.restore()
    if answer.state is OrderState.FAILED:
        assert (answer.unfinished, answer.backup, hub.specs()) == (FIRST, "", [])
        assert await hub.orders().is_paused()
        for other in ("20250101-000000", SNAPSHOT):
            assert (await hub.restore(other)).state is OrderState.FAILED
        created = {each["metadata"]["uid"] for each in hub.cluster.all_raw()}
        assert (await hub.restore(FIRST if write % 2 else LATEST)).state is OrderState.DONE
        assert created <= {each["metadata"]["uid"] for each in hub.cluster.all_raw()}
    assert hub.cluster.raw(*RELEASE)["metadata"]["generation"] == 3
    assert not await hub.orders().is_paused()


async def test_another_backup_is_refused_while_one_is_partly_restored() -> None:
    hub = (await backed_up()).successor()
    await hub.restore()
    hub.annotate(RESTORE_ANSWER, Answer("", OrderState.STARTED, unfinished=FIRST))
    for other in ("20250101-000000", SNAPSHOT):
        assert_refused(await hub.restore(other), "is partly restored")
    assert (await hub.restore()).message == "2 objects and 0 audit records"


@pytest.mark.parametrize(
    "edit",
    [
        lambda raw: {"restored": raw["restored"] | {"uid": "uid-of-another"}},
        lambda raw: {"metadata": raw["metadata"] | {"generation": 4}},
        lambda raw: {"spec": raw["spec"] | {"scope": [{"id": "PAY-1", "title": "work"}]}},
    ],
    ids=["another origin", "a later generation", "another spec"],
)
async def test_an_object_that_cannot_become_that_of_the_backup_never_passes_for_it(edit: Any) -> None:
    hub = (await backed_up()).successor()
    await hub.restore()
    raw = hub.cluster.raw(*RELEASE)
    hub.cluster.break_raw(raw | edit(raw))
    hub.annotate(RESTORE_ANSWER, Answer("", OrderState.STARTED, unfinished=FIRST))
    assert (await hub.restore()).state is OrderState.DONE
    after = hub.cluster.raw(*RELEASE)
    assert after["metadata"]["uid"] != raw["metadata"]["uid"]
    assert (after["spec"], after["restored"], after["metadata"]["generation"]) == (raw["spec"], raw["restored"], 3)


async def test_an_object_that_is_created_during_the_restore_stops_it() -> None:
    hub = (await backed_up()).successor()
    after_first_call(hub.manifests, "patch", lambda: hub.put(build(1)))
    assert_refused(await hub.restore(), "was created meanwhile")


async def refuse(*_: Any, dry_run: bool = False) -> None:
    assert dry_run
    raise RefusedError("a webhook denies it")


@pytest.mark.parametrize(
    ("prepare", "given", "phrase"),
    [
        (None, {"restoring": False}, "not installed for a restore"),
        (None, {"name": "20250101-000000"}, f"the latest one is {FIRST}"),
        (None, {"name": SNAPSHOT}, "leave out --snapshot"),
        (lambda hub: hub.archive.contents.clear(), {}, "backups/latest.json.gz: give the operator the archive"),
        (lambda hub: hub.manifests.missing_namespaces.add(STACK), {}, "these stacks are missing: payments"),
        (lambda hub: hub.put(build(1, includes=["other"])), {}, "exists with another spec"),
        (lambda hub: setattr(hub.manifests, "create", refuse), {}, "cannot be restored: a webhook"),
    ],
)
async def test_a_restore_that_is_refused_writes_nothing(prepare: Any, given: Any, phrase: str) -> None:
    hub = (await backed_up()).successor()
    if prepare:
        prepare(hub)
    answer = await hub.restore(**given)
    assert_refused(answer, phrase)
    assert (answer.unfinished, hub.cluster.writes) == ("", [])


async def test_a_restore_needs_the_same_namespace_and_an_empty_hub() -> None:
    lost = await backed_up()
    assert_refused(await lost.restore(), "is not empty")
    hub = lost.successor()
    hub.deps.options = Options(root_namespace="elsewhere")
    hub.cluster.annotations["elsewhere"] = hub.cluster.annotations.setdefault(ROOT, {})
    assert_refused(await hub.restore(), "install the operator there")


@pytest.mark.parametrize(("stack", "held", "argument"), [(STACK, STACK, STACK), (ROOT, "all.stacks", "--all")])
@pytest.mark.parametrize("is_lifted", [False, True])
async def test_a_legal_hold_has_to_be_placed_again_first(stack: str, held: str, argument: str, is_lifted: bool) -> None:
    lost = await backed_up()
    await lost.trail.seal(stack, legal_hold_entry(ROOT, LegalHold(), "lena: case 118"))
    if is_lifted:
        await lost.trail.seal(stack, legal_hold_entry(ROOT, LegalHold(1, "lena: case 118"), ""))
    lost.copy_to_archive()
    hub = lost.successor()
    if not is_lifted:
        assert_refused(await hub.restore(), f"audit hold {argument} --reason")
        hub.hold(held)
    assert (await hub.restore()).state is OrderState.DONE


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_a_snapshot_gets_the_later_records_and_keeps_what_is_unchanged(is_interrupted: bool) -> None:
    hub = await backed_up()
    hub.put(gone := place("uat"))
    await seal_rule(hub.deps, gone)
    await hub.seal(2)
    hub.copy_to_archive()
    hub.lose_records(4, 5)
    before = hub.cluster.raw(*RELEASE)
    assert (await hub.restore(SNAPSHOT, dry_run=True)).message.endswith("and 2 audit records")
    assert len(hub.backups()) == 1
    if is_interrupted:
        after_first_call(hub.cluster, "create", lambda: hub.cluster.problems.append(UnreachableError("no answer")))
        assert (await hub.restore(SNAPSHOT)).unfinished == f"snapshot-{FIRST}"
        assert_refused(await hub.restore(), "is partly restored")
    assert (await hub.restore(SNAPSHOT)).backup == f"snapshot-{FIRST}"
    assert [path for path in hub.archive.puts if "snapshot" in path] == [backup_path(f"snapshot-{FIRST}")]
    assert (hub.cluster.raw(*RELEASE), hub.actions()[3:6]) == (before, ["Started", "Started", "Restored"])


async def test_a_snapshot_loses_a_change_that_was_withdrawn_since() -> None:
    hub = await running()
    hub.put(change := change_for(1, ChangePhase.ASSESS))
    await hub.trail.seal(STACK, replace(entry(AuditAction.WITHDRAWN), subject=audit_subject(change)))
    hub.copy_to_archive()
    hub.lose_records(3)
    assert (await hub.restore(SNAPSHOT)).state is OrderState.DONE
    assert not await hub.cluster.list("ChangeRequest")


async def test_a_stack_without_records_gets_one_if_something_is_noted_about_it() -> None:
    lost = await running()
    lost.put(with_meta(place("uat", valuesFrom=[{"kind": "Secret", "name": "values"}]), namespace="ledger"))
    await lost.back_up()
    hub = lost.successor()
    await hub.restore()
    assert hub.actions("ledger") == ["Restored"]


async def test_a_single_record_of_an_unknown_stack_stops_backups_but_a_folder_does_not() -> None:
    hub = await running()
    hub.archive.contents["records/ledger/"] = b""
    assert (await hub.back_up()).state is OrderState.DONE
    hub.annotate(BACKUP_ANSWER, "")
    hub.archive.contents[record_path("ledger", 1)] = b""
    assert_refused(await hub.back_up(), "records of ledger that this hub lacks")
    hub.deps.store.unreadable_objects[Key("AuditRecord", ROOT, "ledger-0000000001")] = "it has no spec"
    assert_refused(await hub.back_up(), "cannot be read")


async def test_records_that_only_the_cluster_has_follow_those_of_the_archive() -> None:
    hub = await backed_up()
    await hub.seal(2)
    store = BackupStore(hub.deps, hub.manifests, hub.archive, FakeKey())
    assert record_path(STACK, 3) not in hub.archive.contents
    assert [each.spec.sequence async for stack, each in each_record(store.deps, store.archive) if stack == STACK] == [
        1,
        2,
        3,
        4,
    ]


async def test_the_operator_starts_only_when_a_partial_restore_is_finished(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_orders, "_INTERVAL_WHILE_RESTORING", timedelta())
    hub = Hub()
    await wait_for_restore(hub.orders())
    hub.annotate(RESTORE_ANSWER, Answer("", OrderState.STARTED, unfinished=FIRST))
    hub.annotate(RESTORE_ORDER, BackupOrder("petra", "1"))
    await hub.run_for(wait_for_restore(hub.orders()))
    assert_refused(hub.answer(RESTORE_ANSWER), "set restoring to true")
