"""The main job on a simulation of each platform, installed with the values that ``lockflight doctor`` advises."""

import json
from contextlib import closing

import pytest
import yaml

from lockflight.devcluster.external import open_cluster
from lockflight.devcluster.operator import install
from tests.apiserver import ApiServer
from tests.commands import run_lockflight
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.e2e.test_main_job import TWO
from tests.external.platforms.simulations import SIMULATIONS
from tests.waiting import eventually

CHANGE = "--env production --title t --reason r --assessment a --security-impact none --strategy Manual --step ask"
EMERGENCY_ACCESS = {
    "level": "Edit",
    "purpose": "Operations",
    "subjects": [{"kind": "Group", "name": "lockflight-break-glass"}],
}


@pytest.fixture(params=SIMULATIONS)
def simulation(request):
    return SIMULATIONS[request.param]


@pytest.fixture
def simulated(simulation, tmp_path):
    """A cluster of the platform, without Lockflight."""
    cluster = open_cluster(tmp_path / "cluster", people=PEOPLE)
    try:
        objects = yaml.safe_dump_all([*simulation.objects, *simulation.bindings()])
        cluster.kubectl("apply", "--validate=false", "-f", "-", stdin=objects)
        for key, value in simulation.node_labels.items():
            cluster.kubectl("label", "nodes", "--all", f"{key}={value}")
        yield cluster
    finally:
        cluster.down()


def doctor(cluster, *options):
    shown = run_lockflight(cluster, "admin", "doctor", *options)
    print(f"$ lockflight doctor {' '.join(options)}\n{shown.stdout}{shown.stderr}")
    return shown


def send(server, write, user, groups, names):
    # A controller's token has a UID.
    headers = [
        ("Impersonate-User", user),
        ("Impersonate-Uid", "1"),
        *(("Impersonate-Group", group) for group in groups),
    ]
    content = "application/merge-patch+json" if write.method == "PATCH" else "application/json"
    answer = server.request(write.method, write.path.format(**names), write.body, content, headers)
    return json.loads(answer.data)["message"] if answer.status >= 300 else ""


def test_a_release_reaches_production(simulation, simulated, tmp_path):
    advice = tmp_path / "advice.yaml"
    assert doctor(simulated, "--save-values", str(advice)).returncode == 1
    values = yaml.safe_load(advice.read_text())
    assert set(values["guard"]["platforms"]) == {*simulation.profiles, "KWOK"}
    assert doctor(simulated, "--values", str(advice)).returncode == 0

    values["people"] = {"incidentManagers": [{"kind": "Group", "name": "incident"}]}
    install(simulated, values, sets=[f"guard.platforms={{{','.join(values['guard']['platforms'])}}}"])
    Operator(simulated, tmp_path / "operator").start().wait_ready(leading=True)
    # Its pod is only simulated, but has to pass the platform's admission.
    simulated.kubectl("rollout", "status", "deployment/lockflight", "-n", "lockflight-system")
    stack, namespace = Stack(simulated, "payments", tmp_path), "payments-production"
    people = {
        "releasers": [{"kind": "Group", "name": "developers"}, {"kind": "User", "name": simulation.developer}],
        "approvers": {"cab": [{"kind": "User", "name": simulation.approver}]},
    }
    integration, production = TWO
    production = production | {"spec": production["spec"] | {"access": [EMERGENCY_ACCESS]}}
    stack.install([integration, production], people=people)

    def run_as(user, *arguments):
        done = stack.lockflight("--as", user, *arguments, person="admin")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def to_production(version):
        release = stack.release(version)
        stack.wait_for_phase(f"{release}-integration", "Succeeded")
        run_as(simulation.developer, "change", "new", "--name", release, "--release", release, *CHANGE.split())
        eventually(lambda: stack.status("lfchg", release).get("planDigest"), "a plan")
        promotion = stack.promote(release, "production")
        run_as(simulation.approver, "approve", release, "--role", "cab", "--yes")
        stack.wait_for_phase(promotion, "Succeeded")

    to_production("1.0.0")
    pod, service = stack.objects("pods", namespace=namespace)[0], stack.objects("services", namespace=namespace)[0]
    assert [text for text in simulation.in_pods if text not in json.dumps(pod["spec"])] == []

    names = {"namespace": namespace, "pod": pod["metadata"]["name"], "service": service["metadata"]["name"]}
    with closing(ApiServer(simulated.kubeconfig("admin"))) as server:
        for write in simulation.writes:
            assert "is guarded" in send(server, write, "somebody", ["system:masters"], names), write
            assert send(server, write, write.user, filter(None, [write.group]), names) == ""

    # The gate Drift compares the live objects before the next release.
    to_production("1.1.0")
    assert [each["spec"]["type"] for each in stack.objects("lfchg")] == ["Normal", "Normal"]
    after = doctor(simulated)
    assert (after.returncode, after.stdout.splitlines()[-1]) == (0, "0 problem(s), 1 warning(s)")
    assert "nothing is backed up" in after.stdout
