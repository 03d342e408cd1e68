"""Collects the files of an evidence pack.

The pack of a period has an unbroken part of each chain, with all tiers. Leaving some out would break the links, and
their hashes alone would not show that nothing in production is missing.
"""

import asyncio
import gzip
import io
import re
import tarfile
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.kinds import CHANGE_REQUEST, ENVIRONMENT, PROMOTION, RELEASE
from lockflight.insight import audit
from lockflight.insight.custody.report import WHOLE_TRAIL, Custody
from lockflight.insight.documents.model import Table, clean
from lockflight.insight.documents.overview import shared_records
from lockflight.insight.documents.rules import changed_rules
from lockflight.insight.population import recorded_changes
from lockflight.insight.views.audit import Scope, left
from lockflight.operations.errors import (
    CliError,
)
from lockflight.operations.reports import AuditReport, check_period, read_custody
from lockflight.operations.session import Session
from lockflight.operations.signed_documents import OpenRegistries, collect_documents
from lockflight.operations.trail import chosen_stacks, records, stacks
from lockflight.ports.audit import Archive
from lockflight.ports.errors import PortError
from lockflight.writers import markdown

_COLUMNS = (
    "at", "kind", "environment", "application", "what", "change", "by", "approvers", "outcome", "record",
)  # fmt: skip


_MARKS = re.compile(r"([\\`*|<\[\]])")


_OBJECTS = (ENVIRONMENT, RELEASE, CHANGE_REQUEST, PROMOTION)


def evidence_pack(
    app: Session,
    root: str,
    archive: Archive | None = None,
    only: Sequence[str] = (),
    *,
    is_signed: bool = False,
    registries: OpenRegistries | None = None,
) -> tuple[dict[str, bytes], Mapping[str, Sequence[AuditRecord]]]:
    """The files by name, and the chains in them: of the stacks in ``only``, else of the session's.

    Signed documents come from the archive, or else from the ``registries``. Raises CliError.
    """
    chains = _readable_chains(app, root, archive, only or chosen_stacks(app))
    selected = _with_records(chains, (*(only or stacks(app, chains)), root))
    objects = {stack: _objects(app, stack) for stack in selected if stack != root}
    custody = read_custody(WHOLE_TRAIL, [r for stack in objects for r in selected[stack]], selected.get(root, ()))
    documents, about_documents = _signed_documents(custody, archive, registries)
    text = "\n".join([_report(selected, app.now(), is_signed=is_signed), *about_documents])
    return audit.pack(selected, objects, text, app.now(), other_files=documents), selected


def pack_of_period(  # noqa: PLR0913
    app: Session,
    root: str,
    scope: Scope,
    archive: Archive | None = None,
    also: Sequence[str] = (),
    *,
    is_signed: bool = False,
    registries: OpenRegistries | None = None,
) -> tuple[dict[str, bytes], Mapping[str, Sequence[AuditRecord]]]:
    """The same for the changes in a scope, with what ``audit_report`` says about them. Raises CliError."""
    chains = _readable_chains(app, root, archive, scope.stacks or chosen_stacks(app, also))
    names = sorted(set(scope.stacks or (*stacks(app, chains), *also)) - {root})
    period = check_period(app, chains, names, scope.begin, scope.end, archive=archive)
    report = AuditReport.of(scope, period, shared_records(chains, root, scope.begin, complete=archive is not None))
    subjects = {uid for change in report.changes for uid in (change.record.spec.subject.uid, change.change_uid) if uid}
    custody = report.custody()
    other_files, about_documents = _signed_documents(custody, archive, registries)
    needed = subjects | (custody.subjects() if custody.is_relevant else set())
    if custody.is_relevant:
        other_files[audit.CUSTODY] = report.custody_csv(custody).encode("utf-8-sig")
    parts = {
        stack: audit.part_for_period(chain, scope.begin, scope.end, needed)
        for stack, chain in _with_records(chains, (*names, root)).items()
    }
    objects = {stack: _objects_of_changes(app, stack, report, subjects) for stack in parts if stack != root}
    contents = [f"- {stack}: {_extent(part)}" for stack, part in sorted(parts.items())]
    lines = [*_beginning(is_signed=is_signed), _ABOUT_A_PERIOD, "", *contents, "", *about_documents]
    text = "\n".join([*lines, markdown.write(report.overview(ZoneInfo("UTC")))])
    return audit.pack(parts, objects, text, app.now(), scope.data(), report.csv(), other_files), parts


def _signed_documents(
    custody: Custody, archive: Archive | None, registries: OpenRegistries | None
) -> tuple[dict[str, bytes], list[str]]:
    """The documents that the deployments have relied on, and what the report says about them."""
    if not custody.is_relevant:
        return {}, []
    try:
        documents = asyncio.run(collect_documents(custody.deployments, archive, registries))
    except PortError as error:
        raise CliError(str(error)) from error
    causes = Counter(documents.missing.values())
    missing = [f"{MISSING_DOCUMENTS} ({count}): {_cell(cause)}" for cause, count in causes.items()]
    return documents.found, [text for line in (_ABOUT_CUSTODY, *missing) for text in (line, "")]


MISSING_DOCUMENTS = "Signed documents are missing"
"""Begins the lines of a report that say why."""

_ABOUT_CUSTODY = """\
To check commits and signatures again, run `lockflight audit verify-pack PACK --git CLONE --trust KEY`.
signatures/ has the signed documents on which the deployments have relied."""


_ABOUT_A_PERIOD = """\
This report and changes.csv list the changes of one period, in the tiers and stacks named below.

records/ holds more, because a hash chain can only be verified with all its links. Of each chain, it has one unbroken
part, with the records of all tiers. That part reaches from the last record before the period to the first one after
it, which proves that none in between is missing, and further where a listed change has earlier or later records, such
as its approvals and its review. Where the chain began in the period, or had no later record yet, so does the part.

What this report says about other changes, such as an earlier rejection or a later rollback, and about the comparison
with Helm's storage, can rest on records outside that part. So can the rules that were in force. For whole chains, run
`lockflight audit export --to FOLDER` without a period. objects/ has the objects of the listed changes, as of the
export."""


def _readable_chains(
    app: Session, root: str, archive: Archive | None, only: Sequence[str]
) -> dict[str, list[AuditRecord]]:
    chains, unreadable = records(app, root, archive, only)
    if unreadable:
        msg = f"record {unreadable[0].record} {unreadable[0].message}: nothing was exported"
        raise CliError(msg)
    return chains


def _with_records(
    chains: Mapping[str, Sequence[AuditRecord]], names: Iterable[str]
) -> dict[str, Sequence[AuditRecord]]:
    selected = {stack: chains[stack] for stack in names if chains.get(stack)}
    if not selected:
        msg = "there are no audit records to export"
        raise CliError(msg)
    return selected


def tar_archive(files: Mapping[str, bytes]) -> bytes:
    """A reproducible tar archive, without times and owners."""
    packed = io.BytesIO()
    with gzip.GzipFile(fileobj=packed, mode="wb", mtime=0) as zipped, tarfile.open(fileobj=zipped, mode="w") as tar:
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o644
            tar.addfile(entry, io.BytesIO(content))
    return packed.getvalue()


def _objects(app: Session, stack: str) -> list[Mapping[str, Any]]:
    return [{"kind": kind.name, **item} for kind in _OBJECTS for item in app.api.list(kind, stack)]


def _objects_of_changes(
    app: Session, stack: str, report: AuditReport, subjects: Container[str]
) -> list[Mapping[str, Any]]:
    """The promotions and change requests of the listed changes, with their environments and releases."""
    changes = [change for change in report.changes if change.record.spec.stack == stack]
    named: set[tuple[str, object]] = {(ENVIRONMENT.name, change.environment) for change in changes}
    named |= {(RELEASE.name, change.record.spec.facts.get("release")) for change in changes}
    return [
        each
        for each in _objects(app, stack)
        if each["metadata"].get("uid") in subjects or (each["kind"], each["metadata"]["name"]) in named
    ]


def _beginning(*, is_signed: bool) -> list[str]:
    """The title of a report, and how to verify the pack."""
    if is_signed:
        return ["# Evidence pack", "", "Verify: `lockflight audit verify-pack PACK --key PUBLIC.pem`.", ""]
    unsigned = "It has no signature, so that shows that it is consistent, but not who made it."
    return ["# Evidence pack", "", f"Verify: `lockflight audit verify-pack PACK`. {unsigned}", ""]


def _extent(chain: Sequence[AuditRecord]) -> str:
    first, last = chain[0], chain[-1]
    return (
        f"{len(chain)} records, {first.metadata.name} ({first.spec.at}) to {last.metadata.name} ({last.spec.at}), "
        f"head {last.spec.hash}."
    )


def _report(chains: Mapping[str, Sequence[AuditRecord]], now: datetime, *, is_signed: bool = False) -> str:
    """A summary of the changes, as Markdown."""
    lines = _beginning(is_signed=is_signed)
    for stack, chain in sorted(chains.items()):
        lines += [f"## {stack}", "", _extent(chain), ""]
        rows = [change_row.row() for change_row in recorded_changes(chain, chain[0].spec.instant, now)]
        if rows:
            lines += _table(_COLUMNS, ([row[name] for name in _COLUMNS] for row in rows))
        rules = changed_rules(chain, chain)
        if isinstance(rules, Table):
            lines += ["Changed rules:", "", *_table(rules.headers, rules.rows)]
        lines += [f"Incomplete: {finding.message}\n" for finding in left({stack: chain})]
    return "\n".join(lines)


def _table(headers: Sequence[str], rows: Iterable[Sequence[object]]) -> list[str]:
    body = ("| " + " | ".join(map(_cell, row)) + " |" for row in rows)
    return ["| " + " | ".join(headers) + " |", "|" + "---|" * len(headers), *body, ""]


def _cell(value: object) -> str:
    """Escape untrusted text for a Markdown table."""
    return _MARKS.sub(r"\\\1", clean(value))
