"""What an execution writes before it acts, who may write it, and what its status says while it waits."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.cluster import Cluster
from lockflight.api.deployer import ToolStatus
from lockflight.api.promotion import Phase, Promotion, StepStatus
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.errors import GoneError, NotLeaderError, RefusedError, UnreachableError
from lockflight.ports.helm import ApplyOptions, HelmOutcome, HelmResult
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.runtime.deps import ToolAction
from lockflight.workflow.targets.deployers.run import apply_options, seal_intent, waits_for_deployer, with_causes
from lockflight.workflow.targets.deployers.start_problems import Awaited
from tests.fakes import FakeClock
from tests.unit.policy.builders import NOW, ROOT, STACK, change, digest, meta, world
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    BY_ARGO,
    DB,
    FAILED,
    REPOSITORY,
    TARGET,
    Bench,
    edited,
    obj,
    ref,
)
from tests.waiting import until

TOOL = ToolStatus.of(ARGO, "payments", REPOSITORY, digest("artifact"))
WITH_SECRETS = {"valuesFrom": [{"kind": "Secret", "name": "values"}]}
SUCCESS = HelmResult(HelmOutcome.SUCCEEDED)


def executed_by(promotion, **fields):
    execution = promotion.status.execution.with_fields(**fields) if fields else None
    return promotion.with_fields(status=promotion.status.with_fields(execution=execution))


def stored(bench):
    return Promotion.model_validate(bench.cluster.raw("Promotion", STACK, bench.promotion.metadata.name))


MEANWHILE = {
    "another operator has taken over": {"holder": "operator-2"},
    "a later term of this one has": {"fencing": 2},
    "the execution was taken back": {},
}


@pytest.mark.parametrize("execution", MEANWHILE.values(), ids=MEANWHILE)
async def test_the_status_is_not_written_if(execution):
    bench = Bench()
    run = bench.run()
    bench.cluster.put(executed_by(run.promotion, **execution))
    with pytest.raises(NotLeaderError):
        await run.expect(APP, 1)
    assert bench.stored_row().made == ()


@pytest.mark.parametrize("has_successor", [False, True])
async def test_the_status_of_a_deleted_promotion_is_not_written_to_its_successor(has_successor):
    bench = Bench()
    run = bench.run()
    bench.cluster.delete("Promotion", STACK, run.promotion.metadata.name)
    if has_successor:
        bench.cluster.put(run.promotion.with_fields(metadata=run.promotion.metadata.with_fields(uid="uid-other")))
    with pytest.raises(GoneError):
        await run.expect(APP, 1)


async def test_an_edit_by_a_person_is_no_obstacle_and_is_seen_at_once():
    bench = Bench()
    run = bench.run()
    await bench.cluster.annotate("Promotion", STACK, run.promotion.metadata.name, {"note": "hello"})
    await run.expect(APP, 1)
    assert (bench.stored_row().made, run.promotion.metadata.annotations["note"]) == ((1,), "hello")


async def test_only_the_term_that_has_claimed_an_execution_acts():
    bench = Bench()
    run = bench.run()
    await run.fence()
    unclaimed = replace(run, promotion=executed_by(run.promotion))
    await bench.cluster.annotate("Promotion", STACK, run.promotion.metadata.name, {"note": "hello"})
    for attempt in (unclaimed.fence, lambda: unclaimed.expect(APP, 1)):
        with pytest.raises(NotLeaderError):
            await attempt()
    bench.deps.leadership.fencing = 2
    pending = bench.ran(APP, status=HelmStatus.PENDING_UPGRADE)
    with pytest.raises(NotLeaderError):
        await run.clear_lock(pending)
    assert bench.helm.history(TARGET, APP)[0].revision.status.pending
    bench.deps.leadership.fencing = 1
    await run.clear_lock(pending)
    assert bench.helm.history(TARGET, APP)[0].revision.status is FAILED


async def test_revisions_are_recorded_once_and_only_the_last_that_fit():
    bench = Bench()
    bench.note(APP, made=tuple(range(1, 33)))
    run = bench.run()
    run.status = run.status.with_fields(waits_for="not written yet")
    await run.expect(APP, 32)
    assert not bench.cluster.writes
    await run.expect(APP, 33)
    assert (bench.stored_row().made, bench.stored_row(DB).made) == (tuple(range(2, 34)), ())


@pytest.mark.parametrize(
    ("revision", "expected"), [(0, (1, (1,), "old")), (1, (1, (1,), "new")), (2, (2, (1, 2), "new"))]
)
def test_a_result_without_a_revision_keeps_the_last_one(revision, expected):
    bench = Bench()
    bench.note(APP, revision=1, made=(1,), contents=digest("old"))
    run = bench.run()
    run.note("app", "failed", revision=revision, message="", contents=digest("new"))
    app, db = run.status.components
    assert (app.revision, app.made, app.contents, db) == (*expected[:2], digest(expected[2]), bench.rows[DB])


def test_without_its_release_the_history_has_only_the_components_of_the_promotion():
    bench = Bench()
    app, db = bench.ran(APP), bench.ran(DB)
    del bench.rows[DB]
    assert bench.run().target_history.revisions == (app, db)
    assert bench.run(release=None).target_history.revisions == (app,)
    assert bench.run(gate_input=world()).target_history.environment == "production"


@pytest.mark.parametrize(("before", "after"), [("Argo CD", "Argo CD (argocd/payments)"), ("a step", "a step")])
async def test_an_artifact_is_sealed_and_recorded_once_for_its_component(before, after):
    bench = Bench(environment=BY_ARGO)
    run = bench.run()
    run.status = run.status.with_fields(waits_for=before)
    await run.seal_tool(APP, None)
    assert not bench.cluster.writes
    for _ in range(2):
        await run.seal_tool(APP, TOOL)
    assert (bench.stored_row().tool, bench.stored_row(DB).tool, stored(bench).status.waits_for) == (TOOL, None, after)
    assert (run.component(APP).tool_object, run.component(DB).tool_object) == ("payments", "")
    restarted = Bench()
    await replace(run, deps=restarted.deps).seal_tool(APP, TOOL)
    assert not restarted.cluster.requests
    assert len(bench.cluster.records()) == 1
    await run.seal_tool(DB, TOOL)
    await run.seal_tool(APP, None)
    assert (len(bench.cluster.records()), bench.stored_row().tool) == (2, None)


async def test_nothing_is_pinned_or_applied_without_an_audit_record():
    bench = Bench()
    run = bench.run()
    bench.refuse("create", "AuditRecord")
    with pytest.raises(UnreachableError, match="nothing is pinned"):
        await run.seal_tool(APP, TOOL)
    assert bench.stored_row().tool is None
    for stuck in (None, True):
        run.status = run.status.with_fields(execution=run.status.execution.with_fields(stuck=stuck))
        with pytest.raises(UnreachableError, match="nothing is applied"):
            await seal_intent(run, Gathered(world()), ())
        assert bench.deps.events.reasons == ["AuditRecordMissing"]


@pytest.mark.parametrize(("before", "after"), [("a slot", "Helm"), ("cannot continue yet", "cannot continue yet")])
async def test_the_approvals_are_sealed_before_the_deployment_that_they_permit(before, after):
    bench, gate_input = Bench(), world()
    execution = bench.promotion.status.execution.with_fields(stuck=before == after or None)
    bench.promotion = bench.promotion.with_fields(
        status=bench.promotion.status.with_fields(waits_for=before, execution=execution)
    )
    bench.cluster.put(gate_input.change)
    await seal_intent(bench.run(), Gathered(gate_input), ())
    subjects = [each.spec.subject.kind for each in bench.cluster.records()]
    assert (subjects[0], subjects[-1], stored(bench).status.waits_for) == ("ChangeRequest", "Promotion", after)


async def test_an_execution_is_no_longer_stuck_once_it_waits_for_something_else():
    run = Bench().run()
    await run.save(run.status.with_fields(execution=run.status.execution.with_fields(stuck=True)))
    assert run.status.execution.stuck
    await run.save(run.status.with_fields(waits_for="a pod"))
    assert not run.status.execution.stuck


@pytest.mark.parametrize("is_bulk", [False, True])
async def test_the_servers_and_the_whole_bulk_change_are_sealed_before_a_deployment(is_bulk):
    bench, whole = Bench(), change("bulk")
    servers = (MetricsServer(name="main", url="https://metrics.example"),)
    bench.deps.options = replace(bench.deps.options, metrics_servers=servers, trust_roots={"public": "key"})
    bench.cluster.put(whole)
    await seal_intent(bench.run(), Gathered(world(bulk_change=whole) if is_bulk else world(changes=())), ())
    subjects = [each.spec.subject for each in bench.cluster.records()]
    assert {"MetricsServers", "TrustRoots"} <= {each.kind for each in subjects[:-1]}
    assert {each.name for each in subjects if each.kind == "ChangeRequest"} == ({"bulk"} if is_bulk else set())


async def test_a_promotion_that_waits_for_a_step_goes_on_saying_so():
    bench = Bench()
    steps = (StepStatus(name="schema", state="Authorized", role="dba"),)
    bench.promotion = bench.promotion.with_fields(
        status=bench.promotion.status.with_fields(waits_for="step schema", steps=steps)
    )
    await seal_intent(bench.run(), Gathered(world(changes=())), ())
    assert stored(bench).status.waits_for == "step schema"


def test_what_a_deleted_release_has_deployed_may_be_secret():
    bench = Bench()
    made = bench.ran(APP)
    assert not bench.run().may_quote_secrets
    assert bench.run(revisions=(replace(made, release_digest="0" * 40),)).may_quote_secrets


@pytest.mark.parametrize("phase", Phase)
def test_only_an_unsuccessful_end_is_a_warning(phase):
    bench = Bench()
    bench.run().announce(phase, "")
    is_warning = bench.deps.events.events[0].severity is Severity.WARNING
    assert is_warning is (phase.value in ("Failed", "RolledBack", "Aborted", "Rejected", "Expired", "Superseded"))


@pytest.mark.parametrize("outcome", HelmOutcome)
@pytest.mark.parametrize("environment", [None, WITH_SECRETS])
def test_an_error_of_helm_is_not_shown_if_values_may_be_secret(environment, outcome):
    shown = Bench(environment=environment).run().timed("upgrade", HelmResult(outcome, "hunter2"), 1).message
    assert ("hunter2" in shown) is (environment is None or outcome is HelmOutcome.SUCCEEDED)


def test_the_options_of_helm_are_those_of_the_environment():
    effective = Bench(environment={"helm": {"unknownFields": "Ignore", "noWaitFor": ["Job/*"]}}).effective
    assert apply_options(effective) == ApplyOptions(ignore_unknown_fields=True, no_wait_for=("Job/*",))
    assert apply_options(None) == apply_options(Bench().effective) == ApplyOptions()
    assert waits_for_deployer(None, TARGET) == "Helm"


def pod(state, name="web-0", container="main"):
    status = {"phase": "Pending", "containerStatuses": [{"name": container, "ready": False, "state": state}]}
    return obj("Pod", name, spec={"containers": [{"name": container}]}, status=status)


NO_IMAGE = {"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}}
STARTS, CRASHED = {"running": {}}, {"waiting": {"reason": "CrashLoopBackOff"}}
CHECK = timedelta(seconds=5)


class Waiting:
    """An action that waits for two pods and a Job until the test ends it."""

    def __init__(self, action="upgrade", subject="", deployer="Helm", **given):
        self.bench = bench = Bench(clock=FakeClock(NOW), **given)
        bench.promotion = bench.promotion.with_fields(status=bench.promotion.status.with_fields(waits_for=deployer))
        self.run, self.result = bench.run(), asyncio.get_running_loop().create_future()
        awaited = Awaited(
            TARGET, APP, action, [ref(obj(*each.split("/"))) for each in ("Pod/web-0", "Pod/web-1", "Job/seed")]
        )
        self.task = asyncio.create_task(with_causes(self.run, awaited, self.result, subject))
        self.show()

    def show(self, *pods):
        self.bench.cluster.objects = {ref(each): each for each in pods}
        self.bench.cluster.put_pods(*pods)

    async def after(self, duration, *pods):
        """What the stored status says it waits for."""
        clock = self.bench.deps.clock
        await until(lambda: clock.sleepers)
        self.show(*pods)
        clock.advance(duration)
        await until(lambda: clock.sleepers)
        return stored(self.bench).status.waits_for

    async def end(self, result=SUCCESS):
        self.result.set_result(result)
        return await self.task


async def test_the_status_follows_the_pods_and_warns_once():
    waiting = Waiting()
    events = waiting.bench.deps.events
    assert await waiting.after(timedelta(seconds=3), pod(STARTS)) == "Helm"
    assert (await waiting.after(timedelta(seconds=1), pod(STARTS))).startswith("Helm: Pod web-0: container main runs")
    assert "container proxy runs" in await waiting.after(CHECK, pod(STARTS, container="proxy"))
    assert not events.reasons
    assert "no such image" in await waiting.after(CHECK, pod(NO_IMAGE), pod(STARTS, "web-1"))
    assert events.reasons == ["PodsNotReady"]
    again = pod({"waiting": {"reason": "ErrImagePull", "message": "second attempt"}})
    assert "no such image" in await waiting.after(CHECK, again, pod(STARTS, "web-1"))
    assert await waiting.after(CHECK) == "Helm"
    assert "web-0" in await waiting.after(CHECK, pod(CRASHED))
    await waiting.end()
    assert (waiting.run.status.waits_for, events.reasons) == ("Helm", ["PodsNotReady"])


async def test_a_long_wait_is_checked_less_often_and_writes_nothing_new():
    waiting = Waiting()
    for _ in range(12):
        await waiting.after(CHECK)
    assert (waiting.bench.cluster.requests.count(("list", "Pod", TARGET, "")), waiting.bench.cluster.writes) == (12, [])
    assert await waiting.after(CHECK * 3, pod(NO_IMAGE)) == "Helm"
    assert await waiting.after(CHECK, pod(NO_IMAGE)) != "Helm"
    await waiting.end()


async def test_an_earlier_interruption_is_shown_until_the_deployer_is_seen_to_work():
    waiting = Waiting(deployer="cannot continue yet")
    assert await waiting.after(CHECK) == "Helm"
    await waiting.end()
    unseen = Waiting(deployer="cannot continue yet")
    await unseen.end()
    assert unseen.run.status.waits_for == "cannot continue yet"


async def test_a_check_that_ends_after_the_action_writes_nothing():
    waiting = Waiting()
    warnings = waiting.bench.cluster.warnings

    async def warnings_after_the_end(namespace):
        waiting.result.set_result(SUCCESS)
        await asyncio.sleep(0)
        return await warnings(namespace)

    waiting.bench.cluster.warnings = warnings_after_the_end
    await until(lambda: waiting.bench.deps.clock.sleepers)
    waiting.show(pod(NO_IMAGE))
    waiting.bench.deps.clock.advance(CHECK)
    await waiting.task
    assert not waiting.bench.cluster.writes


@pytest.mark.parametrize(("subject", "expected"), [("", "Argo CD (argocd/app): Pod"), ("test", "test: Pod")])
async def test_a_tool_says_what_it_waits_for_unless_pods_explain_it(subject, expected):
    waiting = Waiting(subject=subject, deployer="Argo CD", environment=BY_ARGO)
    waiting.run.running.helm_release = TARGET, APP
    waiting.bench.deps.tool_actions[TARGET, APP] = ToolAction(
        subject="Argo CD (argocd/app)", waits_for="Argo CD (argocd/app): it syncs"
    )
    assert await waiting.after(CHECK) == "Argo CD (argocd/app): it syncs"
    assert (await waiting.after(CHECK, pod(NO_IMAGE))).startswith(expected)
    await waiting.end()


@pytest.mark.parametrize(("ready", "expected"), [("False", "cluster east is not ready"), ("True", "no such image")])
async def test_an_outage_of_the_cluster_is_shown_instead(ready, expected):
    waiting = Waiting()
    plan = waiting.run.status.plan.with_fields(namespace=f"east/{TARGET}")
    waiting.run.status = waiting.run.status.with_fields(plan=plan)
    condition = {"type": "Ready", "status": ready, "reason": "Unreachable", "message": "", "lastTransitionTime": NOW}
    cluster = {"metadata": meta("east", ROOT), "spec": {"mode": "Pull"}, "status": {"conditions": [condition]}}
    waiting.bench.deps.store.put(Cluster.model_validate(cluster))
    assert expected in await waiting.after(CHECK, pod(NO_IMAGE))
    await waiting.end()


CAUSES = {
    "a failed revision": ("upgrade", HelmResult(HelmOutcome.FAILED, "timeout", 2), True),
    "a failed test": ("test", HelmResult(HelmOutcome.FAILED, "timeout"), True),
    "a failure before anything was applied": ("upgrade", HelmResult(HelmOutcome.FAILED, "timeout"), False),
    "an abort": ("upgrade", HelmResult(HelmOutcome.CANCELED, "canceled", 2), False),
    "a success": ("upgrade", HelmResult(HelmOutcome.SUCCEEDED, "", 2), False),
}


@pytest.mark.parametrize(("action", "result", "is_explained"), CAUSES.values(), ids=CAUSES)
async def test_which_result_names_the_pods_as_its_cause(action, result, is_explained):
    waiting = Waiting(action)
    waiting.show(pod(NO_IMAGE))
    ended = await waiting.end(result)
    assert ("no such image" in ended.message and "web-0" in ended.summary) if is_explained else ended == result


async def test_a_cause_that_was_seen_is_named_although_the_last_read_fails():
    waiting = Waiting()
    await waiting.after(CHECK, pod(NO_IMAGE))
    waiting.bench.cluster.problems.append(RefusedError("forbidden"))
    assert "no such image" in (await waiting.end(HelmResult(HelmOutcome.FAILED, "timeout", 2))).message


def of_job(manifest):
    return edited(manifest, metadata={"ownerReferences": [{"kind": "Job", "name": "seed", "controller": True}]})


EXITED = {"terminated": {"exitCode": 1, "reason": "Error"}}


@pytest.mark.parametrize(
    ("action", "failing", "expected"),
    [
        ("upgrade", of_job(pod(EXITED, "seed-x7k2p")), "first"),
        ("test", of_job(pod(EXITED, "seed-x7k2p")), None),
        ("upgrade", pod(CRASHED), None),
    ],
    ids=["hook", "test", "workload"],
)
async def test_the_log_of_the_first_failed_job_is_kept_before_its_pod_goes(action, failing, expected):
    waiting, logs = Waiting(action), iter(["first", "second"])

    async def container_log(*_, previous):
        return next(logs)

    waiting.bench.cluster.container_log = container_log
    await waiting.after(CHECK, failing, pod(STARTS, "web-1"))
    assert (waiting.run.log_of_job and waiting.run.log_of_job.text) == expected
    await waiting.after(CHECK, failing)
    assert (waiting.run.log_of_job and waiting.run.log_of_job.text) == expected
    await waiting.end()
    assert waiting.run.log_of_job is None


async def test_the_log_of_a_job_that_hangs_is_read_shortly_before_helm_deletes_it():
    waiting, logs = Waiting(), iter(["earlier", "last", "of the sidecar"])
    hanging = of_job(pod(STARTS, "seed-x7k2p"))
    leaving = {**hanging, "metadata": {**hanging["metadata"], "deletionTimestamp": NOW.isoformat()}}

    async def container_log(*_, previous):
        return next(logs)

    waiting.bench.cluster.container_log = container_log
    await waiting.after(CHECK, hanging)
    assert waiting.run.log_of_job is None
    await waiting.after(waiting.run.timeout - 4 * CHECK, hanging)
    for pods in ([hanging], [leaving], []):
        await waiting.after(CHECK, *pods)
    await waiting.end(HelmResult(HelmOutcome.FAILED, "timed out"))
    assert waiting.run.log_of_job.text == "last"
