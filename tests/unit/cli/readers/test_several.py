"""Several reports, folders, and globs in ``attest`` and ``release create``."""

import hashlib
import os
from pathlib import Path

import pytest

from tests.unit.cli import fakes
from tests.unit.cli.fakes import FakeApi
from tests.unit.cli.readers.test_junit import case, failsafe, suite
from tests.unit.cli.readers.test_sarif import log, run
from tests.unit.cli.test_attest_release import NAME, release, words

FILES = {
    "pass.xml": suite(),
    "fail.xml": suite(case(body="<failure/>")),
    "none.xml": suite(""),
    "clean.sarif": log(run()),
    "error.sarif": log(run({"level": "error"})),
    "good/TEST-a.xml": suite(),
    "good/deep/TEST-b.xml": suite(case()),
    "good/TEST-abstract.xml": suite(""),
    "good/failsafe-summary.xml": failsafe(),
    "good/a.txt": "Tests run: 1 <testsuite>",
    "good/index.html": "<!DOCTYPE html><br>",
    "good/jacoco.xml": '<!DOCTYPE report PUBLIC "JACOCO" "report.dtd"><report/>',
    "good/._TEST-a.xml": "\0\5",
    "good/results.json": '{"runs": [{"stats": {}}]}',
}


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def attest(options):
    api = FakeApi(release())
    result = fakes.run(api, "attest", NAME, *options.split())
    return words(api), result


def results(entries):
    return ", ".join(f"{entry['type']}={entry['result']}" for entry in entries)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--junit fail.xml --junit pass.xml", "unit-tests=Failed"),
        ("--junit pass.xml --junit fail.xml", "unit-tests=Failed"),
        ("--junit none.xml --junit pass.xml", "unit-tests=Passed"),
        ("--junit *.xml", "unit-tests=Failed"),
        ("--junit **/TEST-*.xml", "unit-tests=Passed"),
        ("--junit good/*", "unit-tests=Passed"),
        ("--junit .", "unit-tests=Failed"),
        ("--sarif error.sarif --sarif clean.sarif", "static-analysis=Failed"),
        ("--sarif .", "static-analysis=Failed"),
        ("--junit pass.xml --sarif error.sarif", "static-analysis=Failed, unit-tests=Passed"),
        ("--junit pass.xml --sarif error.sarif --type qa", "qa=Failed"),
        ("--junit fail.xml --sarif clean.sarif --type qa", "qa=Failed"),
    ],
)
def test_all_reports_are_added_up(options, expected):
    entries, result = attest(options)
    assert results(entries) == expected, result.output


def test_other_files_in_a_folder_are_named_and_do_no_harm():
    os.mkfifo("good/pipe")
    Path("good/loop").symlink_to(".")
    entries, result = attest("--junit good")
    assert results(entries) == "unit-tests=Passed"
    assert "good (4 reports): 2 tests, 0 failed, 0 skipped; other files are ignored: ._TEST-a.xml," in result.stderr


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("failsafe-summary.xml", failsafe('timeout="true"')),
        ("b.junit", FILES["fail.xml"]),
        (".b.XML", FILES["fail.xml"]),
    ],
)
def test_a_failure_in_a_folder_counts_under_any_name(name, text):
    Path("good", name).write_text(text)
    assert results(attest("--junit good")[0]) == "unit-tests=Failed"


def test_a_glob_follows_links_but_not_in_circles():
    Path("logs").mkdir()
    for name, target in (("a", "."), ("b", "."), ("c", "../good")):
        Path("logs", name).symlink_to(target)
    _, result = attest(f"--junit {Path.cwd()}/logs/**/TEST-?.xml")
    assert "(2 reports): 2 tests" in result.stderr


@pytest.mark.parametrize(
    ("option", "name", "text", "says"),
    [
        ("--junit", "b.xml", "", "it is empty"),
        ("--junit", "b.xml", "<?xml version", "it is not valid XML"),
        ("--junit", "b.tmp", suite()[:-3], "it is not valid XML"),
        ("--junit", "b.xml", "<TestLog><Error/></TestLog>", "it is Boost.Test's XML"),
        ("--junit", "b.xml", '<!DOCTYPE other SYSTEM "a.dtd"><testsuite/>', "it declares a document type"),
        ("--sarif", "b.sarif", "{}", "it is not a SARIF"),
        ("--sarif", "b.json", log(run())[:-3], "it is not valid JSON"),
    ],
)
@pytest.mark.parametrize("path", ["good", "good/*"])
def test_a_broken_report_in_a_folder_is_refused(option, name, text, says, path):
    Path("good", name).write_text(text)
    entries, result = attest(f"{option} {path}")
    assert (entries, result.exit_code) == ([], 1)
    assert f"good/{name}: {says}" in result.stderr


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ("--junit pass.xml --junit missing.xml", "missing.xml: No such file"),
        ("--junit pass.xml --junit missing/*.xml", "missing/*.xml: no report was found"),
        ("--junit pass.xml --sarif good", "good: no report was found"),
        ("--junit good/jacoco.xml", "its root element is <report>"),
        ("--junit none.xml --sarif clean.sarif --type qa", "none of its tests ran"),
        ("--junit fail.xml pass.xml", "put it in quotes"),
    ],
)
def test_nothing_is_attested_if_a_report_is_missing(options, says):
    entries, result = attest(options)
    assert entries == []
    assert says in result.stderr


def sha256(text):
    return "sha256:" + hashlib.sha256(text.encode()).hexdigest()


def test_the_same_report_counts_once_and_keeps_its_digest():
    (entry,), result = attest("--junit pass.xml --junit ./pass.xml --junit good/TEST-a.xml")
    assert entry["digest"] == sha256(FILES["pass.xml"])
    assert ": 1 tests" in result.stderr


def test_the_digest_of_several_reports_covers_each_in_any_order():
    lines = sorted(sha256(FILES[name]) + "\n" for name in ("pass.xml", "fail.xml"))
    for options in ("--junit pass.xml --junit fail.xml", "--junit fail.xml --junit pass.xml"):
        assert attest(options)[0][0]["digest"] == sha256("".join(lines))


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("fail.xml pass.xml", "unit-tests=Failed"),
        ("none.xml pass.xml", "unit-tests=Passed"),
        ("it=good lint=Passed it=fail.xml pass.xml", "it=Failed, lint=Passed, unit-tests=Passed"),
        ("*.sarif", "static-analysis=Failed"),
        (".", "unit-tests=Failed, static-analysis=Failed"),
        ("unit-tests=Passed fail.xml", "unit-tests=Passed, unit-tests=Failed"),
    ],
)
def test_a_release_gets_one_result_for_the_reports_of_each_type(values, expected):
    api = FakeApi()
    chart = ("--chart", "oci://registry.example/payments", "--digest", fakes.DIGEST)
    evidence = [word for value in values.split() for word in ("--evidence", value)]
    result = fakes.run(api, "release", "create", "--application", "payments", "--version", "2.4.0", *chart, *evidence)
    assert result.exit_code == 0, result.output
    assert results(api.objects["Release", fakes.STACK, NAME]["spec"]["evidence"]) == expected
