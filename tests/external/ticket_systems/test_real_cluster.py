"""The connector as its chart runs it, with the operator and the admission policies on a real API server."""

import json
import urllib.request
from datetime import UTC, datetime, timedelta

import pytest

from lockflight.api.common import API_VERSION
from lockflight.devcluster import Cluster
from lockflight.devcluster.access import Person
from lockflight.devcluster.operator import install, start
from lockflight.devcluster.ticket_systems.stand_in import PASSWORD, USER
from tests.commands import run_lockflight
from tests.e2e.stack import Stack
from tests.ticket_stand_ins import PRODUCTS, in_thread, is_jira, spec_of
from tests.waiting import eventually

ROOT = "lockflight-system"
VALUES = {"connector": {"enabled": True, "secretNames": ["login"], "pollSeconds": 1, "requestsPerMinute": 600}}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tickets")
    opened = Cluster.up(folder / "cluster")
    try:
        opened.add_person(Person("jo", ("developers",)))
        opened.add_person(Person("bob", ("cab",)))
        install(opened, VALUES)
        login = (f"--from-literal=username={USER}", f"--from-literal=password={PASSWORD}")
        opened.kubectl("-n", ROOT, "create", "secret", "generic", "login", *login)
        operator = start(opened, folder / "operator")
        operator.wait_ready()
        yield opened
        assert operator.stop() == 0, operator.tail()
    finally:
        opened.down()


@pytest.fixture
def start_connector(cluster, tmp_path):
    started = []

    def start_connector():
        started.append(start(cluster, tmp_path / f"connector-{len(started)}", deployment="lockflight-connector"))
        started[-1].wait_ready()
        return started[-1]

    yield start_connector
    for each in reversed(started):
        print(each.tail(60))
        assert not each.alive or each.stop() == 0
        each.stop()


@pytest.fixture(params=PRODUCTS)
def server(request):
    with in_thread(request.param) as made:
        yield made


def get(process, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{process.port}{path}", timeout=30) as answer:
        return answer.read().decode()


def test_a_release_reaches_production(cluster, server, start_connector, tmp_path):
    name, people, act = "jira" if is_jira(server) else "servicenow", server.instance, server.act
    first = start_connector()
    first.wait_ready(leading=True)
    second = start_connector()
    assert get(second, "/readyz") == "standby"

    spec = spec_of(server)
    if not is_jira(server):
        later = datetime.now(UTC) + timedelta(days=30)
        blackout = people.add_blackout("Year end", later, later + timedelta(days=2))
        spec["serviceNow"] = {"blackouts": {}}
    system = {"apiVersion": API_VERSION, "kind": "ChangeSystem", "metadata": {"name": name}, "spec": spec}
    cluster.kubectl("-n", ROOT, "create", "-f", "-", stdin=json.dumps(system))
    stack = Stack(cluster, f"with-{name}", tmp_path)
    control = {"changeSystemRef": {"name": name}, "normal": {"approvals": [{"role": "cab", "count": 1}]}}
    stack.install(
        [{"name": "production", "tier": "Production", "spec": {"promotesFrom": [], "changeControl": control}}]
    )

    # The answer to the request that creates the ticket is lost, and Jira's search does not have the ticket.
    server.faults.lost_answers, people.search_lag, people.approvals_needed = 1, timedelta(hours=1), 2
    people.add_person("jo", groups=["CAB Approval"], email="jo")
    release = stack.release("1.0.0")
    stack.change("chg-1", release)
    promotion = stack.promote(release, "production")
    stack.wait_for_gate(promotion, "Ticket", "TicketNotApproved")
    (number,) = act(people.numbers)
    eventually(lambda: act(people.asked, number), "the board to be asked")

    first.kill()
    second.wait_ready(leading=True)

    # jo has created the change.
    act(people.approve, number, "jo")
    stack.wait_for_gate(promotion, "Ticket", "TicketNotApproved", words="the decision of jo as cab is refused")
    act(people.hold, number)
    act(people.approve, number, "alice")
    stack.wait_for_gate(promotion, "Ticket", "TicketOnHold")
    server.faults.html_status = 503
    eventually(lambda: f'connector_problem{{system="{name}"}} 1.0' in get(second, "/metrics"), "the outage")
    act(people.hold, number, held=False)
    assert stack.deployed(f"{stack.name}-production") == {}
    server.faults.html_status = None
    stack.wait_for_phase(promotion, "Succeeded")

    status = stack.status("lfchg", "chg-1")
    ((person, by, digest),) = [(e["onBehalfOf"], e["by"], e["planDigest"]) for e in status["approvals"]]
    assert (person, digest) == ("alice@bank.example", status["planDigest"])
    assert by == status["tickets"][0]["by"] == f"system:serviceaccount:{ROOT}:lockflight-connector"
    eventually(lambda: stack.status("lfchg", "chg-1")["phase"] == "Review", "the change to need a review")
    stack.append("bob", "lfchg", "chg-1", "review", {"role": "cab", "outcome": "Successful", "summary": "fine"})
    eventually(lambda: "finished" in stack.status("lfchg", "chg-1")["tickets"][0]["reported"], "the last report")
    assert (act(people.numbers), act(people.state, number)) == ([number], "Completed" if is_jira(server) else "Closed")
    record = act(people.attachments, number)[-1][1].decode()
    assert "alice@bank.example" in record
    assert "There are no audit records" not in record
    assert PASSWORD not in first.log.read_text() + second.log.read_text()

    if not is_jira(server):
        checked = run_lockflight(cluster, "admin", "tickets", "check", name, "--wait", "0s")
        assert checked.returncode == 0, checked
        assert [each["spec"]["reason"] for each in stack.objects("lffw", namespace=ROOT)] == [
            "Blackout in ServiceNow: Year end"
        ]
        act(people.unreadable.add, "cmn_schedule_span")
        # A new generation starts an import at once.
        edit = '{"spec":{"serviceNow":{"risks":{"low":"4"}},"pagesUrl":"https://lockflight.bank.example"}}'
        cluster.kubectl("-n", ROOT, "patch", "lfcs", name, "--type=merge", "-p", edit)
        eventually(lambda: len(stack.objects("lffw", namespace=ROOT)) == 2, "a freeze for what cannot be read")
        act(people.unreadable.clear)
        act(people.tables["cmn_schedule_blackout"].pop, blackout["sys_id"])
        cluster.kubectl("-n", ROOT, "patch", "lfcs", name, "--type=merge", "-p", '{"spec":{"defaultRole":"cab"}}')
        eventually(lambda: not stack.objects("lffw", namespace=ROOT), "the freeze to be deleted")
    cluster.kubectl("-n", ROOT, "delete", "lfcs", name)
