"""NUnit, xUnit.net, Robot Framework, Cucumber, and load tests, alone and in folders with other files."""

import json
import zipfile
from contextlib import suppress
from pathlib import Path

import pytest

from lockflight.readers.reports import jmeter, judge
from lockflight.readers.reports.files import read_source
from lockflight.readers.reports.kinds import Format
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals
from tests.unit.cli import fakes
from tests.unit.cli.fakes import FakeApi
from tests.unit.cli.readers.test_junit import OK, case, failsafe, suite
from tests.unit.cli.readers.test_sarif import log, run
from tests.unit.cli.readers.test_several import attest, results
from tests.unit.cli.test_attest_release import NAME


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("all").mkdir()
    Path("all/TEST-unit.xml").write_text(suite())
    Path("all/lint.sarif").write_text(log(run()))


def nunit(*cases, suite='result="Passed"', root="test-run", totals=""):
    tests = "".join(f"<test-case {each}/>" for each in cases)
    return f"<{root} {totals}><test-suite {suite}>{tests}</test-suite></{root}>"


def nunit2(*cases, **attributes):
    return nunit(*cases, root="test-results", **{"suite": 'success="True"', **attributes})


def xunit(*names, more=""):
    tests = "".join(f'<test result="{each}"/>' for each in names)
    assembly = f'<assembly name="a" total="1"><errors/><collection>{tests}</collection></assembly>'
    return f"<assemblies>{assembly}{more}</assemblies>"


def step(tag, status, body=""):
    return f'<{tag}>{body}<status status="{status}"/></{tag}>'


def robot(body, totals='fail="0"'):
    statistics = f"<statistics><total><stat {totals}/></total><suite><stat/></suite></statistics>"
    return f'<robot generator="Robot 7">{step("suite", "PASS", body)}{statistics}<errors/></robot>'


def result(status, **more):
    return {"result": {"status": status}, **more} if status else {}


def scenario(*statuses, **more):
    return {"type": "scenario", "steps": [result(each) for each in statuses], **more}


def cucumber(*elements, **more):
    return json.dumps([{"keyword": "Feature", "elements": elements, **more}])


def jtl(*samples):
    return f'<testResults version="1.2">{"".join(samples)}</testResults>'


def table(*successes):
    return "timeStamp,elapsed,label,success,bytes\n" + "".join(f'1,2,"Pay,\n""now""",{each},3\n' for each in successes)


def k6(threshold, iterations=3, **metrics):
    values = {"min": 1, "max": 9}
    wrap = (lambda each: {"values": each}) if isinstance(threshold, dict) else dict
    metrics["lag"] = metrics.get("lag", wrap(values)) | (
        {} if threshold is None else {"thresholds": {"max<10": threshold}}
    )
    if iterations:
        metrics["iterations"] = wrap({"count": iterations})
    return json.dumps({"metrics": metrics, "root_group": {}})


def assertions(*values):
    return json.dumps({"simulation": "a", "assertions": [{"result": each} for each in values]})


def stats(total, ko):
    return json.dumps({"type": "GROUP", "stats": {"numberOfRequests": {"total": total, "ko": ko}}})


def dashboard(errors):
    return json.dumps({"Total": {"transaction": "Total", "sampleCount": 2, "errorCount": errors}})


GOOD, GOOD_TEST = 'result="Passed"', step("test", "PASS")
SAMPLE = '<httpSample s="true"/>'
CHECKS = {"passes": 9, "fails": 1}
TOLERATED = CHECKS | {"thresholds": {"rate>0.8": False}}


def tagged(*tags):
    return {"checks": {"passes": 18, "fails": 2}} | {f"checks{{{each}}}": TOLERATED for each in tags}


PASSED = {
    "NUnit 3": (nunit(GOOD, 'result="Warning"', 'result="Skipped"', 'result="Inconclusive"'), 4, 2),
    "NUnit 2.4": (nunit2('executed="True" success="True"', 'executed="False"'), 2, 1),
    "Pester": (nunit2('result="Success"', 'result="Ignored" success="False"', suite='result="Ignored"'), 2, 1),
    "xUnit.net": (xunit("Pass", "Skip", "NotRun", more="<assembly/>"), 3, 2),
    "xUnit.net 1": ('<assembly total="1"><class><test result="Pass"/></class></assembly>', 1, 0),
    "Robot with a caught failure": (robot(step("test", "PASS", step("kw", "FAIL") + step("kw", "NOT RUN"))), 1, 0),
    "Robot with deep keywords": (
        robot(step("test", "PASS", "<kw>" * 200 + "</kw>" * 200) + step("test", "SKIP")),
        2,
        1,
    ),
    "Cucumber": (cucumber(scenario("passed", type="background"), scenario("passed"), scenario("skipped")), 2, 1),
    "behave": (cucumber(scenario("", type="background"), scenario("passed"), scenario("", status="skipped")), 2, 1),
    "JMeter's XML": (
        jtl('<sample s="true"><assertionResult><failure>false</failure></assertionResult></sample>'),
        1,
        0,
    ),
    "JMeter's CSV": (table("true") + table("TRUE"), 2, 0),
    "JMeter's CSV with tabs": ("timeStamp\telapsed\tlabel\tsuccess\r\n1\t2\ta,b\ttrue\r\n", 1, 0),
    "JMeter's dashboard": (dashboard(0), 2, 0),
    "k6's export": (k6(False), 1, 0),
    "k6's handleSummary": (k6({"ok": True}), 1, 0),
    "k6 with checks that may fail": (k6(False, checks=CHECKS | {"thresholds": {"rate>0.8": False}}), 2, 0),
    "k6 with tags that cover all failed checks": (k6(False, **tagged("kind:a", "kind:b")), 3, 0),
    "k6 with requests that may fail": (k6(False, http_req_failed=TOLERATED), 2, 0),
    "k6 with other statistics": (k6(False, lag={"med": 0, "p(99.9)": 1}), 1, 0),
    "k6 with a counter of no errors": (k6(False, lag={"count": 0, "rate": 0}), 1, 0),
    "k6 with many metrics": (k6(False, **{f"{each:0300}": {} for each in range(1000)}), 1, 0),
    "Cucumber with a screenshot first": (
        json.dumps([{"elements": [{"after": [result("passed", data="a" * 300_000)], **scenario("passed")}]}]),
        1,
        0,
    ),
    "JMeter's CSV with a long field": (table("true").replace("Pay", "a" * 900_000), 1, 0),
    "Gatling": (assertions(True, True), 2, 0),
    "JUnit with a wrapper": (suite(f"<testcases>{OK}</testcases>"), 1, 0),
    "JUnit with an attachment": (suite(case(body="<attachments><file/></attachments>") + "<host/>"), 1, 0),
}
FAILED = {
    "NUnit test": nunit(GOOD, 'result="Failed"'),
    "NUnit teardown": nunit(GOOD, suite='result="Failed" site="TearDown"'),
    "NUnit assembly that cannot be loaded": nunit(GOOD, suite='result="Skipped" runstate="NotRunnable"'),
    "NUnit invalid test": nunit(GOOD, 'result="Skipped" label="Invalid"'),
    "NUnit total": nunit2('success="True"', totals='errors="1"'),
    "NUnit 2.4": nunit2('success="True"', 'executed="True" success="False"'),
    "xUnit.net test": xunit("Pass", "Fail"),
    "xUnit.net cleanup": xunit("Pass").replace("<errors/>", "<errors><error/></errors>"),
    "Robot test": robot(GOOD_TEST + step("test", "FAIL")),
    "Robot teardown": robot(GOOD_TEST + step("kw", "FAIL")),
    "Robot total": robot(GOOD_TEST, 'fail="1"'),
    **{
        f"Cucumber {each}": cucumber(scenario("passed"), scenario(each, "skipped"))
        for each in ("failed", "undefined", "pending", "ambiguous", "pending_warn")
    },
    "Cucumber background": cucumber(scenario("failed", type="background"), scenario("skipped"), scenario("passed")),
    "Cucumber hook": cucumber(scenario("passed", after=[result("failed")])),
    "Cucumber hook of a step": cucumber(scenario(steps=[result("passed", after=[result("failed")])])),
    "behave hook": cucumber(scenario("passed", status="hook_error")),
    "behave hook of a feature": cucumber(scenario("passed"), status="hook_error"),
    "JMeter sample in a sample": jtl('<sample s="true"><httpSample s="false"/></sample>'),
    "JMeter assertion": jtl('<sample s="true"><assertionResult><error>true</error></assertionResult></sample>'),
    "JMeter's CSV": table("true", "false"),
    "JMeter's CSV with a padded header": "timeStamp ,elapsed ,label ,success \n1,2,Pay,false\n",
    "JMeter's dashboard": dashboard(1),
    "k6's export": k6(True),
    "k6's handleSummary": k6({"ok": False}),
    "Gatling": assertions(True, False),
    "Gatling's statistics": stats(5, 1),
}
REFUSED = {
    "NUnit that only lists": (nunit(GOOD, 'name="a"'), "has no result"),
    "NUnit status": (nunit(GOOD, 'result="Odd"'), 'status "Odd"'),
    "NUnit element": (nunit(GOOD).replace("<test-case", "<theory/><test-case"), "<theory> in <test-suite>"),
    "xUnit.net that did not finish": (xunit("Pass", more='<assembly name="b"/>'), "aborted"),
    "Robot dry run": (robot(step("test", "PASS", step("kw", "NOT RUN"))), "--dryrun"),
    "Robot element": (robot(GOOD_TEST + "<task/>"), "<task> in <suite>"),
    "behave aborted": (cucumber(scenario("passed"), scenario("", status="untested")), "aborted"),
    "Cucumber step without a result": (cucumber(scenario("passed", "")), "aborted"),
    "Cucumber status": (cucumber(scenario("passed", "odd")), 'status "odd"'),
    "JMeter without samples": (jtl(), "no samples"),
    "JMeter without s": (jtl("<sample/>"), "saveservice.successful"),
    "JMeter's CSV without samples": (table(), "no samples"),
    "JMeter's CSV truncated": (table("true") + "1,2,Pay,true", "truncated"),
    "JMeter's CSV without a header": ("1700000000000,5,Pay,200,OK,a,text,false\n", "print_field_names"),
    "k6 without thresholds": (k6(None), "no thresholds"),
    "k6 after a failed setup": (k6(False, iterations=0), "setup failed"),
    "k6 without measurements": (k6(False, lag={"min": 0, "max": 0}), "nothing was measured"),
    "k6 with failed checks": (k6(False, checks=CHECKS), "1 checks failed"),
    "k6 with failed checks of another tag": (k6(False, **tagged("kind:a")), "1 checks failed"),
    "k6 with tags that may overlap": (k6(False, **tagged("kind:a", "kind: a", "team:b")), "1 checks failed"),
    "k6 with failed requests": (k6(False, http_req_failed=CHECKS), "9 requests failed"),
    "k6 with other statistics of nothing": (k6(False, lag={"avg": 0, "p(95)": 0}), "nothing was measured"),
    "k6 threshold without a result": (k6({}), "no result"),
    "Gatling without assertions": (assertions(), "no assertions"),
    "Gatling's statistics alone": (stats(5, 0), "nothing to judge"),
    "JUnit with other tests": (suite(OK + '<test-case name="a"/>'), "<test-case> in <testsuite>"),
    "JUnit with only unknown elements": (suite("<entry/>"), "<entry> in <testsuite>"),
    "JUnit with an unknown failure": (suite(case(body="<crashed/>")), "<crashed> in <testcase>"),
    "JUnit with a status as text": (suite(case(body="<status>failed</status>")), "<status> in <testcase>"),
    "Trivy": (
        '{"SchemaVersion": 2, "ArtifactName": "a", "Results": [{"Severity": "HIGH"}]}',
        "Trivy's JSON.*attest --scan.*--format sarif",
    ),
    "Grype": ('{"matches": [{}], "source": {}, "descriptor": {}}', "Grype's JSON.*--output sarif"),
    "go test": ('{"Action":"fail","Package":"a"}\n', "go test"),
    "TAP": ("TAP version 13\nnot ok 1\n", "TAP"),
}


def verdict(text, path="report", encoding="utf-8"):
    Path(path).write_bytes(text.encode(encoding))
    return judge([read_source(Path(Path(path).parts[0]))], fail_on="error")


@pytest.mark.parametrize("name", PASSED)
def test_a_successful_run_passes(name):
    text, tests, skipped = PASSED[name]
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be")[: 3 if "CSV" in name else 4]:
        assert verdict(text, encoding=encoding).summary == f"report: {tests} tests, 0 failed, {skipped} skipped"
    assert verdict(text, "all/report").passed


@pytest.mark.parametrize("name", FAILED)
def test_a_failure_counts_alone_and_in_a_folder(name):
    assert not verdict(FAILED[name]).passed
    assert not verdict(FAILED[name], "all/report").passed


@pytest.mark.parametrize("name", REFUSED)
def test_what_cannot_be_judged_is_refused_alone_and_in_a_folder(name):
    text, says = REFUSED[name]
    for path in ("report", "all/report"):
        with pytest.raises(ReportError, match=f"^{path}: .*{says}"):
            verdict(text, path)


@pytest.mark.parametrize(
    "text",
    [
        nunit('result="Skipped"'),
        robot(GOOD_TEST, 'skip="1"'),
        cucumber(scenario("skipped", before=[result("passed")])),
        cucumber(scenario(steps=[result("passed", hidden=True)])),
    ],
)
def test_tests_that_did_not_run_do_not_pass(text):
    with pytest.raises(ReportError, match="none of its tests ran"):
        verdict(text)


@pytest.mark.parametrize("content", [b"RUN\tShop\tshop\t1\n", b"ASSERTION\tAAEC\n", b"\0\0\0\0\x063.13.1\xff"])
def test_a_run_of_gatling_that_left_only_its_log_does_not_let_its_folder_pass(content):
    Path("all/shop/js").mkdir(parents=True)
    Path("all/shop/simulation.log").write_bytes(content)
    Path("all/simulation.log").write_text("the log of another program")
    with pytest.raises(ReportError, match=r"shop/simulation\.log: it is the log of a run of Gatling"):
        read_source(Path("all"))
    Path("all/shop/js/assertions.xml").write_text(suite())
    assert judge([read_source(Path("all"))], fail_on="error").passed


@pytest.mark.parametrize("name", ["Cucumber", "k6's export", "Gatling", "JMeter's XML"])
def test_no_truncated_report_lets_a_folder_pass(name):
    text = PASSED[name][0]
    for end in range(0, len(text), 3):
        with pytest.raises(ReportError):
            verdict(text[:end], "all/report.xml" if text.startswith("<") else "all/report.json")


@pytest.mark.parametrize("name", ["Cucumber", "k6's handleSummary", "Gatling", "JMeter's dashboard"])
def test_a_value_of_any_type_in_any_place_is_read_or_refused(name):
    def variants(value):
        yield from (None, -1, "a", [[]], {})
        if isinstance(value, dict):
            yield from (value | {key: other} for key in value for other in variants(value[key]))
        elif isinstance(value, list):
            yield from ([*value[:-1], other] for other in variants(value[-1]))

    for variant in variants(json.loads(PASSED[name][0])):
        with suppress(ReportError):
            verdict(json.dumps(variant))


@pytest.mark.parametrize(
    ("name", "text"), [("assertions.json", assertions(True)), ("assertions.xml", suite(case('status="true"')))]
)
def test_the_assertions_of_gatling_say_how_many_requests_may_fail(name, text):
    Path("all", name).write_text(text)
    assert verdict(stats(100, 1), "all/stats.json").passed
    Path("all/other").mkdir()
    assert not verdict(stats(100, 1), "all/other/stats.json").passed
    with pytest.raises(ReportError, match="made no request"):
        verdict(stats(0, 0), "all/other/stats.json")


def test_the_samples_do_not_depend_on_where_a_chunk_ends(monkeypatch):
    text = table("true", "false", "true").replace("\n", "\r\n")
    assert jmeter.count_samples(text) == jmeter.count_samples([text]) == Totals(3, 1, 0)
    monkeypatch.setattr(jmeter, "MAX_LINE", 100)
    for endless in ("a", 'a","\n'):
        with pytest.raises(ReportError, match="more than 100 characters"):
            jmeter.count_samples([table("true"), '"', *[endless] * 200])


SUSPECTS = {
    "comment.json": "// Gatling\n" + assertions(False),
    "padded.csv": "name , verdict\na , FAIL \n",
    "root.xml": "<TestSummary/>",
    "attribute.xml": '<run><step outcome="FAILED"/></run>',
    "late.json": json.dumps({"picture": "a" * 300_000, "steps": [{"state": "failed"}]}),
    "count.json": '{"numFailed": 1}',
    "lines.ndjson": '{"name": "a"}\n{"ok": false}\n',
    "table.csv": "name;verdict\na;FAIL\n",
    "scan.json": '{"items": [{"severity": "high"}]}',
    "junit.xml.gz": "\x1f",
    "damaged.zip": "PK",
    "results.tar.gz": "\x1f",
}
UNFINISHED = {
    **{f"empty.{suffix}": "" for suffix in ("jtl", "csv", "json", "jsonl", "ndjson")},
    "truncated.json": '{"failures": [',
    "assertions.xml": suite("", 'tests="0"'),
    "nunit3.xml": '<test-run total="5" passed="5" result="Passed"/>',
    "nunit2.xml": '<test-results total="5" failures="0"><test-suite><results/></test-suite></test-results>',
}
COMPANIONS = {
    "a.txt": "Tests run: 1, Failures: 0",
    "a-output.txt": '{"status": "failed"}',
    "test.log": "1..1\nok 1\n",
    "jmeter.log": "2026-01-01 INFO timeStamp,elapsed,label,success",
    "app.json": '{"level": "warn", "msg": "a", "status": "failed"}\n{"level": "info", "msg": "b"}\n',
    "results.bin": "\0\1failed",
    "failed.png": "\x89PNG",
    "index.html": "<!DOCTYPE html><html><p>failed</p></html>",
    "cobertura.xml": '<coverage line-rate="1"><packages/></coverage>',
    "jacoco.xml": '<report name="a"><sessioninfo/></report>',
    "coverage-final.json": '{"a.js": {"statementMap": {"0": {"start": {"column": 1}}}}}',
    "testng-failed.xml": '<suite name="Failed suite"><test name="a"><classes/></test></suite>',
    "assembly.xml": "<assembly><id>a</id></assembly>",
    "beans.xml": '<!-- a > b --><beans><bean level="ERROR"/></beans>',
    "users.csv": "name,status\na,active\n",
    "tsconfig.json": '{\n// strict\n"a": 1,}',
    "package.json": '{"version": "2.1.0", "scripts": {"test": "jest"}}',
    ".last-run.json": '{"status": "passed", "failedTests": []}',
}


@pytest.mark.parametrize("name", SUSPECTS)
def test_a_file_that_may_be_a_report_is_refused_with_the_way_out(name):
    with pytest.raises(ReportError, match=f"^all/{name}: .*add --ignore-report all/{name}$"):
        verdict(SUSPECTS[name], f"all/{name}")
    assert judge([read_source(Path("all"), leave_out=[f"all/{name}"])], fail_on="error").passed


@pytest.mark.parametrize("name", UNFINISHED)
def test_nobody_is_advised_to_leave_out_an_unfinished_report(name):
    with pytest.raises(ReportError, match=f"^all/{name}: (?!.*--ignore-report)"):
        verdict(UNFINISHED[name], f"all/{name}")


def test_ordinary_companions_raise_no_alarm():
    for name, text in COMPANIONS.items():
        Path("all", name).write_text(text)
    source = read_source(Path("all"))
    assert {path.name for path in source.ignored} == set(COMPANIONS)


def test_an_archive_is_refused_if_it_may_contain_a_report():
    def pack(name, *members):
        with zipfile.ZipFile(Path("all", name), "w") as archive:
            for member in members:
                archive.writestr(member, "")

    pack("trace.zip", "test.trace", "resources/1f.json")
    pack("app.jar", "META-INF/pom.xml")
    pack("screenshots.zip", "a.png")
    assert len(read_source(Path("all")).ignored) == 3
    pack("results.zip", "test.trace", "out/junit.xml")
    with pytest.raises(ReportError, match=r"results\.zip: .*unpack it"):
        read_source(Path("all"))


def test_an_option_looks_only_at_its_own_family():
    Path("all/trivy.json").write_text(REFUSED["Trivy"][0])
    assert results(attest("--junit all")[0]) == "unit-tests=Passed"
    assert "all/trivy.json: it is Trivy's JSON" in attest("--sarif all")[1].stderr
    with pytest.raises(ReportError, match="it is a SARIF report: give it with --sarif"):
        read_source(Path("all/lint.sarif"), [Format.TESTS])


@pytest.mark.parametrize("text", ["a,b\n1,2\n", '{"a": 1}', "[1]", "<a/>"])
def test_an_unknown_file_is_refused_with_the_formats_that_are_read(text):
    with pytest.raises(ReportError, match=r"none of the formats that are read \(JUnit, .*JMeter.*SARIF"):
        verdict(text)


@pytest.mark.parametrize("pattern", ["old", "all/old/", "./all/old/a.xml", "a.*"])
def test_files_are_left_out_on_request_and_named(pattern):
    Path("all/old").mkdir()
    Path("all/old/a.xml").write_text(FAILED["Robot test"])
    entries, outcome = attest(f"--junit all --ignore-report {pattern}")
    assert results(entries) == "unit-tests=Passed"
    assert "left out on request: a.xml" in outcome.stderr
    assert results(attest(f"--junit all/old/a.xml --ignore-report {pattern}")[0]) == "unit-tests=Failed"


def test_a_release_takes_a_load_test_and_leaves_out_files():
    Path("all/trivy.json").write_text(REFUSED["Trivy"][0])
    Path("k6.json").write_text(k6(True))
    api = FakeApi()
    command = f"release create --application payments --version 2.4.0 --chart oci://a.example/b --digest {fakes.DIGEST}"
    fakes.run(api, *f"{command} --evidence all --evidence load-tests=k6.json --ignore-report trivy.json".split())
    evidence = api.objects["Release", fakes.STACK, NAME]["spec"]["evidence"]
    assert results(evidence) == "unit-tests=Passed, static-analysis=Passed, load-tests=Failed"


def create(options):
    """The evidence of a new release, or None, and the outcome of the command."""
    api = FakeApi()
    command = f"release create --application payments --version 2.4.0 --chart oci://a.example/b --digest {fakes.DIGEST}"
    outcome = fakes.run(api, *f"{command} {options}".split())
    created = api.objects.get(("Release", fakes.STACK, NAME))
    return created and results(created["spec"]["evidence"]), outcome


LOAD_TESTS = {
    "k6.json": k6(False),
    "failed-k6.json": k6(True),
    "results.jtl": jtl(SAMPLE),
    "results.csv": table("true"),
    "statistics.json": dashboard(0),
    "assertions.json": assertions(True),
    "assertions.xml": suite(case()),
    "stats.json": stats(5, 1),
}


@pytest.mark.parametrize("name", LOAD_TESTS)
def test_a_load_test_is_not_recorded_as_unit_tests(name):
    Path(path := f"all/{name}").write_text(LOAD_TESTS[name])
    refused = [attest(each) for each in (f"--junit {path}", f"--type unit-tests --junit {path}", "--junit all")]
    refused += [create(f"--evidence {each}") for each in (path, f"unit-tests={path}", "all")]
    for recorded, outcome in refused:
        assert (bool(recorded), outcome.exit_code != 0) == (False, True)
        assert f"{path}: it is a load test" in outcome.stderr

    assert f"--type performance or --evidence performance={path}" in refused[0][1].stderr
    assert results(attest(f"--type performance --junit {path}")[0]).startswith("performance=")
    assert f"--ignore-report {path}" in refused[2][1].stderr
    assert results(attest(f"--junit all --ignore-report {path}")[0]) == "unit-tests=Passed"


def test_a_load_test_with_its_own_type_may_be_in_the_folder_of_the_unit_tests():
    Path("all/k6.json").write_text(k6(True))
    recorded, _ = create("--evidence all --evidence performance=all/k6.json")
    assert recorded == "unit-tests=Passed, static-analysis=Passed, performance=Failed"
    assert create("--evidence all/k6.json --evidence performance=all/k6.json")[0] is None


def test_a_scan_alone_is_not_recorded_as_unit_tests():
    recorded, outcome = attest("--type unit-tests --sarif all/lint.sarif")
    assert (recorded, "--type static-analysis" in outcome.stderr) == ([], True)


def test_unit_tests_may_share_their_folder_with_the_results_of_failsafe():
    Path("all/collected").mkdir()
    Path("all/collected/TEST-ShopTest.xml").write_text(suite(case()))
    Path("all/collected/failsafe-summary.xml").write_text(failsafe())
    assert results(attest("--junit all/collected")[0]) == "unit-tests=Passed"
