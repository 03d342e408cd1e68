"""Checks that a new process is valid at one instant, and that its rehearsal lets a release through then."""

from datetime import UTC, date, datetime, timedelta

from lockflight.api.common import Tier
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.builders.process_template import Company, Freeze, default_first_release, write_setup
from lockflight.cli.rules.process import manifest_of
from lockflight.insight.rules.process.conflicts import find_conflicts
from lockflight.insight.rules.process.rehearsal import rehearse
from lockflight.insight.rules.process.rules import Process
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.policy.calendar.boarding import assign_train
from lockflight.policy.calendar.freezes import freezes_for_target, frozen_trains
from lockflight.policy.calendar.trains import calendar_state, past_trains, trains
from lockflight.policy.calendar.windows import Target, critical_freezes
from tests.documents import parsed

PLACES = (
    ("Europe/Berlin", "DE"),
    ("America/Los_Angeles", "US"),
    ("Pacific/Kiritimati", None),
    ("Australia/Lord_Howe", None),
    ("Asia/Jerusalem", "IL"),
    ("UTC", None),
)
"""Far east and west, a clock change of half an hour, and a weekend on Friday."""
YEAR_END = Freeze(date(2025, 12, 20), date(2026, 1, 3))


def instants() -> list[datetime]:
    """One on each day of a leap year, at changing hours."""
    return [datetime(2028, 1, 1, tzinfo=UTC) + timedelta(days=day, minutes=day * 317 % 1440) for day in range(366)]


def new_calendar(now: datetime, zone: str, country: str | None, first_release: date | None = None) -> ReleaseCalendar:
    first_release = first_release or default_first_release(now, zone, country, None)
    company = Company({}, zone, first_release, YEAR_END, {}, country=country)
    text = write_setup(company, now).files["rules.yaml"].partition("\n---\n")[0]
    return ReleaseCalendar.model_validate(parsed(text)[0])


def check_no_conflicts(calendar: ReleaseCalendar, now: datetime) -> None:
    assert [each for each in find_conflicts(Process([calendar], DEFAULT_ROOT, now), None) if each.is_conflict] == [], (
        now
    )


def check_trains_run(calendar: ReleaseCalendar, now: datetime) -> None:
    assert frozen_trains(calendar, (), now) == (), now


def check_rehearsal(calendar: ReleaseCalendar, now: datetime) -> None:
    """A release that has boarded under the real calendar can go to production for the next hours."""
    created = now - timedelta(minutes=5)
    release = Release.model_validate(
        {
            "metadata": {"name": "payments-1.0.0", "namespace": "payments", "creationTimestamp": created},
            "spec": {"application": "payments", "version": "1.0.0", "chart": {"oci": "oci://a/b", "version": "1.0.0"}},
        }
    )
    waiting = assign_train(release, calendar, created).row
    assert now < waiting.candidate, now
    release = release.with_fields(status=release.status.with_fields(trains=(waiting,)))
    rehearsal = rehearse(calendar, now, train_name=None, applied=None)
    assert rehearsal is not None
    applied = ReleaseCalendar.model_validate(manifest_of(rehearsal.rule))
    # What the operator computes for the calendar's status.
    assert calendar_state(trains(applied), now).upcoming
    assert waiting.name in [train.name for train in past_trains(applied, now)], now
    for later in (now, now + timedelta(hours=12)):
        train = assign_train(release, applied, later).row
        assert train.candidate <= train.production <= later < train.production_until, now
        target = Target("production", Tier.PRODUCTION, "payments")
        assert not freezes_for_target(critical_freezes(applied, later), target, later).active, now
    assert applied.spec.cab is not None
    assert not applied.spec.cab.min_lead_time
