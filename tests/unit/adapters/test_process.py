"""Running programs as subprocesses."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.process import Finished, finish_despite_cancellation, program, run, stopped_with_parent
from tests.waiting import until

ENV = {"PATH": os.environ["PATH"]}

_WHEN_STOPPED = """
import pathlib, signal, time
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
pathlib.Path("up").touch()
signal.sigwait({signal.SIGTERM})
time.sleep(0.2)
pathlib.Path("done").write_text("tidied")
"""
TIDIES_UP = [sys.executable, "-I", "-S", "-c", _WHEN_STOPPED]
"""A program that waits for SIGTERM and then takes a moment to end. No signal is lost, however busy the machine is."""


async def sh(script: str, folder: Path, *, seconds: float = 180, max_out: int = 1_000, grace: float = 60) -> Finished:
    return await run(["sh", "-c", script], env=ENV, cwd=folder, seconds=seconds, max_out=max_out, grace=grace)


async def test_output_and_exit_code_are_returned(tmp_path: Path) -> None:
    done = await sh("echo out; echo err >&2; exit 3", tmp_path)
    assert (done.code, done.out, done.err, done.timed_out) == (3, b"out\n", "err\n", False)


async def test_a_failed_check_prevents_the_start(tmp_path: Path) -> None:
    def refuse() -> None:
        raise PermissionError

    with pytest.raises(PermissionError):
        await run(["touch", "started"], env=ENV, cwd=tmp_path, seconds=20, before=refuse)
    assert (await sh("ls", tmp_path)).out == b""


async def test_the_end_of_standard_error_is_kept(tmp_path: Path) -> None:
    done = await sh("seq 1 5000 >&2", tmp_path)
    assert len(done.err) <= 65_536
    assert done.err.endswith("5000\n")


async def test_a_program_with_too_much_output_is_stopped(tmp_path: Path) -> None:
    done = await sh("yes", tmp_path)
    assert done.overflowed
    assert len(done.out) == 1_000


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits the address space")
async def test_memory_is_limited_before_a_program_begins(tmp_path: Path) -> None:
    done = await run(["sh", "-c", "ulimit -v"], env=ENV, cwd=tmp_path, seconds=180, memory=2 * 1024**3)
    assert done.out == b"2097152\n"


async def test_a_program_is_stopped_at_its_timeout(tmp_path: Path) -> None:
    done = await sh("exec sleep 60", tmp_path, seconds=0.1)
    assert done.timed_out
    assert done.code == -15


async def test_a_program_that_ignores_sigterm_is_killed(tmp_path: Path) -> None:
    # It is ended for its long output, and so only after it has begun to ignore the signal.
    program = ["sh", "-c", "trap '' TERM; echo too long; exec sleep 60"]
    done = await run(program, env=ENV, cwd=tmp_path, seconds=60, max_out=1, grace=0.2)
    assert done.code == -9


async def test_a_canceled_call_waits_for_the_end_of_the_program(tmp_path: Path) -> None:
    task = asyncio.create_task(run(TIDIES_UP, env=ENV, cwd=tmp_path, seconds=180, grace=60))
    await until((tmp_path / "up").exists)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert (tmp_path / "done").read_text() == "tidied"


async def test_a_call_canceled_during_the_start_stops_the_program(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    started = asyncio.create_subprocess_exec

    async def slowly(*argv: str, **options: Any) -> asyncio.subprocess.Process:
        process = await started(*argv, **options)
        task.cancel()
        await until((tmp_path / "up").exists)
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", slowly)
    task = asyncio.create_task(run(TIDIES_UP, env=ENV, cwd=tmp_path, seconds=180, grace=60))
    with pytest.raises(asyncio.CancelledError):
        await task
    assert (tmp_path / "done").read_text() == "tidied"


async def test_cancellation_is_raised_after_the_work_is_finished() -> None:
    done = asyncio.Event()

    async def work() -> None:
        await asyncio.sleep(0.05)
        done.set()

    task = asyncio.create_task(finish_despite_cancellation(work()))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert done.is_set()


def test_a_missing_program_is_reported() -> None:
    with pytest.raises(FileNotFoundError, match="no-such-program"):
        program("no-such-program")


async def test_a_program_can_be_stopped_with_its_parent(tmp_path: Path) -> None:
    script = (
        "import os, subprocess, sys\n"
        "from lockflight.adapters.process import stopped_with_parent\n"
        "child = subprocess.Popen(stopped_with_parent(['sleep', '60']), start_new_session=True)\n"
        "print(child.pid, flush=True)\n"
        "sys.stdin.read()\n"
    )
    with subprocess.Popen(  # noqa: ASYNC220 - the parent that is to be killed
        [sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        child = int(parent.stdout.readline())
        # Only when the program itself runs has the kernel been told.
        await until(lambda: _name(child) == "sleep")
        parent.kill()
    await until(lambda: _has_ended(child))


def test_stopping_with_the_parent_keeps_the_command() -> None:
    assert [*stopped_with_parent(["helm", "version"])][-2:] == ["helm", "version"]


def _name(pid: int) -> str:
    return Path(f"/proc/{pid}/comm").read_text().strip()


def _has_ended(pid: int) -> bool:
    try:
        return " Z " in Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return True
