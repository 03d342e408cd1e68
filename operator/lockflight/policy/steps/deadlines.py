"""Computes the deadlines of a release's steps, counted back from its train or from the schedule of its change.

For example, to leave on Thursday, the change must be approved at Tuesday's CAB meeting, and UAT passed before that.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier, parse_duration
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import RouteKind
from lockflight.policy.calendar.meetings import MEETING_LENGTH, changes_due, meetings
from lockflight.policy.calendar.on_train import place_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.replacement import current_train
from lockflight.policy.releases.routes.status import has_own_route, takes_train, train_gone_by

_MARGIN: Final = timedelta(hours=1)
"""How long before the end of a train's time or of a schedule a deployment has to start."""


@dataclass(frozen=True, slots=True)
class Deadlines:
    """The deadlines of one release. Without a train or a schedule, it has none."""

    start: datetime | None = None
    """When everything that production's gates wait for has to be done."""
    approval: datetime | None = None
    """The last meeting of the CAB before that."""
    change: datetime | None = None
    """For raising its change: in time for that meeting, and for the lead time."""
    acceptance: datetime | None = None
    """For passing UAT, which the CAB wants to see."""
    tests: datetime | None = None
    """For passing the environments before UAT, and for entering it."""
    build: datetime | None = None
    """For building another version: the cut-off, and after that, in time for the tests of a late fix."""
    train: Boarded | None = None

    def to_pass(self, tier: Tier) -> datetime | None:
        """Return the deadline for the results and sign-offs in an environment of this tier."""
        return None if tier is Tier.PRODUCTION else self.acceptance if tier is Tier.UAT else self.tests


def train_to_take(
    release: Release,
    production: EffectiveEnvironment,
    calendar: ReleaseCalendar | None,
    freezes: Sequence[FreezeWindow],
    now: datetime,
) -> Boarded | None:
    """Return the train that the release is meant to take; None on another route, if dropped, or once it is live."""
    route = release.status.route
    asks_for_another_route = route is not None and route.requested not in (None, RouteKind.TRAIN)
    there = (each for each in release.status.environments if each.name == production.name)
    has_arrived = any(each.verified_at and not each.rolled_back_at for each in there)
    if calendar is None or has_arrived or asks_for_another_route or not takes_train(release):
        return None
    train = current_train(release, calendar, now)
    place = place_of(release, calendar, now, freezes, production.names_of(release))
    return None if train is None or place.drop_from(train) else train


def train_missed_by(change: ChangeRequest, release: Release | None) -> Boarded | None:
    """The train that the release is still on, if the change already knows that it can only take a later one."""
    taken = change.status.train
    return train_gone_by(release, taken.start) if release is not None and taken is not None else None


def _time_to_start(opens: datetime, closes: datetime, now: datetime) -> datetime:
    return opens if now <= opens < closes else closes - _MARGIN


def deadline_without_release(change: ChangeRequest, now: datetime) -> datetime | None:
    """By when an activity or a bulk change has to be ready, so that it can use its schedule or its train."""
    period = change.spec.schedule or change.status.train
    if period is None or period.end is None or change.status.used_by:
        return None
    return _time_to_start(period.start, period.end, now)


def deadlines_of(
    train: Boarded | None,
    changes: Sequence[ChangeRequest],
    production: EffectiveEnvironment,
    calendar: ReleaseCalendar | None,
    now: datetime,
) -> Deadlines:
    """Return the deadlines of a release's steps, counted back from its train or from the schedules of its changes.

    ``changes`` are those that will take it to ``production``. Each deadline lets the release leave when its train
    opens. Once that has passed, it is the time with which the release still makes the train.
    """
    periods = [(each.spec.schedule.start, each.spec.schedule.end) for each in changes if each.spec.schedule]
    if train is not None:
        # A schedule that ends before the train has to be replaced, so it sets no deadline.
        periods = [
            (train.production, train.production_until),
            *(each for each in periods if each[1] > train.production),
        ]
    if not periods:
        return Deadlines()
    # The release has to start within its train's time and all schedules at once.
    opens, closes = max(start for start, _ in periods), min(end for _, end in periods)
    approval = change = start = _time_to_start(opens, closes, now)
    # Only an ordinary normal change waits for a meeting of the CAB.
    goes_to_meeting = all(each.spec.type is ChangeType.NORMAL and not has_own_route(each) for each in changes)
    if calendar is not None and goes_to_meeting:
        with suppress(InvalidTime):
            ahead = meetings(calendar, now - MEETING_LENGTH, closes) if now < closes else []
            before = [each for each in ahead if each.at <= start] or ahead
            if before:
                approval = before[-1].at if now <= before[-1].at else before[-1].at + MEETING_LENGTH
            change = changes_due(calendar, start, before)
            if change < now:
                # It is too late for the agenda, but the CAB can still decide in the meeting.
                change = min([changes_due(calendar, closes - _MARGIN, ()), *(m.at for m in before[-1:] if now <= m.at)])
    is_approved = bool(changes) and not any(
        each.status.roles_asked or each.status.missing_statements for each in changes
    )
    # The sign-off is due with the approval, as long as that is still to come.
    acceptance = start if is_approved else approval
    # The soak time begins when the release enters UAT.
    tests = min(acceptance, start - parse_duration(production.spec.soak or "0s"))
    tests = min(tests, train.candidate) if train and now <= train.candidate else tests
    return Deadlines(
        start, approval, change, acceptance, tests, train.cut_off if train and now <= train.cut_off else tests, train
    )
