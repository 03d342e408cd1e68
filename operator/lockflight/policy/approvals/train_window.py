"""The train that a change takes, and what that means for its approvals. See ADR 0262.

The gates and the status of a change both compute this from the release and the calendar. No gate reads it from the
change's status.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier, format_duration, parse_duration
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import RouteKind
from lockflight.policy.calendar.boarding import UnknownTrain, assign_train, board_late
from lockflight.policy.calendar.meetings import end_of_lead_time
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.snapshot import EffectiveEnvironment, Snapshot
from lockflight.policy.terms.versions import version_order, without_config

DEFAULT_VALID_FOR: Final = "168h"
"""How long an approval counts if neither a schedule nor the environment sets it."""
CLOCK_SKEW: Final = timedelta(minutes=10)
"""How far the operator's clock may be behind that of the API server."""
_TIME_TO_START: Final = timedelta(hours=1)
"""How much of its validity an approval should have left when the train opens."""


@dataclass(frozen=True, slots=True)
class TrainWindow:
    """When its train lets a change start."""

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


def train_window(
    change: ChangeRequest,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    calendar: ReleaseCalendar | None,
    now: datetime,
) -> TrainWindow | None:
    """The first train that the change can take to one environment; None if it takes none."""
    control, tier = effective.spec.change_control, effective.spec.tier
    if calendar is None or calendar.spec.sprint is None or control is None or control.normal is None:
        return None
    if tier not in (Tier.UAT, Tier.PRODUCTION) or not _takes_train(change, release, environment, effective):
        return None
    if change.spec.replaces is not None and not control.normal.valid_for_train:
        # Its approval is needed at once, for the tests.
        return None
    schedule = change.spec.schedule
    try:
        late = _as_replacement(change, release, calendar, now)
        earliest = end_of_lead_time(calendar, change) if late is None else None
        ready_at = max(now, earliest or now, schedule.start if schedule else now)
        row = assign_train(late or release, calendar, ready_at).row
    except (InvalidTime, UnknownTrain):
        # Gate Cadence is closed, and says why.
        return None
    # A release that is created again gets a new train.
    boarded_at = (release.metadata.creation_timestamp or now) - CLOCK_SKEW
    missed_at = (row.missed_at or row.cut_off) if row.missed else None
    if missed_at is not None and (earliest is None or earliest < missed_at):
        if any(use.environment == effective.name and use.at < missed_at for use in change.status.used_by):
            # It went with its train, and the next one gives it no more time.
            return None
        boarded_at = missed_at
    opens, rule = row.production if tier is Tier.PRODUCTION else row.candidate, control.normal
    return TrainWindow(
        name=row.name,
        start=max(opens, earliest or opens),
        end=row.production_until,
        time_zone=calendar.spec.time_zone,
        valid_for=None if rule.valid_for_train else parse_duration(rule.valid_for or DEFAULT_VALID_FOR),
        boarded_at=boarded_at,
    )


def train_window_of_target(s: Snapshot, change: ChangeRequest, now: datetime) -> TrainWindow | None:
    """The train of a change to the environment of a promotion."""
    if s.release is None or s.environment is None or s.effective is None:
        return None
    if s.promotion.spec.action is not Action.DEPLOY:
        return None
    return train_window(change, s.release, s.environment, s.effective, s.calendar, now)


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
    """The release on the train that the change asks for, unless its own is earlier. Raises like assign_train."""
    place = board_late(calendar, change.spec.replaces, now) if change.spec.replaces is not None else None
    if place is None or place.production > assign_train(release, calendar, now).row.production:
        return None
    return release.with_fields(status=release.status.with_fields(trains=(place,)))


def _takes_train(
    change: ChangeRequest, release: Release, environment: Environment, effective: EffectiveEnvironment
) -> bool:
    """Whether the change asks for the route of a train. The route itself depends on approvals, which depend on this."""
    spec = change.spec
    if spec.type is not ChangeType.NORMAL or spec.hotfix is not None or spec.removes or not spec.release:
        return False
    if release.spec.adopts is not None:
        return False
    # A test environment counts the approvals of a route under production's rules, without knowing what runs there.
    running = environment.targets_of(release.spec.application) if environment.metadata.name == effective.name else ()
    routes = effective.spec.routes.enabled if effective.spec.routes else ()
    asks_for_values = release.spec.type is ReleaseType.CONFIG and RouteKind.VALUES in routes and spec.replaces is None
    if asks_for_values and without_config(release.spec.version) in {without_config(each.version) for each in running}:
        return False
    goes_back = any(version_order(each.version) > version_order(release.spec.version) for each in running)
    # Its target is not verified while new values are being checked, or after they have failed.
    uid = environment.metadata.uid
    has_passed = any(each.signed and each.environment_uid == uid for each in release.status.environments)
    verified = [each for each in running if each.digest == release.status.digest and (has_passed or each.verified_at)]
    has_only_new_values = len(verified) >= max(1, len(environment.clusters))
    return not goes_back and not has_only_new_values
