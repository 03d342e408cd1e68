"""Gate Evidence: every type of evidence that the environment requires is there, from somebody entitled to give it.

Evidence is a result that people or pipelines report on a Release, such as "regression passed". Some types must be
signed, and some can be waived. Two kinds have their own part below: reviews of pull requests, which are read from the
Git server for the range of commits since what runs, and vulnerability scans of the images.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.common import listed, parse_duration
from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.promotion import Outcome
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.release import Release
from lockflight.api.reviews import MAX_WAIVED_COMMITS, GapCause, ReviewedRange, ReviewState
from lockflight.api.scans import IMAGE_SCAN, MAX_NAMED_FINDINGS, ScanRule
from lockflight.policy.audit.facts import UPGRADE_ADVICE
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.gate_steps import (
    new_version,
    platform_repairs,
    team_repairs,
)
from lockflight.policy.common.kubectl import append_command
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import (
    RECHECK_INTERVAL,
    Verdict,
    denied,
    format_utc,
    not_applicable,
    passed,
    waiting,
)
from lockflight.policy.gates.gate import ONLY_DEPLOY, Cause, Foreseen, Gate, Skip
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.releases.build_steps import (
    attest,
    edit_rules,
    replace_failure,
    with_steps_of,
)
from lockflight.policy.releases.evidence import (
    EvidenceStatus,
    comes_from_git_server,
    evidence_status,
    ignored_waivers,
    required_evidence,
)
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.supply_chain.reviews.claims import refuse_claims
from lockflight.policy.supply_chain.reviews.judgment import reviews_of
from lockflight.policy.supply_chain.reviews.messages import (
    describe_exceptions,
    describe_gap,
    describe_range,
    describe_unread,
    step_to_read,
)
from lockflight.policy.supply_chain.scans.findings import describe_findings
from lockflight.policy.supply_chain.scans.judgment import ScanJudgment, ScannedImage, judge, scan_rule, started_at
from lockflight.policy.supply_chain.scans.summary import describe_waiver

EVIDENCE_UNVERIFIED = Reason("EvidenceUnverified", "Evidence not verified", Awaits.PEOPLE)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/evidence.md."""
    verdict = with_scans(with_reviews(_evaluate_types(inputs, now), inputs, now), inputs, now)
    # Nobody is asked to report tests of what a vendor has built.
    return verdict.consequence_of(reasons.SOURCE) if inputs.is_meant_as_bought and not verdict.open else verdict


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
    """Yield the evidence that failed or does not count. Signed types are left out: no signature is read yet."""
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


# The part of gate Evidence for ``entry.reviews``: the evidence pull-request comes from the Git server.


HISTORY_DIVERGED = Reason("HistoryDiverged", "History has diverged", Awaits.PEOPLE)


def with_reviews(others: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """Join the verdict on the reviews of pull requests with ``others``, the one on all other types of evidence."""
    entry = inputs.effective.spec.entry
    if entry is None or entry.reviews is None:
        return others
    unread = "reviews are not read for this source: see gate Source"
    if entry.repositories is None:
        listing = edit_rules(inputs.request, f"set entry.repositories of {inputs.effective.name}")
        own = waiting(reasons.REVIEWS_NOT_READ, unread, listing)
    elif refusal := refuse_claims(inputs.request, inputs.release, inputs.objects.releases_by_name, entry):
        own = waiting(reasons.REVIEWS_NOT_READ, unread, *refusal.steps).consequence_of(reasons.SOURCE)
    else:
        own = _judge(inputs, now)
    if own.open:
        message = "; ".join(filter(None, (own.message, others.message)))
        return passed(message, retry_at=others.retry_at) if others.open else others
    if others.open:
        return own
    # The reason decides whether an emergency skips the gate, so the one that it cannot skip comes first.
    comes_first = own.reason == HISTORY_DIVERGED and others.outcome is not Outcome.DENIED
    first, second = (own, others) if comes_first else (others, own)
    both = replace(
        first,
        message=f"{first.message}; also, {second.message}",
        retry_at=min(filter(None, (own.retry_at, others.retry_at)), default=None),
    )
    return with_steps_of(both, (first, second))


def _judge(inputs: GateInput, now: datetime) -> Verdict:
    ranges = reviews_of(inputs)
    gaps = {each.gap: each for each in ranges if each.has_open_gap}
    if judged := gaps.get(GapCause.DIVERGED):
        advice = "build a new version that contains it, or a Hotfix of what runs"
        message = f"{describe_gap(judged)}: {advice}{_also_unreviewed(judged)}"
        other_way = "release a version that contains that commit"
        return _waivable(inputs, judged, HISTORY_DIVERGED, message, now, or_else=other_way)
    if GapCause.NO_START in gaps:
        what = f"add {inputs.release.spec.application} to entry.reviews.startingCommits of {inputs.effective.name}"
        message = "nothing runs here that names its commit, so it is not known where reviews begin"
        return waiting(reasons.STARTING_COMMIT_MISSING, message, edit_rules(inputs.request, what))
    if judged := gaps.get(GapCause.UNREAD):
        message = describe_unread(inputs.release, f"the commits since {(judged.since or '')[:12]}")
        return waiting(reasons.REVIEWS_NOT_READ, message, step_to_read(inputs.request, inputs.release))
    if judged := gaps.get(GapCause.TOO_LONG):
        other_way = "promote a release of an earlier commit first"
        return _waivable(inputs, judged, reasons.REVIEW_MISSING, describe_gap(judged), now, or_else=other_way)
    if judged := gaps.get(GapCause.NOT_COMPARED):
        problem = inputs.release.status.source.problem if inputs.release.status.source else None
        message = f"{describe_gap(judged)}; the connector keeps trying: {problem or 'see its log'}"
        other_way = "have the Git server repaired"
        return _waivable(
            inputs, judged, reasons.REVIEW_MISSING, message + _also_unreviewed(judged), now, or_else=other_way
        )
    # The longest range first, because its waiver also covers the others.
    if judged := max((each for each in ranges if each.unreviewed), key=lambda each: each.commits, default=None):
        message = f"{describe_exceptions(judged.unreviewed)}: that stays in the history, so somebody has to review it"
        return _waivable(inputs, judged, reasons.REVIEW_MISSING, message, now)
    return passed("; ".join(map(describe_range, ranges)))


def _also_unreviewed(judged: ReviewedRange) -> str:
    return f"; also, {describe_exceptions(judged.unreviewed)}" if judged.unreviewed else ""


def _commits_to_waive(judged: ReviewedRange) -> list[str] | None:
    """Return the commits that a waiver has to name, one for each pull request; None if they are too many.

    Commits that are waived already are included, because a person's new waiver replaces their earlier one.
    """
    commits = [
        commit[:12]
        for each in judged.exceptions
        if each.state is not ReviewState.EXEMPT
        for commit in (each.commits if each.pull_request is None else each.commits[:1])
    ]
    return None if len(commits) > MAX_WAIVED_COMMITS else commits


def _waivable(
    inputs: GateInput, judged: ReviewedRange, reason: str, message: str, now: datetime, *, or_else: str = ""
) -> Verdict:
    """Return a closed verdict with the steps to waive the missing reviews. ``or_else`` is the team's alternative."""
    spec, request = inputs.effective.spec, inputs.request
    commits = _commits_to_waive(judged)
    option = "" if commits is None else f" --commits {','.join(commits) or 'none'}"
    entry = {"type": PULL_REQUEST, "result": "NotApplicable", "role": "ROLE", "reason": "WHY", "since": judged.since}
    what = f"have somebody who is no author review the commits of {request.release}, and waive {PULL_REQUEST}"
    waiver = team_repairs(request, f"{or_else}, or {what}" if or_else else what).with_fields(
        command=f"lockflight -n {inputs.stack} attest {request.release} --type {PULL_REQUEST} --result NotApplicable "
        f"--since {judged.since}{option} --role ROLE --reason WHY",
        kubectl=append_command(inputs.release, "evidence", entry if commits is None else {**entry, "commits": commits}),
    )
    steps = [waiver]
    if spec.entry is None or PULL_REQUEST not in (spec.entry.waivable or ()):
        message += f"; it can be waived once the platform team has added {PULL_REQUEST} to entry.waivable"
        if not or_else:
            allowing = edit_rules(request, f"add {PULL_REQUEST} to entry.waivable of {inputs.effective.name}")
            steps = [allowing, waiver.with_fields(later=True)]
    ignored = "; ".join(ignored_waivers(inputs.release, spec, PULL_REQUEST, inputs.observed.rights))
    return waiting(
        reason,
        message + (f"; not counted: {ignored}" if ignored else ""),
        *steps,
        # No event announces that somebody has gained the right to waive.
        retry_at=now + RECHECK_INTERVAL if ignored else None,
    )


# The part of gate Evidence that ``entry.scan`` turns on: every image has a fresh scan, and no finding blocks.


_WIDTH: Final = 900
"""For a list of images in a message."""


def with_scans(evidence: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict on all other evidence, joined with that on scans. See docs/scans.md."""
    rule = scan_rule(inputs.effective.spec)
    if rule is None or evidence.outcome is Outcome.DENIED:
        return evidence
    scans = _evaluate(rule, inputs, now)
    if evidence.outcome is Outcome.NOT_APPLICABLE:
        return scans
    if evidence.open != scans.open:
        return scans if evidence.open else evidence
    # The reason decides whether an emergency skips the gate. It may skip a missing scan, but no findings.
    first, second = (
        (scans, evidence)
        if scans.reason in (reasons.FINDINGS_NOT_WAIVED, reasons.RECORD_UNREADABLE)
        else (evidence, scans)
    )
    both = replace(
        first,
        message=f"{first.message}; {second.message}",
        retry_at=min(filter(None, (first.retry_at, second.retry_at)), default=None),
    )
    return both if both.open else with_steps_of(both, (first, second))


def _evaluate(rule: ScanRule, inputs: GateInput, now: datetime) -> Verdict:
    release = inputs.release
    images = inputs.observed.plan.images if isinstance(inputs.observed.plan, Plan) else inputs.owed.images
    if images is None:
        return plan_missing(inputs, "it is not known yet which images need a scan: see gate Binding")
    if problem := inputs.objects.unreadable.get("AuditRecord"):
        message = (
            f"the findings of an image are unknown, because {problem}: {UPGRADE_ADVICE}, or else build a new image"
        )
        what = "upgrade the operator, if a newer version has written the record; otherwise, the team builds a new image"
        return waiting(reasons.RECORD_UNREADABLE, message, platform_repairs(inputs.request, what))
    judgment = judge(
        rule, images, release, inputs.objects.releases_by_name, inputs.observed.rights, now, started_at(inputs.request)
    )
    if judgment.blocking:
        return _blocked(judgment, inputs.request, release, now)
    if judgment.unscanned:
        return _unscanned(judgment, inputs.request, now)
    ends = [image.scanned_at + parse_duration(rule.max_age) for image in judgment.images if image.scanned_at]
    ends += [waiver.until for waiver in judgment.waivers]
    scanned = f"{len(judgment.images)} image(s) scanned within {rule.max_age}, and no finding blocks"
    return passed(
        "; ".join((scanned, *(f"waived: {describe_waiver(waiver)}" for waiver in judgment.waivers))),
        retry_at=min((end for end in ends if end > now), default=None),
    )


def _blocked(judgment: ScanJudgment, request: Request, release: Release, now: datetime) -> Verdict:
    rule, blocking = judgment.rule, judgment.blocking
    waived = {name for waiver in judgment.waivers for name in waiver.findings}
    affected = [image for image in judgment.images if image.findings.at_least(rule.fail_on).without(waived)]
    reporters = sorted(
        {
            scan.by or "an unknown user"
            for image in affected
            for scan in image.scans
            if any(each.severity.rank >= rule.fail_on.rank for each in scan.findings)
        }
    )
    source = f" according to {listed(reporters, _WIDTH)}" if reporters else ""
    if blocking.unlisted:
        advice = "there are too many to list and waive: fix them, or leave those that do not apply out of the scan"
        command = create_release_command(request.stack, release.spec.application)
        way_on = team_repairs(request, "build a fixed version, or scan without the findings that do not apply", command)
    else:
        advice = "build a fixed version, or have somebody else waive them"
        waiver = {"type": IMAGE_SCAN, "result": "NotApplicable", "role": "ROLE", "reason": "WHY"}
        way_on = team_repairs(request, "build a fixed version, or have the findings waived").with_fields(
            command=f"{_attest(request)} --waive ID --until DATE --role ROLE --reason WHY",
            kubectl=append_command(
                release, "evidence", {**waiver, "findings": ["ID"], "until": "YYYY-MM-DDT00:00:00Z"}
            ),
        )
    ignored = f"; not counted: {'; '.join(judgment.ignored_waivers)}" if judgment.ignored_waivers else ""
    return waiting(
        reasons.FINDINGS_NOT_WAIVED,
        f"entry.scan.failOn is {rule.fail_on}, but there are {describe_findings(blocking.listed(MAX_NAMED_FINDINGS))} "
        f"in {listed([image.name for image in affected], _WIDTH)}{source}: {advice}{ignored}",
        way_on,
        retry_at=now + RECHECK_INTERVAL if ignored else None,
    )


def _attest(request: Request) -> str:
    return f"lockflight -n {request.stack} attest {request.release}"


def _unscanned(judgment: ScanJudgment, request: Request, now: datetime) -> Verdict:
    ignored = list(dict.fromkeys(text for image in judgment.unscanned for text in image.ignored))
    is_outdated = all(image.scanned_at for image in judgment.unscanned)
    return waiting(
        reasons.SCAN_OUTDATED if is_outdated else reasons.SCAN_MISSING,
        f"every image needs a scan of the last {judgment.rule.max_age}, but "
        f"{listed([_lack(image) for image in judgment.unscanned], _WIDTH)}"
        + (f"; not counted: {listed(ignored, _WIDTH)}" if ignored else ""),
        team_repairs(request, "have its images scanned", f"{_attest(request)} --scan FILE"),
        # No event announces that somebody has gained the right to attest, or that a registry answers again.
        retry_at=now + RECHECK_INTERVAL,
    )


def _lack(image: ScannedImage) -> str:
    if image.scanned_at is not None:
        return f"{image.name} was last scanned {format_utc(image.scanned_at)}"
    return (
        f"{image.name} has none that counts"
        if "@" in image.name
        else f"{image.name} has no digest (see gate Artifacts)"
    )
