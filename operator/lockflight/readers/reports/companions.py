"""Looks for failures in "companions": the files that test tools write beside a report, such as Allure's results.

Such a file is not counted. It can prevent a pass, but proves none.
"""

import re
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Final

from lockflight.api.schema import at
from lockflight.readers.reports.json_stream import JsonStream
from lockflight.readers.reports.text import overlapping


class Outcome(Enum):
    """What a companion shows of its run."""

    CLEAN = auto()
    FAILED = auto()
    UNFINISHED = auto()


type Check = Callable[[Iterable[str]], Outcome]


def _by_signs(failure: str, finished: str = "") -> Check:
    """Return a check that searches the text for both patterns. Quotes in JSON strings are escaped, so match no key."""

    def check(chunks: Iterable[str]) -> Outcome:
        has_finished = False
        for text in overlapping(chunks):
            if re.search(failure, text):
                return Outcome.FAILED
            has_finished = has_finished or re.search(finished, text) is not None
        return Outcome.CLEAN if has_finished else Outcome.UNFINISHED

    return check


def _json(**values: str) -> str:
    """A pattern for any of these keys with a value that begins as given."""
    return "|".join(rf'"{key}"\s*:\s*(?:{value})' for key, value in values.items())


def check_allure(chunks: Iterable[str]) -> Outcome:
    """Check an Allure test and its fixtures. Steps do not count, because a test can expect one to fail."""
    stream, fixtures = JsonStream(chunks), {"befores": {"status": None}, "afters": {"status": None}}
    document = stream.read({"status": None, "historyId": None, **fixtures})
    stream.finish()
    parts = [document, *(each for key in fixtures if isinstance(document.get(key), list) for each in document[key])]
    statuses = {str(status).lower() for part in parts if (status := at(part, "status"))}
    if statuses & {"failed", "broken"}:
        return Outcome.FAILED
    lacks_result = "historyId" in document and not document.get("status")
    return Outcome.UNFINISHED if lacks_result or statuses - {"passed", "skipped"} else Outcome.CLEAN


def check_go(chunks: Iterable[str]) -> Outcome:
    """Check the events of ``go test``. Each package that begins has to end."""
    stream, running = JsonStream(chunks), set[str]()
    while stream.peek():
        event = stream.read(dict.fromkeys(("Action", "Package", "Test")))
        action, package = at(event, "Action"), str(at(event, "Package"))
        if action in ("fail", "build-fail"):
            return Outcome.FAILED
        if action in ("start", "run"):
            running.add(package)
        elif action in ("pass", "skip") and not at(event, "Test"):
            running.discard(package)
    return Outcome.UNFINISHED if running else Outcome.CLEAN


def check_robot(chunks: Iterable[str]) -> Outcome:
    """Check Robot Framework's suites and tests. Keywords do not count, as a test can expect or retry a failure."""
    stream = JsonStream(chunks)
    statuses = {status for _ in stream.members(("suite",)) for status in _robot_statuses(stream)}
    stream.finish()
    if "FAIL" in statuses:
        return Outcome.FAILED
    return Outcome.CLEAN if statuses & {"PASS", "SKIP"} else Outcome.UNFINISHED


def _robot_statuses(stream: JsonStream) -> Iterable[str]:
    for key in stream.members(("status", "teardown", "tests", "suites")):
        if key == "status":
            yield str(stream.read())
        elif key == "teardown":
            yield _status_of(stream)
        else:
            for _ in stream.items():
                yield from _robot_statuses(stream) if key == "suites" else [_status_of(stream)]


def _status_of(stream: JsonStream) -> str:
    return str(at(stream.read({"status": None}), "status"))


def check_ctest(chunks: Iterable[str]) -> Outcome:
    """Check CTest's output. A test that did not run has failed, unless it was disabled or skipped."""
    rest, lacks_excuse, has_finished = "", False, False
    for chunk in chunks:
        text, end = rest + chunk, 0
        for sign in _CTEST_SIGNS.finditer(text):
            if sign["failed"] or (lacks_excuse and not sign["excuse"]):
                return Outcome.FAILED
            lacks_excuse, has_finished, end = bool(sign["not_run"]), bool(sign["finished"]), sign.end()
        rest = text[end:][-_MAX_LINE:]
    return Outcome.CLEAN if has_finished else Outcome.UNFINISHED


def check_tap(chunks: Iterable[str]) -> Outcome:
    """Check TAP output, which has to have as many results as it plans. Those of subtests are indented."""
    planned, results = None, 0
    for line in _line_beginnings(chunks):
        if re.match(r"(?i)\s*(?:not ok\b(?!.*\s#\s*TODO\b)|Bail out!)", line):
            return Outcome.FAILED
        if plan := re.match(r"1\.\.(\d{1,15})", line):
            planned = (planned or 0) + int(plan[1])
        results += re.match(r"(?:not )?ok\b", line) is not None
    return Outcome.CLEAN if results == planned else Outcome.UNFINISHED


def _line_beginnings(chunks: Iterable[str]) -> Iterable[str]:
    rest = ""
    for chunk in chunks:
        *lines, rest = (rest[:_MAX_LINE] + chunk).split("\n")
        yield from lines
    yield rest


_MAX_LINE: Final = 4096
_CTEST_SIGNS: Final = re.compile(
    r'<Test Status="(?:(?P<failed>failed)|(?P<not_run>notrun))"|</Test>|(?P<finished></Site>)'
    r'|(?P<excuse>name="Completion Status">\s*<Value>(?:Disabled|SKIP_))'
)
_NOT_ZERO: Final = "[1-9]"
_NOT_EMPTY: Final = r"\[\s*[^\s\]]"

JEST: Final = _by_signs(
    _json(numFailedTests=_NOT_ZERO, numFailedTestSuites=_NOT_ZERO, success="false", status='"failed"'),
    _json(success="true"),
)
MOCHA: Final = _by_signs(_json(failures=f"{_NOT_ZERO}|{_NOT_EMPTY}", state='"failed"'), _json(failures="0"))
# The errors outside of tests come just before the statistics.
PLAYWRIGHT: Final = _by_signs(
    _json(unexpected=_NOT_ZERO, ok="false", status='"interrupted"') + r'|\}\s*\]\s*,\s*"stats"', _json(unexpected="0")
)
CUCUMBER: Final = _by_signs(
    _json(success="false", status='"(?:FAILED|AMBIGUOUS|UNDEFINED|PENDING)"'), _json(testRunFinished="")
)
PYTEST: Final = _by_signs(
    _json(exitcode=_NOT_ZERO, exitstatus=_NOT_ZERO, outcome='"(?:failed|error)"'), _json(exitcode="0", exitstatus="0")
)
CTRF: Final = _by_signs(_json(failed=_NOT_ZERO, other=_NOT_ZERO, status='"failed"'), _json(failed="0"))
RSPEC: Final = _by_signs(
    _json(failure_count=_NOT_ZERO, errors_outside_of_examples_count=_NOT_ZERO, status='"failed"'),
    _json(failure_count="0"),
)
DART: Final = _by_signs(_json(success="false", result='"(?:failure|error)"'), _json(success="true"))
ALLURE_XML: Final = _by_signs(
    r"""<(?:\w+:)?test-case\b[^<]*\sstatus=["'](?:failed|broken)""", r"</(?:\w+:)?test-suite>"
)
CPPUNIT: Final = _by_signs(r"<(?:Failed|Error)Tests>\s*<\w|<(?:Errors|Failures|FailuresTotal)>\s*[1-9]", "</TestRun>")
BOOST: Final = _by_signs(r"<(?:Error|FatalError|Exception)\b", "</TestLog>")
CATCH2: Final = _by_signs(r'<OverallResult success="false"|\sfailures="[1-9]', "</Catch")

# Only SARIF says which findings fail a scan, so in these any finding counts.
TRIVY: Final = _by_signs(_json(Severity="", Vulnerabilities=_NOT_EMPTY))
GRYPE: Final = _by_signs(_json(matches=_NOT_EMPTY))
SEMGREP: Final = _by_signs(_json(results=_NOT_EMPTY, level='"error"'))
SNYK: Final = _by_signs(_json(vulnerabilities=_NOT_EMPTY, ok="false"))
CHECKSTYLE: Final = _by_signs(r"<(?:error|exception)\b", r"</checkstyle>|<checkstyle\b[^>]*/>")
# Maven's plugin always writes an element Error, which is empty if there was none.
SPOTBUGS: Final = _by_signs(r"<BugInstance[\s>]|<Error>\s*(?:<\w|[^\s<])", "</BugCollection>")
PMD: Final = _by_signs(r"<(?:violation|error|configerror)\b", r"</pmd>|<pmd\b[^>]*/>")
