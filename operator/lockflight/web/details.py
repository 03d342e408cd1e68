"""Reads in full the releases or promotions that a page needs. The pages' store (``objects.py``) has only outlines."""

from collections.abc import Collection, Sequence
from typing import Final

from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.releases.past_labels import PRESENT_OR_NOTABLE
from lockflight.web.person import Person
from lockflight.web.readable import ReadableObjects

_FEW: Final = 50
"""Up to so many objects are simply all read."""
_LISTED_PER_REQUEST: Final = 8
"""A request for one object costs about as much as so many items of a list."""


async def with_details[T: (Release, Promotion)](
    person: Person,
    readable: ReadableObjects,
    model: type[T],
    stack: str,
    names: Collection[str],
    chosen: Sequence[T] | None = None,
) -> list[T]:
    """All objects of a kind in a stack: at least the named ones from the API server, the others from the store.

    ``chosen`` stands in for the store's objects, and has few ordinary past builds. Raises PortError, also if the person
    may not list them.
    """
    stored: Sequence[T] = readable.all(model, (stack,)) if readable.has_all(model, stack) else []
    if len(stored) <= _FEW:
        return await person.list_all(model, stack)
    stored = stored if chosen is None else chosen
    others: dict[str, T] = {each.metadata.name: each for each in stored if each.metadata.name not in names}
    objects: list[T] = []
    if len(names) * _LISTED_PER_REQUEST >= len(stored):
        objects = await person.list_all(model, stack, "" if chosen is None else PRESENT_OR_NOTABLE, skip=others)
    known = {*others, *(each.metadata.name for each in objects)}
    objects += await person.get_each(
        model, stack, (each.metadata.name for each in stored if each.metadata.name not in known)
    )
    objects.extend(others.values())
    objects.sort(key=lambda each: each.metadata.name)
    return objects
