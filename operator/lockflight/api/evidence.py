"""Evidence: results that the build includes in a release, and those that people and pipelines attest later."""

from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import Cel, Digest, Groups, Label, ObjectName, Schema, Text, Time, rules
from lockflight.api.reviews import MAX_WAIVED_COMMITS, CommitId
from lockflight.api.scans import IMAGE_SCAN, WaivedFindings

PULL_REQUEST: Final = "pull-request"
"""The evidence type that names the reviewers of the released code."""

MOST_WORDS: Final = 48
"""Maximum entries in status.evidence."""
MOST_SIGNED: Final = 24576
"""Maximum characters of a signed attestation, so that the object fits into etcd even with all entries."""

_PERSON = Annotated[str, Field(min_length=1, max_length=256)]
_PEOPLE = Annotated[tuple[_PERSON, ...], Field(max_length=16)]

_REVIEWED = Cel(
    f"self.type != '{PULL_REQUEST}' || self.result != 'Passed' || has(self.reviewers) && size(self.reviewers) > 0",
    "a passed pull-request needs a review: set reviewers",
    "reviewers",
)
_ONLY_REVIEWED = Cel(
    f"self.type == '{PULL_REQUEST}' || !has(self.reviewers) && !has(self.authors)",
    "reviewers and authors are only allowed with type pull-request: remove them",
    "type",
)

_COMMITS = Annotated[
    tuple[Annotated[str, Field(pattern=r"^[0-9a-f]{12,64}$", max_length=64)], ...], Field(max_length=MAX_WAIVED_COMMITS)
]


class Evidence(Schema):
    """A result that the build includes in the release, claimed by the creator of the release."""

    model_config = rules(_REVIEWED, _ONLY_REVIEWED)

    type: Label = Field(description="What was checked, such as unit-tests.")
    result: Literal["Passed", "Failed"] = Field(description="Passed or Failed.")
    url: Annotated[str, Field(max_length=1024)] | None = Field(None, description="URL of the report.")
    digest: Digest | None = Field(None, description="Digest of the report.")
    reviewers: _PEOPLE | None = Field(None, description="For pull-request: who reviewed it.")
    authors: _PEOPLE | None = Field(None, description="For pull-request: who wrote it, in addition to source.authors.")


class EvidenceWord(Schema):
    """An attested result for a release. ``by``, ``groups`` and ``releaseDigest`` are stamped by the API server."""

    model_config = rules(
        _REVIEWED,
        _ONLY_REVIEWED,
        Cel(
            "self.result != 'NotApplicable' || has(self.role) && has(self.reason)",
            "NotApplicable is a waiver and needs a role and a reason: set both",
            "result",
        ),
        Cel(
            "!has(self.role) || self.result in ['NotApplicable', 'Withdrawn']",
            "role is only allowed with NotApplicable or Withdrawn: remove it",
            "role",
        ),
        Cel(
            f"!has(self.findings) || self.type == '{IMAGE_SCAN}' && has(self.role)",
            f"findings are only allowed in a waiver of type {IMAGE_SCAN}, or its withdrawal: set type and role",
            "findings",
        ),
        Cel(
            "has(self.until) == (has(self.findings) && self.result == 'NotApplicable')",
            "a waiver of findings needs an end, and no other entry has one: set both findings and until, or neither",
            "until",
        ),
    )

    type: Label = Field(description="What was checked, such as integration-tests.")
    result: Literal["Passed", "Failed", "NotApplicable", "Withdrawn"] = Field(
        description="Passed or Failed. NotApplicable waives the evidence; Withdrawn retracts your own entry."
    )
    role: Label | None = Field(None, description="For a waiver: the role in which the person waives.")
    reason: Text | None = Field(None, description="Reason. Required for a waiver, and to replace your own Failed.")
    url: Annotated[str, Field(max_length=1024)] | None = Field(None, description="URL of the report.")
    digest: Digest | None = Field(None, description="Digest of the report.")
    reviewers: _PEOPLE | None = Field(None, description="For pull-request: who reviewed it.")
    authors: _PEOPLE | None = Field(None, description="For pull-request: who wrote it, in addition to source.authors.")
    since: CommitId | None = Field(
        None, description="For a waiver of pull-request under entry.reviews: it covers the commits after this one."
    )
    commits: _COMMITS | None = Field(
        None, description="With since: it covers only these commits, and those that their pull requests have brought."
    )
    attestation: Annotated[str, Field(min_length=2, max_length=MOST_SIGNED)] | None = Field(
        None,
        description="The signed result: an in-toto test-result statement in a DSSE envelope or a Sigstore bundle, "
        "as JSON text.",
    )
    by: ObjectName | None = Field(None, description="User who attested it. Stamped by the API server.")
    groups: Groups = Field((), description="Groups of the user at that time. Stamped by the API server.")
    generation: int | None = Field(
        None,
        description="Generation of the release. Set automatically; any other value than the current one is refused.",
    )
    release_digest: Digest | None = Field(
        None, description="Digest of the release. Set automatically; any other value than the current one is refused."
    )
    findings: WaivedFindings | None = Field(
        None, description="For image-scan: the vulnerabilities that are waived, or whose waiver is withdrawn."
    )
    until: Time | None = Field(None, description="When the waiver of these findings ends, in at most 90 days.")
    all_releases: bool | None = Field(
        None, description="true: the waiver covers every release of the application while a finding has no fix."
    )
