"""The forecast of limits warns a month ahead, and never an installation that stays within them."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.rules.process.conflicts import find_conflicts
from lockflight.insight.rules.process.rules import Process
from lockflight.policy.audit.limits.growth import forecast_limit, with_sample
from lockflight.policy.audit.limits.report import WARNING_PERIOD, Limit, LimitForecast, Sample
from lockflight.policy.audit.limits.usage import Capacity, Measures, usages
from lockflight.policy.rules.expiry import rule_ends

MONDAY = datetime(2027, 1, 4, 9, tzinfo=UTC)
MIB = 2**20
KEEPS_ALL = Capacity(
    operator_memory=1024 * MIB, web_memory=512 * MIB, etcd=1536 * MIB, has_backups=True, backup=256 * MIB
)
DOCUMENTED = replace(KEEPS_ALL, build_days=14, release_days=90, object_days=90, record_days=90)


def history(
    capacity: Capacity, builds: Callable[[int], int], days: int, memory: Callable[[int], int] = lambda _: 300 * MIB
) -> Iterator[tuple[int, LimitForecast]]:
    """The forecasts of each day. ``builds`` are those of a working day, of which one in twenty reaches UAT."""
    made: list[int] = []
    samples: tuple[Sample, ...] = ()
    for day in range(days):
        now = MONDAY + timedelta(days=day)
        made.append(builds(day) if now.weekday() < 5 else 0)
        releases = (19 * sum(made[-capacity.build_days :]) + sum(made[-capacity.release_days :])) // 20
        objects = {"Release": releases, "Promotion": releases, "AuditRecord": 4 * sum(made[-capacity.record_days :])}
        measures = Measures(objects=objects, peak_memory=memory(day), volume={})
        samples = with_sample(samples, Sample(at=now, amounts=measures.amounts()))
        for usage in usages(capacity, measures):
            yield day, forecast_limit(usage, samples, capacity.first_removals(MONDAY), now)


def warns(day: int, forecast: LimitForecast) -> bool:
    return forecast.reached_on is not None and forecast.reached_on < MONDAY.date() + timedelta(day) + WARNING_PERIOD


@pytest.mark.parametrize(
    ("capacity", "builds"),
    [
        pytest.param(KEEPS_ALL, lambda _: 300, id="nothing is removed"),
        pytest.param(KEEPS_ALL, lambda day: 60 if day < 150 else 400, id="the rate jumps"),
        pytest.param(DOCUMENTED, lambda day: 300 + 8 * day, id="the company outgrows its retention"),
    ],
)
def test_a_limit_is_named_at_least_30_days_ahead(capacity: Capacity, builds: Callable[[int], int]) -> None:
    forecasts = [each for each in history(capacity, builds, 260) if each[1].limit is Limit.BACKUP_SIZE]
    full = next(day for day, forecast in forecasts if forecast.percent >= 100)
    assert all(warns(*each) for each in forecasts[full - 30 :])
    assert not any(warns(*each) for each in forecasts[: max(0, full - 75)])


@pytest.mark.parametrize(
    ("capacity", "builds"),
    [
        pytest.param(DOCUMENTED, lambda _: 700, id="young, and then level at two thirds of a limit"),
        pytest.param(DOCUMENTED, lambda day: 0 if 130 <= day < 144 else 700, id="two weeks of holidays"),
        pytest.param(KEEPS_ALL, lambda day: 9_000 if day == 30 else 10, id="one import"),
    ],
)
def test_an_installation_that_stays_within_its_limits_gets_no_warning(
    capacity: Capacity, builds: Callable[[int], int]
) -> None:
    assert [each for each in history(capacity, builds, 180) if warns(*each)] == []


def test_memory_that_comes_back_after_a_restart_is_no_growth() -> None:
    forecasts = history(DOCUMENTED, lambda _: 60, 140, memory=lambda day: (300 + 60 * (day % 10)) * MIB)
    assert not any(warns(*each) for each in forecasts)


@pytest.mark.parametrize("limit", [Limit.ARCHIVE_SPACE, Limit.ARCHIVE_INODES])
def test_a_volume_is_forecast_from_what_it_reports_also_across_a_gap(limit: Limit) -> None:
    samples = [Sample(at=MONDAY + timedelta(day), amounts={limit.value: 10 * day}) for day in (0, 1, 2, 8, 9)]
    measures = Measures(objects={}, peak_memory=0, volume={limit: (90, 210)})
    (usage,) = usages(Capacity(), measures)
    assert forecast_limit(usage, samples, {}, samples[-1].at) == LimitForecast(
        limit=limit, percent=30, reached_on=date(2027, 2, 3)
    )
    assert forecast_limit(usage, samples[:3], {}, samples[2].at).reached_on is None, "less than a week"


def test_a_backup_shows_that_objects_are_larger_than_usual() -> None:
    measures = Measures(objects={"Release": 1_000}, peak_memory=0, backup_bytes=128 * MIB, volume={})
    usage = next(each for each in usages(KEEPS_ALL, measures) if each.limit is Limit.BACKUP_SIZE)
    assert (usage.used, usage.costs["Release"]) == pytest.approx((128 * MIB, 128 * MIB / 1_000))


META = {"name": "rule", "namespace": "payments"}


def standard(uses: int = 0, **spec: Any) -> StandardChange:
    pattern = {"applications": ["a"], "environments": ["production"], "kinds": ["Deployment"]}
    use = {"stack": "payments", "change": "c", "promotionUID": "u", "generation": 1, "at": MONDAY}
    return StandardChange.model_validate(
        {"metadata": META, "spec": {"title": "t", "pattern": pattern, **spec}, "status": {"uses": [use] * uses}}
    )


def calendar(*rrules: str, **spec: Any) -> ReleaseCalendar:
    windows = [
        {"name": f"w{n}", "rrule": rrule, "duration": "2h", "types": ["Normal"]} for n, rrule in enumerate(rrules)
    ]
    return ReleaseCalendar.model_validate(
        {"metadata": META, "spec": {"timeZone": "UTC", "changeWindows": windows, **spec}}
    )


WEEKLY = "FREQ=WEEKLY;BYDAY=TU;BYHOUR=9"
ENDING = f"{WEEKLY};UNTIL=20270301T000000"
MEETING = {"name": "cab", "rrule": "FREQ=WEEKLY;BYDAY=TU;UNTIL=20270301T000000", "at": "10:00"}


@pytest.mark.parametrize(
    ("rule", "said"),
    [
        (standard(validUntil="2027-01-04"), ["expires after 2027-01-04"]),
        (standard(validUntil="2027-01-03"), []),
        (standard(validUntil="9999-12-31"), []),
        (standard(14, validUntil="2099-01-01", maxUses=21), ["is used up around 2027-01-18"]),
        (calendar(ENDING), ["has no change window after 2027-02-23"]),
        (calendar(ENDING, WEEKLY), []),
        (calendar(WEEKLY, cab={"meetings": [MEETING]}), ["has no meeting of the CAB after 2027-02-23"]),
        (calendar(WEEKLY, holidays={"dates": ["2027-12-25"]}), ["has no holidays after 2027-12-25"]),
        (calendar(WEEKLY, holidays={"dates": ["2027-12-24"], "country": "DE"}), []),
    ],
)
def test_what_runs_out_in_a_rule(rule: StandardChange | ReleaseCalendar, said: list[str]) -> None:
    assert [each.what for each in rule_ends(rule, MONDAY)] == said


def test_process_check_names_a_standard_change_before_it_expires() -> None:
    (finding,) = find_conflicts(Process([standard(validUntil="2027-01-05")], "lockflight-system", MONDAY), None)
    assert finding.message == "it expires after 2027-01-05: extend spec.validUntil, and have that approved"
    assert not finding.is_conflict
