"""The command ``diff``, which prints what a change would modify. Other commands show a change with its functions.

The "account" is the list of statements about the change, of which the summary comes first.
"""

from typing import Any, Final
from zoneinfo import ZoneInfo

import click

from lockflight.api.changerequest import ChangePlan, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import helm_option, optional_change_argument
from lockflight.cli.plans.preview import PreviewOptions, show_preview
from lockflight.insight.changes import view as change_view
from lockflight.insight.changes.view import ChangeDiff, EnvironmentDiff
from lockflight.operations.common.objects import get, get_if_exists, list_all
from lockflight.operations.common.reading import zone_of_stack
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.changes.account.decisions import review_acts
from lockflight.policy.changes.account.statements import Account, Part, Statement, Weight, by_label, within
from lockflight.policy.plans.whole_difference import WholeDifference

_SCREEN: Final = 25
_MARKS: Final = {"Passed": "+", "Pending": "?", "NotPassed": "x", "Adopted": "-"}
"""For the checklist. Each line says the same in words."""


@click.command(cls=Command)
@optional_change_argument
@click.option(
    "-f",
    "--file",
    "files",
    metavar="FILE_OR_FOLDER",
    multiple=True,
    help="Preview the Releases and Environments in these files instead; repeat; - is standard input.",
)
@click.option("--env", "environments", metavar="ENVIRONMENT", multiple=True, help="With -f: only this one; repeat.")
@click.option("--markdown", is_flag=True, help="With -f: print a comment for a pull request, without values.")
@click.option("--show-values", is_flag=True, help="With --markdown: include the old and new values of the fields.")
@click.option("--example-values", metavar="FILE", help="With -f: values that stand in for the Secrets of valuesFrom.")
@click.option("--plain-http", is_flag=True, help="With -f: use HTTP instead of HTTPS for the registries of the charts.")
@helm_option
@command_options
@pass_app
def diff(app: App, /, change: str | None, **options: Any) -> None:
    """Show exactly what a change would modify, which is what gets approved, or preview files with -f.

    Lists the objects and fields that would change in each environment, with current and new values, also
    those that other commands and the web pages leave out. Values of Secrets are never shown.

    With -f, nothing is created: your Helm renders the charts, and the result has the risk, the standard change that
    fits, and all that would be refused. The exit code is 1 if something would be refused, and 5 if a chart cannot be
    pulled or lacks the values of a Secret.
    """
    if bool(change) == bool(options["files"]):
        msg = "name either a change, or the files to preview with -f FILE_OR_FOLDER"
        raise click.UsageError(msg)
    if (options["markdown"] and app.as_data) or (change and (options["markdown"] or options["environments"])):
        msg = "--markdown and --env are only for -f, and --markdown is used without -o"
        raise click.UsageError(msg)
    if not change:
        show_preview(app, PreviewOptions(**options))
        return
    change_diff = read_change_diff(app, get(app, ChangeRequest, change))
    if app.as_data:
        output.show_data(app, change_diff.dump())
    else:
        show_change_diff(change_diff, zone_of_stack(app), whole=True)


def read_change_diff(app: App, change: ChangeRequest) -> ChangeDiff:
    """Read everything that is shown about a change."""
    stack = change.metadata.namespace
    environments = {e.metadata.name: e for e in list_all(app, Environment, stack)}
    release = get_if_exists(app, Release, change.spec.release) if change.spec.release else None
    promotions = list_for_application(app, Promotion, release.spec.application if release else None, stack)
    return change_view.change_diff(change, release, environments, promotions)


def show_change_diff(change_diff: ChangeDiff, zone: ZoneInfo | None, *, whole: bool = False) -> None:
    """Print the account and the differences, with times in ``zone``. Unless ``whole``, a large difference is cut."""
    change, account = change_diff.change, change_diff.account(zone)
    cut = show_summary(account)
    for row in change_diff.environments:
        click.echo()
        _show_environment(row, change, whole=whole)
    click.echo()
    output.heading("Details")
    # The summary of each plan is above its fields.
    details = [each for each in account.details if each.part is not Part.PLAN]
    output.facts(map(change_view.fact_of, (*cut, *by_label(details))))
    click.echo()
    output.heading(change_view.approvals_title(change))
    for text in (*change_view.approvals(change_diff), *map(change_view.describe_act, review_acts(change))):
        output.line(text, 2)


def show_summary(account: Account, max_lines: int | None = _SCREEN) -> list[Statement]:
    """Print the first screen. Returns the statements that were cut to fit, for the caller to print in full."""
    output.heading(change_view.title(account.change))
    summary = by_label(account.summary)
    shown, cut = within(summary, max_lines - 1) if max_lines else (summary, [])
    for statement in shown:
        fact = change_view.fact_of(statement)
        mark = "!" if statement.weight is Weight.UNUSUAL else _MARKS.get(statement.result or "", " ")
        output.line(f"{mark} {fact.label}: {fact.text}")
        for text in fact.more:
            output.line(text, 4)
    return cut


def _show_environment(row: EnvironmentDiff, change: ChangeRequest, *, whole: bool) -> None:
    output.heading(change_view.environment_title(row, change))
    if row.summary:
        output.line(row.summary, 2)
    if note := change_view.drift_note(row):
        output.line(note, 2)
    for text in (*change_view.removed_notes(row), *change_view.immutable_notes(row)):
        output.line(text, 2)
    if row.changes is not None and change.spec.activity is None:
        difference = change_view.whole_difference(row.changes) if whole else None
        _show_fields(row.changes, change, difference, change_view.field_headers(row))
    if row.secrets:
        output.line(row.secrets, 2)


def _show_fields(
    plan: ChangePlan, change: ChangeRequest, whole: WholeDifference | None, headers: tuple[str, ...]
) -> None:
    if whole is not None:
        # A table would break long paths and values.
        for depth, text in change_view.whole_lines(whole.changes):
            output.line(text, 2 + 2 * depth)
    elif plan.changes:
        output.show_table(output.table(headers, change_view.field_rows(plan)))
    for text in change_view.field_notes(plan, change) if whole is None else change_view.whole_notes(whole):
        output.line(text, 2)
