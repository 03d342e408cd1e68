"""Judges the images of a plan by their vulnerability scans, under an Environment's ``entry.scan``.

Each image needs a recent scan, and no finding may be as severe as ``failOn``, unless an authorized person has waived it
for a limited time. Scans belong to an image's digest, so those of all releases of the application ("siblings") count.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from lockflight.api.common import parse_duration
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.scans import (
    IMAGE_SCAN,
    MAX_LISTED_FINDINGS,
    MAX_OWED_IMAGES,
    MAX_WAIVER,
    Scan,
    ScanReliance,
    ScanReport,
    ScanRule,
    Waiver,
)
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    ATTEST,
    EVIDENCE_TYPES,
    WAIVE,
    NamedRight,
    Question,
    Rights,
)
from lockflight.policy.approvals.separation_of_duties import is_among
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.plans.model import Plan, Refuse
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.builds import config_bases
from lockflight.policy.releases.evidence import waiver_objection
from lockflight.policy.supply_chain.artifacts.facts import platform_digests
from lockflight.policy.supply_chain.scans.findings import Tally, with_findings
from lockflight.policy.supply_chain.scans.keeping import latest_scans


def scan_rule(spec: EnvironmentSpec) -> ScanRule | None:
    """What the environment requires of scans; None if it requires none."""
    return spec.entry.scan if spec.entry else None


def merge_scan_rules(own: ScanRule | None, base: ScanRule | None, refuse: Refuse) -> ScanRule | None:
    """The stricter of each setting. Those that are laxer than the baseline's are passed to ``refuse``."""
    if own is None or base is None:
        return own or base
    if own.fail_on.rank > base.fail_on.rank:
        refuse("entry.scan.failOn", own.fail_on, f"{base.fail_on} or lower")
        own = own.with_fields(fail_on=base.fail_on)
    if parse_duration(own.max_age) > parse_duration(base.max_age):
        refuse("entry.scan.maxAge", own.max_age, f"at most {base.max_age}")
        own = own.with_fields(max_age=base.max_age)
    return own


@dataclass(frozen=True, slots=True)
class ScannedImage:
    """An image, with the scans that any release of the application has of it or of its platforms."""

    name: str
    scans: tuple[Scan, ...]
    findings: Tally
    """The findings of all its scans, whoever reported them, and however long ago."""
    scanned_at: datetime | None
    """The time of the latest scan by somebody with the right to attest it."""
    ignored: tuple[str, ...]
    """Why other scans do not count."""
    are_platforms_known: bool
    """Whether the registry has said if it is an index, and of which images."""
    fixable: frozenset[str] = frozenset()
    """The findings that some scan names without saying that they have no fix."""


def scanned_images(
    images: Iterable[str], release: Release, siblings: Mapping[str, Release], rights: Rights
) -> tuple[ScannedImage, ...]:
    """What is known about ``images``. ``siblings`` are the releases of the application, by name."""
    releases = _with(release, siblings)
    scans = [scan for each in releases for scan in each.status.scans or ()]
    reports = [report for each in releases for report in each.status.scan_reports or ()]

    def scanned(image: str) -> ScannedImage:
        digest = image.partition("@")[2]
        platforms = _platforms(digest, releases)
        digests = {digest, *(platforms or ())}
        latest = latest_scans(scan for scan in scans if scan.image in digests)
        # Until the operator has compared a report with the audit trail, it can only close the gate.
        pending = [report for report in reports if report.image in digests]
        objections = [(scan, _right_to_attest(release, scan).objection(rights)) for scan in latest]
        ignored = [f"{scan.by} {objection}" for scan, objection in objections if objection]
        ignored += [f"the report of {report.by} is still in status.scanReports" for report in pending]
        return ScannedImage(
            image,
            latest,
            Tally.of(findings for each in (*latest, *pending) for findings in each.findings),
            max((scan.scanned_at for scan, objection in objections if not objection), default=None),
            tuple(ignored),
            platforms is not None,
            _fixable((*latest, *pending)),
        )

    return tuple(map(scanned, sorted(set(images))))


def _fixable(scans: Iterable[Scan | ScanReport]) -> frozenset[str]:
    return frozenset(name for scan in scans for name in Tally.of(scan.findings).named.keys() - set(scan.unfixed or ()))


def _with(release: Release, siblings: Mapping[str, Release]) -> Sequence[Release]:
    """Return the siblings with ``release`` in place of its copy among them, which may be older."""
    return tuple({**siblings, release.metadata.name: release}.values())


def _platforms(digest: str, releases: Iterable[Release]) -> tuple[str, ...] | None:
    return next((found for each in releases if (found := platform_digests(each, digest)) is not None), None)


def _with_doubts(
    images: Sequence[ScannedImage], release: Release, rule: ScanRule, waived: Collection[str]
) -> tuple[ScannedImage, ...]:
    """Count an image as unscanned while a scan with blocking findings may be of one of its unknown platforms."""
    assigned = {scan.image for image in images for scan in image.scans}
    others = (scan for scan in release.status.scans or () if scan.image not in assigned)
    other = next(
        (scan.image for scan in others if Tally.of(scan.findings).at_least(rule.fail_on).without(waived)), None
    )
    doubt = f"all scans, until the registry has said whether {other}, which has findings, is one of the platforms"
    return tuple(
        replace(image, scanned_at=None, ignored=(doubt,)) if other and not image.are_platforms_known else image
        for image in images
    )


def findings_of(images: Iterable[ScannedImage]) -> Tally:
    """The findings of all of these images."""
    return Tally.of(each for image in images for each in image.findings.listed(len(image.findings.named)))


@dataclass(frozen=True, slots=True)
class ScanJudgment:
    """How some images fare under a rule."""

    rule: ScanRule
    images: tuple[ScannedImage, ...]
    unscanned: tuple[ScannedImage, ...]
    """Those without a fresh scan."""
    blocking: Tally
    waivers: tuple[Waiver, ...]
    """Those that keep findings from blocking."""
    ignored_waivers: tuple[str, ...]
    """Why others that name blocking findings do not count."""


def judge(  # noqa: PLR0913
    rule: ScanRule,
    images: Iterable[str],
    release: Release,
    siblings: Mapping[str, Release],
    rights: Rights,
    now: datetime,
    began: datetime | None = None,
) -> ScanJudgment:
    """Judge the images of ``release``. Nothing expires once a deployment ``began``."""
    scanned, at = scanned_images(images, release, siblings, rights), began or now
    oldest = at - parse_duration(rule.max_age)
    blocking = findings_of(scanned).at_least(rule.fail_on)
    waivers, ignored, waived = [], [], set[str]()
    own = {each.metadata.name for each in _with_bases(release, siblings)}
    fixable = _fixable(release.status.scans or ()).union(*(image.fixable for image in scanned))
    for owner, entry, waiver in _waivers_for(release, siblings, rights):
        covered = [name for name in waiver.findings if owner.metadata.name in own or name not in fixable]
        if fixed := [name for name in waiver.findings if name in blocking.named and name not in covered]:
            ignored.append(f"{waiver.by} waived {join_names(fixed)} for all releases only while scans show no fix")
        names = tuple(name for name in covered if name in blocking.named)
        objection = (
            _expiry(waiver, at, now)
            or waiver_objection(waiver.by, owner, rights.persons)
            or waiver_objection(waiver.by, release, rights.persons)
            or _right_to_waive(release, entry).objection(rights)
        )
        waived.update(() if objection else covered)
        if names and objection:
            ignored.append(f"{waiver.by} {objection}")
        elif names:
            waivers.append(waiver.with_fields(findings=names))
            blocking = blocking.without(names)
    scanned = _with_doubts(scanned, release, rule, waived)
    unscanned = tuple(image for image in scanned if image.scanned_at is None or image.scanned_at <= oldest)
    return ScanJudgment(rule, scanned, unscanned, blocking, tuple(waivers), tuple(dict.fromkeys(ignored)))


def _waivers_for(
    release: Release, siblings: Mapping[str, Release], rights: Rights
) -> Iterator[tuple[Release, EvidenceWord, Waiver]]:
    """Yield owner, entry, and waiver: of the release and its bases, then of siblings that waived for all releases."""
    own = {each.metadata.name: each for each in _with_bases(release, siblings)}
    for owner in own.values():
        yield from ((owner, entry, waiver) for entry, waiver in _standing_waivers(owner, rights))
    withdrawals = [e for each in own.values() for e in each.status.evidence if e.result == "Withdrawn" and e.findings]
    for owner in (each for name, each in sorted(siblings.items()) if name not in own):
        for entry, waiver in _standing_waivers(owner, rights):
            by_giver = (each for each in withdrawals if is_among(waiver.by, [each.by or ""], rights.persons))
            withdrawn = {name for each in by_giver for name in each.findings or ()}
            if entry.all_releases and (names := tuple(name for name in waiver.findings if name not in withdrawn)):
                yield owner, entry, waiver.with_fields(findings=names)


def _with_bases(release: Release, siblings: Mapping[str, Release]) -> Iterable[Release]:
    """Return the release and the bases of a Config release, which has their images, and so gets their waivers."""
    return release, *config_bases(release, siblings)


def waived_by(release: Release, finding: str, now: datetime) -> list[str]:
    """Who has a standing waiver of the finding on this release, whether or not they may give one."""
    waivers = (waiver for _, waiver in _standing_waivers(release, Rights()))
    return [each.by for each in waivers if finding in each.findings and now < each.until]


def _standing_waivers(release: Release, rights: Rights) -> Iterator[tuple[EvidenceWord, Waiver]]:
    """Yield the release's waivers, latest first, without findings that the same person has decided on again since."""
    entries = [e for e in release.status.evidence if e.findings and e.release_digest == release.status.digest]
    for index, entry in reversed(list(enumerate(entries, 1))):
        by = entry.by or ""
        later = (each for each in entries[index:] if is_among(by, [each.by or ""], rights.persons))
        replaced = {name for each in later for name in each.findings or ()}
        names = tuple(name for name in entry.findings or () if name not in replaced)
        if entry.result == "NotApplicable" and names and by and entry.until and entry.role and entry.reason:
            waiver = Waiver(findings=names, until=entry.until, by=by, role=entry.role, reason=entry.reason)
            yield entry, waiver.with_fields(release=release.metadata.name) if entry.all_releases else waiver


def _expiry(waiver: Waiver, at: datetime, now: datetime) -> str | None:
    if waiver.until <= at:
        return f"waived it only until {format_utc(waiver.until)}"
    return f"waived it for more than {MAX_WAIVER.days} days" if waiver.until > now + MAX_WAIVER else None


def _right_to_attest(release: Release, scan: Scan) -> NamedRight:
    return NamedRight(release.metadata.namespace, scan.by or "", scan.groups, ATTEST, EVIDENCE_TYPES, IMAGE_SCAN)


def _right_to_waive(release: Release, entry: EvidenceWord) -> NamedRight:
    return NamedRight(release.metadata.namespace, entry.by or "", entry.groups, WAIVE, APPROVAL_ROLES, entry.role or "")


def questions(release: Release, siblings: Mapping[str, Release]) -> Iterator[Question]:
    """The access reviews needed before scans and waivers can be counted."""
    scans = {(scan.by, scan.groups): scan for each in _with(release, siblings) for scan in each.status.scans or ()}
    for scan in scans.values():
        if scan.by:
            yield from _right_to_attest(release, scan).questions
    own = (entry for owner in _with_bases(release, siblings) for entry in owner.status.evidence)
    shared = (entry for owner in siblings.values() for entry in owner.status.evidence if entry.all_releases)
    for entry in (*own, *shared):
        if entry.until and entry.by:
            yield from _right_to_waive(release, entry).questions


def started_at(promotion: Promotion | Request) -> datetime | None:
    """When its deployment to the current cluster began; None while it waits, also between two clusters."""
    status = promotion.status
    if status.execution is None or not status.is_executing:
        return None
    return max(filter(None, (status.execution.started_at, *(wave.started_at for wave in status.waves))))


def scan_questions(s: PartialInput) -> Iterator[Question]:
    """Yield the access reviews for a promotion. A rollback needs no scan, but its audit record lists them."""
    if s.release is not None and s.effective is not None and scan_rule(s.effective.spec):
        yield from questions(s.release, s.objects.releases_by_name)


def relied_on(s: PartialInput, now: datetime) -> ScanReliance | None:
    """The scans and waivers of a deployment that starts ``now``; None if its environment requires no scans."""
    rule = scan_rule(s.effective.spec) if s.effective is not None else None
    if rule is None or s.release is None or not isinstance(s.observed.plan, Plan):
        return None
    judgment = judge(rule, s.observed.plan.images, s.release, s.objects.releases_by_name, s.observed.rights, now)
    scans = latest_scans(scan for image in judgment.images for scan in image.scans)
    return ScanReliance(
        rule=rule,
        scans=tuple(with_findings(scan, Tally.of(scan.findings).listed(0)).with_fields(groups=()) for scan in scans),
        waivers=judgment.waivers,
        unscanned=tuple(image.name for image in judgment.unscanned),
        blocking=judgment.blocking.listed(MAX_LISTED_FINDINGS),
    )


def unscanned_images(s: PartialInput, now: datetime) -> tuple[str, ...] | None:
    """What an emergency that skips gate Evidence owes scans of; None if nothing."""
    reliance = relied_on(s, now)
    return reliance.unscanned[:MAX_OWED_IMAGES] if reliance and reliance.unscanned else None


def digests_without_scans(images: Iterable[str], release: Release, siblings: Mapping[str, Release]) -> list[str]:
    """Return the digests of the images and their platforms of which no release of the application has a scan."""
    releases = _with(release, siblings)
    digests = {image.partition("@")[2] for image in images if "@" in image}
    digests |= {child for digest in digests for child in _platforms(digest, releases) or ()}
    return sorted(digests - {scan.image for each in releases for scan in each.status.scans or ()})
