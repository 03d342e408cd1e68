"""The sample bank's train can leave, whenever the bank is opened."""

from datetime import UTC, datetime, timedelta

import pytest
import yaml

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.builders.process_template import write_setup
from lockflight.cli.rules.process import init
from lockflight.cli.rules.process_options import company_from
from lockflight.demo.bank import company
from lockflight.insight.calendar.train import find_train
from lockflight.insight.rules.process.rehearsal import rehearse
from lockflight.policy.calendar.freezes import freeze_times
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.trains import calendar_state, trains
from lockflight.policy.calendar.windows import critical_freezes

STARTS = {
    "an ordinary day": ("2027-03-10T10:00+01:00", "Europe/Berlin"),
    "Friday at 23:59": ("2027-03-12T23:59-08:00", "America/Los_Angeles"),
    "Saturday": ("2027-03-13T11:00+14:00", "Pacific/Kiritimati"),
    "a week before the year-end freeze": ("2026-12-13T09:00+00:00", "UTC"),
    "the last minute before that freeze": ("2026-12-19T23:59+01:00", "Europe/Berlin"),
    "the last minute of the year": ("2026-12-31T23:59+01:00", "Europe/Berlin"),
    "the last minute of that freeze": ("2027-01-03T23:59+01:00", "Europe/Berlin"),
    "with both trains planned around that freeze": ("2027-11-10T10:00+01:00", "Europe/Berlin"),
    "just before clocks go forward": ("2027-03-28T01:59+01:00", "Europe/Berlin"),
    "just before clocks go back": ("2027-10-31T02:59+02:00", "Europe/Berlin"),
    "a leap day": ("2028-02-29T12:00+05:30", "Asia/Kolkata"),
}
BETWEEN_TRAINS = timedelta(minutes=2)


def calendar_of_process(now: datetime, zone: str) -> ReleaseCalendar:
    options = init.make_context("init", ["process", f"--time-zone={zone}", *company.process_options()]).params
    rules = write_setup(company_from(now, "lockflight-system", options), now).files["rules.yaml"]
    return ReleaseCalendar.model_validate(next(yaml.safe_load_all(rules)))


def rehearsed(calendar: ReleaseCalendar, now: datetime, applied: ReleaseCalendar) -> ReleaseCalendar:
    rehearsal = rehearse(calendar, now, applied=applied, train_name=None)
    assert rehearsal is not None
    assert isinstance(rehearsal.rule, ReleaseCalendar)
    return rehearsal.rule


@pytest.mark.parametrize(("start", "zone"), STARTS.values(), ids=list(STARTS))
def test_the_visitors_train_is_the_default_and_may_leave_for_a_day(start: str, zone: str) -> None:
    first = datetime.fromisoformat(start).astimezone(UTC)
    second, written = first + BETWEEN_TRAINS, calendar_of_process(first, zone)
    earlier = rehearsed(written, first, written)
    boarded = calendar_state(trains(earlier), second).boarding.name
    calendar = rehearsed(written, second, earlier)
    spec = company.coming_freeze(second, zone)
    coming = FreezeWindow.model_validate({"metadata": {"name": "coming", "namespace": "bank"}, "spec": spec})

    assert boarded != find_train(earlier, None, first).name
    for later in (timedelta(0), timedelta(hours=1), timedelta(hours=24)):
        train = find_train(calendar, None, second + later)
        assert train.name == boarded
        assert train.candidate <= train.production <= second + later < train.production_until
    until_it_leaves = Span(second, train.production_until)
    for freeze in (coming, *critical_freezes(calendar, second)):
        assert not any(freeze_times(freeze, until_it_leaves))
    assert any(freeze_times(coming, Span(second, second + timedelta(days=9))))


def test_the_first_train_keeps_the_time_at_which_it_left() -> None:
    first = datetime(2027, 3, 10, 10, tzinfo=UTC)
    written = calendar_of_process(first, "UTC")
    earlier = rehearsed(written, first, written)
    name = find_train(earlier, None, first).name

    calendar = rehearsed(written, first + BETWEEN_TRAINS, earlier)

    assert find_train(calendar, name, first + BETWEEN_TRAINS).production == first
