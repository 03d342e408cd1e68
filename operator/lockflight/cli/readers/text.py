"""Decodes a report piece by piece, in the encoding that it has or declares."""

import codecs
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Final

from lockflight.memory import files

CHUNK_BYTES: Final = files.CHUNK_BYTES
_OVERLAP: Final = 256


class ReportError(Exception):
    """The report is invalid. The message says why."""


class OtherFormatError(ReportError):
    """The file is something other than a report of the expected format."""


_SIGNATURES: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    *((first.encode(name), name) for name in ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be") for first in "<{["),
)
"""First bytes that settle the encoding. They beat a declaration, which PowerShell keeps when it converts a file."""
_EBCDIC: Final = "<?xml".encode("cp037")
_IBM1047_TO_IBM037: Final = bytes.maketrans(b"\x5f\xb0\xad\xba\xbb\xbd", b"\xb0\x5f\xba\xad\xbd\xbb")
"""Python lacks the code page of z/OS UNIX, which differs from IBM037 in these places."""
_DECLARATION: Final = re.compile(r"""\s*<\?xml\s[^>]*?encoding\s*=\s*["']([^"'>]{1,64})["']""")
_ALIASES: Final = {
    "shift_jis": "cp932",
    "windows-31j": "cp932",
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "euc-kr": "cp949",
    "unicode": "utf-16",
    "iso-10646-ucs-2": "utf-16",
}
"""Names that Python lacks, and names under which Windows writes a larger character set."""
_CODE_PAGE: Final = re.compile(r"(?:windows|ibm|ms|cp)-?0*(\d+)")


def decode(chunks: Iterator[bytes]) -> Iterator[str]:
    """The text from its first character that is not a space. Raises ReportError if the encoding is unknown.

    Invalid bytes, as in the captured output of a test, become U+FFFD. Neither XML nor JSON allows that in its syntax.
    """
    head = next(chunks, b"")
    chunks = chain([head], chunks)
    encoding = _encoding(head)
    if encoding == "cp1047":
        chunks, encoding = (chunk.translate(_IBM1047_TO_IBM037) for chunk in chunks), "cp037"
    is_ebcdic, has_begun = head.startswith(_EBCDIC), False
    try:
        for text in codecs.iterdecode(chunks, encoding, "replace"):
            if rest := text if has_begun else text.lstrip("\ufeff \t\r\n"):
                has_begun = True
                yield rest.replace("\x85", "\n") if is_ebcdic else rest
    except UnicodeError as error:
        msg = f"it cannot be read as {encoding}: save it as UTF-8"
        raise ReportError(msg) from error


def overlapping(chunks: Iterable[str]) -> Iterator[str]:
    """Each piece after the end of the one before, so that a search finds a few words wherever they are."""
    text = ""
    for chunk in chunks:
        text = text[-_OVERLAP:] + chunk
        yield text


def _encoding(head: bytes) -> str:
    for signature, encoding in _SIGNATURES:
        if head.startswith(signature):
            return encoding
    fallback = "cp037" if head.startswith(_EBCDIC) else "utf-8"
    declaration = _DECLARATION.match(head[:1024].decode(fallback, "replace"))
    if declaration is None:
        return fallback
    name = declaration[1].strip().lower().removeprefix("x-")
    names = [_ALIASES.get(name, name)]
    if code_page := _CODE_PAGE.fullmatch(name):
        names.append(f"cp{code_page[1]:0>3}")
    for name in names:
        if name == "cp1047":
            return name
        with suppress(LookupError, ValueError):
            # .NET declares UTF-16 in text that it has built in memory, however that is saved.
            return name if head.lstrip().startswith("<?xml".encode(name)) else fallback
    msg = f"it declares the encoding {quote(declaration[1])}, which is unknown: save it as UTF-8"
    raise ReportError(msg)


def quote(value: object, limit: int = 64) -> str:
    """Text from a report for a message: short, on one line, and without control characters."""
    text = "".join(character if character.isprintable() else " " for character in str(value)[: limit + 1])
    return text if len(text) <= limit else text[:limit] + "…"
