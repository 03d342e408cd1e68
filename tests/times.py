"""``pytest --times`` prints the processor time and the clock time of each test module.

A module is charged with what its worker and all processes below it use meanwhile, such as control planes and operators.
What several workers share is charged to the one that started it; without workers, the figures are exact.
"""

import os
import time
from collections.abc import Generator, Mapping
from contextlib import suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any

import pytest

COLLECTING = "(collecting)"
_OUTPUT = "times"


@dataclass
class Cost:
    """What a module needed, in seconds."""

    processor: float = 0
    clock: float = 0
    tests: int = 0

    def add(self, processor: float, clock: float, tests: int) -> None:
        self.processor += processor
        self.clock += clock
        self.tests += tests


def processor_time() -> float:
    """The seconds that this process and all below it have used. Without /proc, those that still run are missing."""
    children: dict[int, list[tuple[int, int]]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            # The name of the command may have spaces. Then: state, parent, …, and four times in ticks.
            fields = stat.read_text().rpartition(")")[2].split()
            children.setdefault(int(fields[1]), []).append((int(stat.parent.name), sum(map(int, fields[11:15]))))
    below = list(children.get(os.getpid(), ()))
    for pid, _ in below:
        below += children.get(pid, ())
    return sum(os.times()[:4]) + sum(ticks for _, ticks in below) / os.sysconf("SC_CLK_TCK")


def table(costs: Mapping[str, Cost]) -> list[str]:
    """One line for each module, the most expensive one first, and the sums."""
    total = Cost()
    for cost in costs.values():
        total.add(*astuple(cost))
    ranked = sorted(costs.items(), key=lambda entry: -entry[1].processor)
    lines = [f"{c.processor:9.1f} s {c.clock:7.1f} s {c.tests:6}  {name}" for name, c in [*ranked, ("total", total)]]
    return [f"{'processor':>11} {'clock':>9} {'tests':>6}  module", *lines]


class Times:
    """Measures in each worker, and adds up in the main process."""

    def __init__(self) -> None:
        self._costs: dict[str, Cost] = {}
        self._processor, self._clock, self._tests = 0.0, time.monotonic(), 0

    def _charge(self, module: str) -> None:
        # A process that loses its parent takes its time along.
        processor, clock = max(processor_time(), self._processor), time.monotonic()
        self._costs.setdefault(module, Cost()).add(processor - self._processor, clock - self._clock, self._tests)
        self._processor, self._clock, self._tests = processor, clock, 0

    def pytest_collection_finish(self) -> None:
        self._charge(COLLECTING)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, Any, Any]:
        result = yield
        self._tests += 1
        if nextitem is None or nextitem.path != item.path:
            self._charge(item.nodeid.partition("::")[0])
        return result

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if hasattr(session.config, "workeroutput"):
            session.config.workeroutput[_OUTPUT] = {module: astuple(cost) for module, cost in self._costs.items()}

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        # A worker that crashed has no output.
        for module, figures in getattr(node, "workeroutput", {}).get(_OUTPUT, {}).items():
            self._costs.setdefault(module, Cost()).add(*figures)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section("time per module")
        for line in table(self._costs):
            terminalreporter.write_line(line)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--times", action="store_true", help="print the processor time and clock time of each module")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("times"):
        config.pluginmanager.register(Times())
