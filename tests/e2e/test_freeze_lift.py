"""Lifting a freeze that has spec.override."""

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import Stack, eventually

pytestmark = pytest.mark.real_pods

FREEZE = {
    "reason": "incident",
    "timeZone": "UTC",
    "start": "2020-01-01T00:00:00",
    "override": {"approvals": [{"role": "cab", "count": 2}]},
}


def test_lifting_a_freeze_needs_as_many_approvals_as_its_override(stack: Stack) -> None:
    stack.install([{"name": "integration", "tier": "Integration"}])
    stack.create("FreezeWindow", "stop", FREEZE, person="petra")
    stack.wait_for_condition("lffw", "stop", "Ready", "Active")
    lifted = stack.lockflight("freeze", "lift", "stop", "--reason", "it is mended", person="petra")
    assert "will be lifted once approved by 2 cab" in lifted.stdout, lifted.stderr
    promotion = f"{stack.release('1.0.0')}-integration"
    stack.wait_for_phase(promotion, "OnHold")
    eventually(lambda: stack.status("lffw", "stop").get("planDigest"), "what approvals bind to")
    entry = {"role": "cab", "decision": "Approved"}
    stack.append("alice", "lffw", "stop", "approvals", entry)
    with pytest.raises(CommandFailedError):
        stack.append("petra", "lffw", "stop", "approvals", entry)
    assert stack.status("lffw", "stop")["phase"] == "Active"
    stack.append("bob", "lffw", "stop", "approvals", entry)
    stack.wait_for_phase(promotion, "Succeeded")
    eventually(lambda: stack.status("lffw", "stop")["phase"] == "Lifted", "the freeze to be lifted")
