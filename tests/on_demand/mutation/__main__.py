"""Tries mutants, and lists those that no test notices. docs/contributing/mutations.md has examples."""

import argparse
import gc
import hashlib
import importlib
import json
import os
import random
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path

import pydantic
import pytest

from tests.on_demand.mutation import forks, reach, swapping, targets
from tests.on_demand.mutation.mutants import Mutant, Unit, units_of
from tests.on_demand.mutation.trial import Result, Trials


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.on_demand.mutation", description=__doc__)
    add = parser.add_argument
    add("files", nargs="*", type=Path, help="mutate only these files and folders")
    add("--sample", type=int, help="draw this many mutants")
    add("--seed", type=int, default=0, help="the seed of the sample")
    add("--only", nargs="+", metavar="ID", help="try only these mutants")
    add("--survivors", action="store_true", help="leave out the mutants that were noticed before")
    add("--cheap", action="store_true", help="run only the unit tests of policy/")
    add("--seconds", type=float, default=10, help="the processor time after which a mutant survives (default: 10)")
    add("--unreached", action="store_true", help="try nothing, and list the mutants that no test reaches")
    add("--jobs", type=int, default=os.cpu_count(), help="how many processes work side by side (default: all cores)")
    add("--renew", action="store_true", help="record again what the tests reach, also for unchanged tests")
    add("--state", type=Path, default=targets.ROOT / "dist/mutation", help="the folder of records and results")
    options = parser.parse_args()
    if unknown := [str(path) for path in options.files if not _files_in([path])]:
        parser.error(f"{', '.join(unknown)} is not mutated: add it to MODULES in tests/on_demand/mutation/targets.py")
    return options


def _files_in(paths: Sequence[Path]) -> list[Path]:
    return [file for file in targets.files() if any(file.is_relative_to(path.resolve()) for path in paths)]


def _units() -> list[Unit]:
    parts = (path.relative_to(targets.ROOT / "operator").with_suffix("").parts for path in targets.files())
    names = (".".join(each).removesuffix(".__init__") for each in parts)
    return [unit for name in names for unit in units_of(importlib.import_module(name))]


def _chosen(units: Sequence[Unit], options: argparse.Namespace) -> list[Mutant]:
    files = _files_in(options.files or [targets.ROOT])
    mutants = [each for file in files for unit in units if unit.module.__file__ == str(file) for each in unit.mutants]
    print(f"{len(files)} files have {len(mutants)} mutants.", flush=True)
    if options.sample:
        drawn = set(random.Random(options.seed).sample(mutants, min(options.sample, len(mutants))))  # noqa: S311
        mutants = [each for each in mutants if each in drawn]
    return [each for each in mutants if not options.only or each.id in options.only]


def _fingerprint(options: argparse.Namespace) -> str:
    """A result holds as long as this stays the same."""
    digest = hashlib.sha256(f"{options.cheap} {options.seconds}".encode())
    for folder in ("operator", "tests"):
        for path in sorted((targets.ROOT / folder).rglob("*.py")):
            digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


def _build_models(base: type[pydantic.BaseModel]) -> None:
    """Models build their validators on first use, which would take longer in each copy than its tests do."""
    for model in base.__subclasses__():
        if model.__module__.startswith("lockflight."):
            model.model_rebuild(raise_errors=False)
        _build_models(model)


def _start_hypothesis() -> None:
    """Its first test searches the heap and reads the constants of all modules, which would use up a mutant's time."""
    from hypothesis import given, strategies  # pytest has to import it first, as a plugin.

    @given(strategies.text(), strategies.integers())
    def draw(_text: str, _number: int) -> None:
        pass

    draw()


def _report(mutants: Sequence[Mutant], results: dict[str, Result]) -> None:
    survivors = [each for each in mutants if results[each.id].noticed_by is None]
    for mutant in survivors:
        print(f"{mutant.id} {mutant} ({results[mutant.id].tried} of {results[mutant.id].covering} tests)")
    missed = Counter(each.area for each in survivors)
    for area, count in Counter(each.area for each in mutants).items():
        print(f"{area}: {count - missed[area]} of {count}")
    noticed = len(mutants) - len(survivors)
    print(f"The tests noticed {noticed} of {len(mutants)} mutants. This run took {forks.processor_time():.0f} s.")


class _Run:
    """A plugin that lets pytest collect, and then tries mutants in place of running each test."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._fingerprint = _fingerprint(options)
        self._units = _units()
        self._log = options.state / "results.jsonl"

    def pytest_sessionstart(self) -> None:
        import hypothesis  # pytest has to import it first, as a plugin.

        # That an example fails is enough; the smallest one would take long to find.
        phases = (hypothesis.Phase.explicit, hypothesis.Phase.generate)
        hypothesis.settings.register_profile("mutation", hypothesis.settings(), phases=phases)
        hypothesis.settings.load_profile("mutation")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("some tests cannot be collected")
        options, units = self._options, self._units
        # Otherwise each copy would empty the folder, and with it the files of the copies beside it.
        session.config._tmp_path_factory.getbasetemp()
        swapping.forget_results(units)
        _build_models(pydantic.BaseModel)
        _start_hypothesis()
        gc.freeze()
        record = partial(reach.record, renew=options.renew, jobs=options.jobs)
        known = reach.Reach(record(options.state / "reach", session.items, units), units)
        if options.unreached:
            print(*(f"{each.id} {each}" for each in _chosen(units, options) if not known.is_reached(each)), sep="\n")
            return True
        gc.freeze()
        trials = Trials({item.nodeid: item for item in session.items}, units, known, options.seconds)
        results, noticed_before = self._earlier_results(known)
        mutants = [each for each in _chosen(units, options) if not (options.survivors and each.id in noticed_before)]
        untried = [each for each in mutants if each.id not in results]
        outcomes = forks.side_by_side([partial(trials.run, each) for each in untried], options.jobs)
        for mutant, result in zip(untried, outcomes, strict=True):
            results[mutant.id] = result
            self._keep(mutant, result)
        _report(mutants, results)
        return True

    def _earlier_results(self, known: reach.Reach) -> tuple[dict[str, Result], set[str]]:
        """The results that still hold, and the mutants that were noticed when they were last tried."""
        mutants = {mutant.id: mutant for unit in self._units for mutant in unit.mutants}
        lines = self._log.read_text().splitlines() if self._log.exists() else []
        latest = {entry["id"]: entry for entry in map(json.loads, lines) if entry["id"] in mutants}
        results = {name: Result(**entry["result"]) for name, entry in latest.items()}
        noticed = {name for name, result in results.items() if result.noticed_by}
        for name in noticed:
            known.learn(mutants[name], results[name].noticed_by)
        return {name: results[name] for name in latest if latest[name]["fingerprint"] == self._fingerprint}, noticed

    def _keep(self, mutant: Mutant, result: Result) -> None:
        entry = {"id": mutant.id, "mutant": str(mutant), "fingerprint": self._fingerprint, "result": asdict(result)}
        with self._log.open("a") as log:
            log.write(json.dumps(entry) + "\n")


def main() -> int:
    options = _options()
    folders = [str(targets.ROOT / each) for each in (targets.CHEAP_TESTS if options.cheap else targets.TESTS)]
    folders += [f"--ignore-glob={targets.ROOT / each}" for each in targets.TOO_SLOW]
    plugins = [f"-pno:{name}" for name in ("randomly", "cacheprovider")]
    with tempfile.TemporaryDirectory(prefix="lockflight-mutation-") as scratch:
        arguments = ["-m", "not cluster", "-qq", "--capture=sys", f"--basetemp={scratch}/tests"]
        # The only other thread is the proxy of tests/loopback, which waits for connections and holds no lock.
        arguments += ["-W", "ignore:This process:DeprecationWarning"]
        return pytest.main([*folders, *arguments, *plugins], plugins=[_Run(options)])


if __name__ == "__main__":
    sys.exit(main())
