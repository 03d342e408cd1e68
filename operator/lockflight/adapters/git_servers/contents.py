"""Compares the files of commits by their hashes, folder by folder. Only what differs is read."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import pairwise
from typing import Final, NamedTuple

FOLDER: Final = "040000"
_PLAIN_FILES: Final = ("100644", "100755")
_MAX_READS: Final = 400
"""For one comparison."""
_MAX_BYTES: Final = 2 << 20
"""Of a file that both sides have changed."""


class Entry(NamedTuple):
    """A file or a folder, as ``git ls-tree`` lists it."""

    mode: str
    id: str


class Folder(NamedTuple):
    """Servers find a folder by its hash, or by its commit and path."""

    commit: str
    path: str = ""
    id: str | None = None
    """None for the root."""


class _Edit(NamedTuple):
    start: int
    end: int
    lines: tuple[bytes, ...]


class NotComparableError(Exception):
    """A folder or a file is too large, or too much differs."""


_Entries = Sequence[Entry | None]


class Contents:
    """Answers one question. Its methods raise NotComparableError, and what the two functions raise."""

    def __init__(
        self,
        read_folder: Callable[[Folder], Awaitable[Mapping[str, Entry]]],
        read_file: Callable[[str], Awaitable[bytes]],
    ) -> None:
        self._read_folder, self._read_file = read_folder, read_file
        self._folders: dict[str, Mapping[str, Entry]] = {}
        self._reads = 0

    async def is_merge(self, base: str, ours: str, theirs: str, result: str) -> bool:
        """Whether ``result`` is ``ours`` with the changes from ``base`` to ``theirs``, and with nothing else."""
        commits = (base, ours, theirs, result)
        return await self._is_merged_folder(commits, "", [Entry(FOLDER, each) for each in commits])

    async def keeps(self, base: str, changed: str, result: str) -> bool:
        """Whether ``result`` has the changes from ``base`` to ``changed``, whatever else it has."""
        commits = (base, changed, result)
        return changed in (base, result) or await self._keeps_folder(
            commits, "", [Entry(FOLDER, each) for each in commits]
        )

    async def changed_files(self, old: str, new: str, limit: int) -> tuple[str, ...]:
        """The paths that differ, if they are no more than ``limit``."""
        paths = []
        async for path in self._changed((old, new), "", [Entry(FOLDER, old), Entry(FOLDER, new)]):
            paths.append(path)
            if len(paths) > limit:
                raise NotComparableError
        return tuple(paths)

    async def _changed(self, commits: Sequence[str], folder: str, entries: _Entries) -> AsyncIterator[str]:
        for path, (old, new) in await self._children(commits, folder, entries):
            if old != new and _are_folders((old, new)):
                async for each in self._changed(commits, path, (old, new)):
                    yield each
            elif old != new and any(each and each.mode not in _PLAIN_FILES for each in (old, new)):
                # A link or a submodule brings content that its name does not tell.
                raise NotComparableError
            elif old != new:
                yield path

    async def _keeps_folder(self, commits: Sequence[str], folder: str, entries: _Entries) -> bool:
        for path, children in await self._children(commits, folder, entries):
            base, changed, result = children
            if changed in (base, result):
                continue
            if _are_folders(children):
                is_kept = await self._keeps_folder(commits, path, children)
            else:
                is_kept = await self._keeps_file(base, changed, result)
            if not is_kept:
                return False
        return True

    async def _keeps_file(self, base: Entry | None, changed: Entry | None, result: Entry | None) -> bool:
        versions = (base, changed, result)
        if changed is None or result is None or any(each and each.mode not in _PLAIN_FILES for each in versions):
            return False
        if base and changed.mode not in (base.mode, result.mode):
            return False
        return await asyncio.to_thread(keeps_lines, *[await self._file(each.id) if each else b"" for each in versions])

    async def _is_merged_folder(self, commits: Sequence[str], folder: str, entries: _Entries) -> bool:
        for path, children in await self._children(commits, folder, entries):
            base, ours, theirs, result = children
            if ours in (base, theirs):
                is_merged = result == theirs
            elif theirs == base:
                is_merged = result == ours
            elif _are_folders(children):
                is_merged = await self._is_merged_folder(commits, path, children)
            else:
                is_merged = await self._is_merged_file(children)
            if not is_merged:
                return False
        return True

    async def _is_merged_file(self, entries: _Entries) -> bool:
        files = [each for each in entries if each and each.mode in _PLAIN_FILES]
        if len(files) < len(entries):
            return False
        base, ours, theirs, result = files
        if result.mode != (theirs.mode if ours.mode == base.mode else ours.mode):
            return False
        *versions, merged = [await self._file(each.id) for each in files]
        return await asyncio.to_thread(merge_lines, *versions) == merged

    async def _children(self, commits: Sequence[str], path: str, entries: _Entries) -> list[tuple[str, _Entries]]:
        """What any of the versions of a folder contains, with its version in each."""
        for commit, entry in zip(commits, entries, strict=True):
            if entry and entry.id not in self._folders:
                self._count_read()
                self._folders[entry.id] = await self._read_folder(Folder(commit, path, entry.id if path else None))
        versions = [self._folders[entry.id] if entry else {} for entry in entries]
        names = sorted({name for each in versions for name in each})
        return [(f"{path}/{name}" if path else name, [each.get(name) for each in versions]) for name in names]

    async def _file(self, blob: str) -> bytes:
        self._count_read()
        content = await self._read_file(blob)
        if len(content) > _MAX_BYTES or b"\0" in content:
            raise NotComparableError
        return content

    def _count_read(self) -> None:
        self._reads += 1
        if self._reads > _MAX_READS:
            raise NotComparableError


def merge_lines(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """The text with the edits of both sides; None if they overlap. An edit that both have made counts once."""
    lines = base.splitlines(keepends=True)
    edits = sorted({edit for side in (ours, theirs) for edit in _edits(lines, side.splitlines(keepends=True))})
    if any(later.start < earlier.end or later.start == earlier.start for earlier, later in pairwise(edits)):
        return None
    for edit in reversed(edits):
        lines[edit.start : edit.end] = edit.lines
    return b"".join(lines)


def keeps_lines(base: bytes, changed: bytes, result: bytes) -> bool:
    """Whether ``result`` has every line that ``changed`` adds to ``base``, and has got back none that it removes."""
    old, new, last = (each.splitlines(keepends=True) for each in (base, changed, result))
    (removed, added), (removed_later, added_later) = _differing(old, new), _differing(new, last)
    removed_in_all, added_in_all = _differing(old, last)
    gone, restored = Counter(old[index] for index in removed), {last[index] for index in added_later - added_in_all}
    # A move that is undone can look like the move of other lines.
    stay_gone = restored.isdisjoint(gone) and gone <= Counter(old[index] for index in removed_in_all)
    return stay_gone and added.isdisjoint(removed_later)


def _differing(old: Sequence[bytes], new: Sequence[bytes]) -> tuple[set[int], set[int]]:
    """The positions of the lines that only the one has, and those that only the other has."""
    removed, added = set(range(len(old))), set(range(len(new)))
    for start, first, size in SequenceMatcher(None, old, new).get_matching_blocks():
        removed.difference_update(range(start, start + size))
        added.difference_update(range(first, first + size))
    return removed, added


def _edits(old: Sequence[bytes], new: Sequence[bytes]) -> list[_Edit]:
    operations = SequenceMatcher(None, old, new).get_opcodes()
    return [
        _Edit(start, end, tuple(new[first:last])) for kind, start, end, first, last in operations if kind != "equal"
    ]


def _are_folders(entries: _Entries) -> bool:
    return all(each is None or each.mode == FOLDER for each in entries)
