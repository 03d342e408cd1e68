"""Compares the tables of an evidence pack with those that its records give.

The pack of a period has only a part of each chain, and a cell can rest on a record outside it, such as a later
rollback. The export therefore makes the same comparison, and lists such cells in the manifest. They are reported as not
compared. Wording changes between versions, so only the version that wrote a pack compares its cells.
"""

import csv
import io
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.metadata import version
from typing import Any, Final, NamedTuple

from lockflight.api.common import Schema
from lockflight.api.text import text_of
from lockflight.insight.audit import packs
from lockflight.insight.audit.population import RecordedChange
from lockflight.policy.audit.chain import Finding, Flaw

_SHEETS: Final = (packs.CHANGES, packs.CUSTODY)
_ABOUT_COMPLETENESS: Final = ("Completeness", "Records complete", "Company-wide rules complete", "Appendix")
"""The beginnings of the sections, rows, and columns that rest on the comparison with the cluster."""
_MAX_FINDINGS: Final = 50


class Place(NamedTuple):
    """A cell, or without a column, a whole row."""

    table: str
    row: str
    column: str


class _Tables(Schema):
    written_by: str
    rest_on_other_records: tuple[Place, ...] = ()


@dataclass(frozen=True, slots=True)
class Comparison:
    """What contradicts the records, and what was left out."""

    findings: Sequence[Finding] = ()
    not_compared: Sequence[str] = ()


def about_tables(outside: Iterable[Place] = ()) -> dict[str, Any]:
    """Return the manifest's entry on the tables. ``outside`` are the cells that rest on records outside the pack."""
    return {"writtenBy": version("lockflight"), "restOnOtherRecords": [list(place) for place in outside]}


def is_by_this_version(files: Mapping[str, bytes]) -> bool:
    """Whether this version wrote the pack, so that its cells can be compared."""
    return (packs.tables_of(files) or {}).get("writtenBy") == version("lockflight")


def compare_cells(files: Mapping[str, bytes], computed: Mapping[str, bytes]) -> Comparison:
    """Compare the files of a pack with those that were computed from its records. Raises ValueError."""
    outside = set(_Tables.model_validate(packs.tables_of(files), extra="ignore").rest_on_other_records)
    found = differences(files, computed)
    wrong = [place for place in found if place not in outside]
    findings = [Finding(Flaw.EDITED, each.table, _describe(each)) for each in wrong[:_MAX_FINDINGS]]
    if more := len(wrong) - len(findings):
        findings.append(Finding(Flaw.EDITED, wrong[-1].table, f"{more} more cells or rows differ"))
    counts = Counter((each.table, each.column) for each in found if each in outside)
    left_out = [
        f"{table}: {f'column {column} in ' if column else ''}{count} row(s), for which records outside the pack count"
        for (table, column), count in counts.items()
    ]
    return Comparison(findings, left_out)


def _describe(place: Place) -> str:
    if place.column:
        return f"column {place.column} of row {place.row} is not what the records say"
    return f"row {place.row} is only in the table, or only in the records"


def unlisted_starts(sheet: bytes, changes: Iterable[RecordedChange], tier: str | None) -> Iterator[Finding]:
    """The deployments that the list of changes lacks. Every version lists them, and no manifest can excuse that."""
    listed = {cell for row in _rows_of_sheet(sheet) for cell in row}
    for record, start in ((each.record, each.start) for each in changes):
        if start and tier in (None, start.tier) and record.metadata.name not in listed:
            yield Finding(Flaw.GAP, packs.CHANGES, f"the change of record {record.metadata.name} is not listed")


def differences(one: Mapping[str, bytes], other: Mapping[str, bytes]) -> list[Place]:
    """Where the tables in two sets of files differ."""
    first, second = _rows(one), _rows(other)
    found = []
    for key in sorted(first.keys() | second.keys()):
        ours, theirs = first.get(key, []), second.get(key, [])
        if len(ours) != len(theirs):
            found.append(Place(*key, ""))
        elif ours != theirs:
            columns = {name for row in (*ours, *theirs) for name in row}
            found += (Place(*key, name) for name in sorted(columns) if _column(ours, name) != _column(theirs, name))
    return found


def _column(rows: Iterable[Mapping[str, str]], name: str) -> list[str | None]:
    return [row.get(name) for row in rows]


def _rows(files: Mapping[str, bytes]) -> dict[tuple[str, str], list[dict[str, str]]]:
    """Return the rows of all tables, keyed by the table and by the row's audit record, or else its first cell."""
    found: dict[tuple[str, str], list[dict[str, str]]] = {}
    for table, lines in _tables(files):
        headers = next(lines, [])
        for cells in (each for each in lines if each and not each[0].startswith(_ABOUT_COMPLETENESS)):
            pairs = zip(headers, cells, strict=False)
            row = {name: cell for name, cell in pairs if not name.startswith(_ABOUT_COMPLETENESS)}
            found.setdefault((table, row.get("Record") or row.get("record") or cells[0]), []).append(row)
    return found


def _tables(files: Mapping[str, bytes]) -> Iterator[tuple[str, Iterator[list[str]]]]:
    yield from ((name, _rows_of_sheet(files[name])) for name in _SHEETS if name in files)
    for section in text_of(files.get(packs.REPORT, b""), packs.REPORT).split("\n## "):
        title = section.partition("\n")[0]
        for table in () if title.startswith(_ABOUT_COMPLETENESS) else re.findall(r"(?m)(?:^\|.*\n?)+", section):
            headers, *lines = (line.removeprefix("| ").removesuffix(" |") for line in table.rstrip("\n").split("\n"))
            yield f"{packs.REPORT}, {title}", (line.split(" | ") for line in (headers, *lines[1:]))


def _rows_of_sheet(sheet: bytes) -> Iterator[list[str]]:
    text = text_of(sheet, "a CSV file of the pack")
    # One cell can have all authors of a commit.
    csv.field_size_limit(max(csv.field_size_limit(), len(text)))
    return csv.reader(io.StringIO(text, newline=""))
