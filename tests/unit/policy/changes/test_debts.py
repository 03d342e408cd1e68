"""What has to be made up for after an emergency, and which changes wait while it is overdue."""

from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.promotion import GateStatus, Outcome, Phase
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Rights
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.changes.emergency_debts import (
    Ratification,
    add_debts,
    has_debts_for,
    new_debts,
    overdue_debts,
    passed_since,
    ratification_state,
    replacing_promotion,
    settle_debts,
    unauthorized_change_debts,
)
from lockflight.policy.common.verdicts import NamedVerdict, SkippedGate, Verdict
from lockflight.policy.gates import evaluate_all
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    altered,
    approval,
    change,
    emergency,
    hours,
    lenient,
    promotion,
    release,
    reviewed,
    use,
    verdict,
    world,
)

UID = "uid-payments-2.4.0-production"
GOVERNED = merge_baseline(lenient(), None, FIVE)
RULE = emergency_terms(GOVERNED.spec.change_control)
assert RULE is not None
RULES: tuple[EmergencyTerms, ...] = (RULE,)
ERIN = approval("erin@example", "ecab")


def debt(gate: str, *, due: float = 24, **given: Any) -> Debt:
    """A debt that is two hours old and due in ``hours`` hours."""
    fields = {"environment": None if gate in (RATIFICATION, REVIEW) else "production", **given}
    return Debt(gate=gate, since=NOW - hours(2), due_by=NOW + hours(due), **fields)


def owing(*rows: Debt, **given: Any) -> ChangeRequest:
    """An emergency that was used and owes that."""
    made = emergency(**{"used_by": (use(UID, finished=True),), **given})
    return made.model_copy(update={"status": made.status.model_copy(update={"debts": rows})})


def ratified(
    found: ChangeRequest, rules: tuple[EmergencyTerms, ...] = RULES, rights: Rights = ASSUMED_RIGHTS
) -> Ratification | None:
    """The state of its ratification."""
    given = change_approvals(found, (), [GOVERNED], release=release(), plan_digest=found.status.plan_digest)
    return ratification_state(found, rules, given, rights, release=None)


def after(found: ChangeRequest, later: dict[Any, str] | None = None) -> dict[str, str | None]:
    """What settled each debt."""
    word = ratified(found)
    return {
        row.gate: row.settled_by
        for row in settle_debts(found, RULES, release(), word, later or {}, NOW, persons=BUILT_IN)
    }


def test_an_emergency_owes_skipped_gates_ratification_and_review() -> None:
    skipped = NamedVerdict(
        "Order", Verdict(Outcome.PASSED, "Bypassed", skipped_gates=(SkippedGate("SignOffs", "no", "uat"),))
    )
    rows = new_debts("production", RULES[0], [skipped], NOW)
    assert [(row.gate, row.environment, row.upstream, row.due_by - NOW) for row in rows] == [
        ("SignOffs", "production", "uat", hours(120)),
        (RATIFICATION, None, None, hours(72)),
        (REVIEW, None, None, hours(120)),
    ]


def test_the_earliest_due_date_counts_for_repeated_uses() -> None:
    first = (debt("Soak", due=1), debt("Evidence", due=1, settled_by="x"), debt(REVIEW, due=1, settled_by="x"))
    rows = add_debts(first, (debt("Soak"), debt("Evidence"), debt(REVIEW), debt("Cadence")))
    assert [(row.gate, row.due_by - NOW, row.settled_by) for row in rows] == [
        ("Soak", hours(1), None),
        ("Evidence", hours(24), None),
        (REVIEW, hours(24), None),
        ("Cadence", hours(24), None),
    ]


def test_a_gate_that_opened_since_settles_its_debt() -> None:
    found = owing(debt("Soak"), debt("Evidence"))
    assert after(found, {found.status.debts[0].key: "Soak: soaked 24h"}) == {
        "Soak": "Soak: soaked 24h",
        "Evidence": None,
    }


@pytest.mark.parametrize("gate", ["Cadence", "ChangeWindow"])
def test_a_review_settles_missed_times(gate: str) -> None:
    assert after(owing(debt(gate)))[gate] is None
    said = after(owing(debt(gate), review=[reviewed()]))[gate]
    assert said == "reviewed by carla@example (cab): Successful, which covers the missed time"


@pytest.mark.parametrize(
    ("people", "whole"),
    [
        (("alice@example", "bob@example"), True),
        (("alice@example", "Alice@example"), False),
        (("alice@example", "erin@example"), False),
        (("alice@example", "jo@example"), False),
        (("alice@example", "ann@example"), False),
        (("alice@example", "rita@example"), False),
        (("alice@example", "system:serviceaccount:a:b"), False),
    ],
)
def test_the_roles_that_ratify_an_emergency(people: Sequence[str], *, whole: bool) -> None:
    found = owing(debt(RATIFICATION), approvals=(ERIN, *(approval(who) for who in people)))
    assert (after(found)[RATIFICATION] is not None) is whole


def test_ratification_refers_to_the_plan() -> None:
    for odd in ({"generation": 2}, {"plan_digest": "sha256:" + "0" * 64}, {"role": "ecab"}):
        entries = (ERIN, approval("alice@example"), approval("bob@example", **{"role": "cab", **odd}))
        assert after(owing(debt(RATIFICATION), approvals=entries))[RATIFICATION] is None
    left = ratified(owing(approvals=(ERIN, approval("alice@example"))), rights=Rights())
    assert left is not None
    assert left.count.summary == "0/2 cab"


def test_missing_ratifications_are_requested() -> None:
    found = owing(debt(RATIFICATION), approvals=(ERIN, approval("alice@example")))
    word = ratified(found)
    assert word is not None
    assert word.missing == "its ratification needs 1 more approval from cab"


@pytest.mark.parametrize(
    ("outcome", "role", "done"),
    [("BackedOut", "cab", True), ("Failed", "cab", True), ("Successful", "cab", False), ("BackedOut", "sre", False)],
)
def test_a_refused_emergency_is_settled_by_a_review_of_the_same_role(outcome: str, role: str, *, done: bool) -> None:
    refused = (ERIN, approval("alice@example", decision="Rejected"))
    found = owing(debt(RATIFICATION), approvals=refused, review=[reviewed(outcome=outcome, role=role)])
    assert (after(found)[RATIFICATION] is not None) is done


@pytest.mark.parametrize(
    ("by", "role", "accepts", "counts"),
    [
        ("carla@example", "cab", ["Evidence"], True),
        ("carla@example", "cab", ["Soak"], False),
        ("carla@example", "ecab", ["Evidence"], False),
        ("erin@example", "cab", ["Evidence"], False),
        ("Erin@example", "cab", ["Evidence"], False),
        ("jo@example", "cab", ["Evidence"], False),
        ("ann@example", "cab", ["Evidence"], False),
    ],
)
def test_the_roles_that_can_accept_a_debt(by: str, role: str, accepts: list[str], *, counts: bool) -> None:
    found = owing(debt("Evidence"), approvals=(ERIN,), review=[reviewed(by, role=role, accepts=accepts)])
    assert (after(found)["Evidence"] is not None) is counts


def test_deputies_of_approvers_cannot_accept_a_debt() -> None:
    for_erin = approval("dan@example", "ecab", on_behalf_of="erin@example")
    for person in ("dan@example", "erin@example"):
        found = owing(debt("Soak"), approvals=(for_erin,), review=[reviewed(person, accepts=["Soak"])])
        assert after(found)["Soak"] is None


@pytest.mark.parametrize(
    ("given_", "makes_up"),
    [
        ({}, True),
        ({"gate": GateStatus(name="Evidence", outcome=Outcome.PASSED, reason="Bypassed")}, False),
        ({"gate": GateStatus(name="Evidence", outcome=Outcome.NOT_APPLICABLE, reason="NotApplicable")}, False),
        ({"gate": GateStatus(name="Order", outcome=Outcome.PASSED, reason="Passed")}, False),
        ({"release_name": "payments-2.4.0"}, False),
        ({"action": "Rollback"}, False),
        ({"phase": Phase.ROLLED_BACK}, False),
        ({"deployed": NOW - hours(3)}, False),
    ],
)
def test_a_later_release_that_passed_the_gate_settles_the_debt(given_: dict[str, Any], *, makes_up: bool) -> None:
    gate = given_.pop("gate", GateStatus(name="Evidence", outcome=Outcome.PASSED, reason="Passed"))
    fields = {"release_name": "payments-2.5.0", "phase": Phase.SUCCEEDED, "deployed": NOW - hours(1), **given_}
    later = promotion("later", started=fields["deployed"], **fields)
    later = later.model_copy(update={"status": later.status.model_copy(update={"gates": (gate,)})})
    assert (passed_since(debt("Evidence"), replacing_promotion("payments-2.4.0", [later])) is not None) is makes_up
    back = promotion(
        "back", release_name="payments-2.4.0", action="Rollback", phase=Phase.SUCCEEDED, started=NOW, deployed=NOW
    )
    assert replacing_promotion("payments-2.4.0", [later, back]) is None


@given(
    st.lists(st.sampled_from([b.value for b in Bypass] + [RATIFICATION, REVIEW]), unique=True, min_size=1),
    st.lists(st.sampled_from([b.value for b in Bypass]), unique=True),
    st.sampled_from(["carla@example", "erin@example", "jo@example", "system:serviceaccount:a:b"]),
    st.sampled_from(["cab", "ecab", "sre"]),
)
def test_a_review_does_not_replace_ratification(gates: list[str], accepts: list[str], by: str, role: str) -> None:
    rows = [debt(gate) for gate in gates]
    found = owing(*rows, approvals=(ERIN,), review=[reviewed(by, role=role, accepts=accepts)])
    said = after(found)
    assert said.get(RATIFICATION) is None
    done = {gate for gate, word in said.items() if word}
    if by in ("jo@example", "system:serviceaccount:a:b"):
        assert not done
    elif by == "erin@example" or role != "cab":
        assert done <= {"Cadence", "ChangeWindow", "PauseBetweenClusters", REVIEW}


def test_a_settled_debt_stays_settled() -> None:
    found = owing(debt("Soak", settled_by="so", settled_at=NOW - hours(1)))
    assert settle_debts(found, RULES, release(), None, {}, NOW, persons=BUILT_IN) == found.status.debts


def test_without_ratifying_roles_there_is_no_ratification() -> None:
    found = owing(debt(RATIFICATION), approvals=(ERIN, approval("alice@example"), approval("bob@example")))
    assert ratified(found, ()) is None
    assert open_debts(
        found.model_copy(
            update={
                "status": found.status.model_copy(
                    update={"debts": settle_debts(found, (), release(), None, {}, NOW, persons=BUILT_IN)}
                )
            }
        )
    )


RECORD: dict[str, Any] = {"type": "Emergency", "releaseRef": None, "unauthorized": {"application": "payments"}}


def test_an_unauthorized_change_owes_a_review_from_its_detection() -> None:
    found = change(approvals=(), **RECORD)
    (row,) = unauthorized_change_debts(found, (), NOW)
    assert (row.gate, row.since, row.due_by) == (REVIEW, NOW - hours(48), NOW + hours(72))
    assert unauthorized_change_debts(change(), RULES, NOW) == ()


# Whom it keeps out.


LATE = owing(debt(REVIEW, due=-1), name="chg-76")


def test_an_overdue_debt_closes_the_gate_for_other_changes() -> None:
    found = verdict(reasons.REVIEW_DEBT, world(changes_with_debts=(LATE,)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, "DebtOverdue")
    assert found.message.startswith("change chg-76 still owes Review (overdue since 2026-12-01 11:00Z)")
    assert "lockflight -n payments change review chg-76 --role cab" in found.with_command


def test_the_gate_closes_when_a_debt_becomes_due() -> None:
    soon = owing(debt(REVIEW, due=3), debt("Soak", due=2), name="chg-76")
    found = verdict(reasons.REVIEW_DEBT, world(changes_with_debts=(soon,)))
    assert (found.open, found.retry_at) == (True, NOW + hours(2))
    assert not verdict(reasons.REVIEW_DEBT, world(changes_with_debts=(soon,)), NOW + hours(2)).open


def at_work(*bypass: str) -> Any:
    """An emergency where ``bypass`` is allowed."""
    where = lenient(bypass=list(bypass), orderDownTo=None)
    stack = (*FIVE[:4], where)
    return altered(world(stack_environments=stack, changes=(emergency(),)), changes_with_debts=(LATE,))


def test_overdue_debts_do_not_block_emergencies() -> None:
    assert verdict(reasons.REVIEW_DEBT, at_work()).outcome is Outcome.NOT_APPLICABLE


def test_an_emergency_can_skip_overdue_debts_if_allowed() -> None:
    rows = {row.gate: row.verdict for row in evaluate_all(at_work("ReviewDebt"), NOW)}
    found = rows[reasons.REVIEW_DEBT]
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.BYPASSED)
    assert [owed.gate for owed in found.skipped_gates] == ["ReviewDebt"]


def test_a_change_is_not_blocked_by_its_own_debts() -> None:
    mine = owing(debt(REVIEW, due=-1))
    s = altered(at_work("ReviewDebt"), changes_with_debts=(mine,), changes=(mine,))
    assert verdict(reasons.REVIEW_DEBT, s).reason == reasons.PASSED


@pytest.mark.parametrize(
    ("environment", "application", "owes"),
    [
        ("production", "payments", True),
        ("uat", "payments", False),
        ("production", "ledger", False),
        ("production", None, True),
    ],
)
def test_debts_belong_to_a_target(environment: str, application: str | None, *, owes: bool) -> None:
    assert has_debts_for(owing(debt(REVIEW)), environment, application, "payments") is owes
    assert has_debts_for(change(approvals=(), **RECORD), environment, application, None) is False
    found = change(approvals=(), **RECORD)
    found = found.model_copy(
        update={"status": found.status.model_copy(update={"debts": unauthorized_change_debts(found, (), NOW)})}
    )
    assert has_debts_for(found, environment, application, None) is owes


def test_debts_of_a_deleted_release_affect_all_applications() -> None:
    assert has_debts_for(owing(debt(REVIEW)), "production", "ledger", None)


def test_editing_the_change_does_not_remove_debts() -> None:
    assert has_debts_for(owing(debt(REVIEW), environments=["uat"]), "production", "payments", "payments")
    assert overdue_debts(owing(debt(REVIEW, due=-1), environments=["uat"]), NOW)
