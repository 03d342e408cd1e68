"""``python -m tests.compatibility.upgrade [COMMIT…]``: one line for each check, and exit code 1 if any failed."""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path
from time import monotonic

from tests.compatibility.upgrade.history import build_history
from tests.compatibility.upgrade.installation import Installation
from tests.compatibility.upgrade.journey import Checks, Journey
from tests.compatibility.upgrade.releases import LATEST, RELEASED, commit_of


def upgrade_from(commit: str) -> tuple[bool, str]:
    """Whether all checks passed, and a summary. The logs of a failure are kept."""
    site, checks = Installation(commit, Path(tempfile.mkdtemp(prefix="lockflight-upgrade-"))), Checks()
    with checks.that("all steps were run"), site.running():
        checks.note(f"installing commit {commit}")
        site.install()
        checks.note("building up a history")
        build_history(site)
        Journey(site, checks).run()
    total, seconds = checks.passed + checks.failed, monotonic() - checks.started
    summary = f"upgrade from {commit}: {checks.passed} of {total} checks passed in {seconds:.0f} s"
    if checks.failed:
        return False, f"{summary}; logs in {site.folder}"
    shutil.rmtree(site.folder)
    return True, summary


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="make test-upgrade", description=__doc__)
    meaning = f"{LATEST} is the latest released commit; default: all released commits"
    parser.add_argument("commits", nargs="*", default=list(RELEASED), help=meaning)
    results = [upgrade_from(commit_of(name)) for name in parser.parse_args(arguments).commits]
    print("\n".join(summary for _, summary in results))
    return 0 if all(passed for passed, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
