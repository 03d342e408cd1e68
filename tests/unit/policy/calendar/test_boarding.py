"""Which train a release is on."""

from datetime import date, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.release import Release
from lockflight.policy.calendar.boarding import UnknownTrain, assign_train
from lockflight.policy.calendar.trains import trains
from tests.unit.policy.builders import calendar, release

CALENDAR = calendar()
FOUND = trains(CALENDAR)
CUT_OFF = FOUND.train(0).cut_off
SECOND = timedelta(seconds=1)


def made(at: datetime, **spec: Any) -> Release:
    found = release(**spec)
    return found.model_copy(update={"metadata": found.metadata.model_copy(update={"creation_timestamp": at})})


def on(release_: Release, row: Any) -> Release:
    return release_.model_copy(update={"status": release_.status.model_copy(update={"trains": (row,)})})


@pytest.mark.parametrize(
    ("at", "name"),
    [
        (CUT_OFF - timedelta(days=300), "2026.12"),  # before there was a calendar: its first train
        (CUT_OFF - SECOND, "2026.12"),
        (CUT_OFF, "2026.13"),  # the cut-off itself is too late
        (CUT_OFF + timedelta(days=28), "2027.01"),
    ],
)
def test_a_release_takes_the_first_train_whose_cut_off_it_makes(at: datetime, name: str) -> None:
    assert assign_train(made(at), CALENDAR, at).row.name == name


def test_a_late_release_is_told_which_train_it_missed() -> None:
    taken = assign_train(made(CUT_OFF), CALENDAR, CUT_OFF)
    assert taken.late_for is not None
    assert taken.late_for.name == "2026.12"
    assert assign_train(made(CUT_OFF - SECOND), CALENDAR, CUT_OFF).late_for is None


@pytest.mark.parametrize(
    ("wanted", "name", "ignored"),
    [
        (None, "2026.13", None),
        ("2026.13", "2026.13", None),
        ("2027.02", "2027.02", None),
        ("2026.12", "2026.13", "2026.12"),  # earlier than the one it made: that would be a way round the cut-off
    ],
)
def test_a_release_can_only_request_a_later_train(wanted: str | None, name: str, ignored: str | None) -> None:
    taken = assign_train(made(CUT_OFF, train=wanted), CALENDAR, CUT_OFF)
    assert (taken.row.name, taken.ignored) == (name, ignored)


def test_an_unknown_train_is_reported() -> None:
    with pytest.raises(UnknownTrain, match=r"spec\.train 2026\.14 is not a train .* allowed are 2026\.13, 2027\.01, "):
        assign_train(made(CUT_OFF, train="2026.14"), CALENDAR, CUT_OFF)


def test_after_a_missed_train_the_next_one_is_assigned() -> None:
    until = FOUND.train(0).until
    taken = assign_train(made(CUT_OFF - SECOND), CALENDAR, until)
    assert (taken.row.name, taken.row.missed) == ("2026.13", ("2026.12",))
    assert assign_train(made(CUT_OFF - SECOND), CALENDAR, until - SECOND).row.name == "2026.12"


def test_a_release_keeps_its_train_under_an_earlier_cut_off_and_gets_its_new_times() -> None:
    decided = assign_train(made(CUT_OFF - SECOND), CALENDAR, CUT_OFF).row
    stricter = calendar(train={"cutOff": "-9bd 09:00", "production": "+5bd 09:00"})
    assert assign_train(made(CUT_OFF - SECOND), stricter, CUT_OFF).row.name == "2026.13"
    for now in (CUT_OFF, decided.production_until):
        row = assign_train(on(made(CUT_OFF - SECOND), decided), stricter, now).row
        assert (row.name, row.missed, row.production) == ("2026.12", (), trains(stricter).train(0).production)


HOLIDAY = {"holidays": {"dates": ["2026-12-01"]}}


@pytest.mark.parametrize(
    ("edit", "day", "day_without_sprints"),
    [
        (HOLIDAY, "12-02", "12-02"),
        ({"train": {"sprints": 1}}, "12-01", "12-01"),
        ({"train": {"sprints": 1}, **HOLIDAY}, "12-02", "12-02"),
        ({"train": {"sprints": 3}}, "12-01", "12-01"),
        ({"train": {"sprints": 3}, **HOLIDAY}, "12-02", "12-01"),
        ({"train": {"every": "Quarter"}}, "12-01", "12-01"),
        ({"sprint": {"start": "2026-11-02", "length": "3w"}}, "12-01", "12-01"),
        ({"sprint": {"start": "2026-11-09"}}, "12-08", "12-01"),
        ({"train": {"production": "+11bd 09:00"}}, "12-15", "12-15"),
        ({"train": {"sprints": 1, "production": "+11bd 09:00"}}, "12-15", "12-01"),
    ],
)
def test_a_train_is_known_by_its_sprints(edit: dict[str, Any], day: str, day_without_sprints: str) -> None:
    """Earlier versions did not record the sprints. In doubt, their releases keep the times that they have."""
    release_ = made(CUT_OFF - SECOND)
    decided = assign_train(release_, CALENDAR, CUT_OFF).row
    for row, expected in ((decided, day), (decided.with_fields(first_day=None, last_day=None), day_without_sprints)):
        kept = assign_train(on(release_, row), calendar(**edit), CUT_OFF).row
        assert (kept.name, kept.missed, f"{kept.production:%m-%d}") == ("2026.12", (), expected)


def test_a_missed_train_takes_its_releases_back_if_it_is_delayed_but_another_of_that_name_does_not() -> None:
    release_, after = made(CUT_OFF - SECOND), FOUND.train(0).until
    missed = on(release_, assign_train(release_, CALENDAR, after).row)
    assert assign_train(missed, calendar(**HOLIDAY), after).row.name == "2026.12"
    longer = calendar(train={"sprints": 3})
    row = missed.status.trains[0].with_fields(missed=(trains(longer).train(0).name,))
    assert assign_train(on(release_, row), longer, after).row == row


def test_each_calendar_assigns_its_own_trains() -> None:
    decided = assign_train(made(CUT_OFF - SECOND), CALENDAR, CUT_OFF).row
    quarterly = calendar("quarterly", train={"every": "Quarter"})
    taken = assign_train(on(made(CUT_OFF - SECOND), decided), quarterly, CUT_OFF)
    assert (taken.row.calendar, taken.row.name) == ("payments/quarterly", "2026.04")


instants = st.integers(-60 * 24 * 60, 3 * 365 * 24 * 60).map(lambda m: CUT_OFF + timedelta(minutes=m))
rules = st.sampled_from([{"sprints": 1}, {"sprints": 2}, {"every": "Month"}, {"every": "Quarter"}])


@given(instants, st.integers(0, 200 * 24 * 60), rules)
def test_a_release_is_never_assigned_to_a_closed_or_departed_train(
    at: datetime, waits: int, rule: dict[str, Any]
) -> None:
    kept, now = calendar(train=rule), at + timedelta(minutes=waits)
    row, found = assign_train(made(at), kept, now).row, trains(kept)
    assert at < row.cut_off
    assert now < row.production_until
    # By brute force: of all trains that were open when it was made, the first that has not left.
    all_trains = (found.train(index) for index in range(found.of_sprint(found.sprint(date(2026, 11, 2))), 10**9))
    assert row.name == next(t for t in all_trains if at < t.cut_off and now < t.until).name
