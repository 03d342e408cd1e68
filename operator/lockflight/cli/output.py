"""Prints tables for people, and JSON, YAML, or CSV for programs."""

import json
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from textwrap import shorten, wrap
from typing import Any

import click
from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text

from lockflight.cli.app import App, running_command
from lockflight.cli.csv_output import as_csv
from lockflight.insight.common.wording import Fact, one_line
from lockflight.writers.csv import write_table
from lockflight.writers.yaml_output import dump_documents

WIDTH = 160
"""Maximum width of a table. Longer cells are wrapped."""
_NARROWEST = 10
_WORD = 20
"""Longer words may be broken, even if there is room in other columns."""


@dataclass(frozen=True, slots=True)
class Table:
    """Headers and rows of text."""

    headers: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    whole_words: bool = False
    """Whether IDs that people copy or search for stay on one line, even if the table gets too wide."""

    def plain(self) -> str:
        """Columns like those of kubectl, for grep and awk. Only tables that are too wide are wrapped."""
        rows = [tuple(h.upper() for h in self.headers), *(tuple(map(one_line, row)) for row in self.rows)]
        columns = list(zip(*rows, strict=True))
        words = [max(len(word) for cell in column for word in (*cell.split(), "")) for column in columns]
        widths = [max(map(len, column)) for column in columns]
        if self.whole_words:
            widths = list(map(max, _fitting(widths, words), words, strict=True))
        else:
            widths = _fitting(widths, [min(each, _WORD) for each in words])
        return "\n".join(line for row in rows for line in _wrapped(row, widths))


def _fitting(widths: list[int], words: Sequence[int]) -> list[int]:
    """Reduce the widest columns until the table fits. ``words`` are the widths at which words are broken."""
    excess = sum(widths) + 2 * (len(widths) - 1) - WIDTH
    while excess > 0 and max(widths) > _NARROWEST:
        roomy = [number for number, width in enumerate(widths) if width > max(words[number], _NARROWEST)]
        widest = max(roomy or range(len(widths)), key=lambda number: widths[number])
        widths[widest] -= 1
        excess -= 1
    return widths


def _wrapped(row: Sequence[str], widths: Sequence[int]) -> Iterator[str]:
    cells = [
        [cell] if len(cell) <= width else wrap(cell, width, break_on_hyphens=False)
        for cell, width in zip(row, widths, strict=True)
    ]
    for parts in zip_longest(*cells, fillvalue=""):
        yield "  ".join(part.ljust(width) for part, width in zip(parts, widths, strict=True)).rstrip()


def show_data(app: App, data: object) -> None:
    """Print ``data`` as YAML or JSON, or the list in it as CSV, according to ``-o``."""
    if app.output == "csv":
        click.echo(as_csv(running_command(), data).encode(), nl=False)
        return
    if app.output == "yaml":
        click.echo(dump_documents([data]), nl=False)
    else:
        click.echo(json.dumps(data, indent=2, ensure_ascii=False))


def show_csv(table: Table) -> None:
    """Print a table as CSV. A dash for nothing becomes an empty cell."""
    rows = [["" if cell == "-" else cell for cell in row] for row in table.rows]
    click.echo(write_table(table.headers, rows).encode(), nl=False)


def show_table(table: Table) -> None:
    """Print a table, with colors on a terminal."""
    if table.whole_words or not sys.stdout.isatty():
        click.echo(table.plain())
        return
    view = RichTable(box=SIMPLE_HEAD, show_edge=False, pad_edge=False, header_style="bold")
    for header in table.headers:
        view.add_column(header, overflow="fold")
    for row in table.rows:
        view.add_row(*(Text(one_line(cell), style=_STYLES.get(cell, "")) for cell in row))
    Console(no_color="NO_COLOR" in os.environ).print(view)


def show_object(app: App, manifest: dict[str, Any], plural: str, result: str) -> None:
    """Print what was done to an object, like kubectl, or the object itself with ``-o``."""
    if app.as_data:
        show_data(app, manifest)
    else:
        click.echo(f"{plural}.lockflight.dev/{manifest['metadata']['name']} {result}")


def heading(text: str) -> None:
    """Print a heading."""
    click.secho(one_line(text), bold=True)


def line(text: str, indent: int = 0) -> None:
    """Print a line of untrusted text, without control characters."""
    click.echo(" " * indent + one_line(text))


def facts(rows: Iterable[Fact]) -> None:
    """Print facts, each with the lines that explain it."""
    for each in rows:
        line(f"{each.label}: {each.text}{f' {each.url}' if each.url else ''}", 2)
        for text in each.more:
            line(text, 4)


def table(headers: Sequence[str], rows: Sequence[Sequence[str]], *, whole_words: bool = False) -> Table:
    return Table(tuple(headers), tuple(tuple(row) for row in rows), whole_words)


def brief_table(headers: Sequence[str], rows: Sequence[Sequence[str]]) -> Table:
    """A table with one line per row, for which the last column is shortened."""
    *other_columns, _ = zip(headers, *rows, strict=True)
    room = max(WIDTH - sum(max(map(len, column)) + 2 for column in other_columns), 40)
    return table(headers, [[*row[:-1], shorten(one_line(row[-1]), room, placeholder=" …")] for row in rows])


_GOOD, _BAD, _WAIT = "green", "red", "yellow"
_STYLES = {
    "Succeeded": _GOOD,
    "Passed": _GOOD,
    "Failed": _BAD,
    "RolledBack": _BAD,
    "Rejected": _BAD,
    "Denied": _BAD,
    "OnHold": _WAIT,
    "Waiting": _WAIT,
    "AwaitingSignOff": _WAIT,
    "AwaitingVerification": _WAIT,
    "Deploying": "cyan",
    "Verifying": "cyan",
}


def show_documents(documents: Sequence[Mapping[str, Any]]) -> None:
    """Print objects as YAML for kubectl apply."""
    click.echo(dump_documents(json.loads(json.dumps(document)) for document in documents), nl=False)
