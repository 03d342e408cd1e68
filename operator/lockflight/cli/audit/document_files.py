"""Writes a document to a file or to standard output."""

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import wraps
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import click

from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.insight.common.cover import with_cover
from lockflight.insight.common.document import Document
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.writers import html, markdown
from lockflight.writers.notes import note

FORMATS = ("md", "html", "pdf")


def content(document: Document, kind: str, time: datetime, font: Path | None = None) -> bytes:
    """Convert a document to a format. Raises CliError if a library is missing, or the font is unusable."""
    if kind == "pdf":
        try:
            from lockflight.writers import pdf
        except ModuleNotFoundError as error:
            msg = f"PDF needs the Python package {error.name}: pip install fpdf2"
            raise CliError(msg) from error
        try:
            return pdf.write(document, time, font)
        except pdf.FontError as error:
            raise CliError(str(error)) from error
    if kind == "html":
        return html.write(document).encode()
    return markdown.write(document).encode()


SIGNATURES = ("Prepared by", "Reviewed by", "Approved by")
"""Default lines for signatures."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """The destination of a document, and the content of its cover."""

    form: str | None = None
    target: Path | None = None
    organization: str | None = None
    owner: str | None = None
    cover: bool | None = None
    """None: only for PDF."""
    font: Path | None = None


def document_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options for format, file, and cover. The command receives them as ``delivery``."""

    @wraps(command)
    def wrapped(
        *args: Any, form: Any, target: Any, organization: Any, owner: Any, cover: Any, font: Any = None, **kwargs: Any
    ) -> Any:
        return command(*args, delivery=Delivery(form, target, organization, owner, cover, font), **kwargs)

    for option in (
        click.option(
            "--font",
            metavar="FILE",
            type=click.Path(path_type=Path, exists=True, dir_okay=False),
            help="Font for characters that the PDF's own lacks, such as East Asian ones. [env: LOCKFLIGHT_PDF_FONT]",
        ),
        click.option(
            "--cover/--no-cover",
            default=None,
            help="Add a cover, a reading guide, and lines for signatures. [default: only for PDF]",
        ),
        click.option(
            "--owner",
            envvar="LOCKFLIGHT_REPORT_OWNER",
            metavar="NAME",
            help="Owner of the document, for the cover. [env: LOCKFLIGHT_REPORT_OWNER]",
        ),
        click.option(
            "--organization",
            envvar="LOCKFLIGHT_ORGANIZATION",
            metavar="NAME",
            help="Organization, for the cover. [env: LOCKFLIGHT_ORGANIZATION]",
        ),
        click.option(
            "--file",
            "target",
            metavar="FILE",
            type=click.Path(path_type=Path, dir_okay=False),
            help="File to write to.",
        ),
        click.option(
            "--format", "form", type=click.Choice(FORMATS), help="Format. [default: by the extension of FILE, else md]"
        ),
    ):
        wrapped = option(wrapped)
    return wrapped  # type: ignore[return-value]


def deliver(
    app: App,
    document: Document,
    delivery: Delivery,
    zone: ZoneInfo,
    *,
    period: str | None = None,
    signatures: Sequence[str] = SIGNATURES,
    is_offline: bool = False,
) -> None:
    """Write the document to a file, or print it. The format follows from the file name if it is not given.

    Without a file, ``-o json`` and ``-o yaml`` print its data. With ``is_offline``, no cluster is asked who the
    user is. Raises CliError.
    """
    target, as_data = delivery.target, app.as_data and delivery.target is None and delivery.form is None
    form = delivery.form or _by_name(target)
    if delivery.cover or (delivery.cover is None and form == "pdf" and not as_data):
        document = with_cover(
            document,
            app.now(),
            zone,
            organization=delivery.organization,
            owner=delivery.owner,
            period=period,
            prepared_by=None if is_offline else _reader(app),
            signatures=signatures,
        )
    if as_data:
        output.show_data(app, document.data())
        return
    written = content(document, form, app.now(), delivery.font)
    if target is None:
        if form == "pdf" and sys.stdout.isatty():
            msg = "a terminal cannot show a PDF: write it to a file with --file FILE.pdf"
            raise CliError(msg)
        click.echo(written, nl=False)
        return
    try:
        target.write_bytes(written)
    except OSError as error:
        msg = f"{target} cannot be written: {error.strerror or error}"
        raise CliError(msg) from error
    note(f"{target}: {document.title}")


def _reader(app: App) -> str | None:
    """The authenticated user; None if the API server does not say."""
    try:
        return app.api.whoami().user
    except UnreachableError:
        raise
    except CliError:
        return None


def _by_name(target: Path | None) -> str:
    ending = target.suffix.lower().removeprefix(".") if target else ""
    if ending in ("htm", "html"):
        return "html"
    return ending if ending in FORMATS else "md"
