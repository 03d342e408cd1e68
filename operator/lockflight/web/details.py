"""Adds details to those of the store's releases and promotions of which a page needs them."""

from collections.abc import Collection
from typing import Final, TypeVar

from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.web.person import Person
from lockflight.web.readable import ReadableObjects

_T = TypeVar("_T", Release, Promotion)

_FEW: Final = 50
"""Up to so many objects are simply all read."""
_LISTED_PER_REQUEST: Final = 8
"""A request for one object costs about as much as so many items of a list."""


async def with_details(
    person: Person, readable: ReadableObjects, model: type[_T], stack: str, names: Collection[str]
) -> list[_T]:
    """All objects of a kind in a stack: at least the named ones from the API server, the others from the store.

    Raises PortError, also if the person may not list them.
    """
    stored = readable.all(model, (stack,)) if readable.has_all(model, stack) else []
    if len(stored) <= _FEW:
        return await person.list_all(model, stack)
    others = {each.metadata.name: each for each in stored if each.metadata.name not in names}
    if len(names) * _LISTED_PER_REQUEST >= len(stored):
        objects = await person.list_all(model, stack, skip=others)
    else:
        objects = await person.get_each(
            model, stack, (each.metadata.name for each in stored if each.metadata.name in names)
        )
    objects.extend(others.values())
    objects.sort(key=lambda each: each.metadata.name)
    return objects
