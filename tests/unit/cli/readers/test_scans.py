"""Reports of Trivy and Grype: what is read, and what is never taken for a scan without findings."""

import json
from datetime import UTC, datetime

import pytest

from lockflight.api.scans import MAX_LISTED_FINDINGS
from lockflight.policy.supply_chain.scans.findings import describe_findings
from lockflight.readers.reports.scans import read_scan
from lockflight.readers.reports.text import ReportError
from tests.scans import DIGEST, grype, trivy

FINDINGS = {"CVE-1": "Critical", "CVE-2": "Low", "CVE-3": "Unknown"}


@pytest.fixture
def read(tmp_path):
    def read(report, encoding="utf-8", **options):
        path = tmp_path / "scan.json"
        path.write_text(report if isinstance(report, str) else json.dumps(report), encoding)
        return read_scan(path, **options)

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("tool", [trivy, grype])
def test_image_time_and_findings_are_read_in_any_order(read, tool, encoding):
    (scan,) = read(dict(reversed(tool(FINDINGS).items())), encoding)
    assert (scan.image, scan.scanner, scan.platform) == (DIGEST, tool.__name__, "amd64")
    assert scan.scanned_at == datetime(2026, 1, 5, 9, 30, tzinfo=UTC)
    assert describe_findings(scan.findings) == "1 Critical (CVE-1), 1 Low (CVE-2), 1 Unknown (CVE-3)"


def test_a_vulnerability_counts_once_with_its_worst_severity(read):
    matches = [each for level in ("Negligible", "High", "Low") for each in grype({"CVE-1": level})["matches"]]
    assert describe_findings(read(grype(matches=matches))[0].findings) == "1 High (CVE-1)"


def test_a_finding_is_unfixed_only_if_no_package_has_a_fix(read):
    states = [("CVE-1", "fixed"), ("CVE-1", "not-fixed"), ("CVE-2", "wont-fix"), ("CVE-3", "unknown")]
    matches = [{"vulnerability": {"id": name, "severity": "High", "fix": {"state": state}}} for name, state in states]
    report = trivy(FINDINGS)
    report["Results"][0]["Vulnerabilities"][0]["FixedVersion"] = "1.3.1"
    assert read(report)[0].unfixed == read(grype(matches=matches))[0].unfixed == ("CVE-2", "CVE-3")


def test_a_long_report_keeps_all_counts_and_the_worst_ids(read):
    (scan,) = read(trivy({f"CVE-{number}": "LOW" for number in range(12_000)} | {"ZZZ-1": "CRITICAL"}))
    assert [(each.count, len(each.ids)) for each in scan.findings] == [(1, 1), (12_000, MAX_LISTED_FINDINGS - 1)]


def test_ids_that_cannot_be_stored_stay_distinct(read):
    (scan,) = read(trivy(dict.fromkeys(("https://advisories.example/1", "https://advisories.example/1/", "ü"), "HIGH")))
    assert len(set(scan.findings[0].ids)) == 3


def test_an_image_has_a_scan_for_each_of_its_digests(read):
    other = "sha256:" + "b" * 64
    names = [f"one.example/app@{DIGEST}", f"two.example/app@{DIGEST}", f"three.example/app@{other}"]
    assert [scan.image for scan in read(trivy(Metadata={"RepoDigests": names}))] == [DIGEST, other]


@pytest.mark.parametrize(
    ("report", "cause"),
    [
        ("", "it is empty"),
        ("null", "not the JSON of a scan"),
        ("2026-01-05 INFO Detected OS\n{}", "not the JSON of a scan"),
        ({"runs": []}, "neither Trivy's JSON"),
        ({key: value for key, value in grype().items() if key != "matches"}, "neither Trivy's JSON"),
        (grype(matches=None), "another value"),
        (json.dumps(trivy(FINDINGS))[:-3], "truncated"),
        (json.dumps(trivy()) + json.dumps(trivy(FINDINGS)), "more text follows"),
        (json.dumps(trivy(FINDINGS))[:-1] + ', "Results": []}', "twice"),
        (trivy(ArtifactType="filesystem"), "a scan of filesystem, not of an image"),
        (grype(source={"type": "directory", "target": "."}), "a scan of directory, not of an image"),
        (trivy(Metadata={"ImageID": DIGEST}), "no digest of a registry"),
        (grype(source={"type": "image", "target": {"manifestDigest": DIGEST}}), "no digest of a registry"),
        (trivy(Results=None), "no packages were scanned"),
        (trivy(Results=[{"Class": "secret"}]), "no packages were scanned"),
        (grype(distro={"name": ""}), "no distribution and no match"),
        (trivy(CreatedAt=None), "time of the scan is missing"),
        (trivy(CreatedAt="2026-01-05T10:30:00"), "not RFC 3339"),
        (trivy({"CVE-1": "Important"}), "severity of CVE-1 is Important"),
        (grype(matches=[{"artifact": {}}]), "has no ID"),
    ],
    ids=lambda value: value if isinstance(value, str) and len(value) < 50 else "",
)
def test_what_is_no_scan_of_an_image_is_refused_with_the_cause(read, report, cause):
    with pytest.raises(ReportError, match=rf"scan\.json: .*{cause}"):
        read(report)


def test_a_scan_without_packages_can_be_accepted_and_says_so(read):
    assert read(trivy(Results=None), may_be_empty=True)[0].empty
    assert not read(trivy(), may_be_empty=True)[0].empty
