"""The demo connects from several threads, in a process that has not imported the Kubernetes client yet."""

import subprocess
import sys
from pathlib import Path

SCRIPT = """
import sys
from concurrent.futures import ThreadPoolExecutor
from lockflight.cli.client import Server

with ThreadPoolExecutor(4) as threads:
    attempts = [threads.submit(Server, sys.argv[1], None, None) for _ in range(4)]
print(*(type(attempt.exception()).__name__ for attempt in attempts))
"""


def test_threads_can_make_the_first_connection_at_the_same_time(tmp_path: Path) -> None:
    command = [sys.executable, "-c", SCRIPT, str(tmp_path / "no-kubeconfig")]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["UnreachableError"] * 4
