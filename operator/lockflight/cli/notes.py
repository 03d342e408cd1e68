"""Notes on standard error, which do not depend on the output format."""

import click

from lockflight.insight.views.wording import one_line


def note(text: str) -> None:
    """Print a note to standard error."""
    click.echo(one_line(text), err=True)
