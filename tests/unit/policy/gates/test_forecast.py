"""The forecast: the same gates, evaluated at later times, assuming that people act."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.common import MAX_ROLE_COUNT
from lockflight.policy.gates import evaluate_all
from lockflight.policy.gates.forecast.forecast import HORIZON, StartForecast, forecast_start, promotion_forecast
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import PartialInput
from tests.exploring import examples
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    TWO_OF_CAB,
    approval,
    calendar,
    change,
    deployment_record,
    environment,
    freeze,
    hours,
    release,
    revision,
    verdict,
    world,
)

MINUTE = timedelta(minutes=1)


def is_open_at(found: StartForecast, when: datetime) -> bool:
    """Whether all gates would be open at that time, under the same assumptions."""
    return all(row.verdict.open or row.gate in found.resolved_gates for row in evaluate_all(found.assumed, when))


def who(found: StartForecast) -> list[str]:
    return [each.who for each in found.steps]


def held(found: StartForecast) -> list[str]:
    return [row.gate for row in found.delays]


def soaking(asked: str = "72h", **given: Any) -> PartialInput:
    """Production asks for a stay in UAT that ends on 2 December at noon."""
    return world(environment=environment(soak=asked), **given)


def test_an_open_promotion_starts_now() -> None:
    found = forecast_start(world(), NOW)
    assert (found.start, found.steps, found.delays, found.blocked) == (NOW, (), (), None)


def test_the_forecast_finds_the_exact_minute() -> None:
    found = forecast_start(soaking(), NOW)
    assert found.start == NOW + hours(24)
    assert (held(found), found.steps) == (["Soak"], ())
    assert is_open_at(found, NOW + hours(24))
    assert not is_open_at(found, NOW + hours(24) - MINUTE)


def test_the_forecast_assumes_that_people_act() -> None:
    found = forecast_start(soaking(changes=(change(approvals=[approval("alice@example")]),)), NOW)
    assert [(each.who, each.gate) for each in found.steps] == [("cab", reasons.CHANGE_CONTROL)]
    assert found.start == NOW + hours(24)


def test_enough_people_are_assumed_for_the_largest_counts():
    needs = [{"role": role, "count": MAX_ROLE_COUNT} for role in ("cab", "security")]
    strict = environment(changeControl={"normal": {"approvals": needs}})
    found = forecast_start(world(environment=strict, changes=(change(approvals=[]),)), NOW)
    assert (found.start, found.resolved_gates, who(found)) == (NOW, frozenset(), ["cab", "security"])


def test_people_roll_back_by_hand_if_helm_cannot() -> None:
    never_verified = revision(promotion_uid="x", release_digest="y")
    found = forecast_start(world(revisions=(never_verified,)), NOW, max_steps=10)
    assert (found.start, who(found)[-2:]) == (NOW, ["requester", "cab"])


def test_without_a_change_the_lead_time_counts_from_now() -> None:
    s = world(
        changes=(),
        environment=environment(calendarRef={"name": "four-weekly"}),
        calendar=calendar(
            cab={"meetings": [], "minLeadTime": {"Normal": "3d"}}, train={"sprints": 1, "productionFor": "20bd"}
        ),
    )
    found = forecast_start(s, NOW)
    assert who(found)[:2] == ["requester", "cab"]
    assert found.start is not None
    assert found.start >= NOW + timedelta(days=3)
    assert "Cadence" in held(found)


def test_only_freezes_without_an_end_must_be_lifted() -> None:
    ends = forecast_start(world(freezes=(freeze(),)), NOW)
    assert ends.start == datetime(2026, 12, 4, 23, tzinfo=UTC)
    endless = forecast_start(world(freezes=(freeze(end=None),)), NOW)
    assert (endless.start, who(endless)) == (NOW, ["platform team"])
    both = forecast_start(world(freezes=(freeze(), freeze("stop", end=None))), NOW)
    assert (both.start, who(both), held(both)) == (ends.start, ["platform team"], ["Freeze"])


def test_missing_upstream_promotions_are_assumed_and_soak() -> None:
    s = world(release=release(passed=()), environment=environment(soak="24h"))
    found = forecast_start(s, NOW)
    assert found.start == NOW + hours(24)
    assert "delivery team" in who(found)


def test_a_release_that_no_longer_runs_upstream_soaks_again() -> None:
    row = deployment_record().model_copy(update={"running_since": None, "longest_soak": "1h"})
    found = forecast_start(soaking(release=release(passed=(row,))), NOW)
    assert found.start == NOW + hours(72)


LONG_FREEZE = (freeze(end="2026-12-20T00:00:00"),)
AFTER_LONG_FREEZE = datetime(2026, 12, 19, 23, tzinfo=UTC)


def test_approvals_that_will_expire_before_the_start_need_a_schedule() -> None:
    s = world(freezes=LONG_FREEZE)
    found, status = forecast_start(s, NOW), promotion_forecast(s, evaluate_all(s, NOW), NOW)
    assert found.start == status.earliest_start == AFTER_LONG_FREEZE
    assert (who(found), status.needs_schedule) == (["requester"], True)
    assert status.waiting_for[0].what == found.steps[0].what
    assert found.steps[0].command.endswith("change edit chg-1042 --schedule-start 2026-12-19T23:00:00+00:00")


def test_approvals_that_have_expired_need_another_change() -> None:
    s, later = world(freezes=LONG_FREEZE), NOW + timedelta(days=10)
    alone = forecast_start(s, later, renew=False)
    assert (alone.start, alone.blocked.verdict.reason) == (None, reasons.APPROVAL_EXPIRED)
    again = forecast_start(s, later)
    assert (again.start, who(again)) == (AFTER_LONG_FREEZE, ["requester", "cab"])


def test_a_schedule_that_ends_too_early_gives_no_start() -> None:
    scheduled = change(schedule={"start": "2026-12-01T08:00:00Z", "end": "2026-12-02T00:00:00Z"})
    found = forecast_start(world(changes=(scheduled,), freezes=(freeze(),)), NOW, renew=False)
    assert found.blocked is not None
    assert found.blocked.verdict.reason in (reasons.SCHEDULE_ENDED, reasons.APPROVAL_EXPIRED)


def test_problems_that_need_a_new_release_have_no_start() -> None:
    s = world(release=release(evidence=[]), environment=environment(entry={"evidence": ["unit-tests"]}))
    found = forecast_start(s, NOW)
    shut = [row for row in evaluate_all(s, NOW) if row.gate == reasons.EVIDENCE and not row.verdict.open]
    assert shut
    assert found.start is None or "Evidence" in found.resolved_gates


def test_problems_for_the_platform_team_are_assumed_solved() -> None:
    s = world(plan=PlanProblem("RegistryRefused", "the registry refuses access"))
    found = forecast_start(s, NOW)
    assert found.start == NOW
    assert reasons.BINDING in found.resolved_gates
    assert "platform team" in who(found)


def test_a_hold_is_assumed_to_end() -> None:
    found = forecast_start(soaking(release=release(hold={"reason": "triage"})), NOW)
    assert (found.start, who(found)) == (NOW + hours(24), ["delivery team"])


def test_the_search_ends_if_a_gate_never_opens() -> None:
    always = freeze(start="2026-01-01T00:00:00", end=None, recurrence={"rrule": "FREQ=DAILY", "duration": "25h"})
    found = forecast_start(world(freezes=(always,)), NOW)
    assert found.start is None
    often = freeze(start="2026-01-01T00:00:30", end=None, recurrence={"rrule": "FREQ=HOURLY", "duration": "59m50s"})
    assert forecast_start(world(freezes=(often,)), NOW).start is None


def test_the_forecast_in_the_status_is_stable_for_an_hour() -> None:
    s = world(release=release(passed=()), environment=environment(soak="24h"))
    said = {
        promotion_forecast(s, evaluate_all(s, at), at) for at in (NOW + minutes * MINUTE for minutes in range(0, 60, 7))
    }
    assert len({row.earliest_start for row in said}) == 1


def test_the_rows_in_the_status_name_the_clock_and_the_freeze_like_people() -> None:
    s = soaking(changes=(change(approvals=[]),), freezes=(freeze(),))
    rows = promotion_forecast(s, evaluate_all(s, NOW), NOW).waiting_for
    assert [row.who for row in rows] == ["clock", "freeze", "cab"]


def test_the_status_has_no_start_if_only_people_are_missing() -> None:
    s = world(changes=(change(approvals=[]),))
    assert promotion_forecast(s, evaluate_all(s, NOW), NOW).earliest_start is None
    both = soaking(changes=(change(approvals=[]),))
    assert promotion_forecast(both, evaluate_all(both, NOW), NOW).earliest_start == NOW + hours(24)


WEEKLY = {"name": "w", "types": ["Normal"], "rrule": "FREQ=WEEKLY;BYDAY=TU;BYHOUR=9", "duration": "6h"}
YEAR_END = {
    "name": "year-end",
    "date": "12-31",
    "freeze": {"before": "8bd", "after": "2bd"},
    "tiers": ["Production"],
}
_SOAKS = st.sampled_from([None, "24h", "49h", "100h", "240h"])
FREEZES = st.lists(
    st.builds(
        lambda start, length, name: freeze(
            f"freeze-{name}", start=f"{start:%Y-%m-%dT%H:%M:00}", end=f"{start + length:%Y-%m-%dT%H:%M:00}"
        ),
        st.datetimes(datetime(2026, 11, 25), datetime(2027, 1, 31)),  # noqa: DTZ001 - wall clock of the freeze
        st.timedeltas(timedelta(minutes=1), timedelta(days=20)),
        st.integers(0, 99),
    ),
    max_size=4,
    unique_by=lambda f: f.metadata.name,
)
_CALENDARS = st.sampled_from(
    [
        None,
        {"train": {"sprints": 1, "productionFor": "9bd"}},
        {"cab": {"meetings": [], "minLeadTime": {"Normal": "5bd"}}},
        {"changeWindows": [WEEKLY]},
        {"criticalDates": [YEAR_END]},
    ]
)
_CHANGES = st.sampled_from([(), (change(),), (change(approvals=[]),), (change(approvals=TWO_OF_CAB[:1]),)])
_RELEASES = st.sampled_from([release(), release(passed=()), release(hold={"reason": "triage"})])


@examples(40)
@given(_SOAKS, FREEZES, _CALENDARS, _CHANGES, _RELEASES, st.integers(0, 60 * 24 * 30))
def test_the_start_is_the_first_minute_with_open_gates(
    soak: str | None, freezes: list[Any], rides: dict[str, Any] | None, changes: Any, made: Any, offset: int
) -> None:
    spec = {**({"soak": soak} if soak else {}), **({"calendarRef": {"name": "four-weekly"}} if rides else {})}
    s = world(
        environment=environment(**spec),
        freezes=tuple(freezes),
        calendar=calendar(**rides) if rides else None,
        changes=changes,
        release=made,
    )
    now = NOW + offset * MINUTE
    found = forecast_start(s, now)
    if found.start is None:
        assert found.blocked is not None or (found.delays and found.delays[-1].until > now + HORIZON)
        return
    assert is_open_at(found, found.start)
    assert now <= found.start <= now + HORIZON
    assert found.start == now or not is_open_at(found, found.start - MINUTE)
    # Nothing is assumed about a gate that is open anyway.
    if verdict(reasons.FREEZE, s, found.start).open:
        assert reasons.FREEZE not in found.resolved_gates
    assert not found.resolved_gates & {
        reasons.SOAK,
        reasons.FREEZE,
        reasons.CADENCE,
        reasons.CHANGE_WINDOW,
        reasons.ORDER,
    }


@pytest.mark.parametrize("tier", [e.spec.tier.value for e in FIVE])
def test_every_tier_has_a_forecast(tier: str) -> None:
    where = next(e for e in FIVE if e.spec.tier.value == tier)
    assert forecast_start(world(environment=where, release=release(passed=())), NOW).start == NOW


@pytest.mark.parametrize(
    "given",
    [
        {"release": None},
        {"release": release(), "plan": None, "changes": ()},
        {"changes": (change(), change("chg-2"))},
        {"changes": (change(release_name="payments-9.9.9"),)},
        {"changes": (change(creator=None),)},
        {"changes": (change(creator="system:serviceaccount:ci:robot"),)},
        {"changes": (change(risk=None, rollbackPlan=None),)},
        {"namespace": None, "deployer_has_access": None, "plan": None, "revisions": (), "admission": None},
    ],
    ids=str,
)
def test_the_search_always_ends(given: dict[str, Any]) -> None:
    s = world(**given)
    found = forecast_start(s, NOW)
    assert found.start is None or is_open_at(found, found.start)
    assert promotion_forecast(s, evaluate_all(s, NOW), NOW).waiting_for or found.start == NOW


def test_a_failed_forecast_does_not_hide_the_status(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object, **__: object) -> None:
        msg = "surprise"
        raise RuntimeError(msg)

    monkeypatch.setattr("lockflight.policy.gates.forecast.forecast.forecast_start", broken)
    s = soaking()
    said = promotion_forecast(s, evaluate_all(s, NOW), NOW)
    assert (said.earliest_start, [row.who for row in said.waiting_for]) == (None, ["clock"])


def test_a_schedule_replaces_a_missing_change_window() -> None:
    s = world(
        changes=(),
        environment=environment(calendarRef={"name": "four-weekly"}, entry={"requireWindow": True}),
        calendar=calendar(),
        release=release(),
    )
    found = forecast_start(s, NOW)
    assert found.assumed.change is not None
    assert found.assumed.change.spec.schedule is not None


def test_a_retired_upstream_environment_cannot_be_passed() -> None:
    stack = tuple(e if e.metadata.name != "uat" else environment("uat", "UAT", retired=True) for e in FIVE)
    found = forecast_start(world(stack_environments=stack, release=release(passed=())), NOW)
    assert found.start is None
    assert found.blocked is not None
    assert found.blocked.gate == reasons.ORDER
