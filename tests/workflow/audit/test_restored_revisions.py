"""A rollback restores what ran, whatever has happened to tags and to the environment's values since."""

from dataclasses import replace

import pytest

from lockflight.policy.plans.images import images_of, with_images
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from tests.fakes.helm import rendering
from tests.workflow.approvals.test_covered_releases import deploy
from tests.workflow.company import live
from tests.workflow.fixes import NEW
from tests.workflow.promotions.test_rollbacks import back, forget
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld, world
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

__all__ = ["world"]

TAG = "registry.example/app:main"
SAME = {"app": {"image": TAG, "greeting": "the same in every release"}}


async def build(fake: FakeWorld, version: str, **spec) -> str:
    """Deploy a release that differs from the others only in what the tag names. Returns that image."""
    image = fake.images.push(TAG, version)
    await fake.promote(await fake.release(version, values=SAME, **spec), "integration")
    await fake.settle()
    return image


async def built(fake: FakeWorld, *versions: str, **environment) -> list[str]:
    await fake.environment("integration", {**INTEGRATION, **environment})
    return [await build(fake, version) for version in versions]


def running(fake: FakeWorld) -> list[str]:
    return [image for obj in fake.helm.live(TARGET).values() for image in images_of(obj)]


async def test_a_rollback_brings_back_the_image_that_the_tag_named_then(fake):
    first, _, _ = await built(fake, "1.0.0", "1.1.0", "1.2.0")
    assert await fake.phase(await back(fake, "1.0.0")) == "Succeeded"
    assert running(fake) == [first]
    assert (await fake.status("Environment", "integration"))["targets"][0]["release"] == "payments-1.0.0"


@pytest.mark.parametrize("deployer", [ARGO_CD, {**ARGO_CD, "type": "Flux"}], ids=["Argo CD", "Flux"])
async def test_a_tool_gets_the_earlier_image(world: ToolWorld, deployer):
    first, _ = await built(world, "1.0.0", "1.1.0", deployer=deployer)
    assert await world.phase(await back(world, "1.0.0")) == "Succeeded"
    assert [image for obj in world.tools.live(TARGET).values() for image in images_of(obj)] == [first]


async def test_without_its_revision_it_does_not_take_that_of_other_images(fake):
    first, _ = await built(fake, "1.0.0", "1.1.0")
    forget(fake, "1.0.0")
    assert await fake.phase(await back(fake, "1.0.0")) == "Succeeded"
    assert running(fake) == [first]


async def test_it_does_not_cross_an_irreversible_build_with_the_same_digest(fake):
    await built(fake, "1.0.0")
    second = await build(fake, "1.1.0", irreversible=["app"])
    assert await fake.phase(await back(fake, "1.0.0")) == "Rejected"
    assert running(fake) == [second]


async def test_a_back_out_skips_a_failed_build_whose_promotion_was_deleted(fake):
    (first,) = await built(fake, "1.0.0", onFailure="Hold", exit={"verification": [{"name": "tests", "helmTest": {}}]})
    fake.helm.fail_test("payments-app")
    await build(fake, "1.1.0")
    assert await fake.phase("payments-1.1.0-integration") == "Failed"
    await fake.delete("Promotion", "payments-1.1.0-integration")
    await fake.edit("Environment", "integration", onFailure="Rollback")
    fake.helm.fail("payments-app")
    await build(fake, "1.2.0")
    assert await fake.phase("payments-1.2.0-integration") == "RolledBack"
    assert running(fake) == [first]


async def test_a_rollback_fails_if_helm_has_recorded_other_images(fake):
    first, second = await built(fake, "1.0.0", "1.1.0")
    read = fake.helm.recorded

    async def recorded(namespace, helm_release, revision):
        found = await read(namespace, helm_release, revision)
        return replace(found, objects=with_images(found.objects, {first: second})) if revision == 3 else found

    fake.helm.recorded = recorded
    status = await fake.status("Promotion", await back(fake, "1.0.0"))
    assert status["phase"] == "Failed"
    assert "revision 3 and the plan differ in these images" in str(status["conditions"])


async def test_the_plan_has_the_earlier_values_and_their_images(fake):
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    before = running(fake)
    await fake.edit("Environment", "integration", values={"image": fake.images.push(TAG)})
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert running(fake) != before
    status = await fake.status("Promotion", await back(fake, "1.0.0"))
    assert status["phase"] == "Succeeded"
    assert status["plan"]["components"][0]["images"] == running(fake) == before


async def go_live(bank, version: str, signed: str, train: str, **spec) -> None:
    release = await bank.tested(version, **spec)
    await bank.until(signed)
    await bank.accept(release, "business")
    await bank.run("jo", f"{NEW} {release}")
    for person in ("carl", "cora"):
        await bank.run(person, f"approve {release}-production --role cab")
    await bank.until(train)
    assert await bank.phase(f"{release}-production") == "Succeeded"


async def test_an_emergency_rollback_needs_no_values_of_today_and_shows_no_secret(tmp_path):
    def render(job: HelmJob) -> Rendered:
        if "queue" in job.values and job.values["greeting"] == "1.1.0":
            raise RenderError("additional property queue is not allowed")
        (deployment,) = rendering(job).objects
        deployment["spec"]["minReadySeconds"] = job.values.get("password", "")
        return Rendered((deployment,))

    bank = await live(tmp_path)
    bank.helm._render, secret = render, ("Secret", bank.stack, "db", "values.yaml")
    bank.cluster.configs[secret] = b"password: hunter-two"
    await bank.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    await bank.settle()
    await bank.approve_rules()
    await go_live(bank, "1.1.0", "2027-02-16", "2027-02-23")
    bank.cluster.configs[secret] = b"{password: hunter-three, queue: live}"
    await bank.until("2027-03-01")
    await go_live(bank, "1.2.0", "2027-03-16", "2027-03-23")
    await bank.until("2027-03-30")
    await bank.run("jo", "emergency rollback payments --env production --incident INC-1 --name inc-1")
    await bank.run("erin", "approve inc-1 --role ecab")
    await bank.advance(minutes=10)
    assert bank.helm.deployed(bank.target("production"), "payments-app").values["password"] == "hunter-two"
    status = await bank.status("ChangeRequest", "inc-1")
    assert [each["field"] for each in status["plans"][0]["changes"]] == ["spec.minReadySeconds"]
    assert status["phase"] in ("Implement", "Review")
    assert status["approvals"][0]["planDigest"] == status["planDigest"]
    assert "hunter" not in str(list(bank.cluster.all_raw()))


async def test_the_change_of_a_rollback_shows_the_earlier_image_and_keeps_its_plan(fake):
    await fake.environment("production", PRODUCTION)
    ran = []
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        await deploy(fake, await fake.release(version), strategy)
        ran.append(fake.helm.live(fake.target("production")))
    await fake.edit("Environment", "production", values={"image": fake.images.push(TAG)})
    await fake.change("back", "payments-1.0.0", "Manual")
    await fake.settle()
    await fake.approve("back", "bob")
    approved = await fake.status("ChangeRequest", "back")
    assert TAG not in str(approved["plans"])
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await fake.settle()
    assert await fake.phase("back") == "Succeeded"
    assert fake.helm.live(fake.target("production")) == ran[0]
    assert (await fake.status("ChangeRequest", "back"))["planDigest"] == approved["planDigest"]
