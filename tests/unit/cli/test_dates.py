"""Whatever is typed as a date, a time, or a duration, no command ends in a traceback."""

from datetime import UTC, datetime

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.cli.options import parse_moment, parse_time
from tests.exploring import examples
from tests.unit.cli.fakes import NOW, FakeApi, environment, obj, release, run
from tests.unit.cli.test_calendar import FOUR_WEEKLY, freeze, planned

COMMANDS = [
    "calendar {}",
    "train {}",
    "plan payments-2.4.0 --env production --at {}",
    "freeze now --reason r --time-zone America/New_York --end {}",
    "delegate to bob --role cab --reason r --end {}",
    "delegate to bob --role cab --reason r --end 2d --start {}",
    "report environment production --from {}",
    "report environment production --to {}",
    "audit population --from 2026-01-01 --to {}",
    "audit population --to 2027-01-01 --from {}",
    "audit rules --env production --on {}",
    "audit overview {}",
    "cab agenda --meeting {}",
    "cab minutes --meeting {}",
    "change reopen chg-1 --schedule-start {}",
]
EXTREMES = [
    *("9999-12-31", "0001-01-01", "2999-12-31", "1000-01-01", "9999-12", "0001-01", "9999-Q4", "0000-Q1"),
    *("9999-12-31T23:59:59-12:00", "0001-01-01T00:00:00+12:00", "9999-12-31T23:00", "9999w" * 80),
]
NEARLY_A_TIME = st.from_regex(
    r"(0000|0001|2026|2999|9999)-?(00|01|02|12|W53)-?(00|01|29|31|7)"
    r"([Tt _](00|23|24):?59(:60|:59\.9+)?([Zz]|[+-]23:59)?)?",
    fullmatch=True,
)


def stack() -> FakeApi:
    return FakeApi(
        environment("production", "Production", calendarRef={"name": "four-weekly"}),
        obj("ReleaseCalendar", "four-weekly", FOUR_WEEKLY),
        freeze(),
        planned(),
        release("2.4.0"),
    )


@pytest.mark.parametrize("command", COMMANDS)
def test_extreme_dates_are_used_or_refused(command):
    for text in EXTREMES:
        result = run(stack(), *command.format(text).split())
        assert "No such" not in result.output
        assert "Missing" not in result.stderr
        assert result.exit_code == 0 or result.stderr, text


@examples(100)
@given(NEARLY_A_TIME | st.text(max_size=30) | st.integers(1, 99).map("9999w".__mul__))
def test_any_text_is_a_time_with_room_to_calculate_or_a_usage_error(text):
    for parse in (
        parse_time,
        lambda text: parse_time(text, last=True),
        lambda text: parse_moment("--end", text, "", NOW),
    ):
        try:
            instant = parse(text)
        except click.UsageError:
            continue
        assert 999 <= instant.year <= 3000


@pytest.mark.parametrize("text", ["2026-12-01t09:00:00+01:00", "2026-12-01 08:00:00z", "2026-12-01_08:00Z"])
def test_a_time_is_never_read_as_a_day(text):
    assert parse_time(text) == datetime(2026, 12, 1, 8, tzinfo=UTC)


def test_a_period_can_be_left_open_with_the_last_possible_day():
    assert run(stack(), "report", "environment", "production", "--to", "9999-12-31").exit_code == 0


def test_a_wrong_name_is_refused_with_an_example_instead_of_a_regular_expression():
    result = run(stack(), "freeze", "now", "--reason", "r", "--application", "Payments")
    assert "'Payments' is not a valid name: use lower-case letters" in result.stderr
