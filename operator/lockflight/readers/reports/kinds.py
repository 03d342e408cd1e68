"""Tells from its content what a file is, whatever its name: a report that is read, another report, or no report."""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from lockflight.readers.reports import companions, cucumber, gatling, jmeter, k6
from lockflight.readers.reports.text import overlapping
from lockflight.readers.reports.totals import Totals


class Format(Enum):
    """The two families of reports. The values are the suffixes of their files."""

    TESTS = (".xml", ".trx")
    SARIF = (".sarif", ".sarif.json")


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of file."""

    name: str
    family: Format | None
    """None if it is no report."""
    signs: tuple[str, ...]
    """One has to apply. ``<PATTERN`` matches the root element, ``^PATTERN`` the text; ``{a b`` is JSON with an object
    and these keys at any depth, and ``[a b`` is the same with an array."""
    advice: str | None = None
    """For a report that is not read: how to get one that is."""
    count: Callable[[Iterable[str]], Totals] | None = None
    """The reader, unless the report is XML or SARIF."""
    check: companions.Check | None = None
    """For a report that is not read: tells whether it may lie beside one that passes."""


def _tests(name: str, advice: str, *signs: str, check: companions.Check | None = None) -> Kind:
    return Kind(name, Format.TESTS, signs, advice, check=check)


def _scan(name: str, advice: str, *signs: str, check: companions.Check | None = None) -> Kind:
    return Kind(name, Format.SARIF, signs, advice, check=check)


_JUNIT: Final = "have the tool write JUnit XML"
_SARIF: Final = "have the tool write SARIF"

XML_TESTS: Final = Kind(
    "a report of tests",
    Format.TESTS,
    (
        r"<(?i:testsuites?|testrun|failsafe-summary|testng-results|test-(?:run|results|suite)|assemblies)(?![\w.-])",
        r"<assembly\s[^>]*\b(?:test-framework|total)\s*=",
        r"<robot(?![\w.-])(?![^>]*\sname\s*=)",
    ),
)
JMETER_XML: Final = Kind("JMeter's XML", Format.TESTS, (r"<testResults(?![\w.-])",))
SARIF: Final = Kind(
    "a SARIF report",
    Format.SARIF,
    (
        r'^\{(?s:.*?)"\$schema"\s*:\s*"[^"]{0,200}sarif',
        r'^\{(?s:.*?)"runs"\s*:\s*\[\s*\{\s*"(?:tool|results|invocations|artifacts)"',
        "{runs tool driver",
    ),
)
GATLING_ASSERTIONS: Final = Kind(
    "Gatling's assertions", Format.TESTS, ("{simulation assertions",), count=gatling.count_assertions
)
GATLING_STATISTICS: Final = Kind(
    "Gatling's statistics", Format.TESTS, ("{numberOfRequests ko",), count=gatling.count_requests
)
JMETER_STATISTICS: Final = Kind(
    "JMeter's statistics", Format.TESTS, ("{transaction sampleCount errorCount",), count=jmeter.count_statistics
)
JMETER_CSV: Final = Kind(
    "JMeter's CSV",
    Format.TESTS,
    (
        r'^(?="?\w+"? *[,;|\t][\w",;|\t .-]+(?:[\r\n]|$))'
        r"(?i:(?=.*\b(?:timeStamp|elapsed)\b)(?=.*\blabel\b).*\b(?:success|responseCode)\b)",
    ),
    count=jmeter.count_samples,
)
K6_SUMMARY: Final = Kind(
    "a summary of k6",
    Format.TESTS,
    ("{root_group", "{metrics iteration_duration", "{metrics http_req_duration"),
    count=k6.count_thresholds,
)
K6_MEASUREMENTS: Final = _tests(
    "k6's raw measurements", "use k6 run --summary-export FILE", "^metric_name,timestamp,", "{metric submetrics"
)
LOAD_TESTS: Final = (GATLING_ASSERTIONS, GATLING_STATISTICS, JMETER_CSV, JMETER_STATISTICS, JMETER_XML, K6_SUMMARY)

_KINDS: Final = (
    # These have the root element of a format that is read.
    _tests(
        "the XML of CppUnit or AUnit",
        _JUNIT,
        r"<TestRun\b[^>]*>\s*<(?:FailedTests|SuccessfulTests|Statistics)",
        check=companions.CPPUNIT,
    ),
    _tests("Allure's XML", _JUNIT, r"<test-suite\s[^>]*allure", check=companions.ALLURE_XML),
    XML_TESTS,
    JMETER_XML,
    SARIF,
    Kind(
        "Cucumber's JSON",
        Format.TESTS,
        (
            "[elements keyword",
            "[elements steps",
            "[elements before",
            "[elements after",
            "[keyword uri",
            "[keyword location status",
        ),
        count=cucumber.count_scenarios,
    ),
    K6_SUMMARY,
    GATLING_ASSERTIONS,
    GATLING_STATISTICS,
    JMETER_STATISTICS,
    JMETER_CSV,
    _tests(
        "JMeter's CSV without a header",
        "set jmeter.save.saveservice.print_field_names=true",
        r"^\d{13}([,;|\t])\d+\1[^\n]*\1(?:true|false)\b",
    ),
    K6_MEASUREMENTS,
    _tests("Locust's statistics", _JUNIT, '^"?Type"?,"?Name"?,"?Request Count'),
    _tests(
        "Robot Framework's JSON",
        "use its output.xml",
        r'^\{\s*"generator"\s*:\s*"R[oe]bot ',
        check=companions.check_robot,
    ),
    _tests(
        "Cucumber's messages",
        "use its formatter json or junit",
        "{meta protocolVersion implementation",
        check=companions.CUCUMBER,
    ),
    _tests(
        "the JSON of go test",
        "use gotestsum --junitfile FILE",
        "{Action Package",
        "{Action ImportPath",
        r'^\{(?:"Time":"[^"]*",)?"Action":"(?:start|run|output|pass|fail|skip)"',
        check=companions.check_go,
    ),
    _tests("the JSON of Jest or Vitest", _JUNIT, "{numFailedTests", check=companions.JEST),
    _tests("Mocha's JSON", _JUNIT, "{stats passes failures pending", check=companions.MOCHA),
    _tests("Playwright's JSON", "use --reporter=junit", "{config rootDir suites", check=companions.PLAYWRIGHT),
    _tests(
        "pytest's JSON",
        "use --junitxml",
        "{created exitcode root summary",
        r'^\{"pytest_version":',
        check=companions.PYTEST,
    ),
    _tests("CTRF", _JUNIT, "{results tool summary tests passed failed other", check=companions.CTRF),
    _tests(
        "RSpec's JSON", _JUNIT, "{examples summary_line", "{examples full_description file_path", check=companions.RSPEC
    ),
    _tests("Dart's JSON", _JUNIT, "{protocolVersion runnerVersion", check=companions.DART),
    _tests(
        "a result of Allure", _JUNIT, "{uuid historyId", "{uuid befores", "{uuid afters", check=companions.check_allure
    ),
    _tests("TAP", _JUNIT, r"^(?:TAP version \d+|1\.\.\d+)\r?\n", r"^(?:not )?ok 1\b", check=companions.check_tap),
    _tests("Boost.Test's XML", "use --log_format=JUNIT", r"<TestLog\b", check=companions.BOOST),
    _tests("Catch2's XML", "use --reporter junit", r"<Catch(?:2TestRun)?\b", check=companions.CATCH2),
    _tests(
        "CTest's XML for CDash",
        "use ctest --output-junit FILE",
        r"<Site\b[^>]*>\s*<Testing>",
        check=companions.check_ctest,
    ),
    _scan(
        "Trivy's JSON",
        "give the scan of an image to attest --scan, or use trivy --format sarif",
        "{SchemaVersion ArtifactName",
        "{Results Target",
        "[Target Vulnerabilities",
        check=companions.TRIVY,
    ),
    _scan(
        "Grype's JSON",
        "give the scan of an image to attest --scan, or use grype --output sarif",
        "{matches vulnerability artifact",
        "{matches source descriptor",
        check=companions.GRYPE,
    ),
    _scan("Semgrep's JSON", "use semgrep --sarif", "{results errors paths scanned", check=companions.SEMGREP),
    _scan(
        "Snyk's JSON",
        "use snyk --sarif-file-output=FILE",
        "{vulnerabilities packageManager",
        "[vulnerabilities packageManager",
        check=companions.SNYK,
    ),
    _scan("a report of ZAP", _SARIF, r"<OWASPZAPReport\b", "{@version @generated site"),
    _scan("Checkstyle's XML", _SARIF, r"<checkstyle\b", check=companions.CHECKSTYLE),
    _scan("the XML of SpotBugs", _SARIF, r"<BugCollection\b", check=companions.SPOTBUGS),
    _scan("PMD's XML", _SARIF, r"<pmd[\s>]", check=companions.PMD),
    # These use the words of reports, or are large.
    Kind(
        "coverage",
        None,
        (
            r"<(?:[Cc]overage\w*|phpunit|mutations)[\s/>]",
            r"<report\b[^>]*>\s*<(?:sessioninfo|group|package|counter)\b",
            r"<results>\s*<modules>",
            "{statementMap",
            "{executed_lines",
            "{mutants mutatorName",
        ),
    ),
    Kind("a page or a picture", None, (r"<(?i:html|svg)[\s/>]",)),
    Kind(
        "configuration",
        None,
        (
            r"<(?:project|jmeterTestPlan|[Cc]onfiguration|RunSettings|schema|stylesheet)[\s/>]",
            r"<suite\b(?![^>]*\b(?:fail|error|status|result))[^>]*>(?s:.*?)<(?:classes|packages|suite-files)\b",
            "{lockfileVersion",
            "[name matchedStatuses",
        ),
    ),
    Kind("a log", None, (r'^\{(?=[^\n]*"(?:level|severity)")(?=[^\n]*"(?:msg|message)")[^\n]{0,9999}\}\r?\n\{',)),
    Kind(
        "Playwright's note of a run that passed", None, (r'^\{\s*"status":\s*"passed",\s*"failedTests":\s*\[\]\s*\}',)
    ),
)
_PROLOG: Final = re.compile(
    r"(?:\s+|<\?.*?\?>|<!--.*?-->|<!DOCTYPE[^\[>]*(?:\[.*?\]\s*)?>)*+<(?:[\w.-]+:)?(?=([^\W\d][\w.-]*)[\s/>])",
    re.DOTALL | re.IGNORECASE,
)
_KEY: Final = re.compile(r'"([\w@]{1,40})"\s*:')
_READ_KINDS: Final = tuple(kind for kind in _KINDS if kind.count)
_READ_KEYS: Final = frozenset(
    key for kind in _READ_KINDS for sign in kind.signs if sign.startswith(("{", "[")) for key in sign[1:].split()
)


def kind_of(head: str, whole: Iterable[str] = ()) -> Kind | None:
    """The kind of the file that begins with this text; None if it is not known.

    If JSON does not show its kind there, its ``whole`` text is searched for the keys of the formats that are read.
    """
    prolog = _PROLOG.match(head)
    keys = set(_KEY.findall(head)) if head.startswith(("{", "[")) else set()

    def applies(sign: str) -> bool:
        if sign.startswith("<"):
            return prolog is not None and re.compile(sign[1:]).match(head, prolog.end()) is not None
        if sign.startswith("^"):
            return re.match(sign, head) is not None
        return head.startswith(sign[0]) and keys.issuperset(sign[1:].split())

    def first(candidates: Iterable[Kind]) -> Kind | None:
        return next((kind for kind in candidates if any(map(applies, kind.signs))), None)

    if (kind := first(_KINDS)) or not keys:
        return kind
    for text in overlapping(whole):
        keys |= _READ_KEYS.intersection(_KEY.findall(text))
    return first(_READ_KINDS)


def root_of(head: str) -> str | None:
    """The name of the root element; None if the text does not begin like XML."""
    prolog = _PROLOG.match(head)
    return prolog[1] if prolog else None
