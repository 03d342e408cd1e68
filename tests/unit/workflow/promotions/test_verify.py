"""Helm tests and Jobs."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.environment import Verification
from lockflight.api.promotion import Phase, VerificationStatus
from lockflight.ports.errors import NotLeaderError, RefusedError, UnreachableError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.ports.kubernetes import JobResult
from lockflight.workflow.promotions import verify
from lockflight.workflow.promotions.failure_log import log_tail
from lockflight.workflow.targets.deployers.run import Failure
from tests.unit.workflow.promotions.site import API, MINUTE, NOW, SECOND, WEB, site_with, waves
from tests.waiting import until
from tests.workflow.measured import RULE
from tests.workflow.scenarios import JOB

SMOKE = {"name": "smoke", "helmTest": {"timeout": "1m", "attempts": 2, "ignoreFailure": True}}
TWICE = {"name": "regression", "job": {**JOB["job"], "attempts": 2}}
RULES = {"exit": {"verification": [SMOKE, TWICE]}}
MEASURED = {"name": "errors", "metrics": {**RULE, "query": "rate(errors[2m])"}}
ALL_KINDS = {"exit": {"verification": [{"name": "pen", "external": {"role": "qa", "timeout": "1h"}}, MEASURED, JOB]}}
FAILED = JobResult(succeeded=False, message="exit 1", log="it broke")


@pytest.fixture
async def site():
    return await site_with(RULES, "test")


def states(status):
    return [each.state for each in status.verification]


async def test_checks_run_in_order_and_a_result_is_written_before_the_next(site):
    seen, run = [states(site.state)], await site.run()
    site.before("job", lambda: seen.append(states(site.state)))
    assert await verify.verify(run) is None
    assert [*seen, states(run.status)] == [["Running", "Pending"], ["Passed", "Running"], ["Passed", "Passed"]]
    assert (site.helm.calls, run.running.helm_release) == ([("test", API), ("test", WEB)], None)
    assert f"= {WEB}\n{site.helm.test_log}" in run.status.verification[0].log


async def test_a_check_that_is_done_is_not_repeated_after_a_restart(site):
    done, waiting = site.state.verification
    site.set(verification=(done.with_fields(state="Passed"), waiting))
    await site.step()
    assert (site.state.phase, site.helm.calls, len(site.cluster.jobs)) == (Phase.SUCCEEDED, [], 1)


async def test_a_later_result_is_kept_when_an_earlier_check_runs(site):
    running, done = site.state.verification
    site.set(verification=(running, done.with_fields(state="Passed")))
    await site.step()
    assert (states(site.state), site.cluster.jobs) == (["Passed", "Passed"], {})


@pytest.mark.parametrize(("failures", "state"), [({1: FAILED}, "Passed"), ({1: FAILED, 2: FAILED}, "Failed")])
async def test_each_attempt_is_a_job_of_its_own_and_only_some_failures_are_ignored(site, failures, state):
    site.helm.fail_test(API)
    site.helm.test_log, site.cluster.numbered = "", failures
    run = await site.run()
    failure = await verify.verify(run)
    assert [(each.state, each.attempt) for each in run.status.verification] == [("Ignored", 2), (state, 2)]
    uid = site.get().metadata.uid[:8]
    assert [name for _, name in site.cluster.jobs] == [f"lockflight-regression-{uid}", f"lockflight-regression-{uid}-2"]
    assert (site.helm.calls, run.status.verification[0].log) == ([("test", API)] * 2, "")
    assert failure is None if state == "Passed" else ("regression failed" in failure.message and not failure.aborted)


@pytest.mark.parametrize(
    ("is_running", "urgent", "state"), [(False, "", "Failed"), (True, "", "Failed"), (True, "back", "Canceled")]
)
async def test_an_abort_is_no_pass_is_not_ignored_and_starts_nothing_more(site, is_running, urgent, state):
    run = await site.run()
    run.running.gives_way_to = urgent
    site.before("test", run.running.aborted.set) if is_running else run.running.aborted.set()
    assert await verify.verify(run) == Failure(run.running.abort_message, aborted=True)
    assert (states(run.status), run.status.verification[0].attempt) == ([state, "Pending"], 1)
    assert site.helm.calls == [("test", API)] * is_running


@pytest.mark.parametrize("is_running", [False, True])
async def test_an_abort_neither_starts_a_job_nor_waits_for_one(site, is_running):
    run = await site.run()
    run.status = run.status.with_fields(
        verification=(VerificationStatus(name="smoke", state="Passed"), run.status.verification[1])
    )
    site.cluster.job_result = lambda *_: asyncio.Event().wait()
    site.before("job", run.running.aborted.set) if is_running else run.running.aborted.set()
    assert (await verify.verify(run)).aborted
    assert (states(run.status), len(site.cluster.jobs)) == (["Passed", "Failed"], is_running)


async def test_a_job_that_may_not_be_created_has_failed(site):
    site.cluster.refused["create", "Job"] = RefusedError("forbidden")
    assert "forbidden" in (await verify.verify(await site.run())).message


async def test_an_outage_is_no_result(site):
    site.cluster.refused["create", "Job"] = UnreachableError("down")
    with pytest.raises(UnreachableError):
        await verify.verify(await site.run())


async def test_only_the_leader_runs_a_check(site):
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await verify.verify(await site.run())
    assert site.helm.calls == []


async def test_a_check_of_no_known_kind_never_passes(site):
    result = await verify._run_check(await site.run(), Verification.model_construct(name="new"), 1)
    assert result.succeeded is False


@pytest.mark.parametrize(("action", "waits"), [("Deploy", True), ("Rollback", False)])
async def test_a_job_waits_for_the_margin_of_ranges_since_the_first_check_began(action, waits):
    site = await site_with(ALL_KINDS, "upgrade payments-api")
    run = await site.run()
    run.promotion = site.peer("other", NOW, {"action": action})
    began = (VerificationStatus(name="a", state="Passed", started_at=NOW - ago * SECOND) for ago in (10, 40))
    run.status = run.status.with_fields(verification=tuple(began))
    task = asyncio.ensure_future(verify._wait_until_ranges_begin(run))
    await until(lambda: task.done() or site.clock.sleepers)
    site.clock.advance(19 * SECOND)
    assert site.clock.sleepers == waits
    site.clock.advance(SECOND)
    assert not site.clock.sleepers
    await task


@pytest.mark.parametrize(
    ("action", "following", "names"),
    [
        ("Deploy", "Deployed", ["regression", "errors", "pen"]),
        ("Deploy", "Pending", ["regression", "errors"]),
        ("Rollback", "Deployed", ["regression"]),
    ],
)
async def test_others_verify_after_the_last_cluster_and_a_rollback_has_only_our_tests(action, following, names):
    site = await site_with(ALL_KINDS, "upgrade payments-api")
    run = await site.run()
    run.promotion = site.peer("other", NOW, {"action": action})
    run.status = run.status.with_fields(waves=waves(eu="Deploying", us=following))
    assert [each.name for each in verify.verification_rows(run, NOW)] == names
    known = tuple(VerificationStatus(name=name, state="Passed") for name in names)
    run.status = run.status.with_fields(verification=known)
    assert verify.verification_rows(run, NOW + MINUTE) == known


@pytest.mark.parametrize(
    ("log", "tail"),
    [
        pytest.param("x" * 4096, "x" * 4096, id="it fits"),
        pytest.param("x" * 4097, "…\n" + "x" * 4094, id="one long line"),
        pytest.param("x" * 4097 + "\n", "…\n" + "x" * 4093, id="one long line with its end"),
        pytest.param("x" * 4097 + "\nlast", "…\nlast", id="whole lines"),
    ],
)
def test_the_end_of_a_log_is_kept(log, tail):
    assert log_tail(log) == tail


async def test_a_further_attempt_is_written_and_announced_before_it_runs(site):
    site.helm.fail_test(API)
    run, seen = await site.run(), []
    site.before("test", lambda: seen.append([each.attempt for each in site.state.verification]))
    await verify._run_until_passed(run, verify.own_checks(run)[0])
    assert (seen, site.events.reasons) == ([[1, 1], [2, 1]], [reasons.VERIFICATION_REPEATED])


async def test_a_helm_test_that_ran_twice_is_recorded(site):
    site.helm.test = AsyncMock(return_value=HelmResult(HelmOutcome.SUCCEEDED, repeated_hooks=("Pod/smoke",)))
    await verify.verify(await site.run())
    assert [each.repeated_hooks for each in site.state.components] == [("Pod/smoke",)] * 2
