"""The clusters of an environment run different releases, or a removal stops between them. The way out stays open."""

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.history.test_migrations import deploy
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_left_by_a_failure import APP, ROLLBACK, TARGET, say
from tests.workflow.promotions.test_stops_while_applying import STOPS, stop_during
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.world import PRODUCTION, FakeWorld

REMOVE = "remove payments --env production --reason Broken --assessment Unused --yes"
REMOVAL = "payments-1.1.0-production-remove"


@played_once
async def first_release(world: FakeWorld) -> None:
    await regions(world, PRODUCTION | {"changeControl": PRODUCTION["changeControl"] | {"emergency": RULE}})
    await approved(world)
    await world.advance(hours=2)


@played_once
async def in_the_pause(world: FakeWorld) -> None:
    await first_release(world)
    await approved(world, "1.1.0", strategy="HelmRollback")


@played_once
async def failed_in_us(world: FakeWorld) -> None:
    await in_the_pause(world)
    world.helm.fail(APP)
    await world.advance(hours=2)


async def stopped_in_eu(world: FakeWorld) -> None:
    await first_release(world)
    stop_during(world, STOPS["hold"], f"eu/{TARGET}", APP)
    await approved(world, "1.1.0", strategy="Manual")
    del world.helm.upgrade


async def remove(world: FakeWorld, change: str = REMOVAL) -> None:
    await say(world, REMOVE)
    await world.approve(change)
    await world.advance(minutes=1)


@pytest.mark.parametrize("difference", [in_the_pause, failed_in_us, stopped_in_eu])
async def test_an_emergency_removes_both_releases(fake: FakeWorld, difference) -> None:
    await difference(fake)
    await say(fake, "emergency remove payments --env production --incident INC-1 --name inc --yes")
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}
    (plan,) = (await fake.status("ChangeRequest", "inc"))["plans"]
    assert ("of payments-1.1.0" in plan["summary"], "of payments-1.0.0" in plan["summary"]) == (True, True)
    await fake.approve("inc", "erin", role="ecab")
    await fake.advance(minutes=1)
    await fake.advance(hours=2)
    assert (await fake.phase(REMOVAL), versions(fake)) == ("Succeeded", {})


async def test_a_removal_is_rejected_if_no_cluster_runs_its_release(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    removal = await fake.promote(await fake.release("1.2.0"), "production", name="other", action="Remove")
    await fake.advance(minutes=1)
    assert (await fake.phase(removal), await fake.gate(removal, "Binding")) == ("Rejected", "ReleaseNotDeployed")


async def test_the_first_change_covers_no_uninstall_while_one_cluster_has_a_later_release(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    under = {"action": "Remove", "changeRequestRef": {"name": "chg-1.0.0"}}
    await fake.promote("payments-1.0.0", "production", name="uninstall", **under)
    await fake.advance(minutes=1)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}


async def test_a_removal_names_every_cluster_that_it_has_emptied(fake: FakeWorld) -> None:
    await in_the_pause(fake)
    await remove(fake)
    assert f"removed from eu/{TARGET}, us/{TARGET}: {APP}" in await fake.succeeded_message(REMOVAL)
    (plan,) = (await fake.status("ChangeRequest", REMOVAL))["plans"]
    assert "in eu" in plan["summary"]


async def test_a_removal_that_fails_in_the_second_cluster_says_so_and_can_be_repeated(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    uninstall = fake.helm.uninstall

    async def fail_in_us(namespace: str, *arguments, **options):
        if namespace == f"us/{TARGET}":
            fake.helm.fail(APP, at="hook")
        return await uninstall(namespace, *arguments, **options)

    fake.helm.uninstall = fail_in_us
    await remove(fake)
    del fake.helm.uninstall
    assert versions(fake) == {"us": "1.0.0"}
    (record,) = (each.spec for each in fake.records(AuditAction.FINISHED) if each.spec.subject.name == REMOVAL)
    assert "payments was removed in eu, but not in us" in record.dump()["facts"]["message"]
    await remove(fake, "payments-1.0.0-production-remove")
    assert versions(fake) == {}


async def test_nobody_is_told_to_roll_back_a_migration_that_one_cluster_has(fake: FakeWorld) -> None:
    await first_release(fake)
    promotion = await deploy(fake, "1.1.0", irreversible=["app"])
    fake.helm.fail(APP, at="hook")
    await fake.advance(hours=2)
    said = await fake.succeeded_message(promotion)
    assert said.endswith("promote payments-1.1.0 --env production; it is irreversible, so there is no way back")


async def test_a_rollback_that_uninstalls_asks_about_every_cluster(fake: FakeWorld) -> None:
    await first_release(fake)
    assert f"by uninstalling payments-1.0.0 from eu/{TARGET}, us/{TARGET}?" in await say(fake, ROLLBACK)
    assert versions(fake) == {}
