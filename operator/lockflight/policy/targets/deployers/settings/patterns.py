"""Matches the patterns in Argo CD's settings: globs without separators (util/glob), and regular expressions.

A regular expression is never run, because it could take forever. The usual ones are translated into globs. A "sample"
is a text in which ``ANY_TEXT`` stands for anything, such as every Application of one project.
"""

import re
from fnmatch import fnmatchcase
from typing import Final

ANY_TEXT: Final = "\0"
"""In a sample, it stands for every text: see ``Pattern.covers``."""

_MAX_ALTERNATIVES: Final = 256
_BRACES: Final = re.compile(r"\{([^{}]*)\}")
_GROUP: Final = re.compile(r"\((?:\?:)?([^()]*)\)")
_GLOB_TOKEN: Final = re.compile(r"\[[^]]+\]|.", re.DOTALL)
_SIMPLE_REGEX: Final = re.compile(r"(\^?)((?:\.\*|\\[-./]|[-\w/:.])*)(\$?)")
_REGEX_TOKEN: Final = re.compile(r"\.\*|\\.|.")
_AS_GLOB: Final = {".*": "*", ".": "?"}


class Pattern:
    """Alternative globs. A pattern that is not understood may match everything, and surely matches nothing."""

    def __init__(self, globs: list[str] | None) -> None:
        self._globs = globs

    def matches(self, text: str) -> bool:
        """Whether it surely matches ``text``."""
        return any(fnmatchcase(text, each) for each in self._globs or ())

    def may_match(self, sample: str) -> bool:
        """Whether it may match any of the texts for which the sample stands."""
        prefix, is_open, _ = sample.partition(ANY_TEXT)
        if self._globs is None or not is_open:
            return self._globs is None or self.matches(sample)
        return any(_may_begin_with(each, prefix) for each in self._globs)

    def covers(self, sample: str) -> bool:
        """Whether it surely matches all the texts for which the sample stands."""
        return any(fnmatchcase(sample, each) for each in self._globs or () if not {"?", "["} & set(each))


def glob(pattern: str) -> Pattern:
    """With ``*``, ``?``, ``[a-z]``, and ``{a,b}``."""
    return Pattern(None if "\\" in pattern else _expand(pattern, _BRACES, ","))


def regex(pattern: str) -> Pattern:
    """With ``.``, ``.*``, anchors, and alternatives. Without anchors, it matches anywhere in a text."""
    expanded = _expand(pattern, _GROUP, "|")
    if expanded is None or re.search(r"\)[*+?{]", pattern):
        return Pattern(None)
    globs = []
    for alternative in (part for each in expanded for part in each.split("|")):
        if (parsed := _SIMPLE_REGEX.fullmatch(alternative)) is None:
            return Pattern(None)
        start, body, end = parsed.groups()
        tokens = (_AS_GLOB.get(token, token[-1]) for token in _REGEX_TOKEN.findall(body))
        globs.append(("" if start else "*") + "".join(tokens) + ("" if end else "*"))
    return Pattern(globs)


def _expand(pattern: str, group: re.Pattern[str], separator: str) -> list[str] | None:
    """One pattern for each choice in its groups; None if there are too many."""
    expanded, remaining = list[str](), [pattern]
    while remaining:
        if len(expanded) + len(remaining) > _MAX_ALTERNATIVES:
            return None
        each = remaining.pop()
        if found := group.search(each):
            remaining += (each[: found.start()] + choice + each[found.end() :] for choice in found[1].split(separator))
        else:
            expanded.append(each)
    return expanded


def _may_begin_with(pattern: str, prefix: str) -> bool:
    tokens = _GLOB_TOKEN.findall(pattern)
    for token, character in zip(tokens, prefix, strict=False):
        if token == "*":  # noqa: S105 - part of a glob
            return True
        if not fnmatchcase(character, token):
            return False
    return len(tokens) >= len(prefix)
