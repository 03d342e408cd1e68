"""A train that is on hold, with the rights of the charts."""

from datetime import UTC, datetime, timedelta

import pytest

from lockflight.api import reasons
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import Stack, eventually

CAB = [{"role": "cab", "count": 1}]
PRODUCTION = {
    "promotesFrom": ["uat"],
    "calendarRef": {"name": "yearly"},
    "changeControl": {"normal": {"approvals": CAB, "validForTrain": True}},
    "routes": {"enabled": ["Train"], "replacementApprovals": CAB},
}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration"},
    {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": ["integration"]}},
    {"name": "production", "tier": "Production", "spec": PRODUCTION},
]


def _said(stack: Stack, *arguments: str, person: str = "jo") -> str:
    done = stack.lockflight(*arguments, person=person)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_late_fix_waits_for_the_hold_of_its_train_which_a_developer_sets_and_ends(stack: Stack) -> None:
    now = datetime.now(UTC)
    sprint = {"start": f"{(now - timedelta(days=30)).date()}"}
    stack.install(ENVIRONMENTS)
    stack.create(
        "ReleaseCalendar", "yearly", {"timeZone": "UTC", "sprint": sprint, "train": {"sprints": 13}}, person="petra"
    )
    eventually(lambda: stack.status("lfcal", "yearly").get("train"), "the trains of the calendar")
    candidate = stack.release("1.0.0")
    eventually(lambda: stack.status("lfrel", candidate).get("train"), "the train of the candidate")
    _said(stack, "train", "hold", "--reason", "No go", "--yes")

    # The train is brought forward, so that its cut-off has passed and its time has come.
    train, start = stack.status("lfrel", candidate)["train"], f"{now - timedelta(hours=1):%Y-%m-%dT%H:%M:%S}"
    move = f'{{"spec":{{"movedTrains":[{{"name":"{train}","production":"{start}","reason":"Sooner"}}]}}}}'
    stack.kubectl("patch", "lfcal", "yearly", "--type=merge", "-p", move, person="petra")
    fix = stack.release("1.0.1")
    stack.wait_for_phase(f"{fix}-integration", "Succeeded")
    in_uat = stack.promote(fix, "uat")
    stack.wait_for_phase(in_uat, "AwaitingSignOff")
    stack.sign_off("carol", in_uat, "business")
    stack.approve(stack.change("chg-1", fix, replaces={"release": candidate, "train": train}), "alice")
    promotion = stack.promote(fix, "production")

    stack.wait_for_gate(promotion, "Cadence", reasons.PASSED)
    stack.wait_for_gate(promotion, "ChangeControl", reasons.PASSED)
    stack.wait_for_gate(promotion, "Hold", reasons.TRAIN_HELD, words=f"jo put train {train} on hold: No go")
    stack.wait_for_condition("lfchg", "chg-1", "Authorized", reasons.TRAIN_HELD)

    # The right to end it is none to end a freeze, or to turn one into a hold.
    stack.create("FreezeWindow", "later", {"reason": "Audit", "timeZone": "UTC", "start": "2999-01-01T00:00:00"})
    for edit in ('{"lift":{"reason":"No"}}', '{"train":{"name":"1"}}'):
        with pytest.raises(CommandFailedError):
            stack.kubectl("patch", "lffw", "later", "--type=merge", "-p", f'{{"spec":{edit}}}', person="jo")
    _said(stack, "train", "unhold", "--yes")
    stack.wait_for_phase(promotion, "Succeeded")
