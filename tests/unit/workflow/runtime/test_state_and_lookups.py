"""What the process remembers between reconciliations, and for how long."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest

from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.runtime.lookups import Lookup, Lookups
from lockflight.workflow.runtime.state import (
    CheckedInputs,
    Comparisons,
    DriftResults,
    Executions,
    LastSeen,
    RbacCache,
    RunningPromotion,
)
from tests.unit.policy.builders import NOW

SOMETHING: Any = object()


def after(seconds: float) -> Any:
    return NOW + timedelta(seconds=seconds)


class Source:
    """Answers with the number of the request."""

    def __init__(self) -> None:
        self.requests = 0

    async def read(self) -> Any:
        self.requests += 1
        return (self.requests,)


def test_a_promotion_runs_until_its_block_ends_or_its_pause_is_forgotten() -> None:
    executions = Executions()
    with executions.executing("a") as running:
        executions.forget_paused("a")
        assert executions.get("a") is running
        running.continuation = SOMETHING
    with executions.executing("a") as again:
        assert again is running
    assert executions.uids == ()
    with executions.executing("b") as paused:
        paused.continuation = SOMETHING
    assert executions.uids == ("b",)
    for _ in range(2):
        executions.forget_paused("b")
    assert executions.uids == ()


def test_a_target_has_one_holder_at_a_time() -> None:
    executions = Executions()
    with executions.reserve("production", "payments", "a") as first:
        with executions.reserve("production", "payments", "b") as second:
            assert (first, second) == (True, False)
        assert executions.is_reserved("production", "payments")
        assert not executions.is_reserved("production", "ledger")
    assert not executions.is_reserved("production", "payments")


def test_an_abort_names_its_cause() -> None:
    assert "urgent promotion fix" in RunningPromotion(aborted_by="a freeze", gives_way_to="fix").abort_message
    assert RunningPromotion(aborted_by="a freeze").abort_message == "aborted by a freeze"


def test_an_invalidated_drift_check_is_due_again() -> None:
    drift = DriftResults()
    drift.record_check(("a", "b"), SOMETHING)
    assert drift.last_check(("a", "b")) is SOMETHING
    drift.invalidate(("a", "b"))
    assert drift.last_check(("a", "b")) is None


async def test_only_what_still_runs_is_remembered_of_comparisons() -> None:
    comparisons, source = Comparisons(), Source()
    old, new = ("old 1", "production"), ("new 1", "production")
    assert [await comparisons.applied(*key, source.read) for key in (old, new, old)] == [(1,), (2,), (1,)]
    names = ("matches", "workloads", "idle", "sessions")
    for name in names:
        getattr(comparisons, name).update({old: SOMETHING, new: SOMETHING})
    comparisons.keep_only([new])
    assert [list(getattr(comparisons, name)) for name in names] == [[new]] * len(names)
    assert [await comparisons.applied(*key, source.read) for key in (old, new)] == [(3,), (2,)]


def test_a_comparison_out_of_turn_is_taken_once() -> None:
    comparisons, namespace = Comparisons(), TargetNamespace("production", {})
    for _ in range(2):
        comparisons.request(namespace)
    assert comparisons.requested.is_set()
    assert list(comparisons.take_requests()) == [namespace]
    assert not comparisons.requested.is_set()


RBAC_READS = {
    "cluster": lambda cache, now, read, fresh: cache.of_cluster("", lambda: now, read, fresh=fresh),
    "namespace": lambda cache, now, read, fresh: cache.of_namespace("production", now, read, fresh=fresh),
}


@pytest.mark.parametrize("of", RBAC_READS)
async def test_rbac_is_used_for_thirty_seconds_but_never_for_a_fresh_read(of: str) -> None:
    cache, source = RbacCache(), Source()
    asked = [(0, False), (29, False), (30, False), (31, True), (32, False)]
    answers = [await RBAC_READS[of](cache, after(seconds), source.read, fresh) for seconds, fresh in asked]
    assert answers == [(1,), (1,), (2,), (3,), (3,)]


async def test_the_bindings_of_the_hub_are_read_again_after_thirty_seconds_or_a_change() -> None:
    cache, source = RbacCache(), Source()
    answers = [await cache.of_hub_namespaces(lambda at=at: after(at), source.read) for at in (0, 29, 30)]
    assert (answers, cache.last_of_hub_namespaces) == ([(1,), (1,), (2,)], (2,))
    cache.invalidate_hub_namespaces()
    assert cache.last_of_hub_namespaces is None


def test_expired_holders_are_dropped_and_changed_ones_forgotten() -> None:
    cache = RbacCache()
    cache.record_holders({"renewed": (), "expired": ()}, NOW)
    cache.record_holders({"renewed": ()}, after(1))
    cache.record_holders({"new": (), "changed": ()}, after(30))
    cache.invalidate_holders("changed")
    assert [name for name in ("renewed", "expired", "new", "changed") if cache.holders(name, NOW) == ()] == [
        "renewed",
        "new",
    ]


def test_data_classes_are_used_for_thirty_seconds() -> None:
    seen = LastSeen()
    seen.record_data_classes("production", (), {}, NOW)
    assert [seen.data_classes("production", (), after(seconds)) for seconds in (29, 30)] == [{}, None]


def test_a_namespace_or_cluster_that_returns_starts_without_a_past() -> None:
    seen, namespace = LastSeen(), TargetNamespace("production", {}, settings=frozenset({"now"}))
    seen.record_guard("production", frozenset({"before"}))
    seen.record_cluster_test("east", SOMETHING)
    assert (seen.guard(namespace), seen.cluster_test("east")) == ({"before"}, SOMETHING)
    seen.forget_guard("production")
    seen.forget_cluster_test("east")
    assert (seen.guard(namespace), seen.cluster_test("east")) == ({"now"}, None)


def test_promotable_has_changed_only_if_it_was_computed_from_other_inputs() -> None:
    checked = CheckedInputs()
    assert not checked.promotable_changed("uid", 1)
    checked.record_promotable("uid", 1)
    assert [checked.promotable_changed("uid", inputs) for inputs in (1, 2)] == [False, True]


def test_sources_are_read_once_in_each_interval() -> None:
    checked, minute = CheckedInputs(), timedelta(minutes=1)
    assert checked.sources_due("uid", minute) is None
    assert [checked.start_reading_sources("uid", after(at), minute) for at in (0, 59, 60)] == [True, False, True]
    assert checked.sources_due("uid", minute) == after(120)


def test_a_new_process_has_recorded_none_of_its_settings() -> None:
    checked = CheckedInputs()
    assert not any((checked.metrics_servers_recorded, checked.git_servers_recorded, checked.trust_roots_recorded))


LOOKUP = Lookup("uid", SOMETHING, None)


def test_the_pause_after_a_lookup_doubles_up_to_five_minutes_for_each_asker() -> None:
    lookups = Lookups()
    for pause in (15, 30, 60, 120, 240, 300, 300):
        lookups.record([LOOKUP], "a", NOW)
        assert [lookups.is_due(LOOKUP, "a", after(at)) for at in (pause - 1, pause)] == [False, True]
    assert (lookups.was_tried(LOOKUP, "b"), lookups.is_due(LOOKUP, "b", NOW)) == (False, True)


@pytest.mark.parametrize(("seconds", "is_known"), [(7199, True), (7200, False)])
def test_a_lookup_is_forgotten_after_two_hours(seconds: int, is_known: bool) -> None:
    lookups = Lookups()
    lookups.record([LOOKUP], "a", NOW)
    lookups.record([LOOKUP], "b", after(seconds))
    assert lookups.was_tried(LOOKUP, "a") is is_known


async def test_a_lookup_is_not_due_while_it_runs_and_ends_with_the_process() -> None:
    lookups = Lookups()
    task = lookups.start([LOOKUP], asyncio.Event().wait())
    await asyncio.sleep(0)
    assert not lookups.is_due(LOOKUP, "a", NOW)
    await asyncio.wait_for(lookups.close(), 5)
    assert task.cancelled()
    assert lookups.is_due(LOOKUP, "a", NOW)
