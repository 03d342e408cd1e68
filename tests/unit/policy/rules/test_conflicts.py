"""Two changes for one target at the same time: both show the conflict and the next free slot."""

from collections.abc import Sequence
from datetime import timedelta

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Tier
from lockflight.policy.calendar.freezes import freezes_in_schedule
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.windows import FOREVER, Target
from lockflight.policy.changes.schedule_conflicts import next_free_slot, schedule_conflicts
from tests.unit.policy.builders import NOW, change, freeze, hours

APPS = {"payments-2.4.0": "payments", "payments-2.5.0": "payments", "ledger-1.0.0": "ledger"}


def at(name: str, start: float, end: float, **given_: object) -> ChangeRequest:
    schedule = {"start": NOW + hours(start), "end": NOW + hours(end)}
    return change(name, schedule=schedule, **given_)  # type: ignore[arg-type]


def test_conflicting_changes_list_each_other_with_the_order() -> None:
    one, two = at("one", 1, 3), at("two", 2, 4, release_name="payments-2.5.0")
    (of_one,), (of_two,) = schedule_conflicts(one, [one, two], APPS), schedule_conflicts(two, [one, two], APPS)
    assert (of_one.change, of_one.goes_first) == ("two", False)
    assert (of_two.change, of_two.goes_first) == ("one", True)
    assert of_two.environment == "production"


def test_windows_that_touch_do_not_overlap() -> None:
    assert schedule_conflicts(at("one", 1, 2), [at("two", 2, 3)], APPS) == ()


def test_other_targets_and_ended_changes_do_not_conflict() -> None:
    others = [
        at("other-app", 1, 3, release_name="ledger-1.0.0"),
        at("other-env", 1, 3, environments=["uat"]),
        at("over", 1, 3, phase=ChangePhase.CANCELED),
        at("carried-out", 1, 3, phase=ChangePhase.REVIEW),
        change("unscheduled"),
    ]
    assert schedule_conflicts(at("one", 1, 3), others, APPS) == ()


def test_the_next_free_slot_is_after_the_occupied_ones() -> None:
    mine, others = at("mine", 1, 3), [at("a", 2, 4), at("b", 5, 6), at("c", 8, 9)]
    slot = next_free_slot(mine, others, APPS, NOW, freezes=lambda _: ())
    assert slot is not None
    assert (slot.start, slot.end) == (NOW + hours(6), NOW + hours(8))


def test_the_next_free_slot_is_outside_freezes() -> None:
    mine, other = at("mine", 1, 3), at("a", 2, 4)
    slot = next_free_slot(mine, [other], APPS, NOW, lambda _: [Span(NOW + hours(3), NOW + hours(9))])
    assert slot is not None
    assert (slot.start, slot.end) == (NOW + hours(9), NOW + hours(11))
    assert next_free_slot(mine, [other], APPS, NOW, lambda _: [Span(NOW, FOREVER)]) is None


def test_a_schedule_until_the_year_2999_does_not_occupy_the_operator() -> None:
    periods = []

    def freezes(period: Span) -> Sequence[Span]:
        periods.append(period)
        return ()

    endless = at("endless", 1, 24 * 365 * 970)
    assert next_free_slot(at("mine", 1, 3), [endless], APPS, NOW, freezes) is None
    assert next_free_slot(endless, [at("mine", 1, 3)], APPS, NOW, freezes) is None
    assert all(period.end - period.start < timedelta(days=3 * 366) for period in periods), periods
    nightly = freeze(start="2026-11-01T20:00:00", end=None, recurrence={"rrule": "FREQ=DAILY", "duration": "8h"})
    target = Target("production", Tier.PRODUCTION, "payments")
    assert len(freezes_in_schedule(endless, [(target, [nightly])], lambda *_: False)) == 100


spans = st.lists(st.tuples(st.integers(0, 20), st.integers(1, 5)), max_size=6)


@given(st.integers(0, 10), st.integers(1, 5), spans)
def test_the_free_slot_equals_that_of_an_exhaustive_search(
    start: int, length: int, taken: Sequence[tuple[int, int]]
) -> None:
    others = [at(f"o{n}", begin, begin + long) for n, (begin, long) in enumerate(taken)]
    slot = next_free_slot(at("mine", start, start + length), others, APPS, NOW, freezes=lambda _: ())
    assert slot is not None

    def free(hour: int) -> bool:
        return all(hour + length <= begin or begin + long <= hour for begin, long in taken)

    assert (slot.start - NOW) / timedelta(hours=1) == next(h for h in range(start, 99) if free(h))
