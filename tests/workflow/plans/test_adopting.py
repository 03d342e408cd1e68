"""Adopting Helm releases that existed before Lockflight."""

from typing import Any

from lockflight.policy.plans.model import HelmStatus, Revision
from tests.waiting import MAX_WAIT
from tests.workflow.world import INTEGRATION, FakeWorld


async def there(fake: FakeWorld, name: str = "billing") -> None:
    """Somebody deployed it by hand."""
    await fake.environment("integration", INTEGRATION)
    fake.helm.put("payments-integration", Revision(name, 3, HelmStatus.DEPLOYED))


async def adopted(fake: FakeWorld, version: str = "1.0.0", helm_release: str | None = "billing", **given: Any) -> str:
    component = {"name": "api", "chart": fake.chart(), "values": {"greeting": version}}
    component |= {"releaseName": helm_release} if helm_release else {}
    release = await fake.release(version, **{"components": [component], **given})
    name = await fake.promote(release, "integration", name=f"take-{version}")
    await fake.settle()
    return name


def status(fake: FakeWorld, name: str = "billing") -> list[tuple[int, str]]:
    return [(k.revision.revision, k.revision.status.value) for k in fake.helm.history("payments-integration", name)]


async def test_adopting_a_helm_release_upgrades_it_in_place(fake: FakeWorld) -> None:
    await there(fake)
    assert await fake.phase(await adopted(fake)) == "Succeeded"
    assert status(fake)[-1] == (4, "deployed")
    assert ("uninstall", "billing") not in fake.helm.calls
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert (row["application"], row["release"]) == ("payments", "payments-1.0.0")


async def test_a_helm_release_is_only_adopted_on_request(fake: FakeWorld) -> None:
    await there(fake, "payments-api")
    kept = await adopted(fake, helm_release=None)
    assert await fake.gate(kept, "Binding") == "Unmanaged"
    assert "releaseName: payments-api" in await fake.succeeded_message(kept)


async def test_the_helm_release_of_another_application_is_never_adopted(fake: FakeWorld) -> None:
    await there(fake)
    # Both run in one namespace.
    await fake.edit("Environment", "integration", target={"namespace": "payments-integration"})
    await fake.release("1.0.0", name="shop-1", application="shop", components=[
        {"name": "api", "releaseName": "billing", "chart": fake.chart()}
    ])  # fmt: skip
    await fake.promote("shop-1", "integration")
    await fake.settle()
    kept = await adopted(fake)
    assert await fake.gate(kept, "Binding") == "ClaimedByOtherApplication"
    assert status(fake) == [(3, "superseded"), (4, "deployed")]


async def test_a_failed_adoption_leaves_the_helm_release(fake: FakeWorld) -> None:
    await there(fake)
    fake.helm.fail("billing")
    failed = await adopted(fake)
    assert await fake.phase(failed) == "Failed"
    assert ("uninstall", "billing") not in fake.helm.calls
    assert "has no verified revision to roll back to and is left as it is" in await fake.succeeded_message(failed)


async def test_an_adopted_helm_release_is_managed_like_any_other(fake: FakeWorld) -> None:
    await there(fake)
    await adopted(fake)
    fake.helm.fail("billing")
    assert await fake.phase(await adopted(fake, "1.1.0")) == "RolledBack"
    assert await fake.phase(await adopted(fake, "1.2.0")) == "Succeeded"

    back = await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    assert await fake.phase(back) == "Succeeded"
    gone = await fake.promote("payments-1.0.0", "integration", name="remove", action="Remove")
    await fake.settle()
    assert await fake.phase(gone) == "Succeeded"
    assert status(fake) == []


async def test_another_process_continues_an_interrupted_adoption(fake: FakeWorld) -> None:
    await there(fake)
    fake.may_continue = fake.helm.hang("billing")
    component = {"name": "api", "releaseName": "billing", "chart": fake.chart(), "values": {"greeting": "x"}}
    await fake.promote(await fake.release("1.0.0", components=[component]), "integration", name="take")
    import asyncio

    await fake.watch()
    fake.task = asyncio.ensure_future(fake.process.settle())
    async with asyncio.timeout(MAX_WAIT):
        while not fake.helm.hanging("billing"):  # noqa: ASYNC110 - it yields, nothing is waited for
            await asyncio.sleep(0)
    await fake.kill()
    await fake.restart()
    await fake.advance(minutes=1)
    assert await fake.phase("take") == "Succeeded"
    assert (await fake.status("Promotion", "take"))["application"] == "payments"
