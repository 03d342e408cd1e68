"""Serves the downloads for auditors and the CAB, the same files as commands write. They are made one at a time."""

import re
import tempfile
from collections.abc import Callable, Sequence
from typing import IO, Final
from zoneinfo import ZoneInfo

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.insight.common.cover import with_cover
from lockflight.insight.common.document import Document, Table
from lockflight.insight.rules.environment_history import period_text
from lockflight.insight.rules.strategy.document import PERIOD, SIGNATURES
from lockflight.memory import MIB
from lockflight.operations.audit import reports
from lockflight.operations.audit.packs import Pack, pack_period, pack_whole_chains
from lockflight.operations.audit.record_spool import using_temporary_files
from lockflight.operations.rules.strategy import process_document
from lockflight.web.pages.cab import minutes_of
from lockflight.web.session import PageSession
from lockflight.web.trail import Query, named_stacks, read_query
from lockflight.web.visit import Visit
from lockflight.writers import html, markdown

MAX_PDF_ROWS: Final = 2000
"""Rows of all tables. The processor that sets them also serves everybody's pages."""
_UTC: Final = ZoneInfo("UTC")
_PDF: Final = "application/pdf"
_CONTENT_TYPES: Final = {"pdf": _PDF, "html": "text/html", "md": "text/markdown"}
_PRODUCTION: Final = {"tier": Tier.PRODUCTION.value}


async def changes(visit: Visit) -> web.Response:
    """``/audit/changes.csv``: what ``lockflight audit population`` lists."""
    query, visible = read_query(visit, {}), await visit.stacks()

    def make(app: PageSession) -> tuple[str, bytes]:
        report = reports.audit_report(app, app.root, query.scope, also=visible)
        # Excel needs the byte order mark to read UTF-8.
        return f"changes-{_name(query)}{_completeness(report)}.csv", report.csv().encode("utf-8-sig")

    return await _file(visit, None, "text/csv", make)


async def custody(visit: Visit) -> web.Response:
    """``/audit/custody.csv``: what ``lockflight audit custody`` lists."""
    query, visible = read_query(visit, _PRODUCTION), await visit.stacks()

    def make(app: PageSession) -> tuple[str, bytes]:
        report = reports.custody_report(app, app.root, query.scope, also=visible)
        content = report.custody_csv(report.custody()).encode("utf-8-sig")
        return f"custody-{_name(query)}{_completeness(report)}.csv", content

    return await _file(visit, None, "text/csv", make)


def _completeness(report: reports.AuditReport) -> str:
    """The end of the name of a file whose list may be incomplete."""
    if not report.period.findings:
        return ""
    up_to = report.period.verified_up_to
    return f"-verified-up-to-{up_to:%Y-%m-%d-%H%M}" if up_to else "-not-shown-complete"


async def overview(visit: Visit) -> web.Response:
    """``/audit/overview.pdf``: what ``lockflight audit overview`` writes."""
    query, visible = read_query(visit, _PRODUCTION), await visit.stacks()

    def make(app: PageSession) -> tuple[str, bytes]:
        document = reports.audit_report(app, app.root, query.scope, also=visible).overview(_UTC)
        period = query.quarter or period_text(query.scope.begin, query.scope.end, _UTC)
        instead = "Choose a shorter period or one stack, or use the command line."
        return f"overview-{_name(query)}.pdf", _pdf(app, document, _UTC, period, reports.OVERVIEW_SIGNATURES, instead)

    return await _file(visit, None, _PDF, make)


async def pack(visit: Visit) -> web.Response:
    """``/audit/pack.tar.gz``: what ``lockflight audit export`` writes, unsigned. Without a period: whole chains."""
    has_period = any(visit.request.query.get(name) for name in ("quarter", "from", "to"))
    query, visible = read_query(visit, _PRODUCTION) if has_period else None, await visit.stacks()

    def make(app: PageSession) -> tuple[str, IO[bytes]]:
        if query is None:
            name, made = f"{app.now():%Y-%m-%d}", pack_whole_chains(app, app.root, only=named_stacks(visit))
        else:
            name, made = _name(query), pack_period(app, app.root, query.scope, also=visible)
        return f"evidence-{name}.tar.gz", _tar_file(made)

    return await _file(visit, None, "application/gzip", make)


def _tar_file(made: Pack) -> IO[bytes]:
    """Write the pack into a temporary file, which the response closes."""
    file = tempfile.SpooledTemporaryFile(MIB)  # noqa: SIM115
    with using_temporary_files():
        made.write_tar(file)
    file.seek(0)
    return file


def _name(query: Query) -> str:
    """The period, for the name of a file."""
    return query.quarter or f"{query.first_day}-to-{query.last_day}"


async def minutes(visit: Visit) -> web.Response:
    """``/cab/minutes.pdf``: what ``lockflight cab minutes`` writes."""
    document, agenda = await minutes_of(visit)

    def make(app: PageSession) -> tuple[str, bytes]:
        day, instead = f"{agenda.day:%Y-%m-%d}", "Choose one stack, or use the command line."
        return f"minutes-{day}.pdf", _pdf(app, document, agenda.zone, day, ("Chair", "Secretary"), instead)

    return await _file(visit, None, _PDF, make)


async def change_record(visit: Visit) -> web.Response:
    """``/changes/{stack}/{name}/record.pdf``: what ``lockflight report change`` writes."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]

    def make(app: PageSession) -> tuple[str, bytes]:
        document, zone = reports.change_document(app, name, app.root)
        instead = f"Use {app.command(f'report change {name}')}."
        return f"change-{name}.pdf", _pdf(app, document, zone, None, reports.CHANGE_SIGNATURES, instead)

    return await _file(visit, stack, _PDF, make)


async def process(visit: Visit) -> web.Response:
    """``/audit/process.{format}``: what ``lockflight report process`` writes, for the named or all visible stacks."""
    form, stacks = visit.request.match_info["format"], named_stacks(visit) or await visit.stacks()
    if form not in _CONTENT_TYPES:
        raise web.HTTPNotFound(text=f"The process comes as {', '.join(_CONTENT_TYPES)}.")

    def make(app: PageSession) -> tuple[str, bytes]:
        document, zone = process_document(app, stacks)
        name = f"process-{app.now().astimezone(zone):%Y-%m-%d}.{form}"
        if form == "pdf":
            return name, _pdf(app, document, zone, PERIOD, SIGNATURES, "Choose one stack, or use the command line.")
        return name, (html if form == "html" else markdown).write(document).encode()

    return await _file(visit, None, _CONTENT_TYPES[form], make)


def _pdf(
    app: PageSession, document: Document, zone: ZoneInfo, period: str | None, signatures: Sequence[str], instead: str
) -> bytes:
    rows = sum(len(block.rows) for s in document.sections for block in s.blocks if isinstance(block, Table))
    if rows > MAX_PDF_ROWS:
        text = f"This document has {rows} rows, and the pages make PDFs of up to {MAX_PDF_ROWS}. {instead}"
        raise web.HTTPRequestEntityTooLarge(MAX_PDF_ROWS, rows, text=text)
    try:
        from lockflight.writers import pdf
    except ModuleNotFoundError as error:
        raise web.HTTPNotImplemented(text=f"PDF needs the Python package {error.name}: pip install fpdf2") from error
    reader = app.api.whoami().user
    covered = with_cover(document, app.now(), zone, period=period, prepared_by=reader, signatures=signatures)
    try:
        return pdf.write(covered, app.now())
    except pdf.FontError as error:
        raise web.HTTPInternalServerError(text=f"{error}.") from error


async def _file(
    visit: Visit, stack: str | None, content_type: str, make: Callable[[PageSession], tuple[str, bytes | IO[bytes]]]
) -> web.Response:
    name, content = await PageSession(visit, stack).run(make, visit.site.workers.download)
    disposition = 'attachment; filename="' + re.sub(r"[^A-Za-z0-9._-]", "-", name) + '"'
    headers = {"Content-Disposition": disposition, "Cache-Control": "no-store"}
    return web.Response(body=content, content_type=content_type, headers=headers)
