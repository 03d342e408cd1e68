"""Comparison of live objects with what was applied."""

import asyncio
import copy
from collections import Counter
from collections.abc import Callable, Mapping
from datetime import timedelta
from itertools import pairwise
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.ports.errors import RefusedError
from lockflight.workflow.targets.drift import compare
from lockflight.workflow.targets.drift.compare import keep_comparing
from tests.comparing import compare_targets
from tests.unit.policy.builders import environment
from tests.waiting import until
from tests.workflow.world import INTEGRATION, SMOKE, UAT, FakeWorld

EVIL = "registry.example/evil:latest"


def _swap(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """Another admission controller at work."""
    changed: dict[str, Any] = copy.deepcopy(dict(obj))
    changed["spec"]["template"]["spec"]["containers"][0]["image"] = EVIL
    return changed


def _break_the_glass(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    metadata = {**obj["metadata"], "annotations": {"lockflight.dev/break-glass": "eve"}}
    return {**obj, "metadata": metadata}


async def test_a_swapped_image_fails_the_promotion_before_anything_is_verified(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    fake.helm.mutate = _swap
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    said = await fake.succeeded_message(promotion)
    assert f"Deployment payments-app: spec.template.spec.containers[app].image is {EVIL}" in said
    assert [call for call, _ in fake.helm.calls] == ["upgrade", "uninstall"]


def _inject(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    changed: dict[str, Any] = copy.deepcopy(dict(obj))
    changed["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "CLOUD_ROLE", "value": "reader"}]
    return changed


async def test_an_ignored_field_neither_fails_the_promotion_nor_is_reported_later(fake: FakeWorld) -> None:
    await fake.environment("uat", {**UAT, "drift": {"ignore": ["/spec/template/spec/containers/*/env"]}})
    fake.helm.mutate = _inject
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    assert await fake.phase(promotion) == "AwaitingSignOff"

    await compare_targets(fake.process.deps)
    conditions = (await fake.status("Environment", "uat"))["conditions"]
    assert [row["status"] for row in conditions if row["type"] == "LiveObjectsMatch"] == ["True"]


async def test_a_swapped_image_fails_the_promotion_although_it_is_ignored(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "drift": {"ignore": ["/spec/template"]}})
    fake.helm.mutate = _swap
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    assert "drift.ignore never covers images" in await fake.succeeded_message(promotion)


async def test_a_promotion_fails_if_live_objects_cannot_be_read(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)

    def refuse(_: str) -> Mapping[Any, Any]:
        msg = "deployments.apps is forbidden"
        raise RefusedError(msg)

    fake.cluster.lives = refuse
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "RolledBack"
    assert "could not compare what was applied" in await fake.succeeded_message(promotion)


async def test_a_rollback_is_compared_with_what_helm_recorded(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    first = await fake.release("1.0.0", values={"app": {"image": "registry.example/app:1"}})
    await fake.promote(first, "integration")
    await fake.settle()
    await fake.promote(await fake.release("1.1.0", values={"app": {"image": "registry.example/app:2"}}), "integration")
    await fake.settle()
    back = await fake.promote(first, "integration", name="back", action="Rollback")
    await fake.settle()
    assert await fake.phase(back) == "Succeeded"


async def _running(world: FakeWorld, **spec: Any) -> str:
    await world.environment("uat", {**UAT, **spec, "exit": {"signOffs": [{"role": "business", "count": 1}]}})
    promotion = await world.promote(await world.release("1.0.0"), "uat")
    await world.settle()
    await world.sign_off(promotion, "bea")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"
    return promotion


async def _as_applied(world: FakeWorld) -> dict[str, Any]:
    rows = (await world.status("Environment", "uat"))["conditions"]
    return next(row for row in rows if row["type"] == "LiveObjectsMatch")


async def test_running_objects_in_uat_are_compared_every_minute(fake: FakeWorld) -> None:
    await _running(fake)
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "True"
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    said = await _as_applied(fake)
    assert (said["status"], said["reason"]) == ("False", "Changed")
    assert EVIL in said["message"]
    fake.helm.mutate = lambda obj: obj
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "True"


def _stored(version: str, change: Callable[[Mapping[str, Any]], Mapping[str, Any]] = dict) -> Any:
    """Objects with the identity and version that an API server gives them."""
    return lambda obj: {**change(obj), "metadata": {**obj["metadata"], "uid": "1", "resourceVersion": version}}


async def test_the_next_version_of_an_object_that_matched_is_compared(fake: FakeWorld) -> None:
    await _running(fake)
    found = []
    for mutate in (_stored("1"), _stored("1"), _stored("2", _swap), _stored("2", _swap), _stored("3")):
        fake.helm.mutate = mutate
        await compare_targets(fake.process.deps)
        found.append((await _as_applied(fake))["status"])
    assert found == ["True", "True", "False", "False", "True"]


async def test_an_unchanged_object_is_compared_again_when_the_rules_change(fake: FakeWorld) -> None:
    await _running(fake, drift={"ignore": ["/spec/template/spec/containers/*/env"]})
    fake.helm.mutate = _stored("1", _inject)
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "True"
    await fake.edit("Environment", "uat", drift={})
    await fake.settle()
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "False"


async def test_a_new_environment_is_compared_within_a_minute(fake: FakeWorld) -> None:
    loop = asyncio.ensure_future(keep_comparing(fake.process.deps))
    for _ in range(3):
        await asyncio.sleep(0)
    await fake.advance(seconds=20)
    await _running(fake)
    fake.helm.mutate = _swap
    await fake.advance(seconds=40)
    await until(lambda: EVIL in str(fake.cluster.raw("Environment", fake.stack, "uat")["status"]), seconds=20)
    loop.cancel()


async def test_changes_by_emergency_access_name_the_person(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _break_the_glass
    await compare_targets(fake.process.deps)
    assert "was written by eve with emergency access" in (await _as_applied(fake))["message"]


async def test_another_process_compares_with_helms_record(fake: FakeWorld) -> None:
    await _running(fake)
    await fake.restart()
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "False"


async def test_a_comparison_needs_one_request_per_kind_and_one_for_pods(fake: FakeWorld) -> None:
    await _running(fake)
    await compare_targets(fake.process.deps)
    fake.cluster.requests.clear()
    await compare_targets(fake.process.deps)
    assert Counter(f"{verb} {kind}" for verb, kind, _, _ in fake.cluster.requests) == {
        "get Deployment": 1,
        "list Pod": 1,
    }


async def test_nothing_is_compared_again_because_the_status_was_changed_meanwhile(fake: FakeWorld) -> None:
    await _running(fake)
    await compare_targets(fake.process.deps)

    async def somebody_writes() -> None:
        await fake.write_status("Environment", "uat", {"usedBy": "something else"})

    fake.helm.mutate = _swap
    fake.faults.meanwhile["patch Environment uat"] = somebody_writes
    fake.cluster.requests.clear()
    await compare_targets(fake.process.deps)
    assert (await _as_applied(fake))["status"] == "False"
    assert Counter(f"{verb} {kind}" for verb, kind, _, _ in fake.cluster.requests)["get Deployment"] == 1


async def test_the_drift_check_reuses_the_objects_of_the_comparison(fake: FakeWorld) -> None:
    await _running(fake, drift={"mode": "Detect"})
    fake.cluster.requests.clear()
    await compare_targets(fake.process.deps)
    rows = (await fake.status("Environment", "uat"))["conditions"]
    assert {row["type"]: row["status"] for row in rows}["Drifted"] == "False"
    assert Counter(verb for verb, kind, _, _ in fake.cluster.requests if kind in ("Deployment", "Pod")) == {
        "get": 1,
        "list": 1,
    }


async def test_a_difference_in_both_conditions_is_recorded_once(fake: FakeWorld) -> None:
    await _running(fake, drift={"mode": "Detect"})
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    rows = (await fake.status("Environment", "uat"))["conditions"]
    assert {row["type"]: row["status"] for row in rows if row["type"] in ("LiveObjectsMatch", "Drifted")} == {
        "LiveObjectsMatch": "False",
        "Drifted": "True",
    }
    (found,) = (await _records(fake)).values()
    assert len(found) == 1


@pytest.mark.parametrize("tier", ["Integration", "SystemTest"])
async def test_below_uat_only_the_health_is_checked_between_promotions(fake: FakeWorld, tier: str) -> None:
    floor = {"exit": SMOKE} if tier == "SystemTest" else {}
    await fake.environment("here", {"tier": tier, "autoPromote": False, "promotesFrom": [], **floor})
    await fake.promote(await fake.release("1.0.0"), "here")
    await fake.settle()
    await compare_targets(fake.process.deps)
    fake.helm.mutate = _swap
    fake.cluster.requests.clear()
    await compare_targets(fake.process.deps)
    assert [f"{verb} {kind}" for verb, kind, _, _ in fake.cluster.requests] == ["get Deployment", "list Pod"]


RECORD = "unauthorized-uat-payments"


async def _records(world: FakeWorld) -> dict[str, list[tuple[str, str]]]:
    changes = [c for c in world.process.store.list(ChangeRequest) if c.spec.unauthorized is not None]
    return {c.metadata.name: [(row.object, row.what) for row in c.status.findings] for c in changes}


async def test_a_manual_change_is_unauthorized_and_needs_a_review(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    (rows,) = (await _records(fake)).values()
    assert rows[0][0] == "Deployment payments-app"
    assert f"is {EVIL}" in rows[0][1]
    status = await fake.status("ChangeRequest", RECORD)
    assert (status["phase"], status["inUse"]) == ("Review", True)


async def test_an_unchanged_difference_causes_no_further_request(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    fake.cluster.requests.clear()
    await compare_targets(fake.process.deps)
    assert [verb for verb, _, _, _ in fake.cluster.requests if verb not in ("get", "list")] == []
    assert [kind for _, kind, _, _ in fake.cluster.requests if kind == "ChangeRequest"] == []


async def test_a_restart_does_not_repeat_findings(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    before = await _records(fake)
    await fake.restart()
    await compare_targets(fake.process.deps)
    await fake.settle()
    assert await _records(fake) == before


async def test_a_change_repeated_after_its_review_opens_a_new_record(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    review = {"role": "cab", "outcome": "Failed", "summary": "undone", "by": "carla", "generation": 1}
    await fake.write_status("ChangeRequest", RECORD, {"review": [review]})
    await fake.settle()
    await compare_targets(fake.process.deps)
    assert set(await _records(fake)) == {RECORD}
    fake.helm.mutate = lambda obj: obj
    await compare_targets(fake.process.deps)
    fake.clock.advance(timedelta(minutes=1))
    fake.helm.mutate = _swap
    await compare_targets(fake.process.deps)
    await fake.settle()
    assert set(await _records(fake)) == {RECORD, f"{RECORD}-2"}


async def test_the_record_names_who_used_emergency_access(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.mutate = _break_the_glass
    await compare_targets(fake.process.deps)
    await fake.settle()
    (row,) = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert row["changedBy"] == "eve"


async def _compared_after(world: FakeWorld, minutes: int) -> None:
    """Let the regular comparison run."""
    loop = asyncio.create_task(keep_comparing(world.process.deps))
    for minute in range(minutes + 1):
        world.clock.advance(timedelta(minutes=1 if minute else 0))
        for _ in range(200):
            await asyncio.sleep(0)
    loop.cancel()


async def test_the_time_for_comparing_does_not_make_a_round_longer(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await _running(fake)
    read, times = fake.cluster.live, []

    async def read_slowly(namespace: str, refs: Any, *, pods: bool) -> Any:
        if pods:
            times.append(fake.clock.now())
            fake.clock.advance(timedelta(seconds=20))
        return await read(namespace, refs, pods=pods)

    monkeypatch.setattr(fake.cluster, "live", read_slowly)
    loop = asyncio.create_task(keep_comparing(fake.process.deps))
    for _ in range(30):
        fake.clock.advance(timedelta(seconds=10))
        for _ in range(200):
            await asyncio.sleep(0)
    loop.cancel()
    assert {later - earlier for earlier, later in pairwise(times)} == {timedelta(minutes=1)}


async def test_many_environments_are_compared_a_few_at_a_time_and_each_once_a_minute(fake, monkeypatch):
    deps, environments = fake.process.deps, [environment("uat", "UAT", f"stack-{number}") for number in range(1200)]
    for each in environments:
        deps.store.put(each)
    counts, running, most = Counter(), set(), []

    async def compare_one(_, each):
        counts[each.metadata.namespace] += 1
        running.add(each.metadata.namespace)
        most.append(len(running))
        await asyncio.sleep(0)
        running.remove(each.metadata.namespace)

    monkeypatch.setattr(compare, "_environments_to_compare", lambda _: environments)
    monkeypatch.setattr(compare, "_compare_safely", compare_one)
    loop = asyncio.create_task(keep_comparing(deps))
    for second in range(121):
        fake.clock.advance(timedelta(seconds=1 if second else 0))
        for _ in range(60):
            await asyncio.sleep(0)
    loop.cancel()
    assert Counter(counts.values()) == {2: 1200}
    assert max(most) == 8


async def test_queued_deployments_delay_the_comparison_by_one_minute_at_most(fake: FakeWorld) -> None:
    await _running(fake)
    await compare_targets(fake.process.deps)

    async def deploy_forever(uid: str) -> None:
        async with fake.process.deps.deployment_slots.slot(uid, "other"):
            await asyncio.Event().wait()

    deployments = [asyncio.create_task(deploy_forever(str(number))) for number in range(20)]
    fake.helm.mutate = _swap
    await _compared_after(fake, minutes=1)
    assert (await _as_applied(fake))["status"] == "True"
    await _compared_after(fake, minutes=2)
    assert (await _as_applied(fake))["status"] == "False"
    for each in deployments:
        each.cancel()


async def test_the_objects_of_replaced_deployments_do_not_stay_in_memory(fake: FakeWorld) -> None:
    await _running(fake)
    await compare_targets(fake.process.deps)
    (first,) = fake.process.deps.comparisons._applied
    await fake.promote(await fake.release("9.0.0"), "uat")
    await fake.settle()
    await fake.advance(seconds=10)
    await _compared_after(fake, minutes=1)
    assert first not in fake.process.deps.comparisons._applied
