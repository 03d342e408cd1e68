"""With the rights from ``process init``, three people say no. Each stops the release, and the printed step frees it."""

from datetime import datetime, timedelta
from unittest.mock import Mock

import pytest

from lockflight.devcluster.access import Person
from tests.e2e.company import Company
from tests.e2e.following import follow, take
from tests.waiting import eventually

pytestmark = pytest.mark.own_cluster

RELEASE, PROMOTION = "shop-1.0.0", "shop-1.0.0-production"


def stopped_only_by(company, reason):
    """Wait until nothing else keeps the release from production."""
    stack = company.stacks["shop"]

    def closed():
        gates = stack.status("lfpromo", PROMOTION)["gates"]
        return [each["reason"] for each in gates if each["outcome"] not in ("Passed", "NotApplicable")]

    eventually(lambda: closed() == [reason], f"{reason} as the only closed gate")
    assert not stack.deployed("shop-production")


def test_a_postponement_a_misspelled_freeze_and_a_condition_each_stop_the_release(operator, clock, tmp_path):
    company = Company(Mock(), operator.cluster, clock, tmp_path)
    stack = company.stacks["shop"]
    company.cluster.add_person(Person("cora", ("cab",)))
    company.install({"shop": ["shop", "cart"]})
    company.approve_rules()
    company.build("shop", "shop", "1.0.0")
    follow(company, "lfrel", RELEASE, until="Approve")
    (change,) = (each["metadata"]["name"] for each in stack.objects("lfchg"))
    (train,) = stack.status("lfrel", RELEASE)["trains"]
    old_time = datetime.fromisoformat(train["production"])
    new_time = old_time + timedelta(days=7)
    follow(company, "lfrel", RELEASE, before=old_time)

    company.run(
        "rita", f"-n shop train move --train {train['name']} --to {new_time:%Y-%m-%dT%H:%M} --reason Audit --yes"
    )
    clock.move_to(old_time + timedelta(minutes=1))
    stopped_only_by(company, "PostponementPending")
    assert follow(company, "lfrel", RELEASE, before=new_time) == ["Approve", "Approve"]

    freeze = {"reason": "Stocktaking", "timeZone": "UTC", "start": f"{old_time:%Y-%m-%dT%H:%M:%S}"}
    stack.create("FreezeWindow", "stocktaking", freeze | {"applications": ["crat"]}, person="petra")
    clock.move_to(new_time + timedelta(minutes=1))
    stopped_only_by(company, "FreezeUnplaced")
    assert "cart" in stack.gate(PROMOTION, "Freeze")["message"]
    (correction,) = stack.gate(PROMOTION, "Freeze")["steps"]

    company.run("alice", f"-n shop approve {change} --role cab --condition 'Only after the backup' --yes")
    take(company, correction)
    stopped_only_by(company, "ConditionUnmet")
    # The release's steps follow those of its promotion a moment later.
    eventually(lambda: stack.status("lfrel", RELEASE)["nextSteps"][0]["action"] == "Confirm", "the next step")
    follow(company, "lfrel", RELEASE)
    assert stack.status("lfenv", "production")["running"] == RELEASE
    assert stack.status("lfchg", change)["outcome"] == "Successful"
