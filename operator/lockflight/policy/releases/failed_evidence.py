"""Finds the failed results of tests that still stand against a release, and those that were replaced with a reason.

A failure stands until the account that reported it adds another result with a reason. The API server refuses a
replacement without one; here, such an entry has no effect. A withdrawal needs a reason, too: otherwise it would be a
way around the rule. Approvers are shown the replaced failures.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.evidence import Evidence, EvidenceWord
from lockflight.api.failures import EarlierFailure, EvidenceFailure, ReplacedFailure
from lockflight.api.promotion import Attestation, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.promotions.replaced_results import describe_replacement, has_reason, replaced_results
from lockflight.policy.releases.builds import build_of, is_other_build

_MAX_TEXT: Final = 1024

# Evidence of a release.


def standing_failures(release: Release, kind: str) -> tuple[EvidenceFailure, ...]:
    """The reported failures of type ``kind`` that were not replaced, one for each account."""
    return tuple({each.by or each.id: each for each in failed_evidence(release) if each.type == kind}.values())


def failed_evidence(release: Release) -> tuple[EvidenceFailure, ...]:
    """The failures of any type that stand, whether or not an environment requires that type."""
    return tuple(each for each in evidence_failures(release) if each.replaced_by is None)


def evidence_failures(release: Release) -> tuple[EvidenceFailure, ...]:
    """All failures of this release digest, oldest first: those of earlier releases, of its spec, and of its status."""
    meta, status, legacy = release.metadata, release.status, release.status.excused_evidence()
    if status.digest is None:
        return ()
    # Failures were copied from earlier releases before this one's images were known, so some may be of other builds.
    earlier = [each for each in status.earlier_failures or () if not is_other_build(each.build, release)]
    failures = {each.id: each.with_fields(older_entries=None) for each in earlier}
    older_entries = {each.id: each.older_entries or 0 for each in earlier}

    def reported(place: str, entry: Evidence | EvidenceWord, by: str | None, details: str | None) -> EvidenceFailure:
        identity = canonical_digest([meta.uid, place, entry.type, by]).removeprefix("sha256:")[:16]
        return EvidenceFailure(id=identity, type=entry.type, by=by, details=_cut(details), build=build_of(release))

    for index, entry in enumerate(status.evidence):
        if entry.release_digest != status.digest or entry.findings:
            continue
        if entry.result == "Failed":
            failure = reported(f"status/{index}", entry, entry.by, entry.url or entry.reason)
            # After a restore, a new entry can have the index, and so the ID, of a failure that the backup lacks.
            identity = f"{failure.id}-again" if failure.id in failures else failure.id
            failures[identity] = failure.with_fields(id=identity)
        elif entry.by and (entry.reason or index < legacy):
            replacement = {"replaced_by": entry.result, "reason": _cut(entry.reason)}
            for each in tuple(failures.values()):
                is_later = index >= older_entries.get(each.id, 0)
                if is_later and (each.type, each.by, each.replaced_by) == (entry.type, entry.by, None):
                    failures[each.id] = each.with_fields(**replacement)
    claims = (
        reported(f"spec/{index}", claim, meta.creator, claim.url)
        for index, claim in enumerate(release.spec.evidence)
        if claim.result == "Failed"
    )
    return (*failures.values(), *claims)


def _cut(text: str | None) -> str | None:
    return text[:_MAX_TEXT] if text else None


# Results of external steps and verifications.


def deciding_result(results: Sequence[Attestation]) -> Attestation | None:
    """The result that decides a step or verification: a failure that stands, else the latest one."""
    standing: dict[str | None, Attestation] = {}
    for result in results:
        if result.result == "Failed":
            standing[result.by] = result
        elif has_reason(result):
            standing.pop(result.by, None)
    return next(iter(standing.values()), results[-1] if results else None)


def earlier_failure(promotion: Promotion, verification: str, others: Iterable[Promotion]) -> EarlierFailure | None:
    """The failure that was last reported for this verification, release, and environment, unless it passed since."""
    attempts = [
        (row.finished_at, row.state, other)
        for other in others
        if other.metadata.uid != promotion.metadata.uid and _attempt(other) == _attempt(promotion)
        for row in other.status.verification
        if row.name == verification and row.finished_at is not None
    ]
    for _, state, other in sorted(attempts, key=lambda attempt: attempt[:2], reverse=True):
        if state == "Passed":
            return None
        result = deciding_result([entry for entry in other.status.attestations if entry.verification == verification])
        if result is not None and result.result == "Failed":
            return EarlierFailure(promotion=other.metadata.name, by=result.by, comment=result.comment)
    return None


def _attempt(promotion: Promotion) -> tuple[str, str, str | None]:
    return promotion.spec.release_ref.name, promotion.spec.environment_ref.name, promotion.status.release_digest


# What approvers see.


def replaced_failures(release: Release, promotions: Iterable[Promotion] = ()) -> tuple[ReplacedFailure, ...]:
    """The replaced failures in the evidence of a release, and in those of ``promotions`` that deploy it."""
    meta = release.metadata
    # Repeated failures with one replacement count as one.
    first: dict[tuple[str | None, ...], ReplacedFailure] = {}
    for each in evidence_failures(release):
        if each.replaced_by is not None:
            failure = ReplacedFailure(
                stack=meta.namespace,
                release=meta.name,
                check=each.type,
                failed_by=each.by,
                details=each.details,
                result=each.replaced_by,
                by=each.by,
                reason=each.reason,
            )
            first.setdefault((each.type, each.by, each.replaced_by, each.reason), failure)
    replaced = list(first.values())
    for promotion in sorted(promotions, key=lambda each: each.metadata.name):
        if (promotion.metadata.namespace, promotion.spec.release_ref.name) == (meta.namespace, meta.name):
            replaced += replaced_results(promotion)
    return tuple(replaced)


def describe_replacements(
    change: ChangeRequest, release: Release | None = None, *, stack: str | None = None
) -> tuple[str, ...]:
    """The replaced failures of a change, or of its part for ``stack``. ``release`` may be newer than its status."""
    replaced = (*change.status.replaced_failures, *(replaced_failures(release) if release else ()))
    bulk = change.spec.releases is not None
    return tuple(
        dict.fromkeys(describe_replacement(each, name_release=bulk) for each in replaced if stack in (None, each.stack))
    )
