"""Charts name images by tag, and every environment runs the same ones."""

from tests.workflow.world import INTEGRATION, UAT, FakeWorld

TAG = "registry.example/app:1.0"
VALUES = {"app": {"image": TAG}}
SYSTEM_TEST = {"tier": "SystemTest", "autoPromote": False, "promotesFrom": ["integration"]}


def deployed(fake: FakeWorld, environment: str) -> str:
    """The image that payments-app has in an environment."""
    (deployment,) = (obj for ref, obj in fake.helm.live(fake.target(environment)).items() if ref.kind == "Deployment")
    return str(deployment["spec"]["template"]["spec"]["containers"][0]["image"])


async def promote(fake: FakeWorld, release: str, environment: str, **spec: str) -> str:
    promotion = await fake.promote(release, environment, **spec)
    await fake.settle()
    return promotion


async def test_a_tag_is_resolved_once_for_all_environments(fake: FakeWorld) -> None:
    pinned = fake.images.push(TAG)
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    release = await fake.release("1.0.0", values=VALUES)
    assert await fake.phase(await promote(fake, release, "integration")) == "Succeeded"
    assert (await fake.status("Release", release))["images"] == [{"name": TAG, "reference": pinned}]

    fake.images.push(TAG, "moved")
    uat = await promote(fake, release, "uat")

    assert await fake.gate(uat, "Artifacts") == "Passed"
    assert deployed(fake, "integration") == deployed(fake, "uat") == pinned
    assert fake.images.asked == [TAG]


async def test_without_the_registry_integration_goes_on_and_uat_says_what_is_missing(fake: FakeWorld) -> None:
    fake.images.push(TAG)
    fake.images.down = True
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    release = await fake.release("1.0.0", values=VALUES)
    assert await fake.phase(await promote(fake, release, "integration")) == "Succeeded"
    assert deployed(fake, "integration") == TAG
    obstacles = (await fake.status("Release", release))["obstacles"]
    assert [row["environments"] for row in obstacles if row["gate"] == "Artifacts"] == [["uat"]]

    uat = await promote(fake, release, "uat")
    assert await fake.gate(uat, "Artifacts") == "ImageNotResolved"
    assert "registry.example cannot be reached" in await fake.succeeded_message(uat)

    fake.images.down = False
    await fake.advance(minutes=2)
    assert await fake.gate(uat, "Artifacts") == "ImageNotTestedUpstream"
    assert f"promote {release} to integration again" in await fake.succeeded_message(uat)

    await promote(fake, release, "integration", name="again")
    assert await fake.gate(uat, "Artifacts") == "Passed"
    assert deployed(fake, "uat") == deployed(fake, "integration") != TAG


async def test_a_tier_that_allows_tags_accepts_what_ran_upstream_by_tag(fake: FakeWorld) -> None:
    fake.images.push(TAG)
    fake.images.down = True
    await fake.environment("integration", INTEGRATION)
    await fake.environment("systest", SYSTEM_TEST)
    release = await fake.release("1.0.0", values=VALUES)
    await promote(fake, release, "integration")
    fake.images.down = False
    await fake.advance(minutes=2)

    assert await fake.gate(await promote(fake, release, "systest"), "Artifacts") == "Passed"


async def test_a_deployment_ends_with_the_images_that_it_began_with(fake: FakeWorld) -> None:
    fake.images.push(TAG)
    fake.images.down = True
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    release = await fake.release("1.0.0", values={"app": VALUES["app"], "web": VALUES["app"]})
    promotion = await fake.promote(release, "integration")
    await fake.until_hanging()
    await fake.kill()
    fake.images.down = False
    await fake.restart()

    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    assert fake.images.asked.count(TAG) > 1
    kept = [fake.helm.deployed(fake.target("integration"), f"payments-{name}") for name in ("app", "web")]
    assert [each.job.images for each in kept if each is not None and each.job is not None] == [{}, {}]


async def test_a_config_release_keeps_the_images_of_its_base(fake: FakeWorld) -> None:
    pinned = fake.images.push(TAG)
    await fake.environment("integration", INTEGRATION)
    base = await fake.release("1.0.0", values=VALUES)
    await promote(fake, base, "integration")
    fake.images.push(TAG, "moved")

    values = {"app": {**VALUES["app"], "replicaCount": 2}}
    config = await fake.release(
        "1.0.0+cfg.1", name="payments-cfg", values=values, type="Config", basedOn={"name": base}
    )
    assert await fake.phase(await promote(fake, config, "integration")) == "Succeeded"
    assert deployed(fake, "integration") == pinned
