"""SARIF logs, by the specification and in the shapes that real tools write."""

import json
import tracemalloc
from collections import Counter
from itertools import chain, repeat

import pytest

from lockflight.readers.reports import sarif
from lockflight.readers.reports.sarif import count_findings
from lockflight.readers.reports.text import ReportError
from tests.unit.cli.readers import parse_sarif


def rule(name, level=None, **more):
    return {"id": name, **({"defaultConfiguration": {"level": level}} if level else {}), **more}


TOOL = {
    "driver": {
        "name": "scan",
        "rules": [rule("low", "note"), rule("high", "error", guid="AB-1"), rule("plain")],
        "notifications": [rule("crash", "error"), rule("progress")],
    },
    "extensions": [
        {"name": "empty"},
        {"name": "pack", "guid": "CD-2", "rules": [rule("py/sql", "error"), rule("py/style", "note")]},
    ],
}


def run(*results, **more):
    return {"tool": TOOL, "results": list(results), **more}


def log(*runs, **more):
    return json.dumps({"version": "2.1.0", "runs": runs, **more})


def invoked(**more):
    return [{"executionSuccessful": True, **more}]


def override(descriptor, level):
    return [{"descriptor": descriptor, "configuration": {"level": level}}]


@pytest.mark.parametrize(
    ("result", "level"),
    [
        ({"rule": {"index": 0, "toolComponent": {"index": 1}}}, "error"),
        ({"rule": {"index": 1, "toolComponent": {"index": 1}}}, "note"),
        ({"ruleIndex": 0, "rule": {"toolComponent": {"guid": "cd-2"}}}, "error"),
        ({"rule": {"id": "py/style", "toolComponent": {"name": "pack"}}}, "note"),
        ({"rule": {"id": "low", "toolComponent": {"name": "scan", "index": -1}}}, "note"),
        ({"ruleId": "py/sql"}, "error"),
        ({"ruleId": "py/sql", "ruleIndex": 0}, "error"),
        ({"rule": {"id": "high"}}, "error"),
        ({"rule": {"guid": "ab-1"}}, "error"),
        ({"ruleId": "high/variant/1"}, "error"),
        ({"ruleId": "highest"}, "warning"),
        ({"ruleId": "high", "ruleIndex": 0}, "error"),
        ({"ruleId": "low", "ruleIndex": -1}, "note"),
        ({"ruleIndex": 9}, "error"),
        ({"rule": {"index": 0, "toolComponent": {"index": 9}}}, "error"),
        ({"ruleId": "high", "level": "note"}, "note"),
        ({"ruleId": "low", "level": None, "kind": None, "suppressions": None}, "note"),
        ({"ruleId": "high", "kind": "informational"}, None),
        ({"level": "error", "kind": "review"}, "error"),
        ({"ruleId": "high", "kind": "Fail"}, "error"),
        ({"ruleId": "high", "baselineState": "unchanged"}, "error"),
        ({"ruleId": "high", "suppressions": []}, "error"),
        ({"ruleId": "high", "suppressions": [{"status": "accepted"}]}, None),
        ({"ruleId": "high", "suppressions": [{"status": "accepted"}, {"status": "underReview"}]}, "error"),
    ],
    ids=str,
)
def test_the_level_comes_from_the_rule_wherever_that_is(result, level):
    assert parse_sarif(log(run(result)).encode()) == ([level] if level else [])


@pytest.mark.parametrize(
    ("name", "descriptor", "to", "invocation", "level"),
    [
        ("plain", {"index": 2}, "error", 1, "error"),
        ("plain", {"index": 2}, "error", 0, "warning"),
        ("plain", {"id": "plain"}, "error", None, "error"),
        ("high", {"id": "high"}, "note", 1, "note"),
        ("high", {"id": "high"}, "note", 0, "error"),
        ("high", {"id": "high"}, "note", None, "error"),
        ("undescribed", {"id": "undescribed"}, "error", 1, "error"),
        ("py/style", {"index": 1, "toolComponent": {"index": 1}}, "error", 1, "error"),
    ],
)
def test_an_invocation_can_override_a_level(name, descriptor, to, invocation, level):
    invocations = invoked() + invoked(ruleConfigurationOverrides=override(descriptor, to))
    result = {"ruleId": name, "provenance": {"invocationIndex": invocation}}
    assert parse_sarif(log(run(result, invocations=invocations)).encode()) == [level]


def test_each_run_has_its_own_rules():
    other = {"tool": {"driver": {"name": "other", "rules": None}}, "results": [{"ruleId": "high"}]}
    assert sorted(parse_sarif(log(run({"ruleId": "high"}), other).encode())) == ["error", "warning"]


def test_a_leaked_secret_is_an_error_although_gitleaks_states_no_level():
    tool = {"driver": {"name": "Gitleaks", "rules": [rule("aws-key")]}}
    assert parse_sarif(log(run({"ruleId": "aws-key"}, tool=tool)).encode()) == ["error"]


ERROR = [{"level": "error", "message": {"text": "no such\nfolder"}}]
PROGRESS = [{"descriptor": {"id": "progress"}}]
REFUSED = {
    "no such folder": log(run(invocations=invoked(toolExecutionNotifications=ERROR))),
    "scan did not finish": log(run(), run(invocations=invoked(toolConfigurationNotifications=ERROR))),
    "crash": log(run(invocations=invoked(toolExecutionNotifications=[{"descriptor": {"id": "crash"}}]))),
    "progress": log(
        run(
            invocations=invoked(
                toolExecutionNotifications=PROGRESS,
                notificationConfigurationOverrides=override({"index": 1}, "error"),
            )
        )
    ),
    "SIGKILL": log(run(invocations=invoked(exitSignalName="SIGKILL"))),
    "not found": log(run(invocations=invoked(processStartFailureMessage="not found"))),
    "executionSuccessful": log(run(invocations=[{}])),
    "reported no results": log(run(), {"tool": TOOL}),
    "results outside": log(run(externalPropertyFileReferences={"results": [{"guid": "1"}]})),
    "driver outside": log(run(externalPropertyFileReferences={"driver": {"guid": "1"}})),
    "inlineExternalProperties": log(run(), inlineExternalProperties=[{"results": [{"level": "error"}]}]),
    "invocations is not an array": log(run(invocations={"executionSuccessful": False})),
    '"results" twice': log(run({"level": "error"})).replace("}]}]}", '}], "results": []}]}'),
    '"level" twice': log(run({"level": "error"})).replace("}]}]}", ', "level": "note"}]}]}'),
    "truncated": log(run())[:-2],
    "more text follows": log(run()) + log(run({"level": "error"})),
    "its version is 1.0.0": '{"runs": [{"tool": {"name": "csc"}, "results": []}], "version": "1.0.0"}',
}


@pytest.mark.parametrize("says", REFUSED)
def test_a_scan_that_is_not_complete_is_refused_with_the_cause(says):
    with pytest.raises(ReportError, match=says):
        parse_sarif(REFUSED[says].encode())


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_what_is_harmless_does_not_fail_a_scan(encoding):
    notifications = [*PROGRESS, {"level": "warning", "descriptor": {"id": "crash"}}]
    invocations = invoked(exitCode=1, exitSignalNumber=0, toolExecutionNotifications=notifications)
    external = {"artifacts": [{"guid": "1"}], "results": []}
    text = log(run({"properties": "twice"}, invocations=invocations, externalPropertyFileReferences=external))
    assert parse_sarif(text.replace('"twice"', '{"a": 1, "a": 2}').encode(encoding)) == ["warning"]


def test_a_large_log_is_read_in_bounded_memory_with_its_rules_at_the_end():
    result = json.dumps({"ruleId": "high", "message": {"text": "x" * 20_000}}) + ","
    text = "\\n" + "x" * 50_000
    chunks = chain(
        ['{"runs": [{"results": ['],
        repeat(result, 500),
        ['{"message": {"text": "'],
        repeat(text, 200),
        ['"}, "ruleId": "low"}], "tool": ', json.dumps(TOOL), '}], "version": "2.1.0"}'],
    )
    tracemalloc.start()
    try:
        findings = count_findings(chunks)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert findings == Counter(error=500, note=1)
    assert peak < 2_000_000


def test_the_number_of_rules_is_limited(monkeypatch):
    monkeypatch.setattr(sarif, "MAX_RULES", 20)
    assert len(parse_sarif(log(run(*[{"ruleId": "one"}] * 50)).encode())) == 50
    with pytest.raises(ReportError, match="more than 20 rules"):
        parse_sarif(log(run(*({"ruleId": str(number)} for number in range(50)))).encode())
