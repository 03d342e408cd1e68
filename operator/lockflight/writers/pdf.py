"""Writes a document as PDF/A-2U on A4 pages, with embedded fonts, so that it can be archived."""

import os
import re
import unicodedata
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from html import escape
from importlib.resources import as_file, files
from importlib.util import find_spec
from itertools import pairwise, zip_longest
from pathlib import Path
from typing import Any, Final

from fpdf import FPDF
from fpdf.enums import DocumentCompliance, MethodReturnValue, TableBordersLayout
from fpdf.fonts import FontFace, TTFFont
from fpdf.outline import OutlineSection

from lockflight.insight.common.cover import SIGNATURE
from lockflight.insight.common.document import (
    BREACH,
    BREACH_COLORS,
    MARK_COLORS,
    Block,
    Document,
    Facts,
    Flow,
    Heading,
    Listed,
    Paragraph,
    Planner,
    Section,
    Station,
    Table,
)
from lockflight.memory import MIB
from lockflight.memory.files import check

FONT_VARIABLE: Final = "LOCKFLIGHT_PDF_FONT"
"""The variable that names a font file for characters that the built-in font lacks."""
_FONT: Final = "DejaVu"
_ADDED_FONT: Final = "Added"
_PAGE_COUNT: Final = "\u2063" * 3
"""What the library replaces with the number of pages. Its default, {nb}, could be in somebody's text."""
_PART: Final = re.compile(r"[^-/@.:_]*[-/@.:_]+|[^-/@.:_]+")
"""A part of a name, after which it may be broken."""
_MARGIN: Final = 12.0
_LINE: Final = 3.6
_SIZE: Final = 7.5
_PROSE_MARGIN: Final = 18.0
_PROSE_LINE: Final = 4.4
_PROSE_SIZE: Final = 9.0
_NAME_WIDTH: Final = 36.0
"""In prose: of the names of facts, and of the stations of a flow."""
_PADDING: Final = 1.0
_SIGNATURE_PADDING: Final = 4 * _PADDING
_STATION_SIZE: Final = 8.0
_ARROW_LENGTH: Final = 7.0
_DAY_HEIGHT: Final = 5.6
_MAX_LINES: Final = 30
"""Longer rows are split, because a row cannot continue on the next page."""
_MAX_WORD_WIDTH: Final = 60.0
"""Maximum width in millimeters for which a column avoids breaking a word."""
_BLUE: Final = (47, 93, 138)
_HEAD: Final = (234, 241, 248)
_NAMES: Final = (246, 248, 250)
_GREY: Final = (87, 96, 106)
_INK: Final = (27, 31, 36)
_BORDER: Final = (208, 215, 222)
_WHITE: Final = (255, 255, 255)


class FontError(ValueError):
    """A font file cannot be used. The message says what to do."""


def write(document: Document, time: datetime, font: Path | None = None) -> bytes:
    """The document as PDF. The same document and time result in the same bytes.

    ``font`` is for characters that the built-in font lacks; default: the file in FONT_VARIABLE. Raises FontError.
    """
    named = os.environ.get(FONT_VARIABLE)
    pdf = _Pdf(document.title, font or (Path(named) if named else None), is_prose=document.is_prose)
    pdf.set_creation_date(time)
    pdf.set_title(pdf.shown(document.title))
    pdf.set_producer("Lockflight")
    pdf.set_lang("en")
    pdf.set_xmp_metadata(_metadata(pdf.shown(document.title), time))
    pdf.add_page()
    if document.cover_page is not None:
        pdf.cover(document.title, document.subtitle, document.cover_page)
        pdf.add_page()
    else:
        pdf.words(document.title, 15, bold=True)
        pdf.words(document.subtitle, 8, color=_GREY)
    if document.is_prose:
        pdf.insert_toc_placeholder(lambda _, outline: pdf.contents(outline))
    for index, section in enumerate(document.sections):
        if document.cover_page is not None and index == 1 and not document.is_prose:
            # The first one explains how to read the document.
            pdf.add_page()
        pdf.heading(section.title, _room(section) + (30 if document.is_prose else 0))
        for block, following in zip_longest(section.blocks, section.blocks[1:]):
            if isinstance(block, Heading) and pdf.will_page_break(pdf.room_for(following)):
                pdf.add_page()
            pdf.block(block)
    if pdf.notes:
        pdf.heading("Characters that this PDF cannot show", 24)
        for note in sorted(pdf.notes):
            pdf.words(note)
    return bytes(pdf.output())


def _is_right_to_left(character: str) -> bool:
    return unicodedata.bidirectional(character) in ("R", "AL")


_LEFT_TO_RIGHT_MARK: Final = "\u200e"
_PASSAGE: Final = re.compile(r"R(?:[^L]*R)?\.*")
"""In the ``_kind`` of each character: right-to-left words, what stands between them, and their last punctuation."""
_NUMBERS: Final = re.compile(r"(?<= )[^R ]*0[^R]*(?= )")


def _kind(character: str) -> str:
    """Classify a character: R or L for its direction, 0 for a digit, a space, ( for a bracket, or else a dot."""
    if _is_right_to_left(character):
        return "R"
    if unicodedata.category(character) == "Ps":
        return "("
    return {"L": "L", "B": "L", "EN": "0", "AN": "0", "WS": " "}.get(unicodedata.bidirectional(character), ".")


def _without_nested_numbers(text: str) -> str:
    """Keeps numbers, with their brackets, out of the right-to-left passages of a left-to-right text.

    By Unicode's algorithm they belong to the passage, but fpdf2 cannot order a direction within a direction.
    """
    kinds = "" if text.isascii() else "".join(map(_kind, text))
    if not re.match(r"[^RL]*L[^R]*R", kinds):
        return text
    for passage in reversed(list(_PASSAGE.finditer(kinds))):
        start, end = passage.span()
        cuts = [start, *(cut for number in _NUMBERS.finditer(kinds, start, end) for cut in number.span()), end]
        parts = [text[first:last].strip() + _LEFT_TO_RIGHT_MARK for first, last in pairwise(cuts)]
        text = text[:start] + " ".join(reversed(parts)) + text[end:].removeprefix(_LEFT_TO_RIGHT_MARK)
    return text


def _room(section: Section) -> float:
    """How much of a section has to be on the page of its heading. Lines for signatures are never separated."""
    lines = [block for block in section.blocks if isinstance(block, Table) and block.headers[-1:] == (SIGNATURE,)]
    return 24 + sum((len(table.rows) + 1) * (2 * _SIGNATURE_PADDING + _LINE) for table in lines)


def _metadata(title: str, time: datetime) -> str:
    """The XMP metadata of PDF/A-2U. That of fpdf2 has the current time."""
    timestamp = time.astimezone(UTC).isoformat(timespec="seconds")
    return f"""<x:xmpmeta xmlns:x="adobe:ns:meta/">
  <rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">
    <rdf:Description rdf:about=""
        xmlns:dc="http://purl.org/dc/elements/1.1/"
        xmlns:xmp="http://ns.adobe.com/xap/1.0/"
        xmlns:pdf="http://ns.adobe.com/pdf/1.3/"
        xmlns:pdfaid="http://www.aiim.org/pdfa/ns/id/"
        xmp:CreateDate="{timestamp}" xmp:ModifyDate="{timestamp}" xmp:MetadataDate="{timestamp}"
        pdf:Producer="Lockflight">
      <pdfaid:part>2</pdfaid:part>
      <pdfaid:conformance>U</pdfaid:conformance>
      <dc:title><rdf:Alt><rdf:li xml:lang="x-default">{escape(title)}</rdf:li></rdf:Alt></dc:title>
    </rdf:Description>
  </rdf:RDF>
</x:xmpmeta>"""


def _widest_reduced(widths: Sequence[float], room: float) -> list[float]:
    """Fit into ``room`` at the expense of the widest columns, so that short words stay whole."""
    for index, width in enumerate(sorted(widths)):
        limit = room / (len(widths) - index)
        if width > limit:
            return [min(each, limit) for each in widths]
        room -= width
    return list(widths)


def _style(headers: Sequence[str], column: int, text: str) -> FontFace | None:
    if not headers:
        return None if column else FontFace(emphasis="BOLD", fill_color=_NAMES)
    return FontFace(emphasis="BOLD", fill_color=BREACH_COLORS.get(text)) if headers[column] == BREACH else None


class _Pdf(FPDF):
    def __init__(self, title: str, font: Path | None, *, is_prose: bool) -> None:
        orientation = "portrait" if is_prose else "landscape"
        super().__init__(orientation=orientation, unit="mm", format="A4", enforce_compliance=DocumentCompliance.PDFA_2U)
        self._title, self._is_prose = title, is_prose
        margin, self._size, self._line_height = (
            (_PROSE_MARGIN, _PROSE_SIZE, _PROSE_LINE) if is_prose else (_MARGIN, _SIZE, _LINE)
        )
        self.set_margins(margin, margin)
        self.set_auto_page_break(auto=True, margin=margin + 3)
        fonts = files("lockflight.writers") / "fonts"
        for style, name in (("", "DejaVuSansCondensed.ttf"), ("B", "DejaVuSansCondensed-Bold.ttf")):
            with as_file(fonts / name) as path:
                self.add_font(_FONT, style, path)
        self.set_font(_FONT, size=_SIZE)
        faces = [font.cmap for font in self.fonts.values() if isinstance(font, TTFFont)]
        self._known = frozenset(faces[0]).intersection(*faces[1:]) | (self._add_fallback(font) if font else frozenset())
        self._can_shape = find_spec("uharfbuzz") is not None
        self.alias_nb_pages(_PAGE_COUNT)
        self.notes: set[str] = set()
        """Why characters were replaced, and what to do about it."""

    def _add_fallback(self, file: Path) -> frozenset[int]:
        """Add a font for the characters that the built-in one lacks, and return the code points that it has."""
        try:
            check(file, 256 * MIB)
            self.add_font(_ADDED_FONT, "", file)
        except Exception as error:
            # fontTools raises all kinds of errors for a damaged file.
            msg = (
                f"cannot use the font {file} ({error}): name a .ttf, .otf, or .ttc file with --font or {FONT_VARIABLE}"
            )
            raise FontError(msg) from error
        self.set_fallback_fonts([_ADDED_FONT], exact_match=False)
        added = self.fonts[_ADDED_FONT.lower()]
        return frozenset(added.cmap if isinstance(added, TTFFont) else ())

    def shown(self, text: str) -> str:
        """Replace characters that cannot be set correctly with their code points."""
        return "".join(map(self._shown, text))

    def _shown(self, character: str) -> str:
        if ord(character) not in self._known or character in _PAGE_COUNT:
            self.notes.add(
                "Characters that the font lacks, such as Chinese, Japanese, and Korean ones, appear as their Unicode "
                f"numbers in brackets. Name a font that has them with --font or {FONT_VARIABLE}, or use HTML."
            )
        elif not self._can_shape and _is_right_to_left(character):
            self.notes.add(
                "Right-to-left text appears as Unicode numbers in brackets, because HarfBuzz is not installed: "
                "pip install uharfbuzz"
            )
        else:
            return character
        return f"[U+{ord(character):04X}]"

    def _shape_for(self, text: str) -> None:
        """Turn on HarfBuzz, which joins and orders right-to-left text, only if this text needs it. It is slow."""
        needed = not text.isascii() and any(map(_is_right_to_left, text))
        self.set_text_shaping(needed, features={"liga": False})

    def multi_cell(self, w: float, h: float | None = None, text: str = "", *args: Any, **options: Any) -> Any:
        """All text but the footer's comes through here, also that of tables."""
        self._shape_for(text)
        return super().multi_cell(w, h, _without_nested_numbers(text), *args, **options)

    def footer(self) -> None:
        """Print the title and page number."""
        self.set_y(-_MARGIN)
        self.set_font(_FONT, size=6.5)
        self.set_text_color(*_GREY)
        title = self.shown(self._title)
        self._shape_for(title)
        self.cell(self.epw * 0.8, _LINE, _without_nested_numbers(title if len(title) <= 150 else f"{title[:149]}…"))
        self._shape_for("")
        self.cell(0, _LINE, f"{self.page_no()} / {_PAGE_COUNT}", align="R")

    def cover(self, title: str, subtitle: str, facts: Facts) -> None:
        """The cover, on a page of its own."""
        self.set_y(self.h * 0.24)
        self.words(title, 24, bold=True, color=_BLUE)
        self.ln(2)
        self.words(subtitle, 11, color=_GREY)
        self.ln(12)
        for name, value in facts.rows:
            self.set_font(_FONT, "B", 11)
            self.set_text_color(*_GREY)
            self._shape_for(name)
            self.cell(62, 8, self.shown(name))
            self.set_font(_FONT, size=11)
            self.set_text_color(*_INK)
            self.multi_cell(0, 8, self.shown(value), align="L", new_x="LMARGIN", new_y="NEXT")

    def contents(self, outline: Sequence[OutlineSection]) -> None:
        """The table of contents, on one page. It has the headings inside sections only if all fit."""
        self.ln(5)
        self.words("Contents", 14, bold=True, color=_BLUE)
        fits = not self.will_page_break(len(outline) * _PROSE_LINE + 2 * sum(not each.level for each in outline))
        for entry in (each for each in outline if fits or not each.level):
            self.ln(0 if entry.level else 2)
            self.set_font(_FONT, "" if entry.level else "B", self._size)
            self.set_text_color(*_INK)
            name = entry.name if len(entry.name) <= 90 else f"{entry.name[:89]}…"
            self._shape_for(name)
            self.set_x(self.l_margin + 5 * entry.level)
            self.cell(self.epw - 12 - 5 * entry.level, _PROSE_LINE, name)
            self.cell(12, _PROSE_LINE, str(entry.page_number), align="R", new_x="LMARGIN", new_y="NEXT")

    def words(self, text: str, size: float | None = None, *, bold: bool = False, color: Sequence[int] = _INK) -> None:
        """A paragraph."""
        size = size or self._size
        self.set_font(_FONT, "B" if bold else "", size)
        self.set_text_color(*color)
        self.multi_cell(0, size * 0.5, self.shown(text), align="L", new_x="LMARGIN", new_y="NEXT")
        self.ln(1)

    def heading(self, title: str, room: float) -> None:
        """Print a heading, on a new page if there is less ``room`` than this, in millimeters."""
        if self.will_page_break(room):
            self.add_page()
        self.ln(5 if self._is_prose else 2.5)
        self.start_section(self.shown(title))
        self.words(title, 14 if self._is_prose else 10.5, bold=True, color=_BLUE)
        self.set_draw_color(*_BLUE)
        self.line(self.l_margin, self.get_y() - 0.5, self.w - self.r_margin, self.get_y() - 0.5)
        self.ln(1)

    def block(self, block: Block) -> None:
        """One block of a section."""
        match block:
            case Facts(rows):
                self._table((), rows)
            case Table(headers, rows):
                self._table(headers, rows)
            case Paragraph(text):
                self.words(text)
            case Listed(items):
                for number, item in enumerate(items, 1):
                    self.words(f"{number}. {item}")
            case Heading():
                self.ln(2)
                self.start_section(self.shown(block.text), level=1)
                self.words(block.text, 10.5, bold=True, color=_BLUE)
                return
            case Flow():
                for station in block.stations:
                    self._station(station)
                self.ln(2)
            case Planner():
                self._planner(block)
        self.ln(2 if self._is_prose else 1)

    def room_for(self, block: Block | None) -> float:
        """How much of a block has to be on the page of its heading, in millimeters. Pictures stay whole if they can."""
        if isinstance(block, Planner):
            return 35 + len(block.months) * _DAY_HEIGHT
        if isinstance(block, Flow):
            whole = 12 + sum(_ARROW_LENGTH + self._station_height(each) for each in block.stations)
            return whole if whole < self.eph else 60
        return min(40, 18 + 6 * len(block.rows)) if isinstance(block, Table) else 40

    def _lines(self, text: str, width: float, size: float, style: str = "") -> list[str]:
        self.set_font(_FONT, style, size)
        lines = self.multi_cell(width, _LINE, self.shown(text), dry_run=True, output=MethodReturnValue.LINES, align="L")
        return [str(line) for line in lines] if isinstance(lines, list) else [text]

    def _station_columns(self, station: Station) -> list[tuple[str, float, list[str]]]:
        """The title, width, and lines of its inputs and outputs. What would not fit on a page is cut."""
        room, columns = self.epw - _NAME_WIDTH, []
        for title, width, items in (
            ("To enter", room * 0.58, station.inputs),
            ("To pass", room * 0.42, station.outputs),
        ):
            wrapped = (enumerate(self._lines(item, width - 7, _STATION_SIZE)) for item in items)
            lines = [f"{'  ' if number else '•'} {line}" for item in wrapped for number, line in item]
            columns.append((title, width, lines if len(lines) <= _MAX_LINES else [*lines[:_MAX_LINES], "…"]))
        return columns

    def _station_height(self, station: Station) -> float:
        lines = [len(lines) + 1 for _, _, lines in self._station_columns(station)]
        return 4 + _LINE * max(*lines, len(self._lines(station.name, _NAME_WIDTH, self._size, "B")))

    def _station(self, station: Station) -> None:
        height = self._station_height(station)
        if self.will_page_break(_ARROW_LENGTH + height):
            self.add_page()
        left, middle, top = self.l_margin, self.l_margin + _NAME_WIDTH / 2, self.get_y() + _ARROW_LENGTH
        self.set_draw_color(*_BLUE)
        self.set_fill_color(*_BLUE)
        self.line(middle, top - (_ARROW_LENGTH if station.follows else 4), middle, top)
        self.polygon([(middle - 1.4, top - 2.4), (middle + 1.4, top - 2.4), (middle, top)], style="F")
        self.rect(left, top, _NAME_WIDTH, height, style="F")
        self.rect(left, top, self.epw, height)
        arrow, *rest = self._lines(station.arrow, self.epw - _NAME_WIDTH, _STATION_SIZE)
        self._put(middle + 2, top - 5.2, self.epw - _NAME_WIDTH / 2 - 2, [f"{arrow} …" if rest else arrow], _GREY)
        name = self._lines(station.name, _NAME_WIDTH, self._size, "B")
        self._put(left, top + (height - len(name) * _LINE) / 2, _NAME_WIDTH, name, _WHITE, align="C")
        left += _NAME_WIDTH
        for title, width, lines in self._station_columns(station):
            self.set_font(_FONT, "B", _STATION_SIZE)
            self._put(left + 1.5, top + 2, width, [title], _BLUE)
            self.set_font(_FONT, "", _STATION_SIZE)
            self._put(left + 1.5, top + 2 + _LINE, width, lines, _INK)
            left += width
        self.set_fill_color(*_WHITE)
        self.set_xy(self.l_margin, top + height)

    def _put(
        self, x: float, y: float, width: float, lines: Sequence[str], color: Sequence[int], *, align: str = "L"
    ) -> None:
        """Lines at a position, in the current font."""
        self.set_text_color(*color)
        self.set_xy(x, y)
        self.multi_cell(width, _LINE, "\n".join(lines), align=align)

    def _planner(self, planner: Planner) -> None:
        if self.will_page_break(self.room_for(planner) - 15):
            self.add_page()
        first = self.l_margin + 16
        width, top = (self.w - self.r_margin - first) / 31, self.get_y()
        self.set_font(_FONT, "B", 6.5)
        for day in range(31):
            self._day(first + day * width, top, width, str(day + 1), _HEAD)
        for name, days in planner.months:
            top += _DAY_HEIGHT
            self.set_font(_FONT, "B", 7.5)
            self._day(self.l_margin, top, first - self.l_margin, name, _HEAD)
            for day, marks in enumerate(days):
                if marks is not None:
                    self.set_font(_FONT, "B", 6.5 if len(marks) <= 2 else 13 / len(marks))
                    self._day(first + day * width, top, width, marks, MARK_COLORS.get(marks[:1], _WHITE))
        top += _DAY_HEIGHT + 2
        for number, (mark, meaning) in enumerate(planner.legend):
            x, y = self.l_margin + number % 3 * self.epw / 3, top + number // 3 * (_DAY_HEIGHT + 0.6)
            self.set_font(_FONT, "B", 6.5)
            self._day(x, y, width, mark, MARK_COLORS.get(mark, _WHITE))
            self.set_font(_FONT, "", _STATION_SIZE)
            self._put(x + width, y + 1, self.epw / 3 - width, [meaning], _INK)
        self.set_fill_color(*_WHITE)
        self.set_xy(self.l_margin, self.get_y() + 3)

    def _day(self, x: float, y: float, width: float, text: str, color: Sequence[int]) -> None:
        self.set_draw_color(*_BORDER)
        self.set_fill_color(*color)
        self.set_text_color(*_INK)
        self.set_xy(x, y)
        self._shape_for(text)
        self.cell(width, _DAY_HEIGHT, text, border=1, align="C", fill=True)

    def _table(self, headers: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        self.set_font(_FONT, size=self._size)
        self.set_text_color(*_INK)
        self.set_draw_color(*_BORDER)
        lines = [[self.shown(cell) for cell in row] for row in rows]
        widths = self._widths([*([list(headers)] if headers else []), *lines], bold=bool(headers))
        if self._is_prose:
            room = self.epw - 0.01
            widths = [each * room / sum(widths) for each in widths] if headers else [_NAME_WIDTH, room - _NAME_WIDTH]
        # Room for a pen.
        height = _SIGNATURE_PADDING if headers and headers[-1] == SIGNATURE else 0.6
        with self.table(
            col_widths=tuple(widths),
            width=sum(widths),
            align="LEFT",
            text_align="LEFT",
            v_align="TOP",
            line_height=self._line_height,
            padding=(height, _PADDING),
            first_row_as_headings=bool(headers),
            headings_style=FontFace(emphasis="BOLD", fill_color=_HEAD),
            borders_layout=TableBordersLayout.ALL,
        ) as grid:
            if headers:
                grid.row([self.shown(h) for h in headers])
            for line in lines:
                cells = [self._breakable(cell, width) for cell, width in zip(line, widths, strict=True)]
                for part in self._split(cells, widths):
                    row = grid.row()
                    for column_index, cell in enumerate(part):
                        row.cell(cell, style=_style(headers, column_index, cell))

    def _widths(self, rows: Sequence[Sequence[str]], *, bold: bool) -> list[float]:
        """Column widths: those of the texts if they fit, else at least those of the longest words."""
        columns = list(zip(*rows, strict=True))
        padding = self._padding
        preferred, least = [], []
        for number, column in enumerate(columns):
            sizes = [
                self._width(c, bold=(bold and not row_index) or (not bold and not number))
                for row_index, c in enumerate(column)
            ]
            word_widths = [self._width(w, bold=True) for w in {w for cell in column for w in cell.split()}]
            preferred.append(max(sizes, default=0) + padding)
            least.append(min(max(word_widths, default=0), _MAX_WORD_WIDTH) + padding)
            preferred[-1] = max(preferred[-1], least[-1])
        # Slightly less than the page width, because of rounding errors in the library.
        room = self.epw - 0.01
        if sum(preferred) <= room:
            return preferred
        remaining = room - sum(least)
        if remaining <= 0:
            return _widest_reduced(least, room)
        # A column cannot need more than the page width.
        needs = [min(w, room) - low for w, low in zip(preferred, least, strict=True)]
        return [low + remaining * need / sum(needs) for low, need in zip(least, needs, strict=True)]

    @property
    def _padding(self) -> float:
        return 2 * _PADDING + 2 * self.c_margin + 0.6

    def _breakable(self, cell: str, width: float) -> str:
        """The text with line breaks after the hyphens, slashes, and dots of names that are wider than the column."""
        room = width - self._padding + 0.01

        def broken(word: re.Match[str]) -> str:
            if self._width(word[0], bold=False) <= room:
                return word[0]
            lines = [""]
            for part in _PART.findall(word[0]):
                if lines[-1] and self._width(lines[-1] + part, bold=False) > room:
                    lines.append("")
                lines[-1] += part
            return "\n".join(lines)

        return re.sub(r"\S{10,}", broken, cell)

    def _width(self, text: str, *, bold: bool) -> float:
        self._shape_for(text)
        self.set_font(_FONT, "B" if bold else "", self._size)
        width = self.get_string_width(text)
        self.set_font(_FONT, size=self._size)
        return float(width)

    def _split(self, cells: Sequence[str], widths: Sequence[float]) -> Iterator[list[str]]:
        """Split a row into parts that fit on a page."""
        columns = []
        for cell, width in zip(cells, widths, strict=True):
            inner = width - 2 * _PADDING
            broken = self.multi_cell(inner, _LINE, cell, dry_run=True, output=MethodReturnValue.LINES, align="L")
            columns.append([str(line) for line in broken] if isinstance(broken, list) else [cell])
        line_count = max(len(lines) for lines in columns)
        if line_count <= _MAX_LINES:
            yield list(cells)
            return
        for start in range(0, line_count, _MAX_LINES):
            yield [" ".join(lines[start : start + _MAX_LINES]) for lines in columns]
