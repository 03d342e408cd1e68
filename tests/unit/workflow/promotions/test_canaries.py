"""Following canaries, and stopping them. Their Rollouts are put next to what Helm has applied."""

from itertools import product

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.canaries import CanaryState as State
from lockflight.api.canaries import CanaryStatus
from lockflight.api.promotion import Phase
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.canaries.flagger import SKIPPED_ANNOTATION
from lockflight.policy.promotions.canaries.progress import CanaryPatch, Goal, Progress
from lockflight.ports.errors import NotLeaderError, RefusedError, UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.promotions import canaries
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.targets.deployers.run import Failure
from tests.canaries import at_step, deployment, pod, rollout
from tests.canaries import canary as flagger_canary
from tests.unit.workflow.promotions.site import HOUR, MINUTE, NOW, ROLLBACK, SECOND, analysis, site_with
from tests.workflow.world import IMAGE

POLL = 3 * SECOND
RUNNING, PAUSED, COMPLETE = at_step(1), at_step(3), {}
STOPPED = at_step(0, abort=True, abortedAt="2026-12-01T10:00:01Z")
INCONCLUSIVE = at_step(1, pauseConditions=[{"reason": "InconclusiveAnalysisRun"}])
RESUME, ABORT = {"pauseConditions": None}, {"abort": True}


def canary(name="web", component="api", state=State.PENDING, **fields):
    return CanaryStatus(name=f"Rollout/{name}", component=component, state=state, role="canary", **fields)


class Rollouts:
    """The promotion has deployed api, and not yet web. ``live`` has the status of each Rollout."""

    async def begin(self, *listed, is_empty=False, **live):
        self.site = site = await site_with(until="upgrade payments-web", is_empty=is_empty)
        self.live, self.related = live, {}
        site.cluster.lives = lambda namespace: {**site.helm.live(namespace), **self._objects(), **self.related}
        api, web = site.state.components
        site.set(canaries=listed or (canary(),), components=(api.with_fields(state="Deployed"), web))
        self.run = await site.run()
        return self

    def _objects(self):
        return {
            Ref("argoproj.io/v1alpha1", "Rollout", name): rollout(**status)
            | {"metadata": {"name": name, "generation": 2}}
            for name, status in self.live.items()
        }

    async def follow(self, after=0 * SECOND):
        self.site.clock.advance(after)
        await self.site.watch()
        return await canaries.follow(self.run, 1)

    def decide(self, result="Passed", **fields):
        about = fields if "skip" in fields else {"pause": "step-4", **fields}
        self.site.add("attestations", role="canary", canary="Rollout/web", result=result, **about)

    async def settle(self, goal, then=None):
        """``then`` is the status of web after the first wait."""

        async def sleep(_):
            self.site.clock.advance(5 * MINUTE)
            self.live |= {} if then is None else {"web": then}

        self.site.clock.sleep = sleep
        return await canaries.settle(self.run, goal)

    @property
    def patches(self):
        return [patch["status"] for _, patch in self.site.cluster.patches]

    @property
    def states(self):
        return [each.state for each in self.run.status.canaries]


async def rollouts(*listed, **given):
    return await Rollouts().begin(*listed, **given)


async def test_only_the_canaries_of_applied_components_are_followed_until_they_are_complete():
    r = await rollouts(canary(), canary("later", "web"), web=RUNNING)
    assert await r.follow() == Pause(NOW + POLL)
    r.live["web"] = at_step(2)
    assert (await r.follow(POLL - SECOND), "step 2 of 4" in r.site.state.waits_for) == (Pause(NOW + POLL), True)
    assert (await r.follow(SECOND), "step 3 of 4" in r.site.state.waits_for) == (Pause(NOW + 2 * POLL), True)
    r.live["web"] = COMPLETE
    assert (await r.follow(POLL), r.run.canary_rounds, r.site.state.waits_for) == (None, None, "Helm")
    assert [each.state for each in r.site.state.canaries] == [State.COMPLETED, State.PENDING]


@pytest.mark.parametrize(
    ("status", "after", "phrase"),
    [
        (STOPPED, POLL, "was aborted"),
        (RUNNING, 10 * MINUTE, "made no progress"),
        (PAUSED, 4 * HOUR, "was not resumed"),
    ],
)
async def test_a_canary_fails_when_it_is_aborted_or_late(status, after, phrase):
    r = await rollouts(web=RUNNING if status is STOPPED else status)
    await r.follow()
    r.live["web"] = status
    failure = await r.follow(after)
    assert (phrase in failure.message, failure.aborted) == (True, False)


async def test_an_abort_of_the_promotion_ends_the_waiting():
    r = await rollouts(web=RUNNING)
    r.run.running.aborted.set()
    assert await r.follow() == Failure("aborted during the canary", aborted=True)


@pytest.mark.parametrize(
    ("live", "shown"),
    [
        ({"a": RUNNING, "b": INCONCLUSIVE, "web": PAUSED}, "unless somebody with role canary resumes it"),
        ({"a": RUNNING, "b": INCONCLUSIVE, "web": RUNNING}, "or now with lockflight -n payments abort new"),
    ],
)
async def test_what_needs_people_is_shown_first(live, shown):
    r = await rollouts(*map(canary, live), **live)
    await r.follow()
    assert r.site.state.waits_for.endswith(shown)


async def test_a_long_message_of_the_controller_fits_into_the_status():
    r = await rollouts()
    for state, due_by in product([State.WAITING, State.RUNNING, State.PAUSED], [NOW, None]):
        text = canaries._waits_for(r.run, canary(state=state, due_by=due_by, message="x" * 600))
        assert (len(text), "abort new" in text) == (512, bool(due_by) and state is State.WAITING)


async def test_a_pause_is_announced_once_and_then_polled_slowly():
    r = await rollouts(web=PAUSED)
    waits = [(await r.follow(after)).until - r.site.clock.now() for after in (0 * SECOND, MINUTE - POLL, POLL)]
    assert (waits, r.site.events.reasons) == ([POLL, POLL, 20 * SECOND], [reasons.CANARY_PAUSED])
    r.decide()
    assert await r.follow(POLL) == Pause(r.site.clock.now() + POLL)


@pytest.mark.parametrize(("has_role", "patches"), [(True, [RESUME]), (False, [])])
async def test_a_decision_of_the_role_is_recorded_and_resumes_it(has_role, patches):
    r = await rollouts(web=PAUSED)
    r.site.has_just_left("lee" if has_role else "sam")
    r.decide()
    await r.follow()
    assert (r.patches, len(r.site.sealed(AuditAction.ATTESTED))) == (patches, 1)


async def test_a_decision_against_it_fails_the_promotion():
    r = await rollouts(web=PAUSED)
    r.decide("Failed", comment="too slow")
    failure = await r.follow()
    assert ("aborted by sam" in failure.summary, failure.message.endswith("too slow"), r.patches) == (True, True, [])


async def test_a_skip_is_owed_and_written_before_it_is_carried_out():
    r = await rollouts(canary(may_skip=True), web=RUNNING)
    await r.site.under_emergency()
    r.run = await r.site.run()
    r.decide(skip=True)
    await r.follow()
    assert (r.site.state.canaries[0].skipped, await r.site.owes_metrics(), r.patches) == (True, True, [])
    await r.follow(POLL)
    assert r.patches == [{"promoteFull": True}]


async def test_a_rollback_skips_the_steps():
    r = await rollouts(web=RUNNING)
    r.run.promotion = r.run.promotion.with_fields(spec=r.site.peer("back", NOW, ROLLBACK).spec)
    await r.follow()
    assert r.patches == [{"promoteFull": True}]


async def test_a_freeze_holds_back_a_resume_until_the_next_look_at_the_gates():
    r = await rollouts(web=PAUSED)
    await r.site.freeze_all("Finish")
    r.decide()
    await r.follow()
    assert ("resumed by sam, but gate Freeze is closed" in r.site.state.waits_for, r.patches) == (True, [])
    await r.site.delete("FreezeWindow", "stop")
    await r.follow(MINUTE - POLL)
    assert r.patches == []
    await r.follow(POLL)
    assert r.patches == [RESUME]


async def test_a_freeze_that_has_not_begun_holds_nothing_back():
    r = await rollouts(web=PAUSED)
    await r.site.freeze_all("Finish", "2026-12-01T10:01:00")
    r.decide()
    await r.follow()
    assert r.patches == [RESUME]


@pytest.mark.parametrize("is_resumed", [False, True])
async def test_a_revoked_permission_ends_it_within_a_minute_and_before_any_resume(is_resumed):
    r = await rollouts(web=PAUSED)
    await r.follow()
    await r.site.freeze_all()
    if is_resumed:
        r.decide()
    else:
        assert isinstance(await r.follow(MINUTE - POLL), Pause)
    assert ((await r.follow(POLL)).summary, r.patches) == ("A gate closed during the canary", [])


@pytest.mark.parametrize(("status", "after"), [(RUNNING, MINUTE), (at_step(2), POLL), (COMPLETE, POLL)])
async def test_a_foreign_image_is_found_each_minute_and_at_each_step(status, after):
    r = await rollouts(web=RUNNING)
    r.site.cluster.pods = [pod("new", IMAGE), pod("older", "evil", "2026-12-01T09:59:00Z")]
    assert isinstance(await r.follow(), Pause)
    r.site.cluster.pods.append(pod("new", "evil", "2026-12-01T10:00:01Z"))
    r.live["web"] = status
    assert "evil" in (await r.follow(after)).message


async def test_images_are_not_judged_if_nothing_says_what_ran_before():
    r = await rollouts(is_empty=True, web=COMPLETE)
    r.site.cluster.pods = [pod("new", "unknown")]
    assert await canaries.check_images(r.run) is None


async def test_pods_that_may_not_be_read_fail_the_last_check():
    r = await rollouts(web=COMPLETE)
    r.site.cluster.refused["list", "Pod"] = RefusedError("forbidden")
    assert "forbidden" in (await canaries.check_images(r.run)).message


@pytest.mark.parametrize(
    "check", [{"role": "qa"}, {"analysis": analysis(state="Passed").dump()}], ids=["theirs", "ours"]
)
async def test_a_foreign_image_after_the_canary_fails_the_verification(check):
    r = await rollouts(canary(state=State.COMPLETED), web=COMPLETE)
    passed = [{"name": "check", "state": "Passed", **check}]
    await r.site.write_status("Promotion", "new", {"phase": "Verifying", "verification": passed})
    r.site.cluster.pods = [pod("new", "evil")]
    await r.site.step()
    assert r.site.has_ended(Phase.ROLLED_BACK, "evil")


async def test_the_next_component_waits_for_the_canary_and_the_promotion_is_not_planned_again():
    r = await rollouts(web=RUNNING)
    r.site.set(components=tuple(each.with_fields(state="Pending") for each in r.site.state.components))
    assert (await r.site.step(), r.site.helm.calls) == (NOW + POLL, [])
    reads = r.site.helm.reads
    assert (await r.site.step(after=POLL), r.site.helm.reads) == (NOW + 2 * POLL, reads)
    r.live["web"] = COMPLETE
    await r.site.step(after=POLL)
    assert (r.site.state.phase, r.site.helm.calls) == (Phase.SUCCEEDED, [("upgrade", "payments-web")])


async def test_a_paused_execution_is_not_continued_after_another_operator_has_led():
    r = await rollouts(canary(), canary("later", "web"), web=RUNNING)
    await r.site.step()
    r.site.set_execution(holder="operator-2")
    r.live["web"] = COMPLETE
    assert (await r.site.step(after=POLL), r.site.helm.calls) == (NOW + POLL, [])


@pytest.mark.parametrize("on_failure", ["Rollback", "Hold"])
async def test_a_promotion_that_is_backed_out_stops_its_canary(on_failure):
    r = await rollouts(web=RUNNING)
    await r.site.edit("Environment", "integration", onFailure=on_failure)
    r.site.helm.on_rollback = lambda: r.live.update(web=at_step(1, phase="Healthy", stableRS="new"))

    async def sleep(duration):
        await type(r.site.clock).sleep(r.site.clock, duration) if duration != POLL else r.live.update(web=STOPPED)

    r.site.clock.sleep = sleep
    r.site.abort()
    await r.site.step()
    assert (r.site.state.phase, r.site.state.canaries[0].state, r.patches) == (Phase.ABORTED, State.ABORTED, [ABORT])


async def test_only_unfinished_canaries_are_asked_to_stop_and_only_by_the_leader():
    r = await rollouts(canary(), canary("done", state=State.COMPLETED), web=RUNNING, done=RUNNING)
    await canaries.begin_to_stop(r.run)
    assert [(ref.name, patch["status"]) for ref, patch in r.site.cluster.patches] == [("web", ABORT)]
    r.site.lose_lease()
    with pytest.raises(NotLeaderError):
        await canaries.begin_to_stop(r.run)


@pytest.mark.parametrize(
    ("goal", "status", "then", "problem", "state"),
    [
        pytest.param(Goal.STOP, RUNNING, STOPPED, "", State.ABORTED, id="it stops"),
        pytest.param(Goal.STOP, RUNNING, COMPLETE, "", State.COMPLETED, id="it completes before it stops"),
        pytest.param(Goal.STOP, RUNNING, None, "did not stop within 10m", State.RUNNING, id="it does not stop"),
        pytest.param(Goal.RETURN, STOPPED, COMPLETE, "", State.ABORTED, id="it returns"),
        pytest.param(Goal.RETURN, RUNNING, INCONCLUSIVE | {"promoteFull": True}, "did not return", State.RUNNING),
        pytest.param(Goal.RETURN, None, None, "", State.ABORTED, id="it is gone"),
    ],
)
async def test_a_back_out_waits_for_the_controller_and_records_what_became_of_it(goal, status, then, problem, state):
    r = await rollouts(canary(state=State.RUNNING), **({"web": status} if status else {}))
    problems = await r.settle(goal, then)
    assert ([problem in each for each in problems], r.states) == ([True] * bool(problem), [state])
    assert r.site.clock.now() - NOW == (10 if problem else 5 if status else 0) * MINUTE
    assert ("Rollout/web to" in r.site.state.waits_for, bool(r.patches)) == (bool(status), bool(status))
    assert r.run.status.canaries[0].weight == (100 if state is State.COMPLETED else None)


async def test_a_back_out_leaves_out_canaries_that_were_not_reached_and_keeps_results():
    listed = (
        canary("applied"),
        canary("waits", "web"),
        canary("seen", "web", State.RUNNING),
        canary("done", state=State.COMPLETED),
        canary("failed", state=State.ABORTED),
    )
    r = await rollouts(*listed, applied=STOPPED, waits=RUNNING, seen=COMPLETE, done=COMPLETE, failed=COMPLETE)
    assert (await r.settle(Goal.STOP), r.patches) == ([], [])
    assert r.states == [State.ABORTED, State.PENDING, State.ABORTED, State.COMPLETED, State.ABORTED]


async def test_a_refused_stop_is_a_problem():
    r = await rollouts(web=RUNNING)
    r.site.cluster.refused["patch", "Rollout/status"] = RefusedError("forbidden")
    assert ["forbidden" in each for each in await r.settle(Goal.STOP)] == [True]


async def test_it_is_not_complete_while_its_service_still_selects_other_pods():
    r = await rollouts(web=COMPLETE)
    ((ref, obj),) = r._objects().items()
    obj["spec"]["strategy"]["canary"]["stableService"] = "stable"
    r.related = {ref: obj, Ref("v1", "Service", "stable"): {"spec": {"selector": {}}}}
    assert (await r.follow(), r.states) == (Pause(NOW + POLL), [State.RUNNING])


async def test_it_is_polled_quickly_for_as_long_as_one_canary_runs():
    r = await rollouts(canary(), canary("other"), web=PAUSED, other=RUNNING)
    await r.follow()
    assert await r.follow(5 * MINUTE) == Pause(NOW + 5 * MINUTE + POLL)


@pytest.mark.parametrize(
    ("goal", "progress", "is_settled"),
    [
        (Goal.STOP, Progress(State.ABORTED), True),
        (Goal.STOP, Progress(State.ABORTED, patch=CanaryPatch({})), False),
        (Goal.RETURN, Progress(State.ABORTED), False),
        (Goal.RETURN, Progress(State.COMPLETED), True),
    ],
)
def test_an_aborted_canary_has_stopped_but_not_returned(goal, progress, is_settled):
    assert canaries._is_settled(progress, goal, exists=True) is is_settled


async def about_to_apply(*objects, is_empty=False):
    """The site and the run of a promotion whose component api has these objects."""
    site = await site_with(is_empty=is_empty)
    site.helm._render = lambda job: Rendered(objects if job.helm_release == "payments-api" else ())
    site.process = site.start()
    await site.crash("upgrade payments-api")
    return site, await site.run()


@pytest.mark.parametrize("is_empty", [False, True])
async def test_canaries_are_written_first_and_without_a_verified_release_also_the_images_that_ran(is_empty):
    site, run = await about_to_apply({**rollout(), "metadata": {"name": "web"}}, is_empty=is_empty)
    assert [(each.name, each.state) for each in site.state.canaries] == [("Rollout/web", State.PENDING)]
    site.cluster.pods = [pod("old", "here")]
    begun = canary(state=State.RUNNING, images_before=("in-the-cluster-before",))
    run.status = run.status.with_fields(canaries=(begun,))
    await canaries.expect(run, run.gate_input, resumed=True)
    assert run.status.canaries == (begun,)
    await canaries.expect(run, run.gate_input, resumed=False)
    images = ("here", "in-the-cluster-before") if is_empty else None
    assert [(each.state, each.images_before) for each in site.state.canaries] == [(State.PENDING, images)]
    run.status = run.status.with_fields(canaries=None)
    site.cluster.refused["get", "Rollout"] = RefusedError("forbidden")
    await canaries.expect(run, run.gate_input, resumed=True)
    assert [each.name for each in run.status.canaries] == ["Rollout/web"]


async def test_an_analysis_that_an_earlier_promotion_left_skipped_is_switched_on_again():
    site, run = await about_to_apply(deployment(), flagger_canary())
    skipped = flagger_canary() | {"metadata": {"name": "web", "annotations": {SKIPPED_ANNOTATION: "false"}}}
    site.cluster.lives = lambda _: {Ref("flagger.app/v1beta1", "Canary", "web"): skipped}
    await canaries.expect(run, run.gate_input, resumed=False)
    assert [patch["spec"] for _, patch in site.cluster.patches] == [{"skipAnalysis": False}]


async def test_a_release_without_canaries_lists_none_and_reads_no_pods():
    r = await rollouts(is_empty=True)
    r.site.cluster.refused["list", "Pod"] = UnreachableError("down")
    await canaries.expect(r.run, r.run.gate_input, resumed=False)
    assert (r.site.state.canaries, await canaries.check_images(r.run)) == (None, None)


async def test_a_freeze_that_is_too_near_for_a_whole_deployment_holds_back_no_resume():
    r = await rollouts(web=PAUSED)
    r.site.set("old", execution=None)
    await r.site.freeze_all("Finish", "2026-12-01T10:00:01")
    verdicts = {each.verdict.reason for each in canaries.evaluate_all((await r.site.run()).gate_input, NOW)}
    assert (reasons.FREEZE_STARTS_TOO_SOON in verdicts, await canaries._calendar_is_closed(r.run)) == (True, "")


async def test_a_canary_is_stopped_without_the_right_to_read_pods():
    r = await rollouts(web=RUNNING)
    ((ref, obj),) = r._objects().items()
    obj["spec"]["strategy"]["canary"]["stableService"] = "stable"
    r.related = {ref: obj}
    r.site.cluster.refused["list", "Pod"] = RefusedError("forbidden")
    await canaries.begin_to_stop(r.run)
    assert r.patches == [ABORT]


@pytest.mark.parametrize("before", [RUNNING, INCONCLUSIVE, {"observedGeneration": "1"}])
async def test_a_pause_is_announced_whatever_came_before(before):
    r = await rollouts(web=before)
    assert (isinstance(await r.follow(), Pause), r.site.events.reasons) == (True, [])
    r.live["web"] = PAUSED
    await r.follow(POLL)
    assert r.site.events.reasons == [reasons.CANARY_PAUSED]


async def test_a_skip_that_comes_after_the_end_is_not_recorded_as_carried_out():
    r = await rollouts(canary(may_skip=True), web=COMPLETE)
    r.decide(skip=True)
    assert (await r.follow(), r.run.status.canaries[0].skipped) == (None, None)


async def test_the_images_that_ran_before_stay_unknown_if_pods_may_not_be_read():
    site, run = await about_to_apply({**rollout(), "metadata": {"name": "web"}}, is_empty=True)
    site.cluster.refused["list", "Pod"] = RefusedError("forbidden")
    await canaries.expect(run, run.gate_input, resumed=False)
    assert [each.images_before for each in site.state.canaries] == [None]


async def test_a_closed_gate_that_is_not_about_the_calendar_does_not_postpone_a_resume():
    r = await rollouts(web=PAUSED)
    r.site.peer("other", NOW, phase=Phase.DEPLOYING)
    assert not all(each.verdict.open for each in canaries.evaluate_all((await r.site.run()).gate_input, NOW))
    assert await canaries._calendar_is_closed(r.run) == ""
