"""Plays the fourth act of the demo, in which production is a cluster of its own."""

from pathlib import Path
from typing import Any

from lockflight.demo.narrator import DemoError, Narrator, Steps
from lockflight.devcluster.access import DEMO_PEOPLE
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import NAMESPACE
from lockflight.devcluster.targets import install_target

STACK, CLUSTER = "orders", "prod"
TARGET = f"{STACK}-production"
CHART_SETTING = f"clusters.secretNames={{{CLUSTER}-kubeconfig}}"
"""For the operator's chart: the Secret with the credentials for the second cluster."""
SMOKE = {"verification": [{"name": "smoke", "helmTest": {"timeout": "1m"}}]}
VALUES: dict[str, Any] = {
    "stack": STACK,
    "environments": [
        {"name": "integration", "tier": "Integration"},
        {
            "name": "production",
            "tier": "Production",
            "spec": {
                "promotesFrom": ["integration"],
                "target": {"cluster": CLUSTER},
                "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
                "exit": SMOKE,
            },
        },
    ],
    "people": {
        "releasers": [{"kind": "Group", "name": "developers"}, {"kind": "User", "name": "robot-ci"}],
        "approvers": {"cab": [{"kind": "Group", "name": "cab"}]},
        "governors": [{"kind": "Group", "name": "platform"}],
    },
}


def start_production(state: Path, *, detached: bool) -> Cluster:
    """Start the second cluster, and install the chart that lets the first one deploy to it."""
    production = Cluster.up(state, nodes=1, people=DEMO_PEOPLE, detached=detached)
    install_target(production)
    return production


def tell(n: Narrator, work: Path, production: Cluster) -> None:
    """Run this part of the demo. Raises DemoError if something unexpected happens."""
    prod, s = Narrator(production, n.transcript, CLUSTER), Steps(n, STACK, work)
    _connect(n, prod)
    _deploy(s, prod)
    _by_hand(n, prod)


def _connect(n: Narrator, prod: Narrator) -> None:
    n.chapter(
        "Fourth act: production is a cluster of its own",
        "Its chart installs the rights of the operator and the policies that guard production there, too.",
    )
    command, file = ["lockflight", "clusters", "init", CLUSTER], f"{CLUSTER}.yaml"
    credentials = prod.run("admin", command, comment=f"{' '.join(command)} > {file}", quiet=True)
    n.because(f"the operator may read this Secret, because its chart was installed with --set {CHART_SETTING}")
    n.run("admin", ["kubectl", "apply", "-f", "-"], comment=f"kubectl apply -f {file}", stdin=credentials)
    n.until("the cluster to be connected", lambda: _is_guarded(n))
    n.run("admin", ["lockflight", "clusters"])


def _is_guarded(n: Narrator) -> bool:
    rows = n.get("lfcl", NAMESPACE, CLUSTER).get("status", {}).get("conditions", [])
    return {row["type"]: row["status"] for row in rows}.get("Guarded") == "True"


def _deploy(s: Steps, prod: Narrator) -> None:
    s.n.chapter(
        "A release goes to the other cluster",
        "The stack's chart is installed in both clusters. Gates, changes, and approvals are the same as before.",
    )
    prod.install_stack(STACK, {**VALUES, "cluster": CLUSTER})
    s.install(VALUES)
    s.push("1.0.0")
    release = s.release("1.0.0")
    s.passed(f"{release}-integration", "Succeeded")
    arguments = ("--release", release, "--env", "production", "--name", "chg-1")
    s.lockflight("jo", "change", "new", *arguments, "--assessment", "first release", "--security-impact", "none")
    s.planned("lfchg", "chg-1")
    s.approve("alice", "lfchg", "chg-1")
    s.passed(s.promote(release, "production"), "Succeeded")
    s.lockflight("jo", "board", "--by-cluster")
    if TARGET not in prod.run("admin", ["helm", "list", "-n", TARGET]):
        msg = f"{release} does not run in cluster {CLUSTER}"
        raise DemoError(msg)


def _by_hand(n: Narrator, prod: Narrator) -> None:
    n.chapter(
        "Nobody bypasses the gates there", "Not even administrators of the other cluster change production by hand."
    )
    prod.run("admin", ["kubectl", "scale", f"deployment/{STACK}-app", "--replicas=7", "-n", TARGET], refused=True)
