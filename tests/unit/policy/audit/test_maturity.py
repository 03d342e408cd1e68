"""Delivery metrics per release train, and whether they justify a faster cadence."""

from datetime import datetime, timedelta
from typing import Any

import pytest

from lockflight.api.promotion import Phase, Promotion, VerificationStatus
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind, RouteStatus
from lockflight.insight.history.maturity import WITHOUT_TRAIN, Maturity, Thresholds, maturity
from lockflight.policy.calendar.trains import train_status, trains
from lockflight.policy.history.deliveries import DeliveryHistory, DeliveryRecords
from tests.unit.policy.builders import calendar, change, hours, promotion, release

TRAINS = [train_status(trains(calendar()).train(index)) for index in range(3)]
PASSED = VerificationStatus(name="smoke", state="Passed")


def went(
    version: str,
    at: datetime,
    *,
    phase: Phase = Phase.SUCCEEDED,
    checks: int = 1,
    under: str | None = None,
    **given: Any,
) -> Promotion:
    """A promotion of that version which began then."""
    to = given.get("to", "production")
    made = promotion(
        f"{version}-{to}-{at:%m%d%H}", release_name=f"payments-{version}", phase=phase, started=at,
        deployed=at + hours(1), **given,
    )  # fmt: skip
    status = made.status.model_copy(update={"change": under, "verification": (PASSED,) * checks})
    return made.model_copy(update={"status": status})


def made(version: str, at: datetime) -> Release:
    found = release(version)
    return found.model_copy(update={"metadata": found.metadata.model_copy(update={"creation_timestamp": at})})


def of_objects(promotions: Any, releases: Any = (), changes: Any = ()) -> DeliveryHistory:
    return DeliveryRecords().history(promotions, releases, changes)


def judge(*promotions: Promotion, changes: Any = (), releases: Any = (), **limits: Any) -> Maturity:
    return maturity(
        TRAINS,
        of_objects(promotions, releases, changes),
        ["production"],
        Thresholds(**limits),
        since=None,
    )


def on(index: int, after: float = 0) -> datetime:
    return TRAINS[index].production + hours(after)


GOOD = [went(f"2.{index}.0", on(index)) for index in range(3)]


def test_three_successful_trains_justify_a_faster_cadence() -> None:
    found = judge(*GOOD)
    assert (found.ready, found.against) == (True, ())
    assert [(row.train, row.deployments) for row in found.trains] == [
        ("2026.12", 1), ("2026.13", 1), ("2027.01", 1), (WITHOUT_TRAIN, 0),
    ]  # fmt: skip
    assert (found.total.change_failure_rate, found.total.automated_share) == (0.0, 1.0)


@pytest.mark.parametrize(
    ("promotions", "changes", "against"),
    [
        (GOOD[:2], (), "trains with deployments: 2 (minimum 3)"),
        ([*GOOD, went("2.0.1", on(0, 2), phase=Phase.FAILED)], (), "change failure rate 25% (maximum 15%)"),
        ([*GOOD, went("2.0.1", on(0, 2), phase=Phase.ROLLED_BACK)], (), "change failure rate 25% (maximum 15%)"),
        (
            [*GOOD, went("2.0.1", on(1, -90), under="chg-e")],
            [change("chg-e", type="Emergency")],
            "share of emergency changes 25% (maximum 10%)",
        ),
        ([*GOOD, went("2.0.0", on(0, -20), to="uat", checks=0)], (), "share of automated checks 75% (minimum 80%)"),
    ],
)
def test_failures_are_reasons_against_a_faster_cadence(promotions: list[Promotion], changes: Any, against: str) -> None:
    found = judge(*promotions, changes=changes)
    assert (found.ready, found.against) == (False, (against,))


def test_without_deployments_there_is_no_verdict() -> None:
    found = judge()
    assert found.against == (
        "trains with deployments: 0 (minimum 3)", "share of automated checks unknown (minimum 80%)",
    )  # fmt: skip
    assert (found.total.change_failure_rate, found.total.emergency_share, found.total.lead_time) == (None, None, None)


def test_a_deployment_that_was_rolled_back_later_has_failed() -> None:
    there, back = went("2.0.0", on(0), under="chg"), went("1.9.0", on(0, 5), under="chg", action="Rollback")
    assert judge(there, back, changes=[change("chg")]).total.failed == 1
    other = went("1.9.0", on(0, 5), under="chg-2", action="Rollback")
    assert judge(there, other).total.failed == 1


def test_an_emergency_rollback_is_an_emergency_and_the_rollback_of_an_emergency_is_not_another() -> None:
    emergency = [change("chg-e", type="Emergency")]
    back = went("1.9.0", on(0, 5), under="chg-e", action="Rollback")
    for under in ("chg", "chg-e"):
        total = judge(went("2.0.0", on(0), under=under), back, changes=emergency).total
        assert (total.deployments, total.failed, total.rollbacks, total.emergencies) == (1, 1, 1, 1)


@pytest.mark.parametrize(
    ("at", "train"),
    [
        (TRAINS[0].production, "2026.12"),
        (TRAINS[0].production_until - timedelta(seconds=1), "2026.12"),
        (TRAINS[0].production_until, WITHOUT_TRAIN),
        (TRAINS[1].production, "2026.13"),
    ],
)
def test_a_deployment_belongs_to_the_train_at_its_start(at: datetime, train: str) -> None:
    assert [row.train for row in judge(went("2.0.0", at)).trains if row.deployments] == [train]


def test_where_trains_overlap_a_deployment_and_its_rollback_count_for_the_train_that_it_took() -> None:
    long = TRAINS[0].with_fields(production_until=TRAINS[1].production_until)
    standard = went("2.1.1", on(1, 4))
    route = RouteStatus(kind=RouteKind.STANDARD, message="goes as a standard change")
    promotions = [
        went("2.0.0", on(1)),
        went("2.1.0", on(1, 1)),
        went("2.0.0", on(1, 2), action="Rollback"),
        standard.with_fields(status=standard.status.with_fields(route=route)),
    ]
    built = [made("2.0.0", long.cut_off - hours(1)), made("2.1.0", long.cut_off), made("2.1.1", long.cut_off)]
    releases = {each.metadata.name: each for each in built}
    found = maturity(
        [long, TRAINS[1]], of_objects(promotions, releases.values()), ["production"], Thresholds(), since=None
    )
    assert [(row.train, row.deployments, row.failed, row.rollbacks) for row in found.trains] == [
        ("2026.12", 1, 0, 0), ("2026.13", 1, 1, 1), (WITHOUT_TRAIN, 1, 0, 0),
    ]  # fmt: skip


def test_only_started_deployments_of_the_period_count() -> None:
    waiting = promotion("waits", release_name="payments-2.0.0")
    assert judge(waiting, went("1.0.0", TRAINS[0].production - hours(1))).total.deployments == 0


def test_the_lead_time_is_the_median_from_release_to_production() -> None:
    releases = [made(f"2.{index}.0", on(index) - timedelta(days=days)) for index, days in enumerate((1, 3, 20))]
    found = judge(*GOOD, releases=releases)
    assert found.total.lead_time == timedelta(days=3, hours=1)


def test_the_thresholds_can_be_chosen() -> None:
    assert judge(GOOD[0], trains=1).ready
    assert not judge(*GOOD, went("2.0.1", on(0, 2), phase=Phase.FAILED), automated_share=0.5).ready
    assert judge(
        *GOOD, went("2.0.1", on(0, 2), phase=Phase.FAILED), change_failure_rate=0.25, automated_share=0.5
    ).ready
