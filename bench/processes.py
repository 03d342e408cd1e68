"""CPU time and memory of the processes that take part. Other work on the machine hardly changes them."""

import itertools
import os
import resource
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from time import perf_counter
from typing import Self

from bench.table import Row
from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import OperatorProcess

_TICKS = os.sysconf("SC_CLK_TCK")
_SAMPLE_SECONDS = 0.05
_SAMPLES_PER_SEARCH = 10


@dataclass(slots=True)
class Cost:
    """Seconds on the clock, and of the processor for the program that is measured."""

    seconds: float = 0
    cpu: float = 0


@contextmanager
def timed(used: Callable[[], float]) -> Iterator[Cost]:
    """The cost of a ``with`` block, once that has ended. ``used`` tells the processor time so far."""
    cost, began, before = Cost(), perf_counter(), used()
    yield cost
    cost.seconds, cost.cpu = perf_counter() - began, used() - before


def timed_programs() -> AbstractContextManager[Cost]:
    """The same, for the programs that the block runs."""
    return timed(lambda: sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]))


def cpu_seconds(cluster: Cluster, operator: OperatorProcess) -> float:
    """What the control plane, the operator with its Helm, and all programs started here have used so far."""
    return sum(cpu_by_program(cluster, operator).values())


def cpu_by_program(cluster: Cluster, operator: OperatorProcess) -> Counter[str]:
    """The same, by program. Engines that have ended count as the operator."""
    used = Counter({p.name: cpu_of(p.pid) for p in cluster.status() if p.pid and p.name != "operator"})
    own = os.times()
    used["operator"] = cpu_of(operator.process.pid)
    used["Helm engines"] = sum(map(cpu_of, _children(operator.process.pid)))
    used["programs of the benchmark"] = own.children_user + own.children_system
    return used


class MemoryMeter:
    """Samples the resident memory of the operator and its Helm processes during a ``with`` block.

    Pages of a program that several processes share count for each of them, so a container is charged less.
    """

    def __init__(self, operator: OperatorProcess) -> None:
        self._pid = operator.process.pid
        self._samples: list[tuple[int, int]] = []
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._sample, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()

    @property
    def totals(self) -> list[int]:
        """The sum of all processes in each sample, in MiB."""
        return [own + engines for own, engines in self._samples]

    def peak_row(self, goal: str) -> Row:
        """The highest sum, as a row of the table."""
        own, engines = max(self._samples, key=sum)
        return ("  peak memory of operator + engines", f"{own} + {engines} = {own + engines} MiB", "", "", goal)

    def _sample(self) -> None:
        engines: list[int] = []
        for number in itertools.count():
            # Finding them means reading the state of every process on the machine.
            if number % _SAMPLES_PER_SEARCH == 0:
                engines = _children(self._pid)
            self._samples.append((memory_of(self._pid), sum(map(memory_of, engines))))
            if self._stopped.wait(_SAMPLE_SECONDS):
                return


def memory(operator: OperatorProcess) -> int:
    """What the operator itself uses now, in MiB."""
    return memory_of(operator.process.pid)


def memory_of(pid: int) -> int:
    """What a process uses now, in MiB."""
    return _status(pid).get("VmRSS", 0) // 1024


def peak_memory_of(pid: int) -> int:
    """The most that a process has used since its start, in MiB."""
    return _status(pid).get("VmHWM", 0) // 1024


def cpu_of(pid: int) -> float:
    """CPU seconds of a process, and of its children that have ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except FileNotFoundError, ProcessLookupError:
        return 0.0
    return sum(map(int, fields[11:15])) / _TICKS


def _children(parent: int) -> list[int]:
    found = []
    for place in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = place.read_text().rpartition(")")[2].split()
        except FileNotFoundError, ProcessLookupError:
            continue
        if int(fields[1]) == parent:
            found.append(int(place.parent.name))
    return found


def _status(pid: int) -> dict[str, int]:
    """The sizes in its status, in KiB."""
    try:
        lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    except FileNotFoundError, ProcessLookupError:
        return {}
    rows = (line.split() for line in lines if line.endswith(" kB"))
    return {name.rstrip(":"): int(size) for name, size, _ in rows}
