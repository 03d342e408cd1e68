"""A Git server in memory. Tests act on a ``FakeRepository`` as people would; each act takes one second."""

import hashlib
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Literal

from lockflight.ports.errors import GoneError, PortError
from lockflight.ports.git_servers import Author, Commit, Decision, Heads, PullRequest, PushedFiles, Repository, Review

MergeStyle = Literal["merge", "squash", "rebase", "fast-forward", "by-hand"]
"""``by-hand``: somebody pushes a merge commit with further changes, and the server shows the pull request as merged."""


def author(account: str) -> Author:
    return Author(f"{account}@bank.example", account)


@dataclass(frozen=True)
class Push:
    """A branch has moved."""

    branch: str
    before: str | None
    after: str
    account: str
    at: datetime
    is_merge: bool = False


@dataclass
class FakePull:
    number: int
    opener: str
    branch: str
    base: str
    opened_at: datetime
    reviews: list[Review] = field(default_factory=list)
    retargeted_at: datetime | None = None
    earlier_branch: str | None = None
    """Its base branch before that."""
    is_retargeted_by_server: bool = False
    """As happens when its base branch is merged and deleted."""
    style: MergeStyle | None = None
    own_commits: tuple[str, ...] = ()
    """Newest first; known after the merge."""
    merged: PullRequest | None = None


class FakeRepository:
    """Starts with one commit on ``main``. Everybody has write access, except ``readers``."""

    def __init__(self, path: str, identifier: str) -> None:
        self.path = path
        self.facts = Repository(id=identifier, path=path)
        self.now = datetime(2026, 11, 1, tzinfo=UTC)
        self.commits: dict[str, Commit] = {}
        self.changes: dict[str, tuple[str, ...]] = {}
        """The files that each commit adds to its first parent."""
        self.branches: dict[str, str] = {}
        self.tags: dict[str, str] = {}
        self.pushes: list[Push] = []
        self.pulls: dict[int, FakePull] = {}
        self.readers: set[str] = set()
        self.first = self.push("main", "founder")

    def push(
        self, branch: str, by: str, *, written_by: str | None = None, co_authors: Sequence[str] = (), file: str = ""
    ) -> str:
        """Push a new commit. A new branch starts at ``main``."""
        parent = self.branches.get(branch) or self.branches.get("main")
        authors = (author(written_by or by), *(Author(author(name).email) for name in co_authors))
        sha = self._commit((parent,) if parent else (), authors, (file or f"file-{len(self.commits)}",))
        self.move(branch, sha, by)
        return sha

    def push_merge(self, branch: str, other: str, by: str, *, adding: Sequence[str] = ()) -> str:
        """Merge another branch without a pull request, as "Update branch" does. ``adding`` makes it an evil merge."""
        ours, theirs = self.branches[branch], self.branches[other]
        files = (*sorted(self.files(theirs) - self.files(ours)), *adding)
        self.move(branch, sha := self._commit((ours, theirs), (author(by),), files), by)
        return sha

    def move(self, branch: str, sha: str, by: str, *, is_merge: bool = False) -> None:
        """Create a branch, or push to it with force."""
        self.pushes.append(Push(branch, self.branches.get(branch), sha, by, self._tick(), is_merge))
        self.branches[branch] = sha

    def tag(self, name: str, sha: str) -> None:
        self.tags[name] = sha

    def open(self, branch: str, by: str, base: str = "main") -> int:
        number = len(self.pulls) + 1
        self.pulls[number] = FakePull(number, by, branch, base, self._tick())
        return number

    def retarget(self, number: int, base: str, *, by_server: bool = False) -> None:
        pull = self.pulls[number]
        pull.earlier_branch, pull.is_retargeted_by_server = pull.base, by_server
        pull.base, pull.retargeted_at = base, self._tick()

    def is_forced(self, push: Push) -> bool:
        return push.before is not None and push.before not in self.ancestors(push.after)

    def head_at(self, branch: str, time: datetime) -> str:
        """Also of a branch that a test has set without a push."""
        later = (push.before for push in self.pushes if push.branch == branch and push.at > time)
        return next(filter(None, later), self.branches[branch])

    def review(self, number: int, by: str, decision: Decision = Decision.APPROVED) -> None:
        pull = self.pulls[number]
        head, can_write = self.branches[pull.branch], by not in self.readers
        pull.reviews.append(Review(account=by, decision=decision, at=self._tick(), can_write=can_write, commit=head))

    def dismiss(self, number: int, account: str) -> None:
        reviews = self.pulls[number].reviews
        reviews[:] = [replace(r, decision=Decision.DISMISSED) if r.account == account else r for r in reviews]

    def merge(self, number: int, style: MergeStyle = "merge") -> str:
        """Returns the new head of the base branch."""
        pull = self.pulls[number]
        head, tip = self.branches[pull.branch], self.branches[pull.base]
        own = self.between(tip, head)
        files = tuple(sorted(self.files(head) - self.files(tip))) if own[1:] else self.changes[head] if own else ()
        added: list[str] = []
        if style == "fast-forward":
            added = [commit.sha for commit in own]
        elif style == "rebase":
            for commit in reversed(own):
                added.insert(0, self._commit((added[0] if added else tip,), commit.authors, self.changes[commit.sha]))
        else:
            parents = (tip,) if style == "squash" else (tip, head)
            added = [self._commit(parents, (author(pull.opener),), (*files, "hidden") if style == "by-hand" else files)]
        pushes = [push for push in self.pushes if push.branch == pull.branch]
        # Those before an earlier merge of the same branch do not belong to this pull request.
        earlier = self.ancestors(tip) if len(pushes) > 1 else set()
        pushes = pushes[max((index for index, push in enumerate(pushes) if push.before in earlier), default=0) :]
        rewrites = [push.at for push in self.pushes if push.branch == pull.base and self.is_forced(push)]
        self.move(pull.base, added[0], pull.opener, is_merge=style != "by-hand")
        pull.style, pull.own_commits = style, tuple(commit.sha for commit in own)
        pull.merged = PullRequest(
            number=number,
            base_repository_id=self.facts.id,
            base_branch=pull.base,
            head=head,
            head_branch=pull.branch,
            merge_commit=added[0],
            commits=tuple(added),
            onto=tip,
            is_merged_unchanged=style != "by-hand",
            merged_at=self.now,
            opener=pull.opener,
            authors=tuple(dict.fromkeys(person for commit in own for person in commit.authors)),
            co_authors=tuple(
                {p for c in own for p in c.authors[1:] if p.email not in {each.authors[0].email for each in own}}
            ),
            pushers=tuple(sorted({push.account for push in pushes})),
            last_push=max(pushes[-1].at, pull.retargeted_at or pushes[-1].at, *rewrites),
            reviews=(),
        )
        return added[0]

    def change(
        self, by: str = "dana", approvers: Sequence[str] = ("rita",), style: MergeStyle = "merge", base: str = "main"
    ) -> str:
        """A pull request with one commit, from its branch to its merge. Returns the new head of ``base``."""
        branch = f"change-{len(self.pulls) + 1}"
        self.branches[branch] = self.branches[base]
        self.push(branch, by)
        number = self.open(branch, by, base)
        for account in approvers:
            self.review(number, account)
        return self.merge(number, style)

    def ancestors(self, sha: str) -> set[str]:
        """With the commit itself."""
        found, todo = set[str](), [sha]
        while todo:
            if (current := todo.pop()) not in found:
                found.add(current)
                todo += self.commits[current].parents
        return found

    def between(self, base: str, head: str) -> list[Commit]:
        """``git rev-list BASE..HEAD``, newest first."""
        wanted = self.ancestors(head) - self.ancestors(base)
        return [commit for commit in reversed(self.commits.values()) if commit.sha in wanted]

    def files(self, sha: str) -> set[str]:
        return {name for commit in self.first_parents(sha) for name in self.changes[commit.sha]}

    def added(self, since: str, head: str = "main") -> list[str]:
        """``git rev-list --topo-order SINCE..HEAD``, with a merged branch right after its merge."""
        seen, order = self.ancestors(since), []

        def visit(sha: str) -> None:
            if sha not in seen:
                seen.add(sha)
                for parent in self.commits[sha].parents:
                    visit(parent)
                order.append(sha)

        visit(self.branches.get(head, head))
        return order[::-1]

    def with_own(self, *merges: str) -> list[str]:
        """Each of these commits, followed by those that it has merged."""
        return [sha for merge in merges for sha in self.added(self.commits[merge].parents[0], merge)]

    def authors_with(self, commit: Commit, earlier: set[str]) -> tuple[Author, ...]:
        """Of the commit, and of those that it has merged."""
        brought = self.between(commit.parents[0], commit.sha) if len(commit.parents) > 1 else [commit]
        return tuple(dict.fromkeys(person for each in brought if each.sha not in earlier for person in each.authors))

    def first_parents(self, head: str) -> Iterator[Commit]:
        commit = self.commits[head]
        yield commit
        while commit.parents:
            commit = self.commits[commit.parents[0]]
            yield commit

    def _commit(self, parents: tuple[str, ...], authors: tuple[Author, ...], files: tuple[str, ...]) -> str:
        sha = hashlib.sha256(f"{self.facts.id} {len(self.commits)}".encode()).hexdigest()[:40]
        self.commits[sha], self.changes[sha] = Commit(sha=sha, parents=parents, authors=authors), files
        return sha

    def _tick(self) -> datetime:
        self.now += timedelta(seconds=1)
        return self.now


class FakeGitServer:
    """Implements GitServer."""

    def __init__(self) -> None:
        self.repositories: dict[str, FakeRepository] = {}
        self.error: PortError | None = None
        """Set it, and every call raises it."""
        self.calls = 0
        self._created = 0

    def create(self, path: str = "bank/payments") -> FakeRepository:
        """A new repository with a new ID, also if there was one of that name."""
        self._created += 1
        self.repositories[path.lower()] = FakeRepository(path, str(1000 + self._created))
        return self.repositories[path.lower()]

    async def repository(self, path: str) -> Repository:
        return self._find(path).facts

    async def contains(self, repository: Repository, branch: str, commit: str) -> bool:
        found = self._find(repository.path, commit)
        return branch in found.branches and commit in found.ancestors(found.branches[branch])

    async def branch(self, repository: Repository, name: str) -> str | None:
        return self._find(repository.path).branches.get(name)

    async def between(self, repository: Repository, base: str, head: str) -> Mapping[str, Commit]:
        return {commit.sha: commit for commit in self._find(repository.path, base, head).between(base, head)}

    async def merge_bases(self, repository: Repository, one: str, other: str) -> Sequence[str]:
        found = self._find(repository.path, one, other)
        common = found.ancestors(one) & found.ancestors(other)
        return sorted(common - {parent for sha in common for parent in found.commits[sha].parents})

    async def is_clean_merge(self, repository: Repository, commit: Commit) -> bool:
        files = self._find(repository.path).files
        return len(commit.parents) == 2 and files(commit.sha) == files(commit.parents[0]) | files(commit.parents[1])

    async def keeps_changes(self, repository: Repository, base: str, head: str, result: str) -> bool:
        files = self._find(repository.path).files
        return files(head) - files(base) <= files(result)

    async def heads(self, repository: Repository, branch: str, commits: Container[str]) -> Heads:
        pushes = [
            each for each in self._find(repository.path).pushes if each.branch == branch and each.after in commits
        ]
        heads = (sha for each in reversed(pushes) for sha in (each.after, each.before) if sha)
        return Heads(tuple(dict.fromkeys(heads)), is_complete=True)

    async def pushed_files(self, repository: Repository, commit: Commit) -> PushedFiles | None:
        found = self._find(repository.path)
        push = next((each for each in found.pushes if each.after == commit.sha), None)
        is_plain = push is not None and len(commit.parents) == 1
        return PushedFiles(account=push.account, paths=found.changes[commit.sha]) if is_plain else None

    async def tag(self, repository: Repository, name: str) -> str | None:
        return self._find(repository.path).tags.get(name)

    async def first_parents(self, repository: Repository, base: str, head: str) -> Sequence[Commit] | None:
        found = self._find(repository.path, base, head)
        if base not in found.ancestors(head):
            return None
        earlier = found.ancestors(base)
        path = [commit for commit in found.first_parents(head) if commit.sha not in earlier]
        return [replace(commit, authors=found.authors_with(commit, earlier)) for commit in path]

    async def pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        for pull in self._find(repository.path).pulls.values():
            if pull.merged and pull.merged.merge_commit == commit.sha:
                return replace(pull.merged, reviews=tuple(pull.reviews))
        return None

    async def close(self) -> None:
        pass

    def _find(self, path: str, *commits: str) -> FakeRepository:
        self.calls += 1
        if self.error:
            raise self.error
        found = self.repositories.get(path.lower())
        if found is None or any(commit not in found.commits for commit in commits):
            msg = f"git.example has no repository {path}, or not that commit"
            raise GoneError(msg)
        return found
