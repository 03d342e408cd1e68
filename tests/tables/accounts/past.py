"""Prints every document after each step of a history, and finds the statements about the past that change later.

``python -m tests.tables.accounts.past [HISTORY...]``

A statement is a row of a table, or a sentence. What follows the present has to say so in the name of its column, or in
a remark in its section. While a change or a period goes on, only the rows with a time are about the past.
Once it is over, all are.
"""

import asyncio
import csv
import io
import re
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import date, timedelta
from pathlib import Path

import structlog

from tests.tables.accounts import channels
from tests.tables.accounts.histories import HISTORIES, much_later
from tests.workflow.company import Company

_PRESENT = re.compile(r"\bnow\b|\btoday\b|since then|so far|became of it", re.IGNORECASE)
_OF_THE_PRINT = ("Appendix", "Completeness", "Not included", "Evidence pack")
"""These sections say what the reader could see and verify."""
_ABOUT_COMPLETENESS = ("Verified", "Not verified")
_REMARK = "As of today: "
_TIMES = {"When", "At", "Recorded", "Began"}
_TIME = re.compile(r"\d{4}-\d\d-\d\d")
_FIRST_DAY, _ENDED = date(2027, 2, 1), ("Closed", "Rejected", "Canceled", "Expired")

Statement = frozenset[tuple[str, str]]
"""Its cells with their columns, and its heading. An empty cell says nothing, so it may be filled later."""


def _statement(heading: str, headers: list[str], cells: list[str]) -> Statement:
    pairs = zip(headers, cells, strict=True)
    said = ((name, cell) for name, cell in pairs if cell not in ("", "-") and not _PRESENT.search(name))
    return frozenset({("", heading), *said})


def _of_markdown(text: str) -> Iterator[Statement]:
    for part in text.split("\n## ")[1:]:
        heading, *lines = part.splitlines()
        remark = next((line for line in lines if line.startswith(_REMARK)), "")
        present = remark.removeprefix(_REMARK).removesuffix(".").split(", ")
        if "this section" in present or heading.startswith(_OF_THE_PRINT):
            continue
        headers = None
        for line in lines:
            cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]] if line.startswith("|") else None
            if cells is None:
                headers = None
                is_said = line and not (_PRESENT.search(line) or line.startswith(("#", *_ABOUT_COMPLETENESS)))
                yield from [frozenset({("", heading), ("text", line)})] if is_said else ()
            elif headers is None:
                headers = [f"{each} now" if each in present else each for each in cells]
            elif cells[0] != "---" and not (headers[0] == "Fact" and cells[0] in present):
                yield _statement(heading, headers, cells)


def _of_csv(text: str) -> Iterator[Statement]:
    """Scripts read these columns by name, so docs/audit.md says that they follow the present."""
    headers, *rows = csv.reader(io.StringIO(text, newline=""))
    present = ("Outcome", "Ratified by", "Ratification", "Completeness")
    return (_statement("", [f"{each} now" if each in present else each for each in headers], row) for row in rows)


def _of_terminal(text: str) -> Iterator[Statement]:
    """Each row of a table that begins with a time."""
    lines = (" ".join(line.split()) for line in text.splitlines() if _TIME.match(line.removeprefix("between ")))
    return (frozenset({("At", line)}) for line in lines)


@dataclass
class Archivist:
    """Keeps what documents have said about the past."""

    changes: list[str] = field(default_factory=list)
    """What was taken back, or added to a past that was over."""
    statements: int = 0
    _said: dict[str, tuple[set[Statement], bool]] = field(default_factory=dict)
    _days: set[date] = field(default_factory=set)
    _state: object = None
    _stack: str = ""

    def read(self, company: Company, step: str) -> None:
        """Print all documents, unless nothing was recorded and no day has ended since the last time."""
        today, records = company.clock.now().date(), company.records()
        self._stack = self._stack or company.stack
        if self._state == (today, len(records)) or company.stack != self._stack:
            return
        self._state = today, len(records)
        decided = (each.spec for each in records if each.spec.by and each.spec.subject.kind != "Promotion")
        self._days |= {day for each in decided if (day := each.instant.date()) >= _FIRST_DAY}
        self._days |= {max(today - timedelta(days=1), _FIRST_DAY)} if len(self._days) < 6 else set()
        for name, said, is_over in self._documents(company, today):
            self._compare(name, set(said), step, is_over=is_over)

    def _documents(self, company: Company, today: date) -> Iterator[tuple[str, Iterator[Statement], bool]]:
        def printed(command: str, namespace: str = company.stack) -> str:
            with channels.wide_terminal():
                result = company.read(*command.split(), namespace=namespace)
            assert result.exit_code == 0, f"{command}: {result.output}"
            return result.stdout

        for day in sorted(self._days):
            yield (command := f"cab minutes --meeting {day}"), _of_markdown(printed(command)), day < today
        for each in company.cluster.everything():
            meta = each.metadata
            if each.kind == "ChangeRequest" and meta.creation_timestamp.date() >= _FIRST_DAY and each.status.phase:
                command = f"report change {meta.name}"
                yield command, _of_markdown(printed(command, meta.namespace)), each.status.phase in _ENDED
                if each.status.approvals:
                    yield (command := f"audit show {meta.name}"), _of_terminal(printed(command, meta.namespace)), False
            elif each.kind == "Release" and meta.creation_timestamp.date() >= _FIRST_DAY:
                yield (command := f"report release {meta.name}"), _of_markdown(printed(command, meta.namespace)), False
        period, is_over = "--from 2027-02-01 --to 2027-02-28", today.month > 2
        for command in (f"audit overview {period}", f"report environment production {period}"):
            yield command, _of_markdown(printed(command)), is_over
        yield "the CSV", _of_csv(channels.sheet(company, company.stack, period)), is_over
        for name, text in channels.pack(company, period).items() if is_over else ():
            if name.endswith(".md"):
                yield f"{name} of the pack", _of_markdown(text), name == "report.md"

    def _compare(self, name: str, said: set[Statement], step: str, *, is_over: bool) -> None:
        before, was_over = self._said.get(name, (set(), False))
        gone = [each for each in before - said if not any(each <= other for other in said)]
        self.changes += (f"{name} no longer says, after {step[:50]}: {_text(each)}" for each in gone)
        if was_over and is_over and not name.startswith("report change"):
            added = (each for each in said - before if not any(other <= each for other in before))
            self.changes += (f"{name} now also says, after {step[:50]}: {_text(each)}" for each in added)
        past = said if is_over else {each for each in said if _TIMES & {column for column, _ in each}}
        self.statements += len(past - before)
        self._said[name] = past, is_over


def _text(statement: Statement) -> str:
    return "; ".join(f"{column} {cell[:160]}".strip() for column, cell in sorted(statement))


async def changes_of_the_past(name: str, folder: Path) -> Archivist:
    """Play a history, and then much that has nothing to do with it."""
    archivist = Archivist()
    await much_later(await HISTORIES[name](folder, after_step=archivist.read))
    return archivist


def main() -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger("warning"))
    for name in sys.argv[1:] or HISTORIES:
        with tempfile.TemporaryDirectory() as folder:
            found = asyncio.run(changes_of_the_past(name, Path(folder)))
        print(f"{name}: {found.statements} statements, {len(found.changes)} changed", *found.changes, sep="\n  ")


if __name__ == "__main__":
    main()
