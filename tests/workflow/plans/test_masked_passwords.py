"""Records and the archive have masks for passwords. What comes back from them gets the real ones, or does not run."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.policy.audit.retention import finished
from tests.workflow.hubs import Hub
from tests.workflow.retention import as_folder, prune
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, FakeWorld


def recorded_values(world: FakeWorld) -> dict[str, str]:
    values: dict[str, str] = world.records(AuditAction.RULES_CHANGED)[-1].spec.facts["spec"]["values"]
    return values


async def test_values_that_were_copied_from_a_record_are_not_deployed(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "values": {"password": "hunter2"}})
    await fake.settle()
    await fake.edit("Environment", "integration", values=recorded_values(fake))
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert "copied from an audit record" in str((await fake.status("Promotion", promotion))["gates"])
    await fake.edit("Environment", "integration", values={"password": "hunter2"})
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_restore_needs_the_real_password_of_a_rule_that_changed_after_the_backup() -> None:
    old = Hub()
    await old.install()
    await old.settle()
    await old.back_up()
    await old.edit("Environment", "uat", values={"password": "hunter2"})
    await old.settle()
    new = await old.lose()
    for values in (recorded_values(old), {"password": "hunter3"}):
        await new.edit("Environment", "uat", values=values)
        assert "with the real secrets in place of their masks" in (await new.restore()).message
    await new.edit("Environment", "uat", values={"password": "hunter2"})
    assert (await new.restore()).state is OrderState.DONE


async def test_an_archived_release_gets_its_password_from_one_that_stays(
    fake: FakeWorld, tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(finished, "KEPT_PROMOTIONS", 1)
    await fake.environment("integration", INTEGRATION)
    for minor, password in enumerate(("hunter1", "hunter1", *["hunter2"] * 3)):
        release = await fake.release(f"1.{minor}.0", values={"app": {"password": password}})
        await fake.promote(release, "integration")
        await fake.advance(hours=1)
    await fake.advance(days=100)
    await prune(fake)
    releases = {each.metadata.name for each in fake.cluster.everything() if each.kind == "Release"}
    assert releases == {"payments-1.1.0", "payments-1.3.0", "payments-1.4.0"}

    async def restore(version: str) -> str:
        arguments = ["release", "restore", f"payments-{version}", "--archive", str(as_folder(fake, tmp_path))]
        return " ".join((await run_as(fake, "olga", arguments, "payments")).output.split())

    await restore("1.2.0")
    assert (await fake.raw("Release", "payments-1.2.0"))["spec"]["components"][0]["values"]["password"] == "hunter2"
    await fake.delete("Release", "payments-1.1.0")
    assert "no release in the cluster has the same ones" in await restore("1.0.0")
