"""Tries mutants, and lists those that no test notices. docs/contributing/mutations.md has examples."""

import argparse
import gc
import hashlib
import importlib
import json
import random
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import pydantic
import pytest

from tests.mutation import forks, reach, swapping, targets
from tests.mutation.mutants import Mutant, Unit, units_of
from tests.mutation.trial import Result, Trials


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    add = parser.add_argument
    add("files", nargs="*", type=Path, help="mutate only these files")
    add("--sample", type=int, help="draw this many mutants")
    add("--seed", type=int, default=0, help="the seed of the sample")
    add("--only", nargs="+", metavar="ID", help="try only these mutants")
    add("--survivors", action="store_true", help="leave out the mutants that were noticed before")
    add("--cheap", action="store_true", help="run only the unit tests of policy/")
    add("--seconds", type=float, default=10, help="the processor time after which a mutant survives (default: 10)")
    add("--renew", action="store_true", help="record again what the tests reach, also for unchanged tests")
    add("--state", type=Path, default=targets.ROOT / "dist/mutation", help="the folder of records and results")
    options = parser.parse_args()
    if unknown := [str(path) for path in options.files if path.resolve() not in targets.files()]:
        parser.error(f"{', '.join(unknown)} is not mutated: add it to MODULES in tests/mutation/targets.py")
    return options


def _units() -> list[Unit]:
    parts = (path.relative_to(targets.ROOT / "operator").with_suffix("").parts for path in targets.files())
    names = (".".join(each).removesuffix(".__init__") for each in parts)
    return [unit for name in names for unit in units_of(importlib.import_module(name))]


def _chosen(units: Sequence[Unit], options: argparse.Namespace) -> list[Mutant]:
    files = [path.resolve() for path in options.files] or targets.files()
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
        swapping.forget_results(units)
        _build_models(pydantic.BaseModel)
        gc.freeze()
        known = reach.Reach(reach.record(options.state / "reach", session.items, units, renew=options.renew), units)
        trials = Trials({item.nodeid: item for item in session.items}, units, known, options.seconds)
        results, noticed_before = self._earlier_results(known)
        mutants = [each for each in _chosen(units, options) if not (options.survivors and each.id in noticed_before)]
        for mutant in mutants:
            if mutant.id not in results:
                results[mutant.id] = trials.run(mutant)
                self._keep(mutant, results[mutant.id])
            result = results[mutant.id]
            if result.noticed_by:
                known.learn(mutant, result.noticed_by)
            else:
                print(f"{mutant.id} {mutant} ({result.tried} of {result.covering} tests)", flush=True)
        noticed = sum(results[each.id].noticed_by is not None for each in mutants)
        print(f"The tests noticed {noticed} of {len(mutants)} mutants. This run took {forks.processor_time():.0f} s.")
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
    folders += [f"--ignore={targets.ROOT / each}" for each in targets.TOO_SLOW]
    plugins = [f"-pno:{name}" for name in ("randomly", "cacheprovider")]
    with tempfile.TemporaryDirectory(prefix="lockflight-mutation-") as scratch:
        arguments = [
            "--part=quick",
            "--part=core",
            "-m",
            "not cluster",
            "-qq",
            "--capture=sys",
            f"--basetemp={scratch}/tests",
        ]
        return pytest.main([*folders, *arguments, *plugins], plugins=[_Run(options)])


if __name__ == "__main__":
    sys.exit(main())
