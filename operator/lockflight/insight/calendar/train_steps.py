"""Relates the next steps of a release to its train: in which environment each step is, and whether it is late."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.next_steps import MAX_STEPS, NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.insight.calendar.train_dates import shortly_before
from lockflight.insight.steps.wording import is_due
from lockflight.policy.calendar.meetings import MEETING_LENGTH, meetings
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.gates.forecast.path import ReleasePath
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.automatic import leading_to

AFTER_TROUBLE: Final = (StepAction.REPAIR, StepAction.UNHOLD, StepAction.END, StepAction.ACCEPT_LOSS)
"""The steps that a release does not need if all goes well, so people want to know their cause."""
_ON_THE_WAY: Final = ("Release", "Promotion", "ChangeRequest")
_BEFORE_MEETING: Final = (StepAction.RAISE_CHANGE, StepAction.EDIT_CHANGE, StepAction.SUBMIT, StepAction.APPROVE)


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainStep:
    """A next step in a row of the train."""

    step: NextStep
    environment: str
    is_own: bool
    """Whether it is taken on the row's release, or on one of its promotions or changes."""
    is_due: bool
    by: datetime | None
    """The latest time with which the release makes the train, if the step is due."""
    is_late: bool

    @property
    def key(self) -> object:
        """A value that is equal for the same step in the rows of two releases."""
        return self.step.action, self.step.who, self.step.what, self.step.object


def whole_steps(release: Release) -> Sequence[NextStep]:
    """Return the steps in the release's status; none if they are outdated, or a current one may have been cut off."""
    steps = release.status.next_steps or ()
    is_cut = len(steps) == MAX_STEPS and not steps[-1].later
    return () if is_cut or release.status.observed_generation != release.metadata.generation else steps


@dataclass(frozen=True, kw_only=True)
class Way:
    """The way of a release to one production environment, with a train."""

    calendar: ReleaseCalendar
    train: TrainStatus
    release: Release
    environments: Mapping[str, EffectiveEnvironment]
    production: str
    now: datetime
    promotions: Sequence[Promotion]
    """Those of the release that have not ended."""
    changes: Sequence[ChangeRequest]
    """Those for the release in this environment that have not ended."""
    path: ReleasePath | None = None

    @cached_property
    def ahead(self) -> list[str]:
        """The environments that it has yet to pass, ending with production."""
        if self.path is not None:
            return [*(each.environment for each in self.path.stages[:-1] if each.passed is None), self.production]
        passed = {each.name for each in self.release.status.environments if each.signed}
        way = leading_to(self.environments[self.production], self.environments)
        return [name for name in reversed(way) if name not in passed or name == self.production]

    def promotion_to(self, environment: str) -> Promotion | None:
        """Return the release's open promotion to that environment, if any."""
        return next((each for each in self.promotions if each.spec.environment_ref.name == environment), None)

    def placed(self, steps: Iterable[NextStep]) -> tuple[TrainStep, ...]:
        """Return each step with its environment and its deadline, in the same order."""
        return tuple(map(self._placed, steps))

    def _placed(self, step: NextStep) -> TrainStep:
        promotion = next((each for each in self.promotions if step.is_on(each.kind, each.metadata)), None)
        changes = {each.metadata.name for each in self.changes}
        changes.update(each.name for each in self.release.status.bulk_changes or ())
        is_on_release = step.is_on(self.release.kind, self.release.metadata)
        is_on_change = step.object.kind == "ChangeRequest" and step.object.name in changes
        if promotion is not None:
            environment = promotion.spec.environment_ref.name
        elif is_on_release and step.action is not StepAction.RAISE_CHANGE:
            environment = step.environment or self.ahead[0]
        else:
            environment = self.production
        can_be_done = is_due(step, self.now)
        return TrainStep(
            step=step,
            environment=environment,
            is_own=promotion is not None or is_on_release or is_on_change,
            is_due=can_be_done,
            by=max(step.by, self.now) if can_be_done and step.by is not None else None,
            is_late=can_be_done and self._is_late(step, environment),
        )

    def _is_late(self, step: NextStep, environment: str) -> bool:
        """Whether a step is late. A missed deadline is replaced by a later one, so the train's dates count, too."""
        now, train = self.now, self.train
        cab = self.calendar.spec.cab
        if step.action in _BEFORE_MEETING and step.object.kind in _ON_THE_WAY and cab is not None and cab.meetings:
            left = meetings(self.calendar, now - MEETING_LENGTH, train.production_until)
            in_time = [each for each in left if now < each.submit_by or step.action is not StepAction.RAISE_CHANGE]
            return not in_time or now > (step.by or FOREVER)
        is_before_uat = self.environments[environment].spec.tier.rank < Tier.UAT.rank
        has_yet_to_enter = environment != self.production and step.action is StepAction.PROMOTE
        if (is_before_uat or has_yet_to_enter) and now >= train.candidate:
            return True
        return now > (step.by or FOREVER) or now >= shortly_before(self.calendar, train)
