"""A component with overlays gets that of its environment, or the release does not enter."""

from typing import Any

from lockflight.policy.common.digests import release_digest
from lockflight.policy.plans.values.merging import merge_layers
from tests.unit.policy.builders import component, environment, release
from tests.workflow.world import INTEGRATION, FakeWorld


def _values(manifests: dict[str, Any]) -> Any:
    other = {"overlays": {"uat": True, "production": False}}
    made = release(components=[component("app", manifests=manifests)], environments={"production": {"values": other}})
    spec = environment(values=other).spec
    return merge_layers(made, made.spec.parts()[0], "production", spec, [("Secret a", other)]).values


def test_no_values_select_another_overlay() -> None:
    assert _values({"environments": ["uat", "production"]}) == {"overlays": {"production": True}}
    assert _values({}) == {}


def test_the_environments_with_overlays_are_part_of_the_release_digest() -> None:
    variants: list[dict[str, Any]] = [{}, {"manifests": {}}, {"manifests": {"environments": ["uat"]}}]
    assert len({release_digest(release(components=[component("app", **v)]), {"app": "a"}) for v in variants}) == 3


async def test_an_environment_without_an_overlay_is_named_early_and_gets_nothing() -> None:
    fake = FakeWorld()
    await fake.environment("integration", INTEGRATION)
    for name in ("first-test", "last-test"):
        await fake.environment(name, {**INTEGRATION, "autoPromote": False, "promotesFrom": ["integration"]})
    parts = [{"name": "app", "chart": fake.chart(), "manifests": {"environments": ["integration"]}}]
    name = await fake.release("1.0.0", components=parts)
    await fake.promote(name, "integration")
    await fake.settle()

    obstacles = (await fake.status("Release", name))["obstacles"]
    assert [(each["environments"], each["message"].rpartition(" ")[2]) for each in obstacles] == [
        (["first-test"], "first-test/app=PATH"),
        (["last-test"], "last-test/app=PATH"),
    ]
    promotion = await fake.promote(name, "first-test")
    await fake.settle()

    status = await fake.status("Promotion", promotion)
    binding = next(gate for gate in status["gates"] if gate["name"] == "Binding")
    assert (status["phase"], binding["reason"], status.get("components", [])) == ("Rejected", "NoOverlay", [])
    assert (await fake.status("Promotion", f"{name}-integration"))["phase"] == "Succeeded"
