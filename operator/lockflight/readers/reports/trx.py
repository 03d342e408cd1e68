"""Counts the tests in TRX, the format of ``dotnet test`` and Visual Studio."""

from collections.abc import Mapping
from typing import Final

from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import NO_TESTS, Totals, stated
from lockflight.readers.reports.xml_stream import Handler

_PASSED: Final = ("passed", "completed", "warning")
_SKIPPED: Final = ("notexecuted", "inconclusive")
"""Every other outcome is a failure. So is none at all, because Visual Studio omits the default, which is Error."""
_FAILED_COUNTERS: Final = (
    "failed",
    "error",
    "timeout",
    "aborted",
    "passedbutrunaborted",
    "notrunnable",
    "disconnected",
    "inprogress",
    "pending",
)


class Trx(Handler):
    """Counts a document whose root is <TestRun>."""

    is_summary = False

    def __init__(self) -> None:
        self._path: list[str] = []
        self._found = NO_TESTS
        self._stated_failures = 0
        self._none_ran = self._has_summary = False

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """Count a result, or note what the summary says."""
        outcome = attributes.get("outcome", "error").lower()
        has_failed = outcome not in (*_PASSED, *_SKIPPED)
        if tag == "unittestresult" or self._path[-1:] in (["results"], ["innerresults"]):
            self._found += Totals(1, int(has_failed), int(outcome in _SKIPPED))
        elif tag in ("resultsummary", "runinfo"):
            # Only these show that the test host crashed.
            self._has_summary |= tag == "resultsummary"
            self._stated_failures = max(self._stated_failures, int(has_failed))
        elif tag == "counters":
            self._stated_failures = max(self._stated_failures, stated(attributes, *_FAILED_COUNTERS) or 0)
            self._none_ran |= self._path[-1] == "resultsummary" and stated(attributes, "executed") == 0
        self._path.append(tag)

    def end(self, tag: str, text: str) -> None:
        """Leave the element."""
        self._path.pop()

    def totals(self) -> Totals:
        """The totals of the run. Raises ReportError if it shows neither a failure nor a complete run."""
        totals = self._found.at_least(failed=self._stated_failures, skipped=self._found.tests * self._none_ran)
        if not self._has_summary and not totals.failed:
            msg = "it has no <ResultSummary>: it is not a TRX report, or the run did not finish"
            raise ReportError(msg)
        return totals
