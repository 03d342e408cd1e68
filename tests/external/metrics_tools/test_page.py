"""The how-to page works as it is written, from `lockflight dev up --metrics` on."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.documents import ROOT


def test_a_release_fails_on_its_error_rate(tmp_path):
    page = (ROOT / "docs" / "try-metrics.md").read_text(encoding="utf-8")
    script = "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    name = f"metrics-page-{os.getpid()}"
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    env = {**os.environ, "PATH": path, "LOCKFLIGHT_DEV_CLUSTER": name}
    try:
        done = subprocess.run(
            ["bash", "-euc", script], cwd=tmp_path, env=env, capture_output=True, text=True, timeout=900, check=False
        )
    finally:
        subprocess.run(["lockflight", "dev", "down", "--purge"], cwd=tmp_path, env=env, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    for words in ("It failed, as it should.", "RolledBack", "is not at most 0.01", '"outcome":"Unhealthy"'):
        assert words in done.stdout, done.stdout
