"""The web pages say what happened, also after emergencies, second attempts, and restores, with tickets and clusters."""

import pytest

from tests.simulation.history import History, play
from tests.simulation.judge.model import Rules
from tests.simulation.pages import compare_pages, history_with_pages
from tests.simulation.sorts import Seed
from tests.simulation.test_found import promoted, shipped, step
from tests.simulation.test_pages import ROLLED_BACK

REGIONS = Rules(clusters=("eu", "us"))
PAUSE = step("wait", minutes=25)
EMERGENCY_ROLLBACK = (
    *shipped("1.0.0", "first"),
    *shipped("1.1.0", "second"),
    step("review", change="chg-second"),
    step("change", name="incident", version="1.0.0", kind="Emergency", strategy="Manual"),
    step("approve", change="incident"),
    step("promote", name="back", version="1.0.0", change="incident", action="Rollback"),
    step("ratify", change="incident"),
)
HISTORIES = {
    "an emergency rollback after the review": (Rules(quorum=2), *EMERGENCY_ROLLBACK),
    "an emergency rollback with tickets": (Rules(tickets=True), *EMERGENCY_ROLLBACK),
    "deployed again": (Rules(), *ROLLED_BACK, *promoted("1.1.0", "again")),
    "waits to be deployed again": (
        Rules(),
        *ROLLED_BACK,
        step("change", name="chg-again", version="1.1.0"),
        step("promote", name="again", version="1.1.0", change="chg-again"),
    ),
    "a second attempt fails": (Rules(), *ROLLED_BACK, step("fail", component="app"), *promoted("1.1.0", "again")),
    "restored after a rollback": (Rules(), *ROLLED_BACK, step("back_up"), step("restore")),
    "rolled back automatically": (
        Rules(watch=True),
        *shipped("1.0.0", "first"),
        step("wait", minutes=12),
        *shipped("1.1.0", "second"),
        step("error_rate", value=0.5),
        step("wait", minutes=12),
    ),
    "rolled back in two clusters": (
        REGIONS,
        *(*shipped("1.0.0", "first"), PAUSE),
        *(*shipped("1.1.0", "second"), PAUSE),
        step("back_out", name="back", change="chg-second"),
    ),
}


@pytest.mark.parametrize("name", HISTORIES)
def test_a_rollback_is_told(name):
    rules, *steps = HISTORIES[name]
    outcome = play(History(rules, tuple(steps), compare_pages))
    assert not outcome.findings, "\n".join([*map(str, outcome.findings), *outcome.story])
    assert (8, "a rollback, on page timeline") in outcome.reached


@pytest.mark.parametrize("seed", [19, 20, 22, 23, 27, 30, 31, 39])
def test_the_pages_agree_with_the_judge(seed):
    findings = play(history_with_pages(Seed("story", seed))).findings
    assert not findings, f"python -m tests.simulation --pages --seed {seed}: {'; '.join(map(str, findings))}"
