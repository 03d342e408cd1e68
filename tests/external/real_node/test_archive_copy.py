"""The operator's pod copies its volume as docs/archive.md says, and moves to the copy, with the guard closed."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, install
from lockflight.devcluster.state import CommandFailedError
from tests.commands import run_lockflight
from tests.documents import commands_in
from tests.external.real_node.conftest import ReadmeUser
from tests.external.real_node.ledger import PATIENCE
from tests.waiting import eventually


def create_claim(cluster: Cluster, folder: Path) -> None:
    """It has the name of the folder. Like a new disk, it has a lost+found that only root can read."""
    (folder / "lost+found").mkdir(0o700, parents=True)
    folder.chmod(0o777)
    both, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}, {"storage": "1Gi"}
    specs = {
        "PersistentVolume": {"capacity": size, "hostPath": {"path": str(folder)}},
        "PersistentVolumeClaim": {"resources": {"requests": size}, "volumeName": folder.name},
    }
    for kind, spec in specs.items():
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": folder.name}, "spec": both | spec}
        cluster.kubectl("create", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(manifest))


def set_archive(cluster: Cluster, **archive: Any) -> None:
    people = {"backupOperators": [{"kind": "User", "name": "alice"}]}
    install(cluster, {"archive": {"copyTo": {"kind": "None"}} | archive, "people": people}, keep_values=True)
    cluster.kubectl("rollout", "status", "deployment/lockflight", "-n", NAMESPACE, f"--timeout={PATIENCE:.0f}s")


def back_up(cluster: Cluster) -> str:
    """Return the path of a new backup."""
    done = run_lockflight(cluster, "alice", "backup", "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["path"]


@pytest.fixture
def hub(user: ReadmeUser) -> Iterator[Cluster]:
    yield user.attach()
    set_archive(user.attach(), kind="None", directory={"claimName": ""}, copyTo={"kind": "None", "claimName": ""})


def test_a_volume_is_copied_to_a_folder_and_moves_there(hub: Cluster, tmp_path: Path) -> None:
    share = tmp_path / "share"
    create_claim(hub, tmp_path / "first")
    create_claim(hub, share)
    set_archive(hub, kind="Directory", directory={"claimName": "first"})
    backups = [back_up(hub)]

    set_archive(hub, copyTo={"kind": "Directory", "claimName": "share"})
    (line,) = (each for each in commands_in("archive.md", "Copy or move a volume") if " logs " in each)

    def progress() -> str:
        return subprocess.run(
            ["sh", "-c", line], env=hub.env_for("admin"), capture_output=True, text=True, check=False
        ).stdout

    eventually(lambda: "the copy of the archive is complete" in progress(), "the copy", PATIENCE)
    backups.append(back_up(hub))
    with pytest.raises(CommandFailedError, match="guard"):
        hub.kubectl("exec", "deployment/lockflight", "-n", NAMESPACE, "--", "true")
    assert all((share / each).is_file() for each in backups)
    verified = run_lockflight(hub, "admin", "audit", "verify", "--chain-only", "--archive", str(share))
    assert verified.returncode == 0, verified.stdout + verified.stderr
    assert list(share.glob("records/*/*-0000000001.jsonl"))

    set_archive(hub, directory={"claimName": "share"})
    assert (share / back_up(hub)).is_file()
