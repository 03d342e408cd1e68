"""Finds the external tests and steps of a promotion that first failed and then passed, so that approvers see both."""

from collections.abc import Iterator

from lockflight.api.failures import EarlierFailure, ReplacedFailure
from lockflight.api.promotion import Attestation, Promotion


def has_reason(result: Attestation) -> bool:
    """Whether the result has a comment that is not blank."""
    return bool(result.comment and result.comment.strip())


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
