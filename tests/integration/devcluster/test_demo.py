"""`lockflight demo`, as `make demo` runs it."""

import os
import subprocess
import sys

import pytest

from lockflight.devcluster import Cluster
from lockflight.devcluster.external import discard_state
from lockflight.devcluster.state import default_state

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
    _, _, after_the_freeze = done.stdout.partition("freezewindows.lockflight.dev/quarter-end lifted")
    assert after_the_freeze
    assert "waits for" not in after_the_freeze
    assert len(done.stdout.splitlines()) <= MAX_LINES - SETUP_LINES
    rest = done.stdout
    for words in STORY:
        assert words in rest
        rest = rest.partition(words)[2]


WAITS_IN_VAIN = """
from lockflight.cli.main import main
from lockflight.demo import main_story

main_story._sign_offs = lambda steps: steps.n.until("a sign-off that nobody gives", lambda: False, 0)
main()
"""


def test_a_demo_that_times_out_in_a_chosen_cluster_says_why_and_is_not_installed_twice(tmp_path) -> None:
    cluster, state = Cluster.up(tmp_path / "chosen"), default_state(f"chosen-{os.getpid()}")
    command = [sys.executable, "-c", WAITS_IN_VAIN, "demo", "--name", state.name]
    environment = cluster.env_for("admin") | {"LOCKFLIGHT_CLUSTER": "kubeconfig"}
    try:
        first = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=900)
        assert first.returncode == 1
        assert f"into context {cluster.kubectl('config', 'current-context').strip()}" in first.stdout
        assert "lockflight -n payments why payments-1.0.0-system-test" in first.stdout
        assert str(state / "logs") in first.stdout
        assert (state / "logs/operator.log").read_text()
        assert not (state / "kubeconfigs").exists()
        assert cluster.kubectl("get", "pods", "-n", "lockflight-system", "-o", "name") == ""

        second = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=900)
        assert "Lockflight is already installed in namespace lockflight-system" in second.stdout
    finally:
        cluster.down()
        discard_state(state)
