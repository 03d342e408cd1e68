"""Sums up vulnerability scans for the approvers of a change: the findings that are new, fixed, blocking, and waived."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC
from itertools import takewhile

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import listed
from lockflight.api.release import Release
from lockflight.api.scans import MAX_NAMED_FINDINGS, MAX_SHOWN_WAIVERS, ScanReliance, ScanSummary, Severity, Waiver
from lockflight.policy.audit.events import Scanned, Waived
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.gate_input import ApplicationReleases
from lockflight.policy.supply_chain.scans.findings import Tally, describe_findings
from lockflight.policy.supply_chain.scans.judgment import ScanJudgment, ScannedImage, findings_of


def running_images(environment: str, revisions: Iterable[Revision], siblings: Mapping[str, Release]) -> set[str] | None:
    """The images of the releases that are deployed according to ``revisions``; None if some are unknown."""
    images: set[str] = set()
    for release in map(ApplicationReleases.of(siblings).behind, running_revisions(revisions)):
        deployment_records = (
            [each for each in release.status.environments if each.name == environment] if release else []
        )
        if not deployment_records or deployment_records[0].verified_at is None:
            return None
        images.update(deployment_records[0].images)
    return images


def summarize(environment: str, judgment: ScanJudgment, running: Sequence[ScannedImage] | None) -> ScanSummary:
    """Compare the plan's findings with those of the ``running`` images, as far as both are completely known."""
    planned = findings_of(judgment.images)
    summary = ScanSummary(
        environment=environment,
        images=len(judgment.images),
        unscanned=sum(image.scanned_at is None for image in judgment.images),
        found=planned.listed(0),
        blocking=judgment.blocking.listed(MAX_NAMED_FINDINGS),
        waivers=judgment.waivers[:MAX_SHOWN_WAIVERS],
    )
    if running is None or summary.unscanned or any(image.scanned_at is None for image in running):
        return summary
    before = findings_of(running)
    complete = list(takewhile(lambda each: each not in planned.unlisted and each not in before.unlisted, Severity))
    if not complete:
        return summary
    return summary.with_fields(
        compared_down_to=complete[-1],
        new=planned.at_least(complete[-1]).without(before.named).listed(MAX_NAMED_FINDINGS),
        fixed=before.at_least(complete[-1]).without(planned.named).listed(MAX_NAMED_FINDINGS),
    )


def describe_waiver(waiver: Waiver) -> str:
    """The findings, the end, who, and why."""
    names = listed(waiver.findings, 400)
    scope = f" for all releases (on {waiver.release})" if waiver.release else ""
    return f"{names} until {format_utc(waiver.until)}{scope} by {waiver.by} as {waiver.role}: {waiver.reason}"


def scan_rows(change: ChangeRequest, stack: str | None = None) -> Iterator[tuple[str, str]]:
    """Names and texts, for each environment that requires scans. Of a bulk change, only those in ``stack``, if any."""
    for summary in change.status.scans or ():
        if stack is None or summary.environment.startswith(f"{stack}/"):
            yield f"Vulnerabilities in {summary.environment}", "; ".join(_describe(summary))


def _describe(summary: ScanSummary) -> Iterator[str]:
    if summary.unscanned:
        yield f"{summary.unscanned} of {summary.images} image(s) NOT SCANNED"
        if summary.unscanned == summary.images and not summary.found:
            return
    if summary.blocking:
        yield f"blocking: {describe_findings(summary.blocking)}"
    if (lowest := summary.compared_down_to) is None:
        yield "not compared with what runs, because scans are missing or too long, or clusters differ"
    else:
        scope = "" if lowest is Severity.UNKNOWN else f" ({lowest} or worse)"
        yield f"new{scope}: {describe_findings(summary.new)}"
        yield f"fixed{scope}: {describe_findings(summary.fixed)}"
    yield f"in all: {describe_findings(summary.found)}"
    yield from (f"waived: {describe_waiver(waiver)}" for waiver in summary.waivers)


def scan_topics(change: ChangeRequest) -> tuple[str, ...]:
    """What in its scans nobody may approve without having seen it."""
    summaries = change.status.scans or ()
    topics = {
        "has blocking vulnerabilities": any(each.blocking for each in summaries),
        "has waived vulnerabilities": any(each.waivers for each in summaries),
        "has images without a scan": any(each.unscanned for each in summaries),
    }
    return tuple(topic for topic, applies in topics.items() if applies)


def describe_record(event: Scanned | Waived) -> str:
    """An audit record on one line."""
    if isinstance(event, Scanned):
        findings = Tally.of(each for scan in event.scans for each in scan.findings)
        return f"for {event.release}, findings: {describe_findings(findings.listed(0))}"
    entry = event.entry
    what = f"until {entry.until.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}" if entry.until else "withdrawn"
    return f"{listed(entry.findings or (), 200)} {what}, as {entry.role}" + (
        f": {entry.reason}" if entry.reason else ""
    )


def describe_reliance(reliance: ScanReliance) -> Iterator[str]:
    """The scans and waivers in an audit record Applied, one per line."""
    for scan in reliance.scans:
        findings = "no packages" if scan.empty else f"findings: {describe_findings(scan.findings)}"
        yield f"scan of {scan.image} at {format_utc(scan.scanned_at)}, says {scan.by}; {findings}"
    yield from (f"no fresh scan of {image}" for image in reliance.unscanned)
    yield from (f"waived: {describe_waiver(waiver)}" for waiver in reliance.waivers)
    if reliance.blocking:
        yield f"not waived: {describe_findings(reliance.blocking)}"
