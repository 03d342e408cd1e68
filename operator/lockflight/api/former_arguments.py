"""For compatibility only: constructors whose positional arguments had another order in a released version."""

from collections.abc import Callable, Sequence
from functools import wraps
from inspect import signature
from typing import Any, TypeVar

T = TypeVar("T")


def with_former_order(
    after: str, names: Sequence[str], is_former: Callable[[Sequence[Any]], bool]
) -> Callable[[type[T]], type[T]]:
    """Let a class also take ``names`` as the positional arguments that follow ``after``.

    ``is_former`` gets the positional arguments that follow ``after``, at least one, and tells the two orders apart.
    The class lists the whole former order in ``__former_order__``.
    """

    def decorate(cls: type[T]) -> type[T]:
        initialize: Callable[..., None] = cls.__init__
        today = list(signature(cls).parameters)
        shared = today.index(after) + 1

        @wraps(initialize)
        def initialize_in_either_order(self: T, /, *arguments: Any, **named: Any) -> None:
            rest = arguments[shared:]
            if rest and len(rest) <= len(names) and is_former(rest):
                initialize(self, *arguments[:shared], **dict(zip(names, rest, strict=False)), **named)
            else:
                initialize(self, *arguments, **named)

        members = {"__init__": initialize_in_either_order, "__former_order__": (*today[:shared], *names)}
        for name, member in members.items():
            setattr(cls, name, member)
        return cls

    return decorate
