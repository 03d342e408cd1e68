"""With the rights from ``process init``, people do only what ``status.nextSteps`` says, and only with kubectl."""

from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest
import urllib3

from lockflight.devcluster.access import Person
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.clocked import MovableClock
from tests.e2e.company import CI, Company
from tests.e2e.following import follow
from tests.e2e.operators import Operator
from tests.e2e.stack import Stack
from tests.waiting import eventually

pytestmark = pytest.mark.own_cluster


def versions_after_restart(operator: Operator, stack: Stack) -> list[str]:
    """The resource versions, once a new operator has reconciled everything."""
    operator.stop()
    url = f"http://127.0.0.1:{operator.start().port}/metrics"
    signs = ('reconcile_duration_seconds_count{kind="ChangeRequest"}', "queue_depth 0.0")
    eventually(lambda: all(each in urllib3.request("GET", url).data.decode() for each in signs), "an empty queue")
    return versions(stack)


def versions(stack: Stack) -> list[str]:
    return [
        each["metadata"]["resourceVersion"] for kind in ("lfrel", "lfpromo", "lfchg") for each in stack.objects(kind)
    ]


def test_a_normal_change_and_an_emergency_get_through(operator: Operator, clock: MovableClock, tmp_path: Path) -> None:
    company = Company(Mock(), operator.cluster, clock, tmp_path)
    stack = company.stacks["shop"]
    company.cluster.add_person(Person("cora", ("cab",)))
    company.install({"shop": ["shop"]})
    company.approve_rules()
    company.build("shop", "shop", "1.0.0")

    actions = follow(company, "lfrel", "shop-1.0.0", until="Approve")
    forged = '{"status":{"nextSteps":null}}'
    (change,) = (each["metadata"]["name"] for each in stack.objects("lfchg"))
    for person, kind, name in (
        (CI, "lfrel", "shop-1.0.0"),
        ("carol", "lfpromo", "shop-1.0.0-production"),
        ("alice", "lfchg", change),
    ):
        with pytest.raises(CommandFailedError, match="people can only write"):
            stack.kubectl("patch", kind, name, "--subresource=status", "--type=merge", "-p", forged, person=person)
    hold = '{"spec":{"applications":{"shop":{"hold":{"reason":"A migration runs"}}}}}'
    stack.kubectl("patch", "lfenv", "production", "--type=merge", "-p", hold, person="petra")
    actions += follow(company, "lfrel", "shop-1.0.0", until="Review")
    before = versions_after_restart(operator, stack)
    clock.move_to(clock.now() + timedelta(minutes=10))
    assert versions_after_restart(operator, stack) == before
    actions += follow(company, "lfrel", "shop-1.0.0")
    assert {"Unhold", "Review"} <= set(actions)
    assert "Promote" not in actions, "the operator promotes it"
    assert actions.count("EditChange") == 1, "only the change can propose a rollback plan for other clusters"
    assert stack.status("lfchg", change)["outcome"] == "Successful"

    built = stack.get("lfrel", "shop-1.0.0")["spec"]
    source = {"branch": "hotfix/1.0.1", "tag": "v1.0.1", "authors": ["sam"]}
    fix = {"version": "1.0.1", "type": "Hotfix", "basedOn": {"name": "shop-1.0.0"}, "source": source}
    stack.create("Release", "shop-1.0.1", built | fix, person=CI)
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": f"{clock.now():%Y-%m-%dT%H:%M:%SZ}"}
    emergency = {"type": "Emergency", "title": "Orders are lost", "reason": "INC-77", "incident": incident}
    emergency |= {"releaseRef": {"name": "shop-1.0.1"}, "environments": ["production"]}
    stack.create("ChangeRequest", "inc-77", emergency | {"impact": {"security": "LeftToReview"}}, person="sam")
    assert follow(company, "lfchg", "inc-77").count("Ratify") == 2
    status = stack.status("lfchg", "inc-77")
    assert {"Order", "Evidence", "Soak", "Ratification", "Review"} <= {each["gate"] for each in status["debts"]}
    assert (status["phase"], status["review"][0]["securityImpact"]) == ("Closed", "As agreed")
    assert stack.status("lfenv", "production")["running"] == "shop-1.0.1"
