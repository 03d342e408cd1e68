"""Production is fixed while a candidate is in UAT."""

import shlex

import pytest

from lockflight.api import reasons
from tests.e2e.stack import CommandFailedError, Stack, eventually

CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
ENVIRONMENTS = [
    {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": []}},
    {"name": "production", "tier": "Production", "spec": {"promotesFrom": ["uat"], "changeControl": CONTROL}},
]


def _through_uat(stack: Stack, release: str) -> None:
    promotion = stack.promote(release, "uat")
    stack.wait_for_phase(promotion, "AwaitingSignOff")
    stack.sign_off("carol", promotion, "business")
    stack.wait_for_phase(promotion, "Succeeded")


def _approve(stack: Stack, change: str, release: str) -> None:
    stack.approve(stack.change(change, release), "alice")


def test_a_candidate_waits_until_an_approver_accepts_the_loss_of_a_fix_with_kubectl(stack: Stack) -> None:
    stack.install(ENVIRONMENTS)
    running = stack.release("1.0.0")
    _through_uat(stack, running)
    _approve(stack, "chg-1", running)
    stack.wait_for_phase(stack.promote(running, "production"), "Succeeded")

    spec = stack.get("lfrel", running)["spec"]
    components = [{**spec["components"][0], "values": {"message": "closed"}}]
    fix = {"version": "1.0.0+cfg.1", "type": "Config", "basedOn": {"name": running}, "components": components}
    stack.create("Release", "switch-off", spec | fix)
    _through_uat(stack, "switch-off")
    candidate = stack.release("1.1.0")
    _through_uat(stack, candidate)
    _approve(stack, "chg-2", candidate)
    _approve(stack, "chg-3", "switch-off")
    stack.wait_for_phase(stack.promote("switch-off", "production"), "Succeeded")

    stack.wait_for_condition("lfrel", candidate, "Promotable", reasons.OBSTACLES_FOUND, words="does not keep message")
    promotion = stack.promote(candidate, "production")
    stack.wait_for_gate(promotion, "Version", reasons.FIX_NOT_INCLUDED, words="approve chg-2 --accept-loss switch-off")
    command = eventually(lambda: stack.status("lfchg", "chg-2").get("howToAcceptLoss"), "the command that accepts")
    with pytest.raises(CommandFailedError, match="cannot approve"):
        stack.kubectl(*shlex.split(command)[1:], person="jo")
    stack.kubectl(*shlex.split(command)[1:], person="alice")

    stack.wait_for_phase(promotion, "Succeeded")
    (undone,) = stack.status("lfpromo", promotion)["authorization"]["undoes"]
    assert (undone["fix"], undone["acceptedBy"]) == ("switch-off", "alice")
