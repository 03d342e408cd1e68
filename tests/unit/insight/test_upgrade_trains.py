"""``upgrade check`` lists the releases that had kept other times than their approved calendar gives them."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.insight.upgrade.finding import UpgradeFinding, UpgradeLevel
from lockflight.insight.upgrade.findings import InstalledVersion, findings
from lockflight.policy.calendar.boarding import assign_train
from tests.unit.policy import builders as b

BOARDED = assign_train(b.release(), b.calendar(), b.NOW).row.with_fields(first_day=None, last_day=None)
DAY = f"{BOARDED.production:%Y-%m-%d}"


def found(passed: tuple[Any, ...] = (), **calendar: Any) -> list[UpgradeFinding]:
    release = b.release(passed=passed)
    release = release.with_fields(status=release.status.with_fields(trains=(BOARDED,)))
    stored = [(each.dump(), each) for each in (release, b.calendar(**calendar), b.environment())]
    listed = findings(InstalledVersion(root="root", stored=stored), "1.0.0", b.NOW)
    return [each for each in listed if each.reason == reasons.TRAIN_TIMES_CHANGE]


@pytest.mark.parametrize(("hour", "advises_hold"), [("20:00", False), ("07:00", True)])
def test_an_approved_hour_is_listed_and_an_earlier_one_with_the_hold(hour: str, advises_hold: bool) -> None:
    (finding,) = found(train={"production": f"+1bd {hour}"})
    assert finding.level is UpgradeLevel.ATTENTION
    assert f"it may enter production from {DAY} {hour}" in finding.message
    assert f"instead of {DAY} 09:00" in finding.message
    assert ("hold payments-" in finding.fix) is advises_hold


def test_nothing_is_listed_if_the_times_stay_or_the_release_has_gone_live() -> None:
    assert found() == found(train={"sprints": 3}) == []
    assert found((b.deployment_record("production"),), holidays={"dates": [DAY]}) == []
    assert len(found(holidays={"dates": [DAY]})) == 1
