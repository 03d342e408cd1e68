"""Plays many seeds, on several cores, and says what was reached and found."""

import itertools
import multiprocessing
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from tests.simulation.history import History, Outcome, actions_for, names_of, play
from tests.simulation.judge.model import INVARIANTS, Finding
from tests.simulation.phases import PHASES
from tests.simulation.process.obeying import ProcessActions
from tests.simulation.reasons import Reason, all_reasons
from tests.simulation.recovery import Actions
from tests.simulation.sorts import SHARES, Seed

_UNKNOWN_SECONDS = 10
"""What a history is taken to cost until one of its sort is over."""


@dataclass
class Played:
    seed: Seed
    outcome: Outcome
    seconds: float
    """Of processor time."""
    actions: type


def play_seed(seed: Seed, author: Callable[[Seed], History] = Seed.history) -> Played:
    began, history = time.process_time(), author(seed)
    return Played(seed, play(history), time.process_time() - began, actions_for(history.rules))


def play_seeds(seeds: Iterable[Seed], jobs: int, author: Callable[[Seed], History] = Seed.history) -> Iterator[Played]:
    """In order. ``seeds`` may be endless."""
    if jobs == 1:
        yield from (play_seed(seed, author) for seed in seeds)
        return
    remaining = iter(seeds)
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        pending = [pool.apply_async(play_seed, (seed, author)) for seed in itertools.islice(remaining, 2 * jobs)]
        while pending:
            yield pending.pop(0).get()
            pending += [pool.apply_async(play_seed, (seed, author)) for seed in itertools.islice(remaining, 1)]


@dataclass
class Summary:
    histories: Counter[str] = field(default_factory=Counter)
    """By sort."""
    steps: int = 0
    seconds: Counter[str] = field(default_factory=Counter)
    invariants: Counter[int] = field(default_factory=Counter)
    situations: Counter[tuple[int, str]] = field(default_factory=Counter)
    seeds: dict[Finding, list[Seed]] = field(default_factory=dict)
    reasons: set[Reason] = field(default_factory=set)
    """Those that were the only obstacle."""
    pairs: dict[type, set[tuple[str, str]]] = field(default_factory=dict)
    """Of phase and action, by the class of the actions."""

    def add(self, played: Played) -> None:
        outcome = played.outcome
        self.histories[played.seed.sort] += 1
        self.steps += len(outcome.taken)
        self.seconds[played.seed.sort] += played.seconds
        self.reasons |= outcome.closed_alone.keys()
        self.pairs.setdefault(played.actions, set()).update(outcome.pairs)
        self.invariants.update({invariant for invariant, _ in outcome.reached})
        self.situations.update(outcome.reached)
        for finding in outcome.findings:
            self.seeds.setdefault(finding, []).append(played.seed)

    def next_sort(self, begun: Counter[str]) -> str:
        """The one that is furthest behind its share of the time. ``begun`` also counts those that are being played."""

        def spent(sort: str) -> float:
            is_known = self.histories[sort] > 0
            return begun[sort] * (self.seconds[sort] / self.histories[sort] if is_known else _UNKNOWN_SECONDS)

        return min(SHARES, key=lambda sort: spent(sort) / SHARES[sort])

    def gaps(self) -> str:
        """What never happened."""
        lines = []
        for actions, title in ((Actions, "a stack of its own"), (ProcessActions, "the generated process")):
            if (reached := self.pairs.get(actions)) is not None:
                missing = {name: [each for each in PHASES if (each, name) not in reached] for name in names_of(actions)}
                count = f"{sum(map(len, missing.values()))} of {len(missing) * len(PHASES)} pairs"
                lines += [f"With {title}, {count} of action and phase were never reached:", ""]
                everywhere = [each for each in PHASES if all(each in phases for phases in missing.values())]
                lines += [f"- every action: {', '.join(everywhere)}"] if everywhere else []
                others = {name: [each for each in phases if each not in everywhere] for name, phases in missing.items()}
                lines += [*(f"- {name}: {', '.join(phases)}" for name, phases in others.items() if phases), ""]
        return "\n".join([*lines, f"{len(self.reasons)} of {len(all_reasons())} reasons were the only obstacle."])

    def table(self) -> str:
        """In how many histories each invariant, and each of its situations, was put to the test."""
        sorts = ", ".join(f"{count} {sort}" for sort, count in self.histories.items())
        lines = [
            f"{sorts}: {self.steps} steps in {self.seconds.total():.0f} s of processor time",
            "",
            "| invariant | reached in | broken in | situations |",
            "|---|---|---|---|",
        ]
        for number, title in INVARIANTS.items():
            broken = {seed for finding, seeds in self.seeds.items() if finding.invariant == number for seed in seeds}
            situations = (f"{kind} {count}" for (of, kind), count in self.situations.most_common() if of == number)
            lines.append(f"| {number}. {title} | {self.invariants[number]} | {len(broken)} | {'; '.join(situations)} |")
        return "\n".join(lines)
