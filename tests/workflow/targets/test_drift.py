"""Drift detection, and the gates that it closes."""

import asyncio
import copy
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.targets.access.guard import BreakGlassSession
from lockflight.ports.errors import RefusedError
from lockflight.workflow.audit.figures import Figures
from lockflight.workflow.targets.drift.compare import keep_comparing
from tests.approving import upgrade
from tests.comparing import compare_targets
from tests.waiting import until
from tests.workflow.world import PRODUCTION, UAT, FakeWorld

SIGNED = {"exit": {"signOffs": [{"role": "business", "count": 1}]}}
DETECT = {"drift": {"mode": "Detect"}}
WATCHED = {"tier": "Integration", "autoPromote": False, **DETECT}
HEALTH_CHECK = ["get Deployment", "list Pod"]
MARK = "lockflight.dev/break-glass"


def requests(world: FakeWorld) -> Counter[str]:
    return Counter(f"{verb} {kind}" for verb, kind, _, _ in world.cluster.requests)


def scaled(to: int = 5) -> Callable[[Mapping[str, Any]], Mapping[str, Any]]:
    """A person with kubectl scale."""

    def mutate(obj: Mapping[str, Any]) -> Mapping[str, Any]:
        made: dict[str, Any] = copy.deepcopy(dict(obj))
        made["spec"]["replicas"] = to
        return made

    return mutate


def as_it_was(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    return obj


async def running(world: FakeWorld, name: str = "integration", spec: Mapping[str, Any] = WATCHED) -> str:
    await world.environment(name, spec)
    promotion = await world.promote(await world.release("1.0.0"), name)
    await world.settle()
    return promotion


async def look(world: FakeWorld) -> None:
    """A minute later."""
    world.clock.advance(timedelta(minutes=1))
    await compare_targets(world.process.deps)
    await world.settle()


async def drift(world: FakeWorld, name: str = "integration") -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = (await world.status("Environment", name)).get("drift", [])
    return found


async def drifted(world: FakeWorld, name: str = "integration") -> dict[str, Any]:
    rows = (await world.status("Environment", name))["conditions"]
    return next(row for row in rows if row["type"] == "Drifted")


async def test_a_changed_field_is_shown_with_its_old_value(fake: FakeWorld) -> None:
    await running(fake)
    await look(fake)
    assert (await drifted(fake))["status"] == "False"
    fake.helm.mutate = scaled()
    for _ in range(5):
        await look(fake)
    (row,) = await drift(fake)
    assert (row["state"], row["application"], row["count"]) == ("Drifted", "payments", 1)
    assert row["objects"] == [
        {
            "kind": "Deployment",
            "name": "payments-app",
            "fields": [{"path": "/spec/replicas", "what": "is 5, promoted was 1"}],
        }
    ]
    assert "Deployment payments-app /spec/replicas is 5, promoted was 1" in (await drifted(fake))["message"]
    await Figures(fake.process.deps).round()
    labels = {"stack": "payments", "environment": "integration", "application": "payments"}
    assert fake.metrics.current["drifted_fields"] == [(1, labels)]


async def test_drift_that_was_undone_by_hand_disappears_within_a_minute(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    assert (await drifted(fake))["status"] == "True"
    fake.helm.mutate = as_it_was
    await look(fake)
    assert ((await drifted(fake))["status"], await drift(fake)) == ("False", [])


async def test_drift_beyond_the_detailed_rows_is_still_listed(fake: FakeWorld, monkeypatch) -> None:
    monkeypatch.setattr("lockflight.workflow.targets.drift.detect._DETAILED_ROWS", 0)
    await running(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = await drift(fake)
    assert (row["state"], row["objects"][0]["fields"][0]["path"]) == ("Drifted", "/spec/replicas")


async def test_drift_is_checked_once_per_interval_and_only_written_if_it_changed(fake: FakeWorld) -> None:
    await running(fake)
    await look(fake)
    fake.cluster.requests.clear()
    for _ in range(4):
        await look(fake)
    assert requests(fake) == Counter(4 * HEALTH_CHECK)
    await look(fake)
    assert requests(fake) == Counter([*5 * HEALTH_CHECK, "get Deployment"])


async def test_a_turn_that_comes_a_little_early_does_not_delay_the_check_by_a_minute(fake: FakeWorld) -> None:
    await running(fake)
    await look(fake)
    fake.helm.mutate = scaled()
    fake.clock.advance(timedelta(minutes=4, seconds=55))
    await compare_targets(fake.process.deps)
    assert await drift(fake)


async def test_an_ignored_field_is_no_drift(fake: FakeWorld) -> None:
    await running(fake, spec={**WATCHED, "drift": {"mode": "Detect", "ignore": ["/spec/replicas"]}})
    fake.helm.mutate = scaled()
    fake.cluster.requests.clear()
    await look(fake)
    assert (await drifted(fake))["status"] == "False"
    assert [verb for verb, *_ in fake.cluster.requests if verb == "apply"] == []


async def test_mode_off_checks_nothing(fake: FakeWorld) -> None:
    await running(fake, spec={"tier": "Integration", "autoPromote": False})
    await look(fake)
    fake.helm.mutate = scaled()
    fake.cluster.requests.clear()
    await look(fake)
    assert requests(fake) == Counter(HEALTH_CHECK)


async def test_drift_blocks_the_next_release_until_it_is_undone(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.mutate = scaled()
    following = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.phase(following) == "Waiting"
    assert await fake.gate(following, "Drift") == "DriftDetected"
    await look(fake)
    fake.helm.mutate = as_it_was
    await look(fake)
    assert await fake.phase(following) == "Succeeded"


async def test_promoting_the_running_release_again_removes_drift(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    again = await fake.promote("payments-1.0.0", "integration", name="again")
    await fake.settle()
    assert await fake.gate(again, "Drift") == "RedeployRemovesDrift"


async def test_the_gate_is_closed_if_drift_cannot_be_checked(fake: FakeWorld) -> None:
    await running(fake)

    def refuse(_: str) -> Mapping[Any, Any]:
        msg = "deployments.apps is forbidden"
        raise RefusedError(msg)

    before, fake.cluster.lives = fake.cluster.lives, refuse
    following = await fake.promote(await fake.release("1.1.0"), "integration")
    await look(fake)
    said = await drifted(fake)
    assert (said["status"], said["reason"]) == ("Unknown", "CannotEvaluate")
    assert "forbidden" in said["message"]
    assert await fake.gate(following, "Drift") == "CannotEvaluate"
    fake.cluster.lives = before
    await look(fake)
    assert await fake.phase(following) == "Succeeded"


async def test_a_manual_helm_revision_is_drift(fake: FakeWorld) -> None:
    await running(fake)
    kept = fake.helm.deployed("payments-integration", "payments-app")
    assert kept is not None
    assert kept.job is not None
    await upgrade(fake.helm, replace(kept.job, values={"replicaCount": 9}))
    await look(fake)
    (row,) = await drift(fake)
    assert [o["kind"] for o in row["objects"]] == ["Deployment", "HelmRelease"]
    assert "is at revision 2, which no promotion made" in (await drifted(fake))["message"]


async def test_a_missing_helm_release_is_drift(fake: FakeWorld) -> None:
    await running(fake)
    await fake.helm.uninstall("payments-integration", "payments-app", timedelta(minutes=1))
    await look(fake)
    assert "HelmRelease payments-app is missing" in (await drifted(fake))["message"]


async def test_a_failed_promotion_leaves_no_drift_behind(fake: FakeWorld) -> None:
    await running(fake, spec={**WATCHED, "onFailure": "Hold"})
    fake.helm.fail("payments-app")
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    following = await fake.promote(await fake.release("1.2.0"), "integration")
    await fake.settle()
    assert await fake.phase(following) == "Succeeded"
    await look(fake)
    assert (await drifted(fake))["status"] == "False"


async def test_a_rolled_back_release_is_no_drift(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.fail("payments-app")
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await look(fake)
    assert ((await drifted(fake))["status"], await drift(fake)) == ("False", [])


RECORD = "unauthorized-uat-payments"


async def test_drift_in_a_guarded_environment_is_an_unauthorized_change(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert (row["object"], row["what"]) == ("Deployment payments-app", "spec.replicas is 5, promoted was 1")


async def test_a_change_that_accepts_the_drift_opens_the_gate(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    change = await fake.change("first", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve(change)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = await drift(fake, "production")
    release = await fake.release("1.1.0")
    second = await fake.change("second", release, "HelmRollback")
    await fake.settle()
    await fake.approve(second)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await fake.gate(promotion, "Drift") == "DriftDetected"
    await fake.edit("ChangeRequest", second, acceptDrift=[{"environment": "production", "drift": row["digest"]}])
    await fake.settle()
    assert await fake.gate(promotion, "Drift") == "DriftAccepted"
    fake.helm.mutate = scaled(50)
    await fake.approve(second)
    await fake.settle()
    assert await fake.gate(promotion, "Drift") == "DriftChanged"
    assert await fake.phase(promotion) == "Waiting"
    fake.helm.mutate = scaled()
    await look(fake)
    await fake.approve(second)
    await fake.settle()
    assert await fake.phase(promotion) != "Waiting"
    fake.helm.mutate = as_it_was
    await look(fake)
    rows = (await fake.status("ChangeRequest", "unauthorized-production-payments"))["findings"]
    assert {row["settled"] for row in rows if "is 5," in row["what"]} == {
        "accepted and replaced by promotion payments-1.1.0-production under change second"
    }


async def test_a_change_that_is_undone_and_repeated_is_a_new_finding(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    fake.helm.mutate = as_it_was
    await look(fake)
    (row,) = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert row["settled"] == "reverted or changed again by somebody else, or permitted by a later rule"
    await fake.restart()
    fake.helm.mutate = scaled()
    await look(fake)
    rows = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert [row.get("settled") is None for row in rows] == [False, True]


async def test_a_restart_does_not_settle_open_findings(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    await fake.restart()
    await look(fake)
    (row,) = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert "settled" not in row


async def test_a_deployment_does_not_hide_the_drift_of_other_targets(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = scaled()
    # Somebody is at work on another application of the environment.
    with fake.process.deps.executions.reserve("ledger-uat", "ledger", "uid"):
        await look(fake)
    assert (await drifted(fake, "uat"))["status"] == "True"
    changes = [c for c in fake.process.store.list(ChangeRequest) if c.spec.unauthorized is not None]
    assert [c.metadata.name for c in changes] == [RECORD]


async def test_drift_is_found_as_soon_as_break_glass_access_ends(fake: FakeWorld) -> None:
    await running(fake)
    await look(fake)
    comparing = asyncio.create_task(keep_comparing(fake.process.deps))
    closed = fake.cluster.namespaces[fake.target("integration")]
    session = BreakGlassSession("jo", "INC-1", fake.clock.now() + timedelta(hours=1))
    fake.process.store.put_namespace(replace(closed, break_glass=session))
    fake.helm.mutate = scaled()
    fake.process.store.put_namespace(closed)
    await until(lambda: bool(fake.cluster.raw("Environment", fake.stack, "integration")["status"].get("drift")), 20)
    comparing.cancel()


async def test_deleting_the_promotion_of_what_runs_is_no_drift(fake: FakeWorld) -> None:
    await running(fake)
    second = await fake.promote(await fake.release("1.1.0", values={"app": {"replicaCount": 2}}), "integration")
    await fake.settle()

    await fake.delete("Promotion", second)
    await fake.restart()
    await look(fake)

    assert not (await fake.status("Environment", "integration")).get("drift")


async def test_drift_from_before_detection_was_turned_off_is_not_recorded_again(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = scaled(5)
    await look(fake)
    await fake.review(RECORD)
    await fake.edit("Environment", "uat", drift={"mode": "Off"})
    await fake.settle()
    fake.helm.mutate = as_it_was
    await look(fake)
    fake.helm.mutate = lambda obj: {**obj, "metadata": {**obj["metadata"], "annotations": {MARK: "gus"}}}
    await look(fake)
    rows = (await fake.status("ChangeRequest", f"{RECORD}-2"))["findings"]
    assert [row["what"] for row in rows] == ["was written by gus with emergency access"]


async def test_without_drift_detection_each_finding_is_settled_once_it_is_gone(fake: FakeWorld) -> None:
    async def settled() -> list[bool]:
        return ["settled" in row for row in (await fake.status("ChangeRequest", RECORD))["findings"]]

    def swapped(obj: Mapping[str, Any]) -> Mapping[str, Any]:
        made: dict[str, Any] = copy.deepcopy(dict(scaled()(obj)))
        made["spec"]["template"]["spec"]["containers"][0]["image"] = "registry.example/other:1"
        return made

    promotion = await running(fake, "uat", {**UAT, **SIGNED, **DETECT})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    fake.helm.mutate = swapped
    await look(fake)
    await fake.edit("Environment", "uat", drift={"mode": "Off"})
    await fake.settle()
    await look(fake)
    image, replicas = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert ("image" in image["what"], "replicas" in replicas["what"], await settled()) == (True, True, [False, False])

    fake.helm.mutate = scaled()
    await fake.restart()
    await look(fake)
    assert await settled() == [True, False]
    await look(fake)
    fake.helm.mutate = as_it_was
    await look(fake)
    assert await settled() == [True, True]
