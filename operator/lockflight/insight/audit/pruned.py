"""Finds out from audit records which objects were pruned, and merges their archived copies with those in the cluster.

Old releases, promotions, and changes are pruned: written to a file in the archive, and then deleted from the cluster. A
``PrunedEntry`` in an audit record names such a file and its objects.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime
from typing import cast

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry
from lockflight.policy.audit.retention.archived import pruned_entries

Named = tuple[str, str]
"""Kind and name of an object."""


def entries_in(records: Iterable[AuditRecord], stack: str) -> Iterator[PrunedEntry]:
    """The files in the archive that the records of a stack name, oldest first. Raises UnreadableRecordError."""
    return (entry for record in records if record.spec.stack == stack for entry in pruned_entries(record.spec))


def names_in(entry: PrunedEntry) -> set[Named]:
    """Return the kind and name of each object in an archived file."""
    release = [("Release", entry.name)] if entry.release else []
    return {*release, *(("Promotion", n) for n in entry.promotions), *(("ChangeRequest", n) for n in entry.changes)}


def without_moved(described: Iterable[AuditRecord], records: Iterable[AuditRecord], stack: str) -> list[AuditRecord]:
    """The records Described whose changes have not moved to the archive since. Raises UnreadableRecordError."""
    moved = {name: r.spec.sequence for r in records for entry in entries_in([r], stack) for name in entry.changes}
    return [each for each in described if moved.get(each.spec.subject.name, 0) < each.spec.sequence]


def is_of_release(entry: PrunedEntry, release: Release) -> bool:
    """Whether a file is about this release. Below UAT, the name of a pruned one can be used for other content."""
    digests = {release.status.digest, entry.release.digest if entry.release else None} - {None}
    return entry.name == release.metadata.name and len(digests) <= 1


def names_of(objects: Iterable[Release | Promotion | ChangeRequest]) -> set[Named]:
    """Return the kind and name of each object."""
    return {(each.kind, each.metadata.name) for each in objects}


def subjects_of(records: Iterable[AuditRecord]) -> set[Named]:
    """Return the kind and name of each object that the records are about."""
    return {(record.spec.subject.kind, record.spec.subject.name) for record in records}


def overlaps(entry: PrunedEntry, begin: datetime, end: datetime) -> bool:
    """Whether something may have happened to the archived file's objects from ``begin`` to ``end``."""
    return entry.since <= end and begin <= entry.until


def archived_before(records: Iterable[AuditRecord], stack: str) -> datetime | None:
    """When the records of a stack begin, if earlier ones are only in the archive."""
    own = [record.spec for record in records if record.spec.stack == stack]
    has_link = any(spec.action in (AuditAction.ARCHIVED, AuditAction.IMPORTED) for spec in own)
    return own[0].instant if has_link and own[0].sequence > 1 else None


def with_archived[T: Release | Promotion | ChangeRequest](
    model: type[T], in_cluster: Sequence[T], archived: Collection[object]
) -> list[T]:
    """Return each object once, by name. The copy in the cluster wins, and otherwise the one archived last."""
    own = [each for each in archived if isinstance(each, model)]
    by_uid = {each.metadata.uid: each for each in (*own, *in_cluster)}
    by_name: dict[tuple[str, str], T] = {}
    # A promotion or change that reuses a name is another object, so both are kept. Releases are merged.
    for each in (*(old for old in own if by_uid[old.metadata.uid] is old), *in_cluster):
        meta = each.metadata
        earlier = by_name.get((meta.namespace, meta.name))
        if isinstance(each, Release) and isinstance(earlier, Release):
            by_name[meta.namespace, meta.name] = cast("T", _with_past(each, earlier))
            continue
        if earlier is not None:
            name = f"{meta.name}.{earlier.metadata.uid[:8]}"
            by_name[meta.namespace, name] = cast(
                "T", earlier.with_fields(metadata=earlier.metadata.with_fields(name=name))
            )
        by_name[meta.namespace, meta.name] = each
    return [by_name[key] for key in sorted(by_name)]


def _with_past(release: Release, earlier: Release) -> Release:
    """Return a release that was created again, with the creator, evidence, and deployments of its archived copy."""
    if release.status.digest not in (None, earlier.status.digest):
        return release
    old, new = earlier.status, release.status
    deployment_records = {each.name: each for each in old.environments}
    for deployment_record in new.environments:
        signed_off_at = (
            deployment_record.signed_off_at
            or deployment_records.get(deployment_record.name, deployment_record).signed_off_at
        )
        deployment_records[deployment_record.name] = deployment_record.with_fields(signed_off_at=signed_off_at)
    status = old.with_fields(
        environments=tuple(deployment_records.values()),
        evidence=(*old.evidence, *new.evidence),
        scans=(*(old.scans or ()), *(new.scans or ())) or None,
        earlier_passages=new.earlier_passages,
        earlier_hold=new.earlier_hold,
        in_use=new.in_use,
    )
    made = {"annotations": earlier.metadata.annotations, "creation_timestamp": earlier.metadata.creation_timestamp}
    return release.with_fields(metadata=release.metadata.with_fields(**made), status=status)
