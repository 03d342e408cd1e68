"""How the status of a Rollout or a Canary is read, and what is written to steer it."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.environment import EnvironmentSpec
from lockflight.policy.promotions.canaries.flagger import SKIPPED_ANNOTATION
from lockflight.policy.promotions.canaries.following import judge, with_progress
from lockflight.policy.promotions.canaries.progress import Goal, Progress
from lockflight.policy.targets.drift.facts import ref_of
from tests.canaries import at_step, canary, deployment, rollout

STARTED = datetime(2026, 12, 1, 9, tzinfo=UTC)
BEFORE, AFTER = "2026-12-01T08:00:00Z", "2026-12-01T09:05:00Z"
NOT_COPIED, COPIED = [deployment(), deployment("old", primary=True)], [deployment(), deployment(primary=True)]


def judged(objects: list[Any], goal: Goal = Goal.PROCEED, state: str = "Pending") -> Progress:
    status = CanaryStatus(name=f"{objects[0]['kind']}/web", component="app", state=CanaryState(state), role="canary")
    return judge(status, {ref_of(obj): obj for obj in objects}, goal, STARTED)


def patched(objects: list[Any], goal: Goal) -> Any:
    patch = judged(objects, goal).patch
    return patch and {key: value for key, value in patch.body.items() if key != "metadata"}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({}, ("Completed", None, 100)),
        ({"observedGeneration": "1"}, ("Pending", None, None)),
        ({"phase": "Progressing", "currentStepIndex": 4}, ("Running", 4, 100)),
        (at_step(1), ("Running", 2, 20)),
        (at_step(1, phase="Healthy"), ("Running", 2, 20)),
        (at_step(2, canary={"weights": {"canary": {"weight": 20}}}), ("Running", 3, 20)),
        (at_step(3), ("Paused", 4, 50)),
        (at_step(3, pauseConditions=[{"reason": "InconclusiveAnalysisRun"}]), ("Waiting", 4, 50)),
        (at_step(0, phase="Degraded", message="InvalidSpec: Service not found"), ("Running", 1, 20)),
        (at_step(0, conditions=[{"reason": "ProgressDeadlineExceeded"}]), ("Aborted", 1, 20)),
        (at_step(0, abort=True), ("Running", 1, 20)),
        (at_step(0, abort=True, abortedAt=AFTER), ("Aborted", 1, 20)),
    ],
)
def test_state_step_and_weight_of_a_rollout(status: dict[str, Any], expected: tuple[Any, ...]) -> None:
    progress = judged([rollout(**status)])
    assert (progress.state, progress.step, progress.weight, progress.patch) == (*expected, None)


def test_a_rollout_is_not_complete_before_it_has_seen_its_workload() -> None:
    obj = rollout(workloadObservedGeneration="1")
    obj["spec"] = {"workloadRef": {"kind": "Deployment", "name": "web"}}
    assert judged([obj, deployment()]).state == "Completed"
    assert judged([obj, deployment() | {"metadata": {"name": "web", "generation": 2}}]).state == "Pending"


@pytest.mark.parametrize(("selector", "state"), [({}, "Running"), ({"rollouts-pod-template-hash": "new"}, "Completed")])
def test_a_rollout_is_not_complete_while_its_service_selects_all_versions(selector: Any, state: str) -> None:
    obj = rollout()
    obj["spec"]["strategy"]["canary"]["stableService"] = "web"
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"selector": selector}}
    assert judged([obj, service], Goal.RETURN).state == state


def test_an_abort_from_an_earlier_promotion_is_retried_but_never_one_of_this() -> None:
    objects = [rollout(**at_step(0, abort=True, abortedAt=BEFORE))]
    assert patched(objects, Goal.PROCEED) == {"status": {"abort": False}}
    with_slow_clock = judged(objects, state="Running")
    assert (with_slow_clock.state, with_slow_clock.patch) == ("Aborted", None)


@pytest.mark.parametrize(
    ("status", "goal", "fields"),
    [
        (at_step(3), Goal.RESUME, {"pauseConditions": None}),
        (at_step(1), Goal.RESUME, None),
        (at_step(3, pauseConditions=[{"reason": "InconclusiveAnalysisRun"}]), Goal.RESUME, None),
        (at_step(1), Goal.STOP, {"abort": True}),
        # Argo Rollouts removes an abort for as long as promoteFull is set.
        (at_step(1, promoteFull=True), Goal.STOP, {"abort": True, "promoteFull": False}),
        (at_step(1), Goal.SKIP, {"promoteFull": True}),
        (at_step(1), Goal.RETURN, {"promoteFull": True}),
        # The status is still that of the bad version.
        (at_step(1, observedGeneration="1"), Goal.RETURN, None),
        ({}, Goal.STOP, None),
    ],
)
def test_what_is_written_to_a_rollout(status: dict[str, Any], goal: Goal, fields: Any) -> None:
    assert patched([rollout(**status)], goal) == (fields and {"status": fields})


def config_maps(primary: str) -> list[Any]:
    data = {"web": "new", "web-primary": primary}
    return [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": k}, "data": {"A": v}} for k, v in data.items()
    ]


@pytest.mark.parametrize(
    ("objects", "state"),
    [
        ([canary("Initialized"), *COPIED], "Completed"),
        ([canary("Initializing"), *COPIED], "Pending"),
        ([canary("Succeeded"), *NOT_COPIED], "Pending"),
        ([canary("Succeeded"), *COPIED, *config_maps("old")], "Pending"),
        ([canary("Succeeded"), *COPIED, *config_maps("new")], "Completed"),
        ([canary("Succeeded"), deployment(), deployment(primary=True, replicas=2)], "Running"),
        ([canary("Succeeded"), deployment("new-primary"), deployment(primary=True)], "Pending"),
        ([canary("Promoting"), *COPIED], "Running"),
        ([canary("Failed", BEFORE), *NOT_COPIED], "Pending"),
        ([canary("Failed", BEFORE), *COPIED], "Completed"),
        ([canary("Failed", AFTER), *NOT_COPIED], "Aborted"),
        ([canary("Failed", AFTER, lastAppliedSpec="6e"), *COPIED], "Aborted"),
        ([canary("Waiting"), *NOT_COPIED], "Waiting"),
        ([canary("WaitingPromotion"), *NOT_COPIED], "Waiting"),
    ],
)
def test_the_phase_of_flaggers_last_run_decides_nothing(objects: list[Any], state: str) -> None:
    assert judged(objects).state == state


def test_step_and_weight_of_flagger() -> None:
    progress = judged([canary("Progressing", canaryWeight=30, failedChecks=1), *NOT_COPIED])
    assert (progress.step, progress.steps, progress.weight, progress.message) == (3, 5, 30, "failed checks: 1")


@pytest.mark.parametrize(
    ("objects", "goal", "patch"),
    [
        ([canary("Progressing"), *NOT_COPIED], Goal.STOP, {"status": {"failedChecks": 3}}),
        ([canary("Waiting"), *NOT_COPIED], Goal.STOP, {"status": {"phase": "Failed"}}),
        ([canary("Progressing"), *NOT_COPIED], Goal.SKIP, {"spec": {"skipAnalysis": True}}),
        ([canary("Progressing"), *COPIED], Goal.RETURN, {"status": {"failedChecks": 3}}),
        ([canary("Succeeded"), *NOT_COPIED], Goal.RETURN, {"spec": {"skipAnalysis": True}}),
        ([canary("Failed", AFTER), *COPIED], Goal.RETURN, None),
    ],
)
def test_what_is_written_to_a_canary(objects: list[Any], goal: Goal, patch: Any) -> None:
    assert patched(objects, goal) == patch


@pytest.mark.parametrize(("goal", "others"), [(Goal.SKIP, COPIED), (Goal.PROCEED, NOT_COPIED)])
def test_the_analysis_is_switched_on_again_at_the_end_or_by_the_next_promotion(goal: Goal, others: list[Any]) -> None:
    obj = canary("Succeeded")
    obj["metadata"]["annotations"] = {SKIPPED_ANNOTATION: "false"}
    assert patched([obj, *others], goal) == {"spec": {"skipAnalysis": False}}


def with_webhook(obj: dict[str, Any], kind: str) -> dict[str, Any]:
    obj["spec"]["analysis"]["webhooks"] = [{"name": "load"}, {"name": "ask ops", "type": kind, "url": "http://t0ken@x"}]
    return obj


@pytest.mark.parametrize(("phase", "weight"), [("WaitingPromotion", 50), ("Finalising", 100)])
def test_the_weight_is_not_zero_when_flagger_resets_it_in_its_status(phase: str, weight: int) -> None:
    assert judged([canary(phase, canaryWeight=0), *NOT_COPIED]).weight == weight


@pytest.mark.parametrize(
    ("phase", "kind"),
    [
        ("Waiting", "confirm-rollout"),
        ("Progressing", "confirm-traffic-increase"),
        ("WaitingPromotion", "confirm-promotion"),
    ],
)
def test_a_gate_of_flagger_is_named_with_what_to_do_and_may_take_as_long_as_a_pause(phase: str, kind: str) -> None:
    progress = judged([with_webhook(canary(phase), kind), *NOT_COPIED])
    assert f'{kind} webhook "ask ops"' in progress.message
    assert ("/gate/open" in progress.message, "t0ken" in progress.message) == (True, False)
    status = CanaryStatus(name="Canary/web", component="app", state=CanaryState.PENDING, role="canary")
    spec = EnvironmentSpec.model_validate({"tier": "Production", "target": {"namespace": "shop"}})
    assert with_progress(status, progress, "", spec, timedelta(minutes=10), STARTED).due_by == STARTED + timedelta(
        hours=4
    )


@pytest.mark.parametrize(
    ("reason", "last_run", "state"),
    [("Waiting", AFTER, "Running"), ("Failed", AFTER, "Running"), ("Failed", "2026-12-01T09:06:00Z", "Aborted")],
)
def test_a_canary_behind_a_gate_is_stopped_once_flagger_has_left_it_failed(
    reason: str, last_run: str, state: str
) -> None:
    """At its next run, Flagger takes the version for a new one, and waits for the gate again."""
    conditions = [{"type": "Promoted", "reason": reason, "lastUpdateTime": AFTER}]
    obj = with_webhook(canary("Failed", conditions=conditions, lastTransitionTime=last_run), "confirm-rollout")
    assert judged([obj, *NOT_COPIED], Goal.STOP, "Waiting").state == state
