"""Finds the values with which a published chart renders what runs.

The values that were given to Helm do not say all: a values file cannot have the whole numbers of ``--set``,
``--reuse-values`` keeps an earlier chart's defaults, and Helm 3 keeps nulls that Helm 4 drops. An edit for one of these
is only made if it brings the rendering closer to what runs.

Excusing such differences instead would let the next release deploy them.
"""

import base64
import copy
import math
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import click

from lockflight.api.common import Manifest
from lockflight.builders.adoption.archive import file_in_chart
from lockflight.builders.adoption.helm_record import Values
from lockflight.builders.release_spec import values_from
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.values.file import PRINTED_WITH_EXPONENT
from lockflight.policy.promotions.status_text import join_names

_Path = tuple[str | int, ...]
_Edit = tuple[_Path, Any]
_Words = Counter[tuple[_Path, Any]]

_REMOVED = sentinel("_REMOVED")
_REUSED: Final = "the values have the defaults that run instead of the chart's, as after --reuse-values"
_NUMBERS: Final = "numbers are quoted, so that they are printed as with --set"
_NULLS: Final = "nulls are set so that Helm 4 renders what Helm 3 did"


@dataclass(frozen=True, slots=True)
class Fit:
    """Values, and how they differ from those that were given."""

    values: Values
    notes: Sequence[str] = ()


def fitted(
    values: Values,
    render: Callable[[Values], Sequence[Manifest]],
    running: Sequence[Manifest],
    archive: Path,
    defaults: Values | None = None,
) -> Fit:
    """Return the values whose rendering is closest to ``running``. ``defaults`` are those that Helm has stored.

    ``render`` may raise click.ClickException.
    """
    search = _Search(values, render, running)
    if not search.distance:
        return Fit(values)
    published = values_from(file_in_chart(archive, "values.yaml") or b"", "values.yaml")
    defaults = published if defaults is None else defaults
    edited = {_REUSED: search.keep_needed(list(_other_defaults(defaults, published, values)))}
    edited[_NUMBERS] = [path for edit in list(_quoted_numbers(search.values)) for path in search.keep_needed([edit])]
    edited[_NULLS] = search.keep_needed(list(_nulls(defaults, search.values)))
    names = {cause: [".".join(map(str, path)) for path in paths] for cause, paths in edited.items() if paths}
    return Fit(search.values, [f"{cause}: {join_names(paths, 8)}" for cause, paths in names.items()])


class _Search:
    """The best values so far, and the number of words in which their rendering differs from what runs."""

    def __init__(self, values: Values, render: Callable[[Values], Sequence[Manifest]], running: Sequence[Manifest]):
        self.values, self.distance = values, math.inf
        self._render, self._running, self._random = render, _words(running), set[_Path]()
        with suppress(click.ClickException):
            first = _words(render(values))
            if first != self._running:
                self._random = {path for path, _ in first - _words(render(values))}
            self.distance = self._distance_of(first)

    def keep_needed(self, edits: Sequence[_Edit]) -> list[_Path]:
        """Make the edits if they help together, without those that are not needed for that. Returns their paths."""
        if not edits or not self.distance or (distance := self._try(edits)) >= self.distance:
            return []
        needed, parts = list(edits), _halves(edits)
        while parts:
            part = parts.pop()
            rest = [edit for edit in needed if edit not in part]
            if rest and (without := self._try(rest)) <= distance:
                needed, distance = rest, without
            else:
                parts += _halves(part)
        self.values, self.distance = _edited(self.values, needed), distance
        return [path for path, _ in needed]

    def _try(self, edits: Sequence[_Edit]) -> float:
        try:
            return self._distance_of(_words(self._render(_edited(self.values, edits))))
        except click.ClickException:
            return math.inf

    def _distance_of(self, words: _Words) -> float:
        differing = (words - self._running) + (self._running - words)
        return sum(count for (path, _), count in differing.items() if path not in self._random)


def _halves(edits: Sequence[_Edit]) -> list[Sequence[_Edit]]:
    middle = len(edits) // 2
    return [edits[:middle], edits[middle:]] if middle else []


def _edited(values: Values, edits: Sequence[_Edit]) -> Values:
    result = copy.deepcopy(dict(values))
    for (*parents, last), value in edits:
        place: Any = result
        for key in parents:
            place = place.setdefault(key, {}) if isinstance(place, dict) else place[key]
        if value is _REMOVED:
            del place[last]
        else:
            place[last] = value
    return result


def _other_defaults(recorded: Values, published: Values, given: Values, path: _Path = ()) -> Iterator[_Edit]:
    """Yield the edits that restore the recorded defaults. A null removes one that only the published chart has."""
    for key in {**recorded, **published}:
        old, new, own = recorded.get(key), published.get(key), given.get(key, {})
        if old == new or not isinstance(own, Mapping):
            continue
        if isinstance(old, Mapping) and (old or new):
            yield from _other_defaults(old, new if isinstance(new, Mapping) else {}, own, (*path, key))
        elif key not in given:
            yield (*path, key), old
        elif isinstance(new, Mapping):
            yield from _other_defaults({}, new, own, (*path, key))


def _quoted_numbers(values: Values) -> Iterator[_Edit]:
    numbers = ((path, value) for path, value in _leaves(values) if type(value) is int)
    return ((path, str(value)) for path, value in numbers if abs(value) >= PRINTED_WITH_EXPONENT)


def _nulls(defaults: Values, given: Values, path: _Path = ()) -> Iterator[_Edit]:
    """Helm 3 keeps a default that is null, unless it is also given as null. In a map, Helm 4 does the opposite."""
    for key, default in defaults.items():
        if isinstance(default, Mapping) and isinstance(own := given.get(key, {}), Mapping):
            yield from _nulls(default, own, (*path, key))
        elif default is None and path and given.get(key) is None:
            yield (*path, key), _REMOVED if key in given else None


def _words(objects: Sequence[Manifest]) -> _Words:
    """Count the words in the objects by path. Texts are split, as one file in a ConfigMap may need several edits."""
    words: _Words = Counter()
    for obj in objects:
        for path, value in _leaves(_decoded(obj), identity_of(obj)):
            parts = re.findall(r"[^\s,]+", value) if isinstance(value, str) else [value]
            words.update((path, word) for word in parts)
    return words


def _decoded(obj: Manifest) -> Manifest:
    if obj.get("kind") != "Secret":
        return obj
    data = dict(obj.get("data") or {})
    for key, text in data.items():
        with suppress(ValueError, TypeError):
            data[key] = base64.b64decode(text).decode()
    return {**obj, "data": {**data, **(obj.get("stringData") or {})}, "stringData": None}


def _leaves(value: Any, path: _Path = ()) -> Iterator[_Edit]:
    if isinstance(value, Mapping | list):
        for key, member in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from _leaves(member, (*path, key))
    elif value is not None:
        yield path, value
