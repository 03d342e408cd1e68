"""Backups happen by themselves, and a restore says what the new hub lacks."""

import gzip
import math
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from pydantic import ValidationError

from lockflight.adapters.archive import FolderArchive
from lockflight.api.auditrecord import AuditAction, record_name
from lockflight.api.common import API_VERSION
from lockflight.handlers.watch import Intake
from lockflight.insight.audit.queries import Observed
from lockflight.policy.audit.archive import LEGAL_HOLD_PREFIX
from lockflight.policy.audit.backup.format import DIGEST_KEY, FOLDER
from lockflight.policy.audit.backup.orders import BACKUP_ANSWER, Answer, OrderState, parse_answer
from lockflight.policy.audit.backup.schedule import BackupSchedule
from lockflight.policy.audit.record_comparison import ActualState
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.audit.backup.old_backups import OldBackups
from lockflight.workflow.audit.backup.orders import BackupOrders
from tests.fakes.manifests import FakeKey
from tests.trails import check_chain
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.world import ROOT


@pytest.fixture
async def hub() -> Hub:
    return await backed_up_hub()


async def started(hub: Hub, **changes) -> BackupOrders:
    """Of a new process with hourly backups."""
    orders = replace(hub.orders(), **{"schedule": BackupSchedule(timedelta(hours=1))} | changes)
    await orders.round()
    return orders


async def after(hub: Hub, orders: BackupOrders, minutes: int) -> int:
    """How many backups are made in a round, so much later."""
    before = len(backups(hub))
    hub.clock.advance(timedelta(minutes=minutes))
    await orders.round()
    return len(backups(hub)) - before


def backups(hub: Hub) -> list[str]:
    return [name for name in hub.archive.contents if name.startswith(FOLDER)]


def age(orders: BackupOrders) -> float:
    orders.report()
    return orders.deps.metrics.of("backup_age_seconds")[-1]


def last_attempt(hub: Hub) -> Answer:
    return parse_answer(hub.cluster.annotations[ROOT][BACKUP_ANSWER])


async def test_a_backup_is_made_after_the_start_and_then_every_hour(hub: Hub) -> None:
    assert math.isnan(age(hub.orders())), "a standby knows no age"
    orders = await started(hub)
    assert age(orders) == pytest.approx(300, abs=1), "the last one of the process before"
    assert [await after(hub, orders, minutes) for minutes in (0, 1, 59, 1, 1)] == [0, 1, 0, 1, 0]
    assert age(orders) == 60
    assert (await (await hub.lose()).restore()).backup == last_attempt(hub).backup


async def test_only_expired_backups_are_deleted(hub: Hub, tmp_path: Path) -> None:
    volume = FolderArchive(tmp_path)
    for name, content in {**hub.archive.contents, f"{FOLDER}mine.json.gz": b"kept"}.items():
        await volume.put(name, content, hub.clock.now())
    archiver = replace(hub.archiver(), archive=volume)
    orders = await started(hub, archiver=archiver, old_backups=OldBackups(timedelta(days=35), volume.delete))
    before = await volume.names("")

    await after(hub, orders, minutes=34 * 24 * 60)
    assert set(before) < set(await volume.names(""))
    await after(hub, orders, minutes=2 * 24 * 60)
    assert set(before) - set(await volume.names("")) == set(backups(hub))
    *_, latest, _ = await volume.names(FOLDER)
    _, _, objects = gzip.decompress((tmp_path / latest).read_bytes()).split(b"\n", 2)
    assert orders.last_bytes == len(objects)


@pytest.mark.parametrize("has_room", [True, False], ids=["then", "never"])
async def test_expired_backups_except_the_newest_make_room_on_a_full_volume(hub: Hub, has_room: bool) -> None:
    for _ in range(2):
        await hub.advance(days=1)
        await hub.back_up()
    files, put, before = hub.archive.contents, hub.archive.put, sorted(backups(hub))
    room = len(files) if has_room else 0

    async def put_if_it_fits(name, content, until) -> None:
        if len(files) >= room:
            raise UnreachableError("No space left on device")
        await put(name, content, until)

    async def delete(name: str) -> None:
        del files[name]

    hub.archive.put = put_if_it_fits
    await after(hub, await started(hub, old_backups=OldBackups(timedelta(days=35), delete)), minutes=40 * 24 * 60)
    made = f"{FOLDER}{hub.clock.now():%Y%m%d-%H%M%S}.json.gz"
    assert list(backups(hub)) == [made if has_room else before[-1]]


async def test_without_a_schedule_only_orders_count(hub: Hub) -> None:
    orders = await started(hub, schedule=BackupSchedule())
    assert await after(hub, orders, 600) == 0
    await hub.back_up()
    await orders.round()
    assert age(orders) == 0


@pytest.mark.parametrize("lacking", ["archiver", "key"])
async def test_without_an_archive_or_a_key_nothing_is_backed_up(hub: Hub, lacking: str) -> None:
    orders = await started(hub, **{lacking: None})
    assert (await after(hub, orders, 60), age(orders)) == (0, math.inf)


async def test_the_age_grows_while_the_archive_is_down_also_after_a_restart(hub: Hub) -> None:
    hub.archive.problem = UnreachableError("the archive does not answer")
    assert await after(hub, await started(hub), 1) == 0
    orders = await started(hub)
    assert (await after(hub, orders, 1), age(orders)) == (0, pytest.approx(420, abs=1))
    assert (last_attempt(hub).state, last_attempt(hub).message) == (OrderState.FAILED, "the archive does not answer")
    hub.archive.problem = None
    assert [await after(hub, orders, minutes) for minutes in (4, 1)] == [0, 1]


@pytest.mark.parametrize("kind", ["empty", "with another key and stack", "from a snapshot"])
async def test_a_hub_that_lacks_the_archived_records_adds_no_backup(hub: Hub, kind: str) -> None:
    snapshot = hub.cluster.all_raw() if kind == "from a snapshot" else ()
    await hub.approve("chg-1.1.0", decision="Withdrawn")
    await hub.settle()
    new = await hub.lose(snapshot=snapshot)
    if snapshot:
        new.cluster.annotations = hub.cluster.annotations
    elif kind != "empty":
        new.key, new.stack = FakeKey(b"another"), "shop"
        await new.environment("integration", {"tier": "Integration"})
    before, orders = dict(new.archive.contents), await started(new)

    await after(new, orders, 1)
    assert "payments that this hub lacks" in last_attempt(new).message
    assert snapshot or age(orders) == math.inf
    assert (await new.back_up()).state is OrderState.FAILED
    assert new.archive.contents == before


@pytest.mark.parametrize("damage", [{"action": "Archived", "facts": {}}, {"novelty": True}])
async def test_an_unreadable_record_fails_the_backup_and_is_named(hub: Hub, damage: dict) -> None:
    records = (raw for raw in hub.cluster.all_raw() if raw["kind"] == "AuditRecord")
    last = max((raw for raw in records if raw["spec"]["stack"] == "payments"), key=lambda raw: raw["spec"]["sequence"])
    sequence = last["spec"]["sequence"] + 1
    name = record_name("payments", sequence)
    spec = last["spec"] | damage | {"sequence": sequence}
    with suppress(ValidationError):
        hub.cluster.put({**last, "metadata": {"name": name, "namespace": ROOT}, "spec": spec})
    hub.process = hub.start()
    Intake(hub.process.store, report=lambda *_: None).on_update(
        "AuditRecord", hub.cluster.raw("AuditRecord", ROOT, name)
    )
    before, answer = backups(hub), await hub.back_up()
    assert (answer.state, backups(hub)) == (OrderState.FAILED, before)
    assert f"unreadable record (payments: {name} " in answer.message


async def test_a_hub_with_another_history_adds_no_backup(hub: Hub) -> None:
    twin = hub.copy()
    await twin.restart()
    for each, person in ((hub, "bob"), (twin, "dora")):
        await each.approve("chg-1.1.0", person)
        await each.settle()
    await twin.archiver().round()
    hub.archive = twin.archive
    assert await after(hub, await started(hub), 1) == 0
    assert "see whether two hubs share it" in last_attempt(hub).message


async def test_an_empty_hub_has_nothing_to_lose() -> None:
    hub = Hub()
    orders = await started(hub)
    assert await after(hub, orders, 1) == 0
    assert math.isnan(age(orders))
    await hub.environment("integration", {"tier": "Integration"})
    await hub.settle()
    orders.archiver = hub.archiver()
    assert (await after(hub, orders, 1), age(orders)) == (1, 0)


async def test_backups_pause_during_a_restore_and_go_on_after_it(hub: Hub) -> None:
    new = await hub.lose()
    await new.restore()
    assert await after(new, await started(new, restoring=True), 60) == 0
    assert await after(new, await started(new), 1) == 1


async def test_a_dry_run_names_everything_that_is_lacking_at_once(hub: Hub) -> None:
    sources = [{"kind": "ConfigMap", "name": "sizes"}, {"kind": "Secret", "name": "database", "key": "db.yaml"}]
    await hub.edit("Environment", "uat", valuesFrom=sources)
    for kind, spec in {
        "Notifier": {"to": {"teams": {"secretRef": {"name": "teams"}}}},
        "ChangeSystem": {"type": "ServiceNow", "url": "https://bank.example", "secretRef": {"name": "login"}},
    }.items():
        metadata = {"name": "ours", "namespace": ROOT}
        hub.cluster.put({"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
    await hub.settle()
    hold = {LEGAL_HOLD_PREFIX + "payments": "lena: case 7"}
    hub.cluster.annotations[ROOT] |= hold
    await hub.archiver().round()
    hub.chart_values = {DIGEST_KEY: "a", "registryCredentials.secretName": "b", "identities": "c", "same": "d"}
    assert (await hub.back_up()).state is OrderState.DONE

    new = await hub.lose()
    await new.edit("Environment", "uat", valuesFrom=sources)
    new.chart_values = {DIGEST_KEY: "other", "identities": "other", "same": "d"}
    credentials, new.cluster.configs = new.cluster.configs, {}
    new.manifests.missing_namespaces.add("payments")
    lines = (await new.restore(dry_run=True)).message.splitlines()
    expected = [
        "these stacks are missing: payments",
        "a legal hold was lost",
        "Secret prod-kubeconfig in lockflight-system does not exist",
        "identities of the operator's chart differs",
        "lacks registryCredentials.secretName",
        "key of Secret lockflight-secrets-digest",
        "payments/uat needs ConfigMap payments/sizes with the key values.yaml, which this hub lacks",
        "payments/uat needs Secret payments/database with the key db.yaml, which this hub lacks",
        "Secret lockflight-system/teams with the key url, which this hub lacks",
        "Secret lockflight-system/login, which this hub lacks",
    ]
    assert ([text for text in expected if text not in "\n".join(lines)], len(lines)) == ([], len(expected))

    new.manifests.missing_namespaces.clear()
    new.cluster.annotations[ROOT] |= hold
    new.cluster.refused["get", "Secret"] = RefusedError("forbidden")
    answer = await new.restore(dry_run=True)
    assert answer.state is OrderState.DONE, "what can be added later stops no restore"
    for advice in ("notifications.secretNames", "connector.secretNames", "clusters.secretNames", "lockflight-stack"):
        assert advice in "\n".join(answer.notes)

    new.cluster.refused.clear()
    new.chart_values = hub.chart_values
    new.cluster.configs = credentials | dict.fromkeys(
        [
            ("ConfigMap", "payments", "sizes", "values.yaml"),
            ("Secret", "payments", "database", "db.yaml"),
            ("Secret", ROOT, "teams", "url"),
            ("Secret", ROOT, "login", "token"),
        ],
        b"",
    )
    assert not [note for note in (await new.restore(dry_run=True)).notes if "needs" in note or "lacks" in note]


@pytest.mark.parametrize("problem", ["", "it is gone"])
async def test_the_trail_verifies_right_after_a_restore_if_all_clusters_answered(hub: Hub, problem: str) -> None:
    new = await hub.lose()
    await new.watch()
    new.clusters.clusters["prod"].problem = problem
    assert (await new.restore()).state is OrderState.DONE
    chain = [record for record in new.records() if record.spec.stack == "payments"]
    findings = check_chain("payments", chain, Observed(ActualState())).findings
    assert [finding.message.partition(":")[0] for finding in findings] == (
        ["Helm's storage in prod/payments-production was not compared yet"] if problem else []
    )
    assert len(new.records(AuditAction.COMPARED)) == (not problem)
