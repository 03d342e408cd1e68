"""Defines the port through which the connector reads commits, pull requests, and reviews from a Git server.

Adapters for GitHub, GitLab, and Gitea return these facts. ``policy/supply_chain/reviews/`` judges them.
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final, Protocol, runtime_checkable

from lockflight.ports.errors import BusyError, RefusedError

MAX_COMMITS: Final = 10_000
"""Between two commits, with those of merged branches."""


class RateLimitError(BusyError):
    """The server accepts no request before ``until``."""

    def __init__(self, message: str, retry_after: timedelta, until: datetime) -> None:
        super().__init__(message, retry_after)
        self.until = until


class TooLongError(RefusedError):
    """A list is longer than what is read. It is never cut."""


class UnprocessableError(RefusedError):
    """The server cannot work out the answer to this one request, as for a very large comparison."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repository:
    """A repository as the server names it."""

    id: str
    """Stays the same when it is renamed, and differs after it is deleted and created again."""
    path: str
    """Such as ``bank/payments``."""
    default_branch: str = "main"


@dataclass(frozen=True, slots=True)
class Author:
    """Somebody whom a commit names. Anybody can forge that, so it is only used to keep people from approving."""

    email: str
    account: str | None = None
    """The account to which the server assigns the address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit:
    """A commit, without its dates: authors choose those."""

    sha: str
    parents: tuple[str, ...]
    authors: tuple[Author, ...] = ()
    """Its author, then everybody in a trailer ``Co-authored-by``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PushedFiles:
    """What a commit without a pull request has changed, and who pushed it first according to the server's log."""

    account: str
    paths: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Heads:
    """Where a branch has been according to the server's log, newest first."""

    commits: tuple[str, ...] = ()
    is_complete: bool = False
    """The log has every push since the oldest of them, or since the branch was created."""


class Decision(StrEnum):
    """What a reviewer has decided. A comment is no decision."""

    APPROVED = "Approved"
    CHANGES_REQUESTED = "ChangesRequested"
    DISMISSED = "Dismissed"
    """The review was dismissed by somebody else, or withdrawn."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Review:
    """One decision of one account."""

    account: str
    decision: Decision
    at: datetime
    """On the server's clock, which may count whole seconds."""
    can_write: bool
    commit: str | None = None
    """The head that it was given for, where the server says so. A force push can move it: also compare ``at``."""
    is_for_same_changes: bool = False
    """It was given before a push or a change of the base branch, but exactly the changes that it saw were merged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PullRequest:
    """A merged pull request or merge request. All times are the server's."""

    number: int
    base_repository_id: str
    base_branch: str
    head: str
    merge_commit: str
    """The merge commit, the squashed commit, or the last rebased one."""
    commits: tuple[str, ...]
    """The first parents that the merge added to the branch, from ``merge_commit`` back. Several after a rebase."""
    is_merged_unchanged: bool
    """False unless the server confirms that the branch got the changes of ``head`` and nothing else.

    Servers also show a merge that somebody has pushed by hand as merged, whatever it contains.
    """
    merged_at: datetime
    opener: str
    authors: tuple[Author, ...]
    """The authors and co-authors of all its commits."""
    pushers: tuple[str, ...] | None
    """None if the server does not name all of them. A reviewer who has only updated the branch is not among them."""
    last_push: datetime | None
    """The time of the last push, or of a later change of the base branch. None if it is unknown."""
    reviews: tuple[Review, ...]
    """Oldest first. It includes those after the merge."""
    head_branch: str | None = None
    """None for the branch of a fork."""
    is_clean_merge: bool = False
    """The server vouches that it has made ``merge_commit`` from its two parents."""
    co_authors: tuple[Author, ...] = ()
    """Those of ``authors`` whom only trailers name."""
    updates: tuple[str, ...] = ()
    """Merge commits with which reviewers have updated the branch, and changed nothing."""
    earlier_pushers: Mapping[str, str] = field(default_factory=dict, hash=False)
    """By commit: who pushed it to another branch before this one had it."""
    onto: str | None = None
    """The commit before ``commits``."""


class GitServer(Protocol):
    """Only reads. Commits are full, lowercase hashes. No method returns a part of an answer.

    Every method raises UnreachableError (down), RateLimitError, UnreadableError, LoginError, RefusedError (the login
    lacks a right), TooLongError, and GoneError (no such repository or commit, or the login may not see it).
    """

    async def repository(self, path: str) -> Repository:
        """The repository ``OWNER/NAME``. Call it at the start of each reading: it drops what was cached of it."""
        ...

    async def contains(self, repository: Repository, branch: str, commit: str) -> bool:
        """Whether the commit is the branch's head or an ancestor of it. False if there is no such branch."""
        ...

    async def tag(self, repository: Repository, name: str) -> str | None:
        """The commit to which a tag points, also an annotated one. None if there is no such tag."""
        ...

    async def first_parents(self, repository: Repository, base: str, head: str) -> Sequence[Commit] | None:
        """Like ``git rev-list --first-parent BASE..HEAD``, newest first. None if ``base`` is no ancestor of ``head``.

        If ``base`` came in with a merged branch, the first parent of the last commit is an ancestor of ``base``.
        A merge also has the authors of what it brought in.
        """
        ...

    async def pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """The merged pull request whose ``merge_commit`` this is, or None.

        Ask from the newest commit back, and skip the ``commits`` of each answer.
        """
        ...

    async def close(self) -> None:
        """Close the connections."""
        ...


@runtime_checkable
class ReadsAllCommits(GitServer, Protocol):
    """A GitServer that also tells about branches and contents. Without that, more commits need a waiver."""

    async def branch(self, repository: Repository, name: str) -> str | None:
        """The head of a branch. None if there is no such branch."""
        ...

    async def between(self, repository: Repository, base: str, head: str) -> Mapping[str, Commit]:
        """Like ``git rev-list BASE..HEAD``, by hash and in any order."""
        ...

    async def merge_bases(self, repository: Repository, one: str, other: str) -> Sequence[str]:
        """Like ``git merge-base --all``."""
        ...

    async def is_clean_merge(self, repository: Repository, commit: Commit) -> bool:
        """Whether the commit has the changes of its two parents, and none of its own. False if that is not certain."""
        ...

    async def keeps_changes(self, repository: Repository, base: str, head: str, result: str) -> bool:
        """Whether ``result`` has all that ``git diff BASE...HEAD`` shows. False if that is not certain."""
        ...

    async def heads(self, repository: Repository, branch: str, commits: Container[str]) -> Heads:
        """Those of ``commits`` at which the branch has been, and its head before them, as far as the log tells."""
        ...

    async def pushed_files(self, repository: Repository, commit: Commit) -> PushedFiles | None:
        """None if the server's log lacks the push, or the commit changes anything but a few plain files."""
        ...


class ReadsOpenPullRequests(ReadsAllCommits, Protocol):
    """A GitServer that tells about pull requests before they are merged."""

    async def open_pull_request(self, repository: Repository, number: int) -> PullRequest:
        """A pull request that is not merged yet, as if its head were merged now. Raises GoneError for any other."""
        ...
