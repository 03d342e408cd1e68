"""Writes and checks evidence packs, and finds the records of a change.

An evidence pack is a set of files that an auditor can verify offline: each stack's hash chain of audit records, its
objects, and a manifest with their checksums. A chain's older part may be in the archive, and is joined here.
"""

import hashlib
import json
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import rfc8785

from lockflight.api.auditrecord import AuditAction, AuditRecord, record_name
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.policy.audit.chain import ChainVerifier, Finding, Flaw, Head, head_of
from lockflight.policy.audit.events import Event
from lockflight.policy.audit.losses import AcceptedGaps, describe_losses, losses_after, losses_in, without_losses
from lockflight.policy.common.digests import canonical_json

# Chains that are partly in the archive


def joined_records(
    stack: str, archived_records: Iterable[AuditRecord], cluster_records: Iterable[AuditRecord], findings: list[Finding]
) -> Iterator[AuditRecord]:
    """Yield a stack's whole chain from the archive and the cluster. Where they disagree, add to ``findings``."""
    by_sequence = {record.spec.sequence: record for record in cluster_records}
    remaining, last_sequence, last_archived = deque(sorted(by_sequence)), max(by_sequence, default=0), 0
    for record in archived_records:
        sequence = record.spec.sequence
        last_archived = max(last_archived, sequence)
        while remaining and remaining[0] <= sequence:
            yield by_sequence[remaining.popleft()]
        if sequence not in by_sequence:
            # Only the cluster can say which losses were accepted.
            yield record if sequence < last_sequence else without_losses(record)
        elif record.spec.as_written() != by_sequence[sequence].spec.as_written():
            message = f"the record in the archive differs and has hash {record.spec.hash}"
            findings.append(Finding(Flaw.EDITED, record.metadata.name, message))
    yield from (by_sequence[sequence] for sequence in remaining)
    if last_archived > last_sequence:
        message = f"the archive has records up to number {last_archived}, the cluster only up to {last_sequence}"
        findings.append(Finding(Flaw.CUT_OFF, record_name(stack, last_archived), message))


def verify_chain(
    stack: str, records: Sequence[AuditRecord], holds: Sequence[Head], *, complete: bool
) -> tuple[Finding, ...]:
    """Verify a chain, even if its beginning is only in the archive.

    ``holds`` are positions that the chain must contain, such as checkpoints. With ``complete``, the archive was also
    read, so all records must be present.
    """
    return ChainSurvey.of(stack, records, holds, complete=complete, compares=False).flaws()


# Evidence packs, which can be verified without a cluster
#
# A pack is a set of files. ``manifest.json`` contains the SHA-256 of every other file, and where each chain begins
# and ends. Its signature (Ed25519, RFC 8032) covers the whole pack. Each line is a record in canonical JSON (RFC 8785),
# so that its hash is the same as in the cluster.


FORMAT: Final = "lockflight.dev/evidence-pack/v1"
MANIFEST: Final = "manifest.json"
SIGNATURE: Final = "manifest.json.sig"
REPORT: Final = "report.md"
CHANGES: Final = "changes.csv"
CHANGE_RECORDS: Final = "changes/"
CUSTODY: Final = "custody.csv"


class InvalidPack(ValueError):  # noqa: N818
    """The files are not a valid evidence pack. The message names the file and the problem."""


@dataclass(frozen=True, slots=True)
class Chain:
    """The records of a stack in a pack, and the position before the first one."""

    stack: str
    records: tuple[AuditRecord, ...]
    after: Head

    @property
    def head(self) -> Head:
        """The position of the last record."""
        return head_of(self.records[-1].spec) if self.records else self.after


def records_file(stack: str) -> str:
    """The name of the file with a stack's records."""
    return f"records/{stack}.jsonl"


def objects_file(stack: str) -> str:
    """The name of the file with a stack's objects as they are in the cluster."""
    return f"objects/{stack}.jsonl"


def manifest_of(
    chains: Mapping[str, Sequence[AuditRecord]],
    files: Mapping[str, tuple[int, str]],
    made_at: datetime,
    scope: Mapping[str, Any] | None,
    tables: Mapping[str, Any] | None,
) -> bytes:
    """The manifest of a pack whose ``files`` have these sizes and SHA-256."""
    manifest: dict[str, Any] = {
        "format": FORMAT,
        "madeAt": made_at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "chains": [_place(stack, records) for stack, records in sorted(chains.items()) if records],
        "files": [{"name": name, "size": size, "sha256": digest} for name, (size, digest) in sorted(files.items())],
    }
    return rfc8785.dumps(manifest | {key: dict(each) for key, each in (("scope", scope), ("tables", tables)) if each})


def part_for_period(
    chain: Sequence[AuditRecord], begin: datetime, end: datetime, subjects: Container[str]
) -> Sequence[AuditRecord]:
    """Return the unbroken part of a chain with all records of [begin, end), and all about ``subjects`` (UIDs).

    It includes one record on each side of the period, if there is one: their hashes prove that none between is missing.
    If records were lost in that part, it extends to the record that says who has accepted the loss.
    """
    times = [record.spec.instant for record in chain]
    before = next((index for index, at in enumerate(times) if at >= begin), len(chain)) - 1
    after = max((index for index, at in enumerate(times) if at < end), default=-1) + 1
    about = [index for index, record in enumerate(chain) if record.spec.subject.uid in subjects]
    first, last = max(0, min([before, *about])), min(max([after, *about]), len(chain) - 1)
    if chain and (losses := losses_in(chain, stack := chain[0].spec.stack)):
        has_gap = chain[last].spec.sequence - chain[first].spec.sequence > last - first
        if has_gap or any(describe_losses(stack, losses, begin, end)):
            last = max(last, next(index for index, each in enumerate(chain) if losses_after(each.spec, ()) == losses))
    return chain[first : last + 1]


def scope_of(files: Mapping[str, bytes]) -> Mapping[str, Any] | None:
    """Period, tier, and stacks of a pack; None if it has whole chains. Raises InvalidPack."""
    scope = _manifest(files).get("scope")
    return scope if isinstance(scope, dict) else None


def tables_of(files: Mapping[str, bytes]) -> Mapping[str, Any] | None:
    """What the manifest says about the tables of a pack; None before version 0.6.0. Raises InvalidPack."""
    tables = _manifest(files).get("tables")
    return tables if isinstance(tables, dict) else None


def open_ends(chains: Iterable[Chain], scope: Mapping[str, Any] | None) -> Iterator[str]:
    """Where the records of a pack do not reach beyond its period, so that no link shows that none is missing there."""
    if scope is None:
        return
    begin, end = str(scope.get("from")), str(scope.get("to"))
    for chain in chains:
        if not chain.records:
            yield f"{chain.stack}: the pack has no records of it"
            continue
        first, last = chain.records[0].spec, chain.records[-1].spec
        if first.sequence > 1 and first.at >= begin:
            yield f"{chain.stack}: its records begin at {first.at}, so earlier ones of the period may be missing"
        if last.at < end:
            yield f"{chain.stack}: its records end at {last.at}, and no later one shows that the period has no more"


def accepted_losses(chains: Iterable[Chain]) -> Iterator[str]:
    """Yield a sentence for each loss of audit records that somebody accepted, from each chain's first record on."""
    for chain in (each for each in chains if each.records):
        yield from describe_losses(chain.stack, losses_in(chain.records, chain.stack), chain.records[0].spec.instant)


def chains_of(files: Mapping[str, bytes], hold: Callable[[AuditRecord], AuditRecord]) -> tuple[Chain, ...]:
    """Return a pack's chains, keeping ``hold(record)`` in place of each record. Raises InvalidPack."""
    return tuple(Chain(stack, tuple(map(hold, records)), after) for stack, records, after in _chains(files))


def _chains(files: Mapping[str, bytes]) -> Iterator[tuple[str, Iterator[AuditRecord], Head]]:
    for chain in _manifest(files)["chains"]:
        stack = str(chain["stack"])
        name = records_file(stack)
        if name not in files:
            msg = f"{name} is missing"
            raise InvalidPack(msg)
        yield stack, _records(name, files[name]), Head(int(chain["after"]["sequence"]), str(chain["after"]["hash"]))


def check(files: Mapping[str, bytes]) -> tuple[Finding, ...]:
    """All problems of a pack except its signature: wrong or missing files, and broken chains.

    Raises InvalidPack without a valid manifest.
    """
    return tuple(_pack_flaws(files))


def _pack_flaws(files: Mapping[str, bytes]) -> Iterator[Finding]:
    manifest = _manifest(files)
    digests = {str(row["name"]): str(row["sha256"]) for row in manifest["files"]}
    for name in sorted(files.keys() - digests.keys() - {MANIFEST, SIGNATURE}):
        yield Finding(Flaw.MISNAMED, name, "this file is not in the manifest")
    for name, digest in sorted(digests.items()):
        if name not in files:
            yield Finding(Flaw.GAP, name, "this file is in the manifest, but missing")
        elif hashlib.sha256(files[name]).hexdigest() != digest:
            yield Finding(Flaw.EDITED, name, f"its SHA-256 is not {digest}")
    ends = {str(chains_by_stack["stack"]): chains_by_stack for chains_by_stack in manifest["chains"]}
    for stack, records, after in _chains(files):
        end = ends[stack]
        until = Head(int(end["head"]["sequence"]), str(end["head"]["hash"]))
        verifier, losses, sequence = ChainVerifier(stack, (until,)), tuple[AcceptedGaps, ...](), after.sequence
        for record in records:
            verifier.add(record)
            # Only a list after the last gap counts, because the hash of the head covers no earlier one.
            losses = losses_after(record.spec, losses if record.spec.sequence == sequence + 1 else ())
            sequence = record.spec.sequence
        yield from verifier.findings(after, losses=losses)


def _manifest(files: Mapping[str, bytes]) -> dict[str, Any]:
    if MANIFEST not in files:
        msg = f"{MANIFEST} is missing: this is not an evidence pack"
        raise InvalidPack(msg)
    try:
        parsed = json.loads(files[MANIFEST])
        if parsed["format"] != FORMAT:
            msg = f"{MANIFEST}: format is {parsed['format']!r}, this program reads {FORMAT}"
            raise InvalidPack(msg)
        for chain in parsed["chains"]:
            for end in ("after", "head"):
                int(chain[end]["sequence"]), str(chain[end]["hash"])
        [(str(row["name"]), str(row["sha256"])) for row in parsed["files"]]
    except (ValueError, KeyError, TypeError) as error:
        if isinstance(error, InvalidPack):
            raise
        msg = f"{MANIFEST} cannot be read: {error}"
        raise InvalidPack(msg) from error
    manifest: dict[str, Any] = parsed
    return manifest


def _records(name: str, content: bytes) -> Iterator[AuditRecord]:
    for number, line in enumerate(content.splitlines(), 1):
        try:
            yield AuditRecord.model_validate(json.loads(line))
        except ValueError as error:
            msg = f"{name}, line {number}, is not an audit record: {str(error).splitlines()[0]}"
            raise InvalidPack(msg) from error


def _place(stack: str, records: Sequence[AuditRecord]) -> dict[str, Any]:
    first, last_spec = records[0].spec, records[-1].spec
    return {
        "stack": stack,
        "records": len(records),
        "after": {"sequence": first.sequence - 1, "hash": first.previous},
        "head": {"sequence": last_spec.sequence, "hash": last_spec.hash},
    }


def json_lines(objects: Iterable[Mapping[str, Any]]) -> Iterator[bytes]:
    """The lines of a file with records or objects."""
    return (canonical_json(dict(obj)) + b"\n" for obj in objects)


# Queries for auditors, over the records of a cluster or an archive


def in_order_of_events(records: Iterable[AuditRecord]) -> list[AuditRecord]:
    """Sort records by time. The mark on a rejected release follows the rejection, although it is written first."""
    return sorted(
        records, key=lambda r: (r.spec.at, r.spec.action is AuditAction.RELEASE_REJECTED, r.spec.stack, r.spec.sequence)
    )


def records_of_change(records: Iterable[AuditRecord], namespace: str, change: str) -> tuple[AuditRecord, ...]:
    """All records of a change and of the promotions that ran under it, in chronological order.

    For a bulk change, pass the records of all stacks. Records Described tell of no step, so they are left out, unless
    there are no others.
    """
    ordered = in_order_of_events(records)
    uids = {
        r.spec.subject.uid
        for r in ordered
        if Event.of(r.spec).change_name == (change if r.spec.stack == namespace else f"{namespace}/{change}")
        or (r.spec.subject.kind, r.spec.subject.namespace, r.spec.subject.name) == ("ChangeRequest", namespace, change)
    }
    own = tuple(r for r in ordered if r.spec.subject.uid in uids)
    return tuple(r for r in own if r.spec.action is not AuditAction.DESCRIBED) or own
