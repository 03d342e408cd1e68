"""Counts the tests in JUnit XML, and in the summaries that Failsafe and TestNG put next to it.

The format has no specification. A failure counts wherever a tool can state one: as an element, a status, or a total.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from lockflight.readers.reports.counting import unknown_element
from lockflight.readers.reports.text import ReportError, quote
from lockflight.readers.reports.totals import NO_TESTS, Totals, stated
from lockflight.readers.reports.xml_stream import Handler

_FAILURES: Final = frozenset({"failure", "error", "failed", "rerunfailure", "rerunerror"})
_FLAKES: Final = frozenset({"flakyfailure", "flakyerror"})
"""Failed attempts of a test that passed when it was run again."""
_SKIPS: Final = frozenset({"skipped", "skip", "ignored", "disabled", "pending"})

_PASSED: Final = frozenset(
    {"", "run", "completed", "pass", "passed", "ok", "success", "successful", "succeeded", "flaky", "warning"}
    | {"true"}
)
_SKIPPED: Final = _SKIPS | {"notrun", "notexecuted", "suppressed", "filtered", "untested", "todo", "inconclusive"}
_FAILED: Final = frozenset(
    {"fail", "failed", "failure", "error", "errored", "hookerror", "broken", "undefined", "crashed", "panicked"}
    | {"aborted", "interrupted", "canceled", "cancelled", "killed", "incomplete", "timeout", "timedout", "false"}
)
"""Values of the attributes status and result, in lower case and without separators. Gatling writes true and false."""
_STATUS_NAMES: Final = ("status", "result", "outcome")

_REMARKS: Final = frozenset({"properties", "system-out", "system-err"})
"""Elements whose content says nothing about results."""
_LIKE_A_TEST: Final = re.compile(r"test|case|suite|scenario|result|spec$|check|assert")

_CTEST_FAILURES: Final = (
    "Unable to find executable",
    "Required Files Missing",
    "Fixture dependency failed",
    "Missing Configuration",
    "Failed to ",
    "Insufficient resources",
)
"""CTest writes a test that it could not start as skipped, with one of these messages, and fails the run."""
_NODE_FAILURES: Final = re.compile(r"(?:fail|cancelled) ([0-9]{1,15})")
"""Node.js writes its totals as comments. Only they show that a test failed after its subtests had passed."""


@dataclass(slots=True)
class _Scope:
    """An open suite or test case, and what has been found in it."""

    tag: str
    attributes: Mapping[str, str]
    inner: Totals = NO_TESTS
    failures: int = 0
    flakes: int = 0
    has_failed: bool = False
    is_dry_run: bool = False
    is_skipped: bool = False

    @property
    def statuses(self) -> set[str]:
        return _statuses(self.attributes)


def _statuses(attributes: Mapping[str, str]) -> set[str]:
    return {_word(attributes.get(name, "")) for name in _STATUS_NAMES}


def _word(text: str) -> str:
    return text.strip().lower().replace("_", "").replace("-", "").replace(" ", "")


class JUnit(Handler):
    """Counts a document whose root is <testsuites> or <testsuite>."""

    is_summary = False

    def __init__(self) -> None:
        self._scopes = [_Scope("", {})]
        self._is_surefire = False
        self._commented_failures = 0
        self._doubt: str | None = None
        self._open_remarks = 0
        self._unknown: str | None = None

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """Open a suite or a test case, or note what the element says about the open one."""
        scope = self._scopes[-1]
        if tag in ("testsuites", "testsuite", "testcase"):
            schema = attributes.get("nonamespaceschemalocation", "") + attributes.get("schemalocation", "")
            self._is_surefire |= "surefire" in schema or "failsafe" in schema
            self._scopes.append(_Scope(tag, attributes))
        elif tag in _FAILURES:
            scope.failures += 1
        elif tag == "property":
            # Ginkgo lists no failed test for a suite that was interrupted between tests, and passes all in a dry run.
            pair = attributes.get("name"), attributes.get("value")
            scope.has_failed |= pair == ("SuiteSucceeded", "false")
            scope.is_dry_run |= pair == ("DryRun", "true")
        elif tag in _FLAKES:
            scope.flakes += 1
        elif tag in _SKIPS:
            scope.is_skipped = True
            if "notrun" in scope.statuses and attributes.get("message", "").startswith(_CTEST_FAILURES):
                scope.failures += 1
        elif tag not in (*_REMARKS, "testcases") and not self._open_remarks:
            self._note_unknown(tag, attributes, scope)
        self._open_remarks += tag in _REMARKS or tag in _FLAKES

    def _note_unknown(self, tag: str, attributes: Mapping[str, str], scope: _Scope) -> None:
        """Tools add elements of their own, such as attachments. Those that may be tests or failures raise a doubt."""
        self._unknown = unknown_element(tag, scope.tag)
        statuses = _statuses(attributes)
        may_be_a_test = scope.tag != "testcase" and (_LIKE_A_TEST.search(tag) or statuses != {""})
        if may_be_a_test or _word(tag) in _FAILED or statuses & _FAILED:
            self._doubt = self._unknown

    def end(self, tag: str, text: str) -> None:
        """Add a suite or a test case to the suite around it."""
        self._open_remarks -= tag in _REMARKS or tag in _FLAKES
        if tag in _STATUS_NAMES and not self._open_remarks and _word(text) in _FAILED:
            self._doubt = unknown_element(tag, self._scopes[-1].tag)
        if tag != self._scopes[-1].tag:
            return
        scope = self._scopes.pop()
        parent = self._scopes[-1]
        parent.inner += self._case(scope, parent) if tag == "testcase" else self._suite(scope)
        parent.flakes += scope.flakes

    def comment(self, text: str) -> None:
        """Note a total."""
        if total := _NODE_FAILURES.fullmatch(text):
            self._commented_failures += int(total[1])

    def totals(self) -> Totals:
        """The totals of the document. Raises ReportError if it shows neither a failure nor a complete run."""
        totals = self._scopes[0].inner.at_least(failed=self._commented_failures)
        if self._doubt and not totals.failed:
            raise ReportError(self._doubt)
        if self._unknown and not totals.tests:
            raise ReportError(self._unknown)
        return totals

    def _stated(self, scope: _Scope, *names: str) -> int | None:
        try:
            return stated(scope.attributes, *names)
        except ReportError as error:
            # Mocha writes skipped="-1" after a hook has failed. Such a report still shows the failure.
            self._doubt = str(error)
            return None

    def _case(self, case: _Scope, suite: _Scope) -> Totals:
        statuses = case.statuses
        if case.failures or statuses & _FAILED or self._stated(case, "failures", "errors"):
            return case.inner + Totals(1, 1, 0)
        if case.is_skipped or statuses & _SKIPPED:
            return case.inner + Totals(1, 0, 1)
        # pytest writes neither a name nor a result for the test in which it was stopped.
        if case.attributes.keys() <= {"time"} and (case.attributes or "tests" in suite.attributes):
            self._doubt = "the run was aborted: a test started and has no result, so it cannot serve as evidence"
        if unknown := statuses - _PASSED:
            name = quote(case.attributes.get("name", ""))
            self._doubt = f'the test "{name}" has the status "{quote(min(unknown))}", which is not known to be a pass'
        return case.inner + Totals(1, 0, 0)

    def _suite(self, suite: _Scope) -> Totals:
        found = suite.inner
        tests = self._stated(suite, "tests")
        # Totals may include what has no element: Surefire counts each attempt of a flaky test, Mocha its pending tests.
        unlisted = max(0, (tests or 0) - found.tests)
        failed = (self._stated(suite, "failures", "errors", "failed", "aborted") or 0) - min(suite.flakes, unlisted)
        skipped = (self._stated(suite, "skipped", "skips", "skip", "disabled", "ignored") or 0) - unlisted
        # Surefire writes tests="0" for a class whose tests are all in nested classes.
        if (tests == 0 and not self._is_surefire) or suite.is_dry_run or suite.statuses & _SKIPPED:
            skipped = found.tests
        if suite.has_failed or suite.statuses & _FAILED:
            failed = max(failed, 1)
        return (found + Totals(suite.failures, suite.failures, 0)).at_least(failed=failed, skipped=skipped)


class FailsafeSummary(Handler):
    """Reads failsafe-summary.xml, the only place that shows a timeout or a crash of the test process."""

    is_summary = True
    _NO_TESTS: Final = "254"

    def __init__(self) -> None:
        self._counts: dict[str, str] = {}
        self._has_failed = False

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """Note the result of the run."""
        if tag == "failsafe-summary":
            self._has_failed |= attributes.get("result", "") not in ("", "null", "0", self._NO_TESTS)
            self._has_failed |= attributes.get("timeout", "false") != "false"

    def end(self, tag: str, text: str) -> None:
        """Note a count, or the message of a crash."""
        if tag in ("completed", "errors", "failures", "skipped"):
            self._counts[tag] = text
        self._has_failed |= tag == "failuremessage" and bool(text)

    def totals(self) -> Totals:
        """The totals of the run."""
        failed = max(stated(self._counts, "errors", "failures") or 0, int(self._has_failed))
        completed = Totals(stated(self._counts, "completed") or 0, 0, 0)
        return completed.at_least(failed=failed, skipped=stated(self._counts, "skipped") or 0)


class TestNgSummary(Handler):
    """Reads testng-results.xml, which also shows failed setup methods."""

    is_summary = True

    def __init__(self) -> None:
        self._stated = NO_TESTS
        self._failed = 0

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """Note the totals, or a failed method."""
        if tag == "testng-results":
            passed, failed, skipped = (stated(attributes, name) or 0 for name in ("passed", "failed", "skipped"))
            self._stated += Totals(passed + failed + skipped, failed, skipped)
        self._failed += tag == "test-method" and attributes.get("status") == "FAIL"

    def totals(self) -> Totals:
        """The totals of the run."""
        return self._stated.at_least(failed=self._failed)
