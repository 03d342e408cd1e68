"""The commands of docs/process.md, as they are written, on a new embedded cluster and at the real time."""

import os
import re
import shlex
from pathlib import Path

import pytest

from tests.newcomer import Newcomer, commands_of

pytestmark = pytest.mark.cluster(own=True)


def test_a_newcomer_sets_up_and_rehearses_the_whole_process(tmp_path: Path) -> None:
    newcomer, in_folder = Newcomer(f"process-{os.getpid()}"), f"cd {shlex.quote(str(tmp_path))}\n"
    try:
        seen = newcomer.run_script(in_folder + commands_of("docs/process.md"))
        after = newcomer.run_script(in_folder + "lockflight dev as admin lockflight process check process\n")
    finally:
        newcomer.dev("down", "--purge")
    assert re.search(r"train \S+ may enter UAT and production from now", seen)
    assert re.search(r"^OnHold: .*Year-end rehearsal", seen, re.MULTILINE)
    assert re.search(r"^payments( +1\.0\.0){5}$", seen, re.MULTILINE)
    assert "promotion payments-1.0.1-production succeeded" in seen
    assert "inc-1" in seen.rpartition(" succeeded")[2]
    # The files are still the real process, which the rehearsal has replaced in the cluster.
    assert "kubectl apply -f process/rules.yaml" in after
    assert "people.yaml" not in after
    assert "helm upgrade" not in after
