"""The options for an archive and for a period. ``operations.trail`` reads the records."""

from collections.abc import Callable
from datetime import datetime
from functools import wraps
from pathlib import Path
from typing import Any, Final, TypeVar
from zoneinfo import ZoneInfo

import click

from lockflight.adapters.archive import open_archive
from lockflight.api.common import Tier
from lockflight.cli.app import App
from lockflight.cli.commands import CliError
from lockflight.cli.options import parse_time
from lockflight.memory import files
from lockflight.operations.reports import quarter_period
from lockflight.operations.trail import T as T
from lockflight.operations.trail import archived as archived
from lockflight.operations.trail import archived_stacks as archived_stacks
from lockflight.operations.trail import check as check
from lockflight.operations.trail import records as records
from lockflight.operations.trail import stacks as stacks
from lockflight.ports.audit import Archive

F = TypeVar("F", bound=Callable[..., Any])

ALL_TIERS: Final = "all"
TIERS: Final = click.Choice([*(tier.value for tier in Tier), ALL_TIERS])


def chosen_tier(choice: str | None) -> str | None:
    """The tier that one of ``TIERS`` names; None for all."""
    return None if choice == ALL_TIERS else choice


def parse_period(start: str, end: str, end_option: str = "--to") -> tuple[datetime, datetime]:
    """The beginning and the end of a period, from days or times. The last day is included."""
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


def archive_options(command: F) -> F:
    """Add the options for an archive. The command receives it as ``archive``, which may be None."""

    @wraps(command)
    def wrapped(*args: Any, archive: str | None, endpoint: str, region: str, keys: Path | None, **kwargs: Any) -> Any:
        return command(*args, archive=_opened(archive, endpoint, region, keys) if archive else None, **kwargs)

    for option in (
        click.option(
            "--archive-keys",
            "keys",
            type=click.Path(path_type=Path, exists=True, file_okay=False),
            help="A folder with the files accessKey and secretKey. [default: your login for AWS, as in AWS_PROFILE]",
        ),
        click.option("--archive-region", "region", default="us-east-1", show_default=True, help="The bucket's region."),
        click.option(
            "--archive-endpoint",
            "endpoint",
            default="https://s3.amazonaws.com",
            show_default=True,
            metavar="URL",
            help="URL of the S3-compatible store.",
        ),
        click.option("--archive", metavar="PLACE", help="The archive: a folder, or s3://bucket/prefix."),
    ):
        wrapped = option(wrapped)
    return wrapped  # type: ignore[return-value]


def _opened(location: str, endpoint: str, region: str, keys: Path | None) -> Archive:
    for file in (keys / "accessKey", keys / "secretKey") if keys else ():
        try:
            files.check(file, files.MAX_KEY_BYTES)
        except OSError as error:
            msg = f"--archive-keys {file}: {error.strerror}"
            raise CliError(msg) from error
    try:
        return open_archive(location, endpoint=endpoint, region=region, credentials=keys, personal_login=True)
    except ValueError as error:
        raise CliError(str(error)) from error
