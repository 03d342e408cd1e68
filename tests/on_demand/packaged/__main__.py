"""``python -m tests.on_demand.packaged FOLDER``: one line for each chart, and exit code 1 if any failed."""

import argparse
import sys
from pathlib import Path
from time import monotonic

from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from tests.on_demand.packaged.clusters import HELM
from tests.on_demand.packaged.trials import Options, try_charts


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="make test-charts", description=__doc__)
    parser.add_argument("folder", type=Path, help="a folder with charts as .tgz files")
    parser.add_argument("--deployer", choices=[HELM, *DEPLOYER_TOOLS], default=HELM, help="(default: helm)")
    parser.add_argument("--jobs", type=int, default=2, help="charts at a time (default: 2)")
    parser.add_argument("--patience", type=int, default=90, help="seconds for one step (default: 90)")
    parser.add_argument("--alone", action="store_true", help="new clusters for each chart, one chart at a time")
    parser.add_argument("--only-preview", action="store_true", help="only install each chart, and compare its preview")
    given = parser.parse_args(arguments)
    archives = sorted(given.folder.resolve().glob("*.tgz"))
    if not archives:
        parser.error(f"{given.folder} has no .tgz file: package charts with helm package CHART -d {given.folder}")
    started, passed = monotonic(), 0
    for result in try_charts(
        archives, Options(given.deployer, given.jobs, given.patience, given.alone, given.only_preview)
    ):
        passed += result.passed
        print(result, flush=True)
    print(f"{passed} of {len(archives)} charts passed in {monotonic() - started:.0f} s with {given.deployer}")
    return 0 if passed == len(archives) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
