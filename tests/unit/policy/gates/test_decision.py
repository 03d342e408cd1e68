"""What follows from the verdicts of the gates."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import ComponentStatus, Outcome, Phase, SignOff
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.gates import GATES, evaluate_all
from lockflight.policy.gates.start_decision import Finish, Start, Wait, decide, remediation, sign_offs, with_spacing
from tests.unit.policy.builders import (
    EVERYBODY,
    FIVE,
    NOW,
    PLAN_DIGEST,
    change,
    digest,
    environment,
    freeze,
    hours,
    planned,
    promotion,
    release,
    world,
)
from tests.unit.policy.tables.cases import with_status


def rows(**given: Verdict) -> list[NamedVerdict]:
    """Every gate open but the ones given."""
    open_ = Verdict(Outcome.PASSED, reasons.PASSED)
    return [NamedVerdict(gate, given.get(gate, open_)) for gate in GATES]


def shut(reason: str = "Because", at: datetime | None = None) -> Verdict:
    return Verdict(Outcome.WAITING, reason, "why", at)


def denied(reason: str) -> Verdict:
    return Verdict(Outcome.DENIED, reason, "why not")


def test_a_promotion_starts_when_all_gates_are_open() -> None:
    assert decide(world(), rows(), NOW) == Start()


@pytest.mark.parametrize("closed", [shut(), denied(reasons.EVIDENCE_FAILED)])
def test_the_message_has_the_command_of_the_step_once(closed: Verdict) -> None:
    repair = step(StepAction.REPAIR, "ci", "test it", release(), command="lockflight attest")
    found = decide(world(), rows(Evidence=replace(closed, message="it is red", steps=(repair,))), NOW)
    assert not isinstance(found, Start)
    if isinstance(found, Wait):
        assert found.message == "Evidence: it is red"
    said = found.with_command if isinstance(found, Wait) else found.message
    assert said == "Evidence: it is red; test it: lockflight attest"


def test_an_abort_takes_precedence() -> None:
    s = world(promotion=promotion(abort=True))
    found = decide(s, rows(Order=denied(reasons.UPSTREAM_SIGN_OFF_REJECTED)), NOW)
    assert isinstance(found, Finish)
    assert found.phase is Phase.ABORTED


@pytest.mark.parametrize(
    ("verdicts", "phase", "reason"),
    [
        ({"Version": denied(reasons.DOWNGRADE)}, Phase.REJECTED, reasons.DOWNGRADE),
        ({"ChangeControl": denied(reasons.CHANGE_REJECTED)}, Phase.REJECTED, reasons.CHANGE_REJECTED),
        ({"ChangeControl": denied(reasons.APPROVAL_EXPIRED)}, Phase.EXPIRED, reasons.APPROVAL_EXPIRED),
        ({"ChangeWindow": denied(reasons.SCHEDULE_ENDED)}, Phase.EXPIRED, reasons.SCHEDULE_ENDED),
        (
            {"ChangeWindow": denied(reasons.SCHEDULE_ENDED), "ChangeControl": denied(reasons.CHANGE_REJECTED)},
            Phase.REJECTED,
            reasons.CHANGE_REJECTED,
        ),
        ({"Soak": shut(), "Evidence": denied(reasons.EVIDENCE_FAILED)}, Phase.REJECTED, reasons.EVIDENCE_FAILED),
    ],
)
def test_a_denial_rejects_and_missed_deadlines_expire(verdicts: dict[str, Verdict], phase: Phase, reason: str) -> None:
    found = decide(world(), rows(**verdicts), NOW)
    assert isinstance(found, Finish)
    assert (found.phase, found.reason) == (phase, reason)


@pytest.mark.parametrize(
    ("verdicts", "phase", "reason"),
    [
        ({"Soak": shut(reasons.SOAKING)}, Phase.WAITING, reasons.SOAKING),
        ({"Freeze": shut(reasons.FREEZE_ACTIVE)}, Phase.ON_HOLD, reasons.FREEZE_ACTIVE),
        ({"Freeze": shut("FreezeInvalid")}, Phase.ON_HOLD, "FreezeInvalid"),
        ({"Hold": shut(reasons.RELEASE_HELD)}, Phase.ON_HOLD, reasons.RELEASE_HELD),
        (
            {"Order": shut(reasons.UPSTREAM_NOT_PASSED), "Freeze": shut(reasons.FREEZE_ACTIVE)},
            Phase.ON_HOLD,
            reasons.FREEZE_ACTIVE,
        ),
    ],
)
def test_a_freeze_or_a_hold_puts_a_promotion_on_hold(verdicts: dict[str, Verdict], phase: Phase, reason: str) -> None:
    found = decide(world(), rows(**verdicts), NOW)
    assert isinstance(found, Wait)
    assert (found.phase, found.reason) == (phase, reason)


def test_the_gate_that_lacks_a_change_comes_before_those_that_read_it() -> None:
    no_change = shut(reasons.NO_MATCHING_CHANGE)
    found = decide(world(), rows(ChangeWindow=no_change, ChangeControl=no_change, RollbackPlan=no_change), NOW)
    assert isinstance(found, Wait)
    assert found.message == "ChangeControl: why (also closed: ChangeWindow, RollbackPlan)"


def test_other_closed_gates_are_named() -> None:
    found = decide(world(), rows(Soak=shut(), Evidence=shut(), Hold=shut()), NOW)
    assert isinstance(found, Wait)
    assert found.message == "Hold: why (also closed: Soak, Evidence)"


def test_gates_are_evaluated_again_at_the_earliest_retry_time() -> None:
    expiry = Verdict(Outcome.PASSED, reasons.PASSED, "", NOW + hours(1))
    found = decide(
        world(), rows(Soak=shut(at=NOW + hours(2)), ChangeControl=expiry, Freeze=shut(at=NOW - hours(1))), NOW
    )
    assert isinstance(found, Wait)
    assert found.retry_at == NOW + hours(1)


def test_the_forecast_is_the_latest_time_of_all_gates() -> None:
    by_time = decide(world(), rows(Soak=shut(at=NOW + hours(2)), Freeze=shut(at=NOW + hours(5))), NOW)
    assert isinstance(by_time, Wait)
    assert by_time.forecast.earliest_start == NOW + hours(5)
    by_people = decide(world(), rows(Soak=shut(at=NOW + hours(2)), ChangeControl=shut()), NOW)
    assert isinstance(by_people, Wait)
    assert by_people.forecast.earliest_start is None


def test_a_promotion_continues_when_the_freeze_ends() -> None:
    s = world(freezes=(freeze(end="2026-12-02T00:00:00"),), changes=(change(),))
    held = decide(s, evaluate_all(s, NOW), NOW)
    assert isinstance(held, Wait)
    assert held.retry_at is not None
    assert decide(s, evaluate_all(s, held.retry_at), held.retry_at) == Start()


@given(st.lists(st.tuples(st.sampled_from(tuple(GATES)), st.integers(-100, 100)), max_size=10))
def test_retry_times_are_never_in_the_past(times: list[tuple[str, int]]) -> None:
    verdicts = {gate: shut(at=NOW + timedelta(minutes=minutes)) for gate, minutes in times}
    found = decide(world(), rows(**verdicts), NOW)
    if isinstance(found, Wait) and found.retry_at is not None:
        assert found.retry_at > NOW


def row(previous: int) -> ComponentStatus:
    return ComponentStatus(name="app", helm_release="payments-app", previous_revision=previous, state="Failed")


def planned_back(strategy: str) -> ChangeRequest:
    return change(rollbackPlan={"strategy": strategy, "steps": ["ask"]})


@pytest.mark.parametrize(
    ("asked", "on_failure", "previous", "reversible", "way"),
    [
        (None, "Rollback", 3, True, "Rollback"),
        (None, "Rollback", 0, True, "Uninstall"),
        (None, "Hold", 3, True, "Hold"),
        (None, "Rollback", 3, False, "Hold"),
        (planned_back("HelmRollback"), "Hold", 3, True, "Rollback"),
        (planned_back("HelmRollback"), "Hold", 3, False, "Hold"),
        (planned_back("HelmRollback"), "Rollback", 0, True, "Uninstall"),
        (planned_back("Uninstall"), "Hold", 0, True, "Uninstall"),
        (planned_back("Uninstall"), "Rollback", 3, True, "Hold"),
        (planned_back("RollForward"), "Rollback", 3, True, "Hold"),
        (planned_back("Restore"), "Rollback", 3, True, "Hold"),
        (planned_back("Manual"), "Rollback", 0, True, "Hold"),
    ],
)
def test_irreversible_components_are_never_rolled_back(
    asked: ChangeRequest | None, on_failure: str, previous: int, reversible: bool, way: str
) -> None:
    effective = world(environment=environment(onFailure=on_failure)).effective
    assert effective is not None
    assert remediation(asked, effective, planned(reversible=reversible), [row(previous)]) == way


def signed(by: str | None, role: str = "business", decision: str = "Approved", **given: Any) -> SignOff:
    bound = {"generation": 1, "plan_digest": PLAN_DIGEST, **given}
    return SignOff.model_validate({"role": role, "decision": decision, "by": by, **bound})


UAT = world(environment=FIVE[3]).effective


@pytest.mark.parametrize(
    ("entries", "complete"),
    [
        ([], False),
        ([signed("carol@example")], True),
        ([signed("carol@example", "qa")], False),
        ([signed("carol@example", plan_digest=digest("older"))], False),
        ([signed("carol@example", generation=2)], False),
        ([signed("ann@example")], False),
        ([signed("ci-robot@example")], False),
        ([signed("system:serviceaccount:payments:ci")], False),
        ([signed(None)], False),
        ([signed("carol@example"), signed("carol@example", decision="Withdrawn")], False),
    ],
)
def test_authors_of_a_release_cannot_sign_off(entries: list[SignOff], complete: bool) -> None:
    assert UAT is not None
    found = sign_offs(promotion(to="uat", sign_offs=entries), UAT, release(), EVERYBODY)
    assert (found.complete, found.rejected) == (complete, False)
    assert ("business" in found.message) is not complete


def test_one_rejected_sign_off_is_final() -> None:
    assert UAT is not None
    entries = [signed("carol@example"), signed("dave@example", "qa", "Rejected")]
    found = sign_offs(promotion(to="uat", sign_offs=entries), UAT, release(), EVERYBODY)
    assert (found.complete, found.rejected) == (False, True)
    assert "dave@example" in found.message


def test_sign_offs_are_complete_if_none_is_required() -> None:
    effective = world(environment=FIVE[1]).effective
    assert effective is not None
    assert sign_offs(promotion(to="integration"), effective, release(), EVERYBODY).complete


@pytest.mark.parametrize(
    ("action", "started", "expected"), [("Remove", None, Wait), ("Remove", NOW, Start), ("Deploy", None, Start)]
)
def test_only_a_new_removal_waits_until_the_environment_lists_the_last_deployment(
    action: str, started: datetime | None, expected: type
) -> None:
    times = dict.fromkeys(("started", "deployed", "verified", "finished"), NOW - hours(1))
    deployed = with_status(promotion("deployed", phase=Phase.SUCCEEDED, **times), in_use=True)
    s = world(promotion=promotion(action=action, started=started), other_promotions=(deployed,))
    assert isinstance(with_spacing(decide(world(), rows(), NOW), s, NOW), expected)
