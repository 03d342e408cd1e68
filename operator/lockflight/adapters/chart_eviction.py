"""Keeps the folder with pulled charts within a size, because Kubernetes evicts a pod whose volume is too full."""

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

from lockflight.memory import MIB
from lockflight.ports.charts import PulledChart

MAX_ARCHIVE_BYTES: Final = 768 * MIB
"""The volume in the operator's chart holds 1 GiB."""


class ChartArchives:
    """Deletes the archives that were pulled longest ago, except those that a plan still refers to."""

    def __init__(self, folder: Path, max_bytes: int = MAX_ARCHIVE_BYTES) -> None:
        self._folder = folder
        self._max_bytes = max_bytes
        self._used: int | None = None
        """At least the size of the folder; None until it was measured."""
        self._in_use: WeakValueDictionary[tuple[Path, str], PulledChart] = WeakValueDictionary()

    def hand_out(self, chart: PulledChart) -> PulledChart:
        """Return the chart, and keep its archive for as long as anything refers to the returned object."""
        return self._in_use.setdefault((chart.path, chart.archive), chart)

    def make_room(self, size: int, being_pulled: Collection[Path]) -> None:
        """Delete archives until ``size`` more bytes fit. Those that are needed again are pulled again."""
        if self._used is not None and self._used + size <= self._max_bytes:
            self._used += size
            return
        archives = []
        for path in self._folder.glob("*.tgz"):
            with suppress(FileNotFoundError):
                archives.append((path.stat(), path))
        self._used = size + sum(stat.st_size for stat, _ in archives)
        needed = {*being_pulled, *(chart.path for chart in self._in_use.values())}
        for stat, path in sorted(archives, key=lambda archive: archive[0].st_mtime):
            if self._used <= self._max_bytes:
                return
            if path not in needed:
                path.unlink(missing_ok=True)
                path.with_suffix(".json").unlink(missing_ok=True)
                self._used -= stat.st_size
