"""Reads the JSON that Trivy and Grype write about an image. What does not show a scan is refused, never "clean"."""

import hashlib
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from lockflight.api.scans import FINDING_ID, MAX_LISTED_FINDINGS, Scan, Severity
from lockflight.api.schema import at
from lockflight.policy.supply_chain.scans.findings import Tally
from lockflight.readers.reports.files import read_text
from lockflight.readers.reports.json_stream import JsonStream, Shape
from lockflight.readers.reports.text import ReportError, quote

MAX_FINDINGS: Final = 100_000
"""Maximum number of distinct vulnerabilities in a report."""
MAX_DIGESTS: Final = 8
"""Maximum number of digests under which registries have one image."""

_FORMATS: Final = "trivy image --format json IMAGE, or grype --output json IMAGE"
_REPO_DIGEST: Final = re.compile(r"\S+@(sha256:[0-9a-f]{64})")
_SEVERITIES: Final = {severity.lower(): severity for severity in Severity} | {"negligible": Severity.LOW}
_TRIVY_FINDING: Final[Shape] = {"VulnerabilityID": None, "Severity": None, "FixedVersion": None}
_GRYPE_FINDING: Final[Shape] = {"vulnerability": {"id": None, "severity": None, "fix": {"state": None}}}
_HEADER: Final[dict[str, Shape]] = {
    "SchemaVersion": None,
    "ArtifactType": None,
    "CreatedAt": None,
    # A list keeps its items only if it has a shape.
    "Metadata": {"RepoDigests": {"": None}, "ImageConfig": {"architecture": None, "variant": None}},
    "source": {"type": None, "target": {"repoDigests": {"": None}, "architecture": None, "architectureVariant": None}},
    "distro": {"name": None},
    "descriptor": {"name": None, "timestamp": None},
}


@dataclass(slots=True)
class _Content:
    """The members of a report can come in any order, so it is judged after all of them were read."""

    header: dict[str, Any] = field(default_factory=dict)
    findings: dict[str, Severity] = field(default_factory=dict)
    fixable: set[str] = field(default_factory=set)
    """In at least one package."""
    has_packages: bool = False

    def at(self, *path: str) -> Any:
        return at(self.header, *path)

    def add(self, name: object, level: object, *, has_fix: bool) -> None:
        severity = _SEVERITIES.get(str(level).lower())
        if not isinstance(name, str) or not name:
            msg = "one of its findings has no ID"
            raise ReportError(msg)
        if severity is None:
            msg = f"the severity of {quote(name)} is {quote(level or 'missing')}, not one of {', '.join(Severity)}"
            raise ReportError(msg)
        name = name if re.fullmatch(FINDING_ID, name) else _storable_id(name)
        self.findings[name] = max(severity, self.findings.get(name, severity), key=lambda each: each.rank)
        self.fixable.update([name] if has_fix else ())
        self.has_packages = True
        if len(self.findings) > MAX_FINDINGS:
            msg = f"it has more than {MAX_FINDINGS} distinct findings"
            raise ReportError(msg)


def read_scan(path: Path, *, may_be_empty: bool = False) -> tuple[Scan, ...]:
    """The scan in a report, once for each digest of its image. Raises ReportError, which names the file."""
    digest = hashlib.sha256()

    try:
        scans = _scans(_read(read_text(path, digest.update)), may_be_empty=may_be_empty)
    except (OSError, ReportError) as error:
        msg = f"{quote(path, 300)}: {getattr(error, 'strerror', None) or error}"
        raise ReportError(msg) from error
    return tuple(scan.with_fields(digest=f"sha256:{digest.hexdigest()}") for scan in scans)


def _read(text: Iterable[str]) -> _Content:
    stream, content = JsonStream(text), _Content()
    if (first := stream.peek()) != "{":
        msg = f"it is {'not the JSON of a scan' if first else 'empty, so the scan may have failed'}: use {_FORMATS}"
        raise ReportError(msg)
    for key in stream.members((*_HEADER, "Results", "matches", "ignoredMatches")):
        if key == "Results":
            for _ in _items(stream):
                _read_trivy_result(stream, content)
        elif key == "matches":
            content.header[key] = True
            for _ in stream.items():
                finding = at(stream.read(_GRYPE_FINDING), "vulnerability")
                has_fix = at(finding, "fix", "state") == "fixed"
                # Grype leaves out a severity that it does not know.
                content.add(at(finding, "id"), at(finding, "severity") or Severity.UNKNOWN, has_fix=has_fix)
        elif key == "ignoredMatches":
            for _ in _items(stream):
                stream.read()
                content.has_packages = True
        else:
            content.header[key] = stream.read(_HEADER[key])
    stream.finish()
    return content


def _read_trivy_result(stream: JsonStream, content: _Content) -> None:
    for key in stream.members(("Class", "Vulnerabilities")):
        if key == "Class":
            content.has_packages |= stream.read() in ("os-pkgs", "lang-pkgs")
            continue
        for _ in _items(stream):
            finding = stream.read(_TRIVY_FINDING)
            content.add(
                at(finding, "VulnerabilityID"), at(finding, "Severity"), has_fix=bool(at(finding, "FixedVersion"))
            )


def _items(stream: JsonStream) -> Iterator[int]:
    """Iterate over a list, or over the null that Go writes for an empty one."""
    if stream.peek() == "n":
        stream.read()
        return iter(())
    return stream.items()


def _scans(content: _Content, *, may_be_empty: bool) -> list[Scan]:
    is_trivy = content.at("SchemaVersion") == 2
    if is_trivy:
        scanner, kind, time = "trivy", content.at("ArtifactType"), content.at("CreatedAt")
        names, config = content.at("Metadata", "RepoDigests"), content.at("Metadata", "ImageConfig")
    elif content.at("descriptor", "name") == "grype" and content.at("matches"):
        scanner, kind, time = "grype", content.at("source", "type"), content.at("descriptor", "timestamp")
        names, config = content.at("source", "target", "repoDigests"), content.at("source", "target")
    else:
        msg = f"it is neither Trivy's JSON (SchemaVersion 2) nor Grype's: use {_FORMATS}"
        raise ReportError(msg)
    if kind not in ("container_image", "image"):
        msg = f"it is a scan of {quote(kind or 'something unknown')}, not of an image: use {_FORMATS}"
        raise ReportError(msg)
    digests = _digests(names)
    is_empty = not (content.has_packages or content.at("distro", "name"))
    if is_empty and not may_be_empty:
        cause = "no packages were scanned for vulnerabilities" if is_trivy else "it has no distribution and no match"
        msg = f"{cause}, so it may have missed everything. If that is expected for this image, add --allow-empty-scan"
        raise ReportError(msg)
    architecture = (at(config, key) for key in ("architecture", "variant", "architectureVariant"))
    platform = "/".join(quote(part, 24) for part in architecture if part)[:64] or None
    scanned_at, findings = _time(time), Tally(content.findings).listed(MAX_LISTED_FINDINGS)
    scan = Scan(image=digests[0], platform=platform, scanner=scanner, scanned_at=scanned_at, findings=findings)
    unfixed = tuple(name for each in findings for name in each.ids if name not in content.fixable)
    return [scan.with_fields(image=digest, empty=is_empty or None, unfixed=unfixed or None) for digest in digests]


def _digests(names: object) -> list[str]:
    matches = (_REPO_DIGEST.fullmatch(str(name)) for name in (names if isinstance(names, list) else ()))
    digests = sorted({match[1] for match in matches if match})
    if not digests:
        msg = "its image has no digest of a registry, as before a push or in an archive: push it, then scan that"
        raise ReportError(msg)
    if len(digests) > MAX_DIGESTS:
        msg = f"its image has more than {MAX_DIGESTS} digests: scan it in its registry"
        raise ReportError(msg)
    return digests


def _time(text: object) -> datetime:
    with suppress(ValueError):
        time = datetime.fromisoformat(str(text))
        if time.tzinfo is not None and time.year >= 2000:
            return time.replace(microsecond=0)
    found = f"is {quote(text)}, not RFC 3339" if text else "is missing"
    msg = f"the time of the scan {found}: use the unchanged report of a current scanner, with its timestamp"
    raise ReportError(msg)


def _storable_id(name: str) -> str:
    """Return a short ID for an advisory that has a URL or a title as its ID."""
    ending = re.sub(r"[^A-Za-z0-9]+", "-", name)[-36:].strip("-")
    return f"{ending}-{hashlib.sha256(name.encode(errors='replace')).hexdigest()[:8]}".lstrip("-")
