"""Decodes the text of a report piece by piece, and defines the errors that all readers of reports share."""

from collections.abc import Iterable, Iterator
from typing import Final

from lockflight.api.text import pieces_of_text

_OVERLAP: Final = 256


class ReportError(Exception):
    """The report is invalid. The message says why."""


class OtherFormatError(ReportError):
    """The file is something other than a report of the expected format."""


def decode(chunks: Iterator[bytes]) -> Iterator[str]:
    """The text from its first character that is not a space.

    Invalid bytes, as in the captured output of a test, become U+FFFD. So do the accents of an older encoding, such as
    Windows-1252. That changes no count, because formats state their results in ASCII, and nothing is counted by name.
    """
    has_begun = False
    for text in pieces_of_text(chunks, "replace"):
        if rest := text if has_begun else text.lstrip("\ufeff \t\r\n"):
            has_begun = True
            yield rest


def overlapping(chunks: Iterable[str]) -> Iterator[str]:
    """Each piece after the end of the one before, so that a search finds a few words wherever they are."""
    text = ""
    for chunk in chunks:
        text = text[-_OVERLAP:] + chunk
        yield text


def quote(value: object, limit: int = 64) -> str:
    """Text from a report for a message: short, on one line, and without control characters."""
    text = "".join(character if character.isprintable() else " " for character in str(value)[: limit + 1])
    return text if len(text) <= limit else text[:limit] + "…"
