"""Count the cells of the table: ``python -m tests.tables.accounts.count [FOLDER] [--only HISTORY]``."""

import argparse
import asyncio
import tempfile
from collections import Counter
from pathlib import Path

import structlog

from tests.tables.accounts.facts import Cell, Flaw, Reading, cells_of
from tests.tables.accounts.histories import HISTORIES, readings_of
from tests.tables.accounts.table import Channel

_SUFFIXES = {Channel.PAGE: "html", Channel.JSON: "json", Channel.RECORD: "md", Channel.MINUTES: "md"}
_SUFFIXES |= {Channel.CSV: "csv", Channel.PACK: "md", Channel.DELIVERY: "md"}


def _write(folder: Path, readings: list[Reading], cells: list[Cell]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for number, each in enumerate(readings, 1):
        name = f"{number:02}-{each.change}-{each.channel}.{_SUFFIXES.get(each.channel, 'txt')}"
        (folder / name).write_text(each.text, encoding="utf-8")
    (folder / "wrong.txt").write_text("".join(f"{each}\n" for each in cells if each.flaw), encoding="utf-8")


def _print_counts(cells: list[Cell]) -> None:
    print(f"{'channel':22}", *(f"{each.lower():>9}" for each in ("cells", "wrong", *Flaw.__members__)))
    for name in (*Channel, "all"):
        flaws = Counter(each.flaw for each in cells if name in (each.channel, "all"))
        counts = flaws.total(), flaws.total() - flaws[None], *(flaws[each] for each in Flaw)
        print(f"{name:22}", *(f"{each:9}" for each in counts))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tables.accounts.count")
    parser.add_argument("folder", nargs="?", type=Path, help="gets each text that was read, and the wrong cells")
    parser.add_argument("--only", action="append", choices=HISTORIES, help="play only this history; repeat")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger("warning"))
    arguments, cells = parser.parse_args(), []
    for name in arguments.only or HISTORIES:
        with tempfile.TemporaryDirectory() as folder:
            readings = asyncio.run(readings_of(name, Path(folder)))
        cells += (own := cells_of(readings))
        if arguments.folder:
            _write(arguments.folder / name, readings, own)
    _print_counts(cells)


if __name__ == "__main__":
    main()
