"""What has left the cluster is not forgotten when the cluster is lost."""

from contextlib import suppress

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit import release_records
from lockflight.policy.audit.archive import RESTORE_PREFIX, restore_order
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.policy.audit.chain import head_of
from lockflight.policy.audit.retention import finished
from lockflight.ports.errors import UnreachableError
from tests.workflow.audit.test_release_retention import deploy
from tests.workflow.faults import Killed, Strike
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.retention import SHORTEST, archive_records, prune, with_archive
from tests.workflow.targets.test_clusters import THERE
from tests.workflow.world import ROOT, UAT, FakeWorld

OTHER_CONTENT = {"values": {"app": {"other": True}}}


async def pass_uat(hub: Hub, version: str) -> None:
    release = await hub.release(version)
    await hub.settle()
    promotion = await hub.promote(release, "uat")
    await hub.settle()
    await hub.sign_off(promotion, "carol")
    await hub.advance(hours=1)


async def is_used(hub: Hub, version: str) -> bool:
    release = await hub.release(version, name=f"other-{version}", **OTHER_CONTENT)
    promotion = await hub.promote(release, "integration", name=f"try-{version}")
    await hub.settle()
    return await hub.gate(promotion, "Version") == "VersionReused"


async def test_a_restore_from_before_a_removal_opens_no_gate(monkeypatch) -> None:
    monkeypatch.setattr(finished, "KEPT_PROMOTIONS", 1)
    hub, old = await backed_up_hub(), {"payments-1.2.0", "payments-1.2.0-uat"}
    for minor in range(2, 6):
        await pass_uat(hub, f"1.{minor}.0")
        if minor == 2:
            await hub.back_up()
    await hub.advance(days=2)
    await prune(hub, SHORTEST)
    assert {*old, "payments-1.3.0"}.isdisjoint(hub.names("Release") | hub.names("Promotion"))

    hub = await hub.lose()
    assert (await hub.restore()).state is OrderState.DONE
    await hub.resume()
    assert old <= hub.names("Release") | hub.names("Promotion")
    assert "payments-1.3.0" not in hub.names("Release")
    assert await is_used(hub, "1.3.0")

    for version in ("2.0.0", "2.1.0"):
        await pass_uat(hub, version)
    await hub.advance(days=2)
    await prune(hub, SHORTEST)
    assert old.isdisjoint(hub.names("Release") | hub.names("Promotion"))
    assert await is_used(hub, "1.2.0")
    assert [each.version for each in await hub.helm.revisions(THERE, "payments")] == ["1.0.0"]
    assert await hub.findings() == []


@pytest.mark.parametrize("strike", [None, Strike(2, "before"), Strike(2, "lost"), Strike(3, "after")])
async def test_a_chain_continues_with_more_than_one_record_can_take(fake: FakeWorld, strike, monkeypatch) -> None:
    monkeypatch.setattr(release_records, "MAX_LINKED", 2)
    await fake.environment("uat", UAT)
    versions = [f"1.{minor}.0" for minor in range(5)]
    for version in versions:
        await deploy(fake, version, "uat", values={"app": {"unschedulable": True}})
    await archive_records(fake)
    head = head_of([each for each in fake.records() if each.spec.stack == "payments"][-1].spec)

    new = FakeWorld()
    new.clock.move_to(fake.clock.now())
    new.archive = with_archive(fake)
    new.cluster.annotations[ROOT] = {f"{RESTORE_PREFIX}payments": restore_order("rita", head)}
    await new.restart()
    new.faults.strike = strike
    with suppress(Killed):
        await archive_records(new)
    assert new.faults.strike is None
    await new.restart()
    if len(new.records(AuditAction.IMPORTED)) < 3:
        # Gates must not decide on a part of it.
        with pytest.raises(UnreachableError, match="still being continued"):
            await new.process.deps.audit.release_records("payments")
    await archive_records(new)
    await new.restart()

    records = await new.process.deps.audit.release_records("payments")
    assert len(new.records(AuditAction.IMPORTED)) == 3
    assert [each for each in versions if records.used_versions("payments", each)] == versions
    assert len(records.adverse_events("payments")) == len(versions)
