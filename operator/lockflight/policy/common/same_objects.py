"""Lets a pure function answer again, without work, for the very same immutable objects."""

from collections.abc import Callable
from functools import wraps
from typing import Final

_MAX_ANSWERS: Final = 32


def once_per_objects[*Objects, Answer](question: Callable[[*Objects], Answer]) -> Callable[[*Objects], Answer]:
    """Like ``lru_cache``, but by identity, because models are slow to hash, or cannot be hashed.

    No answer is outdated, because an edit makes a new object. The latest arguments stay in memory, so keep them small.
    """
    answers: dict[tuple[int, ...], tuple[Answer, object]] = {}

    @wraps(question)
    def answer(*objects: *Objects) -> Answer:
        key = tuple(map(id, objects))
        if (known := answers.get(key)) is None:
            if len(answers) >= _MAX_ANSWERS:
                answers.clear()
            # While the objects are kept, no others get their IDs.
            known = answers[key] = question(*objects), objects
        return known[0]

    return answer
