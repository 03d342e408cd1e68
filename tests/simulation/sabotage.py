"""Shows that the simulation can fail: it takes a gate or a fix away, or spoils a line, and has to notice."""

import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from lockflight.api.promotion import Outcome
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import GATES
from tests.simulation.history import play
from tests.simulation.judge.model import Finding
from tests.simulation.search import Played
from tests.simulation.sorts import Seed

PROJECT = Path(__file__).parents[2]
_STEPS_AFTER = 2
"""A promotion that is let through may need a moment to do harm."""
_CLOSE_WITH = {"Order": ("Artifacts",)}
"""Gates that close whenever another does: a release that has not passed upstream has no tested images."""


class Fault(NamedTuple):
    """One wrong line in ``operator/lockflight``."""

    effect: str
    path: str
    right: str
    wrong: str

    def applied_to(self, text: str) -> str:
        if text.count(self.right) != 1:
            msg = f"{self.path} does not have exactly one {self.right!r}: correct FAULTS in {__file__}"
            raise ValueError(msg)
        return text.replace(self.right, self.wrong)


FAULTS = (
    Fault(
        "approvals survive an edit of the rollback plan",
        "policy/approvals/counting.py",
        "return planned and entry.generation == self.generation",
        "return planned",
    ),
    Fault(
        "production without a sign-off in UAT",
        "policy/history/passed_environments.py",
        "if row.signed_off_at is None and upstream not in",
        "if row.verified_at is None and upstream not in",
    ),
    Fault(
        "a standard change passes the year-end freeze",
        "policy/calendar/freeze_overrides.py",
        "s.change.spec.type in freeze.spec.exempt.change_types",
        "s.change.spec.type in (*freeze.spec.exempt.change_types, ChangeType.STANDARD)",
    ),
    Fault(
        "production opens a week early",
        "policy/gates/cadence.py",
        "row.production if production else row.candidate",
        "row.candidate",
    ),
    Fault(
        "what was rolled back returns on approvals from before",
        "policy/releases/fixes/acceptance.py",
        "waits = not (is_urgent or person) and _may_go_unseen(change, loss.taken_back)",
        "waits = False",
    ),
    Fault(
        "a train deploys into an incident",
        "policy/gates/concurrency.py",
        "closed := waits_for_incident(inputs, now) or waits)",
        "closed := waits)",
    ),
)


def switched_off(gate: str) -> AbstractContextManager[object]:
    """Also switches off the gates that would stand in for it."""
    passed = Verdict(Outcome.PASSED, "Passed", "switched off")
    return patch.dict(
        GATES, {name: replace(GATES[name], evaluate=lambda *_: passed) for name in (gate, *_CLOSE_WITH.get(gate, ()))}
    )


def without_each_gate(played: Sequence[Played]) -> Iterator[tuple[str, int, tuple[Seed, Finding] | None]]:
    """Each gate, how many of these histories depend on it alone, and a seed with what is found without it."""
    for gate in list(GATES):
        relevant = [
            (steps, each)
            for each in played
            for reason, steps in each.outcome.closed_alone.items()
            if reason.gate == gate
        ]
        relevant.sort(key=lambda pair: pair[0])
        noticed = (_without(gate, each, steps) for steps, each in relevant)
        yield gate, len({each.seed for _, each in relevant}), next(filter(None, noticed), None)


def _without(gate: str, played: Played, steps: int) -> tuple[Seed, Finding] | None:
    history = played.seed.history()
    with switched_off(gate):
        outcome = play(replace(history, steps=history.steps[: steps + _STEPS_AFTER]))
    return next(((played.seed, each) for each in outcome.findings if each not in played.outcome.findings), None)


def _copy_source(folder: Path) -> None:
    for name in ("operator", "crds", "charts"):
        shutil.copytree(PROJECT / name, folder / name)


def source_with(fault: Fault, folder: Path) -> None:
    """Copy the source to ``folder``, and spoil one line there."""
    _copy_source(folder)
    path = folder / "operator" / "lockflight" / fault.path
    path.write_text(fault.applied_to(path.read_text()))


def source_without(commit: str, folder: Path) -> None:
    """Copy the source to ``folder``, and undo there what a commit did to the operator. Raises CalledProcessError."""
    _copy_source(folder)
    undo = subprocess.run(["git", "show", "-R", commit, "--", "operator"], cwd=PROJECT, check=True, capture_output=True)
    subprocess.run(["git", "apply", "-C1"], cwd=folder, input=undo.stdout, check=True, capture_output=True)
