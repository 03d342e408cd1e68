"""The command ``change reopen``, which asks again for a change that has ended, and the options for a schedule."""

from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import click

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.objects import show_unchanged
from lockflight.cli.options import change_argument, combined, parse_time
from lockflight.operations.changes.raising import check_fit, completed, is_usable, require_same
from lockflight.operations.changes.states import why_not_editable
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import create, get, list_all
from lockflight.operations.common.reading import zone_of_stack
from lockflight.policy.calendar.times import YEARS, InvalidTime, parse_wall_time, wall_time_to_instant
from lockflight.policy.common.object_names import numbered
from lockflight.writers.notes import note

_OPEN_FOR: Final = timedelta(days=7)
"""How long a schedule without an end lasts: as long as approvals are valid by default."""
_ENDED_UNUSED: Final = (ChangePhase.REJECTED, ChangePhase.EXPIRED, ChangePhase.CANCELED)
_DECIDED: Final = {"hold", "cancel", "unauthorized", "ticket"}
"""Fields that belong to the ended change only."""


schedule_options = combined(
    click.option(
        "--schedule-start",
        metavar="TIME",
        help="Earliest start, such as 2026-12-01T09:00 in the calendar's time zone, or with an offset. [default: "
        "now, if there is an end]",
    ),
    click.option(
        "--schedule-end", metavar="TIME", help="Latest start, exclusive. [default: 7 days after the earliest]"
    ),
)


def schedule_of(app: App, start: str | None, end: str | None) -> dict[str, Any] | None:
    """The schedule; None without either option. Raises click.UsageError."""
    if start is None and end is None:
        return None
    start, end = _with_offset(app, start), _with_offset(app, end)
    return {"start": start or _text(app.now()), "end": end or _text(parse_time(str(start)) + _OPEN_FOR)}


def stated_schedule(app: App, start: str | None, end: str | None) -> dict[str, str]:
    """The part of a schedule that does not depend on when the command runs."""
    return {name: str(_with_offset(app, text)) for name, text in (("start", start), ("end", end)) if text}


def _with_offset(app: App, text: str | None) -> str | None:
    """A local time in the calendar's zone as an instant. Any other text stays, for the model to judge."""
    with suppress(InvalidTime):
        local = parse_wall_time(text) if text and ":" in text else None
        if local is not None and local.year in YEARS and (zone := zone_of_stack(app)):
            return _text(wall_time_to_instant(local, zone))
    return text


def _text(instant: datetime) -> str:
    return f"{instant:%Y-%m-%dT%H:%M:%SZ}"


@click.command(cls=Command)
@change_argument
@schedule_options
@click.option("--reason", help="Reason, such as what was improved. [default: the earlier one]")
@command_options
@pass_app
def reopen(app: App, *, change: str, schedule_start: str | None, schedule_end: str | None, reason: str | None) -> None:
    """Ask again for a change that was rejected or canceled, or has expired.

    Creates a new change with the same content, which needs new approvals. The old one stays on record.
    """
    ended = get(app, ChangeRequest, change)
    if ended.status.phase not in _ENDED_UNUSED or ended.spec.unauthorized is not None:
        phase = ended.status.phase or ChangePhase.NEW
        another = app.command("change new --release RELEASE --env ENVIRONMENT")
        advice = f"create another one: {another}" if why_not_editable(ended) else "edit it instead, if necessary"
        msg = f"change {change} is {phase}: {advice}"
        raise CliError(msg)
    schedule = schedule_of(app, schedule_start, schedule_end)
    if schedule is None and ended.spec.schedule is not None and ended.spec.schedule.end <= app.now():
        msg = f"the schedule of {change} is over: add --schedule-start and --schedule-end"
        raise click.UsageError(msg)
    spec = {key: value for key, value in ended.spec.dump().items() if key not in _DECIDED}
    spec |= {"schedule": schedule} if schedule else {}
    spec |= {"reason": reason} if reason else {}
    references = [row for row in spec.get("externalRefs") or () if row["system"] != "lockflight"]
    spec["externalRefs"] = [*references, {"system": "lockflight", "id": change}]
    changes = list_all(app, ChangeRequest, app.namespace)
    for each in changes:
        if each.spec.reopens == change and is_usable(each):
            require_same(app, each, {"reason": reason, "schedule": stated_schedule(app, schedule_start, schedule_end)})
            show_unchanged(app, each)
            return
    name = numbered(change, {change, *(each.metadata.name for each in changes)})
    check_fit(app, completed(spec, {}), name)
    created = create(app, ChangeRequest, name, spec, prefix="chg-")
    output.show_object(app, created, CHANGE_REQUEST.plural, "created")
    if not app.as_data and ended.spec.release:
        for environment in ended.spec.environments:
            note(f"promote again: {app.command(f'promote {ended.spec.release} --env {environment} --change {name}')}")
            plan = app.command(f"plan {ended.spec.release} --env {environment}")
            note(f"any lead time starts again; for the earliest start: {plan}")
