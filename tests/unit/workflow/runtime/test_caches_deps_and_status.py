"""What is cached of Helm's storage, how the process waits, and which status writes need an unchanged object."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import Observed
from lockflight.api.common import shortened
from lockflight.api.in_force import InForce
from lockflight.api.promotion import ComponentStatus
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.plans.values.pending import ValuesOverTime
from lockflight.ports.errors import ConflictError, GoneError
from lockflight.ports.helm import HelmOutcome, Recorded
from lockflight.workflow.plans.rendering import Source
from lockflight.workflow.plans.returning_values import current_values, read_values_over_time
from lockflight.workflow.runtime import deps as deps_module
from lockflight.workflow.runtime.caches import PlanCache
from lockflight.workflow.runtime.deps import ToolAction
from lockflight.workflow.runtime.status import merge_patch, write_fewer_approvals, write_status
from tests.fakes import FakeCluster
from tests.unit.policy.builders import NOW, approval, digest, environment, promotion, revision
from tests.unit.workflow.deps import make_deps
from tests.unit.workflow.target import NAMESPACE, Target, deployment, effective, with_status


def test_those_who_make_the_same_plan_wait_for_each_other() -> None:
    cache = PlanCache()
    lock = cache.making("a")
    assert (cache.making("a") is lock, cache.making("b") is lock) == (True, False)


async def running(target: Target) -> Any:
    deps = target.deps
    return await deps.revision_cache.running(deps.helm, deps.store, NAMESPACE, target.revisions)


async def test_a_revision_is_read_once_unless_it_could_not_be_read() -> None:
    target = Target()
    target.stores(deployment())
    odd = target.stores(helm_release="payments-odd", readable=False)
    problem = await running(target)
    assert (problem.reason, "of payments-odd in" in problem.message) == ("HelmStorageUnreadable", True)
    target.helm.records[odd] = Recorded("odd", "1.0.0", {}, ())
    first, second = await running(target), await running(target)
    assert [part.name for part in first] == ["payments-app", "payments-odd"]
    assert first[0] is second[0]
    assert sorted(name for _, name, _ in target.helm.looked_up) == ["payments-app", "payments-odd", "payments-odd"]


@pytest.mark.parametrize("labels", [{}, {"promotion_uid": "", "plan": ""}], ids=["of a promotion", "without labels"])
@pytest.mark.parametrize(("kept", "listed", "chart"), [("a", "a", "kept"), ("a", "b", "app"), ("", "", "app")])
async def test_a_revision_that_was_just_written_is_used_while_it_is_unchanged(
    kept: str, listed: str, chart: str, labels: dict[str, str]
) -> None:
    target = Target()
    made, cache = target.stores(stored=listed, **labels), target.deps.revision_cache
    cache.keep(NAMESPACE, made.helm_release, made.revision, Recorded("kept", "1.0.0", {}, (), stored=kept))
    assert (await cache.recorded(target.helm, NAMESPACE, made)).chart == chart


@pytest.mark.parametrize("has_plan", [True, False])
async def test_the_chart_of_a_revision_is_that_of_its_component_in_its_promotion(has_plan: bool) -> None:
    target, made = Target(), promotion()
    rows = tuple(ComponentStatus(name=name, helm_release=f"payments-{name}", state="Pending") for name in ("db", "app"))
    (app,) = made.status.plan.components
    plan = made.status.plan.with_fields(components=(app.with_fields(name="db", chart_digest=digest("db")), app))
    target.deps.store.put(with_status(made, components=rows, plan=plan if has_plan else None))
    target.stores(promotion_uid=made.metadata.uid)
    assert (await running(target))[0].chart_digest == (app.chart_digest if has_plan else "")


async def test_the_values_of_a_way_back_are_compared_with_the_last_ones_of_a_promotion() -> None:
    target, today = Target(), ({"app": {}}, {"app": {}})
    earlier, latest = (target.stores(values={key: 1}, status=HelmStatus.SUPERSEDED) for key in "ab")
    by_hand = target.stores(values={"c": 1}, promotion_uid="")

    async def read(way_back: Any, *revisions: Any) -> ValuesOverTime:
        return (await read_values_over_time(target.deps, NAMESPACE, {"app": way_back}, revisions, today))[0]

    assert await read(earlier, earlier, latest, by_hand) == await read(earlier, latest) != await read(earlier, earlier)
    assert await read(by_hand, by_hand) == await read(by_hand)
    with pytest.raises(GoneError):
        await read(target.stores(readable=False))


@pytest.mark.parametrize(("spec", "own"), [({}, {"own": 1}), ({"adopts": "production"}, {})])
def test_todays_values_of_an_adopted_release_are_only_those_of_the_environment(spec: Any, own: Any) -> None:
    release = Target().release(values={"own": 1}, **spec)
    real, public = current_values(release, effective(), [Source("s", {"password": "secret"}, secret=True)])
    assert (real, public) == ({"app": {**own, "password": "secret"}}, {"app": {**own, "password": "<s>"}})


def test_only_the_action_of_that_helm_release_is_canceled() -> None:
    deps = make_deps(tool_actions={(NAMESPACE, name): ToolAction() for name in "ab"})
    for name in "ac":
        deps.cancel_action(NAMESPACE, name)
    assert [action.canceled.is_set() for action in deps.tool_actions.values()] == [True, False]


async def test_a_running_helm_action_is_canceled() -> None:
    deps = make_deps()
    deps.helm.put(NAMESPACE, revision())
    deps.helm.hang("payments-app")
    action = asyncio.create_task(deps.helm.test(NAMESPACE, "payments-app", timedelta(minutes=1)))
    await asyncio.sleep(0)
    deps.cancel_action(NAMESPACE, "payments-app")
    assert (await asyncio.wait_for(action, 5)).outcome is HelmOutcome.CANCELED


async def test_only_a_long_wait_frees_its_worker_and_it_ends_with_its_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    freed, slow = asyncio.Event(), asyncio.get_running_loop().create_future()
    deps = make_deps(free_worker=freed.set)
    assert (await deps.patiently(asyncio.sleep(0, "quick")), freed.is_set()) == ("quick", False)
    caller = asyncio.create_task(deps.patiently(slow))
    await asyncio.sleep(0)
    caller.cancel()
    await asyncio.wait([caller])
    assert slow.cancelled()
    monkeypatch.setattr(deps_module, "LONG_SECONDS", 0)
    assert await asyncio.wait_for(deps.patiently(freed.wait()), 5)


async def test_a_pause_that_is_interrupted_leaves_nothing_behind() -> None:
    deps, event = make_deps(), asyncio.Event()
    event.set()
    assert await deps.sleep_unless(event, timedelta(hours=1))
    assert deps.clock.sleepers == 0


def test_digests_of_secret_values_outlast_a_restart_only_with_a_configured_key() -> None:
    first, second = make_deps(), make_deps()
    assert first.digest_key != second.digest_key
    first.options = replace(first.options, secrets_key=b"configured")
    assert first.digest_key == b"configured"


def test_tools_without_the_engine_have_no_helm_steps() -> None:
    able = make_deps()
    assert able.has_helm_steps
    able.options = replace(able.options, helm_program=True)
    assert not able.has_helm_steps


@pytest.mark.parametrize(
    "field",
    ["approvals", "attestations", "evidence", "review", "signOffs", "submissions", "connector", "source", "tickets"],
)
def test_the_operator_never_overwrites_what_people_and_connectors_write(field: str) -> None:
    assert merge_patch({field: [1]}, {field: [2]}) == {}


@pytest.mark.parametrize(
    ("fields", "is_guarded"),
    [
        ({"observed_generation": 1}, False),
        ({"observed": (Observed(index=0, at=NOW),)}, True),
        ({"in_force": InForce.model_construct(generation=1)}, True),
    ],
)
async def test_what_counts_the_approvals_of_a_rule_is_not_written_after_a_change(fields: Any, is_guarded: bool) -> None:
    cluster = FakeCluster()
    outdated = cluster.put(environment())
    cluster.put(environment())
    write = write_status(make_deps(cluster=cluster), outdated, outdated.status.with_fields(**fields))
    assert isinstance((await asyncio.gather(write, return_exceptions=True))[0], ConflictError) is is_guarded


async def test_old_approvals_are_dropped_only_if_nobody_has_added_one_meanwhile() -> None:
    cluster = FakeCluster()
    deps, raw = make_deps(cluster=cluster), environment().dump()
    rule = cluster.put({**raw, "status": {"approvals": [approval(name).dump() for name in ("ann", "bob")]}})
    fewer = rule.status.with_fields(approvals=rule.status.approvals[1:])
    await write_fewer_approvals(deps, rule, fewer)
    assert [each["by"] for each in cluster.raw("Environment", "payments", "production")["status"]["approvals"]] == [
        "bob"
    ]
    with pytest.raises(ConflictError):
        await write_fewer_approvals(deps, rule, fewer)


def test_a_message_is_cut_only_if_it_does_not_fit() -> None:
    assert [shortened(text, 4) for text in ("abcd", "abcde")] == ["abcd", "abc…"]
