"""An environment's rules for applying reach Helm, and approvals are bound to them."""

from lockflight.ports.helm import ApplyOptions
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

RULES = {"unknownFields": "Ignore", "noWaitFor": ["Deployment/worker-*"]}


async def test_upgrades_and_rollbacks_get_them(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "helm": RULES})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    fake.helm.fail("payments-app")
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    assert fake.helm.options == [ApplyOptions(ignore_unknown_fields=True, no_wait_for=("Deployment/worker-*",))] * 3


async def test_they_are_part_of_the_plan(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    before = (await fake.status("ChangeRequest", "chg-1"))["planDigest"]
    await fake.edit("Environment", "production", helm=RULES)
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-1"))["planDigest"] != before
