"""Evidence from the command line, and JUnit reports that may be hostile."""

from pathlib import Path

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.cli.releases import evidence
from lockflight.readers.reports import files
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals
from tests.unit.cli.readers import parse_junit

REPORT = b"""<?xml version="1.0"?><testsuites><testsuite tests="99" failures="0">
<testcase name="a"/><testcase name="b"><skipped/></testcase><testcase name="c"><system-out>ok</system-out></testcase>
</testsuite></testsuites>"""


def test_test_cases_are_counted_instead_of_trusting_the_totals() -> None:
    assert parse_junit(REPORT) == Totals(tests=3, failed=0, skipped=1)


@pytest.mark.parametrize("tag", ["failure", "error"])
def test_one_failed_case_fails_the_report(tag: str) -> None:
    totals = parse_junit(
        f"<testsuite failures='0'><testcase><{tag}/><{tag}/></testcase><testcase/></testsuite>".encode()
    )
    assert totals == Totals(tests=2, failed=1, skipped=0)
    assert not totals.passed


def test_an_error_in_a_suite_fails_the_report() -> None:
    assert not parse_junit(b"<testsuite><error>no database</error><testcase/></testsuite>").passed


def test_an_xml_namespace_does_not_hide_a_failure() -> None:
    assert not parse_junit(b"<j:testsuite xmlns:j='urn:j'><j:testcase><j:failure/></j:testcase></j:testsuite>").passed


@pytest.mark.parametrize(
    ("report", "says"),
    [
        (b'<!DOCTYPE t [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;">]><testsuite>&b;</testsuite>', "document type"),
        (b'<!DOCTYPE t [<!ENTITY x SYSTEM "file:///etc/passwd">]><testsuite>&x;</testsuite>', "document type"),
        (b'<!DOCTYPE testsuite SYSTEM "http://example.com/x.dtd"><testsuite/>', "document type"),
        (b"<testsuite>&undefined;</testsuite>", "not valid XML"),
        (b"<testsuite>", "not valid XML"),
        (b"", "it is empty"),
        (b"\x00\xff\xfe", "not text in UTF-8"),
        (b"<html><testcase/></html>", "its root element is <html>"),
        (b"<testsuite>" + b"<a>" * 100, "nested"),
    ],
)
def test_a_hostile_report_is_refused(report: bytes, says: str) -> None:
    with pytest.raises(ReportError, match=says):
        parse_junit(report)


def test_a_huge_report_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "MAX_BYTES", 10)
    with pytest.raises(ReportError, match="at most 10"):
        parse_junit(REPORT)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_parsed_or_refused(report: bytes) -> None:
    try:
        parse_junit(report)
    except ReportError:
        return


def _convert(text: str) -> evidence.ParsedEvidence:
    (parsed,) = evidence.parse_evidence([text], leave_out=())
    return parsed


def test_evidence_can_have_a_url() -> None:
    given_word = _convert("static-analysis=Passed:https://ci.example/7").evidence
    assert given_word.dump() == {"type": "static-analysis", "result": "Passed", "url": "https://ci.example/7"}


def test_the_default_type_of_a_report_is_unit_tests(tmp_path: Path) -> None:
    path = tmp_path / "junit.xml"
    path.write_bytes(REPORT)
    plain, named = _convert(str(path)), _convert(f"integration-tests={path}")
    assert (plain.evidence.type, named.evidence.type) == ("unit-tests", "integration-tests")
    assert plain.evidence.result == "Passed"
    assert plain.evidence.digest is not None
    assert plain.remark == f"unit-tests: {path}: 3 tests, 0 failed, 1 skipped"


def test_a_report_with_failures_is_failed_evidence(tmp_path: Path) -> None:
    path = tmp_path / "junit.xml"
    path.write_bytes(b"<testsuite><testcase><failure/></testcase></testsuite>")
    assert _convert(str(path)).evidence.result == "Failed"


def test_a_report_without_executed_tests_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "junit.xml"
    path.write_bytes(b"<testsuite><testcase><skipped/></testcase></testsuite>")
    with pytest.raises(click.BadParameter, match="cannot serve as evidence"):
        _convert(str(path))


@pytest.mark.parametrize("text", ["unit-tests", "unit-tests=Maybe", "Unit=Passed", "=Passed", "/nonexistent/r.xml"])
def test_invalid_evidence_is_invalid_usage(text: str) -> None:
    with pytest.raises(click.BadParameter):
        _convert(text)
