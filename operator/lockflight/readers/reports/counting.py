"""Provides the base classes that count test results for NUnit, xUnit.net, Robot Framework, Cucumber, and load tests.

A "doubt" is a reason why a report cannot be trusted to show a pass, such as an unknown status.
"""

from collections.abc import Collection, Mapping
from typing import ClassVar, Final

from lockflight.readers.reports.text import ReportError, quote
from lockflight.readers.reports.totals import NO_TESTS, Totals
from lockflight.readers.reports.xml_stream import Handler

PASSED: Final = Totals(1, 0, 0)
FAILED: Final = Totals(1, 1, 0)
SKIPPED: Final = Totals(1, 0, 1)
ABORTED: Final = "a test in it has no result, so the run was aborted or only listed its tests"


def unknown_element(tag: str, parent: str) -> str:
    """Why a report with this element cannot be judged."""
    return f"it has <{quote(tag)}> in <{quote(parent)}>, which is not known and may contain results"


def unknown_status(status: object) -> str:
    """Why a report with this status cannot be judged."""
    return f'it has the status "{quote(status)}", which is not known to be a pass' if status else ABORTED


class Tally:
    """The results so far. A failure settles the verdict; without one, any doubt leads to a refusal."""

    is_summary = False

    def __init__(self) -> None:
        self.found = NO_TESTS
        self.doubt: str | None = None
        self._least_failed = 0

    def failed_at_least(self, count: int | None) -> None:
        """Note a total, or the failure of something around the tests, such as a teardown."""
        self._least_failed = max(self._least_failed, count or 0)

    def totals(self) -> Totals:
        """The totals of the run. Raises ReportError if it shows neither a failure nor a complete run."""
        totals = self.found.at_least(failed=self._least_failed)
        if self.doubt and not totals.failed:
            raise ReportError(self.doubt)
        return totals


class XmlTally(Tally, Handler):
    """Counts an XML format that has a schema."""

    children: ClassVar[Mapping[str, Collection[str]]] = {}
    """For each element that can contain tests, all elements that it can contain."""

    def __init__(self) -> None:
        super().__init__()
        self.path = [""]

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """Enter the element."""
        parent = self.path[-1]
        if parent in self.children and tag not in self.children[parent]:
            self.doubt = unknown_element(tag, parent)
        self.element(tag, parent, attributes)
        self.path.append(tag)

    def end(self, tag: str, text: str) -> None:
        """Leave the element."""
        self.path.pop()

    def element(self, tag: str, parent: str, attributes: Mapping[str, str]) -> None:
        """Note what an element says."""
