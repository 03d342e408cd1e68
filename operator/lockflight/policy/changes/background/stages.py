"""Computes the stages of a change's releases: the build, and each deployment with its tests and sign-offs.

The operator stores them in ``status.history.stages``, because agendas, notifications, and tickets have only the change,
and because promotions are deleted. Whoever can read the objects computes them again, and so sees the latest results.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import LONG_AGO, shortened
from lockflight.api.history import MAX_CHECKS, MAX_STAGES, CheckResult, StageResult
from lockflight.api.promotion import Action, Attestation, Phase, Promotion, VerificationStatus
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.releases.failed_evidence import failed_evidence

PASSED: Final = "Passed"
PENDING: Final = "Pending"
MISSING: Final = "Missing"
WAIVED: Final = "Waived"
NO_TESTS: Final = "NoTests"
NOT_COUNTED: Final = "NotCounted"
SIGNED_OFF: Final = "SignedOff"
SIGN_OFF_VOID: Final = "SignOffVoid"
SIGN_OFF_MISSING: Final = "SignOffMissing"
_MAX_NAME: Final = 253
_MAX_COMMENT: Final = 1024
_MAX_STORED_COMMENT: Final = 256


def stages_of(
    change: ChangeRequest, releases: Iterable[Release], promotions: Iterable[Promotion], now: datetime | None = None
) -> list[StageResult]:
    """The stages of the change's releases, oldest first.

    What the given objects show replaces what the change has stored, and the rest of that is kept. Objects that have
    nothing to do with the change are ignored. Only the operator gives ``now``, to date the evidence that is new to it.
    """
    stored, promotions = (change.status.history.stages if change.status.history else None) or (), tuple(promotions)
    by_name = {(each.metadata.namespace, each.metadata.name): each for each in releases}
    names = [(each.stack, each.name) for each in change.spec.releases or ()]
    stages: list[StageResult] = []
    for name in names or [(change.metadata.namespace, change.spec.release)]:
        own = [each for each in promotions if (each.metadata.namespace, each.spec.release_ref.name) == name]
        known = [each for each in stored if (each.stack, each.release) == name]
        stages += _of_release(change, by_name.get(name), own, known, now)
    return stages


def _of_release(
    change: ChangeRequest,
    release: Release | None,
    promotions: Sequence[Promotion],
    stored: Sequence[StageResult],
    now: datetime | None,
) -> list[StageResult]:
    """Return one release's stages. If its name now has other content, a used change keeps what it has deployed."""
    uses = {use.promotion_uid for use in change.status.used_by}
    digest = release.status.digest if release else None
    deployed_digest = next((each.release_digest for each in stored if each.promotion_uid in uses), None)
    if deployed_digest not in (None, digest):
        release, digest = None, deployed_digest

    def has_same_content(other: str | None) -> bool:
        return None in (digest, other) or other == digest

    stages = {each.promotion_uid: each for each in stored if has_same_content(each.release_digest)}
    if release is not None and not change.spec.removes:
        stages[None] = _with_times(_build(change, release, promotions), stages.get(None), now)
        for deployment_record in release.status.environments:
            if has_same_content(deployment_record.digest):
                stages.setdefault(deployment_record.promotion_uid, _from_deployment_record(release, deployment_record))
    for promotion in promotions:
        status, uid = promotion.status, promotion.metadata.uid
        is_test = promotion.spec.action is Action.DEPLOY and not change.spec.removes
        if status.execution is not None and (uid in uses or (is_test and has_same_content(status.release_digest))):
            stages[uid] = _deployment(promotion, release)
        elif uid in stages and stages[uid].promotion is None:
            # A rollback to the release has a deployment record, too, but tests nothing.
            del stages[uid]
    return sorted(stages.values(), key=lambda each: (each.environment is not None, each.at or LONG_AGO))


def for_status(stages: Sequence[StageResult]) -> tuple[StageResult, ...]:
    """The stages within the size that a status can spare. Of too many, the builds and the latest ones are kept."""
    left_out = [each for each in stages if each.environment is not None][: max(0, len(stages) - MAX_STAGES)]
    kept = [each for each in stages if each not in left_out]
    if sum(len(each.checks) for each in kept) > MAX_CHECKS:
        kept = [_with_fewer_checks(each, MAX_CHECKS // len(kept)) for each in kept]
    return tuple(each.with_fields(checks=tuple(map(_with_short_comment, each.checks))) for each in kept)


def _with_fewer_checks(stage: StageResult, limit: int) -> StageResult:
    """Cut a stage to ``limit`` checks. Passed tests are left out first."""
    checks = sorted(stage.checks, key=lambda check: check.result == PASSED)
    more_checks = (stage.more_checks or 0) + len(checks[limit:])
    return stage.with_fields(checks=tuple(checks[:limit]), more_checks=more_checks or None)


def _with_short_comment(check: CheckResult) -> CheckResult:
    return check.with_fields(comment=shortened(check.comment, _MAX_STORED_COMMENT)) if check.comment else check


def _check(name: str, result: str, by: str | None, at: datetime | None, *comments: str | None) -> CheckResult:
    comment = " ".join(filter(None, comments))[:_MAX_COMMENT]
    return CheckResult(name=name[:_MAX_NAME], result=result, by=by and by[:_MAX_NAME], at=at, comment=comment or None)


# The build


def _with_times(build: StageResult, stored: StageResult | None, now: datetime | None) -> StageResult:
    """Date the evidence that arrives while the change exists by when it was first seen: it has no time of its own."""
    if stored is None or stored.more_checks:
        return build
    known = {(each.name, each.result, each.by): each.at for each in stored.checks}
    checks = (
        each if each.at or not each.by else each.with_fields(at=known.get((each.name, each.result, each.by), now))
        for each in build.checks
    )
    return build.with_fields(checks=tuple(checks))


def _build(change: ChangeRequest, release: Release, promotions: Sequence[Promotion]) -> StageResult:
    meta, checks = release.metadata, tuple(_evidence(change, release, promotions))
    results = {check.result for check in checks}
    result: Literal["Passed", "Pending", "NotPassed"] = PENDING if MISSING in results else PASSED
    return StageResult(
        stack=meta.namespace,
        release=meta.name,
        release_digest=release.status.digest,
        by=meta.creator and meta.creator[:_MAX_NAME],
        at=meta.creation_timestamp,
        result="NotPassed" if results & {"Failed", NOT_COUNTED} else result,
        checks=checks[:MAX_CHECKS],
        more_checks=len(checks[MAX_CHECKS:]) or None,
    )


def _evidence(change: ChangeRequest, release: Release, promotions: Sequence[Promotion]) -> Iterator[CheckResult]:
    """Yield each reporter's last result for each type of evidence, and then the objections of gate Evidence."""
    meta = release.metadata
    for claim in release.spec.evidence:
        yield _check(claim.type, claim.result, meta.creator, meta.creation_timestamp, claim.url)
    # Waivers of single vulnerabilities are told with the scans.
    entries = (each for each in release.status.evidence if not each.findings)
    current = (each for each in entries if each.release_digest in (None, release.status.digest))
    last_words = {(each.type, each.by): each for each in current}
    for entry in last_words.values():
        result = WAIVED if entry.result == "NotApplicable" else entry.result
        yield _check(entry.type, result, entry.by, None, entry.reason, entry.url)
    # A failure also stands if it was reported for a deleted release with this content, or if a pass gave no reason.
    told = {key for key, entry in last_words.items() if entry.result == "Failed"}
    told |= {(claim.type, meta.creator) for claim in release.spec.evidence if claim.result == "Failed"}
    for key, failure in {(each.type, each.by): each for each in failed_evidence(release)}.items():
        if key not in told:
            yield _check(failure.type, "Failed", failure.by, None, failure.details)
    for obstacle in release.status.obstacles:
        if obstacle.gate == reasons.EVIDENCE:
            yield _check("evidence", NOT_COUNTED, None, None, obstacle.message)
    waiting = (each.status for each in promotions if each.status.phase in (Phase.WAITING, Phase.ON_HOLD))
    missing = {name for status in waiting for gate in status.gates for name in gate.evidence or ()}
    skipped = {name for debt in change.status.debts for name in debt.evidence or ()}
    missing |= skipped - {each.type for each in release.status.evidence}
    yield from (_check(name, MISSING, None, None) for name in sorted(missing))


# Deployments


def _from_deployment_record(release: Release, deployment_record: DeploymentRecord) -> StageResult:
    """Build a stage from the release's own record of a deployment. Only the promotion had its checks."""
    return StageResult(
        stack=release.metadata.namespace,
        release=release.metadata.name,
        release_digest=deployment_record.digest,
        environment=deployment_record.name,
        promotion_uid=deployment_record.promotion_uid,
        at=deployment_record.deployed_at,
        result="Adopted" if release.spec.adopts else PASSED if deployment_record.signed else "NotPassed",
        finished_at=deployment_record.signed_off_at,
    )


def _deployment(promotion: Promotion, release: Release | None) -> StageResult:
    meta, status = promotion.metadata, promotion.status
    checks = (*_tests(promotion), *_sign_offs(promotion))
    # Whoever confirms an automatic promotion asks for it, too.
    asked_by = (meta.last_editor if promotion.spec.confirmed else None) if meta.may_be_by_operator else meta.creator
    return StageResult(
        stack=meta.namespace,
        release=promotion.spec.release_ref.name,
        release_digest=status.release_digest,
        environment=promotion.spec.environment_ref.name,
        promotion=meta.name,
        promotion_uid=meta.uid,
        by=asked_by and asked_by[:_MAX_NAME],
        at=status.execution.started_at if status.execution else None,
        result=_result(promotion, release),
        finished_at=status.finished_at,
        checks=checks[:MAX_CHECKS],
        more_checks=len(checks[MAX_CHECKS:]) or None,
    )


def _result(promotion: Promotion, release: Release | None) -> Literal["Passed", "Pending", "NotPassed", "Adopted"]:
    phase, deployment_records = promotion.status.phase, release.status.environments if release else ()
    if phase is None or not phase.final:
        return PENDING
    own = (each for each in deployment_records if each.promotion_uid == promotion.metadata.uid)
    if (
        phase is not Phase.SUCCEEDED
        or any(each.withdrawn or each.needs_check for each in own)
        or failed_watch(promotion)
    ):
        return "NotPassed"
    return "Adopted" if promotion.status.adoption else PASSED


def _tests(promotion: Promotion) -> Iterator[CheckResult]:
    """Yield the results without messages of Helm and pods: those may contain values, and this goes into mails."""
    status = promotion.status
    for step in (each for each in status.steps if each.state in ("Done", "Failed")):
        entries = (each for each in status.attestations if (each.step, each.role) == (step.name, step.role))
        yield _reported(step.name, PASSED if step.state == "Done" else step.state, None, entries)
    for wave in status.waves:
        for test in (each for each in wave.verification if each.role is None):
            yield _check(f"{test.name} in {wave.cluster}", _outcome(promotion, test), None, test.finished_at)
    for test in (each for each in status.verification if each.role is not None or not status.waves):
        entries = (each for each in status.attestations if (each.verification, each.role) == (test.name, test.role))
        # The operator's store keeps no times for the tests that it ran itself.
        at = test.finished_at or (status.verified_at if test.done else None)
        yield _reported(test.name, _outcome(promotion, test), at, entries)
    if (watch := status.watch) is not None:
        result = PENDING if watch.state is AnalysisState.RUNNING else watch.state.value
        yield _check("watch period", result, None, watch.finished_at)


def failed_tests(promotion: Promotion) -> str:
    """Such as "regression failed, says ci"; empty if no test has failed."""
    failed = (each for each in _tests(promotion) if each.result == "Failed")
    return "; ".join(f"{each.name} failed{f', says {each.by}' if each.by else ''}" for each in failed)[:_MAX_COMMENT]


def _outcome(promotion: Promotion, test: VerificationStatus) -> str:
    if test.no_tests:
        return NO_TESTS
    if test.state not in ("Pending", "Running"):
        return test.state
    # Older promotions kept Running for verifications that never ran.
    return "Canceled" if promotion.status.has_ended else PENDING


def _reported(name: str, result: str, at: datetime | None, entries: Iterable[Attestation]) -> CheckResult:
    """The result with whoever last reported it, if anybody did."""
    last = next((each for each in reversed(list(entries)) if each.result == result), None)
    return _check(name, result, last.by, at, last.comment) if last else _check(name, result, None, at)


def standing_sign_offs(promotion: Promotion) -> set[int]:
    """The indexes of each person's last entry in each role, unless the operator says that it does not count."""
    latest = {(entry.by, entry.role): index for index, entry in enumerate(promotion.status.sign_offs)}
    return set(latest.values()) - {each.index for each in promotion.status.uncounted_sign_offs or ()}


def _sign_offs(promotion: Promotion) -> Iterator[CheckResult]:
    """Yield the sign-offs that were given or are missing. Rejections and deferrals are in the history instead."""
    status, standing = promotion.status, standing_sign_offs(promotion)
    for index, entry in enumerate(status.sign_offs):
        if entry.decision == "Approved":
            yield _check(entry.role, SIGNED_OFF if index in standing else SIGN_OFF_VOID, entry.by, None, entry.comment)
    if status.phase is Phase.AWAITING_SIGN_OFF:
        yield from (_check(need.role, SIGN_OFF_MISSING, None, None) for need in status.missing_sign_offs or ())
