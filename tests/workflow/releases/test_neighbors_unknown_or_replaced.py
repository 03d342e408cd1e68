"""An application is unknown after a restore, or was uninstalled by hand. Other applications take that into account."""

from copy import deepcopy

from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.promotions.test_removing import removal
from tests.workflow.releases.test_neighbors_in_rare_states import say, two_components, uninstall_a_component
from tests.workflow.releases.test_requires import NEEDS, brought, ledger
from tests.workflow.targets.test_clusters import THERE
from tests.workflow.world import FakeWorld


async def approved_for_production(hub: Hub, release: str, strategy: str) -> str:
    await hub.settle()
    promotion = await hub.promote(release, "uat")
    await hub.settle()
    await hub.sign_off(promotion, "carol")
    await hub.change(f"chg-{release}", release, strategy)
    await hub.settle()
    await hub.approve(f"chg-{release}")
    await hub.settle()
    return release


async def test_what_went_live_after_the_backup_keeps_what_it_requires() -> None:
    place = THERE.replace("payments", "ledger")

    async def with_namespaces(hub: Hub) -> Hub:
        hub.cluster.put_namespace(place, stack="payments", environment="production", tier="Production")
        await hub.create_target_namespace("integration", "Integration", "ledger")
        await hub.create_target_namespace("uat", "UAT", "ledger")
        return hub

    old = await with_namespaces(await backed_up_hub())
    await old.promote(await approved_for_production(old, await ledger(old, "1.2.0"), "Uninstall"), "production")
    dependent = await approved_for_production(old, await old.release("1.2.0", requires=NEEDS), "HelmRollback")
    await old.advance(minutes=1)
    await old.back_up()
    assert await old.phase(await brought(old, dependent, "production")) == "Succeeded"
    hub = await with_namespaces(await old.lose())
    hub.helm._kept.update({key: deepcopy(rows) for key, rows in old.helm._kept.items() if key[0] == place})
    await hub.restore()
    await hub.resume()
    assert "payments: unknown" in (await hub.status("Environment", "production"))["running"]

    assert await hub.gate(await brought(hub, await ledger(hub, "2.0.0"), "production"), "Requires") == "BreaksDependent"
    assert await hub.gate(await removal(hub, "ledger-1.2.0", "production"), "Requires") == "RequiredByDependent"
    fits = await brought(hub, await ledger(hub, "1.3.0"), "production")
    assert await hub.gate(fits, "Requires") == "NotTestedTogether"
    said = await say(hub, "remove ledger --env production --reason Unused --assessment Small")
    assert "payments-1.2.0 may run in production and requires ledger" in said


async def test_nothing_is_recorded_as_verified_beside_what_was_uninstalled_by_hand(fake: FakeWorld) -> None:
    await two_components(fake)
    await uninstall_a_component(fake)
    promotion = await brought(fake, await fake.release("1.0.0"))
    assert await fake.phase(promotion) == "Succeeded"
    assert not (await fake.status("Promotion", promotion)).get("beside")
