"""The command ``doctor`` and its output."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from lockflight.builders.release_spec import merged, read_values
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.doctor.survey import take_survey
from lockflight.cli.findings import end_with_summary, show_finding
from lockflight.cli.options import root_option
from lockflight.insight.doctor import diagnose, fixing_values
from lockflight.insight.doctor.survey import Finding
from lockflight.writers.yaml_output import dump_documents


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
    values = fixing_values(findings)
    if save_values:
        _save(save_values, values)
    if not app.as_data:
        _show(app, findings, values)
    end_with_summary(app, findings, values=values)


def _show(app: App, findings: Sequence[Finding], values: Mapping[str, Any]) -> None:
    for finding in findings:
        show_finding(app, finding, 13)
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
