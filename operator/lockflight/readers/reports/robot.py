"""Counts the tests in output.xml of Robot Framework 2 to 7."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import ClassVar, Final

from lockflight.readers.reports.counting import FAILED, PASSED, SKIPPED, XmlTally, unknown_status
from lockflight.readers.reports.totals import Totals, stated

_RESULTS: Final = {"PASS": PASSED, "FAIL": FAILED, "SKIP": SKIPPED}
_NOT_RUN: Final = ("NOT RUN", "NOT_RUN")


@dataclass(slots=True)
class _Step:
    """An open element. Its status comes after its children."""

    status: str | None = None
    first: tuple[str, str] | None = None
    """The tag and the status of its first child that has one."""


class Robot(XmlTally):
    """Counts a document whose root is <robot>."""

    max_depth = 1000
    """Each keyword, loop, and branch is an element in that of its caller."""
    children: ClassVar[Mapping[str, Collection[str]]] = {
        "robot": ("suite", "statistics", "errors"),
        "suite": ("suite", "test", "kw", "status", "doc", "meta", "metadata", "stat"),
    }

    def __init__(self) -> None:
        super().__init__()
        self._steps = [_Step()]
        self._skipped = 0

    def element(self, tag: str, parent: str, attributes: Mapping[str, str]) -> None:
        """Note a status or a total. Only the totals show tests that were skipped by the teardown of their suite."""
        if tag == "status":
            self._steps[-1].status = attributes.get("status")
        elif (tag, parent) == ("stat", "total"):
            self.failed_at_least(stated(attributes, "fail"))
            self._skipped = max(self._skipped, stated(attributes, "skip") or 0)
        self._steps.append(_Step())

    def end(self, tag: str, text: str) -> None:
        """Count a test, or the failure of a suite. A keyword in a test may fail and be caught."""
        super().end(tag, text)
        step = self._steps.pop()
        if tag == "test":
            if step.status not in _RESULTS:
                self.doubt = unknown_status(step.status)
            self.found += _RESULTS.get(step.status or "", SKIPPED)
        elif tag == "suite" or self.path[-1] == "suite":
            # The tests keep their PASS in the file if the teardown of their suite fails.
            self.failed_at_least(int(step.status == "FAIL"))
        has_left_out_its_first = step.first is not None and step.first[0] == "kw" and step.first[1] in _NOT_RUN
        if tag in ("test", "kw") and step.status == "PASS" and has_left_out_its_first:
            self.doubt = "its keywords did not run, so it cannot serve as evidence: run it without --dryrun"
        if step.status and self._steps[-1].first is None:
            self._steps[-1].first = tag, step.status

    def totals(self) -> Totals:
        """The totals of the run. Raises ReportError if it shows neither a failure nor a complete run."""
        return super().totals().at_least(skipped=self._skipped)
