"""Turns what people have saved into text, whether it comes from a file, a pipe, or a key of a Secret."""

import codecs
import errno
import json
from collections.abc import Iterator
from itertools import chain
from typing import Literal


class NotTextError(OSError, ValueError):
    """The bytes are not text. The message quotes none of them, because they may be a secret.

    It is handled both where a file cannot be read, which finds the cause in ``strerror``, and where a value is invalid.
    """

    def __init__(self, name: str, line: int) -> None:
        super().__init__(errno.EILSEQ, f"{name} is not text in UTF-8 or UTF-16: save it as UTF-8")
        self.line = line

    def __str__(self) -> str:
        return str(self.strerror)


def pieces_of_text(chunks: Iterator[bytes], errors: Literal["strict", "replace"]) -> Iterator[str]:
    """Decode UTF-8, UTF-16, or UTF-32 of any size, and drop its byte order mark. The first chunk tells which it is."""
    head = next(chunks, b"")
    return codecs.iterdecode(chain([head], chunks), json.detect_encoding(head), errors)


def text_of(content: bytes, name: str = "it", errors: Literal["strict", "replace"] = "strict") -> str:
    """Decode content that is in memory, like ``pieces_of_text``. Raises NotTextError, which mentions ``name``.

    Pass ``errors="replace"`` only where a wrong character cannot change the result.
    """
    try:
        return "".join(pieces_of_text(iter([content]), errors))
    except UnicodeDecodeError as error:
        position = len(content) - len(error.object) + error.start
        raise NotTextError(name, content.count(b"\n", 0, position) + 1) from None
