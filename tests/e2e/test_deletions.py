"""Objects that are deleted while they are needed."""

import json
from typing import Any

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.conftest import Operator, OtherStack
from tests.e2e.slow import NEVER, helm_state, slow
from tests.e2e.stack import Stack, eventually

ONE = [{"name": "integration", "tier": "Integration"}]
UAT = {"name": "uat", "tier": "UAT"}
OPERATOR = ("--as=system:serviceaccount:lockflight-system:lockflight", "--as-uid=any", "--as-group=system:masters")
FREEZE = {"reason": "hold it", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}


@pytest.mark.embedded
def test_running_promotions_cannot_be_deleted_but_aborted(stack: Stack, neighbor: OtherStack) -> None:
    # By hand: what promotes by itself would promote again once the promotion is deleted.
    stack.install([{**ONE[0], "spec": {"autoPromote": False}}])
    stack.chart("1.0.0", edit=slow(NEVER))
    release = stack.release("1.0.0")
    promotion, target = stack.promote(release, "integration"), f"{stack.name}-integration"
    eventually(lambda: helm_state(stack, target) == "pending-install", "Helm to be at work")

    with pytest.raises(CommandFailedError, match="this promotion is under way: abort it first: kubectl") as refusal:
        stack.kubectl("delete", "lfpromo", promotion)
    assert f'patch lfpromo {promotion} --type=merge -p \'{{"spec":{{"abort":true}}}}\'' in refusal.value.stderr
    with pytest.raises(CommandFailedError, match="this release runs somewhere or is being promoted"):
        stack.kubectl("delete", "lfrel", release)
    neighbor.deploys_next_release()

    stack.kubectl("patch", "lfpromo", promotion, "--type=merge", "-p", '{"spec":{"abort":true}}', person="jo")
    stack.wait_for_phase(promotion, "Aborted")
    assert stack.deployed(target) == {}
    eventually(lambda: not stack.status("lfpromo", promotion)["inUse"], "the promotion to be free")
    stack.kubectl("delete", "lfpromo", promotion)
    eventually(lambda: not stack.status("lfrel", release)["inUse"], "the release to be free")
    stack.kubectl("delete", "lfrel", release)


@pytest.mark.embedded
def test_a_promotion_deleted_during_its_deployment_is_reported_and_can_be_repeated(stack: Stack) -> None:
    stack.install([{**ONE[0], "spec": {"autoPromote": False}}])
    stack.chart("1.0.0", edit=slow("lockflight.dev/kwok-ready-after: 3s"))
    release = stack.release("1.0.0")
    target = f"{stack.name}-integration"
    stack.promote(release, "integration", name="first")
    eventually(lambda: helm_state(stack, target) == "pending-install", "Helm to be at work")

    # As if the operator had not marked it yet.
    free = ("--subresource=status", "--type=merge", "-p", '{"status":{"inUse":false}}')
    stack.kubectl("patch", "lfpromo", "first", *free, *OPERATOR)
    stack.kubectl("delete", "lfpromo", "first")

    told = eventually(lambda: _events(stack, "PromotionDeleted"), "an event")
    assert told[0]["involvedObject"]["kind"] == "Environment"
    assert "promotion first was deleted during its deployment" in told[0]["message"]
    assert "promote the release again" in told[0]["message"]
    assert not helm_state(stack, target).startswith("pending")
    again = stack.promote(release, "integration", name="again")
    stack.wait_for_phase(again, "Succeeded")


@pytest.mark.embedded
def test_a_stack_deleted_during_a_deployment_leaves_no_helm_lock(
    stack: Stack, neighbor: OtherStack, operator: Operator
) -> None:
    stack.install([{**ONE[0], "spec": {"timeout": "4s"}}])
    stack.chart("1.0.0", edit=slow(NEVER))
    stack.release("1.0.0")
    target = f"{stack.name}-integration"
    eventually(lambda: helm_state(stack, target) == "pending-install", "Helm to be at work")

    stack.kubectl("delete", "namespace", stack.name, "--wait=false")

    neighbor.deploys_next_release()
    eventually(lambda: not stack.get("namespace", stack.name), "the stack to be gone")
    eventually(lambda: not helm_state(stack, target).startswith("pending"), "Helm to end")
    assert operator.process is not None
    assert operator.process.alive


def _events(stack: Stack, reason: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(
        stack.kubectl("get", "events", "--field-selector", f"reason={reason}", "-o", "json")
    )["items"]
    return found


def test_a_promotion_reports_that_its_environment_was_deleted(stack: Stack) -> None:
    stack.install([*ONE, UAT])
    stack.create("FreezeWindow", "now", {**FREEZE, "environments": {"tiers": ["UAT"]}}, person="alice")
    release = stack.release("1.0.0")
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    promotion = stack.promote(release, "uat")
    stack.wait_for_phase(promotion, "OnHold")
    was = stack.get("lfenv", "uat")["spec"]

    stack.kubectl("delete", "lfenv", "uat", person="petra")
    stack.wait_for_gate(promotion, "Binding", "EnvironmentMissing", words="environment uat does not exist")
    assert stack.status("lfpromo", promotion)["phase"] == "Waiting"

    stack.kubectl("patch", "lffw", "now", "--type=merge", "-p", '{"spec":{"lift":{"reason":"x"}}}', person="alice")
    stack.create("Environment", "uat", was, person="petra")
    stack.wait_for_phase(promotion, "AwaitingSignOff")


def test_a_missing_change_is_reported(stack: Stack) -> None:
    control = {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}}}
    stack.install([*ONE, {"name": "production", "tier": "Production", "spec": control}])
    release = stack.release("1.0.0")
    stack.wait_for_phase(f"{release}-integration", "Succeeded")

    promotion = stack.promote(release, "production", changeRequestRef={"name": "chg-404"})

    message = stack.wait_for_gate(promotion, "ChangeControl", "ChangeMissing")
    assert "chg-404" in message
    assert stack.status("lfpromo", promotion)["phase"] == "Waiting"
