"""Counts the thresholds in a summary of k6: that of ``--summary-export``, or the data that handleSummary gets."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

from lockflight.readers.reports.counting import FAILED, PASSED, SKIPPED, Tally
from lockflight.readers.reports.json_stream import JsonStream
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import NO_TESTS, Totals, count_of

type _Tags = frozenset[tuple[str, str]]

_TREND: Final = re.compile(r"avg|min|med|max|p\([\d.]+\)")
_COUNTS: Final = ("count", "rate", "passes", "fails")
_FAILURES: Final = {"checks": ("fails", "checks"), "http_req_failed": ("passes", "requests")}
"""For the metrics that count failures: the value that has their number, and what has failed."""


def count_thresholds(chunks: Iterable[str]) -> Totals:
    """The totals of the run. Raises ReportError if no threshold was crossed, and the run proves nothing."""
    stream, tally = JsonStream(chunks), Tally()
    iterations, failed = 0, Counter[str]()
    tolerated: dict[str, dict[_Tags, int]] = {metric: {} for metric in _FAILURES}
    for _ in stream.members(("metrics",)):
        for name in stream.members(None):
            values, thresholds = _read_metric(stream, tally)
            if name == "iterations":
                iterations = count_of(values.get("count"), "iterations")
            if not _has_data(values):
                thresholds = thresholds.at_least(skipped=thresholds.tests)
            metric, _, tags = name.partition("{")
            if metric in _FAILURES:
                key = _FAILURES[metric][0]
                count = count_of(values.get(key), key)
                failed[metric] = max(failed[metric], count)
                if thresholds.passed:
                    tolerated[metric][_parse_tags(tags)] = count
            tally.found += thresholds
    stream.finish()
    if not tally.found.tests:
        tally.doubt = "this load test has no thresholds, so there is nothing to judge it by: set options.thresholds"
    elif not iterations:
        tally.doubt = "it counts no iterations, so the setup failed or the run was aborted"
    elif tally.found.skipped == tally.found.tests:
        tally.doubt = tally.doubt or "nothing was measured for any of its thresholds, so it cannot serve as evidence"
    for metric, (_, things) in _FAILURES.items():
        if (uncovered := failed[metric] - _covered(tolerated[metric])) > 0:
            tally.doubt = tally.doubt or (
                f"{uncovered} {things} failed, and no threshold says how many may: "
                f"add one for the metric {metric}, without tags"
            )
    return tally.totals()


def _parse_tags(text: str) -> _Tags:
    pairs = (tag.partition(":") for tag in text.removesuffix("}").split(","))
    return frozenset((key.strip(" \"'"), value.strip(" \"'")) for key, _, value in pairs)


def _covered(tolerated: Mapping[_Tags, int]) -> int:
    """How many failures surely have a threshold. Only different values of the same tags cannot count one twice."""
    sums = Counter[frozenset[str]]()
    for tags, count in tolerated.items():
        sums[frozenset(key for key, _ in tags)] += count
    return max(sums.values(), default=0)


def _read_metric(stream: JsonStream, tally: Tally) -> tuple[dict[str, Any], Totals]:
    values: dict[str, Any] = {}
    thresholds = NO_TESTS
    for key in stream.members(None):
        if key == "thresholds":
            for _ in stream.members(None):
                thresholds += _judge(stream.read({"ok": None}), tally)
        else:
            for name in stream.members(None) if key == "values" else [key]:
                _keep(values, name, stream.read())
    return values, thresholds


def _keep(values: dict[str, Any], name: str, value: object) -> None:
    """Store a metric's value. All statistics of a trend become ``trend``, which is 0 only if each of them is."""
    if _TREND.fullmatch(name):
        values["trend"] = values.get("trend") or value
    elif name in _COUNTS and values.setdefault(name, value) != value:
        msg = f'a metric in it has "{name}" twice, so it is not clear which value counts'
        raise ReportError(msg)


def _judge(threshold: object, tally: Tally) -> Totals:
    """Count one threshold. The export says whether it was crossed, and handleSummary whether it is ``ok``."""
    if isinstance(threshold, bool):
        return FAILED if threshold else PASSED
    if isinstance(threshold, dict) and isinstance(threshold.get("ok"), bool):
        return PASSED if threshold["ok"] else FAILED
    tally.doubt = "a threshold in it has no result"
    return SKIPPED


def _has_data(values: dict[str, Any]) -> bool:
    """Whether a metric has samples. A threshold also holds without any, as with a misspelled tag."""
    is_empty_rate = values.get("passes") == values.get("fails") == 0
    is_trend = "trend" in values or values.keys() == {"count"}  # A counter also has a rate.
    is_empty_trend = is_trend and not any(values.values())
    return not (is_empty_rate or is_empty_trend)
