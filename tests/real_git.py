"""A repository that real git merges, behind what all adapters share. Like Gitea, it vouches for no merge."""

import os
import subprocess
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cache

from lockflight.adapters.git_servers.contents import Entry
from lockflight.adapters.git_servers.http import GitHttp
from lockflight.adapters.git_servers.pushes import Push, PushLog
from lockflight.adapters.git_servers.server import Merged, Proposal, Server, fast_forwarded
from lockflight.ports.git_servers import Author, Commit, Decision, Repository, Review
from tests.fakes.clock import FakeClock

SHARED = "src/settings"
"""A file with many lines, of which ``line=`` changes one."""


@dataclass
class Pull:
    number: int
    opener: str
    branch: str
    base: str
    earlier_bases: list[tuple[datetime, str]] = field(default_factory=list)
    reviews: list[Review] = field(default_factory=list)
    merge_commit: str = ""
    head: str = ""
    onto: str = ""
    merged_at: datetime | None = None


class RealRepository:
    """People act as on ``FakeRepository``."""

    def __init__(self, folder):
        self.folder, self.now = folder, datetime(2026, 11, 1, tzinfo=UTC)
        self.branches, self.pushes, self.pulls, self._count = {}, [], [], 0
        self.read = cache(self.git)
        """For questions about hashes, whose answers never change."""
        self.git("init", "--quiet", "--bare")
        lines = "".join(f"line {number}\n" for number in range(400))
        self.first = self.commit(self._tree(None, SHARED, lines), [], "founder")
        self.move("main", self.first, "founder")

    def git(self, *arguments, text="", by="founder"):
        people = {"NAME": by, "EMAIL": f"{by}@bank.example"}
        variables = {f"GIT_{role}_{key}": value for role in ("AUTHOR", "COMMITTER") for key, value in people.items()}
        variables |= {"PATH": os.environ["PATH"], "GIT_AUTHOR_DATE": "@1 +0000", "GIT_COMMITTER_DATE": "@1 +0000"}
        done = subprocess.run(
            ["git", *arguments], cwd=self.folder, env=variables, input=text, capture_output=True, text=True, check=True
        )
        return done.stdout

    def commit(self, tree, parents, by):
        self._count += 1
        options = [word for parent in parents for word in ("-p", parent)]
        return self.git("commit-tree", *options, "-m", str(self._count), tree, by=by).strip()

    def edited(self, tree, line=None, text="changed"):
        """The tree with a new file, or with another text in one line of the shared file."""
        if line is None:
            return self._tree(tree, f"src/file-{self._count}", f"{self._count}\n")
        lines = self.read("cat-file", "blob", f"{tree}:{SHARED}").splitlines(keepends=True)
        lines[line] = f"{text} {line}\n"
        return self._tree(tree, SHARED, "".join(lines))

    def merged(self, ours, theirs):
        return self.git("merge-tree", "--write-tree", ours, theirs).strip()

    def bases(self, one, other):
        return self.read("merge-base", "--all", self.branches[one], self.branches[other]).split()

    def move(self, branch, sha, by):
        push = Push(branch=branch, before=self.branches.get(branch), after=sha, account=by, at=self._tick())
        self.pushes.insert(0, push)
        self.branches[branch] = sha
        return sha

    def push(self, branch, by, *, start="main", written_by=None, **change):
        parent = self.branches.get(branch) or self.branches[start]
        return self.move(branch, self.commit(self.edited(parent, **change), [parent], written_by or by), by)

    def push_merge(self, branch, other, by, *, is_evil=False):
        parents = self.branches[branch], self.branches[other]
        tree = self.merged(*parents)
        return self.move(branch, self.commit(self.edited(tree) if is_evil else tree, parents, by), by)

    def open(self, branch, by, base="main"):
        self.pulls.append(Pull(len(self.pulls) + 1, by, branch, base))
        return self.pulls[-1]

    def retarget(self, pull, base):
        pull.earlier_bases.append((self._tick(), pull.base))
        pull.base = base

    def review(self, pull, by):
        head = self.branches[pull.branch]
        pull.reviews.append(
            Review(account=by, decision=Decision.APPROVED, at=self._tick(), can_write=True, commit=head)
        )

    def merge(self, pull, style="merge"):
        """``merge``, ``squash``, ``fast-forward``, or ``by-hand``, which adds a file."""
        pull.onto, pull.head = self.branches[pull.base], self.branches[pull.branch]
        tree = self.merged(pull.onto, pull.head)
        parents = [pull.onto] if style == "squash" else [pull.onto, pull.head]
        pull.merge_commit = self.commit(self.edited(tree) if style == "by-hand" else tree, parents, pull.opener)
        pull.merge_commit = pull.head if style == "fast-forward" else pull.merge_commit
        self.move(pull.base, pull.merge_commit, pull.opener)
        pull.merged_at = self.now
        return pull.merge_commit

    def added(self, since, head):
        return self.read("rev-list", f"{since}..{head}").split()

    def _tree(self, tree, path, text):
        self.git("read-tree", tree or "--empty")
        blob = self.git("hash-object", "-w", "--stdin", text=text).strip()
        self.git("update-index", "--add", "--cacheinfo", f"100644,{blob},{path}")
        return self.git("write-tree").strip()

    def _tick(self):
        self.now += timedelta(seconds=1)
        return self.now


class RealServer(Server):
    """Takes the place of ``FakeGitServer``. It opens no connection."""

    def __init__(self, folder):
        super().__init__(GitHttp("https://git.example", {}, FakeClock(), lambda: None), FakeClock())
        self._git = RealRepository(folder)

    def create(self):
        return self._git

    async def _repository(self, path):
        return Repository(id="1", path=path)

    async def _branch(self, repository, name):
        return self._git.branches.get(name)

    async def _tag(self, repository, name):
        return None

    async def _is_ancestor(self, repository, commit, head):
        return commit in self._git.read("rev-list", head).split()

    async def _between(self, repository, base, head):
        for line in self._git.read("log", "--format=%H %an %ae %P", f"{base}..{head}").splitlines():
            sha, account, address, *parents = line.split()
            yield Commit(sha=sha, parents=tuple(parents), authors=(Author(address, account),))

    async def _pull_request(self, repository, commit):
        pull = next((each for each in self._git.pulls if each.merge_commit == commit.sha), None)
        if pull is None:
            return None
        own = {each.sha: each async for each in self._between(repository, pull.onto, pull.head)}

        async def base_at(time):
            branch = next(branch for at, branch in pull.earlier_bases if at >= time)
            return await self._log(repository).head_at(branch, time)

        proposal = Proposal(
            number=pull.number,
            base_repository_id="1",
            base_branch=pull.base,
            base=pull.onto,
            head=pull.head,
            head_branch=pull.branch,
            commits=own,
            opener=pull.opener,
            until=pull.merged_at,
            pushes=await self._log(repository).leading_to(pull.branch, pull.head, own.values(), pull.merged_at),
            retargeted=[at for at, _ in pull.earlier_bases],
            base_at=base_at,
            reviews=tuple(pull.reviews),
        )
        if commit.sha == pull.head:
            return await self._facts(repository, proposal, commit.sha, fast_forwarded(own, pull.head, pull.onto))
        is_unchanged = await self._has_changes_of(repository, pull.onto, pull.head, pull.onto, commit.sha)
        return await self._facts(
            repository, proposal, commit.sha, Merged((commit.sha,), pull.onto) if is_unchanged else None
        )

    async def _open(self, repository, number):
        return None

    async def _may_be_listed_later(self, repository, commit):
        return False

    def _log(self, repository):
        async def read(_):
            return self._git.pushes, None

        return PushLog(read, {})

    async def _folder(self, repository, folder):
        lines = (line.split() for line in self._git.read("ls-tree", folder.id or folder.commit).splitlines())
        return {name: Entry(mode, identifier) for mode, _, identifier, name in lines}

    async def _file(self, repository, blob):
        return self._git.read("cat-file", "blob", blob).encode()
