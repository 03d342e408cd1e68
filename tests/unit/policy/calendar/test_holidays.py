"""Business days."""

from datetime import date

import pytest

from lockflight.policy.calendar.times import InvalidTime, holidays

BAVARIA = holidays("DE", "BY", ["2026-12-24"])


@pytest.mark.parametrize(
    ("day", "why"),
    [
        ("2026-12-24", "holiday"),
        ("2026-12-25", "Christmas Day"),
        ("2027-01-06", "Epiphany"),
        ("2026-12-23", None),
        ("2026-12-27", None),
    ],
)
def test_a_holiday_has_a_name(day: str, why: str | None) -> None:
    assert BAVARIA.holiday_name(date.fromisoformat(day)) == why


def test_a_holiday_of_a_subdivision_is_a_working_day_elsewhere() -> None:
    epiphany = date(2027, 1, 6)
    assert not BAVARIA.is_business_day(epiphany)
    assert holidays("DE", "BE").is_business_day(epiphany)


def test_weekends_are_those_of_the_country() -> None:
    friday = date(2026, 11, 27)
    assert holidays().is_business_day(friday)
    assert not holidays("EG").is_business_day(friday)
    assert holidays("EG").is_business_day(date(2026, 11, 29))


@pytest.mark.parametrize(
    ("given_", "says"),
    [
        (("XX", None, ()), "spec.holidays.country is 'XX': allowed are the ISO codes AD, AE"),
        (("de", None, ()), "spec.holidays.country is 'de'"),
        (("DE", "XX", ()), "spec.holidays.subdivision is 'XX': DE has BB, BE, BW, BY"),
        ((None, "BY", ()), "give its country too"),
        ((None, None, ("24.12.2026",)), "spec.holidays.dates has '24.12.2026'"),
        ((None, None, ("2026-02-30",)), "spec.holidays.dates has '2026-02-30'"),
    ],
)
def test_unknown_countries_are_refused(given_: tuple[str | None, str | None, tuple[str, ...]], says: str) -> None:
    with pytest.raises(InvalidTime) as refused:
        holidays(*given_)
    assert says in str(refused.value)
