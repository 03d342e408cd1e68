"""The commands of docs/process.md as written, and then every route, on a new embedded cluster and at the real time."""

import os
import re
import shlex
from pathlib import Path

import pytest

from tests.adopters import REHEARSAL
from tests.newcomer import Newcomer, commands_of

pytestmark = pytest.mark.cluster(own=True)

AS_ON_MOST_CLUSTERS = (
    "lockflight dev as admin kubectl create clusterrolebinding admins --clusterrole=cluster-admin --group=platform"
)
MAY_DELETE_PODS = """for name in integration system-test uat production; do
  lockflight dev as jo kubectl -n "payments-$name" auth can-i delete pods || true
done
"""


def test_a_newcomer_sets_up_and_rehearses_the_whole_process(tmp_path: Path) -> None:
    newcomer, in_folder = Newcomer(f"process-{os.getpid()}"), f"cd {shlex.quote(str(tmp_path))}\n"
    try:
        start, _, rest = (commands_of("docs/process.md") + REHEARSAL).partition("\n")
        seen = newcomer.run_script(f"{in_folder}{start}\n{AS_ON_MOST_CLUSTERS}\n{rest}")
        rights = newcomer.run_script(MAY_DELETE_PODS)
        after = newcomer.run_script(in_folder + "lockflight dev as admin lockflight process check process\n")
    finally:
        newcomer.dev("down", "--purge")
    print(seen)
    assert re.search(r"train \S+ may enter UAT and production from now", seen)
    assert re.search(r"^OnHold: .*Year-end rehearsal", seen, re.MULTILINE)
    assert re.search(r"^payments +\D+( +1\.0\.1){4}$", seen, re.MULTILINE), "no build enters local by itself"
    assert "late, in place of payments-1.0.0" in seen
    for version in ("1.0.1", "1.0.2", "1.0.3", "1.0.4"):
        assert f"promotion payments-{version}-production succeeded" in seen
    assert "inc-1" in seen.rpartition("1.0.3-production succeeded")[2]
    assert "route: goes as a hotfix" in seen
    assert re.findall(r"^payments-1\.1\.0 returns to (\S+)", seen, re.MULTILINE) == ["system-test", "uat"]
    assert re.findall(r"^(yes|no)\b", rights, re.MULTILINE) == ["yes", "yes", "no", "no"]
    # The files are still the real process, which the rehearsal has replaced in the cluster.
    assert "kubectl apply -f process/rules.yaml" in after
    assert "people.yaml" not in after
    assert "helm upgrade" not in after
