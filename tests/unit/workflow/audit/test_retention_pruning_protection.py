"""The operator deletes only what the archive has and nothing needs, and marks what is needed."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.policy.audit.retention.archived import pruned_entries
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.plan import Periods
from lockflight.policy.audit.retention.prune_guard import FLUX
from lockflight.ports.audit import read_pruned
from lockflight.ports.errors import ConflictError, RefusedError, UnreachableError
from lockflight.workflow.audit.retention import pruning
from lockflight.workflow.audit.retention.needs import with_protection
from lockflight.workflow.audit.retention.protection import protect
from lockflight.workflow.runtime.keys import Key, key_of
from tests.unit.policy.builders import ROOT, STACK
from tests.unit.policy.retained import (
    ago,
    build,
    case,
    change_for,
    named,
    place,
    ran,
    refused,
    target,
    was_in,
    with_meta,
    with_status,
)
from tests.unit.workflow.archived_hub import ArchivedHub, after_first_call

ONE, TWO, HIGHEST, INTEGRATION = build(1, days=400), build(2), build(9), place("integration")
PERIODS = Periods.in_days(builds=14, releases=90, finished=30)
SYNCED = {"kustomize.toolkit.fluxcd.io/name": "payments"}


def hub_with(*objects: Any) -> ArchivedHub:
    """Its store learns of deletions, as it does from a watch."""
    hub = ArchivedHub(HIGHEST, INTEGRATION, *objects)
    remove = hub.cluster.remove

    async def watched(kind: str, namespace: str, name: str, uid: str, **given: Any) -> None:
        await remove(kind, namespace, name, uid, **given)
        hub.deps.store.remove(Key(kind, namespace, name))

    hub.cluster.remove = watched
    return hub


def pruner(hub: ArchivedHub) -> pruning.ReleasePruner:
    return pruning.ReleasePruner(hub.deps, hub.deps.documents, PERIODS)


async def test_a_release_is_deleted_first_once_the_file_that_the_trail_names_has_all_its_objects() -> None:
    objects = ONE, refused(1), change_for(1)
    hub = hub_with(*objects)
    assert not await pruner(hub).round()
    assert [kind for verb, kind, *_ in hub.cluster.writes if verb == "delete"] == [
        "Release",
        "Promotion",
        "ChangeRequest",
    ]
    (entry,) = pruned_entries(*hub.specs(AuditAction.PRUNED))
    archived = await read_pruned(hub.archive, STACK, entry.name, entry.file)
    assert [key_of(each) for each in archived.objects] == [key_of(each) for each in objects]
    assert hub.current(INTEGRATION).status.pruned.promotions_until == ago(300)
    assert hub.gauge("retention_failing") == 0


async def test_a_release_that_stays_says_that_some_of_its_promotions_have_left() -> None:
    young, old, orphan = build(1, days=1), refused(1), refused(3)
    hub = hub_with(young, old, orphan, TWO, ran(9, days=1))
    hub.cluster.refused["delete", "Release"] = RefusedError("it is in use")
    await pruner(hub).round()
    assert hub.current(old) is hub.current(orphan) is None
    assert (hub.current(young).status.pruned, hub.current(TWO).status.pruned) == (True, None)


async def test_a_hold_is_recorded_before_its_release_leaves() -> None:
    hub = hub_with(build(1, hold={"reason": "it loses payments"}))
    await pruner(hub).round()
    assert hub.actions() == ["PutOnHold", "Pruned"]


async def test_a_release_stays_while_the_end_of_its_promotion_is_not_recorded() -> None:
    hub = hub_with(ONE, refused(1))
    hub.clock.move_to(ago(500))
    await hub.seal()
    hub.clock.move_to(ago(0))
    await pruner(hub).round()
    assert hub.current(ONE)
    assert not hub.archive.puts
    assert hub.actions() == ["Started"]


async def test_a_release_that_the_store_knows_in_an_outdated_state_stays_alone() -> None:
    hub = hub_with(ONE, TWO)
    hub.cluster.put(with_meta(ONE, labels={"edited": "yes"}))
    await pruner(hub).round()
    assert [each.name for each in pruned_entries(*hub.specs())] == [named(2)]
    assert hub.current(ONE)
    assert not hub.current(TWO)


@pytest.mark.parametrize(
    ("key", "is_stopped"),
    [
        (Key("Promotion", STACK, "a"), True),
        (Key("Environment", STACK, "a"), True),
        (Key("Notifier", STACK, "a"), False),
        (Key("Release", "ledger", "a"), False),
    ],
    ids=str,
)
async def test_nothing_leaves_a_stack_with_an_unreadable_object_that_may_need_it(key: Key, is_stopped: bool) -> None:
    hub = hub_with(ONE)
    hub.deps.store.unreadable_objects[key] = "it has no spec"
    await pruner(hub).round()
    assert bool(hub.current(ONE)) == hub.gauge("retention_failing") == is_stopped


async def test_nothing_leaves_without_the_archive_or_under_a_legal_hold() -> None:
    hub = hub_with(ONE)
    hub.archive.problem = UnreachableError("no answer")
    await pruner(hub).round()
    hub.archive.problem = None
    hub.hold()
    await pruner(hub).round()
    assert not hub.cluster.writes


def bulk(phase: ChangePhase, name: str = "all") -> Any:
    listing = change_for(None, phase, name=name, releases=[{"stack": STACK, "name": named(2)}])
    return with_meta(listing, namespace=ROOT)


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing happens", False),
        case("it is edited", True, with_meta(TWO, labels={"edited": "yes"})),
        case("it is promoted", True, ran(2, phase=Phase.WAITING)),
        case("a promotion of it is refused", True, refused(2, days=0)),
        case("it runs", True, place("integration", 2)),
        case("a new release includes it", True, build(10, days=0, includes=[named(2)])),
        case("a new release includes another", False, build(10, days=0, includes=[named(9)])),
        case("a bulk change lists it", True, bulk(ChangePhase.NEW), bulk(ChangePhase.CANCELED, "earlier")),
        case("one that has ended lists it", False, bulk(ChangePhase.CANCELED)),
        case("a change goes together with it", True, change_for(9, ChangePhase.NEW, together=[named(2)])),
    ],
)
@pytest.mark.parametrize("moment", ["archiving", "deleting"])
async def test_a_release_stays_if_it_has_become_needed_meanwhile(
    moment: str, expected: bool, objects: tuple[Any, ...]
) -> None:
    hub = hub_with(ONE, TWO)
    port, method = (hub.archive, "put") if moment == "archiving" else (hub.cluster, "remove")
    after_first_call(port, method, lambda: hub.put(*objects))
    await pruner(hub).round()
    assert not hub.current(ONE)
    assert bool(hub.current(TWO)) is expected


async def test_an_old_release_leaves_with_the_old_one_that_includes_it() -> None:
    hub = hub_with(ONE, build(2, includes=[named(1)]))
    await pruner(hub).round()
    assert not hub.current(ONE)
    assert not hub.current(TWO)


async def test_a_legal_hold_that_comes_while_the_archive_is_written_is_respected() -> None:
    hub = hub_with(ONE)
    after_first_call(hub.archive, "put", hub.hold)
    await pruner(hub).round()
    assert hub.current(ONE)


async def test_promotions_stay_if_their_release_cannot_be_deleted() -> None:
    hub = hub_with(ONE, refused(1))
    hub.cluster.refused["delete", "Release"] = ConflictError("it was modified")
    await pruner(hub).round()
    assert hub.current(refused(1))


@pytest.fixture
def in_small_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pruning, "_BATCH", 1)
    monkeypatch.setattr(pruning, "_MAX_PER_STACK", 2)


@pytest.mark.usefixtures("in_small_rounds")
@pytest.mark.parametrize(("pauses", "left"), [((), [3, 9]), ((timedelta(seconds=5),), [9])])
async def test_a_backlog_is_worked_off_without_the_hourly_pause(pauses: tuple[timedelta, ...], left: list[int]) -> None:
    hub = hub_with(ONE, TWO, build(3))
    await hub.run_for(pruner(hub).keep_pruning(), *pauses)
    assert [each.metadata.name for each in await hub.cluster.list("Release")] == [*map(named, left)]


@pytest.mark.usefixtures("in_small_rounds")
@pytest.mark.parametrize(
    "hinder",
    [
        lambda hub: hub.cluster.refused.update({("delete", "Release"): RefusedError("it is in use")}),
        lambda hub: hub.put(bulk(ChangePhase.NEW)),
    ],
    ids=["refused", "needed"],
)
async def test_what_was_not_deleted_is_no_reason_to_hurry(hinder: Callable[[ArchivedHub], None]) -> None:
    hub = hub_with(ONE, TWO)
    hinder(hub)
    assert not await pruner(hub).round()


def is_guarded(hub: ArchivedHub, obj: Any) -> bool:
    return FLUX.items() <= hub.current(obj).metadata.annotations.items()


@pytest.mark.parametrize(
    "obj", [with_status(ran(1), phase=Phase.VERIFYING), change_for(1)], ids=["promotion", "change"]
)
@pytest.mark.parametrize("in_use", [True, False])
async def test_flux_is_told_to_leave_what_is_in_use(obj: Any, in_use: bool) -> None:
    hub = ArchivedHub(with_status(with_meta(obj, labels=SYNCED), in_use=in_use))
    await protect(hub.deps, obj)
    assert is_guarded(hub, obj) is in_use
    assert len(hub.cluster.writes) == in_use


WAY_BACK = {"needed_because": Need.WAY_BACK.value}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing needs it", (None, False), ONE),
        case("nothing needs it any more", (None, False), build(1, status=WAY_BACK)),
        case("the way back", (Need.WAY_BACK, True), build(1, was_in("uat", verified_at=ago(9))), place("uat", 2)),
        case("people may delete the last verified", (None, True), build(1, was_in(verified_at=ago(9)))),
        case("inUse takes over", (None, True), build(1, status=WAY_BACK | {"in_use": True})),
        case("but not before it is set", (Need.WAY_BACK, True), build(1, status=WAY_BACK), place("uat", 1)),
    ],
)
async def test_each_release_says_why_it_is_needed(expected: tuple[Any, bool], objects: tuple[Any, ...]) -> None:
    for labels in (SYNCED, {}):
        hub = ArchivedHub(TWO, with_meta(objects[0], labels=labels), *objects[1:])
        await protect(hub.deps, TWO)
        assert hub.current(ONE).status.needed_because == expected[0]
        assert is_guarded(hub, ONE) is (expected[1] and bool(labels))


VERIFIED_IN_UAT = build(1, was_in("uat", verified_at=ago(9)))
BUILD = build(1, was_in(verified_at=ago(9)))
STILL_LISTED = place("integration", 1)


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing needs it", None, ONE),
        case("people may delete the last verified", None, BUILD, place("integration", 2)),
        case("the way back", Need.WAY_BACK, VERIFIED_IN_UAT, place("uat", 2)),
        case("UAT is behind", Need.IN_USE, VERIFIED_IN_UAT, place("uat", 1)),
        case("an ordinary build", None, BUILD, STILL_LISTED),
        case("a build with a change", Need.IN_USE, BUILD, STILL_LISTED, change_for(1, ChangePhase.ASSESS)),
        case("a base", Need.IN_USE, BUILD, STILL_LISTED, build(3, includes=[named(1)])),
    ],
)
async def test_the_status_that_ends_the_use_says_why_a_release_is_needed(expected, objects) -> None:
    replaced, *others = objects
    running = with_status(replaced, in_use=True)
    hub = ArchivedHub(TWO, running, *others)
    assert with_protection(hub.deps.store, running, replaced.status).needed_because == expected


async def test_the_mark_follows_the_change_of_the_release() -> None:
    hub = ArchivedHub(ONE)
    for phase, because in ((ChangePhase.ASSESS, Need.CHANGE), (ChangePhase.CANCELED, None)):
        hub.put(change := change_for(1, phase))
        await protect(hub.deps, change)
        assert hub.current(ONE).status.needed_because == because


def with_part(number: int) -> Any:
    row = {"helm_release": "payments-app", "revision": 1, "version": "1.0.0", "release_digest": "a", "plan": "a"}
    return target(2, components=[row | {"release": named(number), "promotion_uid": "uid", "verified": True}])


@pytest.mark.parametrize(
    "after",
    [place("uat", 1), place("uat", with_part(1)), place("uat", 2, status={"left_behind": [target(1)]})],
    ids=["whole", "in part", "left behind"],
)
async def test_the_marks_follow_what_an_environment_runs(after: Any) -> None:
    hub = ArchivedHub(with_meta(ONE, labels=SYNCED), after)
    await protect(hub.deps, place("uat", with_part(2)))
    assert is_guarded(hub, ONE)


async def test_a_release_that_cannot_be_marked_holds_up_no_other() -> None:
    hub = ArchivedHub(build(1, status=WAY_BACK), build(2, status=WAY_BACK))
    hub.cluster.delete("Release", STACK, named(1))
    await protect(hub.deps, TWO)
    assert hub.current(TWO).status.needed_because is None
