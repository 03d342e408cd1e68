"""Recovers from the audit trail the vulnerability scans of images whose Release was deleted.

Otherwise, a new Release with the same image would only lack a scan, which an emergency may skip, and its known findings
would be lost.
"""

from collections.abc import Iterable, Mapping

from lockflight.api.release import Release
from lockflight.policy.supply_chain.scans.judgment import digests_without_scans
from lockflight.policy.supply_chain.scans.keeping import image_subject, recorded_scans
from lockflight.workflow.runtime.deps import Deps


async def with_recorded_scans(
    deps: Deps, release: Release, images: Iterable[str], siblings: Mapping[str, Release]
) -> Release:
    """Return a copy of the release with those scans. Raises PortError and UnreadableRecordError."""
    scans = list(release.status.scans or ())
    for digest in digests_without_scans(images, release, siblings):
        subject = image_subject(release.metadata.namespace, digest)
        if record := await deps.audit.rule(subject.kind, subject.namespace, subject.name):
            scans += recorded_scans(record.spec)
    return release.with_fields(status=release.status.with_fields(scans=tuple(scans) or None))
