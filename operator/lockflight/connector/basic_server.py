"""Adapts a GitServer that can only list first parents to the larger interface ``ReadsAllCommits``.

What the server cannot tell, such as whether a merge is clean, is answered with "unknown" or "no", which is safe.
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import replace

from lockflight.ports.errors import GoneError
from lockflight.ports.git_servers import (
    MAX_COMMITS,
    Commit,
    GitServer,
    Heads,
    PullRequest,
    PushedFiles,
    Repository,
    TooLongError,
    UnprocessableError,
)


class BasicServer:
    """Implements ReadsAllCommits. It knows no contents and no heads of branches, and vouches for none."""

    def __init__(self, server: GitServer) -> None:
        self._server = server
        self.repository, self.contains, self.tag = server.repository, server.contains, server.tag
        self.first_parents, self.close = server.first_parents, server.close

    async def pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """See GitServer."""
        pull = await self._server.pull_request(repository, commit)
        return pull and replace(pull, is_clean_merge=pull.is_merged_unchanged and commit.parents[1:] == (pull.head,))

    async def between(self, repository: Repository, base: str, head: str) -> Mapping[str, Commit]:
        """Return the commits from ``base`` to ``head``. Raises GoneError unless one contains the other."""
        line = await self.first_parents(repository, base, head)
        if line is None and not await self._has(repository, base, head):
            msg = f"it is not known where {base[:12]} and {head[:12]} part"
            raise GoneError(msg)
        commits = {commit.sha: commit for commit in line or ()}
        pending = list(commits.values())
        while pending:
            child = pending.pop()
            for parent in child.parents[1:]:
                if parent not in commits and not await self._has(repository, base, parent):
                    merged = await self._merged(repository, base, child.sha, parent)
                    pending += (new := [commit for commit in merged if commit.sha not in commits])
                    commits |= {commit.sha: commit for commit in new}
            if len(commits) > MAX_COMMITS:
                msg = f"more than {MAX_COMMITS} commits"
                raise TooLongError(msg)
        # A commit that the list leaves out would escape every check.
        for end in {head, *(parent for commit in commits.values() for parent in commit.parents)} - commits.keys():
            if not await self._has(repository, base, end):
                msg = f"the commits up to {end[:12]} cannot be listed"
                raise UnprocessableError(msg)
        return commits

    async def _merged(self, repository: Repository, base: str, merge: str, parent: str) -> list[Commit]:
        """Return the first parents of the branch that ``merge`` has merged, from ``parent`` back to ``base``."""
        lacking = await self.first_parents(repository, parent, merge)
        if not lacking or not lacking[-1].parents:
            return []
        line = list(await self.first_parents(repository, lacking[-1].parents[0], parent) or ())
        while line and await self._has(repository, base, line[-1].sha):
            line.pop()
        return line

    async def _has(self, repository: Repository, head: str, commit: str) -> bool:
        """Whether ``commit`` is ``head`` or one of its ancestors."""
        return head == commit or await self.first_parents(repository, commit, head) is not None

    async def keeps_changes(self, repository: Repository, base: str, head: str, result: str) -> bool:
        """Return True only if ``head`` has no changes, or is ``result`` itself."""
        return head == result or await self._has(repository, base, head)

    async def branch(self, repository: Repository, name: str) -> str | None:
        """Return None, because the head is unknown. It still fails if the server is down."""
        del name
        await self.repository(repository.path)
        return None

    async def merge_bases(self, repository: Repository, one: str, other: str) -> Sequence[str]:
        del repository, one, other
        return ()

    async def heads(self, repository: Repository, branch: str, commits: Container[str]) -> Heads:
        del repository, branch, commits
        return Heads()

    async def is_clean_merge(self, repository: Repository, commit: Commit) -> bool:
        del repository, commit
        return False

    async def pushed_files(self, repository: Repository, commit: Commit) -> PushedFiles | None:
        del repository, commit
        return None
