"""``python -m tests.packaged FOLDER``: one line for each chart, and exit code 1 if any failed."""

import argparse
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from time import monotonic

from lockflight.devcluster import DevClusterError
from tests.packaged.chart import PackagedChart, StepError
from tests.packaged.clusters import clusters_for
from tests.packaged.journey import Journey

_MAX_CAUSE = 600


@dataclass(frozen=True)
class Result:
    passed: bool
    line: str


def try_chart(archive: Path, patience: int) -> Result:
    """Never raises, so that the other charts continue. The logs of a failure are kept."""
    started, step, notes = monotonic(), "read", []
    folder = Path(tempfile.mkdtemp(prefix="lockflight-chart-"))
    try:
        chart = PackagedChart.read(archive)
        notes += [f"with {file.name}" for file in (chart.values, chart.environments) if file]
        step = "clusters"
        with clusters_for(chart, folder) as clusters:
            journey = Journey(chart, clusters, folder, patience)
            for step, action in journey.steps():  # noqa: B007 - named if it fails
                action()
        passed, outcome = True, ["production, upgrade, no drift, rollback", *journey.notes]
    except Exception as error:  # noqa: BLE001 - reported as this chart's failure
        cause = str(error) if isinstance(error, StepError | DevClusterError) else repr(error)
        passed, outcome = False, [f"{step}: {' '.join(cause.split())[:_MAX_CAUSE]}"]
    if passed or step == "read":
        shutil.rmtree(folder)
    else:
        outcome.append(f"logs in {folder}")
    summary = "; ".join([*outcome, *notes])
    return Result(
        passed, f"{'ok' if passed else 'FAILED':<6} {archive.stem:<32} {monotonic() - started:4.0f} s  {summary}"
    )


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="make test-charts", description=__doc__)
    parser.add_argument("folder", type=Path, help="a folder with charts as .tgz files")
    parser.add_argument("--jobs", type=int, default=2, help="charts at a time (default: 2)")
    parser.add_argument("--patience", type=int, default=90, help="seconds for one step (default: 90)")
    options = parser.parse_args(arguments)
    archives = sorted(options.folder.resolve().glob("*.tgz"))
    if not archives:
        parser.error(f"{options.folder} has no .tgz file: package charts with helm package CHART -d {options.folder}")
    started, passed = monotonic(), 0
    with ThreadPoolExecutor(options.jobs) as pool:
        for result in pool.map(partial(try_chart, patience=options.patience), archives):
            passed += result.passed
            print(result.line, flush=True)
    print(f"{passed} of {len(archives)} charts passed in {monotonic() - started:.0f} s")
    return 0 if passed == len(archives) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
