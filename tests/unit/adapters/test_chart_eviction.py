"""The folder with pulled charts stays within its size."""

import os
from pathlib import Path

from lockflight.adapters.chart_eviction import ChartArchives
from lockflight.ports.charts import PulledChart


def test_the_oldest_archives_are_deleted_unless_they_are_needed(tmp_path: Path) -> None:
    for age, name in enumerate(("new", "old", "pulling", "planned")):
        (tmp_path / f"{name}.tgz").write_bytes(bytes(100))
        (tmp_path / f"{name}.json").touch()
        os.utime(tmp_path / f"{name}.tgz", (0, 1_000 - age))
    archives = ChartArchives(tmp_path, max_bytes=400)
    archives.hand_out(PulledChart("sha256:1", tmp_path / "planned.tgz", "sha256:2"))
    planned = archives.hand_out(PulledChart("sha256:1", tmp_path / "planned.tgz", "sha256:2"))
    archives.make_room(100, [tmp_path / "pulling.tgz"])
    assert {path.stem for path in tmp_path.iterdir()} == {"new", "pulling", "planned"}
    del planned
    archives.make_room(200, [])
    assert {path.stem for path in tmp_path.iterdir()} == {"new", "pulling"}
