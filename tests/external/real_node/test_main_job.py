"""The main job of README.md in real containers: the operator, the application, and the Jobs that verify it."""

import json
from pathlib import Path

from lockflight.devcluster.node.plan import PROXY_PORT
from tests.e2e.stack import SMOKE, Stack
from tests.external.real_node.conftest import ReadmeUser, process_in_pod
from tests.external.real_node.ledger import RESTRICTED

SANDBOXED = {"Uid": "65532", "NoNewPrivs": "1", "Seccomp": "2", "CapEff": "0000000000000000"}
"""The kernel's restrictions for a process with the security context of the operator's chart."""


def test_the_readme_brings_an_application_to_production(user: ReadmeUser) -> None:
    assert "promotion shop-1.0.0-production succeeded" in user.output
    page = user.kubectl(
        "exec",
        "deploy/shop-app",
        "-n",
        "shop-integration",
        "--",
        "wget",
        "-q",
        "-O",
        "-",
        "http://shop-app.shop-production/",
    )
    assert page.strip() == "Hello from shop-app 1.0.0"


def test_the_operator_runs_with_the_security_context_of_its_chart(user: ReadmeUser) -> None:
    pods = user.kubectl(
        "get", "pods", "-n", "lockflight-system", "-l", "app.kubernetes.io/name=lockflight", "-o", "json"
    )
    (pod,) = json.loads(pods)["items"]
    (container,) = pod["status"]["containerStatuses"]
    assert container["ready"]
    assert container["restartCount"] == 0
    lines = (process_in_pod("lockflight.main", pod["metadata"]["uid"]) / "status").read_text().splitlines()
    status = dict(line.split(":\t", 1) for line in lines if ":\t" in line)
    assert {name: status[name].split()[0] for name in SANDBOXED} == SANDBOXED
    assert "leading" in user.dev("logs")


def test_pods_cannot_use_the_proxy_of_containerd(user: ReadmeUser) -> None:
    proxy = f"http://{user.attach().registry.split(':')[0]}:{PROXY_PORT}/"
    wget = ("exec", "deploy/shop-app", "-n", "shop-integration", "--", "wget", "-q", "-O", "-", proxy)
    assert "connection refused" in user.dev("as", "admin", "kubectl", *wget, fails=True)


def test_a_promotion_fails_if_a_verification_job_exits_with_an_error(user: ReadmeUser, tmp_path: Path) -> None:
    cluster, python = user.attach(), user.python_image()
    script = "import sys; print('2 of 40 cases failed'); sys.exit(3)"
    container = {"name": "cases", "image": python, "command": ["python", "-c", script], "securityContext": RESTRICTED}
    pod = {"spec": {"restartPolicy": "Never", "containers": [container]}}
    regression = {
        "name": "regression",
        "job": {"timeout": "5m", "template": {"spec": {"backoffLimit": 0, "template": pod}}},
    }
    stack = Stack(cluster, "checks", tmp_path)
    stack.install(
        [
            {"name": "local", "tier": "Local", "spec": {"exit": SMOKE}},
            {"name": "integration", "tier": "Integration", "spec": {"exit": {"verification": [regression]}}},
        ]
    )
    stack.chart("1.0.0", image=user.image)
    release = stack.release("1.0.0")

    (passed,) = stack.wait_for_phase(stack.promote(release, "local"), "Succeeded")["verification"]
    assert passed["state"] == "Passed"
    (failed,) = stack.wait_for_phase(f"{release}-integration", "RolledBack")["verification"]
    assert failed["state"] == "Failed"
    assert "2 of 40 cases failed" in failed["log"]


def test_pods_run_again_after_the_cluster_was_down(user: ReadmeUser) -> None:
    user.dev("down")
    assert "running" not in user.dev("status", fails=True)

    user.dev("up")

    assert "node" in user.dev("status")
    user.kubectl("rollout", "status", "deploy/shop-app", "-n", "shop-production", "--timeout=180s")
