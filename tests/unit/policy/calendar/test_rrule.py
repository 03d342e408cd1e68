"""Recurrence rules: refused ones, and a comparison of accepted ones with another implementation."""

from datetime import datetime, timedelta
from itertools import islice, takewhile
from time import process_time

import pytest
from dateutil.rrule import rrulestr
from hypothesis import assume, given
from hypothesis import strategies as st

from lockflight.policy.calendar.recurrence import recurrence
from lockflight.policy.calendar.rrule import parse_rule, wall_times
from lockflight.policy.calendar.times import InvalidTime, parse_wall_time
from tests.exploring import examples

START = parse_wall_time("2026-11-02T09:30:00")


@pytest.mark.parametrize(
    ("rule", "says"),
    [
        ("", "has ''"),
        ("FREQ=SECONDLY", "FREQ=SECONDLY: allowed is HOURLY, DAILY, WEEKLY, MONTHLY, YEARLY"),
        ("FREQ=MINUTELY", "FREQ=MINUTELY"),
        ("BYDAY=MO", "has no FREQ"),
        ("RRULE:FREQ=DAILY", "'RRULE:FREQ=DAILY'"),
        ("FREQ=DAILY;FREQ=DAILY", "FREQ twice"),
        ("FREQ=DAILY;INTERVAL=0", "INTERVAL=0: allowed is 1 to 1000"),
        ("FREQ=DAILY;INTERVAL=-1", "INTERVAL=-1"),
        ("FREQ=DAILY;INTERVAL=1,2", "several numbers for INTERVAL"),
        ("FREQ=DAILY;COUNT=0", "COUNT=0"),
        ("FREQ=DAILY;COUNT=1001", "COUNT=1001: allowed is 1 to 1000"),
        ("FREQ=DAILY;COUNT=2;UNTIL=20270101T000000Z", "COUNT and UNTIL"),
        ("FREQ=DAILY;UNTIL=20270101", "UNTIL=20270101: allowed is a date and time such as 20271231T235959"),
        ("FREQ=DAILY;UNTIL=20270230T000000", "UNTIL=20270230T000000"),
        ("FREQ=HOURLY;BYMINUTE=0,30", "up to 48 times a day"),
        ("FREQ=DAILY;BYHOUR=0,1,2,3;BYMINUTE=0,10,20,30,40,50;BYSECOND=0,30", "up to 48 times a day"),
        ("FREQ=DAILY;BYSECOND=60", "BYSECOND=60: allowed is 0 to 59"),
        ("FREQ=WEEKLY;BYDAY=1FR", "BYDAY=1FR"),
        ("FREQ=MONTHLY;BYDAY=6FR", "numbers from 1 to 5"),
        ("FREQ=MONTHLY;BYDAY=XX", "BYDAY=XX"),
        ("FREQ=MONTHLY;BYDAY=0FR", "BYDAY=0FR"),
        ("FREQ=WEEKLY;BYMONTHDAY=1", "BYMONTHDAY with FREQ=WEEKLY"),
        ("FREQ=MONTHLY;BYYEARDAY=1", "BYYEARDAY with FREQ=MONTHLY"),
        ("FREQ=MONTHLY;BYWEEKNO=1", "BYWEEKNO with FREQ=MONTHLY"),
        ("FREQ=YEARLY;BYWEEKNO=51", "BYWEEKNO without BYDAY"),
        ("FREQ=YEARLY;BYWEEKNO=51;BYDAY=1MO", "a numbered day"),
        ("FREQ=MONTHLY;BYSETPOS=1", "BYSETPOS alone"),
        ("FREQ=MONTHLY;BYMONTHDAY=0", "BYMONTHDAY=0: allowed is 1 to 31, or -1 to -31 from the end"),
        ("FREQ=MONTHLY;BYMONTHDAY=32", "BYMONTHDAY=32"),
        ("FREQ=YEARLY;BYEASTER=0", "BYEASTER=0"),
        ("FREQ=WEEKLY;WKST=XX", "WKST=XX"),
        ("FREQ=DAILY;X-MINE=1", "X-MINE=1"),
        ("FREQ=DAILY;BYHOUR=\u0661", "BYHOUR"),
    ],
)
def test_unsupported_rules_are_refused_with_the_allowed_values(rule: str, says: str) -> None:
    with pytest.raises(InvalidTime) as refused:
        parse_rule(rule, START)
    assert str(refused.value).startswith("spec.recurrence.rrule ")
    assert says in str(refused.value)
    assert "allowed is" in str(refused.value)


@pytest.mark.parametrize(
    "rule",
    [
        "FREQ=DAILY;BYMONTH=2;BYMONTHDAY=30",
        "FREQ=HOURLY;BYMONTH=2;BYMONTHDAY=30",
        "FREQ=WEEKLY;INTERVAL=53;BYMONTH=2;UNTIL=20270101T000000",
        "FREQ=DAILY;INTERVAL=7;BYDAY=TU",
        "FREQ=YEARLY;INTERVAL=3;BYMONTH=2;BYMONTHDAY=29;UNTIL=20300101T000000Z",
        "FREQ=MONTHLY;INTERVAL=12;BYMONTH=3",
        "FREQ=MONTHLY;BYDAY=MO;BYSETPOS=6",
        "FREQ=DAILY;UNTIL=20200101T000000",
    ],
)
def test_a_rule_without_occurrences_is_refused_quickly(rule: str) -> None:
    began = process_time()
    with pytest.raises(InvalidTime, match=r"spec\.recurrence\.rrule .* matches no day from 2026-11-02T09:30:00"):
        recurrence(rule, START.isoformat(), "UTC", timedelta(hours=1))
    assert process_time() - began < 5


@pytest.mark.parametrize(
    ("rule", "first"),
    [
        ("FREQ=MONTHLY;BYDAY=-1FR", ["2026-11-27", "2026-12-25", "2027-01-29"]),
        ("FREQ=MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1", ["2026-11-30", "2026-12-31", "2027-01-29"]),
        ("FREQ=MONTHLY;BYMONTHDAY=31", ["2026-12-31", "2027-01-31", "2027-03-31"]),
        ("FREQ=MONTHLY;BYMONTHDAY=-1", ["2026-11-30", "2026-12-31", "2027-01-31"]),
        ("FREQ=WEEKLY;INTERVAL=4", ["2026-11-02", "2026-11-30", "2026-12-28"]),
        ("FREQ=YEARLY;BYMONTH=2;BYMONTHDAY=29", ["2028-02-29", "2032-02-29", "2036-02-29"]),
        ("FREQ=YEARLY;BYMONTH=12;BYMONTHDAY=20", ["2026-12-20", "2027-12-20", "2028-12-20"]),
        ("FREQ=YEARLY;BYWEEKNO=51;BYDAY=MO", ["2026-12-14", "2027-12-20", "2028-12-18"]),
        ("FREQ=YEARLY;BYDAY=1MO", ["2027-01-04", "2028-01-03", "2029-01-01"]),
        ("FREQ=YEARLY;BYMONTH=3,6,9,12;BYDAY=3FR", ["2026-12-18", "2027-03-19", "2027-06-18"]),
        ("FREQ=DAILY;COUNT=2", ["2026-11-02", "2026-11-03"]),
        ("FREQ=DAILY;UNTIL=20261103T093000", ["2026-11-02", "2026-11-03"]),
        ("FREQ=DAILY;UNTIL=20261103T092959Z", ["2026-11-02"]),
    ],
)
def test_common_recurrence_rules(rule: str, first: list[str]) -> None:
    found = recurrence(rule, START.isoformat(), "UTC", timedelta(hours=1))
    spans = islice(
        found.between(datetime.fromisoformat("2000-01-01T00:00:00Z"), datetime.max.replace(tzinfo=found.where)), 3
    )
    assert [f"{span.start:%Y-%m-%d}" for span in spans] == first


def _some(numbers: st.SearchStrategy[int]) -> st.SearchStrategy[str]:
    return st.lists(numbers, min_size=1, max_size=4, unique=True).map(lambda ns: ",".join(map(str, ns)))


def _signed(most: int) -> st.SearchStrategy[int]:
    return st.integers(-most, most).filter(bool)


_day = st.sampled_from(["MO", "TU", "WE", "TH", "FR", "SA", "SU"])
_plain_days = st.lists(_day, min_size=1, max_size=4, unique=True).map(",".join)
_nth_days = st.lists(st.builds(lambda n, d: f"{n}{d}", _signed(5), _day), min_size=1, max_size=3, unique=True).map(
    ",".join
)
_PARTS: dict[str, dict[str, st.SearchStrategy[str]]] = {
    "YEARLY": {
        "BYMONTH": _some(st.integers(1, 12)),
        "BYMONTHDAY": _some(_signed(31)),
        "BYYEARDAY": _some(_signed(366)),
        "BYDAY": st.one_of(_plain_days, _nth_days),
    },
    "MONTHLY": {
        "BYMONTH": _some(st.integers(1, 12)),
        "BYMONTHDAY": _some(_signed(31)),
        "BYDAY": st.one_of(_plain_days, _nth_days),
    },
    "WEEKLY": {"BYMONTH": _some(st.integers(1, 12)), "BYDAY": _plain_days},
    "DAILY": {"BYMONTH": _some(st.integers(1, 12)), "BYMONTHDAY": _some(_signed(31)), "BYDAY": _plain_days},
    "HOURLY": {"BYMONTH": _some(st.integers(1, 12)), "BYDAY": _plain_days},
}


@st.composite
def rules(draw: st.DrawFn) -> str:
    freq = draw(st.sampled_from(sorted(_PARTS)))
    parts = {"FREQ": freq, "INTERVAL": str(draw(st.integers(1, 5))), "WKST": draw(_day)}
    for part, values in _PARTS[freq].items():
        if draw(st.booleans()):
            parts[part] = draw(values)
    if draw(st.booleans()):
        parts["BYHOUR"] = draw(_some(st.integers(0, 23)))
    # In a first week that the start cuts, the other implementation counts positions from the start, the RFC does not.
    if freq in ("YEARLY", "MONTHLY") and parts.keys() & {"BYDAY", "BYMONTHDAY"} and draw(st.booleans()):
        parts["BYSETPOS"] = draw(_some(_signed(4)))
    return ";".join(f"{key}={value}" for key, value in parts.items())


@examples(30)
@given(rules(), st.datetimes(parse_wall_time("2024-01-01"), parse_wall_time("2028-12-31")), st.integers(0, 1500))
def test_rules_match_the_results_of_dateutil(rule: str, start: datetime, days: int) -> None:
    start = start.replace(microsecond=0)
    since, before = start + timedelta(days=days), start + timedelta(days=days + 800)
    try:
        parsed = parse_rule(rule, start)
    except InvalidTime:
        assume(False)
        raise
    mine = list(takewhile(lambda r: r < before, wall_times(parsed, start, since)))
    # The other implementation would run on to the year 9999 where nothing more is met: it is stopped at our last one,
    # so that what it has and we have not shows up before.
    assume(mine)
    theirs = []
    for reading in rrulestr(rule, dtstart=start):
        if reading > mine[-1]:
            break
        theirs += [reading] if reading >= since else []
        if reading == mine[-1]:
            break
    assert theirs == mine
