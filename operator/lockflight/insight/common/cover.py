"""Adds a cover, a reading guide, and lines for signatures to a document for regulators."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from zoneinfo import ZoneInfo

from lockflight.insight.common.document import Document, Purpose, Section, Table, facts, section, table, text

_LINE = "_" * 28
SIGNATURE = "Signature"
"""The last column of the table with lines for signatures."""
_TERMS: tuple[tuple[str, str], ...] = (
    ("Release", "one version of an application. Its digest, a checksum, identifies the content"),
    (
        "Environment",
        "a stage on the way to production, such as integration or user acceptance test (UAT)",
    ),
    ("Standard change", "follows a pattern that was approved in advance, inside agreed time windows"),
    ("Normal change", "approved by the change advisory board, with a risk assessment and a rollback plan"),
    (
        "Emergency change",
        "made because of an incident, with fewer approvals. What it skips is made up for, or accepted, later",
    ),
    ("Ratification", "the CAB accepts an emergency change. Unlike an approval, the deployment does not wait for it"),
    (
        "Unauthorized change",
        "a modification without an approved change, or through emergency access, to be reviewed",
    ),
    ("Plan", "exactly what is deployed. An approval is valid only for the plan that was shown to the approver"),
    ("Freeze", "a period in which nothing may be changed, except with an approved exception"),
    ("Verification, sign-off", "tests after a deployment, and the acceptance by people"),
    ("Follow-up", "what an emergency change still has to make up for, with a due date"),
    ("Authenticated", "taken from the person's login, so that nobody can enter another name"),
    (
        "Audit trail",
        "a list of all decisions. Each contains the checksum of the one before, which reveals edits",
    ),
    ("Lockflight", "in place of a person: the software acted according to its rules"),
    ("-", "nothing was recorded"),
)


def with_cover(  # noqa: PLR0913
    document: Document,
    now: datetime,
    zone: ZoneInfo,
    *,
    organization: str | None = None,
    owner: str | None = None,
    period: str | None,
    prepared_by: str | None,
    signatures: Sequence[str],
) -> Document:
    """The document with a cover, a page that explains how to read it, and lines for ``signatures``."""
    cover = facts(
        ("Organization", organization or _LINE),
        ("Period", period or "up to the date of this document"),
        ("Owner of this document", owner or _LINE),
        ("Prepared", f"{now.astimezone(zone):%Y-%m-%d %H:%M %Z}"),
        ("Prepared by", prepared_by),
        ("Time zone", zone.key),
    )
    guide = section(
        "How to read this document",
        text(
            "Lockflight, which controls the deployment of software, generated this document from its records. "
            f"It contains only what was recorded. Times are in {zone.key}. Names are followed by the role in which a "
            "person acted. Checksums (digests) are shortened to 12 characters; the appendix lists them in full."
        ),
        table(("Term", "Meaning"), _TERMS, ""),
        text(
            "Whoever wants to check this document can ask for a signed copy of the records (lockflight audit export), "
            "which can be verified on any computer (lockflight audit verify-pack)."
        ),
    )
    guides = [] if guide is None or document.is_prose else [guide]
    sections = [*document.sections] if document.opens_with_summary else [*guides, *document.sections]
    last = [Section("About this document", (cover,)), *guides] if document.opens_with_summary else []
    if signatures:
        rows = tuple((role, _LINE, _LINE, _LINE) for role in signatures)
        last.append(Section("Signatures", (Table(("Role", "Name", "Date", SIGNATURE), rows),)))
    appendix = next((n for n, part in enumerate(sections) if part.purpose is Purpose.APPENDIX), len(sections))
    sections[appendix:appendix] = last
    return replace(document, sections=tuple(sections), cover=cover)
