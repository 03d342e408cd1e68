"""Verification by metrics, the soak, and the watch period, where Argo CD or Flux deploys, and after a canary."""

import asyncio
from datetime import timedelta
from itertools import repeat

import pytest

from lockflight.api.address import namespace_in
from lockflight.api.deployer import CONSENT_ANNOTATION, PIN_ANNOTATION, DeployerType
from lockflight.policy.targets.deployers import flux
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import Rendered
from lockflight.workflow.promotions.canaries import POLL_INTERVAL
from tests.canaries import at_step, rollout, template
from tests.comparing import compare_targets
from tests.fakes.tools import FakeTools, merged, unpacked
from tests.kubelets import Pod
from tests.waiting import MAX_WAIT
from tests.workflow.measured import ERRORS, RULE, WATCH, MeasuredWorld
from tests.workflow.targets.test_deployers import image
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT

VERIFIED = {"exit": {"verification": [{"name": "errors", "metrics": {**RULE, "count": 2}}]}}
CANARY_DURATION = timedelta(seconds=9)


class FakeToolsWithFlux(FakeTools):
    """Flux, too, applies what is pinned as soon as somebody looks."""

    def __init__(self, helm, around):
        super().__init__(helm, around)
        self.flux = {}

    def add_kustomization(self, namespace, consent):
        metadata = {"name": "shop", "namespace": "flux-system", "annotations": {CONSENT_ANNOTATION: consent}}
        spec = {"targetNamespace": namespace_in(namespace), "suspend": True}
        self.flux[namespace] = {
            flux.KUSTOMIZATION: {"metadata": metadata, "spec": spec},
            flux.SOURCE: {"metadata": metadata, "spec": {}},
        }

    def pinned_in(self, namespace):
        objects = self.flux.get(namespace)
        return super().pinned_in(namespace) or bool(objects and flux.is_pinned(objects[flux.KUSTOMIZATION]))

    async def observe(self, site):
        if site.tool.type is not DeployerType.FLUX:
            return await super().observe(site)
        objects = self.flux[site.namespace]
        source, kustomization = objects[flux.SOURCE], objects[flux.KUSTOMIZATION]
        if digest := source["spec"].get("ref", {}).get("digest"):
            source["status"] = {"artifact": {"revision": digest}}
        if digest and not kustomization["spec"].get("suspend"):
            self._applied[site.namespace] = unpacked(self.registry[f"{source['spec']['url']}@{digest}"])
            kustomization["status"] = {
                "lastHandledReconcileAt": kustomization["metadata"]["annotations"][PIN_ANNOTATION],
                "lastAttemptedRevision": digest,
                "lastAppliedRevision": digest,
                "conditions": [{"type": "Ready", "status": "True"}],
            }
        return flux.find(site, {kind: [obj] for kind, obj in objects.items()})

    async def patch(self, site, patch):
        if site.tool.type is not DeployerType.FLUX:
            return await super().patch(site, patch)
        objects = self.flux[site.namespace]
        objects[patch.kind] = merged(objects[patch.kind], patch.changes)
        return None


def render_rollout(job):
    spec = {**rollout()["spec"], "replicas": 1, "template": template(job.values["image"])}
    return Rendered(({**{k: rollout()[k] for k in ("apiVersion", "kind")}, "metadata": {"name": "web"}, "spec": spec},))


def image_of(obj):
    return obj["spec"]["template"]["spec"]["containers"][0]["image"]


class DeployedWorld(MeasuredWorld):
    """The canary of each new image takes ``CANARY_DURATION``, unless Lockflight has it skip its steps."""

    def __init__(self, deployer, has_canary):
        super().__init__()
        self.tools = self.process.deps.tools = FakeToolsWithFlux(self.helm, self.faults.around)
        self.deployer = {"type": deployer, "repository": "oci://registry.example/deployments"} if deployer else None
        self.cluster.lives = self._live
        self.canaries = {}
        """By namespace: the image, since when, and the number of patches until then."""
        if has_canary:
            self.helm._render = render_rollout

    def start(self):
        process = super().start()
        process.deps.tools = getattr(self, "tools", process.deps.tools)
        return process

    def _live(self, namespace):
        live = dict(self.tools.live(namespace))
        for obj in [each for each in live.values() if each["kind"] == "Rollout"]:
            if self.canaries.get(namespace, [None])[0] != image_of(obj):
                self.canaries[namespace] = image_of(obj), self.clock.now(), len(self.cluster.patches)
            _, since, patches = self.canaries[namespace]
            is_skipped = any(patch["status"].get("promoteFull") for _, patch in self.cluster.patches[patches:])
            state = rollout(**({} if is_skipped or self.clock.now() >= since + CANARY_DURATION else at_step(1)))
            live[ref_of(obj, namespace)] = {**obj, **merged({"metadata": obj["metadata"]}, state), "spec": obj["spec"]}
        return live

    async def _while_time_passes(self, work):
        task = asyncio.ensure_future(work)
        async with asyncio.timeout(MAX_WAIT):
            while not task.done():
                await asyncio.sleep(0)
                if any(at == self.clock.now() + POLL_INTERVAL and not f.done() for at, f in self.clock._sleepers):
                    self.clock.advance(POLL_INTERVAL)
        task.result()

    async def settle(self):
        await self._while_time_passes(super().settle())
        await self._until_canaries_end()

    async def restart(self):
        await self._while_time_passes(super().restart())
        await self._until_canaries_end()

    async def _until_canaries_end(self):
        while self.process.deps.executions.uids:
            self.clock.advance(POLL_INTERVAL)
            await self._while_time_passes(super().settle())

    async def environment(self, name, spec):
        if self.deployer and self.target(name) not in self.tools.flux:
            self.tools.add_application(self.target(name), f"payments/{name}/payments-app")
            self.tools.add_kustomization(self.target(name), f"payments/{name}/payments-app")
        await super().environment(name, {**spec, "deployer": self.deployer} if self.deployer else spec)

    async def release(self, version, **spec):
        return await super().release(version, values={"app": {"image": image(version)}}, **spec)

    async def assert_runs(self, environment, version):
        """In the history, in the live objects, and without drift."""
        assert await self.running(environment) == {"app": version}
        (workload,) = self._live(self.target(environment)).values()
        assert (image_of(workload), workload.get("status", {}).get("phase", "Healthy")) == (image(version), "Healthy")
        assert self.tools.pinned_in(self.target(environment)) == bool(self.deployer)
        await compare_targets(self.process.deps)
        assert not (await self.status("Environment", environment)).get("drift")


@pytest.fixture(params=["ArgoCD", "Flux", "canary", "ArgoCD canary", "Flux canary"])
def world(request):
    return DeployedWorld(request.param.removesuffix("canary").strip(), "canary" in request.param)


async def test_crashes_are_found_whoever_has_deployed_the_release(world):
    await world.environment("integration", INTEGRATION)
    await world.deploy("1.0.0")
    (workload,) = world.cluster.lives("payments-integration")
    pod = Pod(world.clock.now(), repeat(20), name=f"{workload.name}-5d8f-a")
    await world.advance(minutes=5)
    world.cluster.pods = [pod.at(world.clock.now())]
    await compare_targets(world.process.deps)
    assert [each["state"] for each in (await world.status("Environment", "integration"))["health"]] == ["Crashing"]


async def test_a_release_is_measured_once_it_is_applied_and_a_bad_one_is_rolled_back(world):
    promotion = await world.upgrade("production", VERIFIED)
    status = await world.status("Promotion", promotion)
    assert [each["state"] for each in status.get("canaries", ())] == ["Completed"] * len(world.canaries)
    assert (status["phase"], (await world.analysis(promotion))["startedAt"]) == ("Verifying", status["deployedAt"])
    await world.assert_runs("production", "1.1.0")
    await world.restart()
    # There is no plan to resume with, so the rollback has only the status and the history.
    await world.edit("Environment", "production", values={"replicas": 3})
    world.prometheus.report(0.2)
    await world.minutes(1)
    assert await world.phase(promotion) == "RolledBack"
    await world.assert_runs("production", "1.0.0")


@pytest.mark.parametrize("deployer", ["ArgoCD", "Flux"])
async def test_a_release_is_not_verified_if_its_tool_was_pointed_to_another_artifact(deployer):
    world = DeployedWorld(deployer, has_canary=False)
    promotion = await world.upgrade("production", VERIFIED)
    earlier = next(iter(world.tools.registry)).partition("@")[2]
    if deployer == "Flux":
        world.tools.flux["payments-production"][flux.SOURCE]["spec"]["ref"]["digest"] = earlier
    else:
        world.tools.applications["payments-production"]["spec"]["source"]["targetRevision"] = earlier
    await world.minutes(3)
    assert await world.phase(promotion) == "RolledBack"
    assert f"points to {earlier}, which Lockflight did not pin" in await world.succeeded_message(promotion)
    await world.assert_runs("production", "1.0.0")


async def test_a_release_is_verified_soaked_watched_and_rolled_back_without_its_canary(world):
    await world.environment("production", PRODUCTION)
    await world.deploy("1.0.0", "production")
    await world.environment("uat", UAT | VERIFIED)
    soak = {"promotesFrom": ["uat"], "soak": "3m", "soakMetrics": [ERRORS]}
    await world.environment("production", PRODUCTION | WATCH | soak)
    upstream = await world.deploy("1.1.0", "uat")
    await world.advance(minutes=2)
    await world.sign_off(upstream, "bea")
    promotion = await world.deploy("1.1.0", "production", exists=True)
    assert await world.gate(promotion, "Soak") == "Soaking"
    await world.advance(minutes=4)
    assert (await world.watched(promotion))["state"] == "Running"
    await world.assert_runs("production", "1.1.0")

    await world.freeze()
    world.prometheus.report(0.2)
    await world.minutes(1)
    rollback = await world.status("Promotion", (await world.watched(promotion))["rollback"])
    assert rollback["phase"] == "Succeeded"
    assert [patch for _, patch in world.cluster.patches] == [{"status": {"promoteFull": True}}] * bool(world.canaries)
    await world.assert_runs("production", "1.0.0")


async def test_people_are_told_if_a_suspended_tool_holds_up_the_rollback():
    world = DeployedWorld("Flux", has_canary=False)
    promotion = await world.upgrade("production", WATCH)
    spec = world.tools.flux[world.target("production")][flux.KUSTOMIZATION]["spec"]
    spec["suspend"] = True
    world.prometheus.report(0.2)
    await world.minutes(2)
    assert len(world.news()) == 1
    await world.minutes(3)
    _, stuck = world.news()
    rollback = (await world.watched(promotion))["rollback"]
    assert stuck.title == "payments-1.1.0 in production is unhealthy in its watch period: the rollback has not started"
    assert f"is waiting (ToolSuspended): lockflight -n payments why {rollback}" in stuck.details[0]
    del spec["suspend"]
    await world.minutes(1)
    await world.assert_runs("production", "1.0.0")
