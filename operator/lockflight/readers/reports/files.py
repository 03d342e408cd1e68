"""Finds the test or scan reports that a path, a folder, or a glob stands for, and reads each one once.

Start with ``read_source``. A skipped report could hide a failure, so a "suspect", a file that only may be a report, is
refused. A "companion" is a known file beside a report that is only searched for failures. A "stamp" is a file's time
and size, which tell whether the test run has written it.
"""

import hashlib
import os
import re
import shlex
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from fnmatch import fnmatch
from itertools import chain
from pathlib import Path
from typing import Final, NoReturn

from lockflight.memory import files as bounded
from lockflight.readers.reports import gatling, kinds, xml_stream
from lockflight.readers.reports.archives import may_contain_reports
from lockflight.readers.reports.companions import Outcome
from lockflight.readers.reports.dotnet import NUnit, XUnit
from lockflight.readers.reports.jmeter import JMeter
from lockflight.readers.reports.junit import FailsafeSummary, JUnit, TestNgSummary
from lockflight.readers.reports.kinds import Format, Kind, kind_of, root_of
from lockflight.readers.reports.robot import Robot
from lockflight.readers.reports.sarif import count_findings
from lockflight.readers.reports.suspects import DATA, TABLES, is_truncated_json, suspicion
from lockflight.readers.reports.text import OtherFormatError, ReportError, decode, quote
from lockflight.readers.reports.totals import NO_TESTS, Totals
from lockflight.readers.reports.trx import Trx

MAX_BYTES: Final = 512 * 1024 * 1024
"""Maximum size of one report."""
MAX_FILES: Final = 100_000
"""Maximum number of files in a folder, or of matches of a glob."""

Stamp = tuple[int, int]
"""When a file was last written, and its size. Stamps are compared with each other and never with a clock, because a
network volume has its own. They leave out the name, because a run may move earlier reports aside."""

_Counter = JUnit | Trx | FailsafeSummary | TestNgSummary | NUnit | XUnit | Robot | JMeter
_ROOTS: Final[dict[str, type[_Counter]]] = {
    "testsuites": JUnit,
    "testsuite": JUnit,
    "testrun": Trx,
    "failsafe-summary": FailsafeSummary,
    "testng-results": TestNgSummary,
    "test-run": NUnit,
    "test-results": NUnit,
    "test-suite": NUnit,
    "assemblies": XUnit,
    "assembly": XUnit,
    "robot": Robot,
    "testresults": JMeter,
}
_READ: Final = {
    Format.TESTS: "JUnit, TRX, NUnit, xUnit.net, Cucumber JSON, Robot Framework, JMeter, k6, Gatling",
    Format.SARIF: "SARIF 2.1.0",
}
_OPTIONS: Final = {Format.TESTS: "--junit", Format.SARIF: "--sarif"}
_ONLY_REPORTS: Final = {Format.TESTS: (".trx", ".jtl", ".tap"), Format.SARIF: Format.SARIF.value}
"""Suffixes that no other file has."""
_ONLY_EARLIER: Final = (
    "this run wrote no report there, and earlier ones do not count, so nothing was reported; "
    "have the test run and write its report, even if its tool considers it up to date"
)
_LOGS: Final = (".log", "-output.txt")
"""What a test prints is no report, even if it is TAP."""
_NO_RESULTS: Final = re.compile(
    r"(?:(?:coverage|final|lcov|environment|env|executor|categories|config|settings|manifest|metadata|cache|cookies"
    r"|fixtures?|data|users|downloads?|console|browser|network|logs?|stderr|warnings|timings|durations)[-_.\d]*)+"
)
"""Names, without the suffix, under which an empty file is not taken for the report of a run that crashed."""
_TEST_DATA: Final = re.compile(r"/(?:(?:test-)?classes|resources/(?:main|test))/|/[0-9a-f-]{36}-attachment\.\w+$")
"""Where Maven and Gradle copy the data of a project, and Allure keeps what a test attaches."""


class _SuspectError(ReportError):
    """The file may or may not be a report. Only for such a file is it safe advice to leave it out."""


@dataclass(frozen=True, slots=True)
class Report:
    """What one file says."""

    path: Path
    digest: str
    format: Format
    totals: Totals = NO_TESTS
    is_summary: bool = False
    """Whether it repeats the tests of the reports next to it."""
    findings: Counter[str] = field(default_factory=Counter)
    kind: Kind | None = None


@dataclass(frozen=True, slots=True)
class Source:
    """The reports that the user named with one path or glob, and the other files that it covers."""

    name: str
    reports: tuple[Report, ...]
    ignored: tuple[Path, ...] = ()
    left_out: tuple[Path, ...] = ()
    """Files that were not looked at, because the user said so."""
    earlier: tuple[Path, ...] = ()
    """Files that were not looked at, because the run did not write them."""


def stamps_of(path: Path) -> frozenset[Stamp]:
    """The stamps of the files that a path, a folder, or a glob stands for now. Raises ReportError."""
    try:
        return frozenset(filter(None, map(_stamp, _files(path))))
    except (OSError, ReportError) as error:
        msg = f"{quote(path, 300)}: {error}"
        raise ReportError(msg) from error


def _stamp(file: Path) -> Stamp | None:
    """Return a file's stamp; None for a pipe or an error. It opens the file, so a network volume skips its cache."""
    with suppress(OSError):
        if file.is_file():
            with file.open("rb") as opened:
                found = os.fstat(opened.fileno())
            return found.st_mtime_ns, found.st_size
    return None


def read_source(
    path: Path,
    formats: Collection[Format] = tuple(Format),
    leave_out: Sequence[str] = (),
    before_run: Collection[Stamp] = (),
) -> Source:
    """Read a file, a folder with its subfolders, or a glob. Raises ReportError, which names the file.

    ``leave_out`` has names, paths, or globs of files and subfolders that do not count as part of a folder or glob.
    ``before_run`` has the stamps from before the test ran. A file that still has one of them counts as missing.
    """
    reports, ignored, left_out, file = [], [], [], path
    companions: dict[Path, Kind] = {}
    suspects: dict[Path, str] = {}
    try:
        is_one_file = not path.is_dir() and (os.path.lexists(path) or not _is_glob(str(path)))
        if is_one_file and _stamp(path) not in before_run:
            return Source(str(path), (read_file(path, formats),))
        files = _files(path)
        earlier = {each for each in files if before_run and _stamp(each) in before_run}
        for file in sorted({*files} - earlier):
            try:
                if any(_is_named(file, Path(pattern)) for pattern in leave_out):
                    left_out.append(file)
                elif not _is_report(file, formats, is_test_data=_is_test_data(file, path)):
                    ignored.append(file)
                elif kind := _companion_kind(file, formats):
                    companions[file] = kind
                else:
                    reports.append(read_file(file, formats))
            except _SuspectError as error:
                suspects[file] = str(error)
        # Once a report has failed, that is the result. Gatling's assertions may tolerate its failed requests.
        has_failed = any(report.totals.failed for report in reports if report.kind is not kinds.GATLING_STATISTICS)
        for file, kind in companions.items():
            if not (has_failed and kind.family is Format.TESTS):
                _check_companion(file, kind)
    except (OSError, ReportError) as error:
        name, cause = (error.filename or file, error.strerror) if isinstance(error, OSError) else (file, error)
        msg = f"{quote(name, 300)}: {cause}"
        raise ReportError(msg) from error
    _refuse_lone_companions(companions, reports)
    if suspects:
        raise ReportError(_describe_suspects(suspects, [*companions, *(report.path for report in reports)]))
    if not reports:
        none_found = f"no report was found there ({_names(formats)}); check that the run has written its reports"
        msg = f"{path}: {_ONLY_EARLIER if earlier else none_found}"
        raise ReportError(msg)
    return Source(
        str(path), tuple(reports), tuple(sorted([*ignored, *companions])), tuple(left_out), tuple(sorted(earlier))
    )


def _companion_kind(path: Path, formats: Collection[Format]) -> Kind | None:
    """The kind of a file that may lie unread beside a report; None for any other."""
    kind = kind_of(_head(path))
    return kind if kind and kind.family in formats and (kind.check or kind is kinds.K6_MEASUREMENTS) else None


def _check_companion(path: Path, kind: Kind) -> None:
    """Raise ReportError if the file shows that its run did not succeed."""
    if kind.check is None:
        return
    outcome = kind.check(_text(path))
    if outcome is Outcome.FAILED and kind.family is Format.SARIF:
        msg = f"it is {kind.name}, and has findings that cannot be judged: {kind.advice}, and name that report"
    elif outcome is Outcome.FAILED:
        msg = (
            f"it is {kind.name}, and shows a failure: record that with attest --result Failed, "
            "or run the tests again with an empty report folder"
        )
    elif outcome is Outcome.UNFINISHED or is_truncated_json(_text(path)):
        msg = f"it is {kind.name}, and does not show that the run finished: run it again with an empty report folder"
    else:
        return
    raise ReportError(msg)


def _refuse_lone_companions(companions: Mapping[Path, Kind], reports: Sequence[Report]) -> None:
    """Raise ReportError if no report was read that a companion could belong to."""
    has_tests = any(report.format is Format.TESTS for report in reports)
    summaries = sum(report.kind is kinds.K6_SUMMARY for report in reports)
    runs = Counter(file.suffix for file, kind in companions.items() if kind is kinds.K6_MEASUREMENTS)
    for file, kind in companions.items():
        # Only its summary shows whether a run of k6 crossed a threshold.
        lacks_summary = kind is kinds.K6_MEASUREMENTS and runs[file.suffix] > summaries
        if not reports or lacks_summary or (kind.family is Format.TESTS and not has_tests):
            msg = f"{quote(file, 300)}: {_not_read(kind)}"
            raise ReportError(msg)


def _describe_suspects(suspects: Mapping[Path, str], results: Sequence[Path]) -> str:
    """Describe the first suspect. File names can change, so the advice names its folder unless that has results."""
    file, cause = next(iter(suspects.items()))
    problem = f"{quote(file, 300)}: {cause}"
    if not results:
        return problem
    is_apart = bool(file.parent.name) and not any(_is_named(each, file.parent) for each in results)
    subject, name = ("its folder", file.parent) if is_apart else ("it", file)
    return f"{problem}. Only if {subject} has no results of a run, add --ignore-report {shlex.quote(quote(name, 300))}"


def read_file(path: Path, formats: Collection[Format]) -> Report:
    """Read a report in one pass, so that its digest is of what was judged. Raises OSError and ReportError."""
    if (size := path.stat().st_size) > MAX_BYTES:
        msg = f"it has {size} bytes; at most {MAX_BYTES} are read: split it into several reports"
        raise ReportError(msg)
    digest = hashlib.sha256()

    try:
        text = read_text(path, digest.update)
        head = next(text, "")
        report = _read(path, _kind_to_read(path, head, formats), chain([head], text), formats)
    except bounded.TooLargeError as error:
        msg = f"{error}: split it into several reports"
        raise ReportError(msg) from error
    return replace(report, digest=f"sha256:{digest.hexdigest()}")


def read_text(path: Path, on_bytes: Callable[[bytes], None]) -> Iterator[str]:
    """The text of a report, piece by piece. ``on_bytes`` gets what is read, for a digest. Raises OSError."""

    def chunks() -> Iterator[bytes]:
        for chunk in bounded.chunks(path, MAX_BYTES):
            on_bytes(chunk)
            yield chunk

    return decode(chunks())


def count_tests(chunks: Iterable[str]) -> tuple[Totals, bool]:
    """The totals of an XML report, and whether it is a summary of other reports. Raises ReportError."""
    counter = xml_stream.parse(chunks, _counter_for)
    return counter.totals(), counter.is_summary


def _counter_for(root: str) -> _Counter:
    if root in _ROOTS:
        return _ROOTS[root]()
    msg = f"it is not a JUnit report or another one that is read: its root element is <{quote(root)}>"
    raise OtherFormatError(msg)


def _kind_to_read(path: Path, head: str, formats: Collection[Format]) -> Kind:
    """Return the kind of the report. Raises ReportError, which says what the file is instead."""
    kind, root = _kind_of_file(path, head), root_of(head)
    if not head:
        msg = "it is empty, so it cannot serve as evidence"
    elif kind is None and "\ufffd" in head[:8]:
        msg = "it is not text in UTF-8 or UTF-16: if it is a report, unpack it, or save it as UTF-8"
    elif kind is None and head.startswith("<") and root is None and Format.TESTS in formats:
        return kinds.XML_TESTS  # The parser says what is wrong with it.
    elif kind is None and head.startswith("{") and Format.SARIF in formats:
        return kinds.SARIF  # Its members can come in any order.
    elif kind is None or kind.family is None:
        msg = _unknown(formats) + (f": its root element is <{quote(root)}>" if root else "")
    elif kind.advice:
        msg = _not_read(kind)
    elif kind.family not in formats:
        msg = f"it is {kind.name}: give it with {_OPTIONS[kind.family]}"
    else:
        return kind
    raise ReportError(msg)


def _read(path: Path, kind: Kind, text: Iterable[str], formats: Collection[Format]) -> Report:
    if kind.count:
        return Report(path, "", Format.TESTS, kind.count(text), kind is kinds.JMETER_STATISTICS, kind=kind)
    if kind.family is Format.TESTS:
        totals, is_summary = count_tests(text)
        if path.name == "assertions.xml":  # It is JUnit, so only the name shows that it is Gatling's.
            kind = kinds.GATLING_ASSERTIONS
            if not totals.tests:
                raise ReportError(gatling.NO_ASSERTIONS)
        return Report(path, "", Format.TESTS, totals, is_summary, kind=kind)
    try:
        return Report(path, "", Format.SARIF, findings=count_findings(text), kind=kind)
    except OtherFormatError as error:
        if Format.TESTS not in formats:
            raise
        raise OtherFormatError(_unknown(formats)) from error


def _kind_of_file(path: Path, head: str) -> Kind | None:
    can_be_searched = path.is_file() and path.stat().st_size <= MAX_BYTES  # A pipe can be read only once.
    return kind_of(head, _text(path) if can_be_searched else ())


def _not_read(kind: Kind) -> str:
    return f"it is {kind.name}, which is not read: {kind.advice}"


def _unknown(formats: Collection[Format]) -> str:
    return f"it is in none of the formats that are read ({_names(formats)})"


def _names(formats: Collection[Format]) -> str:
    return ", ".join(_READ[each] for each in formats)


def _is_test_data(file: Path, source: Path) -> bool:
    """Whether the file lies in a folder for test fixtures. Folders that the user has named do not count."""
    below = [part for part in file.parts if part not in source.parts]
    return _TEST_DATA.search("/" + "/".join(below)) is not None


def _is_report(path: Path, formats: Collection[Format], *, is_test_data: bool) -> bool:
    """Return whether a file in a folder has to be read. Raises ReportError if it may be a report, and cannot be read.

    A report that is left out could hide a failed run, so a doubtful file is read or refused, and never skipped. A file
    that ``is_test_data`` lies where projects keep their fixtures, so it raises no such doubt.
    """
    name = path.name.lower()
    if name.startswith("._"):  # macOS keeps the attributes of a file under such a name.
        return False
    has_the_name = any(name.endswith(_ONLY_REPORTS[each]) for each in formats)
    is_xml = name.endswith(".xml") and Format.TESTS in formats
    # A broken link with a report's name counts as a report, so that reading it fails.
    if not path.is_file():
        if path.exists() and (has_the_name or is_xml):
            msg = "it is not a regular file"
            raise ReportError(msg)
        return has_the_name or is_xml
    if not is_test_data and may_contain_reports(path, formats):
        msg = "it is compressed, and may be a report: unpack it"
        raise _SuspectError(msg)
    if name == "simulation.log" and Format.TESTS in formats:
        # An aborted run of Gatling leaves nothing but this log.
        gatling.check_log(path)
    head = _head(path)
    kind = _kind_of_file(path, head)
    # An XML file that does not even begin like XML may be a damaged report.
    if has_the_name or (is_xml and kind is None and root_of(head) is None):
        return True
    if kind is not None:
        # What a test prints into its log is no report, even if it looks like one of a kind that is not read.
        return kind.family in formats and not (kind.advice and name.endswith(_LOGS))
    if not head and not is_test_data and not _NO_RESULTS.fullmatch(path.stem.lower()):
        # Tools create their report when they start, and write it when they end.
        return name.endswith((".json", ".jsonl", ".ndjson")) or (name.endswith(TABLES) and Format.TESTS in formats)
    if not is_test_data:
        _refuse_if_suspect(path, formats)
    return False


def _refuse_if_suspect(path: Path, formats: Collection[Format]) -> None:
    """Raise ReportError if a file of no known format looks like a report, or like what is left of one."""
    name = path.name.lower()
    if name.endswith(".json") and is_truncated_json(_text(path)):
        msg = "it is truncated JSON, and may be the report of a run that was aborted"
        raise ReportError(msg)
    if name.endswith(DATA):
        text = _text(path)
        if reason := suspicion(next(text, ""), text, formats, is_table=name.endswith(TABLES)):
            msg = f"it may be a report ({reason}), but {_unknown(formats)}"
            raise _SuspectError(msg)


def _text(path: Path) -> Iterator[str]:
    try:
        yield from decode(bounded.chunks(path, MAX_BYTES))
    except bounded.TooLargeError as error:
        raise ReportError(str(error)) from error


def _head(path: Path) -> str:
    return next(decode(iter([bounded.beginning(path)])), "")


def _is_named(file: Path, pattern: Path) -> bool:
    """Whether the file, or a folder around it, has this path, or one whose end matches it."""
    return bool(pattern.parts) and any(each == pattern or each.match(str(pattern)) for each in (file, *file.parents))


def _files(path: Path) -> list[Path]:
    """The files in a folder, or those that a glob matches."""
    files: set[Path] = set()
    visited: set[str] = set()
    for match in [path] if path.is_dir() else _matches(Path(), path.parts):
        for folder, names in _walk(match, visited) if match.is_dir() else [(match.parent, [match.name])]:
            files.update(folder / name for name in names)
            if len(files) > MAX_FILES:
                msg = f"it has more than {MAX_FILES} files: name the folder that contains the reports"
                raise ReportError(msg)
    return sorted(files)


def _matches(base: Path, parts: Sequence[str]) -> Iterator[Path]:
    """Expand a glob. The module glob hides folders that it cannot read, and gets lost in circular links."""
    if not parts:
        yield base
    elif base.is_dir():
        part = parts[0]
        if part == "**":
            candidates = [folder for folder, _ in _walk(base, set())]
        elif os.path.lexists(base / part):
            candidates = [base / part]
        else:
            candidates = [each for each in base.iterdir() if fnmatch(each.name, part)] if _is_glob(part) else []
        for candidate in candidates:
            yield from _matches(candidate, parts[1:])


def _is_glob(text: str) -> bool:
    return any(character in text for character in "*?[")


def _walk(top: Path, visited: set[str]) -> Iterator[tuple[Path, list[str]]]:
    """Each folder once, with the names of its files. Links are followed, because Bazel's logs are behind them."""
    for folder, subfolders, names in os.walk(top, onerror=_raise, followlinks=True):
        if (real := os.path.realpath(folder)) in visited:
            subfolders.clear()
        else:
            visited.add(real)
            yield Path(folder), names


def _raise(error: OSError) -> NoReturn:
    raise error
