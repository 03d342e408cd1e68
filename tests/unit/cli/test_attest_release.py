"""``attest`` for releases, with a result or a test report."""

import json
from pathlib import Path
from typing import Any

import pytest

from lockflight.operations.common.errors import ForbiddenError
from lockflight.readers.reports.files import MAX_BYTES
from lockflight.readers.reports.text import ReportError
from tests.signing import envelope, p256, statement
from tests.unit.cli.fakes import DIGEST, STACK, FakeApi, obj, run
from tests.unit.cli.readers import parse_sarif

NAME = "payments-2.4.0"
JUNIT = '<testsuite><testcase name="a"/><testcase name="b">{}</testcase></testsuite>'


def release(digest: str | None = DIGEST) -> dict[str, Any]:
    chart = {"oci": "oci://registry.example/payments", "version": "2.4.0"}
    spec = {"application": "payments", "version": "2.4.0", "chart": chart}
    return dict(obj("Release", NAME, spec, {"evidence": [], **({"digest": digest} if digest else {})}))


def words(api: FakeApi) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = api.objects["Release", STACK, NAME]["status"]["evidence"]
    return found


def test_evidence_has_the_digest_of_the_release_and_its_author() -> None:
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--type", "pen-test", "--result", "Passed", "--url", "https://ci.example/7")
    assert result.exit_code == 0, result.output
    assert words(api) == [
        {
            "type": "pen-test",
            "result": "Passed",
            "url": "https://ci.example/7",
            "by": "alice",
            "groups": ["cab", "system:authenticated"],
            "generation": 1,
            "releaseDigest": DIGEST,
        }
    ]


@pytest.mark.parametrize(
    ("options", "lacks", "people"),
    [
        (("--result", "Passed"), "attest on evidencetypes/pen-test", "attesters.pen-test"),
        (("--result", "NotApplicable", "--role", "qa", "--reason", "x"), "waive on approvalroles/qa", "waivers.qa"),
    ],
)
def test_a_refusal_says_what_is_lacking_and_who_grants_it(options: tuple[str, ...], lacks: str, people: str) -> None:
    api = FakeApi(release())
    api.holds["alice"] = {("get", "releases", "*")}
    api.refuse = ForbiddenError('User "alice" cannot patch resource "releases/status"')
    result = run(api, "attest", NAME, "--type", "pen-test", *options)
    assert (result.exit_code, "cannot patch" in result.stderr) == (1, False)
    assert lacks in result.stderr
    assert f"ask the platform team to add you to people.{people} " in result.stderr


@pytest.mark.parametrize(("inside", "outcome"), [("", "Passed"), ("<failure/>", "Failed")])
def test_the_result_follows_from_the_junit_report(tmp_path: Path, inside: str, outcome: str) -> None:
    path = tmp_path / "junit.xml"
    path.write_text(JUNIT.format(inside))
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--type", "integration-tests", "--junit", str(path))
    assert result.exit_code == 0, result.output
    (word,) = words(api)
    assert (word["type"], word["result"]) == ("integration-tests", outcome)
    assert word["digest"].startswith("sha256:")
    assert "2 tests" in result.stderr


def sarif(*results: dict[str, Any], **run_: Any) -> str:
    driver = {"name": "scan", "rules": [{"id": "R1", "defaultConfiguration": {"level": "error"}}, {"id": "R2"}]}
    return json.dumps({"version": "2.1.0", "runs": [{"tool": {"driver": driver}, "results": list(results), **run_}]})


@pytest.mark.parametrize(
    ("finding", "level"),
    [
        ({"level": "note"}, "note"),
        ({"ruleId": "R1"}, "error"),
        ({"ruleId": "R9", "ruleIndex": 0}, "error"),
        ({"ruleId": "R2"}, "warning"),
        ({}, "warning"),
        ({"level": "severe"}, "error"),
        ({"level": "error", "suppressions": [{"kind": "inSource"}]}, None),
        ({"level": "error", "suppressions": [{"kind": "external", "status": "rejected"}]}, "error"),
        ({"level": "error", "kind": "pass"}, None),
        ({"level": "error", "baselineState": "absent"}, None),
        ({"level": "none"}, None),
    ],
)
def test_the_level_of_a_sarif_finding(finding: dict[str, Any], level: str | None) -> None:
    assert list(parse_sarif(sarif(finding).encode())) == ([level] if level else [])


@pytest.mark.parametrize(("fail_on", "outcome"), [("error", "Passed"), ("warning", "Failed"), ("note", "Failed")])
def test_a_sarif_report_fails_from_the_chosen_level(tmp_path: Path, fail_on: str, outcome: str) -> None:
    path = tmp_path / "scan.sarif"
    path.write_text(sarif({"level": "warning"}))
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--sarif", str(path), "--fail-on", fail_on)
    assert result.exit_code == 0, result.output
    assert [(w["type"], w["result"]) for w in words(api)] == [("static-analysis", outcome)]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("{}", "not a SARIF 2.1.0 report"),
        ('{"version": "2.0.0", "runs": []}', "not a SARIF 2.1.0 report"),
        ('{"version": "2.1.0", "runs": []}', "no tool run"),
        ('{"version": "2.1.0", "runs": [{}]}', "names no tool"),
        (sarif(results=None), "reported no results"),
        (sarif(invocations=[{"executionSuccessful": False}]), "did not finish"),
        ("{not json", "not valid JSON"),
        ('{"a":' + "[" * 200_000, "not valid JSON"),
    ],
    ids=lambda text: text[:24],
)
def test_unfinished_scans_are_refused(text: str, says: str) -> None:
    with pytest.raises(ReportError, match=says):
        parse_sarif(text.encode())


@pytest.mark.parametrize("option", ["--junit", "--sarif"])
def test_a_report_that_is_too_large_is_not_read(tmp_path: Path, option: str) -> None:
    path = tmp_path / "huge"
    with path.open("wb") as file:
        file.truncate(MAX_BYTES + 1)
    api = FakeApi(release())
    result = run(api, "attest", NAME, option, str(path))
    assert result.exit_code != 0
    assert f"it has {MAX_BYTES + 1} bytes; at most {MAX_BYTES} are read" in result.stderr
    assert api.writes == []


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "it is empty"),
        ("  \n", "it is empty"),
        ('<!DOCTYPE t [<!ENTITY a "b">]><testsuite/>', "document type or entities"),
        ('<!DOCTYPE t SYSTEM "file:///etc/passwd"><testsuite/>', "document type or entities"),
        ("<testsuite/>", "none of its tests ran"),
        ("<testsuite><testcase>", "not valid XML"),
    ],
)
def test_an_invalid_junit_report_is_refused_with_a_reason(tmp_path: Path, text: str, says: str) -> None:
    path = tmp_path / "junit.xml"
    path.write_text(text)
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--junit", str(path))
    assert result.exit_code != 0
    assert says in result.stderr
    assert api.writes == []


def test_a_waiver_has_a_role_and_a_reason() -> None:
    api = FakeApi(release())
    waiver = ("--type", "integration-tests", "--result", "NotApplicable", "--role", "test-lead", "--reason", "nothing")
    result = run(api, "attest", NAME, *waiver)
    assert result.exit_code == 0, result.output
    assert [(w["result"], w["role"], w["reason"]) for w in words(api)] == [("NotApplicable", "test-lead", "nothing")]


def test_evidence_of_a_pull_request_has_its_reviewers() -> None:
    api = FakeApi(release())
    result = run(
        api, "attest", NAME, "--type", "pull-request", "--result", "Passed", "--reviewer", "rob", "--author", "jo"
    )
    assert result.exit_code == 0, result.output
    assert [(w["reviewers"], w["authors"]) for w in words(api)] == [(["rob"], ["jo"])]


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ((), "no evidence given"),
        (("--type", "pen-test"), "no evidence given"),
        (("--type", "pen-test", "--result", "NotApplicable"), "is a waiver"),
        (("--type", "pen-test", "--result", "NotApplicable", "--role", "qa"), "needs --reason"),
        (("--type", "pen-test", "--result", "Passed", "--role", "qa"), "is a waiver"),
        (("--type", "pull-request", "--result", "Passed"), "needs --reviewer"),
        (("--type", "pen-test", "--result", "Passed", "--reviewer", "rob"), "needs --reviewer"),
        (("--type", "pen-test", "--result", "Passed", "--author", "jo"), "only for --type pull-request"),
        (("--junit", "a.xml", "--result", "Passed"), "give only one of"),
        (("--step", "load", "--role", "ops"), "--step needs --result"),
        (("--type", "performance", "--run", "true"), "--run COMMAND needs either"),
        (("--step", "load", "--run", "true", "--result", "Passed"), "the test decides"),
        (("--type", "pen-test", "--result", "Passed", "--comment", "x"), "--comment is only for --step"),
    ],
)
def test_invalid_usage_says_which_option_is_missing(options: tuple[str, ...], says: str) -> None:
    api = FakeApi(release())
    result = run(api, "attest", f"{NAME}-uat" if "--step" in options else NAME, *options)
    assert result.exit_code != 0
    assert says in result.stderr
    assert api.writes == []


def _signed(tmp_path: Path, **said: Any) -> str:
    path = tmp_path / "signed.json"
    path.write_text(json.dumps(envelope(p256(), statement(DIGEST, **said)), indent=2))
    return str(path)


def test_a_signed_attestation_is_sent_as_it_is(tmp_path: Path) -> None:
    api = FakeApi(release())
    path = _signed(tmp_path)
    result = run(api, "attest", NAME, "--attestation", path)
    assert result.exit_code == 0, result.output
    (word,) = words(api)
    assert (word["type"], word["result"]) == ("integration-tests", "Passed")
    assert json.loads(word["attestation"]) == json.loads(Path(path).read_text())


@pytest.mark.parametrize(
    ("said", "options", "says"),
    [
        ({"result": "WARNED"}, (), "neither passed nor failed"),
        ({}, ("--type", "unit-tests"), "its statement is about integration-tests (predicate.configuration), not unit"),
        ({"predicateType": "https://slsa.dev/provenance/v1"}, (), "does not contain an in-toto test-result statement"),
        ({"padding": "x" * 300_000}, (), "leave out the names of individual tests"),
        ({"padding": "x" * 30_000}, (), "leave out the names of individual tests"),
        ({}, ("--result", "Passed"), "omit --junit, --sarif, and --result"),
    ],
)
def test_an_attestation_with_an_unusable_statement_is_refused(
    tmp_path: Path, said: dict[str, Any], options: tuple[str, ...], says: str
) -> None:
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--attestation", _signed(tmp_path, **said), *options)
    assert result.exit_code != 0
    assert says in result.stderr
    assert api.writes == []


@pytest.mark.parametrize("text", ["", "{}", "[]", "null", '{"payload": 7}', "[" * 50_000])
def test_a_file_that_is_not_an_envelope_is_refused(tmp_path: Path, text: str) -> None:
    path = tmp_path / "signed.json"
    path.write_text(text)
    result = run(FakeApi(release()), "attest", NAME, "--attestation", str(path))
    assert result.exit_code != 0
    assert "it is not a DSSE envelope or Sigstore bundle" in result.stderr


def test_a_release_without_a_digest_cannot_be_attested() -> None:
    result = run(FakeApi(release(None)), "attest", NAME, "--type", "pen-test", "--result", "Passed", "--timeout", "2s")
    assert result.exit_code != 0
    assert f"the charts of release {NAME} are not resolved" in result.stderr


@pytest.mark.parametrize(
    ("kind", "since", "error"),
    [("pull-request", "A" * 40, ""), ("pull-request", "9fceb02", "the full ID"), ("pen-test", "a" * 40, "only for")],
)
def test_a_waiver_of_reviews_names_its_range(kind: str, since: str, error: str) -> None:
    api, waiver = FakeApi(release()), ("--result", "NotApplicable", "--role", "cab", "--reason", "read it")
    result = run(api, "attest", NAME, "--type", kind, *waiver, "--since", since)
    assert (result.exit_code, error in result.output) == (2 if error else 0, True), result.output
    assert [each["since"] for each in words(api)] == ([] if error else ["a" * 40])
