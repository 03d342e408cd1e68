"""With the rights from ``process init``, people do only what ``status.nextSteps`` says, and only with kubectl."""

import json
import subprocess
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import urllib3

from lockflight.devcluster.access import Person
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.clocked import MovableClock
from tests.e2e.company import CAB, CI, Company
from tests.e2e.operators import Operator
from tests.e2e.stack import Stack
from tests.printed import PLACEHOLDER
from tests.waiting import eventually

pytestmark = pytest.mark.own_cluster

PEOPLE = {"requester": ["sam"], "delivery team": ["sam"], "platform team": ["petra"], "qa": ["quinn"]}
PEOPLE |= {"business": ["carol"], "ecab": ["erin"], "cab": [*CAB, "cora"]}
TYPED = dict.fromkeys(("TITLE", "WHY", "RISK", "IMPACT", "SUMMARY"), "As agreed") | {"RESULT": "Passed"}


def follow(company: Company, kind: str, name: str, until: str | None = None) -> list[str]:
    """Take the first step, until there is none or it has the action ``until``. Returns the actions of people."""
    actions: list[str] = []
    step: dict[str, Any] = {}

    def new_step() -> list[dict[str, Any]]:
        status = json.loads(company.stacks["shop"].kubectl("get", kind, name, "-o", "json", person="sam"))["status"]
        first = status.get("nextSteps", [{}])[0]
        is_new = any(first.get(field) != step.get(field) for field in ("what", "count"))
        return [first] if is_new and first.get("action") != "UnderWay" else []

    while (step := eventually(new_step, f"a step of {name} after {step}")[0]).get("action") not in (None, until):
        if "at" in step and company.clock.now() < (due := datetime.fromisoformat(step["at"])):
            company.clock.move_to(due + timedelta(seconds=1))
        if step["action"] != "Wait":
            people = [CI] if step["action"] == "Report" else PEOPLE[step["who"]]
            person = next(each for each in people if each not in step.get("barred", ()))
            command = PLACEHOLDER.sub(lambda word: TYPED[word[0]], step["kubectl"])
            environment = {**company.cluster.env, "KUBECONFIG": str(company.cluster.kubeconfig(person))}
            subprocess.run(["sh", "-c", command], env=environment, check=True)
            actions.append(step["action"])
    return actions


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
