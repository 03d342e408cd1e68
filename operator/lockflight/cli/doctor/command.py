"""The command ``doctor`` and its output."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import click

from lockflight.builders.release_spec import merged, read_values
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.doctor.survey import take_survey
from lockflight.cli.options import root_option
from lockflight.insight.common.wording import one_line
from lockflight.insight.doctor import diagnose, fixing_values
from lockflight.insight.doctor.survey import Finding, Level
from lockflight.operations.common.errors import FAILED
from lockflight.writers.yaml_output import dump_documents

_MARKS = {Level.OK: "ok", Level.WARNING: "warning", Level.PROBLEM: "PROBLEM"}


@click.command(cls=Command)
@click.option(
    "--values",
    "files",
    multiple=True,
    metavar="FILE",
    help="Values of the operator's chart that you are going to use, on top of the installed ones; repeatable.",
)
@click.option(
    "--registry",
    "registries",
    multiple=True,
    metavar="HOST",
    help="Also check this registry or chart repository, besides those of releases; repeatable.",
)
@click.option(
    "--pods-in",
    "namespaces",
    multiple=True,
    metavar="NAMESPACE",
    help="Try pod admission here; repeatable. [default: the target namespaces that are not guarded, or else default]",
)
@click.option("--save-values", type=click.Path(dir_okay=False), metavar="FILE", help="Write the fixing values here.")
@root_option
@command_options
@pass_app
def doctor(
    app: App,
    *,
    files: Sequence[str],
    registries: Sequence[str],
    namespaces: Sequence[str],
    save_values: str | None,
    root: str,
) -> None:
    """Show what will go wrong on this cluster, and the chart values that fix it.

    Run it as an administrator of the cluster, before and after the installation. It changes nothing in the cluster:
    pods are only tried with dry runs. The exit code is 1 if there is a problem.
    """
    planned = merged([read_values(file, "--values") for file in files])
    survey = take_survey(app, root, planned, registries, namespaces)
    findings = diagnose(survey)
    values, counts = fixing_values(findings), Counter(finding.level for finding in findings)
    if save_values:
        _save(save_values, values)
    if app.as_data:
        summary = {"problems": counts[Level.PROBLEM], "warnings": counts[Level.WARNING]}
        output.show_data(app, {**summary, "findings": [finding.dump() for finding in findings], "values": values})
    else:
        _show(findings, values)
        output.line(f"{counts[Level.PROBLEM]} problem(s), {counts[Level.WARNING]} warning(s)")
    if counts[Level.PROBLEM]:
        raise click.exceptions.Exit(FAILED)


def _show(findings: Sequence[Finding], values: Mapping[str, Any]) -> None:
    for finding in findings:
        margin = f"{_MARKS[finding.level]:<9}{finding.check:<13}"
        click.echo(margin + one_line(finding.message))
        if finding.fix:
            output.line(f"to do: {finding.fix}", len(margin))
    click.echo()
    if values:
        output.heading("Add these to the values of the operator's chart:")
        output.show_documents([values])
        click.echo()


def _save(path: str, values: Mapping[str, Any]) -> None:
    """Write the values to a new file. An existing one may hold values of an earlier run that are now in use."""
    try:
        with click.open_file(path, "x", encoding="utf-8") as file:
            file.write(dump_documents([values]))
    except OSError as error:
        msg = f"--save-values {path}: {error.strerror}; name a new file"
        raise click.UsageError(msg) from error
