"""A target's history gives the same answers whether a promotion still exists, or only the audit trail tells of it."""

from typing import Any

from lockflight.api.promotion import ComponentStatus, Phase
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.history.history import History
from lockflight.policy.promotions.analysis.subjects import subjects
from tests.unit.policy.builders import NOW, hours, promotion, release


def deleted(version: str, ago: float, **fields: Any) -> RecordedPromotion:
    return RecordedPromotion(
        promotion_uid=version,
        application="payments",
        environment="production",
        release=f"payments-{version}",
        version=version,
        release_digest=f"sha256:{'a' * 64}",
        started_at=NOW - hours(ago),
        sequence=1,
        clusters=("",),
        **fields,
    )


HEALTHY = deleted("2.2.0", 9, verified_at=NOW - hours(8))
BACKED_OUT = deleted("2.3.0", 5, failed=True, left_changes=False, backed_out_at=NOW - hours(4))


def test_an_analysis_knows_the_version_and_the_failure_before_it_without_their_objects() -> None:
    asking = promotion(phase=Phase.VERIFYING, started=NOW)
    found = ComponentStatus(name="app", helm_release="payments-app", state="Deployed", previous_revision=3)
    asking = asking.with_fields(status=asking.status.with_fields(components=(found,)))
    (subject,) = subjects(asking, release(), History("production", recorded=[HEALTHY, BACKED_OUT]))
    assert (subject.previous_version, subject.failed_before) == ("2.2.0", ((NOW - hours(5), NOW - hours(4)),))


def test_a_release_was_unhealthy_if_its_last_verified_deployment_failed_afterward() -> None:
    unhealthy = deleted("2.3.1", 3, verified_at=NOW - hours(2), failed=True)
    history = History("production", recorded=[HEALTHY, BACKED_OUT, unhealthy])
    assert [history.was_unhealthy(f"payments-{each}") for each in ("2.2.0", "2.3.0", "2.3.1")] == [False, False, True]
    assert [each.version for each in history.lasting] == ["2.2.0", "2.3.1"]
