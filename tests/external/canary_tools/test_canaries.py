"""Releases with canaries in a guarded namespace, deployed by Helm."""

from collections.abc import Callable

import pytest

from tests.e2e.operators import Operator
from tests.external.canary_tools.shop import LONG, MANUAL_PAUSE, Shop, image
from tests.waiting import eventually

NewShop = Callable[..., Shop]


def has_begun(shop: Shop, promotion: str) -> None:
    """Wait until a LONG canary has traffic."""
    if shop.kind == "Flagger":
        eventually(lambda: shop.canary(promotion, state="Running").get("weight"), "a weight")
    else:
        shop.canary(promotion, step=4, steps=4, weight=50)


@pytest.mark.parametrize("kind", ["Rollout", "WorkloadRef", "Flagger"])
def test_a_bad_release_is_rolled_back_and_the_next_good_one_succeeds(shop: NewShop, kind: str) -> None:
    made = shop(kind)

    bad = made.deploy("1.1.9")
    phase, message = made.ends(bad)
    assert phase == "RolledBack", message
    assert f"{'Canary' if kind == 'Flagger' else 'Rollout'}/web was aborted" in message
    assert made.serves() == image("1.0.0")
    assert made.live("configmap")["data"] == {"VERSION": "1.0.0"}

    good = made.deploy("1.2.0")
    made.succeeds(good)
    assert made.serves() == image("1.2.0")
    assert made.stack.gate(good, "Drift")["outcome"] == "Passed"
    assert made.canary(good)["state"] == "Completed"
    assert "skipped" not in made.canary(good)
    made.stack.wait_for_condition("lfenv", "production", "LiveObjectsMatch", "Unchanged")
    assert [each["spec"].get("unauthorized") for each in made.stack.objects("lfchg")] == [None] * 3


@pytest.mark.parametrize("kind", ["Rollout", "Flagger"])
def test_an_emergency_skips_the_canary_and_so_does_a_rollback(shop: NewShop, kind: str) -> None:
    made = shop(kind)
    skipped = made.deploy("1.2.0", emergency=True, **LONG)
    has_begun(made, skipped)
    done = made.stack.lockflight("canary", "skip", skipped, "--reason", "INC-7 cannot wait", person="quinn")
    assert done.returncode == 0, done.stderr
    made.succeeds(skipped)
    assert made.canary(skipped)["skippedBy"] == "quinn"
    assert made.serves() == image("1.2.0")

    done = made.stack.lockflight("rollback", made.stack.name, "--env", "production", "--yes", person="jo")
    assert done.returncode == 0, done.stdout + done.stderr
    (rollback,) = (each for each in made.stack.objects("lfpromo") if each["spec"].get("action") == "Rollback")
    made.succeeds(rollback["metadata"]["name"])
    assert made.serves() == image("1.0.0")
    if kind == "Flagger":
        assert "skipAnalysis" not in made.live("canary")["spec"]


def test_only_the_role_resumes_a_pause_also_after_a_restart(shop: NewShop, operator: Operator) -> None:
    made = shop("Rollout")
    promotion = made.deploy("1.1.0", **MANUAL_PAUSE)
    made.canary(promotion, state="Paused", step=4, steps=4, weight=50)
    why = made.stack.lockflight("why", promotion, person="jo").stdout
    assert "step 4 of 4, weight 50%" in why
    assert f"lockflight -n {made.stack.name} canary resume {promotion}" in " ".join(why.split())

    operator.kill()
    for arguments in (("promote", "web"), ("promote", "web", "--full")):
        assert "is guarded" in made.plugin(*arguments, person="ines").stderr
    assert "cannot attest" in made.stack.lockflight("canary", "resume", promotion, person="jo").stderr
    assert "emergency" in made.stack.lockflight("canary", "skip", promotion, "--reason", "x", person="quinn").stderr
    done = made.stack.lockflight("canary", "resume", promotion, "--comment", "looks fine", person="quinn")
    assert done.returncode == 0, done.stderr
    operator.start()

    made.succeeds(promotion)
    assert made.serves() == image("1.1.0")
    assert [record["by"] for record in made.records(promotion, "Attested")] == ["quinn"]


def test_a_blue_green_rollout_gets_no_traffic_before_it_is_resumed(shop: NewShop) -> None:
    made = shop("BlueGreen")
    promotion = made.deploy("1.1.0")
    made.canary(promotion, state="Paused")
    assert made.serves() == image("1.0.0")

    done = made.stack.lockflight("canary", "resume", promotion, person="quinn")
    assert done.returncode == 0, done.stderr
    made.succeeds(promotion)
    assert made.serves() == image("1.1.0")
    made.stack.wait_for_condition("lfenv", "production", "LiveObjectsMatch", "Unchanged")


def test_flaggers_analysis_continues_over_a_restart(shop: NewShop, operator: Operator) -> None:
    made = shop("Flagger")
    promotion = made.deploy("1.1.0", steps=2)
    has_begun(made, promotion)
    operator.kill()
    operator.start()

    made.succeeds(promotion)
    assert made.serves() == image("1.1.0")
    assert made.stack.status("lfpromo", promotion)["execution"]["attempt"] == 2


def test_a_canary_that_is_aborted_at_flaggers_gate_does_not_return_to_it(shop: NewShop) -> None:
    made = shop("Flagger", lambda each: each.values.update(closedGate=True))
    made.rollback_plan = {"strategy": "Manual", "steps": ["Ask the team."]}
    promotion = made.deploy("1.1.0")
    made.canary(promotion, state="Waiting")
    assert 'confirm-rollout webhook "ops"' in " ".join(
        made.stack.lockflight("why", promotion, person="jo").stdout.split()
    )

    assert made.stack.lockflight("abort", promotion, person="jo").returncode == 0
    phase, message = made.ends(promotion)
    assert (phase, "left as it is" in message, "did not stop" in message) == ("Aborted", True, False), message
    last_run = made.live("canary")["status"]["lastTransitionTime"]
    eventually(lambda: made.live("canary")["status"]["lastTransitionTime"] != last_run, "Flagger's next run")
    assert (made.serves(), made.live("canary")["status"]["phase"]) == (image("1.0.0"), "Failed")


def test_an_operator_aborts_with_the_command_of_argo_rollouts(shop: NewShop) -> None:
    made = shop("Rollout")
    promotion = made.deploy("1.1.0", **LONG)
    has_begun(made, promotion)

    done = made.plugin("abort", "web", person="ines")
    assert done.returncode == 0, done.stderr

    phase, message = made.ends(promotion)
    assert (phase, "was aborted at step 4 of 4, weight 50%" in message) == ("RolledBack", True), message
    assert made.serves() == image("1.0.0")


@pytest.mark.parametrize("kind", ["Rollout", "Flagger"])
def test_a_freeze_that_begins_aborts_the_canary(shop: NewShop, kind: str) -> None:
    made = shop(kind)
    promotion = made.deploy("1.1.0", **LONG)
    has_begun(made, promotion)

    freeze = {"reason": "incident", "timeZone": "UTC", "start": "2020-01-01T00:00:00", "onRunning": "Abort"}
    made.stack.create("FreezeWindow", "stop", freeze, person="alice")

    phase, message = made.ends(promotion)
    assert (phase, "back at its last verified revision" in message) == ("Aborted", True), message
    assert made.serves() == image("1.0.0")
