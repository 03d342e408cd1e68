"""Checks through a Git server's API whether a merge commit has exactly the changes of its parents.

Otherwise, somebody could hide unreviewed code in a merge. Running Git would need a clone of each repository, so files
are compared by their hashes, folder by folder, and only what differs is read.

Several merge bases are merged first, as Git does: a merge that is clean from only one of them could bring back what the
other side has removed. Renames are not followed, so a rename on one side and an edit on the other is not clean.
"""

import asyncio
import hashlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from difflib import SequenceMatcher
from typing import Final, NamedTuple

FOLDER: Final = "040000"
_PLAIN_FILES: Final = ("100644", "100755")
_MAX_READS: Final = 400
"""How many folders and files one comparison may read."""
_MAX_BYTES: Final = 2 << 20
"""The largest file that is merged line by line when both sides have changed it."""
_CONFLICT: Final = b"\0\n"
"""Stands for the lines in which two merge bases disagree. No text has this line."""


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
_IN_CONFLICT: Final = Entry("conflict", "")


class Contents:
    """Makes one comparison. Its methods raise NotComparableError, and the errors of the functions that read."""

    def __init__(
        self,
        read_folder: Callable[[Folder], Awaitable[Mapping[str, Entry]]],
        read_file: Callable[[str], Awaitable[bytes]],
    ) -> None:
        self._read_folder, self._read_file = read_folder, read_file
        self._folders: dict[str, Mapping[str, Entry]] = {}
        self._places: dict[str, Folder] = {}
        self._merged_texts: dict[str, bytes] = {}
        self._reads = 0

    async def merge_of_bases(self, base: str | None, one: str, other: str) -> str:
        """Merge two merge bases in memory, as Git does. The result serves as a commit in the other methods.

        Where they conflict, it has what no commit has, so that a later merge is clean only if its sides agree there.
        """
        return (await self._merged_folder([Entry(FOLDER, base) if base else None, *_roots(one, other)])).id

    async def is_merge(self, base: str, ours: str, theirs: str, result: str) -> bool:
        """Whether ``result`` is ``ours`` with the changes from ``base`` to ``theirs``, and with nothing else."""
        return await self._is_merged_folder(_roots(base, ours, theirs, result))

    async def shows_merge(self, start: str, base: str, ours: str, theirs: str) -> bool:
        """Whether the diff from ``start`` to ``theirs`` shows every place that a merge from ``base`` changes."""
        return start == base or await self._shows_folder(_roots(start, base, ours, theirs))

    async def keeps(self, base: str, changed: str, result: str) -> bool:
        """Whether ``result`` has the changes from ``base`` to ``changed``, whatever else it has."""
        return changed in (base, result) or await self._keeps_folder(_roots(base, changed, result))

    async def changed_files(self, old: str, new: str, limit: int) -> tuple[str, ...]:
        """The paths that differ, if they are no more than ``limit``."""
        paths = []
        async for path in self._changed("", _roots(old, new)):
            paths.append(path)
            if len(paths) > limit:
                raise NotComparableError
        return tuple(paths)

    async def _changed(self, folder: str, entries: _Entries) -> AsyncIterator[str]:
        for name, (old, new) in await self._children(entries):
            path = _joined(folder, name)
            if old != new and _are_folders((old, new)):
                async for each in self._changed(path, (old, new)):
                    yield each
            elif old != new and any(each and each.mode not in _PLAIN_FILES for each in (old, new)):
                # A link or a submodule brings content that its name does not tell.
                raise NotComparableError
            elif old != new:
                yield path

    async def _keeps_folder(self, entries: _Entries) -> bool:
        for _, children in await self._children(entries):
            base, changed, result = children
            if changed in (base, result):
                continue
            if _are_folders(children):
                is_kept = await self._keeps_folder(children)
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

    async def _is_merged_folder(self, entries: _Entries) -> bool:
        for _, children in await self._children(entries):
            base, ours, theirs, result = children
            if ours in (base, theirs):
                is_merged = result == theirs
            elif theirs == base:
                is_merged = result == ours
            elif _are_folders(children):
                is_merged = await self._is_merged_folder(children)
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
        if result.mode != _merged_mode(base, ours, theirs):
            return False
        *versions, merged = [await self._file(each.id) for each in files]
        return await asyncio.to_thread(merge_lines, *versions) == merged

    async def _merged_folder(self, entries: _Entries) -> Entry:
        merged: dict[str, Entry] = {}
        for name, children in await self._children(entries):
            base, ours, theirs = children
            if ours in (base, theirs):
                entry = theirs
            elif theirs == base:
                entry = ours
            elif _are_folders(children):
                entry = await self._merged_folder(children)
            else:
                entry = await self._merged_file(children)
            if entry:
                merged[name] = entry
        folder = Entry(FOLDER, f"merged-{len(self._folders)}")
        self._folders[folder.id] = merged
        return folder

    async def _merged_file(self, entries: _Entries) -> Entry:
        files = [each for each in entries if each and each.mode in _PLAIN_FILES]
        texts = [text for each in files if (text := await self._text(each.id)) is not None]
        if len(texts) < len(entries):
            return _IN_CONFLICT
        merged, _ = await asyncio.to_thread(_merge_with_conflicts, *texts)
        algorithm = "sha1" if len(files[0].id) == 40 else "sha256"
        blob = hashlib.new(algorithm, b"blob %d\0%b" % (len(merged), merged), usedforsecurity=False).hexdigest()
        self._merged_texts[blob] = merged
        return Entry(_merged_mode(*files), blob)

    async def _shows_folder(self, entries: _Entries) -> bool:
        for _, children in await self._children(entries):
            start, base, ours, theirs = children
            if start == base or theirs in (base, ours):
                continue
            if start == theirs:
                return False
            if not await (self._shows_folder if _are_folders(children) else self._shows_file)(children):
                return False
        return True

    async def _shows_file(self, entries: _Entries) -> bool:
        files = [each for each in entries if each and each.mode in _PLAIN_FILES]
        texts = [text for each in files if (text := await self._text(each.id)) is not None]
        if len(texts) < len(entries):
            # A diff shows such a file as a whole.
            return True
        start, base, ours, theirs = files
        hides_mode = start.mode == theirs.mode and _merged_mode(base, ours, theirs) != ours.mode
        return not hides_mode and await asyncio.to_thread(_shows_lines, *texts)

    async def _children(self, entries: _Entries) -> list[tuple[str, _Entries]]:
        """The names in any of the versions of a folder, with their version in each."""
        versions = [await self._folder(entry.id) if entry else {} for entry in entries]
        names = sorted({name for each in versions for name in each})
        return [(name, [each.get(name) for each in versions]) for name in names]

    async def _folder(self, tree: str) -> Mapping[str, Entry]:
        """Return the entries of ``tree``, which is a commit, or a folder in one that was read before."""
        if tree not in self._folders:
            self._count_read()
            place = self._places.get(tree, Folder(tree))
            self._folders[tree] = await self._read_folder(place)
            for name, entry in self._folders[tree].items():
                if entry.mode == FOLDER:
                    self._places.setdefault(entry.id, Folder(place.commit, _joined(place.path, name), entry.id))
        return self._folders[tree]

    async def _file(self, blob: str) -> bytes:
        if (text := await self._text(blob)) is None:
            raise NotComparableError
        return text

    async def _text(self, blob: str) -> bytes | None:
        """None if the file is binary, or too large."""
        if blob in self._merged_texts:
            return self._merged_texts[blob]
        self._count_read()
        content = await self._read_file(blob)
        return None if len(content) > _MAX_BYTES or b"\0" in content else content

    def _count_read(self) -> None:
        self._reads += 1
        if self._reads > _MAX_READS:
            raise NotComparableError


def merge_lines(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """The text with the edits of both sides; None if they overlap. An edit that both have made counts once."""
    text, has_conflicts = _merge_with_conflicts(base, ours, theirs)
    return None if has_conflicts else text


def _merge_with_conflicts(base: bytes, ours: bytes, theirs: bytes) -> tuple[bytes, bool]:
    """The merged text, and whether edits overlap. _CONFLICT takes their place."""
    lines, has_conflicts = base.splitlines(keepends=True), False
    edits: list[_Edit] = []
    for edit in sorted({edit for side in (ours, theirs) for edit in _edits(lines, side.splitlines(keepends=True))}):
        if edits and (edit.start < edits[-1].end or edit.start == edits[-1].start):
            edits[-1], has_conflicts = _Edit(edits[-1].start, max(edits[-1].end, edit.end), (_CONFLICT,)), True
        else:
            edits.append(edit)
    for edit in reversed(edits):
        lines[edit.start : edit.end] = edit.lines
    return b"".join(lines), has_conflicts


def _shows_lines(start: bytes, base: bytes, ours: bytes, theirs: bytes) -> bool:
    """Whether each edit that only ``theirs`` makes to ``base`` lies within one that it makes to ``start``.

    That one has to remove as many lines, or the loss of what only ``base`` has would hide behind it.
    """
    first, old, own, new = (each.splitlines(keepends=True) for each in (start, base, ours, theirs))
    shown = [(begin, last, old_end - old_start) for old_start, old_end, begin, last in _changes(first, new)]
    shared = set(_edits(old, own))
    return all(
        any(low <= begin and last <= high and old_end - old_start <= removed for low, high, removed in shown)
        for old_start, old_end, begin, last in _changes(old, new)
        if _Edit(old_start, old_end, tuple(new[begin:last])) not in shared
    )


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


def _changes(old: Sequence[bytes], new: Sequence[bytes]) -> list[tuple[int, int, int, int]]:
    """Where each change begins and ends in the old lines, and in the new ones."""
    return [each[1:] for each in SequenceMatcher(None, old, new).get_opcodes() if each[0] != "equal"]


def _edits(old: Sequence[bytes], new: Sequence[bytes]) -> list[_Edit]:
    return [_Edit(start, end, tuple(new[first:last])) for start, end, first, last in _changes(old, new)]


def _merged_mode(base: Entry, ours: Entry, theirs: Entry) -> str:
    return theirs.mode if ours.mode == base.mode else ours.mode


def _roots(*commits: str) -> list[Entry]:
    return [Entry(FOLDER, each) for each in commits]


def _joined(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name


def _are_folders(entries: _Entries) -> bool:
    return all(each is None or each.mode == FOLDER for each in entries)
