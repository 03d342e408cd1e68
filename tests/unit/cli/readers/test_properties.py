"""Whatever else a report contains, one failure keeps it from passing; and no input ends in a traceback."""

import json
from contextlib import suppress
from unittest.mock import patch
from xml.etree.ElementTree import Element, SubElement, tostring

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.readers.reports import json_stream
from lockflight.readers.reports.sarif import count_findings
from lockflight.readers.reports.text import ReportError
from tests.exploring import examples
from tests.unit.cli.readers import parse_junit, parse_sarif, test_junit, test_sarif
from tests.unit.cli.readers.test_sarif import invoked, log, override, run


def passes(data, parse):
    try:
        return parse(data).passed if parse is parse_junit else "error" not in parse(data)
    except ReportError:
        return False


@st.composite
def passing_suites(draw, depth=2):
    suite = Element("testsuite")
    SubElement(suite, "testcase", name="ok")
    for child in draw(st.lists(st.sampled_from(["skipped", "flakyFailure", "system-out"]), max_size=3)):
        SubElement(SubElement(suite, "testcase", name="a", status=draw(st.sampled_from(["", "run"]))), child)
    if depth:
        suite.extend(draw(st.lists(passing_suites(depth - 1), max_size=2)))
    if draw(st.booleans()):
        suite.attrib.update(tests=str(len(list(suite.iter("testcase")))), failures="0", errors="0")
    return suite


@examples(150)
@given(passing_suites(), st.data(), st.sampled_from(["utf-8", "utf-16", "shift_jis", "cp1252"]))
def test_no_failure_added_to_junit_passes(root, data, encoding):
    assert passes(tostring(root, encoding), parse_junit)
    target = data.draw(st.sampled_from(list(root.iter())))
    change = data.draw(
        st.sampled_from(["failure", "error", "{urn:x}failure", "failures", "errors", "status", "result"])
    )
    if change in ("failures", "errors") and target.tag.startswith("test"):
        target.set(change, str(data.draw(st.integers(1, 3))))
    elif change in ("status", "result") and target.tag.startswith("test"):
        target.set(change, data.draw(st.sampled_from(["failed", "FAIL", "error", "aborted", "timed_out"])))
    else:
        target.insert(
            data.draw(st.integers(0, len(target))), Element(change if change.endswith("failure") else "error")
        )
    assert not passes(tostring(root, encoding), parse_junit)


@examples(50)
@given(st.lists(st.sampled_from(["Passed", "NotExecuted"]), max_size=4), st.data())
def test_no_failure_added_to_trx_passes(outcomes, data):
    results = [test_junit.outcome(name) for name in ("Passed", *outcomes)]
    assert passes(test_junit.trx(*results).encode(), parse_junit)
    failed = test_junit.outcome(data.draw(st.sampled_from(["Failed", "Error", "Aborted", "Timeout", "InProgress", ""])))
    nested = data.draw(st.sampled_from([failed, test_junit.outcome("Passed", failed)]))
    results.insert(data.draw(st.integers(0, len(results))), nested)
    assert not passes(test_junit.trx(*results).encode(), parse_junit)


HARMLESS = [
    {"ruleId": "low"},
    {"ruleId": "high", "level": "warning"},
    {"ruleId": "high", "suppressions": [{"kind": "inSource"}]},
    {"ruleId": "high", "kind": "pass", "message": {"text": 'a "long" text, \\ ü 😀 ' * 9}},
]
FAILURES = [
    ("results", [{"level": "error"}]),
    ("results", [{"ruleId": "high/part"}]),
    ("results", [{"rule": {"index": 0, "toolComponent": {"index": 1}}}]),
    ("results", [{"ruleIndex": 1, "suppressions": [{"status": "rejected"}]}]),
    ("invocations", [{"executionSuccessful": False}]),
    ("invocations", invoked(exitSignalNumber=9)),
    ("invocations", invoked(toolExecutionNotifications=[{"level": "error"}])),
    ("invocations", invoked(ruleConfigurationOverrides=override({"id": "low"}, "error"))),
]


def shuffled(value, random):
    if isinstance(value, dict):
        return {key: shuffled(value[key], random) for key in random.sample(list(value), len(value))}
    return [shuffled(item, random) for item in value] if isinstance(value, list) else value


@examples(100)
@given(
    st.lists(st.lists(st.sampled_from(HARMLESS), max_size=3), min_size=1, max_size=3),
    st.sampled_from(FAILURES),
    st.randoms(use_true_random=True),
)
def test_no_failure_added_to_sarif_passes_in_any_order_of_keys(results, failure, random):
    runs = [run(HARMLESS[0], *each, invocations=invoked()) for each in results]
    assert passes(json.dumps(shuffled(json.loads(log(*runs)), random)).encode(), parse_sarif)
    key, (addition,) = failure
    target = random.choice(runs)[key]
    target.insert(random.randint(0, len(target)), addition)
    assert not passes(json.dumps(shuffled(json.loads(log(*runs)), random)).encode(), parse_sarif)


@examples(40)
@given(st.integers(1, 80), st.sampled_from([None, 2]))
def test_the_findings_do_not_depend_on_where_the_buffer_ends(size, indent):
    results = [*HARMLESS, *(each[0] for key, each in FAILURES if key == "results")]
    text = json.dumps(json.loads(log(run(*results))), indent=indent)
    whole = count_findings([text])
    with patch.object(json_stream, "_LOOKAHEAD", 32):
        assert count_findings(text[start : start + size] for start in range(0, len(text), size)) == whole


SAMPLES = [
    *((text, parse_junit) for text in test_junit.FAILED.values()),
    *((text, parse_sarif) for text in test_sarif.REFUSED.values()),
]


@pytest.mark.parametrize(("text", "parse"), [(test_junit.suite(), parse_junit), (log(run()), parse_sarif)])
def test_no_truncated_report_passes(text, parse):
    assert [end for end in range(len(text) + 1) if passes(text[:end].encode(), parse)] == [len(text)]


@examples(300)
@given(st.sampled_from(SAMPLES), st.integers(0, 600), st.integers(0, 9), st.binary(max_size=6))
def test_a_damaged_report_is_read_or_refused(sample, position, length, noise):
    data, parse = sample[0].encode(), sample[1]
    position %= len(data)
    with suppress(ReportError):
        parse(data[:position] + noise + data[position + length :])


def test_a_value_of_any_type_in_any_place_of_sarif_is_read_or_refused():
    def variants(value):
        yield from (None, True, -1, 1e400, 10**30, "\ud800", [], [[7]], {}, {"index": {}})
        if isinstance(value, dict):
            yield from (value | {key: other} for key in value for other in variants(value[key]))
        elif isinstance(value, list):
            yield from ([other, *value[1:]] for other in variants(value[0]))

    reference = {"id": "low", "index": 0, "guid": "a", "toolComponent": {"index": 1, "name": "pack", "guid": "b"}}
    result = {"rule": reference, "ruleId": "a", "ruleIndex": 0, "kind": "fail", "provenance": {"invocationIndex": 0}}
    invocations = invoked(
        ruleConfigurationOverrides=override(reference, "note"),
        toolExecutionNotifications=[{"descriptor": reference, "level": None, "message": {"text": "a"}}],
    )
    document = json.loads(log(run(result | {"suppressions": [{"status": "rejected"}]}, invocations=invocations)))
    assert {passes(json.dumps(variant).encode(), parse_sarif) for variant in variants(document)} == {True, False}


@pytest.mark.parametrize(
    "name",
    ["utf-7", "idna", "punycode", "undefined", "unicode_escape", "rot13", "hex", "mbcs", "a\0b", "ä", "utf_8_sig"],
)
def test_no_declared_encoding_ends_in_a_traceback(name):
    report = f'<?xml version="1.0" encoding="{name}"?>{test_junit.FAILED["CTest"]}'
    assert not passes(report.encode(), parse_junit)
