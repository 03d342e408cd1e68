"""Plays many seeds, on several cores, and says what was reached and found."""

import itertools
import multiprocessing
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from tests.simulation.history import History, Outcome, play
from tests.simulation.judge.model import INVARIANTS, Finding
from tests.simulation.stories import history_of


@dataclass
class Played:
    seed: int
    outcome: Outcome
    seconds: float
    """Of processor time."""


def play_seed(seed: int, author: Callable[[int], History] = history_of) -> Played:
    began = time.process_time()
    return Played(seed, play(author(seed)), time.process_time() - began)


def play_seeds(seeds: Iterable[int], jobs: int, author: Callable[[int], History] = history_of) -> Iterator[Played]:
    """In order. ``seeds`` may be endless."""
    if jobs == 1:
        yield from (play_seed(seed, author) for seed in seeds)
        return
    remaining = iter(seeds)
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        pending = [pool.apply_async(play_seed, (seed, author)) for seed in itertools.islice(remaining, 4 * jobs)]
        while pending:
            yield pending.pop(0).get()
            pending += [pool.apply_async(play_seed, (seed, author)) for seed in itertools.islice(remaining, 1)]


@dataclass
class Summary:
    histories: int = 0
    steps: int = 0
    seconds: float = 0
    invariants: Counter[int] = field(default_factory=Counter)
    situations: Counter[tuple[int, str]] = field(default_factory=Counter)
    seeds: dict[Finding, list[int]] = field(default_factory=dict)

    def add(self, played: Played) -> None:
        outcome = played.outcome
        self.histories += 1
        self.steps += len(outcome.taken)
        self.seconds += played.seconds
        self.invariants.update({invariant for invariant, _ in outcome.reached})
        self.situations.update(outcome.reached)
        for finding in outcome.findings:
            self.seeds.setdefault(finding, []).append(played.seed)

    def table(self) -> str:
        """In how many histories each invariant, and each of its situations, was put to the test."""
        each_twenty = 20 * self.seconds / max(self.steps, 1)
        lines = [
            f"{self.histories} histories, {self.steps} steps, {each_twenty:.2f} s of processor time for 20 steps",
            "",
            "| invariant | reached in | broken in | situations |",
            "|---|---|---|---|",
        ]
        for number, title in INVARIANTS.items():
            broken = {seed for finding, seeds in self.seeds.items() if finding.invariant == number for seed in seeds}
            situations = (f"{kind} {count}" for (of, kind), count in self.situations.most_common() if of == number)
            lines.append(f"| {number}. {title} | {self.invariants[number]} | {len(broken)} | {'; '.join(situations)} |")
        return "\n".join(lines)
