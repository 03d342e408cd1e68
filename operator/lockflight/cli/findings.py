"""Prints the findings of the commands that check an installation, such as ``doctor``."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import click

from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.insight.common.wording import one_line
from lockflight.insight.doctor.survey import Finding, Level
from lockflight.operations.common.errors import FAILED

_MARKS: Final = {Level.OK: "ok", Level.WARNING: "warning", Level.PROBLEM: "PROBLEM"}


def show_finding(app: App, finding: Finding, width: int = 11) -> None:
    """One line, unless the output is data. ``width`` is that of the column with the name of the check."""
    if not app.as_data:
        margin = f"{_MARKS[finding.level]:<9}{finding.check:<{width}}"
        click.echo(margin + one_line(finding.message))
        if finding.fix:
            output.line(f"to do: {finding.fix}", len(margin))


def end_with_summary(app: App, findings: Sequence[Finding], **more_data: object) -> None:
    """Count the findings, and fail if one is a problem."""
    counts = Counter(finding.level for finding in findings)
    if app.as_data:
        summary = {"problems": counts[Level.PROBLEM], "warnings": counts[Level.WARNING]}
        output.show_data(app, {**summary, "findings": [finding.dump() for finding in findings], **more_data})
    else:
        output.line(f"{counts[Level.PROBLEM]} problem(s), {counts[Level.WARNING]} warning(s)")
    if counts[Level.PROBLEM]:
        raise click.exceptions.Exit(FAILED)
