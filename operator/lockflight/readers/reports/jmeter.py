"""Counts the samples in the results of JMeter. It has no thresholds: each sample has to succeed."""

import csv
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from io import StringIO
from itertools import chain
from typing import ClassVar, Final

from lockflight.api.schema import at
from lockflight.memory import MIB
from lockflight.readers.reports.counting import FAILED, PASSED, SKIPPED, Tally, XmlTally, unknown_status
from lockflight.readers.reports.json_stream import JsonStream
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals, count_of, stated

MAX_LINE: Final = MIB

_SAMPLES: Final = ("sample", "httpsample", "sampleresult")
_RESULTS: Final = {"true": PASSED, "false": FAILED}
_DELIMITER: Final = re.compile(r'[^\w" ]')
_NO_SAMPLES: Final = "it has no samples, so it cannot serve as evidence"
_NO_SUCCESS: Final = "it does not say which samples succeeded: set jmeter.save.saveservice.successful=true"


class JMeter(XmlTally):
    """Counts a document whose root is <testResults>."""

    children: ClassVar[Mapping[str, Collection[str]]] = {"testresults": _SAMPLES}

    def element(self, tag: str, parent: str, attributes: Mapping[str, str]) -> None:
        """Count a sample, also one in another. The oldest format has long names."""
        if tag in _SAMPLES:
            _count(self, attributes.get("s", attributes.get("success")), stated(attributes, "ec"))
        elif tag == "assertionresult":
            self.failed_at_least(int("true" in (attributes.get("failure"), attributes.get("error"))))

    def end(self, tag: str, text: str) -> None:
        """Note an assertion that failed."""
        super().end(tag, text)
        if self.path[-1] == "assertionresult" and tag in ("failure", "error"):
            self.failed_at_least(int(text.lower() != "false"))
        elif self.path == [""] and not self.found.tests:
            self.doubt = self.doubt or _NO_SAMPLES


def count_samples(chunks: Iterable[str]) -> Totals:
    """The totals of a CSV file with a header. Raises ReportError if it shows neither a failure nor a complete run."""
    csv.field_size_limit(max(csv.field_size_limit(), MAX_LINE))
    lines, tally = _lines(chunks), Tally()
    first = next(lines, "")
    delimiter = _DELIMITER.search(first.rstrip("\r\n"))
    records = csv.reader(chain([first], lines), delimiter=delimiter[0] if delimiter else ",", strict=True)
    try:
        header = next(records)
        names = [name.strip().lower() for name in header]
        for record in records:
            # Files that were joined repeat the header.
            if not any(map(str.strip, record)) or record == header:
                continue
            if len(record) != len(names):
                cause = f"line {records.line_num} has {len(record)} of {len(names)} fields"
                tally.doubt = f"{cause}: it is damaged or truncated, so the run may have been aborted"
                continue
            sample = dict(zip(names, record, strict=True))
            _count(tally, sample.get("success"), stated(sample, "errorcount"))
    except csv.Error as error:
        tally.doubt = f"it is not valid CSV: line {records.line_num}: {error}"
    if not tally.found.tests:
        tally.doubt = tally.doubt or _NO_SAMPLES
    return tally.totals()


def count_statistics(chunks: Iterable[str]) -> Totals:
    """The totals in statistics.json of the dashboard. Raises ReportError."""
    stream = JsonStream(chunks)
    statistics = stream.read({"Total": {"sampleCount": None, "errorCount": None}})
    stream.finish()
    samples, errors = (count_of(at(statistics, "Total", name), name) for name in ("sampleCount", "errorCount"))
    if not samples:
        raise ReportError(_NO_SAMPLES)
    return Totals(samples, 0, 0).at_least(failed=errors)


def _count(tally: Tally, success: str | None, errors: int | None) -> None:
    result = FAILED if errors else _RESULTS.get((success or "").strip().lower())
    if result is None:
        tally.doubt = _NO_SUCCESS if success is None else unknown_status(success)
    tally.found += result or SKIPPED


def _lines(chunks: Iterable[str]) -> Iterator[str]:
    """Yield the lines. Raises ReportError for a line, or a record of several lines, that does not end."""
    rest, quotes, size = "", 0, 0
    for chunk in chunks:
        *lines, rest = list(StringIO(rest + chunk, newline="")) or [""]
        for line in lines:
            quotes += line.count('"')
            size = size + len(line) if quotes % 2 else 0
            yield line
        if size + len(rest) > MAX_LINE:
            msg = f"a sample in it has more than {MAX_LINE} characters"
            raise ReportError(msg)
    if rest:
        yield rest
