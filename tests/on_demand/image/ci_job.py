"""A CI job in the operator's image: the commands of docs/ci.md, on a checkout that belongs to another user."""

import shutil
import subprocess
from pathlib import Path

from lockflight.devcluster import Cluster
from lockflight.devcluster.state import LOOPBACK
from tests.e2e.stack import Stack
from tests.on_demand.image.containers import Container, Mount


def ci_job(cluster: Cluster, folder: Path) -> Container:
    """Prepares a stack and a checkout. The token of a service account stands in for that of the job."""
    checkout = folder / "checkout"
    checkout.mkdir(parents=True)
    stack = Stack(cluster, "payments", folder)
    account = {"kind": "ServiceAccount", "name": "ci", "namespace": "default"}
    stack.install([{"name": "integration", "tier": "Integration"}], people={"releasers": [account]}, wait=False)
    cluster.kubectl("create", "serviceaccount", "ci", "-n", "default")
    (checkout / "token").write_text(cluster.token("default", "ci"))
    shutil.copy(cluster.ca, checkout / "ca.pem")
    git = ["git", "-C", str(checkout), "-c", "user.name=jo", "-c", "user.email=jo@bank.example"]
    subprocess.run([*git, "init", "--quiet", "--initial-branch=main"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message=work"], check=True)
    subprocess.run(["chmod", "-R", "a+rX", checkout], check=True)
    server = f"https://{LOOPBACK}:{cluster.port('kube-apiserver')}"
    commands = (
        f"lockflight -n payments ci login --server {server} --ca ca.pem --token-file token",
        f"lockflight release create --application payments --version 1.0.0 --chart {stack.chart()[0]} --from-git",
    )
    # Without Docker, the image has no shell.
    script = f"import subprocess\nfor each in {commands}: subprocess.run(each.split(), cwd='/checkout', check=True)"
    mounts = (Mount("/checkout", checkout, read_only=True), Mount("/job"), Mount("/tmp"))  # noqa: S108
    return Container("ci-job", ("python", "-c", script), "65532:65532", True, {"KUBECONFIG": "/job/config"}, mounts)
