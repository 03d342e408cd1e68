"""`lockflight demo`, as `make demo` runs it."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.cluster(own=True)

MAX_LINES = 150
SETUP_LINES = 30
"""What the first `make demo` prints before the demo, into a file, if it builds all programs for nine minutes."""

STORY = (
    "local → integration → system-test → uat → production",
    "signed off as qa by quinn",
    "signed off as business by carol",
    "there is no open change for payments-1.0.0 in production",
    "quarter-end created",
    "dora created, requested, submitted or edited this object and cannot approve",
    "bob $ kubectl patch lfchg chg-1042 -n payments --subresource=status",
    "OnHold",
    "quarter-end lifted",
    "payments     1.0.0  1.0.0        1.0.0        1.0.0  1.0.0",
    "alice (cab), bob (cab)",
    "Where to go next",
    "docs/concepts.md",
    "docs/process.md",
    "make demo TOUR=1",
)


def test_the_demo_tells_the_main_story_in_150_lines() -> None:
    command = [sys.executable, "-m", "lockflight.cli.main", "demo", "--name", f"demo-{os.getpid()}"]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
    print(done.stdout)
    assert done.returncode == 0
    assert len(done.stdout.splitlines()) <= MAX_LINES - SETUP_LINES
    rest = done.stdout
    for words in STORY:
        assert words in rest
        rest = rest.partition(words)[2]
