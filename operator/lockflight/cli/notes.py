"""Notes on standard error, which do not depend on the output format."""

from collections.abc import Iterable

import click

from lockflight.insight.views.wording import one_line


def note(text: str) -> None:
    """Print a note to standard error."""
    click.echo(one_line(text), err=True)


def warn_of_file(name: str, problems: Iterable[str]) -> None:
    """Print each problem of a file once, however often the command reads the file."""
    context = click.get_current_context(silent=True)
    said = context.meta.setdefault(__name__, set()) if context else set()
    for text in (f"! {name}: {problem}" for problem in problems):
        if text not in said:
            said.add(text)
            note(text)
