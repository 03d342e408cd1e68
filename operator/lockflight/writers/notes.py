"""Prints notes, warnings, and progress on standard error, whatever the command's output format is."""

from collections.abc import Iterable

import click

from lockflight.insight.common.wording import one_line


class Progress:
    """Tells what a command waits for, whenever that changes."""

    def __init__(self, last: str) -> None:
        self.last = last

    def report(self, message: str) -> None:
        """Print the message, unless it is the same as the last one."""
        if message != self.last:
            note(message)
        self.last = message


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
