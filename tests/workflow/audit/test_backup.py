"""A lost hub is restored from a backup, or from a snapshot of etcd."""

import asyncio
import gzip
import itertools
from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import API_VERSION
from lockflight.insight.audit.rule_versions import rules_on
from lockflight.policy.audit.archive import LEGAL_HOLD_PREFIX, RESTORE_PREFIX, record_path, restore_order
from lockflight.policy.audit.backup.format import backup_path
from lockflight.policy.audit.backup.orders import SNAPSHOT, OrderState
from lockflight.policy.audit.chain import head_of
from lockflight.ports.errors import UnreachableError
from tests.fakes.manifests import FakeKey
from tests.waiting import MAX_WAIT
from tests.workflow.hubs import ENVIRONMENTS, Hub, backed_up_hub
from tests.workflow.targets.test_clusters import THERE
from tests.workflow.world import ROOT

NEXT, CHANGE = "payments-1.1.0", "chg-1.1.0"


@pytest.fixture
async def old() -> Hub:
    return await backed_up_hub()


async def restored(old: Hub, **how) -> tuple[Hub, str]:
    new = await old.lose(**how)
    answer = await new.restore(SNAPSHOT if "snapshot" in how else "latest")
    assert answer.state is OrderState.DONE, answer.message
    await new.resume()
    return new, "\n".join(answer.notes)


async def in_production(hub: Hub) -> list[str]:
    return [revision.version for revision in await hub.helm.revisions(THERE, None)]


async def test_a_restored_hub_has_its_history_and_does_nothing(old: Hub) -> None:
    new, notes = await restored(old)

    assert new.helm.calls == []
    for kind in ("Release", "Promotion", "ChangeRequest"):
        assert new.names(kind) == old.names(kind)
    assert (await new.status("ChangeRequest", "chg-1.0.0"))["phase"] == "Closed"
    assert (await new.status("Environment", "production"))["targets"][0]["version"] == "1.0.0"
    assert not (await new.status("Environment", "production")).get("drift")
    assert "Environment payments/uat ran payments-1.1.0" in notes
    added = [
        record.spec for record in new.records() if record.metadata.name not in {r.metadata.name for r in old.records()}
    ]
    assert [(spec.action, spec.by) for spec in added] == [
        *[(AuditAction.RESTORED, "petra")] * 2,
        (AuditAction.COMPARED, None),
    ]
    assert await new.findings() == []


async def test_an_unused_approval_is_used_and_a_new_release_gets_through(old: Hub) -> None:
    new, _ = await restored(old)

    await new.promote(NEXT, "production")
    await new.settle()
    await new.promote(await new.approved_release("1.2.0"), "production")
    await new.resume()

    assert await in_production(new) == ["1.0.0", "1.1.0", "1.2.0"]
    assert new.records(AuditAction.UNAUTHORIZED) == []
    assert await new.findings() == []


async def test_a_release_does_not_soak_where_it_was_lost(old: Hub) -> None:
    new, _ = await restored(old)
    uat = next(row for row in (await new.status("Release", NEXT))["environments"] if row["name"] == "uat")
    assert "runningSince" not in uat
    assert "signedOffAt" in uat


async def test_edited_objects_keep_their_generation_and_approvals(old: Hub) -> None:
    for title in ("second", "third"):
        await old.edit("ChangeRequest", CHANGE, title=title)
    await old.settle()
    await old.approve(CHANGE, "bob")
    await old.advance(minutes=1)
    await old.back_up()
    new, _ = await restored(old)

    assert (await new.raw("ChangeRequest", CHANGE))["metadata"]["generation"] == 3
    await new.promote(NEXT, "production")
    await new.settle()
    assert await in_production(new) == ["1.0.0", "1.1.0"]


async def test_a_second_backup_in_the_same_second_is_not_taken_for_tampering(old: Hub) -> None:
    await old.back_up()
    await old.edit("ChangeRequest", CHANGE, title="second")
    assert "in the same second, so the name is taken: try again" in (await old.back_up()).message
    await old.advance(seconds=1)
    assert (await old.back_up()).state is OrderState.DONE


async def test_a_restored_hub_can_be_lost_again(old: Hub) -> None:
    second, _ = await restored(old)
    await second.back_up()
    third, _ = await restored(second)
    await third.promote(NEXT, "production")
    await third.settle()
    assert await in_production(third) == ["1.0.0", "1.1.0"]
    assert await third.findings() == []


@pytest.mark.parametrize("from_snapshot", [False, True])
@pytest.mark.parametrize("later", ["Withdrawn", "Rejected", "used", "sign-off withdrawn", "freeze"])
async def test_what_happened_later_is_not_undone(old: Hub, later: str, from_snapshot: bool) -> None:
    how = {"snapshot": old.cluster.all_raw()} if from_snapshot else {}
    if later == "used":
        await old.promote(NEXT, "production")
    elif later == "sign-off withdrawn":
        await old.sign_off(f"{NEXT}-uat", "carol", decision="Withdrawn")
    elif later == "freeze":
        await old.freeze()
    else:
        await old.approve(CHANGE, decision=later)
    await old.settle()
    new, notes = await restored(old, **how)

    await new.edit("Release", NEXT, hold=None)
    again = await new.promote(NEXT, "production", name="again")
    await new.resume()

    assert await new.phase(again) in ("Waiting", "OnHold")
    assert new.helm.calls == []
    gate = {"sign-off withdrawn": "Order", "freeze": "Freeze"}.get(later, "ChangeControl")
    assert next(g for g in (await new.status("Promotion", again))["gates"] if g["name"] == gate)["outcome"] != "Passed"
    of_change = f"{CHANGE} still owes Review" if later == "used" else f"{CHANGE} is not restored"
    assert {"Order": f"{NEXT} is on hold", "Freeze": "payments/stop"}.get(gate, of_change) in notes
    assert new.records(AuditAction.UNAUTHORIZED) == []
    assert await new.findings() == []


async def test_releases_go_on_after_a_deployment_that_the_backup_lacks(old: Hub) -> None:
    await old.promote(NEXT, "production")
    await old.settle()
    new, _ = await restored(old)
    await new.promote(await new.approved_release("1.2.0", "Manual"), "production")
    await new.resume()
    assert await in_production(new) == ["1.0.0", "1.1.0", "1.2.0"]
    assert await new.findings() == []


async def test_a_use_that_only_the_surviving_cluster_shows_is_not_repeated(old: Hub) -> None:
    await old.promote(NEXT, "production")
    await old.settle()
    new, notes = await restored(old, archived=False)
    assert f"{CHANGE} is not restored: Helm's storage shows" in notes
    await new.edit("Release", NEXT, hold=None)
    again = await new.promote(NEXT, "production")
    await new.resume()
    assert await new.phase(again) == "Waiting"
    assert new.helm.calls == []


async def test_a_restore_waits_for_the_old_operator_and_goes_on_without_a_lost_cluster(old: Hub) -> None:
    new = await old.lose()
    prod = new.clusters.clusters["prod"]
    prod.holder = "the old one"
    restoring = asyncio.ensure_future(new.restore())
    async with asyncio.timeout(MAX_WAIT):
        while not restoring.done():
            new.clock.advance(timedelta(seconds=1))
            await asyncio.sleep(0)
    assert "the old one still deploys to cluster prod" in restoring.result().message

    prod.problem = "it is gone"
    assert "Cluster prod was not asked" in (await new.restore()).notes[1]


async def test_a_rule_that_changed_later_has_to_be_applied_first(old: Hub) -> None:
    await old.edit("Environment", "production", soak="24h")
    await old.settle()
    new = await old.lose()
    assert "Environment payments/production changed after the backup" in (await new.restore()).message

    await new.edit("Environment", "production", soak="24h")
    assert (await new.restore()).state is OrderState.DONE
    await new.resume()
    assert (await new.raw("Environment", "production"))["spec"]["soak"] == "24h"
    assert (await new.status("Environment", "production"))["targets"][0]["version"] == "1.0.0"
    assert await new.findings() == []


async def _govern(hub: Hub) -> None:
    metadata = {"name": "production", "namespace": ROOT, "annotations": {"lockflight.dev/creator": "petra"}}
    spec = {"tier": "Production", "governance": {"approvals": [{"role": "board"}]}}
    await hub.write({"apiVersion": API_VERSION, "kind": "Environment", "metadata": metadata, "spec": spec})
    for namespace in (ROOT, "payments"):
        await _approve_rule(hub, namespace)


async def _approve_rule(hub: Hub, namespace: str) -> None:
    await hub.settle()
    raw = hub.cluster.raw("Environment", namespace, "production")
    bound = {"generation": raw["metadata"]["generation"], "planDigest": raw["status"]["planDigest"]}
    raw["status"].setdefault("approvals", []).append({"role": "board", "decision": "Approved", "by": "ann", **bound})
    hub.cluster.put(raw)
    await hub.settle()


@pytest.mark.parametrize("later", ["", "approval", "edit"])
async def test_the_version_in_force_is_restored_unless_it_was_replaced(old: Hub, later: str) -> None:
    await _govern(old)
    await old.edit("Environment", "production", soak="24h")
    await old.advance(minutes=1)
    await old.back_up()
    soak = "48h" if later == "edit" else "24h"
    await old.edit("Environment", "production", soak=soak)
    await (_approve_rule(old, "payments") if later == "approval" else old.settle())

    new = await old.lose()
    await new.edit("Environment", "production", soak=soak)
    assert (await new.restore()).state is OrderState.DONE
    await new.resume()
    promotion = await new.promote(NEXT, "production")
    await new.settle()
    assert await new.gate(promotion, "Rules") == ("RuleApprovalsMissing" if later == "approval" else "Passed")

    await _approve_rule(new, "payments")
    assert soak in {record.spec.facts["spec"].get("soak") for record in rules_on(new.records(), new.clock.now())}
    assert await new.findings() == []


def _edit(hub: Hub, path: str) -> None:
    text = gzip.decompress(hub.archive.contents[path])
    hub.archive.contents[path] = gzip.compress(text.replace(b'"alice"', b'"mallory"'))


REFUSALS = {
    "is truncated": lambda hub, path: hub.archive.contents.update({path: hub.archive.contents[path][:-20]}),
    "is damaged": lambda hub, path: hub.archive.contents.update({path: b"<html>"}),
    "it was edited": _edit,
    "made with another key": lambda hub, _: setattr(hub, "key", FakeKey(b"another")),
    "is a copy of": lambda hub, path: hub.archive.contents.update(
        {backup_path("29990101"): hub.archive.contents[path]}
    ),
    "the archive has no backup": lambda hub, path: hub.archive.contents.pop(path),
    "does not have the audit trail": lambda hub, _: hub.archive.contents.pop(record_path("payments", 5)),
    "these stacks are missing: payments": lambda hub, _: hub.manifests.missing_namespaces.add("payments"),
    "differs from the backup": lambda hub, _: hub.edit_before_watch("Environment", "production", promotesFrom=[]),
    "set checkpoints.secretName": lambda hub, _: setattr(hub, "key", None),
}


async def test_bad_input_is_refused_before_anything_is_written(old: Hub) -> None:
    path = next(name for name in old.archive.contents if name.startswith("backups/"))
    for cause, spoil in REFUSALS.items():
        new = await old.lose()
        spoil(new, path)
        before = new.cluster.all_raw()
        answer = await new.restore()
        assert (answer.state, answer.unfinished) == (OrderState.FAILED, "")
        assert cause in answer.message
        assert new.cluster.all_raw() == before


async def test_a_restore_needs_an_empty_hub_that_was_installed_for_it(old: Hub) -> None:
    assert "this cluster is not empty" in (await old.restore()).message
    new = await old.lose()
    assert "set restoring to true" in (await new.restore(restoring=False)).message
    assert "leave out --snapshot" in (await new.restore(SNAPSHOT)).message


async def test_a_legal_hold_is_not_lifted_by_a_restore(old: Hub) -> None:
    hold = {LEGAL_HOLD_PREFIX + "payments": "lena: case 7"}
    old.cluster.annotations[ROOT] |= hold
    await old.archiver().round()
    new = await old.lose()
    assert "lockflight audit hold payments" in (await new.restore()).message
    new.cluster.annotations[ROOT] |= hold
    assert (await new.restore()).state is OrderState.DONE


async def test_a_dry_run_writes_nothing(old: Hub) -> None:
    new = await old.lose()
    before = new.cluster.all_raw()
    answer = await new.restore(dry_run=True)
    assert (answer.state, new.cluster.all_raw()) == (OrderState.DONE, before)
    assert answer.notes == (await new.restore()).notes != ()


async def test_a_complete_restore_is_not_repeated(old: Hub) -> None:
    new, _ = await restored(old)
    await new.attest(NEXT, "unit-tests", "Failed")
    before = new.cluster.all_raw()
    assert ((await new.restore()).state, new.cluster.all_raw()) == (OrderState.DONE, before)


async def test_an_interrupted_restore_pauses_the_operator_and_can_be_run_again(old: Hub) -> None:
    await old.edit("Environment", "uat", soak="1s")
    await old.edit("Environment", "uat", **ENVIRONMENTS["uat"], soak=None)
    await old.advance(minutes=1)
    await old.back_up()
    for failing in itertools.count(step=3):
        new, writes = await old.lose(), itertools.count()

        def write(writes=writes, failing=failing) -> None:
            if next(writes) == failing:
                raise UnreachableError("the API server is gone")

        new.manifests.before_write = write
        if (await new.restore()).state is OrderState.DONE:
            break
        assert await new.orders().is_paused()
        assert (await new.restore()).state is OrderState.DONE
        assert not await new.orders().is_paused()
        identities = [{(o.metadata.uid, o.metadata.generation) for o in hub.cluster.everything()} for hub in (old, new)]
        assert identities[0] == identities[1]
        assert await new.findings() == []
    assert failing > 20


async def test_a_snapshot_cannot_revive_an_approval_by_continuing_only_the_audit_trail(old: Hub) -> None:
    snapshot = old.cluster.all_raw()
    await old.approve(CHANGE, decision="Withdrawn")
    await old.settle()
    new = await old.lose(snapshot=snapshot)
    await new.watch()
    end = head_of(old.records(AuditAction.WITHDRAWN)[-1].spec)
    new.cluster.annotations[ROOT] = {RESTORE_PREFIX + "payments": restore_order("petra", end)}
    with capture_logs() as logs:
        await new.archiver().round()
    assert f"{CHANGE} is older than record" in logs[0]["problem"]
    assert new.records(AuditAction.IMPORTED) == []


async def test_a_restore_lifts_no_freeze_whose_lift_waited(old: Hub) -> None:
    await _govern(old)
    await old.create("FreezeWindow", "audit", {"reason": "audit", "timeZone": "UTC", "start": "2020-01-01T00:00:00"})
    await old.advance(minutes=1)
    await old.back_up()
    await old.edit("FreezeWindow", "audit", lift={"reason": "done"})
    await old.advance(minutes=1)
    edited = (await old.raw("FreezeWindow", "audit"))["spec"]

    new = await old.lose()
    await new.create("FreezeWindow", "audit", edited)
    assert (await new.restore()).state is OrderState.DONE
    await new.resume()
    promotion = await new.promote(NEXT, "production")
    await new.settle()
    assert [await new.gate(promotion, name) for name in ("Freeze", "Rules")] == ["FreezeActive", "Passed"]
    assert ((await new.raw("FreezeWindow", "audit"))["spec"], await new.findings()) == (edited, [])
