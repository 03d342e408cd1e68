"""``calendar`` and ``train``: show what is planned in a month, and what goes live with a release train."""

from calendar import day_abbr
from collections.abc import Sequence
from dataclasses import replace
from datetime import date
from pathlib import Path
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import click

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.cli import output
from lockflight.cli.app import App, command_options, local_zone_name, pass_app
from lockflight.cli.approvals.rights import RoleHolders
from lockflight.cli.calendar.train_steps import DayArgument, TrainGroup, stack_names
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option
from lockflight.cli.rules.stack_objects import read_stack
from lockflight.insight.calendar import month as month_view
from lockflight.insight.calendar.train import AT_RISK_MEANS, Standing, TrainView
from lockflight.insight.calendar.train_dates import TrainEvent
from lockflight.insight.calendar.train_meeting import Meeting, meeting_on
from lockflight.insight.calendar.train_rows import APPLICATION_HEADERS, OTHER_HEADERS, application_lines, other_rows
from lockflight.insight.calendar.trains import train_views
from lockflight.insight.common.wording import at
from lockflight.memory import files
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import objects_in_root, read_outcomes
from lockflight.operations.common.stacks import calendars_with_dates
from lockflight.operations.releases.builds import train_scope
from lockflight.policy.calendar.icalendar import icalendar
from lockflight.policy.calendar.schedule import Entry, Schedule, build_schedule
from lockflight.policy.calendar.times import read_day
from lockflight.policy.changes import bulk
from lockflight.writers.notes import note

_FEED_MONTHS = 12


@click.command(cls=Command)
@click.argument("month", required=False, metavar="[MONTH]")
@click.option(
    "--calendar",
    "name",
    metavar="NAME",
    help="Name of the ReleaseCalendar. [default: those that the environments follow]",
)
@click.option("--months", "count", type=click.IntRange(1, 24), help="How many months. [default: 1; 12 with --ics]")
@click.option(
    "--time-zone", "zone_name", metavar="ZONE", help="IANA time zone of the output. [default: the calendar's]"
)
@click.option(
    "--ics", "file", metavar="FILE|-", help="Write an iCalendar file instead, beginning with the previous month."
)
@root_option
@command_options
@pass_app
def calendar(
    app: App,
    *,
    month: str | None,
    name: str | None,
    count: int | None,
    zone_name: str | None,
    file: str | None,
    root: str,
) -> None:
    """Show a month of release trains, CAB meetings, change windows, freezes, critical dates, and planned changes.

    MONTH looks like 2026-12; the default is the current month. --ics replaces the file atomically, so a web server
    can serve it for calendar programs to subscribe to.
    """
    followed, for_tiers = calendars_with_dates(app, name, root, list_all(app, Environment, app.namespace))
    zone = _zone(zone_name, followed)
    first = _month(month, app.now().astimezone(zone).date())
    if file is not None and month is None:
        first = month_view.month_after(first, -1)
    after = month_view.month_after(first, count or (_FEED_MONTHS if file is not None else 1))
    since, until = month_view.midnight(first, zone), month_view.midnight(after, zone)
    freezes = [*list_all(app, FreezeWindow, app.namespace), *objects_in_root(app, FreezeWindow, root)]
    bulk_changes = _bulk_changes(app, root)
    changes = [*list_all(app, ChangeRequest, app.namespace), *(bulk_changes or ())]
    schedule = build_schedule(followed, freezes, changes, since, until, app.now(), for_tiers=for_tiers)
    if any(change.spec.schedule and change.status.used_by for change in changes):
        schedule = month_view.with_setbacks(schedule, changes, read_outcomes(app), zone)
    for warning in schedule.warnings:
        note(f"warning: {warning}")
    for problem in schedule.problems:
        note(f"skipped: {problem}")
    if file is not None:
        _write(file, icalendar(schedule.entries, f"Releases of {app.namespace}", app.now(), until, zone))
    elif app.as_data:
        output.show_data(app, {"entries": [month_view.dump(entry) for entry in schedule.entries]})
    else:
        if not followed:
            note("no environment here follows a ReleaseCalendar: name one in its spec.calendarRef")
        _show_month(app, schedule, zone, first, after)
    if bulk_changes is None:
        note(f"changes for several stacks at once are shown only to those who may read them in {root}")


def _bulk_changes(app: App, root: str) -> list[ChangeRequest] | None:
    """The bulk changes that include the stack; None if the person may not read them, as is usual for developers."""
    try:
        changes = list_all(app, ChangeRequest, root) if root != app.namespace else ()
    except ForbiddenError:
        return None
    except CliError as error:
        note(f"skipped objects of kind ChangeRequest in {root}: {error.format_message()}")
        return []
    return [change for change in changes if bulk.includes_stack(change, app.namespace)]


def _zone(name: str | None, calendars: Sequence[ReleaseCalendar]) -> ZoneInfo:
    candidates = [name] if name else [*(c.spec.time_zone for c in calendars), local_zone_name() or "UTC"]
    for each in candidates:
        try:
            return ZoneInfo(each)
        except ZoneInfoNotFoundError, ValueError, OSError:
            continue
    msg = f"--time-zone {name!r} is not an IANA time zone: write one such as Europe/Berlin"
    raise click.UsageError(msg)


def _month(text: str | None, today: date) -> date:
    if text is None:
        return today.replace(day=1)
    try:
        return read_day(f"{text}-01")
    except ValueError as error:
        msg = f"{text!r} is not a month: write one such as 2026-12"
        raise click.UsageError(msg) from error


def _write(file: str, text: str) -> None:
    """Write to standard output, or replace a file atomically. Raises CliError."""
    if file == "-":
        # As bytes, to keep the line endings of RFC 5545 on every system.
        click.echo(text.encode(), nl=False)
        return
    try:
        files.replace(Path(file), text.encode())
    except OSError as error:
        msg = f"{file} cannot be written: {error.strerror}"
        raise CliError(msg) from error


def _show_month(app: App, schedule: Schedule, zone: ZoneInfo, first: date, after: date) -> None:
    month = first
    while month < after:
        if month != first:
            click.echo()
        output.heading(f"{month:%B %Y}, {app.namespace}, {zone.key}")
        _grid(schedule.entries, zone, month)
        month = month_view.month_after(month)
    click.echo(month_view.LEGEND)
    click.echo()
    output.show_table(output.table(month_view.HEADERS, [month_view.row(entry, zone) for entry in schedule.entries]))


def _grid(entries: Sequence[Entry], zone: ZoneInfo, month: date) -> None:
    """Print one line per week, with marks for the entries of each day."""
    weeks = month_view.weeks(entries, zone, month)
    cells = [[f"{day.day.day:2d} {day.marks}".rstrip() if day else "" for day in week] for week in weeks]
    width = max(len(cell) for row in cells for cell in row)
    for row in ([*day_abbr], *cells):
        click.echo("  ".join(cell.ljust(width) for cell in row).rstrip())


@click.group(cls=TrainGroup)
@click.argument("day", cls=DayArgument, required=False, metavar="[DAY|TRAIN]")
@click.option("-A", "--all-namespaces", is_flag=True, help="All stacks that you may see.")
@root_option
@command_options
@pass_app
def train(app: App, day: str | None, *, all_namespaces: bool, root: str) -> None:
    """Show what goes live with a release train, what is at risk and why, who has to act next, and by when.

    DAY looks like 2027-02-02, TRAIN like 2027.02. The default is the train that is in production or comes next.
    Releases that missed the train stay in the list. With a STEP instead of DAY, it acts on the whole train.
    """
    if click.get_current_context().invoked_subcommand is not None:
        return
    names = stack_names(app, root, everywhere=all_namespaces)
    sessions = (replace(app, chosen_namespace=name) if all_namespaces else app for name in names)
    stacks = [read_stack(each, root, scope=train_scope(day)) for each in sessions]
    views, problems = train_views(stacks, day, app.now())
    if not views and not problems:
        msg = "no environment of tier Production here follows a ReleaseCalendar with release trains: see calendarRef"
        raise NotFoundError(msg)
    if not views:
        raise CliError("; ".join(problems))
    if app.as_data:
        output.show_data(app, {"trains": [view.data() for view in views]})
        return
    for number, view in enumerate(views):
        if number:
            click.echo()
        _show_train(view, {stack.stack: RoleHolders(replace(app, chosen_namespace=stack.stack)) for stack in stacks})


def _show_meeting(meeting: Meeting) -> None:
    view = meeting.view
    output.heading(meeting.verdict.text)
    for point in meeting.points:
        names = ", ".join(dict.fromkeys(each.passenger.application for each in point.rows))
        more = f", and {len(point.held_up)} more through a group" if point.held_up else ""
        by = f", by {at(point.by, view.zone)}" if point.by else ""
        who = f" ({point.who}{by})" if point.who else ""
        output.line(f"{'next: ' if point is meeting.next_point else ''}{point.text}{who}: {names}{more}", 2)
    for stack, group in sorted({(each.stack, each.progress.group) for each in view.passengers if each.progress.group}):
        output.line(f"group in {stack}: {', '.join(group)}", 2)
    click.echo()


def _show_train(view: TrainView, holders: dict[str, RoleHolders]) -> None:
    train, zone = view.train, view.zone
    opens, until = at(train.production, zone), at(train.production_until, zone)
    output.heading(f"Train {train.name}: production from {opens} until {until}")
    output.line(f"cut-off {at(train.cut_off, zone)}, to UAT {at(train.candidate, zone)}", 2)
    if of_board := [each for each in view.milestones if each.event in (TrainEvent.CHANGES_DUE, TrainEvent.MEETING)]:
        dates = ", ".join(f"{each.event[0].lower()}{each.event[1:]} {at(each.at, zone)}" for each in of_board)
        output.line(dates, 2)
    for warning in view.warnings:
        output.line(f"! {warning}", 2)
    click.echo()
    if view.passengers:
        _show_meeting(meeting_on(view))
        with_stack = len(holders) > 1
        rows = application_lines(view, zone, lambda stack, row: holders[stack].holders(row), with_stack=with_stack)
        output.show_table(output.table(("stack", *APPLICATION_HEADERS) if with_stack else APPLICATION_HEADERS, rows))
        if any(each.standing is Standing.AT_RISK for each in view.passengers):
            output.line(AT_RISK_MEANS)
    else:
        output.line("no release is on this train")
    if view.others:
        click.echo()
        output.heading("Other changes to production at that time")
        output.show_table(output.table(OTHER_HEADERS, other_rows(view, zone)))
    if view.passengers:
        note("for one release: lockflight -n STACK plan RELEASE --env ENVIRONMENT")
