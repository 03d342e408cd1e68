"""Gate Evidence: every type of evidence that the environment requires is there, from somebody entitled to give it."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.reasons import Awaits, Reason
from lockflight.policy.approvals.evidence import (
    EvidenceStatus,
    comes_from_git_server,
    evidence_status,
    required_evidence,
)
from lockflight.policy.approvals.failures import replaced_failures
from lockflight.policy.approvals.replaced import describe_replacement
from lockflight.policy.gates.gate import ONLY_DEPLOY, Cause, Foreseen, Gate, Skip
from lockflight.policy.gates.reviews import with_reviews
from lockflight.policy.gates.scans import with_scans
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.build_steps import (
    attest,
    replace_failure,
)
from lockflight.policy.terms.gate_steps import (
    new_version,
    platform_repairs,
)
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, denied, not_applicable, passed, waiting

EVIDENCE_UNVERIFIED = Reason("EvidenceUnverified", "Evidence not verified", Awaits.PEOPLE)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/evidence.md."""
    return with_scans(with_reviews(_evaluate_types(inputs, now), inputs, now), inputs, now)


def _evaluate_types(inputs: GateInput, now: datetime) -> Verdict:
    required = required_evidence(inputs.effective.spec)
    # A deployment can be resumed before the release's status is written.
    legacy = inputs.release.status.excused_evidence(filter(None, [inputs.request.promotion]))
    release = inputs.release.with_fields(status=inputs.release.status.with_fields(legacy_evidence=legacy))
    replaced = [describe_replacement(each) for each in replaced_failures(release, inputs.objects.upstream_promotions)]
    if not required:
        # Only gates that apply are shown, and whoever approves here has to see what failed earlier.
        message = "; ".join(("this environment requires no evidence", *replaced))
        return passed(message) if replaced else not_applicable(message)
    results = [
        evidence_status(release, inputs.effective.spec, kind, inputs.observed.rights, inputs.observed.signatures, now)
        for kind in required
    ]
    failed = [row for row in results if row.failed_by]
    if failed:
        return _failed(failed, inputs)
    results = [row for row in results if not comes_from_git_server(inputs.effective.spec, row.kind)]
    missing = [row for row in results if not row.given]
    if missing:
        kinds = tuple(row.kind for row in [row for row in missing if row.unsigned] or missing)
        return replace(_missing(missing, inputs, now), evidence=kinds)
    return passed(
        "; ".join((*(row.providers for row in results), *replaced)),
        retry_at=min((row.until for row in results if row.until), default=None),
    )


def _signed_types(inputs: GateInput) -> tuple[str, ...]:
    entry = inputs.effective.spec.entry
    return (entry.signed or ()) if entry else ()


def _failed(rows: list[EvidenceStatus], inputs: GateInput) -> Verdict:
    request, release, signed = inputs.request, inputs.release, _signed_types(inputs)
    failures = ", ".join(f"{row.kind} failed according to {row.failed_by}" for row in rows)
    if any(row.final for row in rows):
        return denied(
            reasons.EVIDENCE_FAILED, failures, new_version(request, release.spec.application, "fix the problem")
        )
    return waiting(
        reasons.EVIDENCE_FAILED,
        f"{failures}; if the test was wrong, the same account can replace its result",
        new_version(request, release.spec.application, "fix what has failed, unless the test was wrong"),
        *(replace_failure(release, row.kind, row.failed_by, is_signed=row.kind in signed) for row in rows),
    )


def _missing(rows: list[EvidenceStatus], inputs: GateInput, now: datetime) -> Verdict:
    ignored = "; ".join(f"{row.kind}: {text}" for row in rows for text in row.ignored)
    kinds, signed = ", ".join(row.kind for row in rows), _signed_types(inputs)
    lacking = sorted((row for row in rows if not row.unverified), key=lambda row: not row.unsigned)
    steps = [attest(inputs.release, row.kind, is_signed=row.kind in signed) for row in lacking]
    if any(row.unverified for row in rows):
        return waiting(
            EVIDENCE_UNVERIFIED,
            f"evidence {kinds} does not count yet: {ignored}",
            platform_repairs(inputs.request, "repair the verification of signatures"),
            *steps,
            retry_at=now + RECHECK_INTERVAL,
        )
    unsigned = [row for row in rows if row.unsigned]
    if unsigned:
        not_given = ", ".join(row.kind for row in rows if not row.unsigned)
        return waiting(
            reasons.EVIDENCE_UNSIGNED,
            f"{', '.join(row.kind for row in unsigned)} has no valid signature: add a test result signed by a key or "
            f"identity in entry.trust; not counted: {ignored}"
            + (f"; {not_given} is missing as well" if not_given else ""),
            *steps,
            retry_at=now + RECHECK_INTERVAL,
        )
    return waiting(
        reasons.EVIDENCE_MISSING,
        f"evidence {kinds} is missing" + (f"; not counted: {ignored}" if ignored else ""),
        *steps,
        # No event announces that somebody has gained the right to give evidence.
        retry_at=now + RECHECK_INTERVAL if ignored else None,
    )


def _does_not_count(inputs: GateInput, now: datetime) -> Iterator[Foreseen]:
    """Evidence that was given in vain. Signed evidence is left out, because its signatures have not been read."""
    spec = inputs.effective.spec
    for kind in (each for each in required_evidence(spec) if each not in _signed_types(inputs)):
        row = evidence_status(inputs.release, spec, kind, inputs.observed.rights, {}, now)
        if row.failed_by:
            yield Foreseen(f"{kind} failed according to {row.failed_by}", waits=not row.final)
        elif not row.given and row.ignored and not comes_from_git_server(spec, kind):
            yield Foreseen(f"evidence {kind} does not count: {'; '.join(row.ignored)}", waits=True)


GATE: Final = Gate(
    reasons.EVIDENCE,
    evaluate,
    kinds=ONLY_DEPLOY,
    guards_adoptions=False,
    refuses_beforehand=Cause.RELEASE,
    skip=Skip(
        owed_as=Bypass.EVIDENCE,
        reasons=frozenset(
            {
                reasons.EVIDENCE_MISSING,
                reasons.EVIDENCE_UNSIGNED,
                EVIDENCE_UNVERIFIED,
                reasons.REVIEW_MISSING,
                reasons.REVIEWS_NOT_READ,
                reasons.SCAN_MISSING,
                reasons.SCAN_OUTDATED,
                reasons.STARTING_COMMIT_MISSING,
            }
        ),
        is_settled_once_open=True,
    ),
    revocations=frozenset({reasons.EVIDENCE_MISSING, reasons.EVIDENCE_FAILED, reasons.FINDINGS_NOT_WAIVED}),
    foresees=_does_not_count,
)
