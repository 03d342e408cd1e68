"""The store: who is told of a change, and when a cached result is made again."""

from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.runtime import store as store_module
from lockflight.workflow.runtime.keys import Index, Key, key_of
from lockflight.workflow.runtime.store import LiveStore, Store, UnreadableStatus, are_identical, newer
from tests.unit.policy.builders import STACK, change, environment, promotion, release
from tests.unit.workflow.target import with_status

READER = Key("Promotion", STACK, "reader")
KEY = key_of(environment())


def with_meta(obj: Any, **fields: Any) -> Any:
    return obj.with_fields(metadata=obj.metadata.with_fields(**fields))


def version(number: str, **fields: Any) -> Environment:
    return with_meta(environment(), resource_version=number, **fields)


def target(stack: str = STACK, name: str = "payments-production") -> TargetNamespace:
    return TargetNamespace(name, {STACK_LABEL: stack})


def store_of(*objects: AnyObject) -> Store:
    store = Store()
    for obj in objects:
        store.put(obj)
    return store


def listening() -> tuple[LiveStore, list[tuple[Any, Any]]]:
    """A store, and the old and the new state of each change that it reports."""
    store, told = LiveStore(), []
    store.listen(lambda _, old, new: told.append((old, new)), lambda old, new: told.append((old, new)))
    return store, told


@pytest.mark.parametrize(
    ("one", "than", "expected"),
    [("10", "9", True), ("9", "10", False), ("9", "9", False), ("", "9", True), ("9", "opaque", True)],
)
def test_versions_are_numbers_and_unknown_ones_count_as_newer(one: str, than: str, expected: bool) -> None:
    assert newer(one, than) is expected


def test_a_late_event_does_not_undo_a_later_state() -> None:
    (store, told), first, second = listening(), version("1"), version("2")
    assert [store.put(each) for each in (first, second, first, second)] == [None, first, second, second]
    assert store.find(KEY) == second
    assert [store.remove(KEY), store.remove(KEY)] == [second, None]
    assert told == [(None, first), (first, second), (second, None)]


def test_nobody_is_told_before_somebody_listens() -> None:
    store = LiveStore()
    store.put(version("1"))
    store.put_namespace(target())
    store.remove_namespace(target().name)
    assert (store.find(KEY), store.namespaces) == (version("1"), {})


def test_an_unreadable_object_replaces_its_readable_state_and_is_reported_once() -> None:
    (store, told), status = listening(), UnreadableStatus("2", 1, ())
    store.put(version("1"))
    assert store.put_broken(KEY, "bad tier", status)
    assert not store.put_broken(KEY, "bad tier", status=None)
    assert (store.find(KEY), store.unreadable_objects, store.unreadable_status) == (
        None,
        {KEY: "bad tier"},
        {KEY: status},
    )
    assert told[1:] == [(version("1"), None), (None, None)]
    assert store.put_broken(KEY, "bad soak", status=None)


@pytest.mark.parametrize("is_fixed", [True, False])
def test_the_end_of_an_unreadable_object_is_reported(is_fixed: bool) -> None:
    store, told = listening()
    store.put_broken(KEY, "bad tier", UnreadableStatus("2", 1, ()))
    told.clear()
    store.put(version("3")) if is_fixed else store.remove(KEY)
    assert (None, None) in told
    assert (store.unreadable_objects, store.unreadable_status) == ({}, {})


def test_unreadable_objects_are_listed_by_kind_and_namespace() -> None:
    store = LiveStore()
    for key in (KEY, Key("FreezeWindow", STACK, "a"), Key("Environment", "shop", "a")):
        store.put_broken(key, "bad", status=None)
    assert store.unreadable(("Environment",), STACK) == {KEY: "bad"}


def test_a_namespace_is_reported_when_it_changes_and_belongs_to_one_stack() -> None:
    store, told = listening()
    for each in (target(), target(), target("shop")):
        store.put_namespace(each)
    assert (store.namespaces_of(STACK), store.namespaces_of("shop")) == ((), (target("shop"),))
    for _ in range(2):
        store.remove_namespace(target().name)
    assert (store.namespace(target().name), store.namespaces_of("shop")) == (None, ())
    assert told == [(None, target()), (target(), target("shop")), (target("shop"), None)]


@pytest.mark.parametrize(
    ("first", "second", "is_replaced"),
    [
        (version("1"), version("1"), False),
        (version("1"), version("1", uid="new"), True),
        (version(""), version(""), True),
    ],
)
def test_only_the_same_version_of_the_same_object_is_not_stored_again(
    first: Any, second: Any, is_replaced: bool
) -> None:
    assert (store_of(first, second).find(KEY) is second) is is_replaced


RELEASE, PROMOTION, CHANGE = release(), promotion(), change()
NEXT, LEDGER = release("2.5.0"), release("1.0.0", application="ledger")
READS = {
    "get": lambda s: s.get(Environment, STACK, "production"),
    "list": lambda s: list(s.list(Environment, STACK)),
    "list all": lambda s: list(s.list(Environment)),
    "list elsewhere": lambda s: list(s.list(Environment, "shop")),
    "list cached": lambda s: s.list_cached(Environment, "shop", STACK),
    "unreadable": lambda s: s.unreadable(("Environment",), STACK),
    "by uid": lambda s: s.promotion(PROMOTION.metadata.uid),
    "of application": lambda s: s.promotions_of(STACK, "payments"),
    "others": lambda s: s.others_into_target(promotion("other")),
    "into": lambda s: s.by_index(Promotion, Index.PROMOTIONS_INTO, STACK, "production"),
    "into any": lambda s: s.by_index(Promotion, Index.PROMOTIONS_INTO, None, "production"),
    "siblings": lambda s: s.siblings(STACK, "payments"),
    "applications": lambda s: s.applications(STACK),
    "cached": lambda s: s.cached(("a",), (), lambda: s.get(Environment, STACK, "production")),
}
OF_ENVIRONMENT = {"get", "list", "list all", "list cached", "cached"}
OF_PROMOTION = {"by uid", "of application", "others", "into", "into any"}
CHANGES = {
    "a new object": (None, environment(), OF_ENVIRONMENT),
    "a deleted object": (environment(), None, OF_ENVIRONMENT),
    "an edit": (environment(), version("2", generation=2), OF_ENVIRONMENT),
    "only a new version": (environment(), version("2"), set()),
    "an unreadable object": (None, None, {"get", "cached", "unreadable"}),
    "another phase": (PROMOTION, promotion(phase=Phase.SUCCEEDED), OF_PROMOTION),
    "a further release": (None, NEXT, {"siblings"}),
    "the first release of an application": (None, LEDGER, {"applications"}),
    "the last release of an application": (RELEASE, None, {"siblings", "applications", "others"}),
    "a release that has passed": (RELEASE, release(passed=()), {"siblings", "others"}),
}


@pytest.mark.parametrize(("old", "new", "woken"), CHANGES.values(), ids=CHANGES)
def test_a_change_wakes_those_who_have_read_it(old: Any, new: Any, woken: set[str]) -> None:
    store = store_of(RELEASE, PROMOTION, *filter(None, [old]))
    for name, read in READS.items():
        read(store)  # What is cached counts as read, too.
        with store.tracking_reads(Key("Promotion", STACK, name)):
            read(store)
    key = key_of(new or old) if new or old else KEY
    store.put(new) if new else store.remove(key)
    assert {reader.name for reader in store.readers(key, old, new)} == woken


def test_a_namespace_wakes_its_readers_and_those_of_its_stack() -> None:
    store, of_stack = Store(), Key("Environment", STACK, "production")
    with store.tracking_reads(READER):
        store.namespace(target().name)
    with store.tracking_reads(of_stack):
        store.namespaces_of(STACK)
    assert store.readers_of_namespace(target(), target("shop")) == {READER, of_stack}
    assert store.readers_of_namespace(None, target("shop")) == {READER}
    assert store.readers_of_namespace(target(name="other"), None) == {of_stack}


BULK = {"releaseRef": None, "releases": [{"stack": STACK, "name": "a"}]}
SCHEDULE = {"start": "2026-12-01T20:00:00Z", "end": "2026-12-01T22:00:00Z"}
LOOKUPS = {
    Index.CHANGES_NAMING: (CHANGE, "payments-2.4.0"),
    Index.CHANGES_SCHEDULED: (change(schedule=SCHEDULE), ""),
    Index.CHANGES_TO_DECIDE: (change(phase=ChangePhase.AUTHORIZE), ""),
    Index.CHANGES_TOGETHER: (change(together=["ledger-1.0.0"]), "production"),
    Index.BULK_CHANGES_FOR: (change(**BULK), STACK),
    Index.PROMOTIONS_UNDER_WAY: (promotion(phase=Phase.DEPLOYING), ""),
    Index.RELEASES_REQUIRING: (release(requires=[{"application": "ledger", "version": ">=1"}]), "ledger"),
}


@pytest.mark.parametrize("index", LOOKUPS)
def test_an_index_for_finding_objects_wakes_for_an_edit_but_not_for_a_status(index: Index) -> None:
    obj, value = LOOKUPS[index]
    store = store_of(obj)
    with store.tracking_reads(READER):
        assert store.by_index(type(obj), index, STACK, value) == (obj,)
    status = {ChangeRequest: {"approvals": ()}, Promotion: {"phase": Phase.VERIFYING}, Release: {"environments": ()}}
    assert store.readers(key_of(obj), obj, with_status(obj, **status[type(obj)])) == set()
    assert store.readers(key_of(obj), obj, with_meta(obj, generation=2)) == {READER}
    if isinstance(obj, ChangeRequest):
        assert store.readers(key_of(obj), obj, with_status(obj, phase=ChangePhase.CANCELED)) == {READER}


def test_a_cached_list_is_the_same_until_an_object_of_its_kind_comes_or_goes() -> None:
    store = store_of(environment())
    listed = store.list_cached(Environment, STACK)
    store.put(RELEASE)
    assert store.list_cached(Environment, STACK) is listed
    store.put(environment("uat", "UAT"))
    assert len(store.list_cached(Environment, STACK)) == 2
    store.remove(KEY)
    assert [each.metadata.name for each in store.list_cached(Environment, STACK)] == ["uat"]


def test_the_oldest_cached_result_makes_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "_MAX_KEPT", 2)
    store = Store()

    def cached(name: str) -> object:
        return store.cached((name,), [(Environment, STACK)], object)

    cached("a"), cached("b")
    store.put(environment())
    renewed, newest = cached("a"), cached("c")
    assert (cached("a"), cached("c")) == (renewed, newest)
    cached("d")
    assert cached("c") is newest
    assert cached("a") is not renewed


def test_a_derived_result_lasts_as_long_as_its_inputs_and_its_object() -> None:
    store, inputs = store_of(environment()), (environment(), RELEASE)
    first = store.derived(KEY, inputs, object)
    assert store.derived(KEY, (*inputs,), object) is first
    store.remove(KEY)
    second = store.derived(KEY, inputs, object)
    assert second is not first
    assert store.derived(KEY, (environment(), RELEASE), object) is not second
    assert not are_identical(inputs, inputs[:1])


def test_an_application_exists_as_long_as_one_of_its_releases() -> None:
    store = store_of(RELEASE, NEXT, LEDGER)
    siblings = store.siblings(STACK, "payments")
    store.remove(key_of(LEDGER))
    assert store.siblings(STACK, "payments") is siblings
    store.remove(key_of(NEXT))
    assert store.applications(STACK) == {"payments"}


def test_a_deleted_promotion_is_not_found_by_its_uid() -> None:
    store = store_of(PROMOTION)
    assert store.promotion(PROMOTION.metadata.uid) == PROMOTION
    store.remove(key_of(PROMOTION))
    assert store.promotion(PROMOTION.metadata.uid) is None


def test_of_the_promotions_without_a_release_only_executing_ones_are_in_the_way() -> None:
    lost = promotion("lost", release_name="gone", phase=Phase.DEPLOYING)
    waiting = promotion("waiting", release_name="gone")
    of_ledger = promotion("ledger", release_name=LEDGER.metadata.name, phase=Phase.DEPLOYING)
    store = store_of(RELEASE, LEDGER, PROMOTION, lost, waiting, of_ledger)
    assert tuple(store.others_into_target(PROMOTION)) == (lost,)
    assert tuple(store.others_into_target(waiting)) == (lost,)


def test_a_removal_from_a_former_namespace_and_promotions_into_the_target_do_not_meet() -> None:
    removal = promotion("removal", action="Remove", removal={"leftIn": "former"})
    store = store_of(RELEASE, PROMOTION, removal)
    assert [tuple(store.others_into_target(each)) for each in (PROMOTION, removal)] == [(), ()]


@pytest.mark.parametrize(("phase", "is_kept"), [(ChangePhase.SCHEDULED, True), (ChangePhase.CANCELED, False)])
def test_only_an_ended_change_loses_its_full_list_of_changes(phase: ChangePhase, is_kept: bool) -> None:
    short = CHANGE.status.plans[0]
    made = with_status(CHANGE, phase=phase, plans=(short.with_fields(all_changes="packed"), short))
    stored = store_of(made).get(ChangeRequest, STACK, made.metadata.name)
    assert stored == (made if is_kept else with_status(made, plans=(short, short)))


def test_a_promotion_is_open_until_it_has_ended() -> None:
    assert [not promotion(phase=each).status.has_ended for each in (None, Phase.WAITING, Phase.FAILED)] == [
        True,
        True,
        False,
    ]


def test_a_late_event_does_not_bring_back_what_the_api_server_no_longer_has() -> None:
    store = LiveStore()
    store.put(version("1"))
    store.remove_deleted(version("1"))
    store.put(version("2"))
    assert store.find(KEY) is None

    store.put(version("4", uid="created-again"))
    store.remove_deleted(version("1"))
    assert store.find(KEY) == version("4", uid="created-again")
