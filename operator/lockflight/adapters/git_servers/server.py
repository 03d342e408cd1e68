"""Implements what the adapters for all Git servers share: checking names, walking history, and comparing changes.

The main question is whether a merge brought exactly what the pull request's reviewers saw. A subclass supplies the
requests, and describes each pull request as a ``Proposal``, from which this class derives the facts for the gates.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from itertools import count
from typing import ClassVar, Final

from lockflight.adapters.answers import TooLargeError
from lockflight.adapters.git_servers.contents import Contents, Entry, Folder, NotComparableError
from lockflight.adapters.git_servers.http import GitHttp
from lockflight.adapters.git_servers.pushes import Push, PushLog
from lockflight.adapters.git_servers.values import SHA
from lockflight.ports.errors import GoneError, UnreachableError, UnreadableError
from lockflight.ports.git_servers import Author, Commit, Decision, Heads, PullRequest, PushedFiles, Repository, Review
from lockflight.ports.operator import Clock

LOG_DELAY: Final = timedelta(minutes=5)
"""How long a server may take to log a push."""
_SECOND: Final = timedelta(seconds=1)
"""Servers count whole seconds, so a push in the second of a review may have come after it."""
_MAX_CACHES: Final = 50
_MAX_PUSHED_FILES: Final = 16
_MAX_MERGES_OF_BASES: Final = 32
_PATH: Final = re.compile(r"[\w.+-]+(/[\w.+-]+)+", re.ASCII)
_NOT_IN_REFS: Final = re.compile(r"[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|//|(^|/)\.|^/|/$|^$")


@dataclass(frozen=True, slots=True)
class Cache:
    """What the pull requests of one reading share."""

    logs: dict[str, PushLog] = field(default_factory=dict)
    can_write: dict[str, bool] = field(default_factory=dict)
    is_forced: dict[Push, bool] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """What a server tells about a pull request, apart from its merge."""

    number: int
    base_repository_id: str
    base_branch: str
    base: str
    """A commit of the base branch that has everything of ``head`` but ``commits``."""
    head: str
    head_branch: str | None
    commits: Mapping[str, Commit]
    opener: str
    until: datetime
    """When it was merged, or else now."""
    pushes: Sequence[Push] | None
    other_changes: Sequence[datetime] = ()
    """Further times at which the server has noted a new head."""
    retargeted: Sequence[datetime]
    """When it got another base branch, or may have."""
    base_at: Callable[[datetime], Awaitable[str | None]] | None = None
    """What ``base`` was before one of those times, where the server tells."""
    rewritten: Sequence[datetime] = ()
    """When its base branch lost commits after an approval. Those that the head still has are then merged with it."""
    reviews: tuple[Review, ...]


@dataclass(frozen=True, slots=True)
class Merged:
    """The first parents that have exactly the changes of a pull request, newest first, and the commit before them."""

    commits: tuple[str, ...]
    onto: str


class Server(ABC):
    """Implements GitServer."""

    product: ClassVar[str]
    probe: ClassVar[tuple[str, str]]
    """A path that every such server has, and a key in its answer."""
    api_path: ClassVar[str]

    def __init__(self, http: GitHttp, clock: Clock) -> None:
        self._http = http
        self._clock = clock
        self._caches: dict[str, Cache] = {}

    async def repository(self, path: str) -> Repository:
        """See GitServer."""
        if not _PATH.fullmatch(path) or {".", ".."} & set(path.split("/")):
            msg = f"{path!r} is not the path of a repository, such as bank/payments"
            raise GoneError(msg)
        try:
            with self._http.parsing():
                found = await self._repository(path)
        except GoneError:
            if not await self._http.is_api(*self.probe):
                msg = f"{self._http.url} is not the API of {self.product}: check type, and apiUrl (…{self.api_path})"
                raise UnreadableError(msg) from None
            msg = f"{self._http.host} has no repository {path}, or hides it: check the name and the login's access"
            raise GoneError(msg) from None
        self._caches.pop(found.id, None)
        return found

    async def contains(self, repository: Repository, branch: str, commit: str) -> bool:
        """See GitServer."""
        _require_hashes(commit)
        # Never by name: a tag of the same name would win.
        head = await self.branch(repository, branch)
        with self._http.parsing():
            return head is not None and await self._reaches(repository, head, commit)

    async def branch(self, repository: Repository, name: str) -> str | None:
        """See GitServer."""
        with self._http.parsing():
            return None if _NOT_IN_REFS.search(name) else await self._branch(repository, name)

    async def tag(self, repository: Repository, name: str) -> str | None:
        """See GitServer."""
        with self._http.parsing():
            return None if _NOT_IN_REFS.search(name) else await self._tag(repository, name)

    async def between(self, repository: Repository, base: str, head: str) -> Mapping[str, Commit]:
        """See GitServer."""
        _require_hashes(base, head)
        with self._http.parsing():
            is_behind = await self._reaches(repository, base, head)
            return {} if is_behind else await self._all_between(repository, base, head)

    async def merge_bases(self, repository: Repository, one: str, other: str) -> Sequence[str]:
        """See GitServer."""
        commits = await self.between(repository, one, other)
        with self._http.parsing():
            return await self._latest(repository, _ends(commits, other))

    async def first_parents(self, repository: Repository, base: str, head: str) -> Sequence[Commit] | None:
        """See GitServer."""
        _require_hashes(base, head)
        with self._http.parsing():
            if not await self._reaches(repository, head, base):
                return None
            commits = await self._all_between(repository, base, head)
        return _with_merged_authors(first_parent_path(commits, head), commits)

    async def pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """See GitServer."""
        _require_hashes(commit.sha)
        with self._http.parsing():
            pull = await self._pull_request(repository, commit)
            # The push that starts the pipeline can be faster than the server's list of pull requests.
            if pull is None and await self._may_be_listed_later(repository, commit):
                msg = f"{self._http.host} may not list the pull request of {commit.sha[:12]} yet, which was just pushed"
                raise UnreachableError(msg)
        return pull

    async def open_pull_request(self, repository: Repository, number: int) -> PullRequest:
        """See GitServer."""
        with self._http.parsing():
            proposal = await self._open(repository, number)
            if proposal is None:
                msg = f"{repository.path} on {self._http.host} has no open pull request {number}"
                raise GoneError(msg)
            return await self._facts(repository, proposal, proposal.head, Merged((proposal.head,), proposal.base))

    async def is_clean_merge(self, repository: Repository, commit: Commit) -> bool:
        """See GitServer."""
        if len(commit.parents) != 2:
            return False
        with self._http.parsing():
            ours, theirs = commit.parents
            # Nobody has read a diff of it. The commits that it brings are judged one by one.
            return await self._has_changes_of(repository, ours, theirs, ours, commit.sha, is_reviewed=False)

    async def keeps_changes(self, repository: Repository, base: str, head: str, result: str) -> bool:
        """See GitServer."""
        contents, bases = self._contents(repository), await self.merge_bases(repository, base, head)
        with self._http.parsing():
            try:
                return bool(bases) and all([await contents.keeps(each, head, result) for each in bases])
            except NotComparableError, TooLargeError:
                return False

    async def heads(self, repository: Repository, branch: str, commits: Container[str]) -> Heads:
        """See GitServer."""
        with self._http.parsing():
            return await self._log(repository).heads(branch, await self.branch(repository, branch), commits)

    async def pushed_files(self, repository: Repository, commit: Commit) -> PushedFiles | None:
        """See GitServer."""
        with self._http.parsing():
            push = (await self._log(repository).first_pushes([commit])).get(commit.sha)
            if push is None or push.account is None or len(commit.parents) != 1:
                return None
            try:
                paths = await self._contents(repository).changed_files(commit.parents[0], commit.sha, _MAX_PUSHED_FILES)
            except NotComparableError, TooLargeError:
                return None
        return PushedFiles(account=push.account, paths=paths)

    async def close(self) -> None:
        """Close the connections."""
        await self._http.close()

    def http_for(self, path: str) -> GitHttp:
        """What is logged in for this repository."""
        del path
        return self._http

    def _cache(self, repository: Repository) -> Cache:
        self._caches[repository.id] = self._caches.pop(repository.id, Cache())
        if len(self._caches) > _MAX_CACHES:
            del self._caches[next(iter(self._caches))]
        return self._caches[repository.id]

    async def _reaches(self, repository: Repository, head: str, commit: str) -> bool:
        try:
            return await self._is_ancestor(repository, commit, head)
        except GoneError:
            which = " or ".join(dict.fromkeys((commit[:12], head[:12])))
            msg = f"{repository.path} on {self._http.host} lacks commit {which}: check the ID, or push it there"
            raise GoneError(msg) from None

    async def _all_between(self, repository: Repository, base: str, head: str) -> dict[str, Commit]:
        """Return the commits from ``base`` to ``head``. Raises if the list has a gap, which would escape all checks."""
        commits = {commit.sha: commit async for commit in self._between(repository, base, head)}
        for end in _ends(commits, head):
            if end != base and not await self._reaches(repository, base, end):
                raise self._http.incomplete(f"the commits from {base[:12]} to {head[:12]}")
        return commits

    async def _fork_point(self, repository: Repository, branch: str, head: str) -> str:
        """Where an open pull request leaves its base branch."""
        tip = await self._branch(repository, branch)
        bases = await self.merge_bases(repository, tip, head) if tip else ()
        if not bases:
            msg = f"{head[:12]} has no commit in common with {branch} on {self._http.host}"
            raise GoneError(msg)
        return bases[0]

    def _contents(self, repository: Repository) -> Contents:
        return Contents(partial(self._folder, repository), partial(self._file, repository))

    async def _latest(self, repository: Repository, commits: Iterable[str]) -> list[str]:
        """Return those of the commits that none of the others contains."""
        latest: list[str] = []
        for commit in commits:
            if not any([await self._is_ancestor(repository, commit, each) for each in latest]):
                latest = [*[each for each in latest if not await self._is_ancestor(repository, each, commit)], commit]
        return latest

    async def _has_changes_of(
        self, repository: Repository, base: str, head: str, onto: str, result: str, *, is_reviewed: bool = True
    ) -> bool:
        """Whether ``result`` is ``onto`` with the changes that ``head`` brings to ``base``, and with nothing else.

        ``is_reviewed``: the diff has to show them, from whichever merge base the server has taken it. From one base, it
        does not show that ``head`` undoes the changes of another.
        """
        contents = self._contents(repository)
        try:
            bases = await self.merge_bases(repository, base, head)
            merged = await self._one_base(repository, contents, bases, count(1))
            if merged is None or not await contents.is_merge(merged, onto, head, result):
                return False
            return not is_reviewed or all([await contents.shows_merge(each, merged, onto, head) for each in bases])
        except NotComparableError, TooLargeError, GoneError:
            return False

    async def _one_base(
        self, repository: Repository, contents: Contents, bases: Sequence[str], merges: Iterator[int]
    ) -> str | None:
        """Return one base for a merge; of several merge bases, Git's recursive merge of them. None without any.

        There are several if two branches have merged each other. ``merges`` counts the merges that this takes, to limit
        them.
        """
        if not bases:
            return None
        merged = bases[0]
        for position, base in enumerate(bases[1:], 1):
            if next(merges) > _MAX_MERGES_OF_BASES:
                raise NotComparableError
            shared = [each for other in bases[:position] for each in await self.merge_bases(repository, other, base)]
            older = await self._one_base(repository, contents, await self._latest(repository, shared), merges)
            merged = await contents.merge_of_bases(older, merged, base)
        return merged

    async def _facts(
        self, repository: Repository, proposal: Proposal, merge_commit: str, merged: Merged | None
    ) -> PullRequest:
        """Build the pull request's facts. ``merged`` is None unless the branch is confirmed to have its changes."""
        updates = await self._updates_by_reviewers(repository, proposal)
        proposal = replace(proposal, rewritten=await self._rewrites(repository, proposal))
        pushers, last_push = None, None
        if proposal.pushes is None:
            self._wait_for_log(proposal.until)
        else:
            pushers = tuple(sorted({push.account for push in proposal.pushes if push.account and push not in updates}))
            # At these times, the diff has changed without a push to the pull request's branch.
            changes = (*proposal.other_changes, *proposal.retargeted, *proposal.rewritten)
            last_push = max((*(push.at for push in proposal.pushes), *changes))
        merges = tuple(filter(None, updates.values()))
        written = [commit for commit in proposal.commits.values() if commit.sha not in merges]
        reviews = proposal.reviews
        if merged is not None and last_push is not None:
            reviews = tuple([await self._carried(repository, proposal, each, merged, last_push) for each in reviews])
        main_authors = {author.email for commit in written for author in commit.authors[:1]}
        return PullRequest(
            number=proposal.number,
            base_repository_id=proposal.base_repository_id,
            base_branch=proposal.base_branch,
            head=proposal.head,
            head_branch=proposal.head_branch,
            merge_commit=merge_commit,
            commits=merged.commits if merged else (merge_commit,),
            onto=merged.onto if merged else None,
            is_merged_unchanged=merged is not None,
            merged_at=proposal.until,
            opener=proposal.opener,
            authors=all_authors(written),
            co_authors=tuple(author for author in all_authors(written) if author.email not in main_authors),
            pushers=pushers,
            last_push=last_push,
            reviews=reviews,
            updates=merges,
            earlier_pushers=await self._earlier_pushers(repository, proposal),
        )

    async def _rewrites(self, repository: Repository, proposal: Proposal) -> list[datetime]:
        """Return the times of force pushes to the base branch between the first approval and the merge.

        If main loses a commit that the pull request still has, the merge brings it back, although no reviewer saw it in
        the diff.
        """
        approvals = [review.at for review in proposal.reviews if review.decision is Decision.APPROVED]
        pushes = await self._log(repository).since(min(approvals)) if approvals else ()
        to_base = (push for push in pushes if push.branch == proposal.base_branch and push.at <= proposal.until)
        return [push.at for push in to_base if await self._is_forced(repository, push)]

    async def _is_forced(self, repository: Repository, push: Push) -> bool:
        if push.is_forced is not None:
            return push.is_forced
        if push.before is None or push.after is None:
            # The branch was created anew.
            return True
        known = self._cache(repository).is_forced
        if push not in known:
            try:
                known[push] = not await self._is_ancestor(repository, push.before, push.after)
            except GoneError:
                # The server has cleaned up a commit that no branch has any more.
                known[push] = True
        return known[push]

    async def _updates_by_reviewers(self, repository: Repository, proposal: Proposal) -> dict[Push, str | None]:
        """Return the reviewers' pushes that only updated the branch, each with its merge commit, if any.

        A reviewer who clicks "Update branch" adds no change of their own, and so must not count as a pusher.
        """
        reviewers = {review.account for review in proposal.reviews if review.decision is Decision.APPROVED}
        updates: dict[Push, str | None] = {}
        for push in (proposal.pushes or ())[:-1]:
            if push.account not in reviewers or push.before is None or push.after is None:
                continue
            try:
                bases = await self.merge_bases(repository, proposal.base, push.after)
            except GoneError:
                continue
            if bases and await self._has_changes_of(repository, bases[0], push.before, bases[0], push.after):
                commit = proposal.commits.get(push.after)
                updates[push] = push.after if commit and commit.parents == (push.before, bases[0]) else None
        return updates

    async def _carried(
        self, repository: Repository, proposal: Proposal, review: Review, merged: Merged, last_push: datetime
    ) -> Review:
        """Return the review, marked if it is an approval of an earlier head with exactly the changes that were merged.

        For example, the author rebases after the approval. That approval still counts, but not if the same push also
        edits a line.
        """
        is_for_other_head = review.commit not in (None, proposal.head)
        if review.decision is not Decision.APPROVED or (review.at > last_push and not is_for_other_head):
            return review
        pushes = proposal.pushes or ()
        # A force push can move a review to the last head, so only an earlier one is taken at its word.
        head = (
            review.commit if is_for_other_head else next((each.after for each in pushes if each.at < review.at), None)
        )
        base: str | None = proposal.base
        if any(at >= review.at for at in proposal.retargeted) or (is_for_other_head and proposal.retargeted):
            base = await proposal.base_at(review.at) if proposal.base_at else None
        elif any(at >= review.at for at in proposal.rewritten):
            base = await self._log(repository).head_at(proposal.base_branch, review.at - _SECOND)
        if head is None or base is None or head not in (each.after for each in pushes):
            return review
        is_same = await self._has_changes_of(repository, base, head, merged.onto, merged.commits[0])
        if not is_same and base != proposal.base:
            is_same = await self._has_rest_of(repository, base, proposal.base, head, merged)
        return replace(review, is_for_same_changes=is_same)

    async def _has_rest_of(self, repository: Repository, seen: str, base: str, head: str, merged: Merged) -> bool:
        """Whether the base only moved on from ``seen``, and what was left to merge is in the diff from there.

        That happens when the lower pull request of a stack is merged first. If the upper one edits the same lines, a
        merge from ``seen`` would have conflicts.
        """
        contents = self._contents(repository)
        try:
            starts, bases = [await self.merge_bases(repository, each, head) for each in (seen, base)]
            if len(starts) != 1 or len(bases) != 1 or not await self._is_ancestor(repository, starts[0], bases[0]):
                return False
            is_shown = await contents.shows_merge(starts[0], bases[0], merged.onto, head)
            return is_shown and await contents.is_merge(bases[0], merged.onto, head, merged.commits[0])
        except NotComparableError, TooLargeError, GoneError:
            return False

    async def _earlier_pushers(self, repository: Repository, proposal: Proposal) -> dict[str, str]:
        """Return who first pushed each commit to another branch, from which this one has inherited it."""
        if proposal.pushes is None or proposal.head_branch is None:
            return {}
        first = await self._log(repository).first_pushes(proposal.commits.values())
        return {
            sha: push.account for sha, push in first.items() if push.account and push.branch != proposal.head_branch
        }

    def _wait_for_log(self, merged_at: datetime) -> None:
        """Raise UnreachableError if the merge is so recent that the server may not have logged all pushes."""
        if abs(self._clock.now() - merged_at) < LOG_DELAY:
            msg = f"{self._http.host} has not yet logged all pushes of the pull request merged at {merged_at:%H:%M} UTC"
            raise UnreachableError(msg)

    @abstractmethod
    async def _repository(self, path: str) -> Repository: ...

    @abstractmethod
    async def _branch(self, repository: Repository, name: str) -> str | None: ...

    @abstractmethod
    async def _tag(self, repository: Repository, name: str) -> str | None: ...

    @abstractmethod
    async def _is_ancestor(self, repository: Repository, commit: str, head: str) -> bool:
        """Whether ``commit`` is ``head`` or an ancestor of it. Raises GoneError if one is missing."""

    @abstractmethod
    def _between(self, repository: Repository, base: str, head: str) -> AsyncIterator[Commit]:
        """``git rev-list BASE..HEAD``, in any order."""

    @abstractmethod
    async def _pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None: ...

    @abstractmethod
    async def _open(self, repository: Repository, number: int) -> Proposal | None: ...

    @abstractmethod
    def _log(self, repository: Repository) -> PushLog:
        """Return the log of the pushes to all branches."""

    @abstractmethod
    async def _folder(self, repository: Repository, folder: Folder) -> Mapping[str, Entry]: ...

    @abstractmethod
    async def _file(self, repository: Repository, blob: str) -> bytes: ...

    @abstractmethod
    async def _may_be_listed_later(self, repository: Repository, commit: Commit) -> bool: ...


def first_parent_path(commits: Mapping[str, Commit], head: str) -> list[Commit]:
    """From ``head`` back, as far as ``commits`` go."""
    remaining, path = dict(commits), []
    while commit := remaining.pop(head, None):
        path.append(commit)
        head = commit.parents[0] if commit.parents else ""
    return path


def fast_forwarded(commits: Mapping[str, Commit], head: str, merge_base: str) -> Merged | None:
    """The first parents that a fast-forward added. None if they bypass the base branch.

    That happens after the base was merged into the pull request. Its commits would then escape the check.
    """
    path = first_parent_path(commits, head)
    begins_at_base = path and path[-1].parents[:1] == (merge_base,)
    return Merged(tuple(commit.sha for commit in path), merge_base) if begins_at_base else None


def all_authors(commits: Iterable[Commit]) -> tuple[Author, ...]:
    """Return the authors of the commits, each once."""
    return tuple(dict.fromkeys(author for commit in commits for author in commit.authors))


def _ends(commits: Mapping[str, Commit], head: str) -> list[str]:
    """Where a list of commits ends: the parents that it lacks, or the head itself."""
    named = (head, *(parent for commit in commits.values() for parent in commit.parents))
    return [each for each in dict.fromkeys(named) if each not in commits]


def _with_merged_authors(path: Sequence[Commit], commits: Mapping[str, Commit]) -> list[Commit]:
    """Return the first parents in ``path``, each with the authors of all the commits that it has merged, too."""
    unassigned, result = dict(commits), []
    for commit in reversed(path):
        brought, todo = [], [commit.sha]
        while todo:
            if found := unassigned.pop(todo.pop(), None):
                brought.append(found)
                todo += found.parents
        result.append(replace(commit, authors=all_authors(brought)))
    return result[::-1]


def _require_hashes(*commits: str) -> None:
    for commit in commits:
        if not SHA.fullmatch(commit):
            msg = f"{commit!r} is not the full hash of a commit: use what `git rev-parse` prints"
            raise GoneError(msg)
