"""Counts the tests in the own formats of NUnit 2 and 3, which Pester writes too, and of xUnit.net."""

from collections.abc import Collection, Mapping
from typing import ClassVar, Final

from lockflight.readers.reports.counting import ABORTED, FAILED, PASSED, SKIPPED, XmlTally, unknown_status
from lockflight.readers.reports.totals import Totals, stated

_NUNIT_FAILURES: Final = frozenset({"failed", "failure", "error", "notrunnable", "invalid", "cancelled"})
_NUNIT_RESULTS: Final = {
    **dict.fromkeys(("passed", "success", "warning"), PASSED),
    **dict.fromkeys(("skipped", "ignored", "inconclusive"), SKIPPED),
}
_NUNIT_PARTS: Final = frozenset(
    {"test-suite", "test-case", "results", "failure", "reason", "output", "assertions", "attachments"}
    | {"environment", "culture-info", "command-line", "filter", "settings", "properties", "categories"}
)
_XUNIT_RESULTS: Final = {"pass": PASSED, "fail": FAILED, "skip": SKIPPED, "notrun": SKIPPED}


class NUnit(XmlTally):
    """Counts a document whose root is <test-run> (NUnit 3), <test-results> (NUnit 2), or <test-suite>."""

    children: ClassVar[Mapping[str, Collection[str]]] = dict.fromkeys(
        ("test-run", "test-results", "test-suite", "results"), _NUNIT_PARTS
    )

    def __init__(self) -> None:
        super().__init__()
        self._states_tests = False

    def totals(self) -> Totals:
        """The totals of the run. Raises ReportError, also if only its totals speak of tests."""
        if self._states_tests and not self.found.tests:
            self.doubt = self.doubt or "its totals count tests, but it has no <test-case>, so it is incomplete"
        return super().totals()

    def element(self, tag: str, parent: str, attributes: Mapping[str, str]) -> None:
        """Count a test. A suite can fail on its own: in its setup or teardown, or because it cannot be loaded."""
        if tag == "test-case":
            result = _nunit_result(attributes)
            if result is None:
                self.doubt = unknown_status(attributes.get("result") or attributes.get("success"))
            self.found += result or SKIPPED
        elif tag in self.children:
            result = _nunit_result(attributes)
            if result is None and "result" in attributes:
                self.doubt = unknown_status(attributes["result"])
            self._states_tests |= bool(stated(attributes, "total"))
            self.failed_at_least(int(result == FAILED))
            self.failed_at_least(stated(attributes, "failed", "failures", "errors", "invalid"))
        elif tag == "failure":
            self.failed_at_least(1)


def _nunit_result(attributes: Mapping[str, str]) -> Totals | None:
    result, label, state, success, executed = (
        attributes.get(name, "").lower() for name in ("result", "label", "runstate", "success", "executed")
    )
    # Some runners add the place of the failure, as in Failed(Child).
    if {result.partition("(")[0], label, state} & _NUNIT_FAILURES:
        return FAILED
    if executed == "false" or _NUNIT_RESULTS.get(result) == SKIPPED:
        return SKIPPED
    if success == "false":
        return FAILED
    # Before NUnit 2.5, there is no result.
    return PASSED if not result and success == "true" else _NUNIT_RESULTS.get(result)


class XUnit(XmlTally):
    """Counts a document whose root is <assemblies> or <assembly>."""

    children: ClassVar[Mapping[str, Collection[str]]] = {
        "assemblies": ("assembly",),
        "assembly": ("collection", "class", "errors"),
        "collection": ("test",),
        "class": ("test", "failure"),
    }

    def __init__(self) -> None:
        super().__init__()
        self._unfinished_at: int | None = None

    def element(self, tag: str, parent: str, attributes: Mapping[str, str]) -> None:
        """Count a test. An <error> is a crash, or a fixture that failed to clean up."""
        if tag == "test":
            result = _XUNIT_RESULTS.get(attributes.get("result", "").lower())
            if result is None:
                self.doubt = unknown_status(attributes.get("result"))
            self.found += result or SKIPPED
        elif tag in ("error", "failure"):
            self.failed_at_least(1)
        elif tag in self.children:
            self.failed_at_least(stated(attributes, "failed", "errors"))
        if tag == "assembly":
            # An assembly gets its name when it starts, and its totals and tests when it has finished.
            is_unfinished = "name" in attributes and stated(attributes, "total") != 0
            self._unfinished_at = self.found.tests if is_unfinished else None

    def end(self, tag: str, text: str) -> None:
        """Leave the element."""
        super().end(tag, text)
        if tag == "assembly" and self._unfinished_at == self.found.tests:
            self.doubt = ABORTED
