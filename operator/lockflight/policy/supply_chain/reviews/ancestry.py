"""Builds the commit graph of a release, to tell which commits each merge has brought to its branch.

A ``Merge`` is what one pull request or one direct push has added to a branch, as the Git server has reported it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from lockflight.api.reviews import Merge


def head_before(merge: Merge) -> str | None:
    """Return the commit at which the merge's branch was before the merge."""
    return merge.onto or next(iter(merge.parents or ()), None)


def merged_head(merge: Merge) -> str | None:
    """Return the last commit that a pull request merged. None if its commits were copied, as by a squash."""
    pull = merge.pull_request
    if pull is None or merge.parents is None:
        return None
    if merge.parents[1:] == (pull.head,) or pull.head == merge.commits[0]:
        return pull.head
    return merge.commits[0] if merge.parents[1:] or merge.onto else None


class Ancestry:
    """The ancestors of each commit, stored as a bit set. ``merges`` must list each merge before its parents."""

    def __init__(self, merges: Sequence[Merge]) -> None:
        listed = {commit for merge in merges for commit in merge.commits}
        self.ends = tuple(dict.fromkeys(each for merge in merges for each in merge.parents or () if each not in listed))
        """The parents at which the commits end. It is not known how they relate, or which branches have them."""
        self.line = dict(_own_line(merges))
        """The commits at which the branch of the release has been, as far as its first parents tell, newest first."""
        self._commits = list(self.ends)
        self._ancestors = {end: 1 << index for index, end in enumerate(self.ends)}
        self._ends = self._reach(self.ends)
        for merge in reversed(merges):
            parents: Sequence[str] = merge.parents or ()
            for commit in reversed(merge.commits):
                self._ancestors[commit] = self._reach(parents) | 1 << len(self._commits)
                self._commits.append(commit)
                parents = (commit,)

    def brought_by(self, merge: Merge) -> Mapping[str, None]:
        """Return the commits that the merge's branch lacked before it, without the merge's own."""
        bits = self._reach(merge.parents or ()) & ~self._reach([head_before(merge)]) & ~self._ends
        brought: dict[str, None] = {}
        while bits:
            brought[self._commits[index := bits.bit_length() - 1]] = None
            bits ^= 1 << index
        return brought

    def has(self, head: str, commit: str) -> bool:
        """Whether the commit is known to be ``head``, or an ancestor of it."""
        own = self._reach([commit])
        return bool(own) and self._reach([head]) & own == own

    def carrier_of(self, commit: str) -> Merge | None:
        """Return the merge that brought the commit to the release's own branch (``line``)."""
        own = self._reach([commit])
        return next((merge for each, merge in reversed(self.line.items()) if self._ancestors[each] & own == own), None)

    def shared(self, base: str, head: str, others: Iterable[str | None]) -> Iterator[str]:
        """Yield the newest commits that ``head`` adds to ``base``, and that one of ``others`` has without ``head``."""
        own = self._reach([head])
        earlier = self._reach(each for each in others if self._ancestors.get(each or "", 0) & own != own)
        bits = own & earlier & ~self._reach([base])
        while bits:
            yield (commit := self._commits[bits.bit_length() - 1])
            bits &= ~self._ancestors[commit]

    def _reach(self, commits: Iterable[str | None]) -> int:
        bits = 0
        for commit in commits:
            bits |= self._ancestors.get(commit or "", 0)
        return bits


def _own_line(merges: Sequence[Merge]) -> Iterator[tuple[str, Merge]]:
    following = merges[0].commits[0] if merges else None
    for merge in merges:
        if following is not None and following in merge.commits:
            yield from ((commit, merge) for commit in merge.commits[merge.commits.index(following) :])
            following = head_before(merge)
