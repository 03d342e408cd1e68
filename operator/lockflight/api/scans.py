"""Vulnerability scans of images: what an environment requires, what was reported, and what approvers see of it."""

from datetime import timedelta
from enum import StrEnum
from functools import cached_property
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import SET, Digest, Groups, Image, Label, ObjectName, Schema, Text, Time, Timeout, keyed

IMAGE_SCAN: Final = "image-scan"
"""The evidence type of scans and of the waivers of their findings."""

MAX_LISTED_FINDINGS: Final = 200
"""Maximum number of findings that a scan or a waiver names."""
MAX_SCAN_REPORTS: Final = 16
"""Maximum entries in status.scanReports."""
MAX_SCANS: Final = 256
"""Maximum entries in status.scans."""
MAX_OWED_IMAGES: Final = 1024
"""Maximum number of images in the debt of an emergency."""
MAX_SUMMARIES: Final = 128
"""Maximum entries in status.scans of a change, which has that many plans at most."""
MAX_SHOWN_WAIVERS: Final = 48
"""Maximum number of waivers that approvers see."""
MAX_NAMED_FINDINGS: Final = 20
"""Maximum number of findings that approvers see by name in each list."""
MAX_WAIVER: Final = timedelta(days=90)
"""How far away the end of a waiver may be."""

FINDING_ID: Final = r"^[A-Za-z0-9][-A-Za-z0-9._:+~]{0,47}$"
FindingId = Annotated[str, Field(pattern=FINDING_ID, max_length=48)]
WaivedFindings = Annotated[
    tuple[FindingId, ...], Field(min_length=1, max_length=MAX_LISTED_FINDINGS, json_schema_extra=SET)
]


class Severity(StrEnum):
    """The severity of a finding, worst first."""

    CRITICAL = "Critical"
    HIGH = "High"
    MEDIUM = "Medium"
    LOW = "Low"
    UNKNOWN = "Unknown"

    @cached_property
    def rank(self) -> int:
        """0 for Unknown up to 4 for Critical."""
        return list(Severity)[::-1].index(self)


class ScanRule(Schema):
    """Every image of the plan needs a fresh vulnerability scan."""

    fail_on: Literal[Severity.CRITICAL, Severity.HIGH, Severity.MEDIUM, Severity.LOW] = Field(
        description="Findings of this severity or a worse one close gate Evidence, unless they are waived."
    )
    max_age: Timeout = Field(description="How old a scan may be when a deployment starts, such as 7d.")


class Findings(Schema):
    """The vulnerabilities of one severity."""

    severity: Severity
    count: Annotated[int, Field(ge=1)] = Field(description="Number of distinct vulnerabilities.")
    ids: Annotated[tuple[FindingId, ...], Field(max_length=MAX_LISTED_FINDINGS)] = Field(
        (), description="Their IDs, such as CVE-2024-3094. Those that are left out cannot be waived."
    )

    @property
    def unlisted(self) -> int:
        """How many IDs were left out."""
        return max(0, self.count - len(set(self.ids)))


FindingsBySeverity = Annotated[tuple[Findings, ...], Field(max_length=5, json_schema_extra=keyed("severity"))]


class _ScanResult(Schema):
    image: Digest = Field(description="Digest of the scanned image in its registry.")
    platform: Annotated[str, Field(max_length=64)] | None = Field(None, description="Architecture that was scanned.")
    scanner: Label = Field(description="Name of the scanner, such as trivy.")
    scanned_at: Time = Field(description="Time of the scan. A time in the future counts as that of its arrival.")
    findings: FindingsBySeverity = ()
    empty: bool | None = Field(None, description="true: the report shows no packages, which its author expected.")
    digest: Digest | None = Field(None, description="Digest of the report.")
    url: Annotated[str, Field(max_length=1024)] | None = Field(None, description="URL of the report.")
    by: ObjectName | None = Field(None, description="User who attested it. Stamped by the API server.")
    groups: Groups = Field((), description="Groups of the user at that time. Stamped by the API server.")
    unfixed: Annotated[tuple[FindingId, ...], Field(max_length=MAX_LISTED_FINDINGS)] | None = Field(
        None, description="Those of the IDs in findings for which the scanner knows no fixed version."
    )


class Scan(_ScanResult):
    """The latest scan of an image by one account, with one scanner, for one platform."""


class ScanReport(_ScanResult):
    """A scan that the operator has not moved to status.scans yet."""

    type: Literal["image-scan"] = Field(description="The evidence type, on which its author needs the verb attest.")
    generation: int | None = Field(
        None,
        description="Generation of the release. Set automatically; any other value than the current one is refused.",
    )
    release_digest: Digest | None = Field(
        None, description="Digest of the release. Set automatically; any other value than the current one is refused."
    )


class Waiver(Schema):
    """A waiver, with those of its findings that would close the gate without it."""

    findings: WaivedFindings = Field(description="Their IDs.")
    until: Time = Field(description="When it ends.")
    by: ObjectName = Field(description="Who waived them.")
    role: Label = Field(description="In which role.")
    reason: Text = Field(description="Why.")
    release: ObjectName | None = Field(None, description="If it covers the whole application: the release that has it.")


class ScanReliance(Schema):
    """What a deployment relied on, as the fact ``scans`` of its audit record Applied."""

    rule: ScanRule
    scans: tuple[Scan, ...] = ()
    """All scans of the plan's images, without groups and IDs."""
    waivers: tuple[Waiver, ...] = ()
    unscanned: tuple[Image, ...] = ()
    """Images without a fresh scan. Only a rollback or an emergency deploys them."""
    blocking: FindingsBySeverity = ()
    """Findings that are not waived. Only a rollback deploys them."""


class ScanSummary(Schema):
    """The vulnerabilities of a plan's images, compared with those that run in the environment."""

    environment: ObjectName = Field(description="Name of the environment.")
    images: int = Field(description="Number of images in the plan.")
    unscanned: int = Field(0, description="How many of them have no scan that counts, of whatever age.")
    found: FindingsBySeverity = Field((), description="All findings in these images, without IDs.")
    compared_down_to: Severity | None = Field(
        None,
        description="The lowest severity that new and fixed cover. Absent: nothing was compared, because a scan is "
        "missing or names too few of its findings.",
    )
    new: FindingsBySeverity = Field((), description="Findings that no scan of the running images names.")
    fixed: FindingsBySeverity = Field((), description="Findings of the running images that the plan does not have.")
    blocking: FindingsBySeverity = Field((), description="Findings that close gate Evidence.")
    waivers: Annotated[tuple[Waiver, ...], Field(max_length=MAX_SHOWN_WAIVERS)] = Field(
        (), description="Waivers without which gate Evidence would be closed."
    )
