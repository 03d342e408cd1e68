"""Failed results: which of them stand, and which were replaced, with what reason.

A failure stands until the account that reported it adds another result with a reason. The API server refuses a
replacement without one; here, such an entry has no effect. A withdrawal needs a reason, too: otherwise it would be a
way around the rule.
"""

from collections.abc import Iterable, Iterator, Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.evidence import EvidenceWord
from lockflight.api.failures import EarlierFailure, ReplacedFailure
from lockflight.api.promotion import Attestation, Promotion
from lockflight.api.release import Release

# Evidence of a release.


def legacy_evidence(release: Release, promotions: Iterable[Promotion] = ()) -> int:
    """How many of the first entries of ``status.evidence`` replace a failure even without a reason.

    Earlier versions asked for none. What they accepted stays valid if a deployment of the release has begun. The
    operator records this number when it first sees a release, so that it never covers a later entry.
    """
    status = release.status
    if status.legacy_evidence is not None:
        return status.legacy_evidence
    deployed = status.environments or any(promotion.status.execution for promotion in promotions)
    return len(status.evidence) if deployed else 0


def standing_failures(release: Release, kind: str) -> tuple[EvidenceWord, ...]:
    """The failures of type ``kind`` in ``status.evidence`` that were not replaced, one for each account."""
    return tuple(failure for failure, replacement in _failures(release) if failure.type == kind and not replacement)


def _failures(release: Release) -> Iterator[tuple[EvidenceWord, EvidenceWord | None]]:
    """Each failure of this release digest, with the entry that replaced it. Repeated failures count as one."""
    legacy = legacy_evidence(release)
    standing: dict[tuple[str, str | int], EvidenceWord] = {}
    for index, entry in enumerate(release.status.evidence):
        if release.status.digest is None or entry.release_digest != release.status.digest:
            continue
        # Entries without an author never replace others.
        key = (entry.type, entry.by or index)
        if entry.result == "Failed":
            standing.setdefault(key, entry)
        elif key in standing and (entry.reason or index < legacy):
            yield standing.pop(key), entry
    yield from ((failure, None) for failure in standing.values())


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


def has_reason(result: Attestation) -> bool:
    """Whether the result has a comment that is not blank."""
    return bool(result.comment and result.comment.strip())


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
    replaced = [
        ReplacedFailure(
            stack=meta.namespace,
            release=meta.name,
            check=failure.type,
            failed_by=failure.by,
            details=failure.url or failure.reason,
            result=replacement.result,
            by=replacement.by,
            reason=replacement.reason,
        )
        for failure, replacement in _failures(release)
        if replacement is not None
    ]
    for promotion in sorted(promotions, key=lambda each: each.metadata.name):
        if (promotion.metadata.namespace, promotion.spec.release_ref.name) == (meta.namespace, meta.name):
            replaced += replaced_results(promotion)
    return tuple(replaced)


def replaced_results(promotion: Promotion) -> Iterator[ReplacedFailure]:
    """The steps and verifications of a promotion that passed after a failure was reported."""
    status = promotion.status
    passed = [(row.name, None, row.failed_before) for row in status.verification if row.state == "Passed"]
    for verification, step, earlier in (*passed, *((None, r.name, None) for r in status.steps if r.state == "Done")):
        results = [entry for entry in status.attestations if (entry.verification, entry.step) == (verification, step)]
        failures: list[tuple[EarlierFailure | Attestation, int]] = [(earlier, 0)] if earlier else []
        failures += [(entry, index) for index, entry in enumerate(results) if entry.result == "Failed"]
        for failure, index in failures:
            passes = [entry for entry in results[index:] if entry.result == "Passed"]
            if replacement := next(filter(has_reason, passes), passes[-1] if passes else None):
                yield ReplacedFailure(
                    stack=promotion.metadata.namespace,
                    release=promotion.spec.release_ref.name,
                    environment=promotion.spec.environment_ref.name,
                    check=verification or step or "",
                    failed_by=failure.by,
                    details=failure.comment,
                    result="Passed",
                    by=replacement.by,
                    reason=replacement.comment,
                )


def describe_replacement(replaced: ReplacedFailure, *, name_release: bool = False) -> str:
    """The failure, what replaced it, and why, on one line."""
    release = f" of {replaced.stack}/{replaced.release}" if name_release else ""
    place = f" in {replaced.environment}" if replaced.environment else ""
    who = replaced.failed_by if replaced.by == replaced.failed_by else f"{replaced.failed_by}, then {replaced.by}"
    details = f"; failure: {replaced.details}" if replaced.details else ""
    return (
        f"{replaced.check}{release}{place} first Failed, then {replaced.result} (by {who}): "
        f"{replaced.reason or 'no reason was given'}{details}"
    )


def describe_replacements(
    change: ChangeRequest, release: Release | None = None, *, stack: str | None = None
) -> tuple[str, ...]:
    """The replaced failures of a change, or of its part for ``stack``. ``release`` may be newer than its status."""
    replaced = (*change.status.replaced_failures, *(replaced_failures(release) if release else ()))
    bulk = change.spec.releases is not None
    return tuple(
        dict.fromkeys(describe_replacement(each, name_release=bulk) for each in replaced if stack in (None, each.stack))
    )
