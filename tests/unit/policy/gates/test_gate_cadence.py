"""Gate Cadence: a release waits for its train, and its change has to be created early enough."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase
from lockflight.api.environment import Environment
from lockflight.api.promotion import Outcome
from lockflight.api.release import EarlierDeploymentRecord
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.boarding import assign_train
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    BEFORE,
    FIVE,
    ROOT,
    altered,
    calendar,
    change,
    environment,
    promotion,
    release,
    revision,
    use,
    verdict,
    world,
)

# The release of the world was made on Sunday 29 November 2026, after the cut-off of train 2026.12.
BEFORE_CUT_OFF = datetime(2026, 11, 25, 15, 59, tzinfo=UTC)
PRODUCTION = datetime(2026, 12, 1, 8, tzinfo=UTC)
CANDIDATE = datetime(2026, 11, 30, 8, tzinfo=UTC)
UNTIL = datetime(2026, 12, 3, 8, tzinfo=UTC)
NEXT = datetime(2026, 12, 29, 8, tzinfo=UTC)
FOLLOWS = {"calendarRef": {"name": "four-weekly"}}
SECOND = timedelta(seconds=1)


def scene(
    *,
    made: datetime = BEFORE_CUT_OFF,
    to: str = "production",
    kept: ReleaseCalendar | None = None,
    train: str | None = None,
    **given: Any,
) -> PartialInput:
    tier = {"production": "Production", "uat": "UAT", "system-test": "SystemTest", "integration": "Integration"}[to]
    shipped = release(train=train)
    shipped = shipped.model_copy(update={"metadata": shipped.metadata.model_copy(update={"creation_timestamp": made})})
    stack = tuple(environment(to, tier, **FOLLOWS) if e.metadata.name == to else e for e in FIVE)
    return world(
        stack_environments=stack,
        environment=next(e for e in stack if e.metadata.name == to),
        release=shipped,
        calendar=kept or calendar(),
        **given,
    )


def judge(s: PartialInput, now: datetime) -> Verdict:
    return verdict(reasons.CADENCE, s, now)


@pytest.mark.parametrize(
    ("now", "outcome", "reason", "retry_at"),
    [
        (PRODUCTION - SECOND, Outcome.WAITING, reasons.TRAIN_NOT_DUE, PRODUCTION),
        (PRODUCTION, Outcome.PASSED, reasons.PASSED, UNTIL),
        (UNTIL - SECOND, Outcome.PASSED, reasons.PASSED, UNTIL),
        (UNTIL, Outcome.WAITING, reasons.TRAIN_MISSED, NEXT),
        (NEXT, Outcome.PASSED, reasons.PASSED, datetime(2026, 12, 31, 8, tzinfo=UTC)),
    ],
)
def test_production_is_open_while_the_train_is(
    now: datetime, outcome: Outcome, reason: str, retry_at: datetime
) -> None:
    found = judge(scene(), now)
    assert (found.outcome, found.reason, found.retry_at) == (outcome, reason, retry_at)


@pytest.mark.parametrize(
    ("now", "outcome"),
    [(CANDIDATE - SECOND, Outcome.WAITING), (CANDIDATE, Outcome.PASSED), (UNTIL - SECOND, Outcome.PASSED)],
)
def test_uat_opens_at_the_time_of_the_candidate(now: datetime, outcome: Outcome) -> None:
    assert judge(scene(to="uat"), now).outcome is outcome


def test_the_message_says_which_train_and_when_in_local_time_and_utc() -> None:
    assert judge(scene(), PRODUCTION - SECOND).message == (
        "payments-2.4.0 is on train 2026.12: it may enter tier Production from 2026-12-01 09:00 CET "
        "(2026-12-01 08:00Z) until 2026-12-03 09:00 CET (2026-12-03 08:00Z)"
    )


def test_the_message_names_the_missed_cut_off() -> None:
    found = judge(scene(made=BEFORE_CUT_OFF + timedelta(minutes=1)), PRODUCTION)
    assert (found.reason, found.retry_at) == (reasons.TRAIN_NOT_DUE, NEXT)
    assert found.message.startswith(
        "payments-2.4.0 is on train 2026.13, because it was created after the cut-off of 2026.12 "
        "(2026-11-25 17:00 CET (2026-11-25 16:00Z)): it may enter tier Production from 2026-12-29 09:00 CET"
    )


def test_the_message_names_the_missed_train_and_the_next_one() -> None:
    assert judge(scene(), UNTIL).message.startswith(
        "payments-2.4.0 missed train 2026.12 and takes the next one, 2026.13:"
    )


@pytest.mark.parametrize(
    ("train", "reason", "says"),
    [
        ("2027.01", reasons.TRAIN_NOT_DUE, "is on train 2027.01: it may enter"),
        ("2026.99", reasons.TRAIN_UNKNOWN, "spec.train 2026.99 is not a train of this calendar: allowed are 2026.12, "),
    ],
)
def test_a_release_waits_for_the_train_that_it_requests(train: str, reason: str, says: str) -> None:
    found = judge(scene(train=train), PRODUCTION)
    assert found.reason == reason
    assert says in found.message


def test_requesting_an_earlier_train_has_no_effect() -> None:
    found = judge(scene(train="2026.12", made=CANDIDATE), PRODUCTION)
    assert (found.outcome, found.retry_at) == (Outcome.WAITING, NEXT)
    assert "(spec.train 2026.12 is an earlier train and is ignored)" in found.message


def test_the_assigned_train_has_the_times_of_the_calendar() -> None:
    s = scene()
    assert s.release is not None
    row = assign_train(s.release, calendar(), BEFORE_CUT_OFF).row
    shipped = s.release.model_copy(update={"status": s.release.status.model_copy(update={"trains": (row,)})})
    later = calendar(train={"production": "+5bd 09:00"})
    assert judge(scene(kept=later), PRODUCTION).outcome is Outcome.WAITING
    assert judge(altered(s, calendar=later, release=shipped), PRODUCTION).outcome is Outcome.WAITING


def test_a_release_is_not_late_for_its_own_train_after_the_cut_off_was_moved() -> None:
    s = scene()
    assert s.release is not None
    row = assign_train(s.release, calendar(), BEFORE_CUT_OFF).row
    shipped = s.release.with_fields(status=s.release.status.with_fields(trains=(row,)))
    earlier = calendar(train={"cutOff": "-5bd 17:00"})
    message = judge(altered(s, calendar=earlier, release=shipped), PRODUCTION).message
    assert message.startswith("payments-2.4.0 is on train 2026.12, until")


@pytest.mark.parametrize("to", ["integration", "system-test"])
def test_trains_do_not_apply_below_uat(to: str) -> None:
    found = judge(scene(to=to), BEFORE_CUT_OFF)
    assert found.outcome is Outcome.NOT_APPLICABLE


def test_trains_do_not_apply_without_a_calendar() -> None:
    assert judge(world(calendar=calendar()), CANDIDATE).outcome is Outcome.NOT_APPLICABLE


def test_a_missing_calendar_closes_the_gate() -> None:
    found = judge(altered(scene(), calendar=None), PRODUCTION)
    assert (found.outcome, found.reason) == (Outcome.WAITING, "CalendarMissing")
    assert found.message == (
        "spec.calendarRef: ReleaseCalendar four-weekly does not exist in this stack or the operator's namespace: "
        "create it"
    )


@pytest.mark.parametrize("broken", [{"timeZone": "Europe/Atlantis"}, {"train": {"candidate": "+9d 09:00"}}])
def test_an_invalid_calendar_closes_the_gate(broken: dict[str, Any]) -> None:
    found = judge(scene(kept=calendar(**broken)), PRODUCTION)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CALENDAR_INVALID)
    assert found.message.startswith("calendar payments/four-weekly: spec.t")


def test_a_covered_rollback_waits_for_no_train() -> None:
    brought = use("uid-payments-2.4.0-production", at=UNTIL, finished=True)
    back = scene(
        promotion=promotion("back", release_name="payments-2.3.1", action="Rollback"),
        changes=(change(phase=ChangePhase.REVIEW, used_by=(brought,)),),
        revisions=(revision(1, status=HelmStatus.SUPERSEDED), revision(2, "2.4.0")),
    )
    back = replace(back, release=BEFORE)
    assert judge(back, UNTIL + SECOND).outcome is Outcome.NOT_APPLICABLE
    assert judge(altered(back, changes=(change(),)), UNTIL + SECOND).outcome is Outcome.WAITING


@pytest.mark.parametrize(("action", "outcome"), [("Rollback", Outcome.PASSED), ("Deploy", Outcome.WAITING)])
def test_a_release_that_was_brought_back_is_late_for_no_train_when_it_is_rolled_back_to(action, outcome) -> None:
    uids = {"environment_uid": "uid-production", "promotion_uid": "uid-pruned"}
    proof = EarlierDeploymentRecord(name="production", digest=BEFORE.status.digest, deployed_at=BEFORE_CUT_OFF, **uids)
    brought_back = BEFORE.with_fields(
        metadata=BEFORE.metadata.with_fields(creation_timestamp=NEXT),
        status=BEFORE.status.with_fields(environments=(), trains=(), earlier_passages=(proof,)),
    )
    back = scene(
        promotion=promotion("back", release_name="payments-2.3.1", action=action),
        revisions=(revision(1, status=HelmStatus.SUPERSEDED), revision(2, "2.4.0")),
    )
    assert judge(replace(back, release=brought_back), NEXT + SECOND).outcome is outcome


# Lead times


LEAD = {"cab": {"minLeadTime": {"Normal": "3bd"}}}
RAISED = datetime(2026, 11, 26, 9, tzinfo=UTC)
EARLIEST = datetime(2026, 12, 1, 9, tzinfo=UTC)


def raised(at: datetime = RAISED, **spec: Any) -> Any:
    found = change(**spec)
    return found.model_copy(update={"metadata": found.metadata.model_copy(update={"creation_timestamp": at})})


@pytest.mark.parametrize(
    ("now", "outcome", "reason"),
    [
        (EARLIEST - SECOND, Outcome.WAITING, reasons.LEAD_TIME_NOT_MET),
        (EARLIEST, Outcome.PASSED, reasons.PASSED),
    ],
)
def test_the_lead_time_is_counted_from_the_creation_of_the_change(now: datetime, outcome: Outcome, reason: str) -> None:
    found = judge(scene(kept=calendar(**LEAD), changes=(raised(),)), now)
    assert (found.outcome, found.reason) == (outcome, reason)


def test_the_message_about_lead_time_has_local_time_and_utc() -> None:
    schedule = {"start": "2026-12-01T09:00:00+01:00", "end": "2026-12-01T10:00:00+01:00"}
    found = judge(scene(kept=calendar(**LEAD), changes=(raised(schedule=schedule),)), PRODUCTION)
    assert found.message == (
        "change chg-1042 was created 2026-11-26 10:00 CET (2026-11-26 09:00Z); Normal changes need a lead time of 3bd, "
        "so it can start 2026-12-01 10:00 CET (2026-12-01 09:00Z) at the earliest: its schedule ends before that, so "
        "move spec.schedule of chg-1042"
    )
    assert found.retry_at == EARLIEST


@pytest.mark.parametrize("kind", ["Standard", "Emergency"])
def test_types_without_a_lead_time_can_start_at_once(kind: str) -> None:
    assert judge(scene(kept=calendar(**LEAD), changes=(raised(type=kind),)), PRODUCTION).open


def test_train_and_lead_time_are_reported_together() -> None:
    found = judge(scene(kept=calendar(**LEAD), changes=(raised(),)), PRODUCTION - SECOND)
    assert found.retry_at == EARLIEST
    assert "is on train 2026.12" in found.message
    assert "was created" in found.message


# Inheritance


def effective(mine: dict[str, Any], base: dict[str, Any]) -> Any:
    baseline: Environment = environment("production", namespace=ROOT, **base)
    return merge_baseline(environment(**mine), baseline, FIVE)


def test_the_calendar_of_a_baseline_is_inherited() -> None:
    found = effective({}, FOLLOWS)
    assert found.problems == ()
    assert (found.spec.calendar_ref.name, found.calendar_in_root) == ("four-weekly", True)


def test_a_stack_can_choose_a_calendar_if_the_baseline_has_none() -> None:
    found = effective(FOLLOWS, {})
    assert (found.spec.calendar_ref.name, found.calendar_in_root) == ("four-weekly", False)


def test_a_stack_cannot_replace_the_calendar_of_its_baseline() -> None:
    found = effective({"calendarRef": {"name": "weekly"}}, FOLLOWS)
    assert found.problems == ("spec.calendarRef is weekly: must be four-weekly, as the baseline says",)
    assert found.spec.calendar_ref.name == "four-weekly"


@given(st.integers(0, 400 * 24 * 60), st.integers(0, 100 * 24 * 60), st.sampled_from(["uat", "production"]))
def test_the_gate_opens_exactly_at_the_announced_time(made: int, waits: int, to: str) -> None:
    at = BEFORE_CUT_OFF + timedelta(minutes=made)
    s, now = scene(made=at, to=to), at + timedelta(minutes=waits)
    found = judge(s, now)
    assert found.retry_at is not None
    assert now < found.retry_at
    assert judge(s, found.retry_at - SECOND).open is found.open
    assert judge(s, found.retry_at).open is not found.open or found.open


def test_a_promotion_that_names_an_activity_still_waits_for_its_train() -> None:
    work = {"kind": "Maintenance", "description": "Rebuild an index", "duration": "1h"}
    activity = change(approvals=(), environments=["uat"], releaseRef=None, activity=work)
    found = judge(scene(to="uat", changes=(activity,)), CANDIDATE - SECOND)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.TRAIN_NOT_DUE)
