"""An object or audit record that cannot be read says so, closes what it may concern, and affects no other stack."""

from collections.abc import AsyncIterator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any, cast

import pytest
from pydantic import ValidationError

from lockflight.adapters.kube import KubeCluster
from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.handlers.watch import Intake
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.chain import AuditEntry
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.trail import AuditTrail
from tests.unit.cli.fakes import FakeApi, data, run
from tests.workflow import gallery
from tests.workflow.world import INTEGRATION, ROOT, FakeWorld

NEWER = {"novelty": True}


async def store_unreadable(world: FakeWorld, raw: dict[str, Any], intake: Intake) -> dict[str, Any]:
    """Store an object that does not parse, and let the operator see it. Returns it afterwards."""
    with suppress(ValidationError):
        world.cluster.put(raw)
    key = (raw["kind"], raw["metadata"]["namespace"], raw["metadata"]["name"])
    for _ in range(2):
        intake.on_update(raw["kind"], world.cluster.raw(*key))
        await world.process.settle()
    return world.cluster.raw(*key)


def conditions(raw: dict[str, Any]) -> dict[str, tuple[str, str]]:
    return {row["type"]: (row["status"], row["reason"]) for row in raw["status"]["conditions"]}


@pytest.mark.parametrize(
    "kind",
    [
        "Environment",
        "Release",
        "FreezeWindow",
        "ReleaseCalendar",
        "StandardChange",
        "Promotion",
        "ChangeRequest",
        "Delegation",
    ],
)
async def test_an_object_is_marked_while_it_cannot_be_read(fake: FakeWorld, kind: str) -> None:
    healthy = [each for each in gallery.SITUATIONS if each.kind == kind and each.argo == "Healthy" and not each.phase]
    name = await healthy[-1].make(fake)
    await fake.settle()
    good = await fake.raw(kind, name)
    marked = await store_unreadable(
        fake, {**good, "status": good["status"] | NEWER}, Intake(fake.process.store, report=lambda *_: None)
    )
    assert conditions(marked)["Readable"] == ("False", "ObjectUnreadable")
    assert "status.novelty" in marked["status"]["conditions"][-1]["message"]
    assert "upgrade the operator" in marked["status"]["conditions"][-1]["message"]
    if kind not in ("Promotion", "ChangeRequest", "Delegation"):
        assert conditions(marked)["Ready"] == ("False", "ObjectUnreadable")
    del marked["status"]["novelty"]
    shown = run(FakeApi(marked), "board").stdout
    assert kind == "Delegation" or f"Unreadable: {kind} {name}: the operator cannot read" in shown
    await fake.write(marked)
    await fake.restart()
    assert conditions(await fake.raw(kind, name)) == conditions(good)


@pytest.mark.parametrize(
    ("kind", "namespace", "spec"),
    [
        ("FreezeWindow", "payments", gallery.ENDLESS | NEWER),
        ("FreezeWindow", ROOT, gallery.ENDLESS | NEWER),
        ("Environment", ROOT, {"tier": "Integration"} | NEWER),
        ("FreezeWindow", "ledger", gallery.ENDLESS | NEWER),
    ],
)
async def test_a_rule_with_a_newer_field_closes_only_the_stacks_that_it_may_concern(
    fake: FakeWorld, kind: str, namespace: str, spec: dict[str, Any]
) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0")
    await fake.settle()
    rule = {"kind": kind, "metadata": {"name": "newer", "namespace": namespace}, "spec": spec}
    await store_unreadable(fake, rule, Intake(fake.process.store, report=lambda *_: None))
    fake.cluster.delete(kind, namespace, "newer")
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    assert await fake.phase(promotion) == ("Succeeded" if namespace == "ledger" else "Waiting")


async def test_commands_show_an_unreadable_rule_and_plan_with_closed_gates(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0")
    await fake.settle()
    freeze = {"kind": "FreezeWindow", "metadata": {"name": "odd", "namespace": "payments"}, "spec": {"reason": "x"}}
    api = FakeApi(*fake.cluster.all_raw(), freeze)
    (row,) = data(run(api, "board", "-o", "json"))["unreadable"]
    assert row["problem"].endswith("correct it with kubectl -n payments edit lffw odd, or delete it")
    assert "FreezeWindow odd cannot be read" in run(api, "plan", release, "--env", "integration", "-o", "json").stdout
    assert "unreadable" not in data(run(api, "board", "-n", "ledger", "-o", "json"))


async def test_an_unreadable_record_concerns_only_its_stack(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.settle()
    (record,) = (raw for raw in fake.cluster.all_raw() if raw["kind"] == "AuditRecord")
    other = {**record, "metadata": {"name": "ledger-0000000001", "namespace": ROOT}, "spec": record["spec"] | NEWER}
    intake = Intake(fake.process.store, report=lambda *_: None)
    await store_unreadable(fake, other, intake)
    api = FakeApi(*fake.cluster.all_raw())
    assert run(api, "audit", "verify", "-n", "payments").exit_code == 0
    assert run(api, "report", "environment", "integration").exit_code == 0
    assert "Unreadable" not in run(api, "board").stdout
    assert "upgrade this lockflight" in run(api, "audit", "verify", "-n", "ledger").stdout

    await store_unreadable(fake, {**other, "metadata": {"name": "payments-0000000002", "namespace": ROOT}}, intake)
    api = FakeApi(*fake.cluster.all_raw())
    assert "Unreadable: audit record payments-0000000002 cannot be read" in run(api, "board").stdout
    assert run(api, "audit", "verify", "-n", "payments").exit_code == 1
    assert run(api, "report", "environment", "integration").exit_code == 1


async def test_an_invalid_link_to_the_archive_stops_only_its_own_chain(fake: FakeWorld) -> None:
    subject = AuditSubject(kind="Promotion", namespace="", name="p", uid="1")
    with suppress(UnreachableError):
        await fake.process.deps.audit.seal("ledger", AuditEntry(AuditAction.ARCHIVED, subject))
    trail, entry = (
        AuditTrail(fake.cluster, fake.clock, ROOT, persons=BUILT_IN),
        AuditEntry(AuditAction.FINISHED, subject),
    )
    await trail.seal("payments", entry)
    with pytest.raises(UnreachableError, match="ledger-0000000001"):
        await trail.seal("ledger", entry)


async def test_a_fresh_list_reports_a_rule_that_the_watch_has_not_delivered(fake: FakeWorld) -> None:
    async def all_items(*_: object) -> AsyncIterator[dict[str, Any]]:
        yield {
            "metadata": {"name": "newer", "namespace": ROOT, "resourceVersion": "7"},
            "spec": gallery.ENDLESS | NEWER,
        }

    hub = KubeCluster(cast("Any", SimpleNamespace(all_items=all_items)), fake.clock)
    hub.on_unreadable = Intake(fake.process.store, report=lambda *_: None).on_update
    assert await hub.list("FreezeWindow", ROOT) == ()
    assert [key.name for key in fake.process.store.unreadable(["FreezeWindow"], ROOT)] == ["newer"]
