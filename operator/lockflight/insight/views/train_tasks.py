"""What people have to do so that a release makes its train, by when, and whether they are late."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, parse_duration
from lockflight.api.promotion import Phase, VerificationStatus, WaitingFor
from lockflight.api.reasons import COMPANION_NOT_READY
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.insight.views.train_dates import changes_due
from lockflight.policy.calendar.meetings import meetings
from lockflight.policy.calendar.times import add_business_days, instant_at, load_time_zone
from lockflight.policy.calendar.trains import business_days
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.changes.asked import is_too_early
from lockflight.policy.environments.soak_time import soaked_time
from lockflight.policy.forecast.assumptions import NEW_CHANGE
from lockflight.policy.forecast.outlook import Stack
from lockflight.policy.forecast.path import PathStage, ReleasePath, after_deployment

REQUESTER: Final = "requester"
"""Who raises changes, as forecasts call them."""
_WARN: Final = 2
"""At risk is what is still missing so many business days before the train goes to production."""


@dataclass(frozen=True, slots=True)
class Task:
    """Something that a person has to do before the release can enter production."""

    environment: str
    waiting_for: WaitingFor
    now: bool
    """Whether it can be done now. Others have to wait, such as the sign-off of a release that is not deployed yet."""
    by: datetime | None = None
    """The latest time with which the release makes the train, if it can be done now."""
    late: bool = False
    """Whether the train is at risk because it was not done yet."""
    is_for_group: bool = False
    """Whether it only says that another release of the group cannot start."""


def most_urgent(tasks: Iterable[Task]) -> Task | None:
    """What is late comes first, then what can be done now, by its deadline."""
    return min(tasks, key=lambda each: (not each.late, not each.now, each.by or FOREVER), default=None)


@dataclass(frozen=True, slots=True)
class TrainTasks:
    """Finds the tasks for one release, on its way to one production environment."""

    calendar: ReleaseCalendar
    train: TrainStatus
    gates: Stack
    release: Release
    path: ReleasePath
    changes: Sequence[ChangeRequest]
    """Those for this release in this environment that have not ended."""

    def find(self) -> Iterator[Task]:
        """The tasks in the order of the environments."""
        next_stage, last = self.path.next_stage, self.path.stages[-1]
        for stage in self.path.stages:
            if stage.passed is not None:
                continue
            remaining_tasks = after_deployment(self.gates.effective_environments[stage.environment])
            for row in _people(stage):
                after = row in remaining_tasks
                if stage is last and after:
                    continue
                # A change can be raised and approved while the release is still being tested.
                possible = stage is next_stage or (stage is last and (bool(self._usable) or row.who == REQUESTER))
                if stage is last and row.who in self._board():
                    possible = possible and self._can_be_approved()
                yield self._task(stage, row, now=possible and not after)

    @property
    def _usable(self) -> Sequence[ChangeRequest]:
        """The changes, unless the forecast finds that another one has to be raised."""
        forecast = self.path.stages[-1].forecast
        assumed = forecast.assumed.change if forecast is not None else None
        return () if assumed is not None and assumed.metadata.name == NEW_CHANGE else self.changes

    def _can_be_approved(self) -> bool:
        forecast = self.path.stages[-1].forecast
        if forecast is not None and forecast.assumed.bulk_change is not None:
            return True
        return any(not each.status.missing_statements and not is_too_early(each.status) for each in self._usable)

    def _task(self, stage: PathStage, row: WaitingFor, *, now: bool) -> Task:
        gate = stage.forecast.gate_by_task.get(row) if stage.forecast else None
        is_for_group = gate is not None and gate.verdict.reason == COMPANION_NOT_READY
        if not now:
            return Task(stage.environment, row, now=False, is_for_group=is_for_group)
        by, late = self._deadline(stage, row)
        return Task(stage.environment, row, now=True, by=by, late=late, is_for_group=is_for_group)

    def _deadline(self, stage: PathStage, row: WaitingFor) -> tuple[datetime, bool]:
        current, start = self.path.now, self._latest_start()
        if stage is self.path.stages[-1]:
            return self._deadline_in_production(row, start)
        by, late = self._latest_to_pass(start), current >= self._soon()
        tier = self.gates.effective_environments[stage.environment].spec.tier
        if tier.rank < Tier.UAT.rank or stage.promotion is None:
            late = current >= self.train.candidate
            by = by if late else min(by, self.train.candidate)
        due = [each.due_by for each in _external(stage) if each.due_by is not None and each.role == row.who]
        return max(min([by, *due]), current), late

    def _deadline_in_production(self, row: WaitingFor, start: datetime) -> tuple[datetime, bool]:
        current, cab = self.path.now, self.calendar.spec.cab
        before = meetings(self.calendar, current, start) if start > current else []
        is_last_meeting_over = not before and cab is not None and bool(cab.meetings)
        if row.who == REQUESTER and not self._usable:
            by = changes_due(self.calendar, start, before)
            return max(by, current), by <= current or is_last_meeting_over
        # The board decides only on a change that is complete.
        is_incomplete = any(each.status.missing_statements for each in self._usable)
        needs_meeting = row.who in self._board() or (row.who == REQUESTER and is_incomplete)
        if needs_meeting and before:
            return before[-1].at, False
        return start, current >= self._soon() or (needs_meeting and is_last_meeting_over)

    def _latest_start(self) -> datetime:
        """The latest time for the deployment to production: the end of the train's time or of the schedule."""
        ends = [change.spec.schedule.end for change in self._usable if change.spec.schedule is not None]
        return min([self.train.production_until, *ends])

    def _latest_to_pass(self, start: datetime) -> datetime:
        """When the current environment has to be passed, so that there is time for all others and for the soak time."""
        path, latest = self.path, start
        upcoming = [
            stage
            for stage in path.stages[:-1]
            if stage.passed is None and (stage.start is None or stage.start > path.now)
        ]
        for stage in upcoming:
            latest -= stage.duration.duration if stage.duration else timedelta()
        soak = parse_duration(self.gates.effective_environments[path.stages[-1].environment].spec.soak or "0s")
        soaked = [
            soaked_time(row, path.now) for row in self.release.status.environments if row.running_since is not None
        ]
        # A release that has to be deployed upstream first has not begun to run there.
        return latest - (soak if upcoming or not soaked else max(timedelta(), soak - min(soaked)))

    def _soon(self) -> datetime:
        """Shortly before the train goes to production."""
        zone = load_time_zone(self.calendar.spec.time_zone)
        local = self.train.production.astimezone(zone)
        day = add_business_days(local.date(), -_WARN, business_days(self.calendar).is_business_day)
        return instant_at(day, local.time(), zone)

    def _board(self) -> frozenset[str]:
        """The roles that approve normal changes, which they do in meetings."""
        control = self.gates.effective_environments[self.path.stages[-1].environment].spec.change_control
        normal = control.normal if control else None
        return frozenset(need.role for need in (*normal.approvals, *normal.high_risk)) if normal else frozenset()


def _people(stage: PathStage) -> Sequence[WaitingFor]:
    """Who has to act. The results that are missing are named one by one, without the commands for them."""
    external = _external(stage)
    if not external:
        return stage.people
    return tuple(WaitingFor(who=row.role or "?", what=f"verification {row.name}") for row in external)


def _external(stage: PathStage) -> list[VerificationStatus]:
    """The verifications whose result is reported by others, and is missing."""
    promotion = stage.promotion
    if promotion is None or promotion.status.phase is not Phase.AWAITING_VERIFICATION:
        return []
    return [
        row for row in promotion.status.verification if row.state in ("Pending", "Running") and row.role is not None
    ]
