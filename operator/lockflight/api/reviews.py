"""Code reviews: what an environment requires, and what the connector has read on the Git server."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import SET, Label, Schema, Time, keyed

COMMIT_ID: Final = r"^[0-9a-f]{40}([0-9a-f]{24})?$"
MAX_RANGES: Final = 64
MAX_MERGES: Final = 100
"""In one range."""
MAX_JOINS: Final = 32
MAX_REFS: Final = 64
MAX_SOURCE_AUTHORS: Final = 1024
MAX_PROBLEM: Final = 1024
MAX_BASES: Final = 256
MAX_DROPPED: Final = 100
MAX_WAIVED_COMMITS: Final = 64
DEFAULT_REVIEW_BRANCHES: Final = ("develop",)
MAX_PEOPLE: Final = 512
"""Of one kind, for one commit or pull request."""

CommitId = Annotated[str, Field(pattern=COMMIT_ID, max_length=64)]
"""The full ID of a commit, in lower case."""
RepositoryUrl = Annotated[str, Field(pattern=r"^https?://[^/@\s?#]+(/[^/@\s?#]+){2,}/?$", max_length=512)]
_Text = Annotated[str, Field(max_length=512)]
_Name = Annotated[str, Field(min_length=1, max_length=320)]
_Names = Annotated[tuple[_Name, ...], Field(max_length=MAX_PEOPLE)]
_Refs = Annotated[tuple[_Name, ...], Field(max_length=MAX_REFS)]


class StartingCommit(Schema):
    """Where the first release of an application begins. Later commits need a review."""

    application: Label = Field(description="Name of the application.")
    commit: CommitId = Field(description="Full ID of the last commit that needs no review.")


class Reviews(Schema):
    """Every commit since what runs needs a merged pull request that others have approved, according to the Git server.

    The server then also confirms branches and taggedOnly.
    """

    count: Annotated[int, Field(ge=1, le=10)] | None = Field(
        None, description="Approvals that each pull request needs. Default 1."
    )
    exempt: Annotated[tuple[_Name, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None,
        description="Accounts on the Git server, such as renovate[bot]. A pull request that only they have opened and "
        "pushed to needs no approval, if its commits name no other author.",
    )
    branches: Annotated[tuple[_Name, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None,
        description="Branches where reviews count, besides entry.branches and entry.fixBranches. A * stands for any "
        "text. Default: develop.",
    )
    accept_suggestions: bool | None = Field(
        None, description="true: a reviewer whom only a trailer Co-authored-by names can approve the pull request."
    )
    version_files: Annotated[tuple[_Name, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None, description="Paths of the files that exempt accounts can change without a pull request."
    )
    starting_commits: (
        Annotated[tuple[StartingCommit, ...], Field(max_length=256, json_schema_extra=keyed("application"))] | None
    ) = Field(None, description="Only used while no release of the application runs here that names its commit.")


class SourceRequest(Schema):
    """What the connector has to read, because environments with entry.reviews need it."""

    repository: _Text = Field(description="The repository, as HOST/OWNER/NAME in lower case.")
    revision: CommitId = Field(description="The commit. For a Config release, that of basedOn.")
    refs: _Refs = Field((), description="Branches that may contain it, and tags that may point to it.")
    since: Annotated[tuple[CommitId, ...], Field(max_length=MAX_JOINS)] = Field(
        (), description="Commits that run in these environments, or starting commits."
    )
    branches: _Names = Field((), description="Branches where reviews count in these environments.")
    exempt: _Names = Field((), description="Accounts that are exempt in these environments.")


class CodeReview(Schema):
    """The last decision of an account before the merge."""

    by: _Name = Field(description="Account on the Git server.")
    decision: Literal["Approved", "ChangesRequested", "Dismissed"] = Field(description="What it has decided.")
    at: Time = Field(description="When, on the server's clock.")
    lacks_write_access: bool | None = Field(None, description="true: the account cannot write to the repository.")
    for_other_head: bool | None = Field(None, description="true: it was given for another commit than the merged one.")
    same_changes: bool | None = Field(
        None, description="true: despite later pushes, exactly the changes that it approved were merged."
    )


class MergedPullRequest(Schema):
    """A pull request or merge request that was merged into this repository. All times are the server's."""

    number: int = Field(description="Its number.")
    branch: _Name = Field(description="Branch into which it was merged.")
    head: CommitId = Field(description="Its last commit.")
    merged_at: Time = Field(description="When it was merged.")
    merged_by_hand: bool | None = Field(
        None, description="true: the server does not confirm that the branch got the changes of head and nothing else."
    )
    opener: _Name = Field(description="Account that opened it.")
    authors: _Names = Field((), description="Authors and co-authors of its commits, as ACCOUNT <ADDRESS> or ADDRESS.")
    pushers: _Names | None = Field(None, description="Accounts that pushed to it. Absent if not all are known.")
    pushed_at: Time | None = Field(None, description="Its last push or change of branch. Absent if it is not known.")
    reviews: Annotated[tuple[CodeReview, ...], Field(max_length=MAX_PEOPLE)] = ()
    source: _Name | None = Field(None, description="Branch from which it was merged, unless that is in a fork.")
    co_authors: _Names | None = Field(None, description="Those of the authors whom only trailers name.")


class Merge(Schema):
    """What one pull request or one direct push has added to a branch."""

    commits: Annotated[tuple[CommitId, ...], Field(min_length=1, max_length=10_000)] = Field(
        description="Consecutive first parents, newest first. With pullRequest: the merge commit, the squashed commit, "
        "or all rebased ones."
    )
    authors: _Names = Field((), description="Authors and co-authors of these commits that pullRequest does not name.")
    pull_request: MergedPullRequest | None = None
    parents: Annotated[tuple[CommitId, ...], Field(max_length=MAX_BASES)] | None = Field(
        None, description="Parents of the oldest commit. Absent in readings that have only first parents."
    )
    onto: CommitId | None = Field(
        None, description="For a fast-forward whose other commits are listed apart: where the branch was before."
    )
    clean: bool | None = Field(None, description="true: it merges its two parents, and has no changes of its own.")
    branches: _Refs | None = Field(
        None, description="Branches where reviews count that got it without a pull request into one of them."
    )
    pusher: _Name | None = Field(None, description="For a commit that names only exempt authors: who pushed it.")
    files: _Refs | None = Field(None, description="With pusher: the files that it changes.")
    problem: _Text | None = Field(None, description="Why the server cannot tell how it was reviewed.")


class CommitRange(Schema):
    """Some of the commits. It never changes once written."""

    merges: Annotated[tuple[Merge, ...], Field(min_length=1, max_length=MAX_MERGES)] = Field(
        description="Newest first."
    )
    base: CommitId = Field(description="First parent of the oldest commit.")


class GapCause(StrEnum):
    """Why commits do not join what runs."""

    DIVERGED = "Diverged"
    """The release lacks what runs, and branching does not explain that, as after a force push."""
    TOO_LONG = "TooLong"
    NOT_COMPARED = "NotCompared"
    """A working server keeps failing to compare the two. The connector keeps trying."""
    NO_START = "NoStart"
    """Nothing runs that names its commit, and there is no starting commit."""
    UNREAD = "Unread"


class Join(Schema):
    """How the revision relates to one of the commits in sourceRequest.since. The last one about it counts."""

    since: CommitId = Field(description="The commit that runs, or the starting commit.")
    base: CommitId = Field(
        description="The first parent at which the commits end. It differs from since if that came in with a merged "
        "branch, or if there is a gap."
    )
    gap: Literal["Diverged", "TooLong", "NotCompared"] | None = Field(
        None,
        description="Diverged: the revision lacks since, and branching does not explain that. TooLong: not all commits "
        "were read. NotCompared: the server keeps failing to compare the two, and is asked again.",
    )
    bases: Annotated[tuple[CommitId, ...], Field(max_length=MAX_BASES)] | None = Field(
        None, description="All commits of since at which those of the revision end. Absent with only first parents."
    )
    dropped: Annotated[tuple[CommitId, ...], Field(max_length=MAX_DROPPED)] | None = Field(
        None, description=f"The newest {MAX_DROPPED} commits of since that the revision lacks."
    )
    undoing: Annotated[tuple[CommitId, ...], Field(max_length=MAX_BASES)] | None = Field(
        None,
        description="Merge commits of pull requests into other branches that have brought changes of the revision's "
        "branch, and may not have kept them.",
    )
    dropping: Annotated[tuple[CommitId, ...], Field(max_length=MAX_RANGES * MAX_MERGES)] | None = Field(
        None,
        description="Merge commits of further pull requests that may have brought changes without keeping them: those "
        "of since, or any if the server does not tell what the revision's branch had.",
    )


class SourceReading(Schema):
    """What the Git server has answered. Only the connector writes it, and it can only add facts."""

    repository: _Text = Field(description="The repository, as HOST/OWNER/NAME in lower case.")
    revision: CommitId = Field(description="The commit that was asked about.")
    repository_id: Annotated[str, Field(max_length=128)] | None = Field(
        None, alias="repositoryID", description="The server's ID of the repository. Absent until it has answered."
    )
    refs: _Refs = Field((), description="Branches that contained the revision, and tags that pointed to it.")
    missing_refs: _Refs = Field((), description="Those that did not at the last attempt. They are asked about again.")
    ranges: Annotated[tuple[CommitRange, ...], Field(max_length=MAX_RANGES)] = Field(
        (), description="The commits that no other release of the application had in its status."
    )
    joins: Annotated[tuple[Join, ...], Field(max_length=MAX_JOINS)] = ()
    authors: Annotated[tuple[_Name, ...], Field(max_length=MAX_SOURCE_AUTHORS)] = Field(
        (), description="Authors, co-authors, openers, and pushers of all commits in joins. They cannot decide."
    )
    problem: Annotated[str, Field(max_length=MAX_PROBLEM)] | None = Field(
        None, description="Why the last attempt failed."
    )


def branch_ref(name: str) -> str:
    """A branch as ``refs`` names it."""
    return f"refs/heads/{name}"


def tag_ref(name: str) -> str:
    """A tag as ``refs`` names it."""
    return f"refs/tags/{name}"


class ReviewState(StrEnum):
    """What the rules of an environment make of a merge."""

    REVIEWED = "Reviewed"
    EXEMPT = "Exempt"
    UNREVIEWED = "Unreviewed"
    WAIVED = "Waived"


class ReviewException(Schema):
    """Commits without the approvals that the rule asks for: those of one pull request, or those without any."""

    commits: tuple[CommitId, ...]
    pull_request: int | None = None
    state: ReviewState
    problem: str | None = None
    waived_by: str | None = None


class ReviewedRange(Schema):
    """The judgment of the commits between what runs and a release, as the audit record of a deployment has it."""

    repository: str
    revision: CommitId
    running: CommitId | None = None
    since: CommitId | None = None
    """``running``, the starting commit, or the base of a hotfix."""
    base: CommitId | None = None
    gap: GapCause | None = None
    gap_waived_by: str | None = None
    count: int = 1
    commits: int = 0
    pull_requests: int = 0
    exceptions: tuple[ReviewException, ...] = ()
    readings: tuple[str, ...] = ()
    """Only in audit records: the digests of the readings that were joined."""
    dropped: tuple[CommitId, ...] | None = None
    dropping: tuple[int, ...] | None = None
    """The numbers of the pull requests that may undo earlier changes unseen, and close no gate. See Join."""

    @property
    def unreviewed(self) -> tuple[ReviewException, ...]:
        """The exceptions that nobody has waived."""
        return tuple(each for each in self.exceptions if each.state is ReviewState.UNREVIEWED)

    @property
    def has_open_gap(self) -> bool:
        """Whether there is a gap that nobody has waived."""
        return self.gap is not None and self.gap_waived_by is None
