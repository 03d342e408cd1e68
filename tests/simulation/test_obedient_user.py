"""Whoever does the next steps gets a release into production when the judge says, and wrong steps are noticed."""

from dataclasses import replace
from datetime import timedelta
from unittest.mock import patch

import pytest

from lockflight.api.next_steps import StepAction
from lockflight.insight.approvals import agenda
from lockflight.policy.rules.approval_steps import rule_steps
from lockflight.policy.steps import due_dates, walk
from lockflight.policy.steps.deadlines import deadlines_of
from lockflight.workflow.notifications import requests as notified
from tests.simulation.history import Outcome, Step, play
from tests.simulation.judge.model import UAT
from tests.simulation.judge.process.facts import SYSTEM_TEST, Settings
from tests.simulation.process.channels import TEXTS
from tests.simulation.process.situations import after_first_train
from tests.simulation.process.stories import step


def on_next(*actions: str, **arguments: object) -> tuple[Step, ...]:
    return tuple(step(each, release="next", **arguments) for each in actions)


IN_UAT = (
    *on_next("build", "change"),
    *on_next("sign_off", environment=SYSTEM_TEST),
    *on_next("wait_for", environment=UAT),
)
EMERGENCY = (
    step("build", release="fix", kind="hotfix"),
    step("change", release="fix", kind="Emergency"),
    *(step(each, release="fix") for each in ("approve", "promote")),
)
HISTORIES = {
    "a withdrawn sign-off, a deferral, and a freeze": (
        *IN_UAT,
        *on_next("sign_off", environment=SYSTEM_TEST, word="Withdrawn"),
        *on_next("defer"),
        step("freeze"),
        *on_next("follow", kubectl=True),
    ),
    "the overdue debts of an emergency, with each step at its deadline": (
        *EMERGENCY,
        *on_next("build"),
        *on_next("follow", manner="late"),
    ),
    "a late fix, with each step at its deadline": (
        *IN_UAT,
        step("build", release="late", kind="late"),
        step("change", release="late", kind="Replacement"),
        step("follow", release="late", manner="late"),
    ),
    "a rejected hotfix is told no deadline of a train": (
        step("build", release="fix", kind="hotfix"),
        step("change", release="fix", kind="Hotfix"),
        step("decide", release="fix", word="Rejected"),
        step("follow", release="fix", manner="late"),
    ),
    "an approved change lacks its rollback steps, and its promotion is aborted": (
        step("build", release="fix", kind="config"),
        step("change", release="fix", flaw="no steps"),
        *(step(each, release="fix") for each in ("approve", "abort", "follow")),
    ),
    "an emergency makes up for all that it has skipped": (*EMERGENCY, step("follow", release="fix")),
}


def followed(*steps: Step) -> Outcome:
    return play(after_first_train(Settings(), *steps))


@pytest.mark.parametrize("name", HISTORIES)
def test_the_steps_lead_to_production_and_to_a_closed_change(name):
    outcome = followed(*HISTORIES[name])
    assert not outcome.findings, "\n".join(map(str, (*outcome.story, *outcome.findings)))
    assert len(outcome.taken) == len(HISTORIES[name])
    assert (12, "steps that close a change") in outcome.reached
    assert any(kind.endswith("as the main button") for _, kind in outcome.reached)


def test_a_deadline_that_loses_the_train_is_noticed():
    def too_late(*arguments):
        deadlines = deadlines_of(*arguments)
        return replace(deadlines, change=deadlines.start and deadlines.start - timedelta(hours=1))

    # The train would notice it earlier, and end the history.
    with patch.object(due_dates, "deadlines_of", too_late), patch.dict(TEXTS, clear=True):
        outcome = followed(*on_next("build"), *on_next("follow", manner="late"))
    assert [each.kind for each in outcome.findings] == ["steps at their deadlines"], outcome.story


@pytest.mark.parametrize(
    ("module", "name", "fault", "channel"),
    [
        (notified, "change_requests", lambda *_: (), "in notifications"),
        (agenda, "why_board_waits", lambda *_: "Too early", "on the agenda"),
    ],
)
def test_a_channel_that_asks_nobody_for_a_due_approval_is_noticed(module, name, fault, channel):
    with patch.object(module, name, fault):
        outcome = followed(*EMERGENCY[:2], step("follow", release="fix"))
    (finding,) = outcome.findings
    assert (finding.kind.startswith(StepAction.APPROVE), finding.kind.endswith(channel)) == (True, True), finding


def test_a_step_that_asks_those_who_are_barred_is_noticed():
    def without_barred(*arguments):
        return (each.with_fields(barred=None) for each in rule_steps(*arguments))

    with patch.object(walk, "rule_steps", without_barred):
        outcome = followed(step("freeze"), step("lift"), *EMERGENCY, step("follow", release="fix"))
    assert [each.kind for each in outcome.findings] == [f"{StepAction.APPROVE} for FreezeActive has an effect"]
