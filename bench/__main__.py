"""``make bench``: what Lockflight costs compared with Helm, Argo CD, and Flux alone.

``--only`` chooses some of the measurements; ``make bench ARGS=--help`` lists the options for a shorter run.
"""

import argparse
import os
import statistics
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import admission, analyses, commands, commits, fleet, incident, large, preview, writes
from bench.processes import MemoryMeter
from bench.promotions import Measured, Promoted, at_once, one_by_one, promote
from bench.startup import OBJECTS, start_with_many
from bench.table import Row, Table
from bench.world import STACK, World, name, plans, propose, world
lazy from bench import age, deployers, gates, pages, trains  # Another commit may lack them: see commits.INNER_PARTS.

PARTS = (
    "gates",
    "promotions",
    "commands",
    "preview",
    "start",
    "approvals",
    "writes",
    "large",
    "incident",
    "fleet",
    "analyses",
    "pages",
    "trains",
    "deployers",
    "age",
    "everything",
)
_RUNS = 3


def main() -> None:
    """Run everything and print the tables."""
    chosen = _arguments()
    # Otherwise each command would compile its modules again, which an installed one never does.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    if chosen.rows:
        _measure(chosen).write(chosen.rows)
    elif chosen.against or chosen.runs:
        commits.compare(chosen.against, chosen.runs or _RUNS, sys.argv[1:])
    else:
        _measure(chosen).print_all()


def _measure(chosen: argparse.Namespace) -> Table:
    table = Table()
    if "gates" in chosen.only:
        _gates()
    if {"promotions", "commands", "preview", "start", "approvals"} & set(chosen.only):
        count = max([pages.TOGETHER, *(chosen.at_once if "promotions" in chosen.only else ())])
        applications = [f"app-{number:04}" for number in range(count)]
        print(f"\n{os.cpu_count()} cores; one cluster for all rows; chart: 4 objects and a test", flush=True)
        with world(applications, profiled=chosen.profile) as w:
            table.add(_rows(w, applications, chosen))
    if "writes" in chosen.only:
        table.add(writes.measure(profiled=chosen.profile))
    if "large" in chosen.only:
        table.add(large.measure(chosen.large_charts, chosen.settle_seconds, upgrades=not chosen.no_upgrades))
    if "incident" in chosen.only:
        table.add(incident.measure(chosen.stuck_builds))
    if "fleet" in chosen.only:
        table.add(fleet.measure(chosen.stacks, chosen.idle_seconds, freeze=not chosen.no_freeze))
    if "analyses" in chosen.only:
        table.add(analyses.measure())
    if "pages" in chosen.only:
        table.add(pages.measure())
    if "trains" in chosen.only:
        table.add(trains.measure())
    if "deployers" in chosen.only and chosen.rounds:
        table.add(deployers.measure(chosen.rounds))
    table.add(_age(chosen))
    return table


def _age(chosen: argparse.Namespace) -> Iterator[Row]:
    if "age" in chosen.only:
        kept = age.KEPT if chosen.builds is None else chosen.builds
        retained = age.RETAINED if chosen.retained_builds is None else chosen.retained_builds
        yield from age.measure(kept, retained, chosen.state, pods=chosen.pods)
    if "everything" in chosen.only:
        yield from age.measure_everything(chosen.state)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make bench")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--rounds", type=int, default=20, help="promotions one at a time")
    parser.add_argument("--at-once", type=int, nargs="*", default=[100, 1000], help="sizes of the bursts")
    parser.add_argument("--no-upgrades", action="store_true", help="measure first installations only")
    parser.add_argument("--no-plain-helm", action="store_true", help="do not repeat bursts with plain Helm")
    parser.add_argument("--profile", action="store_true", help="profile the API server during bursts, into dist/")
    parser.add_argument("--large-charts", type=int, default=large.COUNT, help="how many at once")
    parser.add_argument("--settle-seconds", type=int, default=large.SETTLE_SECONDS, help="wait after large charts")
    parser.add_argument("--stuck-builds", type=int, default=incident.STUCK_BUILDS, help="beside an emergency")
    parser.add_argument("--stacks", type=int, nargs="+", default=fleet.SIZES, help="sizes of the growing fleet")
    parser.add_argument("--idle-seconds", type=int, default=fleet.IDLE_SECONDS, help="how long the fleet is idle")
    parser.add_argument("--no-freeze", action="store_true", help="leave the fleet idle without freezing it first")
    parser.add_argument("--builds", type=int, nargs="*", help="ages without retention")
    parser.add_argument("--retained-builds", type=int, nargs="*", help="ages with retention")
    parser.add_argument("--pods", action="store_true", help="for age: run real pods, after make real-node, as root")
    parser.add_argument(
        "--state", type=Path, metavar="FOLDER", help="for age and everything: keep the clusters for later runs"
    )
    parser.add_argument("--against", nargs="+", default=(), metavar="COMMIT", help="take turns with these commits")
    parser.add_argument("--runs", type=int, help=f"show the medians of so many runs (with --against: {_RUNS})")
    parser.add_argument("--rows", type=Path, metavar="FILE", help="run only this checkout, once, and write JSON")
    chosen = parser.parse_args()
    if chosen.runs is not None and chosen.runs < 1:
        parser.error("--runs has to be at least 1")
    if any(size < 1 for size in chosen.at_once):
        parser.error("a burst has at least 1 promotion: for no bursts, write --at-once without a number")
    return chosen


def _rows(w: World, applications: Sequence[str], chosen: argparse.Namespace) -> Iterator[Row]:
    if "promotions" in chosen.only:
        if chosen.rounds:
            rounds = one_by_one(w, applications[0], chosen.rounds)
            yield from _pairs("approval to applied release, one at a time, median", rounds, goal="0.6")
        for number, count in enumerate(chosen.at_once):
            yield from _burst(w, f"{count} at once", applications[:count], f"2.{number}.0", chosen)
            if number == 0 and not chosen.no_upgrades:
                # Those were first installations, which replace no pods.
                yield from _burst(w, f"the same {count} again: upgrades", applications[:count], "2.0.1", chosen)
    elif "start" in chosen.only:
        # Something has to be finished before it can be copied.
        promote(w, applications[:1], "1.0.0")
    if "commands" in chosen.only:
        yield from commands.measure(w, applications)
    if "preview" in chosen.only:
        yield from preview.measure(w)
    if "start" in chosen.only or "approvals" in chosen.only:
        proposed = applications[: pages.TOGETHER]
        propose(w, proposed, "5.0.0")
        w.operator.stop()
    if "start" in chosen.only:
        with TemporaryDirectory() as folder:
            started = start_with_many(w, Path(folder))
        words = f"{started.seconds:.1f} s, {started.writes} writes, {started.memory} MiB"
        yield (f"start with {OBJECTS:,} objects", words, "", "", "8 s, 0 writes")
    if "approvals" in chosen.only:
        names = [name(application, "5.0.0") for application in proposed]
        yield pages.approve_together(w.cluster.kubeconfig("alice"), STACK, plans(w, names))
        yield from admission.measure(w, names[0])


def _burst(w: World, what: str, applications: Sequence[str], version: str, chosen: argparse.Namespace) -> Iterator[Row]:
    with MemoryMeter(w.operator) as meter:
        if chosen.no_plain_helm:
            ours = promote(w, applications, version)
            rows = [(what, f"{ours.seconds:.2f} s", "", "", ""), *_operator_rows([ours])]
        else:
            rows = _pairs(what, [at_once(w, applications, version)])
    yield from rows
    yield meter.peak_row("600 MiB")


def _pairs(what: str, found: Sequence[Measured], goal: str = "0.8") -> list[Row]:
    middle = statistics.median
    ours, plain = middle(m.ours.seconds for m in found), middle(m.plain for m in found)
    cpu, plain_cpu = middle(m.ours.cpu for m in found), middle(m.plain_cpu for m in found)
    return [
        (what, f"{ours:.2f} s", f"{plain:.2f} s", f"{middle(m.ratio for m in found):.2f}", goal),
        (
            "  CPU time of all processes",
            f"{cpu:.2f} s",
            f"{plain_cpu:.2f} s",
            f"{middle(m.cpu_ratio for m in found):.2f}",
            "",
        ),
        *_operator_rows([m.ours for m in found]),
    ]


def _operator_rows(found: Sequence[Promoted]) -> Iterator[Row]:
    for what, seconds in (
        ("for each, from the approval on", [each.operator_cpu for each in found]),
        ("before the approval", [each.operator_cpu_before for each in found]),
    ):
        yield f"  operator's CPU time {what}", f"{1000 * statistics.median(seconds):.0f} ms", "", "", ""


def _gates() -> None:
    print(f"\n{'evaluated with the objects in memory':<64}{'p50':>10}{'p99':>10}", flush=True)
    for measured in gates.measure():
        print(f"{measured.what:<64}{measured.p50:>7.2f} ms{measured.p99:>7.2f} ms", flush=True)


if __name__ == "__main__":
    sys.exit(main())
