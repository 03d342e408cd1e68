"""An execution that goes on later: after an interrupted hook, and from one look at a canary to the next."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api.promotion import Phase
from lockflight.policy.plans.model import HelmStatus
from lockflight.ports.helm import Rendered
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions import execute
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.targets.deployers.run import Failure
from tests.fakes.helm import rendering
from tests.unit.workflow.promotions.site import API, NEW, NOW, PAIR, TARGET, WEB, Site, _once, analysis, site_with
from tests.unit.workflow.promotions.test_canaries import COMPLETE, POLL, RUNNING, Rollouts, canary
from tests.workflow.world import INTEGRATION, SMOKE


def with_hook(job):
    metadata = {"name": f"{job.helm_release}-migrate", "annotations": {"helm.sh/hook": "pre-upgrade"}}
    return Rendered((*rendering(job).objects, {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}))


async def _interrupted_hook():
    site = Site()
    site.helm._render = with_hook
    await site.environment("integration", INTEGRATION)
    await site.promote(await site.release("1.0.0", values=PAIR), "integration", name="old")
    await site.settle()
    release = await site.release("1.1.0", values=PAIR)
    await site.settle()
    await site.promote(release, "integration", name="new")
    await site.crash(f"upgrade {WEB}")
    site.relabel(API, status=HelmStatus.PENDING_UPGRADE)
    return site


MIGRATE = (f"Job/{API}-migrate",)


@pytest.mark.parametrize(
    ("case", "revision", "repeated"),
    [("finished", 2, None), ("its result is lost", 2, MIGRATE), ("the helm program", 3, MIGRATE)],
)
async def test_an_interrupted_revision_is_finished_or_its_hooks_are_recorded_as_repeated(case, revision, repeated):
    site, jobs = await _once(_interrupted_hook), []
    site.helm._render, upgrade = with_hook, site.helm.upgrade

    async def noting(job):
        jobs.append(job)
        return replace(await upgrade(job), repeated_hooks=MIGRATE if case == "its result is lost" else ())

    run, site.helm.upgrade = await site.run(), noting
    run.deps = replace(site.deps, options=replace(site.deps.options, helm_program=case == "the helm program"))
    result = await execute._apply_component(run, run.planned.plan.components[0], {})
    api = site.state.components[0]
    assert (result.revision, jobs[0].revision, api.made[-1], api.repeated_hooks) == (*[revision] * 3, repeated)


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_a_rendering_that_is_not_approved_is_neither_applied_nor_finished(monkeypatch, is_interrupted):
    site = await _once(_interrupted_hook)
    site.helm._render = with_hook
    run = await site.run()
    monkeypatch.setattr(execute, "approve_component", AsyncMock(return_value="it renders differently"))
    result = await execute._apply_component(run, run.planned.plan.components[0 if is_interrupted else 1], {})
    assert (result.message, site.helm.calls) == ("it renders differently", [])


async def test_the_next_component_follows_when_the_canary_is_complete():
    rollouts = await Rollouts().begin(web=RUNNING)
    site = rollouts.site
    assert (await site.step(), site.helm.calls) == (NOW + POLL, [])
    reads = site.helm.reads
    assert (await site.step(after=POLL), site.helm.reads) == (NOW + 2 * POLL, reads)
    rollouts.live["web"] = COMPLETE
    await site.step(after=POLL)
    assert (site.state.phase, site.helm.calls, await site.versions()) == (Phase.SUCCEEDED, [("upgrade", WEB)], NEW)
    assert site.helm.reads > reads


async def test_a_canary_is_read_again_if_another_operator_has_led_meanwhile():
    rollouts = await Rollouts().begin(web=COMPLETE)
    site, run = rollouts.site, rollouts.run
    later = site.set_execution(attempt=2)
    assert (await execute._continue(run, Gathered(run.gate_input), later), site.helm.calls) == (NOW, [])


async def test_the_canary_of_a_component_that_is_not_applied_yet_is_not_looked_at():
    rollouts = await Rollouts().begin(canary(), canary("later", "web"), web=COMPLETE, later=RUNNING)
    assert await execute._follow_canaries(rollouts.run) is None


@pytest.mark.parametrize(("component", "applied"), [("api", []), ("web", [("upgrade", WEB)])])
async def test_nothing_follows_a_component_while_its_canary_runs(component, applied):
    rollouts = await Rollouts().begin(canary(component=component), web=RUNNING)
    assert await execute._apply_components(rollouts.run, {}, resumed=False) == Pause(NOW + POLL)
    assert (rollouts.site.helm.calls, rollouts.run.status.deployed_at) == (applied, None)


@pytest.mark.parametrize(
    "check", [{"analysis": analysis(state="Passed").dump()}, {"role": "qa"}], ids=["ours", "theirs"]
)
async def test_passed_checks_verify_no_canary_that_ran_another_image(monkeypatch, check):
    site, failure = await site_with({"exit": SMOKE}, "test"), Failure("another image")
    await site.write_status("Promotion", "new", {"verification": [{"name": "smoke", "state": "Passed", **check}]})
    monkeypatch.setattr(execute.canaries, "check_images", AsyncMock(return_value=failure))
    run = await site.run()
    assert await execute._run_stage(run, Gathered(run.gate_input), resumed=True) is failure
    assert site.state.verified_at is None


async def test_a_canary_verifies_nothing_if_the_release_was_replaced_meanwhile():
    site = await site_with({"exit": SMOKE}, "test")
    run = await site.run()
    site.helm.upgrade_by_hand(TARGET, API, replicaCount=7)
    run.status = run.status.with_fields(verification=(), canaries=(canary(),))
    assert "replaced" in (await execute._check_that_it_ran(run, run.gate_input, [""])).message
