"""Decides which vulnerability scans a release keeps in its status, and what the audit trail keeps of scans and waivers.

A scan replaces only one of the same account, scanner, and platform. The trail has the findings by image digest, so that
neither another Release nor a restore gets rid of them.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject
from lockflight.api.evidence import MOST_WORDS
from lockflight.api.release import Release
from lockflight.api.scans import MAX_LISTED_FINDINGS, MAX_SCANS, Scan, ScanReport, Severity
from lockflight.policy.audit.chain import IMAGE_DIGEST_KIND, AuditEntry
from lockflight.policy.audit.events import Scanned, Waived
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.model import short_digest
from lockflight.policy.supply_chain.scans.findings import Tally, with_findings

MAX_BYTES: Final = 192 * 1024
"""Maximum size of status.scans, so that the release fits into etcd."""


def received(report: ScanReport, now: datetime) -> Scan:
    """The scan in a report that arrives ``now``. It cannot be newer than that."""
    fields = {name: getattr(report, name) for name in Scan.model_fields}
    return Scan(**fields | {"scanned_at": min(report.scanned_at, now.replace(microsecond=0))})


def latest_scans(scans: Iterable[Scan]) -> tuple[Scan, ...]:
    """The scans that no other one replaces. Of two with the same time, the worse or more complete one stays."""

    def precedence(scan: Scan) -> tuple[object, ...]:
        counts = {each.severity: each.count for each in scan.findings}
        listed = sum(len(each.ids) for each in scan.findings)
        return scan.scanned_at, [counts.get(severity, 0) for severity in Severity], len(scan.groups), listed

    latest = {scan_origin(scan): scan for scan in sorted(scans, key=precedence)}
    return tuple(latest[origin] for origin in sorted(latest))


def scan_origin(scan: Scan) -> tuple[str, ...]:
    """What a later scan has in common with the one that it replaces."""
    return scan.image, scan.by or "", scan.scanner, scan.platform or ""


def fitted(scans: Iterable[Scan]) -> tuple[Scan, ...] | None:
    """The latest scans, with as many IDs as fit into a release. None if they do not even fit without IDs."""
    kept, limit = latest_scans(scans), MAX_LISTED_FINDINGS
    while sum(len(scan.model_dump_json(exclude_none=True).encode()) for scan in kept) > MAX_BYTES:
        if not limit:
            return None
        limit = limit * 3 // 4
        kept = tuple(with_findings(scan, Tally.of(scan.findings).listed(limit)) for scan in kept)
    return kept if len(kept) <= MAX_SCANS else None


def image_subject(stack: str, image: str) -> AuditSubject:
    """The subject of the records about an image digest, whichever release has it."""
    return AuditSubject(kind=IMAGE_DIGEST_KIND, namespace=stack, name=image, uid=image.removeprefix("sha256:"))


def recorded_scans(last: AuditRecordSpec | None) -> tuple[Scan, ...]:
    """The scans in the last record of an image. Raises UnreadableRecordError."""
    return Scanned.of(last).scans if last is not None else ()


def scan_entry(release: Release, scan: Scan, last: AuditRecordSpec | None, lowest: Severity) -> AuditEntry | None:
    """The audit entry with all scans of the image; None if its findings down to ``lowest`` are those in ``last``."""
    counted = (each if each.severity.rank >= lowest.rank else each.with_fields(ids=()) for each in scan.findings)
    recorded = recorded_scans(last)
    scans = latest_scans((*recorded, with_findings(scan, counted).with_fields(groups=())))
    if _findings(scans, lowest) == _findings(recorded, lowest):
        return None
    return AuditEntry(
        AuditAction.SCANNED,
        image_subject(release.metadata.namespace, scan.image),
        key=f"after/{last.sequence if last is not None else 0}",
        by=scan.by,
        groups=scan.groups,
        facts=Scanned(release=release.metadata.name, scans=scans).dump(),
    )


def _findings(scans: Iterable[Scan], lowest: Severity) -> dict[tuple[str, ...], tuple[Tally, set[str]]]:
    tallies = ((scan, Tally.of(scan.findings).at_least(lowest)) for scan in scans)
    return {scan_origin(scan): (tally, tally.named.keys() & (scan.unfixed or ())) for scan, tally in tallies if tally}


def with_recorded(scans: Sequence[Scan], recorded: Iterable[Scan]) -> tuple[Scan, ...]:
    """``scans``, with the recorded ones of the same images. If they do not fit, those images need a new scan."""
    images = {scan.image for scan in scans}
    added = [scan for scan in recorded if scan.image in images]
    changed = {scan.image for scan in added}
    return fitted((*added, *scans)) or tuple(scan for scan in scans if scan.image not in changed)


def waiver_entries(release: Release) -> Iterator[AuditEntry]:
    """An audit entry for each waiver of findings, and for each withdrawal of one."""
    meta = release.metadata
    subject = AuditSubject(kind=release.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid)
    for index, entry in enumerate(release.status.evidence):
        if entry.findings:
            facts = Waived(entry=entry.with_fields(by=None, groups=())).dump()
            # After a restore, an entry can take the place of one that was lost.
            key = f"{index}/{short_digest(canonical_digest(entry.dump()))}"
            yield AuditEntry(AuditAction.WAIVED, subject, key, entry.by, entry.groups, facts)


def after_restore(release: Release, later: Iterable[AuditRecordSpec]) -> Release:
    """The release of a backup, with the findings and the withdrawals of waivers in the records after that backup."""
    meta, recorded, evidence = release.metadata, list[Scan](), list(release.status.evidence)
    for spec in (each for each in later if each.subject.namespace == meta.namespace):
        if spec.action is AuditAction.SCANNED:
            recorded += recorded_scans(spec)
        elif spec.action is AuditAction.WAIVED and spec.subject.name == meta.name:
            entry = Waived.of(spec).entry.with_fields(by=spec.by, groups=spec.groups)
            if entry.result == "Withdrawn":
                evidence.append(entry)
    scans = with_recorded(release.status.scans or (), recorded) or None
    return release.with_fields(status=release.status.with_fields(scans=scans, evidence=tuple(evidence[:MOST_WORDS])))
