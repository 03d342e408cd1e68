"""Saves memory by letting thousands of stored objects share equal strings, times, and nested models.

It works like ``sys.intern`` for Pydantic models. Nothing that can be read from a model changes.
"""

from collections.abc import Hashable
from datetime import datetime
from functools import cache, lru_cache
from typing import Any, Final

from pydantic import BaseModel

_MAX_FIELD_SETS: Final = 4096
_TEXT_MAPS: Final = ("labels", "annotations")
_MAX_KNOWN: Final = 20_000
"""The table of known values is cleared at this size. What many objects have in common is soon seen again."""


class Sharing:
    """Replaces texts, times, and some nested models by equal ones that it has seen before. Only in frozen models.

    These also share the set of given fields that Pydantic keeps: nothing adds to it, and a copy gets its own.
    """

    def __init__(self, *plain: type[BaseModel]) -> None:
        """``plain`` are the models with only hashable fields that no code tells apart by their identity."""
        self._plain = frozenset(plain)
        self._known: dict[Hashable, Any] = {}

    def share(self, model: BaseModel) -> None:
        """Change the model in place."""
        if len(self._known) > _MAX_KNOWN:
            self._known.clear()
        self._shared(model)

    def _shared(self, value: Any) -> Any:
        kind: type = type(value)
        known = self._known
        if kind is tuple:
            return tuple([self._shared(each) for each in value])
        if kind is str:
            return known.setdefault(value, value)
        if kind is datetime:
            return known.setdefault((value, value.utcoffset()), value)
        if not _is_frozen_model(kind):
            return value
        given, fields = frozenset(value.__pydantic_fields_set__), value.__dict__
        object.__setattr__(value, "__pydantic_fields_set__", _shared_set(given))
        for name in given:
            if (part := fields[name]) and name in _TEXT_MAPS and type(part) is dict:
                fields[name] = known.setdefault((name, repr(part)), part)
            elif part:
                fields[name] = known.setdefault(part, part) if type(part) is str else self._shared(part)
        return known.setdefault((kind, given, *fields.values()), value) if kind in self._plain else value


@cache
def _is_frozen_model(kind: type) -> bool:
    return issubclass(kind, BaseModel) and bool(kind.model_config.get("frozen"))


@lru_cache(_MAX_FIELD_SETS)
def _shared_set(names: frozenset[str]) -> set[str]:
    return set(names)
