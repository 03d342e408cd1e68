"""Finds the release train that a change takes, and what that means for how long its approvals count.

Approvals usually expire after a week, so one that is given three weeks before the train is of no use. With
``validForTrain``, they last until that train has left instead, but do not count for the next one.

The gates and the status of a change both compute this from the release and the calendar. If the train's time were in
``spec.schedule``, moving a train would void approvals. A missed train does not expire the change, because expiry is
final, and the train may still be moved.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, format_duration, parse_duration
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.boarding import UnknownTrain, board_late
from lockflight.policy.calendar.meetings import end_of_lead_time
from lockflight.policy.calendar.on_train import place_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.routes.asked import waits_for_train

DEFAULT_VALID_FOR: Final = "168h"
"""How long an approval counts if neither a schedule nor the environment sets it."""
CLOCK_SKEW: Final = timedelta(minutes=10)
"""How far the operator's clock may be behind that of the API server."""
_TIME_TO_START: Final = timedelta(hours=1)
"""How much of its validity an approval should have left when the train opens."""


@dataclass(frozen=True, slots=True)
class TrainWindow:
    """The time in which a change may start with its train."""

    name: str
    start: datetime
    end: datetime
    time_zone: str
    valid_for: timedelta | None
    """How long approvals last; None if they last until ``end``."""
    boarded_at: datetime | None = None
    """Approvals before this time were for another train."""

    @property
    def keeps_approvals(self) -> bool:
        """Whether the window is the schedule of a change that has none."""
        return self.valid_for is None

    @property
    def approve_from(self) -> datetime | None:
        """From when an approval lasts long enough; None if each one does."""
        if self.valid_for is None:
            return None
        return self.start - self.valid_for + min(_TIME_TO_START, self.valid_for / 2)

    def why_unusable(self, approved_at: datetime) -> str | None:
        """Why this train cannot use an approval, phrased to follow the name of its author; None if it can."""
        if self.valid_for is None:
            is_earlier = self.boarded_at is not None and approved_at < self.boarded_at
            return f"approved for a train before {self.name}, which the release takes now" if is_earlier else None
        if self.start - approved_at >= self.valid_for:
            return f"approved too early for train {self.name}: approvals last {format_duration(self.valid_for)}"
        return None


def train_window_of_target(s: PartialInput, change: ChangeRequest, now: datetime) -> TrainWindow | None:
    """Return the first train that the change can take to the request's environment; None if it takes none.

    Only a normal change for a deployment to tier UAT or Production takes a train. The window decides which approvals
    count, so it must not give a change more time than its approvers have meant.
    """
    release, effective, calendar = s.release, s.effective, s.objects.calendar
    if release is None or s.environment is None or effective is None or s.request.action is not Action.DEPLOY:
        return None
    control, tier = effective.spec.change_control, effective.spec.tier
    if calendar is None or calendar.spec.sprint is None or control is None or control.normal is None:
        return None
    if tier not in (Tier.UAT, Tier.PRODUCTION) or not waits_for_train(s, change):
        return None
    if change.spec.replaces is not None and not control.normal.valid_for_train:
        # A late fix has to be approved before its tests, so no approval is too early for its train.
        return None
    schedule = change.spec.schedule
    try:
        late = _as_replacement(change, release, calendar, now)
        # A late fix needs no lead time.
        earliest = end_of_lead_time(calendar, change) if late is None else None
        ready_at = max(now, earliest or now, schedule.start if schedule else now)
        row = place_of(late or release, calendar, ready_at).train
    except InvalidTime, UnknownTrain:
        # Gate Cadence is closed, and says why.
        return None
    # A release that is created again gets a new train.
    boarded_at = (release.metadata.creation_timestamp or now) - CLOCK_SKEW
    missed_at = (row.missed_at or row.cut_off) if row.missed else None
    # Approvals for a missed train do not count for the next. But if the lead time was too long for the missed train,
    # they were for a later one all along.
    if missed_at is not None and (earliest is None or earliest < missed_at):
        if any(use.environment == effective.name and use.at < missed_at for use in change.status.used_by):
            # The change was already used with that train, and the next one gives it no more time.
            return None
        boarded_at = missed_at
    opens, rule = row.production if tier is Tier.PRODUCTION else row.candidate, control.normal
    has_passed = any(each.name == effective.name and each.signed for each in release.status.environments)
    if has_passed and any(use.environment == effective.name and use.at < opens for use in change.status.used_by):
        # The change was used before the train, for new values. The release does not show that until they are verified.
        return None
    return TrainWindow(
        name=row.name,
        start=max(opens, earliest or opens),
        end=row.production_until,
        time_zone=calendar.spec.time_zone,
        valid_for=None if rule.valid_for_train else parse_duration(rule.valid_for or DEFAULT_VALID_FOR),
        boarded_at=boarded_at,
    )


def common_window(windows: Sequence[TrainWindow | None]) -> TrainWindow | None:
    """The first train of a change with several targets, under the strictest rules. None unless all take a train."""
    trains = [each for each in windows if each is not None]
    if not trains or len(trains) < len(windows):
        return None
    return replace(
        min(trains, key=lambda each: each.start),
        end=min(each.end for each in trains),
        valid_for=min((each.valid_for for each in trains if each.valid_for is not None), default=None),
        boarded_at=max((each.boarded_at for each in trains if each.boarded_at is not None), default=None),
    )


def _as_replacement(
    change: ChangeRequest, release: Release, calendar: ReleaseCalendar, now: datetime
) -> Release | None:
    """The release on the train that the change asks for, unless its own is earlier. Raises like place_of."""
    place = board_late(calendar, change.spec.replaces, now, release) if change.spec.replaces is not None else None
    if place is None or place.production > place_of(release, calendar, now).train.production:
        return None
    return release.with_fields(status=release.status.with_fields(trains=(place,)))
