"""Turns what the command line says into evidence: a stated result, or reports of test runs and scans."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import click
from pydantic import ValidationError

from lockflight.api.evidence import Evidence
from lockflight.cli.commands import Command
from lockflight.operations.common.objects import first_problem
from lockflight.readers.reports import judge
from lockflight.readers.reports.files import Report, Source, read_source
from lockflight.readers.reports.kinds import LOAD_TESTS, Format
from lockflight.readers.reports.text import ReportError, quote

UNIT_TESTS: Final = "unit-tests"
STATIC_ANALYSIS: Final = "static-analysis"
DEFAULT_TYPES: Final = {Format.TESTS: UNIT_TESTS, Format.SARIF: STATIC_ANALYSIS}

_WORD = re.compile(r"(?P<type>[a-z0-9][-a-z0-9]*)=(?P<result>(?i:Passed|Failed))(?::(?P<url>.+))?")
_PATH = re.compile(r"(?:(?P<type>[a-z0-9][-a-z0-9]*)=)?(?P<path>[^\0]+)")

ignore_option = click.option(
    "--ignore-report",
    "ignored_reports",
    metavar="NAME",
    multiple=True,
    # --evidence needs it, wherever it is on the command line.
    is_eager=True,
    help="Leave this file, subfolder, or quoted glob out of a folder or glob of reports; repeat.",
)


@dataclass(frozen=True, slots=True)
class ParsedEvidence:
    """A piece of evidence, and a remark for the user."""

    evidence: Evidence
    remark: str | None = None


def from_reports(kind: str, sources: Sequence[Source], fail_on: str = "error") -> ParsedEvidence:
    """One piece of evidence from all of these reports. Raises ReportError."""
    verdict = judge(sources, fail_on)
    if kind == UNIT_TESTS:
        _require_unit_tests([report for source in sources for report in source.reports])
    evidence = Evidence(type=kind, result="Passed" if verdict.passed else "Failed", digest=verdict.digest)
    return ParsedEvidence(evidence, f"{kind}: {verdict.summary}")


def _require_unit_tests(reports: Sequence[Report]) -> None:
    """Raise ReportError for a load test, and if there are only scans."""
    tests = [report for report in reports if report.format is Format.TESTS]
    if load_test := next((report for report in reports if report.kind in LOAD_TESTS), None):
        path, what, fitting = load_test.path, "a load test", "performance"
    elif not tests:
        path, what, fitting = reports[0].path, "a scan", STATIC_ANALYSIS
    else:
        return
    name = quote(path, 300)
    msg = (
        f"{name}: it is {what}, which does not count as {UNIT_TESTS}: give it a type of its own, as with attest --type "
        f"{fitting} or --evidence {shlex.quote(f'{fitting}={name}')}"
    )
    if load_test and any(report.kind not in LOAD_TESTS for report in tests):
        msg += f"; to record only the other reports, add --ignore-report {shlex.quote(name)}"
    raise ReportError(msg)


def parse_evidence(values: Sequence[str], leave_out: Sequence[str]) -> list[ParsedEvidence]:
    """The evidence for ``TYPE=Passed[:URL]``, ``TYPE=Failed[:URL]``, and ``[TYPE=]PATH``. Raises click.BadParameter.

    The reports of each type are added up, in the place of the first one.
    """
    entries: list[ParsedEvidence | str] = []
    sources: dict[str, list[Source]] = {}
    try:
        for value in values:
            if stated := _stated(value):
                entries.append(ParsedEvidence(stated))
                continue
            for kind, source in _sources(value, leave_out):
                if kind not in sources:
                    entries.append(kind)
                sources.setdefault(kind, []).append(source)
        if UNIT_TESTS in sources:
            sources[UNIT_TESTS] = _without_load_tests_of_other_types(sources)
        return [from_reports(entry, sources[entry]) if isinstance(entry, str) else entry for entry in entries]
    except ReportError as error:
        raise click.BadParameter(str(error)) from error
    except ValidationError as error:
        raise click.BadParameter(first_problem(error)) from error


def _without_load_tests_of_other_types(sources: Mapping[str, Sequence[Source]]) -> list[Source]:
    """The sources of unit tests. Their folder may also have a load test that the command names with its own type."""
    others = [source for kind, of_kind in sources.items() if kind != UNIT_TESTS for source in of_kind]
    named = {report.digest for source in others for report in source.reports if report.kind in LOAD_TESTS}
    return [
        # A source that has nothing else stays as it is, and is refused.
        replace(source, reports=tuple(each for each in source.reports if each.digest not in named) or source.reports)
        for source in sources[UNIT_TESTS]
    ]


def _stated(value: str) -> Evidence | None:
    """The evidence for ``TYPE=Passed[:URL]`` or ``TYPE=Failed[:URL]``, in any case. Raises ValidationError."""
    word = _WORD.fullmatch(value)
    if word is None:
        return None
    result = word["result"].capitalize()
    # A folder named "passed" is judged by the reports in it.
    if word["result"] != result and Path(value.partition("=")[2][:255]).exists():
        return None
    return Evidence.model_validate(word.groupdict() | {"result": result})


def _sources(value: str, leave_out: Sequence[str]) -> list[tuple[str, Source]]:
    """The reports that ``[TYPE=]PATH`` names, by type."""
    match = _PATH.fullmatch(value)
    if match is None or not (set(match["path"]) & set("./*?[") or Path(match["path"][:255]).exists()):
        msg = f"{value!r} is neither TYPE=Passed[:URL], TYPE=Failed[:URL] nor [TYPE=]PATH of a report or a folder"
        raise click.BadParameter(msg)
    source = read_source(Path(match["path"]), leave_out=leave_out)
    if match["type"]:
        return [(match["type"], source)]
    by_type = {
        kind: tuple(report for report in source.reports if report.format is each)
        for each, kind in DEFAULT_TYPES.items()
    }
    return [(kind, replace(source, reports=reports)) for kind, reports in by_type.items() if reports]


class ReportsCommand(Command):
    """A command that takes reports. It explains what went wrong when the shell has expanded a glob."""

    def advise_on_extra(self, extra: Sequence[str], args: Sequence[str]) -> str:
        """Reports among the extra arguments would not be read."""
        if any(Path(argument).suffix in (".xml", ".trx", ".sarif", ".json", ".jtl", ".csv") for argument in extra):
            return "Repeat the option for each report or, for a glob, put it in quotes."
        return super().advise_on_extra(extra, args)
