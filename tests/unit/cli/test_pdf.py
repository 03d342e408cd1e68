"""The PDF writer: everything in a document is on a page, complete and legible."""

import re
import sys
from datetime import UTC, datetime
from io import BytesIO
from pathlib import Path

import pytest
from fontTools.fontBuilder import FontBuilder
from fontTools.pens.ttGlyphPen import TTGlyphPen
from hypothesis import given
from hypothesis import strategies as st
from pypdf import PdfReader

from lockflight import writers
from lockflight.cli.audit import document_files
from lockflight.insight.common.cover import SIGNATURE
from lockflight.insight.common.document import Document, Facts, Listed, Paragraph, Section, Table, clean, table
from lockflight.operations.common.errors import CliError
from lockflight.writers import pdf
from tests.exploring import examples
from tests.unit.cli.reading import pdf_text, squeezed

AT = datetime(2026, 11, 24, 12, 0, tzinfo=UTC)
DIGEST = "sha256:" + "0123456789abcdef" * 4


def _document(*blocks: Facts | Table | Paragraph | Listed) -> Document:
    return Document("Change chg-1042", "Stack payments", (Section("Decisions", tuple(blocks)),))


def test_a_table_of_many_pages_repeats_its_headers_on_each() -> None:
    rows = tuple((f"record-{number:03}", DIGEST) for number in range(120))
    written = pdf.write(_document(Table(("Record", "Hash"), rows)), AT)
    pages = PdfReader(BytesIO(written)).pages
    assert len(pages) > 3
    assert all("Record Hash" in page.extract_text() for page in pages)
    text = pdf_text(written)
    assert all(f"record-{number:03}{DIGEST}" in text for number in range(120))


def test_lines_for_signatures_are_on_the_page_of_their_heading() -> None:
    signatures = Table(("Role", "Name", SIGNATURE), (("Chair", "", ""), ("Secretary", "", "")))
    for number in range(25, 45):
        filler = Section("Decisions", (Table(("Record",), tuple((f"{row}",) for row in range(number))),))
        written = pdf.write(Document("Minutes", "", (filler, Section("Signatures", (signatures,)))), AT)
        (page,) = [text for each in PdfReader(BytesIO(written)).pages if "Signatures" in (text := each.extract_text())]
        assert "Secretary" in page, number


def test_a_comment_longer_than_a_page_is_complete() -> None:
    words = " ".join(f"word{number:04}" for number in range(1500))
    row = tuple(words if place == 8 else f"{place}" for place in range(9))
    text = pdf_text(pdf.write(_document(Table(tuple("ABCDEFGHI"), (row,)), Facts((("Reason", words),))), AT))
    assert all(text.count(f"word{number:04}") == 2 for number in range(1500))


def test_a_character_missing_in_the_font_is_shown_as_its_number() -> None:
    text = pdf_text(pdf.write(_document(Paragraph("Zoë Ångström прошу 漢 🚢")), AT))
    assert squeezed("Zoë Ångström прошу [U+6F22] [U+1F6A2]") in text
    assert squeezed("Name a font that has them with --font") in text


def test_east_asian_text_is_set_in_the_font_that_the_user_names(tmp_path: Path) -> None:
    font = FontBuilder(1000, isTTF=True)
    font.setupGlyphOrder([".notdef", "kan"])
    font.setupCharacterMap({ord("漢"): "kan"})
    font.setupGlyf({name: TTGlyphPen(None).glyph() for name in (".notdef", "kan")})
    font.setupHorizontalMetrics(dict.fromkeys((".notdef", "kan"), (1000, 0)))
    font.setupHorizontalHeader()
    font.setupNameTable({"familyName": "Test", "styleName": "Regular"})
    font.setupOS2(fsType=0)
    font.setupPost()
    font.save(tmp_path / "font.ttf")
    text = pdf_text(
        document_files.content(_document(Facts((("漢 bold", "a 漢 b"),))), "pdf", AT, tmp_path / "font.ttf")
    )
    assert text.endswith("漢bolda漢b")


def test_a_file_that_is_no_font_is_named(tmp_path: Path) -> None:
    (tmp_path / "font.ttf").write_text("<html>Not found")
    with pytest.raises(CliError, match=r"cannot use the font .*font.ttf .* --font"):
        document_files.content(_document(), "pdf", AT, tmp_path / "font.ttf")


def _glyphs(text: str) -> list[bytes]:
    """The codes of the glyphs that a table cell draws, from left to right, after those of a first cell."""
    written = pdf.write(Document("", "", (Section("", (Table((), (("", text),)),)),)), AT)
    contents = PdfReader(BytesIO(written)).pages[0].get_contents()
    assert contents is not None
    strings = [operands[0] for operands, operator in contents.operations if operator in (b"Tj", b"TJ")]
    parts = [part for each in strings for part in (each if isinstance(each, list) else [each])]
    drawn = b"".join(part.original_bytes for part in parts if hasattr(part, "original_bytes"))
    return [drawn[start : start + 2] for start in range(0, 2 * len(text), 2)]


def test_hebrew_runs_from_right_to_left_and_arabic_is_joined() -> None:
    left, middle, right = _glyphs("אבב")
    assert left == middle != right
    assert len(set(_glyphs("ببب"))) == 3


def test_without_harfbuzz_right_to_left_text_is_not_printed_backwards(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pdf, "find_spec", lambda _: None)
    text = pdf_text(pdf.write(_document(Paragraph("אב")), AT))
    assert "[U+05D0][U+05D1]" in text
    assert squeezed("pip install uharfbuzz") in text


def test_names_break_only_after_their_separators() -> None:
    name = "mobile-banking-gateway-1.1.0-production"
    written = pdf.write(_document(Table(tuple("ABCDEFGHIJKL"), (("production", *(name,) * 11),))), AT)
    assert PdfReader(BytesIO(written)).pages[0].extract_text().count("production") == 12


def test_braces_stay_text() -> None:
    assert "a{nb}b" in pdf_text(pdf.write(_document(Paragraph("a {nb} b")), AT))


def test_many_narrow_columns_of_digests_fit_on_the_page() -> None:
    text = pdf_text(pdf.write(_document(Table(tuple("ABCDEFGHIJKL"), ((DIGEST,) * 12,))), AT))
    assert text.count(DIGEST) == 12


def test_column_widths_never_exceed_the_page() -> None:
    page = pdf._Pdf("any", font=None, is_prose=False)
    for number in range(1, 300):
        row = [f"{'w' * (number % 7 + place)} " * (place * number % 11 + 1) for place in range(1, 9)]
        assert sum(page._widths([row], bold=True)) < page.epw


def test_the_pdf_is_reproducible_and_embeds_its_fonts() -> None:
    document = _document(Facts((("Plan", DIGEST),)), Listed(("One", "Two")))
    assert pdf.write(document, AT) == pdf.write(document, AT)
    (page,) = PdfReader(BytesIO(pdf.write(document, AT))).pages
    for font in page["/Resources"]["/Font"].values():  # type: ignore[index]
        descriptor = font.get_object()["/DescendantFonts"][0].get_object()["/FontDescriptor"]
        assert "/FontFile2" in descriptor.get_object()


def test_a_missing_pdf_library_is_reported_with_the_package_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "fpdf", None)
    monkeypatch.delitem(sys.modules, "lockflight.writers.pdf")
    monkeypatch.delattr(writers, "pdf")
    with pytest.raises(CliError, match=r"PDF needs the Python package fpdf: pip install fpdf2"):
        document_files.content(_document(), "pdf", AT)


@examples(10)
@given(st.lists(st.lists(st.text(max_size=200), min_size=3, max_size=3), min_size=1, max_size=4))
def test_arbitrary_text_is_in_the_pdf(rows: list[list[str]]) -> None:
    block = table(("A", "B", "C"), rows, "nothing")
    assert pdf.write(_document(block), AT).startswith(b"%PDF-")
    assert isinstance(block, Table)
    assert all(clean(cell) == cell for row in block.rows for cell in row)


@pytest.mark.parametrize(
    ("text", "from_left_to_right"),
    [
        ("x بب (1.1)", "x بب (1.1)"),
        ("x אב[1]", "x בא[1]"),
        ("x אא 1 בב (1)", "x בב 1 אא (1)"),
        ("x אא (1) בב", "x בב (1) אא"),
    ],
)
def test_numbers_keep_their_brackets_beside_right_to_left_words(text: str, from_left_to_right: str) -> None:
    page = PdfReader(BytesIO(pdf.write(Document("", "", (Section("", (Paragraph(text),)),)), AT))).pages[0]
    (font,) = (each.get_object() for each in page["/Resources"]["/Font"].values() if "Bold" not in each["/BaseFont"])
    known = dict(re.findall(r"<([0-9A-F]{4})> <([0-9A-F]{4})", font["/ToUnicode"].get_data().decode()))
    strings = [operands[0] for operands, operator in page.get_contents().operations if operator in (b"Tj", b"TJ")]
    parts = [part for each in strings for part in (each if isinstance(each, list) else [each])]
    codes = b"".join(part.original_bytes for part in parts if hasattr(part, "original_bytes")).hex().upper()
    drawn = "".join(chr(int(known.get(code, "20"), 16)) for code in re.findall("....", codes))
    assert re.sub(r"[\s\u200e]", "", drawn).startswith(squeezed(from_left_to_right))
