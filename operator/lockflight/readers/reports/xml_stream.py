"""Reads the elements of an XML document in bounded memory, without entities or other files.

Expat does the parsing. This adds what reports need: limits, and a filter for the color codes that expat refuses.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NoReturn
from xml.parsers import expat

from lockflight.readers.reports.text import ReportError, quote

MAX_DEPTH: Final = 64
MAX_TAG_BYTES: Final = 32 * 1024 * 1024
"""The parser holds a whole tag or comment in memory, but not the text between tags."""

_CONTROL: Final = re.compile(
    r"[\x01-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]|&#(?:x0{0,3}1?[0-9A-Fa-f]|0{0,3}(?:[12]?[0-9]|3[01]));"
)
"""XML 1.0 forbids most of these, but tools copy them from colored output. NUL is a sign of a damaged file."""
_REFERENCE_LENGTH: Final = 10
_TRUNCATED: Final = {
    expat.errors.codes[message]
    for message in (
        expat.errors.XML_ERROR_NO_ELEMENTS,
        expat.errors.XML_ERROR_UNCLOSED_TOKEN,
        expat.errors.XML_ERROR_UNCLOSED_CDATA_SECTION,
    )
}


class Handler:
    """Receives the elements. Names of elements and attributes are in lower case, without a namespace."""

    max_depth: int = MAX_DEPTH

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        """An element begins."""

    def end(self, tag: str, text: str) -> None:
        """An element ends. ``text`` is the beginning of its text, if it has no children."""

    def comment(self, text: str) -> None:
        """A comment in the root element."""


def parse[H: Handler](chunks: Iterable[str], handler_for: Callable[[str], H]) -> H:
    """Send the document to the handler for its root element, and return that. Raises ReportError."""
    handlers: list[H] = []
    depth, text, has_doctype = 0, "", False

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal depth, text
        depth, text = depth + 1, ""
        if handlers and depth > handlers[0].max_depth:
            msg = f"elements are nested more than {handlers[0].max_depth} deep"
            raise ReportError(msg)
        if not handlers:
            handlers.append(handler_for(_local(name)))
            if has_doctype:  # Not earlier, because it is no fault in another kind of document.
                _refuse()
        # An attribute without a prefix beats one with it.
        prefixed = {_local(key): value for key, value in attributes.items() if not key.startswith("xmlns")}
        handlers[0].start(_local(name), prefixed | attributes)

    def end(name: str) -> None:
        nonlocal depth, text
        handlers[0].end(_local(name), text.strip())
        depth, text = depth - 1, ""

    def characters(data: str) -> None:
        nonlocal text
        if len(text) < 256:
            text = (text + data).lstrip()[:256]

    def comment(data: str) -> None:
        if depth:
            handlers[0].comment(data.strip())

    def doctype(_: str, system_id: str | None, public_id: str | None, has_subset: int) -> None:
        nonlocal has_doctype
        has_doctype = bool(system_id or public_id or has_subset)

    # Left to itself, expat would refuse a stray byte in a test's output, and what PowerShell and .NET declare wrongly.
    parser, declared = expat.ParserCreate("utf-8"), list[str]()
    parser.XmlDeclHandler = lambda _version, encoding, _standalone: declared.append(encoding or "UTF-8")
    parser.buffer_text = True
    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.CharacterDataHandler = characters
    parser.StartDoctypeDeclHandler = doctype
    parser.EntityDeclHandler = _refuse
    parser.CommentHandler = comment
    try:
        _feed(parser, chunks)
    except expat.ExpatError as error:
        msg = f"it is not valid XML: {error}{_likely_cause(error, declared, has_begun=bool(handlers))}"
        raise ReportError(msg) from error
    return handlers[0]


def _likely_cause(error: expat.ExpatError, declared: Sequence[str], *, has_begun: bool) -> str:
    if has_begun and error.code in _TRUNCATED:
        return "; it is truncated, so the run may have been aborted"
    if declared and not declared[0].upper().startswith("UTF"):
        return f"; the cause may be its encoding {quote(declared[0])}: save it as UTF-8"
    return ""


def _feed(parser: expat.XMLParserType, chunks: Iterable[str]) -> None:
    """Parse the whole document. Raises ReportError before one tag fills the memory, and ExpatError."""
    size = 0
    for data in _without_controls(chunks):
        parser.Parse(data)
        size += len(data)
        if size - parser.CurrentByteIndex > MAX_TAG_BYTES:
            msg = f"a tag in it has more than {MAX_TAG_BYTES} bytes: generate it with shorter messages"
            raise ReportError(msg)
    parser.Parse(b"", True)  # noqa: FBT003


def _refuse(*_: object) -> NoReturn:
    msg = "it declares a document type or entities, which are not allowed in a report"
    raise ReportError(msg)


def _local(name: str) -> str:
    return name.rpartition(":")[2].lower()


def _without_controls(chunks: Iterable[str]) -> Iterator[bytes]:
    rest = ""
    for chunk in chunks:
        text = rest + chunk
        cut = text.rfind("&", -_REFERENCE_LENGTH)
        text, rest = (text, "") if cut < 0 else (text[:cut], text[cut:])
        yield _CONTROL.sub("\ufffd", text).encode(errors="replace")
    yield _CONTROL.sub("\ufffd", rest).encode(errors="replace")
