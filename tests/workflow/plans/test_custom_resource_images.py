"""An image in a custom resource has to have passed upstream, although Lockflight does not know its controller."""

import pytest

from lockflight.policy.plans.images import other_images
from lockflight.ports.helm import Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, PRODUCTION

TESTED, OTHER = "registry.example/connect:1.0", "registry.example/connect:latest"
EMERGENCIES = {"changeControl": PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "ecab"}]}}}


def connector(spec, api="kafka.strimzi.io/v1beta2"):
    return {"apiVersion": api, "kind": "KafkaConnect", "metadata": {"name": "c"}, "spec": spec}


def chart(job):
    image = job.values.get("connector", TESTED)
    return Rendered((*rendering(job).objects, *([connector({"image": image})] if image else [])))


async def stack(world, integration=None, **production):
    world.helm._render = chart
    await world.environment("integration", {**INTEGRATION, "autoPromote": True, "values": integration or {}})
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"], **production})


async def ship(world, version, strategy="Uninstall", *, emergency=False):
    """The verdict of gate Artifacts in production, once the release's change is approved."""
    release = await world.release(version)
    await world.settle()
    await (world.emergency if emergency else world.change)(f"chg-{version}", release, strategy)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve(f"chg-{version}", role="ecab" if emergency else "cab")
    await world.advance(minutes=1)
    return next(each for each in (await world.status("Promotion", promotion))["gates"] if each["name"] == "Artifacts")


async def test_the_same_text_as_upstream_is_deployed_unchanged(fake):
    await stack(fake)
    await ship(fake, "1.0.0")
    assert await fake.running("production") == {"app": "1.0.0"}
    assert TESTED not in fake.helm.deployed("payments-production", "payments-app").job.images


async def test_another_image_waits_until_the_environment_has_the_tested_one(fake):
    await stack(fake, values={"connector": OTHER})
    gate = await ship(fake, "1.0.0")
    assert (gate["outcome"], gate["reason"]) == ("Waiting", "ImageNotTestedUpstream")
    assert OTHER in gate["message"]
    steps = (await fake.status("Promotion", "payments-1.0.0-production"))["nextSteps"]
    assert "kubectl -n payments edit lfenv production" in [each.get("kubectl") for each in steps]
    assert await fake.running("production") == {}
    await fake.edit("Environment", "production", values={})
    await fake.advance(minutes=1)
    await fake.approve("chg-1.0.0")
    await fake.advance(minutes=1)
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_a_local_image_needs_no_test(fake):
    await stack(fake, values={"connector": OTHER}, entry={"images": {"local": [OTHER]}})
    await ship(fake, "1.0.0")
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_an_emergency_goes_on_and_says_so_but_the_next_release_waits(fake):
    await stack(fake, values={"connector": OTHER}, **EMERGENCIES)
    assert OTHER in (await ship(fake, "1.0.0", emergency=True))["message"]
    assert await fake.running("production") == {"app": "1.0.0"}
    assert (await ship(fake, "1.1.0", "HelmRollback"))["reason"] == "ImageNotTestedUpstream"


async def test_an_image_from_a_secret_only_goes_on_in_an_emergency(fake):
    fake.cluster.configs["Secret", "payments", "own", "values.yaml"] = f"connector: {OTHER}".encode()
    await stack(fake, valuesFrom=[{"kind": "Secret", "name": "own"}], **EMERGENCIES)
    assert "names an image from a Secret" in (await ship(fake, "1.0.0"))["message"]
    assert OTHER not in (await ship(fake, "1.0.1", emergency=True))["message"]
    assert await fake.running("production") == {"app": "1.0.1"}


async def test_what_runs_stays_if_nothing_upstream_can_be_compared_with_it(fake):
    await stack(fake, {"connector": ""}, **EMERGENCIES)
    await ship(fake, "1.0.0", emergency=True)
    assert (await ship(fake, "1.1.0", "HelmRollback"))["outcome"] == "Passed"
    await fake.edit("Environment", "production", values={"connector": OTHER})
    assert (await ship(fake, "1.2.0", "HelmRollback"))["reason"] == "ImageNotTestedUpstream"


@pytest.mark.parametrize(
    ("spec", "found"),
    [
        ({"dockerImage": "registry.example/spilo"}, ["registry.example/spilo"]),
        ({"nodes": [{"imageName": "redis:7"}]}, ["redis:7"]),
        ({"image": {"registry": "registry.example", "repository": "app", "tag": 2}}, ["registry.example/app:2"]),
        ({"image": "projects/debian-cloud/global/images/family/debian-12"}, []),
        ({"image": "Canonical:UbuntuServer:22.04-LTS:latest"}, []),
        ({"image": "https://shop.example/logo.png", "imagePullPolicy": "Always"}, []),
        ({"template": {"containers": [{"image": TESTED}]}}, []),
    ],
)
def test_what_counts_as_an_image(spec, found):
    assert list(other_images([connector(spec)])) == found
    assert not other_images([connector(spec, "apiextensions.k8s.io/v1"), connector(spec, "v1")])
