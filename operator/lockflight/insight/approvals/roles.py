"""Finds the approval roles, such as cab, that the spec of a rule requires anywhere."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any


def required_roles(spec: Any) -> Iterator[str]:
    """All approval roles that the spec of a rule object requires, some of them more than once."""
    if isinstance(spec, Mapping):
        if isinstance(spec.get("role"), str):
            yield spec["role"]
        for key, value in spec.items():
            # Whoever verifies elsewhere or resumes a canary attests that, which needs another right.
            yield from required_roles(value) if key not in ("external", "canary") else ()
    elif isinstance(spec, Sequence) and not isinstance(spec, str):
        for value in spec:
            yield from required_roles(value)
