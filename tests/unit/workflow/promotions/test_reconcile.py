"""Starting a promotion, resuming it, and interrupting it."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.auditrecord import AuditAction
from lockflight.api.authorization import Authorization
from lockflight.api.promotion import GateStatus, Outcome, Phase
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.gates.start_decision import Finish, Wait
from lockflight.policy.plans.model import PlannedStep, PlanProblem
from lockflight.policy.promotions.gate_input import Assumption
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, RefusedError, UnreachableError
from lockflight.workflow.gates.gatherer import gather_fresh
from lockflight.workflow.promotions import reconcile as module
from lockflight.workflow.promotions.reconcile import interrupt, reconcile
from tests.fakes.helm import rendering
from tests.unit.policy.builders import altered
from tests.unit.workflow.promotions.site import (
    API,
    HOUR,
    NEW,
    NOW,
    OLD,
    RETRY,
    ROLLBACK,
    SECOND,
    TARGET,
    WEB,
    analysis,
    site_with,
    waves,
)
from tests.workflow.world import SMOKE

FIRST, HALF = f"upgrade {API}", f"upgrade {WEB}"
BUSY = (GateStatus(name=reasons.CONCURRENCY, outcome=Outcome.WAITING, reason=reasons.TARGET_BUSY),)


def raising(error):
    def fail(*_):
        raise error

    return fail


@pytest.mark.parametrize(
    ("given", "reason", "words"),
    [
        ({}, reasons.DEPLOYING, "applying payments-1.1.0 to"),
        ({"spec": ROLLBACK}, reasons.DEPLOYING, "rolling back to payments-1.0.0 in"),
        ({"spec": {"action": "Remove"}}, reasons.REMOVING, "removing payments-1.0.0 from"),
        ({"spec": {"action": "Remove", "removal": {"keepRunning": True}}}, reasons.REMOVING, "handing over"),
    ],
)
async def test_the_intent_is_written_before_anything_is_done(given, reason, words):
    site = await site_with(until="create AuditRecord", **given)
    status = site.state
    assert (status.phase, site.outcome().reason, words in site.outcome().message) == (Phase.DEPLOYING, reason, True)
    assert (status.execution.started_at, status.application, status.in_use) == (NOW, "payments", True)
    assert (status.irreversible, status.change, status.waits_for) == (None, None, "Helm")


async def test_the_intent_says_that_the_release_is_irreversible():
    assert (await site_with(until=HALF, release={"irreversible": ["api"]})).state.irreversible


async def test_a_start_uses_up_the_approval_before_the_intent_is_written():
    site = await site_with(until=FIRST, place="production")
    assert ([each["promotionUID"] for each in await site.uses("chg")], site.state.change) == (
        [site.get().metadata.uid],
        "chg",
    )
    assert not (await site.status("ChangeRequest", "chg")).get("debts")


@pytest.mark.parametrize("case", ["freeze", "abort"])
async def test_a_start_is_decided_by_what_the_api_server_has(case):
    site = await site_with(place="production")
    outdated = await site.seen()
    site.freeze_before_watch() if case == "freeze" else site.abort()
    await reconcile(site.deps, outdated)
    assert (site.state.phase.executing, site.state.execution, await site.uses("chg")) == (False, None, [])
    assert case == "freeze" or site.has_ended(Phase.ABORTED)


async def test_an_end_is_decided_by_it_too_and_starts_nothing_without_the_target():
    site = await site_with()
    site.abort()
    outdated = await site.seen()
    site.edit_before_watch("Promotion", "new", abort=False)
    assert (await reconcile(site.deps, outdated), site.state.phase) == (NOW, None)


@pytest.mark.parametrize("case", ["edited", "deleted", "change deleted", "no lease", "waits"])
async def test_nothing_starts_on_a_decision_that_is_outdated(case):
    site = await site_with(place="production")
    if case == "no lease":
        site.lose_lease()
    elif case == "change deleted":
        site.before("patch ChangeRequest chg", lambda: site.delete("ChangeRequest", "chg"))
    else:
        site.before("patch Promotion new", (lambda: site.delete("Promotion", "new")) if case == "deleted" else site.set)
    if case == "waits":
        await site.freeze_all()
    with pytest.raises(NotLeaderError if case == "no lease" else ConflictError):
        await site.step()
    assert site.helm.calls == []


@pytest.mark.parametrize("problem", ["no plan", "only in a forecast"])
async def test_open_gates_start_nothing_without_a_plan_or_on_assumptions(problem):
    site = await site_with()
    read = await gather_fresh(site.deps, await site.seen())
    assumed = replace(read.gate_input, assumed=Assumption.HEALTHY_SOAK)
    with pytest.raises(ValueError, match=problem):
        await module._start(
            site.deps, replace(read, **{"planned": None} if "plan" in problem else {"gate_input": assumed}), ()
        )


@pytest.mark.parametrize("until", ["", FIRST])
async def test_it_waits_while_another_promotion_has_the_target(until):
    site = await site_with(until=until)
    with site.deps.executions.reserve(TARGET, "payments", "another"):
        assert (await site.step(), site.helm.calls) == (NOW + RETRY, [])


@pytest.mark.parametrize("until", ["", FIRST])
async def test_a_promotion_that_is_being_deleted_does_nothing_more(until):
    site = await site_with(until=until)
    raw = await site.raw("Promotion", "new")
    with site.deps.executions.executing(raw["metadata"]["uid"]) as running:
        running.continuation = raising(AssertionError)
    site.cluster.put(raw | {"metadata": raw["metadata"] | {"deletionTimestamp": "2026-12-01T10:00:00Z"}})
    assert (await site.step(), site.cluster.writes, site.deps.executions.uids) == (None, [], ())


async def test_an_abort_that_came_too_late_is_observed():
    site = await site_with(until="rest")
    site.abort()
    await site.step()
    assert (site.state.phase, site.state.observed_generation) == (Phase.SUCCEEDED, 2)


async def test_drift_that_only_fresh_reads_show_is_compared_at_once():
    site = await site_with()
    requested = []
    site.deps.comparisons.request = requested.append
    gate_input = (await gather_fresh(site.deps, await site.seen())).gate_input
    for reason in (reasons.TARGET_BUSY, reasons.DRIFT_DETECTED, reasons.DRIFT_CHANGED):
        site.deps.store.put(site.set(gates=(*BUSY, BUSY[0].with_fields(reason=reason))))
        module._have_new_drift_recorded(site.deps, gate_input)
    assert [each.name for each in requested] == [TARGET] * 2


@pytest.mark.parametrize(("restarts", "attempt"), [(False, 1), (True, 2)])
async def test_each_operator_that_resumes_it_counts_as_an_attempt(restarts, attempt):
    site = await site_with(until=HALF)
    if restarts:
        site.process = site.start()
    await site.step(after=HOUR)
    execution = site.state.execution
    assert (execution.attempt, execution.fencing, execution.started_at) == (attempt, attempt, NOW)
    assert (site.helm.calls, await site.versions()) == ([("upgrade", WEB)], NEW)


@pytest.mark.parametrize("error", [NotLeaderError, ConflictError, ValueError])
async def test_an_execution_is_not_taken_from_a_later_leader(error):
    site = await site_with(until=HALF)
    if error is ConflictError:
        site.process = site.start()
        site.before("patch Promotion new", site.set)
    else:
        site.set_execution(fencing=2) if error is NotLeaderError else site.set(execution=None)
    with pytest.raises(error):
        await site.step()
    assert site.helm.calls == []


@pytest.mark.parametrize("phase", [Phase.FAILED, None])
async def test_what_no_longer_executes_is_not_resumed(phase):
    site = await site_with(until=HALF)
    outdated = await site.seen()
    site.set(phase=phase)
    assert (await reconcile(site.deps, outdated), site.helm.calls) == (NOW, [])


async def test_what_this_process_executes_is_not_resumed():
    site = await site_with(until=HALF)
    with site.deps.executions.executing(site.get().metadata.uid):
        assert (await site.step(), site.helm.calls) == (None, [])


async def test_a_plan_that_has_changed_during_an_interruption_is_backed_out():
    site = await site_with(until=HALF)
    site.process = site.start()
    site.helm._render = lambda job: rendering(replace(job, values={**job.values, "replicaCount": 3}))
    await site.step()
    assert site.has_ended(Phase.ROLLED_BACK, "not what was approved")
    assert await site.versions() == OLD


@pytest.mark.parametrize(("abort", "phase"), [(False, Phase.DEPLOYING), (True, Phase.ABORTED)])
async def test_a_registry_that_is_down_is_waited_for_until_somebody_aborts(abort, phase):
    site = await site_with(until=HALF)
    site.process, site.charts.down = site.start(), True
    if abort:
        site.abort()
    await site.step()
    assert (site.state.phase, "until you run" in (site.state.waits_for or "")) == (phase, not abort)


@pytest.mark.parametrize(
    ("reason", "final", "waits"),
    [(reasons.REGISTRY_REFUSED, False, True), (reasons.REGISTRY_REFUSED, True, False), ("RenderFailed", False, False)],
)
def test_only_a_problem_that_goes_away_by_itself_is_waited_for(reason, final, waits):
    assert module._is_transient(PlanProblem(reason, "", final)) is waits


@pytest.mark.parametrize(
    ("error", "is_raised", "advice"),
    [
        (UnreachableError, False, "until you run"),
        (GoneError, False, "and then ends"),
        (ZeroDivisionError, True, "and then ends"),
        (ConflictError, True, "Helm"),
        (NotLeaderError, True, "Helm"),
    ],
)
async def test_an_error_interrupts_the_execution_and_only_an_outage_is_waited_for(error, is_raised, advice):
    site = await site_with(until=FIRST)
    site.before(FIRST, raising(error("it broke")))
    if is_raised:
        with pytest.raises(error):
            await site.step()
    else:
        assert await site.step() == NOW + RETRY
    assert (site.state.phase, advice in site.state.waits_for) == (Phase.DEPLOYING, True)


@pytest.mark.parametrize(("error", "advice"), [(UnreachableError, "until you run"), (RefusedError, "and then ends")])
async def test_so_does_an_error_of_the_reads_before_it_is_resumed(error, advice):
    site = await site_with(until=FIRST)
    site.cluster.problems.append(error("it broke"))
    assert (await site.step(), advice in site.state.waits_for) == (NOW + RETRY, True)


@pytest.mark.parametrize("case", ["deleted", "created again", "with its environment"])
async def test_the_environment_learns_that_a_promotion_was_deleted_during_its_deployment(case):
    site = await site_with(until=HALF)
    raw = await site.raw("Promotion", "new")

    async def delete():
        await site.delete("Promotion", "new")
        if case == "created again":
            site.cluster.put(raw | {"metadata": raw["metadata"] | {"uid": "another"}})
        elif case == "with its environment":
            await site.delete("Environment", "integration")
            await site.watch()

    site.before(HALF, delete)
    assert await site.step() is None
    assert (reasons.PROMOTION_DELETED in site.events.reasons) is (case != "with its environment")


async def test_the_first_cause_of_an_abort_stays_and_helm_is_canceled():
    site, canceled = await site_with(until=HALF), []
    promotion, site.helm.cancel = await site.seen(), lambda *action: canceled.append(action)
    interrupt(site.deps, promotion)
    with site.deps.executions.executing(promotion.metadata.uid) as running:
        interrupt(site.deps, promotion, "a freeze")
        running.helm_release = (TARGET, WEB)
        interrupt(site.deps, promotion)
        running.continuation = raising(AssertionError)
    assert (running.aborted.is_set(), running.aborted_by, canceled) == (True, "a freeze", [(TARGET, WEB)])
    interrupt(site.deps, promotion)
    assert site.deps.executions.uids
    await site.delete("Promotion", "new")
    await site.watch()
    interrupt(site.deps, promotion)
    assert not site.deps.executions.uids


CANARY = {"name": "Rollout/web", "component": "api", "state": "Running", "role": "canary"}


@pytest.mark.parametrize(
    ("urgent", "action", "status", "is_aborted", "gives_way"),
    [
        pytest.param(ROLLBACK, "Deploy", {}, False, True, id="tests give way to a rollback"),
        pytest.param(ROLLBACK, "Deploy", {"phase": "Deploying", "canaries": [CANARY]}, False, True, id="a canary too"),
        pytest.param(ROLLBACK, "Deploy", {"phase": "Deploying"}, False, False, id="Helm does not"),
        pytest.param(ROLLBACK, "Rollback", {}, False, False, id="another rollback does not"),
        pytest.param(ROLLBACK, "Deploy", {}, True, False, id="an abort is still backed out"),
        pytest.param({}, "Deploy", {}, False, False, id="a deployment waits"),
    ],
)
async def test_what_gives_way(urgent, action, status, is_aborted, gives_way):
    site = await site_with({"exit": SMOKE}, "test")
    site.peer("urgent", None, urgent, phase=Phase.WAITING, gates=BUSY)
    await site.edit("Promotion", "new", action=action)
    await site.write_status("Promotion", "new", status)
    waiting = await site.seen("urgent")
    assert module._ask_to_give_way(site.deps, waiting) == (NOW + RETRY if urgent else None)
    with site.deps.executions.executing(site.get().metadata.uid) as running:
        if is_aborted:
            running.aborted.set()
        module._ask_to_give_way(site.deps, waiting)
    assert (running.gives_way_to == "urgent", running.aborted.is_set()) == (gives_way, gives_way or is_aborted)


async def test_the_end_of_a_promotion_is_recorded_after_a_crash():
    site = await site_with(until=HALF)
    site.before(HALF, lambda: site.before("create AuditRecord", raising(UnreachableError("down"))))
    await site.step()
    assert (site.state.phase, site.sealed(AuditAction.FINISHED)) == (Phase.SUCCEEDED, [])
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED)


@pytest.mark.parametrize(
    ("phase", "reason", "may_continue"),
    [
        (Phase.ABORTED, reasons.ABORTED, True),
        (Phase.REJECTED, reasons.OVERTAKEN, False),
        (Phase.FAILED, reasons.UNHEALTHY, False),
    ],
)
async def test_an_end_between_two_clusters_only_advises_to_continue_where_that_is_right(phase, reason, may_continue):
    site = await site_with(until=HALF)
    gate_input = (await site.run()).gate_input
    gate_input = replace(gate_input, request=Request.of(site.set(waves=waves(eu="Deployed", us="Pending"))))
    await module._end_without_deploying(site.deps, gate_input, (), Finish(phase, reason, "so"))
    assert ("to continue there" in site.outcome().message) is may_continue
    assert bool(site.state.execution.failure) is (phase is Phase.FAILED)


async def test_a_promotion_that_waits_takes_the_measurements_of_its_watch_period():
    site = await site_with(place="production")
    await site.freeze_all(end="2027-01-01T00:00:00")
    checks = (analysis(next_at=NOW, interval="5s"),)
    site.set(watch=WatchStatus(state=AnalysisState.RUNNING, until=NOW + HOUR, analyses=checks))
    assert await site.step() == NOW + 5 * SECOND
    assert (site.state.watch.analyses[0].healthy, bool(site.state.gates)) == (1, True)


async def test_each_new_reason_to_wait_is_one_event_and_the_earliest_reminder_counts(monkeypatch):
    site = await site_with()
    monkeypatch.setattr(module, "report_blocked_rollback", AsyncMock(return_value=NOW + SECOND))
    for reason in ("Frozen", "Frozen", "Held"):
        gate_input = (await gather_fresh(site.deps, await site.seen())).gate_input
        decision = Wait(Phase.WAITING, reason, "x" * 600, retry_at=NOW + HOUR)
        assert await module._keep_waiting(site.deps, gate_input, (), decision) == NOW + SECOND
    assert (site.events.reasons, len(site.state.waits_for)) == (["Frozen", "Held"], 512)


async def test_the_target_is_known_as_far_as_its_objects_are():
    gate_input = (await (await site_with(until=HALF)).run()).gate_input
    missing = ({"plan": None}, {"namespace": None}, {"plan": None, "namespace": None, "release": None})
    assert [module._target(altered(gate_input, **each)) for each in missing] == [(TARGET, "payments")] * 2 + [("", "")]


async def write_intent(site, *verdicts, **changed):
    read = await gather_fresh(site.deps, await site.seen())
    gate_input = altered(read.gate_input, **changed)
    await module._write_intent(site.deps, gate_input, read.planned.plan, verdicts, 1, Authorization())


async def test_a_start_warns_of_what_the_gates_have_let_pass():
    site, warnings = await site_with(), ["NotTestedTogether", "RequirementIgnored", "MigrationIgnored"]
    await write_intent(site, *(NamedVerdict("Gate", Verdict(Outcome.PASSED, each)) for each in ("Passed", *warnings)))
    assert site.events.reasons == [reasons.DEPLOYING, *warnings]


async def test_the_next_cluster_continues_the_execution():
    site = await site_with(until=HALF)
    site.clock.advance(HOUR)
    await write_intent(site)
    assert site.state.execution.started_at == NOW


async def test_a_rollback_to_an_irreversible_release_is_not_irreversible():
    site = await site_with(spec=ROLLBACK)
    release = (await (await site_with(until=HALF, release={"irreversible": ["api"]})).run()).release
    await write_intent(site, release=release)
    assert site.state.irreversible is None


@pytest.mark.parametrize(("spec", "pending"), [({}, ["migrate"]), (ROLLBACK, [])])
async def test_a_rollback_does_not_list_the_external_steps_of_its_release(spec, pending):
    site = await site_with(spec=spec)
    read = await gather_fresh(site.deps, await site.seen())
    plan = replace(read.planned.plan, steps=(PlannedStep("migrate", 0, "dba", "migrate the schema", HOUR),))
    await module._write_intent(site.deps, read.gate_input, plan, (), 1, Authorization())
    assert [each.name for each in site.state.steps] == pending
