"""The table of results."""

from collections.abc import Iterable

Row = tuple[str, str, str, str, str]
"""What was measured, with Lockflight, without it, their ratio, and the goal."""


class Table:
    """Prints each row as soon as it is known, so that a run that is stopped early loses nothing."""

    def __init__(self) -> None:
        self._rows: list[Row] = []

    def add(self, rows: Iterable[Row]) -> None:
        """Print and keep the rows."""
        for row in rows:
            self._rows.append(row)
            _print(row)

    def print_all(self) -> None:
        """Print all rows together, under their heading."""
        print()
        for row in (("", "Lockflight", "without", "ratio", "goal"), *self._rows):
            _print(row)


def _print(row: Row) -> None:
    what, ours, other, ratio, goal = row
    print(f"{what:<56}{ours:>26}{other:>12}{ratio:>8}{goal:>16}", flush=True)
