"""Counts the thresholds in a summary of k6: that of ``--summary-export``, or the data that handleSummary gets."""

from collections.abc import Iterable
from typing import Any, Final

from lockflight.cli.readers.counting import FAILED, PASSED, SKIPPED, Tally
from lockflight.cli.readers.json_stream import JsonStream
from lockflight.cli.readers.totals import NO_TESTS, Totals, count_of

_VALUES: Final = dict.fromkeys(("count", "passes", "fails", "min", "max"))


def count_thresholds(chunks: Iterable[str]) -> Totals:
    """The totals of the run. Raises ReportError if no threshold was crossed, and the run proves nothing."""
    stream, tally = JsonStream(chunks), Tally()
    iterations, failed_checks, checks_may_fail = 0, 0, False
    for _ in stream.members(("metrics",)):
        for name in stream.members(None):
            values, thresholds = _read_metric(stream, tally)
            if name == "iterations":
                iterations = count_of(values.get("count"), "iterations")
            elif name == "checks":
                failed_checks = count_of(values.get("fails"), "fails")
            if not _has_data(values):
                thresholds = thresholds.at_least(skipped=thresholds.tests)
            checks_may_fail |= name.partition("{")[0] == "checks" and thresholds.passed
            tally.found += thresholds
    stream.finish()
    if not tally.found.tests:
        tally.doubt = "this load test has no thresholds, so there is nothing to judge it by: set options.thresholds"
    elif not iterations:
        tally.doubt = "it counts no iterations, so the setup failed or the run was aborted"
    elif tally.found.skipped == tally.found.tests:
        tally.doubt = tally.doubt or "nothing was measured for any of its thresholds, so it cannot serve as evidence"
    elif failed_checks and not checks_may_fail:
        tally.doubt = (
            f"{failed_checks} checks failed, and no threshold says how many may: add one for the metric checks"
        )
    return tally.totals()


def _read_metric(stream: JsonStream, tally: Tally) -> tuple[dict[str, Any], Totals]:
    values: dict[str, Any] = {}
    thresholds = NO_TESTS
    for key in stream.members(("thresholds", "values", *_VALUES)):
        if key == "thresholds":
            for _ in stream.members(None):
                thresholds += _judge(stream.read({"ok": None}), tally)
        elif key == "values":
            values |= {inner: stream.read() for inner in stream.members(_VALUES)}
        else:
            values[key] = stream.read()
    return values, thresholds


def _judge(threshold: object, tally: Tally) -> Totals:
    """The export says whether the threshold was crossed; handleSummary says whether it is ``ok``."""
    if isinstance(threshold, bool):
        return FAILED if threshold else PASSED
    if isinstance(threshold, dict) and isinstance(threshold.get("ok"), bool):
        return PASSED if threshold["ok"] else FAILED
    tally.doubt = "a threshold in it has no result"
    return SKIPPED


def _has_data(values: dict[str, Any]) -> bool:
    """A threshold holds for a rate or a trend that has no samples, as with a misspelled tag."""
    is_empty_rate = values.get("passes") == values.get("fails") == 0
    is_empty_trend = values.get("min") == values.get("max") == 0
    return not (is_empty_rate or is_empty_trend)
