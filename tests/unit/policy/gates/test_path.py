"""The path to production: each environment with the forecast of its gates."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import GateStatus, Outcome, Phase
from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.gates import GATES
from lockflight.policy.gates.forecast.path import ReleasePath, forecast_path, gates_at_time
from tests.exploring import examples
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    ROOT,
    STACK,
    calendar,
    change,
    deployment_record,
    environment,
    freeze,
    hours,
    promotion,
    release,
)
from tests.unit.policy.gates.test_forecast import FREEZES, is_open_at

MINUTE = timedelta(minutes=1)
NEW = release(passed=())
DAY = hours(24)


def objects(now: datetime = NOW, **given: Any) -> StackObjects:
    """Five environments with defaults, and a release without promotions."""
    fields: dict[str, Any] = {"environments": FIVE, "releases": (NEW,), **given}
    return StackObjects(STACK, ROOT, [obj for found in fields.values() for obj in found], now)


def first(known: StackObjects) -> Release:
    """The first release."""
    return next(known.store.list(Release, STACK))


def to_production(known: StackObjects, now: datetime = NOW, **given: Any) -> ReleasePath:
    """The climb of the first release."""
    return forecast_path(known, first(known), given.get("target", "production"), now)


def four(**production: Any) -> tuple[Any, ...]:
    """Integration to production; production as given."""
    return (
        environment("integration", "Integration", promotesFrom=[]),
        environment("system-test", "SystemTest"),
        environment("uat", "UAT", exit={"signOffs": [{"role": "business", "count": 1}]}),
        environment("production", **production),
    )


def test_every_gate_is_evaluated_and_unchecked_input_is_listed() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    gates = to_production(objects(releases=(release(passed=rows),), changes=(change(),))).stages[-1].gates
    assert tuple(row.gate for row in gates) == tuple(GATES)
    assert [row.gate for row in gates if "; not checked: " in row.verdict.message] == [
        reasons.BINDING,
        reasons.ARTIFACTS,
        reasons.CHANGE_CONTROL,
        reasons.RISK,
        reasons.DATA_POLICY,
        reasons.ACCESS_LADDER,
        reasons.CONCURRENCY,
        reasons.ADMISSION,
    ]


def test_each_stage_of_the_path_starts_where_the_previous_ends() -> None:
    way = to_production(objects(environments=four()))
    assert [leg.environment for leg in way.stages] == ["integration", "system-test", "uat", "production"]
    assert [leg.start for leg in way.stages] == [NOW + n * hours(1 / 6) for n in range(4)]
    assert all(leg.reached == leg.start for leg in way.stages)
    assert way.next_stage is way.stages[0]


def test_each_stage_has_the_steps_of_the_gates_that_are_closed_there() -> None:
    uat, production = to_production(objects(environments=four())).stages[2:]
    assert uat.steps == ()
    assert [(each.who, each.gate) for each in production.steps] == [
        ("requester", reasons.CHANGE_CONTROL),
        ("cab", reasons.CHANGE_CONTROL),
    ]
    assert production.steps[1].command is None, "the change does not exist yet"


def test_no_command_is_named_that_a_rejected_sign_off_would_refuse() -> None:
    rows = [
        deployment_record("integration"),
        deployment_record("system-test"),
        deployment_record("uat", signed_off_at=None),
    ]
    rejected = promotion("payments-2.4.0-uat", to="uat", phase=Phase.REJECTED, started=NOW - hours(49))
    known = objects(environments=four(), releases=(release(passed=rows),), promotions=(rejected,))
    way = to_production(known).with_next_steps(known.next_steps(first(known)))
    assert all(each.action is not StepAction.PROMOTE for each in way.stages[-1].steps)


def test_passed_environments_are_not_repeated() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    way = to_production(objects(environments=four(soak="72h"), releases=(release(passed=rows),)))
    assert [leg.passed is not None for leg in way.stages] == [True, True, True, False]
    assert way.start == NOW + DAY
    assert way.next_stage is way.stages[-1]


def test_soak_time_starts_when_the_previous_stage_ends() -> None:
    way = to_production(objects(environments=four(soak="24h")))
    uat, production = way.stages[2:]
    assert uat.end is not None
    assert production.start == uat.end + DAY
    assert [held.gate for held in production.delays] == ["Soak"]


def test_existing_changes_and_approvals_count() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    known = objects(
        environments=four(), releases=(release(passed=rows),), changes=(change(rollbackPlan={"strategy": "Uninstall"}),)
    )
    assert to_production(known).stages[-1].steps == ()
    half = objects(
        environments=four(),
        releases=(release(passed=rows),),
        changes=(change(approvals=[], rollbackPlan={"strategy": "Uninstall"}),),
    )
    assert [each.who for each in to_production(half).stages[-1].steps] == ["cab"]


def test_the_path_shows_trains_meetings_and_expiring_approvals() -> None:
    tuesday = {"name": "tuesday", "rrule": "FREQ=WEEKLY;BYDAY=TU", "at": "14:00", "submitBy": "-2bd 12:00"}
    where = four(calendarRef={"name": "four-weekly"})
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    made = release(passed=rows)
    late = made.model_copy(update={"metadata": made.metadata.model_copy(update={"creation_timestamp": NOW})})
    known = objects(environments=where, releases=(late,), calendars=(calendar(cab={"meetings": [tuesday]}),))
    production = to_production(known).stages[-1]
    assert production.start is not None
    assert production.start > NOW + timedelta(days=20)
    words = [note.text for note in production.notes]
    assert any(text.startswith("CAB meeting tuesday") for text in words)
    assert any(text.startswith("train 2026.13 opens") for text in words)
    assert any("approvals expire after" in text for text in words)


def test_the_path_ends_where_the_operator_refuses() -> None:
    said = GateStatus(name=reasons.ARTIFACTS, outcome=Outcome.DENIED, reason="ImageNotFromUpstream", message="no")
    waits = promotion(to="uat")
    waits = waits.model_copy(update={"status": waits.status.model_copy(update={"gates": (said,)})})
    rows = [deployment_record(name) for name in ("integration", "system-test")]
    way = to_production(objects(environments=four(), releases=(release(passed=rows),), promotions=(waits,)))
    uat, production = way.stages[2:]
    assert uat.start is None
    assert uat.blocked is not None
    assert uat.blocked.gate == reasons.ARTIFACTS
    assert (production.reached, production.start, way.start) == (None, None, None)


def test_a_missing_sign_off_is_shown_with_its_role() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test")]
    there = promotion(
        to="uat", phase=Phase.AWAITING_SIGN_OFF, started=NOW - DAY, deployed=NOW - DAY, verified=NOW - DAY
    )
    known = objects(environments=four(), releases=(release(passed=rows),), promotions=(there,))
    way = to_production(known).with_next_steps(known.next_steps(first(known)))
    assert [each.who for each in way.stages[2].steps] == ["business"]
    assert way.stages[2].end == NOW
    assert way.start == NOW


def test_a_cycle_of_environments_ends_the_path() -> None:
    round_ = (environment("a", "UAT", promotesFrom=["b"]), environment("b", "UAT", promotesFrom=["a"]))
    assert len(forecast_path(objects(environments=round_), NEW, "a", NOW).stages) == 2


def test_gates_that_nobody_can_open_are_shown_for_a_future_time() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    known = objects(environments=four(soak="72h"), releases=(release(passed=rows),), freezes=(freeze(),))
    way = to_production(known)
    asked = gates_at_time(known, first(known), "production", NOW + hours(1), way.stages[-1])
    assert {row.gate for row in asked.closed_anyway} == {reasons.FREEZE, reasons.SOAK}
    assert reasons.CHANGE_CONTROL in {row.gate for row in asked.closed}
    assert way.start is not None
    assert gates_at_time(known, first(known), "production", way.start, way.stages[-1]).closed_anyway == ()


def test_later_objects_do_not_count_for_a_past_time() -> None:
    rows = [deployment_record(name) for name in ("integration", "system-test", "uat")]
    known = objects(
        environments=four(), releases=(release(passed=rows),), changes=(change(rollbackPlan={"strategy": "Uninstall"}),)
    )
    before = known.as_of(NOW - hours(47))
    asked = gates_at_time(before, first(before), "production", NOW - hours(47))
    assert reasons.CHANGE_CONTROL in {row.gate for row in asked.closed}
    message = next(row.verdict.message for row in asked.closed if row.gate == reasons.CHANGE_CONTROL)
    assert "needs 2 approvals from cab" in message
    assert gates_at_time(known.as_of(NOW), first(known), "production", NOW).closed == ()


@examples(25)
@given(FREEZES, st.sampled_from(["0s", "24h", "200h"]), st.integers(0, 3), st.booleans(), st.integers(0, 40000))
def test_each_stage_starts_at_the_first_minute_with_open_gates(
    freezes: list[Any], soak: str, passed: int, changed: bool, minutes: int
) -> None:
    where = four(**({"soak": soak} if soak != "0s" else {}))
    rows = [deployment_record(e.metadata.name) for e in where[:passed]]
    known = objects(
        environments=where,
        releases=(release(passed=rows),),
        changes=(change(approvals=[]),) if changed else (),
        freezes=tuple(freezes),
    )
    now = NOW + minutes * MINUTE
    way = to_production(known, now)
    last = now
    for leg in way.stages:
        if leg.passed is not None:
            continue
        assert leg.start is not None
        assert leg.forecast is not None
        assert leg.reached is not None
        assert last <= leg.reached <= leg.start
        assert is_open_at(leg.forecast, leg.start)
        assert leg.start == leg.reached or not is_open_at(leg.forecast, leg.start - MINUTE)
        assert leg.end is not None
        last = leg.end


@pytest.mark.parametrize("require", ["All", "Any"])
def test_with_require_any_the_earliest_upstream_environment_counts(require: str) -> None:
    where = (
        environment("fast", "UAT", promotesFrom=[]),
        environment("slow", "UAT", promotesFrom=[], timeout="5h"),
        environment("production", promotesFrom=["fast", "slow"], require=require),
    )
    way = to_production(objects(environments=where))
    assert way.stages[-1].reached == NOW + (hours(1 / 6) if require == "Any" else hours(5))
    assert replace(way, stages=way.stages[:1]).start == NOW
