"""Which releases a freeze holds back, as notifications about it say."""

from typing import Any

import pytest

from lockflight.api.promotion import Phase
from lockflight.policy.calendar.held_releases import held_releases
from tests.unit.policy.builders import NOW, change, environment, freeze, hours, promotion, release

IN_PRODUCTION = "payments-2.4.0 in payments/production"


def planned(after: float, **given: Any) -> dict[str, Any]:
    """A schedule of an hour."""
    return {"schedule": {"start": NOW + hours(after), "end": NOW + hours(after + 1)}, **given}


@pytest.mark.parametrize(
    ("spec", "schedule", "waits", "held"),
    [
        ({}, planned(1), None, [IN_PRODUCTION]),
        ({}, planned(24 * 30), None, []),
        ({}, planned(24 * 30), Phase.WAITING, []),
        ({}, {}, Phase.WAITING, [IN_PRODUCTION]),
        ({}, {}, Phase.DEPLOYING, []),
        ({}, planned(1), Phase.WAITING, [IN_PRODUCTION]),
        ({"applications": ["ledger"]}, planned(1), Phase.WAITING, []),
        ({"environments": {"tiers": ["UAT"]}}, planned(1), Phase.WAITING, []),
        ({"exempt": {"changeTypes": ["Normal"]}}, planned(1), Phase.WAITING, []),
    ],
    ids=[
        "planned during it", "planned after it", "waits for its schedule after it", "waits without a schedule",
        "has begun", "planned and waiting", "another application", "another tier", "exempt",
    ],
)  # fmt: skip
def test_a_freeze_holds_back(
    spec: dict[str, Any], schedule: dict[str, Any], waits: Phase | None, held: list[str]
) -> None:
    planned_change = change("chg-1", **schedule)
    waiting = promotion(phase=waits)
    waiting = waiting.model_copy(update={"status": waiting.status.model_copy(update={"change": "chg-1"})})
    promotions = [waiting] if waits else []
    assert held_releases(freeze(**spec), [planned_change], promotions, [release()], [environment()]) == held
