"""Plays a step with which many tests of a module begin only once. Each test gets its own copy of the outcome.

The copy includes the operator's memory and queue, so a test goes on as if it had played the step itself.
"""

import asyncio
import functools
import io
import itertools
import pickle
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from types import CellType, FunctionType, MethodType
from typing import Any, cast
from weakref import WeakValueDictionary

from lockflight.adapters.metrics import PrometheusMetrics
from lockflight.policy.approvals.persons import Persons
from tests.workflow.world import FakeWorld, World

_SHARED: dict[int, object] = {}
"""What all copies use together, because it never changes."""
_DECLARED_METRICS = PrometheusMetrics()
"""The fake only uses them to check names and labels."""


@dataclass
class Outcomes:
    """What the steps of the current module have led to. The fixtures in ``conftest.py`` keep this up to date."""

    saved: dict[tuple[object, bytes], bytes] = field(default_factory=dict)
    apply: Callable[[], bool] = bool
    """Not outside ``tests/workflow``, nor to a test that uses ``monkeypatch``, which might change an outcome."""


OUTCOMES = Outcomes()


def played_once[**P, T](step: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """For a step or a fixture that makes a world, or gets one as an argument.

    It is played again unless that world and the other arguments, apart from paths, are the same as before. The parts of
    the world are replaced by copies, so take them from the world only after the step.
    """

    @functools.wraps(step)
    async def play(*arguments: P.args, **options: P.kwargs) -> T:
        given = [each for each in (*arguments, *options.values()) if not isinstance(each, Path)]
        world = next((each for each in given if isinstance(each, FakeWorld)), None)
        can_recur = all(_can_recur(each) for each in given if isinstance(each, World))
        before = _fingerprint((given, list(options)), world) if OUTCOMES.apply() and can_recur else None
        if before is None:
            return await step(*arguments, **options)
        if (step, before) not in OUTCOMES.saved:
            result = await step(*arguments, **options)
            if (after := _save(result, world)) is None:
                return result
            OUTCOMES.saved[step, before] = after
        return cast("T", _restore(OUTCOMES.saved[step, before], world))

    return play


def copy_of[W: FakeWorld](world: W) -> W:
    """The same world, with the same operator, but on its own."""
    saved, twin = _save(None, world), object.__new__(type(world))
    assert saved is not None, "the world refers to something that cannot be copied, such as a closure of a test"
    _restore(saved, twin)
    return twin


def _can_recur(world: World) -> bool:
    """Whether another test can have the same world. An object that the test has created itself has a random UID."""
    if not isinstance(world, FakeWorld):
        return False
    uids = [raw["metadata"].get("uid", "").encode() for raw in world.cluster.stored().values()]
    return not uids or any(uids[-1] in each for each in OUTCOMES.saved.values())


def _fingerprint(arguments: object, world: FakeWorld | None) -> bytes | None:
    state = _save(arguments, world)
    # Each operator draws its own key.
    return state.replace(world.process.deps.process_key, b"") if state and world else state


def _save(value: object, world: FakeWorld | None) -> bytes | None:
    """A value with all that it refers to, and the state of the world. None if a part of them cannot be copied."""

    class Pickler(pickle.Pickler):
        def reducer_override(self, obj: object) -> Any:
            # ``persistent_id`` would also be called for each text and number.
            return (_the_world, ()) if obj is world else _reduced(obj)

    try:
        Pickler(written := io.BytesIO()).dump((value, vars(world) if world else None))
    except pickle.PicklingError, AttributeError, TypeError:
        return None
    return written.getvalue()


def _restore(saved: bytes, world: FakeWorld | None) -> Any:
    """A new copy of the value that was saved. The world gets the saved state."""

    class Unpickler(pickle.Unpickler):
        def find_class(self, module: str, name: str) -> Any:
            found = super().find_class(module, name)
            return (lambda: world) if found is _the_world else found

    value, state = Unpickler(io.BytesIO(saved)).load()
    if world is not None:
        world.__dict__ = state
    return value


def _the_world() -> None:
    """Stands for the world that gets the saved state."""


def _reduced(obj: object) -> Any:
    """How to copy what pickle cannot copy, or would copy wrongly."""
    match obj:
        case FunctionType() if "<" in obj.__qualname__:
            variables = [cell.cell_contents for cell in obj.__closure__ or ()]
            if obj.__defaults__ or (variables and not obj.__module__.startswith("lockflight.")):
                raise pickle.PicklingError(f"{obj.__qualname__} may refer to a variable of a test: make it a method")
            return _function, (_share(obj.__code__), _share(obj.__globals__)), variables, None, None, _enclose
        case Persons():
            return _shared, (_share(obj),)
        case PrometheusMetrics():
            return _shared, (_share(_DECLARED_METRICS),)
        case MethodType():
            # By its name, pickle would find what a test has put in its place.
            return _method, (obj.__func__, obj.__self__)
        case itertools.count():
            return itertools.count, (int(repr(obj).removeprefix("count(").removesuffix(")")),)
        case asyncio.AbstractEventLoop():
            # Locks remember their loop, and each test has its own.
            return type(None), ()
        case WeakValueDictionary():
            # Its entries depend on the identity of objects.
            return type(obj), ()
        case _:
            return NotImplemented


def _share(obj: object) -> int:
    _SHARED[id(obj)] = obj
    return id(obj)


def _shared(key: int) -> Any:
    return _SHARED[key]


def _function(code: int, namespace: int) -> FunctionType:
    cells = tuple(CellType() for _ in _shared(code).co_freevars)
    return FunctionType(_shared(code), _shared(namespace), closure=cells)


def _enclose(function: FunctionType, variables: list[object]) -> None:
    for cell, value in zip(function.__closure__ or (), variables, strict=True):
        cell.cell_contents = value


def _method(function: Callable[..., Any], owner: object) -> MethodType:
    return MethodType(function, owner)
