"""A release keeps the chart that it was created with."""

from tests.workflow.world import FakeWorld


async def test_other_bytes_under_the_same_digest_are_not_applied(fake: FakeWorld) -> None:
    await fake.environment("integration", {"tier": "Integration", "autoPromote": False})
    release = await fake.release("1.0.0")
    await fake.settle()
    (component,) = (await fake.status("Release", release))["components"]
    # Another operator takes over on a node that has not pulled the chart yet.
    fake.charts.archives[component["chartDigest"]] = "sha256:" + "e" * 64
    fake.charts.forget_pulled()
    await fake.restart()
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    assert await fake.history("integration") == []
    assert "push the chart under a new version" in await fake.succeeded_message(promotion)
