"""The on-call team works on real pods, and what emergency access creates is listed."""

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.external.real_node.ledger import PATIENCE, Ledger
from tests.waiting import eventually

ACCESS = [
    {"level": "Operate", "purpose": "OnCall", "subjects": [{"kind": "Group", "name": "incident"}]},
    {"level": "Edit", "purpose": "Operations", "subjects": [{"kind": "Group", "name": "lockflight-break-glass"}]},
]
CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
SPEC = {"promotesFrom": [], "drift": {"interval": "1m"}, "changeControl": CONTROL, "access": ACCESS}
MANAGERS = "on-call-incident-managers"


@pytest.fixture(scope="module")
def production(ledger: Ledger):
    """Release 1.0.0 runs in production. ines is on call, and may open the guard for gus."""
    ledger.install([{"name": "production", "tier": "Production", "spec": SPEC}])
    ledger.deploy(ledger.version("1.0.0", replicas=2), "production")
    role = "--clusterrole=lockflight-incident-manager"
    ledger.kubectl("create", "clusterrolebinding", MANAGERS, role, "--group=incident")
    yield ledger
    ledger.kubectl("delete", "clusterrolebinding", MANAGERS)


def test_routine_work_is_permitted_and_the_next_release_goes_through(production: Ledger) -> None:
    target, known = production.target("production"), _findings(production)
    production.count_requests("production")

    def on_call(*command):
        production.kubectl(*command, person="ines", namespace=target)

    def pods_when_ready():
        on_call("rollout", "status", "deployment/api", f"--timeout={PATIENCE}s")
        pods = production.pods("production", "app=api")
        return {pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}

    before = pods_when_ready()
    on_call("rollout", "restart", "deployment/api")
    eventually(lambda: pods_when_ready().isdisjoint(before), "all pods to be replaced", PATIENCE)
    on_call("scale", "deployment/api", "--replicas=3")
    eventually(lambda: len(pods_when_ready()) == 3, "a third pod", PATIENCE)
    victim = min(pods_when_ready())
    on_call("delete", "pod", victim)
    assert victim not in pods_when_ready()
    on_call("create", "job", "report-now", "--from=cronjob/report")
    on_call("wait", "--for=condition=Complete", "job/report-now", f"--timeout={PATIENCE}s")
    assert production.events("production").count("report") == 1
    with pytest.raises(CommandFailedError, match="forbidden"):
        on_call("set", "image", "deployment/api", f"*={production.database_image}")

    recorded = {
        ("was restarted", "ines"),
        ("was scaled to 3, promoted was 2", None),
        ("was started from CronJob report", "ines"),
    }
    eventually(
        lambda: {(each["what"], each.get("changedBy")) for each in _facts(production, "Operated")} == recorded,
        "routine work to be recorded",
    )
    production.deploy(production.version("1.1.0", replicas=2), "production")
    assert _findings(production) == known


def test_a_deployment_that_emergency_access_creates_is_listed_when_it_closes(production: Ledger) -> None:
    target = production.target("production")
    opened = production.lockflight("guard", "open", target, "--reason", "INC-1: repair", person="ines")
    assert opened.returncode == 0, opened.stderr

    def is_created():
        """The API server learns of the open guard a moment later."""
        try:
            image = f"--image={production.image}"
            production.kubectl("create", "deployment", "repair", image, "--replicas=0", person="gus", namespace=target)
        except CommandFailedError:
            return False
        return True

    eventually(is_created, "the guard to open")
    eventually(lambda: f"Namespace/{target}" in _findings(production), "the opening to be recorded")
    closed = production.lockflight("guard", "close", target, person="ines")
    assert "Deployment repair was created (by gus)" in closed.stdout, closed.stderr
    assert "Deployment repair" in _findings(production)
    (record,) = _facts(production, "GuardClosed")
    assert {"object": "Deployment repair", "what": "was created", "changedBy": "gus"} in record["writes"]


def _findings(stack: Ledger) -> list[str]:
    """The objects in all records of unauthorized changes."""
    return [row["object"] for change in stack.objects("lfchg") for row in change.get("status", {}).get("findings", ())]


def _facts(stack: Ledger, action: str):
    records = stack.objects("auditrecords", labels=f"lockflight.dev/stack={stack.name}", namespace="lockflight-system")
    return [record["spec"]["facts"] for record in records if record["spec"]["action"] == action]
