"""Shows that the simulation can fail: it takes a gate or a fix away, and has to notice."""

import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from lockflight.policy.gates import GATES
from lockflight.policy.terms.verdicts import Outcome, Verdict
from tests.simulation.history import play
from tests.simulation.judge.model import Finding
from tests.simulation.readings import CLOSE_WITH
from tests.simulation.search import Played
from tests.simulation.stories import history_of

PROJECT = Path(__file__).parents[2]
_MAX_HISTORIES = 4
_STEPS_AFTER = 2
"""A promotion that is let through may need a moment to do harm."""


def switched_off(gate: str) -> AbstractContextManager[object]:
    """Also switches off the gates that would stand in for it."""
    passed = Verdict(Outcome.PASSED, "Passed", "switched off")
    return patch.dict(GATES, dict.fromkeys((gate, *CLOSE_WITH.get(gate, ())), lambda _snapshot, _now: passed))


def without_each_gate(played: Sequence[Played]) -> Iterator[tuple[str, int, tuple[int, Finding] | None]]:
    """Each gate, how many of these histories depend on it alone, and a seed with what is found without it."""
    for gate in list(GATES):
        relevant = [each for each in played if gate in each.outcome.closed_alone]
        relevant.sort(key=lambda each, gate=gate: each.outcome.closed_alone[gate])
        noticed = (_without(gate, each) for each in relevant[:_MAX_HISTORIES])
        yield gate, len(relevant), next(filter(None, noticed), None)


def _without(gate: str, played: Played) -> tuple[int, Finding] | None:
    history = history_of(played.seed)
    with switched_off(gate):
        outcome = play(replace(history, steps=history.steps[: played.outcome.closed_alone[gate] + _STEPS_AFTER]))
    return next(((played.seed, each) for each in outcome.findings if each not in played.outcome.findings), None)


def source_without(commit: str, folder: Path) -> None:
    """Copy the source to ``folder``, and undo there what a commit did to the operator. Raises CalledProcessError."""
    for name in ("operator", "crds", "charts"):
        shutil.copytree(PROJECT / name, folder / name)
    undo = subprocess.run(["git", "show", "-R", commit, "--", "operator"], cwd=PROJECT, check=True, capture_output=True)
    subprocess.run(["git", "apply", "-C1"], cwd=folder, input=undo.stdout, check=True, capture_output=True)
