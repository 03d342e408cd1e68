"""What a year of builds costs, compared with the first week: 60 services under the generated rules.

One hub is filled by the last released version, which removed no release, and then upgraded. Another one is filled by
this checkout, with retention.

Five builds are played over two trains, and copied into etcd: for each service, one tagged build a week, of which every
fourth goes to production. Then the operator starts, makes a backup, and deploys an emergency, and commands and pages
are timed. With ``--pods``, the operator and the pages run within the chart's limits, and the operator is killed during
the emergency. The API server gets a soft limit of 9 GiB.
"""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.age import day, everything, history
from bench.age.history import Age, Stored
from bench.age.hub import CHECKOUT, PATIENCE, Hub
from bench.age.originals import Originals, play
from bench.age.processes import OPERATOR, WEB
from bench.processes import Cost
from bench.table import Row
from bench.world import until
from lockflight.api.common import API_VERSION
from lockflight.api.kinds import KINDS
from lockflight.devcluster import DEMO_PEOPLE, Cluster
from lockflight.memory import MIB

KEPT, RETAINED = (15_000,), (30_000, 75_000)
"""The numbers of builds without retention, at one for each service and working day, and with it, at five."""
_YOUNG = 300
_SHORT_STAY = 30
"""The other value of ``archive.clusterDays`` with which the largest hub is measured."""
_SERVER_MEMORY = "9GiB"
"""Above this, the API server collects its garbage more often."""
_RELEASED = "bedd9bf7"
_GOALS = {False: ("512 MiB", "384 MiB", "2", "1.5"), True: ("384 MiB", "256 MiB", "1.5", "1.25")}
"""By whether releases are removed: for the operator, the pages, a restart, and commands."""


def measure(kept: Sequence[int], retained: Sequence[int], state: Path | None, *, pods: bool) -> Iterator[Row]:
    """The rows of the table. ``state`` keeps the clusters for later runs."""
    with TemporaryDirectory(prefix="lockflight-age-") as temporary:
        folder = state or Path(temporary)
        if kept:
            with _hub(folder / "released", _RELEASED, pods=pods) as hub:
                young = _day_at(hub, Age(_YOUNG), pods=pods)
                for age in (Age(builds, is_labeled=not pods) for builds in sorted(kept)):
                    yield from _rows(age, _day_at(hub, age, pods=pods), young)
                yield day.catch_up(hub, pods=pods)
        if retained:
            with _hub(folder / "today", None, pods=pods) as hub:
                young = _day_at(hub, Age(_YOUNG, retains=True), pods=pods)
                *smaller, largest = (Age(builds, per_day=5, retains=True) for builds in sorted(retained))
                sizes = {age.builds: _store(hub, age) for age in (*smaller, largest)}
                _start(hub)
                yield from _rows(largest, day.measure(hub, pods=pods), young)
                yield from _size_rows(sizes)
                shorter = replace(largest, cluster_days=_SHORT_STAY)
                hub.install_chart(retains=True, pods=pods, cluster_days=shorter.cluster_days)
                yield from _rows(shorter, _day_at(hub, shorter, pods=pods), young)


def measure_everything(state: Path | None) -> Iterator[Row]:
    """Every command and page once, on the largest hub with retention. Raises SystemExit if one is not listed."""
    if names := everything.unlisted():
        raise SystemExit(f"time these in bench/age/workload.py, or say there why not: {', '.join(names)}")
    with (
        TemporaryDirectory(prefix="lockflight-age-") as temporary,
        _hub((state or Path(temporary)) / "today", None, pods=False) as hub,
    ):
        _store(hub, Age(max(RETAINED), per_day=5, retains=True))
        _start(hub)
        yield from everything.measure(hub)


@contextmanager
def _hub(folder: Path, commit: str | None, *, pods: bool) -> Iterator[Hub]:
    """With today's chart, and originals that ``commit`` has made."""
    hub = Hub(Cluster.up(folder, nodes=1, people=DEMO_PEOPLE, real_node=pods, profiling=True))
    try:
        if not hub.originals.exists():
            first = Hub(hub.cluster, _unpack(commit, hub.folder / "source")) if commit else hub
            first.install_chart()
            first.install_process()
            play(first).write(hub.originals)
        hub.install_chart(retains=commit is None, pods=pods)
        hub.install_stacks()
        yield hub
    finally:
        hub.cluster.down()


def _unpack(commit: str, folder: Path) -> Path:
    folder.mkdir(exist_ok=True)
    command = ["git", "archive", commit, "operator", "charts", "crds"]
    archive = subprocess.run(command, cwd=CHECKOUT, stdout=subprocess.PIPE, check=True)
    subprocess.run(["tar", "-x", "-f", "-", "-C", folder], input=archive.stdout, check=True)
    return folder


def _day_at(hub: Hub, age: Age, *, pods: bool) -> day.Day:
    _store(hub, age)
    _start(hub)
    return day.measure(hub, pods=pods)


def _store(hub: Hub, age: Age) -> Stored:
    # They would pass each write on to their watchers.
    for program in ("kube-controller-manager", "kube-scheduler", "kube-apiserver"):
        hub.cluster.stop_companion(program)
    stored = history.store(hub, Originals.read(hub.originals), age)
    counts = ", ".join(f"{count:,} {kind}" for kind, count in stored.counts.items() if count)
    print(f"\n{age.builds:,} builds: {counts}; etcd {stored.etcd_bytes // MIB} MiB", flush=True)
    return stored


def _start(hub: Hub) -> None:
    """Start the API server, and wait until it has filled its caches."""
    os.environ.setdefault("GOMEMLIMIT", _SERVER_MEMORY)
    Cluster.up(hub.cluster.state, nodes=1, detached=True)
    for kind in KINDS:
        path = f"/apis/{API_VERSION}/{kind.plural}?resourceVersion=0&fieldSelector=metadata.name=none"
        until(lambda path=path: hub.api().request("GET", path, None, "", ()).status == 200, path, PATIENCE, pause=2)


def _rows(age: Age, old: day.Day, young: day.Day) -> Iterator[Row]:
    """The column "without" has the young hub."""
    of_operator, of_web, of_restart, of_commands = _GOALS[age.retains]
    size = f"{age.builds:,} builds {'with' if age.retains else 'without'} retention"
    yield f"{size}, records of {age.cluster_days} days; {_YOUNG} builds", "", "", "", ""
    yield "  live heap of kube-apiserver", f"{old.live_heap} MiB", f"{young.live_heap} MiB", "", ""
    for program, goal in ((OPERATOR, of_operator), (WEB, of_web), ("kube-apiserver", "")):
        yield f"  peak memory of {program}", f"{old.peaks[program]} MiB", f"{young.peaks[program]} MiB", "", goal
    for what in (day.RESTART, day.EMERGENCY, *day.COMMANDS):
        yield from _pair(what, old.costs[what], young.costs[what], of_restart if what == day.RESTART else of_commands)
    for what in (day.AUDIT, day.AUDIT_AGAIN):
        yield from _pair(what, old.costs[what], young.costs[what], "6.6 s")
    yield from _pair("page Trains; the board", old.costs[day.TRAINS], old.costs[day.BOARD], "2")


def _pair(what: str, cost: Cost, other: Cost, goal: str) -> Iterator[Row]:
    for label, one, two in ((f"  {what}", cost.seconds, other.seconds), ("    CPU time", cost.cpu, other.cpu)):
        yield label, f"{one:.2f} s", f"{two:.2f} s", f"{one / two:.2f}", goal


def _size_rows(sizes: dict[int, Stored]) -> Iterator[Row]:
    first, last = min(sizes), max(sizes)
    for what, field in (("etcd", "etcd_bytes"), ("objects in a backup", "backup_bytes")):
        early, late = (getattr(sizes[builds], field) / MIB for builds in (first, last))
        yield f"  {what}; after {first:,} builds", f"{late:.0f} MiB", f"{early:.0f} MiB", f"{late / early:.2f}", "1.1"
