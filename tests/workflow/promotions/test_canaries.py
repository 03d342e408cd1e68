"""Promotions with a Rollout, whose controller does what each test says. tests/external/canary_tools has the real
ones."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.promotion import Promotion
from lockflight.insight.promotions.headline import headline
from lockflight.insight.promotions.view import progress
from lockflight.policy.notifications.message import Item
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.canaries.flagger import SKIPPED_ANNOTATION
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.notifications.requests import decisions
from lockflight.workflow.promotions.canaries import POLL_INTERVAL
from tests.canaries import at_step, deployment, pod, rollout, template
from tests.canaries import canary as flagger_canary
from tests.comparing import compare_targets
from tests.waiting import until
from tests.workflow.world import PRODUCTION, FakeWorld

OLD, NEW = (f"registry.example/app@sha256:{digit * 64}" for digit in "ab")
EMERGENCIES = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab"}]}}


def render(job: HelmJob) -> Rendered:
    obj = rollout()
    spec = {**obj["spec"], "selector": {"matchLabels": {"app": "web"}}, "template": template(job.values["image"])}
    return Rendered(({"apiVersion": obj["apiVersion"], "kind": "Rollout", "metadata": {"name": "web"}, "spec": spec},))


class Canary:
    """The promotion of NEW over OLD in production. The Rollout has ``status`` for as long as it has NEW."""

    promotion = "payments-1.1.0-production"

    def __init__(self, fake: FakeWorld) -> None:
        self.fake, self.status = fake, at_step(1)
        fake.helm._render, fake.helm.mutate = render, self._live
        self.releases = [("1.0.0", OLD, "Uninstall"), ("1.1.0", NEW, "HelmRollback")]
        fake.task = asyncio.ensure_future(asyncio.sleep(0))

    def _live(self, obj: Mapping[str, Any]) -> Mapping[str, Any]:
        is_new = obj["spec"]["template"]["spec"]["containers"][0]["image"] == NEW
        return {
            **rollout(**(self.status if is_new else {"stableRS": "old", "currentPodHash": "old"})),
            "spec": obj["spec"],
        }

    async def begin(self, change: Mapping[str, Any] | None = None, **environment: Any) -> None:
        fake = self.fake
        await fake.environment("production", {**PRODUCTION, "changeControl": EMERGENCIES, **environment})
        for version, image, strategy in self.releases:
            release = await fake.release(version, values={"app": {"image": image}})
            given = {"strategy": strategy, **((change or {}) if image == NEW else {})}
            await (fake.emergency if given.pop("emergency", False) else fake.change)(release, release, **given)
            await fake.settle()
            await fake.approve(release)
            await fake.promote(release, "production")
            await self.wait(seconds=0)

    async def wait(self, **duration: float) -> None:
        """Let time pass, and the operator work until it sleeps again or is done."""
        fake = self.fake
        await fake.watch()
        fake.clock.advance(timedelta(**duration or {"seconds": 3}))
        if fake.task.done():
            fake.task = asyncio.ensure_future(fake.process.settle())
        next_poll = fake.clock.now() + POLL_INTERVAL
        await until(lambda: fake.task.done() or any(at == next_poll and not f.done() for at, f in fake.clock._sleepers))
        if fake.task.done():
            fake.task.result()

    async def decide(self, by: str = "sam", **fields: Any) -> None:
        raw = await self.fake.raw("Promotion", self.promotion)
        entry = {"role": "canary", "canary": "Rollout/web", "result": "Passed", "by": by, **fields}
        entry = {key: value for key, value in entry.items() if value is not None}
        await self.fake._append(raw, "attestations", {**entry, "planDigest": raw["status"]["plan"]["digest"]})
        await self.wait()

    async def shown(self) -> dict[str, Any]:
        status = await self.fake.status("Promotion", self.promotion)
        return {**status, **status["canaries"][0]}

    async def ended(self) -> tuple[str, str]:
        return await self.fake.phase(self.promotion), await self.fake.succeeded_message(self.promotion)

    @property
    def written(self) -> list[Any]:
        return [patch["status"] for _, patch in self.fake.cluster.patches]


@pytest.fixture
async def canary(fake: FakeWorld) -> AsyncIterator[Canary]:
    yield Canary(fake)
    await fake.kill()


async def test_the_promotion_shows_the_canary_and_succeeds_when_it_is_complete(canary: Canary) -> None:
    await canary.begin()
    shown = await canary.shown()
    assert (shown["phase"], shown["waitsFor"]) == ("Deploying", "Rollout/web: step 2 of 4, weight 20%")
    assert "deployedAt" not in shown
    promotion = Promotion.model_validate(await canary.fake.raw("Promotion", canary.promotion))
    assert ("Rollout/web", "Running", "-", "step 2 of 4, weight 20%") in progress(promotion)
    assert headline(promotion, canary.fake.clock.now(), UTC).text == "Canary at 20%"
    assert not canary.fake.process.deps.deployment_slots._holders

    await canary.fake.kill()
    canary.status = {}
    await canary.fake.restart()
    assert (await canary.shown())["phase"] == "Succeeded"
    assert canary.fake.records(AuditAction.FINISHED)[-1].spec.facts["canaries"][0]["state"] == "Completed"


async def test_an_aborted_canary_is_rolled_back(canary: Canary) -> None:
    await canary.begin()
    canary.status = at_step(0, abort=True, abortedAt="2026-12-01T09:00:01Z", message="Metric errors failed")
    await canary.wait()
    phase, message = await canary.ended()
    assert phase == "RolledBack"
    assert message.startswith("Rollout/web was aborted at step 2 of 4, weight 20%: Metric errors failed")
    assert await canary.fake.running("production") == {"app": "1.0.0"}


async def test_a_step_may_take_the_timeout_and_the_planned_pauses(canary: Canary) -> None:
    await canary.begin(timeout="5m")
    await canary.wait(minutes=14)
    canary.status = at_step(2)
    await canary.wait()
    await canary.wait(minutes=14)
    assert (await canary.shown())["phase"] == "Deploying"
    await canary.wait(minutes=1)
    phase, message = await canary.ended()
    assert (phase, "made no progress" in message, canary.written) == ("RolledBack", True, [{"abort": True}])


async def test_only_a_decision_of_the_role_for_this_pause_resumes_it(canary: Canary) -> None:
    canary.status = at_step(3)
    await canary.begin()
    assert (
        f"lockflight -n payments canary resume {canary.promotion}" in (await canary.shown())["nextSteps"][0]["command"]
    )
    assert '{"role":"canary","canary":"Rollout/web","pause":"step-4",' in (await canary.shown())["howToAttest"]
    canary.fake.cluster.leavers.add("lee")
    await canary.decide(pause="step-2")
    await canary.decide(pause="step-4", role="other")
    await canary.decide("lee", pause="step-4")
    await canary.decide(skip=True)
    await canary.wait()
    assert canary.written == []

    await canary.decide(pause="step-4")
    assert canary.written == [{"pauseConditions": None}]
    assert canary.fake.records(AuditAction.ATTESTED)[-1].spec.facts["pause"] == "step-4"


async def test_the_role_is_asked_once_for_each_pause_until_somebody_decides(canary: Canary) -> None:
    def asked() -> list[Item]:
        return [item for item in decisions(canary.fake.process.deps, "payments") if item.role == "canary"]

    await canary.begin()
    assert asked() == []
    canary.status = at_step(3)
    await canary.wait()
    await canary.wait()
    (paused,) = asked()
    assert paused.title == "Resume or abort Rollout/web: payments-1.1.0 in production"
    assert paused.command == f"lockflight -n payments canary resume {canary.promotion} --canary Rollout/web"
    assert paused.due == datetime.fromisoformat((await canary.shown())["dueBy"])
    await canary.wait(minutes=5)
    assert [item.id for item in asked()] == [paused.id]
    await canary.decide(pause="step-4")
    assert asked() == []

    canary.status = at_step(3, pauseConditions=[{"reason": "InconclusiveAnalysisRun"}])
    await canary.wait()
    await canary.wait()
    assert ["inconclusive" in item.details[0] for item in asked()] == [True]


async def test_a_pause_is_not_resumed_during_a_freeze_and_runs_out(canary: Canary) -> None:
    canary.status = at_step(3)
    await canary.begin(canary={"resumeWithin": "1h"})
    await canary.fake.freeze()
    await canary.decide(pause="step-4")
    await canary.wait(minutes=59)
    assert "resumed by sam, but gate Freeze is closed" in (await canary.shown())["waitsFor"]
    await canary.wait(minutes=1)
    phase, message = await canary.ended()
    assert (phase, "was not resumed" in message, canary.written) == ("RolledBack", True, [{"abort": True}])


async def test_an_emergency_allows_skipping(canary: Canary) -> None:
    await canary.begin({"emergency": True})
    await canary.decide(skip=True)
    assert ((await canary.shown())["skippedBy"], canary.written) == ("sam", [])
    assert "Metrics" in {
        debt["gate"] for debt in (await canary.fake.status("ChangeRequest", "payments-1.1.0"))["debts"]
    }
    await canary.wait()
    assert canary.written == [{"promoteFull": True}]


async def test_the_canary_is_stopped_even_if_the_release_is_left_in_place(canary: Canary) -> None:
    await canary.begin({"strategy": "Manual"})
    await canary.fake.approve("payments-1.1.0", decision="Withdrawn")
    await canary.wait(minutes=1)
    assert ((await canary.shown())["phase"], canary.written) == ("Deploying", [{"abort": True}])
    canary.status = at_step(0, abort=True, abortedAt="2026-12-01T09:01:01Z")
    await canary.wait()
    phase, message = await canary.ended()
    assert (phase, "gate ChangeControl closed" in message) == ("Failed", True)


async def test_a_canary_that_completes_before_it_can_be_stopped_is_not_recorded_as_aborted(canary: Canary) -> None:
    await canary.begin({"strategy": "Manual"})
    await canary.fake.approve("payments-1.1.0", decision="Withdrawn")
    await canary.wait(minutes=1)
    canary.status = {"phase": "Progressing"}
    await canary.wait()
    assert (await canary.ended())[0] == "Failed"
    assert canary.fake.records(AuditAction.FINISHED)[-1].spec.facts["canaries"][0]["state"] == "Completed"


async def test_a_canary_that_cannot_be_resumed_says_when_it_ends_and_how_to_end_it_now(canary: Canary) -> None:
    canary.status = at_step(3, pauseConditions=[{"reason": "InconclusiveAnalysisRun"}])
    await canary.begin()
    waits_for = (await canary.shown())["waitsFor"]
    assert "inconclusive" in waits_for
    assert waits_for.endswith(f"at 2026-12-01 13:00Z, or now with lockflight -n payments abort {canary.promotion}")


async def test_pods_may_only_run_the_images_of_this_plan_and_the_previous_one(canary: Canary) -> None:
    await canary.begin()
    canary.fake.cluster.pods = [pod("old", OLD), pod("new", NEW)]
    await canary.wait(minutes=1)
    assert (await canary.shown())["phase"] == "Deploying"
    canary.fake.cluster.pods.append(pod("other", "registry.example/other"))
    await canary.wait(minutes=1)
    phase, message = await canary.ended()
    assert (phase, "Pod web-other-1 of Rollout web runs image registry.example/other" in message) == (
        "RolledBack",
        True,
    )


@pytest.mark.parametrize(("ran_before", "phase"), [(False, "RolledBack"), (True, "Deploying")])
async def test_without_a_previous_plan_pods_may_keep_the_images_that_they_ran(
    canary: Canary, *, ran_before: bool, phase: str
) -> None:
    canary.releases = [("1.1.0", NEW, "Uninstall")]
    canary.fake.cluster.pods = [pod("old", OLD)] if ran_before else []
    await canary.begin()
    canary.fake.cluster.pods = [pod("old", OLD), pod("new", NEW)]
    await canary.wait(minutes=1)
    assert (await canary.shown())["phase"] == phase


def of_experiment(image: str) -> dict[str, Any]:
    made = pod("5f-2-0-baseline", image)
    made["metadata"]["labels"] = {"app": "web", "rollouts-pod-template-hash": "6c"}
    return made


@pytest.mark.parametrize("other", [of_experiment("other"), {**pod("other", "other"), "status": {"phase": "Failed"}}])
async def test_another_image_in_an_experiment_or_in_a_pod_that_has_ended_is_recorded(
    canary: Canary, other: Any
) -> None:
    await canary.begin()
    canary.fake.cluster.pods = [other]
    await canary.wait(minutes=1)
    facts = canary.fake.records(AuditAction.FINISHED)[-1].spec.facts
    assert (facts["phase"], "runs image other" in facts["message"]) == ("RolledBack", True)


async def test_another_image_during_the_verification_fails_the_promotion(canary: Canary) -> None:
    canary.releases, canary.status = [("1.1.0", NEW, "Uninstall")], {}
    await canary.begin(exit={"verification": [{"name": "smoke", "external": {"role": "qa", "timeout": "1h"}}]})
    assert (await canary.shown())["phase"] == "AwaitingVerification"
    canary.fake.cluster.pods = [pod("other", "other")]
    await canary.decide(canary=None, verification="smoke", role="qa")
    phase, message = await canary.ended()
    assert (phase, "runs image other" in message) == ("RolledBack", True)


async def test_another_image_after_the_canary_is_an_unauthorized_change(canary: Canary) -> None:
    canary.status = {}
    await canary.begin()
    for pods, matches in (([pod("old", OLD), pod("new", NEW)], "True"), ([pod("other", "other")], "False")):
        canary.fake.cluster.pods = pods
        await compare_targets(canary.fake.process.deps)
        conditions = (await canary.fake.status("Environment", "production"))["conditions"]
        assert next(each["status"] for each in conditions if each["type"] == "LiveObjectsMatch") == matches


async def test_an_analysis_that_was_left_off_is_switched_on_before_the_next_version_is_applied(canary: Canary) -> None:
    fake, left, written = canary.fake, flagger_canary(), []
    left["metadata"]["annotations"] = {SKIPPED_ANNOTATION: "null"}

    def with_flagger(job: HelmJob) -> Rendered:
        image = job.values["image"]
        return Rendered((flagger_canary(), deployment(image), deployment(image, primary=True)))

    async def patch_object(namespace: str, _: Ref, patch: Mapping[str, Any], __: str) -> None:
        target = fake.cluster.lives(namespace)[ref_of(deployment())]
        written.append((target["spec"]["template"]["spec"]["containers"][0]["image"], patch["spec"]))

    fake.helm._render, fake.helm.mutate = with_flagger, lambda obj: left if obj["kind"] == "Canary" else obj
    fake.cluster.patch_object = patch_object
    await canary.begin()
    # The first is that of the first promotion, because this Canary ignores it.
    assert written[1] == (OLD, {"skipAnalysis": None})


async def test_a_canary_has_to_fit_into_the_schedule(canary: Canary) -> None:
    await canary.begin({"schedule": {"start": "2026-12-01T08:00:00Z", "end": "2026-12-01T09:09:00Z"}})
    assert await canary.fake.gate(canary.promotion, "ChangeWindow") == "WindowTooShort"


async def test_a_canary_has_to_end_before_the_next_freeze(canary: Canary) -> None:
    freeze = {"reason": "soon", "timeZone": "UTC", "start": "2026-12-01T09:09:00", "end": "2026-12-02T00:00:00"}
    await canary.fake.create("FreezeWindow", "soon", freeze)
    await canary.begin(timeout="1m")
    assert await canary.fake.gate(canary.promotion, "Freeze") == "FreezeStartsTooSoon"
