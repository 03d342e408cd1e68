"""Compares this checkout with other commits: their runs take turns, and each figure is the median of its runs.

Every commit runs with its own code, charts, and Helm engine. The measuring code, the libraries, and the control plane
are those of this checkout, except for INNER_PARTS. For example:
``make bench ARGS='--only promotions --against b569aa34'``.
"""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.table import Row, Table, medians, side_by_side
from lockflight.devcluster.state import default_tools

_ROOT = Path(__file__).resolve().parent.parent
INNER_PARTS = ("age", "deployers.py", "gates.py", "pages.py", "trains.py")
"""These call inner code, which moves, so each commit runs its own. The others only use what the latest release has."""


@dataclass
class _Version:
    name: str
    checkout: Path
    python: Path
    tools: Path
    runs: list[list[Row]] = field(default_factory=list)

    def measure(self, arguments: Sequence[str], rows: Path) -> None:
        environment = os.environ | {"LOCKFLIGHT_TOOLS": str(self.tools), "PYTHONPATH": ""}
        command = [self.python, "-m", "bench", *arguments, "--rows", rows]
        if subprocess.run(command, cwd=self.checkout, env=environment, check=False).returncode:
            sys.exit(f"The run of {self.name} failed: its error is above.")
        self.runs.append([tuple(row) for row in json.loads(rows.read_text())])


def compare(commits: Sequence[str], runs: int, arguments: Sequence[str]) -> None:
    """Run the benchmark with ``arguments`` for each version in turn, and print a table for each."""
    with TemporaryDirectory(prefix="lockflight-commits-") as name:
        folder = Path(name)
        versions = [_Version("this checkout", _ROOT, _python_for(_ROOT, folder / "venv"), default_tools())]
        versions += (_prepare(commit, folder / str(number)) for number, commit in enumerate(commits))
        try:
            for run in range(1, runs + 1):
                for version in versions:
                    print(f"\nRun {run} of {runs}: {version.name}", flush=True)
                    version.measure(arguments, folder / "rows.json")
        finally:
            for version in (each for each in versions if each.runs):
                print(f"\n{version.name}: medians of {len(version.runs)} of {runs} runs")
                Table(medians(version.runs)).print_all()
        for version in versions[1:]:
            print(f"\nthis checkout, compared with {version.name}")
            Table(side_by_side(medians(versions[0].runs), medians(version.runs))).print_all(other=version.name[:11])


def _prepare(commit: str, checkout: Path) -> _Version:
    command = ["git", "archive", "--end-of-options", commit]
    archive = subprocess.run(command, cwd=_ROOT, capture_output=True, check=False)
    if archive.returncode:
        sys.exit(f"{commit} is not a commit of this clone: correct it, or run git fetch --unshallow")
    checkout.mkdir()
    subprocess.run(["tar", "-x", "-f", "-", "-C", checkout], input=archive.stdout, check=True)
    shutil.copytree(
        _ROOT / "bench", checkout / "bench", ignore=shutil.ignore_patterns(*INNER_PARTS), dirs_exist_ok=True
    )
    tools = checkout / ".tools" / "bin"
    # The stamps say whether the commit needs another engine, which then replaces the link.
    shutil.copytree(default_tools() / ".stamps", tools / ".stamps")
    for program in filter(Path.is_file, default_tools().iterdir()):
        (tools / program.name).symlink_to(program)
    build = [sys.executable, checkout / "tools/bootstrap.py", "--cache", tools.parent, "--only", "helm-engine"]
    subprocess.run(build, check=True)
    return _Version(commit, checkout, _python_for(checkout, checkout / ".venv"), tools)


def _python_for(checkout: Path, folder: Path) -> Path:
    """A Python that imports the code of the checkout. PYTHONPATH would not do, because the operator does not get it."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "bench.pth").write_text(f"{checkout / 'operator'}\n{sysconfig.get_path('purelib')}\n")
    return folder / "bin" / "python"
