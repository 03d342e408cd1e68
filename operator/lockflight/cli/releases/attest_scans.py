"""``attest --scan`` and ``attest --waive``: reports vulnerability scans of images, and waives their findings."""

from collections.abc import Sequence
from datetime import UTC, datetime, time, timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from lockflight.api.common import parse_duration
from lockflight.api.evidence import EvidenceWord
from lockflight.api.kinds import RELEASE
from lockflight.api.release import Release
from lockflight.api.scans import IMAGE_SCAN, MAX_SCAN_REPORTS, MAX_WAIVER, Scan
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.releases.withdrawals import note_standing_waivers
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import get, parse, signed_entry, validated, wait_for
from lockflight.operations.common.permissions import append_result
from lockflight.policy.calendar.times import read_day
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.supply_chain.scans.findings import Tally, describe_findings
from lockflight.readers.reports.scans import read_scan
from lockflight.readers.reports.text import ReportError
from lockflight.writers.notes import note

_CLOCK_SKEW: Final = timedelta(minutes=10)


def read_scans(paths: Sequence[Path], now: datetime, *, may_be_empty: bool) -> list[Scan]:
    """The scans in all reports, so that none is sent unless all are valid. Raises CliError."""
    scans: list[Scan] = []
    for path in paths:
        try:
            scans += read_scan(path, may_be_empty=may_be_empty)
        except ReportError as error:
            raise CliError(str(error)) from error
        if (scanned_at := scans[-1].scanned_at) > now + _CLOCK_SKEW:
            msg = f"{path}: it is dated {scanned_at.isoformat()}, in the future: correct the clock, and scan again"
            raise CliError(msg)
    return scans


def report_scans(app: App, release: Release, scans: Sequence[Scan], url: str | None, timeout: timedelta) -> None:
    """Append the scans to the release, as fast as the operator takes them."""
    name = release.metadata.name
    is_stuck = f"the operator does not take the reports in status.scanReports of {name}: see its log"
    for scan in scans:
        fields = scan.with_fields(url=url).dump() | {"type": IMAGE_SCAN, "releaseDigest": release.status.digest}
        del fields["groups"]
        report = signed_entry(app, release.metadata.generation, **fields)
        written = wait_for(app, timeout, partial(_append, app, name, report), lambda: is_stuck)
        findings = describe_findings(Tally.of(scan.findings).listed(0))
        note(f"{scan.image}: scanned {format_utc(scan.scanned_at)} with {scan.scanner}, findings: {findings}")
    output.show_object(app, written, RELEASE.plural, f"{IMAGE_SCAN}: {len(scans)} scan(s), attested by {report['by']}")


def _append(app: App, name: str, report: dict[str, Any]) -> Manifest | None:
    """Append a report; None if it has to be tried again, because the list is full or was just filled by others."""
    before = get(app, Release, name).status.scan_reports or ()
    if len(before) >= MAX_SCAN_REPORTS // 2:
        return None
    try:
        return append_result(app, RELEASE, name, "scanReports", report)
    except CliError:
        if (get(app, Release, name).status.scan_reports or ()) == before:
            raise
        return None


def waiver(
    findings: Sequence[str],
    until: str | None,
    result: str | None,
    role: str | None,
    reason: str | None,
    url: str | None,
    now: datetime,
    *,
    all_releases: bool,
) -> dict[str, Any]:
    """The entry without its author. Raises click.UsageError."""
    is_withdrawal = result == "Withdrawn" and not until
    is_waiver = result in (None, "NotApplicable") and until and reason
    if not role or not (is_waiver or is_withdrawal):
        msg = "--waive needs --role ROLE, and either --until DATE and --reason WHY, or --result Withdrawn"
        raise click.UsageError(msg)
    fields = {
        "type": IMAGE_SCAN,
        "result": result or "NotApplicable",
        "findings": sorted({name for each in findings for name in each.replace(",", " ").split()}),
        "until": _end(until, now) if until else None,
        "allReleases": bool(is_waiver and all_releases) or None,
        "role": role,
        "reason": reason,
        "url": url,
    }
    entry = validated(EvidenceWord, fields).dump()
    del entry["groups"]
    return entry


def _end(text: str, now: datetime) -> datetime:
    """Parse --until, a duration or a day, which ends in UTC. Raises click.UsageError."""
    try:
        is_duration = text.endswith(tuple("wdhms"))
        end = now + parse_duration(text) if is_duration else datetime.combine(read_day(text), time(23, 59, 59), UTC)
    except ValueError as error:
        msg = f"--until {text}: give a date such as 2026-12-31, or a duration such as 30d"
        raise click.UsageError(msg) from error
    if not now < end <= now + MAX_WAIVER:
        msg = f"--until {text}: a waiver has to end within the next {MAX_WAIVER.days} days"
        raise click.UsageError(msg)
    return end


def send_waiver(app: App, release: Release, entry: dict[str, Any], *, for_all_releases: bool) -> None:
    """Append the waiver, or its withdrawal, to the release. Then raises CliError if that misses other releases."""
    _note_unknown_findings(release, entry)
    signed = signed_entry(app, release.metadata.generation, **entry, releaseDigest=release.status.digest)
    written = append_result(app, RELEASE, release.metadata.name, "evidence", signed)
    what = f"waived until {entry['until']}" if "until" in entry else "waiver withdrawn"
    output.show_object(app, written, RELEASE.plural, f"{', '.join(entry['findings'])}: {what} by {signed['by']}")
    if entry["result"] == "Withdrawn":
        note_standing_waivers(app, parse(app, Release, written), entry["findings"])
    own = (each for each in release.status.evidence if each.all_releases and each.by == signed["by"])
    elsewhere = set(entry["findings"]).difference(*(each.findings or () for each in own))
    if for_all_releases and entry["result"] == "Withdrawn" and elsewhere:
        msg = f"the waiver of {', '.join(sorted(elsewhere))} is withdrawn only for {release.metadata.name}"
        raise CliError(msg, advice="for all releases, withdraw it on the release on which you gave it")


def _note_unknown_findings(release: Release, entry: dict[str, Any]) -> None:
    """Warn of findings that no scan names. They may be in a scan of another release, or in a later one."""
    status = release.status
    if entry["result"] == "Withdrawn":
        known = {name for each in status.evidence for name in each.findings or ()}
        where = "no waiver"
    else:
        scans = (*(status.scans or ()), *(status.scan_reports or ()))
        known = set(Tally.of(findings for scan in scans for findings in scan.findings).named)
        where = "no scan"
    if unknown := [name for name in entry["findings"] if name not in known]:
        note(f"{where} of {release.metadata.name} names {', '.join(unknown)}: check the spelling")
