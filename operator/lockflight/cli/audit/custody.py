"""``audit custody``: every commit that reached production in a period, with its review, build, and approvals."""

from zoneinfo import ZoneInfo

import click

from lockflight.api.common import Tier
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.audit.options import TIERS, archive_options, chosen_tier, quarter_or_days
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option
from lockflight.insight.audit import queries as trail_view
from lockflight.insight.audit.rows import describe_finding, finding_data
from lockflight.insight.supply_chain import view
from lockflight.insight.supply_chain.report import Custody
from lockflight.operations.audit.reports import custody_report
from lockflight.operations.common.errors import CliError
from lockflight.ports.audit import Archive
from lockflight.writers.notes import note


@click.command(cls=Command)
@click.argument("quarter", required=False, metavar="[QUARTER]")
@click.option("--from", "start", metavar="DATE", help="First day, instead of QUARTER.")
@click.option("--to", "end", metavar="DATE", help="Last day, instead of QUARTER.")
@click.option("--tier", type=TIERS, default=Tier.PRODUCTION.value, show_default=True, help="Environments of that tier.")
@archive_options
@root_option
@command_options
@pass_app
def custody(
    app: App, quarter: str | None, *, start: str | None, end: str | None, tier: str, root: str, archive: Archive | None
) -> None:
    """List every commit that reached production, with its review, build, approvals, and deployment.

    QUARTER looks like 2027-Q1; the default is the last complete one. Days are UTC. Exceptions come first. The exit code
    is 1 if commit ranges do not join, if the audit trail may be incomplete, or if no deployment was checked.
    """
    scope = trail_view.Scope(*quarter_or_days(app, quarter, start, end, ZoneInfo("UTC")), chosen_tier(tier))
    report = custody_report(app, root, scope, archive)
    chain, findings = report.custody(), report.period.findings
    statement = trail_view.statement(report.changes, report.period, scope.begin, scope.end, scope.tier)
    problems = list(map(describe_finding, findings))
    if app.output == "csv":
        click.echo(report.custody_csv(chain).encode(), nl=False)
        for text in (view.summary(chain), statement, *problems):
            note(text)
    elif app.as_data:
        trail = list(map(finding_data, findings))
        result = {"complete": not findings, "failure": chain.failure or None, "statement": statement, "findings": trail}
        output.show_data(app, {**scope.data(), **result, **view.as_data(chain)})
    else:
        _show(chain)
        for text in (view.summary(chain), f"The audit trail: {statement}"):
            output.line(text)
        for text in problems:
            output.line(text, 2)
    if findings:
        msg = "the report may be incomplete: see the problems of the audit trail above"
        raise CliError(msg)
    if chain.failure:
        is_in_archive = archive is None and trail_view.left({c.stack: c.records for c in report.period.checked})
        advice = "; earlier records are in the archive: give --archive" if is_in_archive else ""
        raise CliError(chain.failure + advice)


def _show(chain: Custody) -> None:
    if chain.exceptions:
        rows = [view.exception_row(each) for each in chain.exceptions]
        output.show_table(output.table(view.EXCEPTION_HEADERS, rows, whole_words=True))
    if chain.deployments:
        output.heading("Commit ranges")
        output.show_table(output.table(view.RANGE_HEADERS, list(view.range_rows(chain))))
    for deployment in chain.deployments:
        output.heading(f"{view.deployment_title(deployment)} ({deployment.first.record.metadata.name})")
        for name, lines in view.deployment_facts(chain, deployment).items():
            for index, text in enumerate(filter(None, lines)):
                output.line(f"{'' if index else f'{name}:':<19}{text}", 2)
        if deployment.commits:
            rows = [view.commit_row(each) for each in deployment.commits]
            output.show_table(output.table(view.COMMIT_HEADERS, rows, whole_words=True))
    output.line("")
