"""The options for an archive and for a period. ``operations.audit.trail`` reads the records."""

from collections.abc import Callable
from datetime import datetime
from functools import wraps
from pathlib import Path
from typing import Any, Final
from zoneinfo import ZoneInfo

import click

from lockflight.api.common import Tier
from lockflight.cli.app import App
from lockflight.cli.audit.archive_access import ArchiveChoice
from lockflight.cli.options import parse_time
from lockflight.operations.audit.reports import quarter_period

ALL_TIERS: Final = "all"
TIERS: Final = click.Choice([*(tier.value for tier in Tier), ALL_TIERS])


def chosen_tier(choice: str | None) -> str | None:
    """The tier that one of ``TIERS`` names; None for all."""
    return None if choice == ALL_TIERS else choice


def parse_period(start: str, end: str, end_option: str = "--to") -> tuple[datetime, datetime]:
    """Return the beginning and the end of a period, from days or times. The last day is included."""
    begin, finish = parse_time(start), parse_time(end, last=True)
    if begin >= finish:
        msg = f"--from {start} is not before {end_option} {end}"
        raise click.UsageError(msg)
    return begin, finish


def quarter_or_days(
    app: App, quarter: str | None, start: str | None, end: str | None, zone: ZoneInfo
) -> tuple[datetime, datetime]:
    """The period of the argument QUARTER, or of --from and --to. Without any: the last complete quarter."""
    if (quarter and (start or end)) or bool(start) != bool(end):
        msg = "give either a quarter, or --from and --to"
        raise click.UsageError(msg)
    return parse_period(start, end) if start and end else quarter_period(quarter, app.now(), zone)


def archive_options[F: Callable[..., Any]](command: F, *, is_needed: bool = False, unless: str = "") -> F:
    """Add the options for an archive. The command receives it as ``archive``, which may be None.

    Without --archive, that is the hub's bucket. It is left out if the caller cannot read it, except where it
    ``is_needed``. ``unless`` names a parameter with which the command cannot use an archive.
    """

    @wraps(command)
    def wrapped(*args: Any, archive: str | None, keys: Path | None, no_archive: bool = False, **kwargs: Any) -> Any:
        app = click.get_current_context().ensure_object(App)
        choice = ArchiveChoice(archive, kwargs.pop("endpoint"), kwargs.pop("region"), keys)
        if archive and no_archive:
            msg = "give either --archive or --no-archive"
            raise click.UsageError(msg)
        if archive or is_needed:
            return command(*args, archive=choice.require(app), **kwargs)
        if no_archive or kwargs.get(unless):
            return command(*args, archive=None, **kwargs)
        return choice.run_with_bucket(app, lambda found: command(*args, archive=found, **kwargs))

    without = click.option("--no-archive", is_flag=True, help="Read only what is in the cluster.")
    for option in (
        *(() if is_needed else (without,)),
        click.option(
            "--archive-keys",
            "keys",
            type=click.Path(path_type=Path, exists=True, file_okay=False),
            help="A folder with the files accessKey and secretKey. [default: your login for AWS, as in AWS_PROFILE]",
        ),
        click.option("--archive-region", "region", help="The bucket's region. [default: the hub's, or us-east-1]"),
        click.option(
            "--archive-endpoint",
            "endpoint",
            metavar="URL",
            help="The bucket's store. [default: your endpoint for AWS, or Amazon S3 if the hub says so]",
        ),
        click.option("--archive", metavar="PLACE", help="A folder, or s3://bucket/prefix. [default: the hub's bucket]"),
    ):
        wrapped = option(wrapped)
    return wrapped  # type: ignore[return-value]
