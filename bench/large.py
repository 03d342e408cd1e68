"""Several charts of 5 MB are installed at once, then upgraded at once: how much memory does that take, and how long?"""

import statistics
from collections.abc import Iterator
from pathlib import Path
from time import sleep

from bench.processes import MemoryMeter
from bench.promotions import promote
from bench.table import Row
from bench.world import world

COUNT = 10
SETTLE_SECONDS = 90
"""Includes a regular comparison of every application with its live objects."""
_CHART = Path(__file__).with_name("large-chart")
_CLUSTER_RESOURCES = ("customresourcedefinitions.apiextensions.k8s.io",)


def measure(count: int = COUNT, settle_seconds: int = SETTLE_SECONDS, *, upgrades: bool = True) -> Iterator[Row]:
    """The rows of the table. The peaks include planning."""
    applications = [f"app-{number:04}" for number in range(count)]
    with world(applications, chart=_CHART, cluster_resources=_CLUSTER_RESOURCES) as w:
        for action, version in (("installed", "1.0.0"), ("upgraded", "1.0.1"))[: 2 if upgrades else 1]:
            with MemoryMeter(w.operator) as meter:
                seconds = promote(w, applications, version).seconds
            yield (f"{count} large charts {action} at once", f"{seconds:.1f} s", "", "", "")
            yield meter.peak_row("600 MiB")
        with MemoryMeter(w.operator) as meter:
            sleep(settle_seconds)
        last_third = meter.totals[-max(1, len(meter.totals) // 3) :]
        yield (f"  memory {settle_seconds} s later", f"{statistics.median(last_third):.0f} MiB", "", "", "350 MiB")
        yield ("  highest in the last third of that time", f"{max(last_third)} MiB", "", "", "")
