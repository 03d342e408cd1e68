"""The how-to page works as it is written, from `lockflight dev up --tickets` on."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.documents import ROOT

pytestmark = pytest.mark.cluster(own=True)

RESTART = """
lockflight dev down
lockflight dev up
lockflight dev status
curl -fs "$URL"
"""


@pytest.mark.parametrize("system", ["servicenow", "jira"])
def test_a_release_is_approved_in_a_ticket_that_survives_a_restart(system, tmp_path):
    page = (ROOT / "docs" / "connector.md").read_text(encoding="utf-8").split("## Try it with a stand-in")[1]
    script = "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    script = script.replace("SYSTEM=servicenow", f"SYSTEM={system}") + RESTART
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = {**os.environ, "PATH": path, "LOCKFLIGHT_DEV_CLUSTER": f"tickets-page-{os.getpid()}"}
    try:
        done = subprocess.run(
            ["bash", "-euc", script], cwd=tmp_path, env=env, capture_output=True, text=True, timeout=900, check=False
        )
    finally:
        subprocess.run(["lockflight", "dev", "down", "--purge"], cwd=tmp_path, env=env, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    for words in (
        "orders-1.0.0 was deployed to orders-production",
        "-plan.txt",
        "-record.html",
        "FINDINGS",
    ):
        assert words in done.stdout, done.stdout
