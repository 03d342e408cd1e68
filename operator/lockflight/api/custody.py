"""Models of the figures that tell approvers how much of what a change brings was reviewed and signed."""

from pydantic import Field

from lockflight.api.common import ObjectName, Schema


class ReviewCounts(Schema):
    """The commits that the release adds to what runs."""

    commits: int = Field(description="Number of commits that the Git server has confirmed.")
    pull_requests: int = Field(description="Number of pull requests that brought them.")
    unreviewed: int = Field(0, description="Commits without the required review, even if that was waived.")
    exempt: int = Field(0, description="Commits that need no review.")
    has_gap: bool = Field(False, description="true: not all commits since what runs are known.")
    dropping: int | None = Field(None, description="Pull requests that may undo earlier changes unseen.")


class BuildCounts(Schema):
    """The charts and images of the plan."""

    images: int = Field(description="Number of images.")
    built: int = Field(0, description="Images whose signed provenance names the release's commit.")
    unproven: int = Field(0, description="Charts and images that lack a required signature, provenance, or SBOM.")
    unread: int = Field(0, description="Charts and images whose signatures could not be read yet.")


class CustodySummary(Schema):
    """The figures for one environment."""

    environment: ObjectName = Field(description="Name of the environment. For a bulk change, stack/environment.")
    reviews: ReviewCounts | None = Field(None, description="Absent without entry.reviews.")
    builds: BuildCounts | None = Field(None, description="Absent without entry.artifacts.")
    waivers: int = Field(0, description="Waivers of required evidence and of findings.")
