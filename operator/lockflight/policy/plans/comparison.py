"""Compares the objects that run with those of a plan, field by field.

The risk of a change, standard changes, and the diff for approvers all use this result. A chart is rendered twice: a
field in which the two renderings differ is random, such as a generated password, and hides no other difference.
"""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from lockflight.api.common import Manifest
from lockflight.policy.common.pointers import child_path, shorten_path
from lockflight.policy.plans.chance import could_render
from lockflight.policy.plans.hooks import with_name
from lockflight.policy.plans.model import Footprint, Plan, RenderedObject
from lockflight.policy.plans.same_text import is_same_text
from lockflight.policy.plans.values.stand_ins import NO_STAND_INS, StandIns, is_filled_in
from lockflight.policy.promotions.status_text import join_names

ABSENT = sentinel("ABSENT")
"""The value of a field that an object does not have."""

_NUMBER: Final = re.compile(r"\d+")
_SECRET_DATA: Final = re.compile(r"(?:data|stringData)(?:\[(.*)\]|[.\[ ](.*))?", re.DOTALL)
_MAX_RENAMED: Final = 200
"""How many objects may be recognized under a new name, because each is compared with all that are gone."""


class Values(NamedTuple):
    """One field before and after, each in two renderings. They may contain secrets."""

    old: Any
    old_again: Any
    new: Any
    new_again: Any


@dataclass(frozen=True, slots=True)
class FieldDifference:
    """A field that differs, or that is random."""

    path: str
    """Such as ``spec.containers[app].image``."""
    values: Values = field(repr=False)
    secret_key: str = ""
    """Its key, if it is data of a Secret."""
    may_have_been_random: bool = False

    @property
    def is_random(self) -> bool:
        """Whether its new value differs in each rendering."""
        return not _is_same(self.values.new, self.values.new_again)

    @property
    def has_same_form(self) -> bool:
        """Whether the old value differs from the new one only in its random parts."""
        old, old_again, new, new_again = self.values
        if not self.is_random or not self._could_render(old, new, new_again):
            return False
        return _is_same(old, old_again) or self._could_render(new, old, old_again)

    @property
    def is_chance(self) -> bool:
        """Whether the difference is only randomness, which rendering the running chart again would also show."""
        return self.may_have_been_random and self.has_same_form

    def _could_render(self, value: Any, first: Any, second: Any) -> bool:
        if all(isinstance(each, str) for each in (value, first, second)):
            # A chart usually keeps the password that it finds in its Secret, whoever has put it there.
            return could_render(value, first, second, any_length=bool(self.secret_key))
        return all(type(each) in (int, float) for each in (value, first, second))


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """An object that is added, changed, removed, or moved to another component."""

    kind: str
    name: str
    action: str
    """Empty if only its random fields differ."""
    keys: tuple[str, ...] = ()
    """For a Secret: the keys whose values change, if nothing else does."""
    is_test: bool = False
    """Only ``helm test`` applies it."""
    old: RenderedObject | None = field(default=None, compare=False, repr=False)
    new: RenderedObject | None = field(default=None, compare=False, repr=False)
    kept: StandIns = field(default=NO_STAND_INS, compare=False, repr=False)
    """The secret values that the same chart got before. A plan has them as they are, and the chart may escape them."""

    def __str__(self) -> str:
        if self.keys:
            return f"{self.kind} {self.name}: {join_names(self.keys, 5)} {self.action}"
        return f"{self.kind} {self.name} {self.action}"

    def fields(self) -> Iterator[FieldDifference]:
        """The fields that differ or are random; none for an object that is added or removed."""
        old, new = self.old, self.new
        if old is None or new is None or not old.content or _is_unchanged(old, new):
            return
        first, second = (_named(each, new) if old.name != new.name else each for each in old.renderings())
        for path, values in _differences(Values(first, second, *new.renderings()), ""):
            is_text = bool(self.kept) and values.new == values.new_again and all(isinstance(v, str) for v in values)
            if is_text and values.old == values.old_again and is_filled_in(values.new, values.old, self.kept):
                continue
            data = _SECRET_DATA.fullmatch(path) if self.kind == "Secret" else None
            key = (data[1] or data[2] or path) if data else ""
            was_random = old.may_be_random or not _is_same(values.old, values.old_again)
            yield FieldDifference(path, values, key, was_random)


def parts_to_apply(running: Iterable[Footprint], plan: Plan) -> Mapping[str, Footprint]:
    """By Helm release: what the plan installs, or applies as an upgrade."""
    names = {p.name for p in running}
    return {p.name: p.upgrade if p.upgrade is not None and p.name in names else p for p in plan.parts}


def changed_objects(old: Iterable[Footprint], new: Iterable[Footprint]) -> list[ObjectChange]:
    """The objects of some Helm releases that are added, changed, removed, or moved."""
    return [each for each in compare_objects(old, new) if each.action]


def compare_objects(old: Iterable[Footprint], new: Iterable[Footprint]) -> Iterator[ObjectChange]:
    """Yield the objects that ``changed_objects`` returns, and also those in which only random fields differ."""
    running, planned = ({part.name: part for part in parts} for parts in (old, new))
    before, after = ({name: part.objects for name, part in parts.items()} for parts in (running, planned))
    sources, destinations = _owners(before), _owners(after)
    moved = {key for key in sources.keys() & destinations.keys() if sources[key] != destinations[key]}
    for name in sorted(before.keys() | after.keys()):
        gone = {k: obj for k, obj in before.get(name, {}).items() if k not in moved or sources[k] != name}
        for key, was, becomes in _paired(gone, after.get(name, {})):
            if key in moved and destinations[key] == name:
                change = _compare(before[sources[key]][key], becomes)
                yield replace(change, keys=(), action=f"{'changed and ' if change.action else ''}moved to {name}")
            elif was is None or becomes is None or not _is_unchanged(was, becomes):
                yield _compare(was, becomes, _kept_secrets(running.get(name), planned.get(name)))


def _kept_secrets(old: Footprint | None, new: Footprint | None) -> StandIns:
    """The secret values that the same chart gets again, each standing for itself. Another may escape them otherwise."""
    if old is None or new is None or old.chart_digest != new.chart_digest:
        return NO_STAND_INS
    return StandIns({text: text for digest, text in new.secret_texts.items() if digest in old.values.values()})


def fields_of(value: Any) -> dict[str, Any]:
    """Path and value of every leaf field."""
    values = Values(ABSENT, ABSENT, value, value)
    return {leaf: found.new for leaf, found in _differences(values, "")}


def _owners(parts: Mapping[str, Mapping[str, RenderedObject]]) -> Mapping[str, str]:
    """The Helm release of each object that is no hook."""
    return {key: name for name, objects in parts.items() for key, obj in objects.items() if not obj.is_hook}


def _is_unchanged(old: RenderedObject, new: RenderedObject) -> bool:
    return old.digest == new.digest and not old.is_random and not new.is_random


def _compare(old: RenderedObject | None, new: RenderedObject | None, kept: StandIns = NO_STAND_INS) -> ObjectChange:
    obj = new or old
    assert obj is not None  # noqa: S101
    action = "added" if old is None else "removed" if new is None else "changed"
    change = ObjectChange(obj.kind, obj.name, action, is_test=obj.is_test, old=old, new=new, kept=kept)
    if old is None or new is None or not old.content:
        return change
    keys = []
    for each in (each for each in change.fields() if not each.is_chance):
        if not each.secret_key or each.values.old is ABSENT or each.values.new is ABSENT:
            return change
        keys.append(each.secret_key)
    return replace(change, keys=tuple(sorted(keys)), action=action if keys else "")


# Which object becomes which.


def _paired(
    old: Mapping[str, RenderedObject], new: Mapping[str, RenderedObject]
) -> Iterator[tuple[str, RenderedObject | None, RenderedObject | None]]:
    """Yield key, old object, and new object.

    Objects with random names, and hooks with numbered ones, are paired too.
    """
    gone = [key for key in old if key not in new][:_MAX_RENAMED]
    added = [key for key, obj in new.items() if key not in old and (obj.is_hook or obj.name_again)][:_MAX_RENAMED]
    rules: tuple[Callable[[RenderedObject, RenderedObject], bool], ...] = (
        lambda was, obj: was.digest == obj.digest and _fits_name(was, obj),
        _fits_name,
    )
    former: dict[str, str] = {}
    for is_same in rules:
        for key in (key for key in added if key not in former):
            if found := next((each for each in gone if is_same(old[each], new[key])), None):
                gone.remove(found)
                former[key] = found
    for key in sorted((old.keys() - former.values()) | new.keys()):
        yield key, old.get(former.get(key, key)), new.get(key)


def _fits_name(old: RenderedObject, new: RenderedObject) -> bool:
    """Whether two names are of the same object: they differ only in random parts, or for hooks, in numbers."""
    if (old.kind, old.is_hook) != (new.kind, new.is_hook):
        return False
    if new.is_hook and _NUMBER.sub("0", old.name) == _NUMBER.sub("0", new.name):
        return True
    names = (new.name, new.name_again or new.name, old.name)
    # A number between separators is a revision, or a part of a version.
    first, second, third = (re.sub(r"\bv?\d+\b", "0", name) for name in names)
    return is_same_text(*names, 1, hashes=True) or is_same_text(first, second, third, 1)


def _named(obj: Manifest, like: RenderedObject) -> Manifest:
    return with_name(obj, like.name.rpartition("/")[2])


# Which fields differ.


def _differences(values: Values, path: str) -> Iterator[tuple[str, Values]]:
    """The leaves that are not the same in all four. An empty object or list is a leaf."""
    if path.endswith("metadata.labels"):
        # Labels may be empty once the version labels are removed, which counts as having none.
        values = Values(*(each or ABSENT for each in values))
    if all(_is_same(values.old, each) for each in values[1:]):
        return
    for split in (_by_key, _by_item):
        if members := split(values, path):
            for member_path, member in members:
                yield from _differences(member, shorten_path(member_path))
            # What is no object or list on one side has been replaced by one, or the other way around.
            kind = Mapping if split is _by_key else list
            values = Values(*(ABSENT if isinstance(each, kind) else each for each in values))
            yield from _differences(values, path)
            return
    yield path, values


def _by_key(values: Values, path: str) -> Sequence[tuple[str, Values]]:
    maps = [each if isinstance(each, Mapping) else {} for each in values]
    keys = sorted({key for each in maps for key in each}, key=str)
    return [(child_path(path, str(key)), Values(*(each.get(key, ABSENT) for each in maps))) for key in keys]


def _by_item(values: Values, path: str) -> Sequence[tuple[str, Values]]:
    """Items with unique names are compared by name, and their order by itself. Others are compared by position."""
    lists = [each if isinstance(each, list) else [] for each in values]
    if _is_shuffled(*lists[:2]) or _is_shuffled(*lists[2:]):
        # Templates get the keys of a map in any order.
        lists = [sorted(each, key=as_json) for each in lists]
    named = [_by_name(each) for each in lists]
    if any(len(by_name) < len(each) for by_name, each in zip(named, lists, strict=True)):
        items: list[dict[Any, Any]] = [dict(enumerate(each)) for each in lists]
        order = []
    else:
        items = named
        orders = (", ".join(name for name in each if all(name in other for other in named)) for each in named)
        order = [(f"{path} (order)", Values(*orders))]
    keys = dict.fromkeys(key for each in items for key in each)
    members = [(f"{path}[{key}]", Values(*(each.get(key, ABSENT) for each in items))) for key in keys]
    return members and [*members, *order]


def _by_name(items: Sequence[Any]) -> dict[str, Any]:
    return {
        item["name"]: {key: value for key, value in item.items() if key != "name"} or item
        for item in items
        if isinstance(item, Mapping) and isinstance(item.get("name"), str)
    }


def _is_shuffled(first: Sequence[Any], second: Sequence[Any]) -> bool:
    return first != second and Counter(map(as_json, first)) == Counter(map(as_json, second))


def _is_same(one: Any, other: Any) -> bool:
    # For Python, true is 1.
    return one is other or (one == other and as_json(one) == as_json(other))


def as_json(value: Any) -> str:
    """The value as JSON, with sorted keys."""
    return json.dumps(value, sort_keys=True, default=str)
