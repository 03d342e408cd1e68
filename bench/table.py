"""The table of results."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

Row = tuple[str, str, str, str, str]
"""What was measured, with Lockflight, without it, their ratio, and the goal."""

_NUMBER = re.compile(r"(\d+(?:,\d{3})*(?:\.\d+)?)")


class Table:
    """Prints each row as soon as it is known, so that a run that is stopped early loses nothing."""

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._rows = list(rows)

    def add(self, rows: Iterable[Row]) -> None:
        """Print and keep the rows."""
        for row in rows:
            self._rows.append(row)
            _print(row)

    def print_all(self, other: str = "without") -> None:
        """Print all rows together, under their heading."""
        print()
        for row in (("", "Lockflight", other, "ratio", "goal"), *self._rows):
            _print(row)

    def write(self, file: Path) -> None:
        """Write all rows as JSON."""
        file.write_text(json.dumps(self._rows))


def medians(runs: Iterable[Sequence[Row]]) -> Iterator[Row]:
    """The rows of several runs as one. Below a ratio are its lowest and its highest value."""
    repeated = defaultdict[tuple[str, int], list[Row]](list)
    for rows in runs:
        for key, row in _keyed(rows).items():
            repeated[key].append(row)
    for (what, _), rows in repeated.items():
        _, ours, other, ratios, goals = zip(*rows, strict=True)
        yield what, _median(ours), _median(other), _median(ratios), goals[0]
        if len(ratios) > 1 and all(map(_NUMBER.fullmatch, ratios)):
            yield f"    ratios from {min(ratios, key=_value)} to {max(ratios, key=_value)}", "", "", "", ""


def side_by_side(ours: Iterable[Row], others: Iterable[Row]) -> Iterator[Row]:
    """Lockflight's figures in two versions. Of a cell with several numbers, the first is compared."""
    theirs = _keyed(others)
    for key, (what, cell, *_) in _keyed(ours).items():
        mine, other = _NUMBER.search(cell), _NUMBER.search(theirs[key][1]) if key in theirs else None
        if mine and other and _value(other[0]):
            yield what, cell, other[0], f"{_value(mine[0]) / _value(other[0]):.2f}", ""


def _keyed(rows: Iterable[Row]) -> dict[tuple[str, int], Row]:
    """By what was measured, and by how many rows before have said the same."""
    seen, keyed = Counter[str](), {}
    for row in rows:
        keyed[row[0], seen[row[0]]] = row
        seen[row[0]] += 1
    return keyed


def _median(cells: Sequence[str]) -> str:
    """The median of each number in the cells; of two, the higher. If their words differ, all of the cells."""
    split = [_NUMBER.split(cell) for cell in cells]
    words = split[0][::2]
    if any(each[::2] != words for each in split):
        return " | ".join(cells)
    columns = zip(*(each[1::2] for each in split), strict=True)
    numbers = [sorted(column, key=_value)[len(cells) // 2] for column in columns]
    return "".join(word + number for word, number in zip(words, [*numbers, ""], strict=True))


def _value(number: str) -> float:
    return float(number.replace(",", ""))


def _print(row: Row) -> None:
    what, ours, other, ratio, goal = row
    print(f"{what:<56}{ours:>26}{other:>12}{ratio:>8}{goal:>16}", flush=True)
