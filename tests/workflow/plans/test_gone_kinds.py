"""The way back to a release with an object whose kind the cluster no longer has."""

from typing import Any

from lockflight.adapters.helm_program import Capabilities
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

APP, TARGET, KIND = "payments-app", "payments-integration", ("old.example.com", "Scrape")
WORKLOAD = {"template": {"spec": {"containers": [{"name": "app", "image": "registry.example/app@sha256:" + "a" * 64}]}}}
LEFT_OUT = "left out, because the cluster no longer has its kind: Scrape web"


def with_scrape(job: HelmJob) -> Rendered:
    scrape = {"apiVersion": "old.example.com/v1", "kind": "Scrape", "metadata": {"name": "web"}}
    extra = [{**scrape, "spec": job.values["scrape"]}] if "scrape" in job.values else []
    return Rendered((*rendering(job).objects, *extra))


async def deploy(fake: FakeWorld, version: str, **values: Any) -> str:
    promotion = await fake.promote(await fake.release(version, values={"app": values}), "integration")
    await fake.settle()
    return promotion


async def retire(fake: FakeWorld, spec: dict[str, Any]) -> None:
    fake.helm._render = with_scrape
    await fake.environment("integration", INTEGRATION)
    assert await fake.phase(await deploy(fake, "1.0.0", scrape=spec)) == "Succeeded"
    fake.helm.gone.add(KIND)


async def test_a_back_out_leaves_it_out_and_names_it_and_that_is_no_drift(fake: FakeWorld) -> None:
    await retire(fake, {"path": "/metrics"})
    fake.helm.fail(APP, at="wait")
    failed = await deploy(fake, "1.1.0")
    assert await fake.phase(failed) == "RolledBack"
    assert LEFT_OUT in await fake.succeeded_message(failed)
    await fake.edit("Environment", "integration", drift={"mode": "Detect"})
    assert await fake.gate(await deploy(fake, "1.2.0"), "Drift") == "Passed"


async def test_after_a_failed_back_out_the_board_has_the_version_of_the_live_objects(fake: FakeWorld) -> None:
    await retire(fake, WORKLOAD)
    fake.helm.fail(APP, at="wait")

    def stays_applied() -> None:
        job = fake.helm.history(TARGET, APP)[1].job
        assert job is not None
        fake.helm.mutate = lambda _: rendering(job).objects[0]

    fake.helm.on_rollback = stays_applied
    assert await fake.phase(await deploy(fake, "1.1.0", replicaCount=2)) == "Failed"
    (target,) = (await fake.status("Environment", "integration"))["targets"]
    assert (target["state"], target["components"][0]["liveVersions"]) == ("Mixed", ["1.1.0"])
    assert "mixed [payments-app 1.1.0 (incomplete)]" in (await run_as(fake, "jo", ["board"], fake.stack)).output
    assert (await fake.status("Environment", "integration"))["running"] == "payments 1.1.0 (Mixed)"

    fake.helm.gone, fake.helm.mutate, fake.helm.on_rollback = set(), lambda obj: obj, lambda: None
    await run_as(fake, "jo", ["rollback", "payments", "--env", "integration"], fake.stack)
    await fake.settle()
    (target,) = (await fake.status("Environment", "integration"))["targets"]
    assert (target["state"], target["version"]) == ("Succeeded", "1.0.0")


def test_a_kind_is_not_gone_if_it_has_another_version_or_its_api_does_not_answer() -> None:
    cluster = Capabilities("v1.37", ("new.example.com/v2/Scrape",), silent_groups=frozenset({"slow.example.com"}))
    assert cluster.lacks([KIND, ("new.example.com", "Scrape"), ("slow.example.com", "Scrape")]) == {KIND}


async def test_nobody_is_promised_a_way_back_to_a_workload_whose_kind_is_gone(fake: FakeWorld) -> None:
    fake.helm._render = with_scrape
    await fake.environment("production", PRODUCTION)
    for version, strategy, values in (("1.0.0", "Uninstall", {"scrape": WORKLOAD}), ("1.1.0", "HelmRollback", {})):
        release = await fake.release(version, values={"app": values})
        await fake.change(f"chg-{version}", release, strategy)
        promotion = await fake.promote(release, "production")
        await fake.settle()
        await fake.approve(f"chg-{version}")
        if strategy == "HelmRollback":
            fake.helm.gone.add(KIND)
        await fake.settle()
    assert await fake.gate(promotion, "RollbackPlan") == "NoRollbackTarget"
    assert "no longer has the kind of Scrape/web" in str(await fake.status("ChangeRequest", "chg-1.1.0"))


async def test_a_rollback_to_it_waits_until_the_kind_is_back(fake: FakeWorld) -> None:
    await retire(fake, WORKLOAD)
    await deploy(fake, "1.1.0")
    rollback = await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    assert await fake.gate(rollback, "RollbackPlan") == "NoRollbackTarget"
    fake.helm.gone.clear()
    await fake.advance(minutes=2)
    assert await fake.phase(rollback) == "Succeeded"
