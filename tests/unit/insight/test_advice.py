"""There is advice for every closed gate."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import GateStatus, Outcome, Promotion
from lockflight.insight.views import promotion as promotion_view
from lockflight.insight.views.promotion import next_step
from tests.unit.cli.fakes import change, promotion

FOUND = Promotion.model_validate(promotion("2.4.0", "production"))


def _step(gate: str, reason: str, message: str = "", **fields: Any) -> str:
    return next_step(GateStatus(name=gate, outcome=Outcome.WAITING, reason=reason, message=message, **fields), FOUND)


@pytest.mark.parametrize("gate", reasons.GATES)
def test_every_gate_has_a_step_that_is_ready_to_type(gate: str) -> None:
    step = _step(gate, "SomethingNew")
    assert step
    assert "{" not in step


@pytest.mark.parametrize("reason", list(promotion_view._BY_REASON))
def test_every_reason_with_advice_of_its_own_is_ready_to_type(reason: str) -> None:
    assert "{" not in _step(reasons.ORDER, reason)


def test_a_rollback_without_a_change_gives_the_command_that_raises_one() -> None:
    step = _step(reasons.CHANGE_CONTROL, reasons.BACK_OUT_NOT_COVERED)
    assert "lockflight -n payments change new --release payments-2.4.0 --env production " in step


@pytest.mark.parametrize(
    ("spec", "command"),
    [({}, "change cancel chg-1042 --reason WHY"), ({"hotfix": {"defect": "PAY-1"}}, "why chg-1042")],
)
def test_a_fix_that_has_a_change_is_not_told_to_raise_another_one(spec: dict[str, Any], command: str) -> None:
    raised = change()
    gate = GateStatus(name="Source", outcome=Outcome.WAITING, reason=reasons.BRANCH_ONLY_FOR_FIXES, message="")
    changes = [ChangeRequest.model_validate({**raised, "spec": raised["spec"] | spec})]
    assert next_step(gate, FOUND, changes).endswith(f"lockflight -n payments {command}")


@pytest.mark.parametrize("reason", [reasons.RELEASE_NOT_DEPLOYED, reasons.CLUSTER_NOT_LISTED, reasons.AMBIGUOUS_CHANGE])
@pytest.mark.parametrize(
    ("spec", "command"),
    [
        ({"action": "Rollback"}, "promote payments-2.4.0 --env production --rollback"),
        ({"action": "Remove"}, "remove payments --env production"),
        ({"action": "Remove", "removal": {"leftIn": "old"}}, "remove payments --env production --left-in old"),
        (
            {"action": "Remove", "removal": {"keepRunning": True}, "changeRequestRef": {"name": "chg-7"}},
            "remove payments --env production --reason WHY --assessment RISK --security-impact IMPACT --keep-running",
        ),
    ],
)
def test_the_advice_to_try_again_keeps_the_action_and_its_options(reason, spec, command) -> None:
    asked = promotion("2.4.0", "production")
    asked["spec"] |= spec
    asked["status"]["application"] = "payments"
    gate = GateStatus(name=reasons.BINDING, outcome=Outcome.DENIED, reason=reason, message="")
    step = next_step(gate, Promotion.model_validate(asked))
    assert step.removesuffix(" --change CHANGE").endswith(f"lockflight -n payments {command}")


def test_a_command_in_the_message_of_a_gate_is_not_repeated() -> None:
    message = "release payments-2.4.0 is on hold (INC-77): lockflight -n payments unhold payments-2.4.0"
    assert _step(reasons.HOLD, reasons.RELEASE_HELD, message) == ""


def test_the_step_for_a_missing_approval_names_the_change_and_the_role() -> None:
    step = _step(reasons.CHANGE_CONTROL, reasons.APPROVALS_MISSING, change="chg-7", roles=("cab",))
    assert step.endswith(" approve chg-7 --role cab")


def test_the_step_leaves_the_choice_between_several_roles() -> None:
    step = _step(reasons.CHANGE_CONTROL, reasons.APPROVALS_MISSING, change="chg-7", roles=("cab", "security"))
    assert step.endswith(" approve chg-7 --role ROLE")


def test_a_gate_that_depends_on_another_one_leaves_the_advice_to_it() -> None:
    message = "there is no change yet, and it contains the rollback plan: see gate ChangeControl"
    assert _step(reasons.ROLLBACK_PLAN, reasons.NO_MATCHING_CHANGE, message) == ""


def test_the_forecast_names_only_what_somebody_can_do() -> None:
    waiting = promotion("2.4.0", "production")
    waiting["status"]["forecast"] = {
        "waitingFor": [
            {"who": "clock", "what": "ChangeWindow: there is no change yet: see gate ChangeControl"},
            {"who": "requester", "what": "create a change for payments-2.4.0 in production"},
        ]
    }
    lines = list(promotion_view.forecast(Promotion.model_validate(waiting)))
    assert lines == ["waits for requester: create a change for payments-2.4.0 in production"]


def test_a_gate_of_a_newer_operator_speaks_for_itself() -> None:
    assert _step("Weather", "Raining") == ""


def test_the_forecast_calls_neither_a_freeze_nor_the_clock_a_person() -> None:
    waiting = promotion("2.4.0", "production")
    waiting["status"]["forecast"] = {"waitingFor": [{"who": "clock", "what": "a"}, {"who": "freeze", "what": "b"}]}
    lines = list(promotion_view.forecast(Promotion.model_validate(waiting)))
    assert lines == ["waits for time to pass: a", "waits for the freeze to end or be lifted: b"]
