"""Limits never hide a finding, and never fill an object."""

from datetime import UTC, datetime

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.release import Release
from lockflight.api.scans import MAX_SCANS, Scan, ScanRule, Severity
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS
from lockflight.policy.audit.archive import MAX_LINKED_IMAGES, archived_entry
from lockflight.policy.audit.chain import genesis, head_of, next_record
from lockflight.policy.supply_chain.scans.findings import Tally
from lockflight.policy.supply_chain.scans.judgment import judge, scanned_images
from lockflight.policy.supply_chain.scans.keeping import MAX_BYTES, fitted, scan_entry
from lockflight.policy.supply_chain.scans.summary import summarize
from lockflight.workflow.audit.trail import record_manifest
from tests.scans import SCAN, stored_findings
from tests.unit.cli.test_attest_release import release

NOW = datetime(2026, 1, 6, tzinfo=UTC)


def scan(number, findings=None):
    found = {"findings": stored_findings(findings)} if findings else {}
    return Scan.model_validate(SCAN | {"image": f"sha256:{number:064}", "by": "ci", **found})


def many(severity):
    return {f"CVE-2026-{number:05}": severity for number in range(300)}


def test_many_long_scans_lose_ids_but_no_counts():
    long = scan(0, many("High"))
    scans = [long.with_fields(image=f"sha256:{number:064}") for number in range(100)]
    kept = fitted(scans)
    assert sum(len(each.model_dump_json(exclude_none=True)) for each in kept) <= MAX_BYTES
    assert {(each.findings[0].count, bool(each.findings[0].ids)) for each in kept} == {(300, True)}
    assert Tally.of(kept[0].findings).without(many("High"))


def test_no_scan_makes_room_for_another():
    assert fitted(map(scan, range(MAX_SCANS + 1))) is None


def test_only_complete_lists_are_compared():
    old, new = scan(1, many("Low") | {"OLD": "High"}), scan(2, many("Low") | {"A": "Low", "NEW": "High"})
    manifest = release()
    manifest["status"]["scans"] = [old.dump(), new.dump()]
    scanned = Release.model_validate(manifest)
    rule = ScanRule(fail_on=Severity.CRITICAL, max_age="7d")
    judgment = judge(rule, [f"app@{new.image}"], scanned, {}, ASSUMED_RIGHTS, NOW)

    def against(*images):
        summary = summarize("production", judgment, scanned_images(images, scanned, {}, ASSUMED_RIGHTS))
        return summary.compared_down_to, [each.ids for each in summary.new], [each.ids for each in summary.fixed]

    assert against(f"app@{old.image}") == (Severity.MEDIUM, [("NEW",)], [("OLD",)])
    assert against(f"app@{old.image}", "unscanned:1.0") == (None, [], [])


def test_the_link_to_the_archive_names_only_the_latest_images():
    scanned, head, records = Release.model_validate(release()), genesis("payments"), []
    for number in range(MAX_LINKED_IMAGES + 2):
        spec = next_record("payments", head, scan_entry(scanned, scan(number), None, Severity.HIGH), NOW)
        records.append(AuditRecord.model_validate(record_manifest(spec, "root")))
        head = head_of(spec)
    linked = archived_entry(records, records[:-1], {}, summary=None, late_decisions=None).facts["rules"]
    assert [each["sequence"] for each in linked] == list(range(2, MAX_LINKED_IMAGES + 2))
