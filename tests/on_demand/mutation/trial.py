"""Tries one mutant against its tests."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import pytest

from tests.on_demand.mutation import forks, swapping
from tests.on_demand.mutation.mutants import Mutant, Unit
from tests.on_demand.mutation.reach import Reach, is_story_for

_PATIENCE = 10
"""A test hangs after this many seconds of processor time, plus five times what it usually takes."""


@dataclass(kw_only=True, frozen=True)
class Result:
    """What the tests made of a mutant."""

    noticed_by: str | None
    tried: int
    covering: int


class Trials:
    """Runs the tests of a mutant until one fails, or until ``seconds`` of processor time are used."""

    def __init__(self, items: Mapping[str, pytest.Item], units: Sequence[Unit], reach: Reach, seconds: float) -> None:
        self._items, self._units, self._reach, self._seconds = items, units, reach, seconds
        self._is_sound: dict[str, bool] = {}

    def run(self, mutant: Mutant) -> Result:
        """A failure counts only if the test, run alone, fails with the mutant again, and passes without it."""
        unreliable: set[str] = set()
        while True:
            sound = (test for test in self._reach.tests_of(mutant) if self._is_sound.get(test, True))
            tests = [test for test in sound if test not in unreliable]
            failed, tried = self._first_failure(mutant, tests) if tests else (None, 0)
            if failed and self._first_failure(mutant, [failed])[0] is None:
                unreliable.add(failed)
                continue
            if failed and failed not in self._is_sound:
                self._is_sound[failed] = self._first_failure(None, [failed])[0] is None
            if failed is None or self._is_sound[failed]:
                if failed:
                    self._reach.learn(mutant, failed)
                return Result(noticed_by=failed, tried=tried, covering=len(tests))

    def _first_failure(self, mutant: Mutant | None, tests: Sequence[str]) -> tuple[str | None, int]:
        """The test that failed or hung, if any, and how many ran."""
        messages = list(forks.forked(partial(self._run, mutant, tests)))
        passed = sum(message.get("passed", False) for message in messages)
        return (None, passed) if passed == len(messages) else (tests[passed], passed + 1)

    def _run(self, mutant: Mutant | None, tests: Sequence[str]) -> Iterator[dict]:
        deadline = forks.processor_time() + self._seconds
        try:
            if mutant:
                swapping.apply(mutant, self._units)
        except Exception:
            if not mutant.unit.is_constant:
                raise
            # The module could not even be imported.
            yield {"passed": False}
            return
        for test in tests:
            forks.limit(_PATIENCE + 5 * self._reach.seconds[test])
            passed = forks.passes(self._items[test])
            yield {"passed": passed}
            if mutant and is_story_for(mutant, test):
                deadline = forks.processor_time() + self._seconds
            if not passed or forks.processor_time() > deadline:
                return
