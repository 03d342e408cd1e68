"""Models of failed test results that a later result has replaced, or is about to.

The operator derives them, so that approvers and admission policies see that a pass followed a failure.
"""

from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import Comment, Label, ObjectName, Schema

MAX_REPLACED_FAILURES: Final = 64
"""Maximum entries in status.replacedFailures of a change."""
MAX_KNOWN_FAILURES: Final = 1024
MAX_EARLIER_FAILURES: Final = 96
MAX_BUILD_IMAGES: Final = 32

_Hashes = Annotated[tuple[Annotated[str, Field(max_length=12)], ...], Field(max_length=MAX_BUILD_IMAGES)]


# ``BuildId`` says that two builds are equal, while their releases exist. This outlasts its release, and has too little
# to say that. It only shows that a build is another one, and in doubt, a "no" counts for both: see ``is_other_build``.
class StoredBuild(Schema):
    """The version and the images of the release that it happened to. Absent if no image is known."""

    version: ObjectName = Field(description="Version of that release.")
    tags: _Hashes = Field(description="Short hashes of the names of its first 32 images, without their digests.")
    images: _Hashes = Field(description="Short hashes of the same names, with their digests.")


class EarlierFailure(Schema):
    """A failure that was reported for the same verification, release, and environment in an earlier promotion."""

    promotion: ObjectName = Field(description="Name of that promotion.")
    by: ObjectName | None = Field(None, description="User who reported the failure.")
    comment: Comment | None = Field(None, description="Comment on the failure.")


class EarlierEvents(Schema):
    """The rejections, failed deployments, and rollbacks from before the change. Later ones are among knownFailures."""

    ids: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_KNOWN_FAILURES)] = Field(
        (), description="Their IDs: the first 1,024. Others count as later ones."
    )
    base_failures: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_KNOWN_FAILURES)] | None = Field(
        None, description="IDs of the failed evidence that the bases of its Config releases had at that time."
    )


class EvidenceFailure(Schema):
    """Evidence that was reported as Failed. It belongs to the release digest, and outlives the Release."""

    id: Label = Field(description="Distinguishes it from other failures of that digest.")
    type: Label = Field(description="What was checked.")
    by: ObjectName | None = Field(None, description="User who reported the failure.")
    details: Comment | None = Field(None, description="URL or reason of the failure.")
    replaced_by: Literal["Passed", "Failed", "NotApplicable", "Withdrawn"] | None = Field(
        None, description="The result with which the same user replaced it. Absent: the failure stands."
    )
    reason: Comment | None = Field(None, description="Why it was replaced.")
    older_entries: int | None = Field(
        None, description="After a restore: how many entries of status.evidence are older, and do not replace it."
    )
    build: StoredBuild | None = None


class ReplacedFailure(Schema):
    """A result that was reported as Failed, and replaced later."""

    stack: ObjectName = Field(description="Namespace of the release.")
    release: ObjectName = Field(description="Name of the release.")
    check: ObjectName = Field(description="Type of the evidence, or name of the external step or verification.")
    environment: ObjectName | None = Field(None, description="For a step or verification: where it failed.")
    failed_by: ObjectName | None = Field(None, description="User who reported the failure.")
    details: Annotated[str, Field(max_length=1024)] | None = Field(None, description="URL or comment of the failure.")
    result: Literal["Passed", "Failed", "NotApplicable", "Withdrawn"] = Field(description="The later result.")
    by: ObjectName | None = Field(None, description="User who reported the later result.")
    reason: Comment | None = Field(None, description="Why it was replaced. Earlier versions asked for no reason.")
