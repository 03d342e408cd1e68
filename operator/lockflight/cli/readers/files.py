"""Finds the reports that a path, a folder, or a glob stands for, and reads each one once."""

import hashlib
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum
from fnmatch import fnmatch
from itertools import chain
from pathlib import Path
from typing import BinaryIO, Final, NoReturn

from lockflight.cli.readers import xml_stream
from lockflight.cli.readers.junit import FailsafeSummary, JUnit, TestNgSummary
from lockflight.cli.readers.sarif import count_findings
from lockflight.cli.readers.text import CHUNK_BYTES, OtherFormatError, ReportError, decode, quote
from lockflight.cli.readers.totals import NO_TESTS, Totals
from lockflight.cli.readers.trx import Trx

MAX_BYTES: Final = 512 * 1024 * 1024
"""Maximum size of one report."""
MAX_FILES: Final = 100_000
"""Maximum number of files in a folder, or of matches of a glob."""


class Format(Enum):
    """The two families of reports. The values are the suffixes of their files."""

    TESTS = (".xml", ".trx")
    SARIF = (".sarif", ".sarif.json")


_Counter = JUnit | Trx | FailsafeSummary | TestNgSummary
_ROOTS: Final[dict[str, type[_Counter]]] = {
    "testsuites": JUnit,
    "testsuite": JUnit,
    "testrun": Trx,
    "failsafe-summary": FailsafeSummary,
    "testng-results": TestNgSummary,
}
_UNSUPPORTED: Final = {"test-run": "NUnit", "test-results": "NUnit", "assemblies": "xUnit.net"}
"""Reports that do not come with a JUnit report of the same run, so to ignore one could hide a failure."""
_LOOKS_LIKE: Final = {
    Format.TESTS: re.compile(
        rf"(?:<[?!][^>]*>\s*)*+<(?:[\w.-]+:)?(?:{'|'.join([*_ROOTS, *_UNSUPPORTED])})\b", re.IGNORECASE
    ),
    Format.SARIF: re.compile(
        r'\{.*?(?:"\$schema"\s*:\s*"[^"]{0,200}sarif|"runs"\s*:\s*\[\s*\{\s*"(?:tool|results|invocations|artifacts)")',
        re.DOTALL,
    ),
}
"""How a report begins, whatever the name of its file."""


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


@dataclass(frozen=True, slots=True)
class Source:
    """The reports that the user named with one path or glob, and the other files that it covers."""

    name: str
    reports: tuple[Report, ...]
    ignored: tuple[Path, ...] = ()


def read_source(path: Path, formats: Collection[Format] = tuple(Format)) -> Source:
    """Read a file, a folder with its subfolders, or a glob. Raises ReportError, which names the file."""
    reports, ignored, file = [], [], path
    try:
        if not path.is_dir() and (os.path.lexists(path) or not _is_glob(str(path))):
            return Source(str(path), (read_file(path, formats),))
        for file in _files(path):
            if report := _read_if_report(file, formats):
                reports.append(report)
            else:
                ignored.append(file)
    except OSError as error:
        msg = f"{quote(error.filename or file, 300)}: {error.strerror}"
        raise ReportError(msg) from error
    except ReportError as error:
        msg = f"{quote(file, 300)}: {error}"
        raise ReportError(msg) from error
    if not reports:
        suffixes = ", ".join(f"*{suffix}" for each in formats for suffix in each.value)
        msg = f"{path}: no report was found there ({suffixes}); check that the run has written its reports"
        raise ReportError(msg)
    return Source(str(path), tuple(reports), tuple(ignored))


def read_file(path: Path, formats: Collection[Format]) -> Report:
    """Read a report in one pass, so that its digest is of what was judged. Raises OSError and ReportError."""
    check_size(path.stat().st_size)
    digest = hashlib.sha256()

    def chunks(file: BinaryIO) -> Iterator[bytes]:
        size = 0
        while chunk := file.read(CHUNK_BYTES):
            check_size(size := size + len(chunk))
            digest.update(chunk)
            yield chunk

    with path.open("rb") as file:
        text = decode(chunks(file))
        head = next(text, "")
        if not head:
            msg = "it is empty, so it cannot serve as evidence"
            raise ReportError(msg)
        if Format.TESTS not in formats or (Format.SARIF in formats and not head.startswith("<")):
            findings = count_findings(chain([head], text))
            return Report(path, f"sha256:{digest.hexdigest()}", Format.SARIF, findings=findings)
        totals, is_summary = count_tests(chain([head], text))
        return Report(path, f"sha256:{digest.hexdigest()}", Format.TESTS, totals, is_summary)


def check_size(size: int) -> None:
    """Raises ReportError if a report of this size is too large."""
    if size > MAX_BYTES:
        msg = f"it has {size} bytes; at most {MAX_BYTES} are read: split it into several reports"
        raise ReportError(msg)


def count_tests(chunks: Iterable[str]) -> tuple[Totals, bool]:
    """The totals of an XML report, and whether it is a summary of other reports. Raises ReportError."""
    counter = xml_stream.parse(chunks, _counter_for)
    return counter.totals(), counter.is_summary


def _counter_for(root: str) -> _Counter:
    if root in _ROOTS:
        return _ROOTS[root]()
    if root in _UNSUPPORTED:
        msg = f"it is not a JUnit report, but in the format of {_UNSUPPORTED[root]}: use dotnet test --logger trx"
        raise ReportError(msg)
    msg = f"it is not a JUnit report: its root element is <{quote(root)}>"
    raise OtherFormatError(msg)


def _read_if_report(path: Path, formats: Collection[Format]) -> Report | None:
    """None for another kind of file. One that has the name or the beginning of a report has to be valid."""
    name = path.name.lower()
    if name.startswith("._"):  # macOS keeps the attributes of a file under such a name.
        return None
    if not any(name.endswith(each.value) for each in formats) and not _begins_like_report(path, formats):
        return None
    if path.exists() and not path.is_file():
        msg = "it is not a regular file"
        raise ReportError(msg)
    try:
        return read_file(path, formats)
    except OtherFormatError:
        if name.endswith((".trx", *Format.SARIF.value)):
            raise
        return None


def _begins_like_report(path: Path, formats: Collection[Format]) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        data = file.read(CHUNK_BYTES)
    try:
        head = next(decode(iter([data])), "")
    except ReportError:
        head = data.decode("latin-1")
    return any(_LOOKS_LIKE[each].match(head) for each in formats)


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
