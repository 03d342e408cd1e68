"""Whatever test asks all gates: each closed one has to return a step, because there is no remedy to fall back on.

Its message must not have the step's command, which channels add, unless they show the steps of its blockers instead."""

import re

import pytest

from lockflight.policy import gates


def _has_command(message: str, command: str | None) -> bool:
    """With further options, it is another command."""
    return bool(command and re.search(f"{re.escape(command)}(?! -)", message))


@pytest.fixture(autouse=True)
def _closed_gates_have_steps():
    original, lacking, repeated = gates.without_consequences, set(), set()

    def checked(rows):
        lacking.update((row.gate, row.verdict.reason) for row in rows if not (row.verdict.open or row.verdict.steps))
        verdicts = (row.verdict for row in rows if not row.verdict.is_behind_blockers)
        repeated.update(v.message for v in verdicts for each in v.steps if _has_command(v.message, each.command))
        return original(rows)

    gates.without_consequences = checked
    yield
    gates.without_consequences = original
    assert not lacking, "give these verdicts a step"
    assert not repeated, "leave the command to the step"
