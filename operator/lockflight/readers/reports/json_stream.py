"""Reads selected parts of a JSON document of any size in bounded memory, and checks the syntax of all of it.

A value that fits into the buffer goes to the standard library's decoder. A larger one is taken apart first.
``json.loads`` would need gigabytes for a report of 512 MiB. The library ijson refuses the raw color codes that tools
copy into strings, and holds each string in memory, such as a video that a scenario has attached.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, Final, NoReturn

from lockflight.readers.reports.text import ReportError

MAX_DEPTH: Final = 100
MAX_STRING: Final = 512
"""Strings are cut to this length."""
MAX_ITEMS: Final = 10_000
"""Maximum length of an array that is read as a whole."""

type Shape = "Mapping[str, Shape] | None"
"""The members of an object to keep; None keeps none. For an array, it applies to each item."""

_LOOKAHEAD: Final = 64 * 1024
_SPACE: Final = re.compile(r"[ \t\r\n]+")
_CHARACTERS: Final = re.compile(r'(?:[^"\\]++|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})++')
_UNFINISHED: Final = re.compile(r"[\w.+\\-]{0,32}\s*")
_CONFLICT = sentinel("_CONFLICT")
"""Stands for the value of a key that an object has twice. That only matters if the key is read."""
_TOO_LARGE = sentinel("_TOO_LARGE")


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        seen = set()
        for key, _ in pairs:
            if key in seen:
                members[key] = _CONFLICT
            seen.add(key)
    return members


_DECODER: Final = json.JSONDecoder(object_pairs_hook=_object, strict=False)


class JsonStream:
    """A position in a JSON document. All methods raise ReportError if it is invalid."""

    def __init__(self, chunks: Iterable[str]) -> None:
        self._chunks = iter(chunks)
        self._buffer = ""
        self._position = self._depth = 0
        self._line = 1

    def peek(self) -> str:
        """The first character of what comes next; empty at the end."""
        while True:
            self._fill()
            if not (space := _SPACE.match(self._buffer, self._position)):
                return self._buffer[self._position : self._position + 1]
            self._position = space.end()

    def members(self, wanted: Collection[str] | None) -> Iterator[str]:
        """The wanted keys of the object that comes next. The caller reads the value of each; others are skipped.

        None stands for all keys, even repeated ones.
        """
        seen = set()
        for _ in self._elements("{", "}"):
            if self.peek() != '"':
                self._fail("expected a key")
            key = self.read()
            self._expect(":")
            if wanted is None:
                yield key
            elif key not in wanted:
                self.read()
            elif key in seen:
                _refuse_duplicate(key)
            else:
                seen.add(key)
                yield key

    def items(self) -> Iterator[int]:
        """The indexes of the array that comes next. The caller reads each item."""
        return self._elements("[", "]")

    def read(self, shape: Shape = None) -> Any:
        """The next value, reduced to the shape. Without a shape, this also skips a value of any size."""
        value = self._decode()
        if value is not _TOO_LARGE:
            return _reduce(value, shape)
        if self.peek() == "{":
            return {key: self.read((shape or {})[key]) for key in self.members(shape or ())}
        if self.peek() == "[" and shape:
            return _limited(self.read(shape if self.peek() == "{" else None) for _ in self.items())
        if self.peek() == "[":
            for _ in self.items():
                self.read()
            return []
        return self._long_string()

    def is_truncated(self) -> bool:
        """After an error: whether the document ends there, or in the word, number, or escape that begins there."""
        return _UNFINISHED.fullmatch(self._buffer, self._position) is not None

    def finish(self) -> None:
        """Check that nothing follows."""
        if self.peek():
            self._fail("more text follows the document")

    def _decode(self) -> Any:
        self.peek()
        try:
            value, self._position = _DECODER.raw_decode(self._buffer, self._position)
        except ValueError, RecursionError:
            # Or it is invalid, which shows when it is taken apart.
            return _TOO_LARGE
        return value

    def _long_string(self) -> str:
        if self.peek() != '"':
            self._fail("expected a value")
        self._position += 1
        beginning = self._buffer[self._position : self._position + MAX_STRING]
        while characters := _CHARACTERS.match(self._buffer, self._position):
            self._position = characters.end()
            self._fill()
        self._expect('"')
        return beginning

    def _elements(self, opening: str, closing: str) -> Iterator[int]:
        if (found := self.peek()) and found != opening and found in '{["-0123456789tfn':
            msg = f"it has another value where its format has {'an object' if opening == '{' else 'an array'}"
            raise ReportError(msg)
        self._expect(opening)
        self._depth += 1
        if self._depth > MAX_DEPTH:
            self._fail(f"values are nested more than {MAX_DEPTH} deep")
        index = 0
        while self.peek() != closing:
            if index:
                self._expect(",")
            yield index
            index += 1
        self._depth -= 1
        self._position += 1

    def _expect(self, character: str) -> None:
        if self.peek() != character:
            self._fail(f"expected {character}")
        self._position += 1

    def _fill(self) -> None:
        while len(self._buffer) - self._position < _LOOKAHEAD and (chunk := next(self._chunks, None)) is not None:
            self._line += self._buffer.count("\n", 0, self._position)
            self._buffer, self._position = self._buffer[self._position :] + chunk, 0

    def _fail(self, cause: str) -> NoReturn:
        if self._position >= len(self._buffer):
            cause = "it is truncated, so the run may have been aborted"
        line = self._line + self._buffer.count("\n", 0, self._position)
        msg = f"it is not valid JSON: line {line}: {cause}"
        raise ReportError(msg)


def _reduce(value: Any, shape: Shape, *, is_item: bool = False) -> Any:
    if isinstance(value, dict):
        kept = {}
        for key, inner in shape.items() if shape else ():
            if key in value:
                if value[key] is _CONFLICT:
                    _refuse_duplicate(key)
                kept[key] = _reduce(value[key], inner)
        return kept
    if isinstance(value, list):
        return [] if is_item or not shape else _limited(_reduce(item, shape, is_item=True) for item in value)
    return value[:MAX_STRING] if isinstance(value, str) else value


def _limited(items: Iterator[Any]) -> list[Any]:
    kept = list(islice(items, MAX_ITEMS + 1))
    if len(kept) > MAX_ITEMS:
        msg = f"a list in it has more than {MAX_ITEMS} items, where only a few are expected"
        raise ReportError(msg)
    return kept


def _refuse_duplicate(key: str) -> NoReturn:
    msg = f'an object in it has the key "{key}" twice, so it is not clear which value counts'
    raise ReportError(msg)
