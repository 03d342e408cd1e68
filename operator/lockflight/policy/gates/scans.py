"""The part of gate Evidence that ``entry.scan`` turns on: every image has a fresh scan, and no finding blocks."""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import listed, parse_duration
from lockflight.api.promotion import Outcome
from lockflight.api.release import Release
from lockflight.api.scans import IMAGE_SCAN, MAX_NAMED_FINDINGS, ScanRule
from lockflight.policy.audit.facts import UPGRADE_ADVICE
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.scans.findings import describe_findings
from lockflight.policy.scans.judgment import Judgment, ScannedImage, judge, scan_rule, started_at
from lockflight.policy.scans.summary import describe_waiver
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.build_steps import (
    with_steps_of,
)
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.gate_steps import (
    platform_repairs,
    team_repairs,
)
from lockflight.policy.terms.kubectl import append_command
from lockflight.policy.terms.plan import Plan
from lockflight.policy.terms.request import Request
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, format_utc, passed, waiting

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
    # An emergency goes by the reason. It may skip what is missing, but no findings.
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


def _blocked(judgment: Judgment, request: Request, release: Release, now: datetime) -> Verdict:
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


def _unscanned(judgment: Judgment, request: Request, now: datetime) -> Verdict:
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
