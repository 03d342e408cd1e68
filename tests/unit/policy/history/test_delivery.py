"""Delivery figures of production, as metrics show them."""

from datetime import timedelta

import pytest

from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Source
from lockflight.policy.history.delivery_figures import DeliveryFigures, deliveries, recent_figures, recoveries
from tests.unit.policy.audit.test_maturity import made, of_objects, went
from tests.unit.policy.builders import NOW, change, hours

DAY = timedelta(days=1)


def test_delivery_figures_count_only_production() -> None:
    promotions = [
        went("1.0.0", NOW),
        went("1.1.0", NOW + DAY, phase=Phase.FAILED),
        went("1.1.1", NOW + DAY + hours(3)),
        went("1.2.0", NOW + 2 * DAY, to="uat"),
    ]
    releases = {
        r.metadata.name: r
        for r in (made("1.0.0", NOW - hours(1)), made("1.1.0", NOW), made("1.1.1", NOW + DAY - hours(1)))
    }
    month, quarter = recent_figures(of_objects(promotions, releases.values()), ["production"], NOW + 31 * DAY)
    assert (month.window, month.figures.deployments) == ("30d", 2)
    assert quarter.figures == DeliveryFigures(
        deployments=3,
        failure_ratio=1 / 3,
        lead_time=hours(3.5),
        slow_lead_time=hours(5),
        recovery_time=hours(3),
        rework_ratio=0,
    )


FAILED, FIXED = went("1.1.0", NOW, phase=Phase.FAILED), went("1.1.1", NOW + hours(4), under="chg-1042")
WORKED = went("1.1.0", NOW, under="chg-1042")
TAKEN_BACK = went("1.0.0", NOW + hours(4), under="chg-1042", action="Rollback")


@pytest.mark.parametrize(
    ("promotions", "opened", "took"),
    [
        ([FAILED, FIXED], None, 4),
        ([FAILED, FIXED], 3, 1),
        ([FAILED, FIXED], -1, 5),
        ([went("1.0.0", NOW), FIXED], 3, 1),
        ([went("1.0.0", NOW), FIXED], None, None),
        ([WORKED, TAKEN_BACK], None, 4),
        ([went("1.1.0", NOW), TAKEN_BACK], 3, 1),
        ([FIXED, went("1.1.2", NOW + hours(9), under="chg-1042")], 3, 1),
        ([FAILED], 3, None),
    ],
    ids=[
        "failed deployment", "incident after it", "incident before it", "incident without a failed deployment",
        "nothing was broken", "taken back under the same change", "rolled back because of an incident",
        "a second deployment for the same incident", "still broken",
    ],
)  # fmt: skip
def test_recovery_begins_with_the_incident_or_else_with_the_failed_deployment(
    promotions: list[Promotion], opened: float | None, took: float | None
) -> None:
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": NOW + hours(opened)} if opened is not None else None
    given = {"type": "Emergency", "incident": incident} if incident else {}
    found = recoveries(of_objects(promotions, (), [change(**given)]), ["production"])
    assert [recovery.took for recovery in found] == ([hours(took)] if took is not None else [])


def test_lead_times_start_at_the_commit() -> None:
    release = made("1.0.0", NOW)
    committed = Source(committed_at=NOW - DAY)
    release = release.with_fields(spec=release.spec.with_fields(source=committed))
    (only,) = deliveries(of_objects([went("1.0.0", NOW)], [release]), ["production"])
    assert only.lead_time == DAY + hours(1)


def test_a_release_that_was_created_again_after_its_deployment_has_no_lead_time() -> None:
    release = made("1.0.0", NOW + DAY)
    (deployment,) = deliveries(of_objects([went("1.0.0", NOW)], [release]), ["production"])
    assert deployment.lead_time is None
