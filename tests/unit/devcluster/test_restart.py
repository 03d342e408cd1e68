"""The operator of a development cluster is started again when it ends, for example after a laptop was asleep."""

import subprocess
import sys
from pathlib import Path

from lockflight.devcluster.restart import keep_running

_FAILS_ONCE = 'echo started >> "$0"; test "$(wc -l < "$0")" -ge 2'


def test_a_program_that_fails_after_it_worked_is_started_again(tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    assert keep_running(["sh", "-c", _FAILS_ONCE, str(runs)], worked_seconds=0) == 0
    assert runs.read_text().split() == ["started", "started"]


def test_a_program_that_fails_at_once_is_not_repeated(tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    assert keep_running(["sh", "-c", _FAILS_ONCE, str(runs)], worked_seconds=60) == 1
    assert runs.read_text().split() == ["started"]


def test_sigterm_stops_the_program_for_good() -> None:
    command = [
        sys.executable,
        "-m",
        "lockflight.devcluster.restart",
        sys.executable,
        "-uc",
        # A shell's trap misses a signal that arrives just before the shell blocks.
        "from signal import *; pthread_sigmask(SIG_BLOCK, [SIGTERM]); print('ready'); alarm(60); "
        "sigwait([SIGTERM]); exit(7)",
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as running:
        assert running.stdout is not None
        assert running.stdout.readline() == b"ready\n"
        running.terminate()
        assert running.wait(30) == 7
