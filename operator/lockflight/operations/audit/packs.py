"""Collects the files of an evidence pack: audit records, objects, and reports that an auditor can verify offline.

The pack of a period has an unbroken part of each stack's hash chain, with all tiers. Leaving some records out would
break the links, and their hashes alone would not show that nothing in production is missing.
"""

import asyncio
import csv
import gzip
import hashlib
import re
import tarfile
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import IO, Any, Final, NamedTuple
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import Tier
from lockflight.api.kinds import CHANGE_REQUEST, ENVIRONMENT, PROMOTION, RELEASE
from lockflight.api.release_record import PrunedEntry
from lockflight.insight.audit import packs as audit
from lockflight.insight.audit.chain_survey import MissingRecords
from lockflight.insight.audit.change_records import ALWAYS, RecordedChanges
from lockflight.insight.audit.overview import SharedRecords
from lockflight.insight.audit.population import recorded_changes
from lockflight.insight.audit.pruned import Named, names_in, subjects_of, without_moved
from lockflight.insight.audit.queries import Period, Scope, left
from lockflight.insight.audit.record_choice import about_tier, chosen, everything
from lockflight.insight.common.document import Table, clean
from lockflight.insight.common.document_gaps import WITH_ARCHIVE
from lockflight.insight.rules.changed_rules import changed_rules
from lockflight.insight.supply_chain.report import WHOLE_TRAIL, Custody
from lockflight.memory.spool import Spool
from lockflight.operations.audit.pack_tables import (
    Comparison,
    about_tables,
    compare_cells,
    differences,
    is_by_this_version,
    unlisted_starts,
)
from lockflight.operations.audit.pruned import PrunedFiles, described_changes
from lockflight.operations.audit.record_spool import using_temporary_files, whole
from lockflight.operations.audit.reports import CustodyReport, check_trail, read_custody, survey_trail
from lockflight.operations.audit.signed_documents import OpenRegistries, collect_documents
from lockflight.operations.audit.trail import Trail, chosen_stacks, read_trail, stacks
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.session import Session
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.events import Event
from lockflight.policy.audit.retention.descriptions import last_descriptions
from lockflight.policy.plans.values.secrecy import mask_secrets
from lockflight.ports.audit import Archive
from lockflight.ports.errors import PortError
from lockflight.writers import markdown

_COLUMNS = (
    "at", "kind", "environment", "application", "what", "change", "by", "approvers", "outcome", "record",
)  # fmt: skip


_MARKS = re.compile(r"([\\`*|<\[\]])")


_OBJECTS = (ENVIRONMENT, RELEASE, CHANGE_REQUEST, PROMOTION)


_PIECE_BYTES: Final = 256 * 1024
_COMPRESSION: Final = 6


class _Remark(NamedTuple):
    """A paragraph of a pack's report."""

    text: str
    is_warning: bool = False


def _paragraphs(remarks: Iterable[_Remark]) -> list[str]:
    return [line for each in remarks for line in (each.text, "")]


class Pack:
    """The files of a pack, without a signature. They can be far larger than the memory."""

    def __init__(self, chains: Mapping[str, Sequence[AuditRecord]]) -> None:
        self.chains = chains
        self.sums: dict[str, tuple[int, str]] = {}
        """Size and SHA-256 of each file."""
        self.warnings: Sequence[str] = ()
        """What it lacks, as its report says."""
        self._spool = Spool()
        self._places: dict[str, list[int]] = {}

    def add(self, name: str, parts: Iterable[bytes]) -> None:
        """Add a file. Raises CliError."""
        digest, size, places = hashlib.sha256(), 0, []
        for piece in _in_pieces(parts):
            digest.update(piece)
            size += len(piece)
            with using_temporary_files():
                places.append(self._spool.put(piece))
        self.sums[name], self._places[name] = (size, digest.hexdigest()), places

    def add_objects(self, stack: str, objects: Iterable[Mapping[str, Any]]) -> None:
        """Add the file with a stack's objects, without their secret values. Raises CliError."""
        self.add(audit.objects_file(stack), audit.json_lines(map(mask_secrets, objects)))

    def pieces(self, name: str) -> Iterator[bytes]:
        """Return the content of a file in pieces."""
        return map(self._spool.get, self._places[name])

    def read(self, name: str) -> bytes:
        """Return the whole content of a file."""
        return b"".join(self.pieces(name))

    def write_tar(self, target: IO[bytes]) -> None:
        """Write a reproducible tar archive, without times and owners."""
        with gzip.GzipFile("", "wb", _COMPRESSION, target, mtime=0) as zipped:
            for name, (size, _) in sorted(self.sums.items()):
                entry = tarfile.TarInfo(name)
                entry.size, entry.mode = size, 0o644
                zipped.write(entry.tobuf())
                zipped.writelines(self.pieces(name))
                zipped.write(bytes(-size % tarfile.BLOCKSIZE))
            end = 2 * tarfile.BLOCKSIZE
            zipped.write(bytes(end + -(zipped.tell() + end) % tarfile.RECORDSIZE))


def _in_pieces(parts: Iterable[bytes]) -> Iterator[bytes]:
    piece = bytearray()
    for part in parts:
        piece += part
        if len(piece) >= _PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def pack_whole_chains(
    app: Session,
    root: str,
    archive: Archive | None = None,
    only: Sequence[str] = (),
    *,
    is_signed: bool = False,
    registries: OpenRegistries | None = None,
) -> Pack:
    """The pack of the stacks in ``only``, else of the session's.

    Signed documents come from the archive, or else from the ``registries``. Raises CliError.
    """
    trail = _readable(read_trail(app, root, archive, only or chosen_stacks(app), everything))
    chains = trail.chains
    pack = Pack(_with_records(chains, (*(only or stacks(app, chains)), root)))
    names, choice = [stack for stack in pack.chains if stack != root], about_tier(WHOLE_TRAIL.tier)
    gaps: list[_Remark] = []
    for stack in names:
        pack.add_objects(stack, _objects(app, PrunedFiles(stack, chains[stack], archive), None, gaps))
    of_stacks = [record for stack in names for record in chosen(chains[stack], choice)]
    custody = read_custody(WHOLE_TRAIL, of_stacks, pack.chains.get(root, ()), trail.missing)
    documents, about_documents = _signed_documents(custody, archive, registries)
    remarks = [*gaps, *about_documents]
    pack.warnings = [each.text for each in remarks if each.is_warning]
    text = "\n".join([_report(pack.chains, is_signed=is_signed), *_paragraphs(remarks)])
    for name, content in _change_records(pack.chains, None):
        pack.add(name, [content])
    return _completed(pack, {**documents, audit.REPORT: text.encode()}, app.now(), tables=about_tables())


def pack_period(  # noqa: PLR0913
    app: Session,
    root: str,
    scope: Scope,
    archive: Archive | None = None,
    also: Sequence[str] = (),
    *,
    is_signed: bool = False,
    registries: OpenRegistries | None = None,
) -> Pack:
    """Return the pack for a period, with what ``audit_report`` says about its changes. Raises CliError."""
    trail = _readable(
        survey_trail(app, root, archive, scope.stacks or chosen_stacks(app, also), everything, scope.tier)
    )
    choice = about_tier(scope.tier)
    needed_chains = {stack: chosen(chain, choice, trail.unreadable) for stack, chain in trail.chains.items()}
    needed_records = replace(trail, chains=needed_chains)
    report = CustodyReport.of(scope, *check_trail(app, root, needed_records, scope, archive, also))
    subjects = {uid for change in report.changes for uid in (change.record.spec.subject.uid, change.change_uid) if uid}
    custody = report.custody()
    files, about_documents = _signed_documents(custody, archive, registries)
    needed = subjects | (custody.subjects() if custody.is_relevant else set())
    if custody.is_relevant:
        files[audit.CUSTODY] = report.custody_csv(custody).encode("utf-8-sig")
    del custody
    chains = _with_records(trail.chains, (*(each.stack for each in report.period.checked), root))
    needed |= RecordedChanges(_all(chains), scope.begin, scope.end).subjects()
    pack = Pack(
        {stack: audit.part_for_period(chain, scope.begin, scope.end, needed) for stack, chain in chains.items()}
    )
    gaps: list[_Remark] = []
    for stack in (each for each in chains if each != root):
        objects = _objects_of_changes(app, PrunedFiles(stack, chains[stack], archive), report, subjects, gaps)
        pack.add_objects(stack, objects)
    contents = [f"- {stack}: {_extent(part)}" for stack, part in sorted(pack.chains.items())]
    remarks = [*gaps, *about_documents]
    pack.warnings = [each.text for each in remarks if each.is_warning]
    lines = [*_beginning(is_signed=is_signed), _ABOUT_A_PERIOD, "", *contents, "", *_paragraphs(remarks)]
    files[audit.REPORT] = "\n".join([*lines, markdown.write(report.overview(ZoneInfo("UTC")))]).encode()
    files[audit.CHANGES] = report.csv().encode("utf-8-sig")
    del report
    for name, content in _change_records(pack.chains, scope):
        pack.add(name, [content])
    outside = differences(files, _files_with_tables(_report_from(pack.chains, scope)))
    return _completed(pack, files, app.now(), scope, about_tables(outside))


def _report_from(chains: Mapping[str, Sequence[AuditRecord]], scope: Scope) -> CustodyReport:
    """Build the audit report from the records of a pack alone."""
    unreadable: list[Finding] = []
    needed = [r for _, chain in sorted(chains.items()) for r in chosen(chain, about_tier(scope.tier), unreadable)]
    shared = [record for record in needed if record.spec.stack == record.metadata.namespace]
    of_stacks = tuple(record for record in needed if record.spec.stack != record.metadata.namespace)
    period = Period(of_stacks, (), tuple(unreadable), missing=MissingRecords(_all(chains)).stand_ins())
    return CustodyReport.of(scope, period, SharedRecords("", shared, ()))


def _all(chains: Mapping[str, Sequence[AuditRecord]]) -> Iterator[AuditRecord]:
    return (record for _, chain in sorted(chains.items()) for record in chain)


def _change_records(chains: Mapping[str, Sequence[AuditRecord]], scope: Scope | None) -> Iterator[tuple[str, bytes]]:
    """The files with the record of each change that has an audit record in the period, from these chains alone."""
    changes = RecordedChanges(_all(chains), *((scope.begin, scope.end) if scope else ALWAYS))
    under_changes = [
        record for _, chain in sorted(chains.items()) for record in chosen(chain, about_tier(Tier.PRODUCTION), [])
    ]
    for name, record in changes.documents(under_changes):
        yield f"{audit.CHANGE_RECORDS}{name}.md", markdown.write(record).encode()


def _edited_change_records(
    files: Mapping[str, bytes], chains: Mapping[str, Sequence[AuditRecord]], scope: Scope | None
) -> Iterator[Finding]:
    unexpected = {name for name in files if name.startswith(audit.CHANGE_RECORDS)}
    for name, content in _change_records(chains, scope):
        unexpected.discard(name)
        if files.get(name) != content:
            yield Finding(Flaw.EDITED, name, "it is not what the records say" if name in files else "it is missing")
    yield from (Finding(Flaw.EDITED, name, "the records have no such change") for name in sorted(unexpected))


def _files_with_tables(report: CustodyReport) -> dict[str, bytes]:
    custody = report.custody()
    return {
        audit.REPORT: markdown.write(report.overview(ZoneInfo("UTC"))).encode(),
        audit.CHANGES: report.csv().encode(),
        **({audit.CUSTODY: report.custody_csv(custody).encode()} if custody.is_relevant else {}),
    }


def compare_tables(files: Mapping[str, bytes], verified: Iterable[audit.Chain]) -> Comparison:
    """Compute the tables of a pack again from its chains, and compare them."""
    chains, stated = {each.stack: each.records for each in verified if each.records}, audit.scope_of(files)
    is_comparable, compared = is_by_this_version(files), Comparison()
    try:
        if stated is not None and (is_comparable or audit.CHANGES in files):
            report = _report_from(chains, Scope.of(stated))
            if unlisted := [*unlisted_starts(files.get(audit.CHANGES, b""), report.changes, report.scope.tier)]:
                return Comparison(unlisted, ["the cells of the tables, because rows are missing"])
            if is_comparable:
                compared = compare_cells(files, _files_with_tables(report))
            compared = replace(compared, findings=[*report.period.findings, *compared.findings])
        elif is_comparable:
            compared = compare_cells(files, {audit.REPORT: _report(chains, is_signed=False).encode()})
        if is_comparable:
            edited = _edited_change_records(files, chains, Scope.of(stated) if stated else None)
            compared = replace(compared, findings=[*compared.findings, *edited])
    except (ValueError, LookupError, TypeError, AttributeError, csv.Error, CliError) as error:
        problem = f"its tables cannot be computed again: {str(error).partition('\n')[0]}"
        return Comparison([Finding(Flaw.UNREADABLE, audit.MANIFEST, problem)])
    if not is_comparable:
        writer = (audit.tables_of(files) or {}).get("writtenBy")
        advice = f"verify it with Lockflight {writer}" if writer else "a version before 0.6.0 has written it"
        return Comparison(not_compared=[f"the cells of the pack's tables with its records: {advice}"])
    return compared


def _completed(
    pack: Pack,
    files: Mapping[str, bytes],
    now: datetime,
    scope: Scope | None = None,
    tables: Mapping[str, Any] | None = None,
) -> Pack:
    """The pack with these files, its records, and its manifest."""
    for name, content in files.items():
        pack.add(name, [content])
    for stack, chain in pack.chains.items():
        pack.add(audit.records_file(stack), audit.json_lines(whole(record).as_written() for record in chain))
    pack.add(audit.MANIFEST, [audit.manifest_of(pack.chains, pack.sums, now, scope.data() if scope else None, tables)])
    return pack


def _signed_documents(
    custody: Custody, archive: Archive | None, registries: OpenRegistries | None
) -> tuple[dict[str, bytes], list[_Remark]]:
    """The documents that the deployments have relied on, and what the report says about them."""
    if not custody.is_relevant:
        return {}, []
    try:
        documents = asyncio.run(collect_documents(custody.deployments, archive, registries))
    except PortError as error:
        raise CliError(str(error)) from error
    causes = Counter(documents.missing.values())
    missing = (f"Signed documents are missing ({count}): {_cell(cause)}" for cause, count in causes.items())
    return documents.found, [_Remark(_ABOUT_CUSTODY), *(_Remark(each, is_warning=True) for each in missing)]


_ABOUT_CUSTODY = """\
To check commits and signatures again, run `lockflight audit verify-pack PACK --git CLONE --trust KEY`.
signatures/ has the signed documents on which the deployments have relied."""


_ABOUT_A_PERIOD = """\
This report and changes.csv list the changes of one period, in the tiers and stacks named below. changes/ has the
record of each change on which anything was recorded in the period: who decided what and when, and how that ended.

records/ holds more, because a hash chain can only be verified with all its links. Of each chain, it has one unbroken
part, with the records of all tiers. That part reaches from the last record before the period to the first one after
it, which proves that none in between is missing, and further where a listed change has earlier or later records, such
as its approvals and its review. Where the chain began in the period, or had no later record yet, so does the part.

What this report says about other changes, such as an earlier rejection or a later rollback, and about the comparison
with Helm's storage, can rest on records outside that part. So can the rules that were in force. For whole chains, run
`lockflight audit export --to FOLDER` without a period. objects/ has the objects of the listed changes, as of the
export."""


def _readable(trail: Trail) -> Trail:
    if trail.unreadable:
        msg = f"record {trail.unreadable[0].record} {trail.unreadable[0].message}: nothing was exported"
        raise CliError(msg)
    return trail


def _with_records(
    chains: Mapping[str, Sequence[AuditRecord]], names: Iterable[str]
) -> dict[str, Sequence[AuditRecord]]:
    selected = {stack: chains[stack] for stack in names if chains.get(stack)}
    if not selected:
        msg = "there are no audit records to export"
        raise CliError(msg)
    return selected


def _objects(
    app: Session, files: PrunedFiles, needed: set[Named] | None, gaps: list[_Remark]
) -> Iterator[Mapping[str, Any]]:
    """Yield the objects in the cluster and the needed archived ones, each once. Add what is missing to ``gaps``."""
    uids, names = set[str](), set[Named]()
    for kind in _OBJECTS:
        for item in app.api.stream(kind, files.stack):
            uids.add(_uid(item))
            names.add((kind.name, item["metadata"]["name"]))
            yield {"kind": kind.name, **item}

    def needed_in(entry: PrunedEntry) -> set[Named]:
        return names_in(entry) if needed is None else names_in(entry) & needed

    if files.archive is None and (count := len({name for e in files.entries() for name in needed_in(e)} - names)):
        problem = f"{count} of {files.stack} have moved to the archive"
        advice = f"To include them, export again with {WITH_ARCHIVE}"
        gaps.append(_Remark(f"Objects are missing: {problem}. {advice}", is_warning=True))
    # Of an object that was archived twice, the later copy counts.
    for each in replace(files, records=files.records[::-1]).objects(lambda entry: bool(needed_in(entry))):
        key = each.kind, each.metadata.name
        if each.metadata.uid not in uids and not (each.kind == RELEASE.name and key in names):
            uids.add(each.metadata.uid)
            names.add(key)
            yield each.dump()
    deleted = [
        each
        for each in last_descriptions(files.records, files.stack)
        if each.spec.subject.uid not in uids and (needed is None or subjects_of([each]) <= needed)
    ]
    if files.archive is None:
        deleted = without_moved(deleted, files.records, files.stack)
    for description in described_changes(deleted):
        yield description.change.dump()
    if deleted:
        text = f"Changes of {files.stack} that are as their last record Described has them: {len(deleted)}."
        gaps.append(_Remark(text))


def _uid(item: Mapping[str, Any]) -> str:
    """Return the UID that audit records name, which for a restored object is its original one."""
    return str((item.get("restored") or item["metadata"]).get("uid"))


def _objects_of_changes(
    app: Session, files: PrunedFiles, report: CustodyReport, subjects: Container[str], gaps: list[_Remark]
) -> Iterator[Mapping[str, Any]]:
    """The promotions and change requests of the listed changes, with their environments and releases."""
    changes = [change for change in report.changes if change.record.spec.stack == files.stack]
    named: set[Named] = {(ENVIRONMENT.name, change.environment) for change in changes}
    named |= {(RELEASE.name, Event.of(change.record.spec).release) for change in changes}
    needed = named | subjects_of(each for each in files.records if each.spec.subject.uid in subjects)
    return (
        each
        for each in _objects(app, files, needed, gaps)
        if _uid(each) in subjects or (each["kind"], each["metadata"]["name"]) in named
    )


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


def _report(chains: Mapping[str, Sequence[AuditRecord]], *, is_signed: bool) -> str:
    """A summary of the changes, as Markdown."""
    lines = _beginning(is_signed=is_signed)
    for stack, chain in sorted(chains.items()):
        lines += [f"## {stack}", "", _extent(chain), ""]
        changes = recorded_changes(chain, chain[0].spec.instant, datetime.max.replace(tzinfo=UTC))
        rows = (each.row() | {"by": each.who, "approvers": each.approved_by} for each in changes)
        if changes:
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
