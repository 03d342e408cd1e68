"""The example of a regulated bank works as shipped: a hotfix can pass, and emergencies can be ratified in time."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import pytest

from lockflight.api import reasons
from lockflight.api.common import parse_duration
from lockflight.api.environment import Environment
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.meetings import next_meeting
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.effective import merge_baseline
from tests.documents import parsed
from tests.unit.policy.builders import revision, verdict
from tests.unit.policy.releases.test_hotfix import entering

EXAMPLE: Final = Path(__file__).parents[3] / "manifests/examples/regulated-bank"


def objects(file: str, kind: str) -> list[dict[str, Any]]:
    return [obj for obj in parsed((EXAMPLE / file).read_text()) if obj["kind"] == kind]


CALENDAR: Final = ReleaseCalendar.model_validate(objects("organization/calendar.yaml", "ReleaseCalendar")[0])
BASELINES: Final = {
    e.spec.tier: e for e in map(Environment.model_validate, objects("organization/baselines.yaml", "Environment"))
}
STACK: Final = {e.metadata.name: e for e in map(Environment.model_validate, objects("stack/stack.yaml", "Environment"))}


def merged(name: str) -> EffectiveEnvironment:
    """An environment of the example with its baseline."""
    environment = STACK[name]
    return merge_baseline(environment, BASELINES.get(environment.spec.tier), tuple(STACK.values()))


@pytest.mark.parametrize("name", ["integration", "system-test", "uat"])
def test_a_hotfix_replaces_the_next_version_below_production(name: str) -> None:
    effective = merged(name)
    ref = effective.spec.calendar_ref
    calendar = CALENDAR if ref is not None and ref.name == CALENDAR.metadata.name else None
    hotfix = entering(name, effective=effective, calendar=calendar, revisions=(revision(version="2.4.0"),))
    found = verdict(reasons.VERSION, hotfix)
    assert found.open, found.message


def test_the_board_meets_before_an_emergency_has_to_be_ratified_and_reviewed() -> None:
    control = merged("production").spec.change_control
    assert control is not None
    rule = control.emergency
    assert rule is not None
    assert rule.ratify is not None
    limits = [parse_duration(rule.ratify.within or "72h"), parse_duration(rule.review_within or "120h")]
    for day in range(365):
        used = datetime(2027, 1, 1, 23, tzinfo=UTC) + timedelta(days=day)
        meeting = next_meeting(CALENDAR, used)
        assert meeting is not None
        assert meeting.at + timedelta(hours=1) <= used + min(limits), used
