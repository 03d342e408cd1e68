"""Follows the steps that ``lockflight adopt --from`` prints."""

import re
import shlex
from collections.abc import Iterator

from tests.e2e.stack import Stack


def steps_in(printed: str) -> Iterator[tuple[str, list[list[str]]]]:
    """The text and the commands of each step."""
    for block in printed.split("\n\n"):
        if re.match(r"# \d", block):
            lines = block.splitlines()
            yield " ".join(block.replace("#", "").split()), [shlex.split(s) for s in lines if not s.startswith("#")]


def approve_change(stack: Stack, text: str) -> None:
    """Approve the change that the step's text names."""
    stack.approve_plan(text.split()[-1])


def run_command(stack: Stack, program: str, *arguments: str) -> None:
    """Run one command of a step: lockflight as a developer, and the others as an administrator."""
    if "|" in arguments:
        pipe = arguments.index("|")
        printed = stack.lockflight(*arguments[:pipe], person="admin")
        assert printed.returncode == 0, printed.stderr
        stack.cluster.kubectl(*arguments[pipe + 2 :], stdin=printed.stdout)
    elif program == "lockflight":
        done = stack.lockflight(*arguments, "--timeout=2m", person="jo")
        assert done.returncode == 0, done.stdout + done.stderr
    else:
        stack.cluster.kubectl(*arguments)
