"""Writes a document as Markdown (CommonMark with tables), and escapes untrusted text."""

import re
from collections.abc import Iterable, Iterator
from itertools import zip_longest
from textwrap import wrap
from typing import Final

from lockflight.insight.common.document import Block, Document, Facts, Flow, Heading, Listed, Paragraph, Planner, Table

# Every ASCII mark that can mean something; < and & become entities, for HTML inside Markdown is HTML.
# A parenthesis only means something behind a bracket.
_MARKS: Final = re.compile(r"([\\`*_{}\[\]|~#!$^=]|(?<=\])\()")
_STARTS: Final = re.compile(r"^([-+]|\d+(?=[.)](?:\s|$)))")
_COLUMN: Final = 42


def write(document: Document) -> str:
    """The document, with a line break at its end."""
    lines = [f"# {_escaped(document.title)}", "", _escaped(document.subtitle), ""]
    lines += [*_block(document.cover_page), ""] if document.cover_page else []
    if document.is_prose:
        lines += ["## Contents", "", *(f"- {_link(section.title)}" for section in document.sections), ""]
    for section in document.sections:
        lines += [f"## {_inline(section.title)}", ""]
        for block in section.blocks:
            lines += [*(_clauses(block) if document.is_prose and isinstance(block, Facts) else _block(block)), ""]
    return "\n".join(lines)


def _link(heading: str) -> str:
    """Return a link to the anchor that GitHub and GitLab give a heading."""
    anchor = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    return f"[{_inline(heading)}](#{anchor})"


def _block(block: Block) -> Iterator[str]:
    match block:
        case Facts(rows):
            yield from _table(("Fact", "Value"), rows)
        case Table(headers, rows):
            yield from _table(headers, rows)
        case Paragraph(text):
            yield _escaped(text)
        case Listed(items):
            yield from (f"{number}. {_escaped(item)}" for number, item in enumerate(items, 1))
        case Heading():
            yield f"### {_inline(block.text)}"
        case Flow():
            # No line begins with text from a rule, so none can end the block.
            yield from ("```text", *(line.rstrip() for line in _drawing(block)), "```")
        case Planner():
            months = ((name, *(marks or "" for marks in days)) for name, days in block.months)
            yield from _table(("Month", *map(str, range(1, 32))), months)
            yield from ("", _escaped("; ".join(f"{mark} {meaning}" for mark, meaning in block.legend)))


def _clauses(facts: Facts) -> Iterator[str]:
    return (f"- **{_inline(name)}.** {_inline(value)}" for name, value in facts.rows)


def _drawing(flow: Flow) -> Iterator[str]:
    """Boxes with the inputs on the left, and the outputs on the right."""
    rule = "─" * (_COLUMN + 2)
    for station in flow.stations:
        yield from ("    │" if station.follows else "", f"    ▼ {station.arrow}", f"┌{rule}─{rule}┐")
        yield from (f"│ {line:<{2 * _COLUMN + 3}} │" for line in wrap(station.name, 2 * _COLUMN))
        yield f"├{rule}┬{rule}┤"
        columns = [
            [title, *(line for item in items for line in wrap(f"- {item}", _COLUMN, subsequent_indent="  "))]
            for title, items in (("To enter", station.inputs), ("To pass", station.outputs))
        ]
        yield from (
            f"│ {left:<{_COLUMN}} │ {right:<{_COLUMN}} │" for left, right in zip_longest(*columns, fillvalue="")
        )
        yield f"└{rule}┴{rule}┘"


def _table(headers: Iterable[str], rows: Iterable[Iterable[str]]) -> Iterator[str]:
    names = tuple(headers)
    yield _table_row(names)
    yield "|" + " --- |" * len(names)
    yield from map(_table_row, rows)


def _table_row(cells: Iterable[str]) -> str:
    return "| " + " | ".join(map(_inline, cells)) + " |"


def _escaped(text: str) -> str:
    return _STARTS.sub(lambda match: _start(match[1]), _inline(text))


def _inline(text: str) -> str:
    """Escape text within a line, such as in a table, where no list can begin."""
    return _MARKS.sub(r"\\\1", text).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _start(marker: str) -> str:
    """Escape a marker at the start of a line, so that it does not begin a list."""
    return f"{marker}&#8203;" if marker[0].isdigit() else f"\\{marker}"
