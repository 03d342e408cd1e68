"""Commands say what is so now, and what they do not know."""

import re

import pytest

from tests.unit.cli.fakes import FakeApi, environment, run
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.terminal import type_in


async def test_why_says_what_runs_after_an_automatic_rollback():
    world = MeasuredWorld()
    name = await world.upgrade("integration", WATCH)
    why = ["lockflight", "-n", "payments", "why", name]
    assert "was deployed to payments-integration" in await type_in(world, why, "jo")
    world.prometheus.report(0.2)
    await world.minutes(2)
    shown = await type_in(world, why, "jo")
    assert shown.startswith(f"{name}: Rolled back after it had succeeded")
    assert re.search(r"Rolled back automatically on 2026-12-01 at \d\d:01 \S+: It failed its watch period", shown)
    assert "now payments-1.0.0 runs in integration" in shown
    assert ("was deployed to payments-integration" in shown, "follows" in shown) == (False, False)


def condition(kind, status, reason, message=""):
    times = {"lastTransitionTime": "2026-11-24T10:00:00Z"}
    return {"type": kind, "status": status, "reason": reason, "message": message, **times}


@pytest.mark.parametrize(
    ("tier", "conditions", "says"),
    [
        ("Integration", [], "drift is not detected in there"),
        ("Production", [condition("Drifted", "False", "NotApplicable")], "drift is not detected in there"),
        ("Production", [condition("LiveObjectsMatch", "False", "Changed", "image")], "differs from what was applied"),
        ("Integration", [condition("Drifted", "False", "Unchanged")], "no drift is known in there: at the last check"),
    ],
)
def test_drift_show_only_claims_what_was_compared(tier, conditions, says):
    there = environment("there", tier, "2.3.1")
    there["status"]["conditions"] = conditions
    shown = run(FakeApi(there), "drift", "show", "--env", "there").stdout
    assert (says in shown, "no drift" in shown) == (True, "no drift" in says)
