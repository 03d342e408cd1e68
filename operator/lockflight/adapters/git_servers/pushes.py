"""Finds out who pushed to a branch, and when, from the Git server's own log of pushes.

Nobody may approve their own code, and the names and dates in commits are whatever their authors chose. A pull request's
own list omits whoever pushed before it was opened, and does not show that a merge was made by hand.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Container, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.adapters.git_servers.http import Query
from lockflight.ports.git_servers import Commit, Heads

MAX_PAGES: Final = 400
"""How many pages of one log are read. Older pushes are unknown."""
_MAX_EARLIER_PAGES: Final = 10
"""How far the log is searched for an earlier push of commits that it has shown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Push:
    """A branch has moved."""

    branch: str
    before: str | None
    """None if this created the branch."""
    after: str | None
    """None if the server logs a creation apart from its push, as Gitea does."""
    account: str | None
    at: datetime
    is_server_merge: bool = False
    """Whether the server itself has made this push by merging. Only GitHub tells that."""
    is_forced: bool | None = None
    """Whether it dropped commits from the branch. None if the server does not tell."""


Page = tuple[Sequence[Push], Query | None]
"""Pushes, newest first, and the query for older ones."""


class PushLog:
    """The log of a repository's pushes. Each page is read once, and only when it is needed."""

    def __init__(self, read: Callable[[Query], Awaitable[Page]], first: Query) -> None:
        self._read = read
        self._following: Query | None = first
        self._pages: list[Sequence[Push]] = []
        self._lock = asyncio.Lock()

    async def pages(self) -> AsyncIterator[Sequence[Push]]:
        """Yield the pages of pushes, newest first."""
        for number in range(MAX_PAGES):
            async with self._lock:
                if number == len(self._pages):
                    if self._following is None:
                        return
                    pushes, self._following = await self._read(self._following)
                    self._pages.append(pushes)
            yield self._pages[number]

    async def since(self, time: datetime) -> list[Push]:
        """Return the pushes since that time, newest first."""
        found: list[Push] = []
        async for page in self.pages():
            found += [push for push in page if push.at >= time]
            if page and page[-1].at < time:
                break
        return found

    async def head_at(self, branch: str, time: datetime) -> str | None:
        """Where the branch was at that time. None if the log does not tell."""
        async for page in self.pages():
            for push in page:
                if push.branch == branch and push.at <= time and push.after:
                    return push.after
        return None

    async def heads(self, branch: str, tip: str | None, commits: Container[str]) -> Heads:
        """Return the ``commits`` at which the branch has pointed since it was created, and its head before them."""
        found: list[str] = []
        expected, is_complete, has_moved = tip, True, False
        async for page in self.pages():
            for push in (each for each in page if each.branch == branch):
                expected, is_complete = push.before, is_complete and push.after in (expected, None)
                has_moved = has_moved or push.after is not None
                if push.after and (found or push.after in commits):
                    found.append(push.after)
                if push.before is None or (found and found[-1] not in commits):
                    return Heads(tuple(found), is_complete and has_moved)
        return Heads(tuple(found))

    async def first_pushes(self, commits: Collection[Commit]) -> dict[str, Push]:
        """By commit, the oldest push to any branch that ended in it."""
        wanted, unseen = {commit.sha for commit in commits}, _fork_points(commits)
        found: dict[str, Push] = {}
        pages = 0
        async for page in self.pages():
            for push in page:
                if push.after in wanted:
                    found[push.after] = push
                elif found and push.before and push.after:
                    # No commit reaches the server before its parents.
                    unseen.discard(push.after)
            pages += bool(found)
            if found and (not unseen or pages > _MAX_EARLIER_PAGES):
                break
        return found

    async def leading_to(
        self, branch: str, head: str, commits: Collection[Commit], until: datetime
    ) -> list[Push] | None:
        """The pushes that brought ``commits`` to a branch, newest first. None if one is missing, or has no account.

        It ends where the branch was created, or left its base: who pushed to ``develop`` last year is no pusher today.
        """
        fork_points = _fork_points(commits)
        found: list[Push] = []
        unused: list[Push] = []
        async for page in self.pages():
            unused += [push for push in page if push.branch == branch and push.at <= until]
            # By hash, because servers do not keep the order of pushes within one second.
            while not _begins(found, unused, fork_points):
                push = next((each for each in unused if each.after == (found[-1].before if found else head)), None)
                if push is None:
                    break
                unused.remove(push)
                found.append(push)
            else:
                return found if all(push.account for push in found) else None
        return None


def _fork_points(commits: Collection[Commit]) -> set[str]:
    """Return the parents outside ``commits``: the commits of the base branch on which they are built."""
    return {parent for commit in commits for parent in commit.parents} - {commit.sha for commit in commits}


def _begins(found: Sequence[Push], older: Sequence[Push], fork_points: Collection[str]) -> bool:
    """Whether ``found`` has reached the first push: one that created the branch, or began at a fork point."""
    if not found:
        return False
    first = found[-1]
    # If the log grows between two pages, the second repeats the end of the first.
    previous = next((each for each in older if each not in found), None)
    follows_creation = previous is not None and previous.after is None and previous.account == first.account
    return first.before is None or first.before in fork_points or follows_creation
