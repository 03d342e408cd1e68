"""Reports of Trivy and Grype, and scans as they are stored."""

from typing import Any

from lockflight.api.scans import MAX_LISTED_FINDINGS, Severity
from lockflight.policy.supply_chain.scans.findings import Tally

DIGEST = "sha256:" + "a" * 64
SCAN: dict[str, Any] = {
    "image": DIGEST,
    "scanner": "trivy",
    "scannedAt": "2026-01-05T09:30:00Z",
    "findings": [{"severity": "High", "count": 1, "ids": ["CVE-1"]}],
}
SCAN_REPORT: dict[str, Any] = {"type": "image-scan", **SCAN}
_SUMMARY: dict[str, Any] = {"environment": "production", "images": 1, "comparedDownTo": "Unknown"}
_WAIVER = {"findings": ["CVE-1"], "until": "2027-01-01T00:00:00Z", "by": "tess", "role": "qa", "reason": "<b>unused"}
SUMMARIES: dict[str, dict[str, Any]] = {
    "mild": _SUMMARY | {"new": [{"severity": "Low", "count": 1, "ids": ["CVE-2"]}]},
    "blocking": _SUMMARY | {"blocking": SCAN["findings"]},
    "waived": _SUMMARY | {"waivers": [_WAIVER]},
    "unscanned": _SUMMARY | {"unscanned": 1},
}
"""Entries of status.scans of a change."""


def trivy(findings: dict[str, str] | None = None, **members: Any) -> dict[str, Any]:
    """A report of ``trivy image``. ``findings`` are severities by ID."""
    found = [{"VulnerabilityID": name, "PkgName": "zlib", "Severity": s} for name, s in (findings or {}).items()]
    return {
        "SchemaVersion": 2,
        "CreatedAt": "2026-01-05T10:30:00.123456789+01:00",
        "ArtifactName": "registry.example/app:1.0.0",
        "ArtifactType": "container_image",
        "Metadata": {"RepoDigests": [f"registry.example/app@{DIGEST}"], "ImageConfig": {"architecture": "amd64"}},
        "Results": [{"Target": "app", "Class": "os-pkgs", **({"Vulnerabilities": found} if found else {})}],
        **members,
    }


def grype(findings: dict[str, str] | None = None, **members: Any) -> dict[str, Any]:
    """A report of ``grype``. ``findings`` are severities by ID."""
    target = {"repoDigests": [f"registry.example/app@{DIGEST}"], "architecture": "amd64"}
    return {
        "matches": [{"vulnerability": {"id": name, "severity": s}} for name, s in (findings or {}).items()],
        "source": {"type": "image", "target": target},
        "distro": {"name": "debian"},
        "descriptor": {"name": "grype", "timestamp": "2026-01-05T09:30:00.5Z"},
        **members,
    }


def stored_findings(findings: dict[str, str]) -> list[dict[str, Any]]:
    """The field ``findings`` of a scan, for severities by ID."""
    tally = Tally({name: Severity(severity) for name, severity in findings.items()})
    return [each.dump() for each in tally.listed(MAX_LISTED_FINDINGS)]
