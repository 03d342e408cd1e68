"""Records which tests reach which expression, and puts the tests of a mutant in order."""

import hashlib
import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import groupby, zip_longest
from pathlib import Path

import pytest

from tests.on_demand.mutation import forks, swapping
from tests.on_demand.mutation.mutants import Mutant, Unit
from tests.on_demand.mutation.targets import SECONDS_PER_MODULE, STORIES, TOLD_IN_STORIES

_MAX_SECONDS = 60
_RARE = 200
"""A path that more tests take is a usual one."""


def record(
    folder: Path, items: Sequence[pytest.Item], units: Sequence[Unit], *, renew: bool, jobs: int
) -> dict[str, dict]:
    """By test that passes: its seconds, which probes there were, what they saw, and where. ``folder`` keeps that.

    A module runs again when its text changes, or if ``renew`` says so. The modules of a job share one copy, and what
    they prepare.
    """
    folder.mkdir(parents=True, exist_ok=True)
    files = {path: folder / f"{_digest(path)}.json" for path in {item.path for item in items}}
    modules = [list(of_module) for _, of_module in groupby(items, key=lambda item: item.path)]
    missing = [module for module in modules if renew or not files[module[0].path].exists()]

    def keep(share: Sequence[Sequence[pytest.Item]]) -> None:
        running, done = "", 0
        for message in forks.forked(partial(_record, share, units)):
            if message == forks.HANGS:
                print(f"Left out, because it takes more than {_MAX_SECONDS} s: {running}", flush=True)
                rest = ([item for item in module if item.nodeid != running] for module in share[done:])
                keep([module for module in rest if module])
            elif not (running := message.get("starts", "")):
                files[Path(message["path"])].write_text(json.dumps(message))
                done += 1

    if missing:
        print(f"Recording what {sum(map(len, missing))} tests reach.", flush=True)
        list(forks.side_by_side([partial(keep, missing[job::jobs]) for job in range(jobs)], jobs))
    names = {item.nodeid for item in items}
    recorded = (json.loads(file.read_text()) for file in files.values() if file.exists())
    tests: dict[str, dict] = {}
    as_set = cache(lambda text: frozenset(text.split()))
    for module in recorded:
        probes = as_set(module["probes"])
        tests |= {test: {**facts, "probes": probes} for test, facts in module["tests"].items() if test in names}
    return tests


def _digest(module: Path) -> str:
    return f"{module.stem}-{hashlib.sha256(module.read_bytes()).hexdigest()[:12]}"


def _record(modules: Sequence[Sequence[pytest.Item]], units: Sequence[Unit]) -> Iterator[dict]:
    seen, cached = swapping.watch(units), swapping.with_caches(units)
    owners = {mutant.probe: unit.key for unit in units for mutant in unit.mutants}
    for module in modules:
        tests, deadline = {}, forks.processor_time() + SECONDS_PER_MODULE
        for item in _first_cases_first(module):
            if forks.processor_time() > deadline and item.get_closest_marker("slow"):
                continue
            yield {"starts": item.nodeid}
            seen.clear()
            swapping.forget_results(cached)
            forks.limit(_MAX_SECONDS)
            start = forks.processor_time()
            if not forks.passes(item):
                print(f"Left out, because it fails without any mutant: {item.nodeid}", flush=True)
            else:
                reached = sorted({owners[each[:-1]] for each in seen})
                facts = {"seconds": forks.processor_time() - start, "seen": " ".join(seen), "units": " ".join(reached)}
                tests[item.nodeid] = facts
        yield {"path": str(module[0].path), "tests": tests, "probes": " ".join(owners) if tests else ""}


def _first_cases_first(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """So that a test with many cases leaves time for the others of its module."""
    cases = (list(each) for _, each in groupby(items, key=lambda item: item.nodeid.partition("[")[0]))
    return [item for same_place in zip_longest(*cases) for item in same_place if item is not None]


def is_story_for(mutant: Mutant, test: str) -> bool:
    """Whether the test compares all that the mutant's package says. Those come first, and all of them run."""
    return test.startswith(STORIES) and mutant.unit.module.__name__.startswith(TOLD_IN_STORIES)


class Reach:
    """Knows the tests that can notice a mutant."""

    def __init__(self, recorded: Mapping[str, dict], units: Sequence[Unit]) -> None:
        self.seconds = {test: facts["seconds"] for test, facts in recorded.items()}
        self._probes = {test: facts["probes"] for test, facts in recorded.items()}
        self._units = units
        self._tests: dict[str, list[str]] = defaultdict(list)
        self._noticed: dict[str, set[str]] = defaultdict(set)
        for test, facts in recorded.items():
            units_reached = facts["units"].split()
            for key in (*facts["seen"].split(), *units_reached, *{each.partition(":")[0] for each in units_reached}):
                self._tests[key].append(test)
        self._focus = self._focus_by_place()

    def _focus_by_place(self) -> dict[str, Counter[str]]:
        """By unit and by module: how much each test is about it, judging by the rare paths that it takes there.

        Nearly every test evaluates every gate, so that it reaches one says little.
        """
        focus: dict[str, Counter[str]] = defaultdict(Counter)
        for unit in self._units:
            paths = {swapping.seen_as(each.probe, truth) for each in unit.mutants for truth in (True, False)}
            for tests in (self._tests.get(path, ()) for path in paths):
                for test in tests if len(tests) <= _RARE else ():
                    focus[unit.key][test] += 1 / len(tests)
                    focus[unit.module.__name__][test] += 1 / len(tests)
        return focus

    def learn(self, mutant: Mutant, test: str) -> None:
        """Note that a test noticed a mutant, which makes it likely to notice the neighbors."""
        for key in (mutant.id, mutant.unit.key, mutant.unit.module.__name__):
            self._noticed[key].add(test)

    def is_reached(self, mutant: Mutant) -> bool:
        """Whether a mutant can make a difference in any test."""
        return bool(self._seeing(mutant)) or bool(self._covering(mutant))

    def tests_of(self, mutant: Mutant) -> list[str]:
        """The tests in which the mutant can make a difference, the likeliest and cheapest first."""
        unit = mutant.unit
        likely = {mutant.id: 1_000_000, unit.key: 5, unit.module.__name__: 2}

        def price(test: str) -> float:
            odds = max((odds for key, odds in likely.items() if test in self._noticed[key]), default=1)
            focus = 1 + 100 * self._focus[unit.key][test] + 30 * self._focus[unit.module.__name__][test]
            return self.seconds[test] / odds / focus / (5 if unit.topic in test else 1)

        # The cases of one test resemble each other, so each further one is worth less.
        cases: Counter[str] = Counter()
        prices = {}
        for test in sorted(sorted(self._covering(mutant)), key=price):
            cases[function := test.partition("[")[0]] += 1
            prices[test] = price(test) * cases[function] ** 0.5
        return sorted(prices, key=lambda test: (not is_story_for(mutant, test), prices[test]))

    def _covering(self, mutant: Mutant) -> set[str]:
        unit = mutant.unit
        if unit.is_constant:
            readers = (each.key for each in self._units if unit.name in swapping.names_in(each.node))
            # A table may have no reader among the units.
            named_after_it = {test for test in self.seconds if unit.topic in test.partition("::")[0]}
            return self._reaching(*readers, unit.module.__name__) | named_after_it
        return self._seeing(mutant) | self._unrecorded(mutant)

    def _seeing(self, mutant: Mutant) -> set[str]:
        truths = (True, False) if mutant.differs_if is None else (mutant.differs_if,)
        return self._reaching(*(swapping.seen_as(mutant.probe, truth) for truth in truths))

    def _unrecorded(self, mutant: Mutant) -> set[str]:
        """The tests nearby whose record is older than the expression."""
        nearby = self._reaching(mutant.unit.key) or self._reaching(mutant.unit.module.__name__)
        return {test for test in nearby if mutant.probe not in self._probes[test]}

    def _reaching(self, *keys: str) -> set[str]:
        return {test for key in keys for test in self._tests.get(key, ())}
