"""Writes a document as a self-contained HTML file without scripts, for A4 paper."""

from collections.abc import Iterable, Iterator
from html import escape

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
    Table,
)

_STYLE = """
:root { color-scheme: light; }
body { font: 14px/1.45 "DejaVu Sans", "Segoe UI", system-ui, sans-serif; color: #1b1f24; background: #fff;
  max-width: 78rem; margin: 2rem auto; padding: 0 1.5rem; }
h1 { font-size: 1.6rem; margin: 0 0 .2rem; overflow-wrap: anywhere; }
h2 { font-size: 1.1rem; margin: 1.8rem 0 .6rem; padding-bottom: .2rem; border-bottom: 2px solid #2f5d8a; }
p.subtitle { color: #57606a; margin: 0 0 1rem; }
table { border-collapse: collapse; width: 100%; margin: .5rem 0 1rem; font-size: 12.5px; }
th, td { text-align: left; vertical-align: top; padding: .3rem .5rem; border: 1px solid #d0d7de;
  overflow-wrap: break-word; }
td { max-width: 26rem; }
td.long, td.digest { overflow-wrap: anywhere; min-width: 9rem; }
td.digest { font-family: "DejaVu Sans Mono", monospace; font-size: 11px; }
thead th { background: #eaf1f8; white-space: nowrap; }
table.facts { width: auto; min-width: 50%; }
table.facts th { background: #f6f8fa; font-weight: 600; white-space: nowrap; width: 14rem; }
table.facts td { max-width: none; }
@page { size: A4 landscape; margin: 12mm; }
@media print {
  body { margin: 0; padding: 0; max-width: none; font-size: 10px; }
  h1 { font-size: 18px; } h2 { font-size: 13px; margin-top: 1.2rem; }
  table { font-size: 8.5px; } td.long, td.digest { min-width: 6rem; } td.digest { font-size: 7.5px; }
  thead { display: table-header-group; } tr { break-inside: avoid; } h2 { break-after: avoid; }
}
"""
_PROSE_STYLE = """
body { max-width: 58rem; }
h3 { font-size: 1rem; margin: 1.3rem 0 .4rem; break-after: avoid; }
table { font-size: 13.5px; } table.facts { width: 100%; } table.facts th { white-space: normal; width: 10rem; }
.arrow { padding: .2rem 0 .2rem 4rem; color: #57606a; white-space: pre-line; line-height: 1; }
.station { display: grid; grid-template-columns: 10rem 3fr 2fr; border: 1px solid #2f5d8a; border-radius: 6px;
  overflow: hidden; overflow-wrap: anywhere; break-inside: avoid; font-size: 13px; }
.station > * { padding: .5rem .7rem; } .station ul { margin: 0; padding-left: 1rem; }
.station > strong { background: #2f5d8a; color: #fff; align-content: center; text-align: center; }
table.planner { table-layout: fixed; font-size: 10px; break-inside: avoid; }
table.planner th, table.planner td { padding: .25rem 0; text-align: center; }
table.planner tr > :first-child { width: 4.5rem; } table.planner td.none { border: 0; }
nav ul { list-style: none; padding: 0; } nav a { color: #2f5d8a; } td.breach { font-weight: 600; white-space: nowrap; }
.legend span { padding: 0 .35rem; border: 1px solid #d0d7de; }
* { print-color-adjust: exact; }
@page { size: A4 portrait; margin: 16mm; }
@media print { table, .station { font-size: 10px; } table.planner { font-size: 7px; } }
"""
_LONG = 24
"""Longer words, such as image names, can be broken anywhere."""


def write(document: Document) -> str:
    """The document as a whole page."""
    style = _STYLE + (_PROSE_STYLE if document.is_prose else "")
    cover = "\n".join(_block(document.cover_page)) if document.cover_page else ""
    body = "\n".join(_sections(document))
    return (
        '<!doctype html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        # A second line of defense, in case untrusted text was not escaped.
        "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n"
        f"<title>{escape(document.title)}</title>\n<style>{style}</style>\n</head>\n<body>\n"
        f'<h1>{escape(document.title)}</h1>\n<p class="subtitle">{escape(document.subtitle)}</p>\n'
        f"{cover}{body}\n</body>\n</html>\n"
    )


def _sections(document: Document) -> Iterator[str]:
    numbered = list(enumerate(document.sections, 1))
    if document.is_prose:
        links = "".join(f'<li><a href="#part-{number}">{escape(each.title)}</a></li>' for number, each in numbered)
        yield f"<nav><h2>Contents</h2><ul>{links}</ul></nav>"
    for number, section in numbered:
        anchor = f' id="part-{number}"' if document.is_prose else ""
        yield f"<h2{anchor}>{escape(section.title)}</h2>"
        yield from (line for block in section.blocks for line in _block(block))


def _block(block: Block) -> Iterator[str]:
    match block:
        case Facts(rows):
            yield '<table class="facts"><tbody>'
            yield from (f'<tr><th scope="row">{escape(name)}</th>{_cell(value)}</tr>' for name, value in rows)
            yield "</tbody></table>"
        case Table(headers, rows):
            heads = "".join(f'<th scope="col">{escape(header)}</th>' for header in headers)
            yield f"<table><thead><tr>{heads}</tr></thead><tbody>"
            yield from (_table_row(headers, row) for row in rows)
            yield "</tbody></table>"
        case Paragraph(text):
            yield f"<p>{escape(text)}</p>"
        case Listed(items):
            yield f"<ol>{''.join(f'<li>{escape(item)}</li>' for item in items)}</ol>"
        case Heading():
            yield f"<h3>{escape(block.text)}</h3>"
        case Flow():
            yield from _flow(block)
        case Planner():
            yield from _planner(block)


def _flow(flow: Flow) -> Iterator[str]:
    for station in flow.stations:
        line = "│" if station.follows else "&nbsp;"
        yield f'<div class="arrow">{line}\n▼ {escape(station.arrow)}</div>'
        yield f'<div class="station"><strong>{escape(station.name)}</strong>'
        for title, items in (("To enter", station.inputs), ("To pass", station.outputs)):
            yield f"<div><b>{title}</b><ul>{''.join(f'<li>{escape(item)}</li>' for item in items)}</ul></div>"
        yield "</div>"


def _planner(planner: Planner) -> Iterator[str]:
    days = "".join(f'<th scope="col">{day}</th>' for day in range(1, 32))
    yield f'<table class="planner"><thead><tr><th scope="col">Month</th>{days}</tr></thead><tbody>'
    for name, month in planner.months:
        cells = ('<td class="none"></td>' if marks is None else _marked("td", marks) for marks in month)
        yield f'<tr><th scope="row">{escape(name)}</th>{"".join(cells)}</tr>'
    legend = " &nbsp; ".join(f"{_marked('span', mark)} {escape(meaning)}" for mark, meaning in planner.legend)
    yield f'</tbody></table><p class="legend">{legend}</p>'


def _marked(tag: str, marks: str) -> str:
    color = MARK_COLORS.get(marks[:1])
    style = f' style="background: rgb{color}"' if color else ""
    return f"<{tag}{style}>{escape(marks)}</{tag}>"


def _table_row(headers: Iterable[str], row: Iterable[str]) -> str:
    cells = (_breach(text) if header == BREACH else _cell(text) for header, text in zip(headers, row, strict=False))
    return f"<tr>{''.join(cells)}</tr>"


def _breach(text: str) -> str:
    return f'<td class="breach" style="background: rgb{BREACH_COLORS[text]}">{escape(text)}</td>'


def _cell(text: str) -> str:
    kind = (
        "digest" if "sha256:" in text else "long" if any(len(text_word) > _LONG for text_word in text.split()) else ""
    )
    return f'<td class="{kind}">{escape(text)}</td>' if kind else f"<td>{escape(text)}</td>"
