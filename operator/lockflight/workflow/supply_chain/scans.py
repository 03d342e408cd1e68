"""Takes in the vulnerability scans that pipelines report for a release, and seals their findings and waivers.

A report arrives in ``status.scanReports``, and moves to ``status.scans`` once it is in the audit trail.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.release import Release
from lockflight.api.scans import Scan, Severity
from lockflight.policy.audit.events import Scanned
from lockflight.policy.audit.facts import LOST_KEY, UPGRADE_ADVICE, UnreadableRecordError
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.supply_chain.scans.judgment import scan_rule
from lockflight.policy.supply_chain.scans.keeping import (
    fitted,
    image_subject,
    latest_scans,
    received,
    recorded_scans,
    scan_entry,
    waiver_entries,
    with_recorded,
)
from lockflight.ports import operator
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

_ATTEMPTS: Final = 4


async def keep_scans(deps: Deps, release: Release, environments: Iterable[EffectiveEnvironment]) -> None:
    """Seal the waivers and the reported scans, and update the status. Safe to repeat. Raises PortError."""
    for entry in waiver_entries(release):
        await deps.audit.seal(release.metadata.namespace, entry)
    if not release.status.scan_reports:
        return
    # Milder findings change with every update of a scanner's database, and close no gate.
    thresholds = [rule.fail_on for each in environments if (rule := scan_rule(each.for_release(release).spec))]
    lowest = min([Severity.HIGH, *thresholds], key=lambda each: each.rank)
    scans, left, errors = release.status.scans or (), [], []
    for report in release.status.scan_reports:
        scan = received(report, deps.clock.now())
        try:
            recorded = await _record(deps, release, scan, lowest)
            await _share(deps, release, recorded)
        except PortError as error:
            # The last record of one image may be in an archive that is down. The other reports do not wait for it.
            errors.append(error)
            left.append(report)
            continue
        if (kept := fitted((*recorded, *scans, scan))) is None:
            left.append(report)
        else:
            scans = kept
    if len(left) > len(errors):
        message = "status.scans has no room for some reports: attest them to another release of the application"
        deps.events.emit(release, operator.Severity.WARNING, reasons.SCAN_MISSING, message)
    status = release.status.with_fields(scans=scans or None, scan_reports=tuple(left))
    await write_status(deps, release, status, guarded=True)
    if errors:
        raise errors[0]


async def _record(deps: Deps, release: Release, scan: Scan, lowest: Severity) -> tuple[Scan, ...]:
    """Put the scan on record; returns all recorded scans of its image."""
    subject = image_subject(release.metadata.namespace, scan.image)
    for _ in range(_ATTEMPTS):
        record = await deps.audit.rule(subject.kind, subject.namespace, subject.name)
        last = record.spec if record is not None else None
        if last is not None and last.key == LOST_KEY and (copies := _kept_by_releases(deps, subject.namespace, scan)):
            last = last.with_fields(facts=Scanned(scans=tuple(each.with_fields(groups=()) for each in copies)).dump())
        try:
            entry = scan_entry(release, scan, last, lowest)
        except UnreadableRecordError as error:
            # A new record would take its place, and drop the findings of other scanners.
            advice = f"{UPGRADE_ADVICE}, or else build a new image"
            msg = f"the scan of {scan.image} cannot be recorded, because {error}: {advice}"
            raise UnreachableError(msg) from error
        if entry is None:
            return recorded_scans(last)
        # If another release of the same image was first, this has no effect, so the record is read again.
        await deps.audit.seal(subject.namespace, entry)
    msg = f"the scan of {scan.image} cannot be recorded: the last record of that image keeps changing"
    raise UnreachableError(msg)


def _kept_by_releases(deps: Deps, stack: str, scan: Scan) -> tuple[Scan, ...]:
    """Return the scans of the same image in the stack's releases, which can replace a lost audit record."""
    with deps.store.without_tracking():
        scans = [each for release in deps.store.list(Release, stack) for each in release.status.scans or ()]
    return latest_scans(each for each in scans if each.image == scan.image)


async def _share(deps: Deps, release: Release, recorded: Sequence[Scan]) -> None:
    """Copy recorded scans to the other releases with that image, so that deleting this one hides no finding."""
    with deps.store.without_tracking():
        siblings = deps.store.siblings(release.metadata.namespace, release.spec.application)
    for name, sibling in siblings.items():
        if recorded and sibling.status.scans and name != release.metadata.name:
            status = sibling.status.with_fields(scans=with_recorded(sibling.status.scans, recorded) or None)
            await write_status(deps, sibling, status, guarded=True)
