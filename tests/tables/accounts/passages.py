"""Cuts a text into passages, so that a fact is found in it whatever the layout.

A passage is what a reader takes in as one statement: a line, an item, or a row, with the heading and labels above it.
"""

import csv
import io
import json
import re
from collections.abc import Iterator
from html.parser import HTMLParser

_EMPTY_CELLS = ("", "-", "\N{EN DASH}", "\N{EM DASH}")
_GAP = re.compile(r"\s{2,}|: ")


def _joined(*parts: str) -> str:
    return " ".join(" ".join(parts).split())


def _row(headers: list[str], cells: list[str]) -> str:
    """A header says nothing about a row whose cell is empty."""
    headers = headers if len(headers) == len(cells) else [""] * len(cells)
    return "; ".join(
        f"{header} {cell}" for header, cell in zip(headers, cells, strict=True) if cell not in _EMPTY_CELLS
    )


def of_plain_text(text: str) -> list[str]:
    """Each line, after the labels of the lines under which it is indented."""
    passages, labels = [], []
    for line in filter(str.strip, text.splitlines()):
        indent = len(line) - len(line.lstrip())
        labels = [(depth, label) for depth, label in labels if depth < indent]
        passages.append(_joined(*(label for _, label in labels), line))
        labels.append((indent, _GAP.split(line.strip())[0]))
    return passages


def of_markdown(text: str) -> list[str]:
    """Each line or row, after the heading of its section."""
    passages, heading, headers = [], "", None
    for line in re.sub(r"\\([^\w\s|])|\\(_)", r"\1\2", text).splitlines():
        if line.startswith("|"):
            cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
            if headers is None:
                headers = cells
            elif not all(re.fullmatch(r":?-+:?", cell) for cell in cells):
                passages.append(_joined(heading, _row(headers, cells)))
            continue
        headers = None
        if line.startswith("#"):
            heading = line.lstrip("#") if line.startswith("##") else ""
            passages.append(_joined(line.lstrip("#")))
        elif line.strip():
            passages.append(_joined(heading, line))
    return passages


def of_csv(text: str) -> list[str]:
    headers, *rows = csv.reader(io.StringIO(text, newline=""))
    return [_row(headers, cells) for cells in rows]


def of_json(text: str) -> list[str]:
    """Each object with its plain values and those of the objects around it, and each sentence in a list."""
    return [passage for key, value in json.loads(text).items() for passage in _of_value(value, key)]


def _of_value(value: object, context: str) -> Iterator[str]:
    if isinstance(value, dict):
        nested = {key: each for key, each in value.items() if isinstance(each, dict | list)}
        plain = (f"{key}: {each}" for key, each in value.items() if key not in nested and each not in (None, False, ""))
        yield (context := _joined(context, *plain))
        for key, each in nested.items():
            yield from _of_value(each, f"{context} {key}")
    elif isinstance(value, list):
        for each in value:
            yield from _of_value(each, context)
    elif value not in (None, False, ""):
        yield _joined(context, str(value))


def of_html(text: str) -> list[str]:
    """Each block or row, after its heading and its term. A link counts with its address if that leads elsewhere."""
    page = _Page()
    page.feed(text)
    page.end_passage()
    return page.passages


class _Page(HTMLParser):
    _HEADINGS = ("h2", "h3", "h4", "caption")
    _BLOCKS = (*_HEADINGS, "h1", "p", "li", "dt", "dd", "dl", "div", "section", "summary", "form", "table", "ul", "ol")
    _UNSEEN = ("head", "script", "style")

    def __init__(self) -> None:
        super().__init__()
        self.passages: list[str] = []
        self._text, self._heading, self._term = "", "", ""
        self._headers: list[str] = []
        self._cells: list[str] | None = None
        self._is_unseen = self._has_data_cell = self._is_in_item = False

    def end_passage(self) -> str:
        text, self._text = _joined(self._text), ""
        if text:
            self.passages.append(_joined(self._heading, self._term, text))
        return text

    def handle_starttag(self, tag, attrs):
        self._is_unseen |= tag in self._UNSEEN
        self._has_data_cell |= tag == "td"
        if tag == "tr":
            self._cells, self._has_data_cell = [], False
        elif self._ends_passage(tag):
            self.end_passage()
            self._is_in_item = tag == "li"
            self._heading = "" if tag in self._HEADINGS else self._heading
            self._term = "" if tag == "dt" else self._term
        elif tag in (*self._BLOCKS, "br"):
            self._text += " "
        elif tag == "a" and (address := dict(attrs).get("href") or "").startswith("http"):
            self._text += f" {address} "

    def handle_endtag(self, tag):
        self._text += " "
        self._is_unseen &= tag not in self._UNSEEN
        if self._cells is not None:
            self._end_in_row(tag)
        elif self._ends_passage(tag):
            text, self._is_in_item = self.end_passage(), False
            self._heading = text if tag in self._HEADINGS else "" if tag == "section" else self._heading
            self._term = text if tag == "dt" else "" if tag == "dl" else self._term
            self._headers = [] if tag == "table" else self._headers

    def _ends_passage(self, tag):
        """A row or an item of a list is one passage, however many paragraphs it has."""
        return self._cells is None and tag in (("li", "ul", "ol", "dl") if self._is_in_item else self._BLOCKS)

    def _end_in_row(self, tag):
        if tag in ("td", "th"):
            self._cells.append(_joined(self._text))
            self._text = ""
        elif tag == "tr":
            if self._has_data_cell:
                self._text = _row(self._headers, self._cells)
                self.end_passage()
            else:
                self._headers = self._cells
            self._cells = None

    def handle_data(self, data):
        if not self._is_unseen:
            self._text += data
