"""What the tests that go through all gates have to know of each one. See docs/contributing/add-a-gate.md."""

import pkgutil
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import Any

from lockflight.api.reasons import Reason
from lockflight.policy import gates
from tests.documents import ROOT

OWN_REASONS = [
    (name, value)
    for module in pkgutil.iter_modules(gates.__path__, f"{gates.__name__}.")
    for name, value in vars(import_module(module.name)).items()
    if isinstance(value, Reason)
]
"""The constants that the files of the gates declare."""


@dataclass(frozen=True, kw_only=True)
class Example:
    """A gate's rows of the shared tables. Its own test declares them as ``EXAMPLE``."""

    gate: str
    settings: Mapping[str, Any]
    """What turns it on in an Environment."""
    applies: str
    """Its row of the table in test_applicability.py."""
    closes: Callable[[Any], Awaitable[str]]
    """Makes a promotion in a FakeWorld for which it is closed. test_printed_commands.py runs the commands."""
    never_alone: Mapping[str, str] = frozendict()
    """Why no seed of the simulation has these reasons as its only obstacle, as in never_alone.py."""


@cache
def examples() -> list[Example]:
    files = sorted((ROOT / "tests/unit/policy/gates").glob("test_gate_*.py"))
    declaring = (file.stem for file in files if "\nEXAMPLE = " in file.read_text())
    return [import_module(f"tests.unit.policy.gates.{name}").EXAMPLE for name in declaring]


def with_all_gates(spec: Mapping[str, Any]) -> dict[str, Any]:
    """The spec of an Environment with the settings of the examples."""
    merged = dict(spec)
    for name, value in (item for each in examples() for item in each.settings.items()):
        merged[name] = {**merged.get(name, {}), **value} if isinstance(value, Mapping) else value
    return merged
