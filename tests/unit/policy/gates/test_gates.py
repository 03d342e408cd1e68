"""All gates together."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.promotion import Outcome
from lockflight.policy import gates
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.gates import GATES, evaluate_all
from lockflight.policy.gates.start_decision import Start, decide
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import PartialInput, once_per_input
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    STACK,
    altered,
    asking,
    environment,
    promotion,
    release,
    verdict,
    world,
)

EMPTY: dict[str, Any] = {
    "release": None,
    "environment": None,
    "effective": None,
    "upstream": {},
    "changes": (),
    "namespace": None,
    "deployer_has_access": None,
    "plan": None,
    "drift": None,
}


def test_every_gate_is_evaluated_in_order() -> None:
    assert tuple(row.gate for row in evaluate_all(world(), NOW)) == tuple(GATES)


def test_all_gates_are_open_in_the_default_snapshot() -> None:
    shut = [row for row in evaluate_all(world(), NOW) if not row.verdict.open]
    assert shut == []


def test_an_answer_is_kept_only_for_the_same_snapshot_and_the_same_arguments() -> None:
    asked = []

    @once_per_input
    def question(s: PartialInput, hour: int, *, loud: bool = False) -> tuple[str, int, bool]:
        asked.append(hour)
        return s.stack, hour, loud

    s = world()
    assert (question(s, 1), question(s, 1), asked) == ((STACK, 1, False), (STACK, 1, False), [1])
    assert question(replace(s, request=replace(s.request, stack="other")), 1) == ("other", 1, False)
    assert (question(s, 1, loud=True), question(s, 2, loud=True)) == ((STACK, 1, True), (STACK, 2, True))
    assert question(s=s, hour=3) == (STACK, 3, False)


def test_a_closed_gate_does_not_hide_the_others() -> None:
    s = world(release=release(passed=()), changes=(), deployer_has_access=False)
    shut = {row.gate for row in evaluate_all(s, NOW) if not row.verdict.open}
    assert {reasons.BINDING, reasons.ORDER, reasons.ARTIFACTS, reasons.CHANGE_CONTROL} <= shut


def test_every_gate_is_closed_in_an_empty_snapshot() -> None:
    for row in evaluate_all(asking(Request.of(promotion())), NOW):
        assert row.verdict.reason == reasons.RELEASE_MISSING, row
        assert "payments-2.4.0 does not exist in payments" in row.verdict.message


@pytest.mark.parametrize("missing", EMPTY)
def test_a_promotion_does_not_start_with_a_missing_input(missing: str) -> None:
    s = altered(world(), **{missing: EMPTY[missing]})
    assert not isinstance(decide(s, evaluate_all(s, NOW), NOW), Start)


def test_a_gate_that_raises_an_exception_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(s: PartialInput, now: object) -> Verdict:
        raise RuntimeError("a defect")

    monkeypatch.setattr(gates, "GATES", {**GATES, reasons.SOAK: replace(GATES[reasons.SOAK], evaluate=broken)})
    rows = {row.gate: row.verdict for row in evaluate_all(world(), NOW)}

    assert (rows[reasons.SOAK].outcome, rows[reasons.SOAK].reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)
    assert "RuntimeError in lockflight.policy.gates:" in rows[reasons.SOAK].message
    assert "a defect" not in rows[reasons.SOAK].message
    assert rows[reasons.ORDER].open


def test_a_local_environment_has_no_gates_but_binding_rules_data_policy_and_concurrency() -> None:
    s = world(
        environment=FIVE[0], release=release(evidence=[], source=None, passed=(), hold={"reason": "x"}), changes=()
    )
    judged = {row.gate for row in evaluate_all(s, NOW) if row.verdict.outcome is not Outcome.NOT_APPLICABLE}
    assert judged == {reasons.BINDING, reasons.RULES, reasons.DATA_POLICY, reasons.CONCURRENCY}


def test_messages_name_the_object_and_the_fix() -> None:
    s = world(
        release=release(passed=()), environment=environment(soak="24h"), changes=(), deployer_has_access=None, plan=None
    )
    closed = {row.gate: row.verdict.with_command for row in evaluate_all(s, NOW) if not row.verdict.open}
    assert closed[reasons.ORDER] == (
        "payments-2.4.0 has not been deployed to uat yet; promote payments-2.4.0 to uat: "
        "lockflight -n payments promote payments-2.4.0 --env uat"
    )
    assert "lockflight -n payments change new --release payments-2.4.0" in closed[reasons.CHANGE_CONTROL]
    for gate in (reasons.SOAK, reasons.ARTIFACTS, reasons.CHANGE_WINDOW, reasons.ROLLBACK_PLAN, reasons.DATA_POLICY):
        assert ": see gate " in closed[gate]


@st.composite
def gate_inputs(draw: st.DrawFn) -> PartialInput:
    """The open world with any of its inputs taken away or broken."""
    s = world()
    for name, empty in EMPTY.items():
        if draw(st.booleans()):
            s = altered(s, **{name: empty})
    if draw(st.booleans()):
        s = altered(s, plan=PlanProblem("ChartNotFound", "no such chart", final=draw(st.booleans())))
    return s


@given(gate_inputs())
def test_a_promotion_never_starts_with_a_closed_gate(s: PartialInput) -> None:
    verdicts = evaluate_all(s, NOW)
    decision = decide(s, verdicts, NOW)
    assert isinstance(decision, Start) == all(row.verdict.open for row in verdicts)


@given(st.lists(st.sampled_from(tuple(GATES)), unique=True), st.sampled_from(Outcome))
def test_a_promotion_never_starts_with_missing_verdicts(judged: list[str], outcome: Outcome) -> None:
    verdicts = [NamedVerdict(gate, Verdict(outcome, "Because", "why")) for gate in judged]
    started = isinstance(decide(world(), verdicts, NOW), Start)
    assert started == (set(judged) == set(GATES) and outcome in (Outcome.PASSED, Outcome.NOT_APPLICABLE))


def test_no_gate_reads_a_clock() -> None:
    s = world()
    assert evaluate_all(s, NOW) == evaluate_all(s, NOW)
    assert verdict(reasons.FREEZE, s).open
