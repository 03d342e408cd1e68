"""Follows references from some things to others, such as from releases to their bases. Cycles do no harm."""

from collections.abc import Callable, Iterable


def reachable[T](starts: Iterable[T], following: Callable[[T], Iterable[T]]) -> list[T]:
    """Return the ``starts`` and all that follows from them, directly or through others: each once, nearest first."""
    found = list(dict.fromkeys(starts))
    seen = set(found)
    for each in found:
        for other in following(each):
            if other not in seen:
                seen.add(other)
                found.append(other)
    return found
