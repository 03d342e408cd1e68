"""The files that tools put beside their reports."""

import gzip
import shutil
from pathlib import Path

import pytest

from lockflight.readers.reports import judge
from lockflight.readers.reports.files import read_source
from lockflight.readers.reports.text import ReportError

JUNIT = '<testsuite><testcase name="a"/></testsuite>'
DATA = '{"payment": "p-1", "status": "FAILED"}'
# The text, and what replaces its @ after a run that passed and after one that failed.
COMPANIONS = [
    ('{"uuid":"1","historyId":"1","steps":[{"status":"failed"}],"status":"@"}', "passed", "broken"),
    ('{"uuid":"1","afters":[{},{"status":"@"}]}', "passed", "failed"),
    ('{"numFailedTests":0,"log":"' + "a" * 300_000 + '","success":@}', "true", "false"),
    ('{"stats":{"passes":1,"pending":0,"failures":@}}', "0", "1"),
    ('{"config":{"rootDir":""},"suites":[{}],"errors":[@],"stats":{"unexpected":0}}', "", "{}"),
    ('{"meta":{"protocolVersion":1,"implementation":1}}\n{"testRunFinished":{"success":@}}', "true", "false"),
    ('{"created":1,"exitcode":@,"root":"","summary":{}}', "0", "2"),
    ('{"results":{"tool":{},"summary":{"tests":1,"passed":1,"failed":@,"other":0}}}', "0", "1"),
    ('{"examples":[],"summary_line":"","summary":{"failure_count":@}}', "0", "1"),
    ('{"protocolVersion":1,"runnerVersion":1}\n{"success":@}', "true", "false"),
    ('{"generator":"Robot 7","suite":{"status":"@"}}', "PASS", "FAIL"),
    ('{"Action":"start","Package":"a"}\n{"Action":"@","Package":"a"}', "pass", "fail"),
    ("1..2\nnot ok 1 # TODO\n@ 2", "ok", "not ok"),
    ('<test-suite xmlns="allure"><test-case status="@"/></test-suite>', "passed", "broken"),
    ("<TestRun><FailedTests>@</FailedTests></TestRun>", "", "<FailedTest/>"),
    ("<TestLog>@</TestLog>", "", "<Error/>"),
    ('<Catch><OverallResult success="@"/></Catch>', "true", "false"),
    ('<Site><Testing><Test Status="@"/></Testing></Site>', "passed", "failed"),
    ('{"Results":[{"Target":"a","Vulnerabilities":[@]}]}', "", "{}"),
    ('{"matches":[@],"source":{},"descriptor":{}}', "", "{}"),
    ('{"results":[@],"errors":[],"paths":{"scanned":[]}}', "", "{}"),
    ('{"vulnerabilities":[@],"packageManager":"npm"}', "", "{}"),
    ("<checkstyle>@</checkstyle>", "", "<error/>"),
    ("<BugCollection><Errors/>@</BugCollection>", "", "<BugInstance />"),
    ('{"Action":"start"}\n{"Action":"@"}', "pass", "fail"),
    ('{"ImportPath":"a","Action":"@"}', "build-output", "build-fail"),
    (
        '{"examples":[{"file_path":"a","full_description":"' + "a" * 300_000 + '"}],"summary":{"failure_count":@}}',
        "0",
        "1",
    ),
    (
        '{"generator":"Robot 7","suite":{"suites":[{"tests":[{"body":[{"status":"FAIL"}],"status":"@"}]}]}}',
        "PASS",
        "FAIL",
    ),
    ('{"generator":"Robot 7","suite":{"teardown":{"status":"@"},"status":"PASS"}}', "PASS", "FAIL"),
    (
        '<test-suite xmlns="allure"><test-case status="@"><step status="failed"/></test-case></test-suite>',
        "passed",
        "failed",
    ),
    ("<TestRun><FailedTests/><Statistics><Errors>@</Errors></Statistics></TestRun>", "0", "1"),
    (
        '<Site><Testing><Test Status="notrun"><NamedMeasurement name="Completion Status">\n<Value>@</Value>'
        "</NamedMeasurement></Test></Testing></Site>",
        "Disabled",
        "Unable to find executable",
    ),
    ('{"results":[],"errors":[{"level":"@"}],"paths":{"scanned":[]}}', "warn", "error"),
    ('[{"vulnerabilities":[@],"packageManager":"npm"}]', "", "{}"),
    ("<BugCollection><Error>@</Error></BugCollection>", "", "<AnalysisError/>"),
    ("<pmd>@</pmd>", "", "<violation/>"),
]


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def verdict(files, source="out"):
    for name, text in files.items():
        Path("out", name).parent.mkdir(parents=True, exist_ok=True)
        Path("out", name).write_text(text)
    return judge([read_source(Path(source))], fail_on="error")


@pytest.mark.parametrize(("text", "good", "bad"), COMPANIONS, ids=lambda value: value[:20])
def test_a_companion_can_prevent_a_pass_but_proves_none(text, good, bad):
    with pytest.raises(ReportError, match="which is not read"):
        verdict({"other": text.replace("@", good)})
    beside = verdict({"junit.xml": JUNIT})
    assert beside.passed
    assert beside.digest == verdict({}, "out/junit.xml").digest
    with pytest.raises(ReportError, match=r"(shows a failure|has findings)(?!.*--ignore-report)"):
        verdict({"other": text.replace("@", bad)})
    with pytest.raises(ReportError, match=r"^out/other: (?!.*--ignore-report)"):
        verdict({"other": text.replace("@", good)[:-3]})


def test_a_failed_run_is_recorded_with_its_companions():
    failed = JUNIT.replace("/>", "><failure/></testcase>")
    assert not verdict({"jest.json": '{"numFailedTests":1}', "junit.xml": failed}).passed


def test_requests_that_may_fail_do_not_excuse_a_companion():
    gatling = {"assertions.xml": JUNIT, "stats.json": '{"numberOfRequests":{"total":9,"ko":1}}'}
    with pytest.raises(ReportError, match="shows a failure"):
        verdict({"jest.json": '{"numFailedTests":1}', **gatling})


def test_each_run_of_k6_needs_its_summary():
    raw = '{"metric":"a","data":{"submetrics":null}}'
    summary = '{"root_group":{},"metrics":{"iterations":{"count":1,"thresholds":{"count>0":false}}}}'
    with pytest.raises(ReportError, match=r"--summary-export FILE$"):
        verdict({"junit.xml": JUNIT, "raw.json": raw})
    assert verdict({"summary.json": summary, "raw.csv": "metric_name,timestamp,"}).passed
    with pytest.raises(ReportError, match="--summary-export"):
        verdict({"second.json": raw})


@pytest.mark.parametrize("name", ["test-classes/a.json", "resources/test/a.json", f"{'a' * 36}-attachment.json"])
@pytest.mark.parametrize("source", ["out", "out/*"])
def test_the_data_of_tests_is_ignored_but_no_report_among_it(name, source):
    assert verdict({"junit.xml": JUNIT, name: DATA}, source).passed
    assert not verdict({name: JUNIT.replace("/>", "><failure/></testcase>")}, source).passed


def test_a_folder_that_the_user_names_is_not_taken_for_data():
    with pytest.raises(ReportError, match="may be a report"):
        verdict({"classes/junit.xml": JUNIT, "classes/a.json": DATA}, "out/classes")


def test_the_advice_names_a_folder_only_if_that_hides_no_result():
    with pytest.raises(ReportError, match=r"--ignore-report out/data$"):
        verdict({"junit.xml": JUNIT, "data/a.json": DATA})
    with pytest.raises(ReportError, match=r"--ignore-report out/data/a\.json$"):
        verdict({"data/z.xml": JUNIT})
    with pytest.raises(ReportError, match=r"it is empty(?!.*--ignore-report)"):
        verdict({"data/z.xml": ""})


def test_a_failure_of_go_test_is_seen_after_other_output():
    with pytest.raises(ReportError, match="action fail"):
        verdict({"junit.xml": JUNIT, "go.json": 'go: downloading a\n{"Action":"fail","Package":"a"}'})


def test_an_empty_file_is_ignored_only_if_its_name_shows_that_it_is_no_report():
    assert verdict({"junit.xml": JUNIT, "coverage-final.json": "", "data.csv": ""}).passed
    with pytest.raises(ReportError, match="it is empty"):
        verdict({"data-tests.json": ""})


@pytest.mark.parametrize("packing", ["zip", "tar", "gztar", "bztar", "xztar", "gzip"])
@pytest.mark.parametrize("report", [JUNIT, DATA, "", '{"a": ['])
def test_an_archive_is_judged_by_its_content(packing, report):
    def with_archive(text):
        Path("a.json").write_text(text)
        if packing == "gzip":
            Path("out/a.json.gz").write_bytes(gzip.compress(text.encode()))
        else:
            shutil.make_archive("out/a", packing, ".", "a.json")
        return verdict({})

    verdict({"junit.xml": JUNIT})
    assert with_archive('{"name": "app"}').passed
    with pytest.raises(ReportError, match="unpack it"):
        with_archive(report)
