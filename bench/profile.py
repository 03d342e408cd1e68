"""Where the API server spends its CPU time, and how much memory it needs, from its pprof endpoint."""

import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lockflight.devcluster import Cluster
from lockflight.memory import MIB

PROFILES = Path("dist/profiles")
_PART_SECONDS = 3
"""The endpoint needs a duration in advance, so a profile consists of parts."""
_TOP = ("go", "tool", "pprof", "-top", "-cum", "-nodecount=40", r"-show=^k8s\.io/", r"-hide=/filters\.|/mux\.")
"""Without the HTTP handlers that every request passes through."""


@contextmanager
def profiling(cluster: Cluster, name: str) -> Iterator[None]:
    """Profile the API server during the block. Saves the profile, and prints its top entries if Go is installed."""
    folder, ended = PROFILES / name, threading.Event()
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    with ThreadPoolExecutor(1) as pool:
        recording = pool.submit(_record, cluster, folder, ended)
        try:
            yield
        finally:
            ended.set()
    parts = recording.result()
    print(f"  profile of the API server: go tool pprof -top {folder}/*", flush=True)
    if shutil.which("go"):
        subprocess.run([*_TOP, *parts], check=True)


def live_heap(cluster: Cluster) -> int:
    """The MiB that the API server's garbage collector cannot free. Unlike its peak, no soft limit changes that."""
    # Pools of buffers survive one collection.
    for _ in range(2):
        _read(cluster, "/debug/pprof/heap?gc=1")
    (size,) = re.findall(rb"^go_gc_heap_live_bytes (.+)", _read(cluster, "/metrics"), re.MULTILINE)
    return round(float(size) / MIB)


def _read(cluster: Cluster, path: str) -> bytes:
    """Without a time limit: on a busy machine, collecting gigabytes takes minutes."""
    command = ["kubectl", "get", "--raw", path]
    return subprocess.run(command, env=cluster.env_for("admin"), stdout=subprocess.PIPE, check=True).stdout


def _record(cluster: Cluster, folder: Path, ended: threading.Event) -> list[Path]:
    parts: list[Path] = []
    while not (parts and ended.is_set()):
        parts.append(folder / f"{len(parts):03}.pprof")
        parts[-1].write_bytes(_read(cluster, f"/debug/pprof/profile?seconds={_PART_SECONDS}"))
    return parts
