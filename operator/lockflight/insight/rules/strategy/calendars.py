"""Turns the specs of calendars and freezes, with their defaults, into sentences for the process document."""

from collections.abc import Iterator
from datetime import date, datetime, timedelta
from typing import Final

from lockflight.api import releasecalendar as api
from lockflight.api.common import ChangeType, Meta, counted, parse_duration
from lockflight.api.freezewindow import Exempt, FreezeWindow, FreezeWindowSpec, OnRunning, Override, Selector, TrainStop
from lockflight.insight.rules.strategy.words import (
    Sentences,
    Statement,
    Topic,
    duration,
    offset,
    people,
    quoted,
    recurrence,
    series,
    span,
    statements,
    time_after,
    written_time,
)
from lockflight.policy.calendar.times import InvalidTime, load_time_zone, parse_wall_time, wall_time_to_instant
from lockflight.policy.calendar.windows import freeze_for_critical_date, freeze_occurrences

_UNNAMED: Final = Meta(name="described", namespace="")


def describe_calendar(spec: api.ReleaseCalendarSpec) -> Iterator[Statement]:
    """All that a ReleaseCalendar says."""
    yield from statements(Topic.CADENCE, _days(spec))
    yield from statements(Topic.CADENCE, _trains(spec))
    yield from statements(Topic.CADENCE, _board(spec, spec.cab) if spec.cab else ())
    yield from statements(Topic.CADENCE, (("Change windows", _window(spec, each)) for each in spec.change_windows))
    yield from statements(
        Topic.FREEZE, ((f"Freeze {each.name}", _critical(spec, each)) for each in spec.critical_dates)
    )
    yield from statements(Topic.HOTFIX, _hotfix(spec.hotfix))


def _days(spec: api.ReleaseCalendarSpec) -> Sentences:
    yield "Days and times", f"All times are in {spec.time_zone}."
    holidays = spec.holidays or api.HolidayRule()
    region = "-".join(filter(None, (holidays.country, holidays.subdivision)))
    kind = "public" if holidays.subdivision else "nationwide public"
    days_off = [f"the weekends and {kind} holidays of {region}" if region else "Saturdays and Sundays"]
    days_off += map(written_time, holidays.dates)
    yield "Days and times", f"Business days are all except {'; '.join(days_off)}."


def _trains(spec: api.ReleaseCalendarSpec) -> Sentences:
    if spec.sprint is None:
        yield "Trains", "There are no release trains."
        return
    length, rule = span(spec.sprint.length or api.DEFAULT_LENGTH), spec.train or api.TrainRule()
    yield "Sprints", f"A sprint lasts {length}, counted from {written_time(spec.sprint.start)}."
    period = rule.every.lower() if rule.every else counted(rule.sprints or api.DEFAULT_SPRINTS, "sprint")
    yield "Trains", f"A train takes releases to production every {period.removeprefix('1 ')}."
    sprint = parse_duration(spec.sprint.length or api.DEFAULT_LENGTH)
    if rule.every is None and sprint.days % 7 == 0:
        weeks = counted(sprint.days // 7 * (rule.sprints or api.DEFAULT_SPRINTS), "week")
        yield "Trains", f"So trains are {weeks} apart."
    last = f"the last sprint that ends in its {period}" if rule.every else "its last sprint"
    yield "Trains", f"The release day of a train is the day after {last}."
    if rule.name:
        yield "Trains", f"Trains are named {rule.name}."
    day = "the release day"
    cut_off = offset(rule.cut_off or api.DEFAULT_CUT_OFF, day)
    yield "Cut-off", f"The cut-off is {cut_off}. A release that is created later takes the next train."
    yield "Into UAT", f"Its releases may enter tier UAT {offset(rule.candidate or api.DEFAULT_CANDIDATE, day)}."
    yield "Into production", f"They may enter production {offset(rule.production or api.DEFAULT_PRODUCTION, day)}."
    end = time_after(rule.production_for or api.DEFAULT_PRODUCTION_FOR, "that")
    yield "Into production", f"A release that has not started {end} takes the next train."
    for move in spec.moved_trains:
        times = {"has its cut-off": move.cut_off, "enters UAT": move.candidate, "enters production": move.production}
        new_times = series(f"{event} on {written_time(time)}" for event, time in times.items() if time)
        rest = "" if all(times.values()) else " Its other times count from a release day that moves by as many days."
        yield "Moved trains", f"Train {move.name} {new_times}: {quoted(move.reason)}.{rest}"


def _board(spec: api.ReleaseCalendarSpec, cab: api.Cab) -> Sentences:
    for meeting in cab.meetings:
        deadline = offset(meeting.submit_by, "the day of the meeting") if meeting.submit_by else "when it begins"
        deadline += ", but no later than it begins" if (meeting.submit_by or "").startswith("+") else ""
        times = recurrence(meeting.rrule, f"{spec.first_day}T{meeting.at}:00")
        yield "Board meetings", f"The meeting {quoted(meeting.name)} is {times}. Its agenda closes {deadline}."
    yield from (("Lead time", _lead_time(kind, length)) for kind, length in cab.min_lead_time.items())
    if cab.exempt_rollbacks is not None:
        needs = "no lead time" if cab.exempt_rollbacks else "the lead time of its change"
        yield "Lead time", f"An approved rollback to the verified release before the running one needs {needs}."


def _lead_time(kind: str, length: str) -> str:
    return f"A {kind.lower()} change starts no earlier than {time_after(length, 'it was raised')}."


def describe_start(spec: api.ReleaseCalendarSpec, kind: ChangeType) -> Iterator[str]:
    """The lead time and the windows of one type of change."""
    lead_time = spec.cab.min_lead_time.get(kind) if spec.cab else None
    yield _lead_time(kind, lead_time) if lead_time else "It has no lead time."
    if windows := [each for each in spec.change_windows if kind in each.types]:
        yield "It starts only in a change window."
        yield from (_window(spec, each) for each in windows)


def _window(spec: api.ReleaseCalendarSpec, window: api.ChangeWindow) -> str:
    holidays = "but not on holidays" if window.on_holidays is api.OnHolidays.CLOSED else "even on holidays"
    return (
        f"Window {quoted(window.name)} for {series(kind.lower() for kind in window.types)} changes opens "
        f"{recurrence(window.rrule, f'{spec.first_day}T00:00:00')}, for {duration(window.duration)}, {holidays}."
    )


def _critical(spec: api.ReleaseCalendarSpec, critical: api.CriticalDate) -> str:
    *year, month, day = map(int, critical.date.split("-"))
    name = written_time(critical.date) if year else f"{date(2000, month, 1):%B} {day}"
    before, after = critical.freeze.before, critical.freeze.after
    first = f"{span(before)} before {name}" if before else name
    last = f"{span(after)} after {name}" if after else name
    if not year and not any(each.endswith("bd") for each in (before, after) if each):
        first, last = _yearly_days(spec, critical, month, day) or (first, last)
    when = f"from {first} through {last}" if before or after else f"on {name}"
    around = "" if year else " of every year"
    frozen = f"tier {series(critical.tiers)}" if critical.tiers else "the environments that follow this calendar"
    return f"Nothing is deployed to {frozen} {when}{around}. {describe_exceptions(critical.exempt, critical.override)}"


def _yearly_days(
    spec: api.ReleaseCalendarSpec, critical: api.CriticalDate, month: int, day: int
) -> tuple[str, str] | None:
    """The first and last day of the gate's freeze around a yearly date, if they are the same in all years."""
    calendar = api.ReleaseCalendar(metadata=_UNNAMED, spec=spec)
    try:
        freezes = [freeze_for_critical_date(calendar, critical, date(year, month, day)) for year in (2023, 2024, 2025)]
    except ValueError:
        return None
    periods = set()
    for freeze in freezes:
        first = parse_wall_time(freeze.spec.start)
        last = parse_wall_time(freeze.spec.end or "") - timedelta(days=1)
        periods.add((f"{first:%B} {first.day}", f"{last:%B} {last.day}"))
    return periods.pop() if len(periods) == 1 else None


def _hotfix(hotfix: api.HotfixRule | None) -> Sentences:
    if hotfix is None:
        yield "Path of a hotfix", "A hotfix takes the same path and train as any other release."
        return
    tiers = series(hotfix.tiers)
    yield (
        "Path of a hotfix",
        f"A hotfix needs no train and no lead time. It must pass the tiers {tiers}, and may skip others.",
    )
    yield (
        "Approval of a hotfix",
        (
            f"It takes that path once its change has {people(hotfix.approvals)}. To enter production, the change still "
            "needs all approvals of a normal change."
        ),
    )
    deadline = duration(hotfix.back_merge_within or api.DEFAULT_BACK_MERGE)
    yield "Merging back", f"A regular release that contains it is due {deadline} after it went to production."


def describe_exceptions(exempt: Exempt | None, override: Override | None) -> str:
    """What may pass a freeze."""
    kinds = [f"{kind.lower()} changes" for kind in (exempt.change_types if exempt else ())]
    kinds += ["hotfixes that an approved change confirms"] if exempt and exempt.hotfixes else []
    exempted = f"Exempt are {series(kinds)}." if kinds else "Nothing is exempt, not even an emergency."
    if override is None:
        return f"{exempted} No exception can be approved."
    instead = f", or an emergency with {people(override.emergency)}" if override.emergency else ""
    return f"{exempted} Another change may pass as an exception with {people(override.approvals)}{instead}."


def describe_selector(selector: Selector) -> str:
    """The environments that a freeze covers."""
    names = f"the environments named {series(selector.names, 'or')}" if selector.names else "all environments"
    return f"{names} of tier {series(selector.tiers, 'or')}" if selector.tiers else names


def _describe_stop(train: TrainStop) -> str:
    what = "takes the next train" if train.drop else "waits until this is lifted"
    excluded = f", except for {series(train.excluded, 'and')}" if train.excluded else ""
    return f"It concerns only what would leave with train {train.name}, which {what}{excluded}."


def _when(spec: FreezeWindowSpec) -> str:
    """Say when a freeze applies. Its first period is the one that the gate computes, which may be after ``start``."""
    rule = spec.recurrence
    recurs = f"It recurs {recurrence(rule.rrule, spec.start)}, for {duration(rule.duration)} each time." if rule else ""
    try:
        zone = load_time_zone(spec.time_zone)
        before = wall_time_to_instant(parse_wall_time(spec.start), zone) - timedelta(seconds=1)
        first = freeze_occurrences(FreezeWindow(metadata=_UNNAMED, spec=spec)).around(before).next
    except InvalidTime as error:
        times = series(filter(None, (spec.start, spec.end, spec.time_zone)))
        return f"Its times ({times}) are invalid, so it applies at all times: {error}. {recurs}".rstrip()

    def local(when: datetime) -> str:
        return written_time(when.astimezone(zone).replace(tzinfo=None).isoformat())

    start = written_time(spec.start)
    if first is None:
        return f"{recurs} Counted from {start} ({spec.time_zone}), that never happens."
    if rule is None:
        end = local(first.end) if spec.end else "it is lifted"
        return f"It lasts from {local(first.start)} ({spec.time_zone}) until {end}."
    origin = "" if local(first.start) == start else f" Its rule counts from {start}."
    return f"{recurs} It first begins on {local(first.start)} ({spec.time_zone}).{origin}"


def describe_freeze(spec: FreezeWindowSpec) -> Iterator[Statement]:
    """All that a FreezeWindow says."""
    applications = f"No release of {series(spec.applications, 'or')}" if spec.applications else "Nothing"
    running = "are canceled and rolled back" if spec.on_running is OnRunning.ABORT else "may finish"
    sentences = [
        ("Reason", f"Its reason is {quoted(spec.reason)}."),
        ("What is frozen", f"{applications} is deployed to {describe_selector(spec.environments or Selector())}."),
        *([("Yet to come", f"It expects {series(spec.future_names)} to exist later.")] if spec.future_names else ()),
        ("When", _when(spec)),
        ("Exceptions", describe_exceptions(spec.exempt, spec.override)),
        ("Running deployments", f"Deployments that are running when it starts {running}."),
        *([("Train", _describe_stop(spec.train))] if spec.train else ()),
        *([("Lifting", f"It is lifted: {quoted(spec.lift.reason)}.")] if spec.lift else ()),
    ]
    return statements(Topic.FREEZE, sentences)
