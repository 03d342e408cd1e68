"""Builds are labeled as past only while nothing happens to them, and in an order in which readers miss nothing."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.gates.confirm import confirm_objects
from lockflight.workflow.releases.past_builds import (
    keep_labeling,
    label_past_builds,
    unlabel_if_in_use,
    was_only_labeled,
)
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy.retained import build, change_for, place, ran, refused, with_meta, with_status
from tests.unit.workflow.archived_hub import ArchivedHub, after_first_call

PAST = {PAST_LABEL: "Ordinary", PAST_OF_LABEL: "payments"}
OLD, NEW = (build(number, days=days, status={"observed_generation": 1}) for number, days in ((1, 300), (9, 2)))
FIRST, SECOND = refused(1), refused(1, name="again")


def hub_with(*objects: Any) -> ArchivedHub:
    return ArchivedHub(place("integration"), NEW, ran(9, days=2), *objects)


def labels(hub: ArchivedHub, *objects: Any) -> list[dict[str, str]]:
    return [dict(hub.current(each).metadata.labels) for each in objects]


async def test_a_past_build_is_labeled_once_and_its_release_first() -> None:
    hub = hub_with(FIRST, SECOND, OLD)
    await hub.run_for(keep_labeling(hub.deps), timedelta(minutes=1), timedelta(minutes=10))
    assert labels(hub, OLD, FIRST, SECOND, NEW) == [PAST, PAST, PAST, {}]
    assert [kind for _, kind, *_ in hub.cluster.writes] == ["Release", "Promotion", "Promotion"]


async def test_the_changes_of_a_past_build_are_labeled_unless_an_edit_could_bring_them_back() -> None:
    changes = change_for(1, ChangePhase.EXPIRED, name="expired"), change_for(1), change_for(9)
    hub = hub_with(OLD, FIRST, *changes)
    await label_past_builds(hub.deps)
    assert labels(hub, *changes) == [{}, PAST | {PAST_LABEL: "Notable"}, {}]


async def test_a_start_does_not_list_the_changes_of_past_builds(monkeypatch: pytest.MonkeyPatch) -> None:
    hub = hub_with(OLD, FIRST, change_for(1), change_for(9), starting := ran(9, phase=Phase.WAITING, name="again"))
    await label_past_builds(hub.deps)
    listed, versions = set(), hub.cluster.versions

    async def noted(*arguments: str) -> Any:
        listed.update(found := await versions(*arguments))
        return found

    monkeypatch.setattr(hub.cluster, "versions", noted)
    await confirm_objects(hub.deps, hub.current(starting))
    assert {name for name in listed if name.startswith("chg-")} == {"chg-9"}


async def test_the_promotions_of_an_application_without_releases_are_labeled_too() -> None:
    hub = ArchivedHub(place("integration"), FIRST, refused(2, days=2))
    await label_past_builds(hub.deps)
    assert labels(hub, FIRST) == [PAST]


async def test_a_build_that_is_needed_again_loses_its_application_label_a_round_later() -> None:
    hub = hub_with(with_meta(with_status(OLD, in_use=True), labels=PAST))
    for expected in ({PAST_OF_LABEL: "payments"}, {}):
        await label_past_builds(hub.deps)
        assert labels(hub, OLD) == [expected]


async def test_labeling_stops_at_an_object_that_came_back_into_use() -> None:
    hub = hub_with(OLD, FIRST, SECOND)
    after_first_call(hub.cluster, "label", lambda: hub.put(with_status(FIRST, in_use=True)))
    await label_past_builds(hub.deps)
    assert labels(hub, OLD, FIRST, SECOND) == [PAST, {}, {}]


async def test_labeling_goes_on_after_an_object_that_was_deleted_or_has_its_label() -> None:
    hub = hub_with(
        with_meta(OLD, labels=PAST),
        with_meta(FIRST, labels=PAST | {PAST_LABEL: "Notable"}),
        SECOND,
        third := refused(1, name="third"),
    )
    after_first_call(hub.cluster, "label", lambda: hub.deps.store.remove(key_of(SECOND)))
    await label_past_builds(hub.deps)
    assert labels(hub, FIRST, third) == [PAST, PAST]


@pytest.mark.parametrize(("problem", "other"), [(RefusedError("no"), PAST), (UnreachableError("no answer"), {})])
async def test_no_promotion_is_labeled_without_its_release(problem: Any, other: dict[str, str]) -> None:
    hub = hub_with(OLD, FIRST, two := build(2, status={"observed_generation": 1}))
    hub.cluster.problems.append(problem)
    await label_past_builds(hub.deps)
    assert labels(hub, OLD, FIRST, two) == [{}, {}, other]


@pytest.mark.parametrize(
    ("obj", "is_unlabeled"),
    [
        pytest.param(with_meta(ran(1, phase=Phase.WAITING), labels=PAST), True, id="a copy with the label"),
        pytest.param(with_meta(FIRST, labels=PAST), False, id="still past"),
        pytest.param(ran(1, phase=Phase.WAITING), False, id="never past"),
        pytest.param(with_meta(place("uat"), labels=PAST), False, id="no build"),
    ],
)
async def test_what_is_in_use_loses_its_label_at_once(obj: Any, is_unlabeled: bool) -> None:
    hub = ArchivedHub(obj)
    await unlabel_if_in_use(hub.deps, key_of(obj))
    assert len(hub.cluster.writes) == is_unlabeled
    assert (hub.deps.store.find(key_of(obj)).metadata.labels == {PAST_OF_LABEL: "payments"}) is is_unlabeled


@pytest.mark.parametrize(
    ("old", "new", "is_ignored"),
    [
        pytest.param(OLD, with_meta(OLD, labels=PAST), True, id="only labels"),
        pytest.param(None, with_meta(OLD, labels=PAST), False, id="new"),
        pytest.param(OLD, OLD, False, id="the same labels"),
        pytest.param(OLD, with_meta(with_status(OLD, pruned=True), labels=PAST), False, id="the status, too"),
        pytest.param(ran(1, phase=None), with_meta(ran(1, phase=None), labels=PAST), False, id="open"),
        pytest.param(place("uat"), with_meta(place("uat"), labels=PAST), False, id="no build"),
    ],
)
def test_only_a_label_on_a_quiet_build_wakes_nothing(old: Any, new: Any, is_ignored: bool) -> None:
    hub = ArchivedHub()
    before = old and hub.cluster.put(old)
    hub.put(new)
    assert was_only_labeled(hub.deps, key_of(new), before) is is_ignored
