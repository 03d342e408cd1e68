"""The same digest is the same image, in the registries that an environment names."""

from typing import Any

import pytest

from lockflight.policy.plans.images import images_of, is_copy_of, with_images, with_planned_names
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, FakeWorld

DIGEST, OTHER = "@sha256:" + "1" * 64, "@sha256:" + "2" * 64
TESTED = f"staging.example/shop/app:1.0{DIGEST}"
COPY = f"released.example/shop/app{DIGEST}"


@pytest.mark.parametrize(
    ("image", "registry", "is_copy"),
    [
        (COPY, "released.example", True),
        (COPY, "Released.example:443/shop", True),
        (f"app{DIGEST}", "docker.io/library", True),
        (COPY, "released.example/sho", False),
        (f"released.example.org/shop/app{DIGEST}", "released.example", False),
        (f"released.example:5000/shop/app{DIGEST}", "released.example", False),
        (f"released.example/shop/app{OTHER}", "released.example", False),
        ("released.example/shop/app:1.0", "released.example", False),
    ],
)
def test_a_copy_has_the_digest_and_is_in_a_named_registry(image: str, registry: str, *, is_copy: bool) -> None:
    assert is_copy_of(image, TESTED, [registry]) is is_copy


def test_a_copy_stands_only_for_the_image_of_its_own_container() -> None:
    def pod(app: str, proxy: str) -> dict[str, Any]:
        return {"spec": {"containers": [{"name": "app", "image": app}, {"name": "proxy", "image": proxy}]}}

    named = with_planned_names(pod(COPY, COPY), [pod(TESTED, f"proxy{OTHER}")], ["released.example"])
    assert named == pod(TESTED, COPY)


def _with_image(obj: Any, image: str) -> Any:
    return with_images([obj], dict.fromkeys(images_of(obj), image))[0]


async def _promoted(fake: FakeWorld, image: str, registries: list[str]) -> dict[str, Any]:
    """The status of a promotion whose environment renders ``image``, after integration has tested TESTED."""

    def render(job: HelmJob) -> Rendered:
        own = TESTED if job.namespace.endswith("integration") else image
        return Rendered(tuple(_with_image(obj, own) for obj in rendering(job).objects))

    fake.helm._render = render
    entry = {**INTEGRATION.get("entry", {}), **({"images": {"registries": registries}} if registries else {})}
    await fake.environment("integration", INTEGRATION)
    await fake.environment("next", {**INTEGRATION, "promotesFrom": ["integration"], "entry": entry})
    release = await fake.release("1.0.0")
    await fake.promote(release, "integration")
    await fake.settle()
    promotion = await fake.promote(release, "next")
    await fake.settle()
    return dict(await fake.status("Promotion", promotion))


@pytest.mark.parametrize(
    ("image", "registries", "phase", "text"),
    [
        (COPY, ["released.example"], "Succeeded", "all passed upstream"),
        (COPY, ["a.example"], "Rejected", "spec.entry.images.registries: [a.example, released.example]"),
        (f"released.example/shop/app{OTHER}", ["released.example"], "Rejected", "entry.images.local"),
    ],
)
async def test_gate_artifacts_accepts_a_copy(
    fake: FakeWorld, image: str, registries: list[str], phase: str, text: str
) -> None:
    status = await _promoted(fake, image, registries)
    assert status["phase"] == phase
    assert text in next(str(gate) for gate in status["gates"] if gate["name"] == "Artifacts")


@pytest.mark.parametrize(("registry", "phase"), [("released.example", "Succeeded"), ("a.example", "RolledBack")])
async def test_a_webhook_may_point_to_a_copy(fake: FakeWorld, registry: str, phase: str) -> None:
    fake.helm._render = lambda job: Rendered(tuple(_with_image(obj, TESTED) for obj in rendering(job).objects))
    fake.helm.mutate = lambda obj: _with_image(obj, COPY)
    entry = {**INTEGRATION.get("entry", {}), "images": {"registries": [registry]}}
    await fake.environment("integration", {**INTEGRATION, "entry": entry})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == phase
