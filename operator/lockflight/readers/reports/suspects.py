"""Tells whether a file of an unknown kind may be a report: any report has to use some words to state its results.

A list of known reports would miss each new tool, and refusing every unknown file would stop most pipelines that name a
build folder.
"""

import re
from collections.abc import Collection, Iterable
from itertools import chain
from typing import Final

from lockflight.readers.reports.json_stream import JsonStream
from lockflight.readers.reports.kinds import Format, root_of
from lockflight.readers.reports.text import ReportError, overlapping, quote

TABLES: Final = (".csv", ".tsv")
DATA: Final = (".xml", ".json", ".jsonl", ".ndjson", *TABLES)
"""Suffixes of files that may be a report of an unknown kind."""
_ROOTS: Final = {
    Format.TESTS: re.compile(r"test(?!.?data)|result|suite"),
    Format.SARIF: re.compile(r"scan|lint|result|issue|finding|violation|problem"),
}
_NAMES: Final = {
    Format.TESTS: r"(?:num|total|tests?)?[_-]?(?:passe[ds]|fail(?:s|ed|ures?)?)[_-]?(?:count|tests?|cases?|steps?)?"
    r"|test[_-]?(?:case|suite|result|run)s?|root_group",
    Format.SARIF: r"\w{0,20}(?:vulnerabilit(?:y|ies)|findings?|issues?|violations?|severity)|advisories|alerts|cve|cwe"
    r"|cvss\w{0,9}|vulnerable\w{0,20}"
    r"|results|warnings|diagnostics|leaks|defects?|risk|(?:rule|check)[_-]?(?:id|names?)?|line[_-]?(?:number|no)|column",
}
_STATEMENTS: Final = {
    Format.TESTS: (
        r"""(?:status|result|outcome|state|verdict|conclusion)"?\s{0,9}[:=>]\s{0,9}["']?"""
        r"(?:pass(?:ed)?|fail(?:ed|ure)?|error(?:ed)?|broken|crashed|aborted|timed?[ _-]?out|ko|nok|not[ _]ok)\b",
        r"""(?:success(?:ful)?|succeeded|\bok|\bpass)"?\s{0,9}[:=>]\s{0,9}["']?false\b""",
        r"""error(?:s|[_-]?count)"?\s{0,9}[:=>]\s{0,9}["']?[1-9]""",
        r'"result"\s{0,9}:\s{0,9}false\b',
        r'"action"\s{0,9}:\s{0,9}"(?:build-)?fail"',
        r"<error[\s>]",
    ),
    Format.SARIF: (),
}
_CELLS: Final = {
    Format.TESTS: r"pass(?:ed)?|fail(?:ed|ures?)?(?: count)?|success|error %",
    Format.SARIF: r"severity|risk|cve|cwe|vulnerability(?: ?id)?|rule(?: ?id)?",
}
_IN_DOCUMENTS: Final = {
    family: re.compile(
        "|".join((rf'"(?:{names})"\s*:', rf"<(?:\w+:)?(?:{names})[\s/>]", rf"\s(?:{names})=", *_STATEMENTS[family]))
    )
    for family, names in _NAMES.items()
}
_IN_TABLES: Final = {
    family: re.compile(rf'(?:^|[,;|\t])[ "]*+(?:{cells})[ "]*+(?=[,;|\t\r\n]|$)', re.MULTILINE)
    for family, cells in _CELLS.items()
}


def suspicion(head: str, rest: Iterable[str], families: Collection[Format], *, is_table: bool) -> str | None:
    """Why this XML, JSON, or CSV may be a report of one of these families; None if nothing suggests that."""
    root = root_of(head)
    syntax = "CSV" if is_table else "JSON"
    if root:
        syntax = f"XML with the root element <{quote(root)}>"
        if any(_ROOTS[family].search(root.lower()) for family in families):
            return syntax
    patterns = [(_IN_TABLES if is_table else _IN_DOCUMENTS)[family] for family in families]
    for text in overlapping(chain([head], rest)):
        lowered = text.lower()
        if found := next(filter(None, (pattern.search(lowered) for pattern in patterns)), None):
            words = " ".join(re.findall(r"[\w%-]+", found[0]))
            return f'{syntax} that says "{quote(words)}"'
    return None


def is_truncated_json(chunks: Iterable[str]) -> bool:
    """Whether it ends in the middle of a value, perhaps before the words that would give it away."""
    stream = JsonStream(chunks)
    try:
        while stream.peek() in ("{", "["):
            stream.read()
    except ReportError:
        # Other faults, such as comments in a configuration, do not make it a report.
        return stream.is_truncated()
    return False
