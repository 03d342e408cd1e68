"""Emergencies: who can approve them, and exactly what they skip."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import condition
from lockflight.api.environment import Environment
from lockflight.api.promotion import Outcome, Phase
from lockflight.policy.changes.temporary_access import grants_access
from lockflight.policy.common.verdicts import Verdict, denied, waiting
from lockflight.policy.gates import GATES, evaluate_all, evaluate_one
from lockflight.policy.gates.start_decision import Finish, Start, Wait, decide
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    FIVE,
    IMAGE,
    NOW,
    OTHER_IMAGE,
    altered,
    approval,
    calendar,
    change,
    deployment_record,
    digest,
    emergency,
    environment,
    freeze,
    hours,
    lenient,
    planned,
    promotion,
    release,
    verdict,
    world,
)

SYSTEM_TEST = deployment_record("system-test")


def stack(production: Environment) -> tuple[Environment, ...]:
    """The five, with another production."""
    return (*FIVE[:4], production)


def at_work(production: Environment | None = None, **given: Any) -> PartialInput:
    """An approved emergency for a production environment that accepts it."""
    stages = stack(production or lenient())
    base = world(stack_environments=stages, **{"changes": (emergency(),), **given})
    upstream = {e.metadata.name: merge_baseline(e, None, stages) for e in stages}
    return altered(base, upstream=upstream)


@pytest.mark.parametrize(
    ("given", "outcome", "reason"),
    [
        ({}, Outcome.PASSED, reasons.PASSED),
        ({"approvals": ()}, Outcome.WAITING, reasons.APPROVALS_MISSING),
        ({"approvals": (approval("carl@example"), approval("bob@example"))}, Outcome.WAITING, "ApprovalsMissing"),
        ({"approvals": (approval("jo@example", "ecab"),)}, Outcome.WAITING, reasons.APPROVALS_MISSING),
        ({"approvals": (approval("ann@example", "ecab"),)}, Outcome.WAITING, reasons.APPROVALS_MISSING),
        ({"approvals": (approval("erin@example", "ecab", generation=2),)}, Outcome.WAITING, "ApprovalsMissing"),
        (
            {"approvals": (approval("erin@example", "ecab", plan_digest=digest("x")),)},
            Outcome.WAITING,
            "ApprovalsMissing",
        ),
        ({"approvals": (approval("erin@example", "ecab", "Rejected"),)}, Outcome.DENIED, reasons.CHANGE_REJECTED),
        ({"incident": {"id": "I", "severity": "Sev2", "openedAt": NOW}}, Outcome.WAITING, "SeverityNotAllowed"),
        ({"incident": {"id": "I", "severity": "Sev1", "openedAt": NOW}}, Outcome.PASSED, reasons.PASSED),
        (
            {"incident": {"id": "I", "severity": "Sev1", "openedAt": NOW + hours(1)}},
            Outcome.WAITING,
            reasons.INCIDENT_IN_FUTURE,
        ),
    ],
)
def test_change_control_checks_an_emergency(given: Mapping[str, Any], outcome: Outcome, reason: str) -> None:
    found = verdict(reasons.CHANGE_CONTROL, at_work(changes=(emergency(**given),)))
    assert (found.outcome, found.reason) == (outcome, reason)


def test_an_incident_in_the_future_closes_the_gate_until_then() -> None:
    later = emergency(incident={"id": "I", "severity": "Sev1", "openedAt": NOW + hours(1)})
    assert verdict(reasons.CHANGE_CONTROL, at_work(changes=(later,))).retry_at == NOW + hours(1)


def test_environments_accept_no_emergencies_by_default() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(emergency(),)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED)


SHUT: dict[str, tuple[dict[str, Any], str]] = {
    Bypass.SOAK: (
        {"release": release(passed=(deployment_record(longestSoak="1h", running_since=None),))},
        reasons.SOAK,
    ),
    Bypass.CHANGE_WINDOW: (
        {
            "calendar": calendar(
                changeWindows=[
                    {"name": "night", "types": ["Emergency"], "rrule": "FREQ=DAILY;BYHOUR=2", "duration": "1h"}
                ]
            )
        },
        reasons.CHANGE_WINDOW,
    ),
    Bypass.EVIDENCE: ({"release": release(evidence=[])}, reasons.EVIDENCE),
    Bypass.SIGN_OFFS: ({"release": release(passed=(deployment_record(signed_off_at=None),))}, reasons.ORDER),
    Bypass.ORDER: ({"release": release(passed=(SYSTEM_TEST,))}, reasons.ORDER),
}


def strict(**rule: Any) -> Environment:
    """Production that asks for a soak and for evidence, and accepts emergencies."""
    made = lenient(**rule)
    spec = made.spec.model_dump(mode="json", by_alias=True, exclude_none=True)
    return environment(**{**spec, "tier": "Production", "soak": "24h", "entry": {"evidence": ["unit-tests"]}})


@pytest.mark.parametrize("skipped", SHUT, ids=str)
def test_listed_gates_are_skipped_and_become_debts(skipped: Bypass) -> None:
    spoilt, gate = SHUT[skipped]
    only = {"bypass": [skipped.value], "orderDownTo": "SystemTest" if skipped is Bypass.ORDER else None}
    s = at_work(strict(**only), **spoilt)
    rows = {row.gate: row.verdict for row in evaluate_all(s, NOW)}
    assert not evaluate_one(gate, s, NOW).open
    assert (rows[gate].outcome, rows[gate].reason) == (Outcome.PASSED, reasons.BYPASSED)
    assert "skipped by emergency chg-77 (INC-77), to be made up for: " in rows[gate].message
    assert [owed.gate for owed in rows[gate].skipped_gates] == [skipped]


@pytest.mark.parametrize("skipped", SHUT, ids=str)
def test_gates_that_are_not_listed_stay_closed(skipped: Bypass) -> None:
    spoilt, gate = SHUT[skipped]
    others = [b.value for b in Bypass if b is not skipped]
    down_to = None if skipped is Bypass.ORDER else "UAT"
    found = verdict(gate, at_work(strict(bypass=others, orderDownTo=down_to), **spoilt))
    assert not found.open
    assert found.skipped_gates == ()


@pytest.mark.parametrize("skipped", SHUT, ids=str)
@pytest.mark.parametrize("kind", ["Normal", "Emergency without approvals"])
def test_only_an_approved_emergency_skips_gates(skipped: Bypass, kind: str) -> None:
    spoilt, gate = SHUT[skipped]
    asked = change() if kind == "Normal" else emergency(approvals=())
    s = at_work(strict(), **{**spoilt, "changes": (asked,)})
    if kind == "Normal" and skipped is Bypass.CHANGE_WINDOW:
        return
    assert not verdict(gate, s).open


def test_before_its_approval_skipped_gates_wait_instead_of_denying() -> None:
    s = at_work(strict(), release=release(evidence=[]), changes=(emergency(approvals=()),))
    found = verdict(reasons.EVIDENCE, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.EVIDENCE_MISSING)
    assert found.message.endswith("; emergency chg-77 skips this gate once it is approved: see gate ChangeControl")
    assert isinstance(decide(s, evaluate_all(s, NOW), NOW), Wait)
    approved = altered(s, changes=(emergency(),))
    assert isinstance(decide(approved, evaluate_all(approved, NOW), NOW), Start)


@pytest.mark.parametrize(
    ("given", "gate"),
    [
        ({"release": release(evidence=[{"type": "unit-tests", "result": "Failed"}])}, reasons.EVIDENCE),
        ({"plan": planned(images=(OTHER_IMAGE,))}, reasons.ARTIFACTS),
        ({"release": release(hold={"reason": "x"}, passed=())}, reasons.HOLD),
        ({"deployer_has_access": False}, reasons.BINDING),
        ({"admission": None}, reasons.ADMISSION),
        ({"release": release(passed=())}, reasons.ORDER),
        ({"release": release(passed=(deployment_record("integration"),))}, reasons.ORDER),
    ],
)
def test_gates_for_content_and_people_are_never_skipped(given: Mapping[str, Any], gate: str) -> None:
    s = at_work(strict(), **given)
    assert not verdict(gate, s).open
    assert not isinstance(decide(s, evaluate_all(s, NOW), NOW), Start)


def test_images_are_compared_with_the_environments_that_were_passed() -> None:
    only_there = release(passed=(deployment_record("system-test", images=(IMAGE,)),))
    assert verdict(reasons.ARTIFACTS, at_work(release=only_there)).open
    found = verdict(reasons.ARTIFACTS, at_work(release=only_there, plan=planned(images=(OTHER_IMAGE,))))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.IMAGE_NOT_TESTED_UPSTREAM)


@pytest.mark.parametrize(("tier", "opens"), [("Integration", True), ("SystemTest", True), ("UAT", False)])
def test_order_is_skipped_only_down_to_the_configured_tier(tier: str, *, opens: bool) -> None:
    s = at_work(lenient(orderDownTo=tier), release=release(passed=(SYSTEM_TEST,)))
    assert verdict(reasons.ORDER, s).open is opens


def test_debts_name_the_skipped_environment() -> None:
    found = verdict(reasons.ORDER, at_work(release=release(passed=(SYSTEM_TEST,))))
    assert [(owed.gate, owed.upstream) for owed in found.skipped_gates] == [("Order", "uat")]


def test_missing_upstream_sign_offs_become_debts() -> None:
    unsigned = release(passed=(deployment_record("system-test", signed_off_at=None),))
    found = verdict(reasons.ORDER, at_work(release=unsigned))
    assert [(owed.gate, owed.upstream) for owed in found.skipped_gates] == [
        ("Order", "uat"),
        ("SignOffs", "system-test"),
    ]
    assert not verdict(reasons.ORDER, at_work(lenient(bypass=["Order"]), release=unsigned)).open


def test_a_cycle_of_environments_cannot_be_skipped() -> None:
    s = at_work(release=release(passed=()))
    there, back = s.objects.upstream["uat"], s.objects.upstream["system-test"]
    loop = {"uat": there, "system-test": replace(back, promotes_from=("uat",))}
    s = altered(s, upstream={**loop, "uat": replace(there, promotes_from=("system-test",))})
    low = lenient(orderDownTo="Integration")
    s = replace(s, environment=low, effective=merge_baseline(low, None, stack(low)))
    assert verdict(reasons.ORDER, s).reason == reasons.UPSTREAM_NOT_PASSED


OVERRIDE = {"approvals": [{"role": "cab", "count": 2}], "emergency": [{"role": "ecab", "count": 1}]}


@pytest.mark.parametrize(
    ("spec", "asks", "opens"),
    [
        ({}, False, False),
        ({"exempt": {"changeTypes": ["Normal"]}}, False, False),
        ({"exempt": {"changeTypes": ["Emergency"]}}, False, True),
        ({"override": OVERRIDE}, False, False),
        ({"override": OVERRIDE}, True, True),
        ({"override": {"approvals": [{"role": "cab", "count": 2}]}}, True, False),
    ],
)
def test_only_the_freeze_decides_about_emergencies(spec: dict[str, Any], *, asks: bool, opens: bool) -> None:
    past = {"freezeOverride": {"windows": ["year-end"], "justification": "INC-77"}} if asks else {}
    found = verdict(reasons.FREEZE, at_work(freezes=(freeze(**spec),), changes=(emergency(**past),)))
    assert found.open is opens
    assert found.skipped_gates == ()


def test_an_emergency_cannot_deploy_a_rejected_release() -> None:
    row = deployment_record(signed_off_at=None, promotion_uid="uid-rejected")
    rejected = promotion("rejected", to="uat", phase=Phase.REJECTED, started=NOW - hours(5), deployed=NOW - hours(5))
    s = at_work(release=release(passed=(row, SYSTEM_TEST)), upstream_promotions=(rejected,))
    found = verdict(reasons.ORDER, s)
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.UPSTREAM_SIGN_OFF_REJECTED)


ODD = st.sampled_from(
    [
        reasons.CANNOT_EVALUATE,
        reasons.EVIDENCE_FAILED,
        reasons.SCHEDULE_ENDED,
        reasons.CALENDAR_INVALID,
        reasons.DOWNGRADE,
    ]
)


@given(
    st.dictionaries(st.sampled_from(tuple(GATES)), ODD, min_size=1, max_size=4),
    st.booleans(),
)
def test_only_skippable_reasons_are_skipped(odd: dict[str, str], final: bool) -> None:
    from lockflight.policy.gates.bypass import emergency_bypass

    s = at_work()
    verdicts = {row.gate: row.verdict for row in evaluate_all(s, NOW)}
    shut = {gate: (denied if final else waiting)(reason, "no") for gate, reason in odd.items()}
    found = emergency_bypass(s, verdicts[reasons.CHANGE_CONTROL])
    assert found is not None

    def says(gate: str, _: PartialInput, __: object) -> Verdict:
        return {**verdicts, **shut}[gate]

    after = found.apply({**verdicts, **shut}, GATES.values(), NOW, says)
    assert {gate for gate, verdict in after.items() if not verdict.open} == set(odd)


def test_every_skippable_reason_belongs_to_a_skippable_gate() -> None:
    skippable = {name for name, gate in GATES.items() if (skip := gate.skip) and skip.owed_as == name and skip.reasons}
    assert skippable <= set(Bypass)
    never = {
        reasons.BINDING, reasons.ARTIFACTS, reasons.CHANGE_CONTROL, reasons.CONCURRENCY, reasons.ADMISSION,
        reasons.FREEZE, reasons.HOLD, reasons.RULES, reasons.SOURCE, reasons.VERSION, reasons.ROLLBACK_PLAN,
    }  # fmt: skip
    assert not never & skippable


def test_a_denied_emergency_skips_nothing_and_ends() -> None:
    rejected = emergency(approvals=(approval("erin@example", "ecab", "Rejected"),))
    s = at_work(strict(), release=release(evidence=[]), changes=(rejected,))
    assert verdict(reasons.EVIDENCE, s).reason == reasons.EVIDENCE_MISSING
    assert isinstance(decide(s, evaluate_all(s, NOW), NOW), Finish)


def test_an_emergency_without_an_incident_is_not_accepted() -> None:
    found = verdict(reasons.CHANGE_CONTROL, at_work(changes=(emergency(incident=None),)))
    assert (found.open, found.message) == (False, "change chg-77 has no incident: add spec.incident")


def test_an_emergency_is_denied_where_normal_changes_are_not_accepted() -> None:
    production = environment(changeControl={"emergency": {"approvals": [{"role": "ecab", "count": 1}]}})
    found = verdict(reasons.CHANGE_CONTROL, at_work(production))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED)
    assert "spec.changeControl.normal is not set" in found.message


@pytest.mark.parametrize(
    ("state", "granted"),
    [
        ({}, True),
        ({"phase": ChangePhase.CLOSED}, False),
        ({"phase": ChangePhase.ON_HOLD}, False),
        ({"hold": {"reason": "wait"}}, False),
    ],
)
def test_access_ends_when_the_emergency_ends_or_is_held(state: dict[str, Any], granted: bool) -> None:
    subjects = [{"kind": "Group", "name": "on-call"}]
    made = emergency(
        access=[{"environment": "production", "level": "View", "subjects": subjects, "duration": "1h"}],
        seen=NOW,
        **state,
    )
    approved = condition(reasons.APPROVED, True, "Approved", "", generation=1, now=NOW)
    made = made.with_fields(status=made.status.with_fields(conditions=(approved,)))
    assert grants_access(made, "production", NOW) is granted


def test_where_any_upstream_is_enough_an_emergency_owes_only_the_shortest_way() -> None:
    control = lenient().spec.dump()["changeControl"]
    production = environment(changeControl=control, promotesFrom=["uat", "system-test"], require="Any")
    unsigned = release(passed=(deployment_record("system-test", signed_off_at=None),))
    found = verdict(reasons.ORDER, at_work(production, release=unsigned))
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.BYPASSED)
    assert [(owed.gate, owed.upstream) for owed in found.skipped_gates] == [(Bypass.SIGN_OFFS, "system-test")]
    assert not verdict(reasons.ORDER, at_work(production, release=release(passed=()))).open
