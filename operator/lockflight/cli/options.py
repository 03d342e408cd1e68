"""Arguments and options that several commands share."""

import sys
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from functools import partial, reduce
from typing import Any

import click
from click.shell_completion import CompletionItem
from pydantic import TypeAdapter, ValidationError

from lockflight.api.common import Label, parse_duration
from lockflight.api.kinds import CHANGE_REQUEST, ENVIRONMENT, PROMOTION, RELEASE, Kind
from lockflight.cli.app import ROOT_VARIABLE, App
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.policy.calendar.times import YEARS
from lockflight.policy.releases.versions import is_version

Complete = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def combined(*decorators: Callable[[Any], Any]) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """One decorator for several, in the order in which they would stand above a command."""
    return lambda command: reduce(lambda inner, decorator: decorator(inner), reversed(decorators), command)


def _names(kind: Kind) -> Complete:
    def complete(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
        app = ctx.find_object(App) or App()
        try:
            objects = app.api.list(kind, app.namespace)
        except click.ClickException:
            # Do not print errors during shell completion.
            return []
        names = sorted(str(item["metadata"]["name"]) for item in objects)
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]

    return complete


complete_changes = _names(CHANGE_REQUEST)
complete_environments = _names(ENVIRONMENT)
complete_releases = _names(RELEASE)
promotion_argument = click.argument("promotion", shell_complete=_names(PROMOTION))
promotion_or_release_argument = click.argument(
    "promotion", metavar="PROMOTION|RELEASE", shell_complete=_names(PROMOTION)
)
release_argument = click.argument("release", shell_complete=_names(RELEASE))
attested_argument = click.argument("name", metavar="RELEASE|PROMOTION", shell_complete=_names(RELEASE))
environment_argument = click.argument("environment", shell_complete=_names(ENVIRONMENT))
environment_option = click.option(
    "--env",
    "environment",
    required=True,
    metavar="ENVIRONMENT",
    shell_complete=_names(ENVIRONMENT),
    help="Environment.",
)
environments_option = click.option(
    "--env",
    "environments",
    required=True,
    multiple=True,
    metavar="ENVIRONMENT",
    shell_complete=_names(ENVIRONMENT),
    help="Environment that the change affects; repeat.",
)
application_argument = click.argument("application", required=False)
change_argument = click.argument("change", shell_complete=_names(CHANGE_REQUEST))
optional_change_argument = click.argument("change", required=False, shell_complete=_names(CHANGE_REQUEST))
changes_argument = click.argument(
    "changes", metavar="CHANGE...", nargs=-1, required=True, shell_complete=_names(CHANGE_REQUEST)
)


_EARLIEST, _LATEST = datetime(YEARS.start, 1, 1, tzinfo=UTC), datetime(YEARS.stop, 1, 1, tzinfo=UTC)


def parse_time(text: str, *, last: bool = False) -> datetime:
    """Parse a date in UTC, or a time with offset. With ``last``, a date means its end. Raises UsageError.

    Dates such as 9999-12-31, with which people leave a period open, become the limit of ``YEARS``.
    """
    try:
        # RFC 3339 allows a lower-case t and z.
        instant = datetime.fromisoformat(text.upper())
    except ValueError as error:
        msg = f"{text!r}: write a date such as 2026-12-01, or a time such as 2026-12-01T09:00:00+01:00"
        raise click.UsageError(msg) from error
    if instant.year not in YEARS:
        return _EARLIEST if instant.year < YEARS.start else _LATEST
    if _is_date(text):
        return datetime.combine(instant.date(), time(), UTC) + timedelta(days=1 if last else 0)
    if instant.tzinfo is None:
        msg = f"{text!r} has no offset: write 2026-12-01T09:00:00+01:00"
        raise click.UsageError(msg)
    return instant.astimezone(UTC)


def _is_date(text: str) -> bool:
    try:
        date.fromisoformat(text.upper())
    except ValueError:
        return False
    return True


def parse_moment(option: str, text: str, advice: str, start: datetime | None) -> datetime:
    """Parse a time, with or without offset, or a duration after ``start`` if there is one. Raises UsageError."""
    try:
        try:
            moment = datetime.fromisoformat(text.upper())
        except ValueError:
            if start is None:
                raise
            moment = start.astimezone(UTC) + parse_duration(text)
    except (ValueError, OverflowError) as error:
        msg = f"{option} {text!r}: {advice}"
        raise click.UsageError(msg) from error
    if moment.year not in YEARS:
        msg = f"{option} {text!r} is not between the years {YEARS[0]} and {YEARS[-1]}"
        raise click.UsageError(msg)
    return moment


def confirm(app: App, question: str, *, yes: bool) -> bool:
    """Ask for confirmation. Raises click.UsageError without a terminal."""
    if yes:
        return True
    if not app.terminal():
        msg = "cannot ask for confirmation without a terminal: check the output above, then add --yes"
        raise click.UsageError(msg)
    sys.stdout.flush()
    return click.confirm(question, default=False)


class RoleType(click.ParamType[str]):
    """The name of an approval role."""

    name = "role"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Validate the name."""
        try:
            return str(TypeAdapter(Label).validate_python(value))
        except ValidationError:
            self.fail(f"{value!r} is not a valid role: use lower-case letters, digits, and -", param, ctx)


comment_option = click.option("--comment", "--reason", "comment", metavar="TEXT", help="Comment, kept permanently.")
reason_option = click.option("--reason", metavar="TEXT", help="Why. It is kept in the audit trail.")
behalf_option = click.option(
    "--on-behalf-of", metavar="USER", help="Person for whom you decide as a deputy (see lockflight delegate)."
)
yes_option = click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
helm_option = click.option(
    "--helm", envvar="LOCKFLIGHT_HELM_BINARY", default="helm", show_default=True, help="Path of the helm program."
)
selector_option = click.option(
    "-l", "--selector", metavar="SELECTOR", help="Label selector, as in kubectl: team=refunds,!old."
)


def _choose_root(ctx: click.Context, _: click.Parameter, value: str | None) -> str:
    if value:
        ctx.ensure_object(App).chosen_root = value
    return value or DEFAULT_ROOT


_root_option = partial(
    click.option,
    "--root-namespace",
    "root",
    metavar="NAMESPACE",
    envvar=ROOT_VARIABLE,
    callback=_choose_root,
    help=f"Namespace of the operator. [default: {DEFAULT_ROOT}, unless the command finds another one in the cluster]",
)
root_option = _root_option()
"""With ``command_options``, the default comes from the cluster. Commands without them ask no cluster."""
unresolved_root_option = _root_option(expose_value=False)
"""Only sets ``App.chosen_root``."""


class DurationType(click.ParamType[timedelta]):
    """A duration such as 30m or 1h30m."""

    name = "duration"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> timedelta:
        """Parse the duration."""
        if isinstance(value, timedelta):
            return value
        try:
            return parse_duration(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


DURATION = DurationType()


def release_version(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    """The callback of each option that takes a release's version. It drops the v of a Git tag such as v1.2.0."""
    return text[1:] if text and text.startswith("v") and is_version(text[1:]) else text


timeout_option = click.option("--timeout", type=DURATION, default="30m", show_default=True, help="How long to wait.")
