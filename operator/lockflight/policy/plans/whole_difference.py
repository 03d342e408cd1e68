"""Turns a plan's changed fields into the list that approvers see, with secrets masked.

A change's status has a short list with excerpts. The whole list is compressed into one field beside it.
"""

import base64
import binascii
import difflib
import gzip
import json
import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Literal

from lockflight.api.changerequest import FieldChange
from lockflight.api.common import shortened
from lockflight.policy.plans.chance import could_render, outline
from lockflight.policy.plans.comparison import ABSENT, FieldDifference, ObjectChange, as_json
from lockflight.policy.plans.same_text import count_equal
from lockflight.policy.plans.values.secrecy import MASKED

RANDOM: Final = "(differs each time)"
MAX_EXCERPT: Final = 200
"""Characters of a value, of a field's path, and of an object's name in the short list of changes."""

_FIRST: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job", "Pod")
_EACH: Final = 8
"""Fields of one object that are shown before the rest of another."""
_MAX_UNPACKED: Final = 64 * 2**20
_RESERVED: Final = 32 * 1024
_MAX_COMPARED_LINES: Final = 4000
"""More lines are shown as one block, because comparing them can take quadratic time."""
_AFTER_SEPARATOR: Final = re.compile(r"(?<=[,;{])")

Detail = Literal["Values", "Excerpts", "Fields"]


@dataclass(frozen=True, slots=True)
class WholeChange:
    """An object that is added or removed, or a field that changes. Secret values are already masked."""

    object: str
    how: Literal["Added", "Removed", "Changed"]
    field: str | None = None
    old: str | None = None
    new: str | None = None
    random: bool = False
    lines: tuple[str, ...] = ()
    """For two long values: their lines that differ, as in a unified diff. ``old`` and ``new`` are cut then."""
    test: bool = False
    """Whether the object belongs to the chart's tests."""

    def dump(self) -> dict[str, Any]:
        """The same as data for programs, without what is absent."""
        fields = {"object": self.object, "how": self.how, "field": self.field, "old": self.old, "new": self.new}
        optional = {"random": self.random or None, "lines": list(self.lines) or None, "test": self.test or None}
        return {name: value for name, value in (fields | optional).items() if value is not None}

    @property
    def is_long(self) -> bool:
        """Whether the short list of changes has only a part of it."""
        texts = (self.object, self.field, self.old, self.new)
        return bool(self.lines) or any(len(text or "") > MAX_EXCERPT for text in texts)


@dataclass(frozen=True, slots=True)
class WholeDifference:
    """The changes of one plan, with as much detail as there was room for."""

    changes: tuple[WholeChange, ...]
    detail: Detail = "Values"
    more: int = 0
    """How many changes had no room even without their values."""


@dataclass(frozen=True, slots=True)
class LimitedChanges:
    """The changes that fit into a status, and how many were left out."""

    changes: tuple[FieldChange, ...] = ()
    more: int = 0


def whole_changes(objects: Iterable[ObjectChange], hide: Callable[[str], str]) -> Iterator[WholeChange]:
    """The result of ``compare_objects``, field by field. ``hide`` masks values of Secrets in a text."""
    for each in sorted(objects, key=lambda o: ((*_FIRST, o.kind).index(o.kind), o.kind, o.name)):
        name = f"{each.kind} {each.name}"
        if each.old is None or each.new is None:
            yield WholeChange(name, "Removed" if each.new is None else "Added", test=each.is_test)
        for field in each.fields():
            before, after, random = _texts(field, hide)
            old, new = None if field.values.old is ABSENT else before, None if field.values.new is ABSENT else after
            yield WholeChange(name, "Changed", field.path, old, new, random, test=each.is_test)


def _texts(field: FieldDifference, hide: Callable[[str], str]) -> tuple[str, str, bool]:
    """The old and the new value, without secrets and without what a chart generates, and whether that is all of it."""
    if field.is_chance:
        return RANDOM, RANDOM, True
    if field.secret_key:
        is_generated = field.has_same_form or (field.is_random and field.values.old is ABSENT)
        return MASKED, RANDOM if is_generated else MASKED, is_generated
    old, _, new, again = (hide(each if isinstance(each, str) else as_json(each)) for each in field.values)
    if field.is_random:
        old = _without_random_lines(old, new, again) if field.may_have_been_random else old
        new = outline(new, again, RANDOM)
    return (MASKED, MASKED, False) if old == new and len(old) > MAX_EXCERPT else (old, new, new == RANDOM)


def _without_random_lines(old: str, new: str, again: str) -> str:
    """Mask the lines of ``old`` that the new text lacks, because they may contain a generated password."""
    lines, lines_again = new.split("\n"), again.split("\n")
    fixed = set(lines).intersection(lines_again)
    random = [pair for pair in zip(lines, lines_again, strict=False) if pair[0] != pair[1]][:_EACH]

    def masked(line: str) -> str:
        return next((outline(*pair, RANDOM) for pair in random if could_render(line, *pair)), MASKED)

    return "\n".join(line if line in fixed else masked(line) for line in old.split("\n"))


def limit_changes(changes: Iterable[FieldChange], limit: int) -> LimitedChanges:
    """Keep at most ``limit`` changes, distributed over the objects."""
    rows = list(changes)
    count_by_object: dict[str, int] = defaultdict(int)
    rank = []
    for number, row in enumerate(rows):
        rank.append((count_by_object[row.object] // _EACH, number))
        count_by_object[row.object] += 1
    kept_numbers = sorted(number for _, number in sorted(rank)[:limit])
    return LimitedChanges(tuple(rows[number] for number in kept_numbers), len(rows) - len(kept_numbers))


def for_short_list(change: WholeChange) -> FieldChange:
    """The change for the short list: long values are reduced to the first place where they differ."""
    old, new = _excerpts(change.old, change.new)
    field = None if change.field is None else _cut(change.field)
    marks = {"random": change.random or None, "test": change.test or None}
    return FieldChange(object=_cut(change.object), how=change.how, field=field, old=old, new=new, **marks)


def pack(changes: Sequence[WholeChange], max_characters: int) -> str | None:
    """JSON, compressed with gzip, in Base64. Slow: call it in a thread.

    If it is too long, long values are cut, then all values are left out, and then the last changes. None if there is
    no room at all.
    """
    packed = (_packed(difference) for difference in _from_most_to_least_detail(changes))
    return next((text for text in packed if text is not None and len(text) <= max_characters), None)


def room_for_plan(room: int, plans: int) -> int:
    """How many of ``room`` characters the first of ``plans`` may use, so that enough are left for the others."""
    return room - (plans - 1) * min(_RESERVED, room // plans)


def unpack(packed: str) -> WholeDifference | None:
    """What ``pack`` has written; None if it is anything else."""
    try:
        stream = zlib.decompressobj(wbits=31)
        data = json.loads(stream.decompress(base64.b64decode(packed, validate=True), _MAX_UNPACKED))
        changes = tuple(_read_change(entry) for entry in data["changes"])
        return WholeDifference(changes, data["detail"], data["more"]) if stream.eof else None
    except binascii.Error, zlib.error, ValueError, KeyError, TypeError, AttributeError:
        return None


def _read_change(entry: dict[str, Any]) -> WholeChange:
    texts = {name: entry.get(name) for name in ("field", "old", "new")}
    lines, random, test = tuple(entry.get("lines", ())), entry.get("random", False), entry.get("test", False)
    return WholeChange(entry["object"], entry["how"], **texts, random=random, lines=lines, test=test)


def _from_most_to_least_detail(changes: Sequence[WholeChange]) -> Iterator[WholeDifference]:
    yield WholeDifference(tuple(map(with_lines, changes)))
    excerpts = ((change, *_excerpts(change.old, change.new)) for change in changes)
    yield WholeDifference(tuple(replace(change, old=old, new=new) for change, old, new in excerpts), "Excerpts")
    fields = tuple(replace(change, old=None, new=None) for change in changes)
    count = len(fields)
    while count:
        yield WholeDifference(fields[:count], "Fields", len(fields) - count)
        count //= 2


def _packed(difference: WholeDifference) -> str | None:
    """Return the difference compressed, always in the same way; None if it is too large to be read again."""
    changes = [change.dump() for change in difference.changes]
    data = json.dumps({"detail": difference.detail, "more": difference.more, "changes": changes}).encode()
    return base64.b64encode(gzip.compress(data, mtime=0)).decode() if len(data) < _MAX_UNPACKED else None


def with_lines(change: WholeChange) -> WholeChange:
    """The change with the lines that differ, if both values exist and one is long."""
    old, new = change.old, change.new
    if old is None or new is None or max(len(old), len(new)) <= MAX_EXCERPT:
        return change
    lines = tuple(_differing_lines(_lines(old), _lines(new)))
    old, new = _excerpts(old, new)
    return replace(change, old=old, new=new, lines=lines)


def _lines(text: str) -> list[str]:
    """The lines of a text. Long ones, such as compact JSON, are broken after separators."""
    return [
        piece
        for line in text.split("\n")
        for piece in (filter(None, _AFTER_SEPARATOR.split(line)) if len(line) > MAX_EXCERPT else (line,))
    ]


def _differing_lines(old: Sequence[str], new: Sequence[str]) -> Iterator[str]:
    if old == new:
        yield "@@ only line breaks differ @@"
        return
    start = count_equal(old, new)
    end = count_equal(old[start:][::-1], new[start:][::-1])
    # One equal line on each side says where it is.
    start, end = max(start - 1, 0), max(end - 1, 0)
    old, new = old[start : len(old) - end], new[start : len(new) - end]
    groups: Any = [[("replace", 0, len(old), 0, len(new))]]
    if max(len(old), len(new)) <= _MAX_COMPARED_LINES:
        groups = difflib.SequenceMatcher(None, old, new).get_grouped_opcodes(1)
    for group in groups:
        yield f"@@ line {start + group[0][1] + 1} @@"
        for tag, old_start, old_end, new_start, new_end in group:
            yield from (f"{' ' if tag == 'equal' else '-'}{line}" for line in old[old_start:old_end])
            if tag != "equal":
                yield from (f"+{line}" for line in new[new_start:new_end])


def _excerpts(old: str | None, new: str | None) -> tuple[str | None, str | None]:
    """Both texts, shortened to the part in which they differ."""
    if old is None or new is None or max(len(old), len(new)) <= MAX_EXCERPT:
        return (old if old is None else _cut(old)), (new if new is None else _cut(new))
    common_length = count_equal(old, new)
    start = max(old.rfind("\n", 0, common_length) + 1, common_length - MAX_EXCERPT // 4)
    ellipsis = "…" if start else ""
    return _cut(f"{ellipsis}{old[start:]}"), _cut(f"{ellipsis}{new[start:]}")


def _cut(text: str) -> str:
    return shortened(text, MAX_EXCERPT)
