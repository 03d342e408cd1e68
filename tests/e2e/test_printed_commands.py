"""Commands from gates and from refusals of the API server, run with a kubeconfig that points to another namespace."""

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.commands import run_lockflight
from tests.e2e.stack import Stack
from tests.printed import PLACEHOLDER, commands_in
from tests.waiting import eventually

TYPED = {"WHY": "it is mended", "IMPACT": "none"}
FREEZE = {"reason": "incident", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
WATCHED = {"name": "integration", "tier": "Integration", "spec": {"drift": {"mode": "Detect", "interval": "1h"}}}


def type_in(stack: Stack, text: str, person: str, *more: str) -> None:
    """Run the first command in ``text`` as ``person``."""
    words = commands_in(text, ("stop", "integration"))[0]
    program, *arguments = (PLACEHOLDER.sub(lambda found: TYPED[found[0]], word) for word in words)
    if program == "kubectl":
        stack.kubectl(*arguments, person=person, namespace="default")
    else:
        result = run_lockflight(stack.cluster, person, *arguments, *more)
        assert result.returncode == 0, result.stderr


def test_the_command_in_a_refusal_does_what_was_refused(stack: Stack) -> None:
    stack.install([{"name": "production", "tier": "Production", "spec": {"promotesFrom": []}}])
    stack.create("FreezeWindow", "stop", FREEZE, person="petra")
    stack.wait_for_condition("lffw", "stop", "Ready", "Active")
    shorter = '{"spec":{"end":"2021-01-01T00:00:00"}}'
    with pytest.raises(CommandFailedError) as refusal:
        stack.kubectl("patch", "lffw", "stop", "--type=merge", "-p", shorter, person="alice")
    type_in(stack, str(refusal.value).rpartition("denied request")[2], "petra")
    eventually(lambda: stack.status("lffw", "stop")["phase"] == "Lifted", "the freeze to be lifted")


def test_drift_is_reverted_as_soon_as_the_gate_says_how(stack: Stack) -> None:
    stack.install([WATCHED])
    stack.wait_for_phase(f"{stack.release('1.0.0')}-integration", "Succeeded")
    target = f"{stack.name}-integration"
    stack.kubectl("scale", "deployment", "--all", "--replicas=3", namespace=target)
    promotion = f"{stack.release('1.1.0')}-integration"
    stack.wait_for_gate(promotion, "Drift", "DriftDetected")
    type_in(stack, stack.gate(promotion, "Drift")["steps"][0]["command"], "jo", "--yes")
    stack.wait_for_phase(promotion, "Succeeded")


def test_the_kubectl_command_of_a_gate_gives_the_missing_statement_of_a_change(stack: Stack) -> None:
    control = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
    stack.install(
        [{"name": "production", "tier": "Production", "spec": {"promotesFrom": [], "changeControl": control}}]
    )
    release = stack.release("1.0.0")
    change = stack.change("chg-1", release, impact={})
    promotion = stack.promote(release, "production")
    (step,) = eventually(lambda: stack.gate(promotion, "Risk").get("steps"), "the gate's step")
    type_in(stack, step["kubectl"], "jo")
    assert stack.get("lfchg", change)["spec"]["impact"]["security"]
