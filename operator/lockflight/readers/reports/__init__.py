"""Reads untrusted reports of test runs and scans, and adds them up to one verdict.

``judge`` takes what ``files.read_source`` has read. The rules are in docs/test-reports.md.
"""

import hashlib
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from lockflight.api.common import abridged
from lockflight.readers.reports.files import Report, Source
from lockflight.readers.reports.kinds import GATLING_ASSERTIONS, GATLING_STATISTICS, Format
from lockflight.readers.reports.sarif_levels import LEVELS
from lockflight.readers.reports.text import ReportError, quote
from lockflight.readers.reports.totals import NO_TESTS, Totals


@dataclass(frozen=True, slots=True)
class Verdict:
    """What the reports say together."""

    passed: bool
    digest: str
    summary: str


def judge(sources: Sequence[Source], fail_on: str) -> Verdict:
    """Add up the reports. Findings of level ``fail_on`` and above fail. Raises ReportError if no test ran."""
    everything = [report for source in sources for report in source.reports]
    reports = list({report.digest: report for report in _with_load_tests_judged(everything)}.values())
    name = _some(list(dict.fromkeys(source.name for source in sources)))
    if len(reports) > 1:
        name += f" ({len(reports)} reports)"
    tests = [report for report in reports if report.format is Format.TESTS]
    totals = _add_up(tests)
    findings = sum((report.findings for report in reports), Counter[str]())
    has_failed = totals.failed > 0 or any(findings[level] for level in LEVELS[LEVELS.index(fail_on) :])
    if not reports or (tests and not totals.passed and not has_failed):
        msg = f"{name}: none of its tests ran ({totals.skipped} skipped), so it cannot serve as evidence"
        raise ReportError(msg)
    parts = []
    if tests:
        parts.append(f"{totals.tests} tests, {totals.failed} failed, {totals.skipped} skipped")
    if len(tests) < len(reports):
        parts += [", ".join(f"{findings[level]} {level}" for level in reversed(LEVELS)), f"{fail_on} and above fail"]
    if len(reports) > 1 and (failed := [report.path.name for report in tests if report.totals.failed]):
        parts.append(f"failures are in {_some(failed)}")
    parts += _describe_unread(sources)
    return Verdict(not has_failed, _digest(reports), f"{name}: {'; '.join(parts)}")


def _describe_unread(sources: Sequence[Source]) -> Iterator[str]:
    read = {report.path for source in sources for report in source.reports}
    if left_out := sorted({path for source in sources for path in source.left_out} - read):
        yield f"left out on request: {_some([path.name for path in left_out])}"
    if earlier := sorted({path for source in sources for path in source.earlier}):
        yield f"left out, because this run did not write them: {_some([path.name for path in earlier])}"
    if ignored := sorted({path for source in sources for path in source.ignored} - read):
        yield f"other files are ignored: {_some([path.name for path in ignored])}"


def _with_load_tests_judged(reports: Sequence[Report]) -> Iterator[Report]:
    """Gatling's assertions say how many requests may fail. Without them, its statistics can only show a failure."""
    asserted = {report.path.parent for report in reports if report.kind is GATLING_ASSERTIONS}
    for report in reports:
        if report.kind is not GATLING_STATISTICS:
            yield report
        elif report.path.parent in asserted:
            continue
        elif report.totals.failed:
            yield replace(report, is_summary=True)
        else:
            msg = (
                f"{quote(report.path, 300)}: it is {GATLING_STATISTICS.name}, which have nothing to judge it by: "
                "give assertions.json or assertions.xml from the same folder"
            )
            raise ReportError(msg)


def _add_up(reports: Sequence[Report]) -> Totals:
    """A summary repeats the other reports, so it only adds the failures that they lack."""
    detailed = [report.totals for report in reports if not report.is_summary]
    summary = sum((report.totals for report in reports if report.is_summary), NO_TESTS)
    return sum(detailed, NO_TESTS).at_least(failed=summary.failed) if detailed else summary


def _digest(reports: Sequence[Report]) -> str:
    """The digest of the one report, or of the sorted lines with the digest of each. Names and order do not matter."""
    if len(reports) == 1:
        return reports[0].digest
    lines = sorted(f"{report.digest}\n" for report in reports)
    return "sha256:" + hashlib.sha256("".join(lines).encode()).hexdigest()


def _some(names: Sequence[str]) -> str:
    return abridged((quote(name, 300) for name in names), 3)
