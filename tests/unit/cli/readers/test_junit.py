"""JUnit and TRX reports in the shapes that real tools write."""

import pytest

from lockflight.readers.reports import xml_stream
from lockflight.readers.reports.files import count_tests
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals
from tests.unit.cli.readers import parse_junit

OK = '<testcase name="a"/>'
SUREFIRE = 'xmlns:xsi="urn:x" xsi:noNamespaceSchemaLocation="surefire-test-report.xsd"'
FLAKY = '<testcase name="b"><flakyFailure><stackTrace/></flakyFailure><flakyError/></testcase>'


def suite(body: str = OK, attributes: str = "") -> str:
    return f"<testsuite {attributes}>{body}</testsuite>"


def case(attributes: str = "", body: str = "") -> str:
    return f'<testcase name="b" {attributes}>{body}</testcase>'


def trx(*results: str, summary: str = '<ResultSummary outcome="Completed"/>') -> str:
    return f'<TestRun xmlns="urn:trx"><Results>{"".join(results)}</Results>{summary}</TestRun>'


def outcome(name: str, inner: str = "") -> str:
    return f'<UnitTestResult outcome="{name}"><InnerResults>{inner}</InnerResults></UnitTestResult>'


def failsafe(attributes: str = 'result="null" timeout="false"', errors: int = 0, message: str = "") -> str:
    counts = f"<completed>2</completed><errors>{errors}</errors><failures>0</failures><skipped>0</skipped>"
    return f"<failsafe-summary {attributes}>{counts}<failureMessage>{message}</failureMessage></failsafe-summary>"


FAILED = {
    "total of a suite": suite(OK, 'tests="1" errors="1"'),
    "total of the root": f'<testsuites failures="1">{suite()}</testsuites>',
    "total of a suite without cases": f"""<testsuites>{suite()}<testsuite errors="1"/></testsuites>""",
    "total of a nested suite": suite(suite(OK, 'failures=" 1.0 "'), 'failures="0"'),
    "status of a suite": suite(OK, 'status="FAILED"'),
    "error in the root": f"<testsuites><error/>{suite()}</testsuites>",
    "status without an element": suite(case('status="failed"')),
    "CTest": suite(case('status="fail"')),
    "CTest without the program": suite(OK + case('status="notrun"', '<skipped message="Unable to find executable"/>')),
    "Gatling": suite(case('status="false"')),
    "Bazel": suite(case('status="run" result="interrupted"')),
    "Ginkgo": suite(case('status="timedout"')),
    "Ginkgo interrupted": suite(f'<properties><property name="SuiteSucceeded" value="false"/></properties>{OK}'),
    "skipped and failed": suite(OK + case(body="<skipped/><failure/>")),
    "failure before a nested case": suite(case(body=f"<failure/>{OK}")),
    "failure in a wrapper": suite(case(body="<failures><failure/></failures>")),
    "Surefire after all reruns": suite(case(body="<rerunError/>")),
    "more failures than flaky attempts": suite(FLAKY, 'tests="4" failures="3"'),
    "a failure that is no extra attempt": suite(FLAKY, 'tests="1" failures="1"'),
    "aborted after a failure": suite(case(body="<failure/>") + '<testcase time="0"/>', 'tests="1"'),
    "Node.js after subtests": f"<testsuites>{suite()}<!-- pass 1 --><!-- fail 1 --></testsuites>",
    "Mocha after a hook": suite(case(body="<failure/>"), 'tests="1" errors="1" skipped="-1"'),
    "Failsafe errors": failsafe(errors=1),
    "Failsafe result": failsafe('result="255"'),
    "Failsafe timeout": failsafe('timeout="true"'),
    "Failsafe crash": failsafe(message="The forked VM terminated"),
    "TestNG setup": '<testng-results passed="1" failed="0"><test-method status="FAIL"/></testng-results>',
    "TRX result": trx(outcome("Passed"), outcome("Timeout")),
    "TRX result without an outcome": trx(outcome("Passed"), "<UnitTestResult/>"),
    "TRX data row": trx(outcome("Passed", outcome("Failed"))),
    "TRX aborted": trx(outcome("Passed"), summary='<ResultSummary outcome="Aborted"/>'),
    "TRX counter": trx(
        outcome("Passed"), summary='<ResultSummary outcome="Completed"><Counters error="1"/></ResultSummary>'
    ),
    "TRX crashed host": trx(
        outcome("Passed"), summary='<ResultSummary outcome="Completed"><RunInfo outcome="Error"/></ResultSummary>'
    ),
}


@pytest.mark.parametrize("name", FAILED)
def test_a_failure_counts_wherever_it_is_stated(name):
    assert parse_junit(FAILED[name].encode()).failed > 0


PASSED = {
    "Surefire counts flaky attempts": (suite(FLAKY, f'{SUREFIRE} tests="3" failures="1" errors="1"'), 1, 0),
    "Surefire with nested classes": (suite(OK, f'{SUREFIRE} tests="0"'), 1, 0),
    "Mocha omits pending tests": (f'<testsuites tests="3" skipped="2">{suite()}</testsuites>', 1, 0),
    "Catch2 counts assertions": (suite(case('status="run"'), 'tests="70"'), 1, 0),
    "Boost counts only what ran": (suite(OK + case(body="<skipped/>"), 'tests="1" skipped="1"'), 2, 1),
    "Jest has no number": (suite(OK, 'errors="NaN" failures=""'), 1, 0),
    "GoogleTest": (suite(OK + case('status="notrun" result="suppressed"'), 'tests="2" disabled="1"'), 2, 1),
    "CTest skips": (suite(OK + case('status="notrun"', '<skipped message="SKIP_RETURN_CODE=77"/>')), 2, 1),
    "Gatling": (suite(case('status="true"', "<system-out>Global</system-out>"), 'tests="1" failures="0"'), 1, 0),
    "PHPUnit": (suite(suite(case(body="<warning/>"), 'tests="1"'), 'tests="1" warnings="1"'), 1, 0),
    "markup in output": (suite(case(body="<system-out><![CDATA[<failure/>]]></system-out>")), 1, 0),
    "colors in output": (suite(case(body="<system-out>\x1b[31m &#27;[0m &#x1B;</system-out>")), 1, 0),
    "space before the declaration": (f'\n<?xml version="1.0"?><!DOCTYPE testsuite>{suite()}', 1, 0),
    "Node.js": (f"<testsuites>{OK}<!-- fail 0 --><!-- cancelled 0 --></testsuites>", 1, 0),
    "Failsafe": (failsafe(), 2, 0),
    "TRX": (trx(outcome("Passed"), outcome("NotExecuted")), 2, 1),
}


@pytest.mark.parametrize("name", PASSED)
def test_a_successful_run_passes(name):
    report, tests, skipped = PASSED[name]
    assert parse_junit(report.encode()) == Totals(tests, 0, skipped)


@pytest.mark.parametrize(
    "report",
    [
        suite(case('status="notrun" result="suppressed"')),
        suite(case('status="disabled"')),
        suite(case(body="<ignored/>")),
        suite(OK, 'tests="1" skipped="1"'),
        suite(OK, 'tests="0"'),
        suite("", 'tests="5"'),
        suite(f'<properties><property name="DryRun" value="true"/></properties>{OK}'),
        trx(outcome("NotExecuted")),
        trx(),
    ],
)
def test_tests_that_did_not_run_do_not_pass(report):
    totals = parse_junit(report.encode())
    assert (totals.failed, totals.skipped) == (0, totals.tests)


@pytest.mark.parametrize(
    ("report", "says"),
    [
        (suite('<testcase time="0.000"/>', 'tests="0"'), "aborted"),
        (suite(OK + '<testcase time="0.000"/>', 'tests="1"'), "aborted"),
        (suite(OK + '<testcase time="0.000"/>', 'tests="4"'), "aborted"),
        (suite()[:-4], "truncated"),
        (suite() + suite(case(body="<failure/>")), "junk after document element"),
        (suite(OK + "\0\0\0"), "not valid XML"),
        (suite(case('status="kaputt"')), 'the status "kaputt"'),
        (suite(OK, 'failures="some"'), 'failures="some" is not a count'),
        (suite(OK, 'failures="-1" errors="1"'), "is not a count"),
        (trx(outcome("Passed"), summary=""), "did not finish"),
    ],
)
def test_what_cannot_be_judged_is_refused_with_the_cause(report, says):
    with pytest.raises(ReportError, match=says):
        parse_junit(report.encode())


@pytest.mark.parametrize(
    ("declared", "actual", "name"),
    [
        ("Shift_JIS", "cp932", "表①"),
        ("Windows-31J", "cp932", "表"),
        ("GBK", "gbk", "支付"),
        ("Big5", "big5", "許"),
        ("EUC-KR", "euc_kr", "결제"),
        ("windows-1252", "cp1252", "€"),
        ("x-windows-874", "cp874", "ก"),
        ("UTF-8", "utf-8-sig", "ä"),
        ("UTF-8", "utf-16", "ä"),
        ("UTF-16", "utf-8", "ä"),
        ("UTF-16", "utf-16-be", "ä"),
        ("UTF-32", "utf-32", "ä"),
    ],
)
def test_the_encoding_changes_no_count(declared, actual, name):
    declaration = f'<?xml version="1.0" encoding="{declared}"?>'
    failed = declaration + suite(f'<testcase name="{name}"><failure>{name}</failure></testcase>{OK}')
    assert parse_junit(failed.encode(actual)) == Totals(2, 1, 0)


def test_invalid_bytes_in_output_do_no_harm():
    assert parse_junit(suite(case(body="<system-out>ä</system-out><failure/>")).encode("latin-1")).failed == 1


def test_a_reference_may_be_split_between_chunks():
    assert count_tests(PASSED["colors in output"][0]) == (Totals(1, 0, 0), False)


def test_only_a_tag_has_to_fit_into_memory(monkeypatch):
    monkeypatch.setattr(xml_stream, "MAX_TAG_BYTES", 1000)
    filler = ["x" * 100] * 100
    assert count_tests([f"<testsuite>{OK}<![CDATA[", *filler, "]]>", *filler, "</testsuite>"])[0].passed
    with pytest.raises(ReportError, match="a tag in it has more than 1000 bytes"):
        count_tests(['<testsuite name="', *filler, '"/>'])
