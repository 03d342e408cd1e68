"""Decides whether two unified diffs make the same changes in the same places, whatever else differs in their files.

That shows whether a squashed or rebased commit has exactly what the reviewers of its pull request saw.
"""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple

_CONTEXT: Final = 3
_PARTS: Final = re.compile(rb"^(?=diff |@@ )", re.MULTILINE)
_BLOBS_OF_TEXT: Final = re.compile(rb"^index .*\n(?=--- )", re.MULTILINE)
"""The hashes of binary files have to stay, because nothing else shows their content."""


class _Change(NamedTuple):
    """Consecutive lines that are added or removed, or the header of a file."""

    lines: Sequence[bytes]
    before: Sequence[bytes] = ()
    after: Sequence[bytes] = ()


def are_same_changes(one: bytes, other: bytes) -> bool:
    """Whether both diffs make the same changes. White space counts, unlike for ``git patch-id``.

    Git merges cleanly only if the lines next to a change are untouched. So those must be equal, and on one side all
    three lines of context. Otherwise, a reviewed line could be moved to another place in its file.
    """
    first, second = list(_changes(one)), list(_changes(other))
    return len(first) == len(second) and all(
        (a.lines, a.before[-1:], a.after[:1]) == (b.lines, b.before[-1:], b.after[:1])
        and (a.before == b.before or a.after == b.after)
        for a, b in zip(first, second, strict=True)
    )


def file_diff(facts: Sequence[object], hunks: str) -> bytes:
    """For servers that list each file as JSON. ``facts`` are its names, its mode, and the like."""
    return f"diff {json.dumps(facts)}\n{hunks.removesuffix(chr(10))}\n".encode(errors="backslashreplace")


def _changes(diff: bytes) -> Iterator[_Change]:
    for part in filter(None, _PARTS.split(diff)):
        if part.startswith(b"@@ "):
            yield from _changes_in(part.removesuffix(b"\n").split(b"\n")[1:])
        else:
            yield _Change([_BLOBS_OF_TEXT.sub(b"", part)])


def _changes_in(hunk: Sequence[bytes]) -> Iterator[_Change]:
    old = [line[1:] for line in hunk if line.startswith((b" ", b"-"))]
    end = 0
    for is_context, group in groupby(hunk, lambda line: line.startswith(b" ")):
        lines, start = list(group), end
        end += sum(line.startswith((b" ", b"-")) for line in lines)
        # "No newline at end of file" alone is about a line that did not change.
        if not is_context and not lines[0].startswith(b"\\"):
            yield _Change(lines, old[max(start - _CONTEXT, 0) : start], old[end : end + _CONTEXT])
