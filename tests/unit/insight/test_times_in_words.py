"""Somebody who follows the words of the governance document with a calendar arrives at the times of the gates."""

import calendar as months
import random
import re
from datetime import UTC, date, datetime, time, timedelta
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.common import ChangeType
from lockflight.insight.rules.strategy.rules import describe
from lockflight.policy.calendar.meetings import meetings
from lockflight.policy.calendar.times import add_time_span
from lockflight.policy.calendar.trains import trains
from lockflight.policy.calendar.windows import change_window_times, critical_freezes, freeze_occurrences
from tests.unit.insight.every_field import MODELS

ZONE = ZoneInfo("Europe/Berlin")
DAY = timedelta(days=1)
DAYS = [date(2027, 3, 1) + number * DAY for number in range(400)]
SINCE, UNTIL = (datetime.combine(each, time(), ZONE) for each in (DAYS[0], DAYS[-1] + DAY))
HOLIDAYS = [date(2027, 4, 5), date(2027, 4, 6), date(2027, 5, 31)]
ORDINALS = {"first": 1, "second": 2, "last": -1, "second to last": -2}
DATE = r"\w+ \d+, \d{4}"
SEEDS = range(40)


def _rule(kind, **spec):
    content = {"metadata": {"name": "rule", "namespace": "shop"}, "spec": {"timeZone": ZONE.key, **spec}}
    return MODELS[kind].model_validate(content)


def _calendar(pick, **spec):
    sprint = {"start": str(date(2027, 1, 4) + pick(range(14)) * DAY), "length": pick(["1w", "2w", "10d"])}
    return _rule("ReleaseCalendar", sprint=sprint, holidays={"dates": [*map(str, HOLIDAYS)]}, **spec)


def _said(rule, subject):
    return " ".join(each.text for each in describe(rule.spec) if each.subject == subject)


def _any_rrule(pick, *, has_times=True):
    frequency = pick(["DAILY", "WEEKLY", "MONTHLY", "YEARLY"])
    numbered = ["BYDAY=-1FR", "BYDAY=1MO,-2TH", "BYDAY=2WE"] if frequency in ("MONTHLY", "YEARLY") else []
    of_month = [] if frequency == "WEEKLY" else ["BYMONTHDAY=13", "BYMONTHDAY=1,-1", "BYMONTHDAY=13,14,15;BYDAY=TU"]
    parts = [
        f"FREQ={frequency}",
        pick(["", "INTERVAL=2", "INTERVAL=3"]) * (frequency != "YEARLY"),
        pick(["", "", "BYMONTH=2,3,4,10"]),
        pick(["", "BYDAY=TU,SU", *numbered, *of_month]),
        pick(["", "BYHOUR=16", "BYHOUR=2,20;BYMINUTE=15", "BYMINUTE=0,45"]) * has_times,
    ]
    return ";".join(filter(None, parts))


# The reader, who knows nothing but the words.


def _read_date(words):
    return datetime.strptime(words, "%B %d, %Y").replace(tzinfo=ZONE).date()


def _at(day, clock):
    return datetime.combine(day, time.fromisoformat(clock), ZONE).astimezone(UTC)


def _is_named(day, words):
    """Whether a day is one such as "day 13", "the last day", "each Friday", or "the first Monday of the year"."""
    if words.startswith("day "):
        return words == f"day {day.day}"
    ordinal, name, of_year = re.fullmatch(r"(?:each |the (.+?) )?(\w*day)( of the year)?", words).groups()
    if name not in ("day", f"{day:%A}") or ordinal is None:
        return name == f"{day:%A}"
    first = day.replace(month=1 if of_year else day.month, day=1)
    length = 365 + months.isleap(day.year) if of_year else months.monthrange(day.year, day.month)[1]
    alike = [each for each in (first + number * DAY for number in range(length)) if name in ("day", f"{each:%A}")]
    return alike[ORDINALS[ordinal] - (ORDINALS[ordinal] > 0)] == day


def _read_recurrence(words):
    pattern = r"every (\d+ )?(\w+?)s?(?: in (.+?))?(?: on (.+?))?(?: if that is (.+?))? at ((?:\d\d:\d\d|, | ?and )+)"
    interval, unit, in_months, *named, clocks = re.search(pattern, words).groups()
    number = {
        "day": date.toordinal,
        "week": lambda day: (day.toordinal() - 1) // 7,
        "month": lambda day: day.year * 12 + day.month,
        "year": lambda day: day.year,
    }[unit]
    first = _read_date(re.search(f"first on ({DATE})", words)[1]) if interval else DAYS[0]
    # Without a day, a week, month, or year would leave the reader guessing.
    assert unit == "day" or named[0]
    assert unit != "year" or in_months or "each" in named[0] or "of the year" in named[0]
    return [
        _at(day, clock)
        for day in DAYS
        if day >= first and (number(day) - number(first)) % int(interval or 1) == 0
        if in_months in (None, "each month") or f"{day:%B}" in in_months
        if all(any(_is_named(day, one) for one in re.split(r",? (?:and|or) |, ", each)) for each in named if each)
        for clock in re.findall(r"\d\d:\d\d", clocks)
    ]


def _is_business_day(day):
    return day.weekday() < 5 and day not in HOLIDAYS


def _read_days(words, day):
    """Follows words such as "3 business days before" from a day."""
    while re.search("on the next one|from the next business day", words) and not _is_business_day(day):
        day += DAY
    count, business, side = (re.findall(r"(\d+) (business )?days? (before|after)", words) or [(0, "", "")])[0]
    for _ in range(int(count)):
        day += (step := DAY if side == "after" else -DAY)
        while business and not _is_business_day(day):
            day += step
    return day


def _read_offset(words, day):
    return _at(_read_days(words, day), re.search(r"at (\d\d:\d\d)", words)[1])


@pytest.mark.parametrize("seed", SEEDS)
def test_freezes_windows_and_meetings(seed):
    pick = random.Random(seed).choice  # noqa: S311
    start = f"2027-02-{pick(range(10, 29))}T{pick(['00:00', '16:30'])}:00"
    freeze = _rule("FreezeWindow", reason="Any", start=start, recurrence={"rrule": _any_rrule(pick), "duration": "1h"})
    closes = freeze_occurrences(freeze).between(SINCE, UNTIL)
    assert _read_recurrence(_said(freeze, "When")) == [each.start for each in closes]

    window = {"name": "w", "types": ["Standard"], "rrule": _any_rrule(pick), "duration": "1m", "onHolidays": "Closed"}
    submit_by = pick(["-2bd 12:00", "-1d 17:00", "+0d 09:00", "+0bd 16:00"])
    meeting = {"name": "m", "rrule": _any_rrule(pick, has_times=False), "at": "14:30", "submitBy": submit_by}
    calendar = _calendar(pick, changeWindows=[window], cab={"meetings": [meeting]})
    opens = change_window_times(calendar, calendar.spec.change_windows[0], SINCE, UNTIL)
    read = _read_recurrence(_said(calendar, "Change windows"))
    assert [each for each in read if each.astimezone(ZONE).date() not in HOLIDAYS] == [each.start for each in opens]

    when, agenda = _said(calendar, "Board meetings").split("Its agenda")
    deadlines = {each: _read_offset(agenda, each.astimezone(ZONE).date()) for each in _read_recurrence(when)}
    expected = [(at, min(at, closes) if "no later than" in agenda else closes) for at, closes in deadlines.items()]
    assert expected == [(each.at, each.submit_by) for each in meetings(calendar, SINCE, UNTIL)]


@pytest.mark.parametrize("seed", SEEDS)
def test_trains_lead_times_and_critical_dates(seed):
    pick = random.Random(seed).choice  # noqa: S311
    train = {
        "cutOff": pick(["-6bd 17:00", "-9d 12:00"]),
        "candidate": pick(["-2bd 09:00", "-1d 08:00"]),
        "production": pick(["+0bd 09:00", "+1bd 09:00", "+0d 22:00", "+2d 06:00"]),
        "productionFor": pick(["2bd", "3d"]),
    }
    day = pick(DAYS[30:100])
    critical = {"name": "c", "date": str(day), "freeze": {side: pick(["2d", "3bd"]) for side in ("before", "after")}}
    cab = {"minLeadTime": {"Normal": pick(["3bd", "2d"])}}
    calendar = _calendar(pick, train=train, cab=cab, criticalDates=[critical])
    schedule = trains(calendar)
    into_production, period = _said(calendar, "Into production").split("A release that")
    for gates in map(schedule.train, range(12)):
        offsets = (_said(calendar, "Cut-off"), _said(calendar, "Into UAT"), into_production)
        read = [_read_offset(each, gates.end + DAY) for each in offsets]
        local = read[-1].astimezone(ZONE)
        read.append(_at(_read_days(period, local.date()), f"{local:%H:%M}"))
        assert read == [gates.cut_off, gates.candidate, gates.production, gates.until]

    lead_time = calendar.spec.cab.min_lead_time[ChangeType.NORMAL]
    for raised in DAYS[28:42]:
        earliest = add_time_span(_at(raised, "10:00"), lead_time, ZONE, schedule.is_business_day)
        assert _at(_read_days(_said(calendar, "Lead time"), raised), "10:00") == earliest

    first, last = (_read_days(each, day) for each in _said(calendar, "Freeze c").split("through"))
    (freeze,) = critical_freezes(calendar, SINCE)
    assert freeze_occurrences(freeze).span == (_at(first, "00:00"), _at(last + DAY, "00:00"))


@pytest.mark.parametrize("seed", SEEDS[:5])
def test_monthly_and_moved_trains(seed):
    pick = random.Random(seed).choice  # noqa: S311
    rule = {"every": "Month", "cutOff": "-3bd 17:00", "candidate": "-1d 09:00", "production": "+1bd 09:00"}
    planned = _calendar(pick, train=rule)
    count, unit, start = re.search(rf"(\d+) (week|day)s?, counted from ({DATE})", _said(planned, "Sprints")).groups()
    length = int(count) * (7 if unit == "week" else 1) * DAY
    ends = [_read_date(start) + number * length - DAY for number in range(20)]
    assert "the day after the last sprint that ends in its month" in _said(planned, "Trains")
    release_day = max(each for each in ends if each.month == 3) + DAY
    before = trains(planned).find_train("2027.03", SINCE)
    assert _read_offset(_said(planned, "Cut-off"), release_day) == before.cut_off

    delay = pick(range(1, 8)) * DAY
    move = {"name": "2027.03", "production": f"{before.production + delay:%Y-%m-%d}T10:00:00", "reason": "Later"}
    moved = _rule("ReleaseCalendar", **planned.spec.dump() | {"movedTrains": [move]})
    assert "from a release day that moves by as many days" in _said(moved, "Moved trains")
    after = trains(moved).find_train("2027.03", SINCE)
    assert _read_offset(_said(moved, "Cut-off"), release_day + delay) == after.cut_off
