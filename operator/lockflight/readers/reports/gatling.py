"""Counts the assertions of Gatling, and the requests in its statistics. Its assertions.xml is JUnit."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from lockflight.api.schema import at
from lockflight.memory import files
from lockflight.readers.reports.counting import FAILED, PASSED, SKIPPED, Tally, unknown_status
from lockflight.readers.reports.json_stream import JsonStream
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals, count_of

NO_ASSERTIONS: Final = "this load test has no assertions, so there is nothing to judge it by: add some to its setUp"
_LOG_BEGINNINGS: Final = (b"RUN\t", b"ASSERTION\t", b"\0")
"""The first record of simulation.log, as text and in the binary format."""
_RESULTS: Final = ("assertions.xml", "assertions.json", "stats.json", "global_stats.json")


def check_log(path: Path) -> None:
    """Raise ReportError if this simulation.log is all that shows a run: it was aborted, or Gatling wrote only HTML."""
    has_results = any((path.parent / folder / name).is_file() for folder in ("js", "") for name in _RESULTS)
    if not has_results and files.beginning(path).startswith(_LOG_BEGINNINGS):
        msg = (
            "it is the log of a run of Gatling that has no assertions.xml or assertions.json, so it may have failed: "
            "attest that run with --result, by Gatling's exit code"
        )
        raise ReportError(msg)


def count_assertions(chunks: Iterable[str]) -> Totals:
    """The totals of assertions.json. Raises ReportError."""
    stream, tally = JsonStream(chunks), Tally()
    for _ in stream.members(("assertions",)):
        for _ in stream.items():
            result = at(stream.read({"result": None}), "result")
            if isinstance(result, bool):
                tally.found += PASSED if result else FAILED
            else:
                tally.found += SKIPPED
                tally.doubt = unknown_status(result)
    stream.finish()
    if not tally.found.tests:
        tally.doubt = NO_ASSERTIONS
    return tally.totals()


def count_requests(chunks: Iterable[str]) -> Totals:
    """The totals of stats.json or global_stats.json. Raises ReportError."""
    stream, shape = JsonStream(chunks), {"numberOfRequests": {"total": None, "ko": None}}
    document = stream.read({"stats": shape, **shape})
    stream.finish()
    numbers = at(document, "stats", "numberOfRequests") or at(document, "numberOfRequests")
    total, failed = (count_of(at(numbers, name), name) for name in ("total", "ko"))
    if not total:
        msg = "this load test made no request, so it cannot serve as evidence"
        raise ReportError(msg)
    return Totals(total, 0, 0).at_least(failed=failed)
