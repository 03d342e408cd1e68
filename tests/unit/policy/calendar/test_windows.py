"""Freeze windows: their times and selectors."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.common import Tier
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import FOREVER, Target, freeze_occurrences, freeze_selects
from tests.unit.policy.builders import NOW, freeze


def test_a_window_inside_the_daylight_saving_gap_is_invalid() -> None:
    with pytest.raises(InvalidTime, match="does not lie after"):
        freeze_occurrences(freeze(start="2026-03-29T02:30:00", end="2026-03-29T03:15:00"))


def test_a_freeze_until_lifted_has_no_end() -> None:
    current = freeze_occurrences(freeze(end=None)).around(NOW).current
    assert current is not None
    assert current.end == FOREVER


names = st.sampled_from(["uat", "production"])
tiers = st.sampled_from(list(Tier))
apps = st.sampled_from(["payments", "ledger"])


@given(st.sets(tiers), st.sets(names), st.sets(apps), tiers, names, apps)
def test_a_selector_matches_if_each_of_its_lists_does(
    chosen_tiers: set[Tier], chosen_names: set[str], chosen_apps: set[str], tier: Tier, name: str, app: str
) -> None:
    window = freeze(
        environments={"tiers": sorted(chosen_tiers), "names": sorted(chosen_names)}, applications=sorted(chosen_apps)
    )
    expected = (
        (not chosen_tiers or tier in chosen_tiers)
        and (not chosen_names or name in chosen_names)
        and (not chosen_apps or app in chosen_apps)
    )
    assert freeze_selects(window, Target(name, tier, app)) is expected
