"""Runs the simulation. docs/contributing/simulation.md has examples."""

import argparse
import gc
import itertools
import logging
import os
import secrets
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

import lockflight
from tests.simulation import sabotage
from tests.simulation.history import History
from tests.simulation.search import Played, Summary, play_seed, play_seeds
from tests.simulation.shrinking import shrink
from tests.simulation.stories import THEMES, history_of


def _seeds(text: str) -> list[int]:
    ranges = (part.partition("-") for part in text.split(","))
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__, allow_abbrev=False)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--minutes", type=float, help="play new seeds for this long")
    which.add_argument("--seeds", type=_seeds, help="play these, such as 0-99,120. Default: two for each theme")
    which.add_argument("--seed", type=int, help="play one, and print its whole history")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes. Default: one for each core")
    parser.add_argument("--no-shrink", action="store_true", help="only name the findings and their seeds")
    parser.add_argument("--pages", action="store_true", help="also compare the web pages at the end of each history")
    parser.add_argument("--without-gates", action="store_true", help="switch off each gate in turn")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--source", type=Path, metavar="CHECKOUT", help="run the operator of another checkout")
    source.add_argument("--undo", metavar="COMMIT", help="run the operator without what this commit did to it")
    return parser


def main() -> int:
    """Exits with 1 after a finding. With --without-gates, it does so if a gate was not missed."""
    parser = _parser()
    options = parser.parse_args()
    if options.source or options.undo:
        if "SIMULATED_SOURCE" not in os.environ:
            return _run_with_other_source(parser, options)
        print(f"The operator is that in {Path(lockflight.__file__).parents[2]}.")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    gc.freeze()
    gc.set_threshold(50_000)
    if options.seed is not None:
        return _replay(options)
    summary, kept = Summary(), []
    for played in play_seeds(_chosen_seeds(options), options.jobs, _author(options)):
        is_news = any(finding not in summary.seeds for finding in played.outcome.findings)
        for finding in (each for each in played.outcome.findings if each not in summary.seeds):
            print(f"seed {played.seed} breaks {finding}", flush=True)
        if is_news or options.without_gates:
            kept.append(played)
        summary.add(played)
    print(f"\n{summary.table()}\n", flush=True)
    if options.without_gates:
        return _switch_off_gates(kept)
    _report(summary, kept, options)
    return int(bool(summary.seeds))


def _author(options: argparse.Namespace) -> Callable[[int], History]:
    if not options.pages:
        return history_of
    # The operator of another checkout may have no pages.
    from tests.simulation.pages import history_with_pages

    return history_with_pages


def _chosen_seeds(options: argparse.Namespace) -> Iterable[int]:
    if options.minutes is None:
        return options.seeds or range(2 * len(THEMES))
    first, end = secrets.randbelow(10**12), time.monotonic() + 60 * options.minutes
    print(f"The seeds begin with {first}.", flush=True)
    return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(first))


def _replay(options: argparse.Namespace) -> int:
    played, summary = play_seed(options.seed, _author(options)), Summary()
    print(*played.outcome.story, sep="\n", end="\n\n", flush=True)
    summary.add(played)
    _report(summary, [played], options)
    return int(bool(summary.seeds))


def _report(summary: Summary, kept: list[Played], options: argparse.Namespace) -> None:
    source = ["--source", str(options.source)] if options.source else ["--undo", options.undo] if options.undo else []
    pages = ["--pages"] if options.pages else []
    for finding, seeds in summary.seeds.items():
        played = next(each for each in kept if each.seed == seeds[0])
        if options.no_shrink:
            print(f"Broken: {finding}")
        else:
            _, outcome = shrink(_author(options)(played.seed), played.outcome, finding)
            print(f"Broken: {next(each for each in outcome.findings if each == finding)}", *outcome.story, sep="\n")
        others = f" (also {', '.join(map(str, seeds[1:6]))})" if seeds[1:] else ""
        command = shlex.join(["python", "-m", "tests.simulation", "--seed", str(played.seed), *pages, *source])
        print(f"To replay it{others}: {command}\n", flush=True)
    print(f"{len(summary.seeds)} kinds of findings." if summary.seeds else "No findings.")


def _switch_off_gates(played: list[Played]) -> int:
    print("| gate | histories that depend on it | without it |\n|---|---|---|")
    unnoticed = 0
    for gate, count, noticed in sabotage.without_each_gate(played):
        unnoticed += noticed is None
        result = f"seed {noticed[0]} breaks invariant {noticed[1].invariant} ({noticed[1].kind})" if noticed else None
        print(f"| {gate} | {count} | {result or 'NOT NOTICED'} |", flush=True)
    return int(bool(unnoticed))


def _run_with_other_source(parser: argparse.ArgumentParser, options: argparse.Namespace) -> int:
    """Start this command again, with the same simulation and fakes, and another package lockflight."""
    with tempfile.TemporaryDirectory() as temporary:
        source = options.source or Path(temporary)
        if options.undo:
            try:
                sabotage.source_without(options.undo, source)
            except subprocess.CalledProcessError as error:
                advice = "Undo it by hand in another checkout, and name that with --source."
                parser.exit(2, f"{options.undo} cannot be undone:\n{error.stderr.decode()}{advice}\n")
        if not (source / "operator" / "lockflight").is_dir():
            parser.error(f"{source} has no operator/lockflight")
        environment = os.environ | {"SIMULATED_SOURCE": "1", "PYTHONPATH": str(source.resolve() / "operator")}
        command = [sys.executable, "-m", "tests.simulation", *sys.argv[1:]]
        return subprocess.run(command, env=environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
