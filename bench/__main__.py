"""``make bench``: what Lockflight costs compared with plain Helm.

``--at-once`` and ``--rounds`` choose a shorter run, and ``--only`` some of the measurements: gates, promotions, start,
approvals, fleet, pages.
"""

import argparse
import os
import statistics
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import admission, fleet, gates, pages
from bench.promotions import Measured, at_once, one_by_one, promote
from bench.startup import OBJECTS, start_with_many
from bench.world import STACK, World, name, plans, propose, world

PARTS = ("gates", "promotions", "start", "approvals", "fleet", "pages")


def main() -> None:
    """Run everything and print the tables."""
    parser = argparse.ArgumentParser(prog="make bench")
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--at-once", type=int, nargs="*", default=[100, 1000])
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--idle-seconds", type=int, default=fleet.IDLE_SECONDS)
    chosen = parser.parse_args()
    if "gates" in chosen.only:
        _gates()
    rows: list[tuple[str, str, str, str, str]] = []
    if {"promotions", "start", "approvals"} & set(chosen.only):
        count = max([pages.TOGETHER, *(chosen.at_once if "promotions" in chosen.only else ())])
        applications = [f"app-{number:04}" for number in range(count)]
        print(f"\n{os.cpu_count()} cores; one cluster for all rows; chart: 4 objects and a test", flush=True)
        with world(applications) as w:
            rows = _rows(w, applications, chosen)
    if "fleet" in chosen.only:
        rows += fleet.measure(idle_seconds=chosen.idle_seconds)
    if "pages" in chosen.only:
        rows += pages.measure()
    _print(rows)


def _rows(w: World, applications: Sequence[str], chosen: argparse.Namespace) -> list[tuple[str, str, str, str, str]]:
    rows = []
    if "promotions" in chosen.only:
        rows += _pairs(
            "approval to applied release, one at a time, median", one_by_one(w, applications[0], chosen.rounds)
        )
        for number, count in enumerate(chosen.at_once):
            rows += _pairs(f"the same, {count} at once", [at_once(w, applications[:count], f"2.{number}.0")])
            if number == 0:
                # Those were first installations, which replace no pods.
                rows += _pairs(f"the same {count} again: upgrades", [at_once(w, applications[:count], "2.0.1")])
    elif "start" in chosen.only:
        # Something has to be finished before it can be copied.
        promote(w, applications[:1], "1.0.0")
    if "start" in chosen.only or "approvals" in chosen.only:
        proposed = applications[: pages.TOGETHER]
        propose(w, proposed, "3.0.0")
        w.operator.stop()
    if "start" in chosen.only:
        with TemporaryDirectory() as folder:
            started = start_with_many(w, Path(folder))
        words = f"{started.seconds:.1f} s, {started.writes} writes, {started.memory} MiB"
        rows.append((f"start with {OBJECTS:,} objects", words, "", "", "8 s, 0 writes"))
    if "approvals" in chosen.only:
        names = [name(application, "3.0.0") for application in proposed]
        rows.append(pages.approve_together(w.cluster.kubeconfig("alice"), STACK, plans(w, names)))
        rows += admission.measure(w, names[0])
    return rows


def _pairs(what: str, found: Sequence[Measured]) -> list[tuple[str, str, str, str, str]]:
    middle = statistics.median
    ours, plain = middle(m.ours for m in found), middle(m.plain for m in found)
    cpu, plain_cpu = middle(m.ours_cpu for m in found), middle(m.plain_cpu for m in found)
    goal = "1.0" if len(found) > 1 else "0.9"
    return [
        (what, f"{ours:.2f} s", f"{plain:.2f} s", f"{middle(m.ratio for m in found):.2f}", goal),
        (
            "  CPU time of all processes",
            f"{cpu:.2f} s",
            f"{plain_cpu:.2f} s",
            f"{middle(m.cpu_ratio for m in found):.2f}",
            "",
        ),
    ]


def _gates() -> None:
    print(f"\n{'evaluated with the objects in memory':<64}{'p50':>10}{'p99':>10}", flush=True)
    for measured in gates.measure():
        print(f"{measured.what:<64}{measured.p50:>7.2f} ms{measured.p99:>7.2f} ms", flush=True)


def _print(rows: Sequence[tuple[str, str, str, str, str]]) -> None:
    print(f"\n{'':<56}{'Lockflight':>26}{'without':>12}{'ratio':>8}{'goal':>16}")
    for what, ours, other, ratio, goal in rows:
        print(f"{what:<56}{ours:>26}{other:>12}{ratio:>8}{goal:>16}")


if __name__ == "__main__":
    sys.exit(main())
