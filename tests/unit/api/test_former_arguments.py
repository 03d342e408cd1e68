"""Constructors take the positional arguments of every released version. tests/surface checks their order."""

from dataclasses import fields, replace
from typing import Any

import pytest

from lockflight.admission.people import LISTS, PeopleList
from lockflight.api.promotion import WaveStatus
from lockflight.api.release import Release
from lockflight.api.replacing import ImmutableChange
from lockflight.policy.snapshot import Snapshot

_BEFORE_IMMUTABLE: tuple[Any, ...] = (None,) * 38
_RELEASES, _WAVES = (Release.model_construct(),), (WaveStatus.model_construct(),)
_IMMUTABLE = (ImmutableChange.model_construct(),)


@pytest.mark.parametrize(
    "given",
    [
        # Commit 77e34312
        {"running_releases": _RELEASES},
        {"running_releases": (), "waves": _WAVES},
        {"running_releases": (), "waves": (), "running": ""},
        {"running_releases": _RELEASES, "waves": _WAVES, "running": "digest", "other_clusters": ("other",)},
        # Commit 6e548e18
        {"immutable": _IMMUTABLE},
        {"immutable": (), "running_releases": _RELEASES},
        {"immutable": (), "running_releases": (), "waves": _WAVES},
        {"immutable": (), "running_releases": (), "waves": (), "running": "digest", "other_clusters": ("other",)},
    ],
    ids=" ".join,
)
def test_a_snapshot_is_the_same_by_position_and_by_name(given: dict[str, Any]) -> None:
    assert Snapshot(*_BEFORE_IMMUTABLE, *given.values()) == Snapshot(*_BEFORE_IMMUTABLE, **given)


def test_former_positions_can_be_mixed_with_names_but_not_repeated() -> None:
    snapshot = Snapshot(*_BEFORE_IMMUTABLE, _RELEASES, waves=_WAVES)
    assert (snapshot.immutable, snapshot.running_releases, snapshot.waves) == ((), _RELEASES, _WAVES)
    with pytest.raises(TypeError, match="multiple values"):
        Snapshot(*_BEFORE_IMMUTABLE, _RELEASES, running_releases=())


@pytest.mark.parametrize("is_final", [True, False])
def test_a_list_of_people_takes_both_orders(*, is_final: bool) -> None:
    expected = replace(LISTS[0], digest_is_final=is_final)
    values = [getattr(expected, each.name) for each in fields(PeopleList)]
    assert PeopleList(*values) == expected
    assert PeopleList(*values[:30], is_final) == PeopleList(*values[:30], digest_is_final=is_final)
