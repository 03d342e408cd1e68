"""Holds the numbers of tests, failures, and skips in a run, whatever the format of its report."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from lockflight.readers.reports.text import ReportError, quote

_COUNT: Final = re.compile(r"\+?([0-9]{1,15})(?:\.0*)?")
_NOT_COUNTED: Final = ("", "nan", "undefined", "null")
"""What reporters in JavaScript write for a number that they lack."""


@dataclass(frozen=True, slots=True)
class Totals:
    """The number of test cases in a report."""

    tests: int
    failed: int
    skipped: int

    @property
    def passed(self) -> bool:
        """Whether at least one test ran, and none failed."""
        return self.failed == 0 and self.tests > self.skipped

    def __add__(self, other: Totals) -> Totals:
        return Totals(self.tests + other.tests, self.failed + other.failed, self.skipped + other.skipped)

    def at_least(self, *, failed: int = 0, skipped: int = 0) -> Totals:
        """These totals, made worse by what the report states in another place."""
        failed = max(self.failed, failed)
        tests = max(self.tests, failed + self.skipped)
        return Totals(tests, failed, min(max(self.skipped, skipped), tests - failed))


NO_TESTS: Final = Totals(0, 0, 0)


def stated(attributes: Mapping[str, str], *names: str) -> int | None:
    """The sum of these attributes; None if there is none. Raises ReportError if one is not a count."""
    total = None
    for name in names:
        value = attributes.get(name, "").strip()
        if value.lower() in _NOT_COUNTED:
            continue
        count = _COUNT.fullmatch(value.replace(",", ""))
        if count is None:
            msg = f'its total {name}="{quote(value)}" is not a count'
            raise ReportError(msg)
        total = (total or 0) + int(count[1])
    return total


def count_of(value: object, name: str) -> int:
    """A total in JSON. Raises ReportError if it is missing or not a count."""
    count = stated({name: "" if value is None else str(value)}, name)
    if count is None:
        msg = f"it lacks the total {name}"
        raise ReportError(msg)
    return count
