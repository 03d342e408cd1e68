"""Tells the random parts of a rendered text from the fixed ones, by comparing two renderings of the chart.

For example, a URL with a generated password differs each time, but a new host name in it is still a real change.
"""

import difflib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.policy.plans.same_text import count_equal, without_generated, without_times

_WORDS: Final = re.compile(r"[A-Za-z0-9]+|.", re.DOTALL)
_SHORTEST: Final = 3
"""The least length of a fixed part. Two random texts often share fewer characters by chance."""
_COINCIDENCE: Final = re.compile(r".{0,3}|-[0-9a-f]{4}-")
"""What two random texts may share in the middle: a character between slashes in Base64, or a group of a UUID."""
_MAX_WORDS: Final = 500
"""Texts with more words are not searched for fixed parts between random ones, which can take quadratic time."""
_LONG: Final = 200
"""From this length on, a random text may be an encoded certificate or key, whose length varies."""


def could_render(text: str, first: str, second: str, *, any_length: bool = False) -> bool:
    """Whether ``text`` differs from two renderings only where they differ from each other.

    ``any_length``: whether it may have something longer or shorter there, such as a password that somebody has chosen.
    """
    *renderings, text = without_generated(first, second, text)
    pairs = _by_line(*renderings)
    lines = text.split("\n") if len(pairs) == renderings[0].count("\n") + 1 else [text]
    return len(lines) == len(pairs) and all(
        _fits(line, one, other, any_length=any_length)
        or (one != other and _fits(*without_times((line, one, other)), any_length=any_length))
        for line, (one, other) in zip(lines, pairs, strict=True)
    )


def outline(first: str, second: str, mark: str) -> str:
    """The text with ``mark`` in the place of each random part."""
    first, second, _ = without_generated(first, second, first, marks=("\0", "\1", ""))
    return "\n".join(mark.join(_fixed_parts(*pair)) for pair in _by_line(first, second))


def fixed_fields(first: Any, second: Any) -> Any:
    """What two renderings have in common, without times, and with None for each random field."""
    if isinstance(first, Mapping) and isinstance(second, Mapping):
        return {key: fixed_fields(member, second.get(key)) for key, member in first.items()}
    if isinstance(first, list | tuple) and isinstance(second, list | tuple) and len(first) == len(second):
        return list(map(fixed_fields, first, second, strict=False))
    return value if (value := without_times(first)) == without_times(second) else None


def _by_line(first: str, second: str) -> Sequence[tuple[str, str]]:
    one, other = first.split("\n"), second.split("\n")
    return list(zip(one, other, strict=True)) if len(one) == len(other) else [(first, second)]


def _fits(text: str, first: str, second: str, *, any_length: bool) -> bool:
    if first == second:
        return text == first
    if not any_length and len(first) == len(second) < _LONG and abs(len(text) - len(first)) > 1:
        return False
    start, *middle, end = _fixed_parts(first, second)
    position = len(start)
    for part in middle:
        if (found := text.find(part, position)) < 0:
            return False
        position = found + len(part)
    return text.startswith(start) and text[position:].endswith(end)


def _fixed_parts(first: str, second: str) -> list[str]:
    """What both have before, between, and after their random parts. The first and the last may be empty."""
    if first == second:
        return [first]
    one, other = _WORDS.findall(first), _WORDS.findall(second)
    start = count_equal(one, other)
    end = count_equal(one[start:][::-1], other[start:][::-1])
    before, after = "".join(one[:start]), "".join(one[len(one) - end :])
    middle = _common(one[start : len(one) - end], other[start : len(other) - end])
    parts = [part if len(part) >= _SHORTEST else "" for part in (before, *middle, after)]
    return [parts[0], *filter(None, parts[1:-1]), parts[-1]]


def _common(one: Sequence[str], other: Sequence[str]) -> Iterator[str]:
    if max(len(one), len(other)) <= _MAX_WORDS:
        for start, _, size in difflib.SequenceMatcher(None, one, other, autojunk=False).get_matching_blocks():
            if not _COINCIDENCE.fullmatch(part := "".join(one[start : start + size])):
                yield part
