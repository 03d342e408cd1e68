"""Writes and reads what the audit trail keeps against a release: rejections, failed evidence, and holds.

Rejections and failures are filed under the release's digest, and holds under its name, so neither deleting the Release
and creating it again nor a restore removes them. The trail also proves where a deleted release had been verified.

Refusing to delete the Release instead would block GitOps tools, and would not help after a restore. A hold returns in
the status, because the operator may not change a spec. What is reported and deleted while no operator runs is lost.
"""

from collections.abc import Iterable
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import MOST_IMAGES, StatedReason
from lockflight.api.environment import Environment
from lockflight.api.failures import MAX_EARLIER_FAILURES, EvidenceFailure
from lockflight.api.release import EarlierDeploymentRecord, Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import Applied, Event, EvidenceFailed, ReleaseRejected, TicketUpdated
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.model import short_digest
from lockflight.policy.releases.builds import build_of, is_other_build
from lockflight.policy.releases.failed_evidence import evidence_failures

RELEASE_DIGEST_KIND: Final = "ReleaseDigest"


def digest_subject(release: Release, application: str = "") -> AuditSubject:
    """The subject of records about the content of a release, under its application's name or this other one."""
    return _subject(release, application)


def rejection_subject(release: Release, environment: str, application: str = "") -> AuditSubject:
    """The subject of the record that this content was rejected for an environment."""
    return _subject(release, application, environment)


def _subject(release: Release, application: str, *scope: str) -> AuditSubject:
    name = short_digest(canonical_digest([application or release.spec.application, release.status.digest, *scope]))[:32]
    return AuditSubject(kind=RELEASE_DIGEST_KIND, namespace=release.metadata.namespace, name=name, uid=name)


def is_rejection(entry: AuditEntry) -> bool:
    """Whether an audit entry of a change says that a person or its ticket has rejected it."""
    is_by_ticket = entry.action is AuditAction.TICKET_UPDATED and entry.says(TicketUpdated).event == "Rejected"
    return is_by_ticket or entry.action is AuditAction.REFUSED


def rejection_entry(release: Release, environment: str, change: ChangeRequest) -> AuditEntry:
    """The audit entry that keeps standard changes from deploying what was rejected, even if ``change`` is deleted."""
    event = ReleaseRejected(
        release=release.metadata.name,
        application=release.spec.application,
        release_digest=release.status.digest,
        environment=environment,
        change_name=change.metadata.name,
        build=build_of(release),
    )
    subject = rejection_subject(release, environment)
    return AuditEntry(AuditAction.RELEASE_REJECTED, subject, facts=event.without_empty().dump())


def rejected_change(record: AuditRecordSpec) -> str:
    """The change that a record ReleaseRejected names. The rejection stands even if that cannot be read."""
    try:
        return str(ReleaseRejected.of(record).change_name)
    except UnreadableRecordError:
        return f"of audit record {record_name(record.stack, record.sequence)}"


def rejects_other_build(record: AuditRecordSpec, release: Release) -> bool:
    """Whether a record ReleaseRejected is known to be about another build. Later rejections are adverse events."""
    try:
        rejection = ReleaseRejected.of(record)
        rejection.require("change_name")
        return is_other_build(rejection.build, release)
    except UnreadableRecordError:
        return False


def recorded_failures(last: AuditRecordSpec | None) -> tuple[EvidenceFailure, ...]:
    """The failures in the last record of a release digest. Raises UnreadableRecordError."""
    return EvidenceFailed.of(last).failures if last is not None else ()


def failures_entry(release: Release, last: AuditRecordSpec | None) -> AuditEntry | None:
    """The audit entry with all failures of the release's digest; None if ``last``, its last record, has them."""
    recorded = recorded_failures(last)
    failures = {each.id: each for each in recorded}
    for each in evidence_failures(release):
        if (known := failures.setdefault(each.id, each)).replaced_by is None:
            # The copy in another release may be from before the images were known.
            failures[each.id] = each.with_fields(build=known.build or each.build)
    if tuple(failures.values()) == recorded:
        return None
    event = EvidenceFailed(
        release=release.metadata.name,
        application=release.spec.application,
        release_digest=release.status.digest,
        failures=tuple(failures.values()),
    )
    key = f"after/{last.sequence if last is not None else 0}"
    return AuditEntry(AuditAction.EVIDENCE_FAILED, digest_subject(release), key=key, facts=event.dump())


def with_earlier_failures(release: Release, failures: Iterable[EvidenceFailure]) -> Release:
    """Return the release with these failures added to its status. If there are too many, replaced ones go first."""

    def of_this_build(failure: EvidenceFailure) -> bool:
        return failure.build is None or failure.build.version == release.spec.version

    def importance(failure: EvidenceFailure) -> tuple[bool, bool, bool]:
        is_own = of_this_build(failure)
        # One new result replaces all failures of a type and reporter, so keeping the last of them blocks just as well.
        return failure.replaced_by is None, is_own, last.get((failure.type, failure.by, is_own)) is failure and is_full

    known = {each.id for each in (*evidence_failures(release), *(release.status.earlier_failures or ()))}
    older_entries = len(release.status.evidence) or None
    unknown = (each.with_fields(older_entries=older_entries) for each in failures if each.id not in known)
    earlier = [*(release.status.earlier_failures or ()), *unknown]
    is_full = len(earlier) > MAX_EARLIER_FAILURES
    last = {(each.type, each.by, of_this_build(each)): each for each in earlier if each.replaced_by is None}
    kept = sorted(earlier, key=importance)[-MAX_EARLIER_FAILURES:]
    return release.with_fields(status=release.status.with_fields(earlier_failures=tuple(kept) or None))


def earlier_deployment_record(
    promotion: RecordedPromotion, environment: Environment, start: AuditRecordSpec | None
) -> EarlierDeploymentRecord:
    """Return the proof that a promotion was verified. ``start`` is the audit record with its plan, if at hand."""
    images = sorted(_images(start)) if start is not None else []
    return EarlierDeploymentRecord(
        name=promotion.environment,
        environment_uid=environment.metadata.uid,
        digest=promotion.release_digest,
        deployed_at=promotion.started_at,
        verified_at=promotion.verified_at,
        promotion_uid=promotion.promotion_uid,
        images=tuple(images[:MOST_IMAGES]),
    )


def deployment_records_of_pruned(pruned: Release) -> tuple[EarlierDeploymentRecord, ...]:
    """The proofs that a pruned release had of being verified, for the Release that brings it back."""
    verified = (each for each in pruned.status.environments if each.verified_at and each.digest == pruned.status.digest)
    own = {
        each.name: EarlierDeploymentRecord.model_validate(each.dump(set(EarlierDeploymentRecord.model_fields)))
        for each in verified
    }
    return tuple(({each.name: each for each in pruned.status.earlier_passages or ()} | own).values())


def _images(start: AuditRecordSpec) -> set[str]:
    """Return the images in the record of a start; none if it cannot be read, as if it were archived."""
    try:
        return set(Applied.of(start).images)
    except UnreadableRecordError:
        return set()


def names_with_hold(release: Release, applications: Iterable[str] = ()) -> tuple[str, ...]:
    """The names under which a hold of this release may be on record: its own, then the usual ones of its version.

    ``applications`` are the other names of its application.
    """
    usual = (f"{name}-{release.spec.version}" for name in (release.spec.application, *applications))
    return tuple(dict.fromkeys((release.metadata.name, *(name.lower().replace("+", "-") for name in usual))))


def recorded_hold(last: AuditRecordSpec | None) -> StatedReason | None:
    """The hold that stands after this record of a release."""
    if last is None or last.action is not AuditAction.PUT_ON_HOLD:
        return None
    try:
        return StatedReason(reason=Event.of(last).comment or "on hold according to the audit trail")
    except UnreadableRecordError as error:
        return StatedReason(reason=str(error))
