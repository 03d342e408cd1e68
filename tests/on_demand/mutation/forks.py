"""Runs collected tests in copies of this process, so that nothing is imported twice and no mutant leaves a trace."""

import json
import multiprocessing
import os
import signal
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress

import pytest

HANGS = {"hangs": True}
"""The last message of a copy that exceeded its ``limit``."""

_SLOWEST_MACHINE = 10
"""How many seconds a very busy machine needs for one of processor time."""

_tasks: Sequence[Callable] = ()


def side_by_side(tasks: Sequence[Callable], jobs: int) -> Iterator:
    """The results of ``tasks`` in their order, from ``jobs`` copies of this process."""
    if jobs == 1:
        yield from (task() for task in tasks)
        return
    global _tasks
    _tasks = tasks
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("fork")) as copies:
        yield from copies.map(_run_task, range(len(tasks)))


def _run_task(number: int) -> object:
    return _tasks[number]()


def forked(work: Callable[[], Iterator[dict]]) -> Iterator[dict]:
    """What ``work`` yields in a copy of this process."""
    reading, writing = os.pipe()
    pid = os.fork()
    if pid == 0:
        _work_and_exit(work, writing)
    os.close(writing)
    try:
        with os.fdopen(reading) as lines:
            yield from map(json.loads, lines)
    finally:
        # With the programs that its tests have started.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(pid, signal.SIGKILL)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if -status in (signal.SIGPROF, signal.SIGALRM):
        yield HANGS
    elif status > 0:
        raise RuntimeError("a copy of this process failed: see its traceback above")


def _work_and_exit(work: Callable[[], Iterator[dict]], writing: int) -> None:
    status = 1
    try:
        os.setpgid(0, 0)
        with open(writing, "w", buffering=1, closefd=False) as pipe:
            pipe.writelines(json.dumps(message) + "\n" for message in work())
        status = 0
    except Exception:  # noqa: BLE001
        traceback.print_exc()
    finally:
        os._exit(status)


def limit(seconds: float) -> None:
    """End this copy after so much more processor time, or much later on the clock if it waits forever."""
    signal.setitimer(signal.ITIMER_PROF, seconds)
    signal.setitimer(signal.ITIMER_REAL, seconds * _SLOWEST_MACHINE)


def processor_time() -> float:
    """The seconds that this process and its ended children have used."""
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def passes(item: pytest.Item) -> bool:
    """Run a test. A failure gets no report, which would take longer than most tests."""
    hooks = item.ihook

    def succeeds(when: str, **arguments: object) -> bool:
        hook = getattr(hooks, f"pytest_runtest_{when}")
        call = pytest.CallInfo.from_call(lambda: hook(item=item, **arguments), when, KeyboardInterrupt)
        # Fixtures such as tmp_path read the report.
        return call.excinfo is None and hooks.pytest_runtest_makereport(item=item, call=call).passed

    passed = succeeds("setup") and succeeds("call")
    return succeeds("teardown", nextitem=None) and passed
