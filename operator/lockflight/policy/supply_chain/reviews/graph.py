"""Walks the Git commits that the connector has read from the server (a "reading"), along all of their parents."""

from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from lockflight.api.reviews import CommitRange, Merge


class Node(NamedTuple):
    """A commit as a reading has it."""

    merge: Merge
    parents: tuple[str, ...]
    """Only the first one if ``merge.parents`` is absent."""


def nodes_in(ranges: Iterable[CommitRange]) -> Iterator[tuple[str, Node]]:
    """Yield each commit in the ranges with its merge and its parents."""
    for each in ranges:
        following = (*(merge.commits[0] for merge in each.merges[1:]), each.base)
        for merge, first_parent in zip(each.merges, following, strict=True):
            for commit, parent in zip(merge.commits, merge.commits[1:], strict=False):
                yield commit, Node(merge, (parent,))
            yield merge.commits[-1], Node(merge, (first_parent,) if merge.parents is None else merge.parents)


def walk(
    head: str, parents_of: Callable[[str], Sequence[str] | None], stop_at: Container[str] = ()
) -> tuple[list[str], list[str]]:
    """The commits from ``head`` back, each before its parents, and where they end: at ``stop_at``, or unknown ones."""
    parents: dict[str, Sequence[str]] = {}
    ends: dict[str, None] = {}
    pending = [head]
    while pending:
        if (commit := pending.pop()) in parents:
            continue
        found = None if commit in stop_at else parents_of(commit)
        if found is None:
            ends[commit] = None
        else:
            parents[commit] = found
            pending += found
    children = Counter(parent for each in parents.values() for parent in each)
    commits, ready = [], [head] if head in parents and not children[head] else []
    while ready:
        commits.append(commit := ready.pop())
        for parent in parents[commit]:
            children[parent] -= 1
            if parent in parents and not children[parent]:
                ready.append(parent)
    # The commits may come from an evidence pack, which is untrusted, and may describe a cycle.
    return commits, [*ends, *(parents.keys() - set(commits))]


def first_parent_line(head: str, parents_of: Callable[[str], Sequence[str] | None]) -> tuple[list[str], str | None]:
    """Walk like ``walk`` along first parents only. Also return the commit that follows them, if there is one."""

    def first_parent(commit: str) -> Sequence[str] | None:
        parents = parents_of(commit)
        return parents and parents[:1]

    commits, ends = walk(head, first_parent)
    return commits, next(iter(ends), None)


def merges_of(commits: Sequence[str], nodes: Mapping[str, Node]) -> tuple[Merge, ...]:
    """The merges of the commits that ``walk`` has found, each cut to those."""
    merges, listed = [], set(commits)
    for _, group in groupby(commits, lambda commit: id(nodes[commit].merge)):
        part = tuple(group)
        merge, parents = nodes[part[-1]]
        if merge.pull_request is not None and merge.commits[0] not in listed:
            # Nobody has reviewed the state in the middle of a rebase.
            merge = merge.with_fields(pull_request=merge.pull_request.with_fields(merged_by_hand=True))
        if part != merge.commits:
            merge = merge.with_fields(commits=part, parents=None if merge.parents is None else parents)
        merges.append(merge)
    return tuple(merges)
