"""No Python name of a released commit disappears, and no argument of one disappears, moves, or becomes required."""

from importlib import import_module
from types import ModuleType

import pytest

from tests.surface.signatures import FOLDER, lines_of, problems_of, read
from tests.upgrade.releases import RELEASED

pytestmark = pytest.mark.xdist_group("surface")

# Of format 1, only the documented names are offered. They are in 3ed3e84.txt.
_COMMITS = [commit for commit, format_ in RELEASED.items() if format_ > 1]


@pytest.mark.parametrize("commit", _COMMITS)
def test_the_calls_of_a_released_commit_are_accepted(commit: str) -> None:
    problems = [
        f"{module}.{problem}"
        for module, lines in read(FOLDER / f"{commit}.txt").items()
        for line in lines
        for problem in problems_of(import_module(module), line)
    ]
    if problems:
        advice = "Keep the old name, and add new arguments at the end, with a default."
        pytest.fail("\n".join([f"Programs written for {commit} would fail. {advice}", *problems]), pytrace=False)


def _module(source: str) -> ModuleType:
    module = ModuleType("example")
    exec(source, vars(module))  # noqa: S102 - the examples below
    return module


@pytest.mark.parametrize(
    ("released", "today", "problem"),
    [
        ("def f(a, b=1): ...", "def f(a=0, b=1, c=2, *, d=3): ...", ""),
        ("def f(*, a, b): ...", "def f(b, a): ...", ""),
        ("A = 1", "B = 1", "A is gone"),
        ("def f(*, a=1): ...", "def f(): ...", "f: argument a is gone"),
        ("def f(**more): ...", "def f(): ...", "f: argument ** is gone"),
        ("def f(a=1): ...", "def f(a): ...", "f: argument a is required"),
        ("def f(a): ...", "def f(a, *, b): ...", "f: argument b is required"),
        ("def f(a, b=1): ...", "def f(a, c=1, b=1): ...", "f: the positional arguments are no longer (a, b)"),
        ("def f(a): ...", "def f(*, a): ...", "f: the positional arguments are no longer (a)"),
        ("def f(a, *b): ...", "def f(a, c=1, *b): ...", "f: the positional arguments are no longer (a)"),
        ("def f(): ...", "async def f(): ...", "f is no longer called in the same way"),
        ("class C: a: int", "class C: b: int", "C.a is gone"),
        ("class C:\n def f(self): ...", "class C: ...", "C.f is gone"),
        ("class C: ...", "class C:\n def __init__(self, a): ...", "C: argument a is required"),
    ],
)
def test_what_breaks_a_program_is_found(released: str, today: str, problem: str) -> None:
    found = [each for line in lines_of(_module(released), released) for each in problems_of(_module(today), line)]
    assert found == ([problem] if problem else [])
