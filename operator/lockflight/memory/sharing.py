"""Lets long-lived models share what is equal in thousands of them. Nothing that can be read from a model changes."""

from functools import cache, lru_cache
from typing import Any, Final

from pydantic import BaseModel

_MAX_FIELD_SETS: Final = 4096


def share_field_sets(model: BaseModel) -> None:
    """Pydantic keeps a set of the given fields for each nested model, which is almost half of an object's memory.

    Only frozen models share one: nothing adds to their set, and each copy gets its own.
    """
    pending: list[Any] = [model]
    for value in pending:
        kind: type = type(value)
        if kind is tuple:
            pending += value
        elif _is_frozen_model(kind):
            object.__setattr__(value, "__pydantic_fields_set__", _shared(frozenset(value.__pydantic_fields_set__)))
            pending += filter(None, value.__dict__.values())


@cache
def _is_frozen_model(kind: type) -> bool:
    return issubclass(kind, BaseModel) and bool(kind.model_config.get("frozen"))


@lru_cache(_MAX_FIELD_SETS)
def _shared(names: frozenset[str]) -> set[str]:
    return set(names)
