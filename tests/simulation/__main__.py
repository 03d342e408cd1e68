"""Runs the simulation. docs/contributing/simulation.md has examples."""

import argparse
import gc
import logging
import os
import secrets
import shlex
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

import structlog

import lockflight
from tests.simulation import sabotage
from tests.simulation.history import History
from tests.simulation.search import Played, Summary, play_seed, play_seeds
from tests.simulation.shrinking import shrink
from tests.simulation.sorts import FIXED, SORTS, Seed, seeds_in


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__, allow_abbrev=False)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--minutes", type=float, help="play new seeds for this long")
    which.add_argument(
        "--seeds", type=seeds_in, help="play these, such as process:0-9,story:4. Default: the fixed ones"
    )
    which.add_argument("--seed", type=lambda text: seeds_in(text)[0], help="play one, and print its whole history")
    parser.add_argument("--sort", choices=SORTS, help="with --minutes, play only this sort. Default: all")
    parser.add_argument("--first", action="store_true", help="stop at the first finding, and print only that")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes. Default: one for each core")
    parser.add_argument("--no-shrink", action="store_true", help="only name the findings and their seeds")
    parser.add_argument("--pages", action="store_true", help="also compare the web pages at the end of each history")
    parser.add_argument("--without-gates", action="store_true", help="switch off each gate in turn")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--source", type=Path, metavar="CHECKOUT", help="run the operator of another checkout")
    source.add_argument("--undo", metavar="COMMIT", help="run the operator without what this commit did to it")
    source.add_argument("--with-faults", action="store_true", help="spoil each of some lines of the operator in turn")
    return parser


def main() -> int:
    """Exits with 1 after a finding. With --without-gates and --with-faults, it does so if one was not noticed."""
    parser = _parser()
    options = parser.parse_args()
    if options.source or options.undo:
        if "SIMULATED_SOURCE" not in os.environ:
            return _run_with_other_source(parser, options)
        print(f"The operator is that in {Path(lockflight.__file__).parents[2]}.")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    gc.freeze()
    gc.set_threshold(50_000)
    if options.with_faults:
        return _try_faults(options)
    if options.seed is not None:
        return _replay(options)
    summary, kept = Summary(), []
    for played in play_seeds(_chosen_seeds(options, summary), options.jobs, _author(options)):
        is_news = any(finding not in summary.seeds for finding in played.outcome.findings)
        for finding in (each for each in played.outcome.findings if each not in summary.seeds):
            print(f"seed {played.seed} breaks {finding}", flush=True)
            if options.first:
                return 1
        if is_news or options.without_gates:
            kept.append(played)
        summary.add(played)
    print(f"\n{summary.table()}\n\n{summary.gaps()}\n", flush=True)
    if options.without_gates:
        return _switch_off_gates(kept)
    _report(summary, kept, options)
    return int(bool(summary.seeds))


def _author(options: argparse.Namespace) -> Callable[[Seed], History]:
    if not options.pages:
        return Seed.history
    # The operator of another checkout may have no pages.
    from tests.simulation.pages import history_with_pages

    return history_with_pages


def _chosen_seeds(options: argparse.Namespace, summary: Summary) -> Iterator[Seed]:
    if options.minutes is None:
        yield from options.seeds or FIXED
        return
    first, end, begun = secrets.randbelow(10**12), time.monotonic() + 60 * options.minutes, Counter[str]()
    print(f"The seeds of each sort begin with {first}.", flush=True)
    while time.monotonic() < end:
        sort = options.sort or summary.next_sort(begun)
        begun[sort] += 1
        yield Seed(sort, first + begun[sort] - 1)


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
        return _run_with(source, sys.argv[1:]).returncode


def _run_with(source: Path, arguments: list[str], **options: Any) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"SIMULATED_SOURCE": "1", "PYTHONPATH": str(source.resolve() / "operator")}
    command = [sys.executable, "-m", "tests.simulation", *arguments]
    return subprocess.run(command, env=environment, check=False, text=True, **options)


@cache
def _is_sound(seed: str) -> bool:
    return not play_seed(seeds_in(seed)[0]).outcome.findings


def _try_faults(options: argparse.Namespace) -> int:
    print("| fault | with it |\n|---|---|", flush=True)
    unnoticed, seeds = 0, ",".join(map(str, options.seeds or FIXED))
    for fault in sabotage.FAULTS:
        with tempfile.TemporaryDirectory() as folder:
            sabotage.source_with(fault, Path(folder))
            arguments = ["--source", folder, "--seeds", seeds, "--first", "--jobs", str(options.jobs)]
            lines = _run_with(Path(folder), arguments, stdout=subprocess.PIPE).stdout.splitlines()
        result = next((each for each in lines if each.startswith("seed ")), None)
        if result is not None and not _is_sound(result.split()[1]):
            print(f"| {fault.effect} | PROVES NOTHING: {result.split()[1]} has a finding without it, too |", flush=True)
            return 1
        unnoticed += result is None
        print(f"| {fault.effect} | {result or 'NOT NOTICED'} |", flush=True)
    return int(bool(unnoticed))


if __name__ == "__main__":
    sys.exit(main())
