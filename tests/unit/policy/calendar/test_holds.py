"""Holds on environments and applications, and retired environments."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Outcome
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import FIVE, ROOT, deployment_record, environment, promotion, release, verdict, world

WHY = {"reason": "INC-77"}
PRODUCTION = {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}


def where(baseline: dict[str, Any] | None = None, action: str = "Deploy", **spec: Any) -> PartialInput:
    """Production with this spec, under a baseline where one is given."""
    place = environment("production", "Production", **spec)
    base = environment("base", "Production", ROOT, **baseline) if baseline is not None else None
    s = world(environment=place, promotion=promotion(action=action))
    return replace(s, effective=merge_baseline(place, base, (*FIVE[:4], place)))


@pytest.mark.parametrize("action", ["Deploy", "Rollback"])
@pytest.mark.parametrize(
    ("reason", "s", "command"),
    [
        (reasons.ENVIRONMENT_HELD, {"hold": WHY}, "lockflight -n payments unhold --env production"),
        (reasons.ENVIRONMENT_HELD, {"baseline": {"hold": WHY}}, f"lockflight -n {ROOT} unhold --env base"),
        (
            reasons.APPLICATION_HELD,
            {"applications": {"payments": {"hold": WHY}}},
            "lockflight -n payments unhold --env production --application payments",
        ),
        (
            reasons.APPLICATION_HELD,
            {
                "baseline": {"applications": {"payments": {"hold": WHY}}},
                "applications": {"payments": {"values": {"a": 1}}},
            },
            f"lockflight -n {ROOT} unhold --env base --application payments",
        ),
    ],
)
def test_a_hold_on_an_environment_blocks_every_application(
    action: str, reason: str, s: dict[str, Any], command: str
) -> None:
    found = verdict(reasons.HOLD, where(action=action, **s))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)
    assert "INC-77" in found.message
    assert found.steps[0].command == command


def test_a_hold_on_another_application_blocks_nothing() -> None:
    assert verdict(reasons.HOLD, where(applications={"ledger": {"hold": WHY}})).open


def test_a_hold_applies_in_local_environments() -> None:
    held = environment("local", "Local", hold=WHY)
    s = world(environment=held, promotion=promotion(to="local"), changes=())
    assert verdict(reasons.HOLD, s).reason == reasons.ENVIRONMENT_HELD


def test_a_hold_does_not_void_approvals() -> None:
    assert verdict(reasons.CHANGE_CONTROL, where(hold=WHY)).open


@pytest.mark.parametrize("action", ["Deploy", "Rollback"])
def test_a_retired_environment_accepts_no_releases(action: str) -> None:
    found = verdict(reasons.RULES, where(action=action, retired=True))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.RETIRED)


def upstream(**uat: Any) -> tuple[Any, ...]:
    return (*FIVE[:3], environment("uat", "UAT", **uat), FIVE[4])


def test_a_release_that_did_not_pass_a_retired_upstream_gets_a_message() -> None:
    s = world(stack_environments=upstream(retired=True), release=release(passed=()))
    found = verdict(reasons.ORDER, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_RETIRED)
    assert "correct promotesFrom of production" in found.with_command


def test_passing_an_environment_before_it_was_retired_counts() -> None:
    assert verdict(reasons.ORDER, world(stack_environments=upstream(retired=True))).open


def test_the_message_mentions_a_deleted_environment_of_the_same_name() -> None:
    s = world(release=release(passed=(deployment_record("uat", environment_uid="another"),)))
    assert "an earlier uat, which was deleted" in verdict(reasons.ORDER, s).message


def test_a_promotion_to_a_missing_environment_says_what_to_do() -> None:
    s = replace(world(), environment=None, effective=None)
    assert "lockflight -n payments abort" in verdict(reasons.BINDING, s).with_command
